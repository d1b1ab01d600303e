"""Converts between the codec's values and those of handlers, which have named fields and comparable addresses."""

import keyword
from collections.abc import Mapping, Sequence
from dataclasses import fields, is_dataclass
from functools import lru_cache
from operator import itemgetter
from typing import Any, ClassVar, SupportsIndex, cast

from hourglass.workflow.encoding.abi import RawString, decode_leniently
from hourglass.workflow.encoding.abi_declarations import Parameter
from hourglass.workflow.encoding.addresses import AddressText
from hourglass.workflow.encoding.builtin_types import PassesAsBuiltin
from hourglass.workflow.encoding.comparable_bytes import ComparableBytes, NegatesEquality
from hourglass.workflow.encoding.contract_strings import ESCAPES, bytes_to_text, text_to_bytes
from hourglass.workflow.encoding.slips import reject_slip
from hourglass.workflow.encoding.unread import SCALARS


class NamedValues(NegatesEquality, tuple[Any, ...]):
    """A tuple whose items are also available by name, as `market.lltv` or `market["lltv"]`.

    It prints like a plain tuple, so a handler that formats it returns the same text in every release.
    """

    __slots__ = ()
    _names: ClassVar[tuple[str, ...]] = ()
    """Not `_fields`, by which `dataclasses` and pandas would take this class for a namedtuple."""
    __hash__ = tuple.__hash__

    def __eq__(self, other: object) -> Any:
        if isinstance(other, SCALARS):
            reject_slip(f"a tuple never equals one value: {self._describe_choice()}")
            return False
        if isinstance(other, dict):
            return all(self._names) and self._asdict() == other
        # web3.py returns several values as a list.
        return tuple.__eq__(self, tuple(other) if isinstance(other, list) else other)

    def __getitem__(self, key: SupportsIndex | slice | str) -> Any:
        if not isinstance(key, str):
            return super().__getitem__(key)
        if not key or key not in self._names:
            raise KeyError(self._describe_missing(key))
        return super().__getitem__(self._names.index(key))

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(self._describe_missing(name))

    def __reduce__(self) -> tuple[Any, ...]:
        return name_values, (self._names, tuple(self))

    def _asdict(self) -> dict[str, Any]:
        """Return the named items."""
        return {name: value for name, value in zip(self._names, self, strict=True) if name}

    def _describe_missing(self, name: str) -> str:
        known = ", ".join(filter(None, self._names)) or "no names"
        return f"there is no field {name!r}: the values have {known}"

    def _describe_choice(self) -> str:
        first = f".{self._names[0]}" if self._names[0] else "[0]"
        names = ", ".join(name or f"value{index}" for index, name in enumerate(self._names))
        return (
            f"take one of its values, as in `result{first}` or `{names} = await ctx.chain.read(…)`. To test for a "
            "missing result, use `is`, as in `result is None`"
        )


@lru_cache(1_024)
def named_type(base: type[NamedValues], names: tuple[str, ...]) -> Any:
    """Return a subclass with a property for each name."""
    getters = {
        name + "_" * keyword.iskeyword(name): property(itemgetter(index))
        for index, name in reversed(list(enumerate(names)))
        if name
        and not name.startswith("__")
        and name not in (*vars(NamedValues), *vars(base), "_fields", "_function")
    }
    # Earlier releases gave values without names as a plain tuple.
    metaclass = type if any(names) else PassesAsBuiltin
    return metaclass(NamedValues.__name__, (base,), {"__slots__": (), "_names": names, **getters})


def name_values(names: tuple[str, ...], values: Sequence[Any]) -> NamedValues:
    """Return the values as a tuple with these field names. An empty name leaves its value unnamed.

    Without any name the tuple is a plain one, as in earlier releases, because some serializers reject subclasses.
    """
    return cast("NamedValues", named_type(NamedValues, names)(values) if any(names) else tuple(values))


def decode_values(parameters: Sequence[Parameter], data: bytes) -> NamedValues:
    """Decode ABI data into the values that handlers receive. Raises ValueError if it does not match.

    Every value that Solidity can encode is accepted. Otherwise, one user of a contract could stop its keeper.
    """
    types = [parameter.type.replace("string", "bytes") for parameter in parameters]
    return _from_abi_tuple(parameters, decode_leniently(types, data))


def _from_abi_tuple(parameters: Sequence[Parameter], values: Sequence[Any]) -> NamedValues:
    return name_values(
        tuple(arg.name for arg in parameters), list(map(_from_abi, parameters, values, strict=False))
    )


def _from_abi(parameter: Parameter, value: Any) -> Any:
    if parameter.item is not None:
        return [_from_abi(parameter.item, item) for item in value]
    if parameter.components:
        return _from_abi_tuple(parameter.components, value)
    if parameter.type == "string":
        return bytes_to_text(value)
    if parameter.type == "address":
        return AddressText(value)
    return ComparableBytes(value) if isinstance(value, bytes) else value


def to_abi_tuple(parameters: Sequence[Parameter], values: Any) -> Any:
    """Convert a sequence, a dict or a dataclass to one value per parameter. Raises ValueError for wrong names.

    A value of the wrong type or length is left to the codec, which describes it.
    """
    if is_dataclass(values) and not isinstance(values, type):
        values = {field.name: getattr(values, field.name) for field in fields(values)}
        if not any(parameter.name for parameter in parameters):
            values = list(values.values())
    if isinstance(values, Mapping):
        values = bind_arguments(parameters, (), values)
    if not isinstance(values, list | tuple) or len(values) != len(parameters):
        return values
    return tuple(map(_to_abi, parameters, values, strict=False))


def _to_abi(parameter: Parameter, value: Any) -> Any:
    if parameter.components:
        return to_abi_tuple(parameter.components, value)
    if parameter.item is not None and isinstance(value, list | tuple):
        is_plain = parameter.depth == 1 and parameter.item.type != "string"
        return value if is_plain else [_to_abi(parameter.item, item) for item in value]
    if parameter.type == "string" and isinstance(value, str) and ESCAPES.search(value):
        return RawString(text_to_bytes(value))
    return value


def bind_arguments(
    parameters: Sequence[Parameter], given: Sequence[Any], named: Mapping[str, Any]
) -> list[Any]:
    """Return one argument per parameter, from arguments by position and by name. Raises ValueError."""
    values = dict(enumerate(given))
    for name, value in named.items():
        if (index := position_of(parameters, name)) in values:
            raise ValueError(f"{name!r} is given twice")
        values[index] = value
    if len(values) != len(parameters) or len(given) > len(parameters):
        missing = [str(parameter) for index, parameter in enumerate(parameters) if index not in values]
        lacks = f": add `{', '.join(missing)}`" if missing else ""
        raise ValueError(f"expected {len(parameters)} values, found {len(values)}{lacks}")
    return [values[index] for index in range(len(parameters))]


def position_of(parameters: Sequence[Parameter], name: str) -> int:
    """Find a parameter by name. Raises ValueError if there is none.

    Unless the name matches exactly, underscores and letter case are ignored. `from_` therefore finds `from` or `_from`,
    and `loan_token` finds `loanToken`.
    """
    names = [parameter.name for parameter in parameters]
    if name and name in names:
        return names.index(name)
    similar = [index for index, other in enumerate(names) if other and _fold(other) == _fold(str(name))]
    if len(similar) != 1:
        known = ", ".join(filter(None, names)) or "missing from the declaration"
        raise ValueError(f"there is no parameter {name!r}: the names are {known}")
    return similar[0]


def _fold(name: str) -> str:
    return name.replace("_", "").lower()
