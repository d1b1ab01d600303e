"""The ordinary events around a call. Each makes a need meet its fault, and ends once the need is served or overdue."""

import asyncio
from contextlib import contextmanager
from itertools import count
from random import Random

from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.devtools.simulator.identities import derive_account
from hourglass.testing.fakes.chain.at_cost.state import DELIVERY_GAS
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from life import money, oracle
from life.chain import now
from life.launch import BLOCK_S, DAY, ETHER, GWEI, HOUR, MINUTE
from life.neighbour import Neighbour
from life.oracle import deadline_of
from life.responders import TIMER_S

BURST = 32
STEADY_DAYS = 8
"""Two executions of a `watch`, and nearly the time that a forecast looks back."""


@contextmanager
def changed(subject, **values):
    before = {name: getattr(subject, name) for name in values}
    for name, value in values.items():
        setattr(subject, name, value)
    try:
        yield
    finally:
        for name, value in before.items():
            setattr(subject, name, value)


async def need(world, random):
    """Make work due, and return when it is."""
    await world.until(world.service.next_demand_at)
    world.service.demand(random)
    await world.until(world.service.works[-1].due_at)


async def settle(world):
    """Wait until no work is outstanding, unless it is long overdue."""
    service = world.service
    while any(
        now() < deadline_of(work, service.within_s, world.periods) + 10 * MINUTE
        for work in service.outstanding
    ):
        await asyncio.sleep(BLOCK_S)


async def serve(world, random):
    await need(world, random)
    await settle(world)


async def until_call_is_pending(world):
    """Return True once a call is in the mempool, and False if none comes."""
    for _ in range(world.service.within_s):
        if any(
            getattr(each.call, "to", None) in (GAS_DEPOSITS, DELIVERIES) for each in world.chain.ledger._pool
        ):
            return True
        await asyncio.sleep(1)
    return False


# ── The target ──


async def two_events_for_one_need(world, random):
    await need(world, random)
    await world.sleep(random.choice((0, BLOCK_S)))
    world.service.repeat_event()
    await settle(world)
    await world.watch(3 * MINUTE)


async def alarm_is_false(world, random):
    await world.until(world.service.next_demand_at)
    world.service.repeat_event()
    await world.watch(3 * MINUTE)


async def withdrawals_go_on_until_the_pause(world, random):
    await need(world, random)
    while world.service.outstanding and now() < world.service.works[-1].due_at + MINUTE:
        world.service.repeat_event()
        await world.until(world.chain.next_slot + 1)
    await world.watch(2 * MINUTE)


async def api_fails_during_a_depeg(world, random):
    """The API reports a price of zero."""
    await world.until(world.service.next_demand_at)
    with changed(world.service, is_api_down=True):
        await need(world, random)
        await world.watch(random.uniform(3 * MINUTE, 8 * MINUTE))
    await settle(world)


async def needs_come_in_a_burst(world, random):
    """The first two needs are equal, and arise in one block."""
    seed = random.random()
    for number in range(4):
        world.service.demand(Random(seed + max(number, 1)))
        await world.sleep(BLOCK_S * (number > 0))
    await settle(world)


async def needs_come_in_a_flood(world, random):
    """Their fees are enough for a weekly payout."""
    for _ in range(BURST):
        world.service.demand(random)
    await world.sleep(BLOCK_S)
    await settle(world)


async def pause_target(world, random, seconds):
    await world.until(world.service.next_demand_at)
    with changed(world.service.target, is_paused=True):
        await need(world, random)
        await world.watch(min(seconds, 400))
        if seconds > 400:
            await world.sleep(seconds / 2)
            world.service.demand(random)
            await world.sleep(seconds / 2)
    await settle(world)
    await world.watch(2 * MINUTE)


async def target_is_paused_briefly(world, random):
    await pause_target(world, random, 140)


async def target_is_paused_for_minutes(world, random):
    await pause_target(world, random, 400)


async def target_is_paused_for_hours(world, random):
    await pause_target(world, random, random.uniform(2, 5) * HOUR)


async def one_payout_is_stuck(world, random):
    """The target rejects one payout for an hour, which must not hold up the others."""
    service = world.service
    service.demand(random, amount=3)
    with changed(service.target, stuck=service.works[-1].what):
        for wait_s in (3 * MINUTE, HOUR):
            await world.watch(BLOCK_S)
            await world.sleep(wait_s)
            service.demand(random)
            service.works[-1].despite = (oracle.TARGET_REVERTS,)
        await world.watch(service.within_s + BLOCK_S)
    await settle(world)


async def need_remains(world, random):
    with changed(world.service.target, is_ineffective=True):
        await need(world, random)
        await world.watch(27 * MINUTE)
    await settle(world)
    await world.watch(3 * MINUTE)


async def every_call_reverts(world, random):
    """Each need passes unserved. The failure stays the latest outcome until the next need is served."""
    service = world.service
    with changed(service.target, is_paused=True):
        for _ in range(2):
            await need(world, random)
            await world.watch(service.tried_within_s + 20)
            service.target.let_pass()
            await world.watch(140)
        await world.sleep(service.call_life_s)
    await world.sleep(HOUR)
    await serve(world, random)


async def rival_is_faster(world, random):
    """A rival's transaction comes first in the block of the call."""
    with changed(world.service.target, checks_need=True):
        await need(world, random)
        world.races += [now()] * await until_call_is_pending(world)
        world.service.target.let_pass()
        await world.watch(2 * MINUTE)
        await world.sleep(world.service.call_life_s)
    await serve(world, random)


async def need_passes_during_an_outage(world, random):
    """The target would still accept the call, long after it was decided."""
    await need(world, random)
    with changed(world.chain, is_congested=True):
        await world.watch(world.service.tried_within_s)
        world.service.target.let_pass()
        await world.sleep(world.service.call_life_s + MINUTE)
    await world.watch(2 * MINUTE)
    await serve(world, random)


# ── The nodes ──


async def leader_fails_when_work_is_due(world, random):
    """Each aggregator fails in turn, so one of them is the leader."""
    for aggregator in world.aggregators:
        await need(world, random)
        await aggregator.stop()
        await settle(world)
        aggregator.start()
        await world.watch(MINUTE)


async def outage_when_work_is_due(world, random):
    await need(world, random)
    await world.sleep(world.service.checked_after_s)
    first, second = (aggregator.endpoint for aggregator in world.aggregators)
    with changed(first, is_down=True), changed(second, is_down=True):
        await world.watch(100)
    await settle(world)


async def aggregators_restart_while_a_call_waits(world, random):
    await world.until(world.service.next_demand_at)
    with changed(world.service.target, is_paused=True):
        await need(world, random)
        await world.watch(world.service.tried_within_s)
        for aggregator in world.aggregators:
            await aggregator.stop()
            aggregator.start()
        await world.watch(2 * BLOCK_S)
    await settle(world)


async def aggregators_are_down_when_work_is_due(world, random):
    for aggregator in world.aggregators:
        await aggregator.stop()
    await need(world, random)
    await world.sleep(40 * MINUTE)
    for aggregator in world.aggregators:
        aggregator.start()
    await settle(world)


async def operators_are_down_when_work_is_due(world, random):
    """They cannot sign the first attempt of a phase that they could have signed speculatively before."""
    for operator in world.operators:
        await operator.stop()
    await need(world, random)
    await world.sleep(3 * MINUTE)
    for operator in world.operators:
        operator.start()
    await settle(world)


async def aggregators_run_out_of_ether(world, random):
    with world.having(oracle.AGGREGATORS_BROKE), changed(world.chain.ledger, balance_wei=0):
        await world.watch(7 * MINUTE)
    await world.watch(MINUTE)
    await serve(world, random)


async def call_is_orphaned(world, random):
    """The block with the call is replaced by one without it."""
    await need(world, random)
    if await until_call_is_pending(world):
        world.races.append(now())
        world.chain.orphaned_slots.add(world.chain.next_slot)
        world.chain.dropped_slots.add(world.chain.next_slot)
    await settle(world)


async def blocks_are_full(world, random):
    with changed(world.chain, is_congested=True):
        await need(world, random)
        await world.watch(world.service.within_s + 4 * MINUTE)
    await settle(world)


async def change_account(world, number):
    """Follow "Rotate an aggregator's account" in docs/reference/aggregator.md."""
    machine, state = world.aggregators[number], world.chain.state
    accounts = (derive_account(f"new aggregator {each}") for each in count(number))
    new = next(
        each
        for each in accounts
        if each.address not in (*state.aggregators, *world.chain.ledger.latest_block.nonces)
    )
    old = machine.address
    world.chain.list_aggregators((*state.aggregators, new.address))
    await world.watch(MINUTE)
    await machine.stop()
    world.chain.list_aggregators(tuple(each for each in world.chain.state.aggregators if each != old))
    machine.account, machine.address = new, new.address
    machine.start()
    await world.watch(3 * MINUTE)


async def aggregators_change_accounts(world, random):
    for number in range(len(world.aggregators)):
        await change_account(world, number)
    world.rotated_at.append(now())
    await serve(world, random)


async def quorum_is_lost_for_days(world, random):
    """The operators keep running, so the stream's count of ticks goes on afterwards."""
    lost = random.sample(world.operators, -(-len(world.operators) // 3))
    for operator in lost:
        operator.endpoint.is_down = True
    await world.sleep(2 * DAY)
    await need(world, random)
    await world.sleep(HOUR)
    for operator in lost:
        operator.endpoint.is_down = False
    await settle(world)


async def operator_is_away_for_weeks(world, random):
    operator = random.choice(world.operators)
    await operator.stop()
    # Each operator table has its own pool, and only the flood's is large enough to be paid.
    for needs_come in (needs_come_in_a_flood, *[needs_come_in_a_burst] * 3):
        await world.sleep(4 * DAY)
        await needs_come(world, random)
    operator.start()
    await world.sleep(MINUTE)
    await needs_come_in_a_burst(world, random)


# ── The author ──


async def schedule_is_paused(world, random):
    world.author.set_paused(True)
    with world.having(oracle.SCHEDULE_PAUSED):
        await world.watch(2 * MINUTE)
        await need(world, random)
        world.author.set_paused(False)
    await settle(world)


async def week_is_steady(world, random):
    """Work comes once a day, and the forecast must match what the days have cost."""
    await world.until(max((work.due_at + 4 * DAY for work in world.service.works), default=0))
    await serve(world, random)
    await world.sleep(3 * HOUR)
    start, before = now(), money.holdings(world)
    for day in range(1, STEADY_DAYS + 1):
        await world.until(start + day * DAY - 3 * HOUR)
        await serve(world, random)
    await world.until(start + STEADY_DAYS * DAY)
    health = await world.status.read()
    if not any(period.end > start - 4 * DAY for period in world.periods if period.cause.changes_pace):
        for text in money.judge_forecast(world, health, before, STEADY_DAYS):
            world.status.add_fault(text)


async def stream_runs_out(world, random):
    """The running stream ends with a result, so it is charged and recounted."""
    executions = world.chain.state.executions.values()
    deadline = max(each.phase(0).started.deadline for each in executions) - world.chain.epoch
    await world.until(deadline - 6 * MINUTE)
    await serve(world, random)
    await world.until(deadline + 3 * HOUR)


async def month_is_idle(world, random):
    """Even small pools become due, and then the shares that they withheld."""
    await world.sleep(33 * DAY)


async def timer_runs_steadily(world, random):
    """A life skips most of a timer's executions, so a few of them stand for the pace."""
    seconds = 5 * TIMER_S
    await world.watch(2 * TIMER_S)
    before = money.holdings(world)
    await world.watch(seconds)
    for text in money.judge_forecast(world, world.status.readings[-1][1], before, seconds / DAY):
        world.status.add_fault(text)


async def money_runs_low(world, random):
    """What is left pays for a day and a half of a timer, or for no further execution of a stream."""
    author, wei = world.author, world.author.account.balance
    author.withdraw()
    author.top_up(2 * ETHER if world.service.is_thinned else ETHER // 1_000)
    with world.having(oracle.RUNS_DRY):
        await world.watch(7 * MINUTE)
        await world.sleep(9 * MINUTE)
    author.top_up(wei)


async def money_ends_before_the_delivery(world, random):
    """No aggregator works for free, and the call follows the top-up."""
    author, target = world.author, world.service.target
    with changed(target, is_paused=True):
        await need(world, random)
        await world.watch(90)
        wei = author.account.balance
        author.withdraw()
        await world.watch(2 * BLOCK_S)
    await world.watch(5 * MINUTE)
    author.top_up(wei)
    await settle(world)


async def author_runs_out_of_money(world, random):
    """The author has taken out what pays for the next call, and puts it back when `status` says so."""
    author, has_deposit = world.author, GAS_DEPOSITS in world.chain.state.models
    wei = world.chain.state.models[GAS_DEPOSITS].balance if has_deposit else author.account.balance
    author.set_gas_deposit(0) if has_deposit else author.withdraw()
    await world.watch(MINUTE)
    await need(world, random)
    await world.watch(8 * MINUTE)
    author.set_gas_deposit(wei) if has_deposit else author.top_up(wei)
    await world.sleep(BLOCK_S)
    await settle(world)


async def neighbour_spends_the_budget(world, random):
    """A burst of the other service's events uses up the account's budget. That is no excuse for a late call."""
    if world.neighbour is None:
        await world.launch_neighbour(Neighbour)
    await world.until(max(world.service.next_demand_at, now() + 2 * MINUTE))
    await world.until(now() + DAY - (world.chain.epoch + now()) % DAY + HOUR)
    today = world.neighbour.noisy_day = world.chain.ledger.head.timestamp // DAY
    # A stated limit: the starts of a burst are simulated together, so those beyond the budget may revert once.
    world.races += [now()] * BURST
    for _ in range(BURST):
        world.neighbour.demand(random)
    for gwei in (100, *[10] * 20):
        if world.author.account.budget_left(today) >= DELIVERY_GAS * 100 * GWEI:
            with changed(world.chain.ledger, base_fee_wei=gwei * GWEI):
                await world.sleep(5 * MINUTE)
    with changed(world.chain.ledger, base_fee_wei=100 * GWEI):
        await serve(world, random)
    await world.sleep(DAY)
