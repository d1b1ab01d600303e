"""Self-contained slashing evidence that an operator double-signed.

An honest operator signs only one digest per slot, whatever the inputs, operator table or result. Two digests in one
slot therefore prove misbehaviour, whoever reports them.

Some rounds also require the same result as each other (`is_single_result_round`). Signers of earlier releases do not
follow this rule. Different results in such rounds therefore prove misbehaviour only if the operator had accepted the
rule in the `EquivocationJudge` contract.

The signatures alone do not show that the key belongs to the operator. BN254 evidence therefore includes the key's row
in the operator table, with a Merkle proof. The on-chain verifier stores the root for that proof. For ECDSA, the key is
looked up in the verifier.
"""

from dataclasses import dataclass
from typing import assert_never

from hourglass.bls.curve import Backend, G1Point, G2Point
from hourglass.bls.signatures import verify
from hourglass.certificate.certificates import is_same_key
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.digests import certificate_digest, ecdsa_certificate_digest, message_hash
from hourglass.certificate.ecdsa import recover_signer
from hourglass.certificate.ecdsa_table import EcdsaOperatorTable
from hourglass.certificate.operator_table import OperatorInfo, OperatorTable, root_from_proof
from hourglass.certificate.slots import ContractKind, Slot, is_single_result_round
from hourglass.errors import PointError, RefusedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import (
    Address,
    ChainTime,
    Digest,
    InputsHash,
    OperatorSetId,
    ReferenceTimestamp,
    Round,
    StakeWeight,
)


@dataclass(frozen=True, slots=True)
class KeyMembership:
    """A BN254 key's row in one operator table, with its Merkle proof."""

    index: int
    weights: tuple[StakeWeight, ...]
    proof: bytes
    root: bytes
    """The Merkle root of the operator table, which the on-chain verifier stores as `operatorInfoTreeRoot`."""

    def verify_proof(self, key: G1Point) -> bool:
        """Return True if the Merkle proof leads from this key's leaf to the root."""
        return root_from_proof(OperatorInfo(key, self.weights).leaf(), self.index, self.proof) == self.root


@dataclass(frozen=True, slots=True)
class Statement:
    """One of the two signatures in a piece of evidence, with the signed data. The slot is stored separately."""

    inputs_hash: InputsHash
    reference_timestamp: ReferenceTimestamp
    result: bytes
    signature: bytes
    """A 64-byte G1 point for BN254, or 65 bytes for ECDSA."""
    membership: KeyMembership | None = None
    """The key's Merkle proof. None for an ECDSA operator set, whose tables have no Merkle tree."""


@dataclass(frozen=True, slots=True)
class Bn254Key:
    """A BN254 public key in G1 and G2."""

    g1: G1Point
    g2: G2Point


@dataclass(frozen=True, slots=True)
class EcdsaKey:
    """A key that signs for an ECDSA operator set."""

    address: Address
    domain_separator: bytes
    """The 32-byte EIP-712 domain separator of the operator set's certificate verifier."""


Key = Bn254Key | EcdsaKey


@dataclass(frozen=True, slots=True)
class Equivocation:
    """Evidence of double-signing: two conflicting statements that were signed with one operator's key.

    The statements are either for the same slot, or for two rounds that require the same result.
    """

    operator: Address
    slot: Slot
    operator_set: OperatorSetId
    key: Key
    first: Statement
    second: Statement
    second_round: Round | None = None
    """The round in which the second statement was signed, or None if both statements were signed in the same round."""

    @property
    def second_slot(self) -> Slot:
        """The slot in which the second statement was signed."""
        return self.slot if self.second_round is None else self.slot._replace(round=self.second_round)

    @property
    def offence_slot(self) -> Slot:
        """The slot that identifies the offence. For evidence across rounds, the slot's round is always 0."""
        return self.slot._replace(round=Round(0)) if is_single_result_round(self.slot) else self.slot

    @property
    def digests(self) -> tuple[Digest, Digest]:
        """The two signed digests."""
        return self._digest(self.slot, self.first), self._digest(self.second_slot, self.second)

    def check(self, backend: Backend) -> None:
        """Raise RefusedError(EVIDENCE_VOID) unless both signatures are valid and conflict with each other.

        The check does not read the chain, so it cannot confirm three things:

        - The Merkle roots match the roots in the on-chain verifier.
        - An ECDSA key belongs to the operator.
        - The operator had accepted the rule of the `EquivocationJudge` contract.
        """
        if self.second_round is not None:
            self._check_rounds_conflict()
        first_digest, second_digest = self.digests
        if first_digest == second_digest:
            raise _invalid_evidence(
                "Both statements have the same digest. Signing the same result twice is not misbehaviour."
            )
        self._check_statement("first", self.first, first_digest, backend)
        self._check_statement("second", self.second, second_digest, backend)

    def _check_rounds_conflict(self) -> None:
        slot = self.slot
        other = self.second_slot
        first = self.first
        second = self.second
        if slot.kind is not ContractKind.PHASE:
            raise _invalid_evidence(
                f"Evidence across rounds is not possible for a {slot.kind.value}, which has only one round."
            )
        if slot == other:
            raise _invalid_evidence(f"Evidence across rounds needs two rounds, but both are {slot.round}.")
        if not (is_single_result_round(slot) and is_single_result_round(other)):
            raise _invalid_evidence(
                "The evidence proves no misbehaviour: an operator may sign different results in rounds "
                f"{slot.round} and {other.round}."
            )
        if (first.inputs_hash, first.reference_timestamp) != (second.inputs_hash, second.reference_timestamp):
            raise _invalid_evidence(
                "The statements have different inputs or operator tables, so their results may differ."
            )
        if first.result == second.result:
            raise _invalid_evidence(
                "Both statements have the same result. Signing one result in two rounds is not misbehaviour."
            )

    def _check_statement(self, name: str, statement: Statement, digest: Digest, backend: Backend) -> None:
        match self.key:
            case Bn254Key(g1, g2):
                if not _is_valid_signature(g1, g2, digest, statement.signature, backend):
                    raise _invalid_evidence(f"The {name} signature was not made with this key.")
                if statement.membership is None or not statement.membership.verify_proof(g1):
                    raise _invalid_evidence(
                        f"The {name} statement does not prove that the key was in the operator table."
                    )
            case EcdsaKey(address, _):
                if recover_signer(digest, statement.signature) != address:
                    raise _invalid_evidence(f"The {name} signature was not made with this key.")
            case _:
                assert_never(self.key)

    def _digest(self, slot: Slot, statement: Statement) -> Digest:
        signed_hash = message_hash(slot, self.operator_set, statement.inputs_hash, statement.result)
        match self.key:
            case Bn254Key():
                return certificate_digest(statement.reference_timestamp, signed_hash)
            case EcdsaKey(_, domain):
                return ecdsa_certificate_digest(domain, statement.reference_timestamp, signed_hash)
            case _:
                assert_never(self.key)


def is_covered_by_commitment(reference_timestamp: ReferenceTimestamp, committed_at: ChainTime | None) -> bool:
    """Return True if the operator accepted the `EquivocationJudge` rule early enough for it to apply to this table."""
    return committed_at is not None and reference_timestamp > committed_at


def build_statement(
    table: AnyTable, operator: Address, inputs_hash: InputsHash, result: bytes, signature: bytes
) -> Statement:
    """Build a table member's statement with its Merkle proof. Raises KeyError for a non-member."""
    membership = None
    if isinstance(table, OperatorTable):
        index = table.index_of(operator)
        if index is None:
            raise KeyError(operator)
        membership = KeyMembership(index, table.operators[index].weights, table.proof(index), table.root)
    return Statement(inputs_hash, table.reference_timestamp, result, signature, membership)


def member_signing_key(table: AnyTable, operator: Address) -> Key:
    """Return a member's signing key from the table. Raises KeyError for a non-member."""
    match table:
        case OperatorTable():
            row = table.operator(operator)
            return Bn254Key(row.pubkey_g1, row.pubkey_g2)
        case EcdsaOperatorTable():
            return EcdsaKey(table.operator(operator).key, table.domain_separator)
        case _:
            assert_never(table)


def _is_valid_signature(g1: G1Point, g2: G2Point, digest: bytes, signature: bytes, backend: Backend) -> bool:
    """Return True if the signature is valid and the G1 and G2 points belong to the same key."""
    try:
        point = G1Point.from_bytes(signature)
        g1.check()
        g2.check(backend)
    except PointError:
        return False
    return is_same_key(g1, g2, backend) and verify(g2, digest, point, backend)


def _invalid_evidence(detail: str) -> RefusedError:
    return RefusedError(Reason.EVIDENCE_VOID, detail)
