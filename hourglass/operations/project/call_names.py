"""Names the functions and custom errors in messages about calls. Nodes lack an author's ABIs, and report bytes."""

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from hourglass.errors import HourglassError
from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.operations.project.allowed_calls import CALLS_KEY, listed_functions
from hourglass.operations.project.outlines import Outlines
from hourglass.operations.project.settings import find_project, load_project
from hourglass.project.contract_addresses import read_addresses
from hourglass.project.contract_objects import loaded_declarations
from hourglass.workflow.encoding.abi import encode
from hourglass.workflow.encoding.abi_signatures import SELECTOR_BYTES, FunctionSignature, format_value
from hourglass.workflow.encoding.abi_values import decode_values, to_abi_tuple
from hourglass.workflow.encoding.calls import Call
from hourglass.workflow.identifiers import Address

SELECTOR = re.compile(r"\b(?<=call )(0x[0-9a-f]{8}) to (0x[0-9a-fA-F]{40})\b")
REVERT_DATA = re.compile(
    r"(?:(?<=reverts with )|(?<=: )|^)0x(?:[0-9a-f]{8}(?:[0-9a-f]{64})*|[0-9a-f]{248}|[0-9a-f]{512})\b"
)
"""Matches a selector with whole words, and what remains of a longer error of a forwarder's target or of a consumer."""
LONG_BYTES = re.compile(r"0x[0-9a-f]{66,}")
MAX_VALUES_CHARS = 400


@dataclass(frozen=True, slots=True)
class CallNames:
    """The functions and errors that a project declares, by selector, and its contracts' names."""

    functions: Mapping[bytes, FunctionSignature] = field(default_factory=dict)
    errors: Mapping[bytes, FunctionSignature] = field(default_factory=dict)
    contracts: Mapping[Address, str] = field(default_factory=dict)

    @classmethod
    def of_loaded(cls, folder: Path | None = None, chain_id: int | None = None) -> "CallNames":
        """Return what `contract` has read in this process, and the `calls` and addresses in a project's files."""
        functions, errors, contracts = dict[bytes, FunctionSignature](), dict[bytes, FunctionSignature](), {}
        with suppress(HourglassError):  # A broken project only yields fewer names.
            if folder is not None:
                project = load_project(folder)
                for spec in (*project.contracts.values(), *project.destination_contracts.values()):
                    listed = listed_functions(spec.get(CALLS_KEY)) if isinstance(spec, dict) else ()
                    functions |= {function.selector: function for function in listed}
            if folder is not None and chain_id is not None:
                contracts = {address: name for name, address in read_addresses(folder, chain_id).items()}
        for (kind, _), declared in loaded_declarations.items():
            (errors if kind == "error" else functions)[declared.selector] = declared
        return cls(functions, errors, contracts)

    @classmethod
    def of_project(cls, chain_id: int | None = None) -> "CallNames":
        """Execute the workflows of the current folder's project, if there is one, and return its names."""
        folder = None
        with suppress(HourglassError):
            if (folder := find_project()) is not None:
                Outlines(folder, reuses_imports=True).of_project()
        return cls.of_loaded(folder, chain_id)

    def explain(self, text: str) -> str:
        """Return a node's message with each known selector and custom error decoded."""
        return REVERT_DATA.sub(self._name_error, SELECTOR.sub(self._name_function, text))

    def describe_call(self, call: Call) -> str:
        """Return a call with its arguments, or with its calldata if the function is unknown. Long bytes are elided."""
        selector, target = call.data[:SELECTOR_BYTES], self.contracts.get(call.to, call.to)
        if (function := self.functions.get(selector)) is not None:
            with suppress(ValueError):
                values = format_value(function.decode_arguments(call.data))
                return f"{target}.{function.declaration.name}{_shorten(values)}"
        return f"{target}.0x{selector.hex()}{_shorten(f'(0x{call.data[SELECTOR_BYTES:].hex()})')}"

    def describe_allowed(self, target: Address, prefix: bytes) -> str:
        """Return an entry of a forwarder's list. Nothing is shortened, because a reader approves these terms."""
        selector, fixed = prefix[:SELECTOR_BYTES], prefix[SELECTOR_BYTES:]
        function = self.functions.get(selector)
        text = f"{target}.{f'0x{selector.hex()}' if function is None else function.signature}"
        text = f"{text} on {self.contracts[target]}" if target in self.contracts else text
        return f"{text}, with the leading arguments {_format_fixed(function, fixed)}" if fixed else text

    def _name_function(self, match: re.Match[str]) -> str:
        function = self.functions.get(bytes.fromhex(match[1][2:]))
        return match[0] if function is None else f"{function.signature} to {match[2]}"

    def _name_error(self, match: re.Match[str]) -> str:
        data = bytes.fromhex(match[0][2:])
        if (error := self.errors.get(data[:SELECTOR_BYTES])) is None:
            return error_text(data)  # The project's compiled contracts may have it.
        try:
            return error.declaration.name + _shorten(format_value(error.decode_arguments(data)))
        except ValueError:
            return f"{error.declaration.name}(…)"  # Contracts keep only the start of long revert data.


def needs_names(text: str) -> bool:
    """Return True if the text has a selector or revert data."""
    return bool(SELECTOR.search(text) or REVERT_DATA.search(text))


def _format_fixed(function: FunctionSignature | None, words: bytes) -> str:
    inputs = () if function is None else function.declaration.inputs
    for count in range(1, len(inputs) + 1):
        with suppress(ValueError):
            values = decode_values(inputs[:count], words)
            if len(
                encode([each.type for each in inputs[:count]], to_abi_tuple(inputs[:count], values))
            ) == len(words):
                return format_value(values)
    return f"0x{words.hex()}"


def _shorten(values: str) -> str:
    values = LONG_BYTES.sub(lambda match: f"0x…{match[0][-8:]} ({len(match[0]) // 2 - 1:,} bytes)", values)
    # A contract chooses the strings, and they go to terminals.
    values = "".join(letter if letter.isprintable() else " " for letter in values)
    return values if len(values) <= MAX_VALUES_CHARS else f"{values[:MAX_VALUES_CHARS]}…)"
