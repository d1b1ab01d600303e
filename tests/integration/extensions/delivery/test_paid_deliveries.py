"""Whoever delivers gets the gas back where the workflow's creator provides for it, seen as an aggregator sees it."""

from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from unittest.mock import AsyncMock, Mock

import pytest
from support.chain.at_cost_vault import ETHER, AtCost
from support.chain.backends import ChainUnderTest, open_anvil_chain
from support.chain.consumer_contracts import deploy, deploy_caller, set_consumer
from support.chain.fee_vaults import MILLI_ETHER, PRICES, RELEASE_0_8_0, open_vault, raise_base_fee
from support.chain.shared_chain import SharedChain
from support.waiting import TIMEOUT_S

from hourglass.chain.calls import ExecuteWorkflow, Receipt
from hourglass.chain.client import EvmChain
from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.fees.terms import MARGIN_GAS
from hourglass.chain.fees.vault import Allowance, Escrow, FeeVault
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.chain.transactions.rolling_budget import RollingBudget
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.spending import SpendingLimits
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts import payment
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.payment import GRACE_DAYS, OVERDRAFT_S
from hourglass.extensions.delivery.contracts.port import DeliverResult, DeliveryArguments
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, THIRD_PARTY
from hourglass.workflow.identifiers import Address, WorkflowId

PRICE = (5_008).to_bytes(32, "big")
FREE = replace(
    PRICES, workflow_fee=0, phase_fee=0, protocol_bps=0, protocol_recipient=None, max_gas_price_wei=10**12
)
"""Nothing is charged, and gas is paid back."""


@dataclass(frozen=True, slots=True)
class Scene:
    """A workflow whose results go to a price feed, and a vault."""

    world: ChainUnderTest
    chain: EvmChain
    deliveries: EvmDeliveries
    vault: FeeVault
    workflow: WorkflowId

    async def completed(self) -> DeliveryArguments:
        execution = await self.world.execute(self.workflow)
        await self.world.send(await self.world.build_result_submission(execution, FIRST, PRICE))
        return DeliveryArguments(
            execution, FIRST, await self.deliveries.get_execution_number(execution), PRICE
        )

    async def delivered(self, sender: TransactionSender) -> Receipt:
        ready = await self.deliveries.prepare_delivery(await self.completed(), THIRD_PARTY.address)
        assert isinstance(ready, DeliverResult)
        return await sender.send(ready)

    async def provide(self, deposit_wei: int, per_day_wei: int) -> None:
        creator = self.world.admin.address
        await self.world.send(self.vault.build_deposit_call(deposit_wei, creator))
        await self.world.send(self.vault.build_allow_call(self.deliveries.address, per_day_wei))


@pytest.fixture
async def scene(shared_chain: SharedChain) -> AsyncIterator[Scene]:
    async with (
        shared_chain.as_deployed() as (anvil, deployed),
        open_anvil_chain(anvil, deployed) as world,
    ):
        chain = world.chain
        assert isinstance(chain, EvmChain)
        vault = await open_vault(chain, world.admin, FREE)
        workflow, creator = await world.register_workflow(ONE_PHASE), str(world.admin.address)
        trusted = (str(deployed.deliveries), creator, ONE_PHASE.name)
        feed = await deploy(chain, world.admin, "PriceFeed", *trusted, 2, "ETH / USD")
        await set_consumer(chain, deployed.deliveries, world.admin, workflow, FIRST, feed)
        await raise_base_fee(chain)
        yield Scene(world, chain, EvmDeliveries(chain, deployed.deliveries), vault, workflow)


async def test_a_deliverer_gets_back_what_it_spent_and_no_more_while_the_creator_provides(
    scene: Scene,
) -> None:
    sender = TransactionSender(scene.chain, THIRD_PARTY, timeout_s=TIMEOUT_S)
    assert (await scene.delivered(sender)).credited_wei == 0, "nobody provides"
    await scene.provide(MILLI_ETHER * 100, MILLI_ETHER * 10)
    await scene.delivered(sender)  # its first credit takes a slot, which nobody pays back
    before = await scene.vault.credit(None, THIRD_PARTY.address)
    receipt = await scene.delivered(sender)
    assert 0.9 * receipt.cost_wei < receipt.credited_wei <= receipt.cost_wei
    assert await scene.vault.credit(None, THIRD_PARTY.address) - before == receipt.credited_wei
    allowance = await scene.vault.allowance(scene.world.admin.address, scene.deliveries.address)
    spent = await scene.vault.credit(None, THIRD_PARTY.address)
    assert allowance == Allowance(MILLI_ETHER * 10, MILLI_ETHER * 10 - spent)

    await scene.world.advance(24 * 3_600)
    allowance = await scene.vault.allowance(scene.world.admin.address, scene.deliveries.address)
    assert allowance == Allowance(MILLI_ETHER * 10, MILLI_ETHER * 10)


async def test_the_days_budget_counts_what_is_not_paid_back(scene: Scene) -> None:
    await scene.provide(MILLI_ETHER * 100, MILLI_ETHER * 10)
    await scene.delivered(TransactionSender(scene.chain, THIRD_PARTY, timeout_s=TIMEOUT_S))
    spending = SpendingLimits(budget=RollingBudget(100 * MILLI_ETHER))
    sender = TransactionSender(scene.chain, THIRD_PARTY, timeout_s=TIMEOUT_S, spending=spending)
    receipts = [await scene.delivered(sender) for _ in range(2)]
    spent = sum(receipt.cost_wei - receipt.credited_wei for receipt in receipts)
    assert sender.budget_left_wei == 100 * MILLI_ETHER - spent
    assert 0 < spent < sum(receipt.cost_wei for receipt in receipts) // 10
    assert spending.credited_wei == sum(receipt.credited_wei for receipt in receipts)


async def test_relayer_that_requires_payment_waits_for_funding(scene: Scene) -> None:
    choosy, arguments = replace(scene.deliveries, only_paid=True), await scene.completed()
    for deposit, per_day in ((0, 0), (MILLI_ETHER * 100, 1_000)):
        await scene.provide(deposit, per_day)
        with pytest.raises(ChainError) as unpaid:
            await choosy.prepare_delivery(arguments, THIRD_PARTY.address)
        assert unpaid.value.reason is Reason.DELIVERY_UNPAID
    await scene.provide(0, MILLI_ETHER * 10)
    assert isinstance(await choosy.prepare_delivery(arguments, THIRD_PARTY.address), DeliverResult)


@pytest.mark.parametrize("was_paid", [True, False])
async def test_a_move_between_at_cost_vaults_subsidizes_only_what_the_replaced_vault_would_have_paid(
    scene: Scene, was_paid: bool
) -> None:
    default = replace(scene.deliveries, only_paid=None)
    replaced = await AtCost.install(scene.world, RELEASE_0_8_0)
    await replaced.fund(ETHER)
    if was_paid:
        await replaced.sponsor(scene.deliveries.address)
    earlier = await scene.completed()
    second = await scene.completed()
    await (await AtCost.install(scene.world)).fund(ETHER)

    async def is_subsidized(arguments: DeliveryArguments) -> bool:
        try:
            ready = await default.prepare_delivery(arguments, THIRD_PARTY.address)
        except ChainError as error:
            if error.reason is not Reason.DELIVERY_UNPAID:
                raise
            return False
        assert isinstance(ready, DeliverResult)
        assert ready.subsidy
        return True

    assert await is_subsidized(earlier) is was_paid
    assert not await is_subsidized(await scene.completed())
    if was_paid:
        (admitted,) = default._payments._subsidies.values()
        (cost_wei,) = admitted.values()
        await scene.world.send(replaced.vault.build_allow_call(scene.deliveries.address, cost_wei * 3 // 2))
        assert await is_subsidized(earlier), "a retry counts once"
        assert not await is_subsidized(second)


async def test_by_default_an_at_cost_vault_ends_unpaid_deliveries_after_a_grace_period(scene: Scene) -> None:
    default, arguments = replace(scene.deliveries, only_paid=None), await scene.completed()

    async def prepare(deliveries: EvmDeliveries = default) -> DeliverResult:
        ready = await deliveries.prepare_delivery(arguments, THIRD_PARTY.address)
        assert isinstance(ready, DeliverResult)
        return ready

    assert not (await prepare()).subsidy, "the earlier vault"
    await scene.provide(ETHER, ETHER)
    fees = await AtCost.install(scene.world)
    assert str(scene.world.admin.address) in (await prepare()).subsidy, "the funds are in the earlier vault"
    with pytest.raises(ChainError):
        await prepare(replace(scene.deliveries, only_paid=True))

    await scene.world.advance(GRACE_DAYS * 86_400 + 60)
    with pytest.raises(ChainError) as unpaid:
        await prepare()
    assert unpaid.value.reason is Reason.DELIVERY_UNPAID
    assert not (await prepare(scene.deliveries)).subsidy, "`deliver_unpaid: true`"

    await fees.fund(ETHER)
    await fees.sponsor(scene.deliveries.address)
    spending = SpendingLimits(third_party_budget=RollingBudget(ETHER))
    sender = TransactionSender(scene.chain, THIRD_PARTY, timeout_s=TIMEOUT_S, spending=spending)
    paid = await prepare()
    assert paid.cover is not None
    assert 0 < paid.cover.cost_wei < paid.cover.available_wei
    receipt = await sender.send(paid, TransactionCause.PAYING_STRANGER)
    assert receipt.is_reimbursed_at_cost
    assert spending.third_party_wei == 0


async def test_a_consumer_that_erases_its_repayment_in_a_released_vault_loses_its_deliveries(
    scene: Scene,
) -> None:
    world, fees = scene.world, await AtCost.install(scene.world, RELEASE_0_8_0)
    await fees.fund(ETHER)
    await fees.sponsor(scene.deliveries.address)
    spending = SpendingLimits(third_party_budget=RollingBudget(MILLI_ETHER // 10))
    sender = TransactionSender(scene.chain, THIRD_PARTY, timeout_s=TIMEOUT_S, spending=spending)
    paid = replace(scene, deliveries=replace(scene.deliveries, only_paid=None))
    await paid.delivered(sender)
    assert spending.shortfalls.count == 0

    # The consumer has the creator "repay" gas to an account of the creator's own.
    erase = fees.vault.build_call("payGas", world.admin.address, Address(b"\x55" * 20), 3_000_000, 2**256 - 1)
    consumer = await deploy_caller(scene.chain, world.admin, erase)
    await fees.sponsor(consumer)
    deliveries = scene.deliveries.address
    await set_consumer(scene.chain, deliveries, world.admin, scene.workflow, FIRST, consumer, 1_000_000)
    paid = replace(scene, deliveries=EvmDeliveries(scene.chain, deliveries, only_paid=None))
    receipt = await paid.delivered(sender)
    assert receipt.credited_wei < receipt.cost_wei // 10
    assert (spending.shortfalls.count, spending.shortfalls.lost_wei) == (1, receipt.net_cost_wei)
    with pytest.raises(ChainError) as held:
        await paid.delivered(sender)
    assert held.value.reason is Reason.STRANGERS_CAPPED


async def test_a_workflow_registered_under_an_at_cost_vault_gets_no_unpaid_deliveries(scene: Scene) -> None:
    await (await AtCost.install(scene.world)).fund(ETHER)
    workflow = await scene.world.register_workflow(ONE_PHASE)
    consumer = await scene.deliveries.get_consumer(scene.workflow, FIRST)
    assert consumer is not None
    await set_consumer(
        scene.chain, scene.deliveries.address, scene.world.admin, workflow, FIRST, consumer.account
    )
    arguments = await replace(scene, workflow=workflow).completed()
    with pytest.raises(ChainError) as unpaid:
        await replace(scene.deliveries, only_paid=None).prepare_delivery(arguments, THIRD_PARTY.address)
    assert unpaid.value.reason is Reason.DELIVERY_UNPAID


async def test_the_margin_of_an_execution_that_another_account_paid_for_covers_a_cheap_delivery(
    scene: Scene, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A schedule with its own deposit is such an account."""
    world, fees = scene.world, await AtCost.install(scene.world)
    await world.advance(GRACE_DAYS * 86_400 + 60)
    await world.send(scene.deliveries.build_call("setStarter", THIRD_PARTY.address, True))
    price = await fees.vault.quote(scene.workflow, THIRD_PARTY.address, b"", 1)

    async def prepare(initiator: Account) -> DeliverResult:
        receipt = await world.send(ExecuteWorkflow(scene.workflow, b"", price.amount), initiator)
        execution = receipt.events[0].event.execution_id
        await world.send(await world.build_result_submission(execution, FIRST, PRICE))
        number = await scene.deliveries.get_execution_number(execution)
        arguments = DeliveryArguments(execution, FIRST, number, PRICE)
        return await replace(scene.deliveries, only_paid=None).prepare_delivery(
            arguments, THIRD_PARTY.address
        )

    assert (await prepare(THIRD_PARTY)).subsidy
    with pytest.raises(ChainError, match="currently reimburses"):
        await prepare(world.admin)
    monkeypatch.setattr(payment, "MARGIN_GAS", MARGIN_GAS // 2)  # as for a consumer that needs twice the gas
    with pytest.raises(ChainError, match="currently reimburses"):
        await prepare(THIRD_PARTY)


async def fund_two_services(scene: Scene, fees: AtCost) -> None:
    """Sponsor another spender too, on a new day after the time in which deliveries are subsidized."""
    world = scene.world
    await world.advance(GRACE_DAYS * 86_400 + 86_400 - (await scene.chain.head()).timestamp % 86_400)
    await fees.fund(ETHER, ETHER // 4)
    await fees.sponsor(scene.deliveries.address, THIRD_PARTY.address)


async def complete_after_the_budget_is_spent(scene: Scene, fees: AtCost) -> DeliveryArguments:
    arguments, creator = await scene.completed(), scene.world.admin.address
    rest = (await fees.vault.account(creator)).available
    await scene.world.send(fees.vault.build_call("pay", creator, THIRD_PARTY.address, rest), THIRD_PARTY)
    return arguments


async def test_a_delivery_is_paid_although_another_service_has_spent_the_budget(scene: Scene) -> None:
    world, fees = scene.world, await AtCost.install(scene.world)
    await fund_two_services(scene, fees)
    arguments = await complete_after_the_budget_is_spent(scene, fees)
    deliveries = replace(scene.deliveries, only_paid=None)
    with pytest.raises(ChainError, match="currently reimburses up to 0"):
        await deliveries.prepare_delivery(arguments, Address(b"\x99" * 20))
    receipt = await world.send(await deliveries.prepare_delivery(arguments, THIRD_PARTY.address), THIRD_PARTY)
    assert receipt.is_reimbursed_at_cost
    account = await fees.vault.account(world.admin.address)
    assert account.spent_today >= account.budget + receipt.credited_wei > account.budget


async def test_an_executions_own_lock_does_not_count_as_an_overdraft_for_its_delivery() -> None:
    """The account has reached the vault's daily bound, so the execution's cover is only its lock."""
    creator = Address(b"\x01" * 20)
    vault = AsyncMock(has_overdraft=True)
    vault.escrow.return_value = Escrow(creator, None, 1, MILLI_ETHER)
    vault.account.return_value = PayerAccount(ETHER, ETHER, ETHER, 0)
    chain = AsyncMock()
    chain.phase.return_value = Mock(aggregators=[THIRD_PARTY.address], as_of=0, deadline=0)
    for debitable in (0, 7):
        vault.read.return_value = MILLI_ETHER + debitable, 1
        arguments = vault, Mock(creator=creator), Mock(), Mock(), THIRD_PARTY.address
        assert await payment.DeliveryPayments(chain)._read_overdraft(*arguments) == debitable


@pytest.mark.parametrize("case", ["a backlog", "a third party's execution", "an empty balance", "0.8.0"])
async def test_some_deliveries_get_no_overdraft(
    scene: Scene, case: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    world, fees = scene.world, await AtCost.install(scene.world, RELEASE_0_8_0 if case == "0.8.0" else None)
    await fund_two_services(scene, fees)
    arguments = await complete_after_the_budget_is_spent(scene, fees)
    if case == "a backlog":
        await world.advance(ONE_PHASE.phases[0].timeout_s + OVERDRAFT_S + 60)
    elif case == "an empty balance":
        await fees.withdraw()
    elif case == "a third party's execution":
        monkeypatch.setattr(payment, "MARGIN_GAS", 0)  # as for a consumer that no margin pays for
        await world.send(scene.deliveries.build_call("setStarter", THIRD_PARTY.address, True))
        price = await fees.vault.quote(scene.workflow, THIRD_PARTY.address, b"", 1)
        receipt = await world.send(ExecuteWorkflow(scene.workflow, b"", price.amount), THIRD_PARTY)
        execution = receipt.events[0].event.execution_id
        await world.send(await world.build_result_submission(execution, FIRST, PRICE))
        number = await scene.deliveries.get_execution_number(execution)
        arguments = DeliveryArguments(execution, FIRST, number, PRICE)
    with pytest.raises(ChainError, match="currently reimburses up to 0"):
        await replace(scene.deliveries, only_paid=None).prepare_delivery(arguments, THIRD_PARTY.address)
