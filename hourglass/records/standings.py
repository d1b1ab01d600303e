"""Classifies each operator's participation in an ended phase attempt, by comparing the chain with the bus messages.

The chain proves who signed a certificate. Only the bus shows whether the other operators were late, wrong or silent.
Signed messages count for or against an operator. Refusals are unsigned, so they explain a missing response but do not
change a score, except that a `PermanentError` is excused if the attempt has no result.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum

from hourglass.certificate.certification import Entropy
from hourglass.certificate.slots import ObservationSlot
from hourglass.reasons import Reason
from hourglass.records.answers import EXPIRED_REQUEST_CODES, OperatorResponse, Problem, SignedResult, Source
from hourglass.records.attempt import PhaseAttempt
from hourglass.records.bus_answers import (
    SECOND_MS,
    drop_discarded_speculation,
    first_observations,
    signed_results,
    verify_attestations,
)
from hourglass.records.participation_record import Record, group_by_attempt
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.identifiers import Address, ChainTime, Digest, OperatorSetId, StakeWeight, Tick
from hourglass.workflow.streams.series import TickValue
from messages.types import Attestation, Observation, PhaseRequest, Proposal, Refusal, SeriesProposal
from messages.wire import Message, encode

BYZANTINE_DIVISOR = 3
"""Scoring assumes that at most 1 / `BYZANTINE_DIVISOR` of the stake belongs to dishonest operators."""


class ParticipationOutcome(Enum):
    """An operator's participation outcome in one attempt. `counts` is True if the outcome affects the score."""

    counts: bool
    meaning: str

    def __new__(cls, code: str, counts: bool, meaning: str) -> ParticipationOutcome:
        """Create an outcome from its code, whether it affects the score, and its description."""
        standing = object.__new__(cls)
        standing._value_ = code
        standing.counts = counts
        standing.meaning = meaning
        return standing

    IN_TIME = (
        "in_time",
        True,
        (
            "The operator signed the certificate, or its signature of the certified result reached the bus before that "
            "result was mined."
        ),
    )
    LATE = (
        "late",
        True,
        (
            "The operator signed after the result was mined, or after the deadline if there is no result, or it "
            "received the request too late."
        ),
    )
    WRONG = (
        "wrong",
        True,
        (
            "The operator signed a result other than the certified one in the same round, or signed two results in one "
            "round."
        ),
    )
    REFUSED = ("refused", True, "The operator signed nothing, and sent a refusal with a reason.")
    SILENT = (
        "silent",
        True,
        "The bus or a record has responses from other operators, but none from this operator.",
    )
    ABSENT = (
        "absent",
        True,
        (
            "The operator did not sign the certificate, and neither the bus nor a record shows whether it was late, "
            "wrong or silent."
        ),
    )
    AHEAD = (
        "ahead",
        False,
        (
            "Other operators signed the phase speculatively. Not every operator can, and this one had never signed "
            "this phase speculatively."
        ),
    )
    UNDECIDED = (
        "undecided",
        False,
        "The operator responded in time, but the attempt produced no result to compare its response with.",
    )
    UNKNOWN = (
        "unknown",
        False,
        (
            "There is no result or readable certificate, and too little stake responded to prove that the other "
            "operators got a request."
        ),
    )


SIGNED_OUTCOMES = (ParticipationOutcome.IN_TIME, ParticipationOutcome.LATE, ParticipationOutcome.WRONG)


@dataclass(frozen=True, slots=True, order=True)
class Latency:
    """The time between a request and the operator's response."""

    ms: int
    timeout_ms: int
    """The attempt's total time limit."""
    is_measured: bool
    """True if `ms` was measured from bus messages. If False, `ms` is only an upper bound, taken from when the result
    was mined.
    """


@dataclass(frozen=True, slots=True)
class Participation:
    """One operator's participation in one attempt."""

    slot: ObservationSlot
    operator_set: OperatorSetId
    operator: Address
    stake: StakeWeight
    """The operator's stake. If the table has several stake weight types, this is the first."""
    standing: ParticipationOutcome
    reason: str = ""
    """The reason code if the operator refused, otherwise empty."""
    latency: Latency | None = None
    """How long the operator took to respond.

    The value is None if the operator did not respond. It is also None for phases that are meant to wait, such as for a
    condition.
    """
    ticks: int = 0
    """Number of certified ticks of a CONTINUOUS phase that the operator is known to have signed."""
    ticks_certified: int = 0
    """Number of certified ticks for which at least one signature is known."""


@dataclass(frozen=True, slots=True)
class ClassifiedAttempt:
    """The participation outcomes of one attempt, with the messages that support them."""

    participations: tuple[Participation, ...]
    """The participation of every member of the operator table, in table order."""
    proven: Record
    """The bus messages on which the outcomes are based. They are enough to compute the same outcomes again."""


def classify_attempts(
    attempts: Iterable[PhaseAttempt], messages: Record, entropy: Entropy
) -> list[ClassifiedAttempt]:
    """Classify how each operator took part in each attempt. Pass the attempts in the order in which they ended.

    The order matters for speculative attempts, which operators sign before the phase starts. Not every operator can do
    that. An operator's silence is therefore penalized only if it has signed the same phase speculatively before.
    """
    messages_by_attempt = group_by_attempt(messages)
    speculative_signers: dict[tuple[OperatorSetId, PhaseDefinition], set[Address]] = defaultdict(set)
    judged = []
    for attempt in attempts:
        capable = speculative_signers[attempt.table.operator_set, attempt.phase]
        judged.append(classify_attempt(attempt, messages_by_attempt.get(attempt.slot, {}), entropy, capable))
        if attempt.is_certified_speculatively:
            capable |= {
                part.operator for part in judged[-1].participations if part.standing in SIGNED_OUTCOMES
            }
    return judged


def classify_attempt(
    attempt: PhaseAttempt, messages: Record, entropy: Entropy, able: Collection[Address] = ()
) -> ClassifiedAttempt:
    """Classify each table member's participation by comparing the bus messages with the chain.

    Args:
        attempt: The ended attempt.
        messages: The bus messages, which may be invalid or irrelevant.
        entropy: Randomness for batch verification, which signers must not be able to predict. It does not affect the
            result.
        able: The operators known to sign this phase speculatively.
    """
    messages = drop_discarded_speculation(attempt, messages)
    ticks = {} if attempt.series is None else attempt.series.values
    relevant = {message: at for message, at in messages.items() if _is_relevant(message, attempt, ticks)}
    proven = verify_attestations(attempt, relevant, entropy)
    # Observations matter only if there is no result or it was signed speculatively. Otherwise the signatures decide.
    needs_observations = attempt.certified is None or attempt.is_certified_speculatively
    observed = first_observations(attempt, messages) if needs_observations else {}
    discarded = _discarded_responses(attempt, (*proven, *observed.values()))
    refusals = _last_refusals(attempt, messages)
    request = _first_request(attempt, messages)
    counted = {
        attestation: digest
        for attestation, digest in proven.items()
        if not attestation.slot.tick and attestation not in discarded
    }
    signed = signed_results(counted, messages)
    signers: dict[Tick, set[Address]] = {}
    for attestation in proven:
        if attestation.slot.tick:
            signers.setdefault(attestation.slot.tick, set()).add(attestation.operator)
    answers = {
        operator: OperatorResponse(
            observed[operator].observation.value if operator in observed else None,
            messages[observed[operator]] / SECOND_MS if operator in observed else None,
            signed.get(operator, ()),
            _build_problem(refusals[operator], messages) if operator in refusals else None,
        )
        for operator in {**signed, **observed, **refusals}
    }
    judging = _ParticipationClassifier(
        attempt,
        attempt.certified_digest,
        answers,
        [operator for operator, answer in answers.items() if answer.has_responded],
        None if request is None else messages[request] / SECOND_MS,
        signers,
        frozenset(able) - {response.operator for response in discarded},
    )
    relevant_messages = [
        *proven,
        *observed.values(),
        *refusals.values(),
        *([] if request is None else [request]),
    ]
    members = [member.address for member in attempt.table.operators]
    return ClassifiedAttempt(
        tuple(map(judging.participation, members)),
        {message: messages[message] for message in relevant_messages},
    )


def _is_relevant(message: Message, attempt: PhaseAttempt, ticks: Mapping[Tick, bytes]) -> bool:
    """Return True if this attestation can affect how an operator is classified.

    If the attempt has a result, the attestation must come from the round that produced the result. Without a result,
    any round counts. An attestation for a tick counts if its value is part of the phase's result.
    """
    if not isinstance(message, Attestation):
        return False
    if message.slot.tick:
        value = ticks.get(message.slot.tick)
        return value is not None and message.result in (
            TickValue(stop, value).encode() for stop in (False, True)
        )
    return attempt.certified is None or message.slot.round == attempt.certified.round


def _discarded_responses(
    attempt: PhaseAttempt, answers: Iterable[Attestation | Observation]
) -> set[Attestation | Observation]:
    """Return the responses that operators sent in advance, based on inputs that later turned out to be wrong.

    These responses do not count as participation. Their senders could not sign a second time in the same round.
    """
    if not attempt.is_certified_speculatively:
        return set()
    return {response for response in answers if response.inputs_hash != attempt.inputs.hash}


def _last_refusals(attempt: PhaseAttempt, messages: Record) -> dict[Address, Refusal]:
    """Return each table member's latest refusal."""
    refusals = [message for message in messages if isinstance(message, Refusal)]
    refusals.sort(key=lambda message: (messages[message], message.reason_code))
    return {
        message.operator: message
        for message in refusals
        if attempt.table.index_of(message.operator) is not None
    }


def _build_problem(refusal: Refusal, messages: Record) -> Problem:
    return Problem(refusal.reason_code, Source.BUS, at=messages[refusal] / SECOND_MS)


def _first_request(attempt: PhaseAttempt, messages: Record) -> Message | None:
    """Return the message that asked operators to sign the certified result, or None if there is no result.

    For a phase with rounds, this is the first proposal of the round that produced the result. For other phases, it is
    the first request. The message's signature is not checked.
    """
    certified = attempt.certified
    if certified is None:
        return None
    if attempt.plan.observes:
        proposals = (message for message in messages if isinstance(message, Proposal | SeriesProposal))
        candidates: list[Message] = [
            message for message in proposals if message.slot.round == certified.round
        ]
    else:
        candidates = [message for message in messages if isinstance(message, PhaseRequest)]
    return min(candidates, key=lambda message: (messages[message], encode(message)), default=None)


@dataclass(frozen=True, slots=True)
class _ParticipationClassifier:
    """Classifies how each operator took part in one attempt, using verified messages. Times are in seconds."""

    attempt: PhaseAttempt
    certified: Digest | None
    """The digest of the certified result, or None if there is no result."""
    answers: Mapping[Address, OperatorResponse]
    responders: Sequence[Address]
    """The operators that observed or signed anything."""
    asked_at: float | None
    tick_signers: Mapping[Tick, set[Address]]
    """Maps each certified tick to the operators known to have signed it."""
    speculative_signers: Collection[Address]
    """The operators known to be able to sign this phase in advance, before it starts on-chain."""

    def participation(self, operator: Address) -> Participation:
        """Classify one table member's participation."""
        answer = self.answers.get(operator, OperatorResponse())
        standing = self._classify(operator, answer)
        return Participation(
            self.attempt.slot,
            self.attempt.table.operator_set,
            operator,
            self.attempt.combined_stake([operator]),
            standing,
            answer.problem.code
            if standing is ParticipationOutcome.REFUSED and answer.problem is not None
            else "",
            self._latency(standing, answer),
            sum(operator in signers for signers in self.tick_signers.values()),
            len(self.tick_signers),
        )

    def _classify(self, operator: Address, answer: OperatorResponse) -> ParticipationOutcome:
        certified = self.attempt.certified
        signed = answer.signed
        if certified is None:
            if answer.is_conflicting:
                return ParticipationOutcome.WRONG
            times = [
                *map(_signing_time, signed),
                *([] if answer.observed_at is None else [answer.observed_at]),
            ]
            if times:
                return (
                    ParticipationOutcome.UNDECIDED
                    if _is_no_later_than(min(times), self.attempt.deadline)
                    else ParticipationOutcome.LATE
                )
            # Claiming this gains nothing: signing any other value would also leave the attempt undecided.
            if answer.problem is not None and answer.problem.reason is Reason.PERMANENT_ERROR:
                return ParticipationOutcome.UNDECIDED
            return self._classify_non_responder(answer)
        if any(result.digest != self.certified for result in signed):
            return ParticipationOutcome.WRONG
        if certified.signers is not None and operator in certified.signers:
            return ParticipationOutcome.IN_TIME
        if signed:
            return (
                ParticipationOutcome.IN_TIME
                if _is_no_later_than(min(map(_signing_time, signed)), certified.at)
                else ParticipationOutcome.LATE
            )
        if self.attempt.is_certified_speculatively and operator not in self.speculative_signers:
            return ParticipationOutcome.AHEAD
        return self._classify_non_responder(answer)

    def _classify_non_responder(self, answer: OperatorResponse) -> ParticipationOutcome:
        """Classify an operator that has no valid response.

        The outcome is UNKNOWN unless there is proof that operators received a request. The request itself is not proof,
        because anyone can publish one. An on-chain certificate is proof. So are signed responses from more than a third
        of the stake, which is more than Byzantine operators could send on their own.
        """
        certified = self.attempt.certified
        table = self.attempt.table
        is_listed = certified is not None and certified.signers is not None
        if (
            not is_listed
            and BYZANTINE_DIVISOR * table.weight_of(self.responders)[0] <= table.total_weights[0]
        ):
            return ParticipationOutcome.UNKNOWN
        if answer.problem is not None:
            # Before the attempt ended, the same refusal instead means that the operator's RPC endpoint lags.
            end = self.attempt.deadline if certified is None else certified.at
            is_late = answer.problem.code in EXPIRED_REQUEST_CODES and not _is_no_later_than(
                answer.problem.at or 0.0, end
            )
            return ParticipationOutcome.LATE if is_late else ParticipationOutcome.REFUSED
        return ParticipationOutcome.SILENT if self.responders else ParticipationOutcome.ABSENT

    def _latency(self, standing: ParticipationOutcome, answer: OperatorResponse) -> Latency | None:
        """Return the time from the request to the signature, or an upper bound if the bus does not show both."""
        attempt = self.attempt
        certified = self.attempt.certified
        if (
            certified is None
            or attempt.plan.gated
            or standing not in (ParticipationOutcome.IN_TIME, ParticipationOutcome.LATE)
        ):
            return None
        timeout_ms = (attempt.deadline - attempt.started_at) * SECOND_MS
        answered_at = min(map(_signing_time, answer.signed), default=None)
        if self.asked_at is not None and answered_at is not None and answered_at >= self.asked_at:
            # Measure from the attempt's start at the earliest, so that a premature request does not inflate the
            # latency. A response from before the start means that the chain's clock is ahead of the bus's clock.
            is_early = answered_at < attempt.started_at
            asked_at = self.asked_at if is_early else max(self.asked_at, attempt.started_at)
            return Latency(round((answered_at - asked_at) * SECOND_MS), timeout_ms, True)
        if attempt.plan.ticks or attempt.is_certified_speculatively or standing is ParticipationOutcome.LATE:
            return None
        return Latency((certified.at + 1 - attempt.started_at) * SECOND_MS, timeout_ms, False)


def _signing_time(result: SignedResult) -> float:
    assert result.at is not None, "every bus message has a timestamp"
    return result.at


def _is_no_later_than(at: float, second: ChainTime) -> bool:
    """Return True if `at` is no later than the end of the given second. Block timestamps have one-second resolution."""
    return at < second + 1
