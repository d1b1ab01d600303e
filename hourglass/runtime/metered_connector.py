"""An aiohttp connector for untrusted servers.

By default, aiohttp parses all incoming data immediately, even on idle connections. It also keeps unlimited idle
connections. No public option changes this, so this module overrides `_factory`, `_release` and
`_wrap_create_connection`. tests/unit/runtime/test_metered_connector.py and test_tls_transport.py fail if an aiohttp
upgrade changes them.
"""

import asyncio
import ssl
from functools import partial
from typing import Any

import aiohttp
from aiohttp.client_proto import ResponseHandler
from aiohttp.client_reqrep import ConnectionKey

from hourglass.runtime.cpu_budget import CpuBudget
from hourglass.runtime.tls_transport import TlsTransport

SLICE_BYTES = 8 * 1024
"""Maximum number of received bytes processed in one step. They may complete a TLS record of 16 KiB. In the worst case,
a response made of one-byte chunks, a step takes a few milliseconds.
"""
MAX_RESPONSES = 16
"""The limit on responses to one request, including interim (1xx) ones."""
HANDSHAKE_TIMEOUT_S = 60.0


class MeteredConnector(aiohttp.TCPConnector):
    """Parses responses within a CPU budget, keeps at most `limit` idle connections, and drops any that receives data.

    Args:
        budget: Pays for TLS, including the handshake, and for parsing.
        options: The arguments of `aiohttp.TCPConnector`.
    """

    def __init__(self, budget: CpuBudget, **options: Any) -> None:
        super().__init__(**options)
        self._factory = partial(_MeteredHandler, self._loop, budget)  # type: ignore[assignment]
        self._idle: list[_MeteredHandler] = []

    async def _wrap_create_connection(
        self, *arguments: Any, **options: Any
    ) -> tuple[asyncio.Transport, ResponseHandler]:
        # The event loop gets a plain connection, so that the handler meters the bytes before TLS processes them.
        context, host = options.pop("ssl", None), options.pop("server_hostname", None)
        transport, handler = await super()._wrap_create_connection(*arguments, **options)
        if not context:
            return transport, handler
        assert isinstance(handler, _MeteredHandler)
        key = options["req"].connection_key
        try:
            async with asyncio.timeout(options["timeout"].sock_connect or HANDSHAKE_TIMEOUT_S):
                return await handler.start_tls(context, host), handler
        except BaseException as error:
            handler.abort()
            if isinstance(error, ssl.CertificateError):
                raise aiohttp.ClientConnectorCertificateError(key, error) from error
            if isinstance(error, ssl.SSLError):
                raise aiohttp.ClientConnectorSSLError(key, error) from error
            if isinstance(error, OSError) and not isinstance(error, TimeoutError):
                raise aiohttp.ClientConnectorError(key, error) from error
            raise

    def _release(self, key: ConnectionKey, protocol: ResponseHandler, *, should_close: bool = False) -> None:
        assert isinstance(protocol, _MeteredHandler)
        super()._release(key, protocol, should_close=should_close)
        # In this order, so that a reused connection moves to the end.
        self._idle = [one for one in self._idle if one.is_idle and one.is_connected()]
        protocol.is_idle = True
        if protocol.is_connected():
            self._idle.append(protocol)
        if len(self._idle) > self.limit:
            self._idle.pop(0).abort()


class _MeteredHandler(ResponseHandler):
    """A response handler that delays TLS and parsing until the CPU budget allows them. Socket reads pause meanwhile."""

    def __init__(self, loop: asyncio.AbstractEventLoop, budget: CpuBudget) -> None:
        super().__init__(loop)
        self.is_idle = False
        self._budget = budget
        self._responses = 0
        self._unparsed = bytearray()
        self._parsing: asyncio.Task[None] | None = None
        self._tls: TlsTransport | None = None

    async def start_tls(self, context: ssl.SSLContext, host: str) -> TlsTransport:
        # In TLS, the client speaks first. Earlier bytes must never be taken for a response.
        if self.transport is None or not self.is_connected() or self._unparsed or self._tail:
            raise ConnectionResetError(
                "The server closed the connection or sent data before the TLS handshake."
            )
        with self._budget.charging():
            self.transport = self._tls = tls = TlsTransport(self.transport, context, host)
            tls.decrypt(b"")
        await tls.established()
        return tls

    @property
    def should_close(self) -> bool:
        return bool(self._unparsed) or super().should_close

    def set_response_params(self, **options: Any) -> None:
        self.is_idle, self._responses = False, 0
        super().set_response_params(**options)

    def feed_data(self, data: Any, size: int = 0) -> None:
        self._responses += 1
        if self._responses <= MAX_RESPONSES:
            super().feed_data(data, size)
        elif self.transport is not None:
            self.abort()

    def data_received(self, data: bytes) -> None:
        if not data:  # aiohttp resumes its parser
            self._parse(data)
        elif self.is_idle or self.transport is None:
            self.abort()
        elif self._parsing is None and len(data) <= SLICE_BYTES and not self._budget.wait_s:
            self._parse(data)
        else:
            self._unparsed += data
            self.transport.pause_reading()
            self._parsing = self._parsing or self._loop.create_task(self._parse_in_turns())

    def resume_reading(self, *arguments: Any, **options: Any) -> None:
        if not self._reading_paused:  # aiohttp calls this for every chunk
            return
        super().resume_reading(*arguments, **options)
        if self._unparsed and self.transport is not None and self.is_connected():
            self.transport.pause_reading()

    def connection_lost(self, exc: BaseException | None) -> None:
        if self._parsing is None:
            self._finish(exc)
        else:
            # TLS delivers the end of the stream together with the last data.
            self._parsing.add_done_callback(lambda _: self._finish(exc))

    def close(self) -> None:
        # A graceful close keeps the socket until the server has read everything and has answered TLS's shutdown.
        self.abort()

    def abort(self) -> None:
        self._unparsed.clear()
        if self._parsing is not None:
            self._parsing.cancel()
            self._parsing = None
        if (transport := self.transport) is not None:
            transport.abort()
        super().close()

    def _finish(self, error: BaseException | None) -> None:
        if self._tls is not None:
            self._tls.end()
            error = self._tls.error or error
        # aiohttp takes any disconnection for the end of a body that has neither a length nor chunks.
        if error is not None and self._payload is not None and not self._payload.is_eof():
            self._payload.set_exception(aiohttp.ClientPayloadError("The connection failed during the body."))
        super().connection_lost(error)

    def _parse(self, data: bytes) -> None:
        with self._budget.charging():
            if data and self._tls is not None and not (data := self._tls.decrypt(data)):
                return
            super().data_received(data)

    async def _parse_in_turns(self) -> None:
        while self._unparsed:
            await self._budget.turn()
            data = bytes(self._unparsed[:SLICE_BYTES])
            del self._unparsed[:SLICE_BYTES]
            self._parse(data)
        self._parsing = None
        if self.transport is not None and self.is_connected() and not self._reading_paused:
            self.transport.resume_reading()
