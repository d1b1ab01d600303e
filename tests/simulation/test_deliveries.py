"""Results that go to contracts, in the network that authors test with: Python functions play the contracts."""

import asyncio

import pytest
from support.waiting import eventually, on_virtual_time

from hourglass import Context, Workflow, delivered
from hourglass.testing.consumers import DeliveredResult
from hourglass.testing.network import memory_network
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address

FEED, OTHER = Address(b"\xfe" * 20), "0x" + "0a" * 20
ORACLE = Workflow("oracle")


@ORACLE.immediate(operator_set=1, threshold="66.67%", timeout=60, deliver_to=FEED)
async def update(ctx: Context) -> int:
    return len(ctx.payload)


@ORACLE.conditional(after=[update], when=delivered(update), operator_set=1, threshold="66.67%", timeout=3_600)
async def validate(ctx: Context) -> bool:
    return ctx.result(update) > 0


@on_virtual_time
async def test_a_function_acts_on_each_result_once_and_then_the_phase_that_waits_for_it_goes_on() -> None:
    given: list[DeliveredResult] = []
    async with memory_network(ORACLE, aggregators=2, consumers={str(FEED): given.append}) as network:
        for payload in (b"one", b"three"):
            execution = await network.execute(payload)
            assert await network.result(execution, validate)
            assert (given[-1].value, given[-1].certified.execution_id) == (len(payload), execution)
    assert [result.certified.payload for result in given] == [b"one", b"three"]


@on_virtual_time
async def test_a_function_that_raises_is_called_again_and_says_why_a_test_waits() -> None:
    given: list[DeliveredResult] = []
    tried, is_closed = asyncio.Event(), True

    def feed(result: DeliveredResult) -> None:
        tried.set()
        if is_closed:
            raise ValueError("the market is closed")
        given.append(result)

    async with memory_network(ORACLE, consumers={FEED: feed}) as network:
        execution = await network.execute(b"seven")
        await tried.wait()
        await eventually(lambda: "condition_unmet" in network.refusals(execution))
        with pytest.raises(TimeoutError) as waited:
            await network.delivered(execution, update, timeout_s=0.1)
        assert "The consumer of 'update' failed: ValueError: the market is closed." in str(waited.value)
        assert "'validate': condition_unmet. The phase waits until the result of phase 0" in str(waited.value)
        is_closed = False
        assert await network.result(execution, validate)
    assert [result.value for result in given] == [5]


@on_virtual_time
async def test_a_contract_that_nobody_plays_takes_everything() -> None:
    async with memory_network(ORACLE) as network:
        execution = await network.execute(b"seven")
        assert (await network.ended(execution)).status is ExecutionStatus.COMPLETED


@on_virtual_time
async def test_a_test_cannot_play_a_contract_that_gets_nothing_or_one_that_has_to_be_awaited() -> None:
    async def feed(result: DeliveredResult) -> None: ...

    for consumers, complaint in (
        ({OTHER: print}, "no phase has that address as `deliver_to`"),
        ({FEED: feed}, "`def`"),
    ):
        with pytest.raises(ValueError, match=complaint):
            async with memory_network(ORACLE, consumers=consumers):
                pass


def test_phase_that_awaits_a_delivery_continues_before_its_next_poll() -> None:
    """The condition is polled every 12 s, and the delivery succeeds halfway between two polls."""
    accepted_at: list[float] = []

    async def scenario() -> float:
        clock = asyncio.get_running_loop().time

        def feed(_: DeliveredResult) -> None:
            if clock() < 5:
                raise ValueError("the market is closed")
            accepted_at.append(clock())

        async with memory_network(ORACLE, [1], consumers={FEED: feed}) as network:
            assert await network.result(await network.execute(b"seven"), validate)
            return clock() - accepted_at[-1]

    assert run_simulated(scenario, seed=0) < 2
