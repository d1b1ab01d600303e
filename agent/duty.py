"""What an operator does about one phase attempt: read its journal, look at the chain, check, work, sign, answer.

This file tells it from top to bottom. An aggregator sends one of four messages, and the duty takes one step after
another until there is an answer, or a reason why there is none:

    PhaseRequest     journal ─▶ chain ─▶ checks ─▶ condition ─▶ handler ─▶ signature ─▶ answer
                     The same ahead of the phase's start, if it comes with the certificates that will start it.
    Proposal         chain ─▶ checks ─▶ reducer ─▶ signature ─▶ answer
    SeriesProposal   chain ─▶ checks ─▶ ticks' signatures ─▶ signature ─▶ answer
    TickCertificate  chain ─▶ checks ─▶ its signature ─▶ kept: no series may leave the tick out

Phase types differ in few places:

    IMMEDIATE      what the handler returns is the result. A plain task is worked in the same way.
    CONDITIONAL    the same, once the phase's condition holds
    COORDINATION   what the handler returns is an observation. Results are signed when they are proposed.
    CONTINUOUS     each tick has a duty of its own, and is worked like a COORDINATION phase. The whole phase's duty, of
                   tick 0, signs the series of certified ticks when it is proposed.

A duty knows no clock, socket, file, key or chance: whatever is slow or may fail is a method of `OperatorIO`. An
aggregator that lacks an answer asks again, and the duty then does what is still missing. So a lost message, a crashed
handler or a restart costs time and nothing else. A duty may be dropped at any moment and made anew: the journal
remembers what was signed.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Protocol

from agent.checks import (
    AggregatorMessage,
    Evidence,
    Identity,
    Objection,
    check_address,
    check_proposal,
    check_request,
)
from agent.condition import Met
from agent.series_checks import (
    check_nothing_left_out,
    check_series_proposal,
    check_tick_certificate,
    scope_of,
    series_bytes,
)
from agent.signer.port import SignedBefore, UnsignedAttestation, UnsignedObservation
from hourglass.certificate.digests import message_hash
from hourglass.certificate.ecdsa_table import EcdsaOperatorTable
from hourglass.certificate.phase_certificates import ClaimedResult, PhaseCertificate
from hourglass.certificate.slots import OBSERVED_AHEAD, ObservationSlot, Slot
from hourglass.certificate.ticks import CertifiedTick, TickScope
from hourglass.reasons import NO_NEWS, Reason
from hourglass.workflow.ahead import FIRST_ROUND_AHEAD, round_name
from hourglass.workflow.definition import TriggerMode
from hourglass.workflow.identifiers import (
    ZERO_ADDRESS,
    Address,
    ChainTime,
    ExecutionId,
    OperatorSetId,
    Round,
    Tick,
)
from hourglass.workflow.phases import PLANS
from hourglass.workflow.series import certified_value
from hourglass.workflow.streams import StreamValue
from messages.types import (
    Attestation,
    Observation,
    PhaseRequest,
    Proposal,
    Refusal,
    SeriesProposal,
    TickCertificate,
)

NOT_WORTH_SAYING = frozenset({Reason.WRONG_CHAIN, Reason.WRONG_CONTRACT})
"""No aggregator waits for a refusal of these: the phase never was ours."""
TOO_LATE = frozenset({Reason.PHASE_NOT_OPEN, Reason.DEADLINE_PASSED})
"""Nobody waits for these either. Of the whole phase they are said once all the same: whoever was away is then known to
be back, and counts as late, not as silent."""
MAX_WAITING = 64
"""Aggregators that are told, when they ask again, that this operator is still at work: more than there ever are."""
MAX_ROUNDS_ANSWERED = 8
"""A repeated request is answered with the attestations of this many latest rounds: older ones are lost causes."""
NOT_CERTIFIED = Objection(Reason.TICK_NOT_CERTIFIED, "Its summed signature does not verify.")

Answer = Observation | Attestation | Refusal
Outcome = Answer | Objection | None
"""What comes of a message; None: nothing that anybody waits for."""


class OperatorIO(Protocol):
    """The steps that take time or may fail. They raise for nothing that comes from outside: an `Objection` says why."""

    async def recall(self, slot: ObservationSlot) -> SignedBefore | Objection:
        """What the journal has of this slot and its rounds."""
        ...

    async def look(self, slot: ObservationSlot, message: AggregatorMessage) -> Evidence | Objection:
        """What the chain says of the slot now."""
        ...

    async def judge(self, request: PhaseRequest, evidence: Evidence) -> Met | Objection:
        """Whether the phase's condition holds."""
        ...

    def look_again_later(self, request: PhaseRequest, evidence: Evidence) -> bool:
        """Whether the phase's author says how often to look at its condition: `Duty.look_again` is then called."""
        ...

    async def work(self, request: PhaseRequest, evidence: Evidence, met: Met) -> bytes | Objection:
        """What the phase's handler returns, encoded."""
        ...

    async def reduce(self, proposal: Proposal, evidence: Evidence) -> bytes | Objection:
        """What the phase's reducer makes of the proposed observations, encoded."""
        ...

    async def verify(self, ticks: tuple[CertifiedTick, ...], scope: TickScope) -> bool:
        """Whether these ticks' summed signatures hold."""
        ...

    async def observe(self, unsigned: UnsignedObservation) -> Observation | Objection:
        """Journal and sign an observation. Gives the earlier one if there is one."""
        ...

    async def attest(self, unsigned: UnsignedAttestation) -> Attestation | Objection:
        """Journal and sign a result."""
        ...

    def build_on(self, execution: ExecutionId, certified: tuple[PhaseCertificate, ...]) -> None:
        """Keep in mind that a later phase of the execution is worked on these results."""
        ...

    def built_on(self, slot: ObservationSlot) -> ClaimedResult | None:
        """The result of this phase on which a later one was worked."""
        ...

    def count_on(self, series: ObservationSlot, count: int) -> None:
        """Keep in mind how many values a stream has had: its next observation says so."""
        ...

    async def publish(self, answer: Answer) -> None:
        """Send it to the aggregators."""
        ...

    def report(self, slot: ObservationSlot, objection: Objection) -> None:
        """Tell the operator, in log and metrics, why something was not done."""
        ...


@dataclass(slots=True)
class Duty:
    """One phase attempt, seen by one operator. Its messages may be answered at the same time."""

    me: Identity
    io: OperatorIO
    slot: ObservationSlot
    operator_set: OperatorSetId
    """The first message names it, until the chain has: good enough for refusals, and for nothing that is signed."""
    _is_recalling: bool = False
    _is_recalled: bool = False
    _looking_at: list[AggregatorMessage] = field(default_factory=list)
    """Messages for which the chain is being read. Who is slow is asked again, and must not get slower by it."""
    _is_working: bool = False
    _asked_by: tuple[Address, ...] = ()
    _unmet: Objection | None = None
    """Why the condition does not hold, until it is looked at again by itself. Whoever asks meanwhile is told this."""
    _came_late: bool = False
    _worked: UnsignedAttestation | None = None
    """What the handler gave, until it is signed: a disk that is full has no handler run again every few seconds."""
    _observation: Observation | None = None
    _observed_ahead: Observation | None = None
    """What it saw before the chain had started the phase."""
    _attestations: dict[Round, Attestation] = field(default_factory=dict)
    _accepted: dict[Round, Proposal | SeriesProposal] = field(default_factory=dict)
    _ticks: dict[Tick, CertifiedTick] = field(default_factory=dict)
    """The ticks of the series that this agent has seen certified; of a phase that keeps the latest value, that one."""
    _scope: TickScope | None = None
    """What they were certified under. A reorg may start the very same attempt again under another."""

    @property
    def is_worth_keeping(self) -> bool:
        """Does it hold what no journal gives back, and nobody can make up who is no quorum?"""
        return bool(self._ticks)

    @property
    def has_stopped(self) -> bool:
        """Has it seen the certified tick with which operators ended the series?"""
        return any(certified_value(one.value).stop for one in self._ticks.values())

    async def answer(self, message: AggregatorMessage) -> None:
        """Do what an aggregator asks for, and say what came of it. Raises nothing for what came from outside."""
        await self._say(check_address(message.slot, self.me) or await self._outcome(message))

    async def _outcome(self, message: AggregatorMessage) -> Outcome:
        match message:
            case PhaseRequest():
                return await self._answer_request(message)
            case Proposal() | SeriesProposal():
                return await self._answer_proposal(message)
            case TickCertificate():
                return await self._keep_tick(message)

    # ── Requests ──────────────────────────────────────────────────────────────────────────────────────

    async def _answer_request(self, request: PhaseRequest) -> Outcome:
        """Read the journal. Say again what was said before; begin the work if nothing was."""
        if request.wanted and self.me.operator not in request.wanted:
            return None
        if not self._is_recalled:
            if self._is_recalling:
                return None
            self._is_recalling = True
            signed = await self.io.recall(self.slot)
            self._is_recalling = False
            if isinstance(signed, Objection):
                return signed
            self._is_recalled = True
            self._observation = self._observation or signed.observation
            self._attestations = {one.slot.round: one for one in signed.attestations} | self._attestations
        if self._has_answered(request):
            return await self._repeat(request)
        if self._is_working:
            return self._still_working(request.aggregator)
        if self._unmet is not None:
            return self._refusal(self._unmet)
        self._asked_by = (request.aggregator,)
        return await self._check_and_work(request)

    async def _check_and_work(self, request: PhaseRequest) -> Outcome:
        """Look at the chain, and work if the request asks for what is open there."""
        evidence = await self._look(request)
        if not isinstance(evidence, Evidence):
            return evidence
        objection = check_request(request, evidence, self.me)
        if objection is not None:
            return objection
        if self._is_working or self._has_answered(request):
            return None  # another request was quicker
        if PLANS[evidence.view.phase_type].ticks and self.slot.tick == 0:
            return None  # a series is signed when it is proposed
        if request.certified is not None:
            self.io.build_on(self.slot.execution_id, request.certified)
        self._is_working = True
        answer = await self._work(request, evidence)
        self._is_working = False
        return answer

    async def _work(self, request: PhaseRequest, evidence: Evidence) -> Answer | Objection:
        """Run the handler, once the phase's condition holds, and sign what it returns."""
        plan, met = PLANS[evidence.view.phase_type], Met()
        slot = self.slot.in_round(FIRST_ROUND_AHEAD if evidence.is_ahead else Round(0))
        if not plan.observes and (known := self._known_result(evidence)) is not None:
            return await self._sign(self._to_sign(slot, evidence, known))
        is_judged = plan.gated and evidence.phase.options.trigger_mode is TriggerMode.OPERATORS
        if is_judged and not evidence.is_ahead:
            judged = await self.io.judge(request, evidence)
            if isinstance(judged, Objection):
                if self.io.look_again_later(request, evidence):
                    # It was here in time: if the phase ends before it looks again, nobody need hear that it came late.
                    self._unmet, self._came_late = judged, True
                return judged
            met = judged
        value = await self.io.work(request, evidence, met)
        if isinstance(value, Objection):
            return value
        if plan.observes:
            return await self._observe(evidence, value)
        self._worked = self._to_sign(slot, evidence, value)
        return await self._sign(self._worked)

    def _known_result(self, evidence: Evidence) -> bytes | None:
        """What the handler has given for the same inputs and table, in this process or before. So what was signed ahead
        of the phase's start is signed after it."""
        view = evidence.view
        given: list[UnsignedAttestation | Attestation] = [*self._attestations.values()]
        if self._worked is not None:
            given.append(self._worked)
        for one in given:
            if (one.inputs_hash, one.reference_timestamp) == (view.inputs_hash, view.reference_timestamp):
                return one.result
        return None

    async def _observe(self, evidence: Evidence, value: bytes) -> Observation | Objection:
        view, is_ahead = evidence.view, evidence.is_ahead
        slot = self.slot.at_tick(OBSERVED_AHEAD) if is_ahead else self.slot
        signed = await self.io.observe(UnsignedObservation(slot, view.operator_set, view.inputs_hash, value))
        if isinstance(signed, Objection):
            return signed
        if not is_ahead:
            self._observation = signed
        elif signed.inputs_hash == view.inputs_hash:
            self._observed_ahead = signed
        else:
            return Objection(Reason.NOT_AHEAD, "It has observed for other certificates before.")
        return signed

    async def look_again(self, request: PhaseRequest) -> None:
        """Look at the phase's condition again, as its author wants it by now."""
        self._unmet = None
        if not self._is_working and not self._has_answered(request):
            await self._say(await self._check_and_work(request))

    async def begin_tick(self, request: PhaseRequest) -> None:
        """Observe a tick that is due by now, though nobody has asked. If it is not, or no more, nobody need hear it."""
        outcome = await self._answer_request(request)
        if not isinstance(outcome, Objection) or outcome.reason not in NO_NEWS | {Reason.TICK_NOT_DUE}:
            await self._say(outcome)

    def _has_answered(self, request: PhaseRequest) -> bool:
        return self._observation_for(request) is not None or bool(self._rounds_for(request))

    def _observation_for(self, request: PhaseRequest) -> Observation | None:
        return self._observation if request.certified is None else self._observed_ahead

    def _rounds_for(self, request: PhaseRequest) -> list[Round]:
        """The rounds in which it has signed what is asked for: ahead of the phase's start, or after it."""
        is_ahead = request.certified is not None
        return [one for one in sorted(self._attestations) if (one >= FIRST_ROUND_AHEAD) == is_ahead]

    async def _repeat(self, request: PhaseRequest) -> Observation | None:
        """Publish what was signed before, the observation last: an aggregator that restarted learns that a round is
        used up before it has a quorum of observations to propose with in that same round."""
        for round in self._rounds_for(request)[-MAX_ROUNDS_ANSWERED:]:
            await self.io.publish(self._attestations[round])
        return self._observation_for(request)

    def _still_working(self, aggregator: Address) -> Refusal | None:
        """What an aggregator hears that asks again. Others do not: whoever is as quick as they has answered by then."""
        if aggregator in self._asked_by:
            return self._refusal(Objection(Reason.STILL_WORKING))
        if len(self._asked_by) < MAX_WAITING:
            self._asked_by += (aggregator,)
        return None

    # ── Proposals ─────────────────────────────────────────────────────────────────────────────────────

    async def _answer_proposal(self, proposal: Proposal | SeriesProposal) -> Outcome:
        """Sign the first valid proposal of each round; the journal would refuse a second one anyway."""
        signed = self._attestations.get(proposal.slot.round)
        if signed is not None:
            if (second := self._check_first(proposal)) is not None:
                await self._say(second)
            return signed
        evidence = await self._look(proposal)
        if not isinstance(evidence, Evidence):
            return evidence
        if isinstance(proposal, Proposal):
            result = await self._agreed_value(proposal, evidence)
        else:
            result = await self._series(proposal, evidence)
        if isinstance(result, Objection):
            return result
        if (other := self._check_built_on(evidence, result)) is not None:
            return other
        return await self._sign(self._to_sign(proposal.slot, evidence, result))

    async def _agreed_value(self, proposal: Proposal, evidence: Evidence) -> bytes | Objection:
        """What the observations of a COORDINATION phase or a tick reduce to."""
        objection = check_proposal(proposal, evidence, self.me) or self._accept(proposal)
        if objection is not None:
            return objection
        value = await self.io.reduce(proposal, evidence)
        if isinstance(value, Objection):
            self._accepted.pop(proposal.slot.round, None)
        return value

    async def _series(self, proposal: SeriesProposal, evidence: Evidence) -> bytes | Objection:
        """The ticks of a CONTINUOUS phase, each with its quorum's signature."""
        seen, scope = self._seen(evidence), scope_of(self.slot, evidence)
        objection = check_series_proposal(proposal, evidence, self.me, seen)
        if objection is not None:
            return objection
        unseen = tuple(one for one in proposal.certified if seen.get(one.tick) != one)
        if unseen and not await self.io.verify(unseen, scope):
            return NOT_CERTIFIED
        # Another tick may have been seen certified while these were verified.
        left_out = check_nothing_left_out(proposal, self._seen(evidence), evidence)
        return left_out or self._accept(proposal) or series_bytes(proposal, evidence)

    def _check_built_on(self, evidence: Evidence, result: bytes) -> Objection | None:
        """Has a later phase been worked on another result for the same inputs and table?"""
        claimed, view = self.io.built_on(self.slot), evidence.view
        if claimed is None or claimed.result == result:
            return None
        slot = self.slot.in_round(claimed.round)
        about = message_hash(slot, view.operator_set, view.inputs_hash, claimed.result)
        if (claimed.reference_timestamp, claimed.message_hash) != (view.reference_timestamp, about):
            return None  # A reorg has started the attempt anew since.
        return Objection(Reason.BUILT_ON_ANOTHER, f"It was certified in {round_name(claimed.round)}.")

    def _check_first(self, proposal: Proposal | SeriesProposal) -> Objection | None:
        """Was nothing else proposed in its round?"""
        accepted = self._accepted.get(proposal.slot.round, proposal)
        if _content(accepted) == _content(proposal):
            return None
        detail = f"In {round_name(proposal.slot.round)}, by {proposal.aggregator}."
        return Objection(Reason.SECOND_PROPOSAL, detail)

    def _accept(self, proposal: Proposal | SeriesProposal) -> Objection | None:
        objection = self._check_first(proposal)
        self._accepted.setdefault(proposal.slot.round, proposal)
        while len(self._accepted) > MAX_ROUNDS_ANSWERED:
            # The journal still refuses a second digest in a round that is forgotten here.
            del self._accepted[min(self._accepted)]
        return objection

    # ── Certified ticks ───────────────────────────────────────────────────────────────────────────────

    async def _keep_tick(self, certificate: TickCertificate) -> Objection | None:
        """Keep a tick that has its quorum. Nobody waits for a refusal: it is sent for this operator's own good."""
        one = certificate.certified
        if self._ticks.get(one.tick) == one:
            return None
        evidence = await self._look(certificate)
        if not isinstance(evidence, Evidence):
            return evidence
        scope = scope_of(self.slot, evidence)
        keeps_latest = evidence.phase.is_stream
        if keeps_latest and self._scope == scope and one.tick <= max(self._ticks, default=0):
            return None
        objection = check_tick_certificate(certificate, evidence)
        if objection is None and not await self.io.verify((one,), scope):
            objection = NOT_CERTIFIED
        if objection is not None:
            self.io.report(self.slot, objection)
            return None
        if self._scope != scope:
            self._scope, self._ticks = scope, {}
        if keeps_latest:
            self._keep_latest(one)
        else:
            self._ticks.setdefault(one.tick, one)
        return None

    def _keep_latest(self, one: CertifiedTick) -> None:
        """Another may have come while this one's signature was checked."""
        if one.tick > max(self._ticks, default=0):
            self._ticks = {one.tick: one}
            self.io.count_on(self.slot, StreamValue.decode(one.value).count)

    def _seen(self, evidence: Evidence) -> Mapping[Tick, CertifiedTick]:
        return self._ticks if self._scope == scope_of(self.slot, evidence) else {}

    # ── Steps of all messages ─────────────────────────────────────────────────────────────────────────

    async def _look(self, message: AggregatorMessage) -> Evidence | Objection | None:
        """What the chain says; None while it is read for another message that says the same."""
        said = _without_sender(message)
        if said in self._looking_at:
            return None
        self._looking_at.append(said)
        evidence = await self.io.look(self.slot, message)
        self._looking_at.remove(said)
        if isinstance(evidence, Evidence):
            self.operator_set = evidence.view.operator_set
        return evidence

    def _to_sign(self, slot: Slot, evidence: Evidence, result: bytes) -> UnsignedAttestation:
        # The chain's set, never a message's: whoever spoke first about this slot may have named another.
        view, table = evidence.view, evidence.table
        return UnsignedAttestation(
            slot,
            view.operator_set,
            view.inputs_hash,
            view.reference_timestamp,
            result,
            began=_first_signed(slot, evidence),
            ecdsa_domain=table.domain_separator if isinstance(table, EcdsaOperatorTable) else None,
        )

    async def _sign(self, unsigned: UnsignedAttestation) -> Attestation | Objection:
        signed = await self.io.attest(unsigned)
        if isinstance(signed, Attestation):
            self._attestations[signed.slot.round] = signed
            if unsigned is self._worked:
                self._worked = None
        return signed

    async def _say(self, answer: Outcome) -> None:
        """Publish an answer. An objection is reported, and published as a refusal if anybody waits for that."""
        if isinstance(answer, Objection):
            self.io.report(self.slot, answer)
            if answer.reason in NOT_WORTH_SAYING:
                return
            if answer.reason in TOO_LATE:
                if self._came_late or self.slot.tick or self._attestations:
                    return
                self._came_late = True
            answer = self._refusal(answer)
        if answer is not None:
            await self.io.publish(answer)

    def _refusal(self, objection: Objection) -> Refusal:
        return objection.refusal(self.slot, self.operator_set, self.me.operator)


def _first_signed(slot: Slot, evidence: Evidence) -> ChainTime:
    """When anything could first be signed in this slot: ahead of its start from the execution's on."""
    if evidence.execution_start is not None:
        return evidence.execution_start
    return evidence.schedule.signable_since(slot.tick) if slot.tick else evidence.view.started_at


def _without_sender(message: AggregatorMessage) -> AggregatorMessage:
    """Requests differ for each aggregator that asks, and each time."""
    if isinstance(message, PhaseRequest):
        return replace(message, wanted=(), aggregator=ZERO_ADDRESS)
    return message


def _content(proposal: Proposal | SeriesProposal) -> tuple[object, ...]:
    """What two proposals of one round must have in common to be the same."""
    match proposal:
        case Proposal():
            return proposal.observations
        case SeriesProposal():
            return (proposal.ticks, *proposal.certified)
