"""An aggregator's results and timeouts under an at-cost vault: what it offers, holds back and gets back."""

from collections.abc import AsyncIterator
from dataclasses import dataclass, replace

import pytest
from support.chain.at_cost_vault import ETHER, GWEI, AtCost
from support.chain.backends import ChainUnderTest
from support.chain.fee_vaults import PRICES, RELEASE_0_8_0, open_vault
from support.chain.shared_chain import SharedChain, evm

from aggregator.config import AggregatorConfig
from aggregator.sending.gas_cover import GasCover
from hourglass.chain.calls import Call, CheckPhaseTimeout, ExecuteWorkflow, Receipt
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.fees.covers import VaultCovers
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, THIRD_PARTY, TIMEOUT_S
from hourglass.workflow.execution.events import WorkflowFailed
from hourglass.workflow.identifiers import ExecutionId, WorkflowId

LOW_BASE_FEE = GWEI // 20


@dataclass(frozen=True, slots=True)
class Scene:
    world: ChainUnderTest
    fees: AtCost
    workflow: WorkflowId

    def aggregator(self) -> GasCover:
        """Return a sender with the default limits, and without cached fees."""
        chain = self.world.chain
        config = ChainConfig(rpc_url="http://127.0.0.1", chain_id=1, state_machine=str(chain.state_machine))
        limit = AggregatorConfig.model_fields["strangers_ether_per_day"].default
        sender = TransactionSender.from_config(chain, THIRD_PARTY, config, limit)
        return GasCover(VaultCovers(chain), sender, sender.send)

    async def start(self, base_fee_wei: int = LOW_BASE_FEE) -> ExecutionId:
        await self.fees.set_base_fee(base_fee_wei)
        return await self.world.execute(self.workflow)

    async def result(self, execution: ExecutionId) -> Call:
        return await self.world.build_result_submission(execution, FIRST, b"done")

    async def send(self, call: Call) -> Receipt:
        return await self.aggregator().send(call, TransactionCause.CREATOR)


@pytest.fixture
async def scene(shared_chain: SharedChain) -> AsyncIterator[Scene]:
    async with shared_chain.world() as world:
        fees = await AtCost.install(world)
        await fees.fund(10 * ETHER, 10 * ETHER)
        yield Scene(world, fees, await world.register_workflow(ONE_PHASE))


async def test_a_result_offers_the_reimbursed_tip_unless_its_deadline_is_near(scene: Scene) -> None:
    assert (await scene.world.chain.fees()).priority_fee_wei >= GWEI
    call, before = (
        await scene.result(await scene.start()),
        await scene.world.chain.balance(THIRD_PARTY.address),
    )
    receipt = await scene.send(call)
    assert receipt.effective_gas_price_wei <= LOW_BASE_FEE + GWEI // 10
    assert 0.85 * receipt.cost_wei < receipt.credited_wei <= receipt.cost_wei
    assert before - await scene.world.chain.balance(THIRD_PARTY.address) == receipt.net_cost_wei, (
        "counted once"
    )
    with pytest.raises(RevertedError):
        await scene.send(call)  # A session resubmits in case of a reorg, which is no lack of cover.

    late = await scene.send(replace(await scene.result(await scene.start()), is_deadline_near=True))
    assert late.effective_gas_price_wei > GWEI


async def test_an_aggregator_that_starts_after_a_switch_knows_the_replaced_vault(scene: Scene) -> None:
    execution = await scene.start()
    await AtCost.install(scene.world, RELEASE_0_8_0)
    aggregator = scene.aggregator()
    await aggregator.covers.terms()
    vault, _ = await aggregator.covers.cover(execution)
    assert vault == scene.fees.vault.address
    receipt = await aggregator.send(await scene.result(execution), TransactionCause.CREATOR)
    assert (receipt.is_reimbursed_at_cost, aggregator.sender.spending.shortfalls.count) == (True, 0)


async def test_a_result_in_a_gas_spike_waits_for_a_top_up(scene: Scene) -> None:
    call = await scene.result(await scene.start())
    await scene.fees.withdraw()
    await scene.fees.set_base_fee(100 * GWEI)
    aggregator = scene.aggregator()
    with pytest.raises(ChainError) as held:
        await aggregator.send(call, TransactionCause.CREATOR)
    assert (held.value.reason, aggregator.count_held()) == (Reason.BALANCE_SPENT, 1)
    assert aggregator.sender.spending.spent_wei == 0
    await scene.fees.fund(ETHER)
    receipt = await scene.send(call)
    assert receipt.net_cost_wei < 0.15 * receipt.cost_wei


async def test_default_limits_serve_third_parties_that_pay_from_a_balance_at_100_gwei(scene: Scene) -> None:
    execution = await scene.start(130 * GWEI)
    assert await EvmInitiators(evm(scene.world)).has_paid(execution)
    aggregator = scene.aggregator()
    receipt = await aggregator.send(await scene.result(execution), TransactionCause.PAYING_STRANGER)
    assert receipt.effective_gas_price_wei >= 100 * GWEI
    assert aggregator.sender.spending.third_party_wei == 0


async def test_a_timeout_is_reimbursed_unless_an_earlier_vault_holds_the_execution(scene: Scene) -> None:
    world, chain = scene.world, evm(scene.world)
    at_cost = await scene.start()
    await open_vault(chain, world.admin)
    started = await world.send(ExecuteWorkflow(scene.workflow, b"", PRICES.phase_fee))
    await scene.fees.make_current()
    with pytest.raises(RevertedError) as early:
        await scene.send(CheckPhaseTimeout(at_cost, FIRST))
    assert early.value.reason is not Reason.CALL_REFUSED
    await world.advance(TIMEOUT_S + 1)
    await scene.fees.set_base_fee(GWEI)
    paid = await scene.send(CheckPhaseTimeout(at_cost, FIRST))
    plain = await scene.send(CheckPhaseTimeout(started.events[0].event.execution_id, FIRST))
    assert all(isinstance(receipt.events[-1].event, WorkflowFailed) for receipt in (paid, plain))
    assert paid.is_reimbursed_at_cost
    assert plain.credited_wei == 0
