"""Looks up the bundled contracts' functions, errors and roles in `catalogue.json`, which `make abi` generates.

The file is read on first use. The generator rejects two signatures with one selector.
"""

from dataclasses import dataclass
from functools import cache
from importlib import resources
from typing import Any

from hourglass.chain.encoding.codec import SELECTOR_BYTES, Contract
from hourglass.common.bounded_json import parse_json

Parameter = dict[str, Any]
"""A parameter as in an ABI: its name and type, and the components of a struct."""


@dataclass(frozen=True, slots=True)
class CatalogueFunction:
    """A state-changing function of one or more bundled contracts."""

    name: str
    notice: str
    """The function's effect, without a final period."""
    inputs: list[Parameter]


def find_function(calldata: bytes) -> CatalogueFunction | None:
    """Return the function that has the calldata's selector, or None."""
    entry = _look_up("functions", calldata[:SELECTOR_BYTES])
    return None if entry is None else CatalogueFunction(**entry)


def find_role(role: bytes) -> str | None:
    """Return the name of the Solidity constant with this role ID, or None."""
    name: str | None = _look_up("roles", role)
    return name


def decode_bundled_error(data: bytes) -> tuple[str, tuple[Any, ...]] | None:
    """Decode revert data into an error name and fields. Returns None unless Solidity or a bundled contract has it."""
    abi = []
    if signature := _look_up("errors", data[:SELECTOR_BYTES]):
        from hourglass.workflow.encoding.abi_signatures import parse_function_signature

        known = parse_function_signature(signature).declaration
        abi.append(
            {"type": "error", "name": known.name, "inputs": [{"type": arg.type} for arg in known.inputs]}
        )
    error = Contract(abi, b"").decode_error(data)
    return error if error[0] else None


def _look_up(section: str, key: bytes) -> Any:
    return _catalogue()[section].get("0x" + key.hex())


@cache
def _catalogue() -> Any:
    return parse_json(resources.files("hourglass.chain").joinpath("catalogue.json").read_bytes())
