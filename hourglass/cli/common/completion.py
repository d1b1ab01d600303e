"""Shell completion of arguments and options.

Completion must be fast, so it returns no candidates if a lookup times out. The files it reads may be untrusted: it
never executes them, never contacts a server named only in an untrusted file, and never returns a candidate that
contains shell metacharacters.
"""

import ast
import json
import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import typer

from hourglass.cli.common.network import find_network
from hourglass.cli.common.network_trust import is_trusted_network
from hourglass.common.bounded_json import parse_json
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError

REQUEST_TIMEOUT_S = 0.5
"""Timeout for RPC requests. It is short because the user is waiting at the prompt."""
RECENT_BLOCKS = 5_000
MAX_EXECUTIONS = 20
"""Maximum number of executions to suggest, latest first."""
MAX_FILES = 500
"""Maximum number of Python files to search."""
MAX_FILE_BYTES = 1024 * 1024
"""Python files larger than this are skipped."""
WORD = r"[\w@%+=:,./][\w@%+=:,./-]*"
SHELL_SAFE_PATTERN = re.compile(f"{WORD}( {WORD})*")
"""Matches text that has no shell metacharacters, and is therefore safe to suggest.

A shell could execute `$(…)` inside a suggestion.
"""
EXECUTION_STARTED_EVENT = "WorkflowExecutionStarted(bytes32,bytes32,address,bytes)"


def complete_operators(ctx: typer.Context, incomplete: str) -> list[str]:
    """Complete operator names from the network file."""
    names = _read_network_file(ctx).get("names")
    candidates = map(str, names.values()) if isinstance(names, dict) else ()
    return [name for name in candidates if name.startswith(incomplete) and SHELL_SAFE_PATTERN.fullmatch(name)]


def complete_executions(ctx: typer.Context, incomplete: str) -> list[str]:
    """Complete the IDs of recent executions."""
    chain = _read_network_file(ctx, require_trust=True).get("chain")
    if chain is None or not "0x".startswith(incomplete[:2]):
        return []
    try:
        executions = _fetch_recent_executions(chain)[:MAX_EXECUTIONS]
    except OSError, ValueError, LookupError, TypeError, AttributeError:
        # The endpoint timed out or returned an invalid response, so there are no candidates.
        return []
    return [
        execution_id
        for execution_id in map(str, executions)
        if execution_id.startswith(incomplete) and SHELL_SAFE_PATTERN.fullmatch(execution_id)
    ]


def complete_execution_or_file(ctx: typer.Context, incomplete: str) -> list[str]:
    """Complete execution IDs for an argument that may also be a file. The shell completes file names itself."""
    return complete_executions(ctx, incomplete) if incomplete.startswith("0x") else []


def complete_workflows(incomplete: str) -> list[str]:
    """Complete FILE.py:NAME for every workflow in the matching files and directories."""
    partial_path = Path(incomplete)
    folder = partial_path if incomplete.endswith("/") or not incomplete else partial_path.parent
    candidates = (
        f"{path}:{name}"
        for path in _python_files(folder, "" if folder == partial_path else partial_path.name)
        for name in _find_workflow_names(path)
    )
    return sorted(candidate for candidate in candidates if SHELL_SAFE_PATTERN.fullmatch(candidate))


def _read_network_file(ctx: typer.Context, require_trust: bool = False) -> Mapping[str, Any]:
    """Return the content of the network file as plain YAML values, without validation.

    Importing the validation model would make completion too slow.

    Set `require_trust` before contacting the servers that the file names. With this flag, the result is empty if the
    file was found automatically and is not trusted.
    """
    from hourglass.settings.yaml_text import YamlText, YamlTextError

    try:
        network_option = ctx.params.get("network")
        path = find_network(None if network_option is None else Path(network_option))
        if require_trust and network_option is None and not is_trusted_network(path):
            return {}
        content = YamlText.read(path.read_text("utf-8")).values
    except ConfigError, OSError, ValueError, YamlTextError:
        return {}
    return content if isinstance(content, dict) else {}


def _fetch_recent_executions(chain: Mapping[str, Any]) -> list[str]:
    """Fetch recent execution IDs, latest first. Raises OSError, ValueError or KeyError without a valid response."""
    urls = chain["rpc_url"]
    url = urls if isinstance(urls, str) else urls[0]
    log_filter = recent_starts_filter(chain["state_machine"], _rpc_call(url, "eth_blockNumber"))
    return execution_ids_from_logs(_rpc_call(url, "eth_getLogs", log_filter))


def recent_starts_filter(state_machine: str, newest_block: str) -> dict[str, Any]:
    """Build the eth_getLogs filter for recently started executions."""
    first = max(0, int(newest_block, 16) - RECENT_BLOCKS)
    topic = "0x" + keccak(EXECUTION_STARTED_EVENT.encode()).hex()
    return {"address": state_machine, "fromBlock": hex(first), "topics": [topic]}


def execution_ids_from_logs(logs: list[Any]) -> list[str]:
    """Extract the execution IDs from start event logs, latest first."""
    return [log["topics"][1] for log in reversed(logs)]


def _rpc_call(url: str, method: str, *parameters: Any) -> Any:
    from hourglass.runtime.http_fetch import FetchRequest, fetch

    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters}).encode()
    return parse_json(fetch(FetchRequest(url, data=body), REQUEST_TIMEOUT_S, REQUEST_TIMEOUT_S))["result"]


def _python_files(folder: Path, prefix: str) -> Iterator[Path]:
    """Yield the Python files under `folder`, skipping hidden directories and installed packages."""
    file_count = 0
    for root, folders, files in os.walk(folder):
        directory = Path(root)
        folders[:] = sorted(
            subfolder
            for subfolder in folders
            if subfolder[0] not in "._"
            and subfolder not in ("node_modules", "site-packages")
            and (directory != folder or subfolder.startswith(prefix))
        )
        for name in sorted(files):
            if name.endswith(".py") and (directory != folder or name.startswith(prefix)):
                file_count += 1
                if file_count > MAX_FILES:
                    return
                yield directory / name


def _find_workflow_names(path: Path) -> list[str]:
    """Return the module-level names that are assigned a `Workflow(…)`, without executing the module."""
    try:
        # Read only regular files: a symlink could point to a device with endless output.
        text = path.read_text("utf-8") if path.is_file() and path.stat().st_size <= MAX_FILE_BYTES else ""
        tree = ast.parse(text) if "Workflow(" in text else ast.Module([], [])
    except OSError, ValueError, SyntaxError, RecursionError, MemoryError:
        return []
    return [
        target.id
        for statement in tree.body
        if isinstance(statement, ast.Assign) and _is_workflow_call(statement.value)
        for target in statement.targets
        if isinstance(target, ast.Name)
    ]


def _is_workflow_call(value: ast.expr) -> bool:
    callee = value.func if isinstance(value, ast.Call) else None
    return (callee.id if isinstance(callee, ast.Name) else getattr(callee, "attr", "")) == "Workflow"
