"""`reads_at`: a branch reads the block in which its dependency started, and its calls date from that block."""

import asyncio

import pytest
from support.waiting import on_virtual_time

from aggregator.work import speculation
from hourglass import Call, Context, Workflow, all_of, at_time, contract, stake_weighted_median
from hourglass.errors import DefinitionError
from hourglass.testing.network import memory_network
from hourglass.workflow.definition import read_dependency_of
from hourglass.workflow.release import with_release

FORWARDER = "0x" + "f0" * 20
POOL = contract("0x" + "11" * 20, abi="function pause(uint256 block);")


def build(condition=lambda price: price < 97, is_priced=None, tries=1, **options):
    guard = Workflow("guard", operator_set=1, threshold="66.67%")

    @guard.immediate(timeout="2m")
    async def other(ctx: Context) -> int:
        return 1

    @guard.coordination(timeout="2m", attempts=tries, reduce=stake_weighted_median)
    async def price(ctx: Context) -> int:
        await is_priced.wait()
        return 90

    options = {"calls_expire": "5m", "reads_at": price, "timeout": "5m", "deliver_to": FORWARDER} | options

    @guard.when(condition(price), **options | {"reads_at": other if options["reads_at"] == 0 else price})
    async def pause(ctx: Context) -> Call:
        return POOL.pause(ctx.chain.block)

    return guard, price, pause


@on_virtual_time
async def test_the_calls_are_decided_on_and_expire_from_the_dependencys_start() -> None:
    guard, price, pause = build(is_priced=(is_priced := asyncio.Event()))
    calls, is_open = [], False

    def forward(result):
        if not is_open:
            raise RuntimeError("paused")
        calls.append(result)

    async with memory_network(guard, weights=(1,), consumers={FORWARDER: forward}) as network:
        execution = await network.execute()
        started = await network.chain.phase(execution, price.index)
        network.ledger.advance(100)
        is_priced.set()
        assert await network.result(execution, pause) == POOL.pause(started.started_block)
        network.ledger.advance(220)
        is_open = True
        with pytest.raises(TimeoutError):
            await network.delivered(execution, pause, timeout_s=60)
    assert calls == []


@pytest.mark.parametrize(
    "reads_early", [False, True], ids=["its predicted deadline passes", "its call expires"]
)
@on_virtual_time
async def test_a_branch_that_was_signed_before_an_outage_acts_after_it(reads_early, monkeypatch) -> None:
    monkeypatch.setattr(speculation, "MIN_BLOCK_TIME_S", 0.0)
    guard, is_priced, calls = Workflow("guard", operator_set=1, threshold="66.67%"), asyncio.Event(), []

    @guard.coordination(timeout="2m", attempts=5, reduce=stake_weighted_median)
    async def price(ctx: Context) -> int:
        await is_priced.wait()
        return 90

    @guard.when(price < 97, calls_expire="5m", deliver_to=FORWARDER, reads_at=price if reads_early else None)
    async def pause(ctx: Context) -> Call:
        return POOL.pause(0)

    async with memory_network(guard, weights=(1,), consumers={FORWARDER: calls.append}) as network:
        for _ in range(40):  # the aggregator learns the block time
            await asyncio.sleep(12)
            network.ledger.mine(12)
        await network.execute()
        network.ledger.drop_transactions = True
        is_priced.set()
        await asyncio.sleep(10)
        network.ledger.advance(420)
        network.ledger.drop_transactions = False
        for _ in range(20):
            await asyncio.sleep(5)
            network.ledger.advance(5)
    assert [call.value for call in calls] == [POOL.pause(0)]


@on_virtual_time
async def test_a_decision_that_an_outage_has_outlasted_fails_the_execution() -> None:
    guard, price, pause = build(is_priced=(is_priced := asyncio.Event()), timeout="1m")
    calls = []
    async with memory_network(guard, weights=(1,), consumers={FORWARDER: calls.append}) as network:
        execution = await network.execute()
        network.ledger.advance(100)
        is_priced.set()
        await network.completed(execution, price)
        for seconds in (300, 61, 61):
            network.ledger.advance(seconds)
            await asyncio.sleep(5)
        assert (await network.ended(execution)).status.name == "FAILED"
        assert (network.status(execution, pause.index).name, calls) == ("TIMED_OUT", [])


def test_a_release_keeps_the_marker_and_other_metadata_has_none() -> None:
    definition = build()[0].compile()
    for phases in (definition.phases, with_release(definition, bytes(32)).phases):
        assert [read_dependency_of(phase.metadata) for phase in phases] == [None, None, 1]


@pytest.mark.parametrize(
    ("options", "remedy"),
    [
        ({"reads_at": 0}, "must name one of their phases"),
        ({"condition": lambda price: all_of(price < 97, at_time(1))}, "compares results only"),
        ({"condition": lambda price: lambda ctx: price < 97, "after": ["price"]}, "compares results only"),
        ({"tries": 2, "attempts": 1}, "give it at least two"),
        ({"calls_expire": 179}, "a longer `calls_expire`"),
        ({"calls_expire": "2m"}, "a longer `calls_expire`"),
        ({"calls_expire": "never"}, "a longer `calls_expire`"),
        ({"calls_expire": None}, "a longer `calls_expire`"),
    ],
)
def test_calls_that_the_dependencys_start_cannot_date_are_rejected(options, remedy) -> None:
    with pytest.raises(DefinitionError, match=remedy):
        build(**options)
