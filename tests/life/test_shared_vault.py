"""The fee vault's rebate and overdraft, with production nodes."""

from dataclasses import replace

import pytest

from life.author import ACCOUNT
from life.launch import DAY, ETHER, GWEI, HOUR, MINUTE
from life.scenarios import codes, demand, is_done, play, stay_awake, vault_amounts


@pytest.mark.parametrize("rebate_wei", [pytest.param(0, marks=pytest.mark.soak), ETHER // 100])
def test_an_execution_without_a_quorum_returns_no_more_than_it_locked(rebate_wei):
    async def script(world):
        chain = world.chain
        chain.change_state(at_cost=replace(chain.state.at_cost, rebate=rebate_wei))
        (execution,) = chain.state.executions
        for operator in world.operators[:2]:
            await operator.stop()
        await world.until(4 * DAY - 10 * MINUTE)
        for operator in world.operators[:2]:
            operator.start()
        await world.until(4 * DAY + 2 * HOUR)
        names = "Locked", "EscrowReturned", "RebateReturned"
        return [vault_amounts(world, execution, name) for name in names]

    locked, returned, to_rebate = play("keeper", script, 4 * DAY + 2 * HOUR)
    assert 0 < returned <= locked
    assert bool(to_rebate) == bool(rebate_wei)


@pytest.mark.parametrize("template", ["security-monitor", "fraud-desk"])
def test_a_service_acts_twice_in_a_gas_spike_although_another_has_spent_the_budget(template):
    """The monitor must finish its execution and restart, and the guard must start."""

    async def script(world):
        vault, account = world.chain.state.at_cost, world.author.account
        today = world.chain.ledger.head.timestamp // DAY
        accounts = {**vault.accounts, ACCOUNT.address: replace(account, spent=account.budget, day=today)}
        world.chain.change_state(at_cost=replace(vault, accounts=accounts))
        assert "balance_spent" not in codes(await world.status.read())
        world.chain.ledger.base_fee_wei = 50 * GWEI
        works = []
        for _ in range(2):
            works.append(demand(world))
            await stay_awake(world, 2 * MINUTE)
        assert world.author.account.day == today
        return [is_done(work) for work in works]

    assert play(template, script, 5 * MINUTE) == [True, True]
