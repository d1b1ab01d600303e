"""Reports the processes of a local network that exit while the network should be running."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from hourglass.errors import ChainError
from hourglass.reasons import Reason

if TYPE_CHECKING:
    from hourglass.localnet.local_network import LocalNetwork

POLL_S = 0.25
OUTPUT_TAIL_CHARS = 1_000


@asynccontextmanager
async def supervise(network: "LocalNetwork", warn: Callable[[str], None]) -> AsyncIterator[None]:
    """Cancel the block and raise ChainError(LOCAL_SERVER_EXITED) when a chain or the bus exits.

    A node's exit is only a warning, because users kill nodes to see how the others continue.
    """
    try:
        async with asyncio.TaskGroup() as group:
            watching = group.create_task(_watch(network, warn))
            yield
            watching.cancel()
    except ExceptionGroup as errors:
        # A client may lose its connection before the exit is known.
        await asyncio.sleep(POLL_S)
        _require_servers(network)
        raise errors.exceptions[0] from errors.exceptions[0].__cause__


async def _watch(network: "LocalNetwork", warn: Callable[[str], None]) -> None:
    reported = set[str]()
    while True:
        _require_servers(network)
        for node in (*network.aggregators, *network.agents):
            if not node.process.is_running and node.name not in reported:
                reported.add(node.name)
                warn(f"{node.name} has exited, and is not restarted. Its log is {node.process.log}.")
        await asyncio.sleep(POLL_S)


def _require_servers(network: "LocalNetwork") -> None:
    destinations = () if network.second is None else (network.second.anvil,)
    for anvil in (network.anvil, *destinations, *network.read_chains):
        if anvil.exit_code is not None:
            raise _exit_error(f"anvil (chain {anvil.chain_id})", anvil.exit_code, anvil.last_output)
    bus = network.nats
    if bus.process is not None and bus.process.returncode is not None:
        raise _exit_error("nats-server", bus.process.returncode, bus.log.read_text("utf-8", errors="replace"))


def _exit_error(server: str, code: int, output: str) -> ChainError:
    ending = f"was ended by signal {-code}" if code < 0 else f"exited with code {code}"
    tail = output[-OUTPUT_TAIL_CHARS:].strip()
    return ChainError(Reason.LOCAL_SERVER_EXITED, f"{server} {ending}.{tail and f' Its last output: {tail}'}")
