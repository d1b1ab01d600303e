"""A contract's ABI as functions on bytes: calls, answers, events, errors. Pure once its ABI is loaded.

Everything is precomputed from the committed ABI, since agents encode and decode before every signature.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from importlib import resources
from typing import Any

from hourglass.common.keccak import keccak
from hourglass.workflow.abi import WORD, decode_loosely, encode

SELECTOR_BYTES = 4
PANIC = bytes.fromhex("4e487b71")
ERROR = bytes.fromhex("08c379a0")


@dataclass(frozen=True, slots=True)
class _Function:
    selector: bytes
    inputs: tuple[str, ...]
    outputs: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class _Event:
    name: str
    fields: tuple[str, ...]
    """The names, those of topics first."""
    indexed: tuple[str, ...]
    """The types of its topics."""
    plain: tuple[str, ...]
    """The types in its data."""


class Contract:
    """One contract's ABI and bytecode. Names are the contract's."""

    def __init__(self, abi: list[dict[str, Any]], bytecode: bytes) -> None:
        """From a compiler's ABI."""
        self.bytecode = bytecode
        self._functions: dict[str, _Function] = {}
        self._events: dict[bytes, _Event] = {}
        self._named_events: dict[str, tuple[bytes, _Event]] = {}
        self._errors: dict[bytes, tuple[str, tuple[str, ...]]] = {}
        self.constructor: tuple[str, ...] = ()
        """The types of its constructor's arguments."""
        for entry in abi:
            self._add(entry)

    def _add(self, entry: dict[str, Any]) -> None:
        inputs = tuple(_type(one) for one in entry.get("inputs", ()))
        signature = f"{entry.get('name')}({','.join(inputs)})".encode()
        match entry["type"]:
            case "function":
                outputs = tuple(_type(one) for one in entry["outputs"])
                selector = keccak(signature)[:SELECTOR_BYTES]
                self._functions[entry["name"]] = _Function(selector, inputs, outputs)
            case "event":
                indexed = [one for one in entry["inputs"] if one["indexed"]]
                plain = [one for one in entry["inputs"] if not one["indexed"]]
                event = _Event(
                    entry["name"],
                    tuple(one["name"] for one in indexed + plain),
                    tuple(map(_type, indexed)),
                    tuple(map(_type, plain)),
                )
                self._events[keccak(signature)] = event
                self._named_events[event.name] = keccak(signature), event
            case "error":
                self._errors[keccak(signature)[:SELECTOR_BYTES]] = (entry["name"], inputs)
            case "constructor":
                self.constructor = inputs

    def call(self, function: str, *arguments: Any) -> bytes:
        """Calldata."""
        known = self._functions[function]
        return known.selector + encode(known.inputs, arguments)

    def arguments(self, function: str, data: bytes) -> tuple[Any, ...]:
        """A call's arguments, the reverse of `call`. Raises ValueError if the data is not such a call."""
        known = self._functions[function]
        if data[:SELECTOR_BYTES] != known.selector:
            raise ValueError(f"expected a call of {function}")
        try:
            return decode_loosely(known.inputs, data[SELECTOR_BYTES:])
        except ValueError as error:
            raise ValueError(f"not a valid call of {function}: {len(data)} bytes") from error

    def called(self, data: bytes) -> tuple[str, tuple[Any, ...]]:
        """The function that calldata is for, and its arguments. Raises ValueError for a function that this ABI
        lacks."""
        for name, known in self._functions.items():
            if data[:SELECTOR_BYTES] == known.selector:
                return name, self.arguments(name, data)
        raise ValueError(f"no function has the selector 0x{data[:SELECTOR_BYTES].hex()}")

    def answer(self, function: str, data: bytes) -> tuple[Any, ...]:
        """A call's return values. Raises ValueError for an invalid answer."""
        try:
            return decode_loosely(self._functions[function].outputs, data)
        except ValueError as error:
            raise ValueError(f"not a valid answer of {function}: {len(data)} bytes") from error

    def creation(self, *arguments: Any) -> bytes:
        """Bytecode with constructor arguments."""
        return self.bytecode + encode(self.constructor, arguments)

    def event(self, topics: list[bytes], data: bytes) -> tuple[str, dict[str, Any]] | None:
        """An event's name and fields; None for an event that this ABI lacks."""
        known = self._events.get(topics[0]) if topics else None
        if known is None:
            return None
        words = b"".join(topics[1:])
        if len(words) != len(known.indexed) * WORD:
            raise ValueError(f"{known.name} has {len(known.indexed)} indexed fields")
        values = decode_loosely(known.indexed, words) + _said(known.plain, data)
        return known.name, dict(zip(known.fields, values, strict=True))

    def log(self, name: str, fields: Mapping[str, Any]) -> tuple[tuple[bytes, ...], bytes]:
        """An event's topics and data, the reverse of `event`. Raises KeyError if this ABI has no such event."""
        first, known = self._named_events[name]
        values = [fields[name] for name in known.fields]
        topics = [encode([kind], [value]) for kind, value in zip(known.indexed, values, strict=False)]
        return (first, *topics), encode(known.plain, values[len(topics) :])

    def topic(self, event: str) -> bytes:
        """An event's first topic. Raises KeyError if this ABI has no such event."""
        return self._named_events[event][0]

    def error(self, data: bytes) -> tuple[str, tuple[Any, ...]]:
        """A revert's custom error and its fields; "Panic" and "Error" for Solidity's own, "" if unknown."""
        selector, rest = data[:SELECTOR_BYTES], data[SELECTOR_BYTES:]
        name, kinds = self._errors.get(
            selector, {PANIC: ("Panic", ("uint256",)), ERROR: ("Error", ("string",))}.get(selector, ("", ()))
        )
        try:
            return name, _said(kinds, rest)
        except ValueError:
            return name, ()

    def revert(self, name: str, *fields: Any) -> bytes:
        """The data that a call reverts with, the reverse of `error`. Raises KeyError if this ABI has no such error."""
        selector = self.error_selector(name)
        return selector + encode(self._errors[selector][1], fields)

    def error_selector(self, name: str) -> bytes:
        """The selector of a custom error. Raises KeyError if this ABI has no such error."""
        selectors = {known: selector for selector, (known, _) in self._errors.items()}
        return selectors[name]

    def error_name(self, selector: bytes) -> str:
        """The custom error with this selector; the selector in hexadecimal if it is unknown."""
        return self._errors[selector][0] if selector in self._errors else "0x" + selector.hex()


def _said(kinds: Sequence[str], data: bytes) -> tuple[Any, ...]:
    """Values of events and errors. Contracts may put any bytes into a string: invalid UTF-8 is shown escaped."""
    if "string" not in kinds:
        return decode_loosely(kinds, data)
    values = decode_loosely(["bytes" if kind == "string" else kind for kind in kinds], data)
    return tuple(
        value.decode("utf-8", "replace") if kind == "string" else value
        for kind, value in zip(kinds, values, strict=True)
    )


def _type(entry: dict[str, Any]) -> str:
    kind: str = entry["type"]
    if not kind.startswith("tuple"):
        return kind
    parts = ",".join(_type(part) for part in entry["components"])
    return f"({parts}){kind.removeprefix('tuple')}"


def read_contract(text: str) -> Contract:
    """A contract from the text of a file in `abi`."""
    compiled = json.loads(text)
    return Contract(compiled["abi"], bytes.fromhex(compiled["bytecode"].removeprefix("0x")))


@cache
def load_contract(name: str) -> Contract:
    """A contract whose ABI and bytecode are part of the package."""
    return read_contract(
        resources.files("hourglass.chain").joinpath("abi", f"{name}.json").read_text("utf-8")
    )


def error_among(contracts: Iterable[str], data: bytes) -> tuple[str, tuple[Any, ...]] | None:
    """A revert's error and its fields, by the first of these packaged contracts that has it; None if none does."""
    errors = (load_contract(name).error(data) for name in contracts)
    return next((error for error in errors if error[0]), None)
