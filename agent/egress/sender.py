"""Sends one HTTP request over the network."""

import ssl
from typing import Protocol

import aiohttp

from agent.egress.requests import Request, Response, decode_headers
from agent.egress.responses import too_large
from hourglass.errors import RefusedError
from hourglass.reasons import Reason
from hourglass.runtime.address_guard import AddressGuard


class Sender(Protocol):
    """Sends requests, without following redirects or decompressing responses."""

    async def send(self, request: Request, max_bytes: int) -> Response:
        """Send the request and return the response.

        Raises RefusedError on failure. The reason HTTP_UNREACHABLE guarantees that the request was not sent.
        """

    async def close(self) -> None:
        """Close all connections."""


class NetworkSender:
    """A `Sender` with one connection pool. Isolated requests bypass the pool."""

    def __init__(self, guard: AddressGuard, max_connections: int) -> None:
        self._guard = guard
        self._max_connections = max_connections
        self._sessions: dict[bool, aiohttp.ClientSession] = {}

    async def send(self, request: Request, max_bytes: int) -> Response:
        """Return the response. Errors never quote aiohttp's messages, which contain the URL and response data."""
        try:
            async with self._session(request.is_isolated).request(
                request.method,
                request.url,
                headers=request.headers,
                data=request.body or None,
                allow_redirects=False,
            ) as response:
                body = bytearray()
                async for chunk in response.content.iter_any():
                    body += chunk
                    if len(body) > max_bytes:
                        raise too_large(max_bytes)
                return Response(response.status, decode_headers(response.raw_headers), bytes(body))
        except aiohttp.ClientConnectorError as error:
            raise RefusedError(
                Reason.HTTP_UNREACHABLE, f"{request.host}: {_connect_failure(error)}."
            ) from None
        except (aiohttp.ClientError, aiohttp.http.HttpProcessingError, OSError, ValueError) as error:
            raise RefusedError(
                Reason.HTTP_FAILED, f"{request.host} sent no valid response ({type(error).__name__})."
            ) from None

    async def close(self) -> None:
        """Close all connections."""
        while self._sessions:
            await self._sessions.popitem()[1].close()

    def _session(self, is_isolated: bool) -> aiohttp.ClientSession:
        if is_isolated not in self._sessions:
            self._sessions[is_isolated] = session = self._guard.session(
                max_connections=self._max_connections,
                reuse_connections=not is_isolated,
                auto_decompress=False,
                timeout=aiohttp.ClientTimeout(),
                skip_auto_headers=("Content-Type",),
            )
            # aiohttp's own resend ignores `retries` and the rate limit, and has no public switch.
            session._retry_connection = False
        return self._sessions[is_isolated]


def _connect_failure(error: aiohttp.ClientConnectorError) -> str:
    if isinstance(error, aiohttp.ClientConnectorDNSError):
        return "the DNS lookup failed"
    if isinstance(error, ssl.CertificateError):
        return "the TLS certificate is not trusted"
    return (
        "the TLS handshake failed" if isinstance(error, aiohttp.ClientSSLError) else "the connection failed"
    )
