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
from hourglass.certificate.certification import Entropy, Signature, invalid_among, read_signature
from hourglass.certificate.digests import message_hash
from hourglass.certificate.ecdsa import is_authentic
from hourglass.certificate.slots import tick_of
from hourglass.errors import PointError
from hourglass.reasons import UNABLE_AHEAD, Reason, reason_by_code, says_more
from hourglass.records.answers import Answer, Answers, Problem, SignedResult, Source
from hourglass.records.attempt import PhaseAttempt
from hourglass.records.participation_record import Record, is_ahead
from hourglass.workflow.identifiers import Address, Digest, Tick
from messages.types import Attestation, Observation, PhaseRequest, Refusal

SECOND_MS = 1_000
MAX_ANSWERS = 8
"""Maximum number of digests accepted per operator and phase or tick. An honest operator signs one per round, and rounds
are few.
"""


def proven_attestations(attempt: PhaseAttempt, said: Record, entropy: Entropy) -> dict[Attestation, Digest]:
    """Return the validly signed attestations of table members, each mapped to its digest.

    `entropy` supplies the randomness for batch verification, which signers must not be able to predict. It does not
    affect the result.
    """
    table = attempt.table
    entries: dict[Digest, list[tuple[Attestation, Signature]]] = defaultdict(list)
    for one in said:
        if not isinstance(one, Attestation) or one.operator_set != table.operator_set:
            continue
        if table.index_of(one.operator) is None:
            continue
        try:
            signature = read_signature(table, one.signature)
        except PointError:
            continue
        about = message_hash(one.slot, one.operator_set, one.inputs_hash, one.result)
        entries[table.digest(about)].append((one, signature))
    valid: dict[Attestation, Digest] = {}
    verified: Counter[tuple[Address, Tick]] = Counter()
    # Verify the certified result first, so that a flood of other results cannot hide it. Order the rest by digest.
    first = attempt.certified_digest
    for digest in sorted(entries, key=lambda one: (one != first, one)):
        signed = [pair for pair in entries[digest] if verified[_whose(pair[0])] < MAX_ANSWERS]
        pairs = [(one.operator, signature) for one, signature in signed]
        bad = set(invalid_among(table, digest, pairs, default_backend(), entropy)) if pairs else set()
        stands = [one for place, (one, _) in enumerate(signed) if place not in bad]
        # Attestations also have unsigned fields, so count each digest once regardless of how often it was sent.
        verified.update(set(map(_whose, stands)))
        valid.update(dict.fromkeys(stands, digest))
    return valid


def _whose(one: Attestation) -> tuple[Address, Tick]:
    return one.operator, one.slot.tick


def to_last_question(attempt: PhaseAttempt, said: Record) -> Record:
    """Drop the messages of a discarded speculative request.

    Operators may be asked to sign before the phase starts. If too few of them can, the request is repeated after the
    phase has started.
    """
    requests = {one: at for one, at in said.items() if isinstance(one, PhaseRequest)}
    again_at = min((at for one, at in requests.items() if not is_ahead(one)), default=inf)
    is_first_valid = attempt.is_certified_ahead or (attempt.is_open and again_at == inf)
    if is_first_valid or not any(map(is_ahead, said)):
        return said
    # A refusal does not identify its request, so use its timestamp.
    return {
        one: at
        for one, at in said.items()
        if not is_ahead(one) and (at >= again_at or not isinstance(one, Refusal))
    }


def signed_results(
    proven: Mapping[Attestation, Digest], said: Record
) -> dict[Address, tuple[SignedResult, ...]]:
    """Return the results that each operator signed, with the time each first appeared on the bus."""
    found: dict[Address, dict[Digest, SignedResult]] = defaultdict(dict)
    for one in sorted(proven, key=said.__getitem__):
        signed = SignedResult(proven[one], one.slot.round, one.result, said[one] / SECOND_MS)
        found[one.operator].setdefault(signed.digest, signed)
    return {who: tuple(signed.values()) for who, signed in found.items()}


def first_observations(attempt: PhaseAttempt, said: Record) -> dict[Address, Observation]:
    """Return each table member's first validly signed observation."""
    table = attempt.table
    found: dict[Address, Observation] = {}
    observations = [one for one in said if isinstance(one, Observation)]
    for one in sorted(observations, key=lambda one: (said[one], one.observation.signature)):
        if one.operator in found or one.operator_set != table.operator_set:
            continue
        is_own = is_authentic(one.observation, one.slot, one.operator_set, one.inputs_hash)
        if is_own and table.index_of(one.operator) is not None:
            found[one.operator] = one
    return found


@dataclass(frozen=True, slots=True)
class BusMessages:
    """All messages that the bus retains about one attempt, including its ticks."""

    attempt: PhaseAttempt
    said: Record
    forgotten_until: float
    """The Unix time up to which the bus may have lost messages."""

    @property
    def is_complete(self) -> bool:
        """True if the bus still has every message about the attempt. Otherwise a missing response proves nothing."""
        return self.forgotten_until < self.attempt.started_at

    @property
    def asked_at(self) -> float | None:
        """Unix time of the first request to the operators, or None if the bus has no request."""
        requests = (at for one, at in self.said.items() if isinstance(one, PhaseRequest))
        first = min(requests, default=None)
        return None if first is None else first / SECOND_MS

    def about(self, attempt: PhaseAttempt) -> "BusMessages":
        """Return only the messages for `attempt`, which is either the whole phase attempt or one of its ticks."""
        said = {one: at for one, at in self.said.items() if tick_of(one.slot) == attempt.slot.tick}
        return BusMessages(attempt, said, self.forgotten_until)

    def answers(self, entropy: Entropy) -> Answers:
        """Return each operator's response: what it observed or signed in time, why it refused, or that it was late."""
        attempt, said = self.attempt, self.said
        end_ms = (attempt.deadline + 1) * SECOND_MS
        proven = proven_attestations(attempt, said, entropy)
        in_time = {one: at for one, at in said.items() if at < end_ms}
        observed = first_observations(attempt, in_time)
        # Ignore a refusal if the operator submitted an observation afterwards.
        problems = {
            who: one
            for who, one in self._refusals().items()
            if who not in observed or (one.at or 0.0) * SECOND_MS > said[observed[who]]
        }
        problems |= self._forgeries(proven)
        own = {one: digest for one, digest in proven.items() if one.inputs_hash == attempt.inputs.hash}
        signed = signed_results({one: digest for one, digest in own.items() if one in in_time}, said)
        for one in own:
            if one not in in_time:
                detail = f"{said[one] // SECOND_MS - attempt.deadline} s after the deadline"
                late = Problem(Reason.LATE.code, Source.BUS, detail, said[one] / SECOND_MS)
                problems[one.operator] = late
        return Answers(
            {
                who: Answer(
                    observed[who].observation.value if who in observed else None,
                    signed=signed.get(who, ()),
                    problem=problems.get(who),
                )
                for who in dict.fromkeys([*signed, *observed, *problems])
            },
            is_complete=self.asked_at is not None and self.is_complete,
            # If earlier requests may have been lost, a request after the deadline may not have been the first.
            asked_at=self.asked_at
            if self.is_complete or (self.asked_at or 0.0) <= attempt.deadline
            else None,
        )

    def _forgeries(self, proven: Collection[Attestation]) -> dict[Address, Problem]:
        """Return a problem for each member that has attestations for this attempt, none of them validly signed."""
        honest, attempt = {one.operator for one in proven}, self.attempt
        about = (attempt.table.operator_set, attempt.inputs.hash)
        return {
            one.operator: Problem(Reason.INVALID_SIGNATURE.code, Source.BUS, at=at / SECOND_MS)
            for one, at in self.said.items()
            if isinstance(one, Attestation)
            and one.operator not in honest
            and attempt.table.index_of(one.operator) is not None
            and (one.operator_set, one.inputs_hash) == about
            # A speculative signature made against a different operator table is not a forgery.
            and not (is_ahead(one) and one.reference_timestamp != attempt.table.reference_timestamp)
        }

    def _refusals(self) -> dict[Address, Problem]:
        """Return each operator's latest informative refusal as a problem."""
        problems: dict[Address, Problem] = {}
        refusals = [one for one in self.said if isinstance(one, Refusal)]
        was_ahead = any(map(is_ahead, self.said))
        for one in sorted(refusals, key=self.said.__getitem__):
            reason = reason_by_code(one.reason_code)
            is_unable = was_ahead and reason in UNABLE_AHEAD
            code = Reason.NOT_AHEAD.code if is_unable else one.reason_code
            problem = Problem(code, Source.BUS, one.detail, self.said[one] / SECOND_MS)
            before = problems.get(one.operator)
            if before is None or says_more(problem.reason, before.reason):
                problems[one.operator] = problem
        return problems
