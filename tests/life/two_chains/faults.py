"""The faults of a life on two chains. Each fault of the destination chain brings a new table with it."""

from contextlib import ExitStack, asynccontextmanager
from dataclasses import replace

from support.chain.transactions import enqueue

from hourglass.avs.deployment import MACHINE
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.own import BN254_VERIFIER
from hourglass.localnet.deployment import BALANCE_WEI
from hourglass.operations.review.forecast import SPIKE_BASE_FEE_WEI
from hourglass.testing.life.avs import _derive_account
from hourglass.testing.life.chain.ledger import USUAL_BASE_FEE_WEI
from hourglass.testing.life.failures import CheckError
from hourglass.testing.life.faults import KINDS, OPERATORS, FaultKind, switched_off
from hourglass.testing.life.obstacles import Obstacle
from hourglass.workflow.identifiers import Address
from life.call_events import changed
from life.chain import now
from life.launch import BLOCK_S, DAY, HOUR, MINUTE
from life.real.contracts import send
from life.real.faults import FURTHER_KINDS, TABLE_KINDS, TABLES, change_accounts, get_judge, lose_the_quorum
from life.real.tables import OwnTables
from life.two_chains.handovers import LOW_BALANCE_ALERT

DESTINATION = frozenset({"destination"})
REORG_BLOCKS = 3
SHORT_OUTAGE = "the destination is unreachable for hours"
LONG_OUTAGE = "the destination is unreachable for days"
LAG = "an endpoint of the destination lags"
REORG = "a reorg removes a handover"
SPIKE = "gas costs 100 gwei on the destination"
EMPTY_VERIFIER = "the destination's verifier is empty"
EARLY_EXIT = "two operators leave, and stop their agents too early"
UNRELATED = (
    *("APIs return errors", "APIs are unreachable", "prices move", "a source is slow", "targets revert"),
    *("another service has a burst", "a release is published", "an upgrade is left unfinished"),
    "the author runs out of money",
)
"""The faults that concern only the service. Without them, each other fault comes once in 90 days."""


def with_new_table(cause):
    @asynccontextmanager
    async def cause_and_provoke(world, random):
        async with cause(world, random):
            await get_judge(world).tables.provoke_table()
            yield

    return cause_and_provoke


@asynccontextmanager
async def fail_endpoints(world, random):
    with ExitStack() as stack:
        for endpoint in get_judge(world).destination.endpoints:
            stack.enter_context(changed(endpoint, is_down=True))
        yield


@asynccontextmanager
async def delay_an_endpoint(world, random):
    endpoint = random.choice(get_judge(world).destination.endpoints)
    with changed(endpoint, lag_blocks=random.choice((2, 15))):
        yield


@asynccontextmanager
async def raise_the_base_fee(world, random):
    ledger = get_judge(world).destination.ledger
    ledger.set_base_fee(SPIKE_BASE_FEE_WEI)
    yield
    ledger.set_base_fee(USUAL_BASE_FEE_WEI)


@asynccontextmanager
async def remove_a_handover(world, random):
    """Every transaction is reorged out, a few blocks after its own, until one of them was a handover."""
    judge = get_judge(world)
    ledger = judge.destination.ledger
    await judge.tables.provoke_table()
    ledger.forks_at_next_transaction = True
    while judge.tables.missing or ledger.fork is not None:
        await world.clock.wait_for_block()
        if ledger.fork is None:
            continue
        obstacle = Obstacle(now(), now() + REORG_BLOCKS * BLOCK_S)
        world.obstacles.past_and_present.append(obstacle)
        await world.clock.until(obstacle.end - 1)
        dropped = ledger.reorganize()
        judge.destination.dropped += [(now(), Address.parse(receipt["from"])) for receipt in dropped]
        judge.log(f"  destination: a reorg drops {len(dropped)} transactions")
        if any(map(judge.destination.find_handovers, dropped)):
            break
        ledger.forks_at_next_transaction = True
    ledger.forks_at_next_transaction = False
    await judge.tables.wait_for_handovers()
    yield


@asynccontextmanager
async def empty_the_verifier(world, random):
    """The owner withdraws the balance, and funds the verifier before the next story if an alert fires."""
    judge = get_judge(world)
    destination = judge.destination
    start = now()
    admin = world.avs.deployment.admin.address
    data = load_contract(BN254_VERIFIER).encode_call(
        "withdraw", destination.read_balance(destination.verifier), admin
    )
    call = {"from": str(admin), "to": str(destination.verifier), "data": "0x" + data.hex()}
    await enqueue(destination.chain, call)
    yield
    await judge.tables.wait_for_handovers()
    handed_over_at = now()
    while not any(firing.text == LOW_BALANCE_ALERT and firing.at > start for firing in judge.alerts.firings):
        if now() > world.obstacles.find_deadline(handed_over_at, HOUR):
            raise CheckError("hidden balance", "No alert names the destination's empty verifier.")
        await world.clock.sleep(3 * MINUTE)


@asynccontextmanager
async def leave_too_early(world, random):
    """The leavers start their agents again once the owner has asked them to, and rejoin later."""
    judge = get_judge(world)
    leaving = random.sample(world.operators, 2)
    judge.truth.retired.update(leaving)
    await OwnTables.remove(judge.tables, leaving)
    async with switched_off(leaving):
        yield
    await judge.tables.wait_for_handovers()
    judge.truth.retired.clear()
    await judge.tables.readmit(leaving)


@asynccontextmanager
async def move_stake(world, random):
    """The faults and the stories move the same operator's stake, so that no two moves add up."""
    yield
    await get_judge(world).tables.provoke_table()


@asynccontextmanager
async def change_funded_accounts(world, random):
    """The destination's gas deposit holds a copy of the allowlist, so the author publishes again first."""
    addresses = [machine.address for machine in world.aggregators]
    successors = [_derive_account(f"successor of {address}").address for address in addresses]
    for successor in successors:
        await get_judge(world).destination.chain.fund(successor, BALANCE_WEI)
    await send(world, MACHINE, world.avs.deployment.state_machine, "setAggregators", addresses + successors)
    await world.author.switch_release()
    async with change_accounts(world, random):
        yield


def list_kinds():
    """Return the faults by their names."""
    kinds = KINDS | FURTHER_KINDS | TABLE_KINDS["own"]
    causes = {"stake moves": move_stake, "aggregators change their accounts": change_funded_accounts}
    outage = FaultKind(with_new_table(fail_endpoints), is_obstacle=True, parts=DESTINATION)
    return {
        **{name: kind for name, kind in kinds.items() if name not in UNRELATED},
        **{name: replace(kinds[name], cause=cause) for name, cause in causes.items()},
        # Without a stream, `status` has nothing to show until an event waits.
        "the quorum is lost for days": FaultKind(
            with_new_table(lose_the_quorum),
            (2 * DAY,),
            is_obstacle=True,
            parts=kinds["the quorum is lost for days"].parts,
        ),
        EARLY_EXIT: FaultKind(leave_too_early, (3 * HOUR, DAY), is_obstacle=True, parts=OPERATORS | TABLES),
        SHORT_OUTAGE: replace(outage, lengths_s=(HOUR, 6 * HOUR)),
        LONG_OUTAGE: replace(outage, lengths_s=(2 * DAY, 5 * DAY)),
        LAG: FaultKind(with_new_table(delay_an_endpoint), (HOUR,), parts=DESTINATION),
        REORG: FaultKind(remove_a_handover, parts=DESTINATION),
        SPIKE: FaultKind(
            with_new_table(raise_the_base_fee), (40 * MINUTE, 3 * HOUR), is_obstacle=True, parts=DESTINATION
        ),
        EMPTY_VERIFIER: FaultKind(with_new_table(empty_the_verifier), (HOUR,), parts=DESTINATION),
    }
