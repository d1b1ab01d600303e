"""Subscribes many readers to one stream, in a process of their own so that they do not delay the benchmark's client."""

import asyncio
import json
import resource
import statistics
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from itertools import cycle

MAX_CONNECTING = 80
"""The number of readers that connect at once. It is below the server's backlog."""
KEY_CHOICES = 10
"""The number of different keys among which the readers are divided."""


@asynccontextmanager
async def subscribed(port: int, path: str, keys: list[str], count: int) -> AsyncIterator[dict[str, float]]:
    """Keep `count` readers connected during the context. On exit, the yielded dict gets `complete` and `p99_ms`."""
    arguments = "-m", __name__, json.dumps([port, path, keys[:KEY_CHOICES], count])
    pipe = asyncio.subprocess.PIPE
    results = dict[str, float]()
    process = await asyncio.create_subprocess_exec(sys.executable, *arguments, stdin=pipe, stdout=pipe)
    try:
        assert process.stdout is not None
        if not await process.stdout.readline():
            raise ConnectionError(f"{count:,} readers could not connect to port {port}.")
        yield results
        output, _ = await process.communicate(b"\n")
        results |= json.loads(output)
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()


async def _read(lines: asyncio.StreamReader, arrivals: dict[int, float]) -> None:
    async for line in lines:
        if line.startswith(b"id: "):
            arrivals[int(line[4:])] = time.time()


async def _run(port: int, path: str, keys: list[str], count: int) -> None:
    """Connect, print a line, read until a line arrives on standard input, and print the results."""
    readers: list[dict[int, float]] = [{} for _ in range(count)]
    connections = []
    backlog = asyncio.Semaphore(MAX_CONNECTING)

    async def connect(key: str, arrivals: dict[int, float]) -> None:
        async with backlog:
            lines, writer = await asyncio.open_connection("127.0.0.1", port)
            # HTTP/1.0 has no chunk headers between the lines.
            writer.write(f"GET {path}&keys={key} HTTP/1.0\r\n\r\n".encode())
            await lines.readline()
        connections.append((writer, asyncio.create_task(_read(lines, arrivals))))

    await asyncio.gather(*map(connect, cycle(keys), readers))
    start = time.time()
    sys.stdout.write("connected\n")
    sys.stdout.flush()
    await asyncio.to_thread(sys.stdin.readline)
    end = time.time()
    await asyncio.sleep(3)  # Let the last tick reach everybody.
    ticks = {tick for arrivals in readers for tick in arrivals if start < tick <= end}
    delays = [1_000 * (arrivals[tick] - tick) for arrivals in readers for tick in ticks if tick in arrivals]
    complete = sum(ticks <= arrivals.keys() for arrivals in readers) if ticks else 0
    p99_ms = statistics.quantiles(delays, n=100, method="inclusive")[98] if len(delays) > 1 else 0
    sys.stdout.write(json.dumps({"complete": complete, "p99_ms": p99_ms}))


if __name__ == "__main__":
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    asyncio.run(_run(*json.loads(sys.argv[1])))
