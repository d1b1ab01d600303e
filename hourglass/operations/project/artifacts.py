"""Reads a project's Foundry build artifacts, and links contracts to their libraries."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Any

from hourglass.chain.codec import Contract, load_contract
from hourglass.chain.create2 import compute_create2_address
from hourglass.project.foundry_output import foundry_output
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error


@dataclass(frozen=True, slots=True)
class CompiledContract:
    """A compiled and linked contract, ready to deploy."""

    contract: Contract
    libraries: tuple[bytes, ...] = ()
    """The creation code of each linked library, in deployment order."""


@dataclass(frozen=True, slots=True)
class _Artifact:
    source: str
    """The path of the Solidity source file, such as "src/Till.sol"."""
    name: str
    output: Mapping[str, Any]

    def __str__(self) -> str:
        return f"{self.source}:{self.name}"

    @property
    def code(self) -> str:
        """The creation bytecode in hex, with placeholders for library addresses. Empty for interfaces and abstract
        contracts.
        """
        return str(self.output["bytecode"]["object"]).removeprefix("0x")


def compiled_contract(folder: Path, name: str) -> CompiledContract:
    """Load and link a contract by name, such as `Till` or `src/Till.sol:Till`.

    Falls back to the contracts bundled with Hourglass Workflow. Raises ConfigError if the name is unknown or ambiguous.
    """
    out, sources = foundry_output(folder)
    artifacts = _find_artifacts(out, name)
    if not artifacts:
        try:
            return CompiledContract(load_contract(name))
        except FileNotFoundError as error:
            raise unknown_name_error(f"{out} has no {name}: compile it with `forge build`.") from error
    usable = [artifact for artifact in artifacts if artifact.code]
    if not usable:
        raise invalid_config_error(
            f"{artifacts[0]} has no bytecode: it is an interface or an abstract contract."
        )
    # Prefer the project's sources, because tests and dependencies may define a contract with the same name.
    chosen = [
        artifact for artifact in usable if PurePosixPath(artifact.source).is_relative_to(sources)
    ] or usable
    if len(chosen) > 1:
        choice = " or ".join(map(str, chosen))
        raise invalid_config_error(f"{out} has several contracts named {name}: write {choice}.")
    return _link_libraries(out, chosen[0])


def _find_artifacts(out: Path, name: str) -> Sequence[_Artifact]:
    """Find all artifacts with this contract name, restricted to one source file if `name` is FILE:NAME."""
    file, _, contract_name = name.rpartition(":")
    artifacts: dict[str, _Artifact] = {}
    # Prefer shallow paths, because other Foundry profiles may write their output to subfolders.
    for path in sorted(out.glob(f"**/{contract_name}.json"), key=lambda path: (len(path.parts), path)):
        output = json.loads(path.read_text("utf-8"))
        target = output.get("metadata", {}).get("settings", {}).get("compilationTarget", {})
        source = next(iter(target), path.parent.relative_to(out).as_posix())
        if _is_same_file(source, file):
            artifacts.setdefault(source, _Artifact(source, contract_name, output))
    return [artifacts[source] for source in sorted(artifacts)]


def _is_same_file(source: str, given_path: str) -> bool:
    """Return True if one path is a suffix of the other. An empty path matches every file."""
    parts = PurePosixPath(source).parts, PurePosixPath(given_path).parts
    shared = min(map(len, parts))
    return not shared or parts[0][-shared:] == parts[1][-shared:]


def _link_libraries(out: Path, artifact: _Artifact) -> CompiledContract:
    code, libraries = artifact.code, list[bytes]()
    for file, names in artifact.output["bytecode"].get("linkReferences", {}).items():
        for name, references in names.items():
            artifacts = _find_artifacts(out, f"{file}:{name}")
            if not artifacts:
                raise unknown_name_error(
                    f"{artifact} calls the library {file}:{name}, which {out} lacks: run `forge build`."
                )
            library = _link_libraries(out, artifacts[0])
            libraries += (*library.libraries, library.contract.bytecode)
            address = bytes(compute_create2_address(library.contract.bytecode)).hex()
            for reference in references:
                start, end = 2 * reference["start"], 2 * (reference["start"] + reference["length"])
                code = code[:start] + address + code[end:]
    return CompiledContract(
        Contract(artifact.output["abi"], bytes.fromhex(code)), tuple(dict.fromkeys(libraries))
    )
