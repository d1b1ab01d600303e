"""Opens the contract clients through which an aggregator's console reads services, within a budget of requests."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from aggregator.config import AggregatorConfig
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.endpoints.rpc import RpcConnection, isolated
from hourglass.chain.tables.acceptance import TableChecker
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.guards import find_guard
from hourglass.extensions.delivery.contracts.remote_deliveries import EvmRemoteDeliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.delivery.contracts.reports_port import RemoteDeliveries
from hourglass.extensions.schedules.contracts.client import open_schedules
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.renewals import open_renewals
from hourglass.extensions.services.sources import Destination, ServiceSources
from hourglass.records.progress import Progress
from hourglass.runtime.token_bucket import TokenBucket
from hourglass.workflow.identifiers import ExecutionId

REQUESTS_PER_S, BURST_REQUESTS = 5.0, 2_000
"""The budget for all services, visitors and chains. A reading takes 60 to 150, so the burst covers a full page."""

ListSchedules = Callable[[], Awaitable[Sequence[ScheduleOverview]]]
ReadProgress = Callable[[Sequence[ExecutionId]], Awaitable[Sequence[Progress]]]
OpenSources = Callable[[ListSchedules, ReadProgress], Awaitable[ServiceSources]]
"""Combines what the node already knows with contract clients. Raises HourglassError."""


@dataclass(frozen=True, slots=True)
class PacedRpc:
    """A connection whose requests wait for a shared budget."""

    rpc: RpcConnection
    budget: TokenBucket

    @property
    def url(self) -> str:
        """The endpoint's URL."""
        return self.rpc.url

    def isolated(self) -> "PacedRpc":
        """Return a connection with the same budget, whose requests do not change this connection's health."""
        return replace(self, rpc=isolated(self.rpc))

    async def request(self, method: str, *parameters: Any) -> Any:
        """Send a JSON-RPC request once the budget allows it. Raises the same errors as `RpcConnection.request`."""
        self.budget.spend(1)
        await asyncio.sleep(self.budget.debt_s)
        return await self.rpc.request(method, *parameters)


async def open_paced_sources(
    chain: EvmChain,
    node: AggregatorConfig,
    destinations: Sequence[RemoteDeliveries],
    budget: TokenBucket,
    list_schedules: ListSchedules,
    read_progress: ReadProgress,
) -> ServiceSources:
    """Open clients of their own, which share no cache or endpoint health with the node's jobs. Raises ChainError."""
    chain, config = _pace(chain, budget), node.chain
    remotes = [
        EvmRemoteDeliveries(_pace(remote.chain, budget), remote.address)
        for remote in destinations
        if isinstance(remote, EvmRemoteDeliveries)
    ]
    deliveries = await open_deliveries(chain, config, only_paid=node.only_paid_deliveries)
    schedules = await open_schedules(chain, config)
    guard = await find_guard(chain, config)
    return ServiceSources(
        chain=chain,
        list_schedules=list_schedules,
        read_progress=read_progress,
        tables={chain.chain_id: partial(TableChecker().read, chain, guard=guard)}
        | {remote.chain_id: remote.read_table for remote in remotes},
        schedules=schedules,
        renewals=open_renewals(chain, config),
        initiators=EvmInitiators(chain, deliveries, schedules),
        deliveries=deliveries,
        reports=await open_reports(chain, config),
        destinations={remote.chain_id: Destination(remote.chain, remote.address) for remote in remotes},
    )


def _pace(chain: EvmChain, budget: TokenBucket) -> EvmChain:
    paced = replace(chain, rpc=PacedRpc(isolated(chain.rpc), budget))
    paced.max_lag = chain.max_lag
    return paced
