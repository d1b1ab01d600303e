"""`hourglass devkit`: one command per script of a DevKit project."""

import asyncio
import importlib.util
import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Annotated, Any

import typer

from hourglass.cli.common.screen import print_note
from hourglass.cli.devkit import deployment, releasing, supervisor
from hourglass.cli.devkit.call import CommandCall, parse_call
from hourglass.cli.devkit.context import (
    load_devkit_settings,
    load_settings_by_name,
    read_context,
    read_l2_chain_id,
)
from hourglass.cli.devkit.context import operator_registrations as registrations_of
from hourglass.cli.devkit.context import operator_sets as sets_of
from hourglass.cli.devkit.network import write_network
from hourglass.cli.devkit.tasks import run_task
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


@app.command(name="deploy-l1")
def deploy_l1(context: ContextJson) -> None:
    """Deploy the AVS's registrar on L1."""
    devkit_context = read_context(context)
    _print_json(asyncio.run(deployment.deploy_l1(devkit_context, load_devkit_settings(devkit_context))))


@app.command(name="deploy-l2")
def deploy_l2(context: ContextJson) -> None:
    """Deploy the contracts on L2, with the context's certificate verifiers."""
    devkit_context = read_context(context)
    _print_json(asyncio.run(deployment.deploy_l2(devkit_context, load_devkit_settings(devkit_context))))


@app.command(name="operator-sets")
def operator_sets(context: ContextJson) -> None:
    """Print the operator sets that DevKit must create."""
    _print_json(sets_of(load_devkit_settings(read_context(context))))


@app.command(name="operator-registrations")
def operator_registrations(context: ContextJson) -> None:
    """Print each operator's operator set registrations, including its socket address."""
    devkit_context = read_context(context)
    _print_json(registrations_of(devkit_context, load_devkit_settings(devkit_context)))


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
    request, devkit_context = parse_call(parameters), read_context(context)
    project = load_devkit_settings(devkit_context)
    if isinstance(request, CommandCall):
        network = write_network(devkit_context, project)
        sys.stdout.flush()
        arguments = [*CLI_COMMAND, *request.arguments, f"--network={network}"]
        # Replace this process, so that the command handles signals, standard streams and the exit code directly.
        os.execv(arguments[0], arguments)

    result, code = asyncio.run(run_task(devkit_context, project, request.payload))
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
