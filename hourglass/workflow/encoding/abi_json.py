"""Reads an ABI in any form that authors have: JSON, a compiler's artefact, an explorer's response or Solidity text."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from hourglass.common.bounded_json import parse_json
from hourglass.workflow.encoding.abi_declarations import (
    MAX_NESTING,
    Declaration,
    Parameter,
    array_of,
    require_known_types,
    tuple_of,
)
from hourglass.workflow.encoding.artifact_formats import Artifact, find_artifacts
from hourglass.workflow.encoding.solidity_parser import parse_solidity, parse_type_name
from hourglass.workflow.encoding.solidity_tokens import EXCERPT_LENGTH, IDENTIFIER

AbiSource = str | Mapping[str, Any] | Sequence[str | Mapping[str, Any]]
MAX_LISTED_NAMES = 12
TUPLE_TYPE = re.compile(r"tuple((?:\[[0-9]{0,20}\])*)")


def read_declarations(source: object) -> tuple[Declaration, ...]:
    """Return the functions, events and errors of an ABI in any form. Raises ValueError, also for an unknown type."""
    declarations = tuple(entry for entry in read_abi(source) if isinstance(entry, Declaration))
    require_known_types(declarations)
    return declarations


def read_abi(source: object, names: Sequence[str] | None = (), depth: int = 0) -> Iterator[Declaration | str]:
    """Yield an ABI's declarations, and what it omits: each missing base, "import" and "fallback". Raises ValueError.

    If a compiler's output has several contracts, the first of `names` that it has selects one, and None selects all.
    """
    if depth > MAX_NESTING:
        raise ValueError(f"the JSON nests more than {MAX_NESTING} levels")
    if isinstance(source, str):
        is_json = (text := source.strip().removeprefix("\ufeff")).startswith(("[", "{", '"'))
        yield from read_abi(_load_json(text), names, depth + 1) if is_json else parse_solidity(source)
    elif isinstance(source, list | tuple):
        # The lines are parsed together, because one may declare a struct that another uses.
        yield from parse_solidity("\n".join(entry for entry in source if isinstance(entry, str)))
        for number, entry in enumerate(source, 1):
            try:
                yield from () if isinstance(entry, str) else read_abi(entry, names, depth + 1)
            except ValueError as error:
                raise ValueError(f"entry {number}: {error}") from error
    elif not isinstance(source, Mapping):
        raise ValueError(f"expected Solidity declarations or ABI JSON, got {_quote(source)}")
    elif "abi" not in source and (key := next((key for key in ("ABI", "result") if key in source), None)):
        if source.get("status") == "0":
            raise ValueError(f"the explorer returned an error instead of an ABI: {_quote(source[key])}")
        yield from read_abi(source[key], names, depth + 1)
    elif artifacts := list(find_artifacts(source)):
        for artifact in artifacts if names is None else [_choose(artifacts, names)]:
            yield from read_abi(artifact.abi, names, depth + 1)
    else:
        yield from ["fallback"] if source.get("type") == "fallback" else read_entry(source)


def _choose(artifacts: Sequence[Artifact], names: Sequence[str]) -> Artifact:
    named = ([artifact for artifact in artifacts if artifact.name == name] for name in names)
    first, *others = next(filter(None, named), artifacts)
    if any(other.abi != first.abi for other in others):
        raise ValueError(
            f"the compiler's output has several contracts ({list_names(list(map(str, (first, *others))))}): "
            "keep one, or use its name for the file or for the contract in addresses.json"
        )
    return first


def list_names(names: Sequence[str]) -> str:
    """Join the first few names for a message."""
    return ", ".join(names[:MAX_LISTED_NAMES]) + ", …" * (len(names) > MAX_LISTED_NAMES)


def _load_json(text: str) -> object:
    try:
        return parse_json(text)
    except RecursionError:
        raise ValueError(f"the JSON nests more than {MAX_NESTING} levels") from None
    except ValueError as error:
        raise ValueError(f"the JSON is invalid: {error}") from None


def read_entry(entry: Mapping[str, Any]) -> Iterator[Declaration]:
    """Yield the declaration in one entry of ABI JSON, if it has one. Raises ValueError."""
    # Early versions of the ABI specification let a function omit its type.
    kind = entry.get("type", "function" if "inputs" in entry else None)
    name = entry.get("name")
    if kind in ("constructor", "fallback", "receive"):
        return
    if kind not in ("function", "event", "error") or not name:
        raise ValueError(
            f"expected an ABI entry with a type and a name, or the key 'abi', got {_quote(entry)}"
        )
    if not IDENTIFIER.fullmatch(str(name)):
        raise ValueError(f"the {kind}'s name {_quote(str(name))} must be a Solidity identifier")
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
