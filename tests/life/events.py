"""The ordinary events of the tours that concern the network or the market, and not one call."""

from contextlib import contextmanager
from itertools import count
from random import Random

from hourglass.certificate.table_rule import TRANSPORT_GRACE_S
from hourglass.chain.quorum_limits import REFRESH_INTERVAL_S
from hourglass.testing.fakes.chain.chain import PRIORITY_FEE_WEI
from life import call_events as calls
from life.chain import now
from life.launch import BLOCK_S, DAY, GWEI, HOUR, MINUTE, STAKE, WEEK
from life.oracle import GAS_UNPAID, NOTICE_S
from life.services import CRASH_TIMES_S, RECOVERY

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


async def bus_fails(world, random):
    world.hub.up = False
    await lasting(world, random, MINUTE, 30 * MINUTE)
    if random.random() < 0.3:
        world.hub.wipe()
    world.hub.up = True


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


async def table_is_missed(world, random):
    """The table comes an hour after it has become too old for a start."""
    with calls.changed(world, is_table_withheld=True):
        await world.until(
            world.chain.table.reference_timestamp - world.chain.epoch + world.tables.usable_age_s + HOUR
        )
    world.publish_table()
    await world.sleep(MINUTE)
    await calls.serve(world, random)


async def two_operators_leave(world, random):
    leaving = random.sample(world.operators, 2)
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


async def transport_tables(world, table_age_s):
    for due_at in count(WEEK - table_age_s, WEEK):
        await world.until(due_at)
        world.log("event: a weekly table")
        if not world.is_table_withheld:
            world.publish_table()


async def run_event(world, event, random):
    world.log(f"event: {event.__name__}")
    world.events.append(event.__name__)
    await event(world, Random(random.random()))
