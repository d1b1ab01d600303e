"""The stream that tells open pages when to look again, and a browser that does."""

import asyncio
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest
from aiohttp import ClientSession
from console.browser import Open
from console.scene import HELD, Scene
from playwright.async_api import expect
from support.waiting import TIMEOUT_S

from aggregator.console import routes
from aggregator.console.rendering import render_chunks

pytestmark = pytest.mark.asyncio(loop_scope="module")


async def test_a_node_that_stops_lets_go_of_open_pages(shown: Scene) -> None:
    async with ClientSession() as session, session.get(shown.url + "events") as stream:
        assert (await stream.content.readline()) == b"event: change\n"
        (node,) = shown.network.aggregators
        node.cancel()
        async with asyncio.timeout(TIMEOUT_S):
            await stream.read()
            await asyncio.wait([node])


async def test_more_pages_than_a_node_can_serve_are_told_so(
    shown: Scene, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(routes, "MAX_STREAMS", 1)
    async with ClientSession() as session, session.get(shown.url + "events") as first:
        await first.content.readline()
        async with session.get(shown.url + "events") as second:
            assert (first.status, second.status) == (200, 503)


async def test_head_request_for_an_event_stream_opens_no_watcher(shown: Scene) -> None:
    async with (
        asyncio.timeout(TIMEOUT_S),
        ClientSession() as session,
        session.head(shown.url + "events") as answer,
    ):
        assert answer.status == 405
    assert shown.network.aggregator_nodes[0].edges.changes.watcher_count == 0


async def test_a_proxy_is_told_to_pass_each_event_on_at_once(shown: Scene) -> None:
    async with ClientSession() as session, session.get(shown.url + "events") as stream:
        assert stream.headers["X-Accel-Buffering"] == "no"


async def test_however_many_want_a_page_the_nodes_own_work_has_its_turn_after_each(
    shown: Scene, monkeypatch: pytest.MonkeyPatch
) -> None:
    turn, made_in = 0, []

    def made(*values: Any, **named: Any) -> Iterator[str]:
        made_in.append(turn)
        return render_chunks(*values, **named)

    monkeypatch.setattr("aggregator.console.pages.render_chunks", made)
    async with ClientSession() as session:
        wanted = asyncio.gather(*(session.get(shown.url + "operators") for _ in range(50)))
        while not wanted.done():
            turn += 1
            await asyncio.sleep(0)
        assert {answer.status for answer in await wanted} == {200}
    assert max(Counter(made_in).values()) <= 2


@pytest.mark.processes
async def test_a_phase_is_seen_to_complete_without_another_look(shown: Scene, visit: Open) -> None:
    execution = await shown.network.execute(HELD)
    page = await visit(shown.page_of(execution))
    await expect(page.locator("#phase-0 > header")).to_contain_text("Running")
    await page.evaluate("window.isTheSamePage = true")
    shown.gate.set()
    await expect(page.locator("#phase-0 > header")).to_contain_text("Completed")
    await expect(page.locator("h1")).to_contain_text("Completed")
    await expect(page.locator("#phase-2 .result.decided")).to_contain_text("SOL/USD=5001")
    assert await page.evaluate("window.isTheSamePage")


async def test_a_workflows_results_are_a_line_that_leads_to_its_executions(shown: Scene) -> None:
    executions = [await shown.completed(pair) for pair in (b"ETH/USD", b"BTC/USD", b"ETH/USD")]
    workflow = shown.network.ledger.latest_block.state.executions[executions[0]].workflow_id
    async with ClientSession() as session:
        async with session.get(f"{shown.url}workflows/0x{workflow.hex()}") as answer:
            page = await answer.text()
        async with session.get(f"{shown.url}workflows/0x{'7' * 64}") as unknown:
            assert (unknown.status, "Unknown workflow" in await unknown.text()) == (404, True)
    assert "polyline" in page
    assert all(f"/console/executions/0x{execution.hex()}" in page for execution in executions)
