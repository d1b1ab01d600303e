"""JSON-RPC client for the `Schedules` factory contract and the schedules that it has created."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, TypeVar

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import Contract, load_contract
from hourglass.chain.config import ChainConfig
from hourglass.chain.decoding import NOT_UNDERSTOOD
from hourglass.chain.endpoints.block_ranges import in_ranges, wide_ranges
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.endpoints.shared_reads import all_of
from hourglass.chain.endpoints.urls import masked
from hourglass.chain.port import ChainLog
from hourglass.chain.tables.operator_sets import require_valid_tables
from hourglass.common.bounded_cache import BoundedCache
from hourglass.common.logger import Logger
from hourglass.errors import ChainError, ConfigError, RevertedError
from hourglass.extensions.schedules.contracts.calls import creation, creation_for_events, schedule_of
from hourglass.extensions.schedules.contracts.creations import ScheduleCreations
from hourglass.extensions.schedules.contracts.errors import not_started, too_dear
from hourglass.extensions.schedules.contracts.event_names import described
from hourglass.extensions.schedules.contracts.events import LoggedSchedules, runs_in
from hourglass.extensions.schedules.contracts.listing import (
    MOST_KEPT,
    PAGE,
    ScheduleList,
    is_too_much,
)
from hourglass.extensions.schedules.contracts.lists import ContractLists
from hourglass.extensions.schedules.contracts.overviews import NEVER, event_overview, spent_by, timed_overview
from hourglass.extensions.schedules.contracts.port import (
    MAX_WATCHED,
    NotStarted,
    Occurrence,
    Overview,
    Run,
    StartOccurrence,
)
from hourglass.extensions.schedules.contracts.port import Limits as Limits
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address, BlockNumber, TxHash
from hourglass.workflow.schedules import Schedule
from hourglass.workflow.starting_event import ResultEvent
from hourglass.workflow.trigger_conditions import ChainEvent

T = TypeVar("T")
U = TypeVar("U")
log = Logger()

SPARE_PERCENT = 130
"""Headroom, in percent, for the estimated gas (the reimbursement uses extra gas) and for the latest base fee."""
TABLES_LOOK_S = 60.0
"""Minimum interval between checks that a scheduled workflow's operator tables are still valid."""


@dataclass(frozen=True, slots=True)
class ScheduleView:
    """The state of a schedule."""

    address: Address
    owner: Address
    creator: Address
    workflow: str
    schedule: Schedule
    limits: Limits
    is_paused: bool
    balance_wei: int
    spent_today_wei: int
    next_at: int | None
    """The time of the earliest occurrence not yet started, which may be in the past. None if no occurrence remains."""
    upcoming: tuple[int, ...]


@dataclass(slots=True)
class EvmSchedules(LoggedSchedules):
    """Implements `port.Schedules` for a deployed contract, and builds the calls that schedule owners send."""

    chain: EvmChain
    address: Address
    _lists: ContractLists = field(init=False)
    _listed: dict[bool, ScheduleList] = field(init=False)
    """The known schedules: event schedules under the key True, time-based schedules under False."""
    _least: BoundedCache[Address, int | None] = field(
        default_factory=lambda: BoundedCache(MOST_KEPT), init=False
    )
    _certifiable_until: BoundedCache[tuple[Address, str], float] = field(
        default_factory=lambda: BoundedCache(MOST_KEPT), init=False
    )
    """For each workflow, the event loop time until which its operator tables are assumed to be valid."""

    def __post_init__(self) -> None:
        self._lists = ContractLists(self.chain, self.address)
        self._listed = {
            for_events: ScheduleList(read, partial(self._stand, for_events=for_events), self._is_registered)
            for for_events, read in ((False, self._lists.timed), (True, self._lists.for_events))
        }

    @property
    def creations(self) -> ScheduleCreations:
        """The tracker of new schedules. If the caller feeds it chain events, the lists are re-read only when they
        change.
        """
        return self._lists.creations

    # ── Due occurrences ───────────────────────────────────────────────────────────────────────────────

    async def served(self, for_events: bool) -> tuple[Overview, ...]:
        """Return the event schedules or the time-based schedules to serve, highest priority first."""
        found = await self._listed[for_events].look()
        if not for_events:
            return found
        # Only the first MAX_WATCHED schedules are watched, so the others do not need their minimum event value.
        watched = [await self._with_least(overview) for overview in found[:MAX_WATCHED]]
        return *watched, *found[MAX_WATCHED:]

    async def at_least(self, schedule: Address) -> int | None:
        """Return an event schedule's immutable minimum event value, or None for a first-release schedule."""
        if schedule not in self._least:
            try:
                (self._least[schedule],) = await self.chain.view(
                    load_contract("EventSchedule"), schedule, "atLeast"
                )
            except RevertedError:
                # Only schedules of the first release lack the function.
                self._least[schedule] = None
        return self._least.get(schedule)

    async def _with_least(self, overview: Overview) -> Overview:
        assert overview.awaits is not None
        return replace(
            overview, awaits=replace(overview.awaits, at_least=await self.at_least(overview.schedule))
        )

    async def prepare(self, occurrence: Occurrence, sender: Address) -> StartOccurrence | NotStarted:
        """Simulate the start of an occurrence. Reject it if a disabled operator table would prevent certification."""
        found = await LoggedSchedules.prepare(self, occurrence, sender)
        if isinstance(found, StartOccurrence):
            try:
                await self._check_tables(occurrence)
            except ChainError as error:
                if error.reason is not Reason.TABLE_DISABLED:
                    raise
                return NotStarted(error.reason, error.detail)
        return found

    async def _check_tables(self, occurrence: Occurrence) -> None:
        """Raise `ChainError(TABLE_DISABLED)` if an operator table of the scheduled workflow is disabled."""
        started = self._listed[occurrence.event is not None].workflow_of(occurrence.schedule)
        now = asyncio.get_running_loop().time()
        if started is None or now < self._certifiable_until.get(started, now):
            return
        workflow = await self.chain.latest_workflow(*started)
        if workflow is not None:
            await require_valid_tables(self.chain, workflow)
        self._certifiable_until[started] = now + TABLES_LOOK_S

    async def simulated(
        self, sender: Address, schedule: Address, data: bytes
    ) -> StartOccurrence | NotStarted:
        """Simulate a call to a schedule at the current gas price. Return the call to send or the reason why it fails."""
        transaction = {"from": str(sender), "to": str(schedule), "data": "0x" + data.hex()}
        try:
            fees = await self.chain.fees()
            rejection = too_dear(fees.base_fee_wei + fees.priority_fee_wei, await self.limits(schedule))
            if rejection is not None:
                return rejection
            gas = int(await self.chain.rpc.request("eth_estimateGas", transaction, "latest"), 16)
            # Simulate with a gas price, because at a price of zero the schedule would owe no reimbursement.
            price = fees.base_fee_wei * SPARE_PERCENT // 100 + fees.priority_fee_wei
            priced = {"gas": hex(gas * SPARE_PERCENT // 100), "gasPrice": hex(price)}
            await self.chain.rpc.request("eth_call", transaction | priced, "latest")
        except RpcRefusedError as error:
            if not error.is_revert:
                detail = (
                    f"{masked(self.chain.rpc.url)} rejected the simulation of a schedule's start: {error}"
                )
                raise ChainError(Reason.ENDPOINT_REFUSED, detail) from error
            return not_started(error.data)
        return StartOccurrence(schedule, data)

    async def refused_at(self, schedule: Address, moment: int, sender: Address) -> str | None:
        """Simulate a time-based schedule's start at a past timestamp, and return the reason why it failed.

        Returns an empty string if the start would have succeeded, and None if the RPC endpoint cannot simulate it.
        """
        first, last = await self.chain.start_block(), (await self.chain.head()).number
        while first < last:
            middle = BlockNumber((first + last + 1) // 2)
            block = await self.chain.block(middle)
            if block is None:
                return None
            first, last = (middle, last) if block.timestamp <= moment else (first, BlockNumber(middle - 1))
        call = {"from": str(sender), "to": str(schedule), "data": "0x" + _timed().call("start").hex()}
        try:
            found = await self.chain.rpc.request("eth_getBlockByNumber", hex(first), False)
            price = int(found.get("baseFeePerGas") or "0x0", 16) + (await self.chain.fees()).priority_fee_wei
            limits = await self.limits(schedule)
            await self.chain.rpc.request("eth_call", call | {"gasPrice": hex(price)}, hex(first))
        except RpcRefusedError as error:
            return not_started(error.data).detail if error.is_revert else None
        rejection = too_dear(price, limits)
        return "" if rejection is None else rejection.detail

    async def overview(self) -> tuple[Overview, ...]:
        """Return the state of all time-based schedules, oldest first."""
        return await self._stand_all(await self._all_timed(), for_events=False)

    async def event_overview(self) -> tuple[Overview, ...]:
        """Return the state of the event schedules, including those without funds."""
        return await self._stand_all(await self._lists.all_for_events(), for_events=True)

    async def stand(self, addresses: Sequence[Address], for_events: bool = False) -> tuple[Overview, ...]:
        """Read the current state of the given schedules, including the due occurrence of time-based schedules."""
        found = await self._stand_all(addresses, for_events)
        if for_events:
            return found
        now = (await self.chain.head()).timestamp
        possibly_due = [
            overview.schedule
            for overview in found
            if overview.next_at is not None and overview.next_at <= now
        ]
        due = dict(zip(possibly_due, await all_of(map(self._due_if_known, possibly_due)), strict=True))
        return tuple(replace(overview, due_at=due.get(overview.schedule)) for overview in found)

    async def _due_if_known(self, schedule: Address) -> int | None:
        """Return the due occurrence, or None if nothing is due or reading it exceeds the endpoint's gas limit."""
        try:
            return await self.due_at(schedule)
        except ChainError as error:
            if not is_too_much(error):
                raise
            return None

    async def _stand_all(self, addresses: Sequence[Address], for_events: bool) -> tuple[Overview, ...]:
        return tuple(await _in_pages(partial(self._stand, for_events=for_events), addresses))

    async def _stand(self, addresses: Sequence[Address], for_events: bool) -> tuple[Overview, ...]:
        """Read one page of schedules. Raises `ChainError` if the page is too large or a schedule cannot be decoded."""
        if not addresses:
            return ()
        now, fees = (await self.chain.head()).timestamp, await self.chain.fees()
        gas_price = fees.base_fee_wei + fees.priority_fee_wei
        (found,) = await self._read("eventOverview" if for_events else "overview", list(map(str, addresses)))
        convert = event_overview if for_events else timed_overview
        try:
            return tuple(convert(fields, now, gas_price) for fields in found)
        except NOT_UNDERSTOOD as error:
            raise ChainError(
                Reason.CONTRACT_MISSING, f"A schedule's terms cannot be decoded: {error}"
            ) from error

    async def named(self, overview: Overview) -> Overview:
        """Add the names of the workflow and phase whose results trigger the schedule."""
        if overview.awaits is None:
            return overview
        return replace(
            overview, starts=await described(self.chain, overview.awaits.emitter, overview.awaits.topics)
        )

    async def owner_of(self, account: Address) -> Address:
        """Return a schedule's owner, or the account itself if it is not a schedule."""
        (owner,) = await self._read("ownerOf", str(account))
        return Address.parse(owner)

    async def one(self, address: Address) -> Overview:
        """Return one schedule's state. Raises `ConfigError(UNKNOWN_NAME)` if the address is not a schedule."""
        if await self.owner_of(address) == address:
            raise ConfigError(
                Reason.UNKNOWN_NAME, f"{address} is not a schedule of {self.chain.state_machine}."
            )
        for_events = await self.chain.schedule_since(address, await self.chain.head()) is not None
        found = await self.stand((address,), for_events)
        if not found:
            raise ChainError(
                Reason.ENDPOINT_REFUSED,
                f"Reading the terms of {address} takes more gas than the endpoint allows.",
            )
        return await self._with_least(found[0]) if for_events else found[0]

    async def due_at(self, schedule: Address) -> int | None:
        """Return the timestamp of a time-based schedule's due occurrence, or None if nothing is due."""
        (found,) = await self._ask(schedule, "due")
        return found or None

    async def runs(self, schedule: Address, since: BlockNumber | None = None) -> tuple[Run, ...]:
        """Return the outcomes of a schedule's occurrences from block `since` on (default: all), oldest first."""
        first = await self.chain.start_block() if since is None else since
        return await LoggedSchedules.runs(self, schedule, first)

    async def latest_runs(self, schedule: Address, count: int) -> tuple[Run, ...]:
        """Return the outcomes of a schedule's last `count` occurrences, oldest first. Scans backwards from the head."""
        read = partial(self.chain.logs_matching, schedule, (None,))
        first, last = await self.chain.start_block(), (await self.chain.head()).number
        found: tuple[Run, ...] = ()
        async for _, logs in in_ranges(read, first, last, newest_first=True, size=wide_ranges()):
            found = runs_in(logs) + found
            if len(found) >= count or (logs and await self._is_creation(logs[0])):
                break
        return found[-count:]

    async def _is_creation(self, first: ChainLog) -> bool:
        """Return True if this is the `LimitsSet` log from the schedule's creation, so that no earlier log exists."""
        if first.topics[0] != _timed().topic("LimitsSet"):
            return False
        created = _factory().topic("ScheduleCreated")
        transaction_logs = await self.chain.logs_of(first.tx_hash)
        return any(entry.emitter == self.address and entry.topics[0] == created for entry in transaction_logs)

    # ── Views ─────────────────────────────────────────────────────────────────────────────────────────

    async def limits(self, schedule: Address) -> Limits:
        """Return the spending limits of a time-based or event schedule."""
        found, _ = await self._ask(schedule, "standing")
        return Limits(*found)

    async def view(self, schedule: Address, upcoming: int = 1) -> ScheduleView:
        """Return a time-based schedule's state, including its next `upcoming` occurrences.

        Raises `ChainError(CONTRACT_MISSING)` if the address is not a schedule.
        """
        (terms,) = await self._ask(schedule, "terms")
        per_day, max_gas_price, runs = await self._ask(schedule, "limits")
        spending = await self._ask(schedule, "spending")
        (next_at,) = await self._ask(schedule, "nextAt")
        (coming,) = await self._ask(schedule, "upcoming", upcoming)
        (owner,) = await self._ask(schedule, "owner")
        creator, name, terms_found = schedule_of(terms, runs)
        return ScheduleView(
            address=schedule,
            owner=owner,
            creator=creator,
            workflow=name,
            schedule=terms_found,
            limits=Limits(per_day, max_gas_price, runs),
            is_paused=spending[2],
            balance_wei=await self.chain.balance(schedule),
            spent_today_wei=spent_by(spending).on((await self.chain.head()).timestamp),
            next_at=None if next_at == NEVER or runs == 0 else next_at,
            upcoming=() if spending[2] or runs == 0 else tuple(coming),
        )

    def create_for_events(
        self,
        creator: Address,
        workflow: str,
        event: ChainEvent | ResultEvent,
        limits: Limits,
        deposit_wei: int,
    ) -> CallContract:
        """Build the call that creates an event schedule, which starts the workflow for each matching event."""
        return creation_for_events(self.address, creator, workflow, event, limits, deposit_wei)

    # ── Calls sent by schedule owners ─────────────────────────────────────────────────────────────────

    def create(
        self, creator: Address, workflow: str, schedule: Schedule, limits: Limits, now: int, deposit_wei: int
    ) -> CallContract:
        """Build the call that creates a time-based schedule. An interval starts at `now` unless `first_at` is set."""
        return creation(self.address, creator, workflow, schedule, limits, now, deposit_wei)

    async def created_in(self, tx_hash: TxHash) -> Address:
        """Return the address of the schedule that a mined transaction created, read from its logs."""
        topic = _factory().topic("ScheduleCreated")
        for entry in await self.chain.logs_of(tx_hash):
            if entry.emitter == self.address and entry.topics[0] == topic:
                return Address(entry.topics[1][-ADDRESS_BYTES:])
        raise ChainError(Reason.UNKNOWN_NAME, f"Transaction 0x{tx_hash.hex()} did not create a schedule.")

    async def newest_of(self, owner: Address, for_events: bool = False) -> Address:
        """Return the account's most recently created time-based schedule, or event schedule if `for_events` is set."""
        created = _factory().topic("ScheduleCreated"), None, owner.rjust(WORD_BYTES, b"\0")
        read, head = partial(self.chain.logs_matching, self.address, created), await self.chain.head()
        async for _, logs in in_ranges(read, await self.chain.start_block(), head.number, newest_first=True):
            for log in reversed(logs):
                schedule = Address(log.topics[1][-len(owner) :])
                if (await self.chain.schedule_since(schedule, head) is not None) == for_events:
                    return schedule
        raise ChainError(Reason.UNKNOWN_NAME, f"{owner} has no schedule.")

    @staticmethod
    def owners_call(schedule: Address, function: str, *arguments: Any) -> CallContract:
        """Build a call to one of a schedule's owner-only functions."""
        return CallContract(schedule, _timed().call(function, *arguments))

    async def _all_timed(self) -> list[Address]:
        """Return all time-based schedules, oldest first. The contract numbers them from 1."""

        async def listed(numbers: Sequence[int]) -> list[Address]:
            (found,) = await self._read("list", numbers[0], len(numbers))
            return list(found)

        (count,) = await self._read("count")
        return await _in_pages(listed, range(1, count + 1))

    async def _is_registered(self, creator: Address, workflow: str) -> bool:
        contract_and_address = self.chain.machine, self.chain.state_machine
        (version,) = await self.chain.view(*contract_and_address, "latestVersion", creator, workflow)
        return bool(version)

    async def _read(self, function: str, *arguments: Any) -> tuple[Any, ...]:
        return await self.chain.view(_factory(), self.address, function, *arguments)

    async def _ask(self, schedule: Address, function: str, *arguments: Any) -> tuple[Any, ...]:
        return await self.chain.view(_timed(), schedule, function, *arguments)


async def open_schedules(chain: EvmChain, config: ChainConfig) -> EvmSchedules | None:
    """Return a client for the contract at `chain.schedules`, or None if that setting is absent.

    Raises `ChainError(CONTRACT_MISSING)` if the address has no contract or belongs to another state machine.
    """
    if config.schedules is None:
        return None
    return EvmSchedules(chain, await chain.contract_beside("Schedules", config.schedules))


async def _in_pages(read: Callable[[Sequence[T]], Awaitable[Iterable[U]]], items: Sequence[T]) -> list[U]:
    """Call `read` on one page of items at a time and concatenate the results."""
    pages = [await _readable(read, items[first : first + PAGE]) for first in range(0, len(items), PAGE)]
    return [item for page in pages for item in page]


async def _readable(read: Callable[[Sequence[T]], Awaitable[Iterable[U]]], items: Sequence[T]) -> list[U]:
    """Call `read`, bisecting the batch on failure so that only unreadable schedules are skipped.

    Anyone can create a schedule whose terms take more gas to read than the RPC endpoint allows.
    """
    try:
        return list(await read(items))
    except ChainError as error:
        if not is_too_much(error):
            raise
        if len(items) == 1:
            log.debug("a schedule is left out", schedule=str(items[0]), detail=error.detail)
            return []
    half = len(items) // 2
    return await _readable(read, items[:half]) + await _readable(read, items[half:])


def _factory() -> Contract:
    return load_contract("Schedules")


def _timed() -> Contract:
    return load_contract("TimedSchedule")
