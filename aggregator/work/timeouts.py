"""Missed deadlines: a retry, a fallback or the end of an execution waits until the contract has been told of them."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from aggregator.leader_rotation import CLOSING, Progress
from aggregator.session_driver import SendCall
from aggregator.work.base import Work
from aggregator.work.phases import OpenAttempt, PhaseWork
from hourglass.chain.calls import CheckPhaseTimeout
from hourglass.chain.watcher import HeadAdvanced
from hourglass.workflow.events import PhaseStarted


@dataclass(slots=True, eq=False)
class MissedDeadline:
    """A phase attempt that is still open after its deadline."""

    attempt: OpenAttempt
    progress: Progress

    @property
    def started(self) -> PhaseStarted:
        """The attempt's start."""
        return self.attempt.work.started


@dataclass(eq=False, kw_only=True)
class TimeoutWork(Work[MissedDeadline]):
    """Plain tasks need none of it: their mailbox closes them by the clock."""

    name: str = "timeouts"
    phases: PhaseWork
    send: SendCall
    missed: dict[OpenAttempt, MissedDeadline] = field(default_factory=dict)

    def on_block(self, head: HeadAdvanced) -> None:
        """A deadline may have passed."""
        late = (one for one in self.phases.attempts.values() if one.work.started.deadline < head.now)
        self.missed = {
            one: self.missed.get(one) or MissedDeadline(one, Progress(self.now, CLOSING)) for one in late
        }
        self.news.set()

    def due(self) -> Iterable[MissedDeadline]:
        """All that is open too long."""
        return self.missed.values()

    def ready_at(self, one: MissedDeadline) -> float:
        """In the phase's own order of aggregators."""
        return self.turns.begins_at(one.progress, one.started.execution_id, one.started.phase_index)

    async def do(self, one: MissedDeadline) -> None:
        """The phase's session, if it has one, tells people how it went."""
        call = CheckPhaseTimeout(one.started.execution_id, one.started.phase_index)
        session = one.attempt.driver
        await (self.send(call) if session is None else session.send(call))
        one.progress.done(self.now)

    def named(self, one: MissedDeadline) -> dict[str, object]:
        """What the log calls it."""
        return {"execution": one.started.execution_id.hex(), "phase": one.started.phase_index}
