"""Extracts the names of contracts, functions, events and errors from a bundle, without running its code.

A hostile file can make Python's parser use seconds and gigabytes, so a node runs this module as a process with limits:
`python -m hourglass.releases.names [FOLDER]`. It reads the bundle from standard input, or else the project's folder.
"""

import ast
import json
import os
import resource
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from hourglass.common.bounded_json import parse_json
from hourglass.project.contract_addresses import ADDRESSES
from hourglass.project.contract_objects import ABI_FILE_SUFFIXES
from hourglass.releases.bundle import digest_of, open_bundle
from hourglass.secrets.files import decode_text
from hourglass.workflow.encoding.abi_declarations import Declaration, Parameter
from hourglass.workflow.encoding.abi_json import read_abi
from hourglass.workflow.encoding.contract_abi import kind_of

MAX_ADDRESSES_BYTES = 16 * 1024
"""The most JSON that is returned for addresses: about 250 of them."""
MAX_ABI_BYTES = 64 * 1024
"""The most JSON that is returned for the ABI: about 400 declarations."""
MAX_BOOLEANS = 256
MAX_NAME_CHARS = 64
MAX_CPU_S = 5
"""The CPU time that the process may use."""
MAX_MEMORY_BYTES = 256 * 2**20
"""The process shares the 1 GiB to which deployments limit an aggregator."""
NICENESS = 10
"""Lowers the process's priority below the aggregator's."""
UNREADABLE = (ValueError, TypeError, AttributeError, SyntaxError, RecursionError, MemoryError)


def extract_names(files: Mapping[str, bytes]) -> dict[str, Any]:
    """Return the JSON that `Names.from_json` validates. A file that cannot be parsed only yields fewer names."""
    contracts = {}
    with suppress(*UNREADABLE):
        chains = parse_json(decode_text(files.get(ADDRESSES, b"")))
        inverted = {key: {address: name for name, address in book.items()} for key, book in chains.items()}
        contracts = inverted if len(json.dumps(inverted)) <= MAX_ADDRESSES_BYTES else {}
    declarations: dict[tuple[str, str], Declaration] = {}
    # Modules come first, so that a large artefact cannot displace what the code declares.
    for path in sorted(files, key=lambda path: not path.endswith(".py")):
        with suppress(*UNREADABLE):
            for source in _find_sources(path, files[path]):
                with suppress(*UNREADABLE):
                    # A view function appears in no payload, result or error.
                    for decl in list(read_abi(source, names=None)):
                        if isinstance(decl, Declaration) and not (decl.is_view or decl.unknown):
                            key = kind_of(decl), decl.signature
                            declarations[key] = max(declarations.get(key, decl), decl, key=_count_details)
    abi = []
    room = MAX_ABI_BYTES
    for (kind, _), decl in declarations.items():
        entry = {"type": kind, "name": decl.name, "inputs": list(map(_encode_parameter, decl.inputs))}
        if (size := len(json.dumps(entry)) + len(", ")) <= room:
            abi.append(entry)
            room -= size
    booleans = find_booleans(files)
    return {"contracts": contracts, "abi": abi} | ({"booleans": booleans} if booleans else {})


def find_booleans(files: Mapping[str, bytes]) -> list[str]:
    """Return the names that only handlers of `bool` have. A definition states no types."""
    is_bool: dict[str, bool] = {}
    for path, content in files.items():
        with suppress(*UNREADABLE):
            for node in ast.walk(ast.parse(content)) if path.endswith(".py") and b"async" in content else ():
                if isinstance(node, ast.AsyncFunctionDef) and len(node.name) <= MAX_NAME_CHARS:
                    is_bool[node.name] = (
                        is_bool.get(node.name, True) and getattr(node.returns, "id", 0) == "bool"
                    )
    return list(filter(is_bool.get, is_bool))[:MAX_BOOLEANS]


def _find_sources(path: str, content: bytes) -> Iterator[object]:
    """Yield whatever may be an ABI. Any literal may be, because signatures are also passed to `Call` and `on_event`."""
    if path.lower().endswith(ABI_FILE_SUFFIXES):
        yield decode_text(content)
    for node in ast.walk(ast.parse(content)) if path.endswith(".py") else ():
        if isinstance(node, ast.Constant | ast.List | ast.Tuple):
            with suppress(*UNREADABLE):
                yield ast.literal_eval(node)


def _count_details(declaration: Declaration) -> int:
    return sum(bool(parameter.name) + parameter.is_indexed for parameter in declaration.inputs)


def _encode_parameter(parameter: Parameter) -> dict[str, object]:
    entry: dict[str, object] = {"name": parameter.name, "type": parameter.type}
    innermost = parameter
    while innermost.item is not None:
        innermost = innermost.item
    if innermost.components:
        entry["type"] = "tuple" + parameter.type.removeprefix(innermost.type)
        entry["components"] = list(map(_encode_parameter, innermost.components))
    return entry | ({"indexed": True} if parameter.is_indexed else {})


def _read_files(arguments: list[str]) -> Mapping[str, bytes]:
    if not arguments:
        data = sys.stdin.buffer.read()
        return open_bundle(data, digest_of(data)).files  # The store has checked the digest.
    # Imported lazily, because the settings' models would double the time for a bundle.
    from hourglass.releases.config import ReleaseConfig
    from hourglass.releases.selection import read_project

    return read_project(Path(arguments[0]), ReleaseConfig())


if __name__ == "__main__":
    os.nice(NICENESS)
    for limit, value in (
        (resource.RLIMIT_CPU, MAX_CPU_S),
        (resource.RLIMIT_DATA, MAX_MEMORY_BYTES),
        (resource.RLIMIT_CORE, 0),
    ):
        with suppress(ValueError):  # The limit is lower already.
            resource.setrlimit(limit, (value, value))
    json.dump(extract_names(_read_files(sys.argv[1:])), sys.stdout)
