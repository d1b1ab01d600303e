"""Results take effect in contracts that a command has deployed, and in those of others."""

import hashlib
import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml
from eth_abi.abi import encode
from support.chain.foundry import Author
from support.commands import Shell, local_network
from support.projects.devkit_project import Project, context, printed, running
from support.waiting import eventually_blocking
from typer.testing import CliRunner

from hourglass.cli.app import app

pytestmark = pytest.mark.network


CONTRACTS = Path(__file__).parent / "contracts"
WORKFLOW = """
from hourglass import Context, Workflow

{name} = Workflow("{name}")


@{name}.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def answer(ctx: Context) -> {type}:
    return {value}
"""
WORKFLOWS = {
    "prices": ("int", "int(ctx.payload)"),
    "alarm": ("bool", "ctx.payload == b'yes'"),
    "relay": ("bytes", "ctx.payload"),
    "first": ("bytes", "ctx.payload"),
    "reserves": ("bytes", "ctx.payload"),
}
"""What each returns, so that a test chooses the result."""


@dataclass(frozen=True, slots=True)
class Scene:
    """A local network, and somebody who writes workflows for it in a folder."""

    shell: Shell
    author: Author
    chain: dict[str, Any]
    """Of the network's file."""

    def run_json(self, *arguments: str) -> Any:
        """What a command answers in JSON. It runs in this process, which has read its code."""
        words = [*arguments, "--network", str(self.shell.network_file), "--output", "json"]
        finished = CliRunner().invoke(app, words, catch_exceptions=False)
        assert finished.exit_code == 0, finished.output
        return json.loads(finished.stdout)

    def file(self, name: str) -> str:
        """Of the workflow."""
        return str(self.shell.folder / f"{name}.py")

    def act(self, name: str, kind: str, *options: str) -> dict[str, Any]:
        """Deploy a consumer for this workflow, and do what the command says is to be done."""
        made: dict[str, Any] = self.run_json("deploy", kind, self.file(name), *options)
        self.deliver(name, made["consumer"])
        return made

    def deliver(self, name: str, consumer: str) -> None:
        """Write it into the workflow, and register that."""
        path = Path(self.file(name))
        text = re.sub("timeout=600[^)]*", f'timeout=600, deliver_to="{consumer}"', path.read_text("utf-8"))
        path.write_text(text, "utf-8")
        self.run_json("workflow", "register", str(path))

    def execute(self, name: str, payload: str) -> str:
        """To its end; the execution."""
        ended = self.run_json("workflow", "execute", name, "--input", payload)
        assert ended["status"] == "COMPLETED"
        return str(ended["execution"])

    def delivered(self, name: str, payload: str) -> None:
        """Execute it, and wait until its consumer has acted on the result."""
        execution = self.execute(name, payload)
        eventually_blocking(
            lambda: "delivered to" in self.run_json("status", execution)[0]["delivery"], "the delivery"
        )


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    folder = tmp_path_factory.mktemp("author")
    for name, (returned, value) in WORKFLOWS.items():
        text = WORKFLOW.format(name=name, type=returned, value=value)
        (folder / f"{name}.py").write_text(text, "utf-8")
    with local_network(folder, *(f"{name}.py" for name in WORKFLOWS), operators=1) as shell:
        chain = yaml.safe_load(shell.network_file.read_text("utf-8"))["chain"]
        yield Scene(shell, Author(chain["rpc_url"]), chain)


def test_a_price_feed_that_a_command_deploys_has_the_certified_price(scene: Scene) -> None:
    feed = scene.act("prices", "price-feed", "--decimals", "2", "--description", "ETH / USD")["consumer"]
    scene.delivered("prices", "500110")
    shown = scene.run_json("consumer", feed)
    assert (shown["description"], shown["answer"]) == ("ETH / USD", "5001.10")


def test_a_consumer_that_is_deployed_again_is_the_one_that_is_there(scene: Scene) -> None:
    options = ("price-feed", "relay", "--decimals", "8")
    first, again = [scene.run_json("deploy", *options) for _ in range(2)]
    assert (again["consumer"], again["gas used"]) == (first["consumer"], 0)
    assert scene.run_json("consumer", first["consumer"])["answer"] == ""
    assert "which no phase of 'relay' returns" in scene.shell.run_failing(
        "deploy", "price-feed", "relay.py", "--decimals", "8"
    )


def test_a_guard_pauses_a_contract_on_a_yes_and_not_on_a_no(scene: Scene) -> None:
    vault = scene.author.create(scene.shell.folder, f"{CONTRACTS}/Vault.sol:Vault")
    made = scene.act("alarm", "fixed-call", "--target", vault, "--call", "pause()")
    guard = made["consumer"]
    assert made["to do"][-1].startswith(f"Permit {guard} to call pause() on {vault}")
    scene.author.send(vault, "setGuardian(address)", guard)
    assert scene.run_json("consumer", guard)["to do"] == ""

    scene.delivered("alarm", "no")
    assert not scene.author.read(vault, "paused()")
    scene.delivered("alarm", "yes")
    assert scene.author.read(vault, "paused()")


def test_a_contract_written_for_chainlinks_cre_takes_results_as_it_is(scene: Scene) -> None:
    workflow = scene.run_json("workflow", "register", scene.file("reserves"))["workflow id"]
    name = hashlib.sha256(b"reserves").hexdigest()[:10]
    consumer = scene.author.create(
        scene.shell.folder,
        f"{CONTRACTS}/Reserves.sol:Reserves",
        *(scene.chain["deliveries"], workflow, scene.author.account, name),
    )
    scene.deliver("reserves", consumer)
    for amount, as_of in ((7_000, 20), (6_000, 10)):
        scene.delivered("reserves", "0x" + encode(["uint256", "uint256"], [amount, as_of]).hex())
    assert scene.author.read(consumer, "amount()") == 7_000, "the later one is older"


def test_workflow_started_by_a_result_has_its_own_consumers(scene: Scene) -> None:
    feed = scene.act("prices", "price-feed", "--decimals", "3")["consumer"]
    scene.act("first", "workflow-starter", "--starts", "prices")
    scene.delivered("first", "500220")
    eventually_blocking(lambda: scene.run_json("consumer", feed)["answer"] == "500.220", "the price")
    itself = scene.shell.run_failing("deploy", "workflow-starter", "first", "--starts", "first")
    assert "would start itself" in itself


@pytest.fixture(scope="module")
def neighbour(scene: Scene, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shell]:
    """Another AVS on the same chain: a DevKit project with a state machine and operators of its own."""
    folder = tmp_path_factory.mktemp("neighbour") / "avs"
    project = Project.create(folder, context(scene.chain["rpc_url"]), verifier="local", api_port=0)
    project.prepare_for_nodes(executors=1)
    project.merge("deployL2Contracts")
    with running(project, is_forked=True):
        printed(project.call(workflow="register", module="workflow.py", name="oracle"))
        yield Shell(folder, folder / ".hourglass" / "network.yaml")


@pytest.mark.timeout(400)
def test_a_result_starts_a_workflow_of_another_avs_which_completes(scene: Scene, neighbour: Shell) -> None:
    theirs = yaml.safe_load(neighbour.network_file.read_text("utf-8"))["chain"]["state_machine"]
    assert theirs != scene.chain["state_machine"]
    oracle = neighbour.run_json("workflow", "register", "workflow.py")["workflow id"]
    scene.act("relay", "workflow-starter", "--starts", oracle, "--machine", theirs)
    scene.delivered("relay", "certified")

    def ended() -> list[Any]:
        return [row for row in neighbour.run_json("status") if row["status"] == "COMPLETED"]

    completed = eventually_blocking(ended, "the other workflow's end")
    last = neighbour.run_json("status", completed[0]["execution"])[-1]
    agreed = int.from_bytes(hashlib.sha256(b"certified").digest()[:4], "big")
    assert bytes.fromhex(last["result"][2:]).decode() == f"agreed on {agreed}", "of this payload"


@pytest.mark.timeout(400)
def test_a_devkit_projects_results_are_delivered(neighbour: Shell) -> None:
    made = neighbour.run_json("deploy", "price-feed", "workflow.py", "--decimals", "0")
    assert "the phase agree in workflow.py" in made["to do"][0]
    text = (neighbour.folder / "workflow.py").read_text("utf-8")
    changed = text.replace(
        "reduce=stake_weighted_median", f"reduce=stake_weighted_median, {made['argument']}"
    )
    neighbour.file("workflow.py", changed)
    neighbour.run_json("workflow", "register", "workflow.py")
    neighbour.run_json("workflow", "execute", "oracle", "--input", "hello")
    agreed = int.from_bytes(hashlib.sha256(b"hello").digest()[:4], "big")
    eventually_blocking(
        lambda: neighbour.run_json("consumer", made["consumer"])["answer"] == str(agreed), "the price"
    )
