"""What an operator signs in a slot, by the agent's own code: a `Duty` gets the recorded messages again.

The duty checks, runs the handler or the reducer, and asks for a signature: that is the answer. The chain looks as it
did when the slot was decided. There is no journal and no key, and nothing is signed.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Self

from agent.checks import Evidence, Identity, Objection
from agent.condition import Met
from agent.duty import Answer, Duty
from agent.handlers import CodeRun, Handlers
from agent.series_checks import scope_of
from agent.signer.port import SignedBefore
from agent.signer.unsigned import UnsignedAttestation, UnsignedObservation
from agent.verification.pipeline import Message, Origin
from hourglass.bls.curve import Backend
from hourglass.bls.signatures import COEFFICIENT_BYTES
from hourglass.certificate.certification import Entropy
from hourglass.certificate.ecdsa import recover_signer
from hourglass.certificate.slots import ObservationSlot, Slot
from hourglass.certificate.ticks import CertifiedTick, TickScope, are_signed, has_quorum
from hourglass.chain.port import PhaseView
from hourglass.errors import RefusedError
from hourglass.replay.attempts import DecidedSlot, RecordedAttempt, certified_ticks
from hourglass.replay.past_chain import PastChain, whole_payload_of
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    BlockNumber,
    ChainTime,
    ExecutionId,
    PhaseIndex,
    Tick,
)
from hourglass.workflow.series import tick_schedule_of
from messages.types import Attestation, Observation, PhaseRequest, Proposal, SeriesProposal, digest_of

SECOND_MS = 1_000
ANY_BLOCK = BlockNumber(0)
Question = PhaseRequest | Proposal | SeriesProposal


@dataclass(frozen=True, slots=True)
class ReplayTools:
    """What the replayed cores need besides the recorded attempt."""

    workflow: RegisteredWorkflow
    handlers: Handlers
    backend: Backend
    entropy: Entropy
    past: PastChain | None = None
    """The answers for handlers that read the chain."""


async def result_in(
    slot: Slot, attempt: RecordedAttempt, tools: ReplayTools, recorded: bytes
) -> bytes | None:
    """The result that an honest operator signs in this slot; None if no proposal for it was recorded.

    Operators accept one proposal per round, but an aggregator that restarted, or lies, makes two. So the one that gives
    the `recorded` result counts, if there is one.

    Raises RefusedError if an operator would refuse, HandlerError if the handler or the reducer fails, ChainError if the
    inputs are only on the chain.
    """
    if not attempt.terms.plan.observes:
        return await _result(attempt.terms.request(attempt.terms.slot), attempt, tools, 0.0)
    refusal: RefusedError | None = None
    other: bytes | None = None
    for one in attempt.messages:
        message = one.message
        if not isinstance(message, Proposal | SeriesProposal) or message.slot != slot:
            continue
        known_s = (one.at_ms - attempt.messages[0].at_ms) / SECOND_MS
        try:
            value = await _result(message, attempt, tools, known_s)
        except RefusedError as error:
            # Anybody may have sent it; operators may have accepted another one.
            refusal = refusal or error
            continue
        if value == recorded:
            return value
        other = value if other is None else other
    if other is None and refusal is not None:
        raise refusal
    return other


def verified_ticks(attempt: RecordedAttempt, tools: ReplayTools) -> list[DecidedSlot]:
    """Return the recorded ticks whose certificates are valid, in order.

    A stream's result holds only its latest value, and an open phase has none, so the chain cannot confirm their ticks.
    """
    terms = attempt.terms
    scope = scope_of(terms.slot, _evidence(attempt, tools.workflow, terms.started_at))
    verified: dict[Tick, DecidedSlot] = {}
    for tick in certified_ticks(attempt):
        if (
            tick.tick
            and tick.tick not in verified
            and has_quorum(tick, scope)
            and are_signed([tick], scope, tools.backend, tools.entropy(COEFFICIENT_BYTES))
        ):
            verified[tick.tick] = DecidedSlot(terms.slot.at_tick(tick.tick).in_round(tick.round), tick.value)
    return [verified[number] for number in sorted(verified)]


def was_proposed(slot: Slot, attempt: RecordedAttempt) -> bool:
    """Is there a proposal for this slot with a valid signature, whichever aggregator's turn it was?"""
    return any(
        recover_signer(digest_of(one.message), one.message.signature) == one.message.aggregator
        for one in attempt.messages
        if isinstance(one.message, Proposal | SeriesProposal) and one.message.slot == slot
    )


async def _result(question: Question, attempt: RecordedAttempt, tools: ReplayTools, known_s: float) -> bytes:
    terms = attempt.terms
    slot = question.slot.observation_slot if isinstance(question.slot, Slot) else question.slot
    me = Identity(terms.table.operators[0].address, slot.chain_id, slot.state_machine)
    decided_at = _decided_at(attempt, slot.tick)
    evidence = replace(_evidence(attempt, tools.workflow, decided_at), known_s=known_s)
    if isinstance(question, PhaseRequest):
        evidence = replace(evidence, payload=await whole_payload_of(question.payload, tools.past))
    io = ReplayIO(me, evidence, attempt.ended_at or terms.started.deadline, tools)
    await Duty(me, io, slot).answer(question)
    if io.result is None:
        raise AssertionError("a new duty answers or refuses")
    return io.result


@dataclass(slots=True)
class ReplayIO:
    """An `OperatorIO` with the recording in place of the journal, the chain and the outside world."""

    me: Identity
    evidence: Evidence
    ended_at: ChainTime
    tools: ReplayTools
    result: bytes | None = None
    """What the duty wanted to sign."""

    async def recall(self, slot: ObservationSlot) -> SignedBefore:
        """Nothing."""
        return SignedBefore(None, ())

    @property
    def signing(self) -> Self:
        """This object, which has no key."""
        return self

    async def look(self, slot: ObservationSlot, message: Message) -> Evidence:
        """What the chain said when the slot was decided."""
        return self.evidence

    async def check_cause(self, origin: Origin) -> None:
        """Accept the cause: a quorum verified it, and recordings hold no other contract's events."""

    def begin_tick_later(self, request: PhaseRequest, after_s: float) -> None:
        """Do nothing: observations are in the recording."""

    def build_on(self, execution: ExecutionId, completed: Iterable[tuple[PhaseIndex, PhaseView]]) -> None:
        """Nothing is worked ahead here."""

    def built_on(self, slot: ObservationSlot) -> None:
        """Nothing was."""

    async def judge(self, request: PhaseRequest, evidence: Evidence) -> Met:
        """It held: a quorum has signed so, and its source may say something else by now."""
        return Met()

    def look_again_later(self, request: PhaseRequest, evidence: Evidence) -> bool:
        """Never."""
        return False

    async def work(self, request: PhaseRequest, evidence: Evidence, met: Met) -> bytes:
        """What the handler returns now. Raises HandlerError, and ChainError for what it can't read again."""
        code, past = CodeRun(request, evidence, self.me.operator), self.tools.past
        if past is not None:
            code = await past.knowing(code, self.ended_at, self.me, self.tools.handlers)
        return await self.tools.handlers.run(code)

    async def reduce(self, proposal: Proposal, evidence: Evidence) -> bytes:
        """What the reducer returns now. Raises HandlerError."""
        return await self.tools.handlers.reduce(proposal, evidence)

    async def verify(self, ticks: tuple[CertifiedTick, ...], scope: TickScope) -> bool:
        """Whether the ticks' signatures hold."""
        entropy = self.tools.entropy(COEFFICIENT_BYTES * len(ticks))
        return are_signed(ticks, scope, self.tools.backend, entropy)

    async def observe(self, unsigned: UnsignedObservation) -> Observation | Objection:
        """Never asked: observations are in the recording."""
        raise AssertionError("handlers that observe are not run again")

    async def attest(self, unsigned: UnsignedAttestation) -> Attestation:
        """Takes note of the result, and signs nothing."""
        self.result = unsigned.result
        return unsigned.signed(self.me.operator, b"")

    def count_on(self, series: ObservationSlot, count: int) -> None:
        """Observations are in the recording."""

    async def publish(self, answer: Answer) -> None:
        """To nobody."""

    def report(self, slot: ObservationSlot, objection: Objection) -> None:
        """Raises RefusedError."""
        raise RefusedError(objection.reason, objection.detail)


def _decided_at(attempt: RecordedAttempt, tick: Tick) -> ChainTime:
    """A time at which an operator could sign: the last second of a tick, or when the whole phase's result was mined."""
    terms = attempt.terms
    if tick:
        schedule = tick_schedule_of(terms.phase.metadata, terms.started_at, terms.started.deadline)
        return ChainTime(schedule.closes(tick) - 1)
    if not terms.plan.observes:
        # A handler gets all the time until the deadline, as it did then.
        return terms.started_at
    return terms.started.deadline if attempt.ended_at is None else attempt.ended_at


def _evidence(attempt: RecordedAttempt, workflow: RegisteredWorkflow, as_of: ChainTime) -> Evidence:
    """What an agent read from the chain while the attempt was open."""
    terms, started = attempt.terms, attempt.terms.started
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
    return Evidence(
        view, terms.table, terms.phase, execution_start=terms.started_at if terms.is_ahead else None
    )
