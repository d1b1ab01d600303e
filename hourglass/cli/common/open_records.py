"""Opens the data sources for phase attempts: chain events, aggregators, the bus and node logs."""

import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import cache, partial
from pathlib import Path

from hourglass.bus.port import StreamReader
from hourglass.chain.client import EvmChain
from hourglass.chain.endpoints.urls import mask_url
from hourglass.chain.tables.operator_sets import read_bn254_cutoff
from hourglass.chain.tasks.mailbox import open_mailbox
from hourglass.chain.tasks.values import TaskHash
from hourglass.cli.common.log_setup import set_up_lazy_logs
from hourglass.errors import BusError
from hourglass.extensions.delivery.contracts.execution_numbers import read_execution_count
from hourglass.operations.network_config import NetworkConfig, read_access_token
from hourglass.reasons import Reason
from hourglass.records.attempt import PhaseAttempt
from hourglass.records.chain import task_attempt
from hourglass.records.event_log import EventLog
from hourglass.records.node_logs import read_logs
from hourglass.records.sources import Sources
from hourglass.workflow.identifiers import ExecutionId

OBSERVER_KEY_ADVICE = (
    "The bus admits this key, but not for reading these messages: an author's key cannot read operators' responses. "
    "Ask the bus administrator for an observer's key, from `hourglass bus init --observer NAME`, and use it in the "
    "network file's `bus`."
)


@asynccontextmanager
async def open_records(
    network: NetworkConfig, logs: Sequence[Path] = (), execution_id: ExecutionId | None = None
) -> AsyncIterator[tuple[EvmChain, EventLog, Sources]]:
    """Yield the chain client, an event log that has not been read yet, and the off-chain sources.

    The log files are read only if `execution_id` is given. Otherwise the caller reads them once it knows which
    executions it needs.
    """
    async with network.connect() as chain, open_optional_bus(network) as bus:
        sources = Sources(
            network.aggregators,
            read_access_token(network),
            network.names,
            bus,
            [] if execution_id is None else read_logs(logs, [execution_id]),
            await read_bn254_cutoff(chain),
            _warn_bus_failure,
            cache(_warn_silent_aggregator),  # Warn once for each aggregator.
        )
        yield (
            chain,
            EventLog(chain, count=partial(read_execution_count, chain)),
            sources,
        )


async def find_task_attempt(
    chain: EvmChain, network: NetworkConfig, task_hash: ExecutionId
) -> PhaseAttempt | None:
    """Return the TaskMailbox task with this hash as a phase attempt, or None if there is no such task."""
    mailbox = await open_mailbox(chain, network.chain)
    task = None if mailbox is None else await mailbox.task(TaskHash(task_hash))
    return None if mailbox is None or task is None else await task_attempt(chain, mailbox, task)


@asynccontextmanager
async def open_optional_bus(
    network: NetworkConfig, consequence: str = ""
) -> AsyncIterator[StreamReader | None]:
    """Yield a connection to the network's bus, or None if the bus is unavailable.

    A connection error prints a warning. `consequence` tells the user what the output will lack without the bus. If
    `consequence` is given, a warning is also printed when the network file has no bus.
    """
    set_up_lazy_logs(logging.ERROR)
    if network.bus is None:
        if consequence:
            _warn(f"{network.no_bus_cause}.", consequence)
        yield None
        return
    from hourglass.bus.nats import NatsBus

    async with AsyncExitStack() as stack:
        try:
            bus = await stack.enter_async_context(NatsBus.connect(network.bus))
        except BusError as error:
            _warn(f"Could not connect to the bus: {error}", consequence)
            yield None
            return
        yield bus


async def read_from_bus[T](
    network: NetworkConfig, read: Callable[[StreamReader], Awaitable[T]], consequence: str
) -> T | None:
    """Call `read` with the bus and return its result. If the bus is unavailable or fails, warn and return None."""
    async with open_optional_bus(network, consequence) as bus:
        if bus is None:
            return None
        try:
            return await read(bus)
        except BusError as error:
            _warn_bus_failure(error, consequence)
            return None


def _warn_bus_failure(error: BusError, consequence: str = "") -> None:
    if error.reason is Reason.BUS_DENIED and "No permission" in error.detail:
        error.advice = OBSERVER_KEY_ADVICE
    _warn(f"Could not finish reading from the bus: {error}", consequence)


def _warn_silent_aggregator(url: str) -> None:
    _warn(
        f"The aggregator at {mask_url(url)} returned no records, so the output lacks what it knows.",
        "Check that it is running and reachable, and that the network file sets `token_file` if it needs one.",
    )


def _warn(problem: str, consequence: str) -> None:
    from hourglass.cli.common.screen import print_note

    print_note(f"{problem}\n{consequence}".rstrip())
