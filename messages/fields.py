"""Codecs that convert message fields to and from msgpack values and enforce their bounds."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache
from operator import attrgetter
from typing import Any

from hourglass.certificate.digests import SignedObservation
from hourglass.certificate.phase_certificates import CertifiedTick, PhaseCertificate
from hourglass.certificate.slots import ContractKind, ObservationSlot, report_slot, task_slot
from hourglass.errors import DecodeError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address, OperatorSetId
from hourglass.workflow.limits import (
    MAX_KEYED_OBSERVATION_BYTES,
    MAX_PHASES,
    MAX_RESULT_BYTES,
    MAX_SIGNED_TICK_BYTES,
    MAX_STREAM_TICKS,
    MAX_TREE_BYTES,
    MAX_TRIGGER_DATA_BYTES,
)

MAX_OPERATORS = 1_024
"""The maximum number of operators in an operator set that certificates support."""
MAX_DETAIL_CHARACTERS = 256
"""The maximum length of a refusal's detail. Longer explanations belong in the operator's own log."""
MAX_FRAMES_CHARACTERS = 1_024
"""The maximum length of the stack frames in a refusal."""
MAX_CODE_CHARACTERS = 64
MAX_SPECULATIVE_CERTIFICATES = 16
"""The maximum number of unmined certificates in a speculative request. One transaction can submit this many."""
MAX_CERTIFICATE_BYTES = 131_072
"""The maximum certificate size, which is the size limit of a transaction."""
UINT32 = 2**32 - 1
MSGPACK_UINT = 2**64 - 1
"""The largest integer that msgpack can encode. Real chain IDs are far smaller."""
ECDSA_SIGNATURE_BYTES = 65
BLS_SIGNATURE_BYTES = 64
TASK_SLOT_FIELDS = 3
REPORT_SLOT_FIELDS = 4
DECODE_CACHE_SIZE = 4_096
"""The number of entries in each cache of decoded slots, operator sets and addresses.

The number is larger than a busy node needs at any one time.
"""


@dataclass(frozen=True, slots=True)
class FieldCodec:
    """A field codec. `pack` returns a msgpack value, and `unpack` raises DecodeError for an invalid value."""

    pack: Callable[[Any], object]
    unpack: Callable[[object], Any]
    schema: Mapping[str, Any]
    """The field's JSON Schema (draft 7), used to generate documentation.

    The schema describes bytes as strings. A nested schema may be given as another `FieldCodec`.
    """
    optional: bool = False
    """True if the field is omitted from the message when its value is None.

    A missing optional field decodes as None, so messages from earlier releases stay valid.
    """


def malformed_error(detail: str) -> DecodeError:
    """Build the DecodeError for a malformed field."""
    return DecodeError(Reason.MALFORMED, detail)


def integer_codec(most: int) -> FieldCodec:
    """Return a codec for integers from 0 to `most`."""

    def unpack(value: object) -> int:
        if type(value) is not int or not 0 <= value <= most:
            raise malformed_error(f"Expected an integer from 0 to {most}.")
        return value

    return FieldCodec(unpack, unpack, {"type": "integer", "minimum": 0, "maximum": most})


def _bytes_schema(minimum: int, most: int) -> Mapping[str, Any]:
    return {"type": "string", "format": "binary", "minLength": minimum, "maxLength": most}


def fixed_bytes(*lengths: int) -> FieldCodec:
    """Return a codec for bytes with one of the given lengths."""

    def unpack(value: object) -> bytes:
        if not isinstance(value, bytes) or len(value) not in lengths:
            raise malformed_error(f"Expected {' or '.join(map(str, lengths))} bytes.")
        return value

    schemas = [_bytes_schema(length, length) for length in lengths]
    return FieldCodec(unpack, unpack, schemas[0] if len(schemas) == 1 else {"oneOf": schemas})


def _oversized_error(subject: str, count: int, unit: str, most: int) -> DecodeError:
    return DecodeError(Reason.OVERSIZED, f"{subject} has {count} {unit}, but at most {most} are allowed.")


def bounded_bytes(length: int) -> FieldCodec:
    """Return a codec for bytes with a maximum length."""

    def unpack(value: object) -> bytes:
        if not isinstance(value, bytes):
            raise malformed_error("Expected bytes.")
        if len(value) > length:
            raise _oversized_error("A field", len(value), "bytes", length)
        return value

    return FieldCodec(unpack, unpack, _bytes_schema(0, length))


def text_codec(length: int) -> FieldCodec:
    """Return a codec for strings with a maximum length."""

    def unpack(value: object) -> str:
        if not isinstance(value, str):
            raise malformed_error("Expected text.")
        if len(value) > length:
            raise _oversized_error("A string", len(value), "characters", length)
        return value

    return FieldCodec(unpack, unpack, {"type": "string", "maxLength": length})


def list_codec(shape: FieldCodec, most: int) -> FieldCodec:
    """Return a codec for lists with a maximum length."""

    def pack(values: tuple[Any, ...]) -> object:
        return [shape.pack(value) for value in bounded(values)]

    def unpack(value: object) -> tuple[Any, ...]:
        if not isinstance(value, list):
            raise malformed_error("Expected a list.")
        return tuple(shape.unpack(item) for item in bounded(value))

    def bounded(values: Any) -> Any:
        if len(values) > most:
            raise _oversized_error("A list", len(values), "entries", most)
        return values

    return FieldCodec(pack, unpack, {"type": "array", "items": shape, "maxItems": most})


def record_codec(
    make: Callable[..., Any], take: Callable[[Any], tuple[Any, ...]], **fields: FieldCodec
) -> FieldCodec:
    """Return a codec for a record encoded as a fixed-order list. Field names are used only for documentation."""
    packs = tuple(shape.pack for shape in fields.values())
    unpacks = tuple(shape.unpack for shape in fields.values())

    def pack(value: Any) -> object:
        return [pack(part) for pack, part in zip(packs, take(value), strict=True)]

    def unpack(value: object) -> Any:
        if not isinstance(value, list) or len(value) != len(unpacks):
            raise malformed_error(f"Expected {len(unpacks)} fields.")
        return make(*[unpack(part) for unpack, part in zip(unpacks, value, strict=True)])

    items = [{"title": name, "allOf": [shape]} for name, shape in fields.items()]
    return FieldCodec(
        pack, unpack, {"type": "array", "items": items, "minItems": len(items), "maxItems": len(items)}
    )


def with_decode_cache(shape: FieldCodec) -> FieldCodec:
    """Return a copy of a record codec that caches decoded values. Use it for values that many messages repeat.

    Python treats 1, 1.0 and True as equal, but only 1 is a valid integer field. The cache therefore compares types too.
    """
    read = lru_cache(DECODE_CACHE_SIZE, typed=True)(lambda *parts: shape.unpack([*parts]))

    def unpack(value: object) -> Any:
        try:
            return read(*value) if isinstance(value, list) else shape.unpack(value)
        except TypeError:  # a nested list or map is not hashable
            return shape.unpack(value)

    return replace(shape, unpack=unpack)


def with_pair_decode_cache(shape: FieldCodec) -> FieldCodec:
    """Return a copy of a record codec that caches decoded values, for a record with two fields: a list and a scalar."""
    read = lru_cache(DECODE_CACHE_SIZE, typed=True)(lambda last, *first: shape.unpack([[*first], last]))

    def unpack(value: Any) -> Any:
        try:
            first, last = value
            return read(last, *first)
        except TypeError, ValueError:  # the value has another structure or is not hashable
            return shape.unpack(value)

    return replace(shape, unpack=unpack)


def optional_codec(shape: FieldCodec) -> FieldCodec:
    """Return a codec that also accepts None."""
    return FieldCodec(
        lambda value: None if value is None else shape.pack(value),
        lambda value: None if value is None else shape.unpack(value),
        {"oneOf": [shape, {"type": "null"}]},
        optional=True,
    )


UINT32_FIELD = integer_codec(UINT32)
WORD = fixed_bytes(WORD_BYTES)
_ADDRESS = fixed_bytes(ADDRESS_BYTES)
_address = lru_cache(DECODE_CACHE_SIZE)(Address)
ADDRESS = FieldCodec(bytes, lambda value: _address(_ADDRESS.unpack(value)), _ADDRESS.schema)
PAYLOAD = bounded_bytes(ContractKind.TASK.max_payload_bytes)
"""The codec for the payload of a phase or task.

The codec applies the size limit for tasks, which is the larger limit. A phase's payload needs no stricter limit here,
because agents verify it against the on-chain hash.
"""
RESULT = bounded_bytes(MAX_RESULT_BYTES)
ATTESTED = bounded_bytes(ContractKind.TASK.max_result_bytes)
KEYED_VALUES = optional_codec(bounded_bytes(MAX_TREE_BYTES))
OBSERVED = bounded_bytes(MAX_KEYED_OBSERVATION_BYTES)
"""The codec for an observed value. It allows the largest size that any phase can have.

Agents and aggregators separately enforce each attempt's own `observation_limit`.
"""
ECDSA_SIGNATURE = fixed_bytes(ECDSA_SIGNATURE_BYTES)
SIGNATURE = fixed_bytes(BLS_SIGNATURE_BYTES, ECDSA_SIGNATURE_BYTES)
"""The codec for an operator's BLS or ECDSA signature. The operator table determines which type is expected."""
OPERATOR_SET = with_decode_cache(record_codec(OperatorSetId, tuple, avs=ADDRESS, number=UINT32_FIELD))
PHASE_SLOT = with_decode_cache(
    record_codec(
        ObservationSlot,
        attrgetter("chain_id", "state_machine", "execution_id", "phase_index", "attempt", "tick"),
        chain_id=integer_codec(MSGPACK_UINT),
        state_machine=ADDRESS,
        execution_id=WORD,
        phase_index=UINT32_FIELD,
        attempt=UINT32_FIELD,
        tick=UINT32_FIELD,
    )
)
TASK_SLOT = with_decode_cache(
    record_codec(
        task_slot,
        attrgetter("chain_id", "state_machine", "execution_id"),
        chain_id=integer_codec(MSGPACK_UINT),
        task_mailbox=ADDRESS,
        task_hash=WORD,
    )
)
REPORT_SLOT = with_decode_cache(
    record_codec(
        report_slot,
        attrgetter("chain_id", "state_machine", "execution_id", "attempt"),
        chain_id=integer_codec(MSGPACK_UINT),
        reports=ADDRESS,
        report_id=WORD,
        reference_timestamp=UINT32_FIELD,
    )
)
SLOT_SHAPES = {
    ContractKind.PHASE: PHASE_SLOT,
    ContractKind.TASK: TASK_SLOT,
    ContractKind.REPORT: REPORT_SLOT,
}
SHORT_SLOTS = {TASK_SLOT_FIELDS: TASK_SLOT, REPORT_SLOT_FIELDS: REPORT_SLOT}
OBSERVATION_SLOT = FieldCodec(
    lambda slot: SLOT_SHAPES[slot.kind].pack(slot),
    lambda value: (SHORT_SLOTS.get(len(value), PHASE_SLOT) if isinstance(value, list) else PHASE_SLOT).unpack(
        value
    ),
    {"oneOf": [PHASE_SLOT, TASK_SLOT, REPORT_SLOT]},
)
"""The codec for an observation slot.

It encodes six fields for a phase, three for a task and four for a report. Omitted fields decode as 0.
"""
SLOT = with_pair_decode_cache(
    record_codec(
        lambda observed, round: observed.in_round(round),
        lambda slot: (slot, slot.round),  # a Slot has all fields of its observation slot
        slot=OBSERVATION_SLOT,
        round=UINT32_FIELD,
    )
)
SIGNED_OBSERVATION = record_codec(
    SignedObservation,
    lambda observation: (observation.operator, observation.value, observation.signature),
    operator=ADDRESS,
    value=OBSERVED,
    signature=fixed_bytes(ECDSA_SIGNATURE_BYTES, ECDSA_SIGNATURE_BYTES + BLS_SIGNATURE_BYTES),
)
DEPENDENCY_RESULTS = list_codec(
    record_codec(
        lambda index, result: (index, result),
        lambda pair: pair,
        phase_index=UINT32_FIELD,
        result=optional_codec(RESULT),
    ),
    MAX_PHASES,
)
PHASE_CERTIFICATES = optional_codec(
    list_codec(
        record_codec(
            PhaseCertificate,
            tuple,
            phase_index=UINT32_FIELD,
            round=UINT32_FIELD,
            result=RESULT,
            certificate=bounded_bytes(MAX_CERTIFICATE_BYTES),
        ),
        MAX_SPECULATIVE_CERTIFICATES,
    )
)
TRIGGER_DATA = optional_codec(bounded_bytes(MAX_TRIGGER_DATA_BYTES))
OPERATOR_BITMAP = bounded_bytes(MAX_OPERATORS // 8)
CERTIFIED_TICK = record_codec(
    CertifiedTick,
    lambda tick: (tick.tick, tick.round, tick.value, tick.signers, tick.signature),
    tick=integer_codec(MAX_STREAM_TICKS),
    round=UINT32_FIELD,
    value=bounded_bytes(MAX_SIGNED_TICK_BYTES),
    signers=OPERATOR_BITMAP,
    signature=bounded_bytes(MAX_OPERATORS * ECDSA_SIGNATURE_BYTES),
)
