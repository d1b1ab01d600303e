"""The verdict on a service after faults, and at moments, that a whole life seldom or never meets."""

from dataclasses import replace
from itertools import cycle
from random import Random

import pytest

from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.errors import ChainError
from hourglass.extensions.services.health import ServiceState
from hourglass.extensions.services.rules.common import build_problem
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.consumers import ConsumerReverted, MemoryConsumer
from life.call_events import changed, need
from life.chain import now
from life.launch import BLOCK_S, DAY, ETHER, GWEI, HOUR, MINUTE
from life.world import LAUNCHED_S, run_world


def health_after(template, script, seconds, operators=1):
    """Run `script` once the service works, and return the verdict at its end, which must come within `seconds`."""
    verdicts = []

    async def after_launch(world):
        await world.until(LAUNCHED_S)
        await script(world)
        verdicts.append(await world.status.read())

    run_world(template, after_launch, LAUNCHED_S + seconds, operators=operators)
    (health,) = verdicts
    return health


@pytest.mark.parametrize("vetoed", [1, 2])
def test_a_vote_that_its_consumer_rejects_stays_unhealthy_whatever_follows_it(vetoed):
    def check(result, _before):
        if int.from_bytes(result.result) == vetoed:
            raise ConsumerReverted(b"veto")

    async def script(world):
        world.chain.ledger.code[world.service.consumer] = MemoryConsumer(check)
        world.service.propose(3 * HOUR)
        await world.sleep(MINUTE)
        world.service.propose(HOUR)
        del world.service.works[vetoed - 1]
        await world.until(DAY + 4 * HOUR)
        await world.sleep(2 * MINUTE)

    health = health_after("governance", script, DAY + 5 * HOUR)
    assert health.last_effect is not None
    assert health.state is ServiceState.UNHEALTHY
    assert [each.reason is not None for each in health.events.entries] == [vetoed == 1, vetoed == 2]


def test_a_vote_is_unhealthy_if_too_many_endpoints_have_stopped_syncing(monkeypatch):
    async def check_lag(endpoint, _newest, _now):
        if endpoint.lag > 5:
            raise ChainError(Reason.ENDPOINT_LAGS)

    async def script(world):
        monkeypatch.setattr(type(world.operators[0].endpoint), "check_lag", check_lag)
        world.service.propose(HOUR)
        await world.sleep(2 * MINUTE)
        assert (await world.status.read()).state is ServiceState.HEALTHY
        ledger, frozen_at = world.chain.ledger, world.chain.ledger.head.number
        for _ in range(5 * MINUTE):
            for operator in world.operators[:2]:
                operator.endpoint.lag = ledger.head.number - frozen_at
            await world.sleep(1)

    assert (
        health_after("governance", script, 8 * MINUTE, operators=5).problems[0].reason
        is Reason.CHAIN_UNREACHABLE
    )


def test_a_vote_that_fails_after_a_new_version_was_published_is_unhealthy():
    async def script(world):
        world.service.propose(10 * MINUTE)
        await world.sleep(3 * MINUTE)
        await world.author.publish()
        (execution,) = world.chain.state.executions
        while 1 not in world.chain.state.executions[execution].open_phases:
            await world.sleep(1)
        await world.operators[0].stop()
        while (running := world.chain.state.executions[execution]).open_phases:
            await world.until(running.phase(1).started.deadline - world.chain.epoch)
            await world.sleep(MINUTE)
        world.operators[0].start()
        await world.sleep(MINUTE)

    assert (
        health_after("governance", script, 2 * HOUR, operators=2).problems[0].reason
        is Reason.QUORUM_NOT_REACHED
    )


def test_a_feed_is_unhealthy_once_the_rest_of_its_daily_limit_cannot_pay_for_a_due_update():
    async def script(world):
        chain = world.chain
        deposit = chain.state.models[GAS_DEPOSITS]
        chain.set_models({GAS_DEPOSITS: replace(deposit, balance=deposit.balance + 2 * ETHER)})
        chain.ledger.base_fee_wei = 300 * GWEI
        for percent in cycle((101, 99)):
            world.service.move_to(percent)
            await world.sleep(MINUTE)
            if world.service.outstanding:
                break
        await world.sleep(2 * MINUTE)
        assert chain.state.models[GAS_DEPOSITS].available(chain.ledger.head.timestamp) > 0

    health = health_after("price-oracle", script, 15 * MINUTE)
    assert (health.state, health.problems[0].reason) == (ServiceState.UNHEALTHY, Reason.FEED_UNPAID)


@pytest.mark.parametrize("spent", [0, 1])
def test_a_feed_is_healthy_while_one_relayer_has_its_share_of_the_daily_limit(spent):
    async def script(world):
        chain = world.chain
        deposit, today = chain.state.models[GAS_DEPOSITS], chain.ledger.head.timestamp // DAY
        shares = {(today, deposit.relayers[spent]): deposit.per_day // 2}
        chain.set_models({GAS_DEPOSITS: replace(deposit, balance=deposit.balance + 20 * ETHER, spent=shares)})
        await world.sleep(MINUTE)
        world.service.move_to(101)
        for _ in range(8):
            await world.sleep(20)
            assert (await world.status.read()).state is ServiceState.HEALTHY
        assert not world.service.outstanding

    health_after("price-oracle", script, 4 * MINUTE)


def faults_around_a_retry(template, paused_s, falsify=lambda health: health):
    """Pause the target, and read the status twice a block from the pause's end until the call has succeeded."""

    async def script(world):
        await world.until(LAUNCHED_S)
        with changed(world.service.target, is_paused=True):
            await need(world, Random(0))
            await world.watch(paused_s)
        health = await world.status.read()
        world.status.readings[-1] = now(), falsify(health)
        while world.service.outstanding:
            await world.watch(BLOCK_S / 2)
        world.end = now() + 2 * BLOCK_S

    return [each.split(": ", 1)[1] for each in run_world(template, script, HOUR, operators=1).faults]


@pytest.mark.parametrize(
    ("template", "paused_s"),
    [
        ("payer", 140),
        ("payer", 400),
        *(
            pytest.param(name, 400, marks=pytest.mark.soak)
            for name in ("keeper", "timer", "security-monitor")
        ),
    ],
)
def test_the_status_is_true_while_a_rejected_call_awaits_its_retry(template, paused_s):
    assert faults_around_a_retry(template, paused_s) == []


def test_the_oracle_catches_a_status_that_hides_an_overdue_retry():
    faults = faults_around_a_retry("payer", 400, lambda health: replace(health, problems=()))
    assert any("an overdue call awaits its retry" in each for each in faults)


def test_the_oracle_catches_a_status_that_calls_a_retry_overdue_too_early():
    def falsify(health):
        return replace(health, problems=(build_problem(ServiceState.UNHEALTHY, Reason.DELIVERY_OVERDUE, ""),))

    assert "unhealthy without a cause: delivery_overdue" in faults_around_a_retry("payer", 140, falsify)
