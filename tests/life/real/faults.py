"""The faults that our own lives add to those of `hourglass.testing.life`. A stage's hooks are a `Judge`."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

from hourglass.avs.deployment import MACHINE
from hourglass.certificate.table_rule import TRANSPORT_GRACE_S
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.localnet.deployment import BALANCE_WEI
from hourglass.localnet.own_tables import OPERATOR_ETHER
from hourglass.reasons import Reason
from hourglass.testing.life.avs import _derive_account
from hourglass.testing.life.failures import CheckError
from hourglass.testing.life.faults import (
    AGGREGATORS,
    APIS,
    KINDS,
    OPERATORS,
    UPGRADE,
    FaultKind,
    switched_off,
)
from hourglass.testing.life.obstacles import Obstacle
from hourglass.testing.price_feed import PRICE_HOSTS
from hourglass.workflow.identifiers import ZERO_ADDRESS
from life import oracle
from life.call_events import changed
from life.chain import now
from life.launch import BLOCK_S, DAY, HOUR, MINUTE
from life.real.contracts import send, view, view_vault

MISSED_REFRESH = "aggregators miss a refresh"
MISSED_TABLE = "a weekly table is missed"
UNFINISHED_UPGRADE = "an upgrade is left unfinished"
BUS = frozenset({"bus"})
ENDPOINTS = frozenset({"endpoints"})
RELEASES = frozenset({"releases"})
TABLES = frozenset({"tables"})
REBOOT_S = 90
"""A reboot after which an operator's journal has a gap."""


def get_judge(world):
    return world.stage.hooks


@asynccontextmanager
async def reboot_operators_in_turn(world, random):
    """A quorum is online throughout."""
    for operator in random.sample(world.operators, 2):
        async with switched_off([operator]):
            await world.clock.sleep(REBOOT_S)
        await world.clock.sleep(3 * MINUTE)
    yield


def fail_all_machines(world, random):
    return switched_off(world.machines)


@asynccontextmanager
async def wipe_the_bus(world, random):
    with changed(world.hub, up=False):
        yield
        world.hub.wipe()


@asynccontextmanager
async def fail_one_endpoint(world, random):
    with changed(random.choice(world.machines).site.endpoint, is_down=True):
        yield


@asynccontextmanager
async def lose_the_quorum(world, random):
    """The operators keep running, so a stream's count of ticks goes on afterwards."""
    first, second = (operator.site.endpoint for operator in random.sample(world.operators, 2))
    with changed(first, is_down=True), changed(second, is_down=True):
        yield


def let_operators_leave(count):
    @asynccontextmanager
    async def leave(world, random):
        judge = get_judge(world)
        leaving = random.sample(world.operators, count)
        judge.truth.retired.update(leaving)
        await judge.tables.remove(leaving)
        is_quorum_gone = 3 * count >= len(world.operators)
        waits = judge.truth.long_waits if is_quorum_gone else ()
        if (
            is_quorum_gone
        ):  # Running attempts need a new table, which a long wait gets only with its next attempt.
            end = max([now() + BLOCK_S, *(attempt.deadline for attempt in waits)])
            world.obstacles.past_and_present.append(Obstacle(now(), end))
            if waits:
                judge.truth.periods.append(oracle.Period(oracle.VOTE_STRANDED, now(), end))
        async with switched_off(leaving):
            yield
        judge.truth.retired.clear()
        # An agent that has observed no tick since its restart would count a skip's ticks as missed.
        for pause_s in (MINUTE, MINUTE, 8 * MINUTE):
            await world.clock.sleep(pause_s)
        await judge.tables.readmit(leaving)

    return leave


@asynccontextmanager
async def move_stake(world, random):
    """The change allows a refresh, and is too small to alter which operators form a quorum."""
    tables = get_judge(world).tables
    operator = random.choice(world.operators)
    await tables.set_stakes([operator], OPERATOR_ETHER * 7 // 10)
    yield
    await tables.set_stakes([operator], OPERATOR_ETHER)


@asynccontextmanager
async def change_accounts(world, random):
    """Follow "Rotate an aggregator's account" in docs/reference/aggregator.md, for each aggregator."""

    async def list_aggregators(*further):
        addresses = [*(aggregator.address for aggregator in world.aggregators), *further]
        await send(world, MACHINE, world.avs.deployment.state_machine, "setAggregators", addresses)

    for machine in world.aggregators:
        account = _derive_account(f"successor of {machine.address}")
        await world.chain.rpc.request("anvil_setBalance", str(account.address), hex(BALANCE_WEI))
        await list_aggregators(account.address)
        await world.clock.sleep(MINUTE)
        async with switched_off([machine]):
            machine.account = account
            await list_aggregators()
        await world.clock.sleep(3 * MINUTE)
    get_judge(world).truth.rotated_at.append(now())
    yield


@asynccontextmanager
async def withdraw_the_money(world, random):
    """The author takes out what pays for the next call, and puts it back."""
    author = world.author.account.address
    vault = world.avs.deployment.fee_vault
    truth = get_judge(world).truth
    truth.races.append(now())
    if world.history.stream_consumers:
        wei, *_ = view(world, "GasDeposits", GAS_DEPOSITS, "accountOf", author)
        await send(world, "GasDeposits", GAS_DEPOSITS, "withdraw", 2**256 - 1, author)
        yield
        await send(world, "GasDeposits", GAS_DEPOSITS, "deposit", author, wei=wei)
        return
    wei, *_ = view_vault(world, "accountOf", author)
    with truth.having(oracle.FUNDS_SPENT):
        await send(world, "AtCostVault", vault, "withdraw", ZERO_ADDRESS)
        yield
        await send(world, "AtCostVault", vault, "deposit", wei=wei)


@asynccontextmanager
async def delay_a_source(world, random):
    mock = world.apis.mock
    host = random.choice(sorted(PRICE_HOSTS))
    delay_s = random.choice((1, 4, 60))

    async def answer_late(request):
        await asyncio.sleep(delay_s * (request.url.host == host))
        return mock and mock(request)

    with changed(world.apis, mock=answer_late):
        yield


@asynccontextmanager
async def revert_targets(world, random, revert=KINDS["targets revert"].cause):
    truth = get_judge(world).truth
    truth.races.append(now())
    with truth.having(oracle.TARGET_REVERTS):
        async with revert(world, random):
            yield


async def await_due_refresh(judge):
    return judge.tables.refresh_due_at - MINUTE


async def withhold_tables(judge):
    """The fault begins just before the latest table becomes too old for a start."""
    judge.tables.is_withheld = True
    return judge.tables.latest_at + judge.tables.usable_age_s - MINUTE


@asynccontextmanager
async def bring_a_table_late(world, random):
    yield
    tables = get_judge(world).tables
    tables.is_withheld = False
    await tables.publish()


async def propose_a_release(judge):
    return await judge.world.author.propose_release() + DAY


@asynccontextmanager
async def finish_the_upgrade_late(world, random):
    """The policy has admitted a release, and `status` must warn until the author registers it."""
    yield
    for health in await world.status.read():
        if Reason.VERSION_NOT_TRUSTED not in [problem.reason for problem in health.problems]:
            raise CheckError(
                "hidden upgrade", "`status` does not warn that the policy will retire the running version."
            )
    await world.author.switch_release()


def has_streams(project):
    return any(phase.is_stream for definition in project.definitions.values() for phase in definition.phases)


def has_sources(project):
    return set(PRICE_HOSTS) <= set(project.permissions.hosts)


def has_stream_forwarder(project):
    phases = (phase for definition in project.definitions.values() for phase in definition.phases)
    return any(phase.is_stream and phase.consumer for phase in phases)


def with_parts(name, parts):
    return {name: replace(KINDS[name], parts=KINDS[name].parts | parts)}


FURTHER_KINDS = {
    **with_parts("the bus is down", BUS),
    **with_parts("endpoints fail", ENDPOINTS),
    **with_parts(UPGRADE, RELEASES),
    "targets revert": replace(KINDS["targets revert"], cause=revert_targets),
    "two operators reboot in turn": FaultKind(reboot_operators_in_turn, parts=OPERATORS),
    "all machines fail": FaultKind(
        fail_all_machines,
        (5 * MINUTE, 30 * MINUTE),
        is_obstacle=True,
        is_visible=True,
        parts=OPERATORS | AGGREGATORS,
    ),
    "the bus loses its data": FaultKind(wipe_the_bus, (MINUTE, 30 * MINUTE), is_obstacle=True, parts=BUS),
    "one endpoint fails": FaultKind(
        fail_one_endpoint, (MINUTE, 30 * MINUTE), parts=ENDPOINTS | OPERATORS | AGGREGATORS
    ),
    "the quorum is lost for days": FaultKind(
        lose_the_quorum, (2 * DAY,), is_obstacle=True, is_visible=True, parts=ENDPOINTS, concerns=has_streams
    ),
    "an operator leaves": FaultKind(let_operators_leave(1), (HOUR, 2 * DAY), parts=OPERATORS | TABLES),
    "two operators leave": FaultKind(let_operators_leave(2), (HOUR, 2 * DAY), parts=OPERATORS | TABLES),
    "stake moves": FaultKind(move_stake, (HOUR, 12 * HOUR), parts=TABLES),
    "aggregators change their accounts": FaultKind(change_accounts, parts=AGGREGATORS),
    "the author runs out of money": FaultKind(withdraw_the_money, (8 * MINUTE, 2 * HOUR), is_obstacle=True),
    "a source is slow": FaultKind(delay_a_source, (10 * MINUTE, 6 * HOUR), parts=APIS, concerns=has_sources),
    UNFINISHED_UPGRADE: FaultKind(
        finish_the_upgrade_late, (HOUR,), parts=RELEASES, concerns=has_stream_forwarder
    ),
}
TABLE_KINDS = {
    "own": {
        MISSED_REFRESH: replace(
            KINDS["all aggregators are down"],
            lengths_s=(TRANSPORT_GRACE_S + 20 * MINUTE, 9 * HOUR),
            parts=AGGREGATORS | TABLES,
        )
    },
    "eigenlayer": {
        MISSED_TABLE: FaultKind(bring_a_table_late, (HOUR, 20 * HOUR), is_obstacle=True, parts=TABLES)
    },
}
PREPARATIONS = {
    MISSED_REFRESH: await_due_refresh,
    MISSED_TABLE: withhold_tables,
    UNFINISHED_UPGRADE: propose_a_release,
}
"""For some faults, a function of the judge that prepares it, and returns the time at which it must begin."""
