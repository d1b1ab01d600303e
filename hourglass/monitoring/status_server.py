"""A node's read-only HTTP status API.

- `GET /livez` returns 200 while the node's main tasks are running, and 503 if the node should be restarted.
- `GET /readyz` returns 200 if the node is working and can reach its dependencies, and 503 with the failing checks if
  not. Warnings, such as a stalled stream, do not change the status code.
- `GET /status` returns the node's status as JSON.
- `GET /metrics` returns the node's metrics in the Prometheus format.
"""

import asyncio
import json
import logging
import socket
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Container, Iterable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial, wraps
from io import BytesIO
from ipaddress import ip_address
from itertools import islice
from typing import Any, Protocol

from aiohttp import web
from aiohttp.http_exceptions import HttpProcessingError

from hourglass.monitoring.config import ApiConfig
from hourglass.monitoring.event_loop import LoopThrottle
from hourglass.monitoring.metrics import CONTENT_TYPE, MetricsExporter
from hourglass.monitoring.readiness import CachedResult, readiness_report
from hourglass.monitoring.request_limits import (
    MAX_TARGET_BYTES,
    LimitedConnection,
    create_request,
    refuse_complex_targets,
    release_answered,
)
from hourglass.secrets.redaction import redact_json
from hourglass.settings.usage_errors import invalid_config_error

EVENT_STREAM_HEADERS = {
    "Content-Type": "text/event-stream",
    "Cache-Control": "no-store",
    # Otherwise nginx keeps events until its buffer is full.
    "X-Accel-Buffering": "no",
}
RequestHandler = Callable[[web.Request], Awaitable[web.StreamResponse]]
MAX_CONNECTIONS = 512
"""Maximum number of open connections to the status API.

Each connection counts as an open file. The value is half of the default limit on open files, so that the node has the
other half.
"""
MAX_REQUEST_BYTES = 16 * 1024
"""Maximum request body size. Requests are small, and every open connection can make the node buffer this much."""

PACED_BACKLOG = 4_096
"""The number of connections that may wait in the kernel for a paced listener. Linux caps it at `somaxconn`."""

SHUTDOWN_TIMEOUT_S = 1.0
"""How long a stopping node waits for open requests. Otherwise a slow client could delay shutdown by a minute."""
MAX_LOGS_PER_MINUTE = 10

log = logging.getLogger(__name__)


class _RequestLog(logging.LoggerAdapter[logging.Logger]):
    """The log of one server, which clients cannot flood."""

    def __init__(self) -> None:
        super().__init__(log)
        self._times: deque[float] = deque(maxlen=MAX_LOGS_PER_MINUTE)

    def log(self, level: int, msg: object, *args: object, **kwargs: Any) -> None:
        # A malformed request is the client's fault, and may contain the client's secrets.
        if not self.isEnabledFor(level) or isinstance(kwargs.get("exc_info"), HttpProcessingError):
            return
        now = time.monotonic()
        if len(self._times) < MAX_LOGS_PER_MINUTE or now >= self._times[0] + 60:
            self._times.append(now)
            super().log(level, msg, *args, **kwargs)


def reject_dns_rebinding(handler: RequestHandler) -> RequestHandler:
    """Wrap a handler to protect it against DNS rebinding attacks.

    The wrapper rejects a request that comes from this machine but has a public name in its Host header.
    """

    @wraps(handler)
    async def answer(request: web.Request) -> web.StreamResponse:
        if is_dns_rebinding(request.headers.get("Host", ""), request.remote, socket.gethostname()):
            error = (
                "Local requests must use localhost or an IP address in the Host header. Configure any local "
                "proxy to do the same."
            )
            return web.json_response({"error": error}, status=403)
        return await handler(request)

    return answer


class MonitoredNode(Protocol):
    """The interface through which the status API reads a node's state."""

    @property
    def main_tasks(self) -> Iterable[asyncio.Task[None]]:
        """The tasks that must keep running for the node to be considered alive."""
        ...

    async def status(self) -> Mapping[str, Any]:
        """Return the node's status as JSON-serializable data."""
        ...


@asynccontextmanager
async def serve_status_api(
    node: MonitoredNode,
    exposition: MetricsExporter,
    config: ApiConfig | None,
    routes: Iterable[web.RouteDef] = (),
    guarded: Callable[[RequestHandler], RequestHandler] = reject_dns_rebinding,
) -> AsyncIterator[int | None]:
    """Serve the status API for the duration of the context, and yield the port on which it listens.

    `guarded` wraps the `/status` handler to restrict access. The health and metrics routes are always open, for process
    supervisors and Prometheus.

    If `config` is None, nothing is served and None is yielded. Raises `ConfigError(INVALID_CONFIG)` if the address
    cannot be bound.
    """
    if config is None:
        yield None
        return
    application = web.Application(client_max_size=MAX_REQUEST_BYTES, middlewares=[_redact_secrets])
    application.add_routes([*_build_routes(node, exposition, guarded), *routes])
    async with serve_application(application, Listener("api", config, MAX_CONNECTIONS)) as port:
        with exposition.lag.measure_lag():
            yield port


@dataclass(frozen=True, slots=True)
class Listener:
    """The address and the connection limit of an HTTP server."""

    setting: str
    """The name of the setting that holds the address, for error messages."""
    address: ApiConfig
    max_connections: int
    protected: Container[object] = ()
    """The connections that are never closed to make room. They must be fewer than `max_connections`."""
    linger_s: float = 10.0
    """The time for which an unread request body is discarded after the response, before the connection is closed."""
    accept_pause_s: float = 0.0
    """The pause after each accepted connection. With 0, the event loop accepts all waiting connections at once."""
    cancels_handlers: bool = False
    """If true, a handler ends with its connection, so that `max_connections` also limits the requests in progress.

    The status API's handlers must finish, because they fill shared caches and accept approvals.
    """


@asynccontextmanager
async def serve_application(application: web.Application, listener: Listener) -> AsyncIterator[int]:
    """Serve for the duration of the context, and yield the port. Raises ConfigError if the address cannot be bound."""
    application.middlewares.insert(0, release_answered)
    # aiohttp would inflate a compressed body on the event loop, even if no handler reads it.
    runner = web.AppRunner(
        application,
        access_log=None,
        logger=_RequestLog(),
        handler_cancellation=listener.cancels_handlers,
        max_line_size=MAX_TARGET_BYTES,
        shutdown_timeout=SHUTDOWN_TIMEOUT_S,
        auto_decompress=False,
        lingering_time=listener.linger_s,
    )
    await runner.setup()
    assert runner.server is not None
    runner.server.request_factory = partial(create_request, runner.server.request_factory)
    runner.server.request_handler = partial(refuse_complex_targets, runner.server.request_handler)
    async with AsyncExitStack() as stack:
        stack.push_async_callback(runner.cleanup)
        loop = asyncio.get_running_loop()
        host = listener.address.host
        port = listener.address.port
        protocol = partial(_accept_connection, runner, listener, {})
        pause_s = listener.accept_pause_s
        try:
            listening = await loop.create_server(protocol, host, port, start_serving=not pause_s)
            stack.callback(listening.close)
            for bound in listening.sockets if pause_s else ():
                paced = stack.enter_context(bound.dup())
                paced.setblocking(False)
                paced.listen(PACED_BACKLOG)
                accepting = asyncio.create_task(_accept_paced(paced, protocol, pause_s), name="accept")
                stack.push_async_callback(asyncio.wait, [accepting])
                stack.callback(accepting.cancel)
        except OSError as error:
            detail = f"`{listener.setting}`: can't listen on {host}:{port}: {error.strerror}."
            raise invalid_config_error(detail) from error
        yield listening.sockets[0].getsockname()[1]


async def _accept_paced(
    listening: socket.socket, protocol: Callable[[], asyncio.BaseProtocol], pause_s: float
) -> None:
    loop = asyncio.get_running_loop()
    while True:
        # The client may have left already, or the process may be out of files for a moment.
        with suppress(OSError):
            connection, _ = await loop.sock_accept(listening)
            await loop.connect_accepted_socket(protocol, connection)
        await asyncio.sleep(pause_s)


@web.middleware
async def _redact_secrets(request: web.Request, handler: RequestHandler) -> web.StreamResponse:
    """Remove known secrets from every JSON response. Streamed bodies are redacted while they are written."""
    response = await handler(request)
    if (
        isinstance(response, web.Response)
        and response.content_type == "application/json"
        and isinstance(response.body, bytes)
    ):
        response.body = redact_json(response.body.decode()).encode()
    return response


def _accept_connection(
    runner: web.AppRunner, listener: Listener, transports: dict[object, asyncio.Transport]
) -> asyncio.BaseProtocol:
    """Accept a connection.

    If too many connections are open, close the oldest, so that health probes can still connect.
    """
    server = runner.server
    if server is None:  # the server is shutting down
        return asyncio.Protocol()
    # aiohttp forgets the transport of a connection that it closes, although unsent data keeps the socket open.
    unprotected = (transport for http, transport in transports.items() if http not in listener.protected)
    for oldest in list(islice(unprotected, max(0, len(transports) - listener.max_connections + 1))):
        oldest.abort()
    return LimitedConnection(server(), transports)


def _build_routes(
    node: MonitoredNode, exposition: MetricsExporter, guarded: Callable[[RequestHandler], RequestHandler]
) -> list[web.RouteDef]:
    cached_metrics = CachedResult(exposition.render_text)

    async def alive(_: web.Request) -> web.Response:
        ended = [task.get_name() for task in node.main_tasks if task.done()]
        return web.json_response({"alive": not ended, "ended": ended}, status=503 if ended else 200)

    async def ready(_: web.Request) -> web.Response:
        readiness = exposition.readiness
        body = readiness_report(await readiness.run_checks(), await readiness.warnings.get())
        return web.json_response(body, status=200 if body["ready"] else 503)

    async def status(_: web.Request) -> web.Response:
        return await large_json_response(await node.status())

    async def metrics(_: web.Request) -> web.Response:
        return web.Response(body=await cached_metrics.get(), headers={"Content-Type": CONTENT_TYPE})

    return [
        web.get("/livez", alive),
        web.get("/readyz", ready),
        web.get("/status", guarded(status)),
        web.get("/metrics", metrics),
    ]


async def large_json_response(data: Any) -> web.Response:
    """Build a JSON response of any size without blocking the event loop.

    Async iterators in `data` are written as arrays, one item at a time, so their items are not all held in memory.
    """
    # aiohttp sends a BytesIO body in chunks.
    body = BytesIO()
    await _write_json(data, body, LoopThrottle())
    body.seek(0)
    return web.Response(body=body, content_type="application/json", charset="utf-8")


async def _write_json(data: Any, body: BytesIO, throttle: LoopThrottle) -> None:
    """Write `data` as JSON in small pieces. Other tasks can run between the pieces."""
    if isinstance(data, dict) and _has_nested_objects(data):
        for number, (name, value) in enumerate(data.items()):
            body.write(f"{', ' if number else '{'}{json.dumps(name)}: ".encode())
            await _write_json(value, body, throttle)
        body.write(b"}")
    elif isinstance(data, AsyncIterator) or (isinstance(data, list) and any(map(_has_nested_objects, data))):
        separator = b"["
        async for item in data if isinstance(data, AsyncIterator) else _to_async_iterator(data):
            body.write(separator)
            await _write_json(item, body, throttle)
            separator = b", "
        body.write(b"]" if separator == b", " else b"[]")
    else:
        body.write(redact_json(json.dumps(data)).encode())
        await throttle.pause()


def _has_nested_objects(data: Any) -> bool:
    return isinstance(data, dict) and any(
        isinstance(item, dict | AsyncIterator)
        or (isinstance(item, list) and item and isinstance(item[0], dict))
        for item in data.values()
    )


async def _to_async_iterator(items: Iterable[Any]) -> AsyncIterator[Any]:
    for item in items:
        yield item


def is_dns_rebinding(host: str, peer: str | None, own: str) -> bool:
    """Return True if a request from this machine names a public host in its Host header, which suggests DNS rebinding.

    In a DNS rebinding attack, a website points its own name at 127.0.0.1, so that a local browser reads the node's
    responses on its behalf. The Host header then still contains the website's name.

    `host` is the Host header, `peer` is the client's address, and `own` is this machine's host name.
    """
    name = host_name(host).rstrip(".").lower()
    is_public = "." in name and not name.endswith(".localhost") and name != own.lower()
    return is_public and not _is_ip_address(name) and is_loopback(peer or "")


def host_name(host: str) -> str:
    """Return the host name in a Host header, without the port."""
    name, _, port = host.rpartition(":")
    return (name if port.isdecimal() else host).strip("[]")


def is_loopback(address: str) -> bool:
    """Return True if `address` is a loopback IP address, and False for any other string."""
    return _is_ip_address(address) and ip_address(address).is_loopback


def _is_ip_address(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return True
