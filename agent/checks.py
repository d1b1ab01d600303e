"""What an agent checks before it signs: columns of rules, each with its own reason, cheapest first.

Agents don't trust the aggregator. A request is believed only as far as the chain says the same; a proposal only
as far as its observations carry their operators' own signatures. An `Objection` is a value, not an exception:
refusing is ordinary work.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from hourglass.certificate.certification import AnyTable, key_in
from hourglass.certificate.digests import (
    SignedObservation,
    inputs_hash,
)
from hourglass.certificate.ecdsa import is_authentic, recover_signer
from hourglass.certificate.operator_table import CurveType
from hourglass.certificate.slots import OBSERVED_AHEAD, ContractKind, ObservationSlot, Slot
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.chain.port import PhaseView
from hourglass.reasons import Reason
from hourglass.secrets.redaction import without_secrets
from hourglass.workflow.aggregator_order import ROUND_LOOK_AHEAD, proposer, round_at
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import (
    Address,
    BlockNumber,
    ChainId,
    ChainTime,
    ExecutionId,
    OperatorSetId,
    PhaseIndex,
    Round,
    Tick,
)
from hourglass.workflow.phases import PLANS
from hourglass.workflow.series import TickSchedule, tick_schedule_of
from hourglass.workflow.speculation import FIRST_ROUND_AHEAD, HANDLER_ROUNDS_AHEAD, can_go_ahead, round_name
from hourglass.workflow.tick_clock import TOLERANCE_S
from messages.types import (
    PhaseRequest,
    Proposal,
    Refusal,
    ReportRequest,
    SeriesProposal,
    TickCertificate,
    digest_of,
)

AggregatorMessage = PhaseRequest | Proposal | TickCertificate | SeriesProposal

MAX_DETAIL = 256
"""The most characters of a refusal's detail."""
KEPT_END = 60
"""The end of a longer one stays: there an exception's place in the author's file is named."""


@dataclass(frozen=True, slots=True)
class Identity:
    """Who this agent is and where it works."""

    operator: Address
    chain_id: ChainId
    state_machine: Address
    mailbox: Address | None = None
    """The contract whose plain tasks it takes, if any."""
    reports: Address | None = None
    """The contract whose reports to other chains it signs, if any."""
    confirmations: int = 0
    """Blocks that must stand on the one in which a phase's attempt started before it is worked, and on the event that
    its condition waits for: a reorg may pin the same slot to another table or other inputs, or take the event back, and
    what is signed is signed."""
    deliveries: Address | None = None
    """The contract that calls consumers with results, as far as it knows one: for phases that wait for a delivery."""
    public_keys: Mapping[tuple[OperatorSetId, CurveType], bytes] = field(default_factory=dict)
    """What it signs with, as far as it knows: `OperatorSigner.public_keys`."""
    is_committed: bool = False
    """The setting `committed_to_judge`."""


@dataclass(frozen=True, slots=True)
class Objection:
    """Why a request or proposal is not followed."""

    reason: Reason
    detail: str = ""
    advice: str = field(default="", compare=False)
    """A remedy for the operator's log that is more specific than the reason's."""

    def refusal(self, slot: ObservationSlot, operator_set: OperatorSetId, operator: Address) -> Refusal:
        """What the bus is told of it. Others read that, so the detail is short and without secrets."""
        detail = without_secrets(self.detail)
        if len(detail) > MAX_DETAIL:
            detail = f"{detail[: MAX_DETAIL - KEPT_END - 3]} … {detail[-KEPT_END:]}"
        return Refusal(slot, operator_set, operator, self.reason.code, detail)


@dataclass(frozen=True, slots=True)
class Evidence:
    """What the chain says, gathered before judging: one `PhaseView`, the table that it pins, the phase's definition."""

    view: PhaseView
    table: AnyTable
    phase: PhaseDefinition
    payload: bytes | None = None
    """Handlers get it in place of the request's, if that has only the hash of the event's data."""
    known_s: float = 0.0
    """How long this node has known, by its own clock, that the slot is open."""
    clock: float = 0.0
    """What `TickClock` said when this was read; 0: nobody asked it, and ticks follow the newest block."""
    execution_start: ChainTime | None = None
    """The start of the execution, if the chain has yet to start the phase: the view is then simulated."""
    builds_on: tuple[tuple[PhaseIndex, PhaseView], ...] = ()
    """The phases that were completed in that simulation, or on the chain before it."""
    speculation_since: ChainTime | None = None
    """The earliest time at which this started attempt may have been signed speculatively. Read only for an operator
    that has committed to the judge."""

    @property
    def is_ahead(self) -> bool:
        """Has the chain yet to start the phase?"""
        return self.execution_start is not None

    @property
    def schedule(self) -> TickSchedule:
        """The ticks of a CONTINUOUS phase. Raises ValueError for another type's metadata."""
        return tick_schedule_of(self.phase.metadata, self.view.started_at, self.view.deadline)

    @property
    def tick_time(self) -> float:
        """The time by which ticks are due."""
        return max(self.clock, self.view.as_of)

    def seconds_until(self, tick: Tick) -> float:
        """Return the time until the tick is due, or 0 if it is due. Tick 0 is the whole phase, and always due."""
        return max(0.0, self.schedule.due(tick) - self.tick_time) if tick else 0.0


@dataclass(frozen=True, slots=True)
class ReportEvidence:
    """A report for another chain, as the contract `Reports` returned it for a result that is final enough."""

    table: AnyTable
    signable: Mapping[bytes, bytes]
    """The bytes to sign, by report id: one entry for each permitted expiry."""
    execution_id: ExecutionId
    payload: bytes
    head: tuple[BlockNumber, ChainTime]


def unless(holds: bool, reason: Reason, detail: str = "") -> Objection | None:
    """A rule of one line. On the way of every request a detail that has to be put together costs more than the rule:
    there it stands behind an `if`."""
    return None if holds else Objection(reason, detail)


def check_address(slot: ObservationSlot | Slot, me: Identity) -> Objection | None:
    """Is it for this chain and this contract? Needs no look at the chain."""
    if slot.chain_id != me.chain_id:
        return Objection(Reason.WRONG_CHAIN, f"It says {slot.chain_id}, this is {me.chain_id}.")
    contracts = {ContractKind.TASK: me.mailbox, ContractKind.REPORT: me.reports}
    ours = contracts.get(slot.kind, me.state_machine)
    if slot.state_machine != ours:
        return Objection(Reason.WRONG_CONTRACT, f"It says {slot.state_machine}.")
    return None


def check_phase(message: AggregatorMessage, view: PhaseView) -> Objection | None:
    """Is what it asks for open on-chain, and pinned as it says?"""
    attempt = message.slot.attempt
    if view.status is PhaseStatus.PENDING or attempt > view.attempt:
        detail = f"Attempt {attempt} has not begun by block {view.block}."
        return Objection(Reason.UNKNOWN_EXECUTION, detail)
    if message.operator_set != view.operator_set:
        detail = f"The chain has {view.operator_set}."
        return Objection(Reason.WRONG_OPERATOR_SET, detail)
    if view.execution_status is not ExecutionStatus.RUNNING or view.status is not PhaseStatus.ACTIVE:
        detail = f"The phase is {view.status.name}, its execution {view.execution_status.name}."
        return Objection(Reason.PHASE_NOT_OPEN, detail)
    if view.as_of > view.deadline:
        return Objection(Reason.DEADLINE_PASSED, f"It was {view.deadline}; the chain says {view.as_of}.")
    if attempt != view.attempt:
        return Objection(Reason.WRONG_ATTEMPT, f"Attempt {attempt}; the chain is at {view.attempt}.")
    return unless(message.inputs_hash == view.inputs_hash, Reason.INPUTS_MISMATCH)


def check_request(request: PhaseRequest, evidence: Evidence, me: Identity) -> Objection | None:
    """Everything that must hold before the handler runs."""
    view = evidence.view
    return (
        check_phase(request, view)
        or check_depth(request.slot, evidence, me)
        or check_ahead(evidence, request.dependency_results)
        or unless(
            not evidence.is_ahead or speculative_round(request) in HANDLER_ROUNDS_AHEAD,
            Reason.WRONG_ROUND,
            "A handler's result has no such speculative round.",
        )
        or unless(request.reference_timestamp == view.reference_timestamp, Reason.WRONG_REFERENCE_TIMESTAMP)
        or unless(
            inputs_hash(request.payload, request.dependency_results, request.trigger_data)
            == view.inputs_hash,
            Reason.INPUTS_MISMATCH,
            "The payload, a dependency's result or the trigger's data was altered.",
        )
        or check_membership(evidence.table, me)
        or check_tick(request.slot.tick, evidence)
    )


def speculative_round(request: PhaseRequest) -> Round:
    """Return the round that a speculative request asks for. The request names it, so all operators use the same."""
    return FIRST_ROUND_AHEAD if request.round is None else request.round


def check_depth(slot: ObservationSlot | Slot, evidence: Evidence, me: Identity) -> Objection | None:
    """Require `chain.confirmations` blocks on top of the attempt's start.

    A speculative phase counts from the latest real start among the phases that it builds on. The mailbox does not
    record a task's block, so a task counts as confirmed.
    """
    view = evidence.view
    if slot.kind is ContractKind.TASK:
        return None
    if view.block >= view.started_block + me.confirmations:
        return None
    detail = f"It started in block {view.started_block}; {me.confirmations} must stand on it, this is {view.block}."
    return Objection(Reason.PHASE_NOT_OPEN, detail)


def check_ahead(
    evidence: Evidence, results: Iterable[tuple[PhaseIndex, bytes | None]] = ()
) -> Objection | None:
    """May it be worked before the chain has started it?"""
    if not evidence.is_ahead or can_go_ahead(evidence.phase, results):
        return None
    return Objection(Reason.NOT_AHEAD, "More than the results before it decides what is signed.")


def check_tick(tick: Tick, evidence: Evidence) -> Objection | None:
    """Is this the time for that tick? Tick 0 is the whole phase, and always."""
    if tick == 0:
        return None
    if not PLANS[evidence.view.phase_type].ticks:
        return Objection(Reason.WRONG_TICK, f"Tick {tick} of a {evidence.view.phase_type.name} phase.")
    schedule, now = evidence.schedule, evidence.tick_time
    if tick > schedule.ticks or now + TOLERANCE_S < schedule.due(tick):
        return Objection(Reason.TICK_NOT_DUE, f"Tick {tick}; it is {int(now)}.")
    # A block has to say so, and not this node's clock: operators of earlier releases sign no tick before its block has
    # come, and without the others they may be no quorum.
    return unless(
        evidence.view.as_of < schedule.closes(tick) + TOLERANCE_S,
        Reason.TICK_MISSED,
        f"Tick {tick} was over at {schedule.closes(tick)}.",
    )


def check_membership(table: AnyTable, me: Identity) -> Objection | None:
    """Does this operator's signature count at the pinned reference timestamp?"""
    if table.index_of(me.operator) is None:
        where = f"in set {table.operator_set} at {table.reference_timestamp}"
        return Objection(Reason.NOT_A_MEMBER, f"{me.operator} {where}.")
    registered = key_in(table, me.operator)
    if me.public_keys.get((table.operator_set, table.curve), registered) == registered:
        return None
    detail = f"Set {table.operator_set} has 0x{registered.hex()} for {me.operator}."
    return Objection(Reason.KEY_UNREGISTERED, detail)


def check_report(request: ReportRequest, evidence: ReportEvidence, me: Identity) -> Objection | None:
    """Check everything that must hold before a report is signed."""
    size = len(evidence.signable.get(request.slot.execution_id, b""))
    return (
        check_membership(evidence.table, me)
        or unless(
            request.slot.execution_id in evidence.signable,
            Reason.RESULT_NOT_FINAL,
            "The slot belongs to another report: the consumer or starter changed, or the expiry is not permitted.",
        )
        or unless(
            size <= request.slot.kind.max_result_bytes,
            Reason.RESULT_TOO_LARGE,
            f"The report has {size} bytes.",
        )
    )


def check_proposal(proposal: Proposal, evidence: Evidence, me: Identity) -> Objection | None:
    """Everything that must hold before its observations are reduced."""
    view, slot = evidence.view, proposal.slot
    return (
        check_phase(proposal, view)
        or check_depth(slot, evidence, me)
        or check_ahead(evidence)
        or check_membership(evidence.table, me)
        or unless(
            PLANS[view.phase_type].observes and PLANS[view.phase_type].ticks == (slot.tick != 0),
            Reason.WRONG_ROUND,
            "This phase takes none.",
        )
        or check_tick(slot.tick, evidence)
        or check_round(slot, evidence)
        or check_proposer(proposal, view)
        or _check_observations(proposal, evidence.table)
        or _check_observation_quorum(proposal, evidence)
    )


def check_round(slot: Slot, evidence: Evidence) -> Objection | None:
    """Is it not for a round that is still to come, by whichever clock of this node says more?"""
    view = evidence.view
    if evidence.is_ahead:
        # Each aggregator has one.
        is_ahead = 0 <= slot.round - FIRST_ROUND_AHEAD < len(view.aggregators)
        return unless(is_ahead, Reason.WRONG_ROUND, "The chain has not started the phase.")
    elapsed_s: float
    if slot.tick == 0:
        elapsed_s, length_s = view.as_of - view.started_at, view.deadline - view.started_at
    else:
        elapsed_s = evidence.tick_time - evidence.schedule.due(slot.tick)
        length_s = evidence.schedule.interval_s
    current = round_at(max(evidence.known_s, elapsed_s), length_s)
    return unless(
        slot.round <= current + ROUND_LOOK_AHEAD,
        Reason.WRONG_ROUND,
        f"It is for {round_name(slot.round)}; this is round {current}.",
    )


def check_proposer(proposal: Proposal | SeriesProposal, view: PhaseView) -> Objection | None:
    """Is it signed by the one aggregator that may propose in its round?"""
    if not view.aggregators:
        return Objection(Reason.WRONG_PROPOSER, "The contract lists no aggregator.")
    slot = proposal.slot
    expected = proposer(view.aggregators, slot.execution_id, slot.phase_index, slot.round, slot.tick)
    return unless(
        recover_signer(digest_of(proposal), proposal.signature) == expected == proposal.aggregator,
        Reason.WRONG_PROPOSER,
        f"{expected} proposes in {round_name(slot.round)}.",
    )


def _check_observations(proposal: Proposal, table: AnyTable) -> Objection | None:
    seen: set[Address] = set()
    for observation in proposal.observations:
        objection = _check_observation(observation, proposal, table, seen)
        if objection is not None:
            return objection
        seen.add(observation.operator)
    return None


def _check_observation(
    observation: SignedObservation, proposal: Proposal, table: AnyTable, seen: set[Address]
) -> Objection | None:
    who = str(observation.operator)
    if observation.operator in seen:
        return Objection(Reason.DUPLICATE_OBSERVATION, who)
    if table.index_of(observation.operator) is None:
        return Objection(Reason.NOT_A_MEMBER, who)
    return unless(
        is_authentic(observation, _observed_in(proposal.slot), proposal.operator_set, proposal.inputs_hash),
        Reason.FORGED_OBSERVATION,
        who,
    )


def _observed_in(slot: Slot) -> ObservationSlot:
    """The slot of the observations behind a proposal."""
    observed = slot.observation_slot
    return observed.at_tick(OBSERVED_AHEAD) if slot.round >= FIRST_ROUND_AHEAD else observed


def _check_observation_quorum(proposal: Proposal, evidence: Evidence) -> Objection | None:
    table = evidence.table
    observed = table.weight_of(observation.operator for observation in proposal.observations)
    return unless(
        quorum_reached(observed, table.total_weights, evidence.view.consensus_threshold),
        Reason.NOT_ENOUGH_OBSERVATIONS,
        f"They hold {observed} of {table.total_weights}.",
    )
