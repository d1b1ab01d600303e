"""The ordinary events of a service that events start: bursts, private sending, and handlers that give up."""

from contextlib import asynccontextmanager
from dataclasses import fields

from outages import actions
from outages.private_mempool import PrivateEndpoint, PrivateMempool

from hourglass.extensions.services.health import EventOutcome
from life import oracle
from life.call_events import changed, need, serve, settle
from life.claims import WET_MM
from life.launch import GWEI, HOUR, MINUTE

FALSE_ALARMS, OWED_CALLS = 30, 12
PRIVATE_BLOCKS, PRIVATE_WITHIN_S = 3, 6 * MINUTE
"""The blocks that a private transaction takes, and the stated time for work that needs several of them."""


async def false_alarms_come_at_a_high_gas_price(world, random):
    """They are no excuse for a late response to the real need that follows."""
    await world.until(world.service.next_demand_at)
    with changed(world.chain.ledger, base_fee_wei=50 * GWEI):
        for _ in range(FALSE_ALARMS):
            world.service.repeat_event()
        await world.watch(2 * MINUTE)
    await need(world, random)
    if oracle.FUNDS_SPENT not in world.current:
        world.service.works[-1].despite = (oracle.FUNDS_SPENT,)
    await settle(world)
    await world.watch(3 * MINUTE)


async def needs_come_at_a_high_gas_price(world, random):
    with changed(world.chain.ledger, base_fee_wei=50 * GWEI):
        for _ in range(OWED_CALLS):
            world.service.demand(random)
        await world.watch(2 * MINUTE)
    await serve(world, random)


@asynccontextmanager
async def sending_privately(world):
    """Run all aggregators with `send_rpc_url`."""
    mempool, mine = PrivateMempool(world.chain.ledger, PRIVATE_BLOCKS), world.chain.mine

    def mine_with_private_transactions(slot):
        mempool.release_due_transactions()
        mine(slot)

    async def restart(machine, endpoint, settings):
        await machine.stop()
        machine.endpoint, machine.settings = endpoint, settings
        machine.start()

    public = [(machine, machine.endpoint, machine.settings) for machine in world.aggregators]
    with changed(world.chain, mine=mine_with_private_transactions):
        for machine, endpoint, settings in public:
            values = {each.name: getattr(endpoint, each.name) for each in fields(endpoint)}
            private = PrivateEndpoint(**values, mempool=mempool)
            await restart(machine, private, settings | {"send_rpc_url": "https://private.invalid"})
        await world.watch(MINUTE)
        yield
        world.privately_replaced |= mempool.replaced
    for machine, endpoint, settings in public:
        await restart(machine, endpoint, settings)
    await world.watch(MINUTE)


async def burst_is_sent_privately(world, random):
    service = world.service
    await world.until(service.next_demand_at)
    async with sending_privately(world):
        known = len(service.works)
        for _ in range(OWED_CALLS):
            service.demand(random)
        for work in service.works[known:]:
            work.within_s = PRIVATE_WITHIN_S
        await world.watch(PRIVATE_WITHIN_S + MINUTE)
    await settle(world)


async def quorum_reboots_between_two_phases(world, random):
    """Operators with a third of the stake return with a gap in their journals."""
    await need(world, random)
    await world.sleep(random.uniform(10, 40))
    async with actions.stopped(random.sample(world.operators, -(-len(world.operators) // 3))):
        await world.watch(actions.LONG_REBOOT_S)
    await settle(world)


@asynccontextmanager
async def losing_a_claim(world, random):
    """Yield a claim whose handler has given up, and its entry in the account. The cause has been repaired since.

    Neither that repair nor a restart may make the claim act, and it must not hold up the next claim.
    """
    service = world.service
    await settle(world)
    service.unknown.add(claim := service.open_claim(WET_MM))
    with world.having(oracle.HANDLER_GAVE_UP):
        await world.watch(oracle.HANDLER_GAVE_UP.shown_within_s + MINUTE)
        service.unknown.remove(claim)
        await world.sleep(random.uniform(HOUR, 12 * HOUR))
        for aggregator in world.aggregators:
            await aggregator.stop()
            aggregator.start()
            await world.watch(MINUTE)
        await need(world, random)
        await world.watch(service.within_s + MINUTE)
        account = world.status.readings[-1][1].events
        lost = account.with_outcome(EventOutcome.LOST) if account else ()
        if len(lost) != 1:
            world.status.add_fault(f"{len(lost)} events are lost, not only claim {claim}")
        yield claim, lost
    await world.watch(MINUTE)


async def author_retries_a_lost_claim(world, random):
    async with losing_a_claim(world, random) as (claim, lost):
        for event in lost:
            world.author.retry(event)
        world.service.expect_call(claim)
        world.service.retries += 1
    await settle(world)


async def author_dismisses_a_lost_claim(world, random):
    async with losing_a_claim(world, random) as (_, lost):
        for event in lost:
            world.author.dismiss(event)
    await world.watch(oracle.RESUME_S + world.service.within_s + MINUTE)
