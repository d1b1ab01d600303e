"""Payouts and absences of the fake vault, with the check order of `VaultPayouts`. No I/O."""

from collections.abc import Sequence
from dataclasses import astuple, dataclass, replace
from typing import Any, NamedTuple

from hourglass.certificate.certification import AnyTable
from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.fees.pools import (
    DAY_S,
    HOUR_S,
    PAGE_DEPTH,
    PAGE_SIZE,
    PAYOUT_DAYS,
    PUBLIC_DAYS,
    Absence,
    AbsenceReport,
    PoolTable,
)
from hourglass.common.keccak import keccak
from hourglass.testing.fakes.chain.at_cost.balances import Balances
from hourglass.testing.fakes.chain.at_cost.state import (
    BPS,
    FORFEIT_GAS,
    PAYOUT_GAS,
    PAYOUT_GAS_PER_OPERATOR,
    Payout,
    Pool,
    Report,
)
from hourglass.testing.fakes.chain.rules import revert_error
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import WORD_BYTES, Address

ACTIVE_DAYS = 42
CORRECTION_S = 3 * DAY_S
BASE_GAS, OPERATOR_GAS = 110_000, 28_000
"""The gas of a payout that the operators and the AVS bear, unless the aggregators have earned much more."""
REPORT_ABI = "(bytes32,uint16,uint32,address,(uint32,address,uint72,uint16)[])"


class Page(NamedTuple):
    """The contract's `Page`."""

    first: int
    infos: Sequence[Any]
    proof: bytes
    missed_bps: Sequence[int]


@dataclass(slots=True)
class Payouts(Balances):
    """One call of `VaultPayouts`."""

    def seal(self, table: PoolTable) -> None:
        """Set a table's earnings aside for the next payout."""
        if table in self.vault.payouts:
            raise revert_error("PayoutNotDue", 0)
        pool = self._take_pool(table)
        self._admit(pool, reports_absences=False)
        self.put("payouts", table, Payout(pool))

    def pay_out(self, table: PoolTable, page: Page) -> None:
        """Pay one page of a table's operators, and with the last page the aggregators and the AVS."""
        pool, first, paid = self.vault.payouts.get(table) or Payout(self._take_pool(table))
        if self.call.now < pool.held_until_hour * HOUR_S:
            raise revert_error("PayoutNotDue", pool.held_until_hour * HOUR_S)
        self._admit(pool, reports_absences=bool(page.missed_bps))
        members = self.call.state.table(table.operator_set_id, table.reference_timestamp)
        assert members is not None
        indices = range(len(members.operators))[first : first + PAGE_SIZE]
        if page.first != first or not _matches(page, members, indices):
            raise revert_error("OtherPage", first)
        if not first and self.is_aggregator:
            pool = self._set_aside_gas(pool, len(members.operators))
        shares = [
            Absence(
                index,
                members.operators[index].address,
                pool.operators * members.operators[index].weights[0] // members.total_weights[0],
                min(page.missed_bps[index - first], BPS) if page.missed_bps else 0,
            )
            for index in indices
        ]
        self._pay_operators(table, pool, shares)
        paid += sum(share.share for share in shares)
        cost = self.use_gas(PAYOUT_GAS + PAYOUT_GAS_PER_OPERATOR * len(indices), self.vault.terms[-1])
        cost = cost if self.is_aggregator else 0
        if indices.stop == len(members.operators):
            self._finish(table, pool.plus(operators=-paid), cost)
            return
        cost = min(cost, pool.aggregators)
        self.put("payouts", table, Payout(pool.plus(aggregators=-cost), indices.stop, paid))
        self.give(self.call.sender, cost)

    def correct(self, report: AbsenceReport, missed_bps: Sequence[int]) -> None:
        """Lower reported absences, and pay the operators the difference."""
        if not self.is_aggregator:
            raise revert_error("NotAnAggregator", self.call.sender)
        before = self._open_absences(report, is_in_time=self.call.now < report.until)
        if len(missed_bps) != len(before):
            raise revert_error("NothingReleased")
        after = tuple(
            replace(absence, missed_bps=min(absence.missed_bps, missed))
            for absence, missed in zip(before, missed_bps, strict=True)
        )
        released = [withheld(old) - withheld(new) for old, new in zip(before, after, strict=True)]
        if not any(released):
            raise revert_error("NothingReleased")
        self.put("reports", id_of(report), Report(after))
        for absence, amount in zip(after, released, strict=True):
            self._pay_share(report.pool, absence.operator, amount)
        self.log(
            "AbsencesCorrected", reportId=id_of(report), aggregator=self.call.sender, released=sum(released)
        )

    def forfeit(self, report: AbsenceReport) -> None:
        """Use a report's withheld shares to pay the next fees."""
        absences = self._open_absences(report, is_in_time=self.call.now >= report.until)
        self.put("reports", id_of(report), Report(absences, is_open=False))
        amount = sum(withheld(absence) for absence in absences)
        self.log("SharesForfeited", reportId=id_of(report), amount=amount)
        cost = self.use_gas(FORFEIT_GAS, self.vault.terms[-1])
        cost = min(amount, cost) if self.is_aggregator else 0
        self.change(rebate=self.vault.rebate + amount - cost)
        self.give(self.call.sender, cost)
        self.release_rebate_if_replaced()

    def _open_absences(self, report: AbsenceReport, is_in_time: bool) -> tuple[Absence, ...]:
        stored = self.vault.reports.get(id_of(report))
        if stored is None or not stored.is_open or not is_in_time:
            raise revert_error("ReportNotOpen", id_of(report))
        return stored.absences

    def _take_pool(self, table: PoolTable) -> Pool:
        pool = self.vault.pools.get(table, Pool())
        if not pool.total or self.today < pool.since_day + PAYOUT_DAYS:
            raise revert_error("PayoutNotDue", pool.total and (pool.since_day + PAYOUT_DAYS) * DAY_S)
        self.put("pools", table, Pool(since_day=pool.since_day))
        self.log("PoolSealed", pool=table.key, earnings=pool)
        return pool

    def _admit(self, pool: Pool, reports_absences: bool) -> None:
        if not self.is_aggregator and (reports_absences or self.today < pool.since_day + PUBLIC_DAYS):
            raise revert_error("NotAnAggregator", self.call.sender)

    def _set_aside_gas(self, pool: Pool, table_size: int) -> Pool:
        price = min(self.call.gas_price_wei, self.vault.terms[-1].max_gas_price_wei)
        cost = max((BASE_GAS + OPERATOR_GAS * table_size) * price - pool.aggregators // 4, 0)
        if not cost or not pool.total:
            return pool
        if 2 * cost > (others := pool.operators + pool.protocol):
            raise revert_error("PoolTooSmall", others, cost)
        protocol = pool.protocol * cost // others
        return pool.plus(protocol - cost, cost, -protocol)

    def _pay_operators(self, table: PoolTable, pool: Pool, shares: Sequence[Absence]) -> None:
        for share in shares:
            self._pay_share(table.key, share.operator, share.share - withheld(share))
        if absences := tuple(share for share in shares if withheld(share)):
            until = self.call.now + CORRECTION_S
            report = AbsenceReport(table.key, pool.since_day, until, self.call.sender, absences)
            self.put("reports", id_of(report), Report(absences))
            self.log("AbsencesReported", pool=table.key, reportId=id_of(report), report=astuple(report))

    def _finish(self, table: PoolTable, rest: Pool, cost: int) -> None:
        vault = self.vault
        listed = self.call.state.aggregators
        amount = rest.aggregators + rest.operators + vault.for_aggregators
        self.log("PoolPaid", pool=table.key, sinceDay=rest.since_day)
        self._pay_share(table.key, vault.terms[-1].protocol_recipient, rest.protocol)
        self.release_rebate_if_replaced()
        active = [
            operator for operator in listed if vault.active_on.get(operator, 0) + ACTIVE_DAYS >= self.today
        ] or listed
        cost = min(cost, amount)
        share = (amount - cost) // len(active) if active else 0
        self.change(
            for_aggregators=amount - cost - share * len(active),
            payouts={key: payout for key, payout in vault.payouts.items() if key != table},
        )
        self.give(self.call.sender, cost)
        for aggregator in active:
            self._pay_share(table.key, aggregator, share)

    def _pay_share(self, key: bytes, recipient: Address, amount: int) -> None:
        if amount:
            self.log("SharePaid", pool=key, account=recipient, amount=amount)
            self.transfer(recipient, amount)


def id_of(report: AbsenceReport) -> bytes:
    """Return the hash under which the vault knows a report."""
    return keccak(abi.encode([REPORT_ABI], [astuple(report)]))


def withheld(absence: Absence) -> int:
    """Return the wei that an operator has not received."""
    return absence.share * absence.missed_bps // BPS


def _matches(page: Page, members: AnyTable, indices: range) -> bool:
    """Return True if a page holds these entries of the table and their proof. An ECDSA table needs neither."""
    if len(page.missed_bps) not in (0, len(indices)):
        return False
    if not isinstance(members, OperatorTable):
        return not page.infos
    infos = (members.operators[index].info for index in indices)
    entries = tuple(((info.pubkey.x, info.pubkey.y), tuple(info.weights)) for info in infos)
    return (tuple(page.infos), page.proof) == (entries, members.proof(page.first)[PAGE_DEPTH * WORD_BYTES :])
