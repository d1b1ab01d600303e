"""What each operator did about one phase attempt that ended: the chain's facts against the bus' messages. Pure.

The chain proves who is in a certificate; only the bus knows whether the others were late, wrong or silent. What they
have signed counts, for and against them. Refusals are not signed: they explain a missing answer and change no score.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum

from hourglass.certificate.certification import Entropy
from hourglass.certificate.slots import ObservationSlot
from hourglass.records.answers import CAME_TOO_LATE, Answer, Problem, SignedResult, Source
from hourglass.records.attempt import PhaseAttempt
from hourglass.records.bus_answers import (
    SECOND_MS,
    first_observations,
    proven_attestations,
    signed_results,
    to_last_question,
)
from hourglass.records.participation_record import Record, by_attempt
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.identifiers import Address, ChainTime, Digest, OperatorSetId, StakeWeight, Tick
from hourglass.workflow.series import TickValue
from messages.types import Attestation, Observation, PhaseRequest, Proposal, Refusal, SeriesProposal
from messages.wire import Message, encode

LIARS = 3
"""Operators with up to one part in this many of the stake may lie."""


class Standing(Enum):
    """What an operator did about one attempt. `counts`: does it count, for the operator or against it?"""

    counts: bool
    meaning: str

    def __new__(cls, code: str, counts: bool, meaning: str) -> "Standing":
        """One row of the table below."""
        standing = object.__new__(cls)
        standing._value_ = code
        standing.counts = counts
        standing.meaning = meaning
        return standing

    IN_TIME = (
        "in_time",
        True,
        "It is in the certificate, or its signature of the certified result was on the bus before that was mined.",
    )
    LATE = (
        "late",
        True,
        "It signed after the result was mined, or after the deadline if there is none; or heard of the phase too late.",
    )
    WRONG = (
        "wrong",
        True,
        "It signed another result than the certified one, in the same round; or two results in one round.",
    )
    REFUSED = ("refused", True, "It signed nothing, and said why.")
    SILENT = ("silent", True, "Others' answers are on the bus or in a record, and none of its own.")
    ABSENT = (
        "absent",
        True,
        "It is not in the certificate, and no bus or record says whether it was late, wrong or silent.",
    )
    AHEAD = (
        "ahead",
        False,
        "Others signed the phase ahead of its start. Not every operator can, and it had never signed this phase so.",
    )
    UNDECIDED = (
        "undecided",
        False,
        "It answered in time, and the attempt came to no result that its answer could be held against.",
    )
    UNKNOWN = (
        "unknown",
        False,
        "Without a result or a readable certificate, too little stake answered to prove that the others were asked.",
    )


SIGNED = (Standing.IN_TIME, Standing.LATE, Standing.WRONG)


@dataclass(frozen=True, slots=True, order=True)
class Latency:
    """How long an answer took, from the message that asked for it."""

    ms: int
    timeout_ms: int
    """The time that the attempt had in all."""
    is_measured: bool
    """Else the bus does not tell, and it is the time until the result was mined: the most that it can have been."""


@dataclass(frozen=True, slots=True)
class Participation:
    """What one operator did about one attempt."""

    slot: ObservationSlot
    operator_set: OperatorSetId
    operator: Address
    stake: StakeWeight
    """The operator's stake, of the first kind where the table has several."""
    standing: Standing
    reason: str = ""
    """A reason's code, of a refusal."""
    latency: Latency | None = None
    """None without an answer, and where time passes by plan: while a condition is awaited, or ticks."""
    ticks: int = 0
    """How many certified ticks of a CONTINUOUS phase it is known to have signed."""
    ticks_certified: int = 0
    """How many certified ticks have any signature that is remembered."""


@dataclass(frozen=True, slots=True)
class JudgedAttempt:
    """One attempt, judged."""

    participations: tuple[Participation, ...]
    """What every member of its table did, in the table's order."""
    proven: Record
    """The messages that count: enough to judge the attempt again."""


def judge_all(attempts: Iterable[PhaseAttempt], said: Record, entropy: Entropy) -> list[JudgedAttempt]:
    """Judge attempts in the order in which they ended.

    Whoever has signed a phase ahead of its start can do so again: from then on its silence there counts.
    """
    about = by_attempt(said)
    able: dict[tuple[OperatorSetId, PhaseDefinition], set[Address]] = defaultdict(set)
    judged = []
    for one in attempts:
        can = able[one.table.operator_set, one.phase]
        judged.append(judge(one, about.get(one.slot, {}), entropy, can))
        if one.is_certified_ahead:
            can |= {part.operator for part in judged[-1].participations if part.standing in SIGNED}
    return judged


def judge(
    attempt: PhaseAttempt, said: Record, entropy: Entropy, able: Collection[Address] = ()
) -> JudgedAttempt:
    """Compare everything that was said about an attempt with what the chain has. `said` may hold anything at all.

    `entropy`: no signer may foresee it. It changes nothing about the result. `able`: who is known to sign this phase
    ahead of its start.
    """
    said = to_last_question(attempt, said)
    ticks = {} if attempt.series is None else attempt.series.values
    relevant = {one: at for one, at in said.items() if _can_matter(one, attempt, ticks)}
    proven = proven_attestations(attempt, relevant, entropy)
    # Whoever signed the result has done its part; only without one, or ahead of the start, it matters who observed.
    observes = attempt.certified is None or attempt.is_certified_ahead
    observed = first_observations(attempt, said) if observes else {}
    in_vain = _said_in_vain(attempt, (*proven, *observed.values()))
    refusals = _last_refusals(attempt, said)
    question = _first_question(attempt, said)
    counting = {one: digest for one, digest in proven.items() if not one.slot.tick and one not in in_vain}
    signed = signed_results(counting, said)
    signers: dict[Tick, set[Address]] = {}
    for one in proven:
        if one.slot.tick:
            signers.setdefault(one.slot.tick, set()).add(one.operator)
    answers = {
        who: Answer(
            observed[who].observation.value if who in observed else None,
            said[observed[who]] / SECOND_MS if who in observed else None,
            signed.get(who, ()),
            _problem(refusals[who], said) if who in refusals else None,
        )
        for who in {**signed, **observed, **refusals}
    }
    judging = _Judging(
        attempt,
        attempt.certified_digest,
        answers,
        [who for who, one in answers.items() if one.is_given],
        None if question is None else said[question] / SECOND_MS,
        signers,
        frozenset(able) - {one.operator for one in in_vain},
    )
    kept = [*proven, *observed.values(), *refusals.values(), *([] if question is None else [question])]
    members = [one.address for one in attempt.table.operators]
    return JudgedAttempt(tuple(map(judging.participation, members)), {one: said[one] for one in kept})


def _can_matter(one: Message, attempt: PhaseAttempt, ticks: Mapping[Tick, bytes]) -> bool:
    """Whether the message is of the certified round, or of any if there is no result; of ticks only the values in the
    series."""
    if not isinstance(one, Attestation):
        return False
    if one.slot.tick:
        value = ticks.get(one.slot.tick)
        return value is not None and one.result in (TickValue(stop, value).encode() for stop in (False, True))
    return attempt.certified is None or one.slot.round == attempt.certified.round


def _said_in_vain(
    attempt: PhaseAttempt, answers: Iterable[Attestation | Observation]
) -> set[Attestation | Observation]:
    """What operators signed ahead of the start for inputs that did not come. It is no answer, and rules out another."""
    if not attempt.is_certified_ahead:
        return set()
    return {one for one in answers if one.inputs_hash != attempt.inputs.hash}


def _last_refusals(attempt: PhaseAttempt, said: Record) -> dict[Address, Refusal]:
    """Each member's last."""
    refusals = [one for one in said if isinstance(one, Refusal)]
    refusals.sort(key=lambda one: (said[one], one.reason_code))
    return {one.operator: one for one in refusals if attempt.table.index_of(one.operator) is not None}


def _problem(refusal: Refusal, said: Record) -> Problem:
    return Problem(refusal.reason_code, Source.BUS, at=said[refusal] / SECOND_MS)


def _first_question(attempt: PhaseAttempt, said: Record) -> Message | None:
    """What the signers of the result have answered: the first request, or if proposals decide the bytes, the certified
    round's. It need not be signed; None without a result."""
    certified = attempt.certified
    if certified is None:
        return None
    if attempt.plan.rounds:
        proposals = (one for one in said if isinstance(one, Proposal | SeriesProposal))
        questions: list[Message] = [one for one in proposals if one.slot.round == certified.round]
    else:
        questions = [one for one in said if isinstance(one, PhaseRequest)]
    return min(questions, key=lambda one: (said[one], encode(one)), default=None)


@dataclass(frozen=True, slots=True)
class _Judging:
    """Everything that counts about one attempt. Times are in seconds."""

    attempt: PhaseAttempt
    certified: Digest | None
    """What the signers of the result have signed."""
    answers: Mapping[Address, Answer]
    witnesses: Sequence[Address]
    """Who has observed or signed anything."""
    asked_at: float | None
    tick_signers: Mapping[Tick, set[Address]]
    """The signers of certified ticks whose signatures are known."""
    able: Collection[Address]
    """The operators that could have signed ahead of the phase's start."""

    def participation(self, who: Address) -> Participation:
        """What this member did."""
        answer = self.answers.get(who, Answer())
        standing = self._standing(who, answer)
        return Participation(
            self.attempt.slot,
            self.attempt.table.operator_set,
            who,
            self.attempt.stake([who]),
            standing,
            answer.problem.code if standing is Standing.REFUSED and answer.problem is not None else "",
            self._latency(standing, answer),
            sum(who in signers for signers in self.tick_signers.values()),
            len(self.tick_signers),
        )

    def _standing(self, who: Address, answer: Answer) -> Standing:
        certified, signed = self.attempt.certified, answer.signed
        if certified is None:
            if answer.is_conflicting:
                return Standing.WRONG
            times = [*map(_time, signed), *([] if answer.observed_at is None else [answer.observed_at])]
            if times:
                return Standing.UNDECIDED if _is_by(min(times), self.attempt.deadline) else Standing.LATE
            return self._without_answer(answer)
        if any(one.digest != self.certified for one in signed):
            return Standing.WRONG
        if certified.signers is not None and who in certified.signers:
            return Standing.IN_TIME
        if signed:
            return Standing.IN_TIME if _is_by(min(map(_time, signed)), certified.at) else Standing.LATE
        if self.attempt.is_certified_ahead and who not in self.able:
            return Standing.AHEAD
        return self._without_answer(answer)

    def _without_answer(self, answer: Answer) -> Standing:
        """Anybody may claim that there was a request: only answers that others signed prove it. And a few operators
        may answer what nobody asked."""
        certified, table = self.attempt.certified, self.attempt.table
        is_listed = certified is not None and certified.signers is not None
        if not is_listed and LIARS * table.weight_of(self.witnesses)[0] <= table.total_weights[0]:
            return Standing.UNKNOWN
        if answer.problem is not None:
            # Before the end, the same refusal means that the operator's chain endpoint lags.
            end = self.attempt.deadline if certified is None else certified.at
            is_late = answer.problem.code in CAME_TOO_LATE and not _is_by(answer.problem.at or 0.0, end)
            return Standing.LATE if is_late else Standing.REFUSED
        return Standing.SILENT if self.witnesses else Standing.ABSENT

    def _latency(self, standing: Standing, answer: Answer) -> Latency | None:
        """The time from the question to the signature, or the most that it can have been."""
        attempt, certified = self.attempt, self.attempt.certified
        if certified is None or attempt.plan.gated or standing not in (Standing.IN_TIME, Standing.LATE):
            return None
        timeout_ms = (attempt.deadline - attempt.started_at) * SECOND_MS
        answered_at = min(map(_time, answer.signed), default=None)
        if self.asked_at is not None and answered_at is not None and answered_at >= self.asked_at:
            # An aggregator that asks too early makes nobody slow. An answer from before the start means that the
            # chain's clock is ahead of the bus'.
            is_early = answered_at < attempt.started_at
            asked_at = self.asked_at if is_early else max(self.asked_at, attempt.started_at)
            return Latency(round((answered_at - asked_at) * SECOND_MS), timeout_ms, True)
        if attempt.plan.ticks or attempt.is_certified_ahead or standing is Standing.LATE:
            return None
        return Latency((certified.at + 1 - attempt.started_at) * SECOND_MS, timeout_ms, False)


def _time(one: SignedResult) -> float:
    assert one.at is not None, "the bus dates every message"
    return one.at


def _is_by(at: float, second: ChainTime) -> bool:
    """A block's second counts to its end."""
    return at < second + 1
