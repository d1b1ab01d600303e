"""Interface and data types for the `Schedules` contract, which determines when scheduled executions are due."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Protocol

from hourglass.chain.calls import CallContract
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId
from hourglass.workflow.schedules import UNLIMITED_RUNS
from hourglass.workflow.starting_event import StartingEvent

CATCH_UP_S = 24_000
"""How far back an aggregator scans for events at startup. After an outage of all aggregators, older events are lost.

The window is much shorter than `MAX_EVENT_AGE_S`, because every aggregator restart rechecks each event in it.
"""
MAX_WATCHED = 100
"""Maximum number of event schedules that an aggregator serves.

Each one costs a request per block, on the same RPC endpoint that phases depend on.
"""


@dataclass(frozen=True, slots=True)
class SpendingLimits:
    """A schedule's spending limits. See the contract's `SpendingLimits`."""

    per_day_wei: int
    max_gas_price_wei: int
    runs: int = UNLIMITED_RUNS

    def as_tuple(self) -> tuple[int, int, int]:
        """Return the limits as a tuple for ABI encoding."""
        return self.per_day_wei, self.max_gas_price_wei, self.runs


@dataclass(frozen=True, slots=True)
class Occurrence:
    """A due occurrence of a schedule."""

    schedule: Address
    at: int
    """The due time in Unix seconds, or the event's block number for an event schedule."""
    event: StartingEvent | None = None


@dataclass(frozen=True, slots=True)
class StartOccurrence(CallContract):
    """A successfully simulated call to a schedule, such as `start`, that is ready to send."""

    is_single_use = True
    is_reimbursable = True

    is_paid: bool = True
    """True if the schedule reimburses the gas in the same transaction."""

    @property
    def is_reimbursed_in_full(self) -> bool:
        """True if the schedule pays for this start."""
        return self.is_paid


@dataclass(frozen=True, slots=True)
class StartRejection:
    """The reason why an occurrence cannot be started at the moment."""

    reason: Reason
    detail: str
    is_over: bool = False
    """True if the occurrence has already been started or is no longer due."""
    may_restart: bool = False
    """True if the occurrence's execution can still fail without a result, which would cause a restart."""


@dataclass(frozen=True, slots=True)
class ScheduleOverview:
    """The state of a schedule."""

    schedule: Address
    owner: Address
    creator: Address
    workflow: str
    next_at: int | None
    """The time of the earliest occurrence not yet started, which may be in the past. None if no occurrence remains."""
    is_paused: bool
    balance_wei: int
    starts: str = ""
    """A description of the trigger: an interval such as "5m", a cron expression, or "event of 0x…"."""
    awaits: "EventSchedule | None" = None
    """The event filter of an event schedule, or None for a time-based schedule."""
    limits: SpendingLimits | None = None
    """The schedule's spending limits, or None if they are unknown."""
    spent_today_wei: int = 0
    lasts_until: int | None = None
    """The estimated time at which the deposit runs out, or None if there is no estimate."""
    due_at: int | None = None
    """The timestamp of the occurrence that can be started now, or None if nothing is due."""
    can_pay: bool = True
    """True if the deposit covers a start at the current gas price."""
    is_registered: bool = True
    """False if the workflow is not known to be registered by `creator`."""

    @property
    def is_creator_owned(self) -> bool:
        """True if the schedule's owner is the account that registered its workflow."""
        return self.owner == self.creator and self.is_registered

    @property
    def is_for_events(self) -> bool:
        """True for an event schedule, False for a time-based schedule."""
        return self.awaits is not None


@dataclass(frozen=True, slots=True)
class OccurrenceOutcome:
    """The outcome of an occurrence."""

    at: int
    """The due time in Unix seconds, or 0 for a manual start by the owner. For an event, the transaction hash."""
    outcome: str
    """"started", "skipped" or "missed"."""
    execution_id: ExecutionId | None = None
    until: int | None = None
    """For a missed run, the exclusive end of the missed time range. None for other outcomes."""


@dataclass(frozen=True, slots=True)
class StartedExecution:
    """An execution that an event schedule started."""

    schedule: Address
    execution_id: ExecutionId
    is_paid: bool = field(default=False, compare=False)
    """True if the schedule has reimbursed the start. Only schedules from the contract's first release report this."""


@dataclass(frozen=True, slots=True)
class EventSchedule:
    """A schedule that executes a workflow for each event of a contract."""

    address: Address
    workflow: str
    emitter: Address
    topics: tuple[bytes | None, ...]
    """The topic filter. An entry of None matches any topic."""
    since: BlockNumber
    """Events in blocks before this block do not trigger the schedule."""
    at_least: int | None = 0
    """The minimum value of the first word of the event's data.

    None marks a first-release schedule, which reimburses a start only after the execution's first result and never
    restarts an event.
    """


@dataclass(frozen=True, slots=True)
class EventScan:
    """The occurrences found by one scan for trigger events, and the block range that was scanned."""

    through: BlockNumber
    occurrences: tuple[Occurrence, ...]
    """The occurrences, grouped by schedule and in chain order within each schedule."""
    first: BlockNumber = field(default=BlockNumber(0), compare=False)
    """The first block that was read."""


class Schedules(Protocol):
    """Interface to a `Schedules` contract and its state machine. Every method may raise `ChainError`."""

    @property
    def address(self) -> Address:
        """The address of the `Schedules` contract."""
        ...

    async def aggregators(self) -> tuple[Address, ...]:
        """Return the aggregators on the state machine's allowlist."""
        ...

    async def list_served_schedules(self, for_events: bool) -> tuple[ScheduleOverview, ...]:
        """Return the event schedules or the time-based schedules to serve, highest priority first.

        Schedules owned by their workflow's creator come first, then the others by deposit. Anyone can create any number
        of schedules, so each call makes a bounded number of requests, and later calls discover the rest of a long list.
        """
        ...

    async def read_overviews(
        self, which: Sequence[Address], for_events: bool = False
    ) -> tuple[ScheduleOverview, ...]:
        """Read the current state of the given schedules, which must all be of the type that `for_events` selects."""
        ...

    async def occurrence_outcomes(
        self, schedule: Address, since: BlockNumber
    ) -> tuple[OccurrenceOutcome, ...]:
        """Return the outcomes of a schedule's occurrences from block `since` on, oldest first."""
        ...

    async def scan_events(self, waiting: tuple[EventSchedule, ...], since: BlockNumber | None) -> EventScan:
        """Find the events that match the schedules, from block `since` on, or within `CATCH_UP_S` if `since` is None.

        If a schedule has very many events, only the first ones are returned, and `through` is the last block scanned.
        """
        ...

    async def started_executions(
        self, waiting: tuple[EventSchedule, ...], starter: Address
    ) -> tuple[StartedExecution, ...]:
        """Return the executions that `starter` started for these schedules within `CATCH_UP_S`, whether paid or not."""
        ...

    async def prepare_payment(
        self, begun: StartedExecution, sender: Address
    ) -> StartOccurrence | StartRejection:
        """Simulate the `pay` call that reimburses a start. Return the call to send or the reason why it would fail."""
        ...

    async def prepare_start(
        self, occurrence: Occurrence, sender: Address
    ) -> StartOccurrence | StartRejection:
        """Simulate the start of an occurrence, and return the call to send or the reason why it would fail.

        If an event's execution ended without a result or started before the event, the returned call is a restart.
        Starts that operators would reject are not prepared.
        """
        ...
