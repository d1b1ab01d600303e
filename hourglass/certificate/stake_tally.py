"""Adds up the stake that has signed each digest, and detects when a digest reaches quorum.

Signatures are counted before they are verified, so that one check of the aggregate signature is enough. If a signature
proves invalid, it is removed. The same operator can then still contribute a valid signature.
"""

from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, field
from enum import Enum

from hourglass.certificate.certification import AnyTable, Signature
from hourglass.workflow.identifiers import Address, BasisPoints, Digest, StakeWeight

FULL_BASIS_POINTS = 10_000
"""100 % in basis points."""
MAX_ROUNDS_PER_OPERATOR = 4
"""The number of rounds for which an operator's signatures are kept. Older rounds are unlikely to reach quorum."""
MAX_DIGESTS_PER_ROUND = 2
"""Maximum number of digests kept per operator and round.

An honest operator signs one digest. A second digest is kept as evidence of equivocation, and further ones are dropped.
"""


def quorum_reached(
    signed: Sequence[StakeWeight], total: Sequence[StakeWeight], threshold: BasisPoints
) -> bool:
    """Return True if the signed stake meets the threshold for every type of stake weight.

    Even with a threshold of 0, the signed stake of the first type must be greater than 0.
    """
    return any(signed[:1]) and all(
        signed_weight * FULL_BASIS_POINTS >= threshold * total_weight
        for signed_weight, total_weight in zip(signed, total, strict=True)
    )


def missing_stake(signed: StakeWeight, total: StakeWeight, threshold: BasisPoints) -> StakeWeight:
    """Return the additional stake needed to meet the threshold for one weight type, or 0 if it is met."""
    needed = -(-threshold * total // FULL_BASIS_POINTS)
    return StakeWeight(max(0, needed - signed))


def exclude_faulty_signers(
    signatures: Mapping[Address, Signature],
    spoilers: Set[Address],
    table: AnyTable,
    threshold: BasisPoints,
) -> dict[Address, Signature]:
    """Return the signatures without those of the operators in `spoilers`.

    If the remaining signers would not form a quorum, all signatures are returned.

    `spoilers` are operators that have sent an invalid signature before. Such operators could otherwise make
    verification fail again and again.
    """
    if not spoilers:
        return dict(signatures)
    others = {operator: signature for operator, signature in signatures.items() if operator not in spoilers}
    has_quorum = quorum_reached(table.weight_of(others), table.total_weights, threshold)
    return others if has_quorum else dict(signatures)


class TallyOutcome(Enum):
    """The outcome of adding a signature to a tally."""

    COUNTED = "counted"
    DUPLICATE = "duplicate"
    CONFLICTING = "conflicting"
    """The operator signed a second digest in one slot. The signature is counted and kept as evidence."""
    NOT_A_MEMBER = "not a member"
    FLOODING = "flooding"
    LATE = "late"


@dataclass(slots=True)
class Tally:
    """Counts the signatures for one phase attempt.

    Memory use is bounded, because each operator may add only a limited number of rounds and digests.
    """

    table: AnyTable
    threshold: BasisPoints
    frozen: Digest | None = None
    late: dict[Address, Signature] = field(default_factory=dict)
    """Signatures for the decided result that arrived after quorum. Adding them to a certificate saves non-signer
    proofs.
    """
    _signatures: dict[Digest, dict[Address, Signature]] = field(default_factory=dict)
    _rounds_by_operator: dict[Address, dict[Digest, int]] = field(default_factory=dict)
    """The digests that each operator signed, and the round of each."""
    _answered: set[Address] = field(default_factory=set)
    """Operators with at least one counted signature."""
    _stake: dict[Digest, tuple[StakeWeight, ...]] = field(default_factory=dict)

    def add(self, operator: Address, digest: Digest, round: int, signature: Signature) -> TallyOutcome:
        """Add a signature to the tally. Digests in different rounds do not conflict."""
        if self.table.index_of(operator) is None:
            return TallyOutcome.NOT_A_MEMBER
        rounds_by_digest = self._rounds_by_operator.setdefault(operator, {})
        if digest in rounds_by_digest:
            return TallyOutcome.DUPLICATE
        if self.frozen is not None:
            if digest == self.frozen:
                self.late[operator] = signature
            return TallyOutcome.LATE
        if rounds_by_digest and not self._make_room_for_digest(operator, round):
            return TallyOutcome.FLOODING
        conflicting = round in rounds_by_digest.values()
        rounds_by_digest[digest] = round
        self._answered.add(operator)
        self._signatures.setdefault(digest, {})[operator] = signature
        self._adjust_stake(operator, digest, 1)
        return TallyOutcome.CONFLICTING if conflicting else TallyOutcome.COUNTED

    def _make_room_for_digest(self, operator: Address, round: int) -> bool:
        """Return True if the operator may add a digest in this round.

        To make room, the method may remove the operator's signatures from its oldest round.
        """
        rounds_by_digest = self._rounds_by_operator[operator]
        rounds = sorted(set(rounds_by_digest.values()))
        if round in rounds:
            return (
                sum(signed_round == round for signed_round in rounds_by_digest.values())
                < MAX_DIGESTS_PER_ROUND
            )
        if len(rounds) < MAX_ROUNDS_PER_OPERATOR:
            return True
        if round < rounds[0]:
            return False
        for digest in [
            digest for digest, signed_round in rounds_by_digest.items() if signed_round == rounds[0]
        ]:
            self.remove_signature(operator, digest)
        return True

    def remove_signature(self, operator: Address, digest: Digest) -> None:
        """Remove a signature that turned out to be invalid."""
        if digest == self.frozen:
            self.late.pop(operator, None)
        if self._rounds_by_operator.get(operator, {}).pop(digest, None) is None:
            return
        if not self._rounds_by_operator[operator]:
            self._answered.discard(operator)
        del self._signatures[digest][operator]
        self._adjust_stake(operator, digest, -1)
        if not self._signatures[digest]:
            del self._signatures[digest], self._stake[digest]

    def freeze_result(self, digest: Digest) -> None:
        """Fix this digest as the result. Later signatures cannot change it."""
        self.frozen = digest

    def quorum_digest(self) -> Digest | None:
        """Return the digest that meets the stake threshold, or None.

        If several digests meet the threshold, the digest with the most stake wins. The signatures are not verified yet.
        """
        reached = [
            digest
            for digest in self._signatures
            if quorum_reached(self.stake_of(digest), self.table.total_weights, self.threshold)
        ]
        return max(reached, key=lambda digest: (self.stake_of(digest), digest), default=None)

    def find_conflict(self, operator: Address, digest: Digest, round: int) -> tuple[Digest, Signature] | None:
        """Return another digest that the operator signed in the same round, together with its signature.

        The result is None if the operator signed no other digest.
        """
        for other, signed_in in self._rounds_by_operator.get(operator, {}).items():
            if signed_in == round and other != digest:
                return other, self._signatures[other][operator]
        return None

    def stake_of(self, digest: Digest) -> tuple[StakeWeight, ...]:
        """Return the stake that signed this digest, per stake weight type."""
        return self._stake.get(digest) or (StakeWeight(0),) * len(self.table.total_weights)

    def signers_of(self, digest: Digest) -> tuple[Address, ...]:
        """The operators that signed this digest."""
        return tuple(self._signatures.get(digest, {}))

    def signatures_of(self, digest: Digest) -> dict[Address, Signature]:
        """Return the counted signatures of this digest, by operator."""
        return dict(self._signatures.get(digest, {}))

    @property
    def digests(self) -> tuple[Digest, ...]:
        """Every digest with a signature."""
        return tuple(self._signatures)

    @property
    def counted_signers(self) -> frozenset[Address]:
        """The operators with a signature that still counts."""
        return frozenset(self._answered)

    def _adjust_stake(self, operator: Address, digest: Digest, sign: int) -> None:
        weights = self.table.operator(operator).weights
        self._stake[digest] = tuple(
            StakeWeight(signed_weight + sign * weight)
            for signed_weight, weight in zip(self.stake_of(digest), weights, strict=True)
        )
