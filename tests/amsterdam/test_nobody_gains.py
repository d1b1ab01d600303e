"""Nobody gains from a needless transaction: no reimbursement exceeds its cost, under either fork's rules."""

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest
from amsterdam.reimbursed_calls import build_deposits_call, play, start_feed
from amsterdam.reimbursement_chain import PRICE, Form, Loss, open_reimbursement_chain
from support.chain.reimbursing_functions import find_reimbursing_functions

from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.errors import RevertedError
from hourglass.operations.gas_deposits import DEFAULT_MAX_GAS

pytestmark = pytest.mark.timeout(300)


class Bound(NamedTuple):
    """The function that reimburses a call, and the most gas that a plain account loses by the call."""

    function: str
    most_lost: int
    most_gained: int = 0
    withheld_from_contracts: int = 0
    """The further gas that the function keeps back from a sender with code, which could earn storage refunds."""


BOUNDS = {
    "timed start": Bound("TimedSchedule.start", 9_000),
    "skip": Bound("TimedSchedule.start", 12_000),
    "event start": Bound("EventSchedule.start", 9_000),
    "event replace": Bound("EventSchedule.replace", 9_000),
    "event restart": Bound("EventSchedule.restart", 9_000),
    "watcher renewal": Bound("TimedSchedule.renew", 9_000),
    "watcher renewal, after the payout": Bound("TimedSchedule.renew", 32_000),
    # A known limit. The renewal moves the aggregators' earnings from one result into the next table's pool.
    # A quarter of their earnings in a pool pays for its payout. They keep that quarter if the next pool has enough.
    "watcher renewal, into a fuller pool": Bound("TimedSchedule.renew", 9_000, most_gained=71_000),
    "stream renewal": Bound("RenewalAccount.renew", 9_000),
    "stream renewal, after the payout": Bound("RenewalAccount.renew", 50_000),
    "result": Bound("AtCostVault.settle", 42_000),
    "result, one absent": Bound("AtCostVault.settle", 46_000),
    "four results": Bound("AtCostVault.settle", 4 * 45_000),
    "stream result": Bound("AtCostVault.settle", 42_000),
    "ECDSA result": Bound("AtCostVault.settleSigners", 42_000),
    "four ECDSA results": Bound("AtCostVault.settleSigners", 4 * 45_000),
    "timeOut": Bound("VaultRecounts.timeOut", 36_000),
    "recount upwards": Bound("VaultRecounts.recount", 21_000),
    "recount downwards, after the refund": Bound("VaultRecounts.recount", 18_000),
    "refund": Bound("VaultRecounts.refund", 36_000),
    "payOut": Bound("VaultPayouts.payOut", 30_000, withheld_from_contracts=60_000),
    "forfeit": Bound("VaultPayouts.forfeit", 24_000),
    "delivery": Bound("Deliveries.deliver", 85_000),
    "delivery, storage refunds": Bound("Deliveries.deliver", 21_000),
    "first feed update": Bound("GasDeposits.updateFeed", 1_400),
    "feed update": Bound("GasDeposits.updateFeed", 1_400),
    "feed update, one absent": Bound("GasDeposits.updateFeed", 1_400),
    "action from a reserve": Bound("GasDeposits.updateFeed", 30_000),
    "reserve update": Bound("GasDeposits.updateFeedFromReserve", 38_000),
    "report delivery": Bound("GasDeposits.deliverReport", 110_000),
    "report delivery, storage refunds": Bound("GasDeposits.deliverReport", 1_400),
}
REJECT_PADDING = {"stream renewal", "stream renewal, after the payout"}
PART_OF_A_MEASURED_CALL = {"VaultBalances.payGas", "WorkflowStateMachine.submitPhaseResult"}
OF_EARLIER_VAULTS = {
    "FeeCredits.payGas",
    "FeeVault.settle",
    "FeeVault.settleSigners",
    "StreamBills.close",
    "StreamMeter.correct",
    "StreamMeter.settle",
}
TRANSACTION_GAS = 40_000
"""The intrinsic gas, the forwarding and the credit, none of which a contract is paid for."""
PADDING_GAS = 2_000
"""The gas for copying a padded call, beyond that of its calldata."""
CALLDATA_BYTE_GAS = 16


def most_lost(bound: Bound, form: Form, loss: Loss) -> int:
    """Return the bound for a form of the call. Only a plain, unpadded call is paid for its own transaction."""
    if form is Form.PLAIN:
        return bound.most_lost
    further_gas = PADDING_GAS if form is Form.PADDED else TRANSACTION_GAS + bound.withheld_from_contracts
    calldata_gas = CALLDATA_BYTE_GAS * len(loss.calldata)
    return bound.most_lost + calldata_gas + further_gas


def test_every_reimbursing_function_is_measured() -> None:
    measured = {bound.function for bound in BOUNDS.values()}
    measured |= {"AvsVerifier.refresh", "AvsVerifier.handOver"}  # in test_own_table_gas.py
    assert find_reimbursing_functions() == {*measured, *PART_OF_A_MEASURED_CALL, *OF_EARLIER_VAULTS}


@pytest.mark.processes
@pytest.mark.parametrize("is_after_fork", [False, True], ids=["anvil", "amsterdam"])
async def test_every_reimbursed_call_loses_a_bounded_amount(
    is_after_fork: bool, request: pytest.FixtureRequest, tmp_path: Path
) -> None:
    """Run with `-s` to see the losses."""
    if is_after_fork:
        request.getfixturevalue("on_fork")("amsterdam")
    faults = []
    async with open_reimbursement_chain(tmp_path) as world:
        for is_sponsored in (True, False):
            losses = (await play(world, is_sponsored=is_sponsored)).losses
            assert {name for name, _ in losses} == BOUNDS.keys()
            rejected = {key for key, loss in losses.items() if loss is None}
            # An aggregator renews a stream only in its own transaction.
            relayed = {(name, Form.CONTRACT) for name in BOUNDS if name.startswith("stream renewal")}
            assert rejected == {(name, Form.PADDED) for name in REJECT_PADDING} | relayed
            for (name, form), loss in losses.items():
                if loss is not None:
                    line = f"{name}, {form}, {'sponsored' if is_sponsored else 'self-paid'}: {loss.gas:,.0f}"
                    print(line)  # noqa: T201
                    if not -BOUNDS[name].most_gained <= loss.gas <= most_lost(BOUNDS[name], form, loss):
                        faults.append(line)
    assert not faults


@pytest.mark.processes
async def test_an_update_is_paid_in_full_or_rejected_at_any_gas_limit(
    on_fork: Callable[[str], None], tmp_path: Path
) -> None:
    """An operator's first absence fills storage, whose gas a limit above GAS_CAP hides from contracts."""
    on_fork("amsterdam")
    async with open_reimbursement_chain(tmp_path) as world:
        sender, feed = world.sender.address, world.service.contracts["Feed"]
        update = await (await start_feed(world))("updateFeed", 1_000, absent=2)

        await world.send(build_deposits_call("setTarget", feed, 1_000_000, 0))
        with pytest.raises(RevertedError) as raised:
            await world.chain.estimate_gas(update, sender)
        assert raised.value.error_name == "GasAboveCap"
        rejected = await world.mine(update, world.sender, 2 * GAS_CAP)
        assert not rejected.succeeded
        assert rejected.gas_used < 150_000

        await world.send(build_deposits_call("setTarget", feed, DEFAULT_MAX_GAS, 0))
        for gas_limit in (await world.chain.estimate_gas(update, sender) * 5 // 4, GAS_CAP):
            async with world.undone():
                deposit = await world.chain.balance(GAS_DEPOSITS)
                receipt = await world.mine(update, world.sender, gas_limit)
                paid_gas = (deposit - await world.chain.balance(GAS_DEPOSITS)) // PRICE
                assert 1_000_000 < paid_gas <= receipt.gas_used < paid_gas + 15_000
