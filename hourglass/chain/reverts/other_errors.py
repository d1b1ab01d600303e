"""Decodes the errors of contracts whose ABI is not bundled: EigenLayer's, and those of the user's project."""

from functools import cache
from pathlib import Path
from typing import Any

from hourglass.chain.encoding.codec import SELECTOR_BYTES, Contract
from hourglass.chain.reverts.eigenlayer_errors import SIGNATURES
from hourglass.common.bounded_json import parse_json
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError
from hourglass.project.contract_addresses import PROJECT, project_folder


def decode_external_error(data: bytes) -> tuple[str, tuple[Any, ...]]:
    """Decode revert data into an error name and fields. The name is empty if the error is unknown."""
    for own in _project_contracts(Path.cwd()):
        name, fields = own.decode_error(data)
        if name:
            return name, fields
    signature = _eigenlayer_errors().get(data[:SELECTOR_BYTES])
    if signature is None:
        return "", ()
    from hourglass.workflow.encoding.abi_signatures import parse_function_signature

    known = parse_function_signature(signature)
    try:
        return known.signature.partition("(")[0], known.decode_arguments(data)
    except ValueError:
        return known.signature.partition("(")[0], ()


@cache
def _eigenlayer_errors() -> dict[bytes, str]:
    """Return the signatures by selector. They are canonical, so hashing them needs no parser."""
    return {bytes(keccak(signature.encode()))[:SELECTOR_BYTES]: signature for signature in SIGNATURES}


@cache
def _project_contracts(here: Path) -> tuple[Contract, ...]:
    folder = project_folder(here)
    if not (folder / PROJECT).is_file():
        return ()
    from hourglass.project.foundry_output import foundry_output  # needs a TOML parser

    contracts = []
    try:
        for path in sorted(foundry_output(folder)[0].glob("**/*.sol/*.json")):
            errors = [
                entry for entry in parse_json(path.read_text("utf-8"))["abi"] if entry["type"] == "error"
            ]
            contracts += [Contract(errors, b"")] if errors else []
    except ConfigError, OSError, ValueError, LookupError, TypeError:
        pass  # The caller then shows the raw revert data.
    return tuple(contracts)
