"""The console shows what a waiting execution is doing, and marks a failing quorum. Runs on virtual time."""

import asyncio
import re
from collections.abc import Awaitable, Callable

import pytest

from aggregator.approvals import Approvals
from aggregator.console.execution_view import release_label
from aggregator.console.formats import OperatorNames
from aggregator.console.node_data import ConsoleData
from aggregator.console.pages import Pages
from hourglass import Context, Workflow, price_above
from hourglass.operations.releases.history import short_digest
from hourglass.workflow.release import with_release
from tests.simulation.keeper_network import QUORUM, Run, keeper, now, simulate

# The scripts name ticks and times from the stream's start.
pytestmark = pytest.mark.usefixtures("no_confirmations")


def monitor(read: Callable[[], int] = lambda: 0, verdict: int = 1) -> Workflow:
    workflow = Workflow("monitor")

    async def missing(ctx: Context) -> int:
        return read()

    @workflow.conditional(**QUORUM, timeout="1d", watch=missing, when=price_above(0), look_every="15s")
    async def pause(ctx: Context) -> int:
        return verdict

    return workflow


async def show(run: Run, at_s: float) -> tuple[str, str]:
    """Return the execution's state at this time, on which both pages must agree, and the execution's page."""
    await asyncio.sleep(at_s - now())
    node = run.node
    pages = Pages(
        ConsoleData(node.report, node.source, node.edges.changes, Approvals(node.source)), OperatorNames({})
    )
    await node.source.definitions.look_up([run.executions[0].workflow_id], 1)
    detail = await pages.render_execution(run.executions[0].execution_id)
    assert detail is not None
    listing, page = (await pages.render_execution_list({})).read().decode(), detail.read().decode()
    (state,) = {re.findall(r'class="badge \w+">.*?</svg>([^<]+)', html)[0] for html in (listing, page)}
    if state == "Idle":
        results = await pages.render_workflow(run.executions[0].workflow_id)
        assert results is not None
        assert b"no alarm" in results.read()
    assert ">v1<" in listing
    assert "<dt>Version</dt><dd>1</dd>" in page
    return state, page


def watch(served: Workflow | list[Workflow], script: Callable[[Run], Awaitable[None]]) -> None:
    simulate(served, 0, script)


def test_a_watch_is_marked_once_too_many_operators_fall_silent() -> None:
    async def script(run: Run) -> None:
        await asyncio.sleep(20)
        await run.network.agents[0].stop()
        assert (await show(run, 120))[0] == "Watching"
        await run.network.agents[1].stop()
        state, page = await show(run, 190)
        assert (state, 'id="failing"' in page) == ("Quorum failing", True)

    watch(monitor(), script)


def test_a_failing_watch_is_marked_until_it_recovers() -> None:
    def read() -> int:
        if now() < 40:
            raise ConnectionError("the source is down")
        return 0

    async def script(run: Run) -> None:
        assert [(await show(run, at_s))[0] for at_s in (35, 90)] == ["Quorum failing", "Watching"]

    watch(monitor(read), script)


def test_operators_that_sign_different_results_are_marked() -> None:
    async def script(run: Run) -> None:
        assert (await show(run, 30))[0] == "Quorum failing"

    watch([monitor(lambda: 1, verdict) for verdict in (1, 1, 2, 2, 2)], script)


def test_a_stream_that_ends_at_an_alarm_shows_watching_and_then_its_alarm() -> None:
    async def script(run: Run) -> None:
        assert (await show(run, 30))[0] == "Watching"
        assert (await show(run, 51))[0] == "Alarm"
        state, page = await show(run, 80)
        assert (state, "[7, 9]" in page.partition('id="phase-0"')[0]) == ("Completed", True)

    watch(keeper(rereads=True), script)


@pytest.mark.parametrize(("stopped", "expected"), [(0, "Idle"), (2, "Quorum failing")])
def test_a_stream_without_an_alarm_is_idle_only_if_a_quorum_watched(stopped: int, expected: str) -> None:
    async def script(run: Run) -> None:
        await asyncio.sleep(20)
        for agent in run.network.agents[:stopped]:
            await agent.stop()
        assert (await show(run, 90 if stopped else 190))[0] == expected

    watch(keeper(list, timeout=180), script)


def test_a_release_is_shown_by_the_prefix_that_the_commands_accept() -> None:
    plain = monitor().compile()
    assert release_label(plain) == ""
    assert release_label(with_release(plain, bytes(range(32)))) == short_digest(bytes(range(32)))
