"""Helpers for the AVS's child processes: environment variables, output logging and exit status.

Output goes through a pipe that asyncio's subprocess support does not manage. asyncio reports an exit only after all
managed pipes have closed, and a detached grandchild process could keep one open indefinitely.
"""

import asyncio
import os
import signal
from collections.abc import Mapping

import structlog

INHERITED_VARIABLES = (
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
"""Environment variables that child processes inherit from the agent. All others must be set in the agent's
configuration.
"""
OUTPUT_DRAIN_TIMEOUT_S = 1.0
"""Time allowed for logging a process's remaining output after it exits."""
YIELD_INTERVAL_S = 0.01
"""Maximum time spent logging lines before yielding to the event loop."""

log = structlog.get_logger(__name__)


def child_environment(configured: Mapping[str, str]) -> dict[str, str]:
    """Return the full environment of a child process: the inherited variables plus the configured ones."""
    return {name: os.environ[name] for name in INHERITED_VARIABLES if name in os.environ} | dict(configured)


async def open_pipe_reader(descriptor: int) -> tuple[asyncio.StreamReader, asyncio.ReadTransport]:
    """Wrap a pipe's read end in a stream reader. Closing the transport closes the descriptor."""
    reader = asyncio.StreamReader()
    transport, _ = await asyncio.get_running_loop().connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(reader), os.fdopen(descriptor, "rb", 0)
    )
    return reader, transport


async def log_lines(event: str, descriptor: int) -> None:
    """Log each line read from a pipe until all of its write ends are closed."""
    reader, transport = await open_pipe_reader(descriptor)
    clock = asyncio.get_running_loop().time
    began = clock()
    try:
        while True:
            line = await next_line(reader)
            if not line:
                return
            log.info(event, line=line.decode("utf-8", errors="replace").rstrip())
            if clock() - began > YIELD_INTERVAL_S:
                # Reading buffered lines never suspends, and there can be very many, so yield to the event loop.
                await asyncio.sleep(0)
                began = clock()
    finally:
        transport.close()


async def next_line(reader: asyncio.StreamReader, skip_delay_s: float = 0.0) -> bytes:
    """Return the next line, or empty bytes at the end of the pipe.

    A line above the reader's size limit is skipped entirely. Splitting the line could cut a secret in two, and the
    parts would not be redacted. While skipping, the function sleeps `skip_delay_s` after each buffer, so that an
    endless line cannot keep the agent busy.
    """
    is_skipping = False
    while True:
        try:
            line = await reader.readuntil()
        except asyncio.LimitOverrunError as error:
            await reader.readexactly(error.consumed)
            is_skipping = True
            await asyncio.sleep(skip_delay_s)
        except asyncio.IncompleteReadError as error:
            return b"" if is_skipping else error.partial
        else:
            if not is_skipping:
                return line
            is_skipping = False


async def finish_log(output: asyncio.Task[None]) -> None:
    """Log the remaining output of a process that has exited, then stop the logging task."""
    await asyncio.wait({output}, timeout=OUTPUT_DRAIN_TIMEOUT_S)
    output.cancel()
    await asyncio.wait({output})


def describe_exit(code: int | None) -> str:
    """Describe an exit code in a sentence. A negative code means that a signal killed the process."""
    if code is None:
        return ""
    if code >= 0:
        return f"The process ended with exit code {code}."
    try:
        return f"The process was ended by {signal.Signals(-code).name}."
    except ValueError:
        return f"The process was ended by signal {-code}."
