"""Derives operators' responses from the messages on the bus.

Anyone may publish under an operator's name, so attestations and observations count only after their signatures are
verified. Refusals are unsigned and serve only to explain a missing response. Attestations of the same digest are
batch-verified.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from math import inf

from hourglass.bls.signatures import default_backend
from hourglass.certificate.certification import (
    Entropy,
    Signature,
    find_invalid_signatures,
    read_signature,
    set_key_of,
)
from hourglass.certificate.digests import message_hash
from hourglass.certificate.observations import authenticate_observation
from hourglass.certificate.slots import tick_of
from hourglass.errors import PointError
from hourglass.reasons import CANNOT_SPECULATE_REASONS, Reason, is_more_informative, reason_by_code
from hourglass.records.answers import OperatorResponse, OperatorResponses, Problem, SignedResult, Source
from hourglass.records.attempt import PhaseAttempt
from hourglass.records.participation_record import Record, is_speculative
from hourglass.records.tracebacks import Traceback
from hourglass.workflow.identifiers import Address, Digest, Tick
from hourglass.workflow.streams.observation_limits import observation_limit
from messages.retention import min_ttl_s
from messages.types import Attestation, Observation, PhaseRequest, Refusal

SECOND_MS = 1_000
MAX_DIGESTS_PER_OPERATOR = 8
"""The maximum number of different digests to accept from one operator for one phase or tick.

An honest operator signs one digest per round, and a phase has only a few rounds.
"""


def verify_attestations(
    attempt: PhaseAttempt, messages: Record, entropy: Entropy
) -> dict[Attestation, Digest]:
    """Verify attestations from the operators in the table, and return a map from each valid attestation to its digest.

    Attestations beyond `MAX_DIGESTS_PER_OPERATOR` are dropped. `entropy` supplies random numbers for batch
    verification. Signers must not be able to predict these numbers.
    """
    table = attempt.table
    entries: dict[Digest, list[tuple[Attestation, Signature]]] = defaultdict(list)
    for message in messages:
        if not isinstance(message, Attestation) or message.operator_set != table.operator_set:
            continue
        if table.index_of(message.operator) is None:
            continue
        try:
            signature = read_signature(table, message.signature)
        except PointError:
            continue
        signed_hash = message_hash(message.slot, message.operator_set, message.inputs_hash, message.result)
        entries[table.digest(signed_hash)].append((message, signature))
    valid: dict[Attestation, Digest] = {}
    verified: Counter[tuple[Address, Tick]] = Counter()
    # Verify the certified result first, so that a flood of other results cannot hide it. Order the rest by digest.
    certified_digest = attempt.certified_digest
    for digest in sorted(entries, key=lambda candidate: (candidate != certified_digest, candidate)):
        signed = [
            pair
            for pair in entries[digest]
            if verified[_operator_tick_key(pair[0])] < MAX_DIGESTS_PER_OPERATOR
        ]
        pairs = [(attestation.operator, signature) for attestation, signature in signed]
        bad = (
            set(find_invalid_signatures(table, digest, pairs, default_backend(), entropy)) if pairs else set()
        )
        accepted = [attestation for index, (attestation, _) in enumerate(signed) if index not in bad]
        # Attestations also have unsigned fields, so count each digest once regardless of how often it was sent.
        verified.update(set(map(_operator_tick_key, accepted)))
        valid.update(dict.fromkeys(accepted, digest))
    return valid


def _operator_tick_key(attestation: Attestation) -> tuple[Address, Tick]:
    return attestation.operator, attestation.slot.tick


def drop_discarded_speculation(attempt: PhaseAttempt, messages: Record) -> Record:
    """Return the messages without those from a discarded speculative attempt to sign the phase.

    Operators may be asked to sign speculatively, before the phase starts. If too few operators sign, the aggregator
    asks again after the phase has started. The messages from the first request then no longer count.
    """
    requests = {message: at for message, at in messages.items() if isinstance(message, PhaseRequest)}
    rerequested_at = min((at for message, at in requests.items() if not is_speculative(message)), default=inf)
    is_speculation_valid = attempt.is_certified_speculatively or (attempt.is_open and rerequested_at == inf)
    if is_speculation_valid or not any(map(is_speculative, messages)):
        return messages
    # A refusal does not identify its request, so use its timestamp.
    return {
        message: at
        for message, at in messages.items()
        if not is_speculative(message) and (at >= rerequested_at or not isinstance(message, Refusal))
    }


def signed_results(
    proven: Mapping[Attestation, Digest], messages: Record
) -> dict[Address, tuple[SignedResult, ...]]:
    """Return the results that each operator signed, with the time each first appeared on the bus."""
    results: dict[Address, dict[Digest, SignedResult]] = defaultdict(dict)
    for attestation in sorted(proven, key=messages.__getitem__):
        signed = SignedResult(
            proven[attestation], attestation.slot.round, attestation.result, messages[attestation] / SECOND_MS
        )
        results[attestation.operator].setdefault(signed.digest, signed)
    return {operator: tuple(signed.values()) for operator, signed in results.items()}


def first_observations(attempt: PhaseAttempt, messages: Record) -> dict[Address, Observation]:
    """Return each table member's first validly signed observation."""
    table = attempt.table
    by_operator: dict[Address, Observation] = {}
    observations = [message for message in messages if isinstance(message, Observation)]
    for message in sorted(
        observations, key=lambda message: (messages[message], message.observation.signature)
    ):
        if message.operator in by_operator or message.operator_set != table.operator_set:
            continue
        if len(message.observation.value) > observation_limit(attempt.phase, len(table.operators)):
            continue
        set_key = set_key_of(table, message.operator)
        if set_key is not None and authenticate_observation(
            message.observation, message.slot, message.operator_set, message.inputs_hash, set_key
        ):
            by_operator[message.operator] = message
    return by_operator


@dataclass(frozen=True, slots=True)
class BusMessages:
    """All messages that the bus retains about one attempt, including its ticks."""

    attempt: PhaseAttempt
    messages: Record
    lost_until: float
    """The Unix time up to which the bus may have lost messages."""

    @property
    def is_complete(self) -> bool:
        """True if the bus still has every message about the attempt. Otherwise a missing response proves nothing."""
        return self.lost_until < self.attempt.started_at

    @property
    def first_request_time(self) -> float | None:
        """Unix time of the first request to the operators, or None if the bus has no request."""
        requests = (at for message, at in self.messages.items() if isinstance(message, PhaseRequest))
        first = min(requests, default=None)
        return None if first is None else first / SECOND_MS

    @property
    def tracebacks(self) -> list[Traceback]:
        """The refusals that have stack frames, oldest first."""
        return [
            Traceback(message.operator, message.reason_code, message.detail, message.frames)
            for message in sorted(self.messages, key=self.messages.__getitem__)
            if isinstance(message, Refusal) and message.frames
        ]

    def for_attempt(self, attempt: PhaseAttempt) -> BusMessages:
        """Return only the messages for `attempt`, which is either the whole phase attempt or one of its ticks."""
        messages = {
            message: at for message, at in self.messages.items() if tick_of(message.slot) == attempt.slot.tick
        }
        lost_until = self.lost_until
        if attempt.slot.tick and attempt.phase.is_stream and self.attempt.schedule is not None:
            # Responses expire sooner than requests. The newest message shows a later time than an old head block.
            now = max(attempt.as_of, max(self.messages.values(), default=0) / SECOND_MS)
            lost_until = max(lost_until, now - min_ttl_s(self.attempt.schedule.interval_s))
        return BusMessages(attempt, messages, lost_until)

    def operator_responses(self, entropy: Entropy) -> OperatorResponses:
        """Return each operator's response: what it observed or signed in time, why it refused, or that it was late."""
        attempt = self.attempt
        messages = self.messages
        end_ms = (attempt.deadline + 1) * SECOND_MS
        proven = verify_attestations(attempt, messages, entropy)
        in_time = {message: at for message, at in messages.items() if at < end_ms}
        observed = first_observations(attempt, in_time)
        # Ignore a refusal if the operator submitted an observation afterwards.
        problems = {
            operator: refusal
            for operator, refusal in self._refusal_problems().items()
            if operator not in observed or (refusal.at or 0.0) * SECOND_MS > messages[observed[operator]]
        }
        problems |= self._invalid_signature_problems(proven)
        matching = {
            attestation: digest
            for attestation, digest in proven.items()
            if attestation.inputs_hash == attempt.inputs.hash
        }
        signed = signed_results(
            {attestation: digest for attestation, digest in matching.items() if attestation in in_time},
            messages,
        )
        for attestation in matching:
            if attestation not in in_time:
                detail = f"{messages[attestation] // SECOND_MS - attempt.deadline} s after the deadline"
                late = Problem(Reason.LATE.code, Source.BUS, detail, messages[attestation] / SECOND_MS)
                problems[attestation.operator] = late
        return OperatorResponses(
            {
                operator: OperatorResponse(
                    observed[operator].observation.value if operator in observed else None,
                    signed=signed.get(operator, ()),
                    problem=problems.get(operator),
                )
                for operator in dict.fromkeys([*signed, *observed, *problems])
            },
            is_complete=self.first_request_time is not None and self.is_complete,
            # If earlier requests may have been lost, a request after the deadline may not have been the first.
            asked_at=self.first_request_time
            if self.is_complete or (self.first_request_time or 0.0) <= attempt.deadline
            else None,
        )

    def _invalid_signature_problems(self, proven: Collection[Attestation]) -> dict[Address, Problem]:
        """Return an INVALID_SIGNATURE problem for each operator whose attestations for this attempt all have invalid
        signatures.
        """
        valid_signers = {attestation.operator for attestation in proven}
        attempt = self.attempt
        attempt_key = (attempt.table.operator_set, attempt.inputs.hash)
        return {
            attestation.operator: Problem(Reason.INVALID_SIGNATURE.code, Source.BUS, at=at / SECOND_MS)
            for attestation, at in self.messages.items()
            if isinstance(attestation, Attestation)
            and attestation.operator not in valid_signers
            and attempt.table.index_of(attestation.operator) is not None
            and (attestation.operator_set, attestation.inputs_hash) == attempt_key
            # A speculative signature made against a different operator table is not a forgery.
            and not (
                is_speculative(attestation)
                and attestation.reference_timestamp != attempt.table.reference_timestamp
            )
        }

    def _refusal_problems(self) -> dict[Address, Problem]:
        """Return each operator's latest informative refusal as a problem."""
        problems: dict[Address, Problem] = {}
        refusals = [message for message in self.messages if isinstance(message, Refusal)]
        was_speculative = any(map(is_speculative, self.messages))
        for message in sorted(refusals, key=self.messages.__getitem__):
            reason = reason_by_code(message.reason_code)
            is_unable = was_speculative and reason in CANNOT_SPECULATE_REASONS
            code = Reason.NOT_AHEAD.code if is_unable else message.reason_code
            problem = Problem(code, Source.BUS, message.detail, self.messages[message] / SECOND_MS)
            previous = problems.get(message.operator)
            if previous is None or is_more_informative(problem.reason, previous.reason):
                problems[message.operator] = problem
        return problems
