"""Finds every `AtCostVault` that the state machine has used, and follows its events for the other jobs.

The job reads the rare events of a vault's whole history once. After that, it reads all new events in one request for
each vault: at most once a minute while executions advance, and once an hour otherwise.
"""

import asyncio
from collections.abc import Coroutine, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from aggregator.extensions.fees.attendance import COUNTED_EVENTS, LATE_PHASE_S, Attendance
from aggregator.extensions.fees.vault_work import VaultItem, VaultWork
from aggregator.signals import Signal
from hourglass.chain.block_time import first_block_since
from hourglass.chain.encoding.view_batches import MAX_VIEWS
from hourglass.chain.endpoints.block_ranges import MAX_RANGE
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.chain.fees.pools import DAY_S, HOUR_S, AbsenceReport, Pool, Pools, PoolTable
from hourglass.chain.fees.recounts import Recounts
from hourglass.chain.fees.terms import Terms
from hourglass.chain.fees.vault_reader import VaultEvent, VaultReader, find_installed_vaults
from hourglass.chain.port import Block
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.execution.events import LoggedEvent, PhaseCompleted, WorkflowRegistered
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ExecutionId

SEARCH_INTERVAL_S = 60.0
SEARCH_DELAY_S = LATE_PHASE_S + 5
"""Seconds from an event to the search. One search then finds a result and counts its attendance."""
REREAD_BLOCKS = 64
"""The number of blocks whose events are read again, in case an endpoint lagged."""
MAX_COUNTED_HISTORY_S = 14 * DAY_S
"""How far back a node without records reads all events. It covers a week's earnings and their correction."""
ANNOUNCED_EVENTS = ("PoolOpened", "PoolSealed", "PoolPaid", "RefundPending", "AbsencesReported")


@dataclass(slots=True, eq=False)
class Vault:
    """An `AtCostVault`, current or replaced."""

    reader: VaultReader
    first_block: BlockNumber
    terms: Terms
    """The terms as last read. Executions may have older ones."""
    tables: dict[bytes, PoolTable] = field(default_factory=dict)
    """The table of each pool that has ever had earnings."""
    searched_to: BlockNumber | None = None
    announced: list[VaultEvent] = field(default_factory=list)
    """The events that the next search reads again."""

    @property
    def address(self) -> Address:
        """The vault's address."""
        return self.reader.address

    @property
    def pools(self) -> Pools:
        """The client for payouts."""
        return Pools(self.reader)

    @property
    def recounts(self) -> Recounts:
        """The client for recounts and refunds."""
        return Recounts(self.reader)


@dataclass(eq=False, kw_only=True)
class VaultWatch(VaultWork[VaultItem]):
    """Emits a signal for each thing that may need a transaction. A signal can repeat, and can outlive a reorg."""

    name: str = "vaults"
    attendance: Attendance
    vaults: dict[Address, Vault] = field(default_factory=dict)
    vault_found: Signal[[]] = field(default_factory=Signal)
    pool_found: Signal[[Vault, PoolTable]] = field(default_factory=Signal)
    refund_found: Signal[[Vault, ExecutionId]] = field(default_factory=Signal)
    report_found: Signal[[Vault, AbsenceReport, BlockNumber]] = field(default_factory=Signal)
    searched_to: BlockNumber | None = None
    """The last block that has been searched for changes of the vault."""
    searched_until: int = 0
    """The chain time of the last block that was searched for vaults."""
    _followed: Block | None = None
    _earlier_vaults: set[Address] = field(default_factory=set)
    _search: VaultItem = field(default_factory=VaultItem)
    _searching: asyncio.Lock = field(default_factory=asyncio.Lock)
    _rewound_to: BlockNumber | None = None

    def pending_items(self) -> Iterable[VaultItem]:
        """Return the one search."""
        return (self._search,)

    def background_pollers(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the task that saves the records."""
        return (self.attendance.records.save_forever(),)

    def add(self, logged: Any) -> None:
        """Schedule a search when an execution advances."""
        if not isinstance(logged, LoggedEvent) or isinstance(logged.event, WorkflowRegistered):
            return
        if isinstance(logged.event, PhaseCompleted):
            self.attendance.add_result(logged.event, logged.block)
        self.request_search()

    def rewind(self, first_removed: BlockNumber) -> None:
        """Search the replaced blocks again. Tallies stay, because a few results hardly change a week's shares."""
        self._rewound_to = min(first_removed, self._rewound_to or first_removed)
        self.request_search()

    def on_block(self, head: HeadAdvanced) -> None:
        """Note the last block whose events the node has dispatched."""
        self._followed = head.block
        super().on_block(head)

    def request_search(self) -> None:
        """Search soon."""
        search = self._search
        if not search.is_woken and self._followed is not None:
            search.progress.retry_no_earlier_than(self.now + SEARCH_DELAY_S)
            self.wake(search)

    async def process_item(self, item: VaultItem) -> None:
        """Search, and schedule the next search. A network without an `AtCostVault` needs none while it is idle."""
        await self.search()
        self.wait_until(item, self.chain_time + HOUR_S if self.vaults else 2**63)
        item.progress.retry_at(self.now + SEARCH_INTERVAL_S)

    async def search(self) -> None:
        """Read the events up to the last dispatched block. Raises ChainError."""
        async with self._searching:
            if (last := self._followed) is None:
                return
            if (await self.chain.head()).number < last.number:
                raise ChainError(Reason.ENDPOINT_LAGS, f"The RPC endpoint does not have block {last.number}.")
            self._apply_rewind()
            await self._find_vaults(last.number)
            self.searched_until = last.timestamp
            countable = self.attendance.countable_to(last.number)
            for vault in self.vaults.values():
                if vault.searched_to is None:
                    await self._read_history(vault, last.number)
                await self._read_new_events(vault, last, countable)
            self.attendance.prune(countable, self.chain_time)
            if countable < last.number:
                self.request_search()

    def _apply_rewind(self) -> None:
        first = self._rewound_to
        self._rewound_to = None
        if first is None or self.searched_to is None:
            return
        self.searched_to = min(self.searched_to, first)
        for vault in self.vaults.values():
            if vault.searched_to is not None:
                vault.searched_to = min(vault.searched_to, first)

    async def _find_vaults(self, last: BlockNumber) -> None:
        first = (
            await self.chain.start_block()
            if self.searched_to is None
            else _reread_from(self.searched_to, last)
        )
        for address, block in (await find_installed_vaults(self.chain, first, last)).items():
            if address in self.vaults or address in self._earlier_vaults:
                continue
            reader = VaultReader(self.chain, address)
            if not await reader.is_at_cost():
                self._earlier_vaults.add(address)
                continue
            if not self.vaults:
                origin = await self.chain.block(await self.chain.start_block())
                records = self.attendance.records
                records.set_origin((records.origin or bytes(WORD_BYTES)) if origin is None else origin.hash)
            # A reorg can move the vault's first events to earlier blocks.
            self.vaults[address] = Vault(reader, _reread_from(block, last), await reader.terms())
            self.vault_found.emit()
        self.searched_to = last

    async def _read_history(self, vault: Vault, last: BlockNumber) -> None:
        """Announce what is unfinished. The latest blocks are left to `_read_new_events`, as reorgs may change them."""
        until = BlockNumber(last - REREAD_BLOCKS - 1)
        opened, sealed, paid, pending, reported = [
            await vault.reader.events(name, vault.first_block, until) for name in ANNOUNCED_EVENTS
        ]
        vault.tables |= {event.fields["pool"]: PoolTable(*event.fields["table"]) for event in opened}
        sealed_in = {event.fields["pool"]: event.block for event in sealed}
        begun = {(event.fields["pool"], Pool(*event.fields["earnings"]).since_day) for event in sealed}
        begun -= {(event.fields["pool"], event.fields["sinceDay"]) for event in paid}
        unpaid = {pool for pool, _ in begun}
        unpaid |= {
            event.fields["pool"] for event in opened if event.block >= sealed_in.get(event.fields["pool"], 0)
        }
        for pool, table in vault.tables.items():
            if pool in unpaid:
                self.pool_found.emit(vault, table)
        await self._announce_pending_refunds(
            vault, list({event.fields["executionId"]: None for event in pending})
        )
        for event in reported:
            self._announce(vault, event)
        vault.searched_to = last

    async def _announce_pending_refunds(self, vault: Vault, executions: Sequence[ExecutionId]) -> None:
        for start in range(0, len(executions), MAX_VIEWS):
            batch = executions[start : start + MAX_VIEWS]
            calls = [
                (vault.address, vault.reader.build_call("refundDueAt", execution).data) for execution in batch
            ]
            for execution, due_at in zip(batch, await self.chain.call_views(calls), strict=True):
                if due_at != bytes(WORD_BYTES):
                    self.refund_found.emit(vault, execution)

    async def _read_new_events(self, vault: Vault, last: Block, countable: BlockNumber) -> None:
        assert vault.searched_to is not None
        records = self.attendance.records
        new_from = _reread_from(vault.searched_to, last.number)
        count_from = min(records.counted_to.get(vault.address, vault.first_block - 1), last.number) + 1
        if last.number - count_from > MAX_RANGE:
            since = last.timestamp - MAX_COUNTED_HISTORY_S
            count_from = await first_block_since(self.chain, last, since, count_from)
        first = BlockNumber(min(new_from, count_from))
        announced = list[VaultEvent]()
        async for events in vault.reader.all_events({*ANNOUNCED_EVENTS, *COUNTED_EVENTS}, first, last.number):
            for event in events:
                if event.name in ANNOUNCED_EVENTS and event.block >= new_from:
                    announced.append(event)
                    if event not in vault.announced:
                        self._announce(vault, event)
            counted = [event for event in events if count_from <= event.block <= countable]
            await self.attendance.count(
                vault.address, counted, vault.tables, vault.terms.phase_fee, self.chain_time
            )
        records.counted_to[vault.address] = max(countable, count_from - 1)
        vault.searched_to = last.number
        vault.announced = [event for event in announced if event.block >= last.number - REREAD_BLOCKS]

    def _announce(self, vault: Vault, event: VaultEvent) -> None:
        fields = event.fields
        if event.name == "RefundPending":
            self.refund_found.emit(vault, fields["executionId"])
        elif event.name == "AbsencesReported":
            self.report_found.emit(vault, AbsenceReport.decode(fields["report"]), event.block)
        else:
            if event.name == "PoolOpened":
                vault.tables[fields["pool"]] = PoolTable(*fields["table"])
            if (table := vault.tables.get(fields["pool"])) is not None:
                self.pool_found.emit(vault, table)


def _reread_from(searched_to: BlockNumber, last: BlockNumber) -> BlockNumber:
    return BlockNumber(max(min(searched_to, last) - REREAD_BLOCKS, 0))
