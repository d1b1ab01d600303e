"""The contracts and nodes from which a service's facts are read."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.executions.authorization import Accounts
from hourglass.chain.fees.vault_switch import VaultSwitch
from hourglass.chain.port import Block, Chain, ChainLog
from hourglass.chain.reading.scan_cache import narrow_range_of
from hourglass.chain.tables.acceptance import TableCheck
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.port import Deliveries
from hourglass.extensions.delivery.contracts.reports_port import Reports
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, Schedules
from hourglass.extensions.schedules.contracts.renewals import RenewalAccounts
from hourglass.extensions.services.facts import OperatorPresence
from hourglass.extensions.services.recent_logs import RecentLogs
from hourglass.records.progress import Progress
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, BlockNumber, ChainId, ExecutionId
from hourglass.workflow.review.published_faults import ReleaseFault
from hourglass.workflow.review.suspected_faults import Suspect
from hourglass.workflow.schedules.terms import DAY_S


@dataclass(frozen=True, slots=True)
class Destination:
    """A destination chain, and its deliveries contract."""

    chain: Chain
    deliveries: Address


async def _list_none() -> Sequence[ScheduleOverview]:
    return ()


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceSources:
    """The readers of one network. None of them needs a key. Every callable may raise HourglassError."""

    chain: Chain
    list_schedules: Callable[[], Awaitable[Sequence[ScheduleOverview]]]
    """Returns the current overviews of at least the service's creator's schedules."""
    read_progress: Callable[[Sequence[ExecutionId]], Awaitable[Sequence[Progress]]]
    """Returns the report of each aggregator that responds."""
    tables: Mapping[ChainId, TableCheck]
    refresh_schedule: Callable[[ScheduleOverview], Awaitable[ScheduleOverview]] | None = None
    """Brings an entry of `list_schedules` up to date, if that list can be old."""
    list_unserved_schedules: Callable[[], Awaitable[Sequence[ScheduleOverview]]] = _list_none
    """Returns the event schedules that `list_schedules` omits, if it has only those that a node serves."""
    schedules: Schedules | None = None
    renewals: RenewalAccounts | None = None
    initiators: Accounts | None = None
    deliveries: Deliveries | None = None
    reports: Reports | None = None
    destinations: Mapping[ChainId, Destination] = field(default_factory=dict)
    read_presence: Callable[[RegisteredWorkflow], Awaitable[OperatorPresence]] | None = None
    find_faults: (
        Callable[[RegisteredWorkflow, Sequence[Suspect]], Awaitable[Sequence[ReleaseFault]]] | None
    ) = None
    """An aggregator has none, because anybody can register a definition whose analysis takes seconds."""
    find_vault_switch: Callable[[Address], Awaitable[VaultSwitch | None]] | None = None
    """Compares an account's standing in the fee vault with that in the next one, if a switch is pending."""

    async def list_every_schedule(self) -> Sequence[ScheduleOverview]:
        """Return the network's schedules, also the event schedules that have ended. Raises ChainError."""
        listed = *await self.list_unserved_schedules(), *await self.list_schedules()
        return list({overview.schedule: overview for overview in listed}.values())


@dataclass(frozen=True, slots=True)
class Window:
    """The recent blocks of one chain, as of one read. Every coroutine may raise ChainError."""

    cache: RecentLogs
    head: Block
    first: BlockNumber
    since: int
    """The midnight (UTC) at which the window begins."""
    floor: BlockNumber = BlockNumber(0)
    """The first block after the state machine's deployment, if it is on this chain."""
    may_stop: bool = False
    """True if a search may stop at the budget for narrow ranges."""
    not_before: int = 0
    """The time at which the service was created."""

    @classmethod
    async def open(
        cls, cache: RecentLogs, days: int, not_before: int = 0, floor: BlockNumber = BlockNumber(0)
    ) -> Window:
        """Return the window of today and this many earlier days, without the blocks before a time."""
        head = await cache.chain.head()
        since = max(0, head.timestamp // DAY_S - days) * DAY_S
        first = await cache.first_block_at(max(since, not_before), head)
        return cls(cache, head, max(floor, first), since, floor, not_before=not_before)

    @property
    def chain(self) -> Chain:
        """The chain."""
        return self.cache.chain

    async def logs(
        self, contract: str, emitter: Address, event: str, *topics: bytes | None
    ) -> tuple[ChainLog, ...]:
        """Return the logs of one event, oldest first."""
        wanted = load_contract(contract).event_topic(event), *topics
        return await self.cache.find(emitter, wanted, self.first, self.head, self.may_stop)

    async def with_earlier_blocks(self, since: int) -> Window:
        """Return the window from a time on. Only if ranges are wide can it begin before the service."""
        since = max(since, self.not_before if narrow_range_of(self.chain) else 0)
        return replace(self, first=max(await self.cache.first_block_at(since, self.head), self.floor))

    async def time_of(self, block: int) -> int:
        """Return a block's timestamp."""
        return await self.cache.time_of(block, self.head)

    async def view(self, contract: str, address: Address, function: str, *arguments: Any) -> Any:
        """Call `read_view` on the window's chain."""
        return await read_view(self.chain, contract, address, function, *arguments)


async def read_view(chain: Chain, contract: str, address: Address, function: str, *arguments: Any) -> Any:
    """Return a view's value, a tuple if it has several, or None if the contract lacks the view."""
    abi = load_contract(contract)
    try:
        values = abi.decode_result(
            function, await chain.call_latest(address, abi.encode_call(function, *arguments))
        )
    except RevertedError, ValueError:
        return None
    return values[0] if len(values) == 1 else values


def fields_of(contract: str, log: ChainLog) -> dict[str, Any]:
    """Return the fields of a log that `Window.logs` has found."""
    decoded = load_contract(contract).event(list(log.topics), log.data)
    assert decoded is not None
    return decoded[1]
