"""Every console page loads with every template and kind of schedule, and none shows a failed delivery as a success."""

import asyncio
import re
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from simulation.console_visitor import FIXED_PAGES, badges_of, open_memory_sources, text_of, visit_console
from simulation.keeper_network import CONSUMER, POOL, QUORUM, Run, keeper, simulate
from simulation.test_templates_on_ethereum import (
    SCENARIOS,
    execute_on_ethereum,
    isolated_imports,  # noqa: F401
    shorten_stream,
)

from aggregator.extensions.services.console_listing import MAX_SHOWN
from aggregator.node import AggregatorNode
from hourglass import Context, Workflow, moved_by
from hourglass.chain.calls import CallContract, ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.account import Account
from hourglass.common.keccak import keccak
from hourglass.devtools.bench.long_chain import LongLedger
from hourglass.extensions.schedules.contracts.calls import build_create_call, build_create_for_events_call
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.extensions.services.facts import DeclaredService
from hourglass.extensions.services.reader import ServiceReader
from hourglass.extensions.services.text import describe_service
from hourglass.operations.project.templates import TEMPLATES
from hourglass.project.workflow_files import load_file
from hourglass.testing.fakes.chain.consumers import ConsumerReverted, MemoryConsumer
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from hourglass.testing.fakes.chain.schedule_state import SCHEDULES
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.encoding import abi
from hourglass.workflow.schedules.terms import ScheduleKind
from hourglass.workflow.starting_event import UpstreamTrust

ETHER = 10**18
LIMITS = SpendingLimits(ETHER, 10**12)
EVENT = "Moved(uint256 indexed,uint256 indexed,uint256 indexed,uint256)"
LISTING_S = 48
"""Long enough for a new schedule to be mined and listed."""


def create_schedules(ledger: LongLedger, owner: Account, workflow: Workflow) -> None:
    """Create each of the workflow's schedules. One that follows a result is also created under an upstream policy."""
    names = SCHEDULES, owner.address, workflow.name
    for schedule in workflow.schedules:
        ledger.send(build_create_call(*names, schedule, LIMITS, ledger.head.timestamp, ETHER), owner)
    results = [
        result.event(owner.address, ledger.home.state_machine, trust)
        for result in workflow.awaited_results
        for trust in (None, UpstreamTrust(POOL, None))
    ]
    for event in (*workflow.awaited, *results):
        ledger.send(build_create_for_events_call(*names, event, LIMITS, ETHER), owner)


def schedule_pages(pages: dict[str, str]) -> list[str]:
    return [text_of(page) for path, page in pages.items() if path.startswith("/console/schedules/")]


@pytest.mark.parametrize("path", sorted(TEMPLATES.glob("*/workflow.py")), ids=lambda path: path.parent.name)
def test_every_page_loads_while_a_template_runs_and_afterwards(path: Path) -> None:
    scenario, pages = SCENARIOS[path](load_file(path)), dict[str, str]()
    workflow = scenario.workflow
    for phase in workflow.phases:
        shorten_stream(phase)

    async def visit(node: AggregatorNode, ledger: LongLedger, author: Account, has_ended: bool) -> None:
        if has_ended:
            create_schedules(ledger, author, workflow)
            ledger.mine()
            await asyncio.sleep(LISTING_S)
        async with visit_console(node) as visitor:
            pages.update(await visitor.crawl())

    run_simulated(lambda: execute_on_ethereum(scenario, visit), 0)
    assert {path.split("/")[2] for path in pages.keys() - FIXED_PAGES} >= {"executions", "workflows"}
    assert all(
        label in text_of(pages["/console/"]) for label in ("Last check", "Last effect", "Actions", "Spending")
    )
    assert len(schedule_pages(pages)) == len(workflow.schedules) + len(workflow.awaited)
    for path, page in pages.items():
        shown = re.sub(r'<dl class="raw">.*?</dl>', "", page)
        assert "0" * 24 not in text_of(shown), f"{path} shows an undecoded word"


def pinger() -> Workflow:
    workflow = Workflow("pinger")

    @workflow.immediate(**QUORUM, timeout=120, deliver_to=CONSUMER)
    async def ping(ctx: Context) -> bytes:
        return abi.encode(["bool", "bytes"], [True, abi.encode(["uint256[]"], [[7, 9]])])

    return workflow


def test_every_page_loads_with_every_kind_of_schedule() -> None:
    kinds, pages = pinger(), dict[str, str]()
    for when in ("1h", "2h", "3h", "0 9 * * 1"):
        kinds.every(when)
    for filters in range(4):
        kinds.on_event(POOL, EVENT, *range(1, filters + 1))
    kinds.on_event(POOL, EVENT, at_least=100)
    kinds.on_event(POOL, "Pinged()")
    kinds.after("pinger", "ping")

    async def script(run: Run) -> None:
        ledger, owner = run.network.ledger, run.network.admin
        await asyncio.sleep(LISTING_S)
        create_schedules(ledger, owner, kinds)
        await asyncio.sleep(LISTING_S)
        paused, deleted, *_ = ledger.latest_block.state.schedules
        calls = (paused, "setPaused", True), (deleted, "setPaused", True), (deleted, "withdraw", 2**256 - 1)
        for schedule, function, argument in calls:
            ledger.send(
                CallContract(schedule, load_contract("TimedSchedule").encode_call(function, argument)), owner
            )
        ledger.emit_log(POOL, (keccak(b"Pinged()"),), b"")
        await asyncio.sleep(LISTING_S)
        async with visit_console(run.node) as visitor:
            pages.update(await visitor.crawl())

    simulate(pinger(), 0, script)
    shown = schedule_pages(pages)
    assert sum(f"Trigger event of {POOL}" in page for page in shown) == 6
    assert sum("Trigger result of pinger: ping" in page for page in shown) == 2
    assert sum("Trigger 0 9 * * 1" in page for page in shown) == 1
    assert (len(shown), pages["/console/schedules"].count("<td>paused</td>")) == (12, 2)
    assert f"event of {POOL}" in pages["/console/"]


def reject_with(error: bytes) -> Callable[..., None]:
    def judge(*_: object) -> None:
        raise ConsumerReverted(error)

    return judge


def custom_error(name: str, *types: str) -> bytes:
    return keccak(f"{name}({','.join(types)})".encode())[:4] + abi.encode(types, [1] * len(types))


def crawl_after_one_run(consumer: MemoryConsumer, is_scheduled: bool = True) -> dict[str, str]:
    workflow, pages = pinger(), dict[str, str]()
    if is_scheduled:
        workflow.every("24s", runs=1)

    async def script(run: Run) -> None:
        run.network.ledger.code[CONSUMER] = consumer
        await asyncio.sleep(120)
        async with visit_console(run.node) as visitor:
            pages.update(await visitor.crawl())

    simulate(workflow, 0, script)
    return pages


def test_a_delivered_result_is_green_and_decoded() -> None:
    pages = crawl_after_one_run(MemoryConsumer())
    assert ("done", "Completed") in badges_of(pages["/console/"])
    assert re.search(r"Last effect [^:]*: \(1, \[7, 9\]\) .* Actions 1 ", text_of(pages["/console/"]))
    results = [page for path, page in pages.items() if re.match("/console/(executions|workflows)/", path)]
    assert [("(1, [7, 9])" in page, 'id="undelivered"' in page) for page in results] == [(True, False)] * 3


@pytest.mark.parametrize(
    ("error", "is_scheduled", "badge"),
    [
        (ConsumerReverted.with_message("not <b>now</b>").data, True, ("failed", "Delivery failing")),
        (custom_error("ResultExpired", "uint64", "uint32"), False, ("failed", "Not delivered")),
        (custom_error("OldResult", "uint64", "uint64"), True, ("warning", "Delivery declined")),
    ],
    ids=["reverts", "expired", "declined"],
)
def test_no_page_shows_a_failed_delivery_as_healthy(
    error: bytes, is_scheduled: bool, badge: tuple[str, str]
) -> None:
    pages = crawl_after_one_run(MemoryConsumer(reject_with(error)), is_scheduled)
    service, execution = badges_of(pages["/console/"])
    assert execution == badge
    assert service == ("failed", "Unhealthy") or badge[0] == "warning"
    for path, page in pages.items():
        assert not re.search(r'class="[^"]*\bdone\b', page), path
        assert "<b>now" not in page
        if path.startswith("/console/executions/"):
            assert badges_of(page) == [badge, badge]
            assert 'id="undelivered"' in page
            assert 'id="why"' not in page, "the phase itself has not failed"


def test_the_banner_of_a_failed_phase_gives_the_reason_of_each_attempt() -> None:
    workflow, pages, is_second = (
        Workflow("flaky", operator_set=1, threshold="66.67%"),
        dict[str, str](),
        asyncio.Event(),
    )

    @workflow.immediate(timeout=60, attempts=2)
    async def work(ctx: Context) -> int:
        if is_second.is_set():
            return "no number"
        raise ValueError("the API is down")

    async def script(run: Run) -> None:
        await asyncio.sleep(30)
        (execution,) = run.network.ledger.latest_block.state.executions
        while run.network.ledger.latest_block.state.executions[execution].phase(0).started.attempt == 1:
            await asyncio.sleep(1)
        is_second.set()
        await asyncio.sleep(150)
        async with visit_console(run.node) as visitor:
            pages.update(await visitor.crawl())

    simulate(workflow, 0, script)
    page = next(page for path, page in pages.items() if path.startswith("/console/executions/"))
    banner = text_of(page.partition('id="why"')[2].partition("</section>")[0])
    assert re.search("Attempt 1.*the API is down.*Attempt 2.*str", banner), banner


def test_a_stream_whose_feed_nobody_pays_for_is_not_healthy() -> None:
    oracle, pages = Workflow("oracle"), dict[str, str]()
    rule = moved_by("0.5%", or_older_than="1h")

    @oracle.continuous(
        **QUORUM, interval=12, timeout=600, keep="latest", deliver_to=CONSUMER, deliver_when=rule
    )
    async def price(ctx: Context) -> int:
        return 5

    async def script(run: Run) -> None:
        await asyncio.sleep(60)
        async with visit_console(run.node) as visitor:
            pages.update(await visitor.crawl())

    simulate(oracle, 0, script)
    assert badges_of(pages["/console/streams"]) == [("warning", "Feed not updated")]
    assert ("warning", "Feed not updated") in badges_of(pages["/console/"])
    assert 'class="troubled">1<' in pages["/console/operators"]


def test_overview_page_matches_the_verdict_and_text_of_the_status_command() -> None:
    async def script(run: Run) -> None:
        ledger = run.network.ledger
        (schedule,) = ledger.latest_block.state.schedules
        trust = load_contract("Deliveries").encode_call("setStarter", schedule, True)
        ledger.send(CallContract(DELIVERIES, trust), run.network.admin)
        await asyncio.sleep(121)
        chain = run.node.source.chain

        async def read_progress(executions):
            return [await run.node.report.progress(executions)]

        sources = await open_memory_sources(
            chain, partial(MemorySchedules(chain).list_served_schedules, ScheduleKind.TIMED), read_progress
        )
        async with visit_console(run.node) as visitor:
            page = (await visitor.crawl())["/console/"]
        health = await ServiceReader(sources).read_health(
            run.network.admin.address, DeclaredService("keeper")
        )
        assert (health.state.value, badges_of(page)[0]) == ("healthy", ("done", "Healthy")), health.problems
        for label, line in describe_service(health):
            assert re.sub(r"\d+ s ago", "", f"{label.capitalize()} {line}") in re.sub(
                r"\d+ s ago", "", text_of(page)
            )

    simulate(keeper(list, is_scheduled=True, timeout=600), 0, script)


def test_many_executed_workflows_do_not_displace_a_scheduled_service_and_can_be_searched() -> None:
    async def script(run: Run) -> None:
        ledger, definition = run.network.ledger, pinger().compile()
        for number in range(MAX_SHOWN + 2):
            ledger.send(RegisterWorkflow(replace(definition, name=f"other-{number:02}")), run.network.admin)
        await asyncio.sleep(LISTING_S)
        for workflow_id in list(ledger.latest_block.state.workflows)[1:]:
            ledger.send(ExecuteWorkflow(workflow_id, b""), run.network.admin)
        await asyncio.sleep(LISTING_S)

        async def list_names(query: str) -> list[str]:
            return re.findall(r"<h2><a [^>]*>([^<]+)", await visitor.get(f"/console/?q={query}"))

        async with visit_console(run.node) as visitor:
            await visitor.crawl()
            names = await list_names("")
            assert (len(names), "keeper" in names) == (MAX_SHOWN, True)
            assert await list_names("other-00") == ["other-00"]
            assert sorted(await list_names(str(run.network.admin.address))) == sorted(names)
            assert await list_names(str(run.rogue.address)) == []

    simulate(keeper(list, is_scheduled=True, timeout=600), 0, script)
