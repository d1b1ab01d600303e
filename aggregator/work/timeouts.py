"""Calls `checkPhaseTimeout` for attempts that have passed their deadline.

The contract needs this call before it can retry the phase, start a fallback phase, or fail the execution.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from aggregator.leader_rotation import TIMEOUT_RETRY_POLICY, RetryState
from aggregator.session_driver import SendCall
from aggregator.work.base import Work
from aggregator.work.phases import OpenAttempt, PhaseWork
from hourglass.chain.calls import CheckPhaseTimeout
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.identifiers import Address, ExecutionId

MAX_PENDING_TIMEOUTS = 64
"""The limit for the executions of one initiator. An aggregator's transactions are mined in order, so each pending
timeout can delay a later result. Initiators share no limit, because a stranger could then use up a service's places.
"""
MAX_PENDING_UNDER_OVERLOAD = 4
"""The same limit while phases wait for admission. The excess of an overload ends in timeouts, which
would otherwise take the capacity from the work that can still succeed.
"""


@dataclass(slots=True, eq=False)
class MissedDeadline:
    """A phase attempt that is still open after its deadline."""

    attempt: OpenAttempt
    progress: RetryState

    @property
    def started(self) -> PhaseStarted:
        """The event that started the attempt."""
        return self.attempt.work.started


@dataclass(eq=False, kw_only=True)
class TimeoutWork(Work[MissedDeadline]):
    """The job that times out expired phase attempts. TaskMailbox tasks expire without a transaction."""

    name: str = "timeouts"
    phases: PhaseWork
    send: SendCall
    initiator_of: Callable[[ExecutionId], Address | None] = lambda _: None
    """Returns the account or schedule that started the execution, without a request."""
    missed: dict[OpenAttempt, MissedDeadline] = field(default_factory=dict)

    def on_block(self, head: HeadAdvanced) -> None:
        """Update the set of open attempts whose deadline has passed."""
        late = (
            attempt for attempt in self.phases.attempts.values() if attempt.work.started.deadline < head.now
        )
        self.missed = {
            attempt: self.missed.get(attempt)
            or MissedDeadline(attempt, RetryState(self.now, TIMEOUT_RETRY_POLICY))
            for attempt in late
        }
        self.wakeup.set()

    def pending_items(self) -> Iterable[MissedDeadline]:
        """Return the attempts that are still open after their deadline."""
        return self.missed.values()

    def fairness_group(self, expired: MissedDeadline) -> Address | None:
        """Return the initiator, so that one service's backlog delays no other's next attempt."""
        return self.initiator_of(expired.started.execution_id)

    def group_concurrency_limit(self, expired: MissedDeadline) -> float:
        """Return the number of pending timeouts that one initiator may have."""
        return MAX_PENDING_UNDER_OVERLOAD if self.turns.pace.load.admission.waiting else MAX_PENDING_TIMEOUTS

    def earliest_start_time(self, expired: MissedDeadline) -> float:
        """Return the time at which this node's turn starts. Aggregators take turns in the same order as for the phase
        itself.
        """
        return self.turns.turn_starts_at(
            expired.progress, expired.started.execution_id, expired.started.phase_index
        )

    async def process_item(self, expired: MissedDeadline) -> None:
        """Send a `checkPhaseTimeout` transaction.

        If the phase has a session, the session sends the transaction and records the outcome.
        """
        call = CheckPhaseTimeout(expired.started.execution_id, expired.started.phase_index)
        session = expired.attempt.driver
        await (self.send(call) if session is None else session.send(call))
        expired.progress.mark_done(self.now)

    def log_fields(self, expired: MissedDeadline) -> dict[str, object]:
        """Return the fields that identify the attempt in logs."""
        return {"execution": expired.started.execution_id.hex(), "phase": expired.started.phase_index}
