"""The validation rules that an agent applies before it signs. Each rule has its own reason code; cheap rules run first.

Agents do not trust aggregators. A request is accepted only if it matches the chain state that the agent read through
its own RPC endpoint. A proposal is accepted only if it comes from the round's leader and contains observations signed
by a stake quorum of operators, or repeats the agent's own (`short_proposals.py`). A Byzantine aggregator can therefore
delay a result, but cannot forge one. Protection against equivocation (double-signing) is a separate layer: see
`agent.signer.signer`.

A failed rule returns a `Rejection` instead of raising an exception, because rejecting messages is part of normal
operation.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from hourglass.certificate.certification import AnyTable, registered_key, set_key_of
from hourglass.certificate.digests import SignedObservation, inputs_hash
from hourglass.certificate.ecdsa import recover_signer
from hourglass.certificate.observations import authenticate_observation
from hourglass.certificate.phase_certificates import CertifiedTick
from hourglass.certificate.slots import (
    SPECULATIVE_OBSERVATION_TICK,
    ContractKind,
    ObservationSlot,
    Slot,
    format_round,
)
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.chain.executions.resume_plan import ResumePlan
from hourglass.chain.port import PhaseView
from hourglass.reasons import Reason
from hourglass.secrets.host_paths import hide_paths
from hourglass.secrets.redaction import ConfinedText, redact_for_publication
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.aggregator_order import ROUND_LOOK_AHEAD, round_at, round_leader
from hourglass.workflow.execution.speculation import (
    FIRST_SPECULATIVE_ROUND,
    SPECULATIVE_HANDLER_ROUNDS,
    can_run_speculatively,
)
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import (
    Address,
    BlockNumber,
    ChainId,
    ChainTime,
    CurveType,
    ExecutionId,
    OperatorSetId,
    PhaseIndex,
    ReleaseId,
    Round,
    Tick,
)
from hourglass.workflow.phases import PLANS
from hourglass.workflow.starting_event import EventPosition
from hourglass.workflow.streams.observation_limits import observation_limit
from hourglass.workflow.streams.phase_tolerance import compares_own_observation, find_deviation
from hourglass.workflow.streams.series import TickSchedule, tick_schedule_of
from hourglass.workflow.streams.tick_clock import TOLERANCE_S
from messages.fields import MAX_FRAMES_CHARACTERS
from messages.types import (
    PhaseRequest,
    Proposal,
    Refusal,
    ReportRequest,
    SeriesProposal,
    ShortProposal,
    TickCertificate,
    proposal_signing_digest,
)

AggregatorMessage = PhaseRequest | Proposal | ShortProposal | TickCertificate | SeriesProposal

MAX_DETAIL_LENGTH = 256
"""Maximum length of a refusal's detail text, in characters."""
DETAIL_TAIL_LENGTH = 60
"""Number of trailing characters preserved when a detail is truncated. An exception's file and line appear there."""
PUBLIC_DETAIL_REASONS = frozenset(
    {
        Reason.CONDITION_UNMET,
        Reason.DELIVERIES_UNKNOWN,
        Reason.HANDLER_WRONG_TYPE,
        Reason.OUTSIDE_TOLERANCE,
        Reason.EVENT_DISMISSED,
        Reason.RESULT_TOO_LARGE,
        Reason.RETRY_REFUSED,
        Reason.SECRET_IN_RESULT,
    }
)
"""Reasons whose detail is built only from chain state, names of settings and values that the workflow's code chose."""


@dataclass(frozen=True, slots=True)
class Identity:
    """The agent's operator address, and the chain and contracts that the agent serves."""

    operator: Address
    chain_id: ChainId
    state_machine: Address
    mailbox: Address | None = None
    """The `TaskMailbox` contract whose tasks the agent executes, if any."""
    reports: Address | None = None
    """The `Reports` contract whose cross-chain reports the agent signs, if any."""
    confirmations: int = 0
    """Number of confirmations that the agent waits for before it signs. They apply to the block that started a phase
    attempt, and to any event that the phase's condition waits for.

    A reorg can remove the event, or restart the attempt with a different operator table or different inputs. A
    signature cannot be revoked afterwards, so the agent waits.
    """
    deliveries: Address | None = None
    """The `Deliveries` contract, if configured. Required for phases that wait for a delivery to a consumer contract."""
    public_keys: Mapping[tuple[OperatorSetId, CurveType], bytes] = field(default_factory=dict)
    """The operator's public keys by operator set and curve, if known. See `OperatorSigner.public_keys`."""
    is_committed_to_judge: bool = False
    """True if the operator accepts slashing for conflicting results across rounds (the `committed_to_judge` setting).
    """


@dataclass(frozen=True, slots=True)
class Rejection:
    """The reason why the agent rejected a message or could not complete a step."""

    reason: Reason
    detail: str = ""
    advice: str = field(default="", compare=False)
    """Advice for the operator's log that replaces the reason code's default advice. Optional."""
    is_about_release: bool = field(default=False, compare=False)
    """True if a release's code serves the phase."""
    omitted: tuple[CertifiedTick, ...] | None = field(default=None, compare=False)
    """The certified ticks that a proposed series lacks."""
    frames: str = field(default="", compare=False)
    """The frames of the author's code, if it raised an exception."""
    outage: Reason | None = None
    """The reason of a request that had found its server unavailable before the author's code failed."""
    step: str | None = field(default=None, compare=False)
    """The value of `Refusal.step`."""
    not_before: ChainTime | None = field(default=None, compare=False)
    """Set for an unmet condition: the time before which it stays unmet, or 0 if it may hold at any moment."""
    dated_at: ChainTime | None = field(default=None, compare=False)
    """Set if the chain dates an unmet condition, and its times, blocks and deliveries hold: the time since when."""

    def to_refusal(self, slot: ObservationSlot, operator_set: OperatorSetId, operator: Address) -> Refusal:
        """Build the refusal to publish on the bus. Other parties read it, so the detail is redacted and truncated."""
        detail = self.detail
        if self.is_about_release and not isinstance(detail, ConfinedText):
            # A search for secrets would confirm the author's guesses, so a detail that may hold one is withheld.
            detail = ConfinedText(detail if self.reason in PUBLIC_DETAIL_REASONS else "")
        detail = hide_paths(redact_for_publication(detail))
        if len(detail) > MAX_DETAIL_LENGTH:
            detail = (
                f"{detail[: MAX_DETAIL_LENGTH - DETAIL_TAIL_LENGTH - 3]} … {detail[-DETAIL_TAIL_LENGTH:]}"
            )
        frames = None
        if self.frames and (isinstance(self.frames, ConfinedText) or not self.is_about_release):
            frames = hide_paths(redact_for_publication(self.frames))[:MAX_FRAMES_CHARACTERS]
        outage = None if self.outage is None else self.outage.code
        return Refusal(
            slot, operator_set, operator, self.reason.code, detail, self.omitted, frames, outage, self.step
        )


@dataclass(frozen=True, slots=True)
class ChainSnapshot:
    """The chain state against which a message is verified: the phase's state, operator table and definition."""

    view: PhaseView
    table: AnyTable
    phase: PhaseDefinition
    payload: bytes | None = None
    """The execution's payload with the full event data. It is used when the request's payload contains only a hash of
    the event data.
    """
    open_for_s: float = 0.0
    """Seconds since this node first saw the slot open, measured by the local clock."""
    clock: float = 0.0
    """The time used for tick scheduling (`TickClock`) when this snapshot was read. If 0, the latest block's timestamp
    is used instead.
    """
    execution_start: ChainTime | None = None
    """The execution's start time. Set only when the phase runs speculatively, before it has started on-chain."""
    builds_on: tuple[tuple[PhaseIndex, PhaseView], ...] = ()
    """The earlier phases whose results a speculative phase uses. These phases may have completed on-chain, or only in a
    simulation.
    """
    speculation_since: ChainTime | None = None
    """The earliest time at which the operator could have signed this attempt speculatively, before the attempt started.
    Set only if `committed_to_judge` is enabled.
    """
    release: ReleaseId | None = None
    """The release (published code bundle) that must run the phase. None if the on-chain definition names no release."""
    cause_checked_at: tuple[BlockNumber, ChainTime] | None = None
    """The earlier block whose check of the execution's cause still applies. Set only for a stream."""
    event_position: EventPosition | None = None
    """The position of the event that started the execution, once the event has been verified."""
    creator: Address | None = field(default=None, compare=False)
    """The workflow's creator. None for a TaskMailbox task."""
    alarm_phases: frozenset[PhaseIndex] = frozenset()
    """The phase's dependencies that are streams with `until`."""
    phases: tuple[PhaseDefinition, ...] = field(default=(), repr=False, compare=False)
    """All phases of the workflow. Empty for a TaskMailbox task."""
    needs_deferral: bool = True
    """False if no phase of the workflow gains from a deferral of speculation."""
    simulated_after: ChainTime | None = field(default=None, compare=False)
    """For a speculative phase, the timestamp of a real block. The view's own timestamp may be of a simulated block."""
    plan: ResumePlan | None = field(default=None, repr=False, compare=False)
    """For a retry, what it keeps from earlier executions. Set once the execution's cause has been verified."""

    def find_kept_result(self, index: PhaseIndex) -> bytes | None:
        """Return the only result that may be signed for a phase that a retry keeps, or None for any other phase."""
        kept = None if self.plan is None else self.plan.kept_at(index)
        return None if kept is None else kept.signed

    @property
    def head_time(self) -> ChainTime:
        """A time that the chain has reached."""
        return self.view.as_of if self.simulated_after is None else self.simulated_after

    @property
    def cause_head(self) -> tuple[BlockNumber, ChainTime]:
        """The number and timestamp of the block at which the execution's cause must have been verified."""
        return self.cause_checked_at or (self.view.block, self.view.as_of)

    @property
    def is_speculative(self) -> bool:
        """True if the phase has not started on-chain yet and is being executed speculatively."""
        return self.execution_start is not None

    @property
    def schedule(self) -> TickSchedule:
        """The tick schedule of a CONTINUOUS phase. Raises ValueError for the metadata of other phase types."""
        return tick_schedule_of(self.phase.metadata, self.view.started_at, self.view.deadline)

    @property
    def observation_limit(self) -> int:
        """The maximum size of an observation in this attempt, in bytes."""
        return observation_limit(self.phase, len(self.table.operators))

    @property
    def tick_time(self) -> float:
        """The current time for tick scheduling: the later of the tick clock and the block timestamp."""
        return max(self.clock, self.view.as_of)

    def seconds_until(self, tick: Tick) -> float:
        """Return the time until the tick is due, or 0 if it is due. Tick 0 is the whole phase, and always due."""
        return max(0.0, self.schedule.due_time(tick) - self.tick_time) if tick else 0.0


@dataclass(frozen=True, slots=True)
class ReportSnapshot:
    """A cross-chain report as read from the `Reports` contract, for a result that has the required confirmations."""

    table: AnyTable
    signable: Mapping[bytes, bytes]
    """The bytes to sign, keyed by report ID. There is one entry for each expiry time that the report may have."""
    execution_id: ExecutionId
    payload: bytes
    head: tuple[BlockNumber, ChainTime]
    destination: tuple[int, Address] | None = None
    """The destination chain's ID and the consumer there."""

    def report_for(self, slot: ObservationSlot) -> bytes:
        """Return the bytes to sign in a slot that has passed `check_report`."""
        return self.signable[slot.execution_id]


def reject_unless(holds: bool, reason: Reason, detail: str = "") -> Rejection | None:
    """Return a rejection with the given reason and detail if `holds` is false.

    The caller builds `detail` even when the rule passes. In code that runs for every request, use an `if` statement
    instead to avoid formatting costs.
    """
    return None if holds else Rejection(reason, detail)


def check_chain_and_contract(slot: ObservationSlot | Slot, identity: Identity) -> Rejection | None:
    """Check that the slot belongs to this agent's chain and contract. Needs no chain read."""
    if slot.chain_id != identity.chain_id:
        return Rejection(
            Reason.WRONG_CHAIN,
            f"The message is for chain {slot.chain_id}, but this agent serves chain {identity.chain_id}.",
        )
    contracts = {ContractKind.TASK: identity.mailbox, ContractKind.REPORT: identity.reports}
    expected_contract = contracts.get(slot.kind, identity.state_machine)
    if slot.state_machine != expected_contract:
        return Rejection(Reason.WRONG_CONTRACT, f"The message is for contract {slot.state_machine}.")
    return None


def check_phase(message: AggregatorMessage, view: PhaseView) -> Rejection | None:
    """Check that the phase attempt is open on-chain, with the operator set and inputs that the message claims."""
    attempt = message.slot.attempt
    if view.status is PhaseStatus.PENDING or attempt > view.attempt:
        detail = f"Attempt {attempt} has not started as of block {view.block}."
        return Rejection(Reason.UNKNOWN_EXECUTION, detail)
    if message.operator_set != view.operator_set:
        detail = f"The phase's on-chain operator set is {view.operator_set}."
        return Rejection(Reason.WRONG_OPERATOR_SET, detail)
    if view.execution_status is not ExecutionStatus.RUNNING or view.status is not PhaseStatus.ACTIVE:
        detail = f"The phase is {view.status.name} and its execution is {view.execution_status.name}."
        return Rejection(Reason.PHASE_NOT_OPEN, detail)
    if view.as_of > view.deadline:
        return Rejection(
            Reason.DEADLINE_PASSED, f"The deadline was {view.deadline}; the chain time is {view.as_of}."
        )
    if attempt != view.attempt:
        return Rejection(
            Reason.WRONG_ATTEMPT,
            f"The message is for attempt {attempt}; the chain is at attempt {view.attempt}.",
        )
    return reject_unless(message.inputs_hash == view.inputs_hash, Reason.INPUTS_MISMATCH)


def check_request(request: PhaseRequest, snapshot: ChainSnapshot, identity: Identity) -> Rejection | None:
    """Apply all rules that a request must pass before the handler runs."""
    view = snapshot.view
    return (
        check_phase(request, view)
        or check_confirmations(request.slot, snapshot, identity)
        or check_speculation(snapshot, request.dependency_results)
        or reject_unless(
            not snapshot.is_speculative or speculative_round(request) in SPECULATIVE_HANDLER_ROUNDS,
            Reason.WRONG_ROUND,
            "The requested round is not a valid speculative round for a handler result.",
        )
        or reject_unless(
            request.reference_timestamp == view.reference_timestamp, Reason.WRONG_REFERENCE_TIMESTAMP
        )
        or reject_unless(
            inputs_hash(request.payload, request.dependency_results, request.trigger_data)
            == view.inputs_hash,
            Reason.INPUTS_MISMATCH,
            "The payload, a dependency's result or the trigger's data was altered.",
        )
        or check_membership(snapshot.table, identity)
        or check_tick(request.slot.tick, snapshot)
    )


def speculative_round(request: PhaseRequest) -> Round:
    """Return the round in which to sign a speculative request.

    The round comes from the request, so that all operators sign in the same round.
    """
    return FIRST_SPECULATIVE_ROUND if request.round is None else request.round


def check_confirmations(
    slot: ObservationSlot | Slot, snapshot: ChainSnapshot, identity: Identity
) -> Rejection | None:
    """Reject an attempt whose start block has fewer than `chain.confirmations` confirmations.

    A speculative phase has no start block yet. The check then uses the latest start block among the phases that it
    builds on. A TaskMailbox task always passes, because the mailbox does not record a task's block.
    """
    view = snapshot.view
    if slot.kind is ContractKind.TASK:
        return None
    if view.block >= view.started_block + identity.confirmations:
        return None
    detail = (
        f"The attempt started in block {view.started_block} and needs {identity.confirmations} confirmations; the "
        f"head is {view.block}."
    )
    return Rejection(Reason.PHASE_NOT_OPEN, detail)


def check_speculation(
    snapshot: ChainSnapshot, results: Iterable[tuple[PhaseIndex, bytes | None]] = ()
) -> Rejection | None:
    """Reject speculative execution of a phase that is not eligible for it."""
    if not snapshot.is_speculative or can_run_speculatively(snapshot.phase, results):
        return None
    return Rejection(
        Reason.NOT_AHEAD, "The phase's result depends on more than the results of earlier phases."
    )


def check_not_barred(index: PhaseIndex, snapshot: ChainSnapshot) -> Rejection | None:
    """Reject a retry's phase that had no result when a kept phase after it was decided."""
    if snapshot.plan is None or not snapshot.plan.is_barred(index):
        return None
    detail = f"Phase {snapshot.phase.name!r} gets no result, because a kept phase was decided without one."
    # Aggregators must record the skip of a branch as a decision, and not as a failure that calls for another retry.
    reason = Reason.CONDITION_UNMET if snapshot.plan.is_skipped_at_deadline(index) else Reason.RETRY_REFUSED
    return Rejection(reason, detail)


def check_tick(tick: Tick, snapshot: ChainSnapshot) -> Rejection | None:
    """Check that the tick is due and its window has not closed. Tick 0 denotes the whole phase and always passes."""
    if tick == 0:
        return None
    if not PLANS[snapshot.view.phase_type].ticks:
        return Rejection(
            Reason.WRONG_TICK,
            f"Tick {tick} was requested, but {snapshot.view.phase_type.name} phases have no ticks.",
        )
    schedule = snapshot.schedule
    now = snapshot.tick_time
    if tick > schedule.tick_count or now + TOLERANCE_S < schedule.due_time(tick):
        return Rejection(Reason.TICK_NOT_DUE, f"Tick {tick} is not due at time {int(now)}.")
    # Close the window by block time, not by the local clock. Agents of earlier releases sign a tick only once a block
    # shows that it is due, and they may be unable to reach a quorum without the other operators.
    return reject_unless(
        snapshot.view.as_of < schedule.close_time(tick) + TOLERANCE_S,
        Reason.TICK_MISSED,
        f"The window of tick {tick} closed at {schedule.close_time(tick)}.",
    )


def check_membership(table: AnyTable, identity: Identity) -> Rejection | None:
    """Check that the operator is in the operator table, and is registered with the key that it signs with."""
    if table.index_of(identity.operator) is None:
        return Rejection(
            Reason.NOT_A_MEMBER,
            f"{identity.operator} is not in set {table.operator_set} at {table.reference_timestamp}.",
        )
    registered = registered_key(table, identity.operator)
    if identity.public_keys.get((table.operator_set, table.curve), registered) == registered:
        return None
    detail = (
        f"Operator set {table.operator_set} has key 0x{registered.hex()} registered for {identity.operator}."
    )
    return Rejection(Reason.KEY_UNREGISTERED, detail)


def check_report(request: ReportRequest, snapshot: ReportSnapshot, identity: Identity) -> Rejection | None:
    """Check everything that must hold before a report is signed."""
    size = len(snapshot.signable.get(request.slot.execution_id, b""))
    return (
        check_membership(snapshot.table, identity)
        or reject_unless(
            request.slot.execution_id in snapshot.signable,
            Reason.RESULT_NOT_FINAL,
            "The slot belongs to another report: the consumer or starter changed, or the expiry is not permitted.",
        )
        or reject_unless(
            size <= request.slot.kind.max_result_bytes,
            Reason.RESULT_TOO_LARGE,
            f"The report has {size} bytes.",
        )
    )


def check_proposal(proposal: Proposal, snapshot: ChainSnapshot, identity: Identity) -> Rejection | None:
    """Apply all rules that a proposal must pass before its observations are reduced."""
    return (
        check_proposal_context(proposal, snapshot, identity)
        or _check_observation_sizes(proposal, snapshot.observation_limit)
        or _check_observations(proposal, snapshot.table)
        or check_observation_quorum(proposal, snapshot)
    )


def check_proposal_context(
    proposal: Proposal, snapshot: ChainSnapshot, identity: Identity
) -> Rejection | None:
    """Check that the slot accepts a proposal now, and that its proposer signed this one."""
    view = snapshot.view
    slot = proposal.slot
    return (
        check_phase(proposal, view)
        or check_confirmations(slot, snapshot, identity)
        or check_speculation(snapshot)
        or check_membership(snapshot.table, identity)
        or reject_unless(
            PLANS[view.phase_type].observes and PLANS[view.phase_type].ticks == (slot.tick != 0),
            Reason.WRONG_ROUND,
            "This phase or tick does not accept proposals.",
        )
        or check_tick(slot.tick, snapshot)
        or check_round(slot, snapshot)
        or check_proposer(proposal, view)
    )


def check_tolerance(phase: PhaseDefinition, observed: bytes | None, result: bytes) -> Rejection | None:
    """Check that a reduced result is within the phase's tolerance of this operator's own observation."""
    if not compares_own_observation(phase):
        return None
    deviation = "it has no observation" if observed is None else find_deviation(phase, observed, result)
    if deviation is None:
        return None
    return Rejection(Reason.OUTSIDE_TOLERANCE, f"{deviation[0].upper()}{deviation[1:]}.")


def check_round(slot: Slot, snapshot: ChainSnapshot) -> Rejection | None:
    """Reject a proposal whose round is too far ahead of the current round.

    The current round follows the tick clock, so that a lagging endpoint does not hold it back, or the local time since
    the slot opened if that is greater.
    """
    view = snapshot.view
    if snapshot.is_speculative:
        # Each aggregator has exactly one speculative round.
        is_speculative_round = 0 <= slot.round - FIRST_SPECULATIVE_ROUND < len(view.aggregators)
        return reject_unless(is_speculative_round, Reason.WRONG_ROUND, "The chain has not started the phase.")
    elapsed_s: float
    if slot.tick == 0:
        elapsed_s = snapshot.tick_time - view.started_at
        length_s = view.deadline - view.started_at
    else:
        elapsed_s = snapshot.tick_time - snapshot.schedule.due_time(slot.tick)
        length_s = snapshot.schedule.interval_s
    current = round_at(max(snapshot.open_for_s, elapsed_s), length_s)
    return reject_unless(
        slot.round <= current + ROUND_LOOK_AHEAD,
        Reason.WRONG_ROUND,
        f"The proposal is for {format_round(slot.round)}; the current round is {current}.",
    )


def check_proposer(
    proposal: Proposal | SeriesProposal, view: PhaseView, *, until: bool = False
) -> Rejection | None:
    """Check that the proposal is signed by the round's leader, the only aggregator that may propose in that round."""
    if not view.aggregators:
        return Rejection(Reason.WRONG_PROPOSER, "The contract lists no aggregator.")
    slot = proposal.slot
    expected = round_leader(view.aggregators, slot.execution_id, slot.phase_index, slot.round, slot.tick)
    return reject_unless(
        recover_signer(proposal_signing_digest(proposal, until=until), proposal.signature)
        == expected
        == proposal.aggregator,
        Reason.WRONG_PROPOSER,
        f"The proposer of {format_round(slot.round)} is {expected}.",
    )


def _check_observation_sizes(proposal: Proposal, limit: int) -> Rejection | None:
    for observation in proposal.observations:
        if (size := len(observation.value)) > limit:
            detail = f"The observation of {observation.operator} has {size} bytes; the limit is {limit}."
            return Rejection(Reason.OVERSIZED, detail)
    return None


def _check_observations(proposal: Proposal, table: AnyTable) -> Rejection | None:
    seen: set[Address] = set()
    for observation in proposal.observations:
        rejection = _check_observation(observation, proposal, table, seen)
        if rejection is not None:
            return rejection
        seen.add(observation.operator)
    return None


def _check_observation(
    observation: SignedObservation, proposal: Proposal, table: AnyTable, seen: set[Address]
) -> Rejection | None:
    operator = str(observation.operator)
    if observation.operator in seen:
        return Rejection(Reason.DUPLICATE_OBSERVATION, operator)
    set_key = set_key_of(table, observation.operator)
    if set_key is None:
        return Rejection(Reason.NOT_A_MEMBER, operator)
    signed_with = authenticate_observation(
        observation, observation_slot_of(proposal.slot), proposal.operator_set, proposal.inputs_hash, set_key
    )
    return reject_unless(signed_with is not None, Reason.FORGED_OBSERVATION, operator)


def observation_slot_of(slot: Slot) -> ObservationSlot:
    """Return the slot in which a proposal's observations must have been signed."""
    observed = slot.observation_slot
    return (
        observed.at_tick(SPECULATIVE_OBSERVATION_TICK) if slot.round >= FIRST_SPECULATIVE_ROUND else observed
    )


def check_observation_quorum(proposal: Proposal, snapshot: ChainSnapshot) -> Rejection | None:
    """Check that the operators that the proposal names reach the phase's threshold."""
    table = snapshot.table
    observed = table.weight_of(observation.operator for observation in proposal.observations)
    return reject_unless(
        quorum_reached(observed, table.total_weights, snapshot.view.consensus_threshold),
        Reason.NOT_ENOUGH_OBSERVATIONS,
        f"The observations represent stake {observed} of {table.total_weights}.",
    )
