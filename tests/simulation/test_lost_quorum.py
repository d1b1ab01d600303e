"""Aggregators move a watcher or a stream to a new operator table once its own has lost its quorum."""

import asyncio

import pytest
from simulation.keeper_network import QUORUM, Run, keeper, now, simulate
from simulation.unequal_network import SET

from hourglass import Context, Workflow
from hourglass.chain.calls import CallContract
from hourglass.chain.codec import load_contract
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.schedule_state import RENEWALS, renewal_account_address


async def change_operators(run: Run, *, removed: int, stopped: int) -> None:
    """Publish a table without the first operators, and stop the first agents."""
    await asyncio.sleep(30)
    ledger = run.network.ledger
    ledger.publish_table(SET, ledger.latest_block.state.tables[SET][-1].operators[removed:], after_s=1)
    for agent in run.network.agents[:stopped]:
        await agent.stop()


def statuses(run: Run) -> list[str]:
    return [execution.status.name for execution in run.executions]


@pytest.mark.parametrize("removed", [2, 1], ids=["two leave", "one leaves and one is down"])
def test_a_watcher_acts_once_under_the_new_table_and_continues(removed: int) -> None:
    workflow = keeper(lambda: [7] if 48 <= now() < 132 else [], is_scheduled=True)
    run = simulate(workflow, 160, lambda run: change_operators(run, removed=removed, stopped=2))
    assert statuses(run) == ["CANCELLED", "COMPLETED", "RUNNING"]
    assert len(run.times("Delivered")) == 1


def test_an_hourly_watcher_moves_before_it_stalls() -> None:
    workflow = keeper(list, is_scheduled=True, interval="1h", timeout="1d")
    run = simulate(workflow, 110, lambda run: change_operators(run, removed=2, stopped=2))
    assert statuses(run) == ["CANCELLED", "RUNNING"]


@pytest.mark.parametrize(("removed", "stopped"), [(1, 1), (0, 2)], ids=["quorum left", "no quorum in either"])
def test_a_table_that_would_not_help_costs_no_restart(removed: int, stopped: int) -> None:
    workflow = keeper(list, is_scheduled=True)
    run = simulate(workflow, 110, lambda run: change_operators(run, removed=removed, stopped=stopped))
    assert statuses(run) == ["RUNNING"]


def test_a_stalled_stream_is_replaced_by_the_renewal_account_and_its_alert_ends() -> None:
    ticker = Workflow("ticker")

    @ticker.continuous(**QUORUM, interval="12s", timeout="1h", keep="latest")
    async def price(ctx: Context) -> int:
        return 7

    async def script(run: Run) -> None:
        ledger, admin = run.network.ledger, run.network.admin
        create = load_contract("Renewals").encode_call("create", (2**63, 2**63, 1))
        trust = load_contract("Deliveries").encode_call(
            "setStarter", renewal_account_address(admin.address), True
        )
        ledger.send(CallContract(RENEWALS, create, 2**63), admin)
        ledger.send(CallContract(MemoryDeliveries(run.network.aggregator.chain).address, trust), admin)
        await change_operators(run, removed=2, stopped=2)
        await asyncio.sleep(60)
        await run.record_alerts(130)

    run = simulate(ticker, 130, script)
    assert statuses(run) == ["RUNNING", "RUNNING"]
    assert run.tick_times[-1] >= 120
    assert not run.alerts
