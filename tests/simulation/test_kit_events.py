"""The test kit starts an execution only for an event that would start one, and gives the event a transaction."""

import pytest
from support.waiting import on_virtual_time

from hourglass import Context, Workflow, chain_event, contract
from hourglass.testing.event_triggers import build_starting_log
from hourglass.testing.fakes.chain.ledger import THIRD_PARTY
from hourglass.testing.network import memory_network
from hourglass.workflow.encoding.abi_signatures import parse_event_signature
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address
from hourglass.workflow.limits import MAX_RESULT_BYTES
from hourglass.workflow.starting_event import MAX_DATA_BYTES

ALICE, BOB, POOL = (Address(bytes([byte]) * 20) for byte in (0xA1, 0xB2, 0x70))
TRANSFER = "Transfer(address,address,uint256)"
pool = contract(
    POOL,
    abi="event Withdrawn(address indexed by, uint256 amount); event Paused(); event Note(bytes text);",
)


def new_workflow() -> Workflow:
    return Workflow("flow", operator_set=1, threshold="66.67%")


def build_log(workflow, event, *arguments, emitter=POOL):
    return build_starting_log(workflow, emitter, parse_event_signature(event), arguments)


@pytest.mark.parametrize(
    ("emitter", "event", "arguments", "reason"),
    [
        (POOL, pool.Withdrawn, (ALICE, 999), "amount is 999, but `at_least` is 1,000"),
        (POOL, pool.Withdrawn, (BOB, 1_000), "do not match the filters"),
        (BOB, pool.Withdrawn, (ALICE, 1_000), f"names the contract {POOL}"),
        (POOL, pool.Paused, (), "no `on_event` names this event"),
        (POOL, pool.Withdrawn, (ALICE,), "takes 2 arguments"),
    ],
)
def test_an_event_that_matches_no_rule_is_rejected(emitter, event, arguments, reason):
    flow = new_workflow()
    flow.on_event(pool, pool.Withdrawn(by=ALICE), at_least=1_000)
    assert build_log(flow, pool.Withdrawn, ALICE, 1_000)
    with pytest.raises(ValueError, match=reason):
        build_log(flow, event, *arguments, emitter=emitter)


def test_any_rule_may_match_and_a_filter_for_zero_is_no_wildcard():
    flow = new_workflow()
    flow.on_event(pool, pool.Withdrawn(by=ZERO_ADDRESS))
    flow.on_event(pool, pool.Withdrawn, at_least=1_000)
    assert build_log(flow, pool.Withdrawn, ZERO_ADDRESS, 1)
    assert build_log(flow, pool.Withdrawn, ALICE, 1_000)
    with pytest.raises(ValueError, match=r"filters.*at_least"):
        build_log(flow, pool.Withdrawn, ALICE, 1)


@pytest.mark.parametrize(
    ("event", "leading"),
    [
        (TRANSFER, (ALICE, BOB)),
        ("Paid(uint256)", ()),
        ("Deposit(uint256,uint256)", (7,)),
        ("Swap(address,address,address,uint256)", (ALICE, BOB, POOL)),
    ],
)
def test_without_indexed_marks_the_amount_is_logged_as_data(event, leading):
    flow = new_workflow()
    flow.on_event(POOL, event, at_least=50)
    log = build_log(flow, event, *leading, 50)
    assert (len(log.topics), int.from_bytes(log.data)) == (1 + len(leading), 50)
    assert parse_event_signature(event).decode_args(log.topics, log.data) == (*leading, 50)
    with pytest.raises(ValueError, match="at_least"):
        build_log(flow, event, *leading, 49)


@pytest.mark.parametrize("has_rule", [True, False])
def test_an_event_that_is_too_long_is_rejected(has_rule):
    flow = new_workflow()
    if has_rule:
        flow.on_event(pool, pool.Note)
    assert len(build_log(flow, pool.Note, bytes(MAX_DATA_BYTES - 64)).data) == MAX_DATA_BYTES
    with pytest.raises(ValueError, match="bytes of data"):
        build_log(flow, pool.Note, bytes(MAX_DATA_BYTES - 63))


def test_a_workflow_that_only_a_timer_starts_takes_no_event():
    flow = new_workflow()
    flow.every("1h")
    with pytest.raises(ValueError, match="no `on_event`"):
        build_log(flow, pool.Paused)


@on_virtual_time
async def test_only_a_matching_event_runs_and_handlers_find_its_transaction():
    flow = new_workflow()
    flow.on_event(pool, pool.Withdrawn, at_least=1_000)

    @flow.conditional(when=chain_event(pool, pool.Paused), timeout="1m")
    async def senders(ctx: Context) -> list[str]:
        started = await ctx.chain.transaction(ctx.event.transaction_hash)
        awaited = await ctx.chain.transaction(ctx.awaited.transaction_hash)
        assert (started.to, started.block, started.block_hash) == (
            POOL,
            ctx.event.block,
            ctx.event.block_hash,
        )
        assert [event.args(pool.Withdrawn).amount for event in started.events] == [5_000]
        return [str(started.sender), str(awaited.sender)]

    async with memory_network(flow, weights=(1,)) as network:
        head = network.ledger.head
        with pytest.raises(ValueError, match="at_least"):
            await network.execute_on(pool, pool.Withdrawn, ALICE, 5)
        assert network.ledger.head == head
        execution = await network.execute_on(pool, pool.Withdrawn, ALICE, 5_000, sender=BOB)
        await network.reached(execution, senders, "ACTIVE")
        network.log(pool, pool.Paused)
        assert await network.result(execution, senders) == [str(BOB), str(THIRD_PARTY)]

        network.log(pool, pool.Paused, sender=ALICE)
        (log,) = network.ledger.latest_block.logs
        assert (await network.chain.mined_transaction(log.tx_hash)).sender == ALICE
        network.ledger.reorg(1)
        assert await network.chain.mined_transaction(log.tx_hash) is None


@on_virtual_time
async def test_only_the_workflows_own_rule_and_a_possible_result_start_it():
    flow = new_workflow()
    own, other = flow.after("oracle", "price"), Workflow("other").after("oracle", "volume")

    @flow.immediate(timeout="1m")
    async def act(ctx: Context) -> int:
        return 1

    async with memory_network(flow, weights=(1,)) as network:
        with pytest.raises(ValueError, match="does not start after phase 'volume'"):
            await network.execute_after(other, 1)
        with pytest.raises(ValueError, match="at most"):
            await network.execute_after(own, bytes(MAX_RESULT_BYTES + 1))
