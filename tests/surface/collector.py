"""Prints the public surface of the checkout in the current folder, as JSON.

Nothing here names an internal module or reads a help text. Code is found through the entry point in pyproject.toml,
through documented imports, or by its shape, so modules can move and prose can change.
"""

import ast
import importlib
import io
import json
import re
import sys
import tomllib
from collections.abc import Callable, Iterator
from contextlib import redirect_stderr, redirect_stdout
from enum import Enum, IntEnum
from functools import cache
from pathlib import Path
from types import ModuleType
from typing import Any
from unittest.mock import patch

import typer
import yaml

from surface import python_names
from surface.entries import REQUIRES
from surface.json_keys import printed_keys, served_keys
from surface.sources import module_tree, project_modules, stable_repr

Entries = Iterator[tuple[str, str]]


# ── The command ───────────────────────────────────────────────────────────────────────────────────────


def run(*arguments: str) -> tuple[int, str]:
    """Call the entry point. Return its exit code and standard output."""
    script = tomllib.loads(Path("pyproject.toml").read_text("utf-8"))["project"]["scripts"]["hourglass"]
    module, _, function = script.partition(":")
    main, printed = getattr(importlib.import_module(module), function), io.StringIO()
    with (
        patch("sys.argv", ["hourglass", *arguments]),
        redirect_stdout(printed),
        redirect_stderr(io.StringIO()),
    ):
        try:
            main()
        except SystemExit as stop:
            return int(stop.code or 0), printed.getvalue()
    return 0, printed.getvalue()


@cache
def all_commands() -> dict[str, Any]:
    """Return every command and group by its full name."""
    with patch.object(typer.Typer, "__call__", autospec=True) as called:
        run()

    def walk(name: str, command: Any) -> Iterator[tuple[str, Any]]:
        yield name, command
        for child in getattr(command, "commands", ()):
            yield from walk(f"{name} {child}", command.commands[child])

    return dict(walk("hourglass", typer.main.get_command(called.call_args.args[0])))


def commands() -> Entries:
    """Commands, arguments by position, and flags with their defaults, choices and environment variables."""
    for name, command in all_commands().items():
        required, position = [], 0
        for parameter in command.params:
            if parameter.param_type_name == "argument":
                position += 1
                spellings = [f"argument-{position}"]
            else:
                spellings = [*parameter.opts, *parameter.secondary_opts]
            is_flag = getattr(parameter, "is_flag", False)
            for spelling in spellings:
                yield f"{name} {spelling}", "flag" if is_flag else "value"
            key = f"{name} {spellings[0]}"
            if parameter.required:
                required.append(spellings[0])
            elif parameter.default is not None and not callable(parameter.default):
                yield f"{key} default", stable_repr(parameter.default)
            if parameter.multiple or parameter.nargs == -1:
                yield f"{key} repeats", ""
            if parameter.envvar:
                yield f"{key} variable {parameter.envvar}", ""
            for choice in parameter.type_descriptor.choices or ():
                yield f"{key} choice {getattr(choice, 'value', choice)}", ""
        yield name + REQUIRES, " ".join(required)


def exit_codes() -> Entries:
    """The codes that exist, and the code with which the command ends after each kind of error."""
    for codes in classes(IntEnum):
        if {"USAGE", "TIMEOUT"} <= codes.__members__.keys():
            yield from ((f"code {code.name.lower()}", str(code.value)) for code in codes)
    yield "--version", str(run("--version")[0])
    yield "unknown command", str(run("no-such-command")[0])
    yield "unknown flag", str(run("--no-such-flag")[0])

    def after(error: BaseException) -> str:
        with patch.object(typer.Typer, "__call__", side_effect=error):
            return str(run()[0])

    yield "interrupted", after(KeyboardInterrupt())
    yield "unexpected error", after(ZeroDivisionError())
    base = next(kind for kind in classes(Exception) if kind.__name__ == "HourglassError")

    def error_of(kind: type[Exception], reason: Any) -> Exception:
        # Constructors differ from class to class.
        error = kind.__new__(kind)
        base.__init__(error, reason)
        return error

    reasons = {reason.code: reason for reason in reason_enum()}
    for kind in vars(sys.modules[base.__module__]).values():
        if isinstance(kind, type) and issubclass(kind, base):
            yield f"error {kind.__name__}", after(error_of(kind, reasons["invalid_config"]))
    usual = after(error_of(base, reasons["invalid_config"]))
    for code, reason in reasons.items():
        if (exit_code := after(error_of(base, reason))) != usual:
            yield f"reason {code}", exit_code


# ── Settings ──────────────────────────────────────────────────────────────────────────────────────────


def settings() -> Entries:
    """The settings files, the Helm chart's values, and the environment variables that the code names."""
    for kind in all_commands()["hourglass config schema"].params[0].type_descriptor.choices:
        name = getattr(kind, "value", kind)
        yield from schema_entries(name, json.loads(run("config", "schema", name)[1]), is_input=True)
    for path in Path("deploy").glob("helm/*/values.schema.json"):
        # A node's settings within the chart repeat the schemas above.
        found = schema_entries("helm", json.loads(path.read_bytes()), is_input=True)
        yield from (entry for entry in found if not re.search(r"\.(config|settings)\.", entry[0]))
    for module in project_modules():
        for node in ast.walk(module_tree(module.__name__)):
            if isinstance(node, ast.Constant) and re.fullmatch("HOURGLASS_[A-Z_]*[A-Z]", str(node.value)):
                yield f"variable {node.value!s}", ""


def schema_entries(name: str, root: dict[str, Any], *, is_input: bool, start: Any = None) -> Entries:
    """Flatten a JSON schema. Each accepted type is an entry, so accepting another is an addition."""

    def walk(path: str, schema: Any, parents: tuple[str, ...]) -> Entries:
        if not isinstance(schema, dict):
            return
        if (reference := schema.get("$ref")) and reference not in parents:
            target = root
            for part in reference.split("/")[1:]:
                target = target[part]
            yield from walk(path, target, (*parents, reference))
        for option in (*schema.get("anyOf", ()), *schema.get("oneOf", ()), *schema.get("allOf", ())):
            yield from walk(path, option, parents)
        kinds = schema.get("type", [])
        for kind in [kinds] if isinstance(kinds, str) else kinds:
            yield f"{path} type {kind}", ""
            if kind == "number" and is_input:
                yield f"{path} type integer", ""
        for choice in (*schema.get("enum", ()), *([schema["const"]] if "const" in schema else ())):
            yield f"{path} choice {choice}", ""
        # The defaults of a block are those of its settings.
        if schema.get("default") is not None and not isinstance(schema["default"], dict):
            yield f"{path} default", stable_repr(schema["default"])
        if is_input and "properties" in schema:
            yield path + REQUIRES, " ".join(sorted(schema.get("required", ())))
        for key, child in schema.get("properties", {}).items():
            yield f"{path}.{key}", ""
            yield from walk(f"{path}.{key}", child, parents)
        yield from walk(f"{path}[]", schema.get("items"), parents)
        for child in (schema.get("additionalProperties"), *schema.get("patternProperties", {}).values()):
            yield from walk(f"{path}.*", child, parents)

    return walk(name, start or root, ())


# ── Nodes ─────────────────────────────────────────────────────────────────────────────────────────────


def routes() -> Entries:
    """HTTP routes."""
    return ((route, "") for module in servers() for route in _routes_of(module))


def servers() -> list[ModuleType]:
    """Return the modules that define routes."""
    return [
        module
        for module in project_modules()
        if getattr(vars(module).get("web"), "__name__", "") == "aiohttp.web" and any(_routes_of(module))
    ]


def _routes_of(module: ModuleType) -> Iterator[str]:
    """Find `web.get(path, …)` and its siblings, and console pages and `(path, handler)` tables, which use GET."""
    for node in ast.walk(module_tree(module.__name__)):
        match node:
            case ast.Call(func=ast.Attribute(value=ast.Name(id="web"), attr=method), args=[path, _, *_]):
                pass
            case ast.Call(func=ast.Name(id="ConsolePage"), args=[path, *_]):
                method = "get"
            case ast.Tuple(elts=[path, ast.Name() | ast.Lambda() | ast.Attribute(), *_]):
                method = "get"
            case _:
                continue
        text = _text_of(path, module)
        # A path that is only a placeholder belongs to a mock server.
        if text.startswith("/") and not text.startswith("/{"):
            yield f"{method.upper()} " + re.sub(r"\{(?:[^{}]|\{[^{}]*\})*\}", "{}", text)


def _text_of(node: ast.expr, module: ModuleType) -> str:
    match node:
        case ast.Constant(value=str(text)):
            return text
        case ast.Name(id=name) if isinstance(vars(module).get(name), str):
            return str(vars(module)[name])
        case ast.FormattedValue(value=value):
            return _text_of(value, module)
        case ast.JoinedStr(values=parts):
            return "".join(_text_of(part, module) for part in parts)
    return ""


def metrics() -> Entries:
    """Metrics that the code defines and the generated reference lists as exported, and the alerts on them."""
    exported = set(re.findall(r"hourglass_\w+", Path("docs/reference/metrics.md").read_text("utf-8")))
    for value in global_values():
        for metric in value if isinstance(value, tuple | list) else (value,):
            if not isinstance(metric, type) and hasattr(type(metric), "labels") and metric.name in exported:
                yield metric.name, metric.kind.value
                yield from ((f"{metric.name} label {label}", "") for label in metric.labels)
    for group in yaml.safe_load(Path("deploy/monitoring/alerts.yaml").read_bytes())["groups"]:
        yield from ((f"alert {rule['alert']}", "") for rule in group["rules"] if "alert" in rule)


def reasons() -> Entries:
    """Reason codes."""
    return ((reason.code, "") for reason in reason_enum())


def reason_enum() -> Any:
    """Return the enumeration of reason codes."""
    return next(kind for kind in classes(Enum) if "invalid_config" in (getattr(m, "code", "") for m in kind))


def bus() -> Entries:
    """Subjects and message fields, from the generated AsyncAPI description."""
    description = yaml.safe_load(Path("docs/reference/asyncapi.yaml").read_bytes())
    for channel in description["channels"].values():
        yield f"subject {channel['address']}", ""
    for name, message in description["components"]["messages"].items():
        yield from schema_entries(name, description, is_input=False, start=message["payload"])


# ── JSON ──────────────────────────────────────────────────────────────────────────────────────────────


def json_keys() -> Entries:
    """Keys in the code of commands and routes, in the status schemas, and in the outputs of the golden tests."""
    for name, command in all_commands().items():
        if command.callback is not None:
            yield from ((f"{name}: {key}", "") for key in printed_keys(command.callback))
    for module in servers():
        for value in list(vars(module).values()):
            if getattr(value, "__module__", None) == module.__name__:
                yield from ((f"http: {key}", "") for key in served_keys(value))
    for path in Path("docs/reference/schemas").glob("*-status.json"):
        yield from schema_entries(path.stem, json.loads(path.read_bytes()), is_input=False)
    for path in Path("tests").glob("**/golden/expected/*.json"):
        yield from _sample_entries(
            f"output of {path.stem.partition('-')[0]}: ", json.loads(path.read_bytes())
        )


def _sample_entries(path: str, value: Any) -> Entries:
    if isinstance(value, dict):
        for key, child in value.items():
            # Addresses, numbers and operators' names are data.
            name = "*" if re.search(r"0x|^\d+$|^operator-\d", key) else key
            yield from _sample_entries(f"{path}.{name}", child)
    elif isinstance(value, list) and value:
        for child in value:
            yield from _sample_entries(f"{path}[]", child)
    else:
        yield (path if value is None else f"{path} type {type(value).__name__}"), ""


# ── Contracts ─────────────────────────────────────────────────────────────────────────────────────────


def abis() -> Entries:
    """Constructors, functions, events and errors of the contracts that the package ships."""
    for path in (path for path in Path("hourglass").glob("**/abi/*.json") if "templates" not in path.parts):
        for item in json.loads(path.read_bytes())["abi"]:
            inputs = item.get("inputs", ())
            key = f"{path.stem} {item['type']} {item.get('name', '')}({_parameters(inputs, named=False)})"
            returns = f"returns ({_parameters(item['outputs'], named=True)})" if item.get("outputs") else ""
            # Callers use STATICCALL for both.
            mutability = item.get("stateMutability", "").replace("pure", "view")
            parts = f"({_parameters(inputs, named=True)})", mutability, returns
            yield key, " ".join(filter(None, parts))


def _parameters(parameters: Any, *, named: bool) -> str:
    def spelled(parameter: dict[str, Any]) -> str:
        kind = parameter["type"]
        if "components" in parameter:
            kind = f"({_parameters(parameter['components'], named=named)}){kind.removeprefix('tuple')}"
        words = kind, "indexed" if parameter.get("indexed") else "", parameter.get("name", "")
        return " ".join(filter(None, words)) if named else kind

    return ",".join(map(spelled, parameters))


# ── Finding code by its shape ─────────────────────────────────────────────────────────────────────────


@cache
def global_values() -> list[Any]:
    """Return the module-level values of all modules."""
    return [value for module in project_modules() for value in vars(module).values()]


def classes(base: type) -> list[Any]:
    """Return the subclasses of `base` that any module defines or imports."""
    found = (value for value in global_values() if isinstance(value, type) and base in value.__mro__)
    return list(dict.fromkeys(found))


SECTIONS: dict[str, Callable[[], Entries]] = {
    "commands": commands,
    "exit-codes": exit_codes,
    "settings": settings,
    "routes": routes,
    "metrics": metrics,
    "reasons": reasons,
    "bus": bus,
    "json": json_keys,
    "python": python_names.entries,
    "abis": abis,
}

if __name__ == "__main__":
    with redirect_stdout(sys.stderr):
        surface = {name: dict(entries()) for name, entries in SECTIONS.items()}
    json.dump(surface, sys.stdout)
