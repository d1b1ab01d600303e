"""Converts the constructor arguments in the project file to values for the ABI encoder."""

import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from yaml import SafeLoader

from hourglass.common.keccak import keccak
from hourglass.operations.project.allowed_calls import CALLS_KEY, encode_prefix, parse_allowed_calls
from hourglass.operations.project.feed_settings import HASHED_TEXT, SELECTOR
from hourglass.operations.project.policies import (
    References,
)
from hourglass.operations.project.stated_decimals import read_stated_decimals
from hourglass.settings.abi_values import parse_value
from hourglass.workflow.encoding.abi import AbiType, parse_type
from hourglass.workflow.encoding.abi_signatures import parse_function_signature
from hourglass.workflow.identifiers import Address, to_address

OCTAL = re.compile(r"[+-]?0[0-9_]+")


def convert_allowed_calls(folder: Path, given: object, addresses: References) -> list[tuple[Address, bytes]]:
    """Return the target and prefix of each entry of `calls`, as the constructor gets them. Raises ValueError."""
    entries = parse_allowed_calls(given, CALLS_KEY)
    converted = convert_argument(parse_type("(address,bytes)[]"), entries, addresses, folder)
    return [(to_address(target), prefix) for target, prefix in converted]


def convert_arguments(
    kinds: Sequence[str], arguments: Sequence[Any], addresses: References, folder: Path
) -> list[Any]:
    """Convert one argument for each of the constructor's types. Raises ValueError."""
    return [
        convert_argument(parse_type(kind), argument, addresses, folder)
        for kind, argument in zip(kinds, arguments, strict=True)
    ]


def convert_argument(kind: AbiType, given: Any, addresses: References, folder: Path) -> Any:
    """Convert a constructor argument from the settings, where scalars are strings, to a value for the ABI encoder."""
    if isinstance(given, list):
        return _convert_list(kind, given, addresses, folder)
    if not isinstance(given, str):
        return given
    if given.startswith("$"):
        return _resolve_reference(given, addresses)
    return _convert_text(kind, given, folder)


def _convert_list(kind: AbiType, given: list[Any], addresses: References, folder: Path) -> Any:
    """Convert an array, a tuple, or the parts of a call's prefix, which are written as a list for `bytes`."""
    if given and kind.name == "bytes":
        return encode_prefix(given, lambda part, item: convert_argument(part, item, addresses, folder))
    kinds = kind.parts or (kind.item,) * len(given)
    if len(kinds) != len(given) or None in kinds:
        raise ValueError(f"{given} is not a value of type {kind.name}")
    return [
        convert_argument(part, item, addresses, folder)
        for part, item in zip(kinds, given, strict=True)
        if part
    ]


def _resolve_reference(given: str, addresses: References) -> Any:
    """Return the value of `$name`. Raises ValueError."""
    if given[1:] not in addresses:
        raise ValueError(f"{given} is unknown; use one of {', '.join('$' + name for name in addresses)}")
    value = addresses[given[1:]]
    return str(value) if isinstance(value, Address) else value


def _convert_text(kind: AbiType, given: str, folder: Path) -> Any:
    """Convert a scalar that is not a reference. Raises ValueError."""
    if kind.name == "bytes32" and (hashed := HASHED_TEXT.fullmatch(given)):
        return keccak(hashed[1].encode())
    if kind.name == "bytes32" and "keccak" in given.lower():
        raise ValueError(f"{given} is not a hash: write keccak(TEXT), without quotes around the text")
    if kind.name in ("bytes", "bytes4") and (function := SELECTOR.fullmatch(given)):
        return parse_function_signature(function[1]).selector
    if kind.name == "bool" and given.lower() in SafeLoader.bool_values:
        return SafeLoader.bool_values[given.lower()]
    if kind.name.startswith(("uint", "int")):
        if (decimals := read_stated_decimals(folder, given)) is not None:
            return decimals
        if OCTAL.fullmatch(given):
            raise ValueError(f"{given} is an octal number in YAML: write it without the leading 0")
        given = given.replace("_", "")
    return given if kind.name == "string" else parse_value(kind, given)
