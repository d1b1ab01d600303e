"""Limits the input that one HTTP connection can make a node hold.

aiohttp limits each header, but it parses and queues pipelined requests while a handler runs. An event stream's handler
never returns, so the queue would stay in memory.
"""

import asyncio
from typing import cast

from aiohttp import web
from aiohttp.typedefs import Handler

MAX_UNANSWERED_BYTES = 32 * 1024
"""The total size of a connection's unanswered requests, including their headers and bodies."""
MAX_UNANSWERED_LINES = 512
"""The total number of lines in those requests. A parsed header takes hundreds of bytes, however short it is."""
CLOSE_DELAY_S = 1.0
"""The time in which a request with too long a body can still be answered with an error."""


class LimitedConnection(asyncio.Protocol):
    """Passes a connection's input to aiohttp, and closes the connection if too much of it is unanswered.

    The application needs the `release_answered` middleware.
    """

    _transport: asyncio.Transport

    def __init__(self, http: asyncio.Protocol) -> None:
        self._http = http
        self._bytes = self._lines = 0
        self._closing: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start serving the connection."""
        self._transport = cast("asyncio.Transport", transport)
        self._http.connection_made(transport)

    def data_received(self, data: bytes) -> None:
        """Pass on the input that is within the limits."""
        allowed = b"" if self._closing else data[: MAX_UNANSWERED_BYTES - self._bytes]
        self._bytes += len(allowed)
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
        start_line = len(f"{request.method} {request.raw_path} HTTP/1.1\r\n\r\n")
        headers = sum(len(name) + len(value) + len(": \r\n") for name, value in request.raw_headers)
        self._bytes = max(0, self._bytes - start_line - headers - request.content.total_bytes)
        self._lines = max(0, self._lines - len(request.raw_headers) - 2)

    def connection_lost(self, exc: Exception | None) -> None:
        """Stop serving the connection."""
        if self._closing is not None:
            self._closing.cancel()
        self._http.connection_lost(exc)

    def pause_writing(self) -> None:
        """Make responses wait for a slow reader."""
        self._http.pause_writing()

    def resume_writing(self) -> None:
        """Let responses continue."""
        self._http.resume_writing()


@web.middleware
async def release_answered(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Make room for the connection's next request once the handler has returned."""
    try:
        return await handler(request)
    finally:
        if request.transport is not None:
            cast("LimitedConnection", request.transport.get_protocol()).release(request)
