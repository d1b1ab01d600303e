"""The evidence file format: a JSON object that anyone can store, share and verify offline.

The file contains every field of both digests. Bytes are 0x-prefixed hexadecimal, and numbers that may be too large for
JSON parsers are decimal strings. Version 1 holds two digests in one slot. Version 2 adds `second_round` for cross-round
evidence. Readers reject unknown versions.
"""

import json
from typing import Annotated, Literal

from pydantic import BeforeValidator, Field, ValidationError

from hourglass.bls.curve import G1_BYTES, G2_BYTES, G1Point, G2Point
from hourglass.certificate.evidence import Bn254Key, EcdsaKey, Equivocation, Key, KeyMembership, Statement
from hourglass.certificate.slots import MAX_TASK_BYTES, ContractKind, Slot
from hourglass.errors import DecodeError
from hourglass.reasons import Reason
from hourglass.settings.types import StrictModel
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    Address,
    Attempt,
    ChainId,
    ExecutionId,
    InputsHash,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    Round,
    StakeWeight,
    Tick,
)

MAX_FILE_BYTES = 1024 * 1024
"""The maximum size of an evidence file. This is enough for two of the largest results and their proofs."""
MAX_PROOF_BYTES = 32 * WORD_BYTES
UINT32 = Field(ge=0, lt=2**32)


def _from_hex(value: object) -> object:
    if not isinstance(value, str) or not value.startswith("0x"):
        raise ValueError("expected a hexadecimal string that starts with 0x")
    return bytes.fromhex(value[2:])


def _to_hex(value: bytes) -> str:
    return "0x" + value.hex()


Hex = Annotated[bytes, BeforeValidator(_from_hex)]
Word = Annotated[Hex, Field(min_length=WORD_BYTES, max_length=WORD_BYTES)]
AddressField = Annotated[Hex, Field(min_length=ADDRESS_BYTES, max_length=ADDRESS_BYTES)]
Bytes = Annotated[Hex, Field(max_length=MAX_TASK_BYTES)]
BigInteger = Annotated[int, BeforeValidator(lambda text: int(str(text))), Field(ge=0, lt=2**256)]


class MembershipPart(StrictModel):
    """The key's row in the operator table, and its Merkle proof."""

    index: Annotated[int, UINT32]
    weights: tuple[BigInteger, ...]
    proof: Annotated[Bytes, Field(max_length=MAX_PROOF_BYTES)]
    root: Word


class StatementPart(StrictModel):
    """A signature with the inputs hash, reference timestamp and result that it signs."""

    inputs_hash: Word
    reference_timestamp: Annotated[int, UINT32]
    result: Bytes
    signature: Bytes
    membership: MembershipPart | None = None


class SlotPart(StrictModel):
    """The slot in which the signatures were made.

    If the file sets `second_round`, the second signature has that round.
    """

    kind: ContractKind
    chain_id: BigInteger
    contract: AddressField
    execution: Word
    phase: Annotated[int, UINT32]
    attempt: Annotated[int, UINT32]
    tick: Annotated[int, UINT32]
    round: Annotated[int, UINT32]


class OperatorSetPart(StrictModel):
    """The operator set of the signatures."""

    avs: AddressField
    number: Annotated[int, UINT32]


class KeyPart(StrictModel):
    """The operator's signing key.

    A BN254 key consists of a G1 and a G2 point. An ECDSA key consists of an address and the verifier's domain
    separator.
    """

    curve: Literal["BN254", "ECDSA"]
    g1: Bytes | None = None
    g2: Bytes | None = None
    address: AddressField | None = None
    domain_separator: Word | None = None


class EvidenceFile(StrictModel):
    """The top-level object of an evidence file."""

    version: Literal[1, 2] = 1
    proves: Literal["equivocation"] = "equivocation"
    operator: AddressField
    operator_set: OperatorSetPart
    slot: SlotPart
    key: KeyPart
    first: StatementPart
    second: StatementPart
    second_round: Annotated[int, UINT32] | None = None


def encode_evidence(evidence: Equivocation) -> bytes:
    """Serialize evidence to deterministic JSON."""
    slot = evidence.slot
    document: dict[str, object] = {
        "version": 1 if evidence.second_round is None else 2,
        "proves": "equivocation",
        "operator": str(evidence.operator),
        "operator_set": {"avs": str(evidence.operator_set.avs), "number": evidence.operator_set.number},
        "slot": {
            "kind": slot.kind.value,
            "chain_id": str(slot.chain_id),
            "contract": str(slot.state_machine),
            "execution": _to_hex(slot.execution_id),
            "phase": slot.phase_index,
            "attempt": slot.attempt,
            "tick": slot.tick,
            "round": slot.round,
        },
        "key": _encode_key(evidence.key),
        "first": _encode_statement(evidence.first),
        "second": _encode_statement(evidence.second),
    }
    if evidence.second_round is not None:
        document["second_round"] = evidence.second_round
    return json.dumps(document, indent=2).encode("ascii") + b"\n"


def decode_evidence(data: bytes) -> Equivocation:
    """Parse an evidence file without verifying it (see `Equivocation.check`). Raises DecodeError(MALFORMED |
    OVERSIZED).
    """
    if len(data) > MAX_FILE_BYTES:
        raise DecodeError(
            Reason.OVERSIZED, f"The file has {len(data)} bytes; evidence has at most {MAX_FILE_BYTES}."
        )
    try:
        document = EvidenceFile.model_validate_json(data)
        return _decode_equivocation(document)
    except ValidationError as error:
        first = error.errors()[0]
        location = ".".join(str(part) for part in first["loc"])
        raise DecodeError(Reason.MALFORMED, f"{location or 'The file'}: {first['msg']}.") from error
    except ValueError as error:
        raise DecodeError(Reason.MALFORMED, f"{error}.") from error


# ── Conversion helpers ────────────────────────────────────────────────────────────────────────────────


def _encode_key(key: Key) -> dict[str, str]:
    match key:
        case Bn254Key(g1, g2):
            return {"curve": "BN254", "g1": _to_hex(g1.to_bytes()), "g2": _to_hex(g2.to_bytes())}
        case EcdsaKey(address, domain):
            return {"curve": "ECDSA", "address": str(address), "domain_separator": _to_hex(domain)}


def _encode_statement(statement: Statement) -> dict[str, object]:
    part: dict[str, object] = {
        "inputs_hash": _to_hex(statement.inputs_hash),
        "reference_timestamp": statement.reference_timestamp,
        "result": _to_hex(statement.result),
        "signature": _to_hex(statement.signature),
    }
    if (row := statement.membership) is not None:
        part["membership"] = {
            "index": row.index,
            "weights": [str(weight) for weight in row.weights],
            "proof": _to_hex(row.proof),
            "root": _to_hex(row.root),
        }
    return part


def _decode_equivocation(document: EvidenceFile) -> Equivocation:
    if (document.version == 2) != (document.second_round is not None):
        raise ValueError(
            f"the file has version {document.version}, but second_round is required in version 2 and not allowed "
            "otherwise"
        )
    slot = document.slot
    return Equivocation(
        Address(document.operator),
        Slot(
            ChainId(slot.chain_id),
            Address(slot.contract),
            ExecutionId(slot.execution),
            PhaseIndex(slot.phase),
            Attempt(slot.attempt),
            Tick(slot.tick),
            Round(slot.round),
            slot.kind,
        ),
        OperatorSetId(Address(document.operator_set.avs), document.operator_set.number),
        _decode_key(document.key),
        _decode_statement(document.first),
        _decode_statement(document.second),
        None if document.second_round is None else Round(document.second_round),
    )


def _decode_key(part: KeyPart) -> Key:
    if part.curve == "ECDSA":
        if part.address is None or part.domain_separator is None:
            raise ValueError("an ECDSA key must have both the `address` and the `domain_separator` field")
        return EcdsaKey(Address(part.address), part.domain_separator)
    if part.g1 is None or part.g2 is None or len(part.g1) != G1_BYTES or len(part.g2) != G2_BYTES:
        raise ValueError(
            f"a BN254 key must have a `g1` field of {G1_BYTES} bytes and a `g2` field of {G2_BYTES} bytes"
        )
    data = part.g1 + part.g2
    x, y, *g2 = (int.from_bytes(data[at : at + WORD_BYTES]) for at in range(0, len(data), WORD_BYTES))
    return Bn254Key(G1Point(x, y), G2Point(*g2))


def _decode_statement(part: StatementPart) -> Statement:
    membership = part.membership
    return Statement(
        InputsHash(part.inputs_hash),
        ReferenceTimestamp(part.reference_timestamp),
        part.result,
        part.signature,
        None
        if membership is None
        else KeyMembership(
            membership.index, tuple(map(StakeWeight, membership.weights)), membership.proof, membership.root
        ),
    )
