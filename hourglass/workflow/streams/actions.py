"""Encodes the calls that a handler returns, in the packed forms that the forwarders read.

    calls  = uint64(chain ID, or 0 for the source chain) ‖ for each call: target ‖ uint16(length) ‖ calldata
    action = forwarder ‖ uint64(block number) ‖ block hash ‖ uint32(gas limit) ‖ calls
    result = calls, or 0xff ‖ uint16(lifetime) ‖ uint40(time of the state that was read) ‖ calls

Without calls, all forms are empty. Operators therefore agree on an idle tick even if they are on different forks.
"""

import struct
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import accumulate
from types import NoneType, UnionType
from typing import Any, Union, get_args, get_origin

from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.encoding.abi_signatures import SELECTOR_BYTES
from hourglass.workflow.encoding.calls import Call
from hourglass.workflow.encoding.value_codecs import ValueType, type_name
from hourglass.workflow.identifiers import WORD_BYTES, ZERO_ADDRESS, Address, BlockNumber
from hourglass.workflow.limits import MAX_ACTION_BYTES, MAX_RESULT_BYTES

ACTION_HEADER = struct.Struct(">20sQ32sI")
CHAIN_ID = struct.Struct(">Q")
CALL_HEADER = struct.Struct(">20sH")
MAX_TICK_CALL_BYTES = MAX_ACTION_BYTES - ACTION_HEADER.size - CHAIN_ID.size
"""The room for a tick's calls, each of which takes 22 bytes more than its calldata."""
TERMS_MARKER = b"\xff"
TERMS_BYTES = 8
TIME_START = 3
MIN_LIFETIME_S = 60
MAX_LIFETIME_S = 3_600
OWED = 0
"""The lifetime of calls that never expire."""


@dataclass(frozen=True, slots=True)
class CallTerms:
    """The terms that a phase states for its calls with `calls_expire`."""

    lifetime_s: int
    read_at: int = 0
    """The time of the block that the handler read, or 0 for the phase's start."""

    @property
    def is_owed(self) -> bool:
        """True if the calls wait for their target, and no other call makes them void."""
        return self.lifetime_s == OWED

    def encode(self) -> bytes:
        """Return the bytes that precede the calls."""
        return TERMS_MARKER + self.lifetime_s.to_bytes(2) + self.read_at.to_bytes(TERMS_BYTES - TIME_START)


@dataclass(frozen=True, slots=True)
class Action:
    """The certified value of one tick of `Workflow.watch`. It is false if the handler returned no call.

    Attributes:
        calls: The calls that the forwarder makes, in order.
        forwarder: The only contract that accepts the action.
        block: The number of the block that the operators read on the forwarder's chain.
        block_hash: The hash of that block.
        gas_limit: The gas that the calls get together.
    """

    calls: tuple[Call, ...] = ()
    forwarder: Address = ZERO_ADDRESS
    block: BlockNumber = BlockNumber(0)
    block_hash: bytes = bytes(WORD_BYTES)
    gas_limit: int = 0

    def __bool__(self) -> bool:
        return bool(self.calls)


def as_calls(value: object) -> tuple[Call, ...]:
    """Return a handler's value as a tuple of calls. Raises HandlerError unless a forwarder could make them."""
    calls = () if value is None else tuple(value) if isinstance(value, list) else (value,)
    for call in calls:
        if not isinstance(call, Call):
            raise HandlerError(
                Reason.HANDLER_WRONG_TYPE,
                f"The handler returned {type_name(call)}, but declares a Call, a list of calls or None.",
            )
        if len(call.data) < SELECTOR_BYTES:
            raise HandlerError(
                Reason.HANDLER_WRONG_TYPE,
                f"The call to {call.to} has {len(call.data)} bytes of calldata, so it names no function.",
            )
    if len({call.chain_id for call in calls}) > 1:
        raise HandlerError(
            Reason.HANDLER_WRONG_TYPE,
            "The calls have different `chain_id`s, but a forwarder acts on one chain.",
        )
    return calls


def encode_calls(value: object) -> bytes:
    """Encode a call, a list of calls or None. Raises HandlerError."""
    if not (calls := as_calls(value)):
        return b""
    require_room_in_result(calls)
    packed = (CALL_HEADER.pack(call.to, len(call.data)) + call.data for call in calls)
    return CHAIN_ID.pack(calls[0].chain_id or 0) + b"".join(packed)


def require_room_in_result(calls: Sequence[Call], *, has_terms: bool = False) -> None:
    """Raise HandlerError if the calls do not fit in a phase's result."""
    limit = MAX_RESULT_BYTES - CHAIN_ID.size - TERMS_BYTES * has_terms
    if _size_of(calls) > limit:
        # The count leaves room for terms, because phases need `calls_expire` to share a forwarder.
        count = _count_fitting(calls, MAX_RESULT_BYTES - CHAIN_ID.size - TERMS_BYTES)
        remedy = (
            f"Return only the first {count:,}, and the rest from further phases that deliver to the same forwarder."
            if count
            else "Shorten the first call's arguments, or divide them among several phases."
        )
        raise _too_large_error(calls, f"a result's limit is {limit:,}", remedy)


def _count_fitting(calls: Sequence[Call], limit: int) -> int:
    return sum(size <= limit for size in accumulate(_size_of([call]) for call in calls))


def _too_large_error(calls: Sequence[Call], limit: str, remedy: str) -> HandlerError:
    """Put the remedy into the detail, because an operator's refusal carries only that and the reason."""
    subject = f"The {len(calls):,} calls take" if len(calls) > 1 else "The call takes"
    error = HandlerError(
        Reason.RESULT_TOO_LARGE, f"{subject} {_size_of(calls):,} bytes, but {limit}. {remedy}"
    )
    error.advice = "See the manual's page reference/forwarders#long-lists."
    return error


def split_terms(result: bytes) -> tuple[CallTerms | None, bytes]:
    """Return a result's terms, if it is calls that have some, and the rest."""
    if not result.startswith(TERMS_MARKER) or not _is_packed(result[TERMS_BYTES:]):
        return None, result
    lifetime_s = int.from_bytes(result[1:TIME_START])
    read_at = int.from_bytes(result[TIME_START:TERMS_BYTES])
    return CallTerms(lifetime_s, read_at), result[TERMS_BYTES:]


def holds_calls(result: bytes) -> bool:
    """Return True if a result has the layout of at least one call. A definition does not record the result's type."""
    return _is_packed(split_terms(result)[1])


def is_stale(result: bytes, phase_started_at: int, now: int) -> bool:
    """Return True if a result is calls that would expire before they can be delivered."""
    terms, _ = split_terms(result)
    if terms is None or terms.is_owed:
        return False
    return (terms.read_at or phase_started_at) + terms.lifetime_s < now + MIN_LIFETIME_S // 2


def is_owed(result: bytes) -> bool:
    """Return True if a result is calls that must not be lost."""
    terms, _ = split_terms(result)
    return terms is not None and terms.is_owed


def decode_calls(result: bytes) -> list[Call]:
    """Decode a phase's result. Raises ValueError."""
    return _unpack(split_terms(result)[1])


def _is_packed(data: bytes) -> bool:
    try:
        return bool(_unpack(data))
    except ValueError:
        return False


def _unpack(data: bytes) -> list[Call]:
    if not data:
        return []
    calls = list[Call]()
    start = CHAIN_ID.size
    chain_id = int.from_bytes(data[:start]) or None
    while start < len(data) or not calls:
        if len(data) < start + CALL_HEADER.size:
            raise ValueError(f"a call's header is cut off at byte {start}")
        target, length = CALL_HEADER.unpack_from(data, start)
        start += CALL_HEADER.size + length
        if len(data) < start or length < SELECTOR_BYTES:
            raise ValueError(f"a call has the invalid length {length}")
        calls.append(Call(Address(target), data[start - length : start], chain_id=chain_id))
    return calls


def encode_action(action: Action) -> bytes:
    """Encode a tick's value. Raises HandlerError if the calls do not fit."""
    if not action:
        return b""
    if _size_of(action.calls) > MAX_TICK_CALL_BYTES:
        remedy = (
            f"Return only the first {count:,}, and the rest in the next tick."
            if (count := _count_fitting(action.calls, MAX_TICK_CALL_BYTES))
            else "Watch in a stream with `until=True`, and return the call from a phase with `when=found(…)`."
        )
        raise _too_large_error(action.calls, f"a tick carries at most {MAX_TICK_CALL_BYTES:,}", remedy)
    header = ACTION_HEADER.pack(action.forwarder, action.block, action.block_hash, action.gas_limit)
    return header + encode_calls(list(action.calls))


def decode_action(data: bytes) -> Action:
    """Decode a tick's value. Raises ValueError."""
    if not data:
        return Action()
    if not ACTION_HEADER.size < len(data) <= MAX_ACTION_BYTES:
        raise ValueError(f"an action cannot have {len(data)} bytes")
    forwarder, block, block_hash, gas_limit = ACTION_HEADER.unpack_from(data)
    calls = tuple(_unpack(data[ACTION_HEADER.size :]))
    return Action(calls, Address(forwarder), block, block_hash, gas_limit)


def _size_of(calls: Sequence[Call]) -> int:
    return sum(CALL_HEADER.size + len(call.data) for call in calls)


def _decode_one(data: bytes) -> Call | None:
    if len(calls := decode_calls(data)) > 1:
        raise ValueError(f"expected one call, not {len(calls)}")
    return calls[0] if calls else None


def _encode_one(value: object) -> bytes:
    if isinstance(value, list):
        raise HandlerError(Reason.HANDLER_WRONG_TYPE, "The handler returned a list, but declares one Call.")
    return encode_calls(value)


class _CallsType[T](ValueType[T]):
    """A codec whose values have several Python types, which `to_bytes` checks."""

    __slots__ = ()

    def encode(self, value: Any) -> bytes:
        return self.to_bytes(value)


ACTION = ValueType(Action, "packed action, for a StreamForwarder", encode_action, decode_action)
CALL: ValueType[Call | None] = _CallsType(
    Call, "packed calls, for a ResultForwarder", _encode_one, _decode_one
)
CALLS: ValueType[list[Call]] = _CallsType(list[Call], CALL.abi, encode_calls, decode_calls)


def calls_codec_of(annotation: object) -> ValueType[Any] | None:
    """Return the codec for a return annotation of `Call` or `list[Call]`, with or without None, and otherwise None."""
    members = get_args(annotation) if get_origin(annotation) in (Union, UnionType) else (annotation,)
    kinds = [member for member in members if member is not NoneType]
    if not kinds or any(kind not in (Call, list[Call]) for kind in kinds):
        return None
    return CALL if kinds == [Call] else CALLS
