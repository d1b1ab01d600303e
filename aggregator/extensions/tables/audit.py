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
from hourglass.chain.tables.comparison import compare_tables
from hourglass.chain.tables.stored import StoredTable, VerifierAtBlock
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, OperatorSetId

POLL_S = 30.0
RECHECK_S = 1_800.0
"""Seconds after which unchanged tables are compared again, in case an endpoint's answer was wrong."""

log = structlog.get_logger(__name__)


class _Compared(NamedTuple):
    latest: StoredTable
    """The destination chain's latest table. Every handover and every reset changes it."""
    at: float


@dataclass(eq=False, kw_only=True)
class TableAuditWork(Work[Any]):
    """Audits one destination chain. Times are on the event loop's clock. Use it only from the event loop."""

    source: Chain
    destination: Chain
    list_sets: ListSets
    poll_s: float = POLL_S
    false_tables: dict[OperatorSetId, StoredTable] = field(default_factory=dict)
    """Each set's latest false table, until a reset discards it or it expires. A failed read changes nothing."""
    incomplete_since: float | None = None
    """The time from which some table could not be compared."""
    _compared: dict[OperatorSetId, _Compared] = field(default_factory=dict)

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
            head = await self.destination.head()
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
        timestamp = await destination.read_latest_timestamp(operator_set)
        if not timestamp:
            # A chain that has had a table always has one, so only a lagging endpoint shows none after a verdict.
            return operator_set not in self._compared
        latest = await destination.require_table(operator_set, timestamp)
        before = self._compared.get(operator_set)
        if before is not None and before.latest == latest and self.now < before.at + RECHECK_S:
            return True
        source = await VerifierAtBlock.at_head(self.source, destination.address)
        comparison = await compare_tables(source, destination, operator_set)
        if comparison.false_table is not None:
            self._record_false_table(operator_set, destination.address, comparison.false_table)
        elif comparison.is_complete:
            self.false_tables.pop(operator_set, None)
        else:
            return False
        self._compared[operator_set] = _Compared(latest, self.now)
        return True

    def _record_false_table(self, operator_set: OperatorSetId, verifier: Address, table: StoredTable) -> None:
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
        self.false_tables[operator_set] = table

    def _log_failure(self, error: ChainError) -> None:
        if self.repeated.count_if_due(error.reason):
            log.warning(
                "a destination chain's tables could not be compared",
                chain=self.destination.chain_id,
                reason=error.reason.code,
                detail=error.detail,
            )
