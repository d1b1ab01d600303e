"""`hourglass config`: shows a node's effective settings with their sources, and prints settings schemas."""

import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any

import typer
from pydantic import BaseModel
from rich.table import Column, Table
from rich.text import Text

from hourglass.chain.endpoints.urls import mask_url, socket_path
from hourglass.cli.common.node_options import ConfigFile
from hourglass.cli.common.output import UNLIMITED_WIDTH, Format, Output, print_rows, show_record
from hourglass.cli.common.screen import Screen, out, print_note
from hourglass.cli.common.settings_models import SettingsKind, load_settings_model
from hourglass.cli.config.json_schema import build_schema
from hourglass.settings.loading import check_settings, read_raw_node_settings
from hourglass.settings.model_fields import (
    SettingPath,
    format_setting_path,
    iter_setting_values,
    setting_name,
)
from hourglass.settings.node_type import NodeType
from hourglass.settings.raw_settings import FileLocation, RawSettings

EMPTY_VALUE_LABELS = {"null": "none", "[]": "empty", "{}": "empty"}


HIDDEN = "(not shown)"
"""Placeholder for values that may be secret, such as the environment variables of handlers and performers."""
DEFAULT = "default"


def effective_settings(settings: BaseModel) -> Iterator[tuple[SettingPath, object]]:
    """Yield each setting with its value in JSON form, in the order in which they are documented.

    URLs are truncated after the host, because the rest may contain an API key.
    """
    for path, value in iter_setting_values(settings):
        if isinstance(value, dict) and value:
            # A map of sections, such as `egress.secrets`, is listed setting by setting.
            for name in (name for name, entry in value.items() if not isinstance(entry, BaseModel)):
                yield (*path, name), HIDDEN
        elif value == () or not isinstance(value, BaseModel | tuple):
            # Detect URLs by the setting's name, because a URL without a scheme can also contain a secret.
            is_url = setting_name(path).endswith(("url", "urls"))
            yield path, _display_value(value, is_url)


def _format_origin(given: RawSettings, path: SettingPath) -> str:
    """Return the source of a value: `FILE:LINE`, the name of an environment variable, or DEFAULT."""
    match given.origin(path):
        case FileLocation(file, place):
            return f"{file}:{place.line}" if place else str(file)
        case None:
            return DEFAULT
        case variable:
            return variable


def _display_value(value: object, is_url: bool) -> object:
    match value:
        case str() if is_url or "://" in value:
            return ",".join(map(_mask_url, value.split(",")))
        case Path():
            return str(value)
        case _:
            return value


def _mask_url(url: str) -> str:
    try:
        return mask_url(url) if "://" in url or socket_path(url) else mask_url(f"//{url}").removeprefix("://")
    except ValueError:  # invalid port
        return HIDDEN


app = typer.Typer()


@app.command()
def explain(
    node: Annotated[NodeType, typer.Argument(help="Node type: `agent`, `aggregator` or `signer`.")],
    config: ConfigFile = None,
    output: Output = Format.table,
) -> None:
    """Validate a node's settings, and show each value with its source: a line in the file, an environment variable, or
    the default.

    The command does not open keys or contact servers. It shows only the host of each URL, and hides the values of the
    handlers' environment variables. It exits with code 2 if the settings are invalid.
    """
    model = load_settings_model(node)
    given = read_raw_node_settings(config, model, os.environ)
    settings = check_settings(given, model)
    for variable in given.ignored_variables:
        print_note(str(variable))
    rows: list[dict[str, Any]] = [
        {"setting": format_setting_path(path), "value": value, "origin": _format_origin(given, path)}
        for path, value in effective_settings(settings)
    ]
    if output is Format.json:
        print_rows(output, "", rows)
        return
    columns = (Column(name, overflow="fold") for name in ("setting", "origin", "value"))
    table = Table(*columns, header_style="bold", box=None, pad_edge=False)
    for row in rows:
        style = "dim" if row["origin"] == DEFAULT else None
        table.add_row(*map(Text, (row["setting"], row["origin"], _format_value(row["value"]))), style=style)
    # A terminal wraps long lines; grep needs them whole.
    Screen(width=None if out.is_terminal else UNLIMITED_WIDTH).print(table)


@app.command()
def schema(
    kind: Annotated[
        SettingsKind,
        typer.Argument(
            help="Type of settings file: `agent`, `aggregator`, `signer`, `network`, `project` or `avs`."
        ),
    ],
) -> None:
    """Print the JSON schema of a settings file, for editors and for tools that write such files."""
    show_record(Format.json, build_schema(kind))


def _format_value(value: object) -> str:
    if isinstance(value, str):
        return value
    written = json.dumps(value)
    return EMPTY_VALUE_LABELS.get(written, written)
