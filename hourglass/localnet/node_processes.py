"""Runs a node of a local network as a process."""

import asyncio
import os
import signal
import sys
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from hourglass.errors import ConfigError
from hourglass.localnet.fork_server import NodeLaunch
from hourglass.localnet.forked_nodes import ForkedNode
from hourglass.reasons import Reason

READY_LINE = b"ready"
READY_TIMEOUT_S = 120.0
STOP_TIMEOUT_S = 10.0
"""Seconds to wait between SIGTERM and SIGKILL, the same as Docker's default."""
SETTINGS_ENV_PREFIX = "HOURGLASS_"
"""The prefix of variables that override a node's settings."""
TRACEBACK_ENV_VAR = "HOURGLASS_TRACEBACK"
LOG_TAIL_CHARS = 2_000
"""The number of trailing log characters to show when a node fails to start."""


@dataclass(slots=True)
class NodeProcess:
    """A node that runs as a subprocess. The subprocess is killed when its parent exits. Ctrl-C in the terminal does not
    reach it.
    """

    name: str
    arguments: tuple[str, ...]
    log: Path
    process: ForkedNode | None = None
    ready_text: str = ""
    """The text that the node printed after `ready`. For an aggregator, this is the API port."""

    async def _fork(self, environment: Mapping[str, str] | None, folder: Path | None) -> ForkedNode:
        variables = {**_inherited_environment(), **(environment or {})}
        launch = NodeLaunch(self.arguments, variables, str(folder or Path.cwd()))
        with self.log.open("ab") as log:
            starting = asyncio.create_task(ForkedNode.start(launch, log))
            try:
                self.process = await asyncio.shield(starting)
            except asyncio.CancelledError:
                # Set before anything can fail, so that the process can always be ended.
                self.process = await starting
                raise
        return self.process

    async def run(self, environment: Mapping[str, str], folder: Path) -> tuple[int, str]:
        """Run a command that ends by itself, and return its exit code and output. A cancellation kills it."""
        try:
            process = await self._fork(environment, folder)
            output = await process.output.read()
            return await process.wait() or 0, output.decode()
        finally:
            await self.kill()

    async def start(self, environment: Mapping[str, str] | None = None, folder: Path | None = None) -> None:
        """Start the node and wait for its `ready` line. Raises ConfigError with the node's last output on failure."""
        output = (await self._fork(environment, folder)).output
        with suppress(TimeoutError):
            async with asyncio.timeout(READY_TIMEOUT_S):
                while line := await output.readline():
                    if line.startswith(READY_LINE):
                        self.ready_text = line[len(READY_LINE) :].decode().strip()
                        return
        await self.kill()
        raise startup_error(self.name, self.log.read_text("utf-8", errors="replace"))

    @property
    def pid(self) -> int | None:
        """The node's process ID, or None before the node has started."""
        return None if self.process is None else self.process.pid

    @property
    def is_running(self) -> bool:
        """True if the node's process is running."""
        return self.process is not None and self.process.returncode is None

    async def stop(self, at_once: bool = False) -> None:
        """Stop the node with SIGTERM, and send SIGKILL on timeout or cancellation.

        If `at_once` is true, a second signal is sent. The node then exits without finishing its current work.
        """
        if self.process is None or not self.is_running:
            return
        self.process.send_signal(signal.SIGTERM)
        if at_once:
            # Use a different signal, since the OS may coalesce two identical signals.
            self.process.send_signal(signal.SIGINT)
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(STOP_TIMEOUT_S):
                    await self.process.wait()
        finally:
            await self.kill()

    async def kill(self) -> None:
        """Kill the node with SIGKILL, simulating a crash."""
        if self.process is not None and self.is_running:
            self.process.send_signal(signal.SIGKILL)
            await self.process.wait()


def startup_error(name: str, log: str) -> ConfigError:
    """Return the error that explains why a node failed to start.

    If the node reported an error, that error is returned. Otherwise the returned error quotes the end of the node's
    log.
    """
    message = f"\n{log}".rpartition("\nError: ")[2].strip()
    for reason in Reason:
        ending = f"→ {reason.advice}"
        if message.startswith(reason.summary) and message.endswith(ending):
            detail = message.removeprefix(reason.summary).removesuffix(ending).strip()
            return ConfigError(
                reason, f"{name} did not start: {detail}" if detail else f"{name} did not start."
            )
    tail = log[-LOG_TAIL_CHARS:]
    if len(log) > LOG_TAIL_CHARS:
        tail = tail.partition("\n")[2] or tail
    return ConfigError(Reason.INVALID_CONFIG, f"{name} did not start:\n{tail}")


def _inherited_environment() -> dict[str, str]:
    """Return the environment for a test node. The `HOURGLASS_*` settings are removed, because they are meant for the
    user's own node.
    """
    # Without any proxy variable, urllib queries macOS's system settings, which can crash a forked process.
    defaults: dict[str, str] = {}
    if sys.platform == "darwin":
        defaults["no_proxy"] = os.environ.get("NO_PROXY") or "localhost"
    return defaults | {
        name: value
        for name, value in os.environ.items()
        if name == TRACEBACK_ENV_VAR or not name.startswith(SETTINGS_ENV_PREFIX)
    }
