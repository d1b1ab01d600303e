"""The verification pipeline, which every message must pass before the agent can sign for it.

    message ─▶ address ─▶ chain state ─▶ rules ─▶ cause of the execution ─▶ embedded certificates ─▶ Verified

Aggregators are untrusted, so every message goes through every stage. Regular phases, speculative phases, ticks, tasks
and reports differ only in how `PipelineIO.read_snapshot` reads the chain. This module does no I/O itself.

The result, `SigningPermit`, is a capability to sign in the message's slot. Its operator set, inputs hash and operator
table
come from the chain state, so the caller can choose only the handler's or reducer's result. The signer then applies
slashing protection, which prevents equivocation (signing two results for one slot).
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple, Protocol, overload

from agent.rules.checks import (
    AggregatorMessage,
    ChainSnapshot,
    Identity,
    Rejection,
    ReportSnapshot,
    check_chain_and_contract,
    check_not_barred,
    check_proposal,
    check_report,
    check_request,
    check_tolerance,
    speculative_round,
)
from agent.rules.handovers import HandoverSnapshot, check_handover
from agent.rules.series_checks import build_tick_scope, check_series_proposal, check_tick_certificate
from agent.rules.short_proposals import check_short_proposal
from agent.rules.signing_times import (
    check_inputs_time,
    earliest_inputs_time,
    earliest_slot_time,
    is_dated_by_chain,
)
from agent.signer.unsigned import Deferral, UnsignedAttestation, UnsignedObservation
from agent.verification.waits import next_tick_time, plan_result_deferral, plan_speculation_deferral
from hourglass.certificate.certification import AnyTable, set_key_of
from hourglass.certificate.ecdsa_table import EcdsaOperatorTable
from hourglass.certificate.phase_certificates import CertifiedTick
from hourglass.certificate.slots import SPECULATIVE_OBSERVATION_TICK, ContractKind, ObservationSlot, Slot
from hourglass.certificate.ticks import TickScope
from hourglass.chain.executions.resume_plan import ResumePlan
from hourglass.reasons import Reason
from hourglass.secrets.redaction import ConfinedText
from hourglass.workflow.call_marks import returns_calls
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.speculation import can_run_speculatively
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    BlockNumber,
    ChainTime,
    ExecutionId,
    InputsHash,
    ReleaseId,
    Round,
    Tick,
)
from hourglass.workflow.phases import PLANS
from hourglass.workflow.starting_event import EventPosition
from hourglass.workflow.streams.series import alarm_plan_of
from hourglass.workflow.streams.tick_clock import LEAD_S
from messages.types import (
    AnyReportRequest,
    Attestation,
    HandoverRequest,
    Observation,
    PhaseRequest,
    Proposal,
    ReportRequest,
    SeriesProposal,
    ShortProposal,
    TickCertificate,
)

NO_INPUTS = InputsHash(bytes(WORD_BYTES))
"""The inputs hash of a cross-chain report. It is zero because no handler computes a report."""
ABOVE_ANY_WATERMARK = ChainTime(2**40)
"""A start time so late that the journal's check for outdated history always passes. It is used for cross-chain reports,
which cannot be slashed as conflicting signatures, and so do not need that check. The value is the largest time that
remote signers of all releases accept.
"""
NOT_CERTIFIED = Rejection(Reason.TICK_NOT_CERTIFIED, "The tick's aggregate signature does not verify.")

Message = AggregatorMessage | AnyReportRequest
AnyReportSnapshot = ReportSnapshot | HandoverSnapshot
AnySnapshot = ChainSnapshot | AnyReportSnapshot
KnownTicks = Callable[[TickScope], Mapping[Tick, CertifiedTick]]
"""A function that returns the tick certificates that the agent has already verified for a phase attempt."""


@dataclass(frozen=True, slots=True)
class ExecutionOrigin:
    """The execution or task whose cause must be verified."""

    kind: ContractKind
    execution_id: ExecutionId
    head: tuple[BlockNumber, ChainTime]
    """Number and timestamp of the block at which the chain state was read."""
    payload: bytes | None = None
    """The payload from the message, if it has been verified against the chain state. If None, the payload is read from
    the chain.
    """
    is_stream: bool = False
    release: ReleaseId | None = None
    """The workflow's release, if any. Chain reads count towards the rate limit of that release's creator."""
    destination: tuple[int, Address] | None = None
    """For a report, the destination chain's ID and the consumer there."""


class SigningIO(Protocol):
    """The pipeline's asynchronous interface to the operator's signer."""

    async def observe(self, unsigned: UnsignedObservation) -> Observation | Rejection:
        """Sign and journal an observation. If the slot already has an observation, return that one."""
        ...

    async def attest(self, unsigned: UnsignedAttestation) -> Attestation | Rejection:
        """Journal and sign a result."""
        ...

    async def defer(self, deferral: Deferral) -> Rejection | None:
        """Journal a deferral. Return a rejection only if the journal does not cover its scope."""
        ...


class VerifiedEvent(NamedTuple):
    """The result of an operator's lookup of an execution's starting event."""

    payload: bytes | None
    """The payload with the full event data, if the on-chain payload contains only its hash or marks a retry."""
    position: EventPosition
    plan: ResumePlan | None = None
    """Set if the execution is a retry."""
    calls_rejection: Rejection | None = None
    """Set if the phases that return calls must get no result."""


class PipelineIO(Protocol):
    """The I/O that the verification pipeline needs. A failure is returned as a `Rejection`, never raised."""

    @property
    def signing(self) -> SigningIO:
        """The operator's signer."""
        ...

    async def read_snapshot(self, slot: ObservationSlot, message: Message) -> AnySnapshot | Rejection:
        """Read the slot's state from the chain. The message only identifies what to read and is not trusted."""
        ...

    async def check_cause(self, origin: ExecutionOrigin) -> VerifiedEvent | Rejection | None:
        """Verify the event and the account that started the execution.

        Returns what handlers need to know about the starting event, if there is one.
        """
        ...

    async def verify_tick_signatures(self, ticks: tuple[CertifiedTick, ...], scope: TickScope) -> bool:
        """Return True if the aggregate signatures of these ticks are valid."""
        ...


@dataclass(frozen=True, slots=True)
class SigningPermit[E: AnySnapshot]:
    """Permission to sign in one slot, returned by `verify` for a valid message.

    Only `agent.verification` can create the unsigned values that the signer accepts.
    """

    snapshot: E
    """The chain state against which the message was verified."""
    _signing: SigningIO
    _attestation: UnsignedAttestation | None = None
    _observation: UnsignedObservation | None = None
    _reduced_phase: PhaseDefinition | None = None
    """Set if the result is reduced from a proposal's observations, so that the phase's tolerance applies."""

    async def attest(self, result: bytes, observed: bytes | None = None) -> Attestation | Rejection:
        """Sign the slot's result. In a phase with a tolerance, it must be near `observed`, the operator's own value."""
        assert self._attestation is not None, "the message does not call for a result"
        if (kept := _find_kept_result(self.snapshot, self._attestation.slot)) is not None:
            if result != kept:
                return Rejection(
                    Reason.RETRY_REFUSED, "The result differs from the one that the retry keeps."
                )
        elif self._reduced_phase and (rejection := check_tolerance(self._reduced_phase, observed, result)):
            return rejection
        return await self._signing.attest(replace(self._attestation, result=result))

    async def observe(self, value: bytes) -> Observation | Rejection:
        """Sign the operator's own observation."""
        assert self._observation is not None, "the message does not call for an observation"
        slot = self._observation.slot
        snapshot = self.snapshot
        assert isinstance(snapshot, ChainSnapshot)
        if slot.tick and not snapshot.is_speculative:
            await self._end_speculation(slot, snapshot, next_tick_time(slot.tick, value, snapshot))
        return await self._signing.observe(replace(self._observation, value=value))

    async def wait(self, not_before: ChainTime, dated_at: ChainTime | None, poll_s: int) -> Rejection | None:
        """Prepare the journal for an unmet condition. Return a rejection if the result could not be signed anyway."""
        assert self._attestation is not None, "the message does not call for a result"
        assert isinstance(self.snapshot, ChainSnapshot)
        slot = self._attestation.slot.observation_slot
        await self._end_speculation(slot, self.snapshot, max(not_before, self.snapshot.view.as_of + poll_s))
        deferral = plan_result_deferral(slot, self.snapshot, not_before, dated_at)
        return None if deferral is None else await self._signing.defer(deferral)

    async def journal_covers(self, tick: Tick) -> bool:
        """Return False if the journal may lack a signature for this tick of the series, or for a later one."""
        assert self._attestation is not None, "the message does not call for a result"
        assert isinstance(self.snapshot, ChainSnapshot)
        slot = self._attestation.slot.observation_slot.at_tick(tick)
        view = self.snapshot.view
        check = Deferral(slot, view.operator_set, view.started_at, ChainTime(0), is_speculation=False)
        earliest = self.snapshot.schedule.earliest_signing_time(tick)
        return await self._signing.defer(replace(check, conflicts_from=earliest)) is None

    def after_condition(self, met_at: int) -> SigningPermit[E]:
        """Date the result from `ConditionMet.dated_at`, if nothing could be signed before it."""
        assert self._attestation is not None, "the message does not call for a result"
        assert isinstance(self.snapshot, ChainSnapshot)
        began = ChainTime(met_at - LEAD_S)  # The margin covers a slow clock or endpoint at a restart.
        if began <= self.snapshot.view.started_at or not is_dated_by_chain(self.snapshot.phase):
            return self
        return replace(self, _attestation=replace(self._attestation, conflicts_from=began))

    async def _end_speculation(self, slot: ObservationSlot, snapshot: ChainSnapshot, not_before: int) -> None:
        if deferral := plan_speculation_deferral(slot, snapshot, not_before):
            await self._signing.defer(deferral)


@overload
async def verify(
    message: AggregatorMessage, identity: Identity, io: PipelineIO, known: KnownTicks = ...
) -> SigningPermit[ChainSnapshot] | Rejection: ...
@overload
async def verify(
    message: AnyReportRequest, identity: Identity, io: PipelineIO
) -> SigningPermit[AnyReportSnapshot] | Rejection: ...
async def verify(
    message: Message, identity: Identity, io: PipelineIO, known: KnownTicks = lambda _scope: {}
) -> SigningPermit[ChainSnapshot] | SigningPermit[AnyReportSnapshot] | Rejection:
    """Verify a message against the chain. Return a capability to sign in its slot, or the reason for rejecting it."""
    slot = message.slot.observation_slot
    if rejection := check_chain_and_contract(slot, identity) or _check_slot_kind(message):
        return rejection
    snapshot = await io.read_snapshot(slot, message)
    if isinstance(snapshot, Rejection):
        return snapshot
    is_release = isinstance(snapshot, ChainSnapshot) and snapshot.release is not None
    if rejection := _check_rules(message, snapshot, identity):
        return _as_public(rejection, is_release)
    if isinstance(snapshot, HandoverSnapshot):
        # No execution has caused a table, and the request embeds no certificate.
        return _issue_report_permit(slot, snapshot, io.signing)
    event = await io.check_cause(_execution_origin(slot, message, snapshot))
    if isinstance(event, Rejection):
        return replace(event, is_about_release=True) if is_release else event
    if rejection := await _check_tick_signatures(message, snapshot, io, known):
        return _as_public(rejection, is_release)
    if isinstance(snapshot, ReportSnapshot):
        return _issue_report_permit(slot, snapshot, io.signing)
    if event is not None:
        if event.calls_rejection is not None and returns_calls(snapshot.phase):
            return _as_public(event.calls_rejection, is_release)
        payload = event.payload or snapshot.payload
        snapshot = replace(snapshot, payload=payload, event_position=event.position, plan=event.plan)
    if rejection := check_not_barred(slot.phase_index, snapshot):
        return _as_public(rejection, is_release)
    return _issue_signing_permit(message, snapshot, identity, io.signing)


def _find_kept_result(snapshot: AnySnapshot, slot: Slot) -> bytes | None:
    return snapshot.find_kept_result(slot.phase_index) if isinstance(snapshot, ChainSnapshot) else None


def _as_public(rejection: Rejection, is_release: bool) -> Rejection:
    """Mark a rule's detail as safe to publish. Rules see only messages and the chain state, so it holds no secret."""
    detail = ConfinedText(rejection.detail) if is_release else rejection.detail
    return replace(rejection, detail=detail, is_about_release=is_release)


def _check_slot_kind(message: Message) -> Rejection | None:
    """Check that the message type matches the slot kind. The kind selects the digest format that gets signed."""
    kind = message.slot.kind
    if isinstance(message, AnyReportRequest) == (kind is ContractKind.REPORT):
        return None
    return Rejection(Reason.WRONG_CONTRACT, f"A {type(message).__name__} cannot name the slot of a {kind}.")


def _check_rules(message: Message, snapshot: AnySnapshot, identity: Identity) -> Rejection | None:
    if isinstance(message, HandoverRequest):
        assert isinstance(snapshot, HandoverSnapshot)
        return check_handover(message, snapshot, identity)
    if isinstance(message, ReportRequest):
        assert isinstance(snapshot, ReportSnapshot)
        return check_report(message, snapshot, identity)
    assert isinstance(snapshot, ChainSnapshot)
    match message:
        case PhaseRequest():
            return check_request(message, snapshot, identity) or check_inputs_time(message, snapshot)
        case Proposal():
            return check_proposal(message, snapshot, identity)
        case ShortProposal():
            return check_short_proposal(message, snapshot, identity)
        case SeriesProposal():
            return check_series_proposal(message, snapshot, identity)
        case TickCertificate():
            return check_tick_certificate(message, snapshot)


def _execution_origin(
    slot: ObservationSlot, message: Message, snapshot: ChainSnapshot | ReportSnapshot
) -> ExecutionOrigin:
    if isinstance(snapshot, ReportSnapshot):
        return ExecutionOrigin(
            slot.kind,
            snapshot.execution_id,
            snapshot.head,
            snapshot.payload,
            destination=snapshot.destination,
        )
    # The rules have compared a request's payload with the inputs hash on the chain.
    payload = message.payload if isinstance(message, PhaseRequest) else None
    return origin_of(slot, snapshot, payload)


def origin_of(
    slot: ObservationSlot, snapshot: ChainSnapshot, payload: bytes | None = None
) -> ExecutionOrigin:
    """Return the origin of a phase's execution. `payload` must have been verified against the snapshot."""
    return ExecutionOrigin(
        slot.kind, slot.execution_id, snapshot.cause_head, payload, snapshot.phase.is_stream, snapshot.release
    )


async def _check_tick_signatures(
    message: Message, snapshot: ChainSnapshot | ReportSnapshot, io: PipelineIO, known: KnownTicks
) -> Rejection | None:
    match message, snapshot:
        case TickCertificate(), ChainSnapshot() as phase:
            ticks: tuple[CertifiedTick, ...] = (message.certified,)
            scope = build_tick_scope(message.slot, phase)
        case SeriesProposal(), ChainSnapshot() as phase:
            ticks = message.certified
            scope = build_tick_scope(message.slot.observation_slot, phase)
        case _:
            return None
    seen = known(scope)
    unseen = tuple(tick for tick in ticks if seen.get(tick.tick) != tick)
    if unseen and not await io.verify_tick_signatures(unseen, scope):
        return NOT_CERTIFIED
    return None


def _issue_signing_permit(
    message: Message, snapshot: ChainSnapshot, identity: Identity, signing: SigningIO
) -> SigningPermit[ChainSnapshot]:
    """Create the `SigningPermit` for a verified message.

    Depending on the message, the permit allows signing a result, an observation, or nothing.
    """
    view = snapshot.view
    plan = PLANS[snapshot.view.phase_type]
    tick = message.slot.tick
    match message:
        case Proposal() | ShortProposal():
            reduced = _unsigned_result(message.slot, snapshot, not plan.ticks)
            return SigningPermit(snapshot, signing, reduced, _reduced_phase=snapshot.phase)
        case SeriesProposal():
            # Each tick has its own certificate, so an operator signs a series even with a tick that it rejected.
            return SigningPermit(snapshot, signing, _unsigned_result(message.slot, snapshot, False))
        case PhaseRequest() if not plan.observes:
            slot = message.slot.in_round(speculative_round(message) if snapshot.is_speculative else Round(0))
            can_speculate = can_run_speculatively(snapshot.phase, message.dependency_results)
            inputs_time = earliest_inputs_time(message, snapshot)
            return SigningPermit(
                snapshot, signing, _unsigned_result(slot, snapshot, can_speculate, inputs_time)
            )
        case PhaseRequest() if plan.ticks == (tick != 0) and not snapshot.seconds_until(tick):
            observed = (
                message.slot.at_tick(SPECULATIVE_OBSERVATION_TICK)
                if snapshot.is_speculative
                else message.slot
            )
            set_key = set_key_of(snapshot.table, identity.operator)
            unsigned = UnsignedObservation(observed, view.operator_set, view.inputs_hash, b"", set_key)
            return SigningPermit(snapshot, signing, _observation=unsigned)
        case _:
            return SigningPermit(snapshot, signing)


def _unsigned_result(
    slot: Slot, snapshot: ChainSnapshot, can_speculate: bool, inputs_time: int = 0
) -> UnsignedAttestation:
    view = snapshot.view
    earliest = earliest_slot_time(slot, snapshot)
    slot_began = None
    began = earliest if slot.tick or snapshot.is_speculative else view.started_at
    if can_speculate and slot.round == 0 and snapshot.speculation_since is not None:
        # Round 0 must not contradict a speculative signature for the same inputs, which may precede the phase.
        slot_began = earliest
        began = snapshot.speculation_since
        earliest = ChainTime(min(earliest, max(began, inputs_time)))
    pinned = view.operator_set, view.inputs_hash, view.reference_timestamp
    return UnsignedAttestation(
        slot,
        *pinned,
        b"",
        began,
        _ecdsa_domain(snapshot.table),
        head_time=snapshot.head_time,
        slot_began=slot_began,
        follows_alarm=inputs_time > 0,
        conflicts_from=earliest,
        stream_began=view.started_at if slot.tick and alarm_plan_of(snapshot.phase) else None,
    )


def _issue_report_permit(
    slot: ObservationSlot, snapshot: AnyReportSnapshot, signing: SigningIO
) -> SigningPermit[AnyReportSnapshot]:
    table = snapshot.table
    pinned = table.operator_set, NO_INPUTS, table.reference_timestamp
    unsigned = UnsignedAttestation(
        slot.in_round(Round(0)), *pinned, b"", ABOVE_ANY_WATERMARK, _ecdsa_domain(table)
    )
    return SigningPermit(snapshot, signing, unsigned)


def _ecdsa_domain(table: AnyTable) -> bytes | None:
    return table.domain_separator if isinstance(table, EcdsaOperatorTable) else None
