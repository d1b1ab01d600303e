"""Proof that an operator signed two digests in one slot. It is self-contained, so anybody can check it.

An honest operator's journal permits one digest per slot, forever, whatever the inputs, the table or the result. So two
digests prove misbehaviour, whoever reports them. The signatures alone do not show that the key belongs to the operator.
For BN254, the evidence therefore carries the key's row in the operator table, with its Merkle proof up to the root that
the chain's verifier holds. For ECDSA, the verifier answers that.
"""

from dataclasses import dataclass
from typing import assert_never

from hourglass.bls.curve import Backend, G1Point, G2Point
from hourglass.bls.signatures import verify
from hourglass.certificate.certificates import is_one_key
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.digests import certificate_digest, ecdsa_certificate_digest, message_hash
from hourglass.certificate.ecdsa import recover_signer
from hourglass.certificate.ecdsa_table import EcdsaOperatorTable
from hourglass.certificate.operator_table import OperatorInfo, OperatorTable, proven_root
from hourglass.certificate.slots import Slot
from hourglass.errors import PointError, RefusedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import (
    Address,
    Digest,
    InputsHash,
    OperatorSetId,
    ReferenceTimestamp,
    StakeWeight,
)


@dataclass(frozen=True, slots=True)
class KeyMembership:
    """A BN254 key's row in one operator table, with its Merkle proof."""

    index: int
    weights: tuple[StakeWeight, ...]
    proof: bytes
    root: bytes
    """`operatorInfoTreeRoot` of the table, as the verifier holds it for the statement's reference timestamp."""

    def holds(self, key: G1Point) -> bool:
        """Does the Merkle proof lead from this key's leaf to the root?"""
        return proven_root(OperatorInfo(key, self.weights).leaf(), self.index, self.proof) == self.root


@dataclass(frozen=True, slots=True)
class Statement:
    """One signature, with all parts of its digest other than the slot."""

    inputs_hash: InputsHash
    reference_timestamp: ReferenceTimestamp
    result: bytes
    signature: bytes
    """64 bytes, a G1 point, or 65 of an ECDSA operator set."""
    membership: KeyMembership | None = None
    """None for an ECDSA operator set, whose tables have no tree."""


@dataclass(frozen=True, slots=True)
class Bn254Key:
    """Both halves of a key that signs on BN254."""

    g1: G1Point
    g2: G2Point


@dataclass(frozen=True, slots=True)
class EcdsaKey:
    """A key that signs for an ECDSA operator set."""

    address: Address
    domain_separator: bytes
    """32 bytes, of the verifier that takes the set's certificates."""


Key = Bn254Key | EcdsaKey


@dataclass(frozen=True, slots=True)
class Equivocation:
    """Two statements with different digests, both signed with one operator's key for one slot."""

    operator: Address
    slot: Slot
    operator_set: OperatorSetId
    key: Key
    first: Statement
    second: Statement

    @property
    def digests(self) -> tuple[Digest, Digest]:
        """The two signed digests."""
        return self._digest(self.first), self._digest(self.second)

    def check(self, backend: Backend) -> None:
        """Raise RefusedError(EVIDENCE_VOID) unless both signatures are valid and contradict each other.

        This does not check against the chain that the roots are the verifier's, or that an ECDSA key belongs to the
        operator.
        """
        one, other = self.digests
        if one == other:
            raise _void(
                "Both statements have the same digest. Signing the same result twice is not misbehaviour."
            )
        for name, statement in (("first", self.first), ("second", self.second)):
            self._check_statement(name, statement, backend)

    def _check_statement(self, name: str, statement: Statement, backend: Backend) -> None:
        digest = self._digest(statement)
        match self.key:
            case Bn254Key(g1, g2):
                if not _signed(g1, g2, digest, statement.signature, backend):
                    raise _void(f"The {name} signature was not made with this key.")
                if statement.membership is None or not statement.membership.holds(g1):
                    raise _void(
                        f"The {name} statement does not prove that the key was in the operator table."
                    )
            case EcdsaKey(address, _):
                if recover_signer(digest, statement.signature) != address:
                    raise _void(f"The {name} signature was not made with this key.")
            case _:
                assert_never(self.key)

    def _digest(self, statement: Statement) -> Digest:
        about = message_hash(self.slot, self.operator_set, statement.inputs_hash, statement.result)
        match self.key:
            case Bn254Key():
                return certificate_digest(statement.reference_timestamp, about)
            case EcdsaKey(_, domain):
                return ecdsa_certificate_digest(domain, statement.reference_timestamp, about)
            case _:
                assert_never(self.key)


def statement_of(
    table: AnyTable, operator: Address, inputs_hash: InputsHash, result: bytes, signature: bytes
) -> Statement:
    """A statement by a member of this table, with its Merkle proof. Raises KeyError for any other operator."""
    membership = None
    if isinstance(table, OperatorTable):
        index = table.index_of(operator)
        if index is None:
            raise KeyError(operator)
        membership = KeyMembership(index, table.operators[index].weights, table.proof(index), table.root)
    return Statement(inputs_hash, table.reference_timestamp, result, signature, membership)


def key_of(table: AnyTable, operator: Address) -> Key:
    """A member's key in this table. Raises KeyError for any other operator."""
    match table:
        case OperatorTable():
            row = table.operator(operator)
            return Bn254Key(row.pubkey_g1, row.pubkey_g2)
        case EcdsaOperatorTable():
            return EcdsaKey(table.operator(operator).key, table.domain_separator)
        case _:
            assert_never(table)


def _signed(g1: G1Point, g2: G2Point, digest: bytes, signature: bytes, backend: Backend) -> bool:
    """Is the signature valid, and do both halves belong to one key?"""
    try:
        point = G1Point.from_bytes(signature)
        g1.check()
        g2.check(backend)
    except PointError:
        return False
    return is_one_key(g1, g2, backend) and verify(g2, digest, point, backend)


def _void(detail: str) -> RefusedError:
    return RefusedError(Reason.EVIDENCE_VOID, detail)
