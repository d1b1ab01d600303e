"""The ordinary faults of a life. Each is a context manager, inside which the fault lasts."""

from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager
from dataclasses import dataclass
from math import ceil
from random import Random

import httpx

from hourglass.operations.review.forecast import SPIKE_BASE_FEE_WEI
from hourglass.testing.life.apis import USUAL_SPREAD
from hourglass.testing.life.chain.ledger import USUAL_BASE_FEE_WEI
from hourglass.testing.life.machines import Machine
from hourglass.testing.life.neighbour import send_burst
from hourglass.testing.life.project import Project
from hourglass.testing.life.reverting import rejecting
from hourglass.testing.life.units import HOUR, MINUTE
from hourglass.testing.life.world import World

MOVING_SPREAD = 0.001
MAX_LAG_BLOCKS = 2
ORPHANED_BLOCKS = 3
UPGRADE_DOWN_S = 20
UPGRADE_PAUSE_S = 2 * MINUTE
UPGRADE = "a release is published"
OPERATORS = frozenset({"operators"})
AGGREGATORS = frozenset({"aggregators"})
APIS = frozenset({"APIs"})


def _always(_: Project) -> bool:
    return True


@dataclass(frozen=True, slots=True)
class FaultKind:
    """A kind of fault."""

    cause: Callable[[World, Random], AbstractAsyncContextManager[None]]
    lengths_s: Sequence[int] = (0,)
    """The lengths from which a seed chooses. A fault without one takes as long as its own steps."""
    is_obstacle: bool = False
    """True if no service could act meanwhile. During any other fault, a story's time limits keep running."""
    is_visible: bool = False
    """True if `status` must show the fault even while the service has no work."""
    parts: frozenset[str] = frozenset()
    """The parts that the fault switches off. Faults that share a part do not overlap, or each would end the other."""
    concerns: Callable[[Project], bool] = _always


@asynccontextmanager
async def switched_off(machines: Sequence[Machine]) -> AsyncIterator[None]:
    """Cut the machines' power, and restore it on exit."""
    for machine in machines:
        await machine.stop()
    yield
    for machine in machines:
        machine.start()


@contextmanager
def _changed(things: Sequence[object], name: str, value: object, usual: object) -> Iterator[None]:
    for thing in things:
        setattr(thing, name, value)
    yield
    for thing in things:
        setattr(thing, name, usual)


def _reboot_one_operator(world: World, random: Random) -> AbstractAsyncContextManager[None]:
    return switched_off([random.choice(world.operators)])


def _reboot_half_of_the_operators(world: World, random: Random) -> AbstractAsyncContextManager[None]:
    return switched_off(random.sample(world.operators, ceil(len(world.operators) / 2)))


def _reboot_one_aggregator(world: World, random: Random) -> AbstractAsyncContextManager[None]:
    return switched_off([random.choice(world.aggregators)])


def _reboot_all_aggregators(world: World, _: Random) -> AbstractAsyncContextManager[None]:
    return switched_off(world.aggregators)


@asynccontextmanager
async def _stop_the_bus(world: World, _: Random) -> AsyncIterator[None]:
    with _changed([world.hub], "up", False, True):
        yield


@asynccontextmanager
async def _fail_endpoints(world: World, _: Random) -> AsyncIterator[None]:
    with _changed([machine.site.endpoint for machine in world.machines], "is_down", True, False):
        yield


@asynccontextmanager
async def _delay_endpoints(world: World, random: Random) -> AsyncIterator[None]:
    machines = [
        random.choice(world.aggregators),
        *random.sample(world.operators, ceil(len(world.operators) / 2)),
    ]
    with _changed(
        [machine.site.endpoint for machine in machines], "lag_blocks", random.randint(1, MAX_LAG_BLOCKS), 0
    ):
        yield


@asynccontextmanager
async def _lose_transactions(world: World, _: Random) -> AsyncIterator[None]:
    with _changed(
        [machine.site.endpoint for machine in world.aggregators], "loses_transactions", True, False
    ):
        yield


@asynccontextmanager
async def _orphan_blocks(world: World, _: Random) -> AsyncIterator[None]:
    with _changed([world.reads.ledger], "orphans_to_come", ORPHANED_BLOCKS, 0):
        yield


@asynccontextmanager
async def _raise_the_base_fee(world: World, _: Random) -> AsyncIterator[None]:
    world.reads.ledger.set_base_fee(SPIKE_BASE_FEE_WEI)
    yield
    world.reads.ledger.set_base_fee(USUAL_BASE_FEE_WEI)


@asynccontextmanager
async def _fail_apis(world: World, _: Random) -> AsyncIterator[None]:
    with _changed([world.apis], "failure", httpx.codes.SERVICE_UNAVAILABLE, None):
        yield


@asynccontextmanager
async def _cut_off_apis(world: World, _: Random) -> AsyncIterator[None]:
    with _changed([world.apis], "failure", httpx.ConnectError("connection refused"), None):
        yield


@asynccontextmanager
async def _move_prices(world: World, _: Random) -> AsyncIterator[None]:
    with _changed([world.apis], "spread", MOVING_SPREAD, USUAL_SPREAD):
        yield


def _revert_targets(world: World, _: Random) -> AbstractAsyncContextManager[None]:
    project = world.setting.project
    consumers = {
        consumer.account
        for definition in project.definitions.values()
        for consumer in definition.consumers.values()
    }
    targets = {
        world.contracts[name] for name in project.config.all_contracts if name in world.contracts
    } - consumers
    # `status` and handlers simulate a call from the consumer itself.
    senders = {*consumers, *(aggregator.account.address for aggregator in world.aggregators)}
    return rejecting(world.chain.rpc, sorted(targets), sorted(consumers), sorted(senders))


@asynccontextmanager
async def _send_a_burst(world: World, _: Random) -> AsyncIterator[None]:
    await send_burst(world)
    yield


@asynccontextmanager
async def _upgrade_nodes(world: World, random: Random) -> AsyncIterator[None]:
    for machine in random.sample(world.machines, len(world.machines)):
        async with switched_off([machine]):
            await world.clock.sleep(UPGRADE_DOWN_S)
        await world.clock.sleep(UPGRADE_PAUSE_S)
    yield


@asynccontextmanager
async def _publish_a_release(world: World, _: Random) -> AsyncIterator[None]:
    await world.author.switch_release()
    yield


def _has_hosts(project: Project) -> bool:
    return bool(project.permissions.hosts)


def _has_consumers(project: Project) -> bool:
    return any(definition.consumers for definition in project.definitions.values())


KINDS = {
    "an operator reboots": FaultKind(_reboot_one_operator, (30, 90, 5 * MINUTE), parts=OPERATORS),
    "half of the operators are down": FaultKind(
        _reboot_half_of_the_operators,
        (90, 20 * MINUTE, 6 * HOUR),
        is_obstacle=True,
        is_visible=True,
        parts=OPERATORS,
    ),
    "an aggregator reboots": FaultKind(_reboot_one_aggregator, (30, 5 * MINUTE, HOUR), parts=AGGREGATORS),
    "all aggregators are down": FaultKind(
        _reboot_all_aggregators,
        (90, 20 * MINUTE, 6 * HOUR),
        is_obstacle=True,
        is_visible=True,
        parts=AGGREGATORS,
    ),
    "the bus is down": FaultKind(
        _stop_the_bus, (MINUTE, 16 * MINUTE, 2 * HOUR), is_obstacle=True, is_visible=True
    ),
    "endpoints fail": FaultKind(_fail_endpoints, (2 * MINUTE, 20 * MINUTE), is_obstacle=True),
    "endpoints lag": FaultKind(_delay_endpoints, (HOUR,)),
    "transactions are lost": FaultKind(_lose_transactions, (MINUTE, 10 * MINUTE), is_obstacle=True),
    "blocks are orphaned": FaultKind(_orphan_blocks, (10 * MINUTE,)),
    "gas costs 100 gwei": FaultKind(_raise_the_base_fee, (20 * MINUTE, 2 * HOUR)),
    "APIs return errors": FaultKind(
        _fail_apis, (MINUTE, 15 * MINUTE, 2 * HOUR), is_obstacle=True, parts=APIS, concerns=_has_hosts
    ),
    "APIs are unreachable": FaultKind(
        _cut_off_apis, (MINUTE, 15 * MINUTE), is_obstacle=True, parts=APIS, concerns=_has_hosts
    ),
    "prices move": FaultKind(_move_prices, (HOUR,), concerns=_has_hosts),
    "targets revert": FaultKind(
        _revert_targets, (MINUTE, 12 * MINUTE, 2 * HOUR), is_obstacle=True, concerns=_has_consumers
    ),
    "another service has a burst": FaultKind(_send_a_burst),
    "nodes are upgraded": FaultKind(_upgrade_nodes, parts=OPERATORS | AGGREGATORS),
    UPGRADE: FaultKind(_publish_a_release),
}
