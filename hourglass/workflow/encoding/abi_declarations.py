"""The declarations of an ABI, in the one form to which Solidity text and ABI JSON are both converted."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal

MAX_NESTING = 32
MAX_TYPE_LENGTH = 16_384
"""The longest canonical type. Without a limit, a few structs that each repeat the next would fill the memory."""
ELEMENTARY_TYPE = re.compile(r"(u?int|bytes)([0-9]*)|string|bool|address")
UNSUPPORTED_TYPE = re.compile(r"function|u?fixed([0-9]+x[0-9]+)?")
"""ABI types without a codec. A contract may declare them, and only a use of that declaration fails."""
SIZES = {"uint": range(8, 257, 8), "int": range(8, 257, 8), "bytes": range(1, 33)}

Kind = Literal["function", "event", "error"]


@dataclass(frozen=True, slots=True)
class Parameter:
    """A parameter, a return value or a struct's member."""

    type: str
    """The canonical type, such as `(uint256,address)[]`."""
    name: str = ""
    is_indexed: bool = False
    """True for an indexed event parameter, which is stored in a topic."""
    components: tuple[Parameter, ...] = ()
    """A tuple's members."""
    item: Parameter | None = None
    """An array's item, or None for any other type."""
    length: int | None = None
    """The length of a fixed-size array, or None for any other type."""
    depth: int = 0
    """The number of tuples and arrays that the type nests."""
    unknown: frozenset[str] = frozenset()
    """The parts that the text does not define, such as "type IERC20". With any, `type` is not canonical."""

    def __post_init__(self) -> None:
        if self.depth > MAX_NESTING or len(self.type) > MAX_TYPE_LENGTH:
            raise ValueError(
                f"a type may nest {MAX_NESTING} levels and have {MAX_TYPE_LENGTH:,} characters when written out"
            )

    def __str__(self) -> str:
        return " ".join(filter(None, (self.type, "indexed" * self.is_indexed, self.name)))


@dataclass(frozen=True, slots=True)
class Declaration:
    """A function, an event or an error."""

    kind: Kind | None
    """None for Foundry's notation, which has no keyword."""
    name: str
    inputs: tuple[Parameter, ...]
    outputs: tuple[Parameter, ...] | None = None
    """The return values, or None if none are declared."""
    is_view: bool = False
    is_anonymous: bool = False

    @property
    def unknown(self) -> set[str]:
        """The unknown parts of its types. With any, the declaration must never encode or decode."""
        return {part for parameter in (*self.inputs, *(self.outputs or ())) for part in parameter.unknown}

    @property
    def signature(self) -> str:
        """The canonical signature, whose hash gives the selector or the first topic."""
        return f"{self.name}({','.join(parameter.type for parameter in self.inputs)})"


def require_known_types(items: Iterable[Parameter | Declaration], subject: str = "", cause: str = "") -> None:
    """Raise ValueError with all unknown types. A guess such as `address` gives the wrong selector for a struct."""
    if unknown := sorted({part for item in items for part in item.unknown}):
        raise ValueError(
            f"{subject}unknown {', '.join(unknown)}. {cause}Correct the spelling, use the compiled ABI, or add "
            "`interface NAME {}` for a contract, and the `struct`, `enum` or `type` declaration of any other type. "
            "For `Lib.Name`, put it inside `library Lib {}`, or delete `Lib.` if that is a file's alias. Write an "
            "array length as a decimal number"
        )


def elementary_type(name: str) -> Parameter | None:
    """Return the built-in type with this name, or None if there is none. Raises ValueError for an invalid size."""
    if UNSUPPORTED_TYPE.fullmatch(name):
        return Parameter(name)
    if (named := ELEMENTARY_TYPE.fullmatch(name)) is None:
        return None
    base, size = named.groups()
    if not size:
        return Parameter(f"{name}256" if base in ("int", "uint") else name)
    if len(size) > 3 or int(size) not in SIZES[base]:
        raise ValueError(f"unknown type {name}")
    return Parameter(f"{base}{int(size)}")


def tuple_of(members: Iterable[Parameter]) -> Parameter:
    """Return the type of a tuple or a struct. Raises ValueError if it is empty or too large."""
    components = tuple(members)
    if not components:
        raise ValueError("a tuple type must have at least one component, got ()")
    name = f"({','.join(component.type for component in components)})"
    unknown = frozenset[str]().union(*(component.unknown for component in components))
    depth = 1 + max(component.depth for component in components)
    return Parameter(name, components=components, depth=depth, unknown=unknown)


def array_of(item: Parameter, length: int | None) -> Parameter:
    """Return the type of an array. Raises ValueError if it is empty or too deeply nested."""
    if length == 0:
        raise ValueError("a fixed-size array type must have at least one item, got length 0")
    name = f"{item.type}[{length or ''}]"
    return Parameter(name, item=item, length=length, depth=1 + item.depth, unknown=item.unknown)
