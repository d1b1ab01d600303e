"""Short scripted lives for what the tours do not reach. The oracle judges them, and they state exact verdicts."""

import asyncio
from dataclasses import replace
from typing import NamedTuple

from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.extensions.services.health import EventOutcome, ServiceState
from life import bill, money, oracle
from life.author import ACCOUNT
from life.call_events import (
    changed,
    need,
    needs_come_in_a_burst,
    needs_come_in_a_flood,
    serve,
    settle,
    stream_runs_out,
)
from life.chain import now
from life.events import base_fee
from life.launch import BLOCK_S, DAY, ETHER, GWEI, HOUR, MINUTE
from life.memory_books import read_books
from life.scenarios import providers_down

HEALTHY, AT_RISK, UNHEALTHY = ServiceState.HEALTHY, ServiceState.AT_RISK, ServiceState.UNHEALTHY
BEYOND_RESCAN_S = 2 * HOUR
"""Longer than the 256 blocks that aggregators scan again for events."""


def require(world, holds, text):
    if not holds:
        world.status.add_fault(text)


async def expect(world, after_s, state, *codes):
    """Let time pass without a skip. `status` must then show exactly this state, for these reasons among others."""
    await world.watch(after_s)
    health = world.status.readings[-1][1]
    shown = sorted({each.reason.code for each in health.problems if each.state is health.state})
    is_true = health.state is state and set(codes) <= set(shown)
    require(world, is_true, f"{health.state.value} for {shown}, not {state.value} for {list(codes)}")


def expect_alert(world, name, is_firing=True):
    has_fired = any(
        each.text.startswith(name) and each.at > now() - 2 * MINUTE for each in world.alerts.firings
    )
    require(world, has_fired == is_firing, f"the alert {name} {'fires' if has_fired else 'does not fire'}")


def amounts_of(world, event, field):
    return [each.fields[field] for each in read_books(world).entries_named(event)]


async def restart_aggregators(world):
    for aggregator in world.aggregators:
        await aggregator.stop()
        aggregator.start()


# ── Work that must wait ──


async def call_outlasts_every_retry_limit(world, random):
    """The retries really happen. Then the call waits for days, and through a restart of both aggregators."""
    with changed(world.service.target, is_paused=True):
        await need(world, random)
        await expect(world, 50 * MINUTE, UNHEALTHY, "consumer_failed")
        expect_alert(world, "DeliveryGivenUp", is_firing=False)
    await expect(world, 2 * MINUTE, HEALTHY)
    with changed(world.service.target, is_paused=True):
        await need(world, random)
        await world.watch(2 * MINUTE)
        await world.sleep(2 * DAY)
        await restart_aggregators(world)
        await expect(world, 2 * MINUTE, UNHEALTHY, "consumer_failed")
    await expect(world, 2 * MINUTE, HEALTHY)


async def call_outlasts_a_release_and_an_outage(world, random):
    with changed(world.service.target, is_paused=True):
        await need(world, random)
        await world.watch(90)
        await world.author.publish()
        await expect(world, MINUTE, UNHEALTHY, "consumer_failed")
        with providers_down(world.aggregators):
            await world.watch(20 * MINUTE)
        await world.watch(5 * MINUTE)
    await settle(world)
    await serve(world, random)


async def delivery_is_not_mined(world, random):
    with changed(world.service.target, is_paused=True):
        await need(world, random)
        await world.watch(90)
    with changed(world.chain, is_congested=True):
        await expect(world, MINUTE, HEALTHY)
        await expect(world, 3 * MINUTE, UNHEALTHY, "delivery_overdue")
    await settle(world)
    await expect(world, MINUTE, HEALTHY)


async def let_two_events_wait(world, random, code):
    for _ in range(2):
        await need(world, random)
        await expect(world, 2 * MINUTE, UNHEALTHY, code)
        await world.sleep(BEYOND_RESCAN_S)
    await world.watch(MINUTE)


async def events_wait_for_money(world, random):
    wei = world.author.account.balance
    world.author.withdraw()
    await world.watch(MINUTE)
    await let_two_events_wait(world, random, "balance_spent")
    world.author.top_up(wei)
    await world.sleep(BLOCK_S)
    await settle(world)


async def events_wait_for_cheaper_gas(world, random):
    """Only restarted aggregators can start them."""
    with world.having(oracle.GAS_TOO_DEAR), base_fee(world, 600 * GWEI):
        await let_two_events_wait(world, random, "schedule_unpaid")
        await restart_aggregators(world)
        await world.watch(MINUTE)
    await settle(world)


async def event_outlasts_its_execution(world, random):
    """The phase times out without a quorum, so the event needs another execution."""
    (operator,) = world.operators
    await operator.stop()
    await need(world, random)
    await expect(world, 7 * MINUTE, UNHEALTHY, "quorum_not_reached", "operator_absent")
    operator.start()
    await settle(world)


def set_spent(world, budgets):
    """Let another service have spent this multiple of today's budget."""
    vault, account, today = (
        world.chain.state.at_cost,
        world.author.account,
        world.chain.ledger.head.timestamp // DAY,
    )
    account = replace(account, spent=budgets * account.budget, day=today)
    world.chain.change_state(at_cost=replace(vault, accounts={**vault.accounts, ACCOUNT.address: account}))


async def events_wait_for_midnight(world, random):
    midnight = now() + 2 * DAY - (world.chain.epoch + now()) % DAY
    await world.until(midnight - 6 * HOUR)
    set_spent(world, 3)
    with world.having(oracle.NEIGHBOUR_NOISY), world.having(oracle.FUNDS_SPENT):
        await let_two_events_wait(world, random, "balance_spent")
        await world.until(midnight)
    await settle(world)


async def budget_ends_before_the_delivery(world, random):
    """The overdraft pays at once. When that is spent too, the call waits for midnight."""
    midnight = now() + DAY - (world.chain.epoch + now()) % DAY
    await world.until(midnight + DAY - 2 * HOUR)
    with world.having(oracle.NEIGHBOUR_NOISY):
        for budgets in (1, 3):
            with changed(world.service.target, is_paused=True):
                await need(world, random)
                await world.watch(90)
                set_spent(world, budgets)
            if budgets == 1:
                await world.watch(2 * MINUTE)
                require(world, not world.service.outstanding, "the overdraft has not paid for a delivery")
        with world.having(oracle.FUNDS_SPENT):
            await expect(world, 3 * MINUTE, UNHEALTHY)
            require(world, world.service.outstanding, "a delivery was made without payment")
            await world.until(midnight + DAY)
        await settle(world)


# ── Reorgs ──


async def lose_next_transactions(world, depth):
    """Replace the next block that has transactions, and those after it, by empty ones. Nobody mines them again."""
    chain = world.chain
    for _ in range(3 * MINUTE // BLOCK_S):
        world.awake_until = max(world.awake_until, chain.next_slot + BLOCK_S)
        await asyncio.sleep(chain.next_slot - 0.001 - now())
        if chain.ledger._pool:
            break
        await asyncio.sleep(1)
    require(world, chain.ledger._pool, "no transaction was sent")
    slots = {chain.next_slot + BLOCK_S * number for number in range(depth)}
    chain.orphaned_slots |= slots
    chain.dropped_slots |= slots
    world.races += [now()] * 2
    with world.having(oracle.TRANSACTIONS_LOST):
        await world.sleep((depth + 1) * BLOCK_S)
    await settle(world)
    await expect(world, MINUTE, HEALTHY)


async def first_transaction_is_lost(world, random):
    for depth in (1, 4):
        await need(world, random)
        await lose_next_transactions(world, depth)


async def result_is_lost(world, random):
    for depth in (1, 4):
        started = len(world.chain.state.executions)
        await need(world, random)
        for _ in range(world.service.within_s):
            if len(world.chain.state.executions) == started:
                await asyncio.sleep(1)
        await lose_next_transactions(world, depth)


async def call_alone_is_lost(world, random):
    """The target resumes after the result is mined, so the first lost block has only the call."""
    for depth in (1, 4):
        with changed(world.service.target, is_paused=True):
            await need(world, random)
            await world.watch(90)
        await lose_next_transactions(world, depth)


# ── Verdicts ──


async def miss_a_need(world, random, seconds, state):
    with changed(world.service.target, is_paused=True):
        await need(world, random)
        await expect(world, seconds, state, "call_fails")
        world.service.target.let_pass()
        await world.watch(2 * MINUTE)


async def brief_miss_is_forgotten(world, random):
    await serve(world, random)
    await world.watch(2 * MINUTE)
    await miss_a_need(world, random, 2 * MINUTE, AT_RISK)
    await world.sleep(22 * HOUR)
    await expect(world, MINUTE, AT_RISK, "call_fails")
    await world.sleep(3 * HOUR)
    await expect(world, MINUTE, HEALTHY)


async def long_miss_stays_until_a_success(world, random):
    await serve(world, random)
    await world.watch(2 * MINUTE)
    await miss_a_need(world, random, 6 * MINUTE, UNHEALTHY)
    await expect(world, BLOCK_S, UNHEALTHY, "call_fails")
    await world.sleep(25 * HOUR)
    await expect(world, MINUTE, UNHEALTHY, "call_fails")
    await serve(world, random)
    await expect(world, MINUTE, HEALTHY)


async def unmined_calls_expire(world, random):
    with changed(world.chain, is_congested=True):
        await need(world, random)
        await expect(world, 6 * MINUTE, UNHEALTHY, "call_overdue")
        world.service.target.let_pass()
        await expect(world, 4 * MINUTE, UNHEALTHY, "call_expired")
    world.races += [now()] * 2
    await world.watch(MINUTE)
    await serve(world, random)
    await expect(world, MINUTE, HEALTHY)


async def only_the_next_start_is_blocked(world, random):
    """The running stream still acts."""
    world.author.set_paused(True)
    with world.having(oracle.NEXT_START_PAUSED):
        await serve(world, random)
        await expect(world, BLOCK_S, AT_RISK, "service_stopped")
        world.author.set_paused(False)
        await expect(world, 2 * BLOCK_S, HEALTHY)


async def events_cannot_start(world, random):
    """No event is waiting, but the next one would be lost."""
    for cause, change, is_working in (
        (oracle.SCHEDULE_PAUSED, world.author.set_paused, False),
        (oracle.STARTER_UNTRUSTED, world.author.set_starter, True),
    ):
        with world.having(cause):
            change(not is_working)
            await expect(world, MINUTE, UNHEALTHY, cause.codes)
            change(is_working)
            await world.sleep(BLOCK_S)
        await expect(world, MINUTE, HEALTHY)
    await serve(world, random)


async def handler_fails_between_successes(world, random):
    """All nodes are up, so only the latest outcome shows the failure and its end."""
    await expect(world, 6 * MINUTE, HEALTHY)
    with world.having(oracle.HANDLER_FAILS), changed(world.chain, describe_contracts=lambda _block: {}):
        await expect(world, 8 * MINUTE, UNHEALTHY, "quorum_not_reached")
    await world.watch(7 * MINUTE)
    for _ in range(3):
        await expect(world, 2 * MINUTE, HEALTHY)


async def expired_call_is_shown_until_dismissed(world, random):
    """No call is made for it when the target resumes, and a later event without a need does not hide it."""
    await serve(world, random)
    await world.watch(MINUTE)
    with changed(world.service.target, is_paused=True):
        await need(world, random)
        await expect(world, 2 * MINUTE, UNHEALTHY, "consumer_failed")
        await expect(world, 5 * MINUTE, UNHEALTHY, "call_expired")
    world.service.repeat_event()
    await expect(world, 2 * MINUTE, UNHEALTHY, "call_expired")
    await world.sleep(2 * DAY)
    await expect(world, MINUTE, UNHEALTHY, "call_expired")
    (lost,) = world.status.readings[-1][1].events.with_outcome(EventOutcome.LOST)
    world.author.dismiss(lost)
    await expect(world, MINUTE, HEALTHY)


async def call_acts_just_before_its_expiry(world, random):
    """Its retries must not have backed off."""
    with changed(world.service.target, is_paused=True):
        await need(world, random)
        await world.watch(5 * MINUTE - 2 * BLOCK_S)
    await expect(world, MINUTE, HEALTHY)
    require(world, not world.service.works[-1].has_passed, "a call expired although its target had resumed")


async def nobody_reports(world, random):
    for aggregator in world.aggregators:
        await aggregator.stop()
    await expect(world, MINUTE, ServiceState.UNKNOWN, "health_unknown")
    for aggregator in world.aggregators:
        aggregator.start()
    await expect(world, 3 * MINUTE, HEALTHY)


# ── Money ──


async def deposit_drains_to_its_reserve(world, random):
    """The first day's spending sets the pace, and the warnings begin three days before only the reserve is left."""
    for _ in range(3):
        await serve(world, random)
        await world.watch(MINUTE)
    deposit = world.chain.state.models[GAS_DEPOSITS]
    if not deposit.reserve:  # A keeper gets one when a second service shares its deposit.
        deposit = replace(deposit, reserve=ETHER // 20, is_for_actions=True)
        world.chain.set_models({GAS_DEPOSITS: deposit})
    await world.watch(MINUTE)
    daily_wei = sum(deposit.spent.values())
    world.author.set_gas_deposit(deposit.reserve + daily_wei * 7 // 2)
    await expect(world, MINUTE, HEALTHY)
    world.author.set_gas_deposit(deposit.reserve + daily_wei * 5 // 2)
    await expect(world, 2 * MINUTE, AT_RISK, "feed_unpaid")
    days = money.days_left(world.status.readings[-1][1], "gas deposit")
    require(world, abs(days - 2.5) < 0.1, f"the gas deposit lasts 2.5 days, and is said to last {days:.1f}")
    await world.sleep(12 * MINUTE)
    await world.watch(2 * MINUTE)
    expect_alert(world, "GasDepositLow")
    world.author.set_gas_deposit(deposit.balance)
    await world.sleep(6 * MINUTE)
    await expect(world, 2 * MINUTE, HEALTHY)
    expect_alert(world, "GasDepositLow", is_firing=False)


def expect_recount(world, sign):
    changes = amounts_of(world, "Recounted", "change")
    require(world, changes and sign * changes[-1] > 0, f"the recounts were {changes}")


async def ticks_without_a_quorum_are_refunded(world, random):
    await world.watch(3 * MINUTE)
    with providers_down(world.operators[:1]):
        await world.sleep(2 * DAY)
    await world.watch(3 * MINUTE)
    await stream_runs_out(world, random)
    expect_recount(world, -1)
    await world.sleep(bill.SETTLED_S)


async def alarm_ends_a_stream_that_missed_ticks(world, random):
    await world.watch(MINUTE)
    with providers_down(world.operators[:1]):
        await world.sleep(2 * DAY)
    await world.watch(MINUTE)
    world.service.demand(random)
    await world.watch(5 * MINUTE)
    expect_recount(world, -1)
    await world.sleep(bill.SETTLED_S)


async def cancelled_stream_is_charged(world, random):
    """It has no result that counts its ticks."""
    await world.sleep(2 * DAY)
    await world.watch(3 * MINUTE)
    await world.author.publish()
    await world.watch(5 * MINUTE)
    expect_recount(world, 1)
    await refund_meets_every_obstacle(world)


async def refund_meets_every_obstacle(world):
    """Both aggregators restart, gas is too expensive when the refund is due, and a reorg drops it."""
    await restart_aggregators(world)
    due_at = max(each.refund_due_at for each in world.chain.state.at_cost.escrows.values())
    await world.until(due_at - world.chain.epoch - MINUTE)
    with base_fee(world, 400 * GWEI):
        await world.watch(3 * MINUTE)
    await world.until(now() + HOUR - (world.chain.epoch + now()) % HOUR - BLOCK_S)  # Gas is checked hourly.
    await lose_next_transactions(world, 1)
    await world.sleep(15 * MINUTE)
    await world.watch(2 * MINUTE)
    require(world, amounts_of(world, "EscrowReturned", "amount"), "a lock was not returned")
    await world.sleep(bill.SETTLED_S)


def hold_pools(world, hour):
    """Do what the end of another service's stream does, whose charge may still be recounted."""
    vault = world.chain.state.at_cost
    pools = {key: pool._replace(held_until_hour=hour) for key, pool in vault.pools.items()}
    world.chain.change_state(at_cost=replace(vault, pools=pools))


async def absence_outlasts_restarts_and_a_seal(world, random):
    """The pool is held again when it is due, so it is sealed first. Only the aggregators' disks know who was away."""
    away = world.operators[-1]
    await away.stop()
    await needs_come_in_a_flood(world, random)
    await world.sleep(3 * HOUR)
    away.start()
    await world.sleep(MINUTE)
    for _ in range(2):
        await needs_come_in_a_burst(world, random)
    await world.watch(MINUTE)
    await restart_aggregators(world)
    (pool,) = world.chain.state.at_cost.pools.values()
    due_hour = (pool.since_day + 7) * 24
    with base_fee(world, GWEI // 10):
        for hours in (2, 4):
            hold_pools(world, due_hour + hours)
            await world.until((due_hour + hours - 1) * HOUR - world.chain.epoch)
            world.wake_at((due_hour + hours) * HOUR - world.chain.epoch)
        await world.sleep(4 * DAY)
    sent = [transaction.kind for transaction in read_books(world).sent]
    require(world, {"SealPool", "PayOut", "ForfeitShares"} <= set(sent), f"only {set(sent)} were sent")
    paid = [world.chain.state.at_cost.sent.get(each.address, 0) for each in world.operators]
    require(world, paid[0] == paid[1] == paid[2] > 1.2 * paid[3] > 0, f"the operators got {paid}")


class Episode(NamedTuple):
    template: str
    events: tuple
    operators: int = 1


EPISODES = {
    "waiting calls": Episode("payer", (call_outlasts_every_retry_limit, budget_ends_before_the_delivery)),
    "surviving calls": Episode(
        "payer", (delivery_is_not_mined, events_cannot_start, call_outlasts_a_release_and_an_outage)
    ),
    "waiting events": Episode(
        "payer",
        (
            event_outlasts_its_execution,
            events_wait_for_money,
            events_wait_for_cheaper_gas,
            events_wait_for_midnight,
        ),
    ),
    "lost deliveries": Episode("payer", (call_alone_is_lost, first_transaction_is_lost, result_is_lost)),
    "lost actions": Episode("keeper", (call_alone_is_lost, only_the_next_start_is_blocked, nobody_reports)),
    "lost alarms": Episode("security-monitor", (first_transaction_is_lost,)),
    "missed needs": Episode(
        "keeper", (brief_miss_is_forgotten, long_miss_stays_until_a_success, unmined_calls_expire)
    ),
    "expiring calls": Episode(
        "guard", (call_acts_just_before_its_expiry, call_alone_is_lost, expired_call_is_shown_until_dismissed)
    ),
    "failing handler": Episode("timer", (handler_fails_between_successes, first_transaction_is_lost)),
    "feed's deposit": Episode("price-oracle", (deposit_drains_to_its_reserve, first_transaction_is_lost)),
    "keeper's deposit": Episode("keeper", (deposit_drains_to_its_reserve,)),
    "lowered charge": Episode("keeper", (ticks_without_a_quorum_are_refunded,), operators=2),
    "monitor's lowered charge": Episode(
        "security-monitor", (alarm_ends_a_stream_that_missed_ticks,), operators=2
    ),
    "raised charge": Episode("keeper", (cancelled_stream_is_charged,)),
    "sealed pool": Episode("payer", (absence_outlasts_restarts_and_a_seal,), operators=4),
}
