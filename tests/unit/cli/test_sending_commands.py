"""Finds, in the source, the commands that send transactions or look up a workflow, and checks their options."""

import ast
import inspect
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

import hourglass.cli
from hourglass.cli.commands import LazyCommands

SENDS = {
    "context.payer",
    "create_payer",
    "open_silent_payer",
    "create_silent_payer",
    "create_script_payer",
    "Applier",
    "TransactionSender.from_config",
    "open_destination_chains",
}
FINDS_WORKFLOW = {
    "context.workflow",
    "find_workflow",
    "find_versions",
    "resolve_workflow",
    "require_latest_workflow",
}
WITHOUT_SAFE = {
    "aggregator run": "A node sends for as long as it runs.",
    "stream": "With --feed, it sends values that expire within seconds, and needs no role.",
    "avs apply": "A key without any role deploys, and the command always writes the owner's calls to a file.",
    "dev": "It uses a local chain of its own.",
    "demo": "It uses a local chain of its own.",
}
Definition = tuple[str, str]


@cache
def definitions() -> dict[Definition, tuple[set[Definition], set[str]]]:
    """Return the definitions that each function or class of the CLI mentions, and the names that it calls."""
    root, found = Path(hourglass.cli.__file__).parent, {}
    for path in root.rglob("*.py"):
        module = ".".join(("hourglass.cli", *path.relative_to(root).with_suffix("").parts))
        if module == "hourglass.cli.common.context":
            continue  # every command mentions a context; what counts is the methods that it calls
        tree = ast.parse(path.read_text("utf-8"))
        imported = {
            alias.asname or alias.name: (node.module or "", alias.name)
            for node in ast.walk(tree)
            if isinstance(node, ast.ImportFrom)
            for alias in node.names
        }
        for top in tree.body:
            if isinstance(top, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
                names = {node.id for node in ast.walk(top) if isinstance(node, ast.Name)}
                names -= {node.arg for node in ast.walk(top) if isinstance(node, ast.arg)}
                called = {ast.unparse(node.func) for node in ast.walk(top) if isinstance(node, ast.Call)}
                found[module, top.name] = {imported.get(name, (module, name)) for name in names}, called
    return found


def calls_of(command: Any) -> set[str]:
    function = inspect.unwrap(command.callback)
    seen, waiting = set(), [(function.__module__, function.__name__)]
    while waiting:
        if (definition := waiting.pop()) in definitions() and definition not in seen:
            seen.add(definition)
            waiting += definitions()[definition][0]
    return {name for definition in seen for name in definitions()[definition][1]}


def commands(group: Any = None, prefix: str = "") -> Iterator[tuple[str, Any]]:
    for name, command in (LazyCommands() if group is None else group.commands).items():
        if hasattr(command, "commands"):
            yield from commands(command, f"{prefix}{name} ")
        else:
            yield prefix + name, command


def lacking(option: str, calls: set[str]) -> tuple[set[str], set[str]]:
    """Return the commands that make one of these calls, and those of them that lack the option."""
    found = {name: command for name, command in commands() if calls_of(command) & calls}
    options = {
        name: {flag for each in command.params for flag in each.opts} for name, command in found.items()
    }
    return set(found), {name for name in found if option not in options[name]}


def test_every_command_that_sends_a_transaction_accepts_safe() -> None:
    senders, missing = lacking("--safe", SENDS)
    assert {"workflow register", "release publish", "keys change", "deploy remote-deliveries"} <= senders
    # DevKit calls its scripts with its own keys.
    assert {name for name in missing if not name.startswith("devkit ")} == set(WITHOUT_SAFE)


def test_every_command_that_finds_a_workflow_by_name_accepts_creator() -> None:
    finders, missing = lacking("--creator", FINDS_WORKFLOW)
    assert {"logs", "stream", "operator score", "workflow execute"} <= finders
    # A renewal account covers only its owner's workflows.
    assert missing == {"schedule renewals"}
