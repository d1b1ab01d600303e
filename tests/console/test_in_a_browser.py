"""The console as visitors have it: in a real browser, on a running network."""

import asyncio
import time
from pathlib import Path

import pytest
from console.browser import DESK, PHONE, Open, new_context, new_page
from console.scene import HELD, Scene, scene, served
from playwright.async_api import Browser, Page, Route, expect
from support.cases.evidence import equivocation
from support.waiting import TIMEOUT_S, eventually

from aggregator.config import ConsoleConfig
from hourglass import TaskContext, Workflow
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.rules import revert_error
from hourglass.testing.network import memory_network
from hourglass.workflow.execution.state import PhaseStatus

pytestmark = [pytest.mark.processes, pytest.mark.asyncio(loop_scope="module")]

AXE = Path(__file__).parents[2] / "node_modules" / "axe-core" / "axe.min.js"
RUN_AXE = "axe.run({resultTypes: ['violations']}).then(found => [found.passes.length, found.violations])"
"""Runs every rule, but describes only the elements that violate one. Describing the others takes seconds."""
SERIOUS = {"serious", "critical"}
HOSTILE = "<script>alert(1)</script>"


async def test_an_execution_is_found_and_opened_with_the_keyboard_alone(shown: Scene, visit: Open) -> None:
    for payload in (b"ETH/USD", b"BTC/USD"):
        await shown.completed(payload)
    page = await visit(shown.url)
    rows = page.locator(".executions tbody tr")
    await expect(rows).to_have_count(2)
    await page.keyboard.press("/")
    await page.keyboard.type("BTC")
    await expect(rows).to_have_count(1)
    assert page.url.endswith("?q=BTC"), "what was searched for can be sent to somebody"
    await page.get_by_role("link", name="price-oracle").focus()
    await page.keyboard.press("Enter")
    await expect(page.get_by_role("heading", name="price-oracle")).to_contain_text("Completed")
    await expect(page.locator("#facts")).to_contain_text("BTC/USD")


async def test_the_list_grows_by_itself(shown: Scene, visit: Open) -> None:
    page = await visit(shown.url)
    await expect(page.locator("main")).to_contain_text("No executions yet")
    await shown.completed(b"ETH/USD")
    await expect(page.locator(".executions tbody tr")).to_contain_text("Completed")


async def test_as_long_as_the_chain_is_being_read_pages_say_so(shown: Scene, visit: Open) -> None:
    node = shown.network.aggregator_nodes[0]
    await eventually(lambda: node.feed.head is not None, "the first block")
    node.feed.head = None
    page = await visit(shown.url)
    await expect(page.locator("#head")).to_contain_text("Syncing with the chain")
    await expect(page.locator("main")).not_to_contain_text("No executions yet")
    shown.network.ledger.mine()
    await expect(page.locator("main")).to_contain_text("No executions yet")
    await expect(page.locator("#head")).not_to_contain_text("Syncing with the chain")


async def test_selected_execution_opens_after_a_newer_one_is_listed_above_it(
    shown: Scene, visit: Open
) -> None:
    execution = await shown.completed(b"ETH/USD")
    page = await visit(shown.url)
    await page.get_by_role("link", name="price-oracle").focus()
    await shown.completed(b"BTC/USD")
    await expect(page.locator(".executions tbody tr")).to_have_count(2)
    await page.keyboard.press("Enter")
    await page.wait_for_url(shown.page_of(execution))


async def test_more_open_pages_than_a_browser_has_connections_load_and_follow(
    shown: Scene, browser: Browser
) -> None:
    """Six for each server, and a page that is followed holds one."""
    context = await new_context(browser)
    for _ in range(8):
        page = await context.new_page()
        await page.goto(shown.url)
        await expect(page.locator(".pulse")).to_have_text("Live")
        await _turn(page, "hidden")
    await shown.completed(b"ETH/USD")
    await _turn(page, "visible")
    await expect(page.locator(".executions tbody tr")).to_contain_text("Completed")
    await expect(page.locator(".pulse")).to_have_text("Live")
    await context.close()


async def _turn(page: Page, state: str) -> None:
    """To another tab, or back: tests have every page in front."""
    await page.evaluate(
        """state => {
            Object.defineProperty(document, "hidden", {value: state === "hidden", configurable: true});
            document.dispatchEvent(new Event("visibilitychange"));
        }""",
        state,
    )


async def test_a_page_follows_over_a_slow_line_while_there_is_always_something_new(
    shown: Scene, visit: Open
) -> None:
    page = await visit(shown.url)
    changes = shown.network.aggregator_nodes[0].edges.changes

    async def slowly(route: Route) -> None:
        # Real time: the slow connection is the fault.
        await asyncio.sleep(1)
        await route.continue_()

    async def something_new() -> None:
        while True:
            changes.notify()
            # Real time: the steady changes are the load.
            await asyncio.sleep(0.1)

    await page.route(shown.url, slowly)
    news = asyncio.create_task(something_new())
    await shown.completed(b"ETH/USD")
    await expect(page.locator(".executions tbody tr")).to_contain_text("Completed")
    news.cancel()
    await page.unroute_all(behavior="wait")


async def test_slow_page_is_reloaded_less_often(shown: Scene, visit: Open) -> None:
    page = await visit(shown.url + "operators")
    asked = 0

    async def slowly(route: Route) -> None:
        nonlocal asked
        asked += 1
        # Real time: the slow aggregator is the fault.
        await asyncio.sleep(0.5)
        await route.continue_()

    await page.route(shown.url + "operators", slowly)
    began = time.monotonic()
    while (watched_s := time.monotonic() - began) < 8 or asked < 2:
        shown.network.aggregator_nodes[0].edges.changes.notify()
        # Real time: the steady changes are the load, and a slower machine only lowers the request rate.
        await asyncio.sleep(0.1)
    assert asked <= 6 * watched_s / 8, "of some 14 times in 8 s that there was something new"
    await page.unroute_all(behavior="wait")


async def test_a_page_is_live_again_after_one_look_that_failed(shown: Scene, browser: Browser) -> None:
    page = await new_page(browser)
    await page.goto(shown.url)
    pulse = page.locator(".pulse")
    await expect(pulse).to_have_text("Live")
    await page.route(shown.url, lambda route: route.abort())
    shown.network.aggregator_nodes[0].edges.changes.notify()
    await expect(pulse).to_have_text("Not live")
    await page.unroute(shown.url)
    shown.network.aggregator_nodes[0].edges.changes.notify()
    await expect(pulse).to_have_text("Live")
    await page.close()


async def test_an_open_page_asks_for_the_token_when_its_time_is_over(
    shown: Scene, browser: Browser, tmp_path: Path
) -> None:
    file = tmp_path / "token"
    file.write_text("a token that nobody guesses")
    async with served(shown, ConsoleConfig(token_file=file)) as url:
        page = await new_page(browser)
        await page.goto(f"{url}/console/operators")
        await page.get_by_label("Token").fill("a token that nobody guesses")
        await page.keyboard.press("Enter")
        await expect(page.locator(".pulse")).to_have_text("Live")
        await page.context.clear_cookies()
        shown.network.aggregator_nodes[0].edges.changes.notify()
        await expect(page.get_by_label("Token")).to_be_visible()
        assert page.url.endswith("/console/operators")
        await page.close()


async def test_a_failed_execution_says_whose_answers_were_missing(shown: Scene, visit: Open) -> None:
    execution = await shown.failed()
    page = await visit(shown.page_of(execution))
    why = page.locator("#why")
    await expect(why).to_contain_text("bounds timed out")
    await expect(why).to_contain_text("it needed 66.67 %")
    await expect(why).to_contain_text("The handler raised an exception.")
    await expect(page.locator("#phase-1")).to_contain_text("no price of <script>alert(1)</script>")


async def test_a_command_that_a_page_names_can_be_copied(shown: Scene, visit: Open) -> None:
    execution = await shown.failed()
    remembered = shown.network.aggregator_nodes[0].phases.closed_sessions
    await eventually(lambda: len(remembered) >= 2, "both phases to close")
    remembered.clear()
    page = await visit(shown.page_of(execution), viewport=PHONE)
    await expect(page.locator("#why code")).to_contain_text(f"--execution-id 0x{execution.hex()}")
    assert await page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"]


async def test_phase_that_could_not_start_shows_its_cause_and_no_link_to_responses(
    shown: Scene, visit: Open, monkeypatch: pytest.MonkeyPatch
) -> None:
    network = shown.network
    execution = await network.execute(HELD)
    await eventually(lambda: network.status(execution, 1) is PhaseStatus.COMPLETED, "phase 1")

    def stale(*_: object) -> None:
        raise revert_error("TableStale", 2, 1)

    monkeypatch.setattr("hourglass.testing.fakes.chain.transitions.require_fresh_table", stale)
    shown.gate.set()
    await network.ended(execution, TIMEOUT_S)
    page = await visit(shown.page_of(execution))
    why = page.locator("#why")
    await expect(why).to_contain_text("publish could not start")
    await expect(why).to_contain_text(Reason.TABLE_STALE.summary)
    await expect(page.locator("main")).not_to_contain_text("This aggregator has no record")


async def test_results_that_compete_stand_side_by_side(shown: Scene, visit: Open) -> None:
    execution = await shown.completed(b"ETH/USD")
    page = await visit(shown.page_of(execution))
    results = page.locator("#phase-1 .result")
    await expect(results).to_have_count(2)
    await expect(results.first).to_contain_text("[490000, 510000]")
    await expect(results.first).to_contain_text("decided")
    await expect(results.last.locator("mark")).to_have_text("89997")
    await expect(results.last).to_contain_text("operator-5")


async def test_operators_page_shows_participation_and_evidence(shown: Scene, visit: Open) -> None:
    for _ in range(2):
        await shown.completed(b"ETH/USD")
    shown.network.aggregator_nodes[0].accusations.add(equivocation())
    page = await visit(shown.url + "operators")
    worst = page.locator(".operators tbody tr").first
    await expect(worst).to_contain_text("operator-5")
    await expect(worst).to_contain_text("The operator signed a different value than the quorum.")
    await expect(page.locator(".operators tbody tr").last).to_contain_text("100 %")
    await expect(page.locator("#evidence")).to_contain_text("one and other")


async def test_names_that_are_html_are_shown_as_they_are(visit: Open) -> None:
    async with scene(HOSTILE) as shown:
        execution = await shown.completed(HOSTILE.encode())
        page = await visit(shown.url)
        await expect(page.locator(".what a")).to_have_text(HOSTILE)
        await expect(page.locator(".payload")).to_have_text(HOSTILE)
        await page.goto(shown.page_of(execution))
        await expect(page.locator("h1")).to_contain_text(HOSTILE)
        await page.close()


async def test_a_name_that_turns_the_way_of_writing_passes_for_no_other(visit: Open) -> None:
    async with scene("\N{RIGHT-TO-LEFT OVERRIDE}elcaro-ecirp") as shown:
        execution = await shown.completed(b"ETH/USD")
        page = await visit(shown.url)
        await expect(page.locator(".what a")).to_have_text("\N{REPLACEMENT CHARACTER}elcaro-ecirp")
        await page.goto(shown.page_of(execution))
        await expect(page.locator("h1")).to_contain_text("\N{REPLACEMENT CHARACTER}elcaro-ecirp")
        results = page.get_by_role("link", name="Results over time")
        await expect(results).to_have_attribute(
            "href", f"/console/workflows/0x{shown.network.workflow_id.hex()}"
        )
        await page.close()


async def test_a_saved_execution_opens_without_a_server(
    shown: Scene, browser: Browser, visit: Open, tmp_path: Path
) -> None:
    execution = await shown.completed(b"ETH/USD")
    page = await visit(shown.page_of(execution))
    async with page.expect_download() as download:
        await page.get_by_role("link", name="Save as a file").click()
    saved = tmp_path / "execution.html"
    await (await download.value).save_as(saved)
    context = await new_context(browser, offline=True)
    alone = await context.new_page()
    asked: list[str] = []
    alone.on("request", lambda request: asked.append(request.url))
    alone.on("console", lambda message: asked.append(message.text))
    await alone.goto(saved.as_uri())
    await expect(alone.locator("h1")).to_contain_text("Completed")
    await expect(alone.locator("#phase-2 .result.decided")).to_contain_text("ETH/USD=5001")
    assert await alone.evaluate("getComputedStyle(document.querySelector('.top')).display") == "flex"
    assert asked == [saved.as_uri()]


@pytest.mark.parametrize(("scheme", "viewport"), [("light", DESK), ("dark", PHONE)])
async def test_every_page_is_accessible_and_fits_its_screen(
    shown: Scene, visit: Open, scheme: str, viewport: dict[str, int]
) -> None:
    failed, completed = await shown.failed(), await shown.completed(b"ETH/USD")
    # axe is put into the page, which the page's own policy would not allow.
    page = await visit(shown.url, viewport=viewport, color_scheme=scheme, bypass_csp=True)
    for place in (shown.url, shown.url + "operators", shown.page_of(failed), shown.page_of(completed)):
        await page.goto(place)
        await page.add_script_tag(path=AXE)
        passes, violations = await page.evaluate(RUN_AXE)
        assert passes
        assert [violation["id"] for violation in violations if violation["impact"] in SERIOUS] == []
        width = await page.evaluate("document.documentElement.scrollWidth")
        assert width <= viewport["width"], f"{place} is wider than the screen"


async def test_plain_tasks_have_a_page_of_their_own(visit: Open) -> None:
    tasks = Workflow("tasks")

    @tasks.task
    async def answer(ctx: TaskContext) -> bytes:
        return ctx.payload.replace(b"?", b"!")

    async with memory_network(tasks) as network:
        await eventually(lambda: network.aggregator_nodes, "the aggregator")
        await network.task_ended(network.create_task(b"how much?"), TIMEOUT_S)
        page = await visit(f"http://127.0.0.1:{network.aggregator_nodes[0].port}/console/tasks")
        await expect(page.locator(".executions tbody tr")).to_contain_text("how much?")
        await page.get_by_role("link", name="TaskMailbox task").click()
        await expect(page.locator(".result.decided")).to_contain_text("how much!")
        await page.close()
