"""The plan of `release close` says what an execution that it cancels has done, and what stays undone."""

from unittest.mock import AsyncMock

import pytest
from support.chain.backends import open_anvil_chain
from support.chain.consumer_contracts import GAS_LIMIT, deploy, set_consumer
from support.chain.shared_chain import SharedChain, evm

from hourglass.client.progress import ClientProgress
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.port import DeliveryArguments
from hourglass.operations.closing.interruption import describe_interruption
from hourglass.operations.closing.service import close_workflows
from hourglass.operations.network_config import network_of
from hourglass.operations.payer import Payer, ReportingSender
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, build_phase_definition
from hourglass.workflow.call_marks import CALLS_MARKER
from hourglass.workflow.definition import WorkflowDefinition

PRICE = (5_008).to_bytes(32)


async def test_the_plan_names_the_phases_that_have_acted_and_those_that_stay_undone(
    shared_chain: SharedChain, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with shared_chain.as_deployed() as (anvil, deployed), open_anvil_chain(anvil, deployed) as world:
        chain, admin = evm(world), world.admin
        network = network_of(chain)
        contracts = {"deliveries": str(deployed.deliveries), "schedules": str(deployed.schedules)}
        network = network.model_copy(update={"chain": network.chain.model_copy(update=contracts)})
        payer = Payer(
            network, chain, ReportingSender.for_network(chain, network, admin, ClientProgress(print))
        )
        feed = await deploy(
            chain, admin, "PriceFeed", str(deployed.deliveries), str(admin.address), "guard", 2, ""
        )

        async def start(name: str, result: bytes | None, metadata: bytes = b""):
            phases = (
                build_phase_definition("freeze", metadata=metadata),
                build_phase_definition("unfreeze", 0),
            )
            workflow = await world.register_workflow(WorkflowDefinition(name, phases))
            await set_consumer(chain, deployed.deliveries, admin, workflow, FIRST, feed, GAS_LIMIT)
            execution = await world.execute(workflow)
            if result is not None:
                await world.send(await world.build_result_submission(execution, FIRST, result))
            return execution

        assert await describe_interruption(payer, await start("unstarted", None)) == ""
        assert await describe_interruption(payer, await start("no-calls", b"", CALLS_MARKER)) == ""

        execution = await start("guard", PRICE)
        assert "result of 'freeze' that may act" in await describe_interruption(payer, execution)
        deliveries = EvmDeliveries(chain, deployed.deliveries)
        arguments = DeliveryArguments(
            execution, FIRST, await deliveries.get_execution_number(execution), PRICE
        )
        await world.send(await deliveries.prepare_delivery(arguments, admin.address))
        closing = await close_workflows(payer, ["guard"], dry_run=True)
        (step,) = [text for _, text in closing.plan if execution.hex() in text]
        assert "already acted in 'freeze'" in step
        assert "leaves 'unfreeze' undone" in step

        unreadable = AsyncMock(side_effect=ChainError(Reason.ENDPOINT_REFUSED))
        monkeypatch.setattr(EvmDeliveries, "read_phase_result", unreadable)
        assert "may have acted" in await describe_interruption(payer, execution)
