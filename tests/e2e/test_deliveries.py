"""Results reach consumer contracts once, whatever happens to aggregators, blocks and consumers."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from typing import Any

import pytest
import yaml
from eth_hash.auto import keccak
from support.chain.anvil_reorgs import reorg_anvil
from support.chain.consumer_contracts import deploy, set_consumer
from support.nodes.local_network_driver import TIMING, WORKFLOWS, LocalNetworkDriver
from support.waiting import TIMEOUT_S
from typer.testing import CliRunner

from hourglass.chain.calls import CallContract, ExecuteWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.registration import register
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.app import app
from hourglass.cli.common.network import load_network
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.port import Delivered
from hourglass.localnet.local_network import NetworkPlan, OperatorPlan, start_local
from hourglass.monitoring.status_client import build_request, fetch_records
from hourglass.project.workflow_files import load_workflow
from hourglass.runtime.http_fetch import fetch
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, PhaseIndex

pytestmark = pytest.mark.network


SPEC = f"{WORKFLOWS / 'single.py'}:single"
WAITS = f"{WORKFLOWS / 'seen.py'}:seen"
PHASE = PhaseIndex(0)
ADMIN, PAUSER = bytes(32), bytes(keccak(b"PAUSER_ROLE"))
OPERATOR = Address(b"\x0b" * 20)


@dataclass(frozen=True, slots=True)
class Scene:
    """A network with one operator and two aggregators."""

    play: LocalNetworkDriver
    deliveries: EvmDeliveries

    async def guard(self, call: bytes, spec: str = SPEC) -> Address:
        """Register a workflow with a consumer that has the state machine do this."""
        chain, admin = self.play.chain, self.play.admin
        target = str(chain.state_machine)
        consumer = await deploy(chain, admin, "FixedCall", *self.trusted(spec), target, call)
        await self.register(consumer, spec)
        return consumer

    def trusted(self, spec: str = SPEC) -> tuple[str, str, str]:
        """What every consumer is told: who delivers, and whose results of which workflow."""
        return str(self.deliveries.address), str(self.play.admin.address), load_workflow(spec).name

    async def register(self, consumer: Address, spec: str = SPEC) -> None:
        """Register a workflow whose results go to this contract."""
        chain, admin = self.play.chain, self.play.admin
        registered = await register(TransactionSender(chain, admin), load_workflow(spec).compile())
        workflow = registered.event.workflow_id
        await set_consumer(chain, self.deliveries.address, admin, workflow, PHASE, consumer)

    async def grant(self, role: bytes, account: Address) -> None:
        data = self.play.chain.machine.encode_call("grantRole", role, str(account))
        sender = TransactionSender(self.play.chain, self.play.admin)
        await sender.send(CallContract(self.play.chain.state_machine, data))

    async def started(self, name: str) -> ExecutionId:
        """An execution of the workflow's newest version."""
        chain, admin = self.play.chain, self.play.admin
        newest = await chain.latest_workflow(admin.address, name)
        assert newest is not None
        receipt = await TransactionSender(chain, admin).send(ExecuteWorkflow(newest.workflow_id, b"go"))
        (started,) = (
            logged.event for logged in receipt.events if isinstance(logged.event, WorkflowExecutionStarted)
        )
        return started.execution_id

    async def executed(self) -> ExecutionId:
        """An execution of the workflow with one phase, to its end."""
        execution = await self.started("single")
        assert await self.play.until_ended(execution) is ExecutionStatus.COMPLETED
        return execution

    async def delivered(self, execution: ExecutionId) -> list[BlockNumber]:
        """The blocks of its deliveries, as the chain has them now."""
        head = await self.play.chain.head()
        logged = await self.deliveries.events(BlockNumber(0), head.number)
        return [
            entry.block
            for entry in logged
            if isinstance(entry.event, Delivered) and entry.event.execution_id == execution
        ]

    async def until_delivered(self, *executions: ExecutionId) -> None:
        """Wait until the result of any of the executions is delivered."""

        async def is_delivered() -> bool:
            return any([await self.delivered(execution) for execution in executions])

        await self.play.until("the delivery", is_delivered)

    async def until_settled(self, execution: ExecutionId) -> None:
        """Wait until every aggregator has recorded the delivery, and none has a transaction in the mempool."""

        async def is_settled() -> bool:
            for url in self.play.config.aggregators:
                records = await asyncio.to_thread(fetch_records, "deliveries", url, execution, "")
                if [record["state"] for record in records or ()] != ["delivered"]:
                    return False
            return int((await self.play.network.anvil.request("txpool_status"))["pending"], 16) == 0

        await self.play.until("every aggregator to record the delivery", is_settled)

    async def run_json(self, *arguments: str) -> Any:
        """What a command answers in JSON."""
        command = [*arguments, "-n", str(self.play.network.network_file), "-o", "json"]
        result = await asyncio.to_thread(CliRunner().invoke, app, command)
        assert result.exit_code == 0, result.output
        return json.loads(result.stdout)

    async def page(self, execution: ExecutionId, under: str = "") -> str:
        """What the first aggregator serves about it."""
        asked = build_request(f"{self.play.network.api_url}{under}/executions/0x{execution.hex()}", "")
        read = await asyncio.to_thread(fetch, asked, TIMEOUT_S, TIMEOUT_S)
        return bytes(read).decode()

    async def told(self, execution: ExecutionId) -> dict[str, Any]:
        """What the first aggregator says of the delivery."""
        (found,) = json.loads(await self.page(execution))["deliveries"] or [{}]
        return dict(found)


@pytest.fixture
async def scene() -> AsyncIterator[Scene]:
    async with AsyncExitStack() as stack:
        plan = NetworkPlan((OperatorPlan("operator-1", 100, (SPEC, WAITS)),), aggregators=2, pace=TIMING)
        network = await stack.enter_async_context(start_local(plan))
        config = load_network(network.network_file)
        chain = await stack.enter_async_context(EvmChain.connect(config.chain))
        assert config.chain.deliveries is not None
        yield Scene(
            LocalNetworkDriver(network, chain, config),
            EvmDeliveries(chain, Address.parse(config.chain.deliveries)),
        )


async def test_two_aggregators_deliver_once_and_again_after_a_reorg(scene: Scene) -> None:
    await scene.guard(scene.play.chain.machine.encode_call("version"))
    execution = await scene.executed()
    await scene.until_delivered(execution)
    await scene.until_settled(execution)
    (block,) = await scene.delivered(execution)

    head = await scene.play.chain.head()
    await reorg_anvil(scene.play.network.anvil, head.number - block + 1)
    await scene.until_delivered(execution)
    # An aggregator that has recorded a later delivery has also processed the reorg.
    await scene.until_settled(await scene.executed())
    await scene.until_settled(execution)
    assert len(await scene.delivered(execution)) == 1


async def test_reverting_consumer_blocks_no_execution_and_receives_result_once_fixed(scene: Scene) -> None:
    guard = await scene.guard(scene.play.chain.machine.encode_call("pause"))
    execution = await scene.executed()

    async def is_failing() -> bool:
        return (await scene.told(execution)).get("state") == "failing"

    await scene.play.until("a refusal", is_failing)
    assert (await scene.told(execution))["error"].startswith("AccessControlUnauthorizedAccount(")
    assert "consumer_failed" in json.dumps(await scene.run_json("logs", "0x" + execution.hex()))
    assert "consumer contract: failing" in await scene.page(execution, "/console")
    why = await scene.run_json("why", "0x" + execution.hex())
    assert why["cause"] == "consumer_failed"
    assert f"not delivered yet to {guard}: AccessControlUnauthorizedAccount(" in why["sentence"]
    (row,) = await scene.run_json("status", "0x" + execution.hex())
    assert "next retry in" in row["delivery"]
    later = await scene.executed()

    # Between the certificate and the delivery both are gone, and one comes back.
    for node in scene.play.network.aggregators:
        await node.process.kill()
    await scene.grant(PAUSER, guard)
    assert await scene.delivered(execution) == await scene.delivered(later) == []
    await scene.play.network.aggregators[1].process.start()
    # Pending results are retried in no fixed order, and the consumer declines the older one after the later one.
    await scene.until_delivered(execution, later)


async def test_a_phase_waits_for_a_delivery_and_goes_on_after_it(scene: Scene) -> None:
    play = scene.play
    guard = await scene.guard(play.chain.machine.encode_call("grantRole", PAUSER, str(OPERATOR)), WAITS)
    execution = await scene.started("seen")

    async def is_refused() -> bool:
        waits = await play.reasons(execution, 1) == {"operator-1": "condition_unmet"}
        return waits and (await scene.told(execution)).get("state") == "failing"

    await play.until("a refusal of the consumer and of the operator", is_refused)
    why = await scene.run_json("why", "0x" + execution.hex())
    assert why["cause"] == "condition_unmet"
    (refusal,) = (row for row in why["proofs"] if row["who"] == "operator-1")
    assert "the result of phase 0 has been delivered" in refusal["detail"]
    assert f"The result of phase 0 is not delivered yet to {guard}: AccessControl" in why["sentence"]

    await scene.grant(ADMIN, guard)
    deliver = "workflow", "deliver", "0x" + execution.hex(), "update", "-n", str(play.network.network_file)
    sent = await asyncio.to_thread(CliRunner().invoke, app, deliver)
    # The aggregator's next retry may come before the command.
    assert sent.exit_code == 0 or "AlreadyDelivered" in str(sent.exception), sent.output
    assert await play.until_ended(execution) is ExecutionStatus.COMPLETED


async def test_aggregator_killed_before_delivery_delivers_once_after_restart(
    scene: Scene,
) -> None:
    guard = await scene.guard(scene.play.chain.machine.encode_call("grantRole", PAUSER, str(OPERATOR)))
    execution = await scene.executed()
    for node in scene.play.network.aggregators:
        await node.process.kill()

    # Until now the state machine refused the consumer's call.
    await scene.grant(ADMIN, guard)
    assert await scene.delivered(execution) == []
    back = scene.play.network.aggregators[0].process
    await back.start()
    await scene.until_delivered(execution)
    await back.kill()
    await back.start()
    # Results are delivered in order.
    await scene.until_delivered(await scene.executed())
    assert len(await scene.delivered(execution)) == 1


async def test_a_state_machine_that_delivers_nothing_yet_does_after_one_command_and_its_setting(
    scene: Scene,
) -> None:
    nodes = scene.play.network.aggregators
    files = [scene.play.network.network_file, *(node.process.log.with_name("config.yaml") for node in nodes)]

    def set_deliveries(address: str | None) -> None:
        for file in files:
            settings = yaml.safe_load(file.read_text("utf-8"))
            settings["chain"]["deliveries"] = address
            file.write_text(yaml.safe_dump(settings), "utf-8")

    set_deliveries(None)
    made = await scene.run_json("deploy", "deliveries")
    assert made["deliveries"] != str(scene.deliveries.address)
    assert (await scene.run_json("deploy", "deliveries"))["gas used"] == 0, "there is one"
    set_deliveries(made["deliveries"])
    for node in nodes:
        await node.process.stop(at_once=True)
        await node.process.start()
    anew = replace(scene, deliveries=EvmDeliveries(scene.play.chain, Address.parse(made["deliveries"])))
    await anew.guard(scene.play.chain.machine.encode_call("version"))
    await anew.until_delivered(await anew.executed())
