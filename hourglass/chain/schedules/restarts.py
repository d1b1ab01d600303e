"""Starts an execution for an event again if the one before has failed without a result.

Operators may have been down. Or a stranger had started it before the event happened, so that they refused it.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from functools import partial

from hourglass.chain.codec import load_contract
from hourglass.chain.endpoints.block_ranges import in_ranges, wide_ranges
from hourglass.chain.port import Chain, ChainLog
from hourglass.chain.schedules.calls import restart
from hourglass.chain.schedules.listing import drop_oldest
from hourglass.chain.schedules.port import NotStarted, Occurrence, StartOccurrence
from hourglass.reasons import Reason
from hourglass.workflow.execution import ExecutionStatus
from hourglass.workflow.identifiers import BlockNumber, ExecutionId
from hourglass.workflow.starting_event import StartingEvent, event_in, shortened

MOST_STARTS = 3
"""Executions for one event that its schedule pays for. Those from before it happened don't count: no operator could
work for them."""
FIRST_PAUSE_S = 60
"""From an execution's start to the next, and ten times as long after each further one."""
MOST_PAGES = 50
"""Ranges of blocks that are searched for an execution from before the event."""
MAX_REMEMBERED = 10_000

Simulate = Callable[[bytes], Awaitable[StartOccurrence | NotStarted]]
"""Takes a schedule's calldata; returns the call to send, or why it would fail."""


@dataclass(slots=True)
class EventRestarts:
    """Remembers only what can be read again."""

    _events: dict[ExecutionId, StartingEvent | None] = field(default_factory=dict)
    """The events for which executions were started."""

    async def prepared(
        self, chain: Chain, occurrence: Occurrence, simulated: Simulate
    ) -> StartOccurrence | NotStarted:
        """The restart for an event for which an execution was started. Raises ChainError."""
        over = NotStarted(Reason.CALL_REFUSED, "AlreadyStarted()", is_over=True)
        fair, latest = await self._started(chain, occurrence)
        execution = None if latest is None else await chain.execution(latest)
        if execution is None:
            return replace(over, may_restart=True)
        is_running = execution.status is ExecutionStatus.RUNNING
        if fair >= MOST_STARTS or not (is_running or execution.status is ExecutionStatus.FAILED):
            return replace(over, may_restart=is_running)
        if fair and execution.as_of < execution.started_at + FIRST_PAUSE_S * 10 ** (fair - 1):
            return replace(over, may_restart=True)
        ready = await simulated(restart(execution.execution_id))
        # One that runs may be past its deadline: aggregators end strangers' executions last.
        return replace(over, may_restart=True) if is_running and isinstance(ready, NotStarted) else ready

    async def _started(self, chain: Chain, occurrence: Occurrence) -> tuple[int, ExecutionId | None]:
        """The number of executions that the schedule has paid for since the event happened, and the latest of all."""
        event = occurrence.event
        assert event is not None
        topics = load_contract("EventSchedule").topic("Started"), event.transaction_hash
        read = partial(chain.logs_matching, occurrence.schedule, topics)
        happened, head = BlockNumber(occurrence.at), (await chain.head()).number
        found: list[ChainLog] = []
        async for _, logs in in_ranges(read, happened, head, size=wide_ranges()):
            found += [log for log in logs if await self._is_for(chain, ExecutionId(log.topics[2]), event)]
        if found:
            return sum(map(_is_paid_for, found)), ExecutionId(found[-1].topics[2])
        first, pages = await chain.start_block(), 0
        before = in_ranges(read, first, BlockNumber(happened - 1), newest_first=True, size=wide_ranges())
        async for _, logs in before:
            for log in reversed(logs):
                if await self._is_for(chain, which := ExecutionId(log.topics[2]), event):
                    return 0, which
            pages += 1
            if pages == MOST_PAGES:
                break
        return 0, None

    async def _is_for(self, chain: Chain, which: ExecutionId, event: StartingEvent) -> bool:
        """A transaction may have many events."""
        if which not in self._events:
            execution = await chain.execution(which)
            if execution is None:
                return False
            self._events[which] = event_in(execution.payload)
            drop_oldest(self._events, MAX_REMEMBERED)
        return self._events[which] == shortened(event)


def _is_paid_for(started: ChainLog) -> bool:
    """Did the schedule pay for this start? A stranger who starts or restarts one uses up no try."""
    match load_contract("EventSchedule").event(list(started.topics), started.data):
        case _, {"spent": spent}:
            return bool(spent)
        case _:
            return False
