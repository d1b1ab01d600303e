"""`hourglass workflow deliver`, and what `hourglass status` says of deliveries, on a chain without aggregators."""

import asyncio
import json
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.chain.backends import ChainUnderTest, open_anvil_chain
from support.chain.consumer_contracts import deploy, deploy_first_deliveries, deploy_receiver, set_consumer
from support.chain.shared_chain import SharedChain
from typer.testing import CliRunner

from hourglass.chain.client import EvmChain
from hourglass.cli.app import app
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE
from hourglass.workflow.identifiers import Address, WorkflowId

pytestmark = pytest.mark.usefixtures("cached_reads")

PRICE = (5_008).to_bytes(32, "big")
WORKFLOW = """
from hourglass import Context, Workflow

reserves = Workflow("reserves")


@reserves.immediate(operator_set=1, threshold="66.67%", timeout=600, deliver_to="{}")
async def report(ctx: Context) -> int:
    return 1
"""


@dataclass(frozen=True, slots=True)
class Scene:
    """A workflow, and its owner's command."""

    world: ChainUnderTest
    chain: EvmChain
    deliveries: Address
    workflow: WorkflowId
    network: Path
    said: list[str] = field(default_factory=list)
    """What the latest command wrote on standard error."""

    async def run(self, *arguments: str, code: int = 0) -> Any:
        """What a command answers in JSON, or says if it fails; raises the error that it ends with."""
        command = [*arguments, "-n", str(self.network), "-o", "json"]
        result = await asyncio.to_thread(CliRunner().invoke, app, command)
        if isinstance(result.exception, ConfigError):
            raise result.exception
        assert result.exit_code == code, result.output
        self.said[:] = [" ".join(result.stderr.split())]
        return self.said[0] if code else json.loads(result.stdout)

    async def name_feed(self) -> Address:
        admin = self.world.admin
        arguments = (str(self.deliveries), str(admin.address), ONE_PHASE.name, 2, "ETH / USD")
        feed = await deploy(self.chain, admin, "PriceFeed", *arguments)
        await set_consumer(self.chain, self.deliveries, admin, self.workflow, FIRST, feed)
        return feed

    async def completed(self, result: bytes) -> str:
        execution = await self.world.execute(self.workflow)
        await self.world.send(await self.world.build_result_submission(execution, FIRST, result))
        return "0x" + execution.hex()


@pytest.fixture
async def scene(shared_chain: SharedChain, tmp_path: Path) -> AsyncIterator[Scene]:
    async with (
        shared_chain.as_deployed() as (anvil, deployed),
        open_anvil_chain(anvil, deployed) as world,
    ):
        key, network = tmp_path / "owner.key", tmp_path / "network.yaml"
        key.write_text(deployed.admin.secret.hex())
        key.chmod(0o600)
        settings = {
            "rpc_url": anvil.rpc_url,
            "chain_id": anvil.chain_id,
            "state_machine": str(deployed.state_machine),
            "deliveries": str(deployed.deliveries),
        }
        network.write_text(yaml.safe_dump({"chain": settings, "key": {"file": str(key)}}))
        assert isinstance(world.chain, EvmChain)
        workflow = await world.register_workflow(ONE_PHASE)
        yield Scene(world, world.chain, deployed.deliveries, workflow, network)


async def test_a_result_is_delivered_by_hand_once(scene: Scene) -> None:
    feed, execution = await scene.name_feed(), await scene.completed(PRICE)
    (row,) = await scene.run("status", execution)
    assert row["delivery"] == f"not delivered yet to {feed}"

    told = await scene.run("workflow", "deliver", execution, "only")
    assert (told["consumer"], told["state"]) == (str(feed), "delivered")
    assert told["gas used"] > 0
    (row,) = await scene.run("status", execution)
    assert row["delivery"] == f"delivered to {feed}"
    transaction = row["deliveries"][0]["transaction"]
    assert (await scene.chain.receipt(bytes.fromhex(transaction[2:]))).gas_used == told["gas used"]
    assert (await scene.run("why", execution))["story"][1].endswith(f"{feed} in transaction {transaction}")
    assert (await scene.run("workflow", "deliver", execution, "0"))["gas used"] == 0


async def test_a_rejection_names_the_consumers_error_and_costs_nothing(scene: Scene) -> None:
    feed, execution = await scene.name_feed(), await scene.completed(b"no price")
    before = await scene.chain.next_nonce(scene.world.admin.address)
    said = await scene.run("workflow", "deliver", execution, "only", code=1)
    assert f"{feed} rejects the result: NotAPrice(0x{b'no price'.hex()}). Nothing was sent." in said
    assert await scene.chain.next_nonce(scene.world.admin.address) == before


async def test_a_gas_limit_is_set_only_for_an_undelivered_result_and_is_reported(scene: Scene) -> None:
    await scene.name_feed()
    done, rejected = await scene.completed(PRICE), await scene.completed(b"no price")
    running = "0x" + (await scene.world.execute(scene.workflow)).hex()
    await scene.run("workflow", "deliver", done, "only")
    before, limit = await scene.chain.next_nonce(scene.world.admin.address), ("--gas-limit", "900000")
    with pytest.raises(ConfigError, match="has not completed"):
        await scene.run("workflow", "deliver", running, "only", *limit)
    with pytest.raises(ConfigError, match="no chain 8453"):
        await scene.run("workflow", "deliver", rejected, "only", *limit, "--chain", "8453")
    await scene.run("workflow", "deliver", done, "only", *limit)
    assert "Nothing was sent." in scene.said[0]
    assert await scene.chain.next_nonce(scene.world.admin.address) == before

    source = "--chain", str(scene.chain.chain_id)
    said = await scene.run("workflow", "deliver", rejected, "only", *limit, *source, code=1)
    assert ("The gas limit was changed." in said, "Nothing was sent" in said) == (True, False)
    assert "Nothing was sent." in await scene.run("workflow", "deliver", rejected, "only", *limit, code=1)
    assert await scene.chain.next_nonce(scene.world.admin.address) == before + 1


async def test_a_bool_result_is_told_as_true_in_its_project(scene: Scene, monkeypatch) -> None:
    execution, folder = await scene.completed((1).to_bytes(32)), scene.network.parent
    (folder / "hourglass.yaml").write_text("workflows: []")
    (folder / "handlers.py").write_text("async def only(ctx) -> bool: ...")
    assert (await scene.run("status", execution))[0]["result text"] == "1"
    monkeypatch.chdir(folder)
    assert (await scene.run("status", execution))[0]["result text"] == "true"
    assert (await scene.run("why", execution))["story"][0].startswith("only: returned true")


async def test_undeliverable_result_is_reported(scene: Scene) -> None:
    done = await scene.completed(PRICE)
    with pytest.raises(ConfigError, match="has no consumer"):
        await scene.run("workflow", "deliver", done, "only")
    running = "0x" + (await scene.world.execute(scene.workflow)).hex()
    with pytest.raises(ConfigError, match="has not completed"):
        await scene.run("workflow", "deliver", running, "only")
    with pytest.raises(ConfigError, match="no execution"):
        await scene.run("workflow", "deliver", "0x" + "5a" * 32, "only")

    settings = yaml.safe_load(scene.network.read_text())
    del settings["chain"]["deliveries"]
    scene.network.write_text(yaml.safe_dump(settings))
    with pytest.raises(ConfigError, match=r"chain\.deliveries") as caught:
        await scene.run("workflow", "deliver", done, "only")
    assert caught.value.reason is Reason.INVALID_CONFIG
    (row,) = await scene.run("status", done)
    assert "delivery" not in row


async def test_a_consumer_beside_another_one_says_which_gets_the_results(scene: Scene) -> None:
    feed = await scene.name_feed()
    made = await scene.run("deploy", "price-feed", ONE_PHASE.name, "--decimals", "2")
    assert made["consumer"] != str(feed)
    assert f"{feed} currently receives the results, and will until you register" in scene.said[0]
    assert (await scene.run("deploy", "price-feed", ONE_PHASE.name, "--decimals", "2"))["gas used"] == 0
    (said,) = scene.said
    assert "to exclude all executions so far, call its `ignoreEarlier()`" in said
    assert (await scene.run("consumer", made["consumer"]))["counts executions since"] in said


async def test_deliveries_that_let_third_parties_in_are_named_and_replaced_in_order(
    scene: Scene, tmp_path: Path
) -> None:
    admin = scene.world.admin
    first, receiver = (
        await deploy_first_deliveries(scene.chain, admin),
        await deploy_receiver(scene.chain, admin),
    )
    settings = yaml.safe_load(scene.network.read_text())
    settings["chain"]["deliveries"] = str(first)
    scene.network.write_text(yaml.safe_dump(settings))
    workflow = tmp_path / "reserves.py"
    workflow.write_text(WORKFLOW.format(receiver))
    (phase,) = (await scene.run("workflow", "validate", str(workflow)))["phases"]
    assert "strangers_act" in [finding["rule"] for finding in phase["findings"]]

    made = await scene.run("deploy", "deliveries")
    assert made["deliveries"] != str(first)
    assert f"lists an earlier contract, {first}. Follow the migration order" in scene.said[0]
    settings["chain"]["deliveries"] = made["deliveries"]
    scene.network.write_text(yaml.safe_dump(settings))
    assert (await scene.run("deploy", "deliveries"))["gas used"] == 0
    (phase,) = (await scene.run("workflow", "validate", str(workflow)))["phases"]
    assert "strangers_act" not in [finding["rule"] for finding in phase["findings"]]
