"""The aggregator jobs that pay each operator table's pool once a week, check the absences that other aggregators
report, and later forfeit withheld shares.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace

import structlog

from aggregator.extensions.fees.absences import BPS
from aggregator.extensions.fees.attendance import LATE_PHASE_S
from aggregator.extensions.fees.calls import CorrectAbsences, ForfeitShares, PayOut, SealPool
from aggregator.extensions.fees.payout_rule import (
    USUAL_DIVISOR,
    PayoutDecision,
    is_worth_finishing,
    judge_payout,
    usual_payout_gas,
)
from aggregator.extensions.fees.records import GROWING
from aggregator.extensions.fees.vault_watch import Vault, VaultWatch
from aggregator.extensions.fees.vault_work import VaultItem, VaultWork, backed_off_interval_s
from aggregator.session_driver import SendCall
from hourglass.chain.fees.pools import DAY_S, PAGE_SIZE, Absence, AbsenceReport, Earnings, Pool, PoolTable
from hourglass.workflow.identifiers import Address, BlockNumber, CurveType

SEAL_GAS = 150_000
"""The gas of `seal` after the Amsterdam fork, which the vault does not reimburse."""

log = structlog.get_logger(__name__)
FORFEIT_GAS = 100_000
"""The usual gas of `forfeit`. The shares pay for it."""
FORFEIT_DIVISOR = 2
"""The gas may take half of the shares."""
GIVE_UP_S = 28 * DAY_S
"""The time for which small shares wait for cheaper gas."""


@dataclass(slots=True, eq=False)
class UnpaidPool(VaultItem):
    """A pool that has earnings, or whose payout is not final."""

    vault: Vault
    table: PoolTable
    awaited_hold: int | None = None
    """The end of the hold for which the due pool has waited. If the pool is held beyond it, it needs a seal."""
    owed_since: int | None = None
    """The chain time from which this node has found the pool due and large enough."""


@dataclass(eq=False, kw_only=True)
class PayoutWork(VaultWork[UnpaidPool]):
    """Pays the pools of all tables in all vaults, and reports who was absent."""

    name: str = "payouts"
    watch: VaultWatch
    send: SendCall
    pools: dict[tuple[Address, PoolTable], UnpaidPool] = field(default_factory=dict)

    def add_pool(self, vault: Vault, table: PoolTable) -> None:
        """Visit a pool that may have earnings."""
        self.wake(self.pools.setdefault((vault.address, table), UnpaidPool(vault, table)))

    def pending_items(self) -> Iterable[UnpaidPool]:
        """Return the unpaid pools."""
        return self.pools.values()

    def log_fields(self, item: UnpaidPool) -> dict[str, object]:
        """Return the fields that identify the pool in logs."""
        return {"operator_set": str(item.table.operator_set_id), "table": item.table.reference_timestamp}

    async def process_item(self, item: UnpaidPool) -> None:
        """Send the pool's next page or its seal, if that is due, worth its gas, and this node's turn."""
        earnings = await item.vault.pools.earnings(item.table)
        now = self.chain_time
        pool = earnings.set_aside or earnings.open
        is_growing = earnings.set_aside is None
        if is_growing and not pool.total:
            item.owed_since = item.awaited_hold = None
            if await self.is_final(item):
                del self.pools[item.vault.address, item.table]
            return
        item.done_by = None
        if now < pool.due_at:
            item.owed_since = item.awaited_hold = None
            # A reorg can undo the payout that came before these earnings, so the pool is read once a day.
            self.wait_until(item, min(pool.due_at, now + DAY_S))
        elif now >= pool.held_until:
            item.awaited_hold = None
            await self._advance(item, earnings, pool, needs_seal=False)
        elif is_growing and item.awaited_hold is not None and item.awaited_hold <= now:
            await self._advance(item, earnings, pool, needs_seal=True)
        else:
            item.awaited_hold = item.awaited_hold or pool.held_until
            self.wait_until(item, item.awaited_hold if is_growing else pool.held_until)

    async def _advance(self, item: UnpaidPool, earnings: Earnings, pool: Pool, needs_seal: bool) -> None:
        vault = item.vault
        table = item.table
        first = earnings.next_operator
        price = await self.read_gas_price()
        if (
            not first
            and judge_payout(pool, 1, usual_payout_gas(1), price, self.chain_time) is PayoutDecision.TOO_SMALL
        ):
            self._wait_for_more(item, pool, is_owed=False)
            return
        item.owed_since = item.owed_since or self.chain_time
        members = await self.chain.operator_table(table.operator_set_id, table.reference_timestamp)
        size = len(members.operators)
        await self.watch.search()
        since_day = GROWING if earnings.set_aside is None else pool.since_day
        tally = self.watch.attendance.records.tally_of(vault.address, table.key, since_day)
        if not self.is_my_turn(item, table.key, (pool.since_day, first, needs_seal), not tally.has_sample):
            return
        call: PayOut | SealPool
        if needs_seal:
            missed = {}
            call = SealPool.of(vault.pools.build_seal_call(table))
            gas = usual_payout_gas(size) + SEAL_GAS
        else:
            is_ecdsa = table.curve == CurveType.ECDSA
            missed = tally.report(pool.operators + pool.protocol, len(self.turns.allowlist), is_ecdsa)
            page = PayOut.of(vault.pools.build_payout_call(table, members, first, missed))
            call = await page.simulated(self.chain, self.turns.me)
            gas = call.used_gas * max(size - first, PAGE_SIZE) // PAGE_SIZE
        if not await self._is_affordable(item, pool, size, gas, price, is_begun=bool(first)):
            self._wait_for_more(item, pool, is_owed=bool(first) or gas * price * USUAL_DIVISOR <= pool.total)
            return
        await self.send(call)
        item.owed_since = None
        item.progress.reset(self.now)
        item.progress.mark_done(self.now)
        self.watch.request_search()
        event = "sealed a pool" if needs_seal else "paid a page of a pool"
        log.info(event, first=first, absences=missed, **self.log_fields(item))

    async def _is_affordable(
        self, item: UnpaidPool, pool: Pool, size: int, gas: int, price: int, is_begun: bool
    ) -> bool:
        shared = await item.vault.pools.shared_earnings()
        if is_begun:
            return is_worth_finishing(pool, gas * price, shared)
        terms = item.vault.terms = await item.vault.reader.terms()
        verdict = judge_payout(
            pool,
            size,
            gas,
            price,
            self.chain_time,
            shared_wei=shared,
            max_gas_price_wei=terms.max_gas_price_wei,
        )
        if verdict is not PayoutDecision.PAY:
            log.info(
                "a payout waits",
                kind=self.name,
                cause=verdict.value,
                pool_wei=pool.total,
                cost_wei=gas * price,
                **self.log_fields(item),
            )
        return verdict is PayoutDecision.PAY

    def _wait_for_more(self, item: UnpaidPool, pool: Pool, is_owed: bool) -> None:
        """Wait for more earnings or cheaper gas."""
        if not is_owed:
            item.owed_since = None
        self.wait_for_multiple(item, backed_off_interval_s(self.chain_time - pool.due_at))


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
