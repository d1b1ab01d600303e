"""The read-only HTTP endpoint of a node.

GET /livez      200 as long as the node's main tasks run, else 503: it should be started again
GET /readyz     200 if it is at work and reaches what it needs, else 503, with the checks that fail
GET /status     what the node knows of itself
GET /metrics    its numbers, for Prometheus
"""

import asyncio
import json
import logging
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from functools import partial, wraps
from io import BytesIO
from ipaddress import ip_address
from typing import Any, Protocol

from aiohttp import web
from aiohttp.http_exceptions import HttpProcessingError

from hourglass.errors import ConfigError
from hourglass.monitoring.config import ApiConfig
from hourglass.monitoring.event_loop import LoopShare
from hourglass.monitoring.metrics import CONTENT_TYPE, Exposition
from hourglass.monitoring.readiness import Cached, report
from hourglass.reasons import Reason
from hourglass.secrets.redaction import redact_json

RequestHandler = Callable[[web.Request], Awaitable[web.StreamResponse]]
MAX_CONNECTIONS = 512
"""Half of the files that a process may open by default. The node's work needs the rest."""
MAX_SENT_BYTES = 16 * 1024
"""Visitors only send a token in a form. All connections together could make the node hold this much each."""

SHUTDOWN_S = 1.0
"""How long a stopping node waits for open requests. A slow client could otherwise hold it for a minute."""


def _is_ours(record: logging.LogRecord) -> bool:
    """Clients' errors are not the node's, and may contain their secrets."""
    return record.exc_info is None or not isinstance(record.exc_info[1], HttpProcessingError)


log = logging.getLogger(__name__)
log.addFilter(_is_ours)


def refuse_websites(handler: RequestHandler) -> RequestHandler:
    """Wraps a handler whose answers need no token."""

    @wraps(handler)
    async def answer(request: web.Request) -> web.StreamResponse:
        if is_website(request.headers.get("Host", ""), request.remote, socket.gethostname()):
            error = "On this machine ask for http://localhost or an address, and have a proxy do so, too."
            return web.json_response({"error": error}, status=403)
        return await handler(request)

    return answer


class Watched(Protocol):
    """What the endpoint reads of a node."""

    @property
    def main_tasks(self) -> Iterable[asyncio.Task[None]]:
        """The tasks that run as long as the node works."""
        ...

    async def status(self) -> Mapping[str, Any]:
        """The node's status as plain data."""
        ...


@asynccontextmanager
async def serving(
    node: Watched,
    exposition: Exposition,
    config: ApiConfig | None,
    routes: Iterable[web.RouteDef] = (),
    guarded: Callable[[RequestHandler], RequestHandler] = refuse_websites,
) -> AsyncIterator[int | None]:
    """Serve while the context lasts. Gives the port, which the system chooses if 0 is configured.

    `guarded`: wraps a handler so that only authorised visitors see the node's status. Everything else is open to
    supervisors and Prometheus.

    Without a configuration nothing is served, and there is no port. Raises ConfigError(INVALID_CONFIG) if it can't
    listen there.
    """
    if config is None:
        yield None
        return
    application = web.Application(client_max_size=MAX_SENT_BYTES, middlewares=[_redacting])
    application.add_routes([*_routes(node, exposition, guarded), *routes])
    runner = web.AppRunner(application, access_log=None, logger=log, shutdown_timeout=SHUTDOWN_S)
    await runner.setup()
    try:
        loop = asyncio.get_running_loop()
        try:
            listening = await loop.create_server(partial(_accept, runner), config.host, config.port)
        except OSError as error:
            detail = f"`api`: can't listen on {config.host}:{config.port}: {error.strerror}."
            raise ConfigError(Reason.INVALID_CONFIG, detail) from error
        try:
            with exposition.lag.measured():
                yield listening.sockets[0].getsockname()[1]
        finally:
            listening.close()
    finally:
        await runner.cleanup()


@web.middleware
async def _redacting(request: web.Request, handler: RequestHandler) -> web.StreamResponse:
    """Remove known secrets from every JSON response. `json_answer` redacts its long bodies while it writes them."""
    response = await handler(request)
    if (
        isinstance(response, web.Response)
        and response.content_type == "application/json"
        and isinstance(response.body, bytes)
    ):
        response.body = redact_json(response.body.decode()).encode()
    return response


def _accept(runner: web.AppRunner) -> asyncio.BaseProtocol:
    """Accept a connection. If there are too many, the oldest are closed: probes are short, and only a crowd stays."""
    server = runner.server
    if server is None:  # it is stopping, and accepts nobody
        return asyncio.Protocol()
    connections = server.connections
    for oldest in connections[: max(0, len(connections) - MAX_CONNECTIONS + 1)]:
        if oldest.transport is not None:
            oldest.transport.abort()
    return server()


def _routes(
    node: Watched, exposition: Exposition, guarded: Callable[[RequestHandler], RequestHandler]
) -> list[web.RouteDef]:
    numbers = Cached(exposition.text)

    async def alive(_: web.Request) -> web.Response:
        ended = [task.get_name() for task in node.main_tasks if task.done()]
        return web.json_response({"alive": not ended, "ended": ended}, status=503 if ended else 200)

    async def ready(_: web.Request) -> web.Response:
        told = report(await exposition.readiness.failures())
        return web.json_response(told, status=200 if told["ready"] else 503)

    async def status(_: web.Request) -> web.Response:
        return await json_answer(await node.status())

    async def metrics(_: web.Request) -> web.Response:
        return web.Response(body=await numbers.get(), headers={"Content-Type": CONTENT_TYPE})

    return [
        web.get("/livez", alive),
        web.get("/readyz", ready),
        web.get("/status", guarded(status)),
        web.get("/metrics", metrics),
    ]


async def json_answer(data: Any) -> web.Response:
    """The data as JSON of any length, which is written and sent while the node works on.

    Asynchronous iterators in it become lists, and need no memory for what is written.
    """
    # aiohttp sends this type in parts.
    body = BytesIO()
    await _write(data, body, LoopShare())
    body.seek(0)
    return web.Response(body=body, content_type="application/json", charset="utf-8")


async def _write(data: Any, body: BytesIO, share: LoopShare) -> None:
    """Write what holds lists of objects part by part."""
    if isinstance(data, dict) and _is_deep(data):
        for number, (name, value) in enumerate(data.items()):
            body.write(f"{', ' if number else '{'}{json.dumps(name)}: ".encode())
            await _write(value, body, share)
        body.write(b"}")
    elif isinstance(data, AsyncIterator) or (isinstance(data, list) and any(map(_is_deep, data))):
        begin = b"["
        async for one in data if isinstance(data, AsyncIterator) else _each(data):
            body.write(begin)
            await _write(one, body, share)
            begin = b", "
        body.write(b"]" if begin == b", " else b"[]")
    else:
        body.write(redact_json(json.dumps(data)).encode())
        await share.pause()


def _is_deep(data: Any) -> bool:
    return isinstance(data, dict) and any(
        isinstance(one, dict | AsyncIterator) or (isinstance(one, list) and one and isinstance(one[0], dict))
        for one in data.values()
    )


async def _each(items: Iterable[Any]) -> AsyncIterator[Any]:
    for one in items:
        yield one


def is_website(host: str, peer: str | None, own: str) -> bool:
    """Does a request from this machine ask for a name on the internet?

    A foreign website can have its own name pointed at 127.0.0.1 (DNS rebinding). A browser on this machine then reads
    the node's answers for it. The Host header still has the website's name.

    `host`: the header. `peer`: the address that the request comes from. `own`: this machine's name.
    """
    name = name_in(host).rstrip(".").lower()
    is_public = "." in name and not name.endswith(".localhost") and name != own.lower()
    return is_public and not _is_address(name) and is_loopback(peer or "")


def name_in(host: str) -> str:
    """A Host header without its port."""
    name, _, port = host.rpartition(":")
    return (name if port.isdecimal() else host).strip("[]")


def is_loopback(address: str) -> bool:
    """Is this a loopback address? False for what is no address."""
    return _is_address(address) and ip_address(address).is_loopback


def _is_address(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return True
