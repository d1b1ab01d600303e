"""An echo server. Given another echo server's address, measures the round trip to that server instead.

Containers run the source of this file, so it imports nothing from the project.
"""

import asyncio
import json
import os
import statistics
import struct
import sys
import time
from typing import Any

PORT = 7
DATAGRAMS, SEND_INTERVAL_S = 1_000, 0.002
LOST_AFTER_S = 1.0
TRANSFER_BYTES = 100_000
"""The size of the TCP transfer in bytes, which takes about 70 packets each way."""


class Echo(asyncio.DatagramProtocol):
    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def datagram_received(self, data: bytes, addr: Any) -> None:
        self._transport.sendto(data, addr)


class Stopwatch(asyncio.DatagramProtocol):
    """Records round trips from the send time that each datagram contains."""

    def __init__(self) -> None:
        self.round_trips_ms: list[float] = []

    def datagram_received(self, data: bytes, addr: Any) -> None:
        now = time.monotonic()
        (then,) = struct.unpack("d", data)
        self.round_trips_ms.append((now - then) * 1_000)


async def echo_stream(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while received := await reader.read(TRANSFER_BYTES):
        writer.write(received)
        await writer.drain()
    writer.close()


async def serve() -> None:
    await asyncio.get_running_loop().create_datagram_endpoint(Echo, ("0.0.0.0", PORT))
    async with await asyncio.start_server(echo_stream, "0.0.0.0", PORT) as server:
        print("ready", flush=True)  # noqa: T201  the test waits for it
        await server.serve_forever()


async def measure(host: str) -> dict[str, float | bool]:
    """Return the datagrams' median round trip and loss rate, and whether a TCP transfer returned intact."""
    loop = asyncio.get_running_loop()
    transport, stopwatch = await loop.create_datagram_endpoint(Stopwatch, remote_addr=(host, PORT))
    for _ in range(DATAGRAMS):
        transport.sendto(struct.pack("d", time.monotonic()))
        await asyncio.sleep(SEND_INTERVAL_S)
    await asyncio.sleep(LOST_AFTER_S)
    reader, writer = await asyncio.open_connection(host, PORT)
    stream = os.urandom(TRANSFER_BYTES)
    writer.write(stream)
    writer.write_eof()
    return {
        "round_trip_ms": statistics.median(stopwatch.round_trips_ms),
        "lost": 1 - len(stopwatch.round_trips_ms) / DATAGRAMS,
        "whole": await reader.read() == stream,
    }


if __name__ == "__main__":
    if sys.argv[1:]:
        print(json.dumps(asyncio.run(measure(sys.argv[1]))))  # noqa: T201  the test reads it
    else:
        asyncio.run(serve())
