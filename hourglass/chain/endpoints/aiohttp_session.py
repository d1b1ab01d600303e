"""POST requests to a chain endpoint, with connection reuse and a limit on the response size.

Importing aiohttp takes about 0.2 s, so code that may never send a request imports this module lazily.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import NamedTuple

import aiohttp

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
    """The endpoint closed or reset the connection before the response was complete."""


class LibraryError(ConnectionError):
    """An HTTP client error that carries only the exception's name. The original text contains the URL, and possibly an
    API key.
    """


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
                headers={**JSON_HEADERS, **self.headers}, timeout=aiohttp.ClientTimeout()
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
        finally:
            self._in_flight -= 1
            if self._is_closed:
                await self.close()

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
