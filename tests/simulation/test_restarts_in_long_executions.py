"""Reboots and lagging endpoints during an execution that outlasts them. Operators have committed to the judge."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest
from simulation.keeper_network import CONSUMER, QUORUM, Run, keeper, now, simulate

from agent.duty import Duty
from aggregator.status.phases_at_risk import open_phase_metrics
from hourglass import Context, Workflow, at_block, at_time, found, result_above, stake_weighted_median
from hourglass.testing.fakes.journal import MemoryJournal

LAUNCH = {"confirmations": 2, "is_committed": True}


async def reboot_two(run: Run, keeps_disk: bool = True) -> None:
    await asyncio.sleep(150)
    for operator in (0, 1):
        await run.reboot(operator, 90, keeps_disk)


def alarm_after_reboots() -> list[int]:
    return [7] if now() >= 420 else []


def vote() -> Workflow:
    workflow = Workflow("vote")

    @workflow.conditional(**QUORUM, when=lambda ctx: at_time(ctx.chain.time + 400), timeout="1d")
    async def ended(ctx: Context) -> int:
        return 1

    @workflow.immediate(**QUORUM, after=[ended], timeout=60, deliver_to=CONSUMER)
    async def execute(ctx: Context) -> int:
        return 1

    return workflow


def phases_at_risk(run: Run) -> float:
    drivers = [driver for work in run.node.sessions for driver in work.drivers.values()]
    families = filter(None, open_phase_metrics(drivers, ()))
    return next(family.samples[0].value for family in families if family.name.endswith("at_risk"))


def test_an_alarm_is_acted_on_after_two_operators_lose_their_journals() -> None:
    workflow = keeper(alarm_after_reboots, interval="1m")
    run = simulate(workflow, 510, lambda run: reboot_two(run, keeps_disk=False), **LAUNCH)
    assert len(run.times("Delivered")) == 1


def with_later_phases(workflow: Workflow) -> Workflow:
    @workflow.conditional(**QUORUM, when=found(workflow.phases[0]))
    async def measure(ctx: Context) -> int:
        return 9

    @workflow.conditional(**QUORUM, after=[measure], when=result_above(measure, 5), timeout=60)
    async def record(ctx: Context) -> bool:
        return True

    return workflow


@pytest.mark.parametrize("interval", ["1m", "7m"])
def test_a_phase_after_the_action_completes_after_two_reboots(interval: str) -> None:
    workflow = with_later_phases(keeper(alarm_after_reboots, interval=interval))
    assert simulate(workflow, 560, reboot_two, **LAUNCH).statuses == ["COMPLETED"] * 5


def test_an_alarm_at_the_first_tick_of_a_slow_stream_defers_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(MemoryJournal, "record_deferral", record := Mock())
    run = simulate(with_later_phases(keeper(lambda: [7], interval="10m")), 130, **LAUNCH)
    assert (run.statuses, record.call_count) == (["COMPLETED"] * 5, 0)


def test_two_reboots_do_not_delay_an_alarm_with_two_aggregators(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Duty, "_hold_series", hold := AsyncMock(return_value=None))
    run = simulate(keeper(alarm_after_reboots, interval="1m"), 540, reboot_two, lists_rogue=True, **LAUNCH)
    assert (len(run.times("Delivered")), hold.call_count) == (1, 0)


def test_a_phase_after_a_rarely_checked_condition_completes_after_two_reboots() -> None:
    workflow = Workflow("rare")

    @workflow.conditional(**QUORUM, when=at_block(240), look_every="5m", timeout="1d")
    async def ended(ctx: Context) -> int:
        return 1

    @workflow.immediate(**QUORUM, after=[ended], timeout=60)
    async def execute(ctx: Context) -> int:
        return 1

    assert simulate(workflow, 720, reboot_two, **LAUNCH).statuses == ["COMPLETED"] * 3


def test_a_short_restart_after_a_gap_costs_a_later_phase_its_open_attempt() -> None:
    async def script(run: Run) -> None:
        await reboot_two(run)
        while run.statuses[1] != "COMPLETED" and now() < 500:
            await asyncio.sleep(1)
        await asyncio.gather(run.reboot(0, 3, True), run.reboot(1, 3, True))

    run = simulate(vote(), 510, script, **LAUNCH)
    assert (run.statuses[1], run.times("Delivered")) == ("COMPLETED", [])


def test_a_stream_without_an_alarm_gets_its_result_after_two_reboots() -> None:
    run = simulate(keeper(list, interval="1m", timeout="10m"), 620, reboot_two, **LAUNCH)
    assert run.statuses == ["COMPLETED", "COMPLETED", "SKIPPED"]


@pytest.mark.parametrize("keeps_disk", [True, False])
def test_a_vote_survives_two_reboots_and_two_lost_journals_show_before_it_ends(keeps_disk: bool) -> None:
    async def script(run: Run) -> None:
        await reboot_two(run, keeps_disk)
        await asyncio.sleep(30)
        assert phases_at_risk(run) == (not keeps_disk)

    assert len(simulate(vote(), 510, script, **LAUNCH).times("Delivered")) == keeps_disk


def test_phases_of_a_minute_complete_although_two_endpoints_lag() -> None:
    workflow = Workflow("short")

    @workflow.coordination(**QUORUM, timeout=60, reduce=stake_weighted_median)
    async def agree(ctx: Context) -> int:
        return 1

    @workflow.immediate(**QUORUM, timeout=60)
    async def compute(ctx: Context) -> int:
        return 1

    assert simulate(workflow, 90, lags=(2, 2), **LAUNCH).statuses == ["COMPLETED"] * 3


@pytest.mark.parametrize("lags", [(), (2,), (2, 2)])
def test_a_healthy_start_and_alarm_raise_no_alert(lags: tuple[int, ...]) -> None:
    workflow = keeper(lambda: [7] if now() >= 96 else [], interval="6s")
    run = simulate(workflow, 170, lambda run: run.record_alerts(170), lags=lags, **LAUNCH)
    assert (len(run.times("Delivered")), run.alerts) == (1, {})


def test_an_aggregator_that_sees_the_result_late_raises_no_alert() -> None:
    async def script(run: Run) -> None:
        run.network.aggregator.chain.lag = 3
        await run.record_alerts(180)

    run = simulate(keeper(lambda: [7] if now() >= 96 else [], interval="6s"), 180, script, **LAUNCH)
    assert run.result
    assert not run.alerts


def test_a_stream_that_too_few_operators_join_raises_an_alert() -> None:
    run = simulate(keeper(list), 100, lambda run: run.record_alerts(100), lags=(50, 50), **LAUNCH)
    assert "HourglassStreamNotStarted" in run.alerts
