"""Reads a project's contracts as Foundry has compiled them, and links them to their libraries."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Any

from hourglass.chain.codec import Contract, load_contract
from hourglass.chain.create2 import address_of_creation
from hourglass.cli.common.refusals import invalid_config, unknown_name
from hourglass.project.foundry_output import foundry_output


@dataclass(frozen=True, slots=True)
class Compiled:
    """A contract that can be deployed."""

    contract: Contract
    libraries: tuple[bytes, ...] = ()
    """The creation code of each library that it calls, in the order of deployment."""


@dataclass(frozen=True, slots=True)
class _Artifact:
    source: str
    """Its Solidity file: "src/Till.sol"."""
    name: str
    output: Mapping[str, Any]

    def __str__(self) -> str:
        return f"{self.source}:{self.name}"

    @property
    def code(self) -> str:
        """Hexadecimal, with a placeholder for each library's address. Empty for interfaces and abstract contracts."""
        return str(self.output["bytecode"]["object"]).removeprefix("0x")


def compiled_contract(folder: Path, name: str) -> Compiled:
    """The project's contract `Till` or `src/Till.sol:Till`, or a ready-made one. Raises ConfigError."""
    out, sources = foundry_output(folder)
    found = _named(out, name)
    if not found:
        try:
            return Compiled(load_contract(name))
        except FileNotFoundError as error:
            raise unknown_name(f"{out} has no {name}: compile it with `forge build`.") from error
    usable = [one for one in found if one.code]
    if not usable:
        raise invalid_config(f"{found[0]} has no bytecode: it is an interface or an abstract contract.")
    # Tests and dependencies may have a contract of the same name.
    chosen = [one for one in usable if PurePosixPath(one.source).is_relative_to(sources)] or usable
    if len(chosen) > 1:
        choice = " or ".join(map(str, chosen))
        raise invalid_config(f"{out} has several contracts {name}: write {choice}.")
    return _linked(out, chosen[0])


def _named(out: Path, name: str) -> Sequence[_Artifact]:
    """All contracts of this name, and from this file if it is given."""
    file, _, plain = name.rpartition(":")
    found: dict[str, _Artifact] = {}
    # Other profiles may have their output in folders of this one.
    for path in sorted(out.glob(f"**/{plain}.json"), key=lambda path: (len(path.parts), path)):
        output = json.loads(path.read_text("utf-8"))
        target = output.get("metadata", {}).get("settings", {}).get("compilationTarget", {})
        source = next(iter(target), path.parent.relative_to(out).as_posix())
        if _is_same_file(source, file):
            found.setdefault(source, _Artifact(source, plain, output))
    return [found[source] for source in sorted(found)]


def _is_same_file(source: str, written: str) -> bool:
    """Either may lack the folders that the other begins with."""
    parts = PurePosixPath(source).parts, PurePosixPath(written).parts
    shared = min(map(len, parts))
    return not shared or parts[0][-shared:] == parts[1][-shared:]


def _linked(out: Path, artifact: _Artifact) -> Compiled:
    code, libraries = artifact.code, list[bytes]()
    for file, names in artifact.output["bytecode"].get("linkReferences", {}).items():
        for name, places in names.items():
            found = _named(out, f"{file}:{name}")
            if not found:
                raise unknown_name(
                    f"{artifact} calls the library {file}:{name}, which {out} lacks: run `forge build`."
                )
            library = _linked(out, found[0])
            libraries += (*library.libraries, library.contract.bytecode)
            address = bytes(address_of_creation(library.contract.bytecode)).hex()
            for place in places:
                start, end = 2 * place["start"], 2 * (place["start"] + place["length"])
                code = code[:start] + address + code[end:]
    return Compiled(Contract(artifact.output["abi"], bytes.fromhex(code)), tuple(dict.fromkeys(libraries)))
