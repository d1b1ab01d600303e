"""The wire format: a versioned msgpack envelope, with one table of field codecs per message type.

    {"v": 1, "t": "<kind>", "b": {"<field>": value, …}}

For any input, `decode` returns a message or raises DecodeError, within bounded time and memory. Unknown fields are
ignored, so later releases can add fields without a new version. A newer version is rejected as unsupported, and a
missing or invalid field as malformed.
"""

from collections.abc import Mapping
from typing import Any

import msgpack

from hourglass.certificate.slots import MAX_TASK_BYTES
from hourglass.errors import DecodeError
from hourglass.reasons import Reason
from hourglass.workflow.limits import MAX_STREAM_TICKS, MAX_TICKS
from messages.fields import (
    ADDRESS,
    ATTESTED,
    CERTIFIED_TICK,
    DEPENDENCY_RESULTS,
    ECDSA_SIGNATURE,
    KEYED_VALUES,
    MAX_CODE_CHARACTERS,
    MAX_DETAIL_CHARACTERS,
    MAX_FRAMES_CHARACTERS,
    MAX_OPERATORS,
    MSGPACK_UINT,
    OBSERVATION_SLOT,
    OBSERVED,
    OPERATOR_BITMAP,
    OPERATOR_SET,
    PAYLOAD,
    PHASE_CERTIFICATES,
    RESULT,
    SIGNATURE,
    SIGNED_OBSERVATION,
    SLOT,
    TRIGGER_DATA,
    UINT32_FIELD,
    WORD,
    FieldCodec,
    integer_codec,
    list_codec,
    malformed_error,
    optional_codec,
    text_codec,
)
from messages.types import (
    Attestation,
    HandoverRequest,
    Observation,
    PhaseRequest,
    Proposal,
    Refusal,
    ReportRequest,
    SeriesProposal,
    ShortProposal,
    TickCertificate,
)

VERSION = 1
MAX_MESSAGE_BYTES = 1_048_576
"""The maximum size of an encoded message, which equals the default limit of NATS.

Most messages are under 1 kB. A proposal with 1,024 small observations has 130 kB.
"""
MAX_RESPONSE_BYTES = MAX_TASK_BYTES + 4_096
"""The maximum size of an agent's response. The limit fits the largest result of a task, plus the other fields."""
MAX_NESTED_LENGTH = 2_048
"""The maximum length of any list or map in a message."""
MAX_VALUES = 16_384
"""The maximum total number of values in a message's lists and maps.

A proposal with 1,024 observations uses a third of this limit.
"""

Message = (
    PhaseRequest
    | ReportRequest
    | HandoverRequest
    | Proposal
    | ShortProposal
    | TickCertificate
    | SeriesProposal
    | Observation
    | Attestation
    | Refusal
)

MESSAGE_CODECS: Mapping[str, tuple[type[Any], Mapping[str, FieldCodec]]] = {
    "phase_request": (
        PhaseRequest,
        {
            "slot": OBSERVATION_SLOT,
            "operator_set": OPERATOR_SET,
            "reference_timestamp": UINT32_FIELD,
            "inputs_hash": WORD,
            "payload": PAYLOAD,
            "dependency_results": DEPENDENCY_RESULTS,
            "trigger_data": TRIGGER_DATA,
            "wanted": list_codec(ADDRESS, MAX_OPERATORS),
            "aggregator": ADDRESS,
            "certified": PHASE_CERTIFICATES,
            "round": optional_codec(UINT32_FIELD),
            "outdated": optional_codec(list_codec(ADDRESS, MAX_OPERATORS)),
            "paced": optional_codec(UINT32_FIELD),
        },
    ),
    "report_request": (
        ReportRequest,
        {
            "slot": OBSERVATION_SLOT,
            "operator_set": OPERATOR_SET,
            "chain_id": integer_codec(MSGPACK_UINT),
            "execution_id": WORD,
            "phase_index": UINT32_FIELD,
            "number": integer_codec(MSGPACK_UINT),
            "result": RESULT,
            "wanted": list_codec(ADDRESS, MAX_OPERATORS),
            "aggregator": ADDRESS,
        },
    ),
    "handover_request": (
        HandoverRequest,
        {
            "slot": OBSERVATION_SLOT,
            "operator_set": OPERATOR_SET,
            "successor": UINT32_FIELD,
            "wanted": list_codec(ADDRESS, MAX_OPERATORS),
            "aggregator": ADDRESS,
        },
    ),
    "proposal": (
        Proposal,
        {
            "slot": SLOT,
            "operator_set": OPERATOR_SET,
            "inputs_hash": WORD,
            "observations": list_codec(SIGNED_OBSERVATION, MAX_OPERATORS),
            "aggregator": ADDRESS,
            "signature": ECDSA_SIGNATURE,
            "certified": PHASE_CERTIFICATES,
        },
    ),
    "short_proposal": (
        ShortProposal,
        {
            "slot": SLOT,
            "operator_set": OPERATOR_SET,
            "inputs_hash": WORD,
            "observers": OPERATOR_BITMAP,
            "value": OBSERVED,
            "aggregator": ADDRESS,
            "signature": ECDSA_SIGNATURE,
        },
    ),
    "tick_certificate": (
        TickCertificate,
        {
            "slot": OBSERVATION_SLOT,
            "operator_set": OPERATOR_SET,
            "inputs_hash": WORD,
            "certified": CERTIFIED_TICK,
        },
    ),
    "series_proposal": (
        SeriesProposal,
        {
            "slot": SLOT,
            "operator_set": OPERATOR_SET,
            "inputs_hash": WORD,
            "ticks": integer_codec(MAX_STREAM_TICKS),
            "certified": list_codec(CERTIFIED_TICK, MAX_TICKS),
            "aggregator": ADDRESS,
            "signature": ECDSA_SIGNATURE,
        },
    ),
    "observation": (
        Observation,
        {
            "slot": OBSERVATION_SLOT,
            "operator_set": OPERATOR_SET,
            "inputs_hash": WORD,
            "observation": SIGNED_OBSERVATION,
            "dropped": optional_codec(text_codec(MAX_DETAIL_CHARACTERS)),
            "revision": optional_codec(UINT32_FIELD),
        },
    ),
    "attestation": (
        Attestation,
        {
            "slot": SLOT,
            "operator_set": OPERATOR_SET,
            "operator": ADDRESS,
            "inputs_hash": WORD,
            "reference_timestamp": UINT32_FIELD,
            "result": ATTESTED,
            "signature": SIGNATURE,
            "values": KEYED_VALUES,
            "dropped": optional_codec(text_codec(MAX_DETAIL_CHARACTERS)),
            "code_ms": optional_codec(UINT32_FIELD),
        },
    ),
    "refusal": (
        Refusal,
        {
            "slot": OBSERVATION_SLOT,
            "operator_set": OPERATOR_SET,
            "operator": ADDRESS,
            "reason_code": text_codec(MAX_CODE_CHARACTERS),
            "detail": text_codec(MAX_DETAIL_CHARACTERS),
            "omitted": optional_codec(list_codec(CERTIFIED_TICK, MAX_TICKS)),
            "frames": optional_codec(text_codec(MAX_FRAMES_CHARACTERS)),
            "outage": optional_codec(text_codec(MAX_CODE_CHARACTERS)),
            "step": optional_codec(text_codec(MAX_CODE_CHARACTERS)),
        },
    ),
}
"""The class and field codecs of each message type. Field names on the wire match the dataclass fields."""

KINDS: Mapping[type[Any], str] = {message: kind for kind, (message, _) in MESSAGE_CODECS.items()}
_packer = msgpack.Packer(use_bin_type=True)
"""A shared packer, because creating one takes longer than packing a message."""
PACKS = {
    kind: tuple((name, field.pack, field.optional) for name, field in fields.items())
    for kind, (_, fields) in MESSAGE_CODECS.items()
}
UNPACKS = {
    kind: tuple((name, field.unpack) for name, field in fields.items())
    for kind, (_, fields) in MESSAGE_CODECS.items()
}


def encode(message: Message) -> bytes:
    """Encode a message. Raises DecodeError if the message exceeds a limit that `decode` enforces."""
    kind = KINDS[type(message)]
    body = {
        name: pack(value)
        for name, pack, is_optional in PACKS[kind]
        if (value := getattr(message, name)) is not None or not is_optional
    }
    data: bytes = _packer.pack({"v": VERSION, "t": kind, "b": body})
    if len(data) > MAX_MESSAGE_BYTES:
        raise DecodeError(
            Reason.OVERSIZED, f"The message has {len(data)} bytes, which exceeds the size limit."
        )
    return data


def decode(data: bytes) -> Message:
    """Decode a message. Raises DecodeError(OVERSIZED | MALFORMED | UNSUPPORTED_VERSION | UNKNOWN_MESSAGE)."""
    envelope = _unpack(data)
    version = envelope.get("v")
    kind = envelope.get("t")
    body = envelope.get("b")
    if type(version) is not int or version < 1:
        raise malformed_error("The envelope has no version.")
    if version > VERSION:
        raise DecodeError(
            Reason.UNSUPPORTED_VERSION,
            f"The message has version {version}, but this node supports version {VERSION}.",
        )
    if not isinstance(kind, str) or not isinstance(body, dict):
        raise malformed_error("The envelope has no kind or no body.")
    if kind not in MESSAGE_CODECS:
        raise DecodeError(
            Reason.UNKNOWN_MESSAGE, f"The message type {kind[:MAX_CODE_CHARACTERS]!r} is unknown."
        )
    message_class, fields = MESSAGE_CODECS[kind]
    if not fields.keys() <= body.keys():
        missing = [name for name, field in fields.items() if name not in body and not field.optional]
        if missing:
            raise malformed_error(f"{kind} lacks {', '.join(missing)}.")
    message: Message = message_class(**{name: unpack(body.get(name)) for name, unpack in UNPACKS[kind]})
    return message


def _unpack(data: bytes) -> dict[str, Any]:
    if len(data) > MAX_MESSAGE_BYTES:
        raise DecodeError(
            Reason.OVERSIZED, f"The message has {len(data)} bytes, which exceeds the size limit."
        )
    try:
        envelope = unpack(data, MAX_VALUES, max_array_len=MAX_NESTED_LENGTH, max_map_len=MAX_NESTED_LENGTH)
    except ValueError as error:
        raise malformed_error(
            f"The message is not valid msgpack, or exceeds a decoding limit: {error}."
        ) from error
    if not isinstance(envelope, dict):
        raise malformed_error("The envelope is not a map.")
    return envelope


def unpack(data: bytes, most_values: int, **limits: int) -> Any:
    """Decode untrusted msgpack data. Raises ValueError if the data is invalid or exceeds a limit.

    The limits are needed because a small message can describe a huge number of objects. Creating these objects would
    block the event loop.

    Args:
        data: The msgpack bytes.
        most_values: The maximum total number of lists, maps and elements.
        **limits: Further arguments for `msgpack.unpackb`, such as `max_array_len`.
    """
    remaining = most_values

    def count(container: Any) -> Any:
        nonlocal remaining
        remaining -= 1 + len(container)
        if remaining < 0:
            raise ValueError
        return container

    # Skip counting for short input: each value takes at least a byte, and counts at most twice (container and element).
    hook = count if 2 * len(data) > most_values else None
    try:
        return msgpack.unpackb(
            data,
            raw=False,
            strict_map_key=True,
            max_ext_len=0,
            list_hook=hook,
            object_hook=hook,
            **limits,
        )
    except (ValueError, TypeError, msgpack.UnpackException, RecursionError) as error:
        problem = f"it has more than {most_values:,} values" if remaining < 0 else type(error).__name__
        raise ValueError(problem) from error
