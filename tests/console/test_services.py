"""The services on the console's first page, in a real browser."""

from functools import partial

import pytest
from console.browser import DESK, PHONE, Open
from console.test_in_a_browser import AXE, HOSTILE, SERIOUS
from playwright.async_api import expect
from simulation.console_visitor import open_memory_sources
from support.waiting import eventually

from aggregator.extensions.registry import aggregator_extensions
from hourglass import Context, Workflow
from hourglass.testing import memory_nodes
from hourglass.testing.consumers import DeliveredResult
from hourglass.testing.network import memory_network

pytestmark = [pytest.mark.processes, pytest.mark.asyncio(loop_scope="module")]

CONSUMER = "0x" + "c1" * 20


@pytest.mark.parametrize(("scheme", "viewport"), [("light", DESK), ("dark", PHONE)])
async def test_a_service_turns_unhealthy_on_the_open_page_when_its_consumer_reverts(
    visit: Open, monkeypatch: pytest.MonkeyPatch, scheme: str, viewport: dict[str, int]
) -> None:
    workflow = Workflow(HOSTILE)

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=60, deliver_to=CONSUMER)
    async def act(ctx: Context) -> str:
        return ctx.payload.decode()

    def consume(delivered: DeliveredResult) -> None:
        if delivered.value == "bad":
            raise ValueError(HOSTILE)

    monkeypatch.setattr(
        memory_nodes,
        "aggregator_extensions",
        lambda deliveries: aggregator_extensions(
            deliveries=deliveries, services=partial(open_memory_sources, deliveries.chain)
        ),
    )
    async with memory_network(workflow, consumers={CONSUMER: consume}) as network:
        await network.execute(b"good")
        await eventually(lambda: network.ledger.latest_block.state.processed_results, "the delivery")
        url = f"http://127.0.0.1:{network.aggregator_nodes[0].port}/console/"
        # axe is put into the page, which the page's own policy would not allow.
        page = await visit(url, viewport=viewport, color_scheme=scheme, bypass_csp=True)
        service = page.locator(".service")
        await expect(service.get_by_role("heading")).to_have_text(HOSTILE)
        await expect(service.locator(".badge")).to_have_text("Idle")
        await expect(service).to_contain_text("good")
        await expect(service.locator(".actions figcaption")).to_have_text("Actions 1")
        await expect(service.locator(".actions .bar")).to_be_visible()

        await network.execute(b"bad")
        await expect(service.locator(".badge")).to_have_text("Unhealthy")
        await expect(service).to_contain_text(f"ValueError: {HOSTILE}")
        await expect(page.locator(".executions .badge")).to_have_text(["Delivery failing", "Completed"])
        await page.add_script_tag(path=AXE)
        found = await page.evaluate("axe.run()")
        assert [each["id"] for each in found["violations"] if each["impact"] in SERIOUS] == []
        assert await page.evaluate("document.documentElement.scrollWidth") <= viewport["width"]

        await page.get_by_role("searchbox").fill("another name")
        await expect(service).to_have_count(0)
        await expect(page.get_by_role("searchbox")).to_be_focused()
        await page.close()
