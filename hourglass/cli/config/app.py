"""`hourglass config`: shows a node's settings with their origins, and all possible settings."""

import json
import os
from dataclasses import asdict
from typing import Annotated

import typer
from rich.table import Column, Table
from rich.text import Text

from hourglass.cli.common.arguments import ConfigFile
from hourglass.cli.common.output import ANY_WIDTH, Format, Output
from hourglass.cli.common.screen import Screen, note, out
from hourglass.cli.config.loading import check_settings, given_to_node
from hourglass.cli.config.models import NodeType, SettingsKind, model_of
from hourglass.cli.config.origins import DEFAULT, explained
from hourglass.cli.config.schema import schema_of

WORDS = {"null": "none", "[]": "empty", "{}": "empty"}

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
