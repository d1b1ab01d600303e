"""Limits the input that one HTTP connection can make a node hold.

aiohttp limits each header, but it parses and queues pipelined requests while a handler runs. An event stream's handler
never returns, so the queue would stay in memory.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable
from typing import cast

from aiohttp import web
from aiohttp.http import RawRequestMessage
from aiohttp.typedefs import Handler

MAX_UNANSWERED_BYTES = 32 * 1024
"""The total size of a connection's unanswered requests, including their headers and bodies."""
MAX_UNANSWERED_LINES = 512
"""The total number of lines in those requests. A parsed header takes hundreds of bytes, however short it is."""
MAX_TARGET_BYTES = 24 * 1024
"""The length of a request's path and query. A stream's largest payload and 100 percent-encoded keys take 23 KB."""
MAX_TARGET_PARTS = 32
"""The number of segments in a path, and of parameters in a query.

Routing takes quadratic time in the segments, and each parsed parameter takes about 100 bytes.
"""
END_OF_HEADERS = re.compile(rb"\n\r?\n")
CLOSE_DELAY_S = 1.0
"""The time in which a request with too long a body can still be answered with an error."""


class LimitedConnection(asyncio.Protocol):
    """Passes a connection's input to aiohttp, and closes the connection if too much of it is unanswered.

    aiohttp limits each header, but it parses and queues pipelined requests while a handler runs. An event stream's
    handler never returns, so the queue would stay in memory.

    The application needs the `release_answered` middleware.
    """

    _transport: asyncio.Transport

    def __init__(self, http: asyncio.Protocol, transports: dict[object, asyncio.Transport]) -> None:
        """Wrap aiohttp's protocol. While the socket is open, `transports` maps that protocol to its transport."""
        self._http = http
        self._transports = transports
        self._unanswered = bytearray()
        self._lines = 0
        self._closing: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start serving the connection."""
        self._transport = self._transports[self._http] = cast("asyncio.Transport", transport)
        self._http.connection_made(transport)

    def data_received(self, data: bytes) -> None:
        """Pass on the input that is within the limits."""
        allowed = b"" if self._closing else data[: MAX_UNANSWERED_BYTES - len(self._unanswered)]
        self._unanswered += allowed
        self._lines += allowed.count(b"\n")
        if self._lines > MAX_UNANSWERED_LINES:
            self._transport.abort()
            return
        if allowed:
            self._http.data_received(allowed)
        if len(allowed) < len(data):
            self._transport.pause_reading()
            if self._closing is None:
                self._closing = asyncio.get_running_loop().call_later(CLOSE_DELAY_S, self._transport.abort)

    def release(self, request: web.Request) -> None:
        """Stop counting a request that has been answered."""
        # The parsed request does not tell its size, because the spaces around a header's value are optional.
        if headers := END_OF_HEADERS.search(self._unanswered):
            end = headers.end() + request.content.total_bytes
            self._lines -= self._unanswered.count(b"\n", 0, end)
            del self._unanswered[:end]

    def connection_lost(self, exc: Exception | None) -> None:
        """Stop serving the connection."""
        self._transports.pop(self._http, None)
        if self._closing is not None:
            self._closing.cancel()
        self._http.connection_lost(exc)

    def pause_writing(self) -> None:
        """Make responses wait for a slow reader."""
        self._http.pause_writing()

    def resume_writing(self) -> None:
        """Let responses continue."""
        self._http.resume_writing()


def create_request(
    create: Callable[..., web.BaseRequest], message: RawRequestMessage, *others: object
) -> web.BaseRequest:
    """Create a request, ignoring a host in its URL. aiohttp logs an undecodable host and never answers."""
    return create(message._replace(url=message.url.relative()) if message.url.absolute else message, *others)


async def refuse_complex_targets(
    route: Callable[[web.BaseRequest], Awaitable[web.StreamResponse]], request: web.BaseRequest
) -> web.StreamResponse:
    """Route a request unless its URL has too many parts. A middleware would run only after the routing."""
    url = request.rel_url
    if max(url.raw_path.count("/"), url.raw_query_string.count("&") + 1) <= MAX_TARGET_PARTS:
        return await route(request)
    detail = f"A URL may have up to {MAX_TARGET_PARTS} path segments and {MAX_TARGET_PARTS} parameters."
    response = web.json_response({"error": detail}, status=414)
    response.force_close()
    return response


@web.middleware
async def release_answered(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Make room for the connection's next request once the handler has returned."""
    try:
        return await handler(request)
    finally:
        if request.transport is not None:
            cast("LimitedConnection", request.transport.get_protocol()).release(request)
