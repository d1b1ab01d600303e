"""The pools of an `AtCostVault`: what each operator table has earned, and the calls that pay it out."""

from collections.abc import Mapping, Sequence
from dataclasses import astuple, dataclass
from typing import Any

from hourglass.certificate.certification import AnyTable
from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.calls import CallContract
from hourglass.chain.fees.vault_reader import VaultAccess
from hourglass.common.keccak import keccak
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    OperatorSetId,
    ReferenceTimestamp,
)

DAY_S = 86_400
HOUR_S = 3_600
PAYOUT_DAYS = 7
"""The days from a pool's first earnings until an aggregator may pay it."""
PUBLIC_DAYS = 35
"""The days from a pool's first earnings until anyone may pay it."""
PAGE_DEPTH = 6
PAGE_SIZE = 1 << PAGE_DEPTH
"""The most operators that one transaction pays."""


@dataclass(frozen=True, slots=True)
class PoolTable:
    """The contract's `Table`, which identifies a pool."""

    avs: Address
    operator_set: int
    reference_timestamp: ReferenceTimestamp
    curve: int
    """The contracts' `CurveType`."""

    @classmethod
    def of(cls, members: AnyTable) -> PoolTable:
        """Return the identity of an operator table."""
        avs, number = members.operator_set
        return cls(avs, number, members.reference_timestamp, int(members.curve))

    @property
    def key(self) -> bytes:
        """The pool's ID in the vault's events."""
        fields = self.avs, self.operator_set, self.reference_timestamp, self.curve
        return keccak(abi.encode(("address", "uint32", "uint32", "uint8"), fields))

    @property
    def operator_set_id(self) -> OperatorSetId:
        """The table's operator set."""
        return OperatorSetId(self.avs, self.operator_set)


@dataclass(frozen=True, slots=True)
class Pool:
    """Unpaid earnings, in wei."""

    operators: int
    aggregators: int
    protocol: int
    held_until_hour: int
    since_day: int

    @property
    def total(self) -> int:
        """The earnings of all parties."""
        return self.operators + self.aggregators + self.protocol

    @property
    def due_at(self) -> int:
        """The time from which an aggregator may seal the pool, or pay it unless it is held."""
        return (self.since_day + PAYOUT_DAYS) * DAY_S

    @property
    def held_until(self) -> int:
        """The time from which no recount can take fees back."""
        return self.held_until_hour * HOUR_S


@dataclass(frozen=True, slots=True)
class Earnings:
    """A table's unpaid earnings."""

    open: Pool
    set_aside: Pool | None
    """The earnings of a payout that has been sealed or begun."""
    next_operator: int
    """The first operator of that payout's next page."""
    paid: int
    """The part of `set_aside.operators` that earlier pages have paid or withheld."""


@dataclass(frozen=True, slots=True)
class Absence:
    """An operator from whose `share` the part `missed_bps` is withheld."""

    operator_index: int
    operator: Address
    share: int
    missed_bps: int


@dataclass(frozen=True, slots=True)
class AbsenceReport:
    """The absences that an aggregator reported with a payout. Others can lower them before `until`."""

    pool: bytes
    since_day: int
    until: int
    reporter: Address
    absences: tuple[Absence, ...]

    @classmethod
    def decode(cls, fields: Sequence[Any]) -> AbsenceReport:
        """Build a report from the `report` field of an `AbsencesReported` event."""
        pool, since_day, until, reporter, absences = fields
        return cls(pool, since_day, until, reporter, tuple(Absence(*absence) for absence in absences))


@dataclass(frozen=True, slots=True)
class Pools:
    """Reads and pays the pools of one vault."""

    vault: VaultAccess

    async def earnings(self, table: PoolTable) -> Earnings:
        """Return a table's unpaid earnings."""
        growing, set_aside, next_operator, paid = await self.vault.read("earningsOf", astuple(table))
        pending = Pool(*set_aside)
        return Earnings(Pool(*growing), pending if pending.since_day else None, next_operator, paid)

    async def shared_earnings(self) -> int:
        """Return the aggregators' earnings that belong to no table. The next payout of any pool includes them."""
        return int((await self.vault.read("sharedFunds"))[0])

    async def current_absences(self, report: AbsenceReport) -> tuple[int, ...] | None:
        """Return each absence in basis points after all corrections, or None once the shares are forfeited."""
        is_open, missed_bps = await self.vault.read("absencesOf", astuple(report))
        return tuple(missed_bps) if is_open else None

    def build_seal_call(self, table: PoolTable) -> CallContract:
        """Build a call that sets a held pool's earnings aside, so that later streams do not delay their payout."""
        return self.vault.build_call("seal", astuple(table))

    def build_payout_call(
        self, table: PoolTable, members: AnyTable, first: int = 0, missed_bps: Mapping[int, int] | None = None
    ) -> CallContract:
        """Build a call that pays the page from the table index `first`. `missed_bps` is keyed by table index."""
        indices = range(first, min(first + PAGE_SIZE, len(members.operators)))
        missed = [(missed_bps or {}).get(index, 0) for index in indices]
        infos = []
        proof = b""
        if isinstance(members, OperatorTable):
            entries = (members.operators[index].info for index in indices)
            infos = [((info.pubkey.x, info.pubkey.y), info.weights) for info in entries]
            proof = members.proof(first)[PAGE_DEPTH * WORD_BYTES :]
        page = first, infos, proof, missed if any(missed) else []
        return self.vault.build_call("payOut", astuple(table), page)

    def build_correct_call(self, report: AbsenceReport, missed_bps: Mapping[int, int]) -> CallContract:
        """Build a call that lowers a report's absences to `missed_bps`, which is keyed by table index."""
        lowered = [missed_bps.get(absence.operator_index, 0) for absence in report.absences]
        return self.vault.build_call("correct", astuple(report), lowered)

    def build_forfeit_call(self, report: AbsenceReport) -> CallContract:
        """Build a call that uses a report's withheld shares to pay the next fees."""
        return self.vault.build_call("forfeit", astuple(report))
