"""The aggregator job that compares a destination chain's operator tables with the stake chain's.

It shares no task with the job that sends handovers, so no pending transaction or missing quorum can delay an alert.
"""

import asyncio
from collections.abc import Coroutine, Iterable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import structlog

from aggregator.extensions.tables.known_sets import ListSets
from aggregator.work.base import Work
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Chain
from hourglass.chain.tables.comparison import compare_logged_handovers, compare_tables
from hourglass.chain.tables.stored import StoredTable, VerifierAtBlock
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber, OperatorSetId

POLL_S = 30.0
RECHECK_S = 1_800.0
"""Seconds after which unchanged tables are compared again, in case an endpoint's answer was wrong."""
DISCARDED_ALERT_S = 86_400.0
MAX_SEARCHED_BLOCKS = 1_800
"""An hour of an OP Stack chain. After a longer gap, which has its own alert, only stored tables are compared."""

log = structlog.get_logger(__name__)


class _Compared(NamedTuple):
    latest: StoredTable
    """The destination chain's latest table. Every handover and every reset changes it."""
    at: float


class _Discarded(NamedTuple):
    """A false table that a reset had discarded before the audit saw it."""

    table: StoredTable
    reported_until: float


@dataclass(eq=False, kw_only=True)
class TableAuditWork(Work[Any]):
    """Audits one destination chain. Times are on the event loop's clock. Use it only from the event loop."""

    source: Chain
    destination: Chain
    list_sets: ListSets
    poll_s: float = POLL_S
    incomplete_since: float | None = None
    """The time from which some table could not be compared."""
    _stored: dict[OperatorSetId, StoredTable] = field(default_factory=dict)
    """Each set's latest false table, until a reset discards it. A failed read changes nothing."""
    _discarded: dict[OperatorSetId, _Discarded] = field(default_factory=dict)
    _compared: dict[OperatorSetId, _Compared] = field(default_factory=dict)
    _audited_blocks: dict[OperatorSetId, BlockNumber] = field(default_factory=dict)
    """The destination chain's highest block at which each set had a verdict."""

    @property
    def false_tables(self) -> dict[OperatorSetId, StoredTable]:
        """The false table of each set that has or has just had one."""
        recent = {key: table for key, (table, until) in self._discarded.items() if loop_time() < until}
        return recent | self._stored

    @property
    def gap_s(self) -> float:
        """The seconds for which some table has lacked a verdict."""
        return 0.0 if self.incomplete_since is None else loop_time() - self.incomplete_since

    def background_pollers(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the task that audits."""
        return (self._audit_forever(),)

    def pending_items(self) -> Iterable[Any]:
        """Return nothing, because the audit sends no transactions and takes no turns."""
        return ()

    async def process_item(self, item: Any) -> None:
        """Do nothing, because there are no items."""

    async def _audit_forever(self) -> None:
        while True:
            # A poll that hangs or fails in any way must not look like a clean result.
            if self.incomplete_since is None:
                self.incomplete_since = self.now
            if await self._audit_all():
                self.incomplete_since = None
            await asyncio.sleep(self.poll_s)

    async def _audit_all(self) -> bool:
        """Return True if every table of every set has a verdict."""
        try:
            verifiers = await self.list_sets()
            head = await self.destination.agreed_head()
        except ChainError as error:
            self._log_failure(error)
            return False
        is_complete = True
        for operator_set, address in verifiers.items():
            try:
                is_complete &= await self._audit(
                    VerifierAtBlock(self.destination, address, head), operator_set
                )
            except ChainError as error:
                self._log_failure(error)
                is_complete = False
        try:
            # A stalled endpoint would hide every later handover.
            await self.destination.check_lag(head, self.destination.clock())
        except ChainError as error:
            self._log_failure(error)
            return False
        return is_complete

    async def _audit(self, destination: VerifierAtBlock, operator_set: OperatorSetId) -> bool:
        """Update the set's verdict, and return False if a table could not be compared yet. Raises ChainError."""
        if destination.block.number < self._audited_blocks.get(operator_set, 0):
            await self._audit_older_block(destination, operator_set)
            return False
        if timestamp := await destination.read_latest_timestamp(operator_set):
            latest = await destination.require_table(operator_set, timestamp)
            if not await self._compare_if_changed(destination, operator_set, latest):
                return False
        self._audited_blocks[operator_set] = destination.block.number
        return True

    async def _audit_older_block(self, destination: VerifierAtBlock, operator_set: OperatorSetId) -> None:
        """Report a false table, but end no report: an endpoint that is behind may show the state before a forgery."""
        detail = f"Block {destination.block.number} is below {self._audited_blocks[operator_set]}, which was audited."
        self._log_failure(ChainError(Reason.ENDPOINT_LAGS, detail))
        source = await VerifierAtBlock.at_head(self.source, destination.address)
        if (table := (await compare_tables(source, destination, operator_set)).false_table) is not None:
            self._log_false_table(operator_set, destination.address, table)
            self._stored[operator_set] = table

    async def _compare_if_changed(
        self, destination: VerifierAtBlock, operator_set: OperatorSetId, latest: StoredTable
    ) -> bool:
        before = self._compared.get(operator_set)
        has_changed = before is None or before.latest != latest
        if before is not None and not has_changed and self.now < before.at + RECHECK_S:
            return True
        source = await VerifierAtBlock.at_head(self.source, destination.address)
        comparison = await compare_tables(source, destination, operator_set)
        if comparison.false_table is not None:
            self._log_false_table(operator_set, destination.address, comparison.false_table)
            self._stored[operator_set] = comparison.false_table
        elif not comparison.is_complete:
            return False
        else:
            self._stored.pop(operator_set, None)
            if has_changed and not await self._search_discarded(source, destination, operator_set):
                return False
        self._compared[operator_set] = _Compared(latest, self.now)
        return True

    async def _search_discarded(
        self, source: VerifierAtBlock, destination: VerifierAtBlock, operator_set: OperatorSetId
    ) -> bool:
        """Compare the handovers since the last verdict. Forgers could act just before a pending reset executes."""
        if (audited := self._audited_blocks.get(operator_set)) is None or audited >= destination.block.number:
            return True
        first = BlockNumber(max(audited + 1, destination.block.number - MAX_SEARCHED_BLOCKS))
        comparison = await compare_logged_handovers(source, destination, operator_set, first)
        if comparison.false_table is not None:
            self._log_false_table(operator_set, destination.address, comparison.false_table)
            self._discarded[operator_set] = _Discarded(comparison.false_table, self.now + DISCARDED_ALERT_S)
        return comparison.is_complete

    def _log_false_table(self, operator_set: OperatorSetId, verifier: Address, table: StoredTable) -> None:
        if self.false_tables.get(operator_set) != table:
            log.error(
                Reason.TABLE_FALSE.summary,
                reason=Reason.TABLE_FALSE.code,
                chain=self.destination.chain_id,
                set=str(operator_set),
                verifier=str(verifier),
                table=table.timestamp,
                block=table.block,
            )

    def _log_failure(self, error: ChainError) -> None:
        if self.repeated.count_if_due(error.reason):
            log.warning(
                "a destination chain's tables could not be compared",
                chain=self.destination.chain_id,
                reason=error.reason.code,
                detail=error.detail,
            )
