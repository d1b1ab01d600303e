"""The wire protocol between an agent and its remote signer. Each frame holds one msgpack envelope, as on the bus.

    4 bytes, big-endian: length │ {"v": 1, "t": "<kind>", "b": {"<field>": value, …}}

No request carries a digest: signing requests contain the slot and all fields from which the signer computes the digest.
Decoding any input returns a request or a response, or raises DecodeError, in bounded time and memory.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import msgpack

from agent.signer.port import SigningHistory
from agent.signer.unsigned import Deferral, UnsignedAttestation, UnsignedObservation
from hourglass.bls.curve import COORDINATE_BYTES, G2_BYTES, G2Point
from hourglass.certificate.observations import SetKey
from hourglass.certificate.slots import ObservationSlot
from hourglass.errors import DecodeError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address, ChainTime, CurveType, OperatorSetId
from messages.fields import (
    ADDRESS,
    ATTESTED,
    MAX_CODE_CHARACTERS,
    OBSERVATION_SLOT,
    OBSERVED,
    OPERATOR_SET,
    SLOT,
    UINT32_FIELD,
    WORD,
    FieldCodec,
    bounded_bytes,
    fixed_bytes,
    integer_codec,
    list_codec,
    malformed_error,
    optional_codec,
    record_codec,
    text_codec,
)
from messages.types import Attestation, Observation
from messages.wire import MAX_MESSAGE_BYTES, MAX_VALUES, decode, encode, unpack

VERSION = 1
COMMITTED_SUFFIX = ":committed"
"""Suffix that an agent with `committed_to_judge` adds to each request kind.

Signers of earlier releases could sign conflicting results across rounds. They do not recognize the suffix, so they
reject the request. Because every request has the suffix, this holds even if the signer is downgraded while the agent
runs.
"""
LENGTH_BYTES = 4
MAX_FRAME_BYTES = 2 * MAX_MESSAGE_BYTES
MAX_RECALLED_ROUNDS = 64
"""Maximum number of rounds in a response to a journal lookup. The latest rounds are returned, since only those are
resent.
"""
MAX_RECALLED_BYTES = MAX_MESSAGE_BYTES
MAX_KEYS = MAX_RECALLED_ROUNDS
"""Maximum number of public keys in a response. Keys of further operator sets are omitted."""
G1_BYTES = 64
MAX_DETAIL_CHARACTERS = 1_024
LATEST_TIME = 2**40


@dataclass(frozen=True, slots=True)
class IdentityRequest:
    """Requests the signer's operator address and public keys."""


@dataclass(frozen=True, slots=True)
class RecallRequest:
    """Requests the observation and attestations signed in a slot, across all rounds."""

    slot: ObservationSlot


@dataclass(frozen=True, slots=True)
class HeartbeatRequest:
    """A heartbeat that carries the current chain time."""

    now: ChainTime
    is_starting: bool | None = None
    """True for an agent's first heartbeat. Agents up to release 0.6.0 omit it, and their signers ignore it."""


@dataclass(frozen=True, slots=True)
class OperatorSetKey:
    """The public key for one operator set: a 64-byte G1 point for BN254, or an address for ECDSA."""

    operator_set: OperatorSetId
    key: bytes

    @property
    def curve(self) -> CurveType:
        """The key's curve, derived from its length."""
        return CurveType.ECDSA if len(self.key) == ADDRESS_BYTES else CurveType.BN254


@dataclass(frozen=True, slots=True)
class IdentityResponse:
    """The response that identifies the signer's operator and public keys."""

    operator: Address
    keys: tuple[OperatorSetKey, ...] | None = None
    """The signer's current public keys. None for a signer of an earlier release, which does not report them."""
    dates_conflicts: bool | None = None
    """True if the signer applies `conflicts_from` and deferrals. Signers up to release 0.7.0 omit it."""


@dataclass(frozen=True, slots=True)
class HeartbeatResponse:
    """The response to a heartbeat. `doubtful` is True if the signer found that its journal may be outdated."""

    doubtful: bool


@dataclass(frozen=True, slots=True)
class DeferralResponse:
    """The response that confirms a deferral."""


@dataclass(frozen=True, slots=True)
class ErrorResponse:
    """The response to a request that failed or was rejected."""

    reason_code: str
    """A reason code from `hourglass.reasons`. A signer of a later release may send an unknown code."""
    detail: str


SignerRequest = (
    IdentityRequest | RecallRequest | HeartbeatRequest | UnsignedObservation | UnsignedAttestation | Deferral
)
SignerResponse = (
    IdentityResponse
    | SigningHistory
    | HeartbeatResponse
    | Observation
    | Attestation
    | DeferralResponse
    | ErrorResponse
)


def _unpack_flag(value: object) -> bool:
    if not isinstance(value, bool):
        raise malformed_error("Expected a boolean.")
    return value


def _unpack_message(kind: type[Any]) -> FieldCodec:
    def unpack(value: object) -> Any:
        message = decode(bounded_bytes(MAX_MESSAGE_BYTES).unpack(value))
        if not isinstance(message, kind):
            raise malformed_error("The embedded message has an unexpected type.")
        return message

    return FieldCodec(encode, unpack, bounded_bytes(MAX_MESSAGE_BYTES).schema)


def _pack_set_key(key: SetKey) -> bytes:
    return key.to_bytes() if isinstance(key, G2Point) else bytes(key)


def _unpack_set_key(value: object) -> SetKey:
    """Decode a key without validating the point. The signer only looks at the key's type."""
    data = _SET_KEY_BYTES.unpack(value)
    if len(data) == ADDRESS_BYTES:
        return Address(data)
    starts = range(0, G2_BYTES, COORDINATE_BYTES)
    return G2Point(*(int.from_bytes(data[start : start + COORDINATE_BYTES], "big") for start in starts))


_SET_KEY_BYTES = fixed_bytes(ADDRESS_BYTES, G2_BYTES)
SET_KEY = FieldCodec(_pack_set_key, _unpack_set_key, _SET_KEY_BYTES.schema)
FLAG = FieldCodec(lambda value: value, _unpack_flag, {"type": "boolean"})
TIME = integer_codec(LATEST_TIME)
PUBLIC_KEY = record_codec(
    OperatorSetKey,
    lambda set_key: (set_key.operator_set, set_key.key),
    operator_set=OPERATOR_SET,
    key=fixed_bytes(ADDRESS_BYTES, G1_BYTES),
)
OBSERVATION = _unpack_message(Observation)
ATTESTATION = _unpack_message(Attestation)
Tables = Mapping[str, tuple[type[Any], Mapping[str, FieldCodec]]]

REQUESTS: Tables = {
    "who": (IdentityRequest, {}),
    "recall": (RecallRequest, {"slot": OBSERVATION_SLOT}),
    "note": (HeartbeatRequest, {"now": TIME, "is_starting": optional_codec(FLAG)}),
    "observe": (
        UnsignedObservation,
        {
            "slot": OBSERVATION_SLOT,
            "operator_set": OPERATOR_SET,
            "inputs_hash": WORD,
            "value": OBSERVED,
            "set_key": optional_codec(SET_KEY),
        },
    ),
    "attest": (
        UnsignedAttestation,
        {
            "slot": SLOT,
            "operator_set": OPERATOR_SET,
            "inputs_hash": WORD,
            "reference_timestamp": UINT32_FIELD,
            "result": ATTESTED,
            "began": TIME,
            "ecdsa_domain": optional_codec(WORD),
            "head_time": optional_codec(TIME),
            "slot_began": optional_codec(TIME),
            "follows_alarm": optional_codec(FLAG),
            "stream_began": optional_codec(TIME),
            "conflicts_from": optional_codec(TIME),
        },
    ),
    "defer": (
        Deferral,
        {
            "slot": OBSERVATION_SLOT,
            "operator_set": OPERATOR_SET,
            "began": TIME,
            "until": UINT32_FIELD,
            "is_speculation": FLAG,
            "conflicts_from": optional_codec(TIME),
        },
    ),
}
RESPONSES: Tables = {
    "named": (
        IdentityResponse,
        {
            "operator": ADDRESS,
            "keys": optional_codec(list_codec(PUBLIC_KEY, MAX_KEYS)),
            "dates_conflicts": optional_codec(FLAG),
        },
    ),
    "recalled": (
        SigningHistory,
        {
            "observation": optional_codec(OBSERVATION),
            "attestations": list_codec(ATTESTATION, MAX_RECALLED_ROUNDS),
        },
    ),
    "noted": (HeartbeatResponse, {"doubtful": FLAG}),
    "deferred": (DeferralResponse, {}),
    "failed": (
        ErrorResponse,
        {"reason_code": text_codec(MAX_CODE_CHARACTERS), "detail": text_codec(MAX_DETAIL_CHARACTERS)},
    ),
}
SIGNED: Mapping[str, FieldCodec] = {"observed": OBSERVATION, "attested": ATTESTATION}
"""Response kinds whose body is one signed message in its bus encoding."""


def encode_request(request: SignerRequest, is_committed: bool = False) -> bytes:
    """Encode a request as a frame. Raises DecodeError if the request exceeds a size limit."""
    kind, body = _pack_body(request, REQUESTS)
    return _encode_frame(kind + COMMITTED_SUFFIX if is_committed else kind, body)


def encode_response(response: SignerResponse) -> bytes:
    """Encode a response as a frame. Raises DecodeError if the response exceeds a size limit."""
    match response:
        case Observation():
            return _encode_frame("observed", {"message": OBSERVATION.pack(response)})
        case Attestation():
            return _encode_frame("attested", {"message": ATTESTATION.pack(response)})
        case _:
            return _encode_frame(*_pack_body(response, RESPONSES))


def decode_request(data: bytes) -> SignerRequest:
    """Decode a request from a frame without its length prefix. Raises DecodeError."""
    kind, body = _decode_envelope(data)
    request: SignerRequest = _build_message(kind.removesuffix(COMMITTED_SUFFIX), body, REQUESTS)
    return request


def decode_response(data: bytes) -> SignerResponse:
    """Decode a response from a frame without its length prefix. Raises DecodeError."""
    kind, body = _decode_envelope(data)
    if kind in SIGNED:
        message: Observation | Attestation = SIGNED[kind].unpack(body.get("message"))
        return message
    response: SignerResponse = _build_message(kind, body, RESPONSES)
    return response


def frame_length(head: bytes) -> int:
    """Decode a frame's 4-byte length prefix. Raises DecodeError(OVERSIZED)."""
    length = int.from_bytes(head, "big")
    if length > MAX_FRAME_BYTES:
        raise DecodeError(Reason.OVERSIZED, f"A frame has {length} bytes; {MAX_FRAME_BYTES} are allowed.")
    return length


def build_recall_response(
    observation: Observation | None, attestations: tuple[Attestation, ...]
) -> SigningHistory:
    """Build a journal lookup response from the latest rounds that fit within the size limits."""
    latest: list[Attestation] = []
    remaining_bytes = MAX_RECALLED_BYTES
    for attestation in reversed(attestations[-MAX_RECALLED_ROUNDS:]):
        remaining_bytes -= len(encode(attestation))
        if remaining_bytes < 0:
            break
        latest.append(attestation)
    return SigningHistory(observation, tuple(reversed(latest)))


def _pack_body(message: Any, tables: Tables) -> tuple[str, dict[str, object]]:
    (kind, fields) = next(
        (kind, fields) for kind, (message_type, fields) in tables.items() if message_type is type(message)
    )
    values = {name: (shape, getattr(message, name)) for name, shape in fields.items()}
    return kind, {
        name: shape.pack(value)
        for name, (shape, value) in values.items()
        if value is not None or not shape.optional
    }


def _encode_frame(kind: str, body: Mapping[str, object]) -> bytes:
    data: bytes = msgpack.packb({"v": VERSION, "t": kind, "b": body}, use_bin_type=True)
    if len(data) > MAX_FRAME_BYTES:
        raise DecodeError(Reason.OVERSIZED, f"The frame is too large to send: it has {len(data)} bytes.")
    return len(data).to_bytes(LENGTH_BYTES, "big") + data


def _decode_envelope(data: bytes) -> tuple[str, dict[str, Any]]:
    if len(data) > MAX_FRAME_BYTES:
        raise DecodeError(Reason.OVERSIZED, f"The received frame is too large: it has {len(data)} bytes.")
    try:
        envelope = unpack(
            data,
            MAX_VALUES,
            max_array_len=MAX_RECALLED_ROUNDS,
            max_map_len=MAX_RECALLED_ROUNDS,
            max_str_len=MAX_DETAIL_CHARACTERS * 4,
            max_bin_len=MAX_MESSAGE_BYTES,
        )
    except ValueError as error:
        raise malformed_error(f"The frame is not valid msgpack or exceeds a limit: {error}.") from error
    if not isinstance(envelope, dict):
        raise malformed_error("The frame's envelope is not a msgpack map.")
    version = envelope.get("v")
    kind = envelope.get("t")
    body = envelope.get("b")
    if type(version) is not int or version < 1 or not isinstance(kind, str) or not isinstance(body, dict):
        raise malformed_error("The frame's envelope lacks a valid version (`v`), kind (`t`) or body (`b`).")
    if version > VERSION:
        raise DecodeError(
            Reason.UNSUPPORTED_VERSION,
            f"The peer uses protocol version {version}; this release supports version {VERSION}.",
        )
    return kind, body


def _build_message(kind: str, body: Mapping[str, Any], tables: Tables) -> Any:
    if kind not in tables:
        raise DecodeError(Reason.UNKNOWN_MESSAGE, f"Unknown message kind {kind[:MAX_CODE_CHARACTERS]!r}.")
    make, fields = tables[kind]
    missing = [name for name, shape in fields.items() if name not in body and not shape.optional]
    if missing:
        raise malformed_error(f"The {kind} message lacks required fields: {', '.join(missing)}.")
    return make(**{name: shape.unpack(body.get(name)) for name, shape in fields.items()})
