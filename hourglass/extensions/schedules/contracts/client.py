"""JSON-RPC client for the `Schedules` factory contract and the schedules that it has created."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, assert_never

from hourglass.chain.calls import CallContract, FeeQuote
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.decoding import DECODING_ERRORS
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.endpoints.shared_reads import CachedRead, gather_or_cancel
from hourglass.chain.endpoints.urls import mask_url
from hourglass.chain.executions.authorization import Accounts
from hourglass.chain.port import Block, ChainLog
from hourglass.chain.tables.operator_sets import require_valid_tables
from hourglass.chain.transactions.pricing import cap_tip_to_refund, reimbursable_price
from hourglass.common.bounded_cache import BoundedCache
from hourglass.common.logger import Logger
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.schedules.contracts.budget import Funding
from hourglass.extensions.schedules.contracts.calls import decode_terms
from hourglass.extensions.schedules.contracts.event_names import describe_trigger_with_names
from hourglass.extensions.schedules.contracts.events import LogBasedSchedules, decode_runs
from hourglass.extensions.schedules.contracts.funding_reader import FundingReader
from hourglass.extensions.schedules.contracts.listing import (
    MAX_TRACKED,
    PAGE_SIZE,
    ScheduleList,
    may_succeed_with_smaller_batch,
)
from hourglass.extensions.schedules.contracts.lists import ContractLists
from hourglass.extensions.schedules.contracts.overviews import (
    NEVER,
    apply_funding,
    decode_event_overview,
    decode_timed_overview,
)
from hourglass.extensions.schedules.contracts.port import (
    MAX_WATCHED,
    Occurrence,
    OccurrenceOutcome,
    ScheduleOverview,
    StartOccurrence,
    StartRejection,
)
from hourglass.extensions.schedules.contracts.port import SpendingLimits as SpendingLimits
from hourglass.extensions.schedules.contracts.sponsors import Sponsors, supports_sponsors
from hourglass.extensions.schedules.contracts.start_rejections import check_gas_price, decode_start_revert
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import unknown_name_error
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address, BlockNumber, ExecutionId, TxHash
from hourglass.workflow.schedules.terms import UNLIMITED_RUNS, Overlap, Schedule, ScheduleKind

TIP_TTL_S = 600.0

log = Logger()

GAS_HEADROOM_PERCENT = 130
"""The safety margin, in percent, for the estimated gas and base fee of a transaction that starts an execution.

The gas needs a margin because the schedule uses extra gas to reimburse the sender.
"""
TABLE_CHECK_INTERVAL_S = 60.0
"""Minimum interval between checks that a scheduled workflow's operator tables are still valid."""


@dataclass(frozen=True, slots=True)
class ScheduleView:
    """The state of a schedule."""

    address: Address
    owner: Address
    creator: Address
    workflow: str
    schedule: Schedule
    limits: SpendingLimits
    is_paused: bool
    next_at: int | None
    """The time of the next occurrence to start, which may be in the past. None if the schedule has no more occurrences.
    """
    upcoming: tuple[int, ...]


@dataclass(slots=True)
class EvmSchedules(LogBasedSchedules):
    """Implements `port.Schedules` for a deployed contract, and builds the calls that schedule owners send."""

    chain: EvmChain
    address: Address
    deliveries: Address | None = None
    """The `Deliveries` contract, without which forecasts omit the gas of deliveries."""
    sponsors: Sponsors = field(init=False)
    funding: FundingReader = field(init=False)
    _recent_fees: CachedRead[FeeQuote] = field(init=False)
    """The source of the tip in an aggregator's forecasts. A transaction reads its own."""
    _lists: ContractLists = field(init=False)
    _listed: dict[ScheduleKind, ScheduleList] = field(init=False)
    """The known schedules of each kind."""
    _minimum_values: BoundedCache[Address, int | None] = field(
        default_factory=lambda: BoundedCache(MAX_TRACKED), init=False
    )
    _certifiable_until: BoundedCache[tuple[Address, str], float] = field(
        default_factory=lambda: BoundedCache(MAX_TRACKED), init=False
    )
    """For each workflow, the event loop time until which its operator tables are assumed to be valid."""

    def __post_init__(self) -> None:
        self.sponsors = Sponsors(self.chain)
        self.funding = FundingReader(self.chain, self.sponsors, self.timing)
        self._recent_fees = CachedRead(lambda: self.chain.fees(), TIP_TTL_S)
        self._lists = ContractLists(self.chain, self.address)
        self._listed = {
            kind: ScheduleList(
                partial(self._lists.poll, kind),
                partial(self._read_served_page, kind=kind),
                self._is_registered,
            )
            for kind in ScheduleKind
        }

    # ── Due occurrences ───────────────────────────────────────────────────────────────────────────────

    async def scan_head(self) -> Block:
        """Return the watcher's head if there is one, because the node has the logs up to that block."""
        return self.chain.followed.last_head or await self.chain.head()

    def followed_logs(
        self, emitter: Address, topics: tuple[bytes | None, ...], first: BlockNumber, last: BlockNumber
    ) -> list[ChainLog] | None:
        """Return the matching logs that came with the watcher's queries, or None if those do not cover the range."""
        return self.chain.followed.logs.find(emitter, topics, first, last)

    async def list_served_schedules(self, kind: ScheduleKind) -> tuple[ScheduleOverview, ...]:
        """Return the schedules of one kind to serve, highest priority first."""
        listed = await self._listed[kind].poll()
        match kind:
            case ScheduleKind.TIMED:
                return listed
            case ScheduleKind.EVENT:
                # Only the first MAX_WATCHED schedules are watched, so the others do not need their minimum value.
                watched = [await self._with_minimum_value(overview) for overview in listed[:MAX_WATCHED]]
                return *watched, *listed[MAX_WATCHED:]
            case _:
                assert_never(kind)

    async def minimum_event_value(self, schedule: Address) -> int | None:
        """Return the minimum value that an event must carry to trigger the schedule.

        Returns None if the schedule comes from the first release of the contract, which does not support a minimum.
        """
        if schedule not in self._minimum_values:
            try:
                (self._minimum_values[schedule],) = await self.chain.view(
                    load_contract("EventSchedule"), schedule, "atLeast"
                )
            except RevertedError:
                # Only schedules of the first release lack the function.
                self._minimum_values[schedule] = None
        return self._minimum_values.get(schedule)

    async def _with_minimum_value(self, overview: ScheduleOverview) -> ScheduleOverview:
        assert overview.awaits is not None
        return replace(
            overview,
            awaits=replace(overview.awaits, at_least=await self.minimum_event_value(overview.schedule)),
        )

    async def prepare_start(
        self, occurrence: Occurrence, sender: Address, accounts: Accounts | None = None
    ) -> StartOccurrence | StartRejection:
        """Simulate the start of an occurrence. Return the call to send, or the reason for not starting.

        The start is also rejected if one of the workflow's operator tables is disabled, because no result could be
        certified.
        """
        start = await LogBasedSchedules.prepare_start(self, occurrence, sender, accounts)
        if isinstance(start, StartOccurrence):
            try:
                await self._check_tables(occurrence)
            except ChainError as error:
                if error.reason is not Reason.TABLE_DISABLED:
                    raise
                return StartRejection(error.reason, error.detail)
            if obstacle := await self._check_sponsor(occurrence):
                return StartRejection(Reason.BALANCE_SPENT, obstacle)
        elif start.reason in (Reason.SCHEDULE_UNPAID, Reason.BALANCE_SPENT):
            self.sponsors.expire(occurrence.schedule)
        return start

    def _find_listed(self, schedule: Address) -> ScheduleOverview | None:
        """Return a schedule's state as of the last poll, or None if no list tracks the schedule."""
        for listed in self._listed.values():
            if (overview := listed.find(schedule)) is not None:
                return overview
        return None

    async def _check_sponsor(self, occurrence: Occurrence) -> str:
        """Return the error if the sponsor could not pay at the next block's base fee, which no simulation uses."""
        known = self._find_listed(occurrence.schedule)
        if known is None or known.sponsor is None or (vault := await self.sponsors.vault()) is None:
            return ""
        workflow = await self.chain.latest_workflow(known.creator, known.workflow)
        if workflow is None or not await vault.sponsors(known.owner, known.schedule):
            return ""
        match known.kind:
            case ScheduleKind.TIMED:
                payload = (await self.timing(known.schedule)).payload
            case ScheduleKind.EVENT:
                payload = b""
            case _:
                assert_never(known.kind)
        error = await self.sponsors.check_start(vault, known.owner, known.schedule, workflow, payload)
        # The start itself may end the previous execution, so only the simulation can count the running ones.
        return "" if error.startswith("TooManyRunning") else error

    async def _check_tables(self, occurrence: Occurrence) -> None:
        """Raise `ChainError(TABLE_DISABLED)` if an operator table of the scheduled workflow is disabled."""
        known = self._find_listed(occurrence.schedule)
        started = None if known is None else (known.creator, known.workflow)
        now = asyncio.get_running_loop().time()
        if started is None or now < self._certifiable_until.get(started, now):
            return
        workflow = await self.chain.latest_workflow(*started)
        if workflow is not None:
            await require_valid_tables(self.chain, workflow)
        self._certifiable_until[started] = now + TABLE_CHECK_INTERVAL_S

    async def simulate(
        self, sender: Address, schedule: Address, data: bytes
    ) -> StartOccurrence | StartRejection:
        """Simulate a call to a schedule at the current gas price. Return the call to send or the reason why it
        fails."""
        transaction = {"from": str(sender), "to": str(schedule), "data": "0x" + data.hex()}
        try:
            fees = cap_tip_to_refund(await self.chain.fees())
            rejection = check_gas_price(reimbursable_price(fees), await self.limits(schedule))
            if rejection is not None:
                return rejection
            gas = int(await self.chain.rpc.request("eth_estimateGas", transaction, "latest"), 16)
            # Simulate with a gas price, because at a price of zero the schedule would owe no reimbursement.
            price = fees.base_fee_wei * GAS_HEADROOM_PERCENT // 100 + fees.priority_fee_wei
            priced = {"gas": hex(gas * GAS_HEADROOM_PERCENT // 100), "gasPrice": hex(price)}
            await self.chain.rpc.request("eth_call", transaction | priced, "latest")
        except RpcRefusedError as error:
            if not error.is_revert:
                detail = (
                    f"{mask_url(self.chain.rpc.url)} rejected the simulation of a schedule's start: {error}"
                )
                raise ChainError(Reason.ENDPOINT_REFUSED, detail) from error
            return decode_start_revert(error.data)
        known = self._find_listed(schedule)
        return StartOccurrence(schedule, data, owner=None if known is None else known.owner)

    async def past_failure_reason(self, schedule: Address, moment: int, sender: Address) -> str | None:
        """Simulate a time-based schedule's start at a past timestamp, and return the reason why it failed.

        Returns an empty string if the start would have succeeded, and None if the RPC endpoint cannot simulate it.
        """
        first = await self.chain.start_block()
        last = (await self.chain.head()).number
        while first < last:
            middle = BlockNumber((first + last + 1) // 2)
            block = await self.chain.block(middle)
            if block is None:
                return None
            first, last = (middle, last) if block.timestamp <= moment else (first, BlockNumber(middle - 1))
        call = {
            "from": str(sender),
            "to": str(schedule),
            "data": "0x" + load_contract("TimedSchedule").encode_call("start").hex(),
        }
        try:
            header = await self.chain.rpc.request("eth_getBlockByNumber", hex(first), False)
            price = int(header.get("baseFeePerGas") or "0x0", 16) + (await self.chain.fees()).priority_fee_wei
            limits = await self.limits(schedule)
            await self.chain.rpc.request("eth_call", call | {"gasPrice": hex(price)}, hex(first))
        except RpcRefusedError as error:
            return decode_start_revert(error.data).detail if error.is_revert else None
        rejection = check_gas_price(price, limits)
        return "" if rejection is None else rejection.detail

    async def list_all_overviews(self) -> tuple[ScheduleOverview, ...]:
        """Return the state of the schedules of every kind, including those without funds."""
        overviews: list[ScheduleOverview] = []
        for kind in ScheduleKind:
            match kind:
                case ScheduleKind.TIMED:
                    overviews += await self.list_timed_overviews()
                case ScheduleKind.EVENT:
                    overviews += await self.list_event_overviews()
                case _:
                    assert_never(kind)
        return tuple(overviews)

    async def list_timed_overviews(self) -> tuple[ScheduleOverview, ...]:
        """Return the state of all time-based schedules, oldest first."""
        return await self._read_all_overviews(
            await self._all_timed_schedules(), ScheduleKind.TIMED, is_fresh=True
        )

    async def list_event_overviews(self) -> tuple[ScheduleOverview, ...]:
        """Return the state of the event schedules, including those without funds."""
        return await self._read_all_overviews(
            await self._lists.list_all_event_schedules(), ScheduleKind.EVENT, is_fresh=True
        )

    async def reread_overview(self, listed: ScheduleOverview) -> ScheduleOverview:
        """Return the current state of one entry of `list_all_overviews`."""
        current = await self._read_all_overviews([listed.schedule], listed.kind, is_fresh=True)
        return current[0] if current else listed

    async def read_overviews(
        self, addresses: Sequence[Address], kind: ScheduleKind = ScheduleKind.TIMED
    ) -> tuple[ScheduleOverview, ...]:
        """Read the current state of the given schedules, including the due occurrence of time-based schedules."""
        overviews = await self._read_all_overviews(addresses, kind)
        match kind:
            case ScheduleKind.TIMED:
                return await self._add_due_times(overviews)
            case ScheduleKind.EVENT:
                return overviews
            case _:
                assert_never(kind)

    async def _add_due_times(self, overviews: Sequence[ScheduleOverview]) -> tuple[ScheduleOverview, ...]:
        """Return the time-based schedules with their `due_at`."""
        now = (await self.chain.head()).timestamp
        possibly_due = [
            overview.schedule
            for overview in overviews
            if overview.next_at is not None and overview.next_at <= now
        ]
        due = dict(
            zip(
                possibly_due,
                await gather_or_cancel(map(self._read_due_occurrence_or_none, possibly_due)),
                strict=True,
            )
        )
        return tuple(replace(overview, due_at=due.get(overview.schedule)) for overview in overviews)

    async def _read_due_occurrence_or_none(self, schedule: Address) -> int | None:
        """Return the timestamp of the schedule's due occurrence.

        The result is None if nothing is due. It is also None if the call reverts or the RPC endpoint rejects the call.
        """
        try:
            return await self.due_timestamp(schedule)
        except ChainError as error:
            if not may_succeed_with_smaller_batch(error):
                raise
            return None

    async def _read_all_overviews(
        self, addresses: Sequence[Address], kind: ScheduleKind, is_fresh: bool = False
    ) -> tuple[ScheduleOverview, ...]:
        pages = await _read_in_pages(partial(self._read_overview_page, kind=kind), addresses)
        return tuple(await _read_in_pages(partial(self.sponsors.apply, is_fresh=is_fresh), pages))

    async def _read_served_page(
        self, addresses: Sequence[Address], kind: ScheduleKind
    ) -> tuple[ScheduleOverview, ...]:
        return await self.sponsors.apply(await self._read_overview_page(addresses, kind), is_poll=True)

    async def _read_overview_page(
        self, addresses: Sequence[Address], kind: ScheduleKind
    ) -> tuple[ScheduleOverview, ...]:
        """Read one page of schedules. Raises `ChainError` if the page is too large or a schedule cannot be decoded."""
        if not addresses:
            return ()
        head = await self.chain.head()
        read_fees = self._recent_fees.read if head == self.chain.followed.head else self.chain.fees
        fees = replace(await read_fees(), base_fee_wei=head.base_fee_wei)
        match kind:
            case ScheduleKind.TIMED:
                function = "overview"
                decode = decode_timed_overview
            case ScheduleKind.EVENT:
                function = "eventOverview"
                decode = decode_event_overview
            case _:
                assert_never(kind)
        (rows,) = await self._read_factory(function, list(map(str, addresses)))
        try:
            return tuple(decode(fields, head.timestamp, fees) for fields in rows)
        except DECODING_ERRORS as error:
            raise ChainError(
                Reason.CONTRACT_MISSING, f"A schedule's terms cannot be decoded: {error}"
            ) from error

    async def read_funding(self, overview: ScheduleOverview) -> Funding | None:
        """Return a schedule's fee and refunds, or None if its workflow is not registered."""
        return await self.funding.read(overview, self.deliveries)

    async def add_trigger_names(self, overview: ScheduleOverview) -> ScheduleOverview:
        """Add the names of the workflow and phase whose results trigger the schedule, and its minimum value."""
        if overview.awaits is None:
            return overview
        return replace(
            await self._with_minimum_value(overview),
            starts=await describe_trigger_with_names(
                self.chain, overview.awaits.emitter, overview.awaits.topics
            ),
        )

    async def owner_of(self, account: Address) -> Address:
        """Return a schedule's owner, or the account itself if it is not a schedule."""
        (owner,) = await self._read_factory("ownerOf", str(account))
        return Address.parse(owner)

    async def get_overview(self, address: Address) -> ScheduleOverview:
        """Return one schedule's state. Raises `ConfigError(UNKNOWN_NAME)` if the address is not a schedule."""
        if await self.owner_of(address) == address:
            raise unknown_name_error(f"{address} is not a schedule of {self.chain.state_machine}.")
        kind = await self._read_kind(address)
        self.sponsors.expire(address)
        overviews = await self.read_overviews((address,), kind)
        if not overviews:
            raise ChainError(
                Reason.ENDPOINT_REFUSED,
                f"Reading the terms of {address} takes more gas than the endpoint allows.",
            )
        overview = (
            await self._with_minimum_value(overviews[0]) if kind is ScheduleKind.EVENT else overviews[0]
        )
        return apply_funding(overview, await self.read_funding(overview))

    async def _read_kind(self, schedule: Address) -> ScheduleKind:
        """Return a schedule's kind. Only an event schedule has a first block."""
        start_block = await self.chain.schedule_start_block(schedule, await self.chain.head())
        return ScheduleKind.TIMED if start_block is None else ScheduleKind.EVENT

    async def can_restart_watchers(self) -> bool:
        """Return True if the factory's timed schedules have `renew`, which those up to release 0.7.0 lack."""
        selector = load_contract("TimedSchedule").encode_call("renew", bytes(32))[:4]
        return selector in await self._read_implementation()

    async def can_sponsor_new(self) -> bool:
        """Return True if the factory's schedules can spend their owners' balances."""
        return supports_sponsors(await self._read_implementation())

    async def _read_implementation(self) -> bytes:
        """Return the code that the factory's timed schedules run, or nothing if the factory does not name it."""
        try:
            (implementation,) = await self._read_factory("timedSchedule")
        except RevertedError:
            return b""
        return await self.chain.code(Address(implementation))

    async def allows_overlaps(self, schedule: Address) -> bool:
        """Return True if a time-based schedule starts an occurrence even while its last execution is running."""
        return (await self.timing(schedule)).overlap is Overlap.START

    async def timing(self, schedule: Address) -> Schedule:
        """Return a time-based schedule's immutable terms, with an unlimited number of runs."""
        (terms,) = await self._read_schedule(schedule, "terms")
        return decode_terms(terms, UNLIMITED_RUNS)[2]

    async def last_execution(self, schedule: Address) -> ExecutionId | None:
        """Return a time-based schedule's latest execution. A schedule that allows overlaps records none."""
        (last,) = await self._read_schedule(schedule, "lastExecution")
        return ExecutionId(last) if any(last) else None

    async def due_timestamp(self, schedule: Address) -> int | None:
        """Return the timestamp of a time-based schedule's due occurrence, or None if nothing is due."""
        (due_at,) = await self._read_schedule(schedule, "due")
        return due_at or None

    async def latest_runs(self, schedule: Address, count: int) -> tuple[OccurrenceOutcome, ...]:
        """Return the outcomes of a schedule's last `count` occurrences, oldest first. Scans backwards from the head."""
        read = partial(self.chain.logs_matching, schedule, (None,))
        first = await self.chain.start_block()
        last = (await self.chain.head()).number
        runs: tuple[OccurrenceOutcome, ...] = ()
        async for _, logs in search_in_ranges(read, first, last, newest_first=True):
            runs = decode_runs(logs) + runs
            if len(runs) >= count or (logs and await self._is_creation_log(logs[0])):
                break
        return runs[-count:]

    async def _is_creation_log(self, first: ChainLog) -> bool:
        """Return True if this `LimitsSet` log was emitted when the schedule was created.

        A backward search can stop at this log, because it is the schedule's first.
        """
        if first.topics[0] != load_contract("TimedSchedule").event_topic("LimitsSet"):
            return False
        created = load_contract("Schedules").event_topic("ScheduleCreated")
        transaction_logs = await self.chain.transaction_logs(first.tx_hash)
        return any(entry.emitter == self.address and entry.topics[0] == created for entry in transaction_logs)

    # ── Views ─────────────────────────────────────────────────────────────────────────────────────────

    async def limits(self, schedule: Address) -> SpendingLimits:
        """Return the spending limits of a time-based or event schedule."""
        limits, _ = await self._read_schedule(schedule, "standing")
        return SpendingLimits(*limits)

    async def view(self, schedule: Address, upcoming: int = 1) -> ScheduleView:
        """Return a time-based schedule's state, including its next `upcoming` occurrences.

        Raises `ChainError(CONTRACT_MISSING)` if the address is not a schedule.
        """
        (terms,) = await self._read_schedule(schedule, "terms")
        per_day, max_gas_price, runs = await self._read_schedule(schedule, "limits")
        spending = await self._read_schedule(schedule, "spending")
        (next_at,) = await self._read_schedule(schedule, "nextAt")
        (coming,) = await self._read_schedule(schedule, "upcoming", upcoming)
        (owner,) = await self._read_schedule(schedule, "owner")
        creator, name, terms_found = decode_terms(terms, runs)
        return ScheduleView(
            address=schedule,
            owner=owner,
            creator=creator,
            workflow=name,
            schedule=terms_found,
            limits=SpendingLimits(per_day, max_gas_price, runs),
            is_paused=spending[2],
            next_at=None if next_at == NEVER or runs == 0 else next_at,
            upcoming=() if spending[2] or runs == 0 else tuple(coming),
        )

    # ── Calls sent by schedule owners ─────────────────────────────────────────────────────────────────

    async def created_schedule_address(self, tx_hash: TxHash) -> Address:
        """Return the address of the schedule that a mined transaction created, read from its logs."""
        topic = load_contract("Schedules").event_topic("ScheduleCreated")
        for entry in await self.chain.transaction_logs(tx_hash):
            if entry.emitter == self.address and entry.topics[0] == topic:
                return Address(entry.topics[1][-ADDRESS_BYTES:])
        raise ChainError(Reason.UNKNOWN_NAME, f"Transaction 0x{tx_hash.hex()} did not create a schedule.")

    @staticmethod
    def build_owner_call(schedule: Address, function: str, *arguments: Any) -> CallContract:
        """Build a call to one of a schedule's owner-only functions."""
        return CallContract(schedule, load_contract("TimedSchedule").encode_call(function, *arguments))

    async def _all_timed_schedules(self) -> list[Address]:
        """Return all time-based schedules, oldest first. The contract numbers them from 1."""

        async def listed(numbers: Sequence[int]) -> list[Address]:
            (page,) = await self._read_factory("list", numbers[0], len(numbers))
            return list(page)

        (count,) = await self._read_factory("count")
        return await _read_in_pages(listed, range(1, count + 1))

    async def _is_registered(self, creator: Address, workflow: str) -> bool:
        (version,) = await self.chain.read("latestVersion", creator, workflow)
        return bool(version)

    async def _read_factory(self, function: str, *arguments: Any) -> tuple[Any, ...]:
        return await self.chain.view(load_contract("Schedules"), self.address, function, *arguments)

    async def _read_schedule(self, schedule: Address, function: str, *arguments: Any) -> tuple[Any, ...]:
        return await self.chain.view(load_contract("TimedSchedule"), schedule, function, *arguments)


async def open_schedules(chain: EvmChain, config: ChainConfig) -> EvmSchedules | None:
    """Return a client for the contract at `chain.schedules`, or None if that setting is absent.

    Raises `ChainError(CONTRACT_MISSING)` if the address has no contract or belongs to another state machine.
    """
    if config.schedules is None:
        return None
    address = await chain.require_related_contract("Schedules", config.schedules)
    return EvmSchedules(
        chain, address, None if config.deliveries is None else Address.parse(config.deliveries)
    )


async def _read_in_pages[T, U](
    read: Callable[[Sequence[T]], Awaitable[Iterable[U]]], items: Sequence[T]
) -> list[U]:
    pages = [
        await _read_skipping_unreadable(read, items[first : first + PAGE_SIZE])
        for first in range(0, len(items), PAGE_SIZE)
    ]
    return [item for page in pages for item in page]


async def _read_skipping_unreadable[T, U](
    read: Callable[[Sequence[T]], Awaitable[Iterable[U]]], items: Sequence[T]
) -> list[U]:
    """Call `read` on a batch of schedules, skipping the schedules that cannot be read.

    A failed batch is split in half and read again, until the unreadable schedules are isolated. This is needed because
    anyone can create a schedule that takes too much gas to read.
    """
    try:
        return list(await read(items))
    except ChainError as error:
        if not may_succeed_with_smaller_batch(error):
            raise
        if len(items) == 1:
            log.debug("a schedule is left out", schedule=str(items[0]), detail=error.detail)
            return []
    half = len(items) // 2
    return await _read_skipping_unreadable(read, items[:half]) + await _read_skipping_unreadable(
        read, items[half:]
    )
