"""Maps frozen dataclasses and their field types to Solidity structs and ABI types."""

import dataclasses
import inspect
import re
import typing
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Annotated, Any, get_args, get_origin

from hourglass.errors import DefinitionError
from hourglass.workflow.encoding import abi
from hourglass.workflow.encoding.addresses import AuthorAddress
from hourglass.workflow.function_signatures import read_signature
from hourglass.workflow.identifiers import Address

Uint8 = Annotated[int, "uint8"]
Uint16 = Annotated[int, "uint16"]
Uint32 = Annotated[int, "uint32"]
Uint64 = Annotated[int, "uint64"]
Uint128 = Annotated[int, "uint128"]
Uint256 = Annotated[int, "uint256"]
Bytes32 = Annotated[bytes, "bytes32"]

SCALARS: dict[type, str] = {int: "int256", bool: "bool", str: "string", bytes: "bytes", Address: "address"}
SIZED_TYPE = re.compile(r"(u?int|bytes)\d+")
SOLIDITY_RESERVED = re.compile(
    r"u?int\d*|bytes\d*|u?fixed|_|abstract|address|after|alias|anonymous|apply|assembly|auto|bool|byte|calldata|case|"
    r"catch|constant|constructor|contract|copyof|days|default|define|delete|do|emit|enum|ether|event|external|"
    r"fallback|false|final|function|gwei|hex|hours|immutable|implements|indexed|inline|interface|internal|let|"
    r"library|macro|mapping|match|memory|minutes|modifier|mutable|new|null|of|override|partial|payable|pragma|"
    r"private|promise|public|pure|receive|reference|relocatable|returns|sealed|seconds|sizeof|static|storage|string|"
    r"struct|super|supports|switch|this|throw|true|type|typedef|typeof|unchecked|unicode|using|var|view|virtual|"
    r"weeks|wei|years"
)
"""Names that are valid in Python but cannot be used for a Solidity struct or its members."""


@dataclass(frozen=True, slots=True)
class Layout:
    """The structure of a scalar, a list or a dataclass."""

    kind: type
    """The Python class of decoded values."""
    abi: str
    item: Layout | None = None
    fields: tuple[tuple[str, Layout], ...] = ()

    @property
    def solidity(self) -> str:
        """The type's name in Solidity, such as `Answer[]`."""
        if self.item is not None:
            return f"{self.item.solidity}[]"
        return _solidity_name(self.kind.__name__) if self.fields else self.abi

    def structs(self) -> tuple[str, ...]:
        """Return the Solidity declarations of all structs in this type, innermost first."""
        return tuple(dict.fromkeys(part.declaration() for part in self.walk() if part.fields))

    def declaration(self) -> str:
        """Return this dataclass as a Solidity struct."""
        members = "".join(f"    {part.solidity} {_solidity_name(name)};\n" for name, part in self.fields)
        return f"struct {self.solidity} {{\n{members}}}"

    def walk(self) -> Iterator[Layout]:
        """Yield all nested layouts, then this one."""
        for part in (self.item,) if self.item is not None else (part for _, part in self.fields):
            yield from part.walk()
        yield self

    def sample(self, second: bool) -> Any:
        """Return a sample value of this type, for testing reducers. Two different samples are available."""
        if self.item is not None:
            return self.kind([self.item.sample(second)])
        if self.fields:
            # Bypass `__post_init__`, which may reject arbitrary values.
            value: Any = object.__new__(self.kind)
            for name, part in self.fields:
                object.__setattr__(value, name, part.sample(second))
            return value
        if issubclass(self.kind, bytes):
            size = 20 if self.kind is Address else int(self.abi.removeprefix("bytes") or 32)
            raw = bytes([1 + second]) * size
            return Address(raw) if self.kind is Address else raw
        if self.kind is str:
            return "b" if second else "a"
        return second if self.kind is bool else 1 + second


def _solidity_name(name: str) -> str:
    return f"{name}_" if SOLIDITY_RESERVED.fullmatch(name) else name


def needs_layout(annotation: object) -> bool:
    """Return True if the annotation contains a dataclass, an address or a sized type."""
    if get_origin(annotation) is Annotated and _sized_name(annotation) is not None:
        return True
    if get_origin(annotation) is not None:
        return any(map(needs_layout, get_args(annotation)))
    return isinstance(annotation, type) and (
        annotation in (Address, AuthorAddress) or dataclasses.is_dataclass(annotation)
    )


def layout_of(annotation: object, where: str) -> Layout:
    """Return the layout of a type annotation. Raises DefinitionError if a part has no ABI type."""
    layout = _layout(annotation, where, ())
    declared: dict[str, str] = {}
    for part in layout.walk():
        if part.fields and declared.setdefault(part.solidity, part.declaration()) != part.declaration():
            raise DefinitionError(
                f"{where}: two different dataclasses are named {part.solidity}: rename one."
            )
    return layout


def _layout(annotation: Any, where: str, enclosing: tuple[type, ...]) -> Layout:
    origin = get_origin(annotation)
    arguments = get_args(annotation)
    if origin is Annotated:
        name = _sized_name(annotation)
        return _layout(arguments[0], where, enclosing) if name is None else _sized(arguments[0], name, where)
    if (origin is list and len(arguments) == 1) or (origin is tuple and arguments[1:] == (...,)):
        item = _layout(arguments[0], where, enclosing)
        return Layout(origin, f"{item.abi}[]", item)
    if annotation is AuthorAddress:
        annotation = Address
    if isinstance(annotation, type) and annotation in SCALARS:
        return Layout(annotation, SCALARS[annotation])
    if isinstance(annotation, type) and dataclasses.is_dataclass(annotation):
        return _struct(annotation, where, enclosing)
    if annotation is float:
        raise DefinitionError(
            f"{where} is a float, which two operators may round differently: use a fixed-point integer."
        )
    raise DefinitionError(
        f"{where} has the type {inspect.formatannotation(annotation)}, which has no ABI encoding: use int, bool, str, "
        "bytes, Address, a sized type such as Uint16 or Bytes32, a frozen dataclass, or a list of one of these."
    )


def _sized_name(annotation: object) -> str | None:
    names = (note for note in get_args(annotation)[1:] if isinstance(note, str))
    return next(filter(SIZED_TYPE.fullmatch, names), None)


def _sized(kind: object, name: str, where: str) -> Layout:
    expected = bytes if name.startswith("bytes") else int
    if kind is not expected:
        raise DefinitionError(f'{where}: write {name} as Annotated[{expected.__name__}, "{name}"].')
    try:
        return Layout(expected, abi.parse_type(name).name)
    except ValueError as error:
        raise DefinitionError(f"{where}: {name} is not a Solidity type.") from error


def _struct(kind: Any, where: str, enclosing: tuple[type, ...]) -> Layout:
    name = kind.__name__
    names = [field.name for field in dataclasses.fields(kind)]
    if kind in enclosing:
        raise DefinitionError(f"{where}: {name} contains itself, which the ABI cannot encode.")
    if not kind.__dataclass_params__.frozen:
        raise DefinitionError(f"{where}: {name} must be frozen: write `@dataclass(frozen=True)`.")
    if not names:
        raise DefinitionError(f"{where}: {name} has no fields, but a Solidity struct needs at least one.")
    if set(read_signature(kind).parameters) != set(names):
        raise DefinitionError(
            f"{where}: {name}'s constructor must take exactly its fields: remove `init=False` and `InitVar`."
        )
    if not (name + "".join(names)).isascii():
        raise DefinitionError(f"{where}: Solidity needs ASCII names for {name} and its fields.")
    try:
        hints = typing.get_type_hints(kind, localns={name: kind}, include_extras=True)
    except NameError as error:
        raise DefinitionError(f"{where}: {name} has an invalid annotation: {error}.") from error
    fields = tuple(
        (field, _layout(hints[field], f"{where}, field {name}.{field}", (*enclosing, kind)))
        for field in names
    )
    return Layout(kind, f"({','.join(part.abi for _, part in fields)})", fields=fields)
