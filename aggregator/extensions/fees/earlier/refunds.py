"""The aggregator job that closes the bills of ended executions, which refunds their unused stream deposits.

Anyone may close a bill. Aggregators do it because a payer such as a schedule contract cannot act by itself.
"""

import asyncio
from collections.abc import Coroutine, Iterable
from dataclasses import dataclass, field
from typing import Any

from aggregator.extensions.fees.calls import CloseBill
from aggregator.extensions.fees.vault_work import last_final_block
from aggregator.read_retries import retry_forever
from aggregator.session_driver import SendCall
from aggregator.work.base import Work
from aggregator.work.retries import RetryState
from aggregator.work.retry_policies import EARLIER_VAULT_RETRY_POLICY
from aggregator.work.ticking_streams import TickingStreams
from hourglass.chain.endpoints.shared_reads import CoalescedReads
from hourglass.chain.port import Chain
from hourglass.errors import ChainError
from hourglass.extensions.fees.earlier.meter import Bill, Meter, Meters
from hourglass.reasons import Reason
from hourglass.workflow.execution.events import (
    LoggedEvent,
    WorkflowCancelled,
    WorkflowCompleted,
    WorkflowFailed,
)
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId

MAX_POLL_INTERVAL_S = 600.0
"""Maximum seconds between two checks of whether an execution has ended."""
TICKING_POLL_INTERVAL_S = 30.0
"""Seconds between two checks of whether a stream still ticks. The check takes no request."""
MISSING_POLL_INTERVAL_S = 30.0
FORGET_MISSING_S = 3_600.0
"""Seconds after which a bill that every read lacks counts as removed by a reorg. Until then, the endpoint may lag."""
SEARCH_INTERVAL_S = 60.0
"""Minimum seconds between two searches for new bills. No meter's window is shorter, so a search is rarely late."""
REREAD_BLOCKS = 64
"""The number of blocks whose events are read again, in case a reorg has moved one."""


@dataclass(slots=True, eq=False)
class OpenBill:
    """A bill whose deposit has not been refunded in a finalized block."""

    execution: ExecutionId
    meter: Meter
    progress: RetryState
    has_waited: bool = False
    """True once the aggregators before this one have been given their turns."""
    missing_since: float | None = None
    """The time of the first of the consecutive reads that did not return the bill."""
    closed_by: BlockNumber | None = None
    """The head block at the first of the consecutive reads that found the bill closed."""


@dataclass(eq=False, kw_only=True)
class RefundWork(Work[OpenBill]):
    """Closes every bill, also if this node has seen no tick of the execution's streams."""

    max_concurrency = 8

    name: str = "refunds"
    chain: Chain
    meters: Meters
    send: SendCall
    ticking: TickingStreams = field(default_factory=TickingStreams)
    bills: dict[ExecutionId, OpenBill] = field(default_factory=dict)
    _known_meters: dict[Address, Meter] = field(default_factory=dict)
    """Every meter seen so far. Running executions stay with their meter when the vault is replaced."""
    _searched_to: BlockNumber | None = None
    """The last block that has been searched for changes of the vault."""
    _searching: asyncio.Lock = field(default_factory=asyncio.Lock)
    _meter_reads: CoalescedReads[str, None] = field(
        default_factory=lambda: CoalescedReads(requires_fresh=True)
    )
    """Streams that start in one block look for their bills at the same time, and share these reads."""
    _meters_read_at: float = float("-inf")
    """The start of the latest search for a bill that has read all meters."""
    _bills_searched_to: BlockNumber | None = None
    _latest_end: BlockNumber = BlockNumber(0)
    """The block in which an execution last ended."""
    _has_new_end: asyncio.Event = field(default_factory=asyncio.Event)

    async def find_bill(self, execution: ExecutionId, max_age_s: float = 0.0) -> tuple[Meter, Bill] | None:
        """Return an execution's open bill and its meter, and close that bill later. Raises ChainError.

        The list of meters is reused if it is younger than `max_age_s`.
        """
        began_at = self.now
        if began_at - self._meters_read_at < max_age_s:
            return await self._find_in_known_meters(execution)
        await self._meter_reads.read("current", self._add_current_meter)
        if (known := await self._find_in_known_meters(execution)) is not None:
            return known
        await self._meter_reads.read("past", self._add_past_meters)
        self._meters_read_at = began_at
        return await self._find_in_known_meters(execution)

    def background_pollers(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the task that finds the bills in the meters' events."""
        return (self._search_bills_forever(),)

    def add(self, logged: Any) -> None:
        """Schedule a search for bills when an execution ends."""
        if isinstance(logged, LoggedEvent) and isinstance(
            logged.event, WorkflowCompleted | WorkflowFailed | WorkflowCancelled
        ):
            self._latest_end = logged.block
            self._has_new_end.set()

    def pending_items(self) -> Iterable[OpenBill]:
        """Return the open bills."""
        return self.bills.values()

    async def process_item(self, item: OpenBill) -> None:
        """Close the bill if it is due and this node's turn has come. Otherwise, schedule the next check."""
        if item.execution in self.ticking.executions():
            item.missing_since = item.closed_by = None
            item.progress.retry_at(self.now + TICKING_POLL_INTERVAL_S)
            return
        bill = await item.meter.bill(item.execution)
        if bill is None:
            self._wait_for_missing(item)
            return
        item.missing_since = None
        if bill.is_closed:
            await self._forget_once_final(item, bill)
            return
        item.closed_by = None
        ended_at = (await item.meter.deposit(item.execution, bill)).ended_at
        window_s = bill.rate.window_s
        left_s = ended_at + window_s - (await self.chain.head()).timestamp if ended_at else window_s / 2
        if left_s > 0:
            item.progress.retry_at(self.now + min(left_s, MAX_POLL_INTERVAL_S))
        elif not item.has_waited and (position := len(self.turns.predecessors(item.execution))):
            item.has_waited = True
            item.progress.retry_at(self.now + 2 * position * self.turns.leader_turn_s)
        else:
            await self.send(CloseBill.of(item.meter.build_close_call(item.execution), item.execution))
            item.progress.mark_done(self.now)

    def log_fields(self, item: OpenBill) -> dict[str, object]:
        """Return the fields that identify the bill in logs."""
        return {"execution": item.execution.hex()}

    async def _forget_once_final(self, item: OpenBill, bill: Bill) -> None:
        """Keep checking a closed bill for as long as a reorg can reopen it."""
        item.closed_by = item.closed_by or (await self.chain.head()).number
        if await last_final_block(self.chain) >= item.closed_by:
            del self.bills[item.execution]
        else:
            item.progress.retry_at(self.now + min(bill.rate.window_s / 2, MAX_POLL_INTERVAL_S))

    def _wait_for_missing(self, item: OpenBill) -> None:
        if item.missing_since is None:
            item.missing_since = self.now
        item.progress.retry_at(self.now + MISSING_POLL_INTERVAL_S)
        if self.now - item.missing_since >= FORGET_MISSING_S:
            del self.bills[item.execution]

    async def _find_in_known_meters(self, execution: ExecutionId) -> tuple[Meter, Bill] | None:
        for meter in tuple(self._known_meters.values()):
            if (bill := await meter.bill(execution)) is not None and not bill.is_closed:
                self._watch(execution, meter)
                return meter, bill
        return None

    async def _add_current_meter(self) -> None:
        if (meter := await self.meters.find_current()) is not None:
            self._known_meters[meter.address] = meter

    async def _add_past_meters(self) -> None:
        async with self._searching:
            first = await self.chain.start_block()
            last = (await self.chain.head()).number
            if self._searched_to is not None:
                first = BlockNumber(max(first, min(self._searched_to, last) - REREAD_BLOCKS))
            for meter in await self.meters.find_installed(first, last):
                self._known_meters[meter.address] = meter
            self._searched_to = last

    async def _search_bills_forever(self) -> None:
        """Search at startup and after executions end, so that an idle network costs no requests."""
        while True:
            self._has_new_end.clear()
            await retry_forever(self._search_bills, what="open stream bills")
            await asyncio.sleep(SEARCH_INTERVAL_S)
            await self._has_new_end.wait()

    async def _search_bills(self) -> None:
        latest_end = self._latest_end
        last = (await self.chain.head()).number
        if last < latest_end:
            raise ChainError(Reason.ENDPOINT_LAGS, f"The RPC endpoint does not have block {latest_end}.")
        await self._add_current_meter()
        await self._add_past_meters()
        first = await self.chain.start_block()
        if self._bills_searched_to is not None:
            first = BlockNumber(max(first, min(self._bills_searched_to, last) - REREAD_BLOCKS))
        for meter in tuple(self._known_meters.values()):
            for execution in sorted(await meter.open_bills(first, last, await last_final_block(self.chain))):
                self._watch(execution, meter)
        self._bills_searched_to = last

    def _watch(self, execution: ExecutionId, meter: Meter) -> None:
        self.bills.setdefault(
            execution, OpenBill(execution, meter, RetryState(self.now, EARLIER_VAULT_RETRY_POLICY))
        )
        self.wakeup.set()
