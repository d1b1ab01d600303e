"""Codecs between handlers' return values and the bytes that operators sign.

Honest operators must produce identical bytes for the same value, so only integers, booleans, strings, bytes and lists
are supported. Floats are excluded, because machines may round them differently.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from types import GenericAlias
from typing import Any, Generic, TypeVar, get_origin

from hourglass.errors import DefinitionError, HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.abi import decode as abi_decode
from hourglass.workflow.abi import encode as abi_encode
from hourglass.workflow.abi_signatures import AddressText
from hourglass.workflow.identifiers import Address

INT_BITS = 256
WORD_BYTES = 32
MAX_ITEMS = 1_024
"""The maximum number of items in a list value."""

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class ValueType(Generic[T]):
    """The codec for one result type. `encode` raises HandlerError, and `decode` raises ValueError.

    Codecs are equal if their Python type and ABI type are equal. Their functions are not compared.
    """

    python_type: type[T]
    """The Python type, such as `int` or `list[int]`."""
    abi: str
    """The ABI type, or a description of the format, with which a contract decodes the bytes."""
    to_bytes: Callable[[T], bytes] = field(compare=False)
    from_bytes: Callable[[bytes], T] = field(compare=False)

    @property
    def name(self) -> str:
        """The type's name in Python."""
        return _name_of(self.python_type)

    @property
    def is_list(self) -> bool:
        """True if the Python type is a list."""
        return get_origin(self.python_type) is list

    def encode(self, value: object) -> bytes:
        """Encode a value. Raises HandlerError(HANDLER_WRONG_TYPE) for any other type, including a bool for an int."""
        if isinstance(value, Address):
            value = bytes(value)  # Handlers treat an address such as `ctx.operator` as bytes.
        if isinstance(value, AddressText):
            value = str(value)
        if type(value) is not (get_origin(self.python_type) or self.python_type):
            raise HandlerError(
                Reason.HANDLER_WRONG_TYPE,
                f"The handler returned {type_name(value)}, but declares {self.name}.",
            )
        return self.to_bytes(value)

    def decode(self, data: bytes) -> T:
        """Decode a value. Raises ValueError if the encoding is invalid."""
        return self.from_bytes(data)


def type_name(value: object) -> str:
    """Return the name of the value's type, qualified unless built in, so that `numpy.bool` differs from `bool`."""
    kind = type(value)
    return kind.__name__ if kind.__module__ == "builtins" else f"{kind.__module__}.{kind.__name__}"


def _name_of(python_type: object) -> str:
    # Use `str` for a generic alias, because `list[int].__name__` is just "list".
    return python_type.__name__ if type(python_type) is type else str(python_type)


def in_int256(value: int) -> bool:
    """Return True if the value fits in an int256."""
    return -(1 << (INT_BITS - 1)) <= value < 1 << (INT_BITS - 1)


# ── Scalar types ────────────────────────────────────────────────────────────────────────────────────────


def _int_to_bytes(value: int) -> bytes:
    if not in_int256(value):
        raise HandlerError(Reason.HANDLER_WRONG_TYPE, "The handler returned an integer outside int256.")
    return value.to_bytes(WORD_BYTES, "big", signed=True)


def _text_to_bytes(value: str) -> bytes:
    try:
        return value.encode("utf-8")
    except UnicodeEncodeError as error:
        raise HandlerError(
            Reason.HANDLER_WRONG_TYPE, "The handler returned text that is not valid Unicode."
        ) from error


def _require_word(data: bytes) -> bytes:
    if len(data) != WORD_BYTES:
        raise ValueError(f"expected one 32-byte word, got {len(data)} bytes")
    return data


def _bool_from_bytes(data: bytes) -> bool:
    number = int.from_bytes(_require_word(data), "big")
    if number > 1:
        raise ValueError("a boolean's word is 0 or 1")
    return number == 1


INT: ValueType[int] = ValueType(
    int, "int256", _int_to_bytes, lambda data: int.from_bytes(_require_word(data), "big", signed=True)
)
BOOL: ValueType[bool] = ValueType(
    bool, "bool", lambda value: int(value).to_bytes(WORD_BYTES, "big"), _bool_from_bytes
)
TEXT: ValueType[str] = ValueType(
    str, "UTF-8, not ABI-encoded", _text_to_bytes, lambda data: data.decode("utf-8")
)
BYTES: ValueType[bytes] = ValueType(bytes, "raw", lambda value: value, lambda data: data)


# ── Lists ─────────────────────────────────────────────────────────────────────────────────────────────


def _list_type(python_type: type[list[T]], abi: str, item_type: ValueType[T]) -> ValueType[list[T]]:
    """Build the codec for a list type. Lists are ABI-encoded in the order that the handler returned."""

    def to_bytes(values: list[T]) -> bytes:
        if len(values) > MAX_ITEMS:
            raise HandlerError(
                Reason.RESULT_TOO_LARGE,
                f"The handler returned a list of {len(values)} items, but at most {MAX_ITEMS} are allowed.",
            )
        for index, item in enumerate(values):
            try:
                item_type.encode(item)
            except HandlerError as error:
                raise HandlerError(error.reason, f"Item {index} of its list: {error.detail}") from error
        return abi_encode([abi], [values])

    def from_bytes(data: bytes) -> list[T]:
        (values,) = abi_decode([abi], data)
        if len(values) > MAX_ITEMS:
            raise ValueError(f"a list has {len(values)} items, but at most {MAX_ITEMS} are allowed")
        return list(values)

    return ValueType(python_type, abi, to_bytes, from_bytes)


INTS: ValueType[list[int]] = _list_type(list[int], "int256[]", INT)
BYTES_LIST: ValueType[list[bytes]] = _list_type(list[bytes], "bytes[]", BYTES)
TEXTS: ValueType[list[str]] = _list_type(list[str], "string[]", TEXT)


# ── Codec lookup ────────────────────────────────────────────────────────────────────────────────────────

VALUE_TYPES: dict[object, ValueType[Any]] = {
    kind.python_type: kind for kind in (INT, BOOL, TEXT, BYTES, INTS, BYTES_LIST, TEXTS)
}


def value_type_of(python_type: object, where: str) -> ValueType[Any]:
    """Return the codec for a handler's return annotation. Raises DefinitionError if the type is unsupported."""
    # Compare instead of looking up the key, because an annotation may be unhashable.
    for known, value_type in VALUE_TYPES.items():
        if python_type == known:
            return value_type
    if python_type in (float, list[float]):
        raise DefinitionError(
            f"{where} returns {_name_of(python_type)}, which two operators may round differently: "
            "return fixed-point integers."
        )
    names = ", ".join(value_type.name for value_type in VALUE_TYPES.values())
    raise DefinitionError(f"{where} must declare what it returns, one of: {names}.")


def encode_by_runtime_type(value: object) -> bytes:
    """Encode a value with the codec for its runtime type. An empty list encodes the same for every item type.

    Raises ValueError for an unsupported type, and HandlerError for an invalid value.
    """
    kind: object = type(value)
    if isinstance(value, list):
        kind = GenericAlias(list, (type(value[0]) if value else int,))
    if kind not in VALUE_TYPES:
        raise ValueError(f"{_name_of(kind)} is not a supported type")
    return VALUE_TYPES[kind].encode(value)
