"""An operator's earnings in an `AtCostVault`, and the payouts that anyone may send once they are overdue."""

from dataclasses import dataclass

from hourglass.certificate.certification import AnyTable
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.pools import DAY_S, PAGE_SIZE, PUBLIC_DAYS, AbsenceReport, Pool, Pools, PoolTable
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError
from hourglass.operations.payer import Payer
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber, OperatorSetId

PAYOUT_GAS = 130_000
"""About the gas of a payout, without its operators."""
OPERATOR_GAS = 25_000
"""About the gas of each operator in a payout."""
BPS = 10_000


@dataclass(frozen=True, slots=True)
class PendingShare:
    """An operator's part of a pool that is not yet paid."""

    table: PoolTable
    pool: Pool
    members: AnyTable | None
    """None if the endpoint cannot supply the table. The operator may then have no share."""
    wei: int | None
    """The share by stake, before absences and the payout's gas. None if `members` is."""
    first_operator: int = 0
    """The table index from which the payout continues."""
    is_next: bool = True
    """False if earlier earnings of the same table must be paid first."""

    @property
    def public_at(self) -> int:
        """The time from which anyone may send the payout."""
        return max((self.pool.since_day + PUBLIC_DAYS) * DAY_S, self.pool.held_until)

    @property
    def gas(self) -> int:
        """About the gas of the payout."""
        return PAYOUT_GAS + OPERATOR_GAS * (0 if self.members is None else len(self.members.operators))


async def find_pending_shares(
    vault: AtCostVault, operator: Address, first: BlockNumber
) -> list[PendingShare]:
    """Return the operator's shares of the unpaid pools that opened from block `first` on. Raises ChainError."""
    last = (await vault.chain.head()).number
    shares = []
    tables = [PoolTable(*event["table"]) async for event in vault.events("PoolOpened", first, last)]
    for table in dict.fromkeys(tables):
        earnings = await Pools(vault).earnings(table)
        pools = [(earnings.set_aside, earnings.next_operator)] if earnings.set_aside else []
        pools += [(earnings.open, 0)] if earnings.open.total else []
        members = await _read_table(vault, table) if pools else None
        for position, (pool, first_operator) in enumerate(pools):
            if members is None:
                shares.append(PendingShare(table, pool, None, None))
            elif (index := members.index_of(operator)) is not None and index >= first_operator:
                wei = pool.operators * members.operators[index].weights[0] // max(members.total_weights[0], 1)
                shares.append(PendingShare(table, pool, members, wei, first_operator, is_next=position == 0))
    return shares


async def _read_table(vault: AtCostVault, table: PoolTable) -> AnyTable | None:
    operator_set = OperatorSetId(table.avs, table.operator_set)
    try:
        return await vault.chain.operator_table(operator_set, table.reference_timestamp)
    except ChainError as error:
        if error.reason not in (Reason.TABLE_UNAVAILABLE, Reason.TABLE_MISMATCH):
            raise
        return None


async def read_paid_wei(vault: AtCostVault, account: Address, first: BlockNumber) -> int:
    """Return what payouts have given an operator, an aggregator or the AVS from block `first` on."""
    last = (await vault.chain.head()).number
    return sum(
        [int(event["amount"]) async for event in vault.events("SharePaid", first, last, None, account)]
    )


async def read_withheld_wei(vault: AtCostVault, operator: Address, first: BlockNumber) -> int:
    """Return what payouts from block `first` on have withheld for the operator's absences, after corrections."""
    last = (await vault.chain.head()).number
    withheld = 0
    async for event in vault.events("AbsencesReported", first, last):
        report = AbsenceReport.decode(event["report"])
        for position, absence in enumerate(report.absences):
            if absence.operator == operator:
                _is_open, missed_bps = await vault.read("absencesOf", event["report"])
                withheld += absence.share * missed_bps[position] // BPS
    return withheld


async def send_payout(payer: Payer, vault: AtCostVault, share: PendingShare) -> None:
    """Pay a pool to all of its recipients, at the payer's expense and without absences. Raises ChainError."""
    assert share.members is not None, "a payout needs the table's entries"
    for first in range(share.first_operator, len(share.members.operators), PAGE_SIZE):
        await payer.send(Pools(vault).build_payout_call(share.table, share.members, first), "Paying out")


async def pay_if_overdue(payer: Payer, vault: AtCostVault, share: PendingShare, gas_price_wei: int) -> str:
    """Send a pool's payout if anyone may, and the share is worth its gas. Return why it was not sent, or "".

    Raises ChainError.
    """
    if share.wei is None:
        return "not claimed: the endpoint cannot supply the operator table"
    if (await payer.chain.head()).timestamp < share.public_at:
        due = format_timestamp(share.pool.due_at)
        public = format_timestamp(share.public_at)
        return f"pending: aggregators pay it from {due}, and this command from {public}"
    if not share.is_next:
        return "pending: the table's earlier payout comes first. Run the command again"
    if share.wei < share.gas * gas_price_wei:
        return "not claimed: it is worth less than its gas"
    await send_payout(payer, vault, share)
    return ""
