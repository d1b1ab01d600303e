"""A gas deposit keeps paying when the aggregators change their accounts, and when another service has spent it."""

from dataclasses import replace

import pytest

from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from life.call_events import change_account
from life.launch import ETHER, MINUTE
from life.scenarios import HEALTHY, demand, is_done, play, stay_awake


def change_deposit(world, **changes):
    world.chain.set_models({GAS_DEPOSITS: replace(world.chain.state.models[GAS_DEPOSITS], **changes)})


async def rotate_and_demand(world):
    for number in (0, 1):
        await change_account(world, number)
    health, work = await world.status.read(), demand(world)
    await stay_awake(world, 2 * MINUTE)
    return health, work


def test_a_keeper_keeps_acting_after_both_aggregators_change_their_accounts():
    async def script(world):
        change_deposit(world, listed=(), ledger=world.chain.ledger)
        return await rotate_and_demand(world)

    health, work = play("keeper", script, 11 * MINUTE)
    assert health.state is HEALTHY
    assert is_done(work)


@pytest.mark.parametrize("spent", ["limit", pytest.param("balance", marks=pytest.mark.soak)])
def test_a_keeper_acts_from_its_reserve_after_another_service_has_spent_the_deposit(spent):
    async def script(world):
        change_deposit(world, reserve=ETHER // 20, is_for_actions=True)
        deposit, now = world.chain.state.models[GAS_DEPOSITS], world.chain.ledger.head.timestamp
        for relayer in deposit.relayers if spent == "limit" else ():
            deposit = deposit.after_paying(relayer, deposit.available(now, relayer), now)
        change_deposit(
            world, spent=deposit.spent, balance=deposit.balance if spent == "limit" else ETHER // 20
        )
        work = demand(world)
        await stay_awake(world, 2 * MINUTE)
        return work, world.chain.state.models[GAS_DEPOSITS]

    work, deposit = play("keeper", script, 3 * MINUTE)
    assert is_done(work)
    assert deposit.reserve_used == pytest.approx(deposit.last_payment, abs=1)
