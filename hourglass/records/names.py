"""Shows calls, events and errors in their author's words. Nodes lack an author's ABIs, and report bytes.

Names and decoded strings are untrusted. Every text from this module is printable and has a bounded length.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import count, islice, takewhile
from typing import Self

from hourglass.common.terminal_text import printable
from hourglass.records.abi_values import format_abi_values
from hourglass.records.result_text import truncate
from hourglass.workflow.encoding.abi import WORD
from hourglass.workflow.encoding.abi_declarations import Declaration, Parameter
from hourglass.workflow.encoding.abi_json import read_entry
from hourglass.workflow.encoding.abi_signatures import (
    SELECTOR_BYTES,
    EventSignature,
    FunctionSignature,
    format_value,
)
from hourglass.workflow.encoding.calls import Call
from hourglass.workflow.encoding.contract_strings import bytes_to_text
from hourglass.workflow.encoding.topics import decode_topic
from hourglass.workflow.identifiers import Address
from hourglass.workflow.starting_event import StartingEvent

SELECTOR = re.compile(r"\b(?<=call )(0x[0-9a-f]{8}) to (0x[0-9a-fA-F]{40})\b")
REVERT_DATA = re.compile(
    r"(?:(?<=reverts with )|(?<=: )|^)0x(?:[0-9a-f]{8}(?:[0-9a-f]{64})*|[0-9a-f]{248}|[0-9a-f]{512})\b"
)
"""Matches a selector with whole words, and what remains of a longer error of a forwarder's target or of a consumer."""
LONG_BYTES = re.compile(r"0x[0-9a-f]{66,}")
NAME = re.compile(r"(?!.*0[xX][0-9a-fA-F]{4})[A-Za-z_$][A-Za-z0-9_$-]{0,63}")
"""Matches a name that is shown. It is ASCII, and cannot pose as an address."""
MAX_VALUES_CHARS = 400
MAX_SIGNATURE_CHARS = 1_024
MAX_DEPTH = 8
MAX_ENTRIES = 2_048
"""The most declarations, and the most addresses, that are read from an aggregator's response."""
MAX_LISTED_FUNCTIONS = 3
MAX_VALUES = 256
"""Later values are omitted. Each takes at least two characters, so `Names` would cut them off."""
DYNAMIC_TYPE = re.compile(r"\[\]|string|bytes\b")


@dataclass(frozen=True, slots=True)
class Names:
    """An author's functions and errors by selector, events by topic, and contracts by address."""

    functions: Mapping[bytes, FunctionSignature] = field(default_factory=dict)
    errors: Mapping[bytes, FunctionSignature] = field(default_factory=dict)
    contracts: Mapping[Address, str] = field(default_factory=dict)
    events: Mapping[bytes, EventSignature] = field(default_factory=dict)
    booleans: frozenset[str] = frozenset()

    @classmethod
    def of(cls, declarations: Iterable[Declaration], contracts: Mapping[Address, str]) -> Self:
        """Index declarations. One that is not fit to be shown is dropped, so that its bytes appear instead."""
        short = (
            declaration for declaration in declarations if len(declaration.signature) <= MAX_SIGNATURE_CHARS
        )
        shown = [
            declaration
            for declaration in short
            if NAME.fullmatch(declaration.name) and _is_fit(declaration.inputs)
        ]
        functions, errors = (
            {member.selector: member for member in map(FunctionSignature, filter(has_kind, shown))}
            for has_kind in (
                lambda declaration: declaration.kind == "function",
                lambda declaration: declaration.kind == "error",
            )
        )
        events = [EventSignature(declaration) for declaration in shown if declaration.kind == "event"]
        labels = {address: name for address, name in contracts.items() if NAME.fullmatch(name)}
        return cls(functions, errors, labels, {event.topic: event for event in events})

    @classmethod
    def from_json(cls, record: object, chain_id: int) -> Self:
        """Read `{"abi": [entry], "contracts": {chain ID: {address: name}}, "booleans": [name]}`. Drop invalid parts.

        If several chains name an address, the name on `chain_id` is used.
        """
        declarations = list[Declaration]()
        contracts = dict[Address, str]()
        booleans = frozenset[str]()
        match record:
            case {"abi": list(entries), "contracts": dict(chains), **rest}:
                if isinstance(listed := rest.get("booleans"), list):
                    booleans = frozenset(
                        boolean for boolean in listed[:MAX_ENTRIES] if isinstance(boolean, str)
                    )
                for entry in entries[:MAX_ENTRIES]:
                    with suppress(ValueError):
                        declarations += read_entry(entry) if isinstance(entry, dict) else ()
                ordered = (chains[key] for key in sorted(chains, key=lambda key: key != str(chain_id)))
                pairs = (
                    pair
                    for contracts_on_chain in ordered
                    if isinstance(contracts_on_chain, dict)
                    for pair in contracts_on_chain.items()
                )
                for address, name in islice(pairs, MAX_ENTRIES):
                    with suppress(ValueError):
                        contracts.setdefault(Address.parse(address), name if isinstance(name, str) else "")
        return replace(cls.of(declarations, contracts), booleans=booleans)

    def extended_by(self, other: Names) -> Self:
        """Return these names, and those of `other` for whatever has none here."""
        return type(self)(
            {**other.functions, **self.functions},
            {**other.errors, **self.errors},
            {**other.contracts, **self.contracts},
            {**other.events, **self.events},
            self.booleans | other.booleans,
        )

    def label(self, address: Address) -> str:
        """Return an address with its name. Anyone can choose a name, so it does not replace the address."""
        return f"{self.contracts[address]} ({address})" if address in self.contracts else str(address)

    def explain(self, text: str) -> str:
        """Return a node's message with each known selector and custom error decoded."""
        return REVERT_DATA.sub(self._name_error, SELECTOR.sub(self._name_function, text))

    def describe_event(self, event: StartingEvent) -> str | None:
        """Return an event as `Withdrawal(amount=5)`, or None if no known event fits its log."""
        if event.topics and (known := self.events.get(event.topics[0])) is not None:
            if event.is_by_hash:
                return f"{known.declaration.name}(…)"
            with suppress(ValueError):
                values = format_arguments(known.declaration.inputs, event.data, event.topics[1:])
                return known.declaration.name + _shorten(values)
        return None

    def describe_call(self, call: Call) -> str:
        """Return a call with its arguments, whose types are inferred if the function is unknown."""
        values = f"(0x{call.data[SELECTOR_BYTES:].hex()})" if call.data[SELECTOR_BYTES:] else "()"
        with suppress(ValueError):
            if (function := self.functions.get(call.data[:SELECTOR_BYTES])) is not None:
                values = format_arguments(function.declaration.inputs, call.data[SELECTOR_BYTES:])
            else:
                values = "(" + format_abi_values(call.data).partition("(")[2]
        return self._name_callee(call) + _shorten(values)

    def describe_calls(self, calls: Sequence[Call]) -> str:
        """Return the first call, and the number of the others. No other function hides behind that number."""
        text = self.describe_call(calls[0]) if calls else "no call"
        others = Counter(map(self._name_callee, calls[1:]))
        if not others:
            return text
        text += f" and {others.total()} more"
        if others.keys() == {self._name_callee(calls[0])}:
            return text
        listed = [f"{count} of {callee}" for callee, count in others.most_common(MAX_LISTED_FUNCTIONS)]
        return f"{text} ({', '.join(listed)}{', …' * (len(others) > MAX_LISTED_FUNCTIONS)})"

    def _name_callee(self, call: Call) -> str:
        function = self.functions.get(selector := call.data[:SELECTOR_BYTES])
        name = f"0x{selector.hex()}" if function is None else function.declaration.name
        return f"{self.contracts.get(call.to, call.to)}.{name}"

    def _name_function(self, match: re.Match[str]) -> str:
        if (function := self.functions.get(bytes.fromhex(match[1][2:]))) is None:
            return match[0]
        return f"{truncate(function.signature, MAX_VALUES_CHARS)} to {match[2]}"

    def _name_error(self, match: re.Match[str]) -> str:
        data = bytes.fromhex(match[0][2:])
        if (error := self.errors.get(data[:SELECTOR_BYTES])) is None:
            return self._describe_unknown_error(data)
        values = "(…)"  # Contracts keep only the start of long revert data.
        with suppress(ValueError):
            values = format_arguments(error.declaration.inputs, data[SELECTOR_BYTES:])
        return error.declaration.name + _shorten(values)

    def _describe_unknown_error(self, data: bytes) -> str:
        return "0x" + data.hex()


NO_NAMES = Names()


def needs_names(text: str) -> bool:
    """Return True if the text has a selector or revert data."""
    return bool(SELECTOR.search(text) or REVERT_DATA.search(text))


def _is_fit(parameters: Iterable[Parameter]) -> bool:
    return all(
        parameter.depth <= MAX_DEPTH
        and NAME.fullmatch(parameter.name or "_")
        and _is_fit(filter(None, (parameter.item, *parameter.components)))
        for parameter in parameters
    )


def _shorten(values: str) -> str:
    values = LONG_BYTES.sub(lambda match: f"0x…{match[0][-8:]} ({len(match[0]) // 2 - 1:,} bytes)", values)
    return printable(values if len(values) <= MAX_VALUES_CHARS else f"{values[:MAX_VALUES_CHARS]}…)")


def format_arguments(parameters: Sequence[Parameter], data: bytes, topics: Sequence[bytes] = ()) -> str:
    """Return a text such as `(to=0x…, amounts=[1, 2])`. `topics` are the indexed arguments. Raises ValueError.

    An untrusted author declares the types. The codec compiles and caches each type, at a cost that the author would
    choose. Here it sees only elementary types. At most the data's length is read, and reading stops where the shown
    text ends.
    """
    indexed = dict(
        zip((id(parameter) for parameter in parameters if parameter.is_indexed), topics, strict=True)
    )
    bytes_left = len(data)
    values_left = MAX_VALUES

    def read(start: int, size: int = WORD) -> bytes:
        nonlocal bytes_left
        if (bytes_left := bytes_left - size) < 0 or start + size > len(data):
            raise ValueError("the data is truncated, or its offsets point to the same bytes repeatedly")
        return data[start : start + size]

    def join(members: Iterable[Parameter], heads: Iterator[int], base: int) -> str:
        shown = takewhile(lambda _: values_left > 0, members)
        return ", ".join(
            (f"{parameter.name}=" if parameter.name else "") + describe(parameter, heads, base)
            for parameter in shown
        )

    def describe(parameter: Parameter, heads: Iterator[int], base: int) -> str:
        """Format the value at the next of the `heads`. Offsets count from `base`."""
        nonlocal values_left
        values_left = values_left - 1
        length = parameter.length
        if id(parameter) in indexed:
            return format_value(decode_topic(parameter, indexed[id(parameter)]))
        if DYNAMIC_TYPE.search(parameter.type):
            base += int.from_bytes(read(next(heads)))
            if length is None and not parameter.components:
                length = int.from_bytes(read(base))
                base = base + WORD
            heads = count(base, WORD)
        if parameter.components:
            return f"({join(parameter.components, heads, base)})"
        if length is None:  # A topic has the same encoding as an elementary value.
            return format_value(decode_topic(parameter, read(next(heads))))
        if (item := parameter.item) is not None:
            return f"[{join((item for _ in range(length)), heads, base)}]"
        content = read(base, length)
        return format_value(bytes_to_text(content) if parameter.type == "string" else content)

    return f"({join(parameters, count(0, WORD), 0)})"
