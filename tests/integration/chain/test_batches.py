"""Several results in one transaction, on the twin and on the contract: each has its own verdict."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace

from support.chain.backends import ChainUnderTest, build_submission, open_memory_chain
from support.waiting import TIMEOUT_S, eventually

from hourglass.certificate.certificates import Certificate
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.chain.calls import Batch, Receipt, SubmitPhaseResult
from hourglass.chain.transactions.batches import receipt_for_call
from hourglass.chain.transactions.plan import TransactionPlan
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.chain.transactions.rolling_budget import RollingBudget
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.spending import SpendingLimits
from hourglass.errors import RevertedError
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, SECOND, TWO_PHASES
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.workflow.execution.events import PhaseCompleted, WorkflowCompleted
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND

FEE_WEI, TIP_WEI = 10**11, 10**9


async def submissions(
    world: ChainUnderTest, count: int, signers: Sequence[int] | None = None
) -> list[SubmitPhaseResult]:
    workflow = await world.register_workflow(ONE_PHASE)
    executions = [await world.execute(workflow, bytes([number])) for number in range(count)]
    return [
        await world.build_result_submission(execution, FIRST, b"result", signers) for execution in executions
    ]


async def send_all(world: ChainUnderTest, calls: list[SubmitPhaseResult]) -> list[Receipt | BaseException]:
    sender = TransactionSender(world.chain, world.admin, timeout_s=TIMEOUT_S)
    return await asyncio.gather(*map(sender.send, calls), return_exceptions=True)


async def test_results_that_are_ready_together_share_a_transaction(world: ChainUnderTest) -> None:
    calls = await submissions(world, 3)
    receipts = [outcome for outcome in await send_all(world, calls) if isinstance(outcome, Receipt)]
    assert len(receipts) == 3
    assert len({receipt.tx_hash for receipt in receipts}) == 1
    for call, receipt in zip(calls, receipts, strict=True):
        completed, ended = (logged.event for logged in receipt.events)
        assert isinstance(completed, PhaseCompleted)
        assert isinstance(ended, WorkflowCompleted)
        assert completed.execution_id == ended.execution_id == call.execution_id
        assert completed.submitter == world.admin.address


async def test_a_result_waits_for_the_one_that_was_released_with_it(world: ChainUnderTest) -> None:
    first, second = await submissions(world, 2)
    sender = TransactionSender(world.chain, world.admin, timeout_s=TIMEOUT_S)

    async def send_after_the_first_batch_has_begun() -> Receipt:
        for _ in range(2):
            await asyncio.sleep(0)
        return await sender.send(replace(second, place=1))

    receipts = await asyncio.gather(
        sender.send(replace(first, is_followed=True)), send_after_the_first_batch_has_begun()
    )
    assert receipts[0].tx_hash == receipts[1].tx_hash


async def test_strangers_results_share_no_transaction_with_others_and_are_counted_once(
    world: ChainUnderTest,
) -> None:
    calls = await submissions(world, 4)
    free, own = calls[:2], calls[2:]
    sender = TransactionSender(
        world.chain,
        world.admin,
        timeout_s=TIMEOUT_S,
        spending=SpendingLimits(third_party_budget=RollingBudget(10**18)),
    )
    sent = [sender.send(call, TransactionCause.STRANGER) for call in free] + [
        sender.send(call) for call in own
    ]
    receipts = await asyncio.gather(*sent)
    first, second, third, last = (receipt.tx_hash for receipt in receipts)
    assert first == second != third == last
    assert sender.spending.third_party_wei == sum(receipt.cost_wei for receipt in receipts[:2])


async def test_a_result_that_is_rejected_costs_the_others_nothing(world: ChainUnderTest) -> None:
    good, decided, other = await submissions(world, 3)
    await world.send(decided)
    first, refusal, last = await send_all(world, [good, decided, other])
    assert isinstance(refusal, RevertedError)
    assert refusal.reason is Reason.ALREADY_DECIDED
    assert isinstance(first, Receipt)
    assert isinstance(last, Receipt)
    assert first.tx_hash == last.tx_hash


async def test_call_decided_before_its_batch_is_mined_is_reported_and_others_succeed(
    world: ChainUnderTest,
) -> None:
    calls = await submissions(world, 3)
    batch = await world.chain.build_batch(calls, world.admin.address)
    assert batch is not None
    await world.send(calls[1])
    nonce = await world.chain.next_nonce(world.admin.address)
    plan = TransactionPlan(nonce, 2 * batch.gas, FEE_WEI, TIP_WEI)
    receipt = await mined(world, batch, plan)
    (refused,) = receipt.reverted
    assert (refused.index, refused.reason, refused.error_name) == (
        1,
        Reason.ALREADY_DECIDED,
        "PhaseNotActive",
    )
    parts = [receipt_for_call(receipt, batch, call) for call in calls]
    assert [part.succeeded for part in parts] == [True, False, True]
    assert sum(part.gas_used for part in parts) == receipt.gas_used
    told = [part.events[0].event for part in parts if part.events]
    assert [outcome.execution_id for outcome in told if isinstance(outcome, PhaseCompleted)] == [
        calls[0].execution_id,
        calls[2].execution_id,
    ]


async def test_only_contested_results_are_simulated_after_what_waits_in_the_pool(
    world: ChainUnderTest,
) -> None:
    calls = await submissions(world, 3)
    ours = [replace(call, is_contested=False) for call in calls]
    await world.disable_automine()
    nonce = await world.chain.next_nonce(world.admin.address)
    await world.chain.send(calls[0], TransactionPlan(nonce, 1_000_000, FEE_WEI, TIP_WEI), world.admin)
    contested, alone = [
        await world.chain.build_batch(wanted, world.admin.address) for wanted in (calls, ours)
    ]
    assert contested is not None
    assert alone is not None
    assert (contested.calls, alone.calls) == (tuple(calls[1:]), tuple(calls))


async def mined(world: ChainUnderTest, batch: Batch, plan: TransactionPlan) -> Receipt:
    tx_hash = await world.chain.send(batch, plan, world.admin)
    return await eventually(lambda: world.chain.receipt(tx_hash))


async def test_a_state_machine_without_batches_gets_each_result_by_itself() -> None:
    async with open_memory_chain() as world:
        assert isinstance(world.chain, MemoryChain)
        world.chain.ledger.supports_batches = False
        receipts = [
            outcome
            for outcome in await send_all(world, await submissions(world, 3))
            if isinstance(outcome, Receipt)
        ]
        assert len({receipt.tx_hash for receipt in receipts}) == 3


async def test_an_operator_that_the_verifier_has_stored_need_not_be_proven_again(
    world: ChainUnderTest,
) -> None:
    first, second = await submissions(world, 2, signers=(1, 2, 3, 4))
    assert isinstance(second.certificate, Certificate)
    view = await world.view(second.execution_id, FIRST)
    absent = second.certificate.non_signer_indices
    assert absent
    before = await world.chain.stored_non_signers(view.operator_set, view.reference_timestamp, absent)
    assert before == frozenset()
    dearer = await world.send(first)
    stored = await world.chain.stored_non_signers(view.operator_set, view.reference_timestamp, absent)
    assert stored == (frozenset() if isinstance(world.chain, MemoryChain) else absent)
    shorter = replace(second, certificate=second.certificate.without_stored_proofs(stored))
    assert (await world.send(shorter)).gas_used <= dearer.gas_used


async def two_in_a_row(world: ChainUnderTest) -> list[SubmitPhaseResult]:
    """The certificates of both phases of an execution, before the chain has started the second."""
    execution = await world.register_and_execute(TWO_PHASES)
    first = await world.build_result_submission(execution, FIRST, b"result")
    told = PhaseCertificate(FIRST, first.round, first.result, first.certificate.encode())
    views = await world.chain.simulate_phases_after_results(execution, (told,), (SECOND,))
    assert views is not None
    table = await world.chain.operator_table(views[0].operator_set, views[0].reference_timestamp)
    second = build_submission(
        world.chain, execution, SECOND, b"next", views[0], table, round=FIRST_SPECULATIVE_ROUND
    )
    return [first, second]


async def test_results_that_start_each_other_share_a_transaction_in_order(world: ChainUnderTest) -> None:
    calls = await two_in_a_row(world)
    first, second = await send_all(world, calls)
    assert isinstance(first, Receipt)
    assert isinstance(second, Receipt)
    assert first.tx_hash == second.tx_hash
    assert (await world.view(calls[0].execution_id, SECOND)).result == b"next"


async def test_nobody_pays_for_what_builds_on_a_certificate_that_is_rejected(world: ChainUnderTest) -> None:
    first, second = await two_in_a_row(world)
    nonce = await world.chain.next_nonce(world.admin.address)
    told = await send_all(world, [replace(first, result=b"another"), second])
    assert [outcome.reason for outcome in told if isinstance(outcome, RevertedError)] == [
        Reason.CERTIFICATE_REJECTED,
        Reason.PHASE_NOT_OPEN,
    ]
    assert await world.chain.next_nonce(world.admin.address) == nonce
