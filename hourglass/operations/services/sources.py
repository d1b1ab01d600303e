"""Connects a `ServiceReader` to what a network file names. No key is loaded."""

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.tables.acceptance import TableCheck, TableChecker
from hourglass.errors import BusError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.schedules.contracts.client import EvmSchedules, open_schedules
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.renewals import open_renewals
from hourglass.extensions.services.facts import OperatorPresence
from hourglass.extensions.services.reader import ServiceReader
from hourglass.extensions.services.sources import Destination, ServiceSources
from hourglass.monitoring.status_client import fetch_progress
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.releases.readiness import (
    AgentNotes,
    Quorum,
    Readiness,
    operators_of,
    read_agent_notes,
    read_quorums,
)
from hourglass.records.progress import Progress, parse_progress
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, ChainId, ExecutionId
from hourglass.workflow.release import release_of

BUS_TIMEOUT_S = 15.0


@asynccontextmanager
async def open_service_reader(chain: EvmChain, network: NetworkConfig) -> AsyncIterator[ServiceReader]:
    """Yield a reader. Raises ChainError, but not for a destination chain, an aggregator or the bus."""
    # Like an aggregator with the default settings, it treats a delivery that is not reimbursed as blocked.
    deliveries = await open_deliveries(chain, network.chain, only_paid=None)
    schedules = await open_schedules(chain, network.chain)
    tables: dict[ChainId, TableCheck] = {chain.chain_id: partial(TableChecker().read, chain)}
    async with AsyncExitStack() as stack:
        destinations = {}
        for config in network.chains:
            remote = await stack.enter_async_context(
                open_remote_deliveries(config.to_chain_config(), monotonic=True)
            )
            destinations[remote.chain_id] = Destination(remote.chain, remote.address)
            tables[remote.chain_id] = remote.read_table
        sources = ServiceSources(
            chain=chain,
            list_schedules=partial(list_schedules, schedules),
            read_progress=partial(_read_progress, network.aggregators),
            tables=tables,
            schedules=schedules,
            renewals=open_renewals(chain, network.chain),
            initiators=EvmInitiators(chain, deliveries, schedules),
            deliveries=deliveries,
            reports=await open_reports(chain, network.chain),
            destinations=destinations,
            read_presence=partial(_read_presence, chain, network),
        )
        yield ServiceReader(sources)


async def list_schedules(schedules: EvmSchedules | None) -> Sequence[ScheduleOverview]:
    """Return all schedules, also those without funds. Raises ChainError."""
    if schedules is None:
        return ()
    return *await schedules.list_timed_overviews(), *await schedules.list_event_overviews()


async def _read_progress(urls: Sequence[str], executions: Sequence[ExecutionId]) -> list[Progress]:
    responses = await asyncio.gather(*(asyncio.to_thread(fetch_progress, url, executions) for url in urls))
    return list(filter(None, map(parse_progress, responses)))


async def _read_presence(
    chain: EvmChain, network: NetworkConfig, version: RegisteredWorkflow
) -> OperatorPresence:
    if network.bus is None:
        return OperatorPresence(None, f"{network.no_bus_cause}.")
    from hourglass.bus.nats import NatsBus

    quorums = await read_quorums(chain, [version.definition])
    try:
        async with asyncio.timeout(BUS_TIMEOUT_S), NatsBus.connect(network.bus) as bus:
            notes = await read_agent_notes(
                bus, operators_of(quorums), (each.operator_set for each in quorums)
            )
    except (BusError, TimeoutError) as error:
        return OperatorPresence(None, str(error) or f"The bus did not respond within {BUS_TIMEOUT_S:g} s.")
    return describe_presence(quorums, notes, version.creator, release_of(version.definition), network.names)


def describe_presence(
    quorums: tuple[Quorum, ...],
    notes: AgentNotes,
    creator: Address,
    digest: bytes | None,
    names: Mapping[str, str],
) -> OperatorPresence:
    """Return whether a quorum is ready for a release, or merely online if the version has none."""
    if digest is not None:
        readiness = Readiness.of(quorums, notes, creator, digest)
        causes = "; ".join(readiness.waiting_lines(names))
        return OperatorPresence(readiness.has_quorum, f"Only {readiness.stake_text()}: {causes}.")
    online = [operator for operator, advertised in notes.items() if advertised is not None]
    detail = f"Only {len(online)} of {len(notes)} operators are connected to the bus, which is no quorum."
    return OperatorPresence(all(quorum.is_met_by(online) for quorum in quorums), detail)
