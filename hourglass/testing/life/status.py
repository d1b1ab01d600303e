"""Runs `hourglass status` inside a life. Only its requests to the aggregators and the bus are made directly."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace

from hourglass.chain.endpoints.one_reading import one_reading
from hourglass.extensions.services.facts import DeclaredService, OperatorPresence
from hourglass.extensions.services.health import ServiceHealth
from hourglass.extensions.services.reader import ServiceReader
from hourglass.extensions.services.text import with_names
from hourglass.operations.releases.readiness import read_quorums
from hourglass.operations.services.monitor import (
    describe_presence,
    list_declared_services,
    open_service_reader,
)
from hourglass.records.progress import Progress
from hourglass.testing.fakes.bus import MemoryHub
from hourglass.testing.life.author import Author
from hourglass.testing.life.machines import Aggregator, Operator
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import ExecutionId


@dataclass(frozen=True, slots=True)
class Parties:
    """The nodes that `status` asks."""

    author: Author
    hub: MemoryHub
    operators: Sequence[Operator]
    aggregators: Sequence[Aggregator]

    async def read_progress(self, executions: Sequence[ExecutionId]) -> list[Progress]:
        """Return what each running aggregator serves at `/progress`."""
        nodes = [aggregator.node for aggregator in self.aggregators if aggregator.node is not None]
        return [await node.report.progress(executions) for node in nodes]

    async def read_presence(self, version: RegisteredWorkflow) -> OperatorPresence:
        """Return whether a quorum is connected to the bus."""
        if not self.hub.up:
            return OperatorPresence(None, "The bus did not respond.")
        quorums = await read_quorums(self.author.account.chain, [version.definition])
        notes = {
            operator.address: dict[str, str]() if operator.is_running else None for operator in self.operators
        }
        return describe_presence(quorums, notes, version.creator, None, {})


@dataclass(frozen=True, slots=True)
class Status:
    """The author's `hourglass status --watch`."""

    author: Author
    reader: ServiceReader
    services: Sequence[DeclaredService]

    async def read(self) -> list[ServiceHealth]:
        """Return the verdict on each workflow."""
        creator = self.author.account.address
        names = self.author.history.names
        with one_reading():
            return [
                with_names(await self.reader.read_health(creator, service), names)
                for service in self.services
            ]


@asynccontextmanager
async def open_status(parties: Parties) -> AsyncIterator[Status]:
    """Yield the status of the author's project."""
    author = parties.author
    services = list_declared_services(author.folder, author.account.network)
    async with open_service_reader(author.account.chain, author.account.network) as reader:
        sources = replace(
            reader.sources,
            read_progress=parties.read_progress,
            read_presence=parties.read_presence,
            find_faults=None,
        )
        yield Status(author, ServiceReader(sources), services)
