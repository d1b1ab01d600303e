"""The AVS's own processes: what they see of the agent's environment, what they print, and how they ended.

Each has a pipe for what it prints that asyncio does not know of: it tells that a process has ended when all the pipes
that it knows have, and what the process had started in a session of its own may hold one open for years.
"""

import asyncio
import os
import signal
from collections.abc import Mapping

import structlog

PASSED_ON = (
    "PATH",
    "HOME",
    "LANG",
    "LC_ALL",
    "TZ",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "PYTHONPATH",
    "VIRTUAL_ENV",
)
"""What processes get of the agent's own environment. All else that they need stands in the agent's configuration."""
LAST_WORDS_S = 1.0
"""The time for what a process has said before it ended."""
TURN_S = 0.01
"""So long lines are logged before anything else has its turn."""

log = structlog.get_logger(__name__)


def environment_with(configured: Mapping[str, str]) -> dict[str, str]:
    """All that such a process sees."""
    return {name: os.environ[name] for name in PASSED_ON if name in os.environ} | dict(configured)


async def reader_of(descriptor: int) -> tuple[asyncio.StreamReader, asyncio.ReadTransport]:
    """A reader of a pipe's end, which is closed with the transport."""
    reader = asyncio.StreamReader()
    transport, _ = await asyncio.get_running_loop().connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(reader), os.fdopen(descriptor, "rb", 0)
    )
    return reader, transport


async def log_lines(event: str, descriptor: int) -> None:
    """Log what comes out of a pipe, until nobody holds its other end."""
    reader, transport = await reader_of(descriptor)
    clock = asyncio.get_running_loop().time
    began = clock()
    try:
        while True:
            line = await _next_line(reader)
            if not line:
                return
            log.info(event, line=line.decode("utf-8", errors="replace").rstrip())
            if clock() - began > TURN_S:
                # Lines that have come already are read without a pause, and may be a hundred thousand.
                await asyncio.sleep(0)
                began = clock()
    finally:
        transport.close()


async def _next_line(reader: asyncio.StreamReader) -> bytes:
    """Return the next line, or nothing at the end of the pipe.

    A line that exceeds the reader's limit is skipped whole, since its remainder could start inside a secret.
    """
    is_skipping = False
    while True:
        try:
            line = await reader.readuntil()
        except asyncio.LimitOverrunError as error:
            await reader.readexactly(error.consumed)
            is_skipping = True
        except asyncio.IncompleteReadError as error:
            return b"" if is_skipping else error.partial
        else:
            if not is_skipping:
                return line
            is_skipping = False


async def finish_log(output: asyncio.Task[None]) -> None:
    """Once the process has ended: log what it has still said, and no more."""
    await asyncio.wait({output}, timeout=LAST_WORDS_S)
    output.cancel()
    await asyncio.wait({output})


def how_it_ended(code: int | None) -> str:
    """What its exit code means, which is negative if a signal ended it."""
    if code is None:
        return ""
    if code >= 0:
        return f"It ended with exit code {code}."
    try:
        return f"It was ended by {signal.Signals(-code).name}."
    except ValueError:
        return f"It was ended by signal {-code}."
