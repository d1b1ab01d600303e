"""Interface and data types for the `Schedules` contract, which determines when scheduled executions are due."""

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field
from typing import Protocol, assert_never

from hourglass.chain.calls import CallContract, Promise
from hourglass.chain.executions.authorization import Accounts
from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.port import ChainLog
from hourglass.extensions.schedules.contracts.budget import Demand, Funding, Usage
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, TxHash
from hourglass.workflow.schedules.terms import UNLIMITED_RUNS, Schedule, ScheduleKind
from hourglass.workflow.starting_event import MAX_DATA_BYTES, StartingEvent

CATCH_UP_S = 24_000
"""Seconds of chain history in which an aggregator checks every trigger event at startup.

The older events of a schedule that acts for its workflow's creator follow in the background, and in bulk.
"""
MAX_WATCHED = 100
"""Maximum number of event schedules that an aggregator serves.

Each schedule costs one RPC request per block. Too many of these requests would slow down the aggregator's work on
phases.
"""
HELD_GAS_PRICE_WEI = 1
"""The gas price limit of a schedule that is being replaced. No aggregator starts it, but its owner still can."""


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
    """When the occurrence is due: a Unix time for a time-based schedule, or a block number for an event schedule."""
    event: StartingEvent | None = None


@dataclass(frozen=True, slots=True)
class StartOccurrence(CallContract):
    """A successfully simulated call to a schedule, such as `start`, that is ready to send."""

    is_single_use = True
    is_reimbursable = True

    is_paid: bool = True
    """True if the schedule reimburses the gas in the same transaction."""
    restarted: ExecutionId | None = field(default=None, compare=False)
    owner: Address | None = field(default=None, compare=False, kw_only=True)
    """The account that created the schedule, if the factory's list names it. Nobody can choose another owner."""

    @property
    def is_reimbursed_in_full(self) -> bool:
        """True if the schedule pays for this start."""
        return self.is_paid

    @property
    def promise(self) -> Promise | None:
        """The schedule's repayment. Its owner can lower the gas price that it pays while the start is pending."""
        return Promise(self.owner or self.to, is_by_schedule=True) if self.is_paid else None


@dataclass(frozen=True, slots=True)
class Skip:
    """An occurrence that is skipped without a transaction, because the previous execution was still running."""

    at: int
    execution_id: ExecutionId
    next_at: int
    """The next occurrence. The contract still reports the skipped occurrence as its next."""

    @property
    def outcome(self) -> OccurrenceOutcome:
        """The outcome that the contract would have logged."""
        return OccurrenceOutcome(self.at, "skipped", self.execution_id)


@dataclass(frozen=True, slots=True)
class StartRejection:
    """The reason why an occurrence cannot be started at the moment."""

    reason: Reason
    detail: str
    is_over: bool = False
    """True if the occurrence has already been started or is no longer due."""
    may_restart: bool = False
    """True if the occurrence may need a restart later, because its execution can still fail without a result."""
    skip: Skip | None = None
    is_abandoned: bool = False
    """True if an event has no successful execution, and will not get one."""
    execution: ExecutionId | None = None
    """The event's execution that the rejection is about."""
    check_in_s: int | None = None
    """The seconds after which the verdict changes by itself, if it does."""


@dataclass(frozen=True, slots=True)
class ScheduleOverview:
    """The state of a schedule."""

    schedule: Address
    owner: Address
    creator: Address
    workflow: str
    next_at: int | None
    """The time of the next occurrence to start, which may be in the past. None if the schedule has no more occurrences.
    """
    is_paused: bool
    balance_wei: int
    """The schedule's own deposit, which a sponsored schedule does not spend."""
    starts: str = ""
    """A description of the trigger: an interval such as "5m", a cron expression, or "event of 0x…"."""
    awaits: EventSchedule | None = None
    """The event filter of an event schedule, or None for a time-based schedule."""
    limits: SpendingLimits | None = None
    """The schedule's spending limits, or None if they are unknown."""
    spent_today_wei: int = 0
    lasts_until: int | None = None
    """The estimated time at which the funds run out, or None if there is no estimate."""
    is_too_early: bool = False
    """True if there is no estimate because the spending is too recent."""
    due_at: int | None = None
    """The timestamp of the occurrence that can be started now, or None if nothing is due."""
    can_pay: bool = True
    """True if the funds cover a start at the current gas price."""
    is_registered: bool = True
    """True if `creator` is known to have registered the schedule's workflow."""
    usage: Usage | None = field(default=None, compare=False)
    """The input of `lasts_until`, which is set once the schedule's funding has been read."""
    credit_wei: int = 0
    """The refunds in the fee vault, which the schedule collects when its balance runs out."""
    start_wei: int | None = None
    """The fee and gas of one start at the current prices, or None if the prices are unknown."""
    starts_per_day: int | None = None
    """The starts that the daily limit allows at the current prices, or None if the prices are unknown."""
    sponsor: PayerAccount | None = None
    """The owner's balance and budget in the fee vault, if they pay for this schedule."""
    demand: Demand | None = None
    """A sponsored schedule's spending from that balance, once its funding has been read."""
    counted_wei: int = 0
    """The amount that a start counts against a sponsored schedule's own daily limit, or 0 if it is unknown."""
    obstacle: str = ""
    """The vault's error for the next start of a sponsored schedule, or an empty string if none is foreseen."""

    @property
    def funds_wei(self) -> int:
        """The ether that pays for starts: the sponsor's balance, or the schedule's own deposit."""
        return self.balance_wei if self.sponsor is None else self.sponsor.balance

    @property
    def is_creator_owned(self) -> bool:
        """True if the schedule's owner is the account that registered its workflow."""
        return self.owner == self.creator and self.is_registered

    @property
    def is_active(self) -> bool:
        """True if the schedule is neither paused nor ended."""
        has_runs = self.limits is None or self.limits.runs > 0
        return has_runs and not self.is_paused and self.has_occurrences_left

    @property
    def has_occurrences_left(self) -> bool:
        """True if the trigger can occur again, whatever the schedule's limits."""
        match self.kind:
            case ScheduleKind.TIMED:
                return self.next_at is not None
            case ScheduleKind.EVENT:
                return True
            case _:
                assert_never(self.kind)

    @property
    def kind(self) -> ScheduleKind:
        """The contract that implements the schedule."""
        return ScheduleKind.TIMED if self.awaits is None else ScheduleKind.EVENT

    @property
    def is_timed(self) -> bool:
        """True for a time-based schedule."""
        return self.kind is ScheduleKind.TIMED

    @property
    def is_for_events(self) -> bool:
        """True for an event schedule."""
        return self.kind is ScheduleKind.EVENT


@dataclass(frozen=True, slots=True)
class OccurrenceOutcome:
    """The outcome of an occurrence."""

    at: int
    """Identifies the occurrence.

    For a time-based schedule, this is the due time in Unix seconds, or 0 if the owner started the execution manually.
    For an event schedule, this is the hash of the event's transaction.
    """
    outcome: str
    """The outcome of the occurrence: "started", "skipped" or "missed"."""
    execution_id: ExecutionId | None = None
    until: int | None = None
    """The time at which a period of missed occurrences ends (exclusive). None unless the outcome is "missed"."""
    is_retry: bool = False
    """True if `at` is known to be the ID of the execution that this one retries."""


@dataclass(frozen=True, slots=True)
class StartedExecution:
    """An execution that an event schedule started."""

    schedule: Address
    execution_id: ExecutionId
    is_paid: bool = field(default=False, compare=False)
    """True if the schedule has reimbursed the start. The flag is only meaningful for the contract's first release."""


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
    """The minimum value that an event must carry to trigger the schedule. The value is the first 32 bytes of its data.

    None means that the schedule comes from the contract's first release. Such a schedule reimburses a start only after
    the execution's first result. It also never restarts a failed execution.
    """


@dataclass(frozen=True, slots=True, order=True)
class LongEvent:
    """A matching event that no schedule can start. It omits the data, whose length a third party may choose."""

    block: BlockNumber
    log_index: int
    transaction: TxHash
    data_bytes: int

    @classmethod
    def from_log(cls, log: ChainLog) -> LongEvent | None:
        """Return the summary of a log, or None if the log is short enough to start an execution."""
        size = len(log.data)
        return cls(log.block, log.log_index, log.tx_hash, size) if size > MAX_DATA_BYTES else None


@dataclass(frozen=True, slots=True)
class EventScan:
    """The occurrences found by one scan for trigger events, and the block range that was scanned."""

    through: BlockNumber
    occurrences: tuple[Occurrence, ...]
    """The occurrences, grouped by schedule and in chain order within each schedule."""
    first: BlockNumber = field(default=BlockNumber(0), compare=False)
    """The first block that was read."""
    long_events: tuple[LongEvent, ...] = ()
    """The latest matching events that are too long to be occurrences, in the same order."""


class Schedules(Protocol):
    """Interface to a `Schedules` contract and its state machine. Every method may raise `ChainError`."""

    async def list_served_schedules(self, kind: ScheduleKind) -> tuple[ScheduleOverview, ...]:
        """Return the schedules of one kind to serve, highest priority first.

        Schedules that belong to their workflow's creator come first. The other schedules follow, ordered by deposit.

        Each call makes a limited number of requests, because anyone can create schedules. A very long list is therefore
        discovered over several calls.
        """
        ...

    async def read_overviews(
        self, addresses: Sequence[Address], kind: ScheduleKind = ScheduleKind.TIMED
    ) -> tuple[ScheduleOverview, ...]:
        """Read the current state of the given schedules, which must all be of this kind."""
        ...

    async def minimum_event_value(self, schedule: Address) -> int | None:
        """Return the minimum value that an event must carry, or None for the first release, which supports none."""
        ...

    async def timing(self, schedule: Address) -> Schedule:
        """Return a time-based schedule's immutable terms. The number of runs may be out of date."""
        ...

    async def read_funding(self, overview: ScheduleOverview) -> Funding | None:
        """Return a schedule's fee and refunds, or None if its workflow is not registered."""
        ...

    async def last_execution(self, schedule: Address) -> ExecutionId | None:
        """Return a time-based schedule's latest execution. A schedule that allows overlaps records none."""
        ...

    async def occurrence_outcomes(
        self, schedule: Address, since: BlockNumber
    ) -> tuple[OccurrenceOutcome, ...]:
        """Return the outcomes of a schedule's occurrences from block `since` on, oldest first."""
        ...

    async def scan_events(self, waiting: tuple[EventSchedule, ...], since: BlockNumber | None) -> EventScan:
        """Find the events that trigger the given schedules.

        The scan starts at block `since`. If `since` is None, the scan covers the last `CATCH_UP_S` seconds.

        The scan stops early if a schedule has very many events. The result's `through` field gives the last block that
        was scanned.
        """
        ...

    def scan_past_events(self, schedule: EventSchedule, before: BlockNumber) -> AsyncIterator[Occurrence]:
        """Yield the events before a block that may still need an execution, oldest first."""
        ...

    async def started_executions(
        self, waiting: tuple[EventSchedule, ...], starter: Address
    ) -> tuple[StartedExecution, ...]:
        """Return the executions that the account `starter` started for these schedules in the last `CATCH_UP_S`
        seconds.

        Both reimbursed and unreimbursed starts are included.
        """
        ...

    async def prepare_payment(
        self, begun: StartedExecution, sender: Address
    ) -> StartOccurrence | StartRejection:
        """Simulate the `pay` call that reimburses a start. Return the call to send or the reason why it would fail."""
        ...

    async def prepare_start(
        self, occurrence: Occurrence, sender: Address, accounts: Accounts | None = None
    ) -> StartOccurrence | StartRejection:
        """Simulate the start of an occurrence. Return the call to send, or the reason why the start would fail.

        An event may already have an execution that missed a phase, or that was started before the event. The returned
        call then restarts or resumes it. No call is returned for an execution that operators would reject. Without
        `accounts`, no dismissal is seen, and nothing is resumed.
        """
        ...


def is_held(limits: SpendingLimits | None) -> bool:
    """Return True for a schedule that `release publish` has begun to replace."""
    return limits is not None and limits.max_gas_price_wei == HELD_GAS_PRICE_WEI
