"""A mock trace collector that receives OTLP over HTTP and stores the spans."""

from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from aiohttp import web
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.common.v1.common_pb2 import KeyValue
from support.servers.web_server import listening
from support.waiting import eventually


@dataclass(frozen=True, slots=True)
class ReceivedSpan:
    """A received span."""

    node: str
    name: str
    trace_id: str
    span_id: str
    parent_id: str
    """Empty for a root span."""
    began_ns: int
    ended_ns: int
    failed: bool
    attributes: dict[str, str | int | bool]


@dataclass(slots=True)
class Collector:
    """The received spans and requests, in order of arrival."""

    url: str = ""
    spans: list[ReceivedSpan] = field(default_factory=list)
    headers: list[Mapping[str, str]] = field(default_factory=list)
    """The headers of each request."""
    bodies: list[bytes] = field(default_factory=list)
    status: int = 200
    """The HTTP status of each response."""
    retry_after: str = ""
    """The Retry-After header of each response, if set."""

    async def handle(self, request: web.Request) -> web.Response:
        """Handle an export request."""
        self.headers.append(request.headers)
        if self.status == 200:
            self.bodies.append(await request.read())
            self.spans += _spans(ExportTraceServiceRequest.FromString(self.bodies[-1]))
        headers = {"Retry-After": self.retry_after} if self.retry_after else None
        return web.Response(status=self.status, headers=headers)

    def orphans(self) -> list[str]:
        """Return the names of the spans whose parent has not arrived."""
        known = {span.span_id for span in self.spans} | {""}
        return [span.name for span in self.spans if span.parent_id not in known]

    def named(self, name: str) -> list[ReceivedSpan]:
        """Return the spans with this name."""
        return [span for span in self.spans if span.name == name]

    async def until(self, name: str, count: int = 1) -> list[ReceivedSpan]:
        """Wait for `count` spans with this name, and return the spans."""
        await eventually(lambda: len(self.named(name)) >= count, f"{count} spans named {name}")
        return self.named(name)


@asynccontextmanager
async def collecting() -> AsyncIterator[Collector]:
    """Run a collector on a free loopback port."""
    collector = Collector()
    async with listening(web.post("/v1/traces", collector.handle)) as collector.url:
        yield collector


def _spans(export: ExportTraceServiceRequest) -> Iterator[ReceivedSpan]:
    for of_node in export.resource_spans:
        node = _values(of_node.resource.attributes)["service.name"]
        for scope in of_node.scope_spans:
            for span in scope.spans:
                yield ReceivedSpan(
                    str(node),
                    span.name,
                    span.trace_id.hex(),
                    span.span_id.hex(),
                    span.parent_span_id.hex(),
                    span.start_time_unix_nano,
                    span.end_time_unix_nano,
                    span.status.code == span.status.STATUS_CODE_ERROR,
                    _values(of_node.resource.attributes) | _values(span.attributes),
                )


def _values(attributes: Iterable[KeyValue]) -> dict[str, str | int | bool]:
    return {
        attribute.key: getattr(attribute.value, str(attribute.value.WhichOneof("value")))
        for attribute in attributes
    }
