"""An HTTP proxy that opens CONNECT tunnels. It resolves every name to 127.0.0.1, so its clients need no DNS."""

import asyncio
import ssl
from base64 import b64encode
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from urllib.parse import quote

USER, PASSWORD = "creator-1", "pr0xy/Zq81@xK4w9Tb7"
BASIC = b64encode(f"{USER}:{PASSWORD}".encode()).decode()


@dataclass
class Proxy:
    """Requires `USER` and `PASSWORD`. Its error responses repeat the request, including the credentials."""

    scheme: str
    port: int = 0
    status: int = 200
    """The status for clients with the right credentials."""
    targets: list[str] = field(default_factory=list)
    """The target of each request, such as `api.example.test:443`."""
    broken_responses: list[bytes] = field(default_factory=list)
    """What the next clients receive instead of a response."""
    _tasks: set[asyncio.Task[None]] = field(default_factory=set)

    def url(self, host: str = "127.0.0.1", password: str = PASSWORD) -> str:
        return f"{self.scheme}://{USER}:{quote(password, safe='')}@{host}:{self.port}"

    def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.create_task(self._serve(reader, writer))
        task.add_done_callback(lambda _: writer.transport.abort())
        self._tasks.add(task)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = (await reader.readuntil(b"\r\n\r\n")).decode()
        method, target, _ = head.split(" ", 2)
        self.targets.append(target)
        if self.broken_responses:
            writer.write(self.broken_responses.pop())
            return
        is_known = f"\r\nProxy-Authorization: Basic {BASIC}\r\n" in head
        status = 405 if method != "CONNECT" else self.status if is_known else 407
        if status != 200:
            writer.write(f"HTTP/1.1 {status} {BASIC}\r\nContent-Length: {len(head)}\r\n\r\n{head}".encode())
            await reader.read()
            return
        from_server, to_server = await asyncio.open_connection("127.0.0.1", int(target.rpartition(":")[2]))
        try:
            writer.write(b"HTTP/1.1 200 Connection established\r\n\r\n")
            await asyncio.gather(_copy(reader, to_server), _copy(from_server, writer))
        finally:
            to_server.transport.abort()


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with suppress(OSError):
        while data := await reader.read(65_536):
            writer.write(data)
            await writer.drain()
    writer.close()


@asynccontextmanager
async def open_proxy(tls: ssl.SSLContext | None = None) -> AsyncIterator[Proxy]:
    """Listen on a free loopback port."""
    proxy = Proxy("https" if tls else "http")
    async with await asyncio.start_server(proxy.accept, "127.0.0.1", 0, ssl=tls) as server:
        proxy.port = server.sockets[0].getsockname()[1]
        try:
            yield proxy
        finally:
            for task in proxy._tasks:
                task.cancel()
            await asyncio.gather(*proxy._tasks, return_exceptions=True)
