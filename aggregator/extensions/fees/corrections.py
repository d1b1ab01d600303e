"""The aggregator job that checks the absences that other aggregators report, and later forfeits withheld shares."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace

import structlog

from aggregator.extensions.fees.absences import BPS
from aggregator.extensions.fees.attendance import LATE_PHASE_S
from aggregator.extensions.fees.calls import CorrectAbsences, ForfeitShares
from aggregator.extensions.fees.vault_watch import Vault, VaultWatch
from aggregator.extensions.fees.vault_work import VaultItem, VaultWork
from aggregator.session_driver import SendCall
from hourglass.chain.fees.pools import DAY_S, Absence, AbsenceReport
from hourglass.workflow.identifiers import Address, BlockNumber

FORFEIT_GAS = 100_000
"""The usual gas of `forfeit`. The shares pay for it."""
FORFEIT_DIVISOR = 2
"""The gas may take half of the shares."""
GIVE_UP_S = 28 * DAY_S
"""The time for which small shares wait for cheaper gas."""


log = structlog.get_logger(__name__)


@dataclass(slots=True, eq=False)
class OpenReport(VaultItem):
    """A report of absences whose shares are still withheld."""

    vault: Vault
    report: AbsenceReport
    block: BlockNumber


@dataclass(eq=False, kw_only=True)
class CorrectionWork(VaultWork[OpenReport]):
    """Lowers overstated absences at this node's own expense, so that one aggregator cannot take an operator's pay."""

    name: str = "absences"
    watch: VaultWatch
    send: SendCall
    reports: dict[tuple[Address, AbsenceReport], OpenReport] = field(default_factory=dict)

    def add_report(self, vault: Vault, report: AbsenceReport, block: BlockNumber) -> None:
        """Visit a report."""
        self.wake(self.reports.setdefault((vault.address, report), OpenReport(vault, report, block)))

    def pending_items(self) -> Iterable[OpenReport]:
        """Return the open reports."""
        return self.reports.values()

    def log_fields(self, item: OpenReport) -> dict[str, object]:
        """Return the fields that identify the report in logs."""
        return {"pool": item.report.pool.hex(), "aggregator": str(item.report.reporter)}

    async def process_item(self, item: OpenReport) -> None:
        """Correct the report while it is open to that, and forfeit its shares afterwards."""
        missed_bps = await item.vault.pools.current_absences(item.report)
        if missed_bps is None:
            if await self.is_final(item):
                del self.reports[item.vault.address, item.report]
            return
        item.done_by = None
        absences = [
            replace(absence, missed_bps=bps)
            for absence, bps in zip(item.report.absences, missed_bps, strict=True)
        ]
        if self.chain_time < item.report.until:
            await self._correct(item, absences)
        else:
            await self._forfeit(item, absences)

    async def _correct(self, item: OpenReport, absences: Sequence[Absence]) -> None:
        vault = item.vault
        report = item.report
        records = self.watch.attendance.records
        if records.counted_to.get(vault.address, 0) < item.block:
            self.watch.request_search()
            item.progress.retry_at(self.now + LATE_PHASE_S)
            return
        own = records.tally_of(vault.address, report.pool, report.since_day).correction(absences)
        if own is None or report.reporter == self.turns.me:
            # Check again, because a reorg can undo a correction.
            self.wait_until(item, min(report.until, self.chain_time + DAY_S))
        elif self.is_my_turn(item, report.pool, "correct"):
            call = CorrectAbsences.of(vault.pools.build_correct_call(report, own))
            await self.send(await call.simulated(self.chain, self.turns.me))
            item.progress.mark_done(self.now)
            log.warning("corrected absences that another aggregator overstated", **self.log_fields(item))

    async def _forfeit(self, item: OpenReport, absences: Sequence[Absence]) -> None:
        withheld = sum(absence.share * absence.missed_bps // BPS for absence in absences)
        price = await self.read_gas_price()
        if withheld > FORFEIT_DIVISOR * FORFEIT_GAS * price and price <= item.vault.terms.max_gas_price_wei:
            if self.is_my_turn(item, item.report.pool, "forfeit"):
                await self.send(ForfeitShares.of(item.vault.pools.build_forfeit_call(item.report)))
                item.progress.mark_done(self.now)
        elif not withheld or self.chain_time > item.report.until + GIVE_UP_S:
            del self.reports[item.vault.address, item.report]
        else:
            self.wait_for_multiple(item, DAY_S)
