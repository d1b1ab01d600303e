"""POST requests to a chain endpoint, with connection reuse and a limit on the response size.

Importing aiohttp takes about 0.2 s, so code that may never send a request imports this module lazily.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, NamedTuple
from weakref import WeakSet

import aiohttp
from aiohttp.connector import Connection

from hourglass.common.dead_connections import fail_when_dead

JSON_HEADERS = {"Content-Type": "application/json"}


class HttpResponse(NamedTuple):
    """An endpoint's response to one POST."""

    status: int
    body: bytes | None
    """The response body, or None if it exceeds the size limit."""
    retry_after: str = ""
    location: str = ""
    """The target of a redirect."""


class ServerDisconnectedError(ConnectionError):
    """The connection was closed, was reset or died before the response was complete."""


class LibraryError(ConnectionError):
    """An HTTP client error that carries only the exception's name. The original text contains the URL, and possibly an
    API key.
    """


class _Connector(aiohttp.TCPConnector):
    """Makes dead connections fail early, and can stop reusing the present ones."""

    def __init__(self) -> None:
        super().__init__()
        self._reusable = WeakSet[object]()
        self._retired = WeakSet[object]()

    def retire_connections(self) -> None:
        """Send no further request on any present connection. Requests in flight continue."""
        self._retired |= self._reusable
        self._reusable.clear()

    async def connect(self, *arguments: Any, **options: Any) -> Connection:
        """Return an idle connection that is not retired, or a new one."""
        while (connection := await super().connect(*arguments, **options)).protocol in self._retired:
            connection.close()
        if connection.protocol not in self._reusable:
            # A new connection is known to be alive, so its first request may take as long as the caller allows.
            self._reusable.add(connection.protocol)
        elif connection.transport is not None:
            fail_when_dead(connection.transport.get_extra_info("socket"))
        return connection


@dataclass(slots=True)
class HttpPool:
    """A connection pool. It follows no redirects, ignores proxy variables, and leaves timeouts to the caller."""

    headers: Mapping[str, str] = field(repr=False)
    """HTTP headers sent with every request. They may contain secrets."""
    max_response_bytes: int
    _session: aiohttp.ClientSession | None = field(default=None, init=False, repr=False)
    _in_flight: int = field(default=0, init=False)
    _is_closed: bool = field(default=False, init=False)

    async def post(self, url: str, data: bytes) -> HttpResponse:
        """Send a JSON body. Raises OSError, which includes ServerDisconnectedError and LibraryError."""
        if self._session is None:
            self._session = aiohttp.ClientSession(
                connector=_Connector(),
                headers={**JSON_HEADERS, **self.headers},
                timeout=aiohttp.ClientTimeout(),
            )
        self._in_flight += 1
        try:
            with _translate_errors():
                async with self._session.post(url, data=data, allow_redirects=False) as response:
                    body = await read_body(response, self.max_response_bytes)
                    header = response.headers.get
                    return HttpResponse(
                        response.status, body, header("Retry-After", ""), header("Location", "")
                    )
        except ServerDisconnectedError:
            # A new address or a restart breaks every connection, and the caller retries only once.
            self.retire_connections()
            raise
        finally:
            self._in_flight -= 1
            if self._is_closed:
                await self.close()

    def retire_connections(self) -> None:
        """Use new connections for later requests. Requests in flight continue."""
        if self._session is not None and isinstance(self._session.connector, _Connector):
            self._session.connector.retire_connections()

    async def close(self) -> None:
        """Close the connections, now or when the last request in flight ends."""
        self._is_closed = True
        if self._session is not None and not self._in_flight:
            session = self._session
            self._session = None
            await session.close()


@contextmanager
def _translate_errors() -> Iterator[None]:
    try:
        yield
    except aiohttp.ClientConnectorError as error:
        # The underlying error is more specific, such as ConnectionRefusedError or SSLCertVerificationError.
        raise LibraryError(type(error.__cause__ or error).__name__) from None
    except (
        aiohttp.ServerDisconnectedError,
        aiohttp.ClientConnectionResetError,
        aiohttp.ClientOSError,
        aiohttp.ClientPayloadError,
    ) as error:
        raise ServerDisconnectedError from error
    except aiohttp.ClientError as error:
        raise LibraryError(type(error).__name__) from None


async def read_body(response: aiohttp.ClientResponse, max_bytes: int) -> bytes | None:
    """Read the response body. Stops reading and returns None if the body exceeds the size limit in bytes."""
    body = bytearray()
    async for part in response.content.iter_any():
        body += part
        if len(body) > max_bytes:
            return None
    return bytes(body)
