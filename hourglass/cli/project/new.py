"""`hourglass new`: creates a project from a template."""

from pathlib import Path
from typing import Annotated

import typer

from hourglass.cli.common.screen import out
from hourglass.operations.project.templates import complete_template_name, templates, write_project


def new(
    folder: Annotated[
        Path, typer.Argument(metavar="NAME", help="The name of the workflow and of its new folder.")
    ],
    template: Annotated[
        str,
        typer.Option(
            "--template",
            "-t",
            help=f"One of {', '.join(templates())}.",
            autocompletion=complete_template_name,
        ),
    ] = "price-oracle",
) -> None:
    """Create a project with a workflow, tests, and a schedule or trigger.

    The new folder is yours to edit. Run `hourglass dev` in it to start the project on a local network.
    """
    write_project(folder, template)
    out.print(f"Created {folder} from the template {template}.\n\n  cd {folder}\n  hourglass dev")
