"""The file format of a recording, which can be replayed on any machine.

The file is the msgpack map `{"v": 1, "t": "recording", "h": keccak256(content), "z": zlib(content)}`, where `content`
is the msgpack encoding of the recording's fields. docs/reference/local-networks.md lists them.

Messages are stored as they were sent, with their signatures, so readers need not trust the file's author. The hash
detects corruption, and a replay detects content that was altered and hashed again.
"""

import zlib
from collections.abc import Callable, Mapping
from dataclasses import fields
from typing import Any

import msgpack

from hourglass.bls.curve import G1_BYTES, G2_BYTES, G1Point, G2Point
from hourglass.bls.signatures import default_backend
from hourglass.certificate.ecdsa_table import EcdsaOperator, EcdsaOperatorTable
from hourglass.certificate.operator_table import Operator, OperatorTable
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError, DecodeError, DefinitionError
from hourglass.reasons import Reason
from hourglass.replay.attempts import check_recording
from hourglass.replay.recording import RecordedEvent, RecordedMessage, Recording
from hourglass.workflow.conditions.trigger_encoding import MAX_CONDITION_BYTES
from hourglass.workflow.definition import (
    FailurePolicy,
    PhaseDefinition,
    PhaseOptions,
    RegisteredWorkflow,
    TriggerMode,
    WorkflowDefinition,
)
from hourglass.workflow.execution.events import (
    ConditionalTriggerActivated,
    ExecutionEvent,
    PhaseCompleted,
    PhaseFailed,
    PhaseFellBack,
    PhaseGivenUp,
    PhaseSkipped,
    PhaseStarted,
    PhaseTimedOut,
    WorkflowCancelled,
    WorkflowCompleted,
    WorkflowExecutionStarted,
    WorkflowFailed,
)
from hourglass.workflow.identifiers import WORD_BYTES
from hourglass.workflow.limits import MAX_PAYLOAD_BYTES, MAX_PHASES, MAX_RESULT_BYTES, MAX_TRIGGER_DATA_BYTES
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.validation import MAX_ATTEMPTS, MAX_METADATA_BYTES, MAX_NAME_BYTES, validate
from messages import wire
from messages.fields import (
    ADDRESS,
    MAX_OPERATORS,
    MSGPACK_UINT,
    OPERATOR_SET,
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
from messages.wire import unpack

MAX_TRIGGERS = 16
"""The contract's limit on the number of trigger accounts per workflow."""
MAX_WEIGHT_TYPES = 16
MAX_ERROR_CHARACTERS = 128
MAX_CERTIFICATE_BYTES = 1_048_576
"""The maximum size of a certificate in a recording, in bytes.

A certificate holds a proof for each operator that did not sign. The limit allows a thousand proofs of a thousand bytes
each.
"""


def _unpack_bool(value: object) -> bool:
    if type(value) is not bool:
        raise malformed_error("Expected true or false.")
    return value


def _enum_shape(kind: Callable[[int], Any], maximum: int) -> FieldCodec:
    shape = integer_codec(maximum)
    return FieldCodec(int, lambda value: kind(shape.unpack(value)), shape.schema)


def dataclass_shape(kind: type[Any], *shapes: FieldCodec) -> FieldCodec:
    """Build a codec that encodes a dataclass as the list of its fields. Fields with `compare=False` are left out."""
    names = [field.name for field in fields(kind) if field.compare]
    named = dict(zip(names, shapes, strict=True))
    return record_codec(kind, lambda value: tuple(getattr(value, name) for name in names), **named)


BOOLEAN = FieldCodec(_unpack_bool, _unpack_bool, {"type": "boolean"})
TIME = integer_codec(MSGPACK_UINT)
UINT256 = FieldCodec(
    lambda value: value.to_bytes(WORD_BYTES, "big"),
    lambda value: int.from_bytes(WORD.unpack(value), "big"),
    WORD.schema,
)
"""Encodes a uint256 as 32 bytes, because it is too large for a msgpack integer."""
INDEX = UINT32_FIELD
WEIGHTS = list_codec(UINT256, MAX_WEIGHT_TYPES)

# ── The definition ────────────────────────────────────────────────────────────────────────────────────

OPTIONS = dataclass_shape(
    PhaseOptions,
    optional_codec(ADDRESS),
    UINT32_FIELD,
    _enum_shape(FailurePolicy, max(FailurePolicy)),
    INDEX,
    _enum_shape(TriggerMode, max(TriggerMode)),
    BOOLEAN,
)
PHASE = dataclass_shape(
    PhaseDefinition,
    text_codec(MAX_NAME_BYTES),
    _enum_shape(PhaseType, max(PhaseType)),
    UINT32_FIELD,
    list_codec(INDEX, MAX_PHASES),
    bounded_bytes(MAX_CONDITION_BYTES),
    UINT32_FIELD,
    bounded_bytes(MAX_METADATA_BYTES),
    UINT256,
    UINT32_FIELD,
    OPTIONS,
)
DEFINITION = dataclass_shape(
    WorkflowDefinition, text_codec(MAX_NAME_BYTES), list_codec(PHASE, MAX_PHASES), UINT32_FIELD
)
WORKFLOW = dataclass_shape(
    RegisteredWorkflow,
    WORD,
    ADDRESS,
    UINT32_FIELD,
    WORD,
    ADDRESS,
    list_codec(ADDRESS, MAX_TRIGGERS),
    DEFINITION,
)

# ── Operator tables ───────────────────────────────────────────────────────────────────────────────────

_G1 = fixed_bytes(G1_BYTES)
_G2 = fixed_bytes(G2_BYTES)
G1 = FieldCodec(G1Point.to_bytes, lambda value: G1Point.from_bytes(_G1.unpack(value)), _G1.schema)
G2 = FieldCodec(
    G2Point.to_bytes, lambda value: G2Point.from_bytes(_G2.unpack(value), default_backend()), _G2.schema
)
BN254_TABLE = dataclass_shape(
    OperatorTable,
    OPERATOR_SET,
    UINT32_FIELD,
    TIME,
    list_codec(dataclass_shape(Operator, ADDRESS, G1, G2, WEIGHTS), MAX_OPERATORS),
)
ECDSA_TABLE = dataclass_shape(
    EcdsaOperatorTable,
    OPERATOR_SET,
    UINT32_FIELD,
    TIME,
    list_codec(dataclass_shape(EcdsaOperator, ADDRESS, ADDRESS, WEIGHTS), MAX_OPERATORS),
    WORD,
)
ECDSA_TABLE_FIELDS = len(fields(EcdsaOperatorTable))
TABLE = FieldCodec(
    lambda table: (BN254_TABLE if isinstance(table, OperatorTable) else ECDSA_TABLE).pack(table),
    lambda value: (
        ECDSA_TABLE if isinstance(value, list) and len(value) == ECDSA_TABLE_FIELDS else BN254_TABLE
    ).unpack(value),
    {"oneOf": [BN254_TABLE, ECDSA_TABLE]},
)
"""The encoding of an operator table. A BN254 table has four fields, and an ECDSA table adds the domain separator."""

# ── Events ────────────────────────────────────────────────────────────────────────────────────────────

_PHASE_FIELDS = (WORD, INDEX)
_ATTEMPT_FIELDS = (WORD, INDEX, UINT32_FIELD)
EVENTS: Mapping[type[Any], FieldCodec] = {
    kind: dataclass_shape(kind, *shapes)
    for kind, shapes in {
        WorkflowExecutionStarted: (WORD, WORD, ADDRESS, bounded_bytes(MAX_PAYLOAD_BYTES)),
        PhaseStarted: (*_ATTEMPT_FIELDS, OPERATOR_SET, UINT32_FIELD, TIME, WORD, BOOLEAN),
        ConditionalTriggerActivated: (*_ATTEMPT_FIELDS, ADDRESS, bounded_bytes(MAX_TRIGGER_DATA_BYTES), WORD),
        PhaseCompleted: (
            *_ATTEMPT_FIELDS,
            UINT32_FIELD,
            bounded_bytes(MAX_RESULT_BYTES),
            UINT256,
            UINT256,
            ADDRESS,
        ),
        PhaseFailed: (*_ATTEMPT_FIELDS, text_codec(MAX_ERROR_CHARACTERS)),
        PhaseTimedOut: (*_ATTEMPT_FIELDS, TIME),
        PhaseSkipped: _ATTEMPT_FIELDS,
        PhaseFellBack: (*_PHASE_FIELDS, INDEX),
        PhaseGivenUp: _PHASE_FIELDS,
        WorkflowCompleted: (WORD,),
        WorkflowFailed: _PHASE_FIELDS,
        WorkflowCancelled: (WORD, ADDRESS),
    }.items()
}
EVENT_NAMES = {kind.__name__: shape for kind, shape in EVENTS.items()}


def _read_event(value: object) -> ExecutionEvent:
    match value:
        case [str(name), packed_fields] if name in EVENT_NAMES:
            event: ExecutionEvent = EVENT_NAMES[name].unpack(packed_fields)
            return event
        case _:
            raise malformed_error("Expected an event's name and its fields.")


EVENT = FieldCodec(
    lambda event: [type(event).__name__, EVENTS[type(event)].pack(event)],
    _read_event,
    {"type": "array", "minItems": 2, "maxItems": 2},
)
"""Encodes an event as its contract name, then its fields in the order of `hourglass.workflow.execution.events`."""


VERSION = 1
KIND = "recording"
MAX_CONTENT_BYTES = 64 * 1024 * 1024
"""The maximum uncompressed size of a recording, in bytes. It fits a week of hourly ticks with a hundred operators."""
MAX_FILE_BYTES = MAX_CONTENT_BYTES
MAX_MESSAGES = 262_144
MAX_VALUES = 8 * 1024 * 1024
"""Maximum total number of list and map entries. Otherwise a file of a few kilobytes could use gigabytes of memory."""
MAX_AGGREGATORS = 1_024
MAX_EVENTS = 4 * MAX_PHASES * MAX_ATTEMPTS
"""Maximum number of events in a recording.

The limit allows four events per attempt: its start, its trigger, its end and a follow-up such as a fallback.
"""

MESSAGE_AT = integer_codec(2**32 * 1_000 - 1)
"""The codec for a message's time in Unix milliseconds. The range is limited so that a float can hold the time
accurately.
"""
_BYTES = bounded_bytes(wire.MAX_MESSAGE_BYTES)
MESSAGE = FieldCodec(wire.encode, lambda value: wire.decode(_BYTES.unpack(value)), _BYTES.schema)
RECORDING = dataclass_shape(
    Recording,
    integer_codec(MSGPACK_UINT),
    ADDRESS,
    TIME,
    WORKFLOW,
    list_codec(ADDRESS, MAX_AGGREGATORS),
    list_codec(dataclass_shape(RecordedEvent, TIME, EVENT, bounded_bytes(MAX_CERTIFICATE_BYTES)), MAX_EVENTS),
    list_codec(TABLE, MAX_PHASES * MAX_ATTEMPTS),
    list_codec(dataclass_shape(RecordedMessage, MESSAGE_AT, MESSAGE), MAX_MESSAGES),
)


def encode_recording(recording: Recording) -> bytes:
    """Encode a recording as a file. Raises `ConfigError(RECORDING_UNUSABLE)` if the recording is too large."""
    try:
        content: bytes = msgpack.packb(RECORDING.pack(recording), use_bin_type=True)
    except DecodeError as error:
        raise _unusable_error(error.detail) from error
    if len(content) > MAX_CONTENT_BYTES:
        raise _unusable_error(
            f"The recording has {len(content)} bytes, but the limit is {MAX_CONTENT_BYTES}."
        )
    return wrap_content(content)


def wrap_content(content: bytes) -> bytes:
    """Compress the content and wrap it in the file envelope with its version and hash."""
    file = {
        "v": VERSION,
        "t": KIND,
        "h": keccak(content),
        "z": zlib.compress(content, zlib.Z_BEST_COMPRESSION),
    }
    data: bytes = msgpack.packb(file, use_bin_type=True)
    return data


def decode_recording(data: bytes) -> Recording:
    """Decode and validate a recording file. Raises `ConfigError(RECORDING_UNUSABLE)` if the file is invalid.

    The returned recording can be replayed: its events are in a valid order, and every attempt has its operator table.
    """
    if len(data) > MAX_FILE_BYTES:
        raise _unusable_error(f"The file has {len(data)} bytes, but the limit is {MAX_FILE_BYTES}.")
    content = unwrap_content(data)
    try:
        recording: Recording = RECORDING.unpack(_unpack_msgpack(content))
        validate(recording.workflow.definition)
        check_recording(recording)
    except (DecodeError, DefinitionError) as error:
        raise _unusable_error(error.detail) from error
    except ValueError as error:
        raise _unusable_error(f"{error}.") from error
    return recording


def unwrap_content(data: bytes) -> bytes:
    """Extract a file's content and verify its hash. Raises `ConfigError(RECORDING_UNUSABLE)`."""
    file = _unpack_msgpack(data)
    if not isinstance(file, dict) or file.get("t") != KIND:
        raise _unusable_error("The file is not a recording.")
    version = file.get("v")
    packed = file.get("z")
    expected = file.get("h")
    if type(version) is not int or version != VERSION:
        raise _unusable_error(
            f"The file has format version {str(version)[:20]}, but this release reads only version {VERSION}."
        )
    if not isinstance(packed, bytes) or not isinstance(expected, bytes):
        raise _unusable_error("The file lacks its content or its hash.")
    content = _decompress(packed)
    if keccak(content) != expected:
        stored_hash = expected[:WORD_BYTES].hex()
        raise _unusable_error(
            f"The content hashes to 0x{keccak(content).hex()}, but the file's stored hash is 0x{stored_hash}."
        )
    return content


def _decompress(packed: bytes) -> bytes:
    decompressor = zlib.decompressobj()
    try:
        content = decompressor.decompress(packed, MAX_CONTENT_BYTES)
    except zlib.error as error:
        raise _unusable_error(f"The compressed content is damaged: {error}.") from error
    if not decompressor.eof or decompressor.unused_data:
        raise _unusable_error(
            "The compressed content is truncated, has trailing data, or expands to more than "
            f"{MAX_CONTENT_BYTES} bytes."
        )
    return content


def _unpack_msgpack(data: bytes) -> Any:
    try:
        return unpack(data, MAX_VALUES, max_array_len=MAX_MESSAGES, max_map_len=len("vthz"))
    except ValueError as error:
        raise _unusable_error(
            f"The data is not valid msgpack or exceeds the size limits: {error}."
        ) from error


def _unusable_error(detail: str) -> ConfigError:
    return ConfigError(Reason.RECORDING_UNUSABLE, detail)
