"""The contract `Schedules` as the rest of the system sees it: it knows which executions are due."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Protocol

from hourglass.chain.calls import CallContract
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId
from hourglass.workflow.schedules import ALL_RUNS
from hourglass.workflow.starting_event import StartingEvent

CATCH_UP_S = 24_000
"""After an outage of all aggregators, older events start nothing. Far below `MAX_EVENT_AGE_S`, since each start of an
aggregator checks every event of this time again."""
MAX_WATCHED = 100
"""Most schedules for events that an aggregator serves. Each costs a request per new block, at the endpoint that phases
need."""


@dataclass(frozen=True, slots=True)
class Limits:
    """A schedule's spending limits. See the contract's `Limits`."""

    per_day_wei: int
    max_gas_price_wei: int
    runs: int = ALL_RUNS

    def as_tuple(self) -> tuple[int, int, int]:
        """The values that the ABI takes."""
        return self.per_day_wei, self.max_gas_price_wei, self.runs


@dataclass(frozen=True, slots=True)
class Occurrence:
    """A due occurrence of a schedule."""

    schedule: Address
    at: int
    """Its time in Unix seconds; for an event, its block."""
    event: StartingEvent | None = None


@dataclass(frozen=True, slots=True)
class StartOccurrence(CallContract):
    """`start` of a schedule, ready to be sent."""

    is_single_use = True
    is_reimbursable = True

    is_paid: bool = True
    """Does the schedule refund the gas in the same transaction?"""

    @property
    def is_reimbursed_in_full(self) -> bool:
        """True if the schedule pays for this start."""
        return self.is_paid


@dataclass(frozen=True, slots=True)
class NotStarted:
    """Why an occurrence would not be started now."""

    reason: Reason
    detail: str
    is_over: bool = False
    """Somebody has started it, or it is no longer due."""
    may_restart: bool = False
    """Its execution may still fail without a result, and then another is started."""


@dataclass(frozen=True, slots=True)
class Overview:
    """The state of a schedule."""

    schedule: Address
    owner: Address
    creator: Address
    workflow: str
    next_at: int | None
    """The earliest occurrence that has not been started; it may be past. None: none is left."""
    is_paused: bool
    balance_wei: int
    starts: str = ""
    """Its trigger: "5m", a cron expression, or "event of 0x…"."""
    awaits: "EventSchedule | None" = None
    """Set for a schedule for events, which has no `next_at`."""
    limits: Limits | None = None
    """None: unknown."""
    spent_today_wei: int = 0
    lasts_until: int | None = None
    """Estimated time when its deposit is used up; None: unknown."""
    due_at: int | None = None
    """The occurrence that can be started now; None: there is none."""
    can_pay: bool = True
    """Does the deposit hold enough for a start at the present gas price?"""
    is_registered: bool = True
    """Has the creator registered the workflow, as far as is known?"""

    @property
    def is_own(self) -> bool:
        """Does it belong to the account that has registered its workflow?"""
        return self.owner == self.creator and self.is_registered

    @property
    def is_for_events(self) -> bool:
        """Do events start it, rather than fixed times?"""
        return self.awaits is not None


@dataclass(frozen=True, slots=True)
class Run:
    """The outcome of an occurrence."""

    at: int
    """When it was due, in Unix seconds; 0: the owner started it. For an event, its transaction's hash."""
    outcome: str
    """"started", "skipped" or "missed"."""
    execution_id: ExecutionId | None = None
    until: int | None = None
    """Everything before this was missed, too; None unless it was missed."""


@dataclass(frozen=True, slots=True)
class Begun:
    """An execution that was started for an event."""

    schedule: Address
    execution_id: ExecutionId
    is_paid: bool = field(default=False, compare=False)
    """Has a schedule of the first release paid for it?"""


@dataclass(frozen=True, slots=True)
class EventSchedule:
    """A schedule that executes a workflow for each event of a contract."""

    address: Address
    workflow: str
    emitter: Address
    topics: tuple[bytes | None, ...]
    """None matches any topic."""
    since: BlockNumber
    """Events of earlier blocks do not count."""
    at_least: int | None = 0
    """The first word of an event's data must be at least this. None: the schedule is of the first release, which pays
    for a start only after its first result, and starts no event again."""


@dataclass(frozen=True, slots=True)
class Happened:
    """The events found by one search."""

    through: BlockNumber
    occurrences: tuple[Occurrence, ...]
    """In the chain's order, by schedule."""
    first: BlockNumber = field(default=BlockNumber(0), compare=False)
    """The first block that was read."""


class Schedules(Protocol):
    """`Schedules` and its state machine, on one chain. Every method may raise ChainError."""

    @property
    def address(self) -> Address:
        """The contract's own address."""
        ...

    async def aggregators(self) -> tuple[Address, ...]:
        """The aggregators that the state machine lists."""
        ...

    async def served(self, for_events: bool) -> tuple[Overview, ...]:
        """The schedules for events, or those with fixed times: the workflows' creators' own first, then by deposit.

        Anybody may create any number. So each call makes a limited number of requests, and finds further schedules of
        a long list the next time.
        """
        ...

    async def stand(self, which: Sequence[Address], for_events: bool = False) -> tuple[Overview, ...]:
        """The present state of these schedules, which are all for events or all have fixed times."""
        ...

    async def runs(self, schedule: Address, since: BlockNumber) -> tuple[Run, ...]:
        """The outcome of its occurrences from this block on, the oldest first."""
        ...

    async def happened(self, waiting: tuple[EventSchedule, ...], since: BlockNumber | None) -> Happened:
        """The events since this block that these schedules wait for; None: those of the last CATCH_UP_S.

        Of a schedule with very many events it returns the first ones, and says how far it has read.
        """
        ...

    async def begun(self, waiting: tuple[EventSchedule, ...], starter: Address) -> tuple[Begun, ...]:
        """Executions that this account started for events in the last CATCH_UP_S, paid for or not."""
        ...

    async def prepare_payment(self, begun: Begun, sender: Address) -> StartOccurrence | NotStarted:
        """Simulate that the schedule pays for a start: the call to send, or why it would fail."""
        ...

    async def prepare(self, occurrence: Occurrence, sender: Address) -> StartOccurrence | NotStarted:
        """Simulate the start: the call to send, or why it would fail. For an event whose execution ended without a
        result or started before it, another start. Starts that operators would reject are not prepared."""
        ...
