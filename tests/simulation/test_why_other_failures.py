"""`hourglass why` shows a handler's error although the execution has moved on from it."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock, patch

import pytest
from simulation.virtual_http import on_virtual_time_with_http
from support.waiting import eventually
from unit.cli.executions.test_recovery import STUCK

from hourglass import Context, PermanentError, Workflow, at_time
from hourglass.chain.calls import CancelExecution
from hourglass.cli.executions import explaining
from hourglass.cli.executions.story import Story
from hourglass.cli.executions.why import why
from hourglass.reasons import Reason
from hourglass.records.event_log import EventLog
from hourglass.records.names import NO_NAMES
from hourglass.records.sources import Sources
from hourglass.testing.fakes.bus import MemoryBus
from hourglass.testing.network import ADMIN, MemoryNetwork, memory_network
from hourglass.workflow.identifiers import ExecutionId

HOUR = 3_600


def new_workflow() -> Workflow:
    return Workflow("flow", operator_set=1, threshold="66%")


async def work(ctx: Context) -> int:
    raise PermanentError("the migration failed")


async def buggy(ctx: Context) -> int:
    raise ValueError("a bug")


async def finish(ctx: Context) -> int:
    return 1


@asynccontextmanager
async def refused(flow: Workflow) -> AsyncIterator[tuple[MemoryNetwork, ExecutionId]]:
    """Start an execution, and wait for the operator's first refusal."""
    async with memory_network(flow, weights=(1,)) as network:
        execution = await network.execute()
        await eventually(lambda: network.refusals(execution))
        yield network, execution


async def explain(
    network: MemoryNetwork, execution: ExecutionId, phase: str | None = None, deliveries: Any = None
) -> dict[str, Any]:
    """Return the command's JSON, with the in-memory network as its sources."""
    log, urls = (
        EventLog(network.chain),
        [f"http://127.0.0.1:{node.port}" for node in network.aggregator_nodes],
    )
    await log.read()
    records = nullcontext((network.chain, log, Sources(urls, bus=MemoryBus(network.hub, 0.2))))
    with patch.multiple(
        explaining,
        log_files=Mock(),
        resolve_execution_id=AsyncMock(return_value=execution),
        open_records=Mock(return_value=records),
        find_task_attempt=AsyncMock(return_value=None),
        Story=Mock(read=AsyncMock(return_value=Story(log, log.execution(execution), deliveries, NO_NAMES))),
        _read_departures=AsyncMock(return_value=None),
    ):
        context = Mock(network=SimpleNamespace(chain=None, names={}))
        return await explaining.explain(context, execution.hex(), phase, None, ())


async def explain_end(flow: Workflow, phase: str | None = None, deliveries: Any = None) -> dict[str, Any]:
    async with refused(flow) as (network, execution):
        network.ledger.advance(HOUR + 1)
        await eventually(
            lambda: network.status(execution, 0).name != "ACTIVE" or network.attempt(execution, 0) > 1
        )
        await network.ended(execution)
        return await explain(network, execution, phase, deliveries)


def list_failures(row: dict[str, Any]) -> list[tuple[int, int, str]]:
    return [(each["phase"], each["attempt"], each["cause"]) for each in row.get("failures", ())]


@pytest.mark.parametrize("is_conditional", [False, True])
@on_virtual_time_with_http
async def test_a_phase_that_was_given_up_is_the_cause(is_conditional: bool, capsys) -> None:
    flow = new_workflow()
    first = flow.immediate(timeout=HOUR, on_failure="continue")(work)
    (flow.when(first > 0) if is_conditional else flow.immediate(after=[first], timeout=HOUR))(finish)
    row = await explain_end(flow)
    assert (row["cause"], list_failures(row)) == ("permanent_error", [(0, 1, "permanent_error")])
    assert not row["advice"].startswith("Nothing to do")
    with patch.object(explaining, "explain", AsyncMock(return_value=row)):
        await why(Mock(), "0x")
    assert "the migration failed" in " ".join(capsys.readouterr().out.split())


@on_virtual_time_with_http
async def test_a_phase_that_was_given_up_does_not_hide_a_failed_delivery() -> None:
    flow = new_workflow()
    flow.immediate(after=[flow.immediate(timeout=HOUR, on_failure="continue")(work)], timeout=HOUR)(finish)
    row = await explain_end(flow, deliveries={1: (STUCK,)})
    assert (row["cause"], list_failures(row)) == (STUCK.failure_reason.code, [(0, 1, "permanent_error")])


@pytest.mark.parametrize(
    ("reason", "expected"),
    [(Reason.CONDITION_RULED_OUT, []), (Reason.TABLE_UNAVAILABLE, [(1, None, "table_unavailable")])],
)
@on_virtual_time_with_http
async def test_a_phase_that_could_not_start_is_shown_unless_its_condition_was_false(reason, expected) -> None:
    flow = new_workflow()
    first = flow.immediate(timeout=HOUR)(finish)
    gate = flow.conditional(when=first > 5, after=[first], timeout=HOUR, on_failure="continue", name="gate")(
        finish
    )
    flow.immediate(after=[gate], timeout=HOUR, name="last")(finish)
    async with memory_network(flow, weights=(1,)) as network:
        await network.ended(execution := await network.execute())
        with patch("hourglass.records.explanation.reason_for_failed_start", return_value=reason):
            assert list_failures(await explain(network, execution)) == expected


@on_virtual_time_with_http
async def test_a_phase_that_a_fallback_replaced_is_shown_but_is_no_cause() -> None:
    flow = new_workflow()
    flow.immediate(timeout=HOUR, on_failure="finish")(buggy)
    flow.immediate(timeout=HOUR)(finish)
    row = await explain_end(flow)
    assert (row["cause"], list_failures(row)) == (None, [(0, 1, "handler_failed")])
    assert "a bug" in str(row["failures"])


@pytest.mark.parametrize("phase", [None, "flaky"])
@on_virtual_time_with_http
async def test_an_attempt_that_was_retried_is_shown_but_is_no_cause(phase: str | None) -> None:
    flow = new_workflow()

    @flow.immediate(timeout=HOUR, attempts=2)
    async def flaky(ctx: Context) -> int:
        return await (buggy if ctx.attempt == 1 else finish)(ctx)

    row = await explain_end(flow, phase)
    assert (row["cause"], list_failures(row)) == (None, [(0, 1, "handler_failed")])
    assert "a bug" in str(row["failures"])


@on_virtual_time_with_http
async def test_attempts_with_the_same_error_are_shown_once() -> None:
    flow = new_workflow()
    flow.immediate(timeout=HOUR, attempts=2)(buggy)
    async with refused(flow) as (network, execution):
        network.ledger.advance(HOUR + 1)

        async def explain_second_attempt() -> dict[str, Any] | None:
            row = await explain(network, execution)
            return row if (row["attempt"], row["cause"]) == (2, "handler_failed") else None

        assert list_failures(await eventually(explain_second_attempt)) == []


@on_virtual_time_with_http
async def test_each_wait_that_was_skipped_by_an_error_is_shown() -> None:
    def broken_condition(ctx: Context) -> Any:
        raise KeyError("no such market")

    flow = new_workflow()
    waits = [
        flow.conditional(when=when, timeout=HOUR, skip_if_unmet=True, name=f"wait{number}")(handler)
        for number, (when, handler) in enumerate(
            [
                (at_time(1), buggy),
                (broken_condition, finish),
                (at_time(1), work),
                (at_time(2**32 - 1), finish),
            ]
        )
    ]
    flow.immediate(after=waits, timeout=HOUR)(finish)
    async with refused(flow) as (network, execution):

        async def has_all_errors() -> bool:
            return len(list_failures(await explain(network, execution))) == 2

        await eventually(has_all_errors)
        network.ledger.advance(HOUR + 1)
        await network.reached(execution, flow.phases[-1], "COMPLETED")
        row = await explain(network, execution)
    assert (row["phase"], row["cause"]) == (0, "handler_failed")
    assert [failure[0] for failure in list_failures(row)] == [1, 2]
    for error in ("a bug", "no such market", "the migration failed"):
        assert error in str(row)


@on_virtual_time_with_http
async def test_a_cancelled_execution_keeps_its_handlers_error() -> None:
    flow = new_workflow()
    flow.immediate(timeout=HOUR)(work)
    async with refused(flow) as (network, execution):
        network.ledger.send(CancelExecution(execution), ADMIN)
        row = await explain(network, execution)
    assert row["cause"] == "execution_cancelled"
    assert "the migration failed" in str(row["failures"])


@on_virtual_time_with_http
async def test_a_failing_phase_is_shown_beside_a_wait_with_an_earlier_deadline() -> None:
    flow = new_workflow()
    flow.conditional(when=at_time(2**32 - 1), timeout=HOUR)(finish)
    flow.immediate(timeout=2 * HOUR)(buggy)
    async with refused(flow) as (network, execution):
        await eventually(lambda: "handler_failed" in network.refusals(execution))
        row = await explain(network, execution)
    assert (row["phase"], list_failures(row)) == (0, [(1, 1, "handler_failed")])


@on_virtual_time_with_http
async def test_an_execution_without_errors_has_no_failures() -> None:
    flow = new_workflow()
    wait = flow.conditional(when=at_time(2**32 - 1), timeout=HOUR, skip_if_unmet=True)(finish)
    flow.immediate(after=[wait], timeout=HOUR, name="last")(finish)
    row = await explain_end(flow)
    assert (row["cause"], list_failures(row)) == (None, [])
