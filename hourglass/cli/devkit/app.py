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

from hourglass.avs.direct.local_tables import MAILBOX, read_hook_and_sla, submit_task
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.decoding import decode_log
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.screen import print_note
from hourglass.cli.devkit import deployment, releasing, running
from hourglass.cli.devkit.accounts import open_context_payer
from hourglass.cli.devkit.call import parse_call
from hourglass.cli.devkit.context import (
    TASK_MAILBOX,
    DevkitContext,
    ProjectSettings,
    load_settings_by_name,
    read_context,
    read_l2_chain_id,
)
from hourglass.cli.devkit.deployment import executor_set, write_network
from hourglass.cli.devkit.operator_sets import operator_registrations as registrations_of
from hourglass.cli.devkit.operator_sets import operator_sets as sets_of
from hourglass.cli.devkit.template import adopt_project, write_template
from hourglass.operations.payer import Payer
from hourglass.runtime.cli_command import CLI_COMMAND
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

app = typer.Typer()

ContextJson = Annotated[str, typer.Argument(metavar="CONTEXT", help="DevKit's context, as JSON.")]
ContextName = Annotated[
    str, typer.Option("--context", envvar="CONTEXT_NAME", help="The context whose settings to use.")
]
DEVNET = "devnet"
PYTEST_NO_TESTS_EXIT_CODE = 5
POLL_S = 0.5
GRACE_S = 15.0
"""Extra time to wait after the task's deadline, so that the result's transaction can be mined."""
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
    raise typer.Exit(running.start_supervised(context))


@app.command(hidden=True)
def supervise() -> None:
    """Run the nodes for `hourglass devkit run` until stdin closes."""
    asyncio.run(running.supervise())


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


async def run_task(
    context: DevkitContext, project: ProjectSettings, payload: bytes
) -> tuple[dict[str, Any], Exit]:
    """Create a task and wait for its result until the task's deadline has passed.

    Returns the JSON output and the exit code. Raises ConfigError or ChainError.
    """
    mailbox = context.task_mailbox
    if mailbox is None:
        raise invalid_config_error(
            f"The context's deployed_l2_contracts have no {TASK_MAILBOX}: run `devkit avs deploy contracts l2` on a "
            "chain that has EigenLayer's TaskMailbox, or with workflow.verifier set to `local`."
        )
    operator_set = executor_set(context, project)
    async with open_context_payer(context.chains.l2, context.app_private_key, "app_private_key") as payer:
        sent = await submit_task(payer, mailbox, operator_set, payload)
        receipt = await payer.chain.rpc.request("eth_getTransactionReceipt", "0x" + sent.tx_hash.hex())
        (created,) = _decode_events("TaskCreated", receipt["logs"], mailbox)
        task_hash = "0x" + created["taskHash"].hex()
        print_note(f"Task {task_hash} was created. Waiting for its result.")
        # Use the on-chain deadline: the project's settings apply only if the mailbox had no task configuration.
        _, sla_s = await read_hook_and_sla(payer, mailbox, operator_set)
        timeout_s = sla_s + GRACE_S
        try:
            async with asyncio.timeout(timeout_s):
                verified = await _wait_for_verification(payer, mailbox, task_hash, receipt["blockNumber"])
                return verified, Exit.FINE
        except TimeoutError:
            print_note(
                f"There was no result within {timeout_s:.0f} s. → `hourglass debug {task_hash}` shows the reason."
            )
            return {"taskHash": task_hash, "status": "timeout"}, Exit.FAILED


def _decode_events(name: str, logs: list[dict[str, Any]], mailbox: Address) -> list[dict[str, Any]]:
    decoded = (
        decode_log(load_contract(MAILBOX), log) for log in logs if Address.parse(log["address"]) == mailbox
    )
    return [fields for event, fields in filter(None, decoded) if event == name]


async def _wait_for_verification(
    payer: Payer, mailbox: Address, task_hash: str, block: str
) -> dict[str, Any]:
    event_topic = load_contract(MAILBOX).event_topic("TaskVerified")
    log_filter = {
        "address": str(mailbox),
        "fromBlock": block,
        "topics": ["0x" + event_topic.hex(), None, task_hash],
    }
    while not (
        events := _decode_events(
            "TaskVerified", await payer.chain.rpc.request("eth_getLogs", log_filter), mailbox
        )
    ):
        await asyncio.sleep(POLL_S)
    return {
        "taskHash": task_hash,
        "status": "verified",
        "executorOperatorSetId": str(events[-1]["executorOperatorSetId"]),
        "executorCert": "0x" + events[-1]["executorCert"].hex(),
        "result": "0x" + events[-1]["result"].hex(),
    }
