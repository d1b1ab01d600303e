"""Finds the services of a project, and reads their health again and again, whatever fails in between."""

from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path

from hourglass.chain.client import EvmChain
from hourglass.chain.fees.vault_reader import read_events
from hourglass.chain.transactions.account import load_account
from hourglass.errors import ConfigError, HourglassError
from hourglass.extensions.services.facts import DeclaredService, ServiceFacts
from hourglass.extensions.services.health import ServiceHealth
from hourglass.extensions.services.reader import ServiceReader
from hourglass.extensions.services.text import with_names
from hourglass.extensions.services.verdict import judge_service
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.project.call_names import CallNames
from hourglass.operations.project.outlines import Outlines
from hourglass.operations.project.settings import load_project
from hourglass.operations.services.sources import open_service_reader
from hourglass.project.contract_addresses import read_addresses
from hourglass.reasons import Reason
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address

CREATOR_ADVICE = "Pass --creator with the address of the account or Safe that publishes the service."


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
    project, services = load_project(folder), []
    every_chain = (network.chain.chain_id, *(each.chain_id for each in network.chains))
    names = {*project.contracts, *project.destination_contracts}
    contracts = frozenset(
        (chain_id, address)
        for chain_id in every_chain
        for name, address in read_addresses(folder, chain_id).items()
        if name in names
    )
    for outline in Outlines(folder).of_project():
        service = declare_service(outline.definition, outline.triggers)
        feeds = [
            feed for feed in project.feeds.values() if project.policies[feed.policy].workflow == service.name
        ]
        slots = {
            (feed.phase, chain_id)
            for feed in feeds
            for chain_id in feed.chains or every_chain
            if chain_id in every_chain
        }
        services.append(service._replace(receivers=service.receivers | slots, contracts=contracts))
    return services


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
        try:
            if self.creator is None and self.network.key is not None:
                self.creator = _load_address(self.network)
            if self.chain is None:
                self.chain = await self.stack.enter_async_context(self.network.connect(monotonic=True))
            self.creator = creator = self.creator or await self._find_creator(self.chain)
            if self._reader is None:
                self._reader = await self.stack.enter_async_context(
                    open_service_reader(self.chain, self.network)
                )
        except HourglassError as error:
            return [unknown_health(service.name, self.creator, error) for service in self.services]
        return [
            with_names(await self._reader.read_health(creator, each), self.names) for each in self.services
        ]

    async def _find_creator(self, chain: EvmChain) -> Address:
        blocks = await chain.start_block(), (await chain.head()).number
        events = await read_events(chain, chain.state_machine, chain.machine, "WorkflowRegistered", *blocks)
        names = {service.name for service in self.services}
        creators: set[Address] = {
            event.fields["creator"] for event in events if event.fields["name"] in names
        }
        if len(creators) != 1:
            detail = f"The network file has no `key`, and {len(creators)} accounts have registered this name."
            raise ConfigError(Reason.UNKNOWN_NAME, f"{detail} {CREATOR_ADVICE}")
        return creators.pop()


def _load_address(network: NetworkConfig) -> Address:
    assert network.key is not None
    try:
        return load_account(network.key).address
    except ConfigError as error:
        raise ConfigError(error.reason, f"{error.detail} No key is needed here. {CREATOR_ADVICE}") from error
