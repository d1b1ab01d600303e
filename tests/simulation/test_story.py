"""`why` and a service's health tell a skip from a failure that the contract records as a skip."""

import asyncio
from dataclasses import replace
from functools import partial

import httpx
import pytest
from simulation.console_visitor import open_memory_sources
from simulation.injected.stage import Stage
from simulation.virtual_http import on_virtual_time_with_http

from hourglass import Call, Context, Workflow, contract, contract_address, delivered, value_above
from hourglass.extensions.services.facts import DeclaredService
from hourglass.extensions.services.reader import ServiceReader
from hourglass.extensions.services.text import with_names
from hourglass.operations.project.call_names import CallNames
from hourglass.reasons import Reason
from hourglass.testing.fakes.bus import Link
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.network import ADMIN, memory_network

API, POOL = "api.example.com", "0x" + "11" * 20


def guard(is_broken: bool = False) -> Workflow:
    pool, flow = (
        contract(POOL, abi="function pause();"),
        Workflow("guard", operator_set=1, threshold="66.67%"),
    )

    @flow.immediate(timeout="1m")
    async def price(ctx: Context) -> int:
        return int(ctx.payload)

    @flow.when(price < 97, calls_expire="5m")
    async def pause(ctx: Context) -> Call | None:
        return pool.pause() if ctx.result(price) else None

    @flow.when(delivered(pause), timeout=20)
    async def confirm(ctx: Context) -> bool:
        if is_broken:
            raise KeyError("paused")
        return True

    return flow


async def health(network, is_remembered: bool = True):
    async def read_progress(executions):
        return [await network.aggregator_nodes[0].report.progress(executions)] if is_remembered else []

    async def list_schedules():
        return ()

    reader = ServiceReader(
        await open_memory_sources(MemoryChain(network.ledger), list_schedules, read_progress)
    )
    return await reader.read_health(ADMIN.address, DeclaredService("guard"))


def failures(verdict) -> list[str]:
    return [each.detail for each in verdict.problems if each.reason is Reason.QUORUM_NOT_REACHED]


async def pass_deadline(network, execution, phase) -> None:
    await network.reached(execution, phase, "ACTIVE")
    await asyncio.sleep(5)
    network.ledger.advance(30)
    await network.reached(execution, phase, "SKIPPED")


start = partial(memory_network, consumers={contract_address("Forwarder"): lambda _: None})


@on_virtual_time_with_http
async def test_a_false_alarm_is_told_with_its_numbers_and_is_no_failure() -> None:
    async with start(guard()) as network:
        await network.ended(execution := await network.execute(b"100"))
        answer = await Stage(network).why(execution)
        assert answer.sentence == (
            "Phase 2 (confirm) was skipped with `pause`. Phase 1 (pause) was skipped: 100 is not below 97 (`price`)."
        )
        assert not failures(await health(network))


@on_virtual_time_with_http
async def test_a_handler_that_raises_until_the_skip_is_a_failure_also_if_no_aggregator_remembers() -> None:
    async with start(flow := guard(is_broken=True)) as network:
        await pass_deadline(network, execution := await network.execute(b"90"), flow.phases[2])
        answer = await Stage(network).why(execution)
        assert (answer.cause, answer.verdict.attempt.slot.phase_index) == (Reason.HANDLER_FAILED, 2)
        assert "not shown to hold" not in answer.sentence
        for is_remembered in (True, False):
            verdict = await health(network, is_remembered)
            assert verdict.state.value == "unhealthy"
            assert "'confirm'" in failures(verdict)[0]
        names = replace(CallNames.of_loaded(), contracts={verdict.last_effect.calls[0].to: "Pool"})
        assert with_names(verdict, names).last_effect.result == "Pool.pause()"


@on_virtual_time_with_http
async def test_an_empty_result_does_not_replace_the_last_effect() -> None:
    async with start(guard()) as network:
        for price in (b"90", b"0"):
            await network.ended(await network.execute(price))
        assert len((await health(network)).last_effect.calls) == 1


@pytest.mark.parametrize(
    ("value", "is_absent", "cause"),
    [(1, False, Reason.CONDITION_UNMET), (9, False, Reason.HANDLER_FAILED), (9, True, None)],
    ids=["unmet", "raising", "absent"],
)
@on_virtual_time_with_http
async def test_only_the_operators_show_why_a_watched_condition_led_to_a_skip(value, is_absent, cause) -> None:
    flow = Workflow("guard", operator_set=1, threshold="66.67%")

    async def read(ctx: Context) -> int:
        return value

    @flow.conditional(when=value_above(5), watch=read, skip_if_unmet=True, timeout=20)
    async def act(ctx: Context) -> int:
        raise KeyError("price")

    async with memory_network(flow) as network:
        stage = Stage(network)
        await stage.until_up()
        for index in range(len(network.operators) * is_absent):
            stage.cut(index, Link(can_send=False, can_receive=False))
        await pass_deadline(network, execution := await network.execute(), act)
        answer = await stage.why(execution)
        assert answer.cause in ({cause} if cause else {Reason.NO_ANSWER, Reason.NOT_RECEIVED})
        assert bool(failures(await health(network))) is (cause is not Reason.CONDITION_UNMET)


async def respond_slowly(_: httpx.Request) -> httpx.Response:
    await asyncio.Event().wait()
    raise AssertionError


@pytest.mark.parametrize(
    ("respond", "advice"),
    [
        (respond_slowly, f"{API} did not respond within 2 s."),
        (lambda _: httpx.Response(503), f"{API} responded with HTTP 503."),
    ],
    ids=["slow", "failing"],
)
@on_virtual_time_with_http
async def test_the_advice_for_a_bad_api_names_its_host_and_does_not_blame_the_code(respond, advice) -> None:
    flow = Workflow("guard", operator_set=1, threshold="66.67%", hosts=[API])

    @flow.immediate(timeout="5m")
    async def price(ctx: Context) -> int:
        return int((await ctx.http.get(f"https://{API}/price", timeout=2)).raise_for_status().text)

    async with memory_network(flow, http=respond) as network:
        answer = await Stage(network).until(
            await network.execute(), lambda each: each.cause is Reason.HANDLER_FAILED
        )
        assert answer.verdict.advice.startswith(advice)
