"""Codecs between handlers' return values and the bytes that operators sign.

Honest operators must produce identical bytes for the same value, so only integers, booleans, strings, bytes,
addresses, lists and frozen dataclasses are supported. Floats are excluded, because machines may round them differently.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, fields, is_dataclass
from functools import lru_cache
from types import GenericAlias
from typing import Annotated, Any, ClassVar, Protocol, cast, get_args, get_origin

from hourglass.errors import DefinitionError, HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.encoding.abi import decode as abi_decode
from hourglass.workflow.encoding.abi import encode as abi_encode
from hourglass.workflow.encoding.abi import parse_type
from hourglass.workflow.encoding.addresses import AddressText, make_comparable
from hourglass.workflow.encoding.comparable_bytes import ComparableBytes, HexText
from hourglass.workflow.encoding.scaled_integers import ScaledInteger
from hourglass.workflow.encoding.struct_layout import Layout, layout_of, needs_layout
from hourglass.workflow.identifiers import Address, HasAddress

INT_BITS = 256
WORD_BYTES = 32
MAX_ITEMS = 1_024
"""The maximum number of items in a list value."""


class Struct(Protocol):
    """An instance of a frozen dataclass."""

    __dataclass_fields__: ClassVar[dict[str, Any]]


@dataclass(frozen=True, slots=True, eq=False)
class ValueType[T]:
    """The codec for one result type. `encode` raises HandlerError, and `decode` raises ValueError.

    Two codecs are equal if their type names, ABI types and struct declarations are equal. The Python classes are not
    compared. A workflow file can be loaded twice, which creates two distinct classes for the same dataclass.
    """

    python_type: type[T]
    """The Python type, such as `int` or `list[int]`."""
    abi: str
    """The ABI type, or a description of the format, with which a contract decodes the bytes."""
    to_bytes: Callable[[T], bytes] = field(compare=False)
    from_bytes: Callable[[bytes], T] = field(compare=False)
    layout: Layout | None = None
    """The type's structure, if the type contains a dataclass, an address or a sized type."""

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, ValueType):
            return NotImplemented
        return (self.name, self.abi, self.structs) == (other.name, other.abi, other.structs)

    def __hash__(self) -> int:
        return hash((self.name, self.abi))

    @property
    def structs(self) -> tuple[str, ...]:
        """The Solidity declarations of the type's dataclasses, innermost first."""
        return () if self.layout is None else self.layout.structs()

    @property
    def shape(self) -> Layout | None:
        """The type's structure of fields and lists, which is used to check composite reducers. The value is None for a
        series.
        """
        return self.layout or (
            layout_of(self.python_type, self.name) if self.python_type in VALUE_TYPES else None
        )

    @property
    def name(self) -> str:
        """The type's name in Python."""
        return _format_type_name(self.python_type)

    @property
    def is_list(self) -> bool:
        """True if the Python type is a list."""
        return get_origin(self.python_type) is list

    def encode(self, value: object) -> bytes:
        """Encode a value. Raises HandlerError(HANDLER_WRONG_TYPE) for any other type, including a bool for an int."""
        if self.layout is not None:
            return self.to_bytes(value)  # type: ignore[arg-type]
        if isinstance(value, Address | ComparableBytes):
            value = bytes(value)  # Handlers treat an address such as `ctx.operator` as bytes.
        if isinstance(value, AddressText | HexText):
            value = str(value)
        if isinstance(value, ScaledInteger):
            value = int(value)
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
    """Return the name of the value's type. The name includes the module unless the type is built in, so `numpy.bool` is
    distinct from `bool`.
    """
    kind = type(value)
    return kind.__name__ if kind.__module__ == "builtins" else f"{kind.__module__}.{kind.__name__}"


def _format_type_name(python_type: object) -> str:
    origin = get_origin(python_type)
    arguments = get_args(python_type)
    if origin is Annotated:
        return _format_type_name(arguments[0])
    if origin in (list, tuple, dict) and arguments:
        return f"{origin.__name__}[{', '.join(map(_format_type_name, arguments))}]"
    if python_type is ...:
        return "..."
    return python_type.__name__ if isinstance(python_type, type) else str(python_type)


def sort_key(value: object) -> Any:
    """Return a hashable key that orders values of one type. A dataclass is ordered by all its fields in turn."""
    if isinstance(value, int | str | bytes):
        return value
    if isinstance(value, list | tuple):
        return tuple(map(sort_key, value))
    if isinstance(value, Mapping):
        return sort_key(list(value.items()))
    if is_dataclass(value):
        return tuple(sort_key(getattr(value, part.name)) for part in fields(value))
    return value


def fits_int256(value: int) -> bool:
    """Return True if the value fits in an int256."""
    return -(1 << (INT_BITS - 1)) <= value < 1 << (INT_BITS - 1)


# ── Scalar types ────────────────────────────────────────────────────────────────────────────────────────


def _int_to_bytes(value: int) -> bytes:
    if not fits_int256(value):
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


def _list_type[T](python_type: type[list[T]], abi: str, item_type: ValueType[T]) -> ValueType[list[T]]:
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


# ── Dataclasses ─────────────────────────────────────────────────────────────────────────────────────────


def _layout_type(python_type: Any, layout: Layout) -> ValueType[Any]:
    """Build the codec that encodes a value like Solidity's `abi.encode(value)`."""

    def to_bytes(value: object) -> bytes:
        return abi_encode([layout.abi], [_to_abi(value, layout, _format_type_name(python_type))])

    def from_bytes(data: bytes) -> Any:
        (raw,) = abi_decode([layout.abi], data)
        try:
            value = _from_abi(raw, layout)
            is_canonical = to_bytes(value) == data
        except Exception as error:  # `__post_init__` may raise anything for a Byzantine operator's value
            raise ValueError(f"the data is not a valid {_format_type_name(python_type)}: {error}") from error
        if not is_canonical:
            raise ValueError(f"the constructor of {_format_type_name(python_type)} changes the decoded value")
        return value

    return ValueType(python_type, layout.abi, to_bytes, from_bytes, layout)


def _to_abi(value: Any, layout: Layout, path: str) -> Any:
    if layout.item is not None and isinstance(value, list | tuple):
        if len(value) > MAX_ITEMS:
            raise HandlerError(
                Reason.RESULT_TOO_LARGE,
                f"{path} has {len(value)} items, but at most {MAX_ITEMS} are allowed.",
            )
        return [_to_abi(item, layout.item, f"{path}[{index}]") for index, item in enumerate(value)]
    if layout.fields and _is_instance(value, layout):
        return [_to_abi(getattr(value, name), part, f"{path}.{name}") for name, part in layout.fields]
    problem = f"is {type_name(value)}"
    is_scalar = layout.item is None and not layout.fields
    if is_scalar and isinstance(value, (str, Address, HasAddress) if layout.kind is Address else layout.kind):
        try:
            parse_type(layout.abi).encode(value)
        except ValueError:
            # Do not quote the value: the detail is published on the bus, and the value may contain a secret.
            problem = "is out of range or malformed"
        else:
            return value
    raise HandlerError(Reason.HANDLER_WRONG_TYPE, f"{path} {problem}, but is declared as {layout.solidity}.")


def _is_instance(value: Any, layout: Layout) -> bool:
    kind = type(value)
    if kind is layout.kind:
        return True
    # A workflow file that is loaded twice defines each class twice.
    is_namesake = kind.__name__ == layout.kind.__name__ and is_dataclass(kind)
    return is_namesake and [part.name for part in fields(value)] == [name for name, _ in layout.fields]


def _from_abi(raw: Any, layout: Layout) -> Any:
    if layout.item is not None:
        return layout.kind(_from_abi(item, layout.item) for item in raw)
    if layout.fields:
        pairs = zip(layout.fields, raw, strict=True)
        return layout.kind(**{name: _from_abi(item, part) for (name, part), item in pairs})
    return make_comparable(raw) if layout.kind in (Address, bytes) else raw


@lru_cache(256)
def _struct_type(kind: Any) -> ValueType[Any]:
    if not (isinstance(kind, type) and is_dataclass(kind)):
        raise DefinitionError(f"{_format_type_name(kind)} is not a frozen dataclass.")
    return _layout_type(kind, layout_of(kind, "the value"))


def encode_struct(value: Struct) -> bytes:
    """Encode a frozen dataclass like Solidity's `abi.encode(value)`.

    Args:
        value: The dataclass instance.

    Returns:
        The canonical ABI encoding.

    Raises:
        DefinitionError: The class is not a frozen dataclass, or has a field of an unsupported type.
        ValueError: A field's value does not match its type.
    """
    try:
        return _struct_type(type(value)).encode(value)
    except HandlerError as error:
        raise ValueError(error.detail) from error


def decode_struct[T](kind: type[T], data: bytes) -> T:
    """Decode a frozen dataclass like Solidity's `abi.decode(data, (Kind))`, but accept only the canonical encoding.

    Args:
        kind: The dataclass.
        data: The ABI-encoded bytes.

    Returns:
        The dataclass instance.

    Raises:
        DefinitionError: The class is not a frozen dataclass, or has a field of an unsupported type.
        ValueError: The data is not a valid encoding, or the class's `__post_init__` rejects the value.
    """
    value: T = _struct_type(kind).decode(data)  # type: ignore[arg-type]
    return value


def payload_bytes(payload: bytes | Struct) -> bytes:
    """Encode a dataclass payload, and return any other payload unchanged. Raises DefinitionError, ValueError."""
    return encode_struct(payload) if is_dataclass(payload) else cast("bytes", payload)


# ── Codec lookup ────────────────────────────────────────────────────────────────────────────────────────

VALUE_TYPES: dict[object, ValueType[Any]] = {
    kind.python_type: kind for kind in (INT, BOOL, TEXT, BYTES, INTS, BYTES_LIST, TEXTS)
}


def value_type_of(python_type: object, where: str) -> ValueType[Any]:
    """Return the codec for a handler's return annotation. Raises DefinitionError if the type is unsupported."""
    if needs_layout(python_type):
        return _layout_type(python_type, layout_of(python_type, f"the result of {where}"))
    python_type = _without_notes(python_type)
    # Compare instead of looking up the key, because an annotation may be unhashable.
    for known, value_type in VALUE_TYPES.items():
        if python_type == known:
            return value_type
    if python_type in (float, list[float]):
        raise DefinitionError(
            f"{where} returns {_format_type_name(python_type)}, which two operators may round differently: "
            "return fixed-point integers."
        )
    names = ", ".join(value_type.name for value_type in VALUE_TYPES.values())
    hint = 'dict[str, int] is only for phases with keep="latest": ' if get_origin(python_type) is dict else ""
    raise DefinitionError(
        f"{hint}{where} must declare what it returns, a frozen dataclass or one of: {names}."
    )


def _without_notes(annotation: object) -> object:
    origin = get_origin(annotation)
    arguments = get_args(annotation)
    if origin is Annotated:
        return _without_notes(arguments[0])
    if isinstance(annotation, GenericAlias) and origin is list:
        return GenericAlias(list, tuple(map(_without_notes, arguments)))
    return annotation


def _declared_type(value: object) -> type:
    """Return the type that a handler would declare for this value."""
    if isinstance(value, HasAddress):
        return Address
    if isinstance(value, ComparableBytes):
        return bytes
    if isinstance(value, ScaledInteger):
        return int
    return str if isinstance(value, AddressText | HexText) else type(value)


def encode_by_runtime_type(value: object) -> bytes:
    """Encode a value with the codec for its runtime type. An empty list encodes the same for every item type.

    Raises ValueError for an unsupported type, and HandlerError for an invalid value.
    """
    kind: object = _declared_type(value)
    if isinstance(value, list):
        kind = GenericAlias(list, (_declared_type(value[0]) if value else int,))
    if needs_layout(kind):
        return value_type_of(kind, "the value").encode(value)
    if kind not in VALUE_TYPES:
        raise ValueError(f"{_format_type_name(kind)} is not a supported type")
    return VALUE_TYPES[kind].encode(value)
