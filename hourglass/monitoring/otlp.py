"""Exports traces to a collector using OTLP over HTTP. This is the only module that imports OpenTelemetry.

The SDK's exporter uses four to five times as much CPU: it creates three objects and makes a dozen calls per span, and
sends from its own thread with another HTTP client. This exporter queues spans as they are, and encodes and posts them
in batches every few seconds. While the collector is down, up to `MAX_QUEUED_SPANS` spans are queued and the oldest are
dropped. The outage is logged once.

https://opentelemetry.io/docs/specs/otlp/#otlphttp
"""

import asyncio
import os
import time
from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import suppress

import aiohttp
import structlog
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.common.v1.common_pb2 import AnyValue, InstrumentationScope, KeyValue
from opentelemetry.proto.resource.v1.resource_pb2 import Resource as OtlpResource
from opentelemetry.proto.trace.v1.trace_pb2 import ResourceSpans, ScopeSpans, Status
from opentelemetry.proto.trace.v1.trace_pb2 import Span as OtlpSpan
from opentelemetry.sdk.resources import Resource

from hourglass.chain.endpoints.rpc import parse_retry_after
from hourglass.monitoring.config import TracingConfig
from hourglass.monitoring.tracing import SPAN_ID_BYTES, TRACE_ID_BYTES, Span, trace_id_of
from hourglass.reasons import Fault, Reason
from hourglass.secrets.files import read_headers
from hourglass.secrets.redaction import redact
from hourglass.workflow.identifiers import ExecutionId

MAX_QUEUED_SPANS = 2_048
"""Maximum number of spans queued for export, about 1 MiB."""
BATCH_SIZE = 512
"""Maximum number of spans per request. Encoding this many spans blocks the event loop for about 5 ms."""
EXPORT_INTERVAL_S = 10.0
REQUEST_TIMEOUT_S = 5.0
SHUTDOWN_TIMEOUT_S = 1.0
"""Timeout for the final batch at shutdown, so that a stopping node does not hang."""
NANOSECONDS = 1_000_000_000
RETRYABLE = frozenset({429, 502, 503, 504})
"""The HTTP statuses after which OTLP allows a retry.

https://opentelemetry.io/docs/specs/otlp/#retryable-response-codes
"""
SCOPE = InstrumentationScope(name="hourglass")

log = structlog.get_logger(__name__)


class OtlpTracer:
    """A `Tracer` that exports one node's spans to an OTLP collector."""

    def __init__(self, config: TracingConfig, kind: str, name: str) -> None:
        self._url = config.endpoint.rstrip("/") + "/v1/traces"
        self._headers = read_headers(config.headers_file, None) | {"Content-Type": "application/x-protobuf"}
        # OTEL_RESOURCE_ATTRIBUTES can add further attributes of the node.
        node = {"service.name": config.service_name or f"hourglass-{kind}", "service.instance.id": name}
        self._node = OtlpResource(attributes=_encode_attributes(Resource.create(node).attributes))
        self._sample_threshold = int(config.sample_ratio * 2**64)
        self._queue: deque[Span] = deque(maxlen=MAX_QUEUED_SPANS)
        self._flush_requested = asyncio.Event()
        self._is_closing = False
        self._is_collector_down = False
        self._not_before = 0.0
        """The earliest event loop time for the next request. The collector sets this time with a `Retry-After` header.
        """

    def is_sampled(self, execution: ExecutionId) -> bool:
        """Return True if the execution should be traced.

        The decision depends on the lower 64 bits of the trace ID, as in OpenTelemetry's `TraceIdRatioBased` sampler.
        """
        return trace_id_of(execution) % 2**64 < self._sample_threshold

    def export(self, span: Span) -> None:
        """Queue a span for export. The caller must not modify the span afterwards."""
        if span.ended is None:
            span.ended = asyncio.get_running_loop().time()
        self._queue.append(span)
        if len(self._queue) == BATCH_SIZE:
            self._flush_requested.set()

    async def run(self) -> None:
        """Export queued spans periodically until `close` is called."""
        timeout = aiohttp.ClientTimeout(total=REQUEST_TIMEOUT_S)
        # Do not reuse connections, because the collector may close an idle one just as the next batch is sent.
        connector = aiohttp.TCPConnector(force_close=True)
        async with aiohttp.ClientSession(
            connector=connector, timeout=timeout, headers=self._headers, trust_env=True
        ) as session:
            is_last = False
            while not is_last:
                with suppress(TimeoutError):
                    async with asyncio.timeout(EXPORT_INTERVAL_S):
                        await self._flush_requested.wait()
                self._flush_requested.clear()
                is_last = self._is_closing
                try:
                    await self._send(session)
                except Exception:
                    # An error in tracing must not stop the node.
                    log.exception("traces could not be sent")

    def close(self) -> None:
        """Signal the export loop to send the remaining spans and stop."""
        self._is_closing = True
        self._flush_requested.set()

    async def _send(self, session: aiohttp.ClientSession) -> None:
        while self._queue and asyncio.get_running_loop().time() >= self._not_before:
            batch = [self._queue.popleft() for _ in range(min(BATCH_SIZE, len(self._queue)))]
            problem, is_retryable = await self._post(session, self._encode(batch))
            self._log_collector_state(problem)
            if problem is not None and is_retryable:
                for span in reversed(batch):
                    if len(self._queue) < MAX_QUEUED_SPANS:
                        self._queue.appendleft(span)
                return

    async def _post(self, session: aiohttp.ClientSession, body: bytes) -> tuple[str | None, bool]:
        """Post one batch. Return an error message (None on success) and whether the request can be retried."""
        try:
            # Do not follow redirects, which could send the credential headers to another server.
            async with session.post(self._url, data=body, allow_redirects=False) as response:
                if 200 <= response.status < 300:
                    return None, False
                is_retryable = response.status in RETRYABLE
                if is_retryable:
                    wait_s = parse_retry_after(response.headers.get("Retry-After", ""))
                    self._not_before = asyncio.get_running_loop().time() + wait_s
                return f"HTTP status {response.status}", is_retryable
        except (aiohttp.ClientError, OSError) as error:
            number = getattr(error, "errno", None)
            return os.strerror(number) if number else type(error).__name__, True

    def _log_collector_state(self, problem: str | None) -> None:
        """Log once when the collector becomes unreachable, and once when it recovers."""
        if problem is not None and not self._is_collector_down:
            reason = Reason.COLLECTOR_UNREACHABLE
            log.warning(
                reason.summary, reason=reason.code, detail=f"{self._url}: {problem}", advice=reason.advice
            )
        elif problem is None and self._is_collector_down:
            log.info("the collector accepts traces again")
        self._is_collector_down = problem is not None

    def _encode(self, spans: Sequence[Span]) -> bytes:
        """Encode spans as an OTLP request, converting event loop times to wall-clock times."""
        clock = time.time() - asyncio.get_running_loop().time()
        # Most spans of one message or phase share their attributes.
        shared = {id(span.attributes): span.attributes for span in spans}
        attributes = {key: _encode_attributes(attribute) for key, attribute in shared.items()}
        otlp_spans = [_to_otlp_span(span, attributes[id(span.attributes)], clock) for span in spans]
        resource_spans = ResourceSpans(
            resource=self._node, scope_spans=[ScopeSpans(scope=SCOPE, spans=otlp_spans)]
        )
        return ExportTraceServiceRequest(resource_spans=[resource_spans]).SerializeToString()


def _to_otlp_span(span: Span, attributes: list[KeyValue], clock: float) -> OtlpSpan:
    otlp_span = OtlpSpan(
        trace_id=span.context.trace_id.to_bytes(TRACE_ID_BYTES, "big"),
        span_id=span.context.span_id.to_bytes(SPAN_ID_BYTES, "big"),
        parent_span_id=b"" if span.parent is None else span.parent.span_id.to_bytes(SPAN_ID_BYTES, "big"),
        name=span.name,
        kind=OtlpSpan.SPAN_KIND_INTERNAL,
        start_time_unix_nano=int((clock + span.started_at) * NANOSECONDS),
        end_time_unix_nano=int((clock + (span.ended or span.started_at)) * NANOSECONDS),
        attributes=attributes,
    )
    if span.reason is not None:
        otlp_span.attributes.append(_encode_attribute("hourglass.reason", span.reason.code))
        if span.reason.fault is not Fault.NOBODY:
            otlp_span.status.CopyFrom(Status(code=Status.STATUS_CODE_ERROR, message=span.reason.summary))
    return otlp_span


def _encode_attributes(values: Mapping[str, object]) -> list[KeyValue]:
    return [_encode_attribute(name, value) for name, value in values.items()]


def _encode_attribute(name: str, value: object) -> KeyValue:
    match value:
        case bool():
            return KeyValue(key=name, value=AnyValue(bool_value=value))
        case int():
            return KeyValue(key=name, value=AnyValue(int_value=value))
        case _:
            return KeyValue(key=name, value=AnyValue(string_value=redact(str(value))))
