"""Finds a project's compiled contracts, and links them to their libraries."""

import json
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath

from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.common.bounded_json import parse_json
from hourglass.errors import ConfigError
from hourglass.operations.project.solidity import lacks_library
from hourglass.project.foundry_output import foundry_output
from hourglass.secrets.files import decode_text
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from hourglass.workflow.encoding.artifact_formats import Artifact, find_artifacts

ARTIFACT_PATH = re.compile(r"(.+\.json)(?::(.+))?")
"""Matches FILE.json, or FILE.json:NAME for one of several contracts in the file."""
OUTPUT_FOLDERS = ("out", "artifacts", "build", ".build", "node_modules")
"""The folders that Foundry, Hardhat, Truffle, Ape and npm fill by default."""
PLACEHOLDER = re.compile(r"__.{36}__")
"""Matches the text with which compilers mark a library's address."""
MAX_ARTIFACT_BYTES = 256 * 2**20
"""The largest file that is read. The complete output of solc for a large protocol has about 100 MB."""


@dataclass(frozen=True, slots=True)
class CompiledContract:
    """A compiled and linked contract, ready to deploy."""

    contract: Contract
    libraries: tuple[bytes, ...] = ()
    """The creation code of each linked library, in deployment order."""
    is_bundled: bool = False
    """True if the contract comes with this package."""


@dataclass(frozen=True, slots=True)
class _Build:
    """The output of one build, in which a contract's libraries are found."""

    folder: Path
    siblings: Sequence[Artifact] = ()
    """The contracts in the same file."""

    def find(self, name: str) -> Sequence[Artifact]:
        """Find all artifacts with this contract name, restricted to one source file if `name` is FILE:NAME."""
        if siblings := _select(self.siblings, name):
            return siblings
        artifacts: dict[str, Artifact] = {}
        paths = self.folder.glob(f"**/{name.rpartition(':')[2]}.json")
        # Prefer shallow paths, because other Foundry profiles may write their output to subfolders.
        for path in sorted(paths, key=lambda path: (len(path.parts), path)):
            default_source = path.parent.relative_to(self.folder).as_posix()
            contracts = _read(path)
            if len(contracts) == 1:  # the file's name decides, so that a copy can be renamed
                contracts = [
                    replace(contracts[0], name=path.stem, source=contracts[0].source or default_source)
                ]
            for artifact in _select(contracts, name):
                artifacts.setdefault(artifact.source, artifact)
        return [artifacts[source] for source in sorted(artifacts)]


def compiled_contract(folder: Path, name: str) -> CompiledContract:
    """Load and link a contract by name, such as `Till` or `src/Till.sol:Till`, or by the path of its artifact.

    Falls back to the contracts bundled with Hourglass Workflow. Raises ConfigError if the name is unknown or ambiguous.
    """
    if match := ARTIFACT_PATH.fullmatch(name):
        return _load_file(folder / match[1], match[2])
    out, sources = foundry_output(folder)
    artifacts = _Build(out).find(name)
    if not artifacts:
        try:
            return CompiledContract(load_contract(name), is_bundled=True)
        except FileNotFoundError as error:
            first = "install its imports with `hourglass solidity`, and " if lacks_library(folder) else ""
            raise unknown_name_error(
                f"{out} has no {name}: {first}compile it with `forge build`, or give the path of its JSON artifact."
            ) from error
    usable = _require_bytecode(artifacts)
    # Prefer the project's sources, because tests and dependencies may define a contract with the same name.
    chosen = [
        artifact for artifact in usable if PurePosixPath(artifact.source).is_relative_to(sources)
    ] or usable
    if len(chosen) > 1:
        choice = " or ".join(map(str, chosen))
        raise invalid_config_error(f"{out} has several contracts named {name}: write {choice}.")
    return _link_libraries(_Build(out), chosen[0])


def awaits_compiler(folder: Path, name: str) -> bool:
    """Return True if a contract has no artifact, but the project has its source or names a compiler's output."""
    try:
        compiled_contract(folder, name)
    except ConfigError as error:
        declaration = re.compile(rf"\bcontract\s+{re.escape(name.rpartition(':')[2])}\b")
        sources = (path.read_text("utf-8", "replace") for path in folder.rglob("*.sol") if path.is_file())
        is_missing = isinstance(error.__cause__, FileNotFoundError)
        if is_missing and ARTIFACT_PATH.fullmatch(name):
            return not {*OUTPUT_FOLDERS, foundry_output(folder)[0].name}.isdisjoint(Path(name).parts)
        return is_missing and any(map(declaration.search, sources))
    return False


def _load_file(path: Path, name: str | None) -> CompiledContract:
    contracts = _read(path)
    if not (named := _select(contracts, name) if name else contracts):
        raise unknown_name_error(f"{path} has no {name}, only {', '.join(map(str, contracts))}.")
    artifact, *others = _require_bytecode(named)
    if others:
        choice = " or ".join(f"{path.name}:{candidate}" for candidate in (artifact, *others))
        raise invalid_config_error(f"{path} has several contracts: write {choice}.")
    # Hardhat mirrors a source file's whole path below its output folder, and Foundry only the end of the path.
    root = path.parent
    for part in reversed(PurePosixPath(artifact.source).parts):
        if root.name != part:
            break
        root = root.parent
    return _link_libraries(_Build(root, contracts), artifact)


def _read(path: Path) -> list[Artifact]:
    try:
        if (size := path.stat().st_size) > MAX_ARTIFACT_BYTES:
            raise ValueError(f"it has {size:,} bytes, and the limit is {MAX_ARTIFACT_BYTES:,}")
        if artifacts := list(find_artifacts(parse_json(decode_text(path.read_bytes())), path.stem)):
            return list(map(_require_abi_list, artifacts))
        raise ValueError("it has no `abi`, unlike the output of Foundry, Hardhat, Truffle, solc or vyper")
    except OSError as error:
        raise invalid_config_error(f"The artifact {path} cannot be read: {error.strerror}.") from error
    except (json.JSONDecodeError, RecursionError) as error:
        raise invalid_config_error(f"The artifact {path} is not valid JSON ({error}).") from error
    except ValueError as error:
        raise invalid_config_error(f"The artifact {path} cannot be used: {error}.") from error


def _require_abi_list(artifact: Artifact) -> Artifact:
    abi = parse_json(artifact.abi) if isinstance(artifact.abi, str) else artifact.abi
    if not isinstance(abi, list):
        raise ValueError(f"the `abi` of {artifact.name} is not a list")
    return replace(artifact, abi=abi)


def _select(artifacts: Iterable[Artifact], name: str) -> list[Artifact]:
    file, _, contract = name.rpartition(":")
    return [built for built in artifacts if built.name == contract and _is_same_file(built.source, file)]


def _require_bytecode(artifacts: Sequence[Artifact]) -> list[Artifact]:
    if usable := [artifact for artifact in artifacts if artifact.code]:
        return usable
    raise invalid_config_error(
        f"{artifacts[0]} has no bytecode: it is an interface, an abstract contract or only an ABI. Use an artifact "
        "with the creation code."
    )


def _is_same_file(source: str, given_path: str) -> bool:
    """Return True if one path is a suffix of the other. An empty path matches every file."""
    parts = PurePosixPath(source).parts, PurePosixPath(given_path).parts
    shared = min(map(len, parts))
    return not shared or parts[0][-shared:] == parts[1][-shared:]


def _link_libraries(build: _Build, artifact: Artifact, callers: tuple[str, ...] = ()) -> CompiledContract:
    if str(artifact) in callers:
        raise invalid_config_error(f"The library {artifact} links to itself, so it has no CREATE2 address.")
    code = artifact.code
    libraries = list[bytes]()
    try:
        for file, names in (artifact.links or {}).items():
            for name, references in names.items():
                if not (artifacts := build.find(f"{file}:{name}")):
                    raise unknown_name_error(
                        f"{artifact} calls the library {file}:{name}, which {build.folder} lacks: run `forge build`, "
                        "or add the library's artifact there."
                    )
                library = _link_libraries(build, _require_bytecode(artifacts)[0], (*callers, str(artifact)))
                libraries += (*library.libraries, library.contract.bytecode)
                address = bytes(compute_create2_address(library.contract.bytecode)).hex()
                for reference in references:
                    start = 2 * reference["start"]
                    end = 2 * (reference["start"] + reference["length"])
                    code = code[:start] + address + code[end:]
        if placeholder := PLACEHOLDER.search(code):
            raise invalid_config_error(
                f"{artifact} calls the library {placeholder[0].strip('_')}, but its artifact has no `linkReferences`. "
                "Link the bytecode, or compile the contract with Foundry, Hardhat or solc's standard JSON."
            )
        return CompiledContract(Contract(artifact.abi, bytes.fromhex(code)), tuple(dict.fromkeys(libraries)))
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise invalid_config_error(
            f"The artifact of {artifact} has a malformed ABI, bytecode or `linkReferences` ({error!r}). Compile the "
            "contract again."
        ) from error
