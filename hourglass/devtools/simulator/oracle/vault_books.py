"""Rebuilds the payments of the at-cost vault from a chain's transactions and logs, without the vault's own records."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from hourglass.chain.calls import CallContract, ExecuteWorkflow
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.pools import PoolTable
from hourglass.chain.fees.recounts import StreamId
from hourglass.testing.fakes.chain.at_cost.state import AT_COST_VAULT, CONTRACT
from hourglass.testing.fakes.chain.ledger import MinedBlock, PooledTransaction
from hourglass.workflow.identifiers import Address, ExecutionId

DAY_S = 86_400


class Entry(NamedTuple):
    """One event of the vault."""

    name: str
    fields: dict[str, Any]
    mined: MinedBlock
    transaction: PooledTransaction

    @property
    def at(self) -> int:
        """The block's timestamp."""
        return self.mined.header.timestamp


def read_entries(mined: MinedBlock) -> list[Entry]:
    """Return a block's events of the vault, in order."""
    sent = {transaction.tx_hash: transaction for transaction in mined.transactions}
    return [
        Entry(*event, mined, sent[log.tx_hash])
        for log in mined.logs
        if log.emitter == AT_COST_VAULT
        and (event := load_contract(CONTRACT).event(list(log.topics), log.data))
    ]


def ether_moved(mined: MinedBlock, entries: list[Entry]) -> int:
    """Return the ether that a block sent to the vault, less the ether that left it."""
    total = sum(
        transaction.call.value_wei
        for transaction, receipt in zip(mined.transactions, mined.receipts, strict=True)
        if receipt.succeeded
        and isinstance(transaction.call, CallContract)
        and transaction.call.to == AT_COST_VAULT
    )
    for entry in entries:
        call = entry.transaction.call
        if entry.name in ("Withdrawn", "SharePaid"):
            total -= entry.fields["amount"]
        elif entry.name == "Locked" and not is_from_balance(entry):
            total += call.value_wei if isinstance(call, ExecuteWorkflow) else entry.fields["amount"]
    return total


def _initiator_of(locked: Entry) -> Address:
    return locked.mined.state.executions[locked.fields["executionId"]].initiator


def is_from_balance(locked: Entry) -> bool:
    """Return True if a start sent no ether: either a sponsor paid, or the initiator's own balance."""
    call = locked.transaction.call
    initiator = _initiator_of(locked)
    return not call.value_wei if isinstance(call, ExecuteWorkflow) else locked.fields["payer"] != initiator


@dataclass(slots=True)
class PoolBooks:
    """One table's earnings and payouts."""

    table: PoolTable
    fees: list[Entry] = field(default_factory=list)
    paid: Counter[Address] = field(default_factory=Counter)
    payout: Entry | None = None
    signers: dict[tuple[ExecutionId, int], frozenset[Address]] = field(default_factory=dict)
    """The operators in each result's certificate. A result that all operators of a BN254 table signed is left out."""


@dataclass(slots=True)
class VaultBooks:
    """The vault's payments, from a chain's first block to some head."""

    locks: dict[ExecutionId, Entry] = field(default_factory=dict)
    results: dict[StreamId, Entry] = field(default_factory=dict)
    """The results of streams."""
    tick_fees: dict[StreamId, int] = field(default_factory=lambda: defaultdict(int))
    spent: Counter[tuple[Address, int]] = field(default_factory=Counter)
    """Each balance's spending by day. An execution's fees belong to the day of its start."""
    budgets: dict[Address, int] = field(default_factory=dict)
    overdrafts: list[Entry] = field(default_factory=list)
    """The starts and spenders' payments that a balance made beyond its budget, and that no overdraft allows."""
    pools: dict[bytes, PoolBooks] = field(default_factory=dict)
    counts: Counter[str] = field(default_factory=Counter)
    phase_fee: int = 0
    _certificate: Entry | None = None
    """The event that names the signers or non-signers of the next result."""

    def add(self, entry: Entry) -> None:
        """Add the chain's next event."""
        name = entry.name
        fields = entry.fields
        self.counts[name] += 1
        match name:
            case "TermsSet":
                self.phase_fee = fields["terms"][0]
            case "BudgetSet":
                self.budgets[fields["account"]] = fields["perDay"]
            case "Locked":
                if is_from_balance(entry) and self._budget_left(entry) <= 0 and not self._may_be_quiet(entry):
                    self.overdrafts.append(entry)
                self.locks[fields["executionId"]] = entry
            case "PhaseMissed" | "PhaseSigned":
                self._certificate = entry
            case "Spent":
                allowance = entry.mined.state.at_cost.allowance(fields["payer"], fields["spender"])
                if fields["amount"] > self._budget_left(entry) and not allowance.is_sponsored:
                    self.overdrafts.append(entry)
                self.spent[fields["payer"], entry.at // DAY_S] += fields["amount"]
            case "GasPaid":
                self._charge(entry, gas=fields["amount"])
            case "Rebated":
                self._charge(entry, fees=-fields["amount"])
            case "RebateReturned":
                self._charge(entry, fees=fields["amount"])
            case "ResultPaid" | "Recounted":
                self._add_fees(entry)
            case _:
                self._add_pool_event(entry)

    def _add_pool_event(self, entry: Entry) -> None:
        fields = entry.fields
        match entry.name:
            case "PoolOpened":
                self.pools.setdefault(fields["pool"], PoolBooks(PoolTable(*fields["table"])))
            case "SharePaid":
                self.pools[fields["pool"]].paid[fields["account"]] += fields["amount"]
            case "PoolPaid":
                self.pools[fields["pool"]].payout = entry

    def _add_fees(self, entry: Entry) -> None:
        fields = entry.fields
        state = entry.mined.state
        execution = state.executions[fields["executionId"]]
        index = fields["phaseIndex"]
        started = execution.phase(index).started
        assert started is not None
        stream = StreamId(execution.execution_id, index, fields.get("attempt", started.attempt))
        if entry.name == "Recounted":
            self._charge(entry, fees=fields["change"])
            self.tick_fees[stream] += fields["change"]
        else:
            self._charge(entry, fields["fees"], fields["gas"] + fields["margin"])
            if state.workflows[execution.workflow_id].definition.phases[index].is_stream:
                self.results[stream] = entry
                self.tick_fees[stream] += fields["fees"] - self.phase_fee
        table = started.operator_set, started.reference_timestamp
        for pool in self.pools.values():
            # A recount after the payout belongs to the next one, which the simulation does not reach.
            if (pool.table.operator_set_id, pool.table.reference_timestamp) == table and pool.payout is None:
                pool.fees.append(entry)
                if self._certificate is not None:
                    members = state.table(*table)
                    assert members is not None
                    pool.signers[stream.execution, stream.phase] = _signers_of(
                        self._certificate, members.operators
                    )
        self._certificate = None

    def _charge(self, entry: Entry, fees: int = 0, gas: int = 0) -> None:
        if is_from_balance(locked := self.locks[entry.fields["executionId"]]):
            self.spent[locked.fields["payer"], locked.at // DAY_S] += fees
            self.spent[locked.fields["payer"], entry.at // DAY_S] += gas

    def _budget_left(self, entry: Entry) -> int:
        payer = entry.fields["payer"]
        return self.budgets.get(payer, 0) - self.spent[payer, entry.at // DAY_S]

    def _may_be_quiet(self, start: Entry) -> bool:
        """Return False for the payer's own start, and if the initiator has already locked a budget today."""
        payer = Address(start.fields["payer"])
        initiator = _initiator_of(start)
        locked: int = sum(
            lock.fields["amount"]
            for lock in self.locks_from_balance(payer)
            if lock.at // DAY_S == start.at // DAY_S and _initiator_of(lock) == initiator
        )
        return initiator != payer and locked < self.budgets.get(payer, 0)

    def locks_from_balance(self, payer: Address) -> Iterator[Entry]:
        """Yield the starts that a payer's balance paid for."""
        return (
            lock for lock in self.locks.values() if lock.fields["payer"] == payer and is_from_balance(lock)
        )


def _signers_of(certificate: Entry, members: Sequence[Any]) -> frozenset[Address]:
    if certificate.name == "PhaseSigned":
        return frozenset(member.address for member in members if member.key in certificate.fields["signers"])
    missed = certificate.fields["operatorIndices"]
    return frozenset(member.address for index, member in enumerate(members) if index not in missed)
