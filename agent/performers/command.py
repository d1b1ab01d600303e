"""Launches a gRPC performer as a local child process of the agent."""

import asyncio
import os
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from agent.performers.avs_process import child_environment, describe_exit, finish_log, log_lines
from agent.performers.config import PerformerConfig
from agent.performers.end_with_agent import GRACE_S, NOT_STARTED
from hourglass.settings.usage_errors import invalid_config_error

WRAPPER_SCRIPT = Path(__file__).with_name("end_with_agent.py")
SIGNAL_EXIT_BASE = 128


@dataclass(frozen=True, slots=True)
class CommandProcess:
    """A running performer process."""

    address: str
    process: asyncio.subprocess.Process

    async def wait_for_exit(self) -> str:
        """Wait for the process to exit, and return a description of how it exited."""
        code = await self.process.wait()
        if code == NOT_STARTED:
            return "The command could not be started."
        return describe_exit(SIGNAL_EXIT_BASE - code if code > SIGNAL_EXIT_BASE else code)


@asynccontextmanager
async def launch_command(config: PerformerConfig) -> AsyncIterator[CommandProcess]:
    """Start the performer's command. On exit, terminate the process, and kill it if it outlasts the grace period."""
    if config.address is None:
        raise invalid_config_error("A performer `command` needs the `address` where it listens.")
    output_read_fd, output_write_fd = os.pipe()
    output = asyncio.create_task(log_lines("performer", output_read_fd))
    try:
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            "-I",
            str(WRAPPER_SCRIPT),
            *config.command,
            stdin=asyncio.subprocess.PIPE,
            stdout=output_write_fd,
            stderr=asyncio.subprocess.STDOUT,
            env=child_environment(config.environment),
        )
    finally:
        os.close(output_write_fd)
    try:
        yield CommandProcess(config.address, process)
    finally:
        await asyncio.shield(_terminate(process, output))


async def _terminate(process: asyncio.subprocess.Process, output: asyncio.Task[None]) -> None:
    if process.stdin is not None:
        process.stdin.close()
    try:
        async with asyncio.timeout(2 * GRACE_S):
            await process.wait()
    except TimeoutError:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()
    await finish_log(output)
