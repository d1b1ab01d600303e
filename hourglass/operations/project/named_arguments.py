"""Puts named constructor arguments into the order of a contract's ABI, and converts their units."""

import re
from collections.abc import Callable, Mapping, Sequence
from difflib import get_close_matches
from typing import Any

from hourglass.operations.project.allowed_calls import ALLOWED_CALL, parse_allowed_calls
from hourglass.operations.project.argument_units import SOURCE, SUBSCRIPTION, convert_integer

Parameter = Mapping[str, Any]
"""An entry of an ABI's `inputs` or `components`."""
Defaults = Callable[[str, str, str], object]
"""Returns the value of an omitted parameter, or None. It takes the struct ("" for the constructor), name and type."""


def setting_name(parameter: Parameter) -> str:
    """Return a parameter's name in the project file: `maxAge_` is `max_age`."""
    name = str(parameter.get("name", "")).strip("_")
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", name).lower()


def struct_name(parameter: Parameter) -> str:
    """Return the name of a parameter's struct, such as `Quorum.Limits`, or its type if the ABI names none."""
    return str(parameter.get("internalType", parameter["type"])).removeprefix("struct ").partition("[")[0]


def find_stated(parameters: Sequence[Parameter], given: Mapping[str, Any], name: str) -> Any:
    """Return the argument with this name, of the constructor or of a library struct, or None if it is omitted."""
    for parameter in parameters:
        value = given.get(parameter.get("name", ""), given.get(setting_name(parameter)))
        if setting_name(parameter) == name:
            return value
        is_searched = isinstance(value, dict) and struct_name(parameter) in (SUBSCRIPTION, SOURCE)
        if is_searched and (stated := find_stated(parameter["components"], value, name)) is not None:
            return stated
    return None


def order_arguments(
    parameters: Sequence[Parameter],
    given: Mapping[str, Any],
    defaults: Defaults,
    struct: str = "",
    path: str = "",
) -> list[Any]:
    """Return the arguments as nested lists. Raises ValueError for a name that is unknown, repeated or missing."""
    names = [setting_name(parameter) for parameter in parameters]
    if "" in names or len(set(names)) < len(names):
        raise ValueError(
            f"the ABI has no distinct names for {f'`{path[:-1]}`' if path else 'the arguments'}: write a list instead"
        )
    spellings = {parameter["name"]: name for parameter, name in zip(parameters, names, strict=True)}
    stated: dict[str, Any] = {}
    for key, value in given.items():
        if (name := spellings.get(key, key)) not in names:
            raise ValueError(_describe_unknown(key, parameters, path))
        if name in stated:
            raise ValueError(f"`{path}{name}` is stated twice: remove `{key}`")
        stated[name] = value
    ordered = []
    for parameter, name in zip(parameters, names, strict=True):
        value = stated[name] if name in stated else defaults(struct, name, parameter["type"])
        if value is None and parameter["type"] == "tuple":
            value = {}
        if value is None:
            raise ValueError(f"`{path}{name}` is missing: add a value of type {parameter['type']}")
        ordered.append(_convert(parameter, value, defaults, struct, path + name))
    return ordered


def _convert(parameter: Parameter, value: Any, defaults: Defaults, struct: str, path: str) -> Any:
    kind = str(parameter["type"])
    if struct_name(parameter) == ALLOWED_CALL and kind.endswith("]"):
        return parse_allowed_calls(value, path)
    if value in ("", "~", "null") and kind != "string":
        raise ValueError(f"`{path}` has no value: write one of type {kind}")
    if isinstance(value, dict):
        if kind != "tuple":
            raise ValueError(f"`{path}` has type {kind}, which has no named members")
        return order_arguments(parameter["components"], value, defaults, struct_name(parameter), f"{path}.")
    if isinstance(value, list) and kind.endswith("]"):
        item = {**parameter, "type": kind.rpartition("[")[0]}
        return [
            _convert(item, entry, defaults, struct, f"{path}[{index}]") for index, entry in enumerate(value)
        ]
    if not isinstance(value, str) or not re.fullmatch(r"u?int\d*", kind):
        return value
    return convert_integer(struct, setting_name(parameter), value, path)


def _describe_unknown(key: str, parameters: Sequence[Parameter], path: str) -> str:
    names = list(map(setting_name, parameters))
    for parameter in parameters:
        if key in map(setting_name, parameter.get("components", ())):
            return f"`{path}{key}` is unknown: write it inside `{path}{setting_name(parameter)}`"
    if key == "gas_limit":
        return f"`{path}{key}` is unknown: set it in the phase, as in `deliver_to=Consumer(…, gas_limit=500_000)`"
    close = get_close_matches(key, names, n=1)
    advice = f"did you mean `{close[0]}`?" if close else f"the names are {', '.join(names) or 'none'}"
    return f"`{path}{key}` is unknown: {advice}"
