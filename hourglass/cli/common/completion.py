"""Shell completion of arguments and options.

It must be fast, and offers nothing where it can't find anything in time. It reads files that may be anybody's: it runs
no code of theirs, asks no server that only they name, and offers no word that means more than itself to a shell.
"""

import ast
import json
import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import typer

from hourglass.cli.common.network import find_network, is_trusted_network
from hourglass.errors import ConfigError

PATIENCE_S = 0.5
"""Limit for the chain's endpoint, since the user waits at the prompt."""
RECENT_BLOCKS = 5_000
MOST = 20
"""How many executions are offered, the newest first."""
MOST_FILES = 500
"""How many Python files are searched."""
MOST_BYTES = 1024 * 1024
"""Larger Python files are not read."""
WORD = r"[\w@%+=:,./][\w@%+=:,./-]*"
PLAIN = re.compile(f"{WORD}( {WORD})*")
"""What shells take as it is. They would run `$(…)` in a word that they insert or evaluate."""
STARTED = "WorkflowExecutionStarted(bytes32,bytes32,address,bytes)"


def operators(ctx: typer.Context, incomplete: str) -> list[str]:
    """Operators' names in the network's file."""
    names = _network(ctx).get("names")
    found = map(str, names.values()) if isinstance(names, dict) else ()
    return [name for name in found if name.startswith(incomplete) and PLAIN.fullmatch(name)]


def executions(ctx: typer.Context, incomplete: str) -> list[str]:
    """Recent executions."""
    chain = _network(ctx, to_ask=True).get("chain")
    if chain is None or not "0x".startswith(incomplete[:2]):
        return []
    try:
        found = _started(chain)[:MOST]
    except (OSError, ValueError, LookupError, TypeError, AttributeError):
        # The endpoint did not answer in time, or not as a chain does: offer nothing.
        return []
    return [one for one in map(str, found) if one.startswith(incomplete) and PLAIN.fullmatch(one)]


def executions_by_id(ctx: typer.Context, incomplete: str) -> list[str]:
    """The same for an argument that may also be a file, which the shell completes itself."""
    return executions(ctx, incomplete) if incomplete.startswith("0x") else []


def workflows(incomplete: str) -> list[str]:
    """FILE.py:NAME of every workflow in matching files and folders."""
    begun = Path(incomplete)
    folder = begun if incomplete.endswith("/") or not incomplete else begun.parent
    found = (
        f"{path}:{name}"
        for path in _python_files(folder, "" if folder == begun else begun.name)
        for name in _workflows_in(path)
    )
    return sorted(one for one in found if PLAIN.fullmatch(one))


def _network(ctx: typer.Context, to_ask: bool = False) -> Mapping[str, Any]:
    """The file's raw content: its model loads too slowly for completion.

    `to_ask`: nothing of a file that was found and is not trusted, since its servers would be asked.
    """
    from hourglass.cli.config.yaml_text import YamlText, YamlTextError

    try:
        named = ctx.params.get("network")
        path = find_network(None if named is None else Path(named))
        if to_ask and named is None and not is_trusted_network(path):
            return {}
        read = YamlText.read(path.read_text("utf-8")).values
    except (ConfigError, OSError, ValueError, YamlTextError):
        return {}
    return read if isinstance(read, dict) else {}


def _started(chain: Mapping[str, Any]) -> list[str]:
    """Recent executions, the newest first. Raises OSError, ValueError or KeyError without a valid answer."""
    urls = chain["rpc_url"]
    url = urls if isinstance(urls, str) else urls[0]
    wanted = recent_starts(chain["state_machine"], _asked(url, "eth_blockNumber"))
    return executions_in(_asked(url, "eth_getLogs", wanted))


def recent_starts(state_machine: str, newest_block: str) -> dict[str, Any]:
    """The eth_getLogs query for recent executions."""
    from hourglass.common.keccak import keccak

    first = max(0, int(newest_block, 16) - RECENT_BLOCKS)
    topic = "0x" + keccak(STARTED.encode()).hex()
    return {"address": state_machine, "fromBlock": hex(first), "topics": [topic]}


def executions_in(logs: list[Any]) -> list[str]:
    """The executions' ids, the newest first."""
    return [log["topics"][1] for log in reversed(logs)]


def _asked(url: str, method: str, *parameters: Any) -> Any:
    from hourglass.runtime.http_fetch import Request, fetch

    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters}).encode()
    return json.loads(fetch(Request(url, data=body), PATIENCE_S, PATIENCE_S))["result"]


def _python_files(folder: Path, begun: str) -> Iterator[Path]:
    """Python files in this folder and below, without hidden folders and installed packages."""
    looked_into = 0
    for place, folders, files in os.walk(folder):
        here = Path(place)
        folders[:] = sorted(
            one
            for one in folders
            if one[0] not in "._"
            and one not in ("node_modules", "site-packages")
            and (here != folder or one.startswith(begun))
        )
        for name in sorted(files):
            if name.endswith(".py") and (here != folder or name.startswith(begun)):
                looked_into += 1
                if looked_into > MOST_FILES:
                    return
                yield here / name


def _workflows_in(path: Path) -> list[str]:
    """The names that a module assigns a `Workflow(…)`, found without running it."""
    try:
        # A link may lead to a device that never ends.
        text = path.read_text("utf-8") if path.is_file() and path.stat().st_size <= MOST_BYTES else ""
        tree = ast.parse(text) if "Workflow(" in text else ast.Module([], [])
    except (OSError, ValueError, SyntaxError, RecursionError, MemoryError):
        return []
    return [
        target.id
        for statement in tree.body
        if isinstance(statement, ast.Assign) and _makes_workflow(statement.value)
        for target in statement.targets
        if isinstance(target, ast.Name)
    ]


def _makes_workflow(value: ast.expr) -> bool:
    if not isinstance(value, ast.Call):
        return False
    maker = value.func
    return (maker.id if isinstance(maker, ast.Name) else getattr(maker, "attr", "")) == "Workflow"
