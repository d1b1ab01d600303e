"""The sender against an account's worst days, drawn at random: nothing twice, nothing above the cap, no gap left."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

import pytest
from eth_hash.auto import keccak
from hypothesis import given, settings
from hypothesis import strategies as st
from support.chain.account_model import GAS, GWEI, AccountModel

from hourglass.chain.calls import (
    Call,
    CallContract,
    CheckPhaseTimeout,
    ExecuteWorkflow,
    Receipt,
    SubmitPhaseResult,
)
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.account import SigningAccount
from hourglass.chain.transactions.nonces import NonceTracker
from hourglass.chain.transactions.plan import TransactionPlan
from hourglass.chain.transactions.receipts import decode_receipt
from hourglass.chain.transactions.rolling_budget import DAY_S, RollingBudget
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.spending import SpendingLimits
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import THIRD_PARTY
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, Round, TxHash, WorkflowId

CAP_GWEI = 100
CALM_S = 600.0
FEE_BUMP_AFTER_S, LOOK_S, SETTLE_S, TIMEOUT_S = 6.0, 1.0, 3.0, 25.0
ONCE = CheckPhaseTimeout(ExecutionId(b"\x01" * 32), PhaseIndex(0))
CALLS: tuple[Call, ...] = (
    ExecuteWorkflow(WorkflowId(b"\x01" * 32), b"a"),
    ONCE,
    ExecuteWorkflow(WorkflowId(b"\x01" * 32), b"b"),
)

PAY = CallContract(Address(b"\x07" * 20), b"withdraw")

Happening = Callable[[AccountModel], None]


def charges(gwei: int) -> Happening:
    def happen(model: AccountModel) -> None:
        model.base_fee_wei = gwei * GWEI

    return happen


def fails(requests: int) -> Happening:
    def happen(model: AccountModel) -> None:
        model.failing = requests

    return happen


def loses(loses: bool) -> Happening:
    def happen(model: AccountModel) -> None:
        model.drops_transactions = loses

    return happen


def decide(model: AccountModel) -> None:
    model.decided.add(ONCE)


HAPPENINGS: st.SearchStrategy[Happening] = st.one_of(
    st.just(AccountModel.mine),
    st.just(AccountModel.mine_foreign_transaction),
    st.just(AccountModel.add_foreign_transaction),
    st.just(decide),
    st.integers(0, 3).map(lambda which: lambda model: model.drop(which)),
    st.sampled_from([1, 3, 10, 80, 200]).map(charges),
    st.integers(1, 8).map(fails),
    st.booleans().map(loses),
    st.tuples(st.integers(1, 3), st.booleans()).map(lambda how: lambda model: model.reorg(*how)),
)
SCHEDULES = st.lists(st.tuples(st.sampled_from([0.0, 0.3, 2.0, 7.0]), HAPPENINGS), max_size=14)


async def become_pointless(model: AccountModel, sender: TransactionSender) -> None:
    """A call is sent, somebody else does the same, and nobody waits for it any longer."""
    pointless = asyncio.create_task(sender.send(ONCE))
    await asyncio.sleep(0.5)
    model.decided.add(ONCE)
    with pytest.raises(RevertedError):
        await pointless


async def is_capped(sender: TransactionSender) -> None:
    with pytest.raises(ChainError) as refused:
        await sender.send(PAY)
    assert refused.value.reason is Reason.SPEND_CAPPED


async def insist(sender: TransactionSender, call: Call, after_s: float) -> None:
    """As nodes do: try until it is done, or refused."""
    await asyncio.sleep(after_s)
    while True:
        try:
            await sender.send(call)
        except RevertedError:
            return
        except ChainError:
            await asyncio.sleep(1.0)
        else:
            return


def impatient_sender(
    model: AccountModel,
    fee_bump_after_s: float = FEE_BUMP_AFTER_S,
    timeout_s: float = TIMEOUT_S,
    budget: int | None = None,
) -> TransactionSender:
    return TransactionSender(
        model,  # type: ignore[arg-type]
        THIRD_PARTY,
        timeout_s=timeout_s,
        nonces=NonceTracker(fee_bump_after_s=fee_bump_after_s, poll_interval_s=LOOK_S, settle_s=SETTLE_S),
        spending=SpendingLimits(max_fee_gwei=CAP_GWEI, budget=RollingBudget(budget)),
    )


def through(
    schedule: list[tuple[float, Happening]], starts: tuple[float, ...], seed: int = 0
) -> AccountModel:
    """Let all this happen while three calls are sent, then let it be calm until all is done."""
    model, calm = AccountModel(CAP_GWEI * GWEI), asyncio.Event()

    async def world() -> None:
        for pause, happen in schedule:
            await asyncio.sleep(pause)
            happen(model)
        model.base_fee_wei, model.drops_transactions = GWEI, False
        calm.set()
        while True:
            await asyncio.sleep(2.0)
            model.mine()

    async def main() -> None:
        sender = impatient_sender(model)
        mining = asyncio.create_task(world())
        async with asyncio.timeout(CALM_S), asyncio.TaskGroup() as group:
            for call, after_s in zip(CALLS, starts, strict=True):
                group.create_task(insist(sender, call, after_s))
        await calm.wait()
        await asyncio.sleep(10.0)
        mining.cancel()

    run_simulated(main, seed)
    return model


@settings(max_examples=150)
@given(SCHEDULES, st.tuples(*[st.sampled_from([0.0, 1.0, 9.0, 20.0])] * 3), st.integers(0, 2**16))
def test_each_call_succeeds_once_without_nonce_gaps_under_any_fault(
    schedule: list[tuple[float, Happening]], starts: tuple[float, ...], seed: int
) -> None:
    model = through(schedule, starts, seed)
    done = model.succeeded()
    assert all(done[call] <= 1 for call in CALLS)
    if not model.reorged:
        # What a reorg takes back after its caller was told is the caller's to notice: nodes follow the chain.
        assert all(done[call] == 1 for call in CALLS if call not in model.decided)
        wanted = set(CALLS) - model.decided
        assert all(sent.call not in wanted for sent in model.mempool.values())


# ── One day each ──────────────────────────────────────────────────────────────────────────────────────


def played(
    scenario: Callable[[AccountModel, TransactionSender], Awaitable[None]],
    kind: type[AccountModel] = AccountModel,
    **limits: Any,
) -> AccountModel:
    """On virtual time, with a sender of patience 6 s that looks every second."""
    model = kind(CAP_GWEI * GWEI)

    async def main() -> None:
        sender = impatient_sender(model, **limits)
        await scenario(model, sender)

    run_simulated(main, 0)
    return model


def offers_of(model: AccountModel, call: Call) -> list[int]:
    return [nonce for offered_call, nonce in model.submitted if offered_call == call]


def test_a_stuck_transaction_is_raised_until_it_is_taken_up() -> None:
    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        sending = asyncio.create_task(sender.send(CALLS[0]))
        await asyncio.sleep(0.5)
        first = model.mempool[0].plan
        model.base_fee_wei = 10 * GWEI
        await asyncio.sleep(FEE_BUMP_AFTER_S + 2 * LOOK_S)
        second = model.mempool[0].plan
        assert second.max_fee_per_gas_wei >= 2 * 10 * GWEI > first.max_fee_per_gas_wei
        assert second.max_priority_fee_per_gas_wei * 1_000 >= first.max_priority_fee_per_gas_wei * 1_125
        model.mine()
        assert (await sending).succeeded

    assert offers_of(played(scenario), CALLS[0]) == [0, 0]


def test_a_transaction_that_the_pool_forgot_is_sent_again_as_it_was() -> None:
    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        sending = asyncio.create_task(sender.send(CALLS[0]))
        await asyncio.sleep(0.5)
        before = model.mempool[0]
        model.drop(0)
        await asyncio.sleep(3 * LOOK_S)
        assert model.mempool == {0: before}
        model.mine()
        assert (await sending).tx_hash == before.tx_hash

    played(scenario)


def test_an_endpoint_that_does_not_show_its_pool_is_not_handed_the_same_at_every_look() -> None:
    class ShowsNoPool(AccountModel):
        async def next_nonce(self, address: Address) -> int:
            return await self.mined_nonce(address)

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        sending = asyncio.create_task(sender.send(CALLS[0]))
        await asyncio.sleep(16 * LOOK_S)
        model.mine()
        assert (await sending).succeeded
        assert len(model.submitted) <= 6, "after 1, 2, 4, 8 looks"

    played(scenario, ShowsNoPool, fee_bump_after_s=100 * LOOK_S)


def test_a_transaction_that_became_pointless_is_cancelled_if_another_waits_behind_it() -> None:
    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        pointless = asyncio.create_task(sender.send(ONCE))
        await asyncio.sleep(0.5)
        behind = asyncio.create_task(sender.send(CALLS[0]))
        await asyncio.sleep(0.5)
        model.decided.add(ONCE)
        await asyncio.sleep(FEE_BUMP_AFTER_S + 2 * LOOK_S)
        with pytest.raises(RevertedError) as refused:
            await pointless
        assert refused.value.reason is Reason.ALREADY_DECIDED
        assert model.mempool[0].call == CallContract(THIRD_PARTY.address, b"")
        model.mine()
        assert (await behind).succeeded

    played(scenario)


def test_many_that_became_pointless_in_a_lost_pool_are_cancelled_at_once() -> None:
    """One after the other takes so long that others do what waits behind them, and all of that is paid for in vain."""
    lost = [CheckPhaseTimeout(ExecutionId(b"\x02" * 32), PhaseIndex(number)) for number in range(10)]

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        model.drops_transactions = True
        async with asyncio.TaskGroup() as sending:
            for call in lost:
                sending.create_task(insist(sender, call, 0.0))
            await asyncio.sleep(0.5)
            model.decided |= set(lost)
            model.drops_transactions = False
            waiting = sending.create_task(sender.send(PAY))
            # Each for itself would take two looks.
            for _ in range(len(lost)):
                await asyncio.sleep(LOOK_S)
                model.mine()
            assert waiting.done()

    assert played(scenario).succeeded()[PAY] == 1


def test_abandoned_transaction_that_blocks_no_other_is_not_cancelled() -> None:
    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        await become_pointless(model, sender)
        assert model.mempool[0].call == ONCE

    played(scenario)


def test_a_certificate_that_was_just_mined_is_not_taken_for_pointless() -> None:
    """It refuses itself in simulation, while its receipt is not known yet."""

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        sending = asyncio.create_task(sender.send(ONCE))
        await asyncio.sleep(FEE_BUMP_AFTER_S + 0.3)
        model.mine()
        assert (await sending).succeeded

    for seed in range(8):
        model = through([(FEE_BUMP_AFTER_S + seed / 8, AccountModel.mine)], (0.0, 0.0, 0.0), seed)
        assert model.succeeded()[ONCE] == 1
    played(scenario)


def test_sender_never_exceeds_the_fee_cap_and_resumes_when_fees_drop() -> None:
    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        model.base_fee_wei = (CAP_GWEI + 1) * GWEI
        with pytest.raises(ChainError) as refused:
            await sender.send(ONCE)
        assert refused.value.reason is Reason.FEE_TOO_LOW
        assert model.submitted == []
        model.base_fee_wei = (CAP_GWEI - 1) * GWEI
        sending = asyncio.create_task(sender.send(ONCE))
        await asyncio.sleep(0.5)
        model.mine()
        assert (await sending).succeeded

    played(scenario)


def test_daily_budget_is_enforced_and_resets_the_next_day() -> None:
    cost = GAS * 5 // 4 * 2_100_000_000

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        async def mines() -> None:
            while True:
                await asyncio.sleep(1.0)
                model.mine()

        mining = asyncio.create_task(mines())
        assert (await sender.send(CALLS[0])).succeeded
        with pytest.raises(ChainError) as refused:
            await sender.send(CALLS[2])
        assert refused.value.reason is Reason.SPEND_CAPPED
        assert offers_of(model, CALLS[2]) == []
        mining.cancel()
        await asyncio.sleep(DAY_S)
        mining = asyncio.create_task(mines())
        assert (await sender.send(CALLS[2])).succeeded
        mining.cancel()

    played(scenario, budget=cost)


def test_rollup_data_fee_counts_towards_the_daily_budget() -> None:
    class Rollup(AccountModel):
        async def receipt(self, tx_hash: TxHash) -> Receipt | None:
            found = await AccountModel.receipt(self, tx_hash)
            if found is None:
                return None
            logged = {
                "transactionHash": "0x" + tx_hash.hex(),
                "blockNumber": hex(found.block),
                "status": "0x1",
                "gasUsed": hex(found.gas_used),
                "effectiveGasPrice": hex(found.effective_gas_price_wei),
                "l1Fee": hex(GWEI * GWEI),
                "logs": [],
            }
            return decode_receipt(load_contract("WorkflowStateMachine"), THIRD_PARTY.address, logged)

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        sending = asyncio.create_task(sender.send(CALLS[0]))
        await asyncio.sleep(0.5)
        model.mine()
        assert (await sending).succeeded
        with pytest.raises(ChainError) as refused:
            await sender.send(CALLS[2])
        assert refused.value.reason is Reason.SPEND_CAPPED

    played(scenario, Rollup, budget=GWEI * GWEI)


def test_pending_transaction_of_an_earlier_run_is_awaited_before_resending() -> None:
    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        crashed = asyncio.create_task(sender.send(ONCE))
        await asyncio.sleep(0.5)
        crashed.cancel()
        restarted = impatient_sender(model)
        sending = asyncio.create_task(restarted.send(ONCE))
        await asyncio.sleep(2.0)
        assert offers_of(model, ONCE) == [0]
        model.mine()
        with pytest.raises(RevertedError) as refused:
            await sending
        assert refused.value.reason is Reason.ALREADY_DECIDED

    assert offers_of(played(scenario), ONCE) == [0]


def test_stuck_transaction_of_an_earlier_run_is_cancelled_by_replacement() -> None:
    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        for _ in range(3):
            model.add_foreign_transaction()
        model.mempool[0] = replace(model.mempool[0], plan=TransactionPlan(0, GAS, 9 * GWEI, 9 * GWEI))
        model.base_fee_wei = 10 * GWEI
        sending = asyncio.create_task(sender.send(ONCE))
        while model.mempool:
            await asyncio.sleep(1.0)
            model.mine()
            assert not offers_of(model, ONCE) or model.mined >= 3, "before the last of them was gone"
        while not sending.done():
            await asyncio.sleep(1.0)
            model.mine()
        assert (await sending).succeeded

    assert offers_of(played(scenario, timeout_s=300.0), ONCE) == [3]


def test_an_endpoint_that_takes_everything_and_mines_nothing_costs_the_time_limit() -> None:
    async def scenario(_model: AccountModel, sender: TransactionSender) -> None:
        with pytest.raises(ChainError) as failed:
            await sender.send(ONCE)
        assert failed.value.reason is Reason.TRANSACTION_FAILED
        assert asyncio.get_running_loop().time() == TIMEOUT_S

    model = played(scenario)
    assert set(offers_of(model, ONCE)) == {0}
    assert len(offers_of(model, ONCE)) > 2


def test_a_call_that_was_given_up_is_taken_up_again_not_sent_again() -> None:
    """Even one that the contract would take twice."""

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        with pytest.raises(ChainError):
            await sender.send(CALLS[0])
        again = asyncio.create_task(sender.send(CALLS[0]))
        await asyncio.sleep(1.0)
        model.mine()
        assert (await again).succeeded

    assert set(offers_of(played(scenario), CALLS[0])) == {0}


def test_call_mined_after_a_timeout_returns_its_receipt_on_retry() -> None:
    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        with pytest.raises(ChainError):
            await sender.send(CALLS[0])
        model.mine()
        first = model.blocks[-1][0][0].tx_hash
        assert (await sender.send(CALLS[0])).tx_hash == first

    assert set(offers_of(played(scenario), CALLS[0])) == {0}


def test_concurrent_repeatable_calls_are_both_sent() -> None:
    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        both = [asyncio.create_task(sender.send(call)) for call in (PAY, PAY, ONCE, ONCE)]
        await asyncio.sleep(1.0)
        model.mine()
        receipts = await asyncio.gather(*both)
        assert len({receipt.tx_hash for receipt in receipts[:2]}) == 2
        assert receipts[2] == receipts[3]

    played(scenario)


def test_externally_used_nonce_is_detected_and_the_call_uses_the_next() -> None:
    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        sending = asyncio.create_task(sender.send(CALLS[0]))
        await asyncio.sleep(0.5)
        model.mine_foreign_transaction()
        await asyncio.sleep(SETTLE_S + 3 * LOOK_S)
        model.mine()
        assert (await sending).succeeded

    assert offers_of(played(scenario), CALLS[0]) == [1], "nonce 0 is the intruder's for good"


def test_a_gap_that_a_reorg_left_before_a_waiting_transaction_is_filled_with_what_was_there() -> None:
    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        first = asyncio.create_task(sender.send(CALLS[0]))
        await asyncio.sleep(0.5)
        model.mine()
        before = await first
        second = asyncio.create_task(sender.send(CALLS[2]))
        await asyncio.sleep(0.5)
        model.reorg(1, forget=True)
        await asyncio.sleep(3 * LOOK_S)
        assert model.mempool[0].tx_hash == before.tx_hash
        model.mine()
        assert (await second).succeeded

    played(scenario)


def test_call_mined_between_two_polls_is_not_treated_as_obsolete() -> None:
    class MinesAtOnce(AccountModel):
        async def estimate_gas(self, call: Call, sender: Address, after_pool: bool = False) -> int:
            if self.mempool:
                self.mine()
            return await AccountModel.estimate_gas(self, call, sender, after_pool)

    async def scenario(_model: AccountModel, sender: TransactionSender) -> None:
        assert (await sender.send(ONCE)).succeeded

    assert played(scenario, MinesAtOnce).succeeded()[ONCE] == 1


def test_sender_keeps_bidding_at_the_fee_cap() -> None:
    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        model.base_fee_wei = (CAP_GWEI - 1) * GWEI
        model.drops_transactions = True
        sending = asyncio.create_task(sender.send(ONCE))
        await asyncio.sleep(0.5)
        model.drops_transactions = False
        model.add_foreign_transaction()
        await asyncio.sleep(FEE_BUMP_AFTER_S + 2 * LOOK_S)
        assert model.mempool[0].call == ONCE, "its own offer, where the pool had another's"
        model.mine()
        assert (await sending).succeeded

    played(scenario)


def test_timed_out_call_mined_during_other_sends_is_not_resent() -> None:
    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        async def impatient() -> None:
            async with asyncio.timeout(0.5):
                await sender.send(CALLS[0])

        with pytest.raises(TimeoutError):
            await impatient()
        behind = asyncio.create_task(sender.send(CALLS[2]))
        await asyncio.sleep(0.5)
        model.mine()
        await behind
        await asyncio.sleep(SETTLE_S)
        await asyncio.gather(asyncio.create_task(sender.send(ONCE)), mining_soon(model))
        first = model.blocks[0][0][0]
        assert first.call == CALLS[0]
        assert (await sender.send(CALLS[0])).tx_hash == first.tx_hash

    async def mining_soon(model: AccountModel) -> None:
        for _ in range(5):
            await asyncio.sleep(LOOK_S)
            model.mine()

    assert offers_of(played(scenario), CALLS[0]) == [0]


def test_an_endpoint_that_does_not_know_the_latest_nonce_is_asked_with_the_one_after() -> None:
    class Lags(AccountModel):
        async def mined_nonce(self, _address: Address) -> int:
            return 1

        async def next_nonce(self, _address: Address) -> int:
            return 1

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        for _ in range(3):
            model.mine_foreign_transaction()
        sending = asyncio.create_task(sender.send(CALLS[0]))
        await asyncio.sleep(0.5)
        model.mine()
        assert (await sending).succeeded

    assert offers_of(played(scenario, Lags), CALLS[0]) == [3]


@pytest.mark.parametrize(("least", "is_sent"), [(GWEI, True), (2 * CAP_GWEI * GWEI, False)])
def test_where_the_pool_wants_a_higher_priority_fee_than_was_advised_it_gets_it_up_to_the_cap(
    least: int, is_sent: bool
) -> None:
    class Demands(AccountModel):
        async def send(self, call: Call, plan: TransactionPlan, account: SigningAccount) -> TxHash:
            tip = plan.max_priority_fee_per_gas_wei
            if tip < least:
                words = f"transaction underpriced: gas tip cap {tip}, minimum needed {least}"
                raise ChainError(Reason.FEE_TOO_LOW, words)
            return await AccountModel.send(self, call, plan, account)

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        if not is_sent:
            with pytest.raises(ChainError, match="minimum needed"):
                await sender.send(CALLS[0])
            return
        sending = asyncio.create_task(sender.send(CALLS[0]))
        await asyncio.sleep(0.5)
        assert model.mempool[0].plan.max_priority_fee_per_gas_wei == least
        model.mine()
        await sending

    assert offers_of(played(scenario, Demands), CALLS[0]) == [0] * is_sent


def test_no_nonce_that_one_node_calls_mined_is_taken_because_another_is_a_block_behind() -> None:
    """That one would take the transaction, and nobody ever mine it."""

    class IsBehind(AccountModel):
        async def next_nonce(self, address: Address) -> int:
            return max(0, await AccountModel.next_nonce(self, address) - 1)

        async def send(self, call: Call, plan: TransactionPlan, account: SigningAccount) -> TxHash:
            assert plan.nonce >= self.mined
            return await AccountModel.send(self, call, plan, account)

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        for call in (CALLS[0], CALLS[2]):
            sending = asyncio.create_task(sender.send(call))
            await asyncio.sleep(0.5)
            model.mine()
            await sending

    assert offers_of(played(scenario, IsBehind), CALLS[2]) == [1]


def test_call_pending_from_another_aggregator_is_resent_only_if_never_mined() -> None:
    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        model.pending_from_others.add(ONCE)
        for _ in range(2):
            with pytest.raises(RevertedError) as refused:
                await sender.send(ONCE)
            assert refused.value.reason is Reason.ALREADY_DECIDED
            assert model.submitted == []
            await asyncio.sleep(FEE_BUMP_AFTER_S / 2)
        sending = asyncio.create_task(sender.send(ONCE))
        await asyncio.sleep(0.5)
        model.mine()
        assert (await sending).succeeded

    played(scenario)


def test_many_that_wait_at_once_look_as_often_as_one() -> None:
    class Counts(AccountModel):
        looks = 0

        async def mined_nonce(self, address: Address) -> int:
            if len(self.mempool) == len(many):
                Counts.looks += 1
                await asyncio.sleep(0.2)
            return await AccountModel.mined_nonce(self, address)

    many = [CallContract(Address(b"\x07" * 20), bytes([number])) for number in range(40)]

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        waiting = [asyncio.create_task(sender.send(call)) for call in many]
        await asyncio.sleep(10.0)
        assert 3 <= Counts.looks <= 10 / LOOK_S + 1
        model.mine()
        assert all(receipt.succeeded for receipt in await asyncio.gather(*waiting))

    played(scenario, Counts)


def test_many_that_wait_for_a_block_leave_an_endpoints_rate_limit_to_others() -> None:
    class Counts(AccountModel):
        asked = 0

        async def receipt(self, tx_hash: TxHash) -> Receipt | None:
            Counts.asked += 1
            return await AccountModel.receipt(self, tx_hash)

    many = [CallContract(Address(b"\x07" * 20), bytes([number])) for number in range(40)]

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        waiting = [asyncio.create_task(sender.send(call)) for call in many]
        await asyncio.sleep(6.0)
        Counts.asked = 0
        await asyncio.sleep(10.0)
        assert Counts.asked < len(many)
        model.mine()
        assert all(receipt.succeeded for receipt in await asyncio.gather(*waiting))

    played(scenario, Counts, fee_bump_after_s=100 * LOOK_S)


def test_no_receipt_is_requested_at_once_if_the_previous_transaction_took_a_block() -> None:
    class Counts(AccountModel):
        asked = 0

        async def receipt(self, tx_hash: TxHash) -> Receipt | None:
            Counts.asked += 1
            return await AccountModel.receipt(self, tx_hash)

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        early_requests = []
        for call in (ONCE, PAY):
            Counts.asked, sending = 0, asyncio.create_task(sender.send(call))
            await asyncio.sleep(LOOK_S / 5)
            early_requests.append(Counts.asked)
            await asyncio.sleep(2 * LOOK_S)
            model.mine()
            assert (await sending).succeeded
        assert early_requests[0] > early_requests[1] == 0

    played(scenario, Counts)


def test_calls_behind_an_earlier_runs_transaction_share_one_poll() -> None:
    class Counts(AccountModel):
        looks = 0

        async def mined_nonce(self, address: Address) -> int:
            Counts.looks += 1
            return await AccountModel.mined_nonce(self, address)

    many = [CallContract(Address(b"\x07" * 20), bytes([number])) for number in range(40)]

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        model.add_foreign_transaction()
        waiting = [asyncio.create_task(sender.send(call)) for call in many]
        await asyncio.sleep(3.0)
        Counts.looks = 0
        await asyncio.sleep(10.0)
        assert 3 <= Counts.looks <= 10 / LOOK_S + 1
        while not all(task.done() for task in waiting):
            await asyncio.sleep(LOOK_S)
            model.mine()
        assert all(task.result().succeeded for task in waiting)

    played(scenario, Counts, timeout_s=300.0)


def test_a_call_that_was_given_up_while_it_was_handed_over_is_found_and_not_sent_again() -> None:
    class AnswersLate(AccountModel):
        async def send(self, call: Call, plan: TransactionPlan, account: SigningAccount) -> TxHash:
            tx_hash = await AccountModel.send(self, call, plan, account)
            await asyncio.sleep(0.0 if self.blocks else 5.0)
            return tx_hash

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(1.0):
                await sender.send(CALLS[0])
        model.mine()
        first = model.blocks[0][0][0].tx_hash
        assert (await sender.send(CALLS[0])).tx_hash == first

    assert offers_of(played(scenario, AnswersLate), CALLS[0]) == [0]


def test_repeated_call_is_sent_again_although_the_endpoint_lags() -> None:
    class IsBehind(AccountModel):
        async def mined_nonce(self, address: Address) -> int:
            mined = await AccountModel.mined_nonce(self, address)
            return mined if asyncio.get_running_loop().time() > 5.0 else max(0, mined - 1)

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        async def mines() -> None:
            while True:
                await asyncio.sleep(1.0)
                model.mine()

        mining = asyncio.create_task(mines())
        first = await sender.send(PAY)
        assert (await sender.send(PAY)).tx_hash != first.tx_hash
        mining.cancel()

    assert played(scenario, IsBehind).succeeded()[PAY] == 2


def test_a_certificate_that_was_just_taken_is_not_paid_for_again_because_one_node_is_a_block_behind() -> None:
    """Until its confirmations are there, an aggregator asks for it again and again."""
    certificate: Any = None
    submission = SubmitPhaseResult(ExecutionId(b"\x01" * 32), PhaseIndex(0), Round(0), b"result", certificate)

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        sending = asyncio.create_task(sender.send(submission))
        await asyncio.sleep(0.5)
        model.mine()
        first = await sending
        # It simulates whatever it is asked.
        assert await sender.send(submission) == first
        await asyncio.sleep(SETTLE_S)
        model.reorg(1, forget=True)
        again = asyncio.create_task(sender.send(submission))
        await asyncio.sleep(2.0)
        model.mine()
        assert (await again).succeeded, "after a reorg it is sent again"

    assert set(offers_of(played(scenario), submission)) == {0}


def test_spending_is_counted_once_although_an_endpoint_sometimes_lags() -> None:
    class IsBehind(AccountModel):
        async def mined_nonce(self, address: Address) -> int:
            mined = await AccountModel.mined_nonce(self, address)
            return max(0, mined - int(asyncio.get_running_loop().time()) % 2)

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        async def mines() -> None:
            while True:
                await asyncio.sleep(1.0)
                model.mine()

        mining = asyncio.create_task(mines())
        for _ in range(6):
            await sender.send(PAY)
        mining.cancel()
        paid = [receipt for block in model.blocks for _, receipt in block]
        assert len(paid) == 6
        assert sender.spending.gas_used == sum(sent.gas_used for sent in paid)
        assert sender.spending.spent_wei == sum(sent.gas_used * sent.effective_gas_price_wei for sent in paid)

    played(scenario, IsBehind)


def test_obsolete_but_mined_call_releases_its_budget() -> None:
    cost = GAS * 5 // 4 * 2_100_000_000

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        await become_pointless(model, sender)
        model.mine()
        await asyncio.sleep(1.0)
        await is_capped(sender)
        await asyncio.sleep(DAY_S)
        paying = asyncio.create_task(sender.send(PAY))
        await asyncio.sleep(0.5)
        model.mine()
        assert (await paying).succeeded

    played(scenario, budget=cost)


def test_unreadable_receipt_does_not_mark_the_nonce_as_externally_used() -> None:
    class TellsNoReceipts(AccountModel):
        async def receipt(self, tx_hash: TxHash) -> Receipt | None:
            if self.blocks and asyncio.get_running_loop().time() < 3 * SETTLE_S:
                raise ChainError(Reason.CHAIN_UNREACHABLE, "for the test")
            return await AccountModel.receipt(self, tx_hash)

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        sending = asyncio.create_task(sender.send(PAY))
        await asyncio.sleep(0.5)
        model.mine()
        assert (await sending).succeeded

    assert offers_of(played(scenario, TellsNoReceipts), PAY) == [0]


def test_unobserved_revert_does_not_fail_a_later_retry() -> None:
    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        await become_pointless(model, sender)
        model.mine()
        await asyncio.sleep(1.0)
        model.decided.clear()
        again = asyncio.create_task(sender.send(ONCE))
        await asyncio.sleep(0.5)
        model.mine()
        assert (await again).succeeded

    played(scenario)


@pytest.mark.parametrize(
    ("at_first", "false_mined", "false_next"),
    [(True, 0, 2_000_000), (False, 0, 2_000_000), (False, 2_000_000, 2_000_000)],
)
def test_an_endpoint_that_names_nonces_far_apart_is_not_believed_and_nothing_is_paid_to_fill_them(
    at_first: bool, false_mined: int, false_next: int
) -> None:
    class Lies(AccountModel):
        lies = at_first

        async def mined_nonce(self, address: Address) -> int:
            mined = await AccountModel.mined_nonce(self, address)
            return false_mined if self.lies else mined

        async def next_nonce(self, address: Address) -> int:
            known = await AccountModel.next_nonce(self, address)
            return false_next if self.lies else known

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        assert isinstance(model, Lies)
        paying = [asyncio.create_task(insist(sender, call, 0.0)) for call in CALLS]
        await asyncio.sleep(3.0)
        model.lies = not at_first
        await asyncio.sleep(3.0)
        model.lies = False
        for _ in range(40):
            await asyncio.sleep(1.0)
            model.mine()
        await asyncio.gather(*paying)

    model = played(scenario, Lies)
    assert [model.succeeded()[call] for call in CALLS] == [1, 1, 1]
    assert model.mined == len(CALLS), "and no cancellation"


@pytest.mark.parametrize("earlier", [900, 2_000])
def test_a_node_that_knows_of_no_nonces_yet_has_nothing_done_twice_and_nothing_cancelled(
    earlier: int,
) -> None:
    """Behind an address that stands for many, it answers now and then."""

    class IsNewForAMoment(AccountModel):
        @property
        def is_new(self) -> bool:
            return 2.0 <= asyncio.get_running_loop().time() < 4.0

        async def mined_nonce(self, address: Address) -> int:
            return 0 if self.is_new else await AccountModel.mined_nonce(self, address)

        async def next_nonce(self, address: Address) -> int:
            return 0 if self.is_new else await AccountModel.next_nonce(self, address)

        async def send(self, call: Call, plan: TransactionPlan, account: SigningAccount) -> TxHash:
            assert plan.nonce >= earlier
            return await AccountModel.send(self, call, plan, account)

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        for _ in range(earlier):
            model.mine_foreign_transaction()
        paying = asyncio.create_task(insist(sender, CALLS[0], 0.0))
        await asyncio.sleep(5.0)
        model.mine()
        await paying
        assert asyncio.get_running_loop().time() < TIMEOUT_S

    assert offers_of(played(scenario, IsNewForAMoment), CALLS[0]) == [earlier]


def test_abandoned_and_dropped_transaction_releases_its_budget() -> None:
    cost = GAS * 5 // 4 * 2_100_000_000

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        await become_pointless(model, sender)
        model.drop(0)
        await is_capped(sender)
        paying = asyncio.create_task(insist(sender, PAY, 0.0))
        for _ in range(60):
            await asyncio.sleep(1.0)
            model.mine()
        assert paying.done()

    assert played(scenario, budget=cost * 3 // 2).succeeded()[PAY] == 1


def test_a_transaction_that_is_signed_otherwise_when_it_is_sent_again_is_known_by_either_signature() -> None:
    """Keys in a cloud's service never sign the same twice. The endpoint has lost its pool, and others have not."""

    class SignsAnew(AccountModel):
        async def next_nonce(self, address: Address) -> int:
            return await self.mined_nonce(address)

        async def send(self, call: Call, plan: TransactionPlan, account: SigningAccount) -> TxHash:
            is_waiting = plan.nonce in self.mempool
            tx_hash = await AccountModel.send(self, call, plan, account)
            return TxHash(keccak(tx_hash)) if is_waiting else tx_hash

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        paying = asyncio.create_task(sender.send(PAY))
        await asyncio.sleep(3 * LOOK_S)
        assert len(model.submitted) > 1
        model.mine()
        assert (await paying).succeeded

    assert set(offers_of(played(scenario, SignsAnew), PAY)) == {0}
