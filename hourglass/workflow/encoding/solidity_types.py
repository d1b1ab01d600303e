"""Resolves the types that Solidity text names, such as structs and enums, to ABI types."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from hourglass.workflow.encoding.abi_declarations import (
    MAX_NESTING,
    Parameter,
    array_of,
    elementary_type,
    tuple_of,
)


@dataclass(frozen=True, slots=True)
class TypeName:
    """A type as it is written. It is resolved later, because Solidity allows a use before the declaration."""

    base: "str | tuple[Variable, ...]"
    """A name such as `uint256` or `IMorpho.Market`, or a tuple's members."""
    lengths: tuple[str, ...] = ()
    """The text in each pair of square brackets."""
    keys: "tuple[Variable, ...]" = ()
    """The keys of the mappings whose innermost value has this type."""


@dataclass(frozen=True, slots=True)
class Variable:
    """A parameter, a struct's member or a state variable, as it is written."""

    type: TypeName
    name: str = ""
    is_indexed: bool = False


@dataclass(slots=True)
class TypeTable:
    """The user-defined types of one text. A scope is the name of a contract, or empty at file level."""

    bases: dict[str, list[str]] = field(default_factory=dict)
    """The contracts from which each contract inherits."""
    _types: dict[tuple[str, str], TypeName] = field(default_factory=dict)
    _resolved: dict[tuple[str, str], Parameter] = field(default_factory=dict)

    def define(self, scope: str, name: str, definition: TypeName) -> None:
        """Add a type. Raises ValueError if the scope has another type with this name."""
        if self._types.setdefault((scope, name), definition) != definition:
            raise ValueError(f"the type {name} is declared twice: remove one declaration")

    def resolve(self, variables: Iterable[Variable], scope: str, depth: int = 0) -> tuple[Parameter, ...]:
        """Return the variables with their ABI types. Raises ValueError for a type that has none."""
        return tuple(
            replace(self._resolve(each.type, scope, depth), name=each.name, is_indexed=each.is_indexed)
            for each in variables
        )

    def resolve_getter(
        self, variable: Variable, scope: str
    ) -> tuple[tuple[Parameter, ...], tuple[Parameter, ...]]:
        """Return the parameters and return values of the getter that Solidity generates for a public variable."""
        written = variable.type
        indices = [Variable(TypeName("uint256"))] * len(written.lengths)
        inputs, values = self.resolve([*written.keys, *indices], scope), [Variable(TypeName(written.base))]
        if isinstance(written.base, str) and elementary_type(written.base) is None:
            key = self._find(written.base, scope)
            if isinstance(members := self._types[key].base, tuple):
                # A getter returns a struct's members one by one, and omits arrays and mappings.
                scope, values = key[0], [each for each in members if not each.type.lengths + each.type.keys]
        return inputs, self.resolve(values, scope)

    def _resolve(self, written: TypeName, scope: str, depth: int) -> Parameter:
        if depth > 2 * MAX_NESTING:
            raise ValueError(f"a struct contains itself, or types nest more than {MAX_NESTING} levels")
        if written.keys:
            raise ValueError("a mapping cannot be an argument or a return value")
        if isinstance(written.base, tuple):
            resolved = tuple_of(self.resolve(written.base, scope, depth + 1))
        else:
            resolved = elementary_type(written.base) or self._resolve_name(written.base, scope, depth)
        for length in written.lengths:
            if length and not (length.isascii() and length.isdigit()):
                raise ValueError(f"write the array length {length} as a decimal number")
            resolved = array_of(resolved, int(length) if length else None)
        return resolved

    def _resolve_name(self, name: str, scope: str, depth: int) -> Parameter:
        key = self._find(name, scope)
        if key not in self._resolved:
            self._resolved[key] = self._resolve(self._types[key], key[0], depth + 1)
        return self._resolved[key]

    def _find(self, name: str, scope: str) -> tuple[str, str]:
        owner, _, short = name.rpartition(".")
        scopes = [owner or scope]
        for each in scopes:
            scopes += [base for base in self.bases.get(each, ()) if base not in scopes]
        for each in (*scopes, ""):
            if (each, short) in self._types:
                return each, short
        # A guess such as `address` would give the wrong selector if the type is a struct or an enum.
        raise ValueError(
            f"unknown type {name}: add its `struct`, `enum` or `type` declaration, or write `address` if it is a "
            "contract"
        )
