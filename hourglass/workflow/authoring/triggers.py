"""Constructors for the trigger conditions of CONDITIONAL phases.

See also `trigger_conditions` for the condition classes, `trigger_encoding` for their on-chain format, `trigger_rules`
for their evaluation, and `trigger_description` for their descriptions.

Example:
    ```python
    when = all_of(price_above(5_000), any_of(at_time(1_790_000_000), approved_by(alice, bob, required=1)))
    ```
"""

import inspect
import math
import re
from collections.abc import Callable
from dataclasses import dataclass, field, fields, replace
from datetime import datetime
from decimal import Decimal
from typing import Any, overload

from hourglass.workflow.conditions.event_filters import build_event_filter
from hourglass.workflow.conditions.trigger_conditions import (
    ANY_TOPIC,
    MAX_VALUE,
    UINT256_MAX,
    AllOf,
    Always,
    AnyOf,
    BlockThreshold,
    CallReturnsTrue,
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
    alarm_condition,
    require_condition,
)
from hourglass.workflow.conditions.truth_values import HasNoTruthValue
from hourglass.workflow.encoding import abi_signatures
from hourglass.workflow.encoding.calls import Call, Contract
from hourglass.workflow.encoding.scaled_integers import ScaledInteger, is_plain_integer
from hourglass.workflow.encoding.topics import parse_bytes
from hourglass.workflow.encoding.value_codecs import BOOL, INT, ValueType
from hourglass.workflow.function_signatures import read_signature
from hourglass.workflow.handler.context import Context, PhaseReference
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    Address,
    ChainId,
    PhaseIndex,
)
from hourglass.workflow.rules import Rules, current_rules
from hourglass.workflow.streams.alarms import Found, empty_encoding, is_alarm
from hourglass.workflow.streams.decimals import scale, unscale

INTEGER_ABI = re.compile(r"(?P<unsigned>u?)int(?P<bits>[0-9]+)")
TopicFilter = Contract | Address | bytes | str | int | None
"""A filter for one indexed event parameter: a value of its type, the 32 bytes of its topic, or None for any value."""


@dataclass(frozen=True, slots=True)
class NonZeroResult(ResultCompare):
    """The condition behind `found` for an int or a bool. It is stored as an ordinary comparison."""


@dataclass(frozen=True, slots=True)
class ComparedPhase(ResultCompare):
    """The condition `phase < value`, which refuses the uses in which Python would discard it."""

    def __bool__(self) -> bool:
        raise TriggerError(
            "a phase's comparison is a condition, and has no truth value: combine conditions with all_of, any_of and "
            "not_, as in `all_of(price > 90, price < 97)`. In a handler, compare `ctx.result(price)`."
        )


@dataclass(frozen=True, slots=True)
class NonEmptyResult(HasNoTruthValue):
    """The `when` function behind `found` for a list, a string or bytes, which the state machine cannot compare."""

    phase_index: PhaseIndex
    is_placeholder: Callable[[bytes], bool] = field(default=lambda _: False, compare=False, repr=False)
    workflow: str = field(default="", compare=False, repr=False)

    def __call__(self, context: Context) -> Condition:
        """Return a condition that holds if the result is not empty. No empty result is a nonzero number."""
        result = context.results[self.phase_index] or b""
        is_found = is_alarm(result) and not self.is_placeholder(result)
        return Always() if is_found else ResultCompare(self.phase_index, Comparison.NOT_EQUAL, 0)


# ── Constructors ────────────────────────────────────────────────────────────────────────────────────────


def always() -> Condition:
    """Create a condition that always holds.

    Returns:
        A NONE condition.
    """
    return Always()


def value_above(threshold: int) -> Condition:
    """Require the watched value, such as a count, to be strictly above a threshold. Equivalent to `price_above`.

    Args:
        threshold: The threshold, from 0 to 2**255 - 1.

    Returns:
        A PRICE_THRESHOLD condition.

    Raises:
        TriggerError: The threshold is not an integer in range.
    """
    return PriceThreshold(threshold, is_greater=True)


def value_below(threshold: int) -> Condition:
    """Require the watched value, such as a count, to be strictly below a threshold. Equivalent to `price_below`.

    Args:
        threshold: The threshold, from 0 to 2**255 - 1.

    Returns:
        A PRICE_THRESHOLD condition.

    Raises:
        TriggerError: The threshold is not an integer in range.
    """
    return PriceThreshold(threshold, is_greater=False)


def price_above(threshold: int) -> Condition:
    """Require the watched price to be strictly above a threshold.

    Args:
        threshold: The threshold in the watched price's units, from 0 to 2**255 - 1.

    Returns:
        A PRICE_THRESHOLD condition.

    Raises:
        TriggerError: The threshold is not an integer in range.
    """
    return PriceThreshold(threshold, is_greater=True)


def price_below(threshold: int) -> Condition:
    """Require the watched price to be strictly below a threshold.

    Args:
        threshold: The threshold in the watched price's units, from 0 to 2**255 - 1.

    Returns:
        A PRICE_THRESHOLD condition.

    Raises:
        TriggerError: The threshold is not an integer in range.
    """
    return PriceThreshold(threshold, is_greater=False)


def oracle_within(expected: int, tolerance: int) -> Condition:
    """Require the watched value to be within a tolerance of an expected value.

    Args:
        expected: The expected value, from 0 to 2**255 - 1.
        tolerance: The maximum absolute difference, inclusive.

    Returns:
        An ORACLE_VALUE condition.

    Raises:
        TriggerError: An argument is not an integer in range.
    """
    return OracleValue(expected, tolerance)


def at_time(when: int | datetime) -> Condition:
    """Require the block timestamp to have reached a given time.

    Args:
        when: Unix seconds, or a timezone-aware datetime.

    Returns:
        A TIME_THRESHOLD condition.

    Raises:
        TriggerError: The datetime has no time zone, or the time is out of range.
    """
    if isinstance(when, datetime):
        if when.utcoffset() is None:
            raise TriggerError(f"{when} needs a time zone: write datetime(…, tzinfo=UTC).")
        when = math.ceil(when.timestamp())
    return TimeThreshold(when)


def at_block(number: int) -> Condition:
    """Require the chain to have reached a block number.

    Args:
        number: The first block at which the condition holds.

    Returns:
        A BLOCK_THRESHOLD condition.

    Raises:
        TriggerError: The number is not a uint256.
    """
    return BlockThreshold(number)


def data_hash(digest: bytes | str) -> Condition:
    """Require the watched data to have a given keccak256 hash.

    Args:
        digest: The hash, as 32 bytes or a hex string.

    Returns:
        A DATA_HASH condition.

    Raises:
        TriggerError: The digest is not 32 bytes.
    """
    return DataHash(_parse_bytes(digest, "a data hash"))


def approved_by(*signers: Contract | Address | str, required: int | None = None) -> Condition:
    """Require approvals of the phase attempt from a set of accounts.

    Args:
        *signers: 1 to 32 distinct addresses of externally owned accounts or ERC-1271 contract accounts.
        required: The number of approvals needed. Defaults to all signers.

    Returns:
        A MULTI_SIG condition.

    Raises:
        TriggerError: A signer is invalid, zero or duplicated, or a count is out of range.
    """
    listed = tuple(parse_source_address(signer, "a signer") for signer in signers)
    return MultiSig(listed, len(listed) if required is None else required)


def result_above(phase: PhaseReference[Any] | int, value: int | Decimal) -> Condition:
    """Require a dependency's result to be greater than a value.

    Args:
        phase: An earlier phase, or the index of a phase in `after`.
        value: The int256 to compare with, or a Decimal for a phase with `decimals`.

    Returns:
        A RESULT_COMPARE condition.

    Raises:
        TriggerError: `phase` is a name, or `value` is not an int256.
    """
    return _result_condition(phase, Comparison.GREATER, value)


def result_at_least(phase: PhaseReference[Any] | int, value: int | Decimal) -> Condition:
    """Require a dependency's result to be greater than or equal to a value.

    Args:
        phase: An earlier phase, or the index of a phase in `after`.
        value: The int256 to compare with, or a Decimal for a phase with `decimals`.

    Returns:
        A RESULT_COMPARE condition.

    Raises:
        TriggerError: `phase` is a name, or `value` is not an int256.
    """
    return _result_condition(phase, Comparison.AT_LEAST, value)


def result_below(phase: PhaseReference[Any] | int, value: int | Decimal) -> Condition:
    """Require a dependency's result to be less than a value.

    Args:
        phase: An earlier phase, or the index of a phase in `after`.
        value: The int256 to compare with, or a Decimal for a phase with `decimals`.

    Returns:
        A RESULT_COMPARE condition.

    Raises:
        TriggerError: `phase` is a name, or `value` is not an int256.
    """
    return _result_condition(phase, Comparison.LESS, value)


def result_at_most(phase: PhaseReference[Any] | int, value: int | Decimal) -> Condition:
    """Require a dependency's result to be less than or equal to a value.

    Args:
        phase: An earlier phase, or the index of a phase in `after`.
        value: The int256 to compare with, or a Decimal for a phase with `decimals`.

    Returns:
        A RESULT_COMPARE condition.

    Raises:
        TriggerError: `phase` is a name, or `value` is not an int256.
    """
    return _result_condition(phase, Comparison.AT_MOST, value)


def result_equals(phase: PhaseReference[Any] | int, value: int | Decimal) -> Condition:
    """Require a dependency's result to equal a value.

    Args:
        phase: An earlier phase, or the index of a phase in `after`.
        value: The int256 to compare with, a Decimal for a phase with `decimals`, or a bool for one that returns it.

    Returns:
        A RESULT_COMPARE condition.

    Raises:
        TriggerError: `phase` is a name, or `value` is not an int256.
    """
    return _result_condition(phase, Comparison.EQUAL, value)


def result_differs(phase: PhaseReference[Any] | int, value: int | Decimal) -> Condition:
    """Require a dependency to have a result that differs from a value.

    Args:
        phase: An earlier phase, or the index of a phase in `after`.
        value: The int256 to compare with, or a Decimal for a phase with `decimals`.

    Returns:
        A RESULT_COMPARE condition.

    Raises:
        TriggerError: `phase` is a name, or `value` is not an int256.
    """
    return _result_condition(phase, Comparison.NOT_EQUAL, value)


@overload
def found(
    phase: PhaseReference[Found[Any]] | PhaseReference[int] | PhaseReference[bool] | int,
) -> Condition: ...


@overload
def found(phase: PhaseReference[Any]) -> Condition | NonEmptyResult: ...


def found(phase: PhaseReference[Any] | int) -> Condition | NonEmptyResult:
    """Require a phase to have found something: an alarm, or a result other than False, 0 or an empty string or list.

    A phase with this condition runs after `phase`, and is skipped if nothing was found. It needs no `after`,
    `skip_if_unmet` or `timeout`.

    For a stream with `until=True`, an `int` or a `bool`, the state machine decides at once. Only operators can check
    a list, a string or bytes, so that condition cannot be combined with others. With `rules: 2`, a branch then gets a
    `bool` phase for the test. Any other phase is skipped at its deadline.

    Args:
        phase: An earlier phase, or the index of a stream with `until=True`.

    Returns:
        A RESULT_COMPARE condition, which is negated for a stream, or a condition that the workflow's code computes.

    Raises:
        TriggerError: `phase` is a name, or its result can never be empty.
    """
    index = _phase_index(phase, "checked")
    if isinstance(phase, int) or phase.result_type.python_type is Found:
        return alarm_condition(index, _workflow_of(phase) if current_rules() >= Rules.CHECKED else "")
    is_number = number_range(phase.result_type) is not None and current_rules() >= Rules.CHECKED
    if is_number or phase.result_type in (INT, BOOL):
        return NonZeroResult(index, Comparison.NOT_EQUAL, 0, workflow=phase.workflow)
    if empty_encoding(phase.result_type) is None:
        raise TriggerError(
            f"phase {phase.name!r} returns {phase.result_type.name}, which is never empty: return a list, or give a "
            "stream `until=True`."
        )
    return NonEmptyResult(index, phase._is_placeholder, phase.workflow)


def chain_event(
    emitter: Contract | Address | str,
    event: abi_signatures.EventLike,
    *topic_filters: TopicFilter,
    where: Callable[..., bool] | None = None,
) -> Condition:
    """Require a contract to have emitted a matching event.

    Args:
        emitter: The contract's address.
        event: The event's signature or declaration, or a contract object's event, as in `token.Transfer(to=vault)`.
        *topic_filters: Values that the indexed parameters must have, in order. None matches any value. A filter for
            zero requires `triggered_by="operators"`, because the contract treats zero as a wildcard.
        where: A deterministic, synchronous predicate that receives all of the event's arguments. Requires
            `triggered_by="operators"`.

    Returns:
        A CHAIN_EVENT condition.

    Raises:
        TriggerError: The address, the signature, a filter or `where` is invalid.

    Example:
        ```python
        large_transfer = chain_event(
            token, "Transfer(address,address,uint256)", where=lambda sender, receiver, amount: amount > 10**6
        )
        ```
    """
    wanted = build_event_filter(event, topic_filters)
    contract = parse_source_address(emitter, "an event's emitter")
    topics = tuple(topic or ANY_TOPIC for topic in wanted.topics)
    zeros = tuple(position for position, topic in enumerate(wanted.topics) if topic == ANY_TOPIC)
    if where is not None:
        _check_where(where, wanted.event)
    elif not zeros:
        return ChainEvent(contract, topics, doubt=wanted.doubt)
    signature = event if isinstance(event, str) else wanted.event
    return FilteredEvent(contract, topics, signature, where, zero_topics=zeros, doubt=wanted.doubt)


def _check_where(where: Callable[..., bool], event: abi_signatures.EventSignature) -> None:
    count = len(event.arguments)
    try:
        read_signature(where).bind(*range(count))
    except TypeError as error:
        raise TriggerError(f"`where` must accept the {count} arguments of {event.signature}.") from error
    if inspect.iscoroutinefunction(where):
        raise TriggerError("`where` must be a synchronous function: write it without `async`.")


def call_returns_true(
    contract: Call | Contract | Address | str, function: abi_signatures.FunctionLike = "", *arguments: Any
) -> Condition:
    """Require a contract's view function to return true at the latest confirmed block.

    Unlike `chain_event`, the condition also holds if the state changed before the execution started. A call that
    reverts counts as false. The phase must use `triggered_by="operators"`.

    Choose a function that keeps returning true once it has done so. The handler reads the chain at the block in which
    the return value became true.

    Args:
        contract: The contract's address, or a whole call such as `market.ruled(7)`.
        function: The signature or declaration of a function that returns `bool`, such as "ruled(uint256)".
        *arguments: The function's arguments.

    Returns:
        A condition that is stored like a condition computed by code.

    Raises:
        TriggerError: The address, the signature or an argument is invalid.

    Example:
        ```python
        is_ruled = call_returns_true(market, "ruled(uint256)", 7)
        ```
    """
    call = contract if isinstance(contract, Call) else _encode_view_call(contract, function, arguments)
    if call is contract and (function or arguments):
        raise TriggerError("pass either a call, or an address with a function and its arguments.")
    if call.chain_id is not None:
        raise TriggerError(
            f"a condition reads only the source chain, but the call is for chain {call.chain_id}."
        )
    if call.function is not None and call.function.output_types != ("bool",):
        declared = call.function.declaration
        if declared.kind is not None or declared.outputs is not None:
            raise TriggerError(
                f"{declared.signature!r} must return one bool: compare other values with a `watch`."
            )
    return CallReturnsTrue(Address(call.to), call.data)


def _encode_view_call(
    contract: Contract | Address | str, function: abi_signatures.FunctionLike, arguments: tuple[Any, ...]
) -> Call:
    try:
        signature = abi_signatures.parse_function_signature(function)
        calldata = signature.encode_calldata(arguments)
    except ValueError as error:
        raise TriggerError(f"not a valid view call: {error}.") from error
    return Call(parse_source_address(contract, "a view call's contract"), calldata, function=signature)


def delivered(phase: PhaseReference[Any] | int, chain: int | None = None) -> Condition:
    """Require a dependency's result to have been delivered to its consumer contract.

    If that phase ends without a result, a branch or a phase with `skip_if_unmet` is skipped at once. With
    `rules: 2`, a phase that returns None or an empty list in place of calls counts as delivered at once.

    Args:
        phase: An earlier phase that has a consumer, or its index if it is in `after`.
        chain: The ID of the consumer's destination chain. Defaults to the workflow's own chain.

    Returns:
        A condition that is stored as a CHAIN_EVENT.

    Raises:
        TriggerError: `phase` is a name, or the chain ID is out of range.
    """
    chain_id = None if chain is None else ChainId(chain)
    return ResultDelivered(_phase_index(phase, "delivered"), chain_id, workflow=_workflow_of(phase))


def all_of(*conditions: Condition | PhaseReference[bool]) -> Condition:
    """Require all of the given conditions to hold.

    Args:
        *conditions: 1 to 8 conditions or `bool` phases.

    Returns:
        An ALL condition.

    Raises:
        TriggerError: An argument is neither a condition nor a `bool` phase, or the count is out of range.
    """
    return AllOf(tuple(map(to_condition, conditions)))


def any_of(*conditions: Condition | PhaseReference[bool]) -> Condition:
    """Require at least one of the given conditions to hold.

    Args:
        *conditions: 1 to 8 conditions or `bool` phases.

    Returns:
        An ANY condition.

    Raises:
        TriggerError: An argument is neither a condition nor a `bool` phase, or the count is out of range.
    """
    return AnyOf(tuple(map(to_condition, conditions)))


def not_(condition: Condition | PhaseReference[bool]) -> Condition:
    """Negate a condition.

    In a branch, a test of a phase without a result holds neither way. Any other negation also holds while the inner
    condition is still waiting for its data.

    Args:
        condition: A condition or a `bool` phase.

    Returns:
        A NOT condition.

    Raises:
        TriggerError: The argument is neither a condition nor a `bool` phase.
    """
    return Not(to_condition(condition))


def to_condition(given: Condition | PhaseReference[bool] | bool) -> Condition:
    """Convert a value to a trigger condition.

    A phase with a `bool` result becomes the condition "this phase returned True". A condition is returned unchanged.
    Any other value raises TriggerError.
    """
    if isinstance(given, ComparedPhase):
        return _copy_as(ResultCompare, given)
    if isinstance(given, Condition):
        return given
    if isinstance(given, bool):
        raise TriggerError(
            f"the condition is {given}, because Python has evaluated `==`, `!=` or `not`: write result_equals(phase, "
            "value), result_differs(phase, value) or not_(phase). For any other test, pass `when` a function that "
            "returns a bool, and no `timeout`, as in `when(lambda ctx: ctx.result(phase) == …)`. To wait only if such "
            "a test holds, return `at_time(…) if test else False`."
        )
    returned = getattr(given, "result_type", None)
    if not isinstance(returned, ValueType):
        require_condition(given)  # raises an error that explains how to create a condition
    if returned != BOOL:
        remedy = "compare its result, for example with result_above(phase, value)"
        if number_range(given.result_type) is None:
            remedy = f"to act if its result is not empty, write `when=found({given.name})`"
        raise TriggerError(f"phase {given.name!r} returns {declared_type(given)}, not bool: {remedy}.")
    return ResultCompare(given.index, Comparison.EQUAL, 1, workflow=given.workflow)


def compare_phase(phase: PhaseReference[Any], comparison: Comparison, value: int | Decimal) -> Condition:
    """Return the condition for one of the operators `<`, `<=`, `>` and `>=`. Raises TriggerError."""
    if phase.result_type == BOOL or number_range(phase.result_type) is None:
        raise TriggerError(
            f"phase {phase.name!r} returns {declared_type(phase)}, but only an int or a Decimal can be compared: "
            f"{describe_function_remedy(phase.name)}."
        )
    test = replace(_result_condition(phase, comparison, value), is_sized_operator=phase.result_type != INT)
    return _copy_as(ComparedPhase, test)


def describe_function_remedy(name: str) -> str:
    """Return the advice for a test of this phase's result that the state machine cannot make."""
    return f"give `when` a function that returns a bool, as in `when(lambda ctx: ctx.result({name}) == …)`"


def declared_type(phase: PhaseReference[Any]) -> str:
    """Return the name of a phase's result type, which for a sized integer is its ABI type."""
    kind = phase.result_type
    return kind.abi if kind.layout is not None and kind.layout.kind is int else kind.name


def number_range(kind: ValueType[Any]) -> tuple[int, int] | None:
    """Return the lowest and highest value of an integer type or of bool, or None for any other type."""
    if kind.abi == BOOL.abi:
        return 0, 1
    if (match := INTEGER_ABI.fullmatch(kind.abi)) is None:
        return None
    count = 1 << int(match["bits"])
    return (0, count - 1) if match["unsigned"] else (-count // 2, count // 2 - 1)


def _copy_as(kind: type[ResultCompare], test: ResultCompare) -> ResultCompare:
    return kind(**{field.name: getattr(test, field.name) for field in fields(test)})


# ── Argument conversion ─────────────────────────────────────────────────────────────────────────────────


def _result_condition(
    phase: PhaseReference[Any] | int | str, comparison: Comparison, value: Any
) -> ResultCompare:
    if isinstance(value, PhaseReference):
        raise TriggerError(
            f"the state machine compares a result only with a constant, not with phase {value.name!r}: give `when` a "
            f"function that returns a bool, as in `when(lambda ctx: {_spell_result(phase)} >= {_spell_result(value)})`."
        )
    if isinstance(phase, PhaseReference) and isinstance(value, str | bytes):
        raise TriggerError(
            f"the state machine compares {phase.name!r} only with numbers, not with {value!r:.40}: "
            f"{describe_function_remedy(phase.name)}. Chain further cases with `otherwise(…, when=…)`."
        )
    if isinstance(phase, PhaseReference) and isinstance(value, ScaledInteger):
        if value.decimals != (phase.decimals or 0):
            raise TriggerError(
                f"the result of {value.phase!r} has {value.decimals} decimals, and phase {phase.name!r} has "
                f"{phase.decimals or 'none'}: compare `{_spell_result(phase)}` with "
                f"`{value.phase}.to_decimal(ctx.result({value.phase}))`."
            )
    elif isinstance(phase, PhaseReference) and phase.decimals is not None:
        # Zero is the same in every unit.
        value = 0 if type(value) is int and not value else _scale_exactly(value, phase.name, phase.decimals)
    elif isinstance(value, Decimal):
        raise TriggerError(f"{value!r} needs the object of a phase with `decimals`: pass that, or an int.")
    value = int(value) if isinstance(value, bool) or is_plain_integer(value) else value
    is_uint256 = isinstance(phase, PhaseReference) and phase.result_type.abi == "uint256"
    is_unsigned = is_uint256 and type(value) is int and MAX_VALUE < value <= UINT256_MAX
    return ResultCompare(
        _phase_index(phase, "compared"),
        comparison,
        value - (UINT256_MAX + 1) if is_unsigned else value,
        workflow=_workflow_of(phase),
        is_unsigned=is_unsigned,
    )


def _spell_result(phase: PhaseReference[Any] | int | str) -> str:
    """Return the expression for a phase's result in the unit that its handler returns."""
    name = getattr(phase, "name", "…")
    return (
        f"{name}.to_decimal(ctx.result({name}))"
        if getattr(phase, "decimals", None)
        else f"ctx.result({name})"
    )


def _workflow_of(phase: PhaseReference[Any] | int | str) -> str:
    return phase.workflow if isinstance(phase, PhaseReference) else ""


def _scale_exactly(value: int | Decimal, name: str, decimals: int) -> int:
    try:
        scaled = scale(value, decimals)
    except ValueError as error:
        raise TriggerError(
            f"phase {name!r} has `decimals`, and the compared value {value!r} {error}."
        ) from error
    if unscale(scaled, decimals) != value:
        raise TriggerError(f"{value!r} has more than the {decimals} decimals of phase {name!r}: round it.")
    return scaled


def _phase_index(phase: PhaseReference[Any] | int | str, usage: str) -> PhaseIndex:
    if isinstance(phase, str):
        raise TriggerError(f"pass the phase object whose result is {usage}, not its name {phase!r}.")
    return PhaseIndex(phase) if isinstance(phase, int) else phase.index


def _parse_bytes(value: object, label: str) -> bytes:
    try:
        return parse_bytes(value, label)
    except ValueError as error:
        raise TriggerError(f"{error}.") from error


def parse_source_address(value: object, label: str) -> Address:
    """Parse the address of an account on the source chain. Raises TriggerError."""
    if isinstance(value, Contract) and value._chain_id is not None:
        raise TriggerError(
            f"{label} must be on the source chain, but {value} has `chain_id={value._chain_id}`: remove that argument."
        )
    raw = _parse_bytes(value, label)
    if len(raw) != ADDRESS_BYTES:
        raise TriggerError(f"{label} must be an address of {ADDRESS_BYTES} bytes, not {value!r}.")
    return Address(raw)
