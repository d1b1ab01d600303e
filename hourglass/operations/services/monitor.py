"""Finds the services of a project, and reads their health again and again, whatever fails in between."""

import asyncio
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.endpoints.block_ranges import FIRST_RANGE
from hourglass.chain.endpoints.one_reading import one_reading
from hourglass.chain.fees.vault_reader import read_events
from hourglass.chain.fees.vault_switch import VaultSwitch
from hourglass.chain.reading.history_probes import widest_log_range
from hourglass.chain.reading.scan_cache import narrow_range_of
from hourglass.chain.tables.acceptance import TableCheck, TableChecker
from hourglass.chain.transactions.account import load_account
from hourglass.errors import BusError, ConfigError, HourglassError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.schedules.contracts.client import open_schedules
from hourglass.extensions.schedules.contracts.renewals import open_renewals
from hourglass.extensions.services.facts import DeclaredService, FixedCall, OperatorPresence, ServiceFacts
from hourglass.extensions.services.health import ServiceHealth
from hourglass.extensions.services.reader import ServiceReader
from hourglass.extensions.services.sources import Destination, ServiceSources
from hourglass.extensions.services.text import with_names
from hourglass.extensions.services.verdict import judge_service
from hourglass.monitoring.status_client import fetch_progress
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.pay.prepared_vault import find_vault_switch
from hourglass.operations.project.allowed_calls import CALLS_KEY, parse_allowed_calls
from hourglass.operations.project.call_names import CallNames
from hourglass.operations.project.constructor_arguments import convert_allowed_calls
from hourglass.operations.project.outlines import Outlines
from hourglass.operations.project.settings import ContractSpec, is_forwarder, load_project
from hourglass.operations.releases.readiness import (
    AgentNotes,
    Quorum,
    Readiness,
    operators_of,
    read_agent_notes,
    read_quorums,
)
from hourglass.operations.services.release_faults import FaultFinder, download_bundle
from hourglass.operations.services.schedule_listing import ScheduleListing
from hourglass.project.contract_addresses import read_addresses
from hourglass.records.progress import Progress, parse_progress
from hourglass.settings.usage_errors import unknown_name_error
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.encoding.abi_signatures import parse_function_signature
from hourglass.workflow.identifiers import Address, ChainId, ExecutionId
from hourglass.workflow.release import release_of

CREATOR_ADVICE = "Pass --creator with the address of the account or Safe that publishes the service."
BUS_TIMEOUT_S = 15.0


def declare_service(definition: WorkflowDefinition, triggers: int) -> DeclaredService:
    """Return the service of a workflow that was compiled from its code."""
    receivers = frozenset(
        (phase.name, consumer.chain_id)
        for phase in definition.phases
        for consumer in filter(None, (phase.consumer, *phase.remote_consumers))
    )
    return DeclaredService(definition.name, triggers, receivers)


def list_declared_services(folder: Path, network: NetworkConfig) -> list[DeclaredService]:
    """Return the project's workflows. Their files are executed. Raises ConfigError or DefinitionError."""
    project = load_project(folder)
    services = []
    every_chain = (network.chain.chain_id, *(config.chain_id for config in network.chains))
    names = {*project.contracts, *project.destination_contracts}
    contracts = frozenset(
        (chain_id, address)
        for chain_id in every_chain
        for name, address in read_addresses(folder, chain_id).items()
        if name in names
    )
    fixed_calls = frozenset(
        call
        for chain_id in every_chain
        for call in _list_fixed_calls(
            folder,
            project.all_contracts if chain_id == every_chain[0] else project.destination_contracts,
            chain_id,
        )
    )
    for outline in Outlines(folder).of_project():
        service = declare_service(outline.definition, outline.triggers)
        slots = {
            (feed.phase, chain_id)
            for feed in project.feeds_of(service.name).values()
            for chain_id in feed.chains or every_chain
            if chain_id in every_chain
        }
        services.append(
            service._replace(
                receivers=service.receivers | slots,
                contracts=contracts,
                suspects=outline.suspects,
                token_calls=outline.token_calls,
                fixed_calls=fixed_calls,
            )
        )
    return services


def _list_fixed_calls(folder: Path, specs: Mapping[str, ContractSpec], chain_id: int) -> Iterator[FixedCall]:
    """Yield the calls of one chain's deployed forwarders that have no arguments, or only fixed ones."""
    addresses = read_addresses(folder, chain_id)
    for name, spec in specs.items():
        if not (isinstance(spec, dict) and is_forwarder(spec) and name in addresses):
            continue
        for entry in spec[CALLS_KEY] if isinstance(spec[CALLS_KEY], list) else ():
            with suppress(ValueError):  # The entry needs more than the project's addresses.
                ((_, (signature, *fixed)),) = parse_allowed_calls([entry], CALLS_KEY)
                if len(fixed) == len(parse_function_signature(signature).input_types):
                    ((target, data),) = convert_allowed_calls(folder, [entry], addresses)
                    yield FixedCall(chain_id, addresses[name], target, data, signature)


def unknown_health(name: str, creator: Address | None, error: HourglassError) -> ServiceHealth:
    """Return the verdict on a service of which nothing could be read."""
    return judge_service(ServiceFacts(name=name, creator=creator, unread=(str(error),)))


@dataclass(slots=True)
class ServiceMonitor:
    """Reads some services of one creator. It connects at the first read that finds the chain reachable."""

    stack: AsyncExitStack
    network: NetworkConfig
    services: Sequence[DeclaredService]
    creator: Address | None = None
    """Default: the account of the network file, or without one, the only account that has registered the name."""
    chain: EvmChain | None = None
    names: CallNames = field(default_factory=CallNames.of_loaded)
    _reader: ServiceReader | None = field(default=None, init=False)

    async def read(self) -> list[ServiceHealth]:
        """Return each service's verdict. A failure makes a verdict unknown."""
        with one_reading():
            return await self._read()

    async def _read(self) -> list[ServiceHealth]:
        try:
            if self.creator is None and self.network.key is not None:
                self.creator = _load_address(self.network)
            if self.chain is None:
                self.chain = await self.stack.enter_async_context(self.network.connect())
            self.creator = creator = self.creator or await self._find_creator(self.chain)
            if self._reader is None:
                self._reader = await self.stack.enter_async_context(
                    open_service_reader(self.chain, self.network)
                )
        except HourglassError as error:
            return [unknown_health(service.name, self.creator, error) for service in self.services]
        return [
            with_names(await self._reader.read_health(creator, name), self.names) for name in self.services
        ]

    async def _find_creator(self, chain: EvmChain) -> Address:
        blocks = await chain.start_block(), (await chain.head()).number
        if blocks[1] - blocks[0] > FIRST_RANGE and await widest_log_range(chain) < 100:
            detail = "The network file has no `key`, and the endpoint serves too few blocks for a search."
            raise unknown_name_error(f"{detail} {CREATOR_ADVICE}")
        events = await read_events(chain, chain.state_machine, chain.machine, "WorkflowRegistered", *blocks)
        names = {service.name for service in self.services}
        creators: set[Address] = {
            event.fields["creator"] for event in events if event.fields["name"] in names
        }
        if len(creators) != 1:
            detail = f"The network file has no `key`, and {len(creators)} accounts have registered this name."
            raise unknown_name_error(f"{detail} {CREATOR_ADVICE}")
        return creators.pop()


def _load_address(network: NetworkConfig) -> Address:
    assert network.key is not None
    try:
        return load_account(network.key).address
    except ConfigError as error:
        raise ConfigError(error.reason, f"{error.detail} No key is needed here. {CREATOR_ADVICE}") from error


@asynccontextmanager
async def open_service_reader(chain: EvmChain, network: NetworkConfig) -> AsyncIterator[ServiceReader]:
    """Yield a reader. Raises ChainError, but not for a destination chain, an aggregator or the bus."""
    # Like an aggregator with the default settings, it treats a delivery that is not reimbursed as blocked.
    deliveries = await open_deliveries(chain, network.chain, only_paid=None)
    schedules = await open_schedules(chain, network.chain)
    listing = ScheduleListing(schedules)
    tables: dict[ChainId, TableCheck] = {chain.chain_id: partial(TableChecker().read, chain)}
    async with AsyncExitStack() as stack:
        destinations = {}
        for config in network.chains:
            remote = await stack.enter_async_context(
                open_remote_deliveries(config.to_chain_config(), monotonic=True)
            )
            destinations[remote.chain_id] = Destination(remote.chain, remote.address)
            tables[remote.chain_id] = remote.read_table
        reports = await open_reports(chain, network.chain)
        sources = ServiceSources(
            chain=chain,
            list_schedules=listing.list_all,
            refresh_schedule=listing.refresh,
            read_progress=partial(_read_progress, network.aggregators),
            tables=tables,
            schedules=schedules,
            renewals=open_renewals(chain, network.chain),
            initiators=EvmInitiators(chain, deliveries, schedules, reports),
            deliveries=deliveries,
            reports=reports,
            destinations=destinations,
            read_presence=partial(_read_presence, chain, network),
            find_faults=FaultFinder(partial(download_bundle, network)).find,
            find_vault_switch=partial(_find_vault_switch, chain, network),
        )
        yield ServiceReader(sources)


async def _find_vault_switch(chain: EvmChain, network: NetworkConfig, owner: Address) -> VaultSwitch | None:
    """Return None if the endpoint serves few blocks per query, because the search covers the whole history."""
    return None if narrow_range_of(chain) else await find_vault_switch(chain, network.chain, owner)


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
                bus, operators_of(quorums), (quorum.operator_set for quorum in quorums)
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
