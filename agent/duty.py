"""What an operator does about one phase attempt: read its journal, verify the message, run the code, sign, answer.

An aggregator sends one of four messages. Each passes the verification pipeline (`agent/verification/pipeline.py`)
before the duty stores anything from it or acts on it:

    PhaseRequest     journal ─▶ pipeline ─▶ condition ─▶ handler ─▶ signature ─▶ answer
                     Speculative if it carries the certificates that will start the phase.
    Proposal         pipeline ─▶ reducer ─▶ signature ─▶ answer
    SeriesProposal   pipeline ─▶ signature ─▶ answer
    TickCertificate  pipeline ─▶ kept: no series may leave the tick out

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

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple, Protocol

from agent.checks import (
    AggregatorMessage,
    Evidence,
    Identity,
    Objection,
    check_address,
    speculative_round,
)
from agent.condition import Met
from agent.series_checks import (
    scope_of,
    series_bytes,
)
from agent.signer.port import SignedBefore
from agent.verification.pipeline import PipelineIO, Verified, verify
from hourglass.certificate.slots import ObservationSlot
from hourglass.certificate.ticks import CertifiedTick, TickScope
from hourglass.chain.port import PhaseView
from hourglass.common.keccak import keccak
from hourglass.reasons import NO_NEWS, Reason
from hourglass.workflow.definition import TriggerMode
from hourglass.workflow.identifiers import (
    ZERO_ADDRESS,
    Address,
    ExecutionId,
    InputsHash,
    PhaseIndex,
    ReferenceTimestamp,
    Round,
    Tick,
)
from hourglass.workflow.phases import PLANS
from hourglass.workflow.series import certified_value
from hourglass.workflow.speculation import FIRST_ROUND_AHEAD, round_name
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

Answer = Observation | Attestation | Refusal
Outcome = Answer | Objection | None
"""What comes of a message; None: nothing that anybody waits for."""


class OperatorIO(PipelineIO, Protocol):
    """The steps that take time or may fail. They raise for nothing that comes from outside: an `Objection` says why."""

    async def recall(self, slot: ObservationSlot) -> SignedBefore | Objection:
        """What the journal has of this slot and its rounds."""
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

    def begin_tick_later(self, request: PhaseRequest, after_s: float) -> None:
        """Call `Duty.begin_tick` after this many seconds."""
        ...

    def build_on(self, execution: ExecutionId, completed: Iterable[tuple[PhaseIndex, PhaseView]]) -> None:
        """Remember that a speculative phase of the execution uses these phases' results."""
        ...

    def built_on(self, slot: ObservationSlot) -> PhaseView | None:
        """Return this phase as it was completed in the simulation for a speculative phase."""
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


class HandlerResult(NamedTuple):
    """A handler's result, with the inputs and the stake table that it was computed for."""

    inputs_hash: InputsHash
    reference_timestamp: ReferenceTimestamp
    result: bytes


@dataclass(slots=True)
class Duty:
    """One phase attempt, seen by one operator. Its messages may be answered at the same time."""

    me: Identity
    io: OperatorIO
    slot: ObservationSlot
    on_confirmed: Callable[["Duty"], None] = field(default=lambda _duty: None, repr=False)
    """Called whenever the chain or the journal confirms the slot. Until then, the node does not keep the duty."""
    _is_recalling: bool = False
    _is_recalled: bool = False
    _looking_at: list[AggregatorMessage] = field(default_factory=list)
    """Messages for which the chain is being read. Who is slow is asked again, and must not get slower by it."""
    _is_working: bool = False
    _asked_by: tuple[Address, ...] = ()
    _unmet: Objection | None = None
    """Why the condition does not hold, until it is looked at again by itself. Whoever asks meanwhile is told this."""
    _came_late: bool = False
    _worked: HandlerResult | None = None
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
    _is_stream: bool = False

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
        await self._say(check_address(message.slot, self.me) or await self._outcome(message), message)

    async def _outcome(self, message: AggregatorMessage) -> Outcome:
        match message:
            case PhaseRequest():
                return await self._answer_request(message)
            case Proposal() | SeriesProposal():
                return await self._answer_proposal(message)
            case TickCertificate():
                await self._keep_tick(message)
                return None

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
            if self._observation is not None or self._attestations:
                self.on_confirmed(self)
        if self._has_answered(request):
            return await self._repeat(request)
        if self._is_working:
            return self._still_working(request)
        if self._unmet is not None:
            return self._refusal(self._unmet, request)
        return await self._check_and_work(request)

    async def _check_and_work(self, request: PhaseRequest) -> Outcome:
        """Verify the request, and do the work that is still missing."""
        verified = await self._verify(request)
        if not isinstance(verified, Verified):
            return verified
        evidence = verified.evidence
        if not evidence.is_ahead:
            # The chain has started the phase, so the certificates played no part and were not verified.
            request = replace(request, certified=None)
        if self._is_working or self._has_answered(request):
            return None  # another request was quicker
        if PLANS[evidence.view.phase_type].ticks and self.slot.tick == 0:
            return None  # a series is signed when it is proposed
        if early_s := evidence.seconds_until(self.slot.tick):
            # The checks tolerate an aggregator's fast clock, but no value may be observed before its timestamp.
            self.io.begin_tick_later(request, early_s)
            return None
        self._is_working, self._asked_by = True, (request.aggregator,)
        self.io.build_on(self.slot.execution_id, evidence.builds_on)
        answer = await self._work(request, verified)
        self._is_working = False
        return answer

    async def _work(self, request: PhaseRequest, verified: Verified[Evidence]) -> Answer | Objection:
        """Run the handler, once the phase's condition holds, and sign what it returns."""
        evidence = verified.evidence
        view, plan, met = evidence.view, PLANS[evidence.view.phase_type], Met()
        if not plan.observes and (known := self._known_result(evidence)) is not None:
            return await self._sign(verified, known)
        if plan.gated and evidence.phase.options.trigger_mode is TriggerMode.OPERATORS:
            judged = await self.io.judge(request, evidence)
            if isinstance(judged, Objection):
                if not evidence.is_ahead and self.io.look_again_later(request, evidence):
                    # It was here in time: if the phase ends before it looks again, nobody need hear that it came late.
                    self._unmet, self._came_late = judged, True
                return judged
            met = judged
        value = await self.io.work(request, evidence, met)
        if isinstance(value, Objection):
            return value
        if plan.observes:
            return await self._observe(verified, value)
        self._worked = HandlerResult(view.inputs_hash, view.reference_timestamp, value)
        return await self._sign(verified, value)

    def _known_result(self, evidence: Evidence) -> bytes | None:
        """Return the handler's earlier result for the same inputs and table, from memory or from the journal.

        A result that was signed speculatively is thus signed again once the phase has started.
        """
        pinned = evidence.view.inputs_hash, evidence.view.reference_timestamp
        results: list[Attestation | HandlerResult | None] = [*self._attestations.values(), self._worked]
        for earlier in results:
            if earlier is not None and (earlier.inputs_hash, earlier.reference_timestamp) == pinned:
                return earlier.result
        return None

    async def _observe(self, verified: Verified[Evidence], value: bytes) -> Observation | Objection:
        signed = await verified.observe(value)
        if isinstance(signed, Objection):
            return signed
        if not verified.evidence.is_ahead:
            self._observation = signed
        elif signed.inputs_hash == verified.evidence.view.inputs_hash:
            self._observed_ahead = signed
        else:
            return Objection(Reason.NOT_AHEAD, "It has observed for other certificates before.")
        return signed

    async def look_again(self, request: PhaseRequest) -> None:
        """Look at the phase's condition again, as its author wants it by now."""
        self._unmet = None
        if not self._is_working and not self._has_answered(request):
            await self._say(await self._check_and_work(request), request)

    async def begin_tick(self, request: PhaseRequest) -> None:
        """Observe a tick that is due by now, though nobody has asked. If it is not, or no more, nobody need hear it."""
        outcome = await self._answer_request(request)
        if not isinstance(outcome, Objection) or outcome.reason not in NO_NEWS | {Reason.TICK_NOT_DUE}:
            await self._say(outcome, request)

    def _has_answered(self, request: PhaseRequest) -> bool:
        if self._observation_for(request) is not None:
            return True
        rounds = self._rounds_for(request)
        return bool(rounds) if request.certified is None else speculative_round(request) in rounds

    def _observation_for(self, request: PhaseRequest) -> Observation | None:
        return self._observation if request.certified is None else self._observed_ahead

    def _rounds_for(self, request: PhaseRequest) -> list[Round]:
        """The rounds in which it has signed what is asked for: ahead of the phase's start, or after it."""
        is_ahead = request.certified is not None
        rounds = [round for round in sorted(self._attestations) if (round >= FIRST_ROUND_AHEAD) == is_ahead]
        return [round for round in rounds if not is_ahead or request.round in (None, round)]

    async def _repeat(self, request: PhaseRequest) -> Observation | None:
        """Publish what was signed before, the observation last: an aggregator that restarted learns that a round is
        used up before it has a quorum of observations to propose with in that same round."""
        for round in self._rounds_for(request)[-MAX_ROUNDS_ANSWERED:]:
            await self.io.publish(self._attestations[round])
        return self._observation_for(request)

    def _still_working(self, request: PhaseRequest) -> Refusal | None:
        """What an aggregator hears that asks again. Others do not: whoever is as quick as they has answered by then."""
        if request.aggregator in self._asked_by:
            return self._refusal(Objection(Reason.STILL_WORKING), request)
        if len(self._asked_by) < MAX_WAITING:
            self._asked_by += (request.aggregator,)
        return None

    # ── Proposals ─────────────────────────────────────────────────────────────────────────────────────

    async def _answer_proposal(self, proposal: Proposal | SeriesProposal) -> Outcome:
        """Sign the first valid proposal of each round; the journal would refuse a second one anyway."""
        signed = self._attestations.get(proposal.slot.round)
        if signed is not None:
            # Only a verified proposal shows that its aggregator proposed twice.
            second = self._check_first(proposal)
            if second is not None and isinstance(await self._verify(proposal), Verified):
                await self._say(second, proposal)
            return signed
        verified = await self._verify(proposal)
        if not isinstance(verified, Verified):
            return verified
        result = self._accept(proposal) or await self._proposed_result(proposal, verified.evidence)
        if isinstance(result, Objection):
            return result
        return self._check_built_on(verified.evidence, result) or await self._sign(verified, result)

    async def _proposed_result(
        self, proposal: Proposal | SeriesProposal, evidence: Evidence
    ) -> bytes | Objection:
        """Compute the result: the series of the certified ticks, or what the observations reduce to."""
        if isinstance(proposal, SeriesProposal):
            return series_bytes(proposal, evidence)
        value = await self.io.reduce(proposal, evidence)
        if isinstance(value, Objection):
            self._accepted.pop(proposal.slot.round, None)
        return value

    def _check_built_on(self, evidence: Evidence, result: bytes) -> Objection | None:
        """Reject a result that would waste speculative work on another, already certified one.

        This only saves a block, so it ends halfway through the attempt: the certificate's holder may never submit it.
        """
        certified, view = self.io.built_on(self.slot), evidence.view
        if certified is None or self.slot.tick or certified.result_hash == keccak(result):
            return None
        if _pinned(certified) != _pinned(view) or 2 * view.as_of > view.started_at + view.deadline:
            return None
        return Objection(Reason.BUILT_ON_ANOTHER, f"Its hash is 0x{certified.result_hash.hex()}.")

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

    async def _keep_tick(self, certificate: TickCertificate) -> None:
        """Keep a tick that has its quorum. No aggregator waits for a response, so a rejection is only reported."""
        tick = certificate.certified
        is_superseded = self._is_stream and tick.tick <= max(self._ticks, default=0)
        if is_superseded or self._ticks.get(tick.tick) == tick:
            return
        verified = await self._verify(certificate)
        if isinstance(verified, Objection):
            self.io.report(self.slot, verified)
        if not isinstance(verified, Verified):
            return
        scope, self._is_stream = scope_of(self.slot, verified.evidence), verified.evidence.phase.is_stream
        if self._scope != scope:
            self._scope, self._ticks = scope, {}
        if self._is_stream:
            self._keep_latest(tick)
        else:
            self._ticks.setdefault(tick.tick, tick)

    def _keep_latest(self, one: CertifiedTick) -> None:
        """Another may have come while this one's signature was checked."""
        if one.tick > max(self._ticks, default=0):
            self._ticks = {one.tick: one}
            self.io.count_on(self.slot, StreamValue.decode(one.value).count)

    def _known_ticks(self, scope: TickScope) -> Mapping[Tick, CertifiedTick]:
        return self._ticks if self._scope == scope else {}

    # ── Steps of all messages ─────────────────────────────────────────────────────────────────────────

    async def _verify(self, message: AggregatorMessage) -> Verified[Evidence] | Objection | None:
        """Run the pipeline. Return None if it is already running for an equal message."""
        content = _without_sender(message)
        if content in self._looking_at:
            return None
        self._looking_at.append(content)
        outcome = await verify(message, self.me, self.io, self._known_ticks)
        self._looking_at.remove(content)
        if isinstance(outcome, Verified):
            self.on_confirmed(self)
        return outcome

    async def _sign(self, verified: Verified[Evidence], result: bytes) -> Attestation | Objection:
        signed = await verified.attest(result)
        if isinstance(signed, Attestation):
            self._attestations[signed.slot.round] = signed
            self._worked = None
        elif signed.reason is Reason.RESULT_SIGNED:
            # The journal has a result that this duty missed, for example because the signer's response was lost.
            self._is_recalled = False
        return signed

    async def _say(self, answer: Outcome, message: AggregatorMessage) -> None:
        """Publish an answer. An objection is reported, and published as a refusal if anybody waits for that."""
        if isinstance(answer, Objection):
            self.io.report(self.slot, answer)
            if answer.reason in NOT_WORTH_SAYING:
                return
            if answer.reason in TOO_LATE:
                if self._came_late or self.slot.tick or self._attestations:
                    return
                # The chain knows this attempt, so it is safe to remember that the refusal was sent.
                self._came_late = True
                self.on_confirmed(self)
            answer = self._refusal(answer, message)
        if answer is not None:
            await self.io.publish(answer)

    def _refusal(self, objection: Objection, message: AggregatorMessage) -> Refusal:
        return objection.refusal(self.slot, message.operator_set, self.me.operator)


def _pinned(view: PhaseView) -> tuple[object, ...]:
    """Return what a reorg or a retry can change about a phase attempt."""
    return view.attempt, view.inputs_hash, view.reference_timestamp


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
