"""The wire between one node and bus or chain: it can be cut, slow, or deaf in one direction.

What is held back is not lost: TCP would deliver it later, or give the connection up, and so does this.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field

LOOPBACK = "127.0.0.1"
CHUNK = 2**16
IN_FLIGHT = 64
"""Pieces that may be on their way in one direction."""


@dataclass(slots=True)
class Link:
    """Well, until told otherwise."""

    to_port: int
    port: int = 0
    delay_s: float = 0.0
    """For every piece of data, each way."""
    _open: asyncio.Event = field(default_factory=asyncio.Event)
    _outward: asyncio.Event = field(default_factory=asyncio.Event)
    """Set while what the node says reaches the bus."""
    _inward: asyncio.Event = field(default_factory=asyncio.Event)
    _connections: set[asyncio.Task[None]] = field(default_factory=set)

    def __post_init__(self) -> None:
        self.mend()

    def cut(self) -> None:
        """End every connection and take no new one."""
        self._open.clear()
        self._end_all()

    def lead_to(self, port: int) -> None:
        """To somebody else from now on."""
        self.to_port = port
        self._end_all()

    def _end_all(self) -> None:
        for task in self._connections:
            task.cancel()

    def silence_node(self) -> None:
        """Hold back what the node says."""
        self._outward.clear()

    def silence_bus(self) -> None:
        """Hold back what the bus says."""
        self._inward.clear()

    def mend(self) -> None:
        """All is well again."""
        self.delay_s = 0.0
        for gate in (self._open, self._outward, self._inward):
            gate.set()

    async def connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """One connection, until either side ends it or the link is cut."""
        task = asyncio.current_task()
        assert task is not None
        self._connections.add(task)
        with suppress(OSError, asyncio.CancelledError):
            try:
                if self._open.is_set():
                    await self._join(reader, writer)
            finally:
                self._connections.discard(task)
                writer.close()

    async def _join(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        from_bus, to_bus = await asyncio.open_connection(LOOPBACK, self.to_port)
        ways = (
            asyncio.create_task(self._carry(reader, to_bus, self._outward)),
            asyncio.create_task(self._carry(from_bus, writer, self._inward)),
        )
        try:
            await asyncio.wait(ways, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for way in ways:
                way.cancel()
            await asyncio.gather(*ways, return_exceptions=True)
            to_bus.close()

    async def _carry(
        self, source: asyncio.StreamReader, sink: asyncio.StreamWriter, passes: asyncio.Event
    ) -> None:
        # Pieces travel at the same time, so a delay adds latency without limiting throughput.
        clock, travelling = asyncio.get_running_loop().time, asyncio.Queue[tuple[float, bytes]](IN_FLIGHT)

        async def read() -> None:
            with suppress(OSError):
                while data := await source.read(CHUNK):
                    await travelling.put((clock() + self.delay_s, data))
            await travelling.put((0.0, b""))

        async with asyncio.TaskGroup() as group:
            group.create_task(read())
            while (piece := await travelling.get())[1]:
                await asyncio.sleep(piece[0] - clock())
                await passes.wait()
                sink.write(piece[1])
                await sink.drain()


@asynccontextmanager
async def open_link(to_port: int) -> AsyncIterator[Link]:
    """To whoever listens on this port of loopback, now or later."""
    link = Link(to_port)
    server = await asyncio.start_server(link.connected, LOOPBACK, 0)
    link.port = server.sockets[0].getsockname()[1]
    try:
        yield link
    finally:
        server.close()
        link.cut()
