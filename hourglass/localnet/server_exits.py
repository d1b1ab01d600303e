"""Reports the processes of a local network that exit while the network should be running."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from hourglass.errors import ChainError
from hourglass.reasons import Reason

if TYPE_CHECKING:
    from hourglass.localnet.anvil import Anvil
    from hourglass.localnet.nats_server import NatsServer
    from hourglass.localnet.node_processes import NodeProcess

POLL_S = 0.25
OUTPUT_TAIL_CHARS = 1_000


@asynccontextmanager
async def supervise(
    chains: Sequence[Anvil], bus: NatsServer, nodes: Sequence[NodeProcess], warn: Callable[[str], None]
) -> AsyncIterator[None]:
    """Cancel the block and raise ChainError(LOCAL_SERVER_EXITED) when a chain or the bus exits.

    A node's exit is only a warning, because users kill nodes to see how the others continue.
    """
    try:
        async with asyncio.TaskGroup() as group:
            watching = group.create_task(_watch(chains, bus, nodes, warn))
            yield
            watching.cancel()
    except ExceptionGroup as errors:
        # A client may lose its connection before the exit is known.
        await asyncio.sleep(POLL_S)
        _require_servers(chains, bus)
        raise errors.exceptions[0] from errors.exceptions[0].__cause__


async def _watch(
    chains: Sequence[Anvil], bus: NatsServer, nodes: Sequence[NodeProcess], warn: Callable[[str], None]
) -> None:
    reported = set[str]()
    while True:
        _require_servers(chains, bus)
        for node in nodes:
            if not node.is_running and node.name not in reported:
                reported.add(node.name)
                warn(f"{node.name} has exited, and is not restarted. Its log is {node.log}.")
        await asyncio.sleep(POLL_S)


def _require_servers(chains: Sequence[Anvil], bus: NatsServer) -> None:
    for anvil in chains:
        if anvil.exit_code is not None:
            raise _exit_error(f"anvil (chain {anvil.chain_id})", anvil.exit_code, anvil.last_output)
    if bus.process is not None and bus.process.returncode is not None:
        raise _exit_error("nats-server", bus.process.returncode, bus.log.read_text("utf-8", errors="replace"))


def _exit_error(server: str, code: int, output: str) -> ChainError:
    ending = f"was ended by signal {-code}" if code < 0 else f"exited with code {code}"
    tail = output[-OUTPUT_TAIL_CHARS:].strip()
    return ChainError(Reason.LOCAL_SERVER_EXITED, f"{server} {ending}.{tail and f' Its last output: {tail}'}")
