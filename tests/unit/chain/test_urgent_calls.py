"""An urgent call lands at a base fee of 500 gwei with the default settings, but keeps a fee cap that is set."""

import asyncio

import pytest
from account_model import GAS, GWEI, AccountModel

from hourglass.chain.calls import CallContract
from hourglass.chain.destination_config import OtherChainConfig
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.spending import Budget
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.reimbursement import UrgentFeedUpdate
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import THIRD_PARTY
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import Address

TARGET = Address(b"\x11" * 20)
HALT, ORDINARY = UrgentFeedUpdate(TARGET, b"halt"), CallContract(TARGET, b"other")


def sender_on(model: AccountModel, **settings: float) -> TransactionSender:
    config = OtherChainConfig(
        rpc_url="https://rpc.example", chain_id=2, deliveries=str(TARGET), budget_ether_per_day=1, **settings
    )
    return TransactionSender.from_config(model, THIRD_PARTY, config.to_chain_config())


@pytest.mark.parametrize("earlier_gwei", [1, 240])
def test_an_urgent_call_frees_the_stuck_nonce_before_it(earlier_gwei: int) -> None:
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
        sender.spending.third_party_budget = Budget(2 * GAS * 600 * GWEI)
        for call in (LargeCall(TARGET, b"large"), ORDINARY):
            with pytest.raises(ChainError) as raised:
                await sender.send(call, TransactionCause.PAYING_STRANGER)
            assert raised.value.reason is Reason.STRANGERS_CAPPED
        halt = asyncio.create_task(sender.send(HALT, TransactionCause.PAYING_STRANGER))
        await asyncio.sleep(1)
        model.mine()
        assert (await halt).succeeded

    run_simulated(main, 0)
