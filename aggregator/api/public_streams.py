"""The aggregator's public port, which serves only stream values and may face the internet."""

import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from aiohttp import web

from aggregator.api.stream_readers import StreamReaders
from aggregator.api.stream_routes import StreamRoutes
from aggregator.api.table_routes import TableRoutes
from aggregator.config import PublicStreamsConfig
from hourglass.chain.tables.copies import ROUTE as TABLE_ROUTE
from hourglass.monitoring.status_server import (
    MAX_CONNECTIONS,
    Listener,
    RequestHandler,
    serve_application,
)
from hourglass.runtime.open_files import NODE_FILES, raise_open_file_limit
from hourglass.settings.usage_errors import invalid_config_error

SEND_BUFFER_BYTES = 64 * 1024
"""The kernel's buffer for each connection. By default, it grows to megabytes for a reader that has stalled."""
ACCEPT_PAUSE_S = 0.002
"""The pause after each new connection, so that a burst of connections waits in the kernel and delays no tick."""
PREFLIGHT = {
    "Access-Control-Allow-Methods": "GET",
    "Access-Control-Allow-Headers": "Last-Event-ID, Cache-Control",
    "Access-Control-Max-Age": "86400",
}


@asynccontextmanager
async def serve_public_streams(
    readers: StreamReaders, config: PublicStreamsConfig | None, tables: TableRoutes | None = None
) -> AsyncIterator[int | None]:
    """Serve the stream routes for the duration of the context, and yield the port, or None without `config`.

    The port has its own connection limit, so readers cannot displace health probes, Prometheus or the console.

    Raises ConfigError(INVALID_CONFIG) if the address cannot be bound, or the process may not open enough files.
    """
    if config is None:
        yield None
        return
    max_connections = config.max_readers + MAX_CONNECTIONS
    _allow_open_files(max_connections + NODE_FILES)
    routes = StreamRoutes(readers, config.max_readers, is_public=True)

    async def preflight(_: web.Request) -> web.Response:
        await readers.take_turn()
        return web.Response(status=204, headers=PREFLIGHT)

    async def not_found(_: web.Request) -> web.Response:
        await readers.take_turn()
        return web.json_response({"error": "This port serves only GET /streams/… and /tables/…"}, status=404)

    @web.middleware
    async def refuse_others(request: web.Request, handler: RequestHandler) -> web.StreamResponse:
        if not request.body_exists:
            return await (handler if request.match_info.http_exception is None else not_found)(request)
        # No turn is awaited, because the body would be parsed in the meantime.
        response = web.json_response({"error": "This port accepts no request body."}, status=413)
        response.force_close()
        return response

    application = web.Application(middlewares=[refuse_others])
    for path, handler in routes.handlers():
        application.add_routes([web.get(path, handler, allow_head=False), web.options(path, preflight)])
    if tables is not None:
        application.router.add_get(TABLE_ROUTE, tables.handler(readers.take_turn), allow_head=False)
    application.on_response_prepare.append(_prepare_response)
    listener = Listener(
        "public_streams",
        config,
        max_connections,
        routes.subscribers,
        linger_s=0,
        accept_pause_s=ACCEPT_PAUSE_S,
        cancels_handlers=True,
    )
    async with serve_application(application, listener) as port:
        try:
            yield port
        finally:
            readers.close()


async def _prepare_response(request: web.Request, response: web.StreamResponse) -> None:
    # The same header for every origin lets a CDN keep one copy.
    response.headers["Access-Control-Allow-Origin"] = "*"
    response.headers["X-Content-Type-Options"] = "nosniff"
    response.headers.setdefault("Cache-Control", "no-store")
    if (connection := request.get_extra_info("socket")) is not None:
        with suppress(OSError):  # The connection may have just been closed.
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)


def _allow_open_files(needed: int) -> None:
    if (allowed := raise_open_file_limit(needed)) < needed:
        detail = (
            f"`public_streams.max_readers` needs {needed:,} open files, but the process may open {allowed:,}. "
            "Lower the setting, or raise the limit with `ulimit -n` or systemd's LimitNOFILE."
        )
        raise invalid_config_error(detail)
