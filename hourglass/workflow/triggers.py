"""Functions with which authors write trigger conditions for CONDITIONAL phases.

    when=all_of(price_above(5_000), any_of(at_time(1_790_000_000), approved_by(alice, bob, required=1)))

Related modules: `trigger_conditions` (values), `trigger_encoding` (bytes), `trigger_rules` (what operators look
for, and whether one holds), `trigger_description`.
"""

import inspect
import math
from collections.abc import Callable
from datetime import datetime
from typing import Any

from hourglass.workflow import abi_signatures
from hourglass.workflow.context import PhaseReference
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    Address,
    ChainId,
    ChecksumError,
    PhaseIndex,
)
from hourglass.workflow.trigger_conditions import (
    ANY_TOPIC,
    MAX_VALUE,
    UINT256_MAX,
    AllOf,
    Always,
    AnyOf,
    BlockThreshold,
    ChainEvent,
    Comparison,
    Condition,
    DataHash,
    FilteredEvent,
    MultiSig,
    Not,
    OracleValue,
    PriceThreshold,
    ResultCompare,
    ResultDelivered,
    TimeThreshold,
    TriggerError,
    require_condition,
)
from hourglass.workflow.value_codecs import BOOL, ValueType

TopicFilter = Address | bytes | str | int | None
"""None matches any. Use an address or 32 bytes, also as hexadecimal, or a number; for `string` or `bytes` the
keccak256."""


# ── What authors write ────────────────────────────────────────────────────────────────────────────────
# Each raises TriggerError for what the contract would refuse.


def always() -> Condition:
    """Always true."""
    return Always()


def price_above(threshold: int) -> Condition:
    """The watched price is above this, in the feed's own units."""
    return PriceThreshold(threshold, is_greater=True)


def price_below(threshold: int) -> Condition:
    """The watched price is below this, in the feed's own units."""
    return PriceThreshold(threshold, is_greater=False)


def oracle_within(expected: int, tolerance: int) -> Condition:
    """The watched value is at most `tolerance` away from the expected one, on either side."""
    return OracleValue(expected, tolerance)


def at_time(when: int | datetime) -> Condition:
    """The chain's clock has reached this Unix second, or this time with a time zone."""
    if isinstance(when, datetime):
        if when.utcoffset() is None:
            raise TriggerError(f"{when} needs a time zone: write datetime(…, tzinfo=UTC).")
        when = math.ceil(when.timestamp())
    return TimeThreshold(when)


def at_block(number: int) -> Condition:
    """The chain has reached this block number."""
    return BlockThreshold(number)


def data_hash(digest: bytes | str) -> Condition:
    """The watched data has this keccak256."""
    return DataHash(_bytes(digest, "a data hash"))


def approved_by(*signers: Address | str, required: int | None = None) -> Condition:
    """`required` of these accounts, by default all, have approved this attempt: keys, or contracts by ERC-1271."""
    listed = tuple(_address(signer, "a signer") for signer in signers)
    return MultiSig(listed, len(listed) if required is None else required)


def result_above(phase: PhaseReference[Any] | int, value: int) -> Condition:
    """The result of a phase in `after` is above this."""
    return _result(phase, Comparison.GREATER, value)


def result_at_least(phase: PhaseReference[Any] | int, value: int) -> Condition:
    """The result of a phase in `after` is at least this."""
    return _result(phase, Comparison.AT_LEAST, value)


def result_below(phase: PhaseReference[Any] | int, value: int) -> Condition:
    """The result of a phase in `after` is below this."""
    return _result(phase, Comparison.LESS, value)


def result_at_most(phase: PhaseReference[Any] | int, value: int) -> Condition:
    """The result of a phase in `after` is at most this."""
    return _result(phase, Comparison.AT_MOST, value)


def result_equals(phase: PhaseReference[Any] | int, value: int) -> Condition:
    """The result of a phase in `after` equals this; True or False for a phase that returns bool."""
    return _result(phase, Comparison.EQUAL, value)


def result_differs(phase: PhaseReference[Any] | int, value: int) -> Condition:
    """A phase in `after` has a result other than this."""
    return _result(phase, Comparison.NOT_EQUAL, value)


def chain_event(
    emitter: Address | str,
    event: str,
    *topic_filters: TopicFilter,
    where: Callable[..., bool] | None = None,
) -> Condition:
    """This contract has logged this event, such as "Transfer(address,address,uint256)", with these indexed arguments.

    None matches any argument. Zero can't be matched, since it means any in a filter.

    `where` is a deterministic function of all arguments, indexed or not: `where=lambda sender, receiver, amount: amount
    > 10**6`. It needs `triggered_by="operators"`.
    """
    try:
        wanted = abi_signatures.event(event)
    except ValueError as error:
        raise TriggerError(f"not an event signature: {error}.") from error
    contract = _address(emitter, "an event's emitter")
    topics = (wanted.topic, *map(_topic, topic_filters))
    if where is None:
        return ChainEvent(contract, topics)
    _check_where(where, wanted)
    return FilteredEvent(contract, topics, event, where)


def _check_where(where: Callable[..., bool], event: abi_signatures.EventSignature) -> None:
    count = len(event.arguments)
    try:
        inspect.signature(where).bind(*range(count))
    except TypeError as error:
        raise TriggerError(f"`where` is called with the {count} arguments of {event.signature}.") from error
    if inspect.iscoroutinefunction(where):
        raise TriggerError("`where` only checks the event's arguments: write it without `async`.")


def delivered(phase: PhaseReference[Any] | int, chain: int | None = None) -> Condition:
    """The contract in the `deliver_to` of a phase in `after` has acted on its result.

    `chain`: the id of another chain, if the contract there is meant.
    """
    return ResultDelivered(_index(phase, "delivered"), None if chain is None else ChainId(chain))


def all_of(*conditions: Condition | PhaseReference[bool]) -> Condition:
    """All of these hold."""
    return AllOf(tuple(map(condition_of, conditions)))


def any_of(*conditions: Condition | PhaseReference[bool]) -> Condition:
    """At least one of these holds."""
    return AnyOf(tuple(map(condition_of, conditions)))


def not_(condition: Condition | PhaseReference[bool]) -> Condition:
    """Holds if the condition does not, also while that one still waits for its value."""
    return Not(condition_of(condition))


def condition_of(given: Condition | PhaseReference[bool]) -> Condition:
    """The condition that a phase that returns bool returned True. Raises TriggerError for another phase."""
    if isinstance(given, Condition):
        return given
    returned = getattr(given, "result_type", None)
    if not isinstance(returned, ValueType):
        require_condition(given)  # the error says what a condition is
    if returned != BOOL:
        raise TriggerError(
            f"phase {given.name!r} returns {given.result_type.name}, not bool: compare its result, "
            "for example with result_above(phase, value)."
        )
    return ResultCompare(given.index, Comparison.EQUAL, 1)


# ── Friendly arguments ────────────────────────────────────────────────────────────────────────────────


def _result(phase: PhaseReference[Any] | int | str, comparison: Comparison, value: int) -> Condition:
    return ResultCompare(
        _index(phase, "compared"), comparison, int(value) if isinstance(value, bool) else value
    )


def _index(phase: PhaseReference[Any] | int | str, done: str) -> PhaseIndex:
    if isinstance(phase, str):
        raise TriggerError(f"use the phase itself whose result is {done}, not its name {phase!r}.")
    return PhaseIndex(phase) if isinstance(phase, int) else phase.index


def _bytes(value: bytes | str, what: str) -> bytes:
    if isinstance(value, str):
        digits = value.removeprefix("0x")
        try:
            raw = bytes.fromhex(digits)
            return Address.parse(f"0x{digits}") if len(raw) == ADDRESS_BYTES else raw
        except ChecksumError as error:
            raise TriggerError(f"{what}: {error}.") from error
        except ValueError as error:
            raise TriggerError(f"{what} must be hexadecimal with 0x, not {value!r}.") from error
    if not isinstance(value, bytes):
        raise TriggerError(f"{what} must be bytes or 0x text, not {value!r}.")
    return bytes(value)


def _address(value: bytes | str, what: str) -> Address:
    raw = _bytes(value, what)
    if len(raw) != ADDRESS_BYTES:
        raise TriggerError(f"{what} must be an address of {ADDRESS_BYTES} bytes, not {value!r}.")
    return Address(raw)


def _topic(value: TopicFilter) -> bytes:
    match value:
        case None:
            return ANY_TOPIC
        case int() if -MAX_VALUE - 1 <= value <= UINT256_MAX:
            word = (value % (UINT256_MAX + 1)).to_bytes(WORD_BYTES, "big")
        case bytes() | str():
            word = _bytes(value, "a topic filter")
            word = word.rjust(WORD_BYTES, b"\0") if len(word) == ADDRESS_BYTES else word
        case _:
            raise TriggerError(
                f"{value!r} is not a topic filter: use an address, 32 bytes, a number or None."
            )
    if len(word) != WORD_BYTES:
        raise TriggerError(
            f"a topic filter must have {ADDRESS_BYTES} or {WORD_BYTES} bytes, not {len(word)}."
        )
    if word == ANY_TOPIC:
        raise TriggerError("a topic filter of zero would match anything: use None for that.")
    return word
