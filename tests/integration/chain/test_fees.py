"""The fee vault as its clients see it: prices are paid, shared out among those who signed, and taken out."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest
from support.chain.backends import ChainUnderTest
from support.chain.fee_vaults import MILLI_ETHER, PRICES, RECIPIENT, open_vault, raise_base_fee, set_schedule
from support.chain.shared_chain import SharedChain, evm
from support.nodes import bn254

from hourglass.chain.calls import CancelExecution, ExecuteWorkflow, Receipt, RegisterWorkflow
from hourglass.chain.fees.vault import Escrow, FeeVault, Price
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import ConfigError, RevertedError
from hourglass.extensions.fees.earlier.vault import EarlierVault
from hourglass.operations.pay.credit import resolve_vault
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import (
    FIRST,
    MAIN_SET_ID,
    OPERATORS,
    SECOND,
    THIRD_PARTY,
    TWO_PHASES,
    WEIGHTS,
)
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address, ExecutionId, WorkflowId

FEE = 2 * 10 * MILLI_ETHER
POOL = 9 * MILLI_ETHER


@pytest.fixture
async def world(shared_chain: SharedChain) -> AsyncIterator[ChainUnderTest]:
    async with shared_chain.world() as opened:
        yield opened


@pytest.fixture
async def vault(world: ChainUnderTest) -> EarlierVault:
    return await open_vault(evm(world), world.admin)


async def registered(world: ChainUnderTest) -> WorkflowId:
    await world.send(RegisterWorkflow(TWO_PHASES, value_wei=PRICES.workflow_fee))
    found = await world.chain.latest_workflow(world.admin.address, TWO_PHASES.name)
    assert found is not None
    return found.workflow_id


async def executed(world: ChainUnderTest, value_wei: int = FEE) -> ExecutionId:
    receipt = await world.send(ExecuteWorkflow(await registered(world), b"payload", value_wei))
    (started,) = (
        logged.event for logged in receipt.events if isinstance(logged.event, WorkflowExecutionStarted)
    )
    return started.execution_id


async def test_missing_vault_is_none_and_an_error_where_required(world: ChainUnderTest) -> None:
    assert await FeeVault.find(evm(world)) is None
    with pytest.raises(ConfigError) as caught:
        await FeeVault.find_or_raise(evm(world))
    assert caught.value.reason is Reason.NO_FEE_VAULT
    assert "has no fee vault" in str(caught.value)


async def test_prices_are_read_as_they_were_set(world: ChainUnderTest, vault: EarlierVault) -> None:
    assert await resolve_vault(await FeeVault.find_or_raise(evm(world))) == vault
    assert await vault.fee_schedule() == PRICES
    quoted = await vault.quote(await registered(world), world.admin.address, b"payload", 2)
    assert quoted == Price(None, FEE)
    assert await vault.tokens() == (None,)


async def test_a_registrations_fee_is_the_protocols(world: ChainUnderTest, vault: EarlierVault) -> None:
    await registered(world)
    assert await vault.credit(None, RECIPIENT) == PRICES.workflow_fee


@pytest.mark.parametrize("missing", [1, FEE])
async def test_a_call_that_pays_too_little_is_rejected_for_its_fee(
    world: ChainUnderTest, vault: EarlierVault, missing: int
) -> None:
    with pytest.raises(RevertedError) as caught:
        await executed(world, FEE - missing)
    assert caught.value.error_name == "FeeNotPaid"
    assert caught.value.reason is Reason.FEE_NOT_MET


async def test_fees_stay_in_escrow_until_phases_complete_and_the_rest_is_refunded(
    world: ChainUnderTest, vault: EarlierVault
) -> None:
    execution = await executed(world)
    assert await vault.escrow(execution) == Escrow(world.admin.address, None, 2, FEE)
    await world.send(CancelExecution(execution))
    assert await vault.escrow(execution) == Escrow(world.admin.address, None, 0, 0)
    assert await vault.credit(None, world.admin.address) == FEE
    assert await vault.escrow(ExecutionId(b"\x01" * 32)) is None


async def test_who_signed_shares_the_pool_by_stake_and_proves_it_with_the_pinned_table(
    world: ChainUnderTest, vault: EarlierVault
) -> None:
    execution = await executed(world)
    assert await vault.reward_pool(execution, FIRST) is None
    await world.send(
        await world.build_result_submission(execution, FIRST, b"\x01" * 32, signers=[1, 2, 3, 4])
    )

    pool = await vault.reward_pool(execution, FIRST)
    assert pool is not None
    signed = sum(WEIGHTS[1:])
    assert (pool.operator_set, pool.amount, pool.signed_weight, pool.paid) == (MAIN_SET_ID, POOL, signed, 0)
    table = bn254.table_of(await world.chain.operator_table(pool.operator_set, pool.reference_timestamp))
    assert not await vault.has_signed(execution, FIRST, 0)
    for index in (1, 2, 3, 4):
        assert await vault.has_signed(execution, FIRST, index)
        assert not await vault.has_claimed(execution, FIRST, index)
        await world.send(vault.build_claim_call(execution, FIRST, table, index), THIRD_PARTY)
        assert await vault.has_claimed(execution, FIRST, index)
        credit = await vault.credit(None, OPERATORS[index])
        assert credit == pool.share_of(WEIGHTS[index]) == POOL * WEIGHTS[index] // signed

    settled = await vault.reward_pool(execution, FIRST)
    assert settled is not None
    assert settled.paid == sum(pool.share_of(weight) for weight in WEIGHTS[1:])
    with pytest.raises(RevertedError) as twice:
        await world.send(vault.build_claim_call(execution, FIRST, table, 1))
    assert twice.value.error_name == "AlreadyClaimed"
    with pytest.raises(RevertedError) as absent:
        await world.send(vault.build_claim_call(execution, FIRST, table, 0))
    assert absent.value.error_name == "NotASigner"
    with pytest.raises(RevertedError) as early:
        await world.send(vault.build_claim_call(execution, SECOND, table, 1))
    assert early.value.error_name == "NotSettled"


@pytest.mark.parametrize("to", [None, Address(b"\x99" * 20)])
async def test_credit_is_withdrawn_by_its_owner_to_whom_it_likes(
    world: ChainUnderTest, vault: EarlierVault, to: Address | None
) -> None:
    execution = await executed(world)
    await world.send(CancelExecution(execution))
    receiver = str(to or world.admin.address)
    before = await evm(world).rpc.request("eth_getBalance", receiver, "latest")
    receipt = await world.send(vault.build_withdraw_call(None, to))
    after = await evm(world).rpc.request("eth_getBalance", receiver, "latest")
    gas = receipt.gas_used * receipt.effective_gas_price_wei if to is None else 0
    assert int(after, 16) - int(before, 16) == FEE - gas
    assert await vault.credit(None, world.admin.address) == 0
    with pytest.raises(RevertedError) as caught:
        await world.send(vault.build_withdraw_call(None, to))
    assert caught.value.error_name == "NothingToWithdraw"


async def test_a_submitter_gets_back_what_its_gas_cost(world: ChainUnderTest, vault: EarlierVault) -> None:
    await set_schedule(vault, world.admin, replace(PRICES, max_gas_price_wei=10**12, gas_rate=10**18))
    await raise_base_fee(vault.chain)
    credits, spent = [0], 0
    for _ in range(2):  # Whoever is paid for the first time needs a slot, which is not paid back.
        execution = await executed(world)
        receipt = await world.send(
            await world.build_result_submission(execution, FIRST, b"\x01" * 32), THIRD_PARTY
        )
        spent = receipt.gas_used * receipt.effective_gas_price_wei
        credits.append(await vault.credit(None, THIRD_PARTY.address))
    assert 0.95 * spent < credits[2] - credits[1] <= spent


async def test_each_result_of_a_batch_gets_its_own_calldata_back(
    world: ChainUnderTest, vault: EarlierVault
) -> None:
    await set_schedule(vault, world.admin, replace(PRICES, max_gas_price_wei=10**12, gas_rate=10**18))
    await raise_base_fee(vault.chain)
    sender, credits, receipts = TransactionSender(world.chain, THIRD_PARTY), [0], list[Receipt]()
    for count in (1, 8):  # The first payment needs a slot, which is not paid back.
        executions = [await executed(world) for _ in range(count)]
        calls = [
            await world.build_result_submission(execution, FIRST, b"\x01" * 32) for execution in executions
        ]
        receipts = await asyncio.gather(*map(sender.send, calls))
        credits.append(await vault.credit(None, THIRD_PARTY.address))
    assert len({receipt.tx_hash for receipt in receipts}) == 1
    spent = sum(receipt.cost_wei for receipt in receipts)
    assert 0.985 * spent < credits[2] - credits[1] <= spent


async def test_every_token_that_was_ever_charged_in_is_known(
    world: ChainUnderTest, vault: EarlierVault
) -> None:
    token = evm(world).state_machine  # Any contract passes for one.
    await set_schedule(vault, world.admin, replace(PRICES, token=token))
    await set_schedule(vault, world.admin, PRICES)
    assert await vault.tokens() == (None, token)
