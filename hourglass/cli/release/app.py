"""The commands of `hourglass release`. Each imports its implementation lazily, to keep `--help` fast."""

from pathlib import Path
from typing import Annotated

import typer

from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import Format, Output

app = typer.Typer()


@app.command()
def build(
    file: Annotated[
        Path | None, typer.Option(help="Write the bundle to this file, such as dist/release.tar.")
    ] = None,
    output: Output = Format.table,
) -> None:
    """Build the project's bundle, and print its digest, size and files.

    The same source gives the same digest on every machine. Nothing is published. A published bundle is public, so check
    the list of files, and adjust it with `release.include` and `release.exclude` in hourglass.yaml.
    """
    from hourglass.cli.project.settings import require_project
    from hourglass.cli.release.building import build_project, show_bundle, write_bundle

    folder = require_project()
    bundle = build_project(folder)
    if file is not None:
        write_bundle(bundle, file, folder)
    show_bundle(bundle, output)


@app.command()
def verify(
    digest: Annotated[str, typer.Argument(help="The release's digest: 0x and 64 hex digits.")],
    bundle: Annotated[
        Path | None,
        typer.Option(
            help="The published bundle. Compare it with the source, and run none of the project's code."
        ),
    ] = None,
    output: Output = Format.table,
) -> None:
    """Check that the project's source builds a release with this digest. Exit with 1 if it does not.

    Without --bundle, this imports the project's workflows, which runs their code with your privileges. For source that
    you do not trust, pass --bundle: workflow names, hosts and secrets are then read from the bundle, and any
    differences are shown.
    """
    from hourglass.cli.release.verifying import verify_project

    if not verify_project(digest, bundle, output):
        raise typer.Exit(Exit.FAILED)
