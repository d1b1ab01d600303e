"""Supervises nodes so that they always stop when the script that started them exits."""

import asyncio
import signal
import subprocess
import sys

from hourglass.cli.devkit.context import (
    load_settings_by_name,
    read_context,
)
from hourglass.cli.devkit.running import run
from hourglass.runtime.cli_command import CLI_COMMAND

SUPERVISOR_COMMAND = "supervise"
STOP_TIMEOUT_S = 30.0


def start_supervised(context_json: str) -> int:
    """Start a supervisor, wait for it, and return its exit code. SIGINT and SIGTERM trigger a clean shutdown.

    DevKit stops a script by interrupting it and killing it immediately, so the script has no time to stop its nodes.
    The supervisor therefore runs in a separate session, and stops all nodes when the pipe to its stdin closes.
    """
    for number in (signal.SIGINT, signal.SIGTERM):
        # A background process starts with SIGINT ignored.
        signal.signal(number, signal.default_int_handler)
    supervisor = subprocess.Popen(
        [*CLI_COMMAND, "devkit", SUPERVISOR_COMMAND],
        stdin=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )
    assert supervisor.stdin is not None
    # Send the context through the pipe: it contains keys, and command-line arguments are visible to all users.
    supervisor.stdin.write(" ".join(context_json.splitlines()) + "\n")
    supervisor.stdin.flush()
    try:
        return supervisor.wait()
    except KeyboardInterrupt:
        supervisor.stdin.close()
        return supervisor.wait(STOP_TIMEOUT_S)


async def supervise() -> None:
    """Read DevKit's context from the first line of stdin, and run the nodes until stdin closes.

    Raises ConfigError or ChainError if startup fails.
    """
    loop = asyncio.get_running_loop()
    reader = asyncio.StreamReader(limit=2**24)
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    context = read_context((await reader.readline()).decode("utf-8"))
    nodes_task = asyncio.create_task(run(context, load_settings_by_name(context.name)))
    stdin_closed = asyncio.create_task(reader.read())
    await asyncio.wait((nodes_task, stdin_closed), return_when=asyncio.FIRST_COMPLETED)
    stdin_closed.cancel()
    nodes_task.cancel()
    try:
        await nodes_task
    except asyncio.CancelledError:
        if not nodes_task.cancelled():
            raise
