"""Operator tables: the members of an operator set and their stake at one reference timestamp, with their Merkle tree.

A leaf is keccak256(0x75 ‖ abi.encode(BN254OperatorInfo)). The tree hashes pairs in index order, and is padded with zero
words to the next power of two. A proof is the concatenation of the siblings from the leaf to the root.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import cached_property
from typing import Protocol

from hourglass.bls.curve import Backend, G1Point, G2Point
from hourglass.bls.signatures import default_backend
from hourglass.certificate.digests import certificate_digest
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    CurveType,
    Digest,
    MessageHash,
    OperatorSetId,
    ReferenceTimestamp,
    StakeWeight,
)

LEAF_SALT = b"\x75"
"""EigenLayer's `OPERATOR_INFO_LEAF_SALT`, the prefix of each leaf's preimage."""


class Member(Protocol):
    """A row of an operator table, for either curve."""

    @property
    def address(self) -> Address:
        """The operator's address."""
        ...

    @property
    def weights(self) -> tuple[StakeWeight, ...]:
        """The operator's stake, per stake weight type."""
        ...


class Membership[Row: Member]:
    """Membership and stake lookups shared by BN254 and ECDSA operator tables."""

    operators: tuple[Row, ...]
    """The members, in index order."""

    def check_members(self) -> None:
        """Raise ValueError for an invalid table: no members, a repeated member, or rows with different numbers of
        weights."""
        if not self.operators:
            raise ValueError("an operator table needs at least one operator")
        if len({len(operator.weights) for operator in self.operators}) != 1:
            raise ValueError("all operators in an operator table must have the same number of weights")
        if len(self._index_by_address) != len(self.operators):
            raise ValueError("the operator table lists the same operator twice")

    @cached_property
    def _index_by_address(self) -> dict[Address, int]:
        return {operator.address: index for index, operator in enumerate(self.operators)}

    @cached_property
    def members(self) -> frozenset[Address]:
        """The addresses of all members."""
        return frozenset(self._index_by_address)

    @cached_property
    def addresses(self) -> tuple[Address, ...]:
        """The addresses of all members, in index order."""
        return tuple(self._index_by_address)

    def index_of(self, address: Address) -> int | None:
        """The operator's index in the table; None if it is not a member."""
        return self._index_by_address.get(address)

    def operator(self, address: Address) -> Row:
        """A member's row. Raises KeyError for any other operator."""
        return self.operators[self._index_by_address[address]]

    def weight_of(self, addresses: Iterable[Address]) -> tuple[StakeWeight, ...]:
        """Return the operators' total stake per stake weight type. Non-members count as 0."""
        indices = [
            index for address in addresses if (index := self._index_by_address.get(address)) is not None
        ]
        return tuple(
            StakeWeight(sum(self.operators[index].weights[column] for index in indices))
            for column in range(len(self.operators[0].weights))
        )

    @cached_property
    def total_weights(self) -> tuple[StakeWeight, ...]:
        """The total stake of all members, per stake weight type."""
        return tuple(
            StakeWeight(sum(column))
            for column in zip(*(operator.weights for operator in self.operators), strict=True)
        )


@dataclass(frozen=True, slots=True)
class OperatorInfo:
    """EigenLayer's `BN254OperatorInfo`: the content of a leaf and of a non-signer's witness."""

    pubkey: G1Point
    weights: tuple[StakeWeight, ...]

    def encode(self) -> bytes:
        """Return the ABI encoding. The tuple is dynamic, so the encoding starts with an offset word."""
        words = (WORD_BYTES, self.pubkey.x, self.pubkey.y, 3 * WORD_BYTES, len(self.weights), *self.weights)
        return b"".join(word.to_bytes(WORD_BYTES, "big") for word in words)

    def leaf(self) -> bytes:
        """Return the Merkle leaf, matching EigenLayer's `calculateOperatorInfoLeaf`."""
        return bytes(keccak(LEAF_SALT + self.encode()))


@dataclass(frozen=True, slots=True)
class Operator:
    """An operator in a BN254 operator table. `weights` has one entry per stake weight type."""

    address: Address
    pubkey_g1: G1Point
    pubkey_g2: G2Point
    weights: tuple[StakeWeight, ...]

    @property
    def info(self) -> OperatorInfo:
        """The operator's data as stored in the Merkle tree."""
        return OperatorInfo(self.pubkey_g1, self.weights)


@dataclass(frozen=True)
class OperatorTable(Membership[Operator]):
    """An immutable snapshot of a BN254 operator set at one reference timestamp, with members in index order.

    Raises ValueError for an invalid table: no members, a duplicate member or key, or rows with different numbers of
    weights.
    """

    operator_set: OperatorSetId
    reference_timestamp: ReferenceTimestamp
    max_staleness_s: int
    """How long the table stays valid, in seconds. 0 means that it never goes stale."""
    operators: tuple[Operator, ...]
    backend: Backend = field(default_factory=default_backend, compare=False, repr=False)

    def __post_init__(self) -> None:
        self.check_members()
        if len({operator.pubkey_g1 for operator in self.operators}) != len(self.operators):
            raise ValueError("two operators in the operator table have the same key")

    @property
    def curve(self) -> CurveType:
        """The table's curve, which is always BN254."""
        return CurveType.BN254

    def digest(self, message_hash: MessageHash) -> Digest:
        """Return the digest that this table's operators sign for a message hash."""
        return certificate_digest(self.reference_timestamp, message_hash)

    @cached_property
    def aggregate_g1(self) -> G1Point:
        """The aggregate public key of all members in G1, which the verifier stores as `aggregatePubkey`."""
        return self.backend.g1_sum([operator.pubkey_g1 for operator in self.operators])

    @cached_property
    def aggregate_g2(self) -> G2Point:
        """The aggregate public key of all members in G2."""
        return self.backend.g2_sum([operator.pubkey_g2 for operator in self.operators])

    @cached_property
    def _merkle_levels(self) -> list[list[bytes]]:
        return merkle_levels([operator.info.leaf() for operator in self.operators])

    @property
    def root(self) -> bytes:
        """The Merkle root, which the verifier stores as `operatorInfoTreeRoot`."""
        return self._merkle_levels[-1][0]

    def proof(self, index: int) -> bytes:
        """Return the Merkle proof of the operator at `index`. The proof is empty for a single-member table."""
        return b"".join(level[(index >> depth) ^ 1] for depth, level in enumerate(self._merkle_levels[:-1]))


def merkle_levels(leaves: list[bytes]) -> list[list[bytes]]:
    """Return all levels of the Merkle tree, from the zero-padded leaves to the root."""
    width = 1
    while width < len(leaves):
        width *= 2
    levels = [leaves + [bytes(WORD_BYTES)] * (width - len(leaves))]
    while len(levels[-1]) > 1:
        below = levels[-1]
        levels.append([bytes(keccak(below[i] + below[i + 1])) for i in range(0, len(below), 2)])
    return levels


def root_from_proof(leaf: bytes, index: int, proof: bytes) -> bytes:
    """Return the root that a Merkle proof leads to, matching `Merkle.processInclusionProofKeccak`."""
    node = leaf
    for start in range(0, len(proof), WORD_BYTES):
        sibling = proof[start : start + WORD_BYTES]
        node = bytes(keccak(sibling + node if index & 1 else node + sibling))
        index >>= 1
    return node
