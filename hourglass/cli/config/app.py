"""`hourglass config`: shows a node's settings with their origins, and all possible settings."""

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
"""Shown instead of possible secrets: the environment of handlers and performers."""
DEFAULT = "default"


@dataclass(frozen=True, slots=True)
class Explained:
    """A setting in force."""

    setting: str
    value: object
    """The value as JSON. URLs are cut after the host, since a key may follow."""
    origin: str
    """`FILE:LINE`, a variable's name, or DEFAULT."""


def explained(settings: BaseModel, given: GivenSettings) -> Iterator[Explained]:
    """All settings, in the order of the documentation."""
    for path, value in values_in(settings):
        if isinstance(value, dict) and value:
            for name in value:
                yield Explained(spelled((*path, name)), HIDDEN, _told(given, (*path, name)))
        elif value == () or not isinstance(value, BaseModel | tuple):
            # The name decides, since a URL without its scheme may hold a secret, too.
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
    except ValueError:  # a port that is none
        return HIDDEN


app = typer.Typer()


@app.command()
def explain(
    node: Annotated[NodeType, typer.Argument(help="`agent`, `aggregator` or `signer`.")],
    config: ConfigFile = None,
    output: Output = Format.table,
) -> None:
    """Check a node's settings, and show each value and its origin: a line of the file, an environment variable, or
    the default.

    Opens no key and asks no server. Shows only the host of a URL, and no values of the handlers' environment. Exits
    with 2 if the node could not start with these settings.
    """
    model = model_of(node)
    given = given_to_node(config, model, os.environ)
    settings = check_settings(given, model)
    for one in given.unfit:
        note(str(one))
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
    kind: Annotated[SettingsKind, typer.Argument(help="`agent`, `aggregator`, `signer` or `network`.")],
) -> None:
    """Print the JSON schema of a settings file, for editors and for tools that write such files."""
    typer.echo(json.dumps(schema_of(kind), indent=2))


def _plain(value: object) -> str:
    if isinstance(value, str):
        return value
    written = json.dumps(value)
    return WORDS.get(written, written)
