"""Recomputes the result that an operator signs, by feeding recorded messages to the agent's `Duty` class.

A `Duty` checks a request, runs the handler or reducer, and then asks for the result to be signed. The replay captures
the result at that point, and signs nothing. No journal or key is used. The `Duty` sees the chain as it was when the
original result was decided.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Self

from agent.conditions.condition import ConditionMet
from agent.duty import Duty, Response
from agent.handlers import Handlers, Invocation
from agent.rules.checks import ChainSnapshot, Identity, Rejection
from agent.rules.proposal_conflicts import ProposalConflict
from agent.rules.series_checks import build_tick_scope
from agent.signer.port import SigningHistory
from agent.signer.unsigned import Deferral, UnsignedAttestation, UnsignedObservation
from agent.ticks.stream_values import StreamCount
from agent.verification.pipeline import ExecutionOrigin, Message
from hourglass.bls.curve import Backend
from hourglass.bls.signatures import COEFFICIENT_BYTES
from hourglass.certificate.certification import Entropy
from hourglass.certificate.digests import SignedObservation
from hourglass.certificate.ecdsa import recover_signer
from hourglass.certificate.phase_certificates import CertifiedTick
from hourglass.certificate.slots import ObservationSlot, Slot
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.certificate.ticks import TickScope, has_quorum, verify_tick_signatures
from hourglass.chain.port import PhaseView
from hourglass.errors import RefusedError
from hourglass.reasons import Reason
from hourglass.replay.attempts import DecidedSlot, RecordedAttempt, certified_ticks
from hourglass.replay.kept_results import is_kept_observation, restore_kept_calls
from hourglass.replay.past_chain import HistoricalChain, resolve_hashed_payload
from hourglass.workflow.conditions.stored_waits import is_certified_without_handler
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    BlockNumber,
    ChainTime,
    ExecutionId,
    PhaseIndex,
    ReleaseId,
    Tick,
)
from hourglass.workflow.streams.phase_tolerance import describe_spread, find_deviation
from hourglass.workflow.streams.series import alarm_plan_of, tick_schedule_of
from messages.types import (
    Attestation,
    Observation,
    PhaseRequest,
    Proposal,
    SeriesProposal,
    ShortProposal,
    proposal_signing_digest,
)

SECOND_MS = 1_000
ANY_BLOCK = BlockNumber(0)
DutyRequest = PhaseRequest | Proposal | ShortProposal | SeriesProposal


@dataclass(frozen=True, slots=True)
class ReplayTools:
    """The dependencies that a replay needs in addition to the recorded attempt."""

    workflow: RegisteredWorkflow
    handlers: Handlers
    backend: Backend
    entropy: Entropy
    past_chain: HistoricalChain | None = None
    """Access to historical chain state, for handlers that read the chain. None for an offline replay."""


async def recompute_result(
    slot: Slot, attempt: RecordedAttempt, tools: ReplayTools, recorded: bytes
) -> bytes | None:
    """Return the result that an honest operator signs in this slot, or None if no proposal for the slot was recorded.

    Operators accept one proposal per round, but a restarted or Byzantine aggregator can send several. If any proposal
    yields the `recorded` result, that proposal is used.

    Raises `RefusedError` if an operator would refuse, `HandlerError` if the handler or reducer fails, and `ChainError`
    if the inputs are available only on chain.
    """
    if is_certified_without_handler(attempt.terms.phase, recorded):
        return recorded  # The signatures show how the wait ended, and no code computes that.
    if is_kept_observation(attempt, recorded):
        return recorded  # Operators reduce nothing for a result that a retry keeps.
    if not attempt.terms.plan.observes:
        return await _run_duty(attempt.terms.build_request(attempt.terms.slot), attempt, tools, 0.0)
    refusal: RefusedError | None = None
    other: bytes | None = None
    for recorded_message in attempt.messages:
        message = recorded_message.message
        if not isinstance(message, Proposal | ShortProposal | SeriesProposal) or message.slot != slot:
            continue
        known_s = (recorded_message.at_ms - attempt.messages[0].at_ms) / SECOND_MS
        try:
            value = await _run_duty(message, attempt, tools, known_s)
        except RefusedError as error:
            # Anyone could have sent this proposal, and operators may have accepted a different one.
            refusal = refusal or error
            continue
        if value == recorded:
            return value
        other = value if other is None else other
    if other is None and refusal is not None:
        raise refusal
    return other


def verified_ticks(attempt: RecordedAttempt, tools: ReplayTools) -> list[DecidedSlot]:
    """Return the recorded ticks that have valid certificates, in order.

    Use this when the chain does not list a phase's ticks. That is the case for a stream, and for a phase that is still
    open.
    """
    terms = attempt.terms
    scope = build_tick_scope(terms.slot, _reconstruct_chain_state(attempt, tools.workflow, terms.started_at))
    verified: dict[Tick, DecidedSlot] = {}
    for tick in certified_ticks(attempt):
        if (
            tick.tick
            and tick.tick not in verified
            and has_quorum(tick, scope)
            and verify_tick_signatures([tick], scope, tools.backend, tools.entropy(COEFFICIENT_BYTES))
        ):
            verified[tick.tick] = DecidedSlot(terms.slot.at_tick(tick.tick).in_round(tick.round), tick.value)
    return [verified[number] for number in sorted(verified)]


def was_proposed(slot: Slot, attempt: RecordedAttempt) -> bool:
    """Return True if the recording has a validly signed proposal for the slot. The sender need not be the round's
    leader.
    """
    until = alarm_plan_of(attempt.terms.phase) is not None
    in_slot = (recorded.message for recorded in attempt.messages if recorded.message.slot == slot)
    return any(
        recover_signer(proposal_signing_digest(message, until=until), message.signature) == message.aggregator
        for message in (
            received.expand(attempt.terms.table) if isinstance(received, ShortProposal) else received
            for received in in_slot
        )
        if isinstance(message, Proposal | SeriesProposal)
    )


async def _run_duty(
    message: DutyRequest, attempt: RecordedAttempt, tools: ReplayTools, known_s: float
) -> bytes:
    terms = attempt.terms
    slot = message.slot.observation_slot
    # In a phase with a tolerance, only an operator with an observation reduces a proposal.
    full = message.expand(terms.table) if isinstance(message, ShortProposal) else message
    observers = (
        [observation.operator for observation in full.observations] if isinstance(full, Proposal) else []
    )
    members = attempt.terms.table.members
    operator = next(
        (observer for observer in observers if observer in members), terms.table.operators[0].address
    )
    identity = Identity(operator, slot.chain_id, slot.state_machine)
    decided_at = _plausible_signing_time(attempt, slot.tick)
    evidence = replace(_reconstruct_chain_state(attempt, tools.workflow, decided_at), open_for_s=known_s)
    if isinstance(message, PhaseRequest):
        evidence = replace(evidence, payload=await resolve_hashed_payload(message.payload, tools.past_chain))
    io = ReplayIO(identity, evidence, attempt.ended_at or terms.started.deadline, tools)
    if isinstance(message, ShortProposal):
        io.short = message
    await Duty(identity, io, slot).handle(message)
    if io.result is None:
        raise AssertionError("the replayed duty ended without a result or a refusal")
    if isinstance(message, Proposal):
        _require_quorum_within_tolerance(message, evidence, io.result)
    return io.result


def _require_quorum_within_tolerance(proposal: Proposal, snapshot: ChainSnapshot, result: bytes) -> None:
    """Raise `RefusedError` if so many of the proposal's observations are far from the result that no quorum signs."""
    table = snapshot.table
    phase = snapshot.phase
    distant = {
        observation.operator
        for observation in proposal.observations
        if find_deviation(phase, observation.value, result)
    }
    willing = table.weight_of(table.members - distant)
    if distant and not quorum_reached(willing, table.total_weights, phase.consensus_threshold):
        spread = describe_spread(phase, (observation.value for observation in proposal.observations))
        raise RefusedError(Reason.OUTSIDE_TOLERANCE, spread)


@dataclass(slots=True)
class ReplayIO:
    """An `OperatorIO` that uses the recording instead of the journal, the chain and external data sources."""

    me: Identity
    evidence: ChainSnapshot
    ended_at: ChainTime
    tools: ReplayTools
    result: bytes | None = None
    """The result that the duty reduced, or for which it requested a signature."""
    short: ShortProposal | None = None
    """The replayed proposal, if it is short. Its certificate shows that a quorum made the proposed observation."""

    async def read_signed_history(self, slot: ObservationSlot) -> SigningHistory:
        """Report that nothing was signed before, except the observation of a short proposal."""
        if (short := self.short) is None:
            return SigningHistory(None, ())
        own = SignedObservation(self.me.operator, short.value, b"")
        return SigningHistory(Observation(slot, short.operator_set, short.inputs_hash, own), ())

    def certified_count_before(self, slot: ObservationSlot) -> None:
        """Return None, because a replay handles each tick alone."""

    @property
    def signing(self) -> Self:
        """The signing interface, which this object implements without a key."""
        return self

    async def read_snapshot(self, slot: ObservationSlot, message: Message) -> ChainSnapshot:
        """Return the chain state as of the time the slot was decided."""
        return self.evidence

    async def check_cause(self, origin: ExecutionOrigin) -> None:
        """Skip the check of what started the execution.

        Operators made that check in the original run, and a recording lacks the events that are needed to repeat it.
        """

    def check_release(self, release: ReleaseId, definition_hash: bytes) -> None:
        """Accept any release, because a replay signs nothing."""

    def schedule_tick(self, request: PhaseRequest, after_s: float) -> None:
        """Do nothing, because a replay takes observations from the recording."""

    async def wait_for_leader(self, seconds: float) -> None:
        """Return at once, because a replay handles only the proposal that was certified."""

    def record_conflict(self, conflict: ProposalConflict) -> None:
        """Do nothing, because a replay handles only one proposal."""

    def record_speculation_base(
        self, execution: ExecutionId, completed: Iterable[tuple[PhaseIndex, PhaseView]]
    ) -> None:
        """Do nothing, because a replay does not execute speculatively."""

    def get_speculation_base(self, slot: ObservationSlot) -> None:
        """Return None, because a replay has no speculative results to depend on."""

    async def evaluate_condition(self, request: PhaseRequest, evidence: ChainSnapshot) -> ConditionMet:
        """Treat the phase's condition as met, without evaluating it.

        The operators' signatures show that the condition was met at the time. The data behind the condition may have
        changed since.
        """
        return ConditionMet()

    def poll_interval_s(self, request: PhaseRequest, evidence: ChainSnapshot) -> None:
        """Return None, because a replay never polls a condition again."""

    def schedule_condition_poll(self, request: PhaseRequest, after_s: float) -> None:
        """Do nothing, because a replay has no polling interval."""

    async def run_handler(self, request: PhaseRequest, evidence: ChainSnapshot, met: ConditionMet) -> bytes:
        """Run the handler. Raises `HandlerError`, or `ChainError` if its chain reads cannot be repeated."""
        code = Invocation(request, evidence, self.me.operator)
        past = self.tools.past_chain
        if past is not None:
            restored = await restore_kept_calls(request, self.tools.workflow.definition, past.chain)
            code = await past.add_chain_context(
                replace(code, request=restored), self.ended_at, self.me, self.tools.handlers
            )
        return await self.tools.handlers.run(code)

    async def reduce(self, proposal: Proposal, evidence: ChainSnapshot) -> bytes:
        """Run the reducer on the proposal's observations. Raises `HandlerError`."""
        if self.short is not None:
            proposal = self.short.expand(evidence.table)  # New code's reducer may depend on who observed.
        self.result = await self.tools.handlers.reduce(proposal, evidence)
        return self.result

    async def verify_tick_signatures(self, ticks: tuple[CertifiedTick, ...], scope: TickScope) -> bool:
        """Return True if the signatures of the tick certificates are valid."""
        entropy = self.tools.entropy(COEFFICIENT_BYTES * len(ticks))
        return verify_tick_signatures(ticks, scope, self.tools.backend, entropy)

    async def observe(self, unsigned: UnsignedObservation) -> Observation | Rejection:
        """Raise `AssertionError`, because a replay takes observations from the recording and never creates them."""
        raise AssertionError("a replay must not run handlers that observe external data")

    async def attest(self, unsigned: UnsignedAttestation) -> Attestation:
        """Capture the result, and return an attestation with an empty signature."""
        self.result = unsigned.result
        return unsigned.with_signature(self.me.operator, b"")

    async def defer(self, deferral: Deferral) -> None:
        """Do nothing, because a replay has no journal."""

    def record_stream_count(self, series: ObservationSlot, count: StreamCount) -> None:
        """Do nothing, because a replay takes observations from the recording."""

    def attach_values(self, attestation: Attestation) -> Attestation:
        """Return the attestation unchanged, because a replay has no aggregator to serve."""
        return attestation

    async def publish(self, answer: Response) -> None:
        """Discard the response, because a replay has no bus."""

    def log_rejection(self, slot: ObservationSlot, objection: Rejection) -> None:
        """Raise the duty's rejection as a `RefusedError`, unless it depends on which operator is replayed."""
        if objection.reason is not Reason.OUTSIDE_TOLERANCE:
            raise RefusedError(objection.reason, objection.detail)


def _plausible_signing_time(attempt: RecordedAttempt, tick: Tick) -> ChainTime:
    """Return a chain time at which an operator could have signed the result.

    For a tick, this is the last second of its signing window. For a phase without observations, it is the start of the
    attempt. For other phases, it is the end of the attempt.
    """
    terms = attempt.terms
    if tick:
        schedule = tick_schedule_of(terms.phase.metadata, terms.started_at, terms.started.deadline)
        return ChainTime(schedule.close_time(tick) - 1)
    if not terms.plan.observes:
        # Give the handler the full time until the deadline, as in the original run.
        return terms.started_at
    return terms.started.deadline if attempt.ended_at is None else attempt.ended_at


def _reconstruct_chain_state(
    attempt: RecordedAttempt, workflow: RegisteredWorkflow, as_of: ChainTime
) -> ChainSnapshot:
    """Reconstruct the chain state that an agent read while the attempt was open."""
    terms = attempt.terms
    started = attempt.terms.started
    view = PhaseView(
        as_of=as_of,
        execution_status=ExecutionStatus.RUNNING,
        workflow_id=workflow.workflow_id,
        definition_hash=workflow.definition_hash,
        phase_type=terms.phase.phase_type,
        status=PhaseStatus.ACTIVE,
        attempt=started.attempt,
        operator_set=started.operator_set,
        consensus_threshold=terms.phase.consensus_threshold,
        reference_timestamp=started.reference_timestamp,
        started_at=terms.started_at,
        deadline=started.deadline,
        block=ANY_BLOCK,
        started_block=ANY_BLOCK,
        inputs_hash=started.inputs_hash,
        result=b"",
        result_hash=bytes(WORD_BYTES),
        aggregators=terms.aggregators,
    )
    return ChainSnapshot(
        view,
        terms.table,
        terms.phase,
        execution_start=terms.started_at if terms.is_speculative else None,
        phases=workflow.definition.phases,
    )
