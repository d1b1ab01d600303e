"""Calls `checkPhaseTimeout` for attempts that have passed their deadline, and states why they have.

The contract needs this call before it can retry the phase, start a fallback phase, or fail the execution. During an
outage, the job holds it back until a quorum answers again, so that the outage does not use up the phase's attempts.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any

import structlog

from aggregator.attempt.terms import AttemptContext
from aggregator.session_driver import SendCall
from aggregator.work.base import Work
from aggregator.work.phases import OpenAttempt, PhaseWork
from aggregator.work.retries import RetryState
from aggregator.work.retry_policies import TIMEOUT_RETRY_POLICY
from aggregator.work.roll_call import RollCall
from hourglass.chain.calls import CheckPhaseTimeout
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.errors import ChainError
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.execution.miss_causes import MissCause
from hourglass.workflow.identifiers import Address, ExecutionId

MAX_PENDING_TIMEOUTS = 64
"""The limit for the executions of one initiator. An aggregator's transactions are mined in order, so each pending
timeout can delay a later result. Initiators share no limit, because a stranger could then use up a service's places.
"""
MAX_PENDING_UNDER_OVERLOAD = 4
"""The same limit while phases wait for admission. The excess of an overload ends in timeouts, which
would otherwise take the capacity from the work that can still succeed.
"""
HOLD_POLL_S = 1.0
DELIVERY_POLL_S = 30.0

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class Hold:
    """The terms on which a timeout is withheld."""

    terms: AttemptContext
    until: int
    """The chain time at which the timeout is sent in any case."""
    not_before: int = 0
    """The chain time before which not even a quorum's answers end the hold."""
    awaits_delivery: Callable[[], Awaitable[bool]] | None = None
    """Set while the phase waits for an owed call's delivery. Returns False once that is over. Raises ChainError."""


FindHold = Callable[[OpenAttempt], Awaitable[Hold | None]]
"""Returns the hold for an attempt that an outage has ended, or None if it gets none. Raises ChainError."""


@dataclass(slots=True, eq=False)
class MissedDeadline:
    """A phase attempt that is still open after its deadline."""

    attempt: OpenAttempt
    progress: RetryState
    cause: MissCause | None = None
    """Set once this node has judged the miss."""
    hold: Hold | None = None
    """Set while the timeout is withheld."""
    released_at: float = 0.0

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
    find_hold: FindHold | None = None
    roll_call: RollCall | None = None
    missed: dict[OpenAttempt, MissedDeadline] = field(default_factory=dict)
    _chain_time: int = 0
    _has_holds: asyncio.Event = field(default_factory=asyncio.Event)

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
        self._chain_time = head.now
        self.wakeup.set()

    def pending_items(self) -> Iterable[MissedDeadline]:
        """Return the attempts that are still open after their deadline, except those that are held."""
        return (expired for expired in self.missed.values() if expired.hold is None)

    def background_pollers(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the tasks that probe the operators and poll for deliveries while timeouts are withheld."""
        return (
            () if self.roll_call is None else (self._await_quorums(self.roll_call), self._await_deliveries())
        )

    async def _await_deliveries(self) -> None:
        while True:
            await self._has_holds.wait()
            await asyncio.sleep(DELIVERY_POLL_S)
            for expired in list(self.missed.values()):
                if (hold := expired.hold) is not None and hold.awaits_delivery is not None:
                    with suppress(ChainError):
                        if not await hold.awaits_delivery() and expired.hold is hold:
                            expired.hold = replace(hold, awaits_delivery=None)

    def _awaits_quorum(self, hold: Hold) -> bool:
        return hold.awaits_delivery is None and self._chain_time >= hold.not_before

    async def _await_quorums(self, roll_call: RollCall) -> None:
        while True:
            held = [
                (missed.hold.terms, missed.progress.since)
                for missed in self.missed.values()
                if missed.hold and self._awaits_quorum(missed.hold)
            ]
            await roll_call.probe(held)
            self._release_holds(roll_call)
            if any(missed.hold for missed in self.missed.values()):
                await asyncio.sleep(HOLD_POLL_S)
            else:
                self._has_holds.clear()
                await self._has_holds.wait()

    def _release_holds(self, roll_call: RollCall) -> None:
        """Make the timeouts due whose operators have returned, or that have been withheld for as long as they may."""
        for expired in self.missed.values():
            if (hold := expired.hold) is None:
                continue
            has_quorum = self._awaits_quorum(hold) and roll_call.has_quorum(
                hold.terms, expired.progress.since
            )
            if has_quorum or self._chain_time >= hold.until:
                expired.hold = None
                expired.released_at = self.now
                self.wakeup.set()

    def fairness_group(self, expired: MissedDeadline) -> Address | None:
        """Return the initiator, so that one service's backlog delays no other's next attempt."""
        return self.initiator_of(expired.started.execution_id)

    def group_concurrency_limit(self, expired: MissedDeadline) -> float:
        """Return the number of pending timeouts that one initiator may have."""
        return MAX_PENDING_UNDER_OVERLOAD if self.turns.pace.load.admission.waiting else MAX_PENDING_TIMEOUTS

    def earliest_start_time(self, expired: MissedDeadline) -> float:
        """Return the time at which this node's turn starts. Aggregators take turns in the same order as for the phase
        itself. Each judges the miss at once, so that the turns after a hold begin at the same time for all.
        """
        if expired.cause is None:
            return expired.progress.since
        started = expired.started
        return self.turns.turn_starts_at(
            expired.progress, started.execution_id, started.phase_index, not_before=expired.released_at
        )

    async def process_item(self, expired: MissedDeadline) -> None:
        """Judge the miss, or send its `checkPhaseTimeout` transaction.

        If the phase has a session, the session sends the transaction and records the outcome.
        """
        if expired.cause is None:
            await self._judge(expired)
            return
        call = CheckPhaseTimeout(
            expired.started.execution_id, expired.started.phase_index, cause=expired.cause
        )
        session = expired.attempt.driver
        await (self.send(call) if session is None else session.send(call))
        expired.progress.mark_done(self.now)

    async def _judge(self, expired: MissedDeadline) -> None:
        driver = expired.attempt.driver
        if driver is not None:
            cause = driver.session.find_miss_cause(expired.progress.since)
        else:
            cause = MissCause.UNMET if expired.started.waiting else MissCause.OUTAGE
        if cause is MissCause.OUTAGE and self.find_hold is not None:
            expired.hold = await self.find_hold(expired.attempt)
        expired.cause = cause
        expired.progress.continue_in_turn()
        if expired.hold is not None:
            self._has_holds.set()
            log.info("a timeout waits until a quorum answers", **self.log_fields(expired))

    def log_fields(self, expired: MissedDeadline) -> dict[str, object]:
        """Return the fields that identify the attempt in logs."""
        return {"execution": expired.started.execution_id.hex(), "phase": expired.started.phase_index}
