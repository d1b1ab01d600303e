"""Runs Foundry's anvil as a local chain on the loopback interface."""

import os
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from hourglass.chain.anvil.process import AnvilProcess, anvil_command
from hourglass.chain.endpoints.http import open_rpc
from hourglass.localnet.development_chain import RPC_TIMEOUT_S, DevelopmentChain

DEFAULT_CHAIN_ID = 31_337
LARGE_TEMPORARY_FILES = "/var/tmp"
"""The parent of anvil's state folder, unless TMPDIR is set. The states take gigabytes, and /tmp is often in memory."""


@dataclass(slots=True)
class Anvil(DevelopmentChain):
    """A running anvil. `accounts` are its funded development accounts, whose keys are public."""

    state_folder: Path
    """The folder in which anvil stores the states of old blocks. It is deleted on exit, which anvil does not do."""
    _process: AnvilProcess

    @classmethod
    @asynccontextmanager
    async def start(
        cls,
        port: int | None = None,
        block_time: int | None = None,
        chain_id: int = DEFAULT_CHAIN_ID,
        genesis_timestamp: int | None = None,
        ipc: Path | None = None,
        extra_arguments: tuple[str, ...] = (),
    ) -> AsyncIterator[Anvil]:
        """Start anvil on the given port, or on any free port, and stop anvil when the context exits.

        Each transaction is mined immediately. `block_time` additionally mines a block at that interval in seconds. HTTP
        and WebSocket share one port, and `ipc` adds a Unix socket at the given path. Raises ConfigError with anvil's
        last output if anvil does not start.
        """
        arguments = [*await anvil_command(chain_id)]
        if block_time is not None:
            arguments += ["--block-time", str(block_time), "--mixed-mining"]
        if ipc is not None:
            arguments += ["--ipc", str(ipc)]
        clock = () if genesis_timestamp is None else ("--timestamp", str(genesis_timestamp))
        async with AsyncExitStack() as stack:
            state_folder = stack.enter_context(_create_state_folder())
            arguments += ["--cache-path", state_folder, *extra_arguments]
            process = await AnvilProcess.start(tuple(arguments), "--port", str(port or 0), *clock)
            stack.push_async_callback(process.stop)
            rpc = await stack.enter_async_context(open_rpc(f"http://{process.address}", RPC_TIMEOUT_S))
            anvil = cls(rpc.url, chain_id, process.accounts, rpc, Path(state_folder), process)
            # Disable per-request logging, since the output is discarded.
            await anvil.request("anvil_setLoggingEnabled", False)
            # A restart may have replaced the process by the time the context exits.
            stack.push_async_callback(lambda: anvil._process.stop())
            yield anvil

    @property
    def pid(self) -> int:
        """The process ID of anvil."""
        return self._process.handle.pid

    @property
    def exit_code(self) -> int | None:
        """None while anvil runs, or -n if signal n has ended anvil."""
        return self._process.handle.returncode

    @property
    def last_output(self) -> str:
        """The end of anvil's output, such as the message of a panic."""
        return self._process.output_tail.decode("utf-8", errors="replace")


def _create_state_folder() -> TemporaryDirectory[str]:
    use_default = os.environ.get("TMPDIR") or not os.access(LARGE_TEMPORARY_FILES, os.W_OK)
    parent = None if use_default else LARGE_TEMPORARY_FILES
    return TemporaryDirectory(prefix="hourglass-anvil-", dir=parent, ignore_cleanup_errors=True)
