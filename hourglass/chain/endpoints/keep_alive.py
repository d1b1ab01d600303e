"""HTTP/1.1 to an endpoint without TLS, over connections that are kept: each has one request at a time.

An HTTP library takes longer for a request to a node's own chain client than that takes to answer. This knows what a
POST of JSON needs, and no more: for TLS, redirects and credentials in the URL there is aiohttp.
"""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, cast
from urllib.parse import urlsplit

from httptools import HttpParserError, HttpResponseParser

SAYS_END = frozenset({b"content-length", b"transfer-encoding"})
"""Headers that tell where the body ends."""
ENCODING, RETRY_AFTER = b"content-encoding", b"retry-after"
READ = SAYS_END | {ENCODING, RETRY_AFTER}


class HttpAnswer(NamedTuple):
    """An endpoint's answer to one POST."""

    status: int
    body: bytes | None
    """None: it is longer than was allowed."""
    retry_after: str = ""
    location: str = ""
    """The target of a redirect, as far as it is known."""


class ServerDisconnectedError(ConnectionError):
    """The endpoint closed the connection before it had answered."""


class CompressedAnswerError(ValueError):
    """The endpoint compresses its answers without being asked. aiohttp can read them."""


class LibraryError(ConnectionError):
    """The name of aiohttp's exception, without its text, which contains the whole URL and possibly a key."""


class _Connection(asyncio.Protocol):
    """A connection with one request at a time."""

    def __init__(self, most: int) -> None:
        self._most = most
        self.transport: asyncio.Transport | None = None
        self.answer: asyncio.Future[HttpAnswer] | None = None
        self.is_kept = True
        """Will the endpoint take another request?"""
        self._begin()

    def _begin(self) -> None:
        self._parser = HttpResponseParser(self)
        self._body = bytearray()
        self._headers: dict[bytes, bytes] = {}
        self._has_head = False

    # ── Called by the event loop ──────────────────────────────────────────────────────────────────────

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """uvloop's transport is not an `asyncio.Transport` by its class."""
        self.transport = cast(asyncio.Transport, transport)

    def connection_lost(self, error: Exception | None) -> None:
        """A body without a stated end ends here."""
        self.is_kept = False
        if self._has_head and SAYS_END.isdisjoint(self._headers) and error is None:
            self._end(bytes(self._body))
        else:
            self._fail(ServerDisconnectedError())

    def data_received(self, data: bytes) -> None:
        """A part of the answer."""
        try:
            self._parser.feed_data(data)
        except HttpParserError as error:
            self._fail(ValueError(str(error)))

    # ── Called by the parser ──────────────────────────────────────────────────────────────────────────

    def on_header(self, name: bytes, value: bytes) -> None:
        """One line of the header."""
        if (name := name.lower()) in READ:
            self._headers[name] = value

    def on_headers_complete(self) -> None:
        """The body follows."""
        self._has_head = True
        if self._headers.get(ENCODING, b"identity").lower() != b"identity":
            self._fail(CompressedAnswerError())

    def on_body(self, data: bytes) -> None:
        """A part of the body."""
        self._body += data
        if len(self._body) > self._most:
            self.is_kept = False
            self._end(None)

    def on_message_complete(self) -> None:
        """The whole answer is there."""
        self.is_kept = self.is_kept and self._parser.should_keep_alive()
        self._end(bytes(self._body))

    def _end(self, body: bytes | None) -> None:
        """`body` is None if it exceeds the size limit."""
        if self.answer is not None and not self.answer.done():
            retry_after = self._headers.get(RETRY_AFTER, b"").decode("latin-1")
            self.answer.set_result(HttpAnswer(self._parser.get_status_code(), body, retry_after))

    def _fail(self, error: Exception) -> None:
        self.is_kept = False
        if self.answer is not None and not self.answer.done():
            self.answer.set_exception(error)

    async def post(self, request: bytes) -> HttpAnswer:
        """Raises ServerDisconnectedError or ValueError."""
        assert self.transport is not None
        self._begin()
        self.answer = asyncio.get_running_loop().create_future()
        self.transport.write(request)
        return await self.answer


@dataclass(slots=True)
class KeptConnections:
    """Kept connections to one endpoint."""

    host: str
    port: int
    head: bytes = field(repr=False)
    """The header of each request, without its length. It may contain secrets."""
    most: int
    """The longest answer in bytes."""
    _idle: list[_Connection] = field(default_factory=list)
    _is_closed: bool = False

    @classmethod
    def to(cls, url: str, headers: Mapping[str, str], most: int) -> "KeptConnections | None":
        """None if this URL needs a feature that is missing here."""
        parts = urlsplit(url)
        if parts.scheme != "http" or parts.username or parts.password or not parts.hostname:
            return None
        path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
        lines = {"Host": parts.netloc, "Content-Type": "application/json", "Accept": "*/*", **headers}
        text = "".join(f"{name}: {value}\r\n" for name, value in lines.items())
        if not (path + text).isascii() or " " in path:
            return None
        head = f"POST {path} HTTP/1.1\r\n{text}Content-Length: ".encode("ascii")
        return cls(parts.hostname, parts.port or 80, head, most)

    async def post(self, data: bytes) -> HttpAnswer:
        """Raises OSError, ServerDisconnectedError or ValueError."""
        connection = await self._open()
        try:
            found = await connection.post(b"%b%d\r\n\r\n%b" % (self.head, len(data), data))
        except BaseException:
            # Also after a cancellation: a late answer must not be taken for the next request's.
            self._drop(connection)
            raise
        if connection.is_kept and not self._is_closed:
            self._idle.append(connection)
        else:
            self._drop(connection)
        return found

    async def _open(self) -> _Connection:
        while self._idle:
            connection = self._idle.pop()
            if connection.is_kept:
                return connection
        loop = asyncio.get_running_loop()
        _, opened = await loop.create_connection(lambda: _Connection(self.most), self.host, self.port)
        return opened

    def close(self) -> None:
        """Close the idle connections now, and each other one after its request."""
        self._is_closed = True
        while self._idle:
            self._drop(self._idle.pop())

    @staticmethod
    def _drop(connection: _Connection) -> None:
        if connection.transport is not None:
            connection.transport.close()
