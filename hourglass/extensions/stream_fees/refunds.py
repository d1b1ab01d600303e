"""The aggregator job that closes the bills of ended executions, which refunds their unused stream deposits.

Anyone may close a bill. Aggregators do it because a payer such as a schedule contract cannot act by itself.
"""

import asyncio
from collections.abc import Coroutine, Iterable
from dataclasses import dataclass, field
from typing import Any

from aggregator.leader_rotation import RetryPolicy, RetryState, retry_forever
from aggregator.session_driver import SendCall
from aggregator.work.base import Work
from hourglass.chain.client import EvmChain
from hourglass.chain.fees.streams import Bill, StreamMeter
from hourglass.chain.fees.vault import FeeVault
from hourglass.extensions.stream_fees.calls import CloseBill
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId

RETRY_POLICY = RetryPolicy(initial_backoff_s=3.0, max_backoff_s=300.0)
MAX_POLL_INTERVAL_S = 600.0
"""Maximum seconds between two checks of whether an execution has ended."""
MISSING_POLL_INTERVAL_S = 30.0
FORGET_MISSING_S = 3_600.0
"""Seconds after which a bill that every read lacks counts as removed by a reorg. Until then, the endpoint may lag."""
REREAD_BLOCKS = 64
"""The number of blocks whose events are read again, in case a reorg has moved one."""


@dataclass(slots=True, eq=False)
class OpenBill:
    """A bill whose deposit has not been refunded."""

    execution: ExecutionId
    meter: StreamMeter
    progress: RetryState
    has_waited: bool = False
    """True once the aggregators before this one have been given their turns."""
    missing_since: float | None = None
    """The time of the first of the consecutive reads that did not return the bill."""


@dataclass(eq=False, kw_only=True)
class RefundWork(Work[OpenBill]):
    """Closes the bills of the streams that this node has seen, and those that were open when it started."""

    max_concurrency = 8

    name: str = "refunds"
    chain: EvmChain
    send: SendCall
    bills: dict[ExecutionId, OpenBill] = field(default_factory=dict)
    _meters: dict[Address, StreamMeter] = field(default_factory=dict)
    """Every meter seen so far. Running executions stay with their meter when the vault is replaced."""
    _searched_to: BlockNumber | None = None
    """The last block that has been searched for changes of the vault."""
    _searching: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def find_bill(self, execution: ExecutionId) -> tuple[StreamMeter, Bill] | None:
        """Return an execution's open bill and its meter, and close that bill later. Raises ChainError."""
        await self._add_meter(await FeeVault.find(self.chain))
        if (found := await self._find_in_known_meters(execution)) is not None:
            return found
        await self._add_past_meters()
        return await self._find_in_known_meters(execution)

    def background_pollers(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the task that finds the bills from before this node started."""
        return (self._recover_bills(),)

    def pending_items(self) -> Iterable[OpenBill]:
        """Return the open bills."""
        return self.bills.values()

    async def process_item(self, item: OpenBill) -> None:
        """Close the bill if it is due and this node's turn has come. Otherwise, schedule the next check."""
        bill = await item.meter.bill(item.execution)
        if bill is None:
            self._wait_for_missing(item)
            return
        item.missing_since = None
        if bill.is_closed:
            del self.bills[item.execution]
            return
        ended_at = (await item.meter.deposit(item.execution, bill)).ended_at
        window_s = bill.rate.window_s
        left_s = ended_at + window_s - (await self.chain.head()).timestamp if ended_at else window_s / 2
        if left_s > 0:
            item.progress.next_try = self.now + min(left_s, MAX_POLL_INTERVAL_S)
        elif not item.has_waited and (position := len(self.turns.predecessors(item.execution))):
            item.has_waited = True
            item.progress.next_try = self.now + 2 * position * self.turns.leader_turn_s
        else:
            await self.send(CloseBill.of(item.meter.build_close_call(item.execution), item.execution))
            item.progress.mark_done(self.now)

    def log_fields(self, item: OpenBill) -> dict[str, object]:
        """Return the fields that identify the bill in logs."""
        return {"execution": item.execution.hex()}

    def _wait_for_missing(self, item: OpenBill) -> None:
        if item.missing_since is None:
            item.missing_since = self.now
        item.progress.next_try = self.now + MISSING_POLL_INTERVAL_S
        if self.now - item.missing_since >= FORGET_MISSING_S:
            del self.bills[item.execution]

    async def _find_in_known_meters(self, execution: ExecutionId) -> tuple[StreamMeter, Bill] | None:
        for meter in tuple(self._meters.values()):
            if (bill := await meter.bill(execution)) is not None and not bill.is_closed:
                self._watch(execution, meter)
                return meter, bill
        return None

    async def _add_meter(self, vault: FeeVault | None) -> None:
        if (meter := await StreamMeter.of_vault(vault)) is not None:
            self._meters[meter.address] = meter

    async def _add_past_meters(self) -> None:
        async with self._searching:
            first, last = await self.chain.start_block(), (await self.chain.head()).number
            if self._searched_to is not None:
                first = BlockNumber(max(first, min(self._searched_to, last) - REREAD_BLOCKS))
            for vault in await FeeVault.find_installed(self.chain, first, last):
                await self._add_meter(vault)
            self._searched_to = last

    async def _add_all_meters(self) -> None:
        await self._add_meter(await FeeVault.find(self.chain))
        await self._add_past_meters()

    async def _recover_bills(self) -> None:
        await retry_forever(self._add_all_meters, what="the stream meters")
        for meter in tuple(self._meters.values()):
            for execution in await retry_forever(meter.open_bills, what="open stream bills"):
                self._watch(execution, meter)

    def _watch(self, execution: ExecutionId, meter: StreamMeter) -> None:
        self.bills.setdefault(execution, OpenBill(execution, meter, RetryState(self.now, RETRY_POLICY)))
        self.wakeup.set()
