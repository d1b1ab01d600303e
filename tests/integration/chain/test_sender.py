"""The sender: its own nonces, its refusals, and transactions that never arrive."""

import asyncio

import pytest
from support.chain.backends import ChainUnderTest, open_memory_chain
from support.waiting import TIMEOUT_S, eventually, on_virtual_time

from hourglass.chain.calls import CheckPhaseTimeout, ExecuteWorkflow, Receipt
from hourglass.chain.transactions.plan import TransactionPlan
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.spending import SpendingLimits
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, THIRD_PARTY
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.workflow.execution.events import WorkflowExecutionStarted

GAS, FEE_WEI, TIP_WEI = 1_000_000, 10**11, 10**9


async def test_many_calls_at_once_are_sent_one_nonce_after_another(world: ChainUnderTest) -> None:
    workflow = await world.register_workflow(ONE_PHASE)
    sender = TransactionSender(world.chain, world.admin, timeout_s=TIMEOUT_S)
    receipts = await asyncio.gather(
        *(sender.send(ExecuteWorkflow(workflow, bytes([number]))) for number in range(6))
    )
    payloads = {
        logged.event.payload
        for receipt in receipts
        for logged in receipt.events
        if isinstance(logged.event, WorkflowExecutionStarted)
    }
    assert payloads == {bytes([number]) for number in range(6)}


async def test_a_nonce_that_somebody_else_used_is_skipped(world: ChainUnderTest) -> None:
    workflow = await world.register_workflow(ONE_PHASE)
    sender = TransactionSender(world.chain, world.admin, timeout_s=TIMEOUT_S)
    await sender.send(ExecuteWorkflow(workflow, b"mine"))
    taken = await world.chain.next_nonce(world.admin.address)
    plan = TransactionPlan(taken, GAS, FEE_WEI, TIP_WEI)
    await world.chain.send(ExecuteWorkflow(workflow, b"theirs"), plan, world.admin)
    assert (await sender.send(ExecuteWorkflow(workflow, b"mine again"))).succeeded
    assert await world.chain.next_nonce(world.admin.address) == taken + 2


async def test_call_that_would_revert_is_never_sent(world: ChainUnderTest) -> None:
    execution = await world.register_and_execute(ONE_PHASE)
    nonce = await world.chain.next_nonce(THIRD_PARTY.address)
    with pytest.raises(RevertedError) as refused:
        await TransactionSender(world.chain, THIRD_PARTY).send(CheckPhaseTimeout(execution, FIRST))
    assert refused.value.error_name == "DeadlineNotPassed"
    assert "DeadlineNotPassed" in refused.value.detail
    assert await world.chain.next_nonce(THIRD_PARTY.address) == nonce


async def test_of_two_who_submit_at_once_the_second_learns_that_it_is_decided(world: ChainUnderTest) -> None:
    execution = await world.register_and_execute(ONE_PHASE)
    submission = await world.build_result_submission(execution, FIRST, b"r")
    await world.disable_automine()
    accounts = (world.admin, THIRD_PARTY)
    waiting = [await world.chain.next_nonce(account.address) + 1 for account in accounts]
    both = [
        asyncio.create_task(TransactionSender(world.chain, account, timeout_s=TIMEOUT_S).send(submission))
        for account in accounts
    ]

    async def handed_over() -> bool:
        if any(task.done() for task in both):
            return True  # It saw the other's in the pool.
        return [await world.chain.next_nonce(account.address) for account in accounts] == waiting

    await eventually(handed_over)
    await world.mine()
    outcomes = await asyncio.gather(*both, return_exceptions=True)
    (lost,) = [outcome for outcome in outcomes if isinstance(outcome, RevertedError)]
    assert lost.reason is Reason.ALREADY_DECIDED
    (won,) = [outcome for outcome in outcomes if isinstance(outcome, Receipt)]
    assert won.succeeded


async def test_call_pending_from_another_account_is_not_paid_for_twice(world: ChainUnderTest) -> None:
    execution = await world.register_and_execute(ONE_PHASE)
    submission = await world.build_result_submission(execution, FIRST, b"r")
    await world.disable_automine()
    nonce = await world.chain.next_nonce(world.admin.address)
    first = asyncio.create_task(
        TransactionSender(world.chain, world.admin, timeout_s=TIMEOUT_S).send(submission)
    )

    async def waits() -> bool:
        return await world.chain.next_nonce(world.admin.address) == nonce + 1

    await eventually(waits)
    idle = await world.chain.next_nonce(THIRD_PARTY.address)
    with pytest.raises(RevertedError) as refused:
        await TransactionSender(world.chain, THIRD_PARTY, timeout_s=TIMEOUT_S).send(submission)
    assert refused.value.reason is Reason.ALREADY_DECIDED
    assert await world.chain.next_nonce(THIRD_PARTY.address) == idle
    await world.mine()
    assert (await first).succeeded


# ── Faults that only the twin can have ────────────────────────────────────────────────────────────────


@on_virtual_time
async def test_unmined_transaction_is_abandoned_and_blocks_no_other() -> None:
    async with open_memory_chain() as world:
        workflow = await world.register_workflow(ONE_PHASE)
        ledger = ledger_of(world)
        sender = TransactionSender(world.chain, world.admin)
        ledger.drop_transactions = True
        with pytest.raises(ChainError) as lost:
            await sender.send(ExecuteWorkflow(workflow, b"lost"))
        assert lost.value.reason is Reason.TRANSACTION_FAILED
        ledger.drop_transactions = False
        assert (await sender.send(ExecuteWorkflow(workflow, b"arrives"))).succeeded


async def test_an_endpoint_that_fails_while_a_transaction_is_in_flight_loses_nothing() -> None:
    async with open_memory_chain() as world:
        workflow = await world.register_workflow(ONE_PHASE)
        failures = 3

        async def before(method: str) -> None:
            nonlocal failures
            if method == "receipt" and failures:
                failures -= 1
                raise ChainError(Reason.CHAIN_UNREACHABLE, "for the test")

        endpoint = MemoryChain(ledger_of(world), before)
        receipt = await TransactionSender(endpoint, world.admin, timeout_s=TIMEOUT_S).send(
            ExecuteWorkflow(workflow, b"")
        )
        assert receipt.succeeded
        assert failures == 0


async def test_a_transaction_that_could_not_be_handed_over_leaves_no_gap() -> None:
    async with open_memory_chain() as world:
        workflow = await world.register_workflow(ONE_PHASE)
        refuse = True

        async def before(method: str) -> None:
            if method == "send" and refuse:
                raise ChainError(Reason.CHAIN_UNREACHABLE, "for the test")

        sender = TransactionSender(MemoryChain(ledger_of(world), before), world.admin, timeout_s=TIMEOUT_S)
        with pytest.raises(ChainError) as failed:
            await sender.send(ExecuteWorkflow(workflow, b""))
        assert failed.value.reason is Reason.CHAIN_UNREACHABLE
        refuse = False
        assert (await sender.send(ExecuteWorkflow(workflow, b""))).succeeded


async def test_fees_above_the_cap_are_not_offered() -> None:
    async with open_memory_chain() as world:
        workflow = await world.register_workflow(ONE_PHASE)
        sender = TransactionSender(world.chain, world.admin, spending=SpendingLimits(max_fee_gwei=0.1))
        with pytest.raises(ChainError) as refused:
            await sender.send(ExecuteWorkflow(workflow, b""))
        assert refused.value.reason is Reason.FEE_TOO_LOW


def ledger_of(world: ChainUnderTest) -> Ledger:
    assert isinstance(world.chain, MemoryChain)
    return world.chain.ledger
