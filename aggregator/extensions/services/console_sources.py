"""Reads services for the console, one at a time, within a budget of requests, and only after a page view."""

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain, islice
from typing import Any, NamedTuple

import structlog

from aggregator.config import AggregatorConfig
from aggregator.console.node_data import ConsoleData
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.endpoints.advice import RpcWrapper
from hourglass.chain.endpoints.rpc import RpcConnection, isolated
from hourglass.chain.tables.acceptance import TableChecker
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import HourglassError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.guards import find_guard
from hourglass.extensions.delivery.contracts.remote_deliveries import EvmRemoteDeliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.delivery.contracts.reports_port import RemoteDeliveries
from hourglass.extensions.schedules.contracts.client import EvmSchedules, open_schedules
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.renewals import open_renewals
from hourglass.extensions.services.activity import DayActivity
from hourglass.extensions.services.facts import ServiceFacts
from hourglass.extensions.services.health import ServiceHealth
from hourglass.extensions.services.sources import Destination, ServiceSources
from hourglass.extensions.services.verdict import judge_service
from hourglass.records.progress import Progress
from hourglass.runtime.token_bucket import TokenBucket
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus
from hourglass.workflow.identifiers import Address, ExecutionId, WorkflowId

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
MIN_REFRESH_S = 3.0
"""The same after the node has seen the service change."""
MAX_AGE_S = 600.0
"""The age from which a verdict is no longer shown."""
READ_TIMEOUT_S = 120.0
"""The longest that one service can keep the others waiting."""
FIRST_VIEW_WAIT_S = 2.0
"""The longest wait of a page view for services that it is the first to request. Later readings refresh the page."""
MAX_READINGS = 256

MAX_SHOWN = 10
RECENT_RUNS = 2
"""A keeper's latest execution only watches, so its latest delivery belongs to the execution before."""
MAX_WORKFLOW_READS = 50
"""The most workflow versions that one page view reads. The node caches each, as for the list of executions."""

log = structlog.get_logger(__name__)


class ServiceKey(NamedTuple):
    """The identity of a service across its versions."""

    creator: Address
    name: str


ReadService = Callable[[ServiceKey], Awaitable[tuple[ServiceHealth, Sequence[DayActivity] | None]]]


@dataclass(frozen=True, slots=True)
class Listing:
    """The services to show."""

    revisions: dict[ServiceKey, Hashable]
    """For each service, a value that changes when the node sees its schedules, executions or deliveries change."""
    undelivered: frozenset[ServiceKey]
    """The services whose latest executions have a failed delivery."""
    has_more: bool
    versions: dict[ServiceKey, WorkflowId]
    """For each service that has run, the version of a recent execution."""


async def list_services(data: ConsoleData, schedules: Sequence[ScheduleOverview], query: str) -> Listing:
    """Return the services whose name contains `query`, or whose creator's address starts with it.

    Services with an active schedule of their creator's come first, by their funds, because an execution is cheaper
    to fake. Then follow those with a running execution, with any execution, and with an inactive schedule.
    """
    funded = sorted((each for each in schedules if each.is_creator_owned), key=lambda each: -each.funds_wei)
    scheduled: dict[ServiceKey, list[ScheduleOverview]] = {}
    for schedule in funded:
        scheduled.setdefault(ServiceKey(schedule.creator, schedule.workflow), []).append(schedule)
    executed = await _find_executed(data, query)
    active = [key for key, overviews in scheduled.items() if any(each.is_active for each in overviews)]
    matching = [key for key in dict.fromkeys((*active, *executed, *scheduled)) if _matches(key, query)]
    shown = matching[:MAX_SHOWN]
    notes = data.node.delivery_notes({run.execution_id for key in shown for run in executed.get(key, ())})
    revisions: dict[ServiceKey, Hashable] = {
        key: (
            tuple((each.schedule, each.is_active, each.can_pay) for each in scheduled.get(key, ())),
            tuple(
                (run.execution_id, run.status, *(note.unfinished for note in notes.get(run.execution_id, ())))
                for run in executed.get(key, ())
            ),
        )
        for key in shown
    }
    failed = {execution_id for execution_id, own in notes.items() if any(note.is_problem for note in own)}
    undelivered = frozenset(
        key for key in shown if any(run.execution_id in failed for run in executed.get(key, ()))
    )
    versions = {key: executed[key][0].workflow_id for key in shown if key in executed}
    return Listing(revisions, undelivered, len(matching) > len(shown), versions)


async def _find_executed(data: ConsoleData, query: str) -> dict[ServiceKey, list[ExecutionState]]:
    """Return the latest executions of each version of each service, running services first."""
    latest: dict[WorkflowId, list[ExecutionState]] = {}
    for execution in reversed(data.history.executions.values()):
        if len(own := latest.setdefault(execution.workflow_id, [])) < RECENT_RUNS:
            own.append(execution)
    names = data.history.names
    lowered = query.lower()
    runs = sorted(
        chain.from_iterable(latest.values()), key=lambda run: run.status is not ExecutionStatus.RUNNING
    )
    unread = [workflow_id for workflow_id in latest if data.source.known_workflow(workflow_id) is None]
    unread.sort(key=lambda workflow_id: lowered not in names.get(workflow_id, "").lower())
    await data.definitions(islice(unread, MAX_WORKFLOW_READS))
    found: dict[ServiceKey, list[ExecutionState]] = {}
    for run in runs:
        if (workflow := data.source.known_workflow(run.workflow_id)) is not None:
            found.setdefault(ServiceKey(workflow.creator, workflow.definition.name), []).append(run)
    return found


def _matches(key: ServiceKey, query: str) -> bool:
    lowered = query.lower()
    return lowered in key.name.lower() or key.creator.hex().startswith(lowered.removeprefix("0x"))


@dataclass(frozen=True, slots=True)
class BudgetedRpc(RpcWrapper):
    """A connection whose requests wait for a shared budget."""

    rpc: RpcConnection
    budget: TokenBucket

    def isolated(self) -> "BudgetedRpc":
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


@dataclass(frozen=True, slots=True)
class Reading:
    """A service's verdict and activity at one time."""

    health: ServiceHealth
    activity: Sequence[DayActivity] | None
    revision: Hashable
    read_at: float
    """The event loop's time."""


@dataclass(slots=True)
class ServiceReadings:
    """A cache of verdicts. Use it only from the event loop."""

    read: ReadService
    on_read: Callable[[], None]
    stopping: asyncio.Event
    _readings: BoundedCache[ServiceKey, Reading] = field(default_factory=partial(BoundedCache, MAX_READINGS))
    _queue: dict[ServiceKey, Hashable] = field(default_factory=dict)
    """The latest page view's services that are due, with their revisions."""
    _current: ServiceKey | None = None
    _task: asyncio.Task[None] | None = None

    async def look_up(self, revisions: Mapping[ServiceKey, Hashable]) -> dict[ServiceKey, Reading]:
        """Return the recent readings of these services, and start to renew those that are due."""
        due = [key for key in revisions if key != self._current and self._is_due(key, revisions[key])]
        is_first_view = any(self._age_s(key) > MAX_AGE_S and key not in self._queue for key in due)
        # The oldest go first, so that a service that changes constantly cannot starve the others.
        self._queue = {key: revisions[key] for key in sorted(due, key=self._age_s, reverse=True)}
        if self._queue and (self._task is None or self._task.done()):
            self._task = asyncio.create_task(self._read_queue(), name="services")
        if is_first_view and self._task is not None:
            await asyncio.wait([self._task], timeout=FIRST_VIEW_WAIT_S)
        return {key: self._readings[key] for key in revisions if self._age_s(key) <= MAX_AGE_S}

    def _age_s(self, key: ServiceKey) -> float:
        reading = self._readings.get(key)
        return float("inf") if reading is None else asyncio.get_running_loop().time() - reading.read_at

    def _is_due(self, key: ServiceKey, revision: Hashable) -> bool:
        is_unchanged = key in self._readings and self._readings[key].revision == revision
        return self._age_s(key) >= (REFRESH_S if is_unchanged else MIN_REFRESH_S)

    async def _read_queue(self) -> None:
        while self._queue and not self.stopping.is_set():
            key = self._current = next(iter(self._queue))
            revision = self._queue.pop(key)
            health, activity = await self._read_or_explain(key)
            now = asyncio.get_running_loop().time()
            self._current = None
            self._readings.put_most_recent(key, Reading(health, activity, revision, now))
            self.on_read()

    async def _read_or_explain(self, key: ServiceKey) -> tuple[ServiceHealth, Sequence[DayActivity] | None]:
        try:
            async with asyncio.timeout(READ_TIMEOUT_S):
                return await self.read(key)
        except TimeoutError:
            cause = f"This aggregator could not read the service within {READ_TIMEOUT_S:.0f} s."
        except HourglassError as error:
            cause = f"The chain could not be read. {error}"
        except Exception:
            # Any author chooses the contracts that are read, and no response may stop the other services' readings.
            log.exception("a service could not be read", creator=str(key.creator), workflow=key.name)
            cause = "Reading the service raised an unexpected error, which the aggregator has logged."
        return judge_service(ServiceFacts(name=key.name, creator=key.creator, unread=(cause,))), None
