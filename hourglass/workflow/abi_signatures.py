"""Parses function and event signatures in Foundry's notation: "balanceOf(address)(uint256)",
"Transfer(address,address,uint256)"."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from hourglass.common.keccak import keccak
from hourglass.workflow.abi import (
    AbiType,
    Argument,
    decode_leniently,
    encode,
    parse_parameter_lists,
    parse_type,
)

SELECTOR_BYTES = 4
MAX_INDEXED = 3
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
NAME = re.compile(r"\s*([A-Za-z_$][\w$]*)\s*", re.ASCII)


class AddressText(str):
    """An address string in checksummed form. Comparing it with `==` ignores letter case.

    Dictionary lookups remain case-sensitive, because they use the hash of the checksummed string.
    """

    __slots__ = ()

    def __eq__(self, other: object) -> bool:
        return isinstance(other, str) and self.lower() == other.lower()

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = str.__hash__


@dataclass(frozen=True, slots=True)
class FunctionSignature:
    """A parsed function signature: the name, parameter types and optional return types."""

    signature: str
    """The canonical signature from which the selector is computed, such as "balanceOf(address)"."""
    input_types: tuple[str, ...]
    output_types: tuple[str, ...] | None

    @property
    def selector(self) -> bytes:
        """The four-byte function selector."""
        return bytes(keccak(self.signature.encode())[:SELECTOR_BYTES])

    def encode_calldata(self, arguments: Sequence[Any]) -> bytes:
        """Encode a call with these arguments. Raises ValueError if they do not match the parameter types."""
        try:
            return self.selector + encode(self.input_types, arguments)
        except ValueError as error:
            raise ValueError(f"{self.signature}: {error}") from error

    def decode_arguments(self, calldata: bytes) -> tuple[Any, ...]:
        """Decode the arguments from calldata. Raises ValueError if the calldata is invalid."""
        return _decode_for_handlers(self.input_types, calldata[SELECTOR_BYTES:])

    def encode_return_data(self, value: Any) -> bytes:
        """Encode return data from a value, or from a tuple if there are several return types. Raises ValueError."""
        types = self.output_types or ()
        return encode(types, [value] if len(types) == 1 else value)

    def decode_return_data(self, data: bytes) -> Any:
        """Decode return data to a value, or a tuple of values. Return raw bytes if the signature has no return types.

        Raises ValueError if the data does not match the return types.
        """
        if self.output_types is None:
            return data
        values = _decode_for_handlers(self.output_types, data)
        return values[0] if len(values) == 1 else values


@dataclass(frozen=True, slots=True)
class EventSignature:
    """A parsed event signature."""

    signature: str
    """The canonical signature, whose hash is the event's first topic."""
    arguments: tuple[Argument, ...]

    @property
    def has_known_indexing(self) -> bool:
        """True if the signature makes clear which parameters are indexed."""
        is_marked = any(parameter.is_indexed for parameter in self.arguments)
        return is_marked or len(self.arguments) < 2 or self.signature in STANDARD_EVENTS

    @property
    def topic(self) -> bytes:
        """The event's first topic: the keccak256 hash of its signature."""
        return bytes(keccak(self.signature.encode()))

    def build_topic_filter(self, filters: Sequence[Any]) -> tuple[bytes | None, ...]:
        """Build a topic filter from values of the indexed parameters. None matches any value.

        Raises ValueError if a value has the wrong type or there are too many values.
        """
        marked = tuple(parameter.type for parameter in self.arguments if parameter.is_indexed)
        types = marked or tuple(parameter.type for parameter in self.arguments)
        if len(filters) > len(types):
            raise ValueError(
                f"too many filters: {self.signature} has {len(types)} arguments to filter by, got {len(filters)}"
            )
        try:
            topics = [
                None if value is None else _encode_topic(kind, value)
                for kind, value in zip(types, filters, strict=False)
            ]
        except ValueError as error:
            raise ValueError(f"{self.signature}: {error}") from error
        return (self.topic, *topics)

    def encode_log(self, arguments: Sequence[Any]) -> tuple[tuple[bytes, ...], bytes]:
        """Encode the topics and data of a log. Raises ValueError if the arguments do not match the signature.

        If no parameter is marked `indexed`, the first three are treated as indexed.
        """
        if len(arguments) != len(self.arguments):
            raise ValueError(f"{self.signature} takes {len(self.arguments)} arguments, got {len(arguments)}")
        is_marked = any(parameter.is_indexed for parameter in self.arguments)
        rows = [
            (parameter.type, value, parameter.is_indexed if is_marked else position < MAX_INDEXED)
            for position, (parameter, value) in enumerate(zip(self.arguments, arguments, strict=True))
        ]
        unindexed = [(kind, value) for kind, value, indexed in rows if not indexed]
        topics = [_encode_topic(kind, value) for kind, value, indexed in rows if indexed]
        return (self.topic, *topics), encode(
            [kind for kind, _ in unindexed], [value for _, value in unindexed]
        )

    def decode_args(self, topics: Sequence[bytes], data: bytes) -> tuple[Any, ...]:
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
        indexed = [parameter.is_indexed for parameter in self.arguments]
        if not any(indexed):
            indexed = [position < count for position in range(len(self.arguments))]
            if "address" in types[count:] and set(types[:count]) - {"address"}:
                raise ValueError(
                    f"the log has {count} indexed arguments, but the signature {self.signature} does not say which: "
                    "write `indexed` after their types"
                )
        if sum(indexed) != count:
            raise ValueError(
                f"this event has {count} indexed arguments, which does not match the signature: write `indexed` "
                "after their types"
            )
        data_values = iter(
            _decode_for_handlers(
                [kind for kind, is_indexed in zip(types, indexed, strict=True) if not is_indexed], data
            )
        )
        topic_values = iter(topics[1:])
        return tuple(
            _decode_topic(kind, next(topic_values)) if is_indexed else next(data_values)
            for kind, is_indexed in zip(types, indexed, strict=True)
        )


def topics_match(topics: Sequence[bytes], wanted: Sequence[bytes | None]) -> bool:
    """Return True if the topics match an `eth_getLogs` filter. None matches any topic; extra topics are allowed."""
    return len(topics) >= len(wanted) and all(
        expected is None or expected == topic for expected, topic in zip(wanted, topics, strict=False)
    )


def _decode_for_handlers(types: Sequence[str], data: bytes) -> tuple[Any, ...]:
    """Decode ABI data into the Python types that workflow handlers receive."""
    values = decode_leniently(types, data)
    return tuple(
        _convert_for_handlers(parse_type(kind), value) for kind, value in zip(types, values, strict=True)
    )


def _convert_for_handlers(kind: AbiType, value: Any) -> Any:
    """Convert a decoded value for handlers: addresses become strings and arrays become lists."""
    if kind.item is not None:
        return [_convert_for_handlers(kind.item, item) for item in value]
    if kind.parts:
        return tuple(_convert_for_handlers(part, item) for part, item in zip(kind.parts, value, strict=True))
    return AddressText(value) if kind.name == "address" else value


def _encode_topic(name: str, value: Any) -> bytes:
    if name in ("string", "bytes"):
        return bytes(keccak(value.encode() if isinstance(value, str) else value))
    if _is_hashed_when_indexed(name):
        raise ValueError(f"values of type {name} can't be filtered, because the log contains only their hash")
    return encode([name], [value])


def _decode_topic(name: str, topic: bytes) -> Any:
    return topic if _is_hashed_when_indexed(name) else _decode_for_handlers([name], topic)[0]


def _is_hashed_when_indexed(name: str) -> bool:
    """Return True if an indexed parameter of this type is logged as a hash."""
    return name in ("string", "bytes") or name.endswith((")", "]"))


@lru_cache(1_024)
def parse_function_signature(text: str) -> FunctionSignature:
    """Parse a function signature such as "balanceOf(address)(uint256)". Raises ValueError if it is invalid."""
    name, lists = _parse_signature(text, 'a function, such as "balanceOf(address)(uint256)"')
    if len(lists) > 2:
        raise ValueError(f"{text!r}: unexpected text after the return types")
    takes, *gives = (tuple(parameter.type for parameter in arguments) for arguments in lists)
    return FunctionSignature(_canonical_signature(name, takes), takes, gives[0] if gives else None)


@lru_cache(1_024)
def parse_event_signature(text: str) -> EventSignature:
    """Parse an event signature such as "Paid(uint256,address indexed)". Raises ValueError if it is invalid."""
    name, lists = _parse_signature(text, 'an event, such as "Transfer(address,address,uint256)"')
    if len(lists) > 1:
        raise ValueError(f"{text!r}: an event signature must not have return types")
    return EventSignature(_canonical_signature(name, [parameter.type for parameter in lists[0]]), lists[0])


def _parse_signature(text: str, expected: str) -> tuple[str, tuple[tuple[Argument, ...], ...]]:
    named = NAME.match(text)
    if named is None or not text[named.end() :].startswith("("):
        raise ValueError(f"{text!r} is not {expected}")
    try:
        return named[1], parse_parameter_lists(text[named.end() :])
    except ValueError as error:
        raise ValueError(f"{text!r} is not {expected}: {error}") from error


def _canonical_signature(name: str, types: Sequence[str]) -> str:
    return f"{name}({','.join(types)})"


def describe_revert(data: bytes) -> str:
    """Describe revert data for an error message, using the revert string if present and otherwise the raw bytes."""
    text = parse_function_signature("Error(string)")
    if data.startswith(text.selector):
        try:
            return f"the call reverted: {text.decode_arguments(data)[0]}"
        except ValueError:
            pass
    return f"the call reverted with 0x{data.hex()}" if data else "the call reverted"
