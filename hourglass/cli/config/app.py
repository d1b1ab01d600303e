"""`hourglass config`: shows a node's effective settings with their sources, and prints settings schemas."""

import json
import os
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Annotated

import typer
from pydantic import BaseModel
from rich.table import Column, Table
from rich.text import Text

from hourglass.chain.endpoints.urls import masked, socket_path
from hourglass.cli.common.arguments import ConfigFile
from hourglass.cli.common.output import ANY_WIDTH, Format, Output
from hourglass.cli.common.screen import Screen, note, out
from hourglass.cli.config.given_settings import GivenSettings, Line
from hourglass.cli.config.loading import check_settings, given_to_node
from hourglass.cli.config.model_fields import SettingPath, name_of, spelled, values_in
from hourglass.cli.config.models import NodeType, SettingsKind, model_of
from hourglass.cli.config.schema import schema_of

WORDS = {"null": "none", "[]": "empty", "{}": "empty"}


HIDDEN = "(not shown)"
"""Placeholder for values that may be secret, such as the environment variables of handlers and performers."""
DEFAULT = "default"


@dataclass(frozen=True, slots=True)
class Explained:
    """An effective setting, with its value and source."""

    setting: str
    value: object
    """The value in JSON form. URLs are truncated after the host, because the rest may contain an API key."""
    origin: str
    """The source of the value: `FILE:LINE`, the name of an environment variable, or DEFAULT."""


def explained(settings: BaseModel, given: GivenSettings) -> Iterator[Explained]:
    """Yield all effective settings, in the order in which they are documented."""
    for path, value in values_in(settings):
        if isinstance(value, dict) and value:
            for name in value:
                yield Explained(spelled((*path, name)), HIDDEN, _told(given, (*path, name)))
        elif value == () or not isinstance(value, BaseModel | tuple):
            # Detect URLs by the setting's name, because a URL without a scheme can also contain a secret.
            is_url = name_of(path).endswith(("url", "urls"))
            yield Explained(spelled(path), _shown(value, is_url), _told(given, path))


def _told(given: GivenSettings, path: SettingPath) -> str:
    match given.origin(path):
        case Line(file, place):
            return f"{file}:{place.line}" if place else str(file)
        case None:
            return DEFAULT
        case variable:
            return variable


def _shown(value: object, is_url: bool) -> object:
    match value:
        case str() if is_url or "://" in value:
            return ",".join(map(_masked, value.split(",")))
        case Path():
            return str(value)
        case _:
            return value


def _masked(url: str) -> str:
    try:
        return masked(url) if "://" in url or socket_path(url) else masked(f"//{url}").removeprefix("://")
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
    model = model_of(node)
    given = given_to_node(config, model, os.environ)
    settings = check_settings(given, model)
    for variable in given.unfit:
        note(str(variable))
    rows = list(explained(settings, given))
    if output is Format.json:
        typer.echo(json.dumps([asdict(row) for row in rows], indent=2))
        return
    columns = (Column(name, overflow="fold") for name in ("setting", "origin", "value"))
    table = Table(*columns, header_style="bold", box=None, pad_edge=False)
    for row in rows:
        style = "dim" if row.origin == DEFAULT else None
        table.add_row(*map(Text, (row.setting, row.origin, _plain(row.value))), style=style)
    # A terminal wraps long lines; grep needs them whole.
    Screen(width=None if out.is_terminal else ANY_WIDTH).print(table)


@app.command()
def schema(
    kind: Annotated[
        SettingsKind,
        typer.Argument(
            help="Type of settings file: `agent`, `aggregator`, `signer`, `network` or `project`."
        ),
    ],
) -> None:
    """Print the JSON schema of a settings file, for editors and for tools that write such files."""
    typer.echo(json.dumps(schema_of(kind), indent=2))


def _plain(value: object) -> str:
    if isinstance(value, str):
        return value
    written = json.dumps(value)
    return WORDS.get(written, written)
