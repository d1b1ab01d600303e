"""Reads an ABI in any form that authors have: JSON, a compiler's artefact, an explorer's response or Solidity text."""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from hourglass.workflow.encoding.abi_declarations import (
    MAX_NESTING,
    Declaration,
    Parameter,
    array_of,
    tuple_of,
)
from hourglass.workflow.encoding.solidity_parser import parse_declarations, parse_type_name
from hourglass.workflow.encoding.solidity_tokens import EXCERPT_LENGTH, IDENTIFIER

AbiSource = str | Mapping[str, Any] | Sequence[str | Mapping[str, Any]]
WRAPPER_KEYS = ("abi", "ABI", "result", "output")
"""The keys that hold the ABI in artefacts of Foundry and Hardhat, Etherscan's responses and solc's metadata."""
TUPLE_TYPE = re.compile(r"tuple((?:\[[0-9]{0,20}\])*)")


def read_declarations(source: object, depth: int = 0) -> tuple[Declaration, ...]:
    """Return the functions, events and errors of an ABI in any supported form. Raises ValueError."""
    if depth > MAX_NESTING:
        raise ValueError(f"the JSON nests more than {MAX_NESTING} levels")
    if isinstance(source, str):
        text = source.strip().removeprefix("\ufeff")
        if not text.startswith(("[", "{", '"')):
            return parse_declarations(source)
        return read_declarations(_load_json(text), depth + 1)
    if isinstance(source, Mapping):
        if wrapper := next((key for key in WRAPPER_KEYS if key in source), None):
            if source.get("status") == "0":
                raise ValueError(
                    f"the explorer returned an error instead of an ABI: {_quote(source[wrapper])}"
                )
            return read_declarations(source[wrapper], depth + 1)
        return tuple(read_entry(source))
    if isinstance(source, list | tuple):
        # The lines are parsed together, because one may declare a struct that another uses.
        lines = "\n".join(entry for entry in source if isinstance(entry, str))
        entries = (read_declarations(entry, depth + 1) for entry in source if not isinstance(entry, str))
        return (*parse_declarations(lines), *(each for found in entries for each in found))
    raise ValueError(f"expected Solidity declarations or ABI JSON, got {_quote(source)}")


def _load_json(text: str) -> object:
    try:
        return json.loads(text)
    except RecursionError:
        raise ValueError(f"the JSON nests more than {MAX_NESTING} levels") from None
    except ValueError as error:
        raise ValueError(f"the JSON is invalid: {error}") from None


def read_entry(entry: Mapping[str, Any]) -> Iterator[Declaration]:
    """Yield the declaration in one entry of ABI JSON, if it has one. Raises ValueError."""
    # Early versions of the ABI specification let a function omit its type.
    kind, name = entry.get("type", "function" if "inputs" in entry else None), entry.get("name")
    if kind in ("constructor", "fallback", "receive"):
        return
    if kind not in ("function", "event", "error") or not IDENTIFIER.fullmatch(str(name or "")):
        raise ValueError(
            f"expected an ABI entry with a type and a name, or the key 'abi', got {_quote(entry)}"
        )
    yield Declaration(
        kind,
        str(name),
        _read_parameters(entry.get("inputs") or (), 0),
        _read_parameters(entry.get("outputs") or (), 0) or None,
        is_view=entry.get("stateMutability") in ("view", "pure") or entry.get("constant") is True,
        is_anonymous=entry.get("anonymous") is True,
    )


def _read_parameters(entries: object, depth: int) -> tuple[Parameter, ...]:
    if not isinstance(entries, list | tuple) or depth > MAX_NESTING:
        raise ValueError(f"expected a list of parameters that nests at most {MAX_NESTING} levels")
    return tuple(_read_parameter(entry, depth) for entry in entries)


def _read_parameter(entry: object, depth: int) -> Parameter:
    if not isinstance(entry, Mapping) or not isinstance(kind := entry.get("type"), str):
        raise ValueError(f"expected a parameter with a type, got {_quote(entry)}")
    if (brackets := TUPLE_TYPE.fullmatch(kind)) is None:
        parameter = parse_type_name(kind)
    else:
        parameter = tuple_of(_read_parameters(entry.get("components", ()), depth + 1))
        for length in re.findall(r"\[([0-9]*)\]", brackets[1]):
            parameter = array_of(parameter, int(length) if length else None)
    return replace(parameter, name=str(entry.get("name") or ""), is_indexed=entry.get("indexed") is True)


def _quote(value: object) -> str:
    if isinstance(value, Mapping):
        return f"an object with the keys {_quote(', '.join(map(str, value)))}"
    return repr(value[: 2 * EXCERPT_LENGTH]) if isinstance(value, str) else type(value).__name__
