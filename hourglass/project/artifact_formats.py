"""Reads the JSON output of Solidity and Vyper toolchains: Foundry, Hardhat, Truffle, Remix, solc and vyper."""

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from hourglass.secrets.files import decode_text

MAX_ARTIFACT_BYTES = 256 * 2**20
"""The largest file that is read. The complete output of solc for a large protocol has about 100 MB."""
BYTECODE_PATHS = (("bytecode",), ("evm", "bytecode"), ("data", "bytecode"), ("bin",))
"""The keys of the creation code: in Foundry, Hardhat, Truffle and vyper; standard JSON; Remix; and combined JSON."""


@dataclass(frozen=True, slots=True)
class Artifact:
    """One compiled contract."""

    name: str
    source: str
    """The path of the source file, such as "src/Till.sol", or "" if the artifact does not state it."""
    abi: list[Any]
    code: str = ""
    """The creation code in hex, with placeholders for libraries. Empty for interfaces and abstract contracts."""
    links: Mapping[str, Mapping[str, Any]] | None = None
    """The positions of the placeholders, by the library's source file and name."""

    def __str__(self) -> str:
        return f"{self.source}:{self.name}" if self.source else self.name


def read_artifacts(path: Path) -> list[Artifact]:
    """Return the contracts in a JSON file. Raises OSError, or ValueError with the cause."""
    if (size := path.stat().st_size) > MAX_ARTIFACT_BYTES:
        raise ValueError(f"it has {size:,} bytes, and the limit is {MAX_ARTIFACT_BYTES:,}")
    try:
        document = json.loads(decode_text(path.read_bytes()))
    except (json.JSONDecodeError, RecursionError) as error:
        raise ValueError(f"it is not valid JSON ({error})") from error
    if isinstance(document, list):
        return [Artifact(path.stem, "", document)]
    if isinstance(document, dict) and "abi" in document:
        return [
            _parse_artifact(str(document.get("contractName") or path.stem), _source_of(document), document)
        ]
    if found := list(_find_in_compiler_output(document)):
        return found
    raise ValueError("it has no `abi`, so it is not the output of Foundry, Hardhat, Truffle, solc or vyper")


def _find_in_compiler_output(document: object) -> Iterator[Artifact]:
    output = _lookup(document, "output") or document  # Hardhat's and Foundry's build info wraps solc's output
    entries = _lookup(output, "contracts") or output
    for key, entry in entries.items() if isinstance(entries, dict) else ():
        if _lookup(entry, "abi") is not None:  # combined JSON: FILE:NAME for solc, and FILE for vyper
            source, _, name = key.rpartition(":")
            yield _parse_artifact(name if source else Path(key).stem, source or key, entry)
        elif isinstance(entry, dict):
            for name, contract in entry.items():
                if _lookup(contract, "abi") is not None:
                    yield _parse_artifact(name, key, contract)


def _parse_artifact(name: str, source: str, output: Mapping[str, Any]) -> Artifact:
    # solc's combined JSON had the ABI as a string before version 0.8.
    abi = json.loads(output["abi"]) if isinstance(output["abi"], str) else output["abi"]
    if not isinstance(abi, list):
        raise ValueError(f"the `abi` of {name} is not a list")
    found = [bytecode for keys in BYTECODE_PATHS if (bytecode := _lookup(output, *keys))]
    codes = (_lookup(each, "object") if isinstance(each, dict) else each for each in found)
    code = next((each for each in codes if isinstance(each, str)), "")
    links = next(filter(None, (_lookup(each, "linkReferences") for each in (output, *found))), None)
    return Artifact(name, source, abi, code.strip().removeprefix("0x"), links)


def _source_of(output: Mapping[str, Any]) -> str:
    target = _lookup(output, "metadata", "settings", "compilationTarget") or ()
    return str(next(iter(target), output.get("sourceName") or ""))


def _lookup(value: object, *keys: str) -> Any:
    for key in keys:
        value = value.get(key) if isinstance(value, dict) else None
    return value
