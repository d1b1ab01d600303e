"""Defines how each part of a recording is encoded in msgpack, using the field codecs in `messages.fields`."""

from collections.abc import Callable, Mapping
from dataclasses import fields
from typing import Any

from hourglass.bls.curve import G1_BYTES, G2_BYTES, G1Point, G2Point
from hourglass.bls.signatures import default_backend
from hourglass.certificate.ecdsa_table import EcdsaOperator, EcdsaOperatorTable
from hourglass.certificate.operator_table import Operator, OperatorTable
from hourglass.workflow.conditions.trigger_encoding import MAX_CONDITION_BYTES
from hourglass.workflow.definition import (
    MAX_PAYLOAD_BYTES,
    MAX_PHASES,
    MAX_RESULT_BYTES,
    MAX_TRIGGER_DATA_BYTES,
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
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.validation import MAX_METADATA_BYTES, MAX_NAME_BYTES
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

MAX_TRIGGERS = 16
"""The contract's limit on the number of trigger accounts per workflow."""
MAX_WEIGHT_TYPES = 16
"""Maximum number of stake weight types in an operator table."""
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

_G1, _G2 = fixed_bytes(G1_BYTES), fixed_bytes(G2_BYTES)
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
