"""Collects the names of a project's contracts, functions, events and custom errors."""

import sys
from contextlib import redirect_stdout, suppress
from dataclasses import replace
from pathlib import Path

from hourglass.errors import HourglassError
from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.operations.project.allowed_calls import CALLS_KEY, listed_functions
from hourglass.operations.project.outlines import Outlines
from hourglass.operations.project.settings import find_project, load_project
from hourglass.project.contract_addresses import read_addresses
from hourglass.project.contract_objects import loaded_declarations
from hourglass.records.names import Names
from hourglass.releases.names import find_booleans
from hourglass.workflow.encoding.abi import encode
from hourglass.workflow.encoding.abi_declarations import Declaration
from hourglass.workflow.encoding.abi_signatures import SELECTOR_BYTES, FunctionSignature, format_value
from hourglass.workflow.encoding.abi_values import decode_values, to_abi_tuple
from hourglass.workflow.identifiers import Address


class CallNames(Names):
    """The names that a project declares."""

    @classmethod
    def of_loaded(cls, folder: Path | None = None, chain_id: int | None = None) -> CallNames:
        """Return what `contract` has read in this process, and the `calls` and addresses in a project's files."""
        declarations = list[Declaration]()
        contracts = {}
        booleans = []
        with suppress(HourglassError, OSError):  # A broken project only yields fewer names.
            if folder is not None:
                project = load_project(folder)
                for spec in (*project.contracts.values(), *project.destination_contracts.values()):
                    listed = listed_functions(spec.get(CALLS_KEY)) if isinstance(spec, dict) else ()
                    declarations += [replace(function.declaration, kind="function") for function in listed]
            if folder is not None and chain_id is not None:
                contracts = {address: name for name, address in read_addresses(folder, chain_id).items()}
                booleans = find_booleans({path.name: path.read_bytes() for path in folder.glob("*.py")})
        declarations += [replace(entry, kind=kind) for (kind, _), entry in loaded_declarations.items()]
        return replace(cls.of(declarations, contracts), booleans=frozenset(booleans))

    @classmethod
    def of_project(cls, chain_id: int | None = None) -> CallNames:
        """Execute the workflows of the current folder's project, if there is one, and return its names."""
        folder = None
        # Whatever a workflow's file prints must not corrupt a command's JSON.
        with suppress(HourglassError), redirect_stdout(sys.stderr):
            if (folder := find_project()) is not None:
                Outlines(folder, reuses_imports=True).of_project()
        return cls.of_loaded(folder, chain_id)

    def describe_allowed(self, target: Address, prefix: bytes) -> str:
        """Return an entry of a forwarder's list. Nothing is shortened, because a reader approves these terms."""
        selector = prefix[:SELECTOR_BYTES]
        fixed = prefix[SELECTOR_BYTES:]
        function = self.functions.get(selector)
        text = f"{target}.{f'0x{selector.hex()}' if function is None else function.signature}"
        text = f"{text} on {self.contracts[target]}" if target in self.contracts else text
        return f"{text}, with the leading arguments {_format_fixed(function, fixed)}" if fixed else text

    def _describe_unknown_error(self, data: bytes) -> str:
        return error_text(data)  # The project's compiled contracts may have it.


def _format_fixed(function: FunctionSignature | None, words: bytes) -> str:
    inputs = () if function is None else function.declaration.inputs
    for leading in (inputs[:count] for count in range(1, len(inputs) + 1)):
        with suppress(ValueError):
            values = decode_values(leading, words)
            if len(encode([arg.type for arg in leading], to_abi_tuple(leading, values))) == len(words):
                return format_value(values)
    return f"0x{words.hex()}"
