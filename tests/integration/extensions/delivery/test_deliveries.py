"""Deliveries as its clients see it, where only the real contracts will do. The rest: test_deliveries_port.py."""

from collections.abc import AsyncIterator
from dataclasses import dataclass

import pytest
from support.chain.backends import ChainUnderTest, open_anvil_chain
from support.chain.consumer_contracts import deploy, set_consumer
from support.chain.shared_chain import SharedChain
from support.closed_port import CLOSED_URL
from support.waiting import TIMEOUT_S

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.transactions.pricing import cap_tip_to_refund, max_cost_wei, plan_transaction
from hourglass.chain.transactions.rolling_budget import RollingBudget
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.spending import SpendingLimits
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.client import EvmDeliveries, open_deliveries
from hourglass.extensions.delivery.contracts.port import DeliverResult, DeliveryArguments
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, THIRD_PARTY
from hourglass.workflow.identifiers import Address, ExecutionId, WorkflowId

PRICE = (5_008).to_bytes(32, "big")
NO_ONE_YET = Address(b"\xc0" * 20)


@dataclass(frozen=True, slots=True)
class Scene:
    """A workflow with a phase that has completed."""

    world: ChainUnderTest
    chain: EvmChain
    deliveries: EvmDeliveries
    feed: Address
    """A price feed for the workflow."""
    workflow: WorkflowId
    execution: ExecutionId

    async def name(self, consumer: Address | None) -> None:
        admin = self.world.admin
        await set_consumer(self.chain, self.deliveries.address, admin, self.workflow, FIRST, consumer)

    async def completed(self, result: bytes = PRICE) -> DeliveryArguments:
        """Of another execution."""
        execution = await self.world.execute(self.workflow)
        await self.world.send(await self.world.build_result_submission(execution, FIRST, result))
        return DeliveryArguments(
            execution, FIRST, await self.deliveries.get_execution_number(execution), result
        )


@pytest.fixture
async def scene(shared_chain: SharedChain) -> AsyncIterator[Scene]:
    async with (
        shared_chain.as_deployed() as (anvil, deployed),
        open_anvil_chain(anvil, deployed) as world,
    ):
        chain, admin = world.chain, world.admin
        assert isinstance(chain, EvmChain)
        arguments = (str(deployed.deliveries), str(admin.address), ONE_PHASE.name, 2, "ETH / USD")
        # Consumers refuse executions that are older than they are.
        feed = await deploy(chain, admin, "PriceFeed", *arguments)
        workflow = await world.register_workflow(ONE_PHASE)
        execution = await world.execute(workflow)
        await world.send(await world.build_result_submission(execution, FIRST, PRICE))
        yield Scene(world, chain, EvmDeliveries(chain, deployed.deliveries), feed, workflow, execution)


async def test_half_of_the_daily_budget_is_kept_for_certificates(scene: Scene) -> None:
    await scene.name(scene.feed)
    ready = await scene.deliveries.prepare_delivery(
        DeliveryArguments(scene.execution, FIRST, 1, PRICE), THIRD_PARTY.address
    )
    assert isinstance(ready, DeliverResult)
    cost = max_cost_wei(
        plan_transaction(0, ready.min_gas, cap_tip_to_refund(await scene.chain.fees()), 10**12)
    )
    poor, rich = (
        TransactionSender(
            scene.chain,
            THIRD_PARTY,
            timeout_s=TIMEOUT_S,
            spending=SpendingLimits(budget=RollingBudget(budget)),
        )
        for budget in (cost * 3 // 2, cost * 3)
    )
    with pytest.raises(ChainError) as caught:
        await poor.send(ready)
    assert caught.value.reason is Reason.SPEND_CAPPED
    assert (await poor.send(CallContract(THIRD_PARTY.address, b""))).succeeded
    assert (await rich.send(ready)).succeeded


async def test_it_finds_whole_results(scene: Scene) -> None:
    later = await scene.completed(b"\x07" * 5_000)
    assert await scene.deliveries.read_phase_result(later.execution_id, FIRST) == b"\x07" * 5_000
    assert await scene.deliveries.read_phase_result(scene.execution, FIRST) == PRICE


async def test_settings_name_the_contract_of_this_state_machine_or_none(scene: Scene) -> None:
    chain = scene.chain
    config = ChainConfig(rpc_url=CLOSED_URL, chain_id=chain.chain_id, state_machine=str(chain.state_machine))
    assert await open_deliveries(chain, config) is None
    address = str(scene.deliveries.address)
    assert await open_deliveries(chain, config.model_copy(update={"deliveries": address}))
    for wrong in (str(NO_ONE_YET), str(chain.state_machine)):
        with pytest.raises(ChainError) as caught:
            await open_deliveries(chain, config.model_copy(update={"deliveries": wrong}))
        assert caught.value.reason is Reason.CONTRACT_MISSING
