"""Runs a client's transactions as a Safe's batch."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from contextvars import ContextVar
from dataclasses import replace
from pathlib import Path

from hourglass.operations.connection import Connection
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.progress import Progress
from hourglass.operations.safe.files import SafeBatch, write_batches
from hourglass.operations.safe.sender import SafeAccount, SafeSender
from hourglass.operations.safe.simulation import SafeSimulation
from hourglass.operations.safe_mode import is_for_safe
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

_open_batch: ContextVar[tuple[Connection, Connection] | None] = ContextVar("open_batch", default=None)
"""The connection whose batch the current task is building, and its counterpart that acts as the Safe."""


def acting_connection(real: Connection) -> Connection:
    """Return the connection for building and sending transactions: the Safe's inside a batch, otherwise `real`."""
    batch = _open_batch.get()
    return batch[1] if batch is not None and batch[0] is real else real


@asynccontextmanager
async def collect_batches(
    real: Connection, network: NetworkConfig, safe: Address, folder: Path, progress: Progress
) -> AsyncIterator[list[SafeBatch]]:
    """Act as the Safe in the current task. On exit, write its batches and add them to the yielded list."""
    if is_for_safe():
        raise invalid_config_error(
            f"Cannot start a batch for {safe} inside another batch. End the first `as_safe` block first."
        )
    batches: list[SafeBatch] = []
    async with SafeSimulation.start(safe) as simulation:
        chain = replace(real.chain, rpc=simulation.join(real.chain.rpc))
        sender = SafeSender.for_network(chain, network, SafeAccount(safe), progress)
        token = _open_batch.set((real, replace(real, chain=chain, sender=sender)))
        try:
            yield batches
        finally:
            _open_batch.reset(token)
        written, failure = await write_batches(simulation, folder, progress)
    batches += written
    if failure is not None:
        raise failure
