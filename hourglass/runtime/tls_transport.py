"""A TLS client transport whose owner decides when incoming bytes are decrypted.

The event loops' own TLS transports process everything that arrives immediately. A server could then occupy the loop
with records that yield no data, such as handshake messages.
"""

import asyncio
import ssl
from collections import deque
from contextlib import suppress
from typing import Any

MAX_HANDSHAKE_BYTES = 256 * 1024
"""Maximum size of a server's handshake. OpenSSL accepts certificate chains of up to 100 KiB."""
MAX_REPLY_BYTES = 256 * 1024
"""Maximum size of the TLS messages sent in reply to a server's. They use memory if the server does not read them."""
RECORD_BYTES = 16 * 1024


class TlsTransport(asyncio.Transport):
    """Encrypts what is written to a TCP transport. The protocol passes what it receives to `decrypt`.

    Args:
        tcp: The connection.
        context: Verifies the server.
        host: The name that the server's certificate must have.
    """

    def __init__(self, tcp: asyncio.Transport, context: ssl.SSLContext, host: str) -> None:
        super().__init__()
        self.error: OSError | None = None
        self._tcp = tcp
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
        self._unsent: deque[bytes] = deque()
        self._handshake_bytes = self._reply_bytes = 0
        self._is_established = self._has_ended = False
        self._settled = asyncio.Event()

    async def established(self) -> None:
        """Wait for the handshake, which the first call of `decrypt` starts. Raises OSError if it fails."""
        await self._settled.wait()
        if not self._is_established:
            raise self.error or ConnectionResetError(
                "The server closed the connection during the TLS handshake."
            )

    def decrypt(self, data: bytes) -> bytes:
        """Process received bytes and return the application data in them. A failure ends the connection."""
        if self._has_ended:
            return b""
        self._incoming.write(data)
        plain = bytearray()
        try:
            with suppress(ssl.SSLWantReadError):
                if not self._is_established:
                    self._continue_handshake(len(data))
                while part := self._tls.read(RECORD_BYTES):
                    plain += part
                self.end()  # the server sent close_notify
            self._reply_bytes += self._outgoing.pending
            if self._reply_bytes > MAX_REPLY_BYTES:
                raise ConnectionAbortedError(
                    f"The server asked for over {MAX_REPLY_BYTES} bytes of TLS messages."
                )
        except ssl.SSLZeroReturnError:
            self.end()
        except OSError as error:
            self.end(error)
        self._flush()
        return bytes(plain)

    def end(self, error: OSError | None = None) -> None:
        """Close the connection, and ignore any further input."""
        self.error, self._has_ended = self.error or error, True
        self._settled.set()
        self.abort()

    def write(self, data: "bytes | bytearray | memoryview[Any]") -> None:
        """Encrypt and send data."""
        if data:
            self._unsent.append(bytes(data))
            self._flush()

    def abort(self) -> None:
        """Close the connection without TLS's shutdown, which would wait for the server."""
        self._unsent.clear()
        if not self._tcp.is_closing():
            self._tcp.abort()

    def close(self) -> None:
        """Abort the connection."""
        self.abort()

    def is_closing(self) -> bool:
        """Return True if the connection is closing or closed."""
        return self._tcp.is_closing()

    def pause_reading(self) -> None:
        """Stop reading from the socket."""
        if not self.is_closing():
            self._tcp.pause_reading()

    def resume_reading(self) -> None:
        """Read from the socket again."""
        if not self.is_closing():
            self._tcp.resume_reading()

    def get_write_buffer_size(self) -> int:
        """Return the number of bytes that wait to be sent."""
        return self._tcp.get_write_buffer_size() + sum(map(len, self._unsent))

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return a detail of the connection, by the names that asyncio uses."""
        details = {"ssl_object": self._tls, "sslcontext": self._tls.context}
        return details[name] if name in details else self._tcp.get_extra_info(name, default)

    def _continue_handshake(self, received: int) -> None:
        self._handshake_bytes += received
        if self._handshake_bytes > MAX_HANDSHAKE_BYTES:
            raise ConnectionAbortedError(f"The server's TLS handshake has over {MAX_HANDSHAKE_BYTES} bytes.")
        self._tls.do_handshake()
        self._is_established = True
        self._settled.set()

    def _flush(self) -> None:
        try:
            with suppress(ssl.SSLWantReadError):  # during a renegotiation; `decrypt` tries again
                while self._unsent:
                    data = self._unsent[0]
                    written = self._tls.write(data)
                    self._unsent.popleft()
                    if written < len(data):
                        self._unsent.appendleft(data[written:])
        except OSError as error:
            self.end(error)
        if (encrypted := self._outgoing.read()) and not self.is_closing():
            self._tcp.write(encrypted)
