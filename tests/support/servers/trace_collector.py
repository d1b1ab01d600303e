"""A collector of traces: takes OTLP over HTTP as the real ones do, and keeps it."""

from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from aiohttp import web
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.common.v1.common_pb2 import KeyValue
from support.servers.web_server import listening
from support.waiting import eventually


@dataclass(frozen=True, slots=True)
class Told:
    """One span as it arrived."""

    node: str
    name: str
    trace_id: str
    span_id: str
    parent_id: str
    """Empty: it has none."""
    began_ns: int
    ended_ns: int
    failed: bool
    attributes: dict[str, str | int | bool]


@dataclass(slots=True)
class Collector:
    """What was told, in the order in which it came."""

    url: str = ""
    spans: list[Told] = field(default_factory=list)
    headers: list[Mapping[str, str]] = field(default_factory=list)
    """Of each request."""
    bodies: list[bytes] = field(default_factory=list)
    status: int = 200
    """What it answers."""
    retry_after: str = ""
    """With it."""

    async def take(self, request: web.Request) -> web.Response:
        """An export."""
        self.headers.append(request.headers)
        if self.status == 200:
            self.bodies.append(await request.read())
            self.spans += _spans(ExportTraceServiceRequest.FromString(self.bodies[-1]))
        headers = {"Retry-After": self.retry_after} if self.retry_after else None
        return web.Response(status=self.status, headers=headers)

    def orphans(self) -> list[str]:
        """Names of spans whose parent nobody has told of."""
        known = {one.span_id for one in self.spans} | {""}
        return [one.name for one in self.spans if one.parent_id not in known]

    def named(self, name: str) -> list[Told]:
        """Those of one name."""
        return [one for one in self.spans if one.name == name]

    async def until(self, name: str, count: int = 1) -> list[Told]:
        """Wait for so many spans of a name."""
        await eventually(lambda: len(self.named(name)) >= count, f"{count} spans named {name}")
        return self.named(name)


@asynccontextmanager
async def collecting() -> AsyncIterator[Collector]:
    """A collector on a free port of this machine."""
    collector = Collector()
    async with listening(web.post("/v1/traces", collector.take)) as collector.url:
        yield collector


def _spans(export: ExportTraceServiceRequest) -> Iterator[Told]:
    for of_node in export.resource_spans:
        node = _values(of_node.resource.attributes)["service.name"]
        for scope in of_node.scope_spans:
            for span in scope.spans:
                yield Told(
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
    return {one.key: getattr(one.value, str(one.value.WhichOneof("value"))) for one in attributes}
