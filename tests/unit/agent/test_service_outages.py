"""Which failures of a handler follow an outage."""

import asyncio
from contextlib import suppress
from unittest.mock import AsyncMock, Mock

import pytest
from support.waiting import on_virtual_time

from agent.performers.port import PerformerCall
from agent.performers.python import PythonPerformer
from agent.performers.python_calls import MAX_CONCURRENT_CALLS, CallServer
from agent.performers.python_messages import ServiceCall
from agent.performers.service_outages import OutageWatch
from hourglass.certificate.slots import ContractKind
from hourglass.errors import ConfigError, HandlerError
from hourglass.reasons import Reason


def find_outage(script, failure=Reason.HANDLER_FAILED):
    """Return the outage that the agent names if the handler fails after `script(watch)`."""
    outages = []

    @on_virtual_time
    async def run():
        watch = OutageWatch()
        _unfinished = await script(watch)
        with pytest.raises(HandlerError) as raised, watch.explaining_errors():
            raise HandlerError(failure)
        assert raised.value.reason is failure
        outages.append(getattr(raised.value, "outage", None))

    run()
    return outages[0]


def request(watch, service="http", after_s=0, **answer):
    async def serve(_request):
        await asyncio.sleep(after_s)
        return answer

    return watch.wrap(service, serve)(None)


@pytest.mark.parametrize(
    ("failure", "outage"),
    [
        (Reason.HANDLER_FAILED, Reason.HTTP_FAILED),
        (Reason.HANDLER_TIMED_OUT, Reason.HTTP_FAILED),
        (Reason.HANDLER_WRONG_TYPE, Reason.HTTP_FAILED),
        (Reason.PERMANENT_ERROR, None),
    ],
)
def test_an_error_page_explains_an_exception_or_a_missing_value(failure, outage):
    assert find_outage(lambda watch: request(watch, status=503), failure) is outage


@pytest.mark.parametrize(
    "reason",
    [
        Reason.CHAIN_UNREACHABLE,
        Reason.RATE_LIMITED,
        Reason.PLAN_EXHAUSTED,
        Reason.ENDPOINT_LAGS,
        Reason.ENDPOINT_REFUSED,
        Reason.ENDPOINT_MISSING,
        Reason.STATE_UNAVAILABLE,
        Reason.BLOCK_REPLACED,
    ],
)
def test_an_endpoints_refusal_explains_the_handlers_own_error(reason):
    assert find_outage(lambda watch: request(watch, "chain", reason=reason.code)) is reason


@pytest.mark.parametrize("reason", [Reason.SECRET_MISSING, Reason.HOST_NOT_ALLOWED, Reason.BUSY])
def test_an_operators_obstacle_explains_the_error_of_an_sdk(reason):
    assert find_outage(lambda watch: request(watch, reason=reason.code)) is reason


@pytest.mark.parametrize(
    "reason", [Reason.HOST_NOT_DECLARED, Reason.TOO_MANY_READS, Reason.HANDLER_FAILED, Reason.NOT_AHEAD]
)
def test_a_request_that_the_handler_may_not_make_is_no_outage(reason):
    assert find_outage(lambda watch: request(watch, reason=reason.code)) is None


@pytest.mark.parametrize("is_cancelled", [True, False])
@pytest.mark.parametrize(
    ("service", "waited_s", "outage"),
    [("http", 2, Reason.HTTP_TIMED_OUT), ("chain", 2, Reason.CHAIN_UNREACHABLE), ("http", 0.1, None)],
)
def test_a_request_that_the_handler_gave_up_is_an_outage_unless_it_was_just_sent(
    service, waited_s, outage, is_cancelled
):
    """A worker process does not tell the agent that it has cancelled a request."""

    async def script(watch):
        task = asyncio.create_task(request(watch, service, after_s=30, status=200))
        with suppress(TimeoutError):
            await asyncio.wait_for(task if is_cancelled else asyncio.shield(task), waited_s)
        return task

    assert find_outage(script) is outage


def test_a_slow_answer_is_no_outage():
    assert find_outage(lambda watch: request(watch, after_s=20, status=404)) is None


@pytest.mark.parametrize("reason", [Reason.STATE_UNAVAILABLE, Reason.RATE_LIMITED, Reason.SECRET_MISSING])
def test_an_error_that_the_handler_does_not_replace_is_named_too(reason):
    assert find_outage(lambda watch: request(watch, reason=reason.code), reason) is reason


@pytest.mark.parametrize("is_open", [True, False])
def test_a_later_request_without_an_answer_does_not_hide_an_error_status(is_open):
    async def script(watch):
        await request(watch, status=503)
        task = asyncio.create_task(request(watch, after_s=30 if is_open else 1, reason="http_timed_out"))
        await asyncio.sleep(2)
        return task

    assert find_outage(script) is Reason.HTTP_FAILED


def prepare_runs(monkeypatch, worker):
    """Return a function that runs a handler whose API never answers, and returns its error and outage."""

    async def hang(*_arguments):
        await asyncio.Event().wait()

    monkeypatch.setattr("agent.performers.python.build_worker_request", lambda _work: {})
    monkeypatch.setattr(PythonPerformer, "_serve_http", hang)
    monkeypatch.setattr(PythonPerformer, "_cancel", AsyncMock())
    performer = PythonPerformer((), {}, Mock(), _workflow_indices={b"": 0}, _worker=worker)

    async def run(timeout_s):
        work = Mock(PerformerCall, definition_hash=b"", kind=ContractKind.PHASE, chain=None)
        work.outages = OutageWatch()
        with pytest.raises(HandlerError) as raised:
            await performer.perform(work, timeout_s)
        return raised.value.reason, getattr(raised.value, "outage", None)

    return run


@on_virtual_time
async def test_a_request_that_waits_behind_those_to_a_silent_api_is_unanswered_too(monkeypatch):
    calls = CallServer(Mock(), AsyncMock(), {})

    def start_handler(message):
        loop = asyncio.get_running_loop()
        loop.call_soon(calls.begin, ServiceCall(message["id"], 0, "http", None), 1)
        return loop.create_future()

    run = prepare_runs(monkeypatch, Mock(calls=calls, request=start_handler))
    backlog = asyncio.gather(*(run(30) for _ in range(MAX_CONCURRENT_CALLS)))
    await asyncio.sleep(1)
    assert {await run(10), *await backlog} == {(Reason.HANDLER_TIMED_OUT, Reason.HTTP_TIMED_OUT)}


@on_virtual_time
async def test_a_worker_that_the_operator_cannot_start_again_is_an_outage(monkeypatch):
    error = ConfigError(
        Reason.PERFORMER_CRASHED, "The worker process cannot be started: Too many open files."
    )
    monkeypatch.setattr(PythonPerformer, "_start", AsyncMock(side_effect=error))
    run = prepare_runs(monkeypatch, None)
    assert await run(10) == (Reason.PERFORMER_CRASHED, Reason.WORKER_CANNOT_START)
