"""In-memory fake of the `Schedules` client. It shares the state machine's ledger, so reorgs affect both contracts."""

from collections.abc import Sequence
from dataclasses import dataclass

from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.schedules.contracts.errors import OVER, too_dear
from hourglass.extensions.schedules.contracts.event_names import in_words
from hourglass.extensions.schedules.contracts.events import LoggedSchedules
from hourglass.extensions.schedules.contracts.port import (
    EventSchedule,
    NotStarted,
    Overview,
    StartOccurrence,
)
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.chain import PRIORITY_FEE_WEI, MemoryChain
from hourglass.testing.fakes.chain.ledger import Mined
from hourglass.testing.fakes.chain.schedule_rules import overdue
from hourglass.testing.fakes.chain.schedule_state import SCHEDULES, Events, KeptSchedule, Times
from hourglass.workflow.execution import ExecutionStatus
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules import Overlap


@dataclass(slots=True)
class MemorySchedules(LoggedSchedules):
    """Fake `Schedules` client that reads through one `MemoryChain` endpoint."""

    chain: MemoryChain

    @property
    def address(self) -> Address:
        """The fixed address of the fake `Schedules` contract."""
        return SCHEDULES

    async def overview(self) -> tuple[Overview, ...]:
        """The state of schedules with fixed times, the oldest first."""
        return await self.served(for_events=False)

    async def served(self, for_events: bool) -> tuple[Overview, ...]:
        """Return all event schedules if `for_events` is set, and all timed schedules otherwise."""
        seen = await self.chain.newest()
        return tuple(
            _overview(address, one, seen)
            for address, one in seen.state.schedules.items()
            if isinstance(one.kind, Events) == for_events
        )

    async def stand(self, which: Sequence[Address], for_events: bool = False) -> tuple[Overview, ...]:
        """Return the current state of the schedules at the given addresses."""
        return tuple(one for one in await self.served(for_events) if one.schedule in which)

    async def at_least(self, schedule: Address) -> int | None:
        """Return an event schedule's minimum for the first word of event data, or None for a timed schedule."""
        kind = (await self.chain.newest()).state.schedules[schedule].kind
        return kind.at_least if isinstance(kind, Events) else None

    async def simulated(
        self, sender: Address, schedule: Address, data: bytes
    ) -> StartOccurrence | NotStarted:
        """Simulate a start, and return either the call to send or the reason why the start would fail."""
        call, ledger = StartOccurrence(schedule, data), self.chain.ledger
        price, kept = ledger.base_fee_wei + PRIORITY_FEE_WEI, (await self.chain.newest()).state.schedules
        if schedule not in kept:
            raise ChainError(Reason.CONTRACT_MISSING, f"The endpoint has no schedule {schedule}.")
        dear = too_dear(price, kept[schedule].limits)
        if dear is not None:
            return dear
        try:
            ledger.simulate(call, sender, await self.chain.newest(), gas_price_wei=price)
        except RevertedError as error:
            return NotStarted(error.reason, error.detail, is_over=error.error_name in OVER)
        return call


def _overview(address: Address, one: KeptSchedule, seen: Mined) -> Overview:
    match one.kind:
        case Times() as times:
            starts, awaits, next_at = times.schedule.when, None, times.next_at if one.limits.runs else None
        case Events() as events:
            starts, next_at = in_words(events.emitter, events.topics), None
            topics = tuple(topic if any(topic) else None for topic in events.topics)
            awaits = EventSchedule(
                address, one.workflow, events.emitter, topics, events.since, events.at_least
            )
    return Overview(
        schedule=address,
        owner=one.owner,
        creator=one.creator,
        workflow=one.workflow,
        next_at=next_at,
        is_paused=one.is_paused,
        balance_wei=one.balance_wei,
        starts=starts,
        awaits=awaits,
        limits=one.limits,
        due_at=_due(one, seen),
    )


def _due(one: KeptSchedule, seen: Mined) -> int | None:
    """Return the timestamp of the occurrence that is due, or None, as `Schedules.due` does."""
    if one.is_paused or not one.balance_wei or not isinstance(one.kind, Times):
        return None
    before = None if one.last_execution is None else seen.state.executions[one.last_execution]
    if (
        before is not None
        and one.kind.schedule.overlap is Overlap.WAIT
        and before.status is ExecutionStatus.RUNNING
        and not overdue(before, seen.header.timestamp)
    ):
        return None
    return one.kind.due(one.limits.runs, seen.header.timestamp).at
