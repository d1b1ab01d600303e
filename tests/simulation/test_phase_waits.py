"""The test kit waits for single phases, and shows why a mock consumer failed."""

import pytest
from support.waiting import eventually, on_virtual_time

from hourglass import Context, Workflow, delivered, result_above
from hourglass.testing.consumers import DeliveredResult
from hourglass.testing.network import memory_network
from hourglass.workflow.execution.state import PhaseStatus

FEED = "0x" + "0a" * 20
desk = Workflow("desk")


@desk.immediate(operator_set=1, threshold="66.67%", timeout=60, deliver_to=FEED)
async def size(ctx: Context) -> int:
    return len(ctx.payload)


@desk.conditional(
    after=[size],
    when=result_above(size, 9),
    skip_if_unmet=True,
    operator_set=1,
    threshold="66.67%",
    timeout=60,
)
async def large(ctx: Context) -> bool:
    return True


@desk.conditional(after=[size], when=delivered(size), operator_set=1, threshold="66.67%", timeout="1h")
async def confirm(ctx: Context) -> bool:
    return True


def closed_market(result: DeliveredResult) -> None:
    raise KeyError(f"no market {result.value}")


@on_virtual_time
async def test_waits_for_results_and_statuses_while_the_execution_runs() -> None:
    async with memory_network(desk, [1] * 3, consumers={FEED: closed_market}) as network:
        execution = await network.execute(b"four")
        assert await network.completed(execution, size) == 4
        await network.reached(execution, size, PhaseStatus.ACTIVE)  # in an earlier block
        await network.reached(execution, confirm, "active")
        network.ledger.advance(61)
        await network.reached(execution, large, "SKIPPED", timeout_s=5)
        with pytest.raises(ValueError, match=r"'large' can no longer become COMPLETED.*'large' SKIPPED"):
            await network.completed(execution, large)
        with pytest.raises(TimeoutError, match="'confirm' ACTIVE"):
            await network.completed(execution, confirm, timeout_s=0.05)
        with pytest.raises(ValueError, match="'DONE' is not a phase status: use one of PENDING"):
            await network.reached(execution, size, "DONE")
        network.ledger.advance(3_601)
        await network.reached(execution, confirm, "TIMED_OUT", timeout_s=5)


@on_virtual_time
async def test_failed_assertion_shows_the_consumer_traceback(caplog: pytest.LogCaptureFixture) -> None:
    async def authors_test() -> None:
        async with memory_network(desk, [1] * 3, consumers={FEED: closed_market}) as network:
            await network.completed(await network.execute(b"four"), size)
            await eventually(lambda: network.consumer_errors)
            raise AssertionError("the market has no outcome")

    with pytest.raises(AssertionError) as failure:
        await authors_test()
    (note,) = failure.value.__notes__
    assert "in closed_market" in note
    assert "KeyError: 'no market 4'" in note
    assert caplog.text.count("The mock consumer of 'size' raised") == 1
