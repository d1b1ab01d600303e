"""A wait on the in-memory network ends with the handler's exception once a quorum is out of reach."""

from collections import Counter
from typing import Any

import pytest
from support.waiting import eventually, on_virtual_time

from hourglass import Context, PermanentError, Workflow, at_time
from hourglass.errors import HandlerError
from hourglass.testing.failing_handlers import MAX_FAILURES
from hourglass.testing.network import memory_network
from hourglass.workflow.execution.state import ExecutionStatus

COMMON: dict[str, Any] = {"operator_set": 1, "threshold": "66%", "timeout": 60}
NEVER_S = 1e6
"""Longer than any test may take."""


@pytest.mark.parametrize(("payload", "cause"), [(b"raise", KeyError), (b"float", HandlerError)])
@on_virtual_time
async def test_wait_ends_with_the_handlers_exception(payload: bytes, cause: type[Exception]) -> None:
    workflow = Workflow("failing")

    @workflow.immediate(**COMMON)
    async def scan(ctx: Context) -> int:
        values: dict[bytes, Any] = {b"float": 1.5}
        return values[ctx.payload]  # type: ignore[no-any-return]

    @workflow.immediate(**COMMON, after=[scan])
    async def act(ctx: Context) -> int:
        return 1

    async with memory_network(workflow, weights=(1, 1)) as network:
        execution = await network.execute(payload)
        with pytest.raises(TimeoutError, match="handler of 'scan' fails") as raised:
            await network.completed(execution, act, NEVER_S)
        assert isinstance(raised.value.__cause__, cause)
        network.ledger.advance(61)
        assert (await network.ended(execution)).status is ExecutionStatus.FAILED


@on_virtual_time
async def test_wait_ends_if_a_conditional_phases_handler_gave_up_before_it_began() -> None:
    workflow = Workflow("given up")

    @workflow.conditional(**COMMON, when=at_time(1))
    async def pay(ctx: Context) -> int:
        raise PermanentError("unknown account")

    async with memory_network(workflow, weights=(1,)) as network:
        execution = await network.execute()
        await eventually(lambda: "permanent_error" in network.refusals(execution))
        with pytest.raises(TimeoutError, match="handler of 'pay' fails") as raised:
            await network.ended(execution)
        assert isinstance(raised.value.__cause__, PermanentError)


@on_virtual_time
async def test_wait_survives_a_minority_a_transient_failure_and_an_unrelated_phase() -> None:
    workflow, calls = Workflow("recovering"), Counter[bytes]()

    @workflow.immediate(**COMMON)
    async def broken(ctx: Context) -> int:
        raise KeyError("volume")

    @workflow.immediate(**COMMON)
    async def flaky(ctx: Context) -> int:
        calls[ctx.operator] += 1
        # The first operator always fails. The others recover just in time.
        if ctx.operator == network.operators[0] or calls[ctx.operator] < MAX_FAILURES:
            raise ConnectionError
        return 7

    async with memory_network(workflow, weights=(1, 2, 2)) as network:
        assert await network.completed(await network.execute(), flaky) == 7


@on_virtual_time
async def test_wait_for_a_tick_or_a_task_ends_with_the_handlers_exception() -> None:
    workflow = Workflow("failing")

    @workflow.continuous(operator_set=1, threshold="66%", timeout="1h", interval=60, keep="latest")
    async def price(ctx: Context) -> int:
        raise KeyError("tick")

    @workflow.task
    async def digest(task: object) -> bytes:
        raise KeyError("task")

    async with memory_network(workflow, weights=(1, 1), tasks=True) as network:
        with pytest.raises(TimeoutError) as tick:
            await network.streamed(await network.execute(), price, timeout_s=NEVER_S)
        with pytest.raises(TimeoutError) as task:
            await network.task_ended(network.create_task(b"input"), NEVER_S)
    assert [repr(each.value.__cause__) for each in (tick, task)] == ["KeyError('tick')", "KeyError('task')"]
