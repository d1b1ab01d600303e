"""A day's limit for what strangers cause: theirs ends there, and the account's own work goes on."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.chain.account_model import GAS, GWEI, AccountModel, Sent

from hourglass.chain.calls import Call, CallContract, CheckPhaseTimeout
from hourglass.chain.transactions.nonces import NonceTracker
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.chain.transactions.rolling_budget import DAY_S, RollingBudget
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.spending import CAPPED_COOLDOWN_S, SpendingLimits
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.schedules.contracts.port import StartOccurrence
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import THIRD_PARTY
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex

OFFERED = GAS * 5 // 4 * 2_100_000_000
"""What one transaction can cost at most, at a base fee of a gwei."""
COST = GAS * 1_100_000_000
"""What it does cost."""
FEE_BUMP_AFTER_S = 6.0


def closing(number: int) -> CheckPhaseTimeout:
    return CheckPhaseTimeout(ExecutionId(number.to_bytes(32, "big")), PhaseIndex(0))


async def refused(
    sender: TransactionSender, call: Call, cause: TransactionCause = TransactionCause.STRANGER
) -> None:
    with pytest.raises(ChainError) as error:
        await sender.send(call, cause)
    assert error.value.reason is Reason.STRANGERS_CAPPED


def played(
    scenario: Callable[[AccountModel, TransactionSender], Awaitable[None]],
    limit: int,
    mines: bool = True,
    kind: type[AccountModel] = AccountModel,
) -> None:
    model = kind(100 * GWEI)

    async def main() -> None:
        async def mine() -> None:
            while mines:
                await asyncio.sleep(1.0)
                if model.mempool:
                    model.mine()

        sender = TransactionSender(
            model,  # type: ignore[arg-type]
            THIRD_PARTY,
            timeout_s=25.0,
            nonces=NonceTracker(fee_bump_after_s=FEE_BUMP_AFTER_S, settle_s=3.0),
            spending=SpendingLimits(max_fee_gwei=100, third_party_budget=RollingBudget(limit)),
        )
        mining = asyncio.create_task(mine())
        await scenario(model, sender)
        mining.cancel()

    run_simulated(main, 0)


def test_budget_caps_third_parties_at_half_payers_in_full_and_exempts_creators() -> None:
    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        await sender.send(closing(1), TransactionCause.STRANGER)
        assert sender.spending.third_party_wei == COST
        await refused(sender, closing(2))
        for number in (3, 4):
            await sender.send(closing(number), TransactionCause.PAYING_STRANGER)
        await refused(sender, closing(5), TransactionCause.PAYING_STRANGER)
        for number in range(5, 15):
            await sender.send(closing(number))
        assert sender.spending.third_party_wei == 3 * COST
        await asyncio.sleep(DAY_S)
        await sender.send(closing(2), TransactionCause.STRANGER)

    played(scenario, 2 * OFFERED)


def test_a_rejected_flood_takes_no_requests() -> None:
    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        await refused(sender, closing(1))
        model.failing = 1
        for number in range(100):
            await refused(sender, closing(number))
        assert model.failing == 1, "nobody has asked"
        await asyncio.sleep(CAPPED_COOLDOWN_S)
        model.failing = 0
        await refused(sender, closing(1))

    played(scenario, OFFERED)


def test_reimbursed_start_is_free_and_a_reverted_start_is_charged() -> None:
    class OwnerIsFaster(AccountModel):
        def _include(self, sent: Sent) -> None:
            super()._include(sent)
            if sent.call == reverts:
                self.blocks[-1][-1] = sent, replace(self.blocks[-1][-1][1], succeeded=False)
            elif sent.call.data == b"paid":
                self.blocks[-1][-1] = sent, replace(self.blocks[-1][-1][1], start_paid_wei=COST)

    schedule = Address(b"\x07" * 20)
    reverts = StartOccurrence(schedule, b"reverts")

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        await sender.send(StartOccurrence(schedule, b"paid"), TransactionCause.PAYING_STRANGER)
        assert sender.spending.third_party_wei == 0
        await sender.send(StartOccurrence(schedule, b"unpaid", is_paid=False), TransactionCause.STRANGER)
        assert sender.spending.third_party_wei == COST
        with pytest.raises(RevertedError):
            await sender.send(reverts, TransactionCause.PAYING_STRANGER)
        assert sender.spending.third_party_wei == 2 * COST

    played(scenario, 10 * OFFERED, kind=OwnerIsFaster)


def test_unpaid_transaction_that_gets_too_expensive_is_cancelled_for_later_calls() -> None:
    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        free = asyncio.create_task(refused(sender, closing(1)))
        await asyncio.sleep(0.5)
        behind = asyncio.create_task(sender.send(closing(2)))
        await asyncio.sleep(0.5)
        model.base_fee_wei = 10 * GWEI
        await asyncio.sleep(FEE_BUMP_AFTER_S + 3.0)
        await free
        assert model.mempool[0].call == CallContract(THIRD_PARTY.address, b"")
        for _ in range(10):
            await asyncio.sleep(FEE_BUMP_AFTER_S)
            model.mine()
        assert (await behind).succeeded

    played(scenario, 2 * OFFERED, mines=False)


@given(st.lists(st.sampled_from(TransactionCause), max_size=12), st.integers(0, 6))
def test_a_reorg_counts_nothing_twice(sent: list[TransactionCause], depth: int) -> None:
    """Each nonce has one cost, whoever it was for."""

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        for number, cause in enumerate(sent):
            await sender.send(closing(number), cause)
        if depth:
            model.reorg(depth, forget=False)
        await asyncio.sleep(5.0)
        await sender.send(closing(100))
        await asyncio.sleep(5.0)
        assert sender.spending.third_party_wei == COST * sum(
            cause is not TransactionCause.CREATOR for cause in sent
        )

    played(scenario, 100 * OFFERED)


@given(
    st.lists(
        st.tuples(
            st.floats(0.1, 9.0),
            st.sampled_from(["mine", "drop", "mine_foreign_transaction", "reorg", 1, 4, 30]),
        ),
        max_size=14,
    ),
    st.integers(1, 6),
)
def test_whatever_happens_third_parties_cost_no_more_than_their_half_and_all_others_are_served(
    happenings: list[tuple[float, str | int]], affordable: int
) -> None:
    free, own = [closing(number) for number in range(8)], [closing(number) for number in range(8, 11)]

    async def scenario(model: AccountModel, sender: TransactionSender) -> None:
        async def insist(call: Call, cause: TransactionCause) -> None:
            while not model.succeeded()[call]:
                with suppress(ChainError):
                    await sender.send(call, cause)
                await asyncio.sleep(1.0)

        async with asyncio.TaskGroup() as group:
            strangers = [group.create_task(insist(call, TransactionCause.STRANGER)) for call in free]
            creators = [group.create_task(insist(call, TransactionCause.CREATOR)) for call in own]
            for pause_s, happens in happenings:
                await asyncio.sleep(pause_s)
                if isinstance(happens, int):
                    model.base_fee_wei = happens * GWEI
                elif happens == "drop":
                    model.drop(0)
                elif happens == "reorg":
                    model.reorg(1, forget=False)
                else:
                    getattr(model, happens)()
            model.base_fee_wei = GWEI
            async with asyncio.timeout(600.0):
                while not all(task.done() for task in creators):
                    await asyncio.sleep(2.0)
                    model.mine()
            for task in strangers:
                task.cancel()
        mined = [(sent, receipt) for block in model.blocks for sent, receipt in block]
        assert sum(receipt.cost_wei for sent, receipt in mined if sent.call in free) <= affordable * OFFERED

    played(scenario, 2 * affordable * OFFERED, mines=False)
