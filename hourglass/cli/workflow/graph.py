"""`hourglass workflow graph`: renders a workflow's phase graph as Mermaid or SVG."""

from enum import Enum
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from hourglass.cli.common.arguments import CreatorOption
from hourglass.cli.common.context import Context
from hourglass.cli.common.network import load_network
from hourglass.cli.common.progress import show_progress
from hourglass.common.terminal_text import sanitize_for_terminal
from hourglass.settings.usage_errors import invalid_config_error

if TYPE_CHECKING:
    from hourglass.workflow.definition import WorkflowDefinition


class GraphFormat(Enum):
    """The output formats of `hourglass workflow graph`."""

    mermaid = "mermaid"
    svg = "svg"


async def graph(
    context: Context,
    workflow: Annotated[
        str,
        typer.Argument(
            metavar="MODULE:NAME|WORKFLOW",
            help="The workflow: FILE.py, FILE.py:NAME or MODULE:NAME, or a registered workflow's name or id.",
        ),
    ],
    format: Annotated[
        GraphFormat,
        typer.Option("--format", "-f", help="The output format: Mermaid for Markdown, or an SVG image."),
    ] = GraphFormat.mermaid,
    out: Annotated[Path | None, typer.Option(help="The file to write. Default: standard output.")] = None,
    creator: CreatorOption = None,
) -> None:
    """Draw a workflow: its phases with their settings, dependencies and fallbacks."""
    from hourglass.project.workflow_files import load_workflow
    from hourglass.workflow.review.drawing.diagram import render_mermaid
    from hourglass.workflow.review.drawing.svg import render_svg

    if ":" in workflow or workflow.endswith(".py"):
        if context.explicit_file is not None:
            # Load the network first, so that the workflow's contract addresses resolve on the network's chain.
            load_network(context.explicit_file)
        definition = load_workflow(workflow).compile()
    else:
        with show_progress("Querying the chain"):
            definition = await _load_registered_definition(context, workflow, creator)
    text = render_mermaid(definition) if format is GraphFormat.mermaid else render_svg(definition)
    if out is None:
        typer.echo(sanitize_for_terminal(text), nl=False)
        return
    try:
        out.write_text(text, "utf-8")
    except OSError as error:
        raise invalid_config_error(f"--out {out}: {error.strerror}.") from error


async def _load_registered_definition(
    context: Context, name: str, creator: str | None
) -> "WorkflowDefinition":
    workflow = await context.workflow(name, creator)
    hash_only = await (await context.chain()).hash_only_phases(workflow.workflow_id) or frozenset()
    return workflow.definition.with_hash_only_phases(hash_only)
