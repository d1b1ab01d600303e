"""Opens the chain clients through which the console reads services, within a budget of requests."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from aggregator.config import AggregatorConfig
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.endpoints.advice import RpcWrapper
from hourglass.chain.endpoints.rpc import RpcConnection, isolated
from hourglass.chain.tables.acceptance import TableChecker
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.guards import find_guard
from hourglass.extensions.delivery.contracts.remote_deliveries import EvmRemoteDeliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.delivery.contracts.reports_port import RemoteDeliveries
from hourglass.extensions.schedules.contracts.client import EvmSchedules, open_schedules
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.renewals import open_renewals
from hourglass.extensions.services.sources import Destination, ServiceSources
from hourglass.records.progress import Progress
from hourglass.runtime.token_bucket import TokenBucket
from hourglass.workflow.identifiers import ExecutionId

REQUESTS_PER_S = 5.0
"""The budget of RPC requests for all services, visitors and chains."""
BURST_REQUESTS = 2_000
"""The requests that may come at once. A reading takes 60 to 150, so the burst covers a full page."""

ListSchedules = Callable[[], Awaitable[Sequence[ScheduleOverview]]]
ReadProgress = Callable[[Sequence[ExecutionId]], Awaitable[Sequence[Progress]]]
OpenSources = Callable[[ListSchedules, ReadProgress], Awaitable[ServiceSources]]
"""Combines what the node already knows with contract clients. Raises HourglassError."""
REFRESH_S = 60.0
"""The age in seconds from which a service is normally read again."""


@dataclass(frozen=True, slots=True)
class BudgetedRpc(RpcWrapper):
    """A connection whose requests wait for a shared budget."""

    rpc: RpcConnection
    budget: TokenBucket

    def isolated(self) -> BudgetedRpc:
        """Return a connection with the same budget, whose requests do not change this connection's health."""
        return replace(self, rpc=isolated(self.rpc))

    async def request(self, method: str, *parameters: Any) -> Any:
        """Send a JSON-RPC request once the budget allows it. Raises the same errors as `RpcConnection.request`."""
        self.budget.spend(1)
        await asyncio.sleep(self.budget.debt_s)
        return await self.rpc.request(method, *parameters)


@dataclass(slots=True)
class _EventSchedules:
    """All event schedules, because a node stops tracking those that have ended. One list serves all services."""

    schedules: EvmSchedules | None
    _listed: Sequence[ScheduleOverview] = ()
    _expires_at: float = float("-inf")

    async def list_all(self) -> Sequence[ScheduleOverview]:
        if self.schedules is not None and (now := asyncio.get_running_loop().time()) >= self._expires_at:
            self._listed = await self.schedules.list_event_overviews()
            self._expires_at = now + REFRESH_S
        return self._listed


async def open_paced_sources(
    chain: EvmChain,
    node: AggregatorConfig,
    destinations: Sequence[RemoteDeliveries],
    budget: TokenBucket,
    list_schedules: ListSchedules,
    read_progress: ReadProgress,
) -> ServiceSources:
    """Open clients of their own, which share no cache or endpoint health with the node's jobs. Raises ChainError."""
    chain = _pace(chain, budget)
    config = node.chain
    remotes = [
        EvmRemoteDeliveries(_pace(remote.chain, budget), remote.address)
        for remote in destinations
        if isinstance(remote, EvmRemoteDeliveries)
    ]
    deliveries = await open_deliveries(chain, config, only_paid=node.only_paid_deliveries)
    schedules = await open_schedules(chain, config)
    guard = await find_guard(chain, config)
    reports = await open_reports(chain, config)
    return ServiceSources(
        chain=chain,
        list_schedules=list_schedules,
        read_progress=read_progress,
        tables={chain.chain_id: partial(TableChecker().read, chain, guard=guard)}
        | {remote.chain_id: remote.read_table for remote in remotes},
        list_unserved_schedules=_EventSchedules(schedules).list_all,
        schedules=schedules,
        renewals=open_renewals(chain, config),
        initiators=EvmInitiators(chain, deliveries, schedules, reports),
        deliveries=deliveries,
        reports=reports,
        destinations={remote.chain_id: Destination(remote.chain, remote.address) for remote in remotes},
    )


def _pace(chain: EvmChain, budget: TokenBucket) -> EvmChain:
    paced = replace(chain, rpc=BudgetedRpc(isolated(chain.rpc), budget))
    paced.max_lag = chain.max_lag
    return paced
