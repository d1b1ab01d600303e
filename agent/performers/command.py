"""Launches a gRPC performer as a local child process of the agent."""

import asyncio
import os
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from agent.performers.avs_process import environment_with, finish_log, how_it_ended, log_lines
from agent.performers.config import PerformerConfig
from agent.performers.end_with_agent import GRACE_S, NOT_STARTED
from hourglass.errors import ConfigError
from hourglass.reasons import Reason

GUARD = Path(__file__).with_name("end_with_agent.py")
SIGNALLED = 128


@dataclass(frozen=True, slots=True)
class Command:
    """A running performer process."""

    address: str
    process: asyncio.subprocess.Process

    async def ended(self) -> str:
        """Wait for the process to exit, and return a description of how it exited."""
        code = await self.process.wait()
        if code == NOT_STARTED:
            return "The command could not be started."
        return how_it_ended(SIGNALLED - code if code > SIGNALLED else code)


@asynccontextmanager
async def launch_command(config: PerformerConfig) -> AsyncIterator[Command]:
    """Start the performer's command. On exit, terminate the process, and kill it if it outlasts the grace period."""
    if config.address is None:
        raise ConfigError(
            Reason.INVALID_CONFIG, "A performer `command` needs the `address` where it listens."
        )
    output_read_fd, output_write_fd = os.pipe()
    output = asyncio.create_task(log_lines("performer", output_read_fd))
    try:
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            "-I",
            str(GUARD),
            *config.command,
            stdin=asyncio.subprocess.PIPE,
            stdout=output_write_fd,
            stderr=asyncio.subprocess.STDOUT,
            env=environment_with(config.environment),
        )
    finally:
        os.close(output_write_fd)
    try:
        yield Command(config.address, process)
    finally:
        await asyncio.shield(_end(process, output))


async def _end(process: asyncio.subprocess.Process, output: asyncio.Task[None]) -> None:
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
