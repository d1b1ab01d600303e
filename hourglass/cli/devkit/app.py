"""`hourglass devkit`: sets up a DevKit project, and has one command for each of its scripts."""

import asyncio
import importlib.util
import json
import os
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Annotated, Any

import typer

from hourglass.cli.common.screen import print_note
from hourglass.cli.devkit import deployment, releasing, supervisor
from hourglass.cli.devkit.call import parse_call
from hourglass.cli.devkit.context import (
    load_settings_by_name,
    read_context,
    read_l2_chain_id,
)
from hourglass.cli.devkit.deployment import write_network
from hourglass.cli.devkit.operator_sets import operator_registrations as registrations_of
from hourglass.cli.devkit.operator_sets import operator_sets as sets_of
from hourglass.cli.devkit.tasks import run_task
from hourglass.cli.devkit.template import adopt_project, write_template
from hourglass.runtime.cli_command import CLI_COMMAND
from hourglass.settings.usage_errors import invalid_config_error

app = typer.Typer()

ContextJson = Annotated[str, typer.Argument(metavar="CONTEXT", help="DevKit's context, as JSON.")]
ContextName = Annotated[
    str, typer.Option("--context", envvar="CONTEXT_NAME", help="The context whose settings to use.")
]
DEVNET = "devnet"
PYTEST_NO_TESTS_EXIT_CODE = 5
"""The exit code of pytest when it collects no tests."""
RECIPE = """\
devkit avs create --template-url {url} --template-version {tag} my-avs
cd my-avs
devkit avs build
devkit avs devnet start  # forks the chains at L1_FORK_URL and L2_FORK_URL, and runs until Ctrl-C
# In another terminal, in my-avs:
devkit avs call -- workflow=register module=workflow.py name=oracle
devkit avs call -- workflow=execute name=oracle input=hello
devkit avs call -- signature="(uint256,string)" args='(5,"hello")'
"""


@app.command()
def adopt() -> None:
    """Add workflows to the project in this folder, which came from the stock Hourglass template.

    Installs the Solidity library and the Go package, and makes `devkit avs run` and `call` use agents and aggregators.
    Your contracts, deployment scripts and performer are not changed. Run it again after upgrading this package or the
    template.
    """
    for path in adopt_project():
        print_note(f"Wrote {path}")
    print_note(
        "Next, add a workflow to your L2 script and your performer: see the manual's page from-hourglass."
    )


@app.command()
def template(
    folder: Annotated[Path, typer.Argument(help="A new folder, or one that this command wrote.")] = Path(
        "hourglass-template"
    ),
) -> None:
    """Write the DevKit template as a local Git repository, and print the commands that run a new project from it."""
    tag = write_template(folder)
    print_note(f"Wrote the template to {folder}. Create a project from it and run it:")
    typer.echo(RECIPE.format(url=shlex.quote(str(folder.resolve())), tag=tag), nl=False)


@app.command(name="deploy-l1")
def deploy_l1(context: ContextJson) -> None:
    """Deploy the AVS's registrar on L1, and run the project's L1 script."""
    devkit_context = read_context(context)
    _print_json(asyncio.run(deployment.deploy_l1(devkit_context, load_settings_by_name(devkit_context.name))))


@app.command(name="deploy-l2")
def deploy_l2(context: ContextJson) -> None:
    """Deploy the contracts on L2 with the context's certificate verifiers, and run the project's L2 script."""
    devkit_context = read_context(context)
    _print_json(asyncio.run(deployment.deploy_l2(devkit_context, load_settings_by_name(devkit_context.name))))


@app.command(name="operator-sets")
def operator_sets(context: ContextJson) -> None:
    """Print the operator sets that DevKit must create."""
    _print_json(sets_of(load_settings_by_name(read_context(context).name)))


@app.command(name="operator-registrations")
def operator_registrations(context: ContextJson) -> None:
    """Print each operator's operator set registrations, including its socket address."""
    devkit_context = read_context(context)
    _print_json(registrations_of(devkit_context, load_settings_by_name(devkit_context.name)))


@app.command()
def run(
    context: ContextJson,
    language: Annotated[
        str | None, typer.Argument(metavar="LANGUAGE", help="Ignored. DevKit passes the template's language.")
    ] = None,
) -> None:
    """Run the context's agents and aggregators until Ctrl-C."""
    raise typer.Exit(supervisor.start_supervised(context))


@app.command(hidden=True)
def supervise() -> None:
    """Run the nodes for `hourglass devkit run` until stdin closes."""
    asyncio.run(supervisor.supervise())


@app.command()
def call(
    context: ContextJson,
    parameters: Annotated[str, typer.Argument(metavar="PARAMETERS", help="key=value pairs, as JSON.")],
) -> None:
    """Handle `devkit avs call`: run a workflow command or create a TaskMailbox task."""
    request = parse_call(parameters)
    devkit_context = read_context(context)
    project = load_settings_by_name(devkit_context.name)
    if isinstance(request, tuple):
        network = write_network(devkit_context, project)
        sys.stdout.flush()
        arguments = [*CLI_COMMAND, *request, f"--network={network}"]
        # Replace this process, so that the command handles signals, standard streams and the exit code directly.
        os.execv(arguments[0], arguments)

    result, code = asyncio.run(run_task(devkit_context, project, request))
    _print_json(result)
    raise typer.Exit(code)


@app.command()
def build(
    image: Annotated[str | None, typer.Option(help="The image name. Default: the project name.")] = None,
    tag: Annotated[str, typer.Option(help="The image's tag.")] = "latest",
    lang: Annotated[str | None, typer.Option(help="Ignored. DevKit passes the template's language.")] = None,
    context: ContextName = DEVNET,
) -> None:
    """Validate the workflows, write the contract ABIs, and build the container image."""
    _print_json(
        releasing.build(
            load_settings_by_name(context), image or releasing.image_name(), tag, read_l2_chain_id(context)
        )
    )


@app.command(name="test")
def check(
    context: Annotated[
        str | None, typer.Argument(metavar="CONTEXT", help="Ignored. DevKit passes its context.")
    ] = None,
) -> None:
    """Validate the workflow definitions, then run the project's tests."""
    for module in load_settings_by_name(DEVNET).workflow.modules:
        _run(*CLI_COMMAND, "workflow", "validate", module, "--network=none")
    if not Path("tests").is_dir():
        print_note("The project has no folder tests/.")
        return
    if importlib.util.find_spec("pytest") is None:
        raise invalid_config_error(
            f"pytest is not installed: run `{sys.executable} -m pip install -r requirements.txt`."
        )
    _run(sys.executable, "-m", "pytest", "-q", "tests", fine=(0, PYTEST_NO_TESTS_EXIT_CODE))


@app.command()
def release(
    version: Annotated[str, typer.Option(help="The release's version.")],
    registry: Annotated[str, typer.Option(help="The container registry to push the image to.")],
    image: Annotated[
        str | None, typer.Option(help="Ignored. The image from `build` is rebuilt for all platforms.")
    ] = None,
    context: ContextName = DEVNET,
) -> None:
    """Build the image for all platforms, push it, and print each operator set's runtime specification."""
    _print_json(releasing.release(load_settings_by_name(context), version, registry))


def _run(*command: str, fine: tuple[int, ...] = (0,)) -> None:
    """Run a command with its output redirected to stderr. Exit with its exit code unless that code is in `fine`."""
    code = subprocess.run(command, stdout=sys.stderr, check=False).returncode
    if code not in fine:
        raise typer.Exit(code)


def _print_json(result: dict[str, Any]) -> None:
    """Print a script's result as JSON. Scripts must write nothing else to stdout."""
    typer.echo(json.dumps(result))
