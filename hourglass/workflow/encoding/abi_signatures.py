"""Function and event signatures, which encode and decode calls, logs and reverts.

Every place that takes a signature passes it to `parse_function_signature` or `parse_event_signature`. They accept
Foundry's notation, a Solidity declaration, an ABI JSON entry and a member of a contract object.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, lru_cache
from typing import Any

from hourglass.common.keccak import keccak
from hourglass.workflow.encoding.abi import encode
from hourglass.workflow.encoding.abi_declarations import Declaration, Kind, Parameter
from hourglass.workflow.encoding.abi_json import AbiSource, read_declarations
from hourglass.workflow.encoding.abi_values import (
    NamedValues,
    decode_values,
    name_values,
    position_of,
    to_abi_tuple,
)
from hourglass.workflow.encoding.argument_errors import encode_arguments
from hourglass.workflow.encoding.comparable_bytes import UndecodedBytes
from hourglass.workflow.encoding.log_filters import TopicFilter, build_any_of_filter
from hourglass.workflow.encoding.return_values import decode_return_values
from hourglass.workflow.encoding.topics import decode_topic, encode_filter, encode_topic, with_both_readings

SELECTOR_BYTES = 4
MAX_INDEXED = 3
MAX_QUOTED_LENGTH = 200
STANDARD_EVENTS = frozenset(
    (
        "Transfer(address,address,uint256)",
        "Approval(address,address,uint256)",
        "ApprovalForAll(address,address,bool)",
        "TransferSingle(address,address,address,uint256,uint256)",
        "TransferBatch(address,address,address,uint256[],uint256[])",
        "Deposit(address,address,uint256,uint256)",
        "Withdraw(address,address,address,uint256,uint256)",
    )
)
"""Events of ERC-20, ERC-721, ERC-1155 and ERC-4626, whose leading parameters are known to be indexed."""
PANICS = {
    0x01: "an assertion failed",
    0x11: "arithmetic overflow or underflow",
    0x12: "division by zero",
    0x21: "an invalid enum value",
    0x22: "corrupt bytes in storage",
    0x31: "pop() on an empty array",
    0x32: "an array index is out of bounds",
    0x41: "too much memory was allocated",
    0x51: "a call of an uninitialized function",
}
"""The codes of `Panic(uint256)`, from "Error handling" in the Solidity documentation."""


@dataclass(frozen=True)
class FunctionSignature:
    """A parsed function or custom error."""

    declaration: Declaration

    @cached_property
    def signature(self) -> str:
        """The canonical signature from which the selector is computed, such as "balanceOf(address)"."""
        return self.declaration.signature

    @cached_property
    def input_types(self) -> tuple[str, ...]:
        """The canonical types of the parameters."""
        return tuple(parameter.type for parameter in self.declaration.inputs)

    @cached_property
    def output_types(self) -> tuple[str, ...] | None:
        """The canonical return types, or None if the signature has none."""
        outputs = self.declaration.outputs
        return None if outputs is None else tuple(parameter.type for parameter in outputs)

    @cached_property
    def selector(self) -> bytes:
        """The four-byte function selector."""
        return bytes(keccak(self.signature.encode())[:SELECTOR_BYTES])

    def encode_calldata(self, arguments: Sequence[Any]) -> bytes:
        """Encode a call with these arguments. Raises ValueError if they do not match the parameter types."""
        try:
            return self.selector + encode_arguments(self.declaration.inputs, arguments)
        except ValueError as error:
            raise ValueError(f"{self.signature}: {error}") from error

    def decode_arguments(self, calldata: bytes) -> NamedValues:
        """Decode the arguments from calldata. Raises ValueError if the calldata is invalid."""
        return decode_values(self.declaration.inputs, calldata[SELECTOR_BYTES:])

    def encode_return_data(self, value: Any) -> bytes:
        """Encode return data from a value, or from a tuple if there are several return types. Raises ValueError."""
        outputs = self.declaration.outputs or ()
        values = [value] if len(outputs) == 1 else () if value is None else value
        return encode(self.output_types or (), to_abi_tuple(outputs, values))

    def decode_return_data(self, data: bytes) -> Any:
        """Decode return data to a value, or a tuple of values. Return raw bytes if the signature has no return types.

        Raises ValueError if the data does not match the return types.
        """
        if self.declaration.outputs is None:
            return UndecodedBytes(data)
        return decode_return_values(self.declaration, data)


@dataclass(frozen=True, eq=False)
class Overloads:
    """The functions of a contract that have one name."""

    functions: tuple[FunctionSignature, ...]


@dataclass(frozen=True)
class EventSignature:
    """A parsed event. Calling it adds filters, as in `token.Transfer(to=vault)`."""

    declaration: Declaration
    filters: tuple[Any, ...] = field(default=(), hash=False)
    """The values that the indexed parameters must have, in order. None matches any value."""

    def __call__(self, /, *filters: Any, **named: Any) -> EventSignature:
        """Return this event with filters by position or name. Raises ValueError if they can never match."""
        filtered = replace(self, filters=self._merge_filters(filters, named))
        filtered.build_log_filter(())
        return filtered

    def __str__(self) -> str:
        return f"{self.declaration.name}({', '.join(map(str, self.arguments))})"

    def __repr__(self) -> str:
        return f"<event {self}>"

    @cached_property
    def signature(self) -> str:
        """The canonical signature, whose hash is the event's first topic."""
        return self.declaration.signature

    @property
    def arguments(self) -> tuple[Parameter, ...]:
        """The event's parameters."""
        return self.declaration.inputs

    @property
    def is_marked(self) -> bool:
        """True if exactly the parameters with `indexed` are indexed. Foundry's notation may omit all marks."""
        return self.declaration.kind == "event" or any(parameter.is_indexed for parameter in self.arguments)

    @property
    def has_known_indexing(self) -> bool:
        """True if the signature makes clear which parameters are indexed."""
        return self.is_marked or len(self.arguments) < 2 or self.signature in STANDARD_EVENTS

    @property
    def filterable(self) -> tuple[Parameter, ...]:
        """The indexed parameters or, without marks, the leading parameters that may be indexed."""
        if self.is_marked:
            return tuple(parameter for parameter in self.arguments if parameter.is_indexed)
        return self.arguments[:MAX_INDEXED]

    @cached_property
    def topic(self) -> bytes:
        """The event's first topic: the keccak256 hash of its signature."""
        return bytes(keccak(self.signature.encode()))

    def build_log_filter(self, filters: Sequence[Any]) -> TopicFilter:
        """Build a topic filter as `build_topic_filter` does, but each value may be a list of alternatives."""
        unfiltered = EventSignature(self.declaration) if self.filters else self
        values = map(with_both_readings, self.filterable, self._merge_filters(filters, {}), strict=False)
        return build_any_of_filter(unfiltered.build_topic_filter, list(values))

    def build_topic_filter(self, filters: Sequence[Any]) -> tuple[bytes | None, ...]:
        """Build a topic filter from values of the indexed parameters. None matches any value.

        Raises ValueError if a value has the wrong type or there are too many values.
        """
        values = self._merge_filters(filters, {})
        try:
            topics = [
                None if value is None else encode_filter(parameter, value)
                for parameter, value in zip(self.filterable, values, strict=False)
            ]
        except ValueError as error:
            raise ValueError(f"{self.signature}: {error}") from error
        return (self.topic, *topics)

    def _merge_filters(self, filters: Sequence[Any], named: Mapping[str, Any]) -> tuple[Any, ...]:
        indexed = self.filterable
        if len(filters) > len(indexed):
            raise ValueError(
                f"too many filters: {self.signature} has {len(indexed)} arguments to filter by, got {len(filters)}. "
                "Filters count only the indexed arguments"
            )
        added = list(enumerate(filters))
        for name, value in named.items():
            parameter = self.arguments[position_of(self.arguments, name)]
            if parameter not in indexed:
                raise ValueError(
                    f"{name!r} of {self.signature} is not indexed, so no filter can match it: check it in a handler"
                )
            added.append((indexed.index(parameter), value))
        values = dict(enumerate(self.filters))
        for index, value in added:
            if values.get(index) is None:
                values[index] = value
            elif value is not None:
                raise ValueError(f"`{indexed[index]}` of {self.signature} has two filters: remove one")
        return tuple(values.get(index) for index in range(max(values, default=-1) + 1))

    def encode_log(self, arguments: Sequence[Any] | Mapping[str, Any]) -> tuple[tuple[bytes, ...], bytes]:
        """Encode the topics and data of a log. Raises ValueError if the arguments do not match the signature.

        If no parameter is marked `indexed`, the first three are treated as indexed.
        """
        if len(arguments) != len(self.arguments):
            raise ValueError(f"{self.signature} takes {len(self.arguments)} arguments, got {len(arguments)}")
        values = to_abi_tuple(self.arguments, arguments)
        rows = list(zip(self.arguments, values, self._indexing(MAX_INDEXED), strict=True))
        unindexed = [(parameter.type, value) for parameter, value, is_indexed in rows if not is_indexed]
        topics = [encode_topic(parameter, value) for parameter, value, is_indexed in rows if is_indexed]
        return (self.topic, *topics), encode(
            [kind for kind, _ in unindexed], [value for _, value in unindexed]
        )

    def decode_args(self, topics: Sequence[bytes], data: bytes) -> NamedValues:
        """Decode a log's arguments.

        If no parameter is marked `indexed`, the leading parameters are assumed to be the indexed ones. Indexed strings,
        arrays and tuples are returned as hashes.

        Raises ValueError if the log belongs to another event. Also raises ValueError if the assumption looks wrong: a
        non-address parameter would be indexed, while a later address parameter would not.
        """
        if not topics or topics[0] != self.topic:
            raise ValueError(f"{self.signature!r} is not the signature of this event")
        count = len(topics) - 1
        types = [parameter.type for parameter in self.arguments]
        indexed = self._indexing(count)
        if not self.is_marked and "address" in types[count:] and set(types[:count]) - {"address"}:
            raise ValueError(
                f"the log has {count} indexed arguments, but the signature {self.signature} does not say which: "
                "write `indexed` after their types"
            )
        if sum(indexed) != count:
            raise ValueError(
                f"this event has {count} indexed arguments, which does not match the signature: write `indexed` "
                "after their types"
            )
        rows = list(zip(self.arguments, indexed, strict=True))
        data_values = iter(decode_values([abi_type for abi_type, is_indexed in rows if not is_indexed], data))
        topic_values = iter(topics[1:])
        return name_values(
            tuple(parameter.name for parameter in self.arguments),
            [
                decode_topic(abi_type, next(topic_values)) if is_indexed else next(data_values)
                for abi_type, is_indexed in rows
            ],
        )

    def _indexing(self, assumed_count: int) -> list[bool]:
        if self.is_marked:
            return [parameter.is_indexed for parameter in self.arguments]
        return [position < assumed_count for position in range(len(self.arguments))]


FunctionLike = AbiSource | FunctionSignature | Overloads
"""A function in any form that `parse_function_signature` accepts."""
EventLike = AbiSource | EventSignature
"""An event in any form that `parse_event_signature` accepts."""


def parse_function_signature(source: FunctionLike) -> FunctionSignature:
    """Parse one function, such as "balanceOf(address)(uint256)". Raises ValueError if it is invalid."""
    if isinstance(source, FunctionSignature):
        return source
    if isinstance(source, Overloads):
        if len(source.functions) > 1:
            raise ambiguity_error([function.signature for function in source.functions])
        return source.functions[0]
    return _parse_function_text(source) if isinstance(source, str) else _parse_function(source)


def parse_event_signature(source: EventLike) -> EventSignature:
    """Parse one event, such as "Paid(uint256,address indexed)". Raises ValueError if it is invalid."""
    if not isinstance(source, EventSignature):
        source = _parse_event_text(source) if isinstance(source, str) else _parse_event(source)
    if source.declaration.is_anonymous:
        raise ValueError(f"{source.signature} is anonymous, so its logs have no topic that identifies them")
    return source


def _parse_function(source: object) -> FunctionSignature:
    return FunctionSignature(
        _parse_one(source, "function", 'a function, such as "balanceOf(address)(uint256)"')
    )


def _parse_event(source: object) -> EventSignature:
    declaration = _parse_one(source, "event", 'an event, such as "Transfer(address,address,uint256)"')
    if declaration.outputs is not None:
        raise ValueError(f"{source!r}: an event signature must not have return types")
    return EventSignature(declaration)


_parse_function_text = lru_cache(1_024)(_parse_function)
_parse_event_text = lru_cache(1_024)(_parse_event)


def _parse_one(source: object, kind: Kind, expected: str) -> Declaration:
    try:
        parsed = [entry for entry in read_declarations(source) if entry.kind in (kind, None)]
        if len(parsed) != 1:
            raise ValueError(f"it declares {len(parsed)} {kind}s" + ", so use `contract()`" * bool(parsed))
    except ValueError as error:
        quoted = repr(source)
        shortened = quoted if len(quoted) <= MAX_QUOTED_LENGTH else quoted[:MAX_QUOTED_LENGTH] + "…"
        raise ValueError(f"{shortened} is not {expected}: {error}") from error
    return parsed[0]


def ambiguity_error(signatures: Sequence[str]) -> ValueError:
    """Return the error for a name that several declarations of a contract fit."""
    return ValueError(f'{" and ".join(signatures)} fit equally: choose one, as in target["{signatures[0]}"]')


def describe_revert(data: bytes, errors: Iterable[FunctionSignature] = ()) -> str:
    """Describe revert data for an error message: a revert string, a panic, one of the custom `errors`, or raw bytes."""
    text = parse_function_signature("Error(string)")
    panic = parse_function_signature("Panic(uint256)")
    for error in (text, panic, *errors):
        if not data.startswith(error.selector):
            continue
        try:
            values = error.decode_arguments(data)
        except ValueError:
            continue
        if error is text:
            return f"the call reverted: {values[0]}"
        if error is panic:
            return (
                f"the call reverted with Panic({values[0]:#04x}): {PANICS.get(values[0], 'an unknown cause')}"
            )
        return f"the call reverted with {error.declaration.name}{format_value(values)}"
    return f"the call reverted with 0x{data.hex()}" if data else "the call reverted"


def format_value(value: object) -> str:
    """Format a decoded value for display, with the names of its fields."""
    if isinstance(value, tuple):
        names = value._names if isinstance(value, NamedValues) else [""] * len(value)
        items = zip(names, map(format_value, value), strict=True)
        return f"({', '.join(f'{name}={text}' if name else text for name, text in items)})"
    if isinstance(value, list):
        return f"[{', '.join(map(format_value, value))}]"
    if type(value) is str:
        return repr(value)  # Without quotes, a string could pose as further arguments.
    return f"0x{value.hex()}" if isinstance(value, bytes) else str(value)
