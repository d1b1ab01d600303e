"""An urgent call lands at a base fee of 500 gwei with the default settings, but keeps a fee cap that is set."""

import asyncio
from contextlib import suppress
from itertools import count

import pytest
from support.chain.account_model import GAS, GWEI, AccountModel

from aggregator.extensions.delivery.jobs.tracked_feed import MAX_VALUE_AGE_S
from hourglass.chain.calls import Call, CallContract, FeeQuote
from hourglass.chain.config import OtherChainConfig
from hourglass.chain.transactions.account import SigningAccount
from hourglass.chain.transactions.plan import TransactionPlan
from hourglass.chain.transactions.pricing import TransactionCause, max_cost_wei
from hourglass.chain.transactions.rolling_budget import DAY_S, RollingBudget
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.reimbursement import ReimbursedFeedUpdate, UrgentFeedUpdate
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import THIRD_PARTY
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import Address, TxHash

TARGET = Address(b"\x11" * 20)
HALT, ORDINARY = UrgentFeedUpdate(TARGET, b"halt"), CallContract(TARGET, b"other")


def sender_on(model: AccountModel, **settings: float) -> TransactionSender:
    config = OtherChainConfig(
        rpc_url="https://rpc.example", chain_id=2, deliveries=str(TARGET), budget_ether_per_day=1, **settings
    )
    return TransactionSender.from_config(model, THIRD_PARTY, config.to_chain_config())


@pytest.mark.parametrize("earlier_gwei", [1, 240])
def test_urgent_call_frees_the_preceding_stuck_nonce(earlier_gwei: int) -> None:
    """A transaction that offers 480 gwei has no valid replacement within the ordinary cap."""
    model = AccountModel(600 * GWEI, earlier_gwei * GWEI)

    async def main() -> None:
        sender = sender_on(model)
        async with asyncio.timeout(60), asyncio.TaskGroup() as group:
            group.create_task(sender.send(ORDINARY))
            await asyncio.sleep(5)
            model.base_fee_wei = 500 * GWEI
            halt = group.create_task(sender.send(HALT))
            while not halt.done():
                await asyncio.sleep(1)
                model.mine()
        assert halt.result().cost_wei > GAS * 500 * GWEI

    run_simulated(main, 0)


@pytest.mark.parametrize(("call", "settings"), [(ORDINARY, {}), (HALT, {"max_fee_gwei": 500})])
def test_only_an_urgent_call_exceeds_the_cap_and_only_the_default(
    call: CallContract, settings: dict[str, float]
) -> None:
    async def main() -> None:
        with pytest.raises(ChainError) as raised:
            await sender_on(AccountModel(500 * GWEI, 501 * GWEI), **settings).send(call)
        assert raised.value.reason is Reason.FEE_TOO_LOW

    run_simulated(main, 0)


def test_an_urgent_call_that_fits_the_limit_is_sent_although_a_larger_call_was_just_rejected() -> None:
    model = AccountModel(600 * GWEI, 500 * GWEI)

    class LargeCall(CallContract):
        min_gas = 10 * GAS

    async def main() -> None:
        sender = sender_on(model)
        sender.spending.third_party_budget = RollingBudget(2 * GAS * 600 * GWEI)
        for call in (LargeCall(TARGET, b"large"), ORDINARY):
            with pytest.raises(ChainError) as raised:
                await sender.send(call, TransactionCause.PAYING_STRANGER)
            assert raised.value.reason is Reason.STRANGERS_CAPPED
        halt = asyncio.create_task(sender.send(HALT, TransactionCause.PAYING_STRANGER))
        await asyncio.sleep(1)
        model.mine()
        assert (await halt).succeeded

    run_simulated(main, 0)


HONEST, HOSTILE, *OTHERS = (Address(bytes([number]) * 20) for number in range(1, 20))
LIMIT_WEI = 4 * GAS * 600 * GWEI
"""Admits three transactions in the spike, of which one fits a sponsor's share of the overdraft."""


class Spike:
    """A sender at 500 gwei whose calls nobody reimburses, as if they had reverted on-chain."""

    def __init__(self) -> None:
        self.model = AccountModel(600 * GWEI, 500 * GWEI)
        self.sender, self.numbers = sender_on(self.model), count()
        self.sender.spending.third_party_budget = RollingBudget(LIMIT_WEI)

    def start(self, sponsor: Address | None) -> asyncio.Task:
        data = next(self.numbers).to_bytes(4, "big")
        call = UrgentFeedUpdate(TARGET, data, sponsor=sponsor) if sponsor else CallContract(TARGET, data)
        return asyncio.create_task(self.sender.send(call, TransactionCause.PAYING_STRANGER))

    async def lands(self, sponsor: Address | None) -> bool:
        sending = self.start(sponsor)
        while not sending.done():
            await asyncio.sleep(1)
            self.model.mine()
        if error := sending.exception():
            assert error.reason in (Reason.STRANGERS_CAPPED, Reason.SPEND_CAPPED)
        return error is None

    async def exhaust(self, *sponsors: Address | None) -> None:
        for sponsor in sponsors:
            while await self.lands(sponsor):
                pass

    def foresees_halt(self, sponsor: Address) -> bool:
        return self.sender.spending.allows_urgent(sponsor, GAS, FeeQuote(500 * GWEI, GWEI), 10**18)


@pytest.mark.parametrize("spenders", [[None], [HOSTILE], [None, HOSTILE], [HOSTILE, None, HOSTILE]])
def test_neither_third_parties_nor_one_creator_block_another_creators_halt(spenders: list) -> None:
    async def main() -> None:
        spike = Spike()
        await spike.exhaust(*spenders)
        assert spike.foresees_halt(HOSTILE) == (HOSTILE not in spenders)
        assert spike.foresees_halt(HONEST)
        assert await spike.lands(HONEST)
        assert not await spike.lands(None), "only urgent calls overdraw"

    run_simulated(main, 0)


def test_pending_calls_of_one_creator_block_no_other_halt() -> None:
    async def main() -> None:
        spike = Spike()
        await spike.exhaust(None)
        flood = [spike.start(HOSTILE) for _ in range(10)]
        await asyncio.sleep(1)
        assert len(spike.model.mempool) == 1
        assert await spike.lands(HONEST)
        await asyncio.gather(*flood, return_exceptions=True)

    run_simulated(main, 0)


def test_many_creators_cost_at_most_twice_the_limit_and_their_shares_return_after_a_day() -> None:
    async def main() -> None:
        spike = Spike()
        await spike.exhaust(None, HOSTILE, *OTHERS)
        assert LIMIT_WEI < spike.sender.spending.spent_wei <= 2 * LIMIT_WEI
        assert not spike.foresees_halt(HONEST)
        await asyncio.sleep(DAY_S)
        await spike.exhaust(None)
        assert await spike.lands(HOSTILE)

    run_simulated(main, 0)


def test_a_halt_may_use_the_end_of_the_daily_budget_but_no_more() -> None:
    async def main() -> None:
        spike = Spike()
        spike.sender.spending.budget = RollingBudget(LIMIT_WEI)
        await spike.exhaust(None)
        assert await spike.lands(HONEST)
        await spike.exhaust(*OTHERS)
        assert spike.sender.spending.spent_wei <= LIMIT_WEI

    run_simulated(main, 0)


class HeavyCall(CallContract):
    min_gas = 16 * GAS


class LimitedPool(AccountModel):
    """A mempool that rejects a transaction whose maximum cost exceeds `limit_wei`."""

    limit_wei, reason = 10**18 // 2, Reason.INSUFFICIENT_FUNDS

    async def send(self, call: Call, plan: TransactionPlan, account: SigningAccount) -> TxHash:
        if max_cost_wei(plan) > self.limit_wei:
            raise ChainError(self.reason)
        return await super().send(call, plan, account)

    def _check_invariants(self, call: Call | None, plan: TransactionPlan) -> None:
        assert plan.max_fee_per_gas_wei <= self.cap_wei


async def mine_until_done(model: AccountModel, sending: asyncio.Task) -> None:
    while not sending.done():
        await asyncio.sleep(1)
        model.mine()


@pytest.mark.parametrize(("halt", "gwei"), [(HALT, 500), (ReimbursedFeedUpdate(TARGET, b"halt"), 245)])
@pytest.mark.parametrize("reason", [Reason.INSUFFICIENT_FUNDS, Reason.FEE_CAPPED, Reason.SPEND_CAPPED])
def test_a_halt_cancels_a_stuck_transaction_whose_replacement_is_unaffordable(
    halt: CallContract, gwei: int, reason: Reason
) -> None:
    model = LimitedPool(600 * GWEI, 20 * GWEI)
    model.reason = reason

    async def main() -> None:
        sender = sender_on(model)
        sender.spending.budget = RollingBudget(model.limit_wei if reason is Reason.SPEND_CAPPED else None)
        heavy = asyncio.create_task(sender.send(HeavyCall(TARGET, b"heavy")))
        await asyncio.sleep(5)
        model.base_fee_wei = gwei * GWEI
        async with asyncio.timeout(60):
            await mine_until_done(model, sending := asyncio.create_task(sender.send(halt)))
        assert sending.result().succeeded
        assert heavy.exception().reason is reason

    run_simulated(main, 0)


def test_an_unaffordable_transaction_that_blocks_nothing_is_replaced_after_a_top_up() -> None:
    model = LimitedPool(600 * GWEI, 20 * GWEI)

    async def main() -> None:
        heavy = asyncio.create_task(sender_on(model).send(HeavyCall(TARGET, b"heavy")))
        await asyncio.sleep(5)
        model.base_fee_wei = 300 * GWEI
        await asyncio.sleep(40)
        model.limit_wei = 10**19
        await mine_until_done(model, heavy)
        assert heavy.result().succeeded

    run_simulated(main, 0)


async def mine_slots_until_done(model: AccountModel, sending: asyncio.Task) -> None:
    while not sending.done():
        await asyncio.sleep(12)
        model.mine()
        await asyncio.wait([sending], timeout=2)


def test_a_halt_behind_many_stuck_transactions_lands_before_its_value_expires() -> None:
    model = AccountModel(600 * GWEI, 20 * GWEI)

    async def main() -> None:
        sender = sender_on(model)
        sender.spending.budget = RollingBudget()
        stuck = [asyncio.create_task(sender.send(CallContract(TARGET, bytes([n])))) for n in range(20)]
        await asyncio.sleep(5)
        model.base_fee_wei = 500 * GWEI
        async with asyncio.timeout(MAX_VALUE_AGE_S):
            await mine_slots_until_done(model, sending := asyncio.create_task(sender.send(HALT)))
        assert all(receipt.succeeded for receipt in await asyncio.gather(sending, *stuck))

    run_simulated(main, 0)


class SharedBalance(LimitedPool):
    """A mempool that requires `limit_wei` to cover all pending transactions together, as geth does."""

    async def send(self, call: Call, plan: TransactionPlan, account: SigningAccount) -> TxHash:
        others = (sent.plan for nonce, sent in self.mempool.items() if nonce != plan.nonce)
        if sum(map(max_cost_wei, (plan, *others))) > self.limit_wei:
            raise ChainError(self.reason)
        return await super().send(call, plan, account)


@pytest.mark.parametrize("is_budget", [False, True])
@pytest.mark.parametrize("stuck_for_s", [5, 300])
def test_a_halt_cancels_a_stuck_transaction_that_ties_up_its_funds(is_budget: bool, stuck_for_s: int) -> None:
    """The stuck transaction ties up 0.46 of 0.5 ether, so the halt gets no nonce."""
    model = (LimitedPool if is_budget else SharedBalance)(600 * GWEI, 115 * GWEI)

    async def retry_halt(sender: TransactionSender) -> None:
        while True:
            with suppress(ChainError):
                await sender.send(HALT)
                return
            await asyncio.sleep(5)

    async def main() -> None:
        sender = sender_on(model)
        sender.spending.budget = RollingBudget(model.limit_wei if is_budget else None)
        heavy = asyncio.create_task(sender.send(HeavyCall(TARGET, b"heavy")))
        await asyncio.sleep(1)
        model.base_fee_wei = 500 * GWEI
        await asyncio.sleep(stuck_for_s)
        async with asyncio.timeout(90):
            await mine_slots_until_done(model, asyncio.create_task(retry_halt(sender)))
        assert model.succeeded()[HALT] == 1
        assert heavy.exception()

    run_simulated(main, 0)


@pytest.mark.parametrize(("call", "tip_gwei"), [(HALT, 20), (ReimbursedFeedUpdate(TARGET, b"update"), 2)])
def test_only_an_urgent_update_pays_a_higher_tip_than_is_reimbursed(
    call: CallContract, tip_gwei: int
) -> None:
    """At the fee cap, no replacement could raise the tip, and all later transactions would wait too."""

    class Congested(AccountModel):
        async def fees(self) -> FeeQuote:
            return FeeQuote(self.base_fee_wei, 20 * GWEI)

    model = Congested(600 * GWEI, 400 * GWEI)

    async def main() -> None:
        await mine_until_done(model, sending := asyncio.create_task(sender_on(model).send(call)))
        assert sending.result().cost_wei == GAS * (400 + tip_gwei) * GWEI

    run_simulated(main, 0)
