"""An API's outage spends none of an event's three executions. The handlers make real requests with `ctx.http`."""

import asyncio
from contextlib import suppress
from random import Random

import httpx
import pytest
from life.launch import HOUR
from support.effort import share

from agent.node_io import NodeIO
from aggregator.attempt.last_answers import LastAnswers
from hourglass import Call, Context, Workflow, price_above
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.workflow.execution.miss_causes import MissCause
from outages.outcomes import ABANDONED, describe, is_unhealthy
from outages.rig import cover, play
from outages.workflows import OWED, id_of

URL = "https://claims.example/1"
OUTAGE_S = HOUR
"""Three executions fail within half of this time."""
OWN_LIMIT_S = 5
"""A handler's own timeout, on virtual time. It is shorter than an attempt."""


async def refuse_connections(_request):
    raise httpx.ConnectError("connection refused")


async def hang(_request):
    await asyncio.sleep(HOUR)


def answer_with(status, after_s=0):
    async def serve(_request):
        await asyncio.sleep(after_s)
        return httpx.Response(status, text="<html>error</html>")

    return serve


async def check_status(ctx):
    (await ctx.http.get(URL)).raise_for_status()


async def parse_without_a_check(ctx):
    (await ctx.http.get(URL)).json()


async def raise_an_own_error(ctx):
    (response,) = await asyncio.gather(ctx.http.get(URL), return_exceptions=True)
    if isinstance(response, Exception):
        raise ValueError("no source has answered")


async def get_once(ctx):
    return await ctx.http.get(URL)


async def get_within_a_limit(ctx):
    async with asyncio.timeout(OWN_LIMIT_S):
        return await ctx.http.get(URL)


async def get_in_a_task_group(ctx):
    async with asyncio.TaskGroup() as group:
        request = group.create_task(ctx.http.get(URL))
    return request.result()


async def try_three_times(ctx):
    """As SDKs do. Without an answer, the handler is still running when the attempt ends."""
    for _ in range(2):
        with suppress(httpx.TimeoutException):
            return await ctx.http.get(URL)
    return await ctx.http.get(URL)


def payer(ask, timeout):
    workflow = Workflow("payer", operator_set=1, threshold="66.67%", hosts=["claims.example"])
    workflow.on_event(cover, cover.Opened)

    @workflow.immediate(timeout=timeout, **OWED)
    async def pay(ctx: Context) -> Call:
        await ask(ctx)
        return cover.pay(id_of(ctx))

    return workflow


class Api:
    def __init__(self, broken):
        self.broken = broken

    async def serve(self, request):
        return httpx.Response(200, json={}) if self.broken is None else await self.broken(request)


def play_with(monkeypatch, api, ask, script, timeout="1m"):
    monkeypatch.setattr("outages.rig.EventService.serve_http", api.serve, raising=False)
    play(lambda: payer(ask, timeout), script)


@pytest.mark.parametrize(
    ("broken", "ask"),
    [
        pytest.param(answer_with(503), check_status, id="503"),
        pytest.param(refuse_connections, raise_an_own_error, id="refused, with the handler's own error"),
        pytest.param(refuse_connections, check_status, id="refused", marks=pytest.mark.soak),
        pytest.param(answer_with(429), check_status, id="429", marks=pytest.mark.soak),
        pytest.param(answer_with(502), parse_without_a_check, id="502 as HTML", marks=pytest.mark.soak),
        pytest.param(hang, check_status, id="no answer", marks=pytest.mark.soak),
    ],
)
def test_a_claim_is_paid_once_after_an_outage_of_its_api(monkeypatch, broken, ask):
    api = Api(broken)

    async def script(world):
        world.service.emit(1)
        await world.sleep(OUTAGE_S)
        assert await is_unhealthy(world)
        api.broken = None
        await world.wait_for(lambda: world.service.calls, OUTAGE_S)
        assert world.service.count(cover.pay(1)) == 1, await describe(world)
        assert ABANDONED not in world.alerts_since()

    play_with(monkeypatch, api, ask, script)


def record_causes(monkeypatch):
    causes, find_cause = [], LastAnswers.find_cause

    def record(*arguments):
        causes.append(find_cause(*arguments))
        return causes[-1]

    monkeypatch.setattr(LastAnswers, "find_cause", record)
    return causes


@pytest.mark.parametrize("seed", range(share(60)))
def test_a_generated_attempt_is_a_failure_only_if_its_api_works(monkeypatch, seed):
    """The seed chooses the API's fault and latency, the handler's style, the timeout and the event's time."""
    random, causes, is_down = Random(seed), record_causes(monkeypatch), seed % 3 > 0
    latency_s, timeout_s = random.choice([0, 0.5, 2, 4]), random.randrange(60, 150)
    if is_down:
        faults = [refuse_connections, hang, *(answer_with(status, latency_s) for status in (429, 500, 503))]
        mix = random.sample(faults, random.choice([1, 1, 2]))
        api = Api(lambda request: random.choice(mix)(request))
    else:
        api = Api(answer_with(404, latency_s))
    request = random.choice([get_once, get_within_a_limit, try_three_times, get_in_a_task_group])

    async def ask(ctx):
        (await request(ctx)).raise_for_status()

    async def script(world):
        await world.stay_awake(random.randrange(12))
        world.service.emit(1)
        await world.stay_awake(2 * timeout_s + 120)

    play_with(monkeypatch, api, ask, script, f"{timeout_s}s")
    assert set(causes) == {MissCause.OUTAGE if is_down else MissCause.FAILURE}


@pytest.mark.parametrize(
    ("ask", "timeout"),
    [
        pytest.param(try_three_times, "95s", id="until a deadline just before a block"),
        pytest.param(get_within_a_limit, "1m", id="within the handler's own limit", marks=pytest.mark.soak),
    ],
)
def test_an_api_that_does_not_answer_is_an_outage(monkeypatch, ask, timeout):
    causes = record_causes(monkeypatch)

    async def script(world):
        world.service.emit(1)
        await world.stay_awake(300)

    play_with(monkeypatch, Api(hang), ask, script, timeout)
    assert set(causes) == {MissCause.OUTAGE}


def test_a_handler_that_the_agent_stops_after_the_deadline_names_its_outage(monkeypatch):
    """A handler's time limit follows the agent's last block, so the agent can see the deadline pass first."""
    refusals, publish, perform = [], NodeIO.publish, DirectPerformer.perform

    async def record(io, response):
        refusals.append((response.reason_code, response.outage))
        await publish(io, response)

    async def perform_with_a_late_limit(performer, work, timeout_s):
        return await perform(performer, work, timeout_s + 60)

    async def script(world):
        world.service.emit(1)
        await world.stay_awake(150)

    monkeypatch.setattr(NodeIO, "publish", record)
    monkeypatch.setattr(DirectPerformer, "perform", perform_with_a_late_limit)
    play_with(monkeypatch, Api(hang), try_three_times, script, "30s")
    assert {outage for code, outage in refusals if code == "handler_timed_out"} == {"http_timed_out"}


def test_an_api_that_rejects_the_request_costs_three_executions(monkeypatch):
    """The deadline ends the handler's last run while its request is unanswered, which is no outage."""

    async def script(world):
        world.service.emit(1)
        assert await world.wait_for(lambda: ABANDONED in world.alerts_since(), OUTAGE_S)
        assert len(world.executions) == 3

    play_with(monkeypatch, Api(answer_with(404, after_s=3)), check_status, script)


def watcher(watch):
    workflow = Workflow("watcher", operator_set=1, threshold="66.67%", hosts=["claims.example"])
    workflow.on_event(cover, cover.Opened)

    @workflow.conditional(when=price_above(50), watch=watch, timeout="70s", attempts=1, **OWED)
    async def pay(ctx: Context) -> Call:
        return cover.pay(id_of(ctx))

    return workflow


def find_first_cause(monkeypatch, api, build):
    causes = record_causes(monkeypatch)

    async def script(world):
        world.service.emit(1)
        await world.stay_awake(150)

    monkeypatch.setattr("outages.rig.EventService.serve_http", api.serve, raising=False)
    play(build, script)
    return causes[0]


@pytest.mark.parametrize("latency_s", [5, *(pytest.param(each, marks=pytest.mark.soak) for each in (3, 8))])
def test_a_slow_watch_that_finds_its_condition_false_is_no_outage(monkeypatch, latency_s):
    async def watch(ctx: Context) -> int:
        await get_once(ctx)
        return 0

    api = Api(answer_with(200, latency_s))
    assert find_first_cause(monkeypatch, api, lambda: watcher(watch)) is MissCause.UNMET


def test_a_condition_that_held_only_while_the_endpoints_lacked_the_state_is_an_outage(monkeypatch):
    failed_at = []

    async def watch(ctx: Context) -> int:
        return 0 if failed_at and asyncio.get_running_loop().time() > failed_at[0] + 20 else 100

    async def lack_the_state(*_arguments):
        failed_at.append(asyncio.get_running_loop().time())
        raise HandlerError(Reason.STATE_UNAVAILABLE)

    monkeypatch.setattr(DirectPerformer, "perform", lack_the_state)
    assert find_first_cause(monkeypatch, Api(None), lambda: watcher(watch)) is MissCause.OUTAGE


@pytest.mark.parametrize(
    ("is_broken", "cause"),
    [
        pytest.param(lambda elapsed_s: elapsed_s < 10, MissCause.UNMET, id="at first"),
        pytest.param(lambda elapsed_s: elapsed_s > 10, MissCause.FAILURE, id="until the deadline"),
    ],
)
def test_a_watch_that_has_failed_counts_only_until_it_works_again(monkeypatch, is_broken, cause):
    polled_at = []

    async def watch(ctx: Context) -> int:
        polled_at.append(asyncio.get_running_loop().time())
        if is_broken(polled_at[-1] - polled_at[0]):
            raise ValueError("the response has no price")
        return 0

    assert find_first_cause(monkeypatch, Api(None), lambda: watcher(watch)) is cause
