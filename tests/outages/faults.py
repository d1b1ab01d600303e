"""The ordinary faults that the sweep injects. Each function begins its fault at once, and returns when it has ended."""

from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass

from life.call_events import change_account, changed
from life.chain import now
from life.launch import BLOCK_S, DAY, GWEI, HOUR, MINUTE

from hourglass import PermanentError
from hourglass.workflow.execution.miss_causes import MissCause
from outages.actions import reboot_in_turn, reboot_together, stopped, time_out_as_a_stranger, without_money

LENGTHS_S = {"20s": 20, "100s": 100, "20m": 20 * MINUTE, "9h": 9 * HOUR, "20d": 20 * DAY}
ANY_LENGTH = "100s", "20m", "9h", "20d"
SEVERAL = 4
"""Three of these operators are a quorum."""
BURST, RESTARTS = 30, 4
CHANGE_OF_ACCOUNT_S = 4 * MINUTE


@dataclass(frozen=True)
class Fault:
    inject: Callable
    lengths: tuple[str, ...]
    operators: int = 1
    """One operator stands for all, unless the fault tells them apart."""
    is_in_handler: bool = False
    """True if the event may be given up, although it owes calls."""
    is_served_by_hand: bool = False
    """True if the author makes a lost event's calls by hand, instead of retrying it."""


FAULTS: dict[str, Fault] = {}


def fault(*lengths, **options):
    def register(inject):
        FAULTS[inject.__name__] = Fault(inject, lengths or ANY_LENGTH, **options)
        return inject

    return register


async def last(world, seconds):
    """Let a fault last. During most long ones, the aggregators are upgraded shortly before its end."""
    await world.sleep(seconds)
    if seconds > HOUR and world.random.random() < 0.75:
        world.log("the aggregators restart")
        await reboot_in_turn(world, [each for each in world.aggregators if each.task is not None])


async def last_with_restarts_of_one_aggregator(world, seconds):
    """Let a fault last, with more restarts than a phase has attempts. The other aggregator keeps its memory."""
    end = now() + seconds
    for left in range(RESTARTS, 0, -1):
        await world.sleep((end - now()) / (left + 1))
        await reboot_together(world, world.aggregators[:1])
    await world.until(end)


async def last_with_new_accounts(world, seconds):
    """Let a fault last. Towards its end, all aggregators change their accounts."""
    await world.sleep(seconds - len(world.aggregators) * CHANGE_OF_ACCOUNT_S)
    for number in range(len(world.aggregators)):
        await change_account(world, number)


# ── Operators ──


@fault("100s", "20d", operators=SEVERAL)
async def one_operator_is_down(world, seconds):
    async with stopped(world.operators[:1]):
        await last(world, seconds)


@fault("20s", "100s", "20m", "9h", operators=SEVERAL)
async def half_of_the_operators_are_down(world, seconds):
    async with stopped(world.operators[:2]):
        await last(world, seconds)


@fault()
async def all_operators_are_down(world, seconds):
    async with stopped(world.operators):
        await last(world, seconds)


@fault("20s", "100s", operators=SEVERAL)
async def operators_reboot_in_turn(world, seconds):
    """A quorum is online at all times."""
    for operator in world.operators:
        async with stopped([operator]):
            await world.sleep(seconds)
        await world.sleep(BLOCK_S)


@fault("20s", "100s", operators=SEVERAL)
async def journals_are_restored_from_backups(world, seconds):
    async with stopped(restored := world.operators[:2]):
        for operator in restored:
            operator.journal = world.backups[operator].copy()
            world.hub.record_restore(operator)
        await world.sleep(seconds)


# ── Aggregators and the bus ──


@fault("20s", "9h")
async def first_aggregator_is_down(world, seconds):
    async with stopped(world.aggregators[:1]):
        await world.sleep(seconds)


@fault("20s", "9h")
async def second_aggregator_is_down(world, seconds):
    async with stopped(world.aggregators[1:]):
        await world.sleep(seconds)


@fault("20s", *ANY_LENGTH)
async def all_aggregators_are_down(world, seconds):
    async with stopped(world.aggregators):
        await world.sleep(seconds)


@fault()
async def bus_is_down(world, seconds):
    with changed(world.hub, up=False):
        await last(world, seconds)


@fault("100s", "20m")
async def bus_loses_its_disk(world, seconds):
    with changed(world.hub, up=False):
        await last(world, seconds)
        world.hub.wipe()


# ── The chain ──


async def fail_endpoints(world, machines, seconds):
    with ExitStack() as stack:
        for machine in machines:
            stack.enter_context(changed(machine.endpoint, is_down=True))
        await last(world, seconds)


@fault()
async def operators_endpoints_fail(world, seconds):
    await fail_endpoints(world, world.operators, seconds)


@fault("100s", "20m", "9h")
async def aggregators_endpoints_fail(world, seconds):
    await fail_endpoints(world, world.aggregators, seconds)


@fault("20m", "20d")
async def all_endpoints_fail(world, seconds):
    await fail_endpoints(world, world.machines, seconds)


@fault("100s", "20m", operators=SEVERAL)
async def endpoints_lag(world, seconds):
    lagging = *world.operators[:2], world.aggregators[0]
    for _ in range(2):
        # An endpoint falls behind by missing a block, so its head never moves back.
        await world.until(world.chain.next_slot + 1e-6)
        for machine in lagging:
            machine.endpoint.lag += 1
    await world.sleep(seconds)
    for machine in lagging:
        machine.endpoint.lag = 0


@fault("20s", "100s")
async def blocks_are_orphaned(world, seconds):
    """Every third block is orphaned, and the transactions of some do not return to the mempool."""
    slots = range(world.chain.next_slot, world.chain.next_slot + seconds, 3 * BLOCK_S)
    world.chain.orphaned_slots.update(slots)
    world.chain.dropped_slots.update(slot for slot in slots if world.random.random() < 0.5)
    await world.stay_awake(seconds + 2 * BLOCK_S)


@fault("100s", "20m", "9h")
async def gas_costs_200_gwei(world, seconds):
    with changed(world.chain.ledger, base_fee_wei=200 * GWEI):
        await last(world, seconds)


@fault("20m", "9h", "20d")
async def table_is_missing(world, seconds):
    """The sweep launches this world with a table of EigenLayer that becomes too old now."""
    await last(world, seconds)
    world.publish_table()
    await world.sleep(BLOCK_S)


# ── The author, the target and its users ──


@fault()
async def balance_is_empty(world, seconds):
    async with without_money(world):
        await last(world, seconds)


@fault()
async def target_is_paused(world, seconds):
    with changed(world.service, is_paused=True):
        await last(world, seconds)


@fault("100s")
async def false_alarms_come_in_a_burst(world, seconds):
    for _ in range(BURST):
        world.service.raise_false_alarm()
    await world.stay_awake(seconds)
    world.service.repeat_awaited_events()


@fault("100s")
async def false_alarms_come_at_50_gwei(world, seconds):
    with changed(world.chain.ledger, base_fee_wei=50 * GWEI):
        await false_alarms_come_in_a_burst(world, seconds)


@fault("20m")
async def false_alarms_follow_a_paused_target(world, seconds):
    await target_is_paused(world, seconds)
    await false_alarms_come_in_a_burst(world, 2 * MINUTE)


@fault("20s")
async def release_is_published(world, seconds):
    await world.author.publish()
    await world.sleep(seconds)


@fault("100s", "20m", "9h", is_in_handler=True)
async def handlers_fail(world, seconds):
    with changed(world.service, error=ConnectionError):
        await last(world, seconds)


@fault("20m", "9h", is_in_handler=True)
async def handlers_give_up_and_the_author_retries(world, seconds):
    with changed(world.service, error=PermanentError):
        await last(world, seconds)


@fault("20m", "9h", is_in_handler=True, is_served_by_hand=True)
async def handlers_give_up_and_the_author_pays(world, seconds):
    await handlers_give_up_and_the_author_retries(world, seconds)


# ── What aggregators forget, or change, during another fault ──


@fault("9h")
async def one_aggregator_restarts_while_the_target_is_paused(world, seconds):
    with changed(world.service, is_paused=True):
        await last_with_restarts_of_one_aggregator(world, seconds)


@fault("9h")
async def one_aggregator_restarts_while_operators_are_down(world, seconds):
    async with stopped(world.operators):
        await last_with_restarts_of_one_aggregator(world, seconds)


@fault("9h")
async def aggregators_change_accounts_while_the_bus_is_down(world, seconds):
    with changed(world.hub, up=False):
        await last_with_new_accounts(world, seconds)


@fault("9h")
async def aggregators_change_accounts_after_a_strangers_timeouts(world, seconds):
    """The event waits for money, so its latest execution keeps the false cause that a third party has stated."""
    end = now() + seconds
    async with stopped(world.operators), without_money(world):
        await world.stay_awake(MINUTE)
        await time_out_as_a_stranger(world, MissCause.PERMANENT)
        await last_with_new_accounts(world, end - now())


@fault("9h", is_in_handler=True, is_served_by_hand=True)
async def aggregators_change_accounts_after_handlers_gave_up(world, seconds):
    with changed(world.service, error=PermanentError):
        await last_with_new_accounts(world, seconds)
