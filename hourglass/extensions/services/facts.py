"""The facts about a service, before any judgement. Times are Unix timestamps."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from hourglass.certificate.table_rule import TableFacts, TableLimits
from hourglass.chain.fees.vault_switch import VaultSwitch
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.status import PossibleStart
from hourglass.extensions.services.health import EventAccount, ServiceEffect, ServiceFunds
from hourglass.reasons import Reason
from hourglass.records.progress import Progress
from hourglass.records.story import Gate
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.state import ExecutionState, PhaseStatus
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, PhaseIndex
from hourglass.workflow.review.published_faults import ReleaseFault
from hourglass.workflow.review.suspected_faults import Suspect


class FixedCall(NamedTuple):
    """An entry of a forwarder's list that leaves no argument open, so that it can be simulated."""

    chain_id: int
    forwarder: Address
    target: Address
    data: bytes
    signature: str


class DeclaredService(NamedTuple):
    """A workflow's name, and what its author's project says about it."""

    name: str
    triggers: int = 0
    """The number of schedules that should be active."""
    receivers: frozenset[tuple[str | None, int | None]] = frozenset()
    """The phase's name and the chain ID of each consumer and feed. None means any phase, and the source chain."""
    contracts: frozenset[tuple[int, Address]] = frozenset()
    """The chain ID and address of the project's contracts, which may be feeds that their readers update."""
    suspects: tuple[Suspect, ...] = ()
    """The faults that a build of its source by release 0.9.0 or earlier has."""
    token_calls: frozenset[tuple[str, int | None, str]] = frozenset()
    """The phase's name, the chain ID and the signature of each token function that a forwarder lists."""
    fixed_calls: frozenset[FixedCall] = frozenset()


class Obstacle(NamedTuple):
    """A condition under which a contract rejects the service's work."""

    reason: Reason
    detail: str


class Retirement(NamedTuple):
    """The times at which a policy admits a successor of the latest version, and retires that version."""

    policy: Address
    admitted_at: int
    retired_at: int


class PhaseEnd(NamedTuple):
    """The block and time at which a phase got its result."""

    block: BlockNumber
    at: int


@dataclass(frozen=True, slots=True)
class Run:
    """An execution that the author or one of its trusted starters started."""

    state: ExecutionState
    version: RegisteredWorkflow
    started_at: int
    changed_at: int
    """The time of its latest event."""
    completions: dict[PhaseIndex, PhaseEnd]
    is_void: bool = False
    """True if the event that started it is not on the chain, as after a reorg. Operators rightly refuse it."""
    delivered_at: Mapping[int, int] = field(default_factory=dict)
    """The time of each phase's delivery. It is read only if a phase that awaited a delivery was skipped."""

    @property
    def expired_gates(self) -> dict[PhaseIndex, Gate]:
        """The conditions of the phases that were skipped at their deadlines."""
        gates = (
            Gate(self.state, self.version.definition, index, self.delivered_at) for index in self.state.phases
        )
        return {gate.index: gate for gate in gates if gate.has_expired}

    @property
    def has_timeout(self) -> bool:
        """True if a phase's last attempt has timed out."""
        return any(phase.status is PhaseStatus.TIMED_OUT for phase in self.state.phases.values())

    def end_of(self, index: PhaseIndex) -> int:
        """Return the time at which a phase got its result or timed out, or else that of the latest event."""
        if index in self.completions:
            return self.completions[index].at
        phase = self.state.phase(index)
        return self.changed_at if phase.started is None else phase.started.deadline

    @property
    def label(self) -> str:
        """The execution's ID as commands take it."""
        return "0x" + self.state.execution_id.hex()


@dataclass(frozen=True, slots=True)
class Trigger:
    """One of the author's schedules for the service."""

    schedule: ScheduleOverview
    is_trusted: bool = True
    """False if consumers and operators reject the executions that it starts."""
    due: PossibleStart | None = None
    refusal: str = ""
    """The contract error with which the due occurrence would fail to start."""


@dataclass(frozen=True, slots=True)
class Undelivered:
    """The latest result that a consumer lacks, although it has received none for that payload since."""

    execution: ExecutionId
    completed_at: int
    """The time of the earliest result that is known to be missing too."""
    refusal: Obstacle | None = None
    """The error of a simulated delivery. A delivery to a destination chain cannot be simulated without signatures."""
    awaits_finality: bool = False


@dataclass(frozen=True, slots=True)
class FeedFacts:
    """The state of a feed that a stream updates."""

    heartbeat_s: int
    is_halted: bool
    low_reserve: str = ""


@dataclass(frozen=True, slots=True)
class Receiver:
    """A consumer or a feed of the latest version."""

    chain_id: int
    address: Address
    phase: PhaseIndex
    last_effect: ServiceEffect | None = None
    obstacles: tuple[Obstacle, ...] = ()
    undelivered: Undelivered | None = None
    feed: FeedFacts | None = None
    is_on_source: bool = True
    is_pulled: bool = False
    """True for a feed that no aggregator updates, because its readers submit the values."""
    needs_confirmations: bool = False
    is_paid: bool = True
    """False for a forwarder, or a consumer on a destination chain, that no gas deposit covers."""
    unlisted: tuple[Address, ...] = ()
    """The current aggregators that the gas deposit's stale copy of their list lacks."""
    retirement: Retirement | None = None
    earlier_build: str = ""
    """The contract's name, if it is a forwarder of release 0.8.0."""
    ignores_false: bool = False
    """True for a forwarder of release 0.9.0 or earlier, which counts a token call that returns false as made."""


@dataclass(frozen=True, slots=True)
class TableUse:
    """A chain's latest operator table, and what a phase or a receiver requires of it."""

    subject: str
    table: TableFacts | None
    limits: TableLimits
    is_for_start: bool = False
    """True if only a new execution needs the table."""
    is_handed_over: bool = False
    """True on a destination chain of an AVS that keeps its own tables."""


@dataclass(frozen=True, slots=True)
class OperatorPresence:
    """The operators' availability, as their agents advertise it on the bus."""

    has_quorum: bool | None
    """None if the bus could not be asked."""
    detail: str
    """Why there is no quorum, or why the bus could not be asked."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceFacts:
    """The input of `judge_service`. A part that could not be read is empty, and has a sentence in `unread`."""

    name: str
    creator: Address | None
    now: int = 0
    declared_triggers: int = 0
    """The number of triggers in the author's project."""
    missing_receivers: tuple[str, ...] = ()
    """A phrase for each consumer or feed that the project declares, and the latest version lacks."""
    token_calls: frozenset[tuple[str, int | None, str]] = frozenset()
    """As in `DeclaredService`."""
    latest: RegisteredWorkflow | None = None
    faults: tuple[ReleaseFault, ...] = ()
    """The phases of the latest version that do not run as their source says."""
    searched_since: int | None = None
    cut_at: int | None = None
    """The earliest time that was searched, if a search stopped at the budget for narrow ranges."""
    lacks_history: bool = False
    """True if executions and effects before `cut_at` may be missing, so that their absence proves nothing."""
    is_paused: bool = False
    """True if the state machine is paused."""
    triggers: tuple[Trigger, ...] = ()
    runs: tuple[Run, ...] = ()
    """The most recent executions, also of each payload that is judged separately, latest first."""
    events: EventAccount | None = None
    event_gaps: tuple[str, ...] = ()
    """A sentence for each part that the account of events does not cover."""
    accounted: frozenset[ExecutionId] = frozenset()
    """The executions whose outcomes the account judges. Those for an orphaned or fabricated event are among them."""
    receivers: tuple[Receiver, ...] = ()
    tables: tuple[TableUse, ...] = ()
    funds: tuple[ServiceFunds, ...] | None = None
    reports: tuple[Progress, ...] = ()
    """The reports of the aggregators that responded."""
    presence: OperatorPresence | None = None
    unread: tuple[str, ...] = ()
    is_budget_exposed: bool = False
    """True if the account has other services, and a fee vault in which they can leave this one no budget."""
    vault_switch: VaultSwitch | None = None
    """The pending switch of fee vaults, if there is one."""


def find_permanent_errors(reports: Iterable[Progress], run: Run) -> set[PhaseIndex]:
    """Return the phases without a result in which an aggregator saw `PermanentError` prevent a quorum."""
    reported = {
        phase_index
        for report in reports
        for phase_index in report.get("permanent_errors", {}).get(run.label, ())
    }
    return {index for index in run.state.phases if index in reported and index not in run.completions}


def separate_payloads(schedules: Iterable[ScheduleOverview]) -> list[bytes]:
    """Return each timer's payload, whose failure no other payload's success makes up for."""
    timings = (schedule.usage.timing for schedule in schedules if schedule.is_active and schedule.usage)
    return list(dict.fromkeys(timing.payload for timing in timings if timing))
