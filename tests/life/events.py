"""The ordinary events of a life. The seed orders them, except that every price oracle starts with a crash."""

from contextlib import contextmanager
from random import Random

from hourglass.certificate.table_rule import TRANSPORT_GRACE_S
from hourglass.chain.quorum_limits import REFRESH_INTERVAL_S
from hourglass.testing.fakes.chain.chain import PRIORITY_FEE_WEI
from life import call_events as calls
from life import event_faults
from life.chain import now
from life.claims import Claims
from life.expired_events import ExpiredEvents
from life.launch import BLOCK_S, DAY, GWEI, HOUR, MINUTE, OPERATORS, STAKE, WEEK
from life.oracle import GAS_UNPAID, NOTICE_S
from life.responders import DepegGuard, Guard, Payer, Responder, Timer
from life.services import CRASH_TIMES_S, RECOVERY, Keeper, Monitor, PriceOracle, PriceService, UntilKeeper
from life.world import LAUNCHED_S, run_world

TABLE_DELAYS_S = (0, 0, 0, 0, 10 * MINUTE, 25 * HOUR, 25 * HOUR, WEEK)
"""How late a weekly table can be. The last one is missed."""
ROUND_S = 56 * DAY
"""The mean sum of the gaps between all kinds of events."""
CRASH_FEE_WEI = 500 * GWEI - PRIORITY_FEE_WEI
"""The base fee at which gas costs 500 gwei. Above that price, a default schedule does not start the next stream."""


async def lasting(world, random, shortest_s, longest_s, chance=1.0):
    """Let an event last, and let work arrive during it."""
    end = now() + random.uniform(shortest_s, longest_s)
    if random.random() < chance:
        await world.until(random.uniform(now(), end))
        world.service.demand(random)
    await world.until(end)


async def reboot(world, machine, down_s):
    await machine.stop()
    await world.sleep(down_s)
    machine.start()


async def operator_reboots(world, random):
    await reboot(world, random.choice(world.operators), random.choice((30, 90, 5 * MINUTE)))


async def nodes_are_upgraded(world, random):
    for machine in random.sample(world.machines, len(world.machines)):
        await reboot(world, machine, random.choice((20, 90)))
        await world.sleep(random.uniform(3 * MINUTE, 2 * HOUR))


async def machines_fail(world, random):
    machines = random.sample(world.machines, random.choice((1, 1, 2, len(world.machines))))
    for machine in machines:
        await machine.stop()
    await lasting(world, random, 5 * MINUTE, 6 * HOUR if len(machines) == 1 else 30 * MINUTE)
    for machine in machines:
        machine.start()


async def bus_fails(world, random):
    world.hub.up = False
    await lasting(world, random, MINUTE, 30 * MINUTE)
    if random.random() < 0.3:
        world.hub.wipe()
    world.hub.up = True


async def rpc_provider_fails(world, random):
    customers = random.sample(world.machines, random.choice((1, 3, len(world.machines))))
    for machine in customers:
        machine.endpoint.is_down = True
    await lasting(world, random, MINUTE, 30 * MINUTE)
    for machine in customers:
        machine.endpoint.is_down = False


async def endpoints_lag(world, random):
    customers = random.sample(world.machines, 2)
    for _ in range(random.choice((1, 2))):
        # An endpoint falls behind by missing a block, so its head never moves back.
        await world.until(world.chain.next_slot + 1e-6)
        for machine in customers:
            machine.endpoint.lag += 1
    world.service.demand(random)
    await lasting(world, random, HOUR, 2 * DAY)
    for machine in customers:
        machine.endpoint.lag = 0


async def block_is_orphaned(world, random):
    if random.random() < 0.5:
        world.service.feign_demand()
    else:
        world.service.demand(random)
        await world.sleep(random.uniform(0, 2 * MINUTE))
    world.chain.orphaned_slots.add(world.chain.next_slot)
    await world.sleep(MINUTE)


async def slots_are_missed(world, random):
    world.chain.missed_slots |= {
        world.chain.next_slot + BLOCK_S * slot for slot in random.sample(range(8), 2)
    }
    world.service.demand(random)
    for _ in range(3):
        await world.sleep(3 * BLOCK_S)


@contextmanager
def base_fee(world, wei):
    ledger = world.chain.ledger
    usual, ledger.base_fee_wei = ledger.base_fee_wei, wei
    try:
        yield
    finally:
        ledger.base_fee_wei = usual


async def gas_spikes(world, random):
    with base_fee(world, random.choice((10, 50, 200)) * GWEI):
        await lasting(world, random, 20 * MINUTE, 6 * HOUR)


async def crash(world, random, after_s=0):
    """Halve the price during a gas spike, which outlasts the recovery and a small move that nobody pays for."""
    with base_fee(world, CRASH_FEE_WEI):
        await world.sleep(after_s)
        world.service.crash()
        await world.sleep(CRASH_TIMES_S[RECOVERY])
        world.service.demand(random)
        await world.sleep(world.service.within_s + NOTICE_S + MINUTE)


async def market_crashes(world, random):
    await world.sleep(MINUTE)  # The feed catches up with a skipped stretch.
    # After 45 minutes without an update, the bounds admit the new price without a halt.
    await crash(world, random, random.choice((0, 10 * MINUTE, 45 * MINUTE)))


async def market_slides_and_crashes(world, random):
    """Let a falling price use up the gas deposit's daily limit first."""
    with base_fee(world, 200 * GWEI):
        for _ in range(60):
            world.service.move_to(99)
            await world.sleep(random.uniform(40, 50))
            if GAS_UNPAID in world.current:
                break
        await crash(world, random)


async def price_drifts(world, random):
    """Only the second step takes the price beyond the feed's threshold."""
    await calls.serve(world, random)
    for _ in range(2):
        world.service.dollars = world.service.dollars * 1_003 // 1_000
        await world.watch(MINUTE)
    await calls.settle(world)
    await world.sleep(HOUR + 2 * MINUTE)
    await calls.settle(world)


async def heartbeat_is_not_mined(world, random):
    await calls.serve(world, random)
    with calls.changed(world.chain, is_congested=True):
        await world.sleep(HOUR - MINUTE)
        await world.watch(8 * MINUTE)
    await calls.settle(world)


async def two_operators_leave(world, random):
    await operators_leave(world, random, counts=(2,))


async def table_is_missed(world, random):
    """The table comes an hour after it has become too old for a start."""
    with calls.changed(world, is_table_withheld=True):
        await world.until(
            world.chain.table.reference_timestamp - world.chain.epoch + world.tables.usable_age_s + HOUR
        )
    world.publish_table()
    await world.sleep(MINUTE)
    await calls.serve(world, random)


async def operators_leave(world, random, counts=(1, 2, 2)):
    leaving = random.sample(world.operators, random.choice(counts))
    for operator in leaving:
        operator.is_retired = True
    await world.tables.change()
    for operator in leaving:
        await operator.stop()
    await lasting(world, random, HOUR, 3 * DAY)
    for operator in leaving:
        operator.is_retired = False
        operator.start()
    # An agent that has observed no tick since its restart would count a skip's ticks as missed.
    await world.watch(3 * MINUTE)
    await world.sleep(7 * MINUTE)
    await world.tables.change()


async def stake_moves(world, random):
    """The change allows a refresh, and is too small to alter which operators form a quorum."""
    operator = random.choice(world.operators)
    for stake in (STAKE * 13 // 10, STAKE):
        operator.stake = stake
        await world.tables.change()
        await lasting(world, random, HOUR, 12 * HOUR)


async def aggregators_miss_a_refresh(world, random):
    await world.until(world.chain.table.reference_timestamp - world.chain.epoch + REFRESH_INTERVAL_S - MINUTE)
    for machine in world.aggregators:
        await machine.stop()
    await world.sleep(TRANSPORT_GRACE_S + 10 * MINUTE)
    await world.watch(MINUTE)
    await lasting(world, random, MINUTE, 6 * HOUR)
    for machine in world.aggregators:
        machine.start()


async def day_is_busy(world, random):
    start = now()
    for offset_s in sorted(random.uniform(0, DAY) for _ in range(world.service.busy_day)):
        await world.until(start + offset_s)
        world.service.demand(random)


async def release_is_published(world, random):
    await world.author.publish()


async def source_is_slow(world, random):
    world.service.source_delays_s = {random.choice(world.service.code.SOURCES): random.choice((1, 4, 60))}
    await lasting(world, random, 10 * MINUTE, 6 * HOUR)
    world.service.source_delays_s = {}


async def sources_fail(world, random):
    world.service.source_delays_s = dict.fromkeys(
        random.sample(world.service.code.SOURCES, random.choice((1, 2)))
    )
    await lasting(world, random, MINUTE, 30 * MINUTE)
    world.service.source_delays_s = {}


EVENTS = (
    *[operator_reboots] * 3,
    nodes_are_upgraded,
    machines_fail,
    bus_fails,
    rpc_provider_fails,
    endpoints_lag,
    block_is_orphaned,
    slots_are_missed,
    gas_spikes,
    operators_leave,
    day_is_busy,
    release_is_published,
)
OWN_TABLE_EVENTS = (stake_moves, aggregators_miss_a_refresh)
WATCHERS = (UntilKeeper, Monitor)
CALLERS = (*WATCHERS, Responder)
FURTHER_EVENTS = {
    PriceService: (source_is_slow, sources_fail),
    PriceOracle: (market_crashes, market_slides_and_crashes, price_drifts, heartbeat_is_not_mined),
    (*CALLERS, PriceOracle): (
        calls.leader_fails_when_work_is_due,
        calls.outage_when_work_is_due,
        calls.blocks_are_full,
        calls.aggregators_are_down_when_work_is_due,
        calls.call_is_orphaned,
        calls.aggregators_change_accounts,
        calls.author_runs_out_of_money,
    ),
    CALLERS: (
        calls.target_is_paused_briefly,
        calls.target_is_paused_for_minutes,
        calls.target_is_paused_for_hours,
        calls.aggregators_restart_while_a_call_waits,
        calls.neighbour_spends_the_budget,
    ),
    (*WATCHERS, Timer, Guard): (
        calls.every_call_reverts,
        calls.rival_is_faster,
        calls.need_passes_during_an_outage,
    ),
    WATCHERS: (calls.need_remains, calls.quorum_is_lost_for_days),
    (Keeper, Payer): (calls.needs_come_in_a_burst,),
    Keeper: (calls.upgrade_is_left_unfinished,),
    Guard: (calls.two_events_for_one_need,),
    DepegGuard: (
        calls.alarm_is_false,
        calls.withdrawals_go_on_until_the_pause,
        calls.api_fails_during_a_depeg,
        event_faults.false_alarms_come_at_a_high_gas_price,
    ),
    (Guard, Payer): (event_faults.burst_is_sent_privately,),
    Payer: (
        calls.one_payout_is_stuck,
        calls.money_ends_before_the_delivery,
        event_faults.needs_come_at_a_high_gas_price,
    ),
    Claims: (
        event_faults.quorum_reboots_between_two_phases,
        event_faults.author_retries_a_lost_claim,
        event_faults.author_dismisses_a_lost_claim,
    ),
    Timer: (calls.schedule_is_paused, calls.money_runs_low),
}
"""The events that concern only some services."""


async def transport_tables(world, random, table_age_s, delays_s=TABLE_DELAYS_S):
    due = -table_age_s
    while True:
        due += WEEK
        delay_s = random.choice(delays_s)
        await world.until(due + delay_s)
        world.log(f"event: a weekly table, {delay_s / HOUR:.1f} h late")
        if not world.is_table_withheld:
            world.publish_table()
        due += delay_s // WEEK * WEEK


async def run_event(world, event, random):
    world.log(f"event: {event.__name__}")
    world.events.append(event.__name__)
    await event(world, Random(random.random()))


async def run_events(world, random, mean_gap_s):
    """Run every kind of event once, in random order, and then again. Work arrives between half of them."""
    kinds = [
        *EVENTS,
        *(OWN_TABLE_EVENTS if world.chain.has_own_tables else ()),
        *(
            event
            for kind, events in FURTHER_EVENTS.items()
            if isinstance(world.service, kind)
            for event in events
        ),
    ]
    mean_gap_s = mean_gap_s or ROUND_S / len(kinds)
    await world.until(LAUNCHED_S)
    if isinstance(world.service, PriceOracle):
        await run_event(world, market_slides_and_crashes, random)
    while True:
        for event in random.sample(kinds, len(kinds)):
            await lasting(world, random, 10 * MINUTE, 2 * mean_gap_s, chance=0.5)
            await run_event(world, event, random)


def run_life(template, seed, days, mean_gap_s=None, trace=None, operators=OPERATORS, has_own_tables=True):
    random = Random(f"{template} {seed}")
    table_age_s = random.randrange(2 * HOUR, (REFRESH_INTERVAL_S if has_own_tables else WEEK) - HOUR, BLOCK_S)

    async def script(world):
        if not has_own_tables:
            world.expired_events = ExpiredEvents(world)
            world.spawn(transport_tables(world, Random(random.random()), table_age_s))
        await run_events(world, random, mean_gap_s)

    return run_world(template, script, int(days * DAY), seed, table_age_s, trace, operators, has_own_tables)
