"""Whom a node tells of its work, and what it believes of others' traces."""

import asyncio
from pathlib import Path

import pytest
from pydantic import ValidationError
from simulation.virtual_http import on_virtual_time_with_http
from structlog.testing import capture_logs
from support.closed_port import CLOSED_URL
from support.servers.trace_collector import collecting
from support.waiting import eventually

from hourglass.errors import ConfigError
from hourglass.monitoring import otlp
from hourglass.monitoring.config import TracingConfig
from hourglass.monitoring.otlp import OtlpTracer
from hourglass.monitoring.tracing import Span, SpanContext, Tracer
from hourglass.monitoring.tracing_setup import open_tracer
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ExecutionId

EXECUTION = ExecutionId(bytes(range(1, 33)))
TRACE = EXECUTION.hex()[:32]


def test_a_steps_place_is_understood_by_whoever_works_the_same_execution() -> None:
    context = SpanContext.new(EXECUTION)
    assert context.traceparent == f"00-{TRACE}-{context.span_id:016x}-01"
    assert SpanContext.from_traceparent(context.traceparent, EXECUTION) == context


@pytest.mark.parametrize(
    "said",
    [
        None,
        "",
        "nonsense",
        f"00-{TRACE}-0000000000000000-01",
        f"00-{TRACE}-b7ad6b7169203331-00",
        f"00-{TRACE}-b7ad6b7169203331-01 ",
        f"00-{TRACE}-b7ad6b7169203331-01\n",
        f"00-{TRACE}-B7AD6B7169203331-01",
        f"00-{TRACE}-b7ad6b7169203331-01-" + "0" * 1_000_000,
        "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
    ],
    ids=lambda said: "nothing" if said is None else said[-24:].strip() or "empty",
)
def test_missing_or_foreign_trace_context_is_ignored(said: str | None) -> None:
    assert SpanContext.from_traceparent(said, EXECUTION) is None


def tell(tracer: Tracer, name: str) -> None:
    tracer.export(Span(name, SpanContext.new(EXECUTION), None, {}))


async def test_collector_receives_the_service_name_and_credentials(tmp_path: Path) -> None:
    file = tmp_path / "headers"
    file.write_text("Authorization: Bearer of:news\n\nX-Tenant: ours\n")
    async with collecting() as collector:
        config = TracingConfig(endpoint=f"{collector.url}/", headers_file=file, service_name="operator-7")
        async with open_tracer(config, "agent", "0x07") as tracer:
            tell(tracer, "work")
        (told,) = collector.spans
        assert (told.node, told.attributes["service.instance.id"]) == ("operator-7", "0x07")
        (headers,) = collector.headers
        assert (headers["authorization"], headers["x-tenant"]) == ("Bearer of:news", "ours")


async def test_headers_that_are_none_are_rejected_without_being_shown(tmp_path: Path) -> None:
    file = tmp_path / "headers"
    file.write_text("s3cret")
    with pytest.raises(ConfigError) as caught:
        OtlpTracer(TracingConfig(endpoint=CLOSED_URL, headers_file=file), "agent", "0x07")
    assert caught.value.reason is Reason.KEY_UNUSABLE
    assert "s3cret" not in str(caught.value)


@on_virtual_time_with_http
async def test_a_collector_that_rejects_is_named_once_with_its_answer_and_once_when_it_is_back(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(otlp, "EXPORT_INTERVAL_S", 0.005)
    async with collecting() as collector:
        collector.status = 401
        with capture_logs() as logs:
            async with open_tracer(TracingConfig(endpoint=collector.url), "agent", "0x07") as tracer:
                while len(collector.headers) < 3:
                    tell(tracer, "lost")
                    await asyncio.sleep(0.01)
                collector.status = 200
                tell(tracer, "kept")
                await collector.until("kept")
        (warning, relief) = logs
        assert (warning["log_level"], warning["reason"]) == ("warning", "collector_unreachable")
        assert "401" in warning["detail"]
        assert relief["log_level"] == "info"


async def test_failed_exports_are_queued_and_the_oldest_dropped_on_overflow(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name, value in {"EXPORT_INTERVAL_S": 0.005, "BATCH_SIZE": 3, "MAX_QUEUED_SPANS": 8}.items():
        monkeypatch.setattr(otlp, name, value)
    async with collecting() as collector:
        collector.status = 503
        async with open_tracer(TracingConfig(endpoint=collector.url), "agent", "0x07") as tracer:
            for number in range(11):
                tell(tracer, str(number))
            await eventually(lambda: len(collector.headers) >= 2)
            collector.status = 200
            await collector.until("10")
        assert [span.name for span in collector.spans] == [str(number) for number in range(3, 11)]


@on_virtual_time_with_http
async def test_a_collector_is_left_alone_for_as_long_as_it_says(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(otlp, "EXPORT_INTERVAL_S", 0.005)
    async with collecting() as collector:
        collector.status, collector.retry_after = 429, "1"
        async with open_tracer(TracingConfig(endpoint=collector.url), "agent", "0x07") as tracer:
            tell(tracer, "kept")
            await eventually(lambda: collector.headers)
            collector.status, asked_at = 200, asyncio.get_running_loop().time()
            await collector.until("kept")
            assert asyncio.get_running_loop().time() - asked_at > 0.9
        assert len(collector.headers) == 2


@pytest.mark.parametrize("status", [302, 400, 401, 408, 413, 500, 501])
async def test_a_batch_that_otlp_forbids_to_send_again_does_not_keep_the_others(
    monkeypatch: pytest.MonkeyPatch, status: int
) -> None:
    monkeypatch.setattr(otlp, "EXPORT_INTERVAL_S", 0.005)
    async with collecting() as collector:
        collector.status = status
        async with open_tracer(TracingConfig(endpoint=collector.url), "agent", "0x07") as tracer:
            tell(tracer, "wrong")
            await eventually(lambda: collector.headers)
            collector.status = 200
            tell(tracer, "right")
            await collector.until("right")
        assert [span.name for span in collector.spans] == ["right"]


async def test_nodes_of_the_same_ratio_tell_of_the_same_executions() -> None:
    executions = [ExecutionId(bytes(8) + number.to_bytes(1, "big") * 24) for number in range(256)]
    config = TracingConfig(endpoint=CLOSED_URL, sample_ratio=0.25)
    chosen = []
    for name in ("0x01", "0x02"):
        async with open_tracer(config, "agent", name) as tracer:
            chosen.append([execution for execution in executions if tracer.is_sampled(execution)])
    assert chosen[0] == chosen[1]
    assert len(chosen[0]) == 64


@pytest.mark.parametrize(
    "endpoint",
    [
        "127.0.0.1:4318",
        "grpc://collector:4317",
        "https://user:password@collector",
        "http://collector..example.org:4318",
        "http://collector:99999",
    ],
)
def test_an_endpoint_is_a_url_without_secrets(endpoint: str) -> None:
    with pytest.raises(ValidationError):
        TracingConfig(endpoint=endpoint)
