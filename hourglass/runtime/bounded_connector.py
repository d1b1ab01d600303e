"""An aiohttp connector and a TLS context for untrusted servers.

By default, aiohttp parses data that arrives on idle connections, and keeps any number of them. No public option changes
this, so this module overrides `_factory` and `_release`. tests/unit/runtime/test_bounded_connector.py fails if an
aiohttp upgrade changes them.
"""

import asyncio
import ssl
from functools import cache, partial
from pathlib import Path
from typing import Any

import aiohttp
from aiohttp.client_proto import ResponseHandler
from aiohttp.client_reqrep import ConnectionKey
from aiohttp.connector import Connection

from hourglass.secrets.files import build_client_tls_context

MAX_RESPONSES = 16
"""The limit on responses to one request, including interim (1xx) ones."""
MAX_HANDSHAKE_BYTES = 256 * 1024
"""Maximum size of a server's handshake. OpenSSL accepts certificate chains of up to 100 KiB."""


class NoTunnelError(aiohttp.ClientConnectionError):
    """The proxy sent no valid response to CONNECT, so the request was not sent."""


class BoundedConnector(aiohttp.TCPConnector):
    """Keeps at most `limit` idle connections, and drops any that receives data.

    Args:
        tls: The context that verifies servers. Default: `bounded_tls_context` with the system trust store.
        options: The arguments of `aiohttp.TCPConnector`.
    """

    def __init__(self, tls: ssl.SSLContext | None = None, **options: Any) -> None:
        super().__init__(ssl=tls or _system_tls_context(), **options)
        self._factory = partial(_BoundedHandler, self._loop)  # type: ignore[assignment]
        self._idle: list[_BoundedHandler] = []

    async def connect(self, req: aiohttp.ClientRequest, *arguments: Any, **options: Any) -> Connection:
        """Raise NoTunnelError where aiohttp reports a proxy's failure as if the server had received the request."""
        try:
            return await super().connect(req, *arguments, **options)
        except aiohttp.ClientConnectorError, aiohttp.ClientHttpProxyError, TimeoutError:
            raise
        except aiohttp.ClientError:
            if req.proxy is None:
                raise
            raise NoTunnelError from None

    def _release(self, key: ConnectionKey, protocol: ResponseHandler, *, should_close: bool = False) -> None:
        assert isinstance(protocol, _BoundedHandler)
        super()._release(key, protocol, should_close=should_close)
        # In this order, so that a reused connection moves to the end.
        self._idle = [handler for handler in self._idle if handler.is_idle and handler.is_connected()]
        protocol.is_idle = True
        if protocol.is_connected():
            self._idle.append(protocol)
        if len(self._idle) > self.limit:
            self._idle.pop(0).abort()


class _BoundedHandler(ResponseHandler):
    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(loop)
        self.is_idle = False
        self._responses = 0

    def set_response_params(self, **options: Any) -> None:
        self.is_idle = False
        self._responses = 0
        super().set_response_params(**options)

    def feed_data(self, data: Any, size: int = 0) -> None:
        self._responses += 1
        if self._responses <= MAX_RESPONSES:
            super().feed_data(data, size)
        elif self.transport is not None:
            self.abort()

    def data_received(self, data: bytes) -> None:
        # aiohttp passes empty data to resume its parser.
        if data and (self.is_idle or self.transport is None):
            self.abort()
        else:
            super().data_received(data)

    def connection_lost(self, exc: BaseException | None) -> None:
        # aiohttp takes any disconnection for the end of a body that has neither a length nor chunks.
        if exc is not None and self._payload is not None and not self._payload.is_eof():
            self._payload.set_exception(aiohttp.ClientPayloadError("The connection failed during the body."))
        super().connection_lost(exc)

    def close(self) -> None:
        # A graceful close keeps the socket until the server has read everything and has answered TLS's shutdown.
        self.abort()

    def abort(self) -> None:
        if (transport := self.transport) is not None:
            transport.abort()
        super().close()


def bounded_tls_context(ca_file: Path | None) -> ssl.SSLContext:
    """Build a context that trusts `ca_file` or the system trust store, and ends oversized handshakes.

    Raises ConfigError(KEY_UNUSABLE) if the file cannot be used.
    """
    context = build_client_tls_context(ca_file, None, None)
    # Only `ssl.create_default_context` applies Python's secure defaults, and it cannot create a subclass.
    context.__class__ = _BoundedContext
    context.set_alpn_protocols(["http/1.1"])
    return context


@cache
def _system_tls_context() -> ssl.SSLContext:
    return bounded_tls_context(None)


class _BoundedTls(ssl.SSLObject):
    incoming: ssl.MemoryBIO
    _received = 0

    def do_handshake(self) -> None:
        self._received += self.incoming.pending
        if self._received > MAX_HANDSHAKE_BYTES:
            raise ssl.SSLError(f"The server's TLS handshake has over {MAX_HANDSHAKE_BYTES} bytes.")
        super().do_handshake()


class _BoundedContext(ssl.SSLContext):
    sslobject_class = _BoundedTls

    def wrap_bio(self, incoming: ssl.MemoryBIO, *arguments: Any, **options: Any) -> ssl.SSLObject:
        tls = super().wrap_bio(incoming, *arguments, **options)
        assert isinstance(tls, _BoundedTls)
        tls.incoming = incoming
        return tls
