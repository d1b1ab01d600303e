"""Generates the configuration reference, the JSON schemas of the settings, and the command reference."""

import json
import re
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, get_args

import typer.main
from pydantic import BaseModel
from pydantic_core import PydanticUndefined

from agent.signer.config import BlsKeyConfig
from generators.prose import NOTE, table
from hourglass.avs.config import Contracts
from hourglass.avs.networks import EigenLayerAddresses
from hourglass.bus.config import BusConfig
from hourglass.chain.config import ChainConfig, HeadersConfig
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.cli.app import app
from hourglass.cli.common.settings_models import SettingsKind, load_settings_model
from hourglass.cli.config.json_schema import build_schema, collapse_to_one_line, setting_descriptions
from hourglass.monitoring.config import AlertsConfig, ApiConfig, TracingConfig
from hourglass.settings.model_fields import (
    child_annotation,
    is_list,
    is_map,
    section_model,
    unwrap_annotation,
)
from hourglass.settings.quantities import Wei

TITLES = {
    SettingsKind.agent: "Agent (`hourglass agent run`)",
    SettingsKind.signer: "Signer (`hourglass signer serve`)",
    SettingsKind.aggregator: "Aggregator (`hourglass aggregator run`)",
    SettingsKind.network: "Network (`--network`)",
    SettingsKind.project: "Project (`hourglass.yaml`)",
    SettingsKind.avs: "AVS (`avs.yaml`)",
}
SHARED: dict[type[BaseModel], tuple[str, str]] = {
    ChainConfig: ("Block `chain`", "chain."),
    HeadersConfig: ("Block `rpc_headers`", ""),
    BusConfig: ("Block `bus`", "bus."),
    KeyConfig: ("A secp256k1 key", ""),
    BlsKeyConfig: ("A BN254 key", ""),
    ApiConfig: ("Block `api`", "api."),
    AlertsConfig: ("Block `alerts`", "alerts."),
    TracingConfig: ("Block `tracing`", "tracing."),
    EigenLayerAddresses: ("Block `eigenlayer` of the AVS file", ""),
    Contracts: ("Block `contracts` of the AVS file", ""),
}
"""Settings blocks that appear in several files, each with the heading of its table and the prefix of its setting names.
"""
TABLE_HEADER = ("Setting", "Type", "Default", "Description")
TYPE_NAMES: dict[Any, str] = {
    str: "text",
    Path: "path",
    int: "integer",
    float: "number",
    bool: "boolean",
    Wei: "amount with a unit",
}
INTRODUCTION = """\
Each node reads one YAML file and rejects unknown settings. Environment variables override the file: for example,
`HOURGLASS_BUS__URL` sets `bus.url`. [Settings files](../reference/settings-files.md) shows how to validate a file
and print the effective values. All files read
[amounts, durations and shares](../reference/settings-files.md#amounts-durations-and-shares) in the same way.

JSON schemas are available for editors and other tools: [agent](schemas/agent.json), [signer](schemas/signer.json),
[aggregator](schemas/aggregator.json), [network](schemas/network.json), [project](schemas/project.json) and
[AVS](schemas/avs.json).
"""


def settings() -> str:
    """Render docs/reference/configuration.md."""
    lines = [NOTE + "# Configuration\n", INTRODUCTION]
    for kind, title in TITLES.items():
        lines += [f"## {title}\n"]
        lines += table(TABLE_HEADER, _rows(load_settings_model(kind)))
    for model, (title, prefix) in SHARED.items():
        lines += [
            f"## {title}\n",
            collapse_to_one_line(model.__doc__) + "\n",
            *table(TABLE_HEADER, _rows(model, prefix)),
        ]
    return "\n".join(lines)


def schema(kind: SettingsKind) -> Callable[[], str]:
    """Return a function that renders docs/reference/schemas/KIND.json."""
    return lambda: json.dumps(build_schema(kind), indent=2) + "\n"


def _rows(model: type[BaseModel], prefix: str = "") -> Iterator[tuple[str, ...]]:
    descriptions = setting_descriptions(model)
    for name, info in model.model_fields.items():
        default = "required" if info.default is PydanticUndefined else f"`{_format_default(info.default)}`"
        if info.default_factory is not None:
            default = "`defaults`"
        repeated = is_list(info.annotation)
        inner = section_model(child_annotation(info.annotation, 0) if repeated else info.annotation)
        if inner in SHARED:
            anchor = re.sub(r"[^\w\- ]", "", SHARED[inner][0].lower()).replace(" ", "-")
            kind = f"[{'list' if repeated else 'block'}](#{anchor})"
            yield (
                f"`{prefix}{name}`",
                kind,
                default,
                descriptions.get(name, collapse_to_one_line(inner.__doc__)),
            )
            continue
        if inner is None:
            yield f"`{prefix}{name}`", f"`{_type_name(info.annotation)}`", default, descriptions.get(name, "")
            if is_map(info.annotation):
                entry = section_model(get_args(unwrap_annotation(info.annotation))[1])
                if entry is not None and entry not in SHARED:
                    yield from _rows(entry, f"{prefix}{name}.*.")
            continue
        if not issubclass(type(info.default), BaseModel) and (
            repeated or descriptions.get(name) or info.default is None
        ):
            kind = "list" if repeated else "block"
            yield (
                f"`{prefix}{name}`",
                kind,
                default,
                descriptions.get(name, collapse_to_one_line(inner.__doc__)),
            )
        yield from _rows(inner, f"{prefix}{name}{'[]' if repeated else ''}.")


def _format_default(default: object) -> object:
    """Format a default value for the settings table."""
    match default:
        case None:
            return "none"
        case {} | () if not default:
            return "empty"
        case BaseModel():
            return "defaults"
        case float():
            return f"{default:g}"
        case _:
            return default if isinstance(default, str) else json.dumps(default)


def _type_name(annotation: Any) -> str:
    """Return the YAML-oriented name of a type annotation."""
    kind = unwrap_annotation(annotation)
    if is_list(annotation):
        return f"list of {_type_name(get_args(kind)[0])}"
    if is_map(annotation):
        return "map of " + " to ".join(_type_name(argument) for argument in get_args(kind))
    return TYPE_NAMES.get(kind, "value")


COMMON_OPTION_THRESHOLD = 10
"""Minimum number of commands that must share an option for it to be listed once, as a common option."""
COMPLETION = """\
`hourglass --install-completion` installs shell completion for bash, zsh, fish or PowerShell. It completes commands,
options and their values, operators, and recent executions on the current network.
"""


def commands() -> str:
    """Render docs/reference/commands.md from each command's `--help` text."""
    root: Any = typer.main.get_command(app)
    entries = [(path, command, _options(command)) for path, command in _walk(root, "hourglass")]
    used = Counter(row for _, _, rows in entries for row in rows)
    common = [row for row, times in used.items() if times >= COMMON_OPTION_THRESHOLD]
    lines = [
        NOTE + "# Commands\n",
        "Exit codes: 0 success, 1 workflow failed, 2 usage error, 3 service unreachable, 4 timeout, 5 pending.\n",
        COMPLETION,
        "The following options are common to many commands:\n",
        *table(("Option", "Description"), common),
    ]
    for path, command, rows in entries:
        lines += [f"## `{path}`\n", (command.help or "").strip() + "\n"]
        if own := [row for row in rows if row not in common]:
            lines += table(("Option", "Description"), own)
        if shared := [name for name, _ in common if name in dict(rows) and name not in dict(own)]:
            lines += [f"Common options: {'; '.join(shared)}.\n"]
    return "\n".join(lines)


def _options(command: Any) -> list[tuple[str, str]]:
    return [
        (_format_option(parameter), getattr(parameter, "help", "") or "")
        for parameter in command.params
        if parameter.name != "help"
    ]


def _walk(command: Any, path: str) -> Iterator[tuple[str, Any]]:
    if hasattr(command, "commands"):
        for name, child in sorted(command.commands.items()):
            yield from _walk(child, f"{path} {name}")
    elif not command.hidden:
        yield path, command


def _format_option(option: Any) -> str:
    if option.param_type_name == "argument":
        return f"`{(option.metavar or option.name).upper()}`"
    return ", ".join(f"`{flag}`" for flag in option.opts)
