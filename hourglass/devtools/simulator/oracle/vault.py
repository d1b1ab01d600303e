"""Checks that the at-cost vault stays solvent, that payers pay only what they owe, and that operators get their pay."""

from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from hourglass.certificate.ecdsa_table import EcdsaOperatorTable
from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.fees.recounts import StreamId
from hourglass.devtools.simulator.oracle.money import (
    BASIS_POINTS,
    REACTION_S,
    CertifiedTick,
    MoneyOracle,
    is_on_chain,
    newest_table,
    short_id,
)
from hourglass.devtools.simulator.oracle.values import tick_interval_s
from hourglass.devtools.simulator.oracle.vault_books import (
    Entry,
    PoolBooks,
    VaultBooks,
    ether_moved,
    is_from_balance,
    read_entries,
)
from hourglass.testing.fakes.chain.at_cost.state import VaultState
from hourglass.testing.fakes.chain.ledger import Ledger, MinedBlock
from hourglass.testing.fakes.chain.rules import ContractState
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address, ExecutionId, OperatorSetId, ReferenceTimestamp

GWEI = 10**9
RECOUNT_WEI = 1_000_000 * 2 * GWEI
"""An upper bound on the cost of a recount, at the gas price of the calm period."""
PAYOUT_WEI = 500_000 * 2 * GWEI
"""The same bound for a payout."""
AGGREGATORS_BPS = 1_500
TOLERANCE_BPS = 200
COUNTING_S = 130
"""The time in which an aggregator counts and stores the attendance of a result. A crash before that loses it."""
NOTICE_S = 30
"""The seconds after an execution's end in which certified ticks are still charged."""


@dataclass(slots=True)
class VaultOracle:
    """Audits every block that changes the vault, and the final state. `ticks` has seen all signatures and ticks."""

    ledger: Ledger
    ticks: MoneyOracle
    byzantine_operators: frozenset[Address]
    byzantine_aggregators: frozenset[Address]
    report_violation: Callable[[str], None]
    absentees: frozenset[Address] = frozenset()
    """The operators that never run a node."""
    _ether: dict[bytes, int] = field(default_factory=dict)
    """The vault's ether after each block, by block hash."""
    _entries: dict[bytes, list[Entry]] = field(default_factory=dict)

    def check_block(self, mined: MinedBlock) -> None:
        """Check that the vault owes exactly the ether that it holds. The block's parent must have been checked."""
        entries = self._entries[mined.header.hash] = read_entries(mined)
        held = self._ether.get(mined.header.parent_hash, 0) + ether_moved(mined, entries)
        self._ether[mined.header.hash] = held
        debts = list(_debts(mined.state.at_cost))
        if sum(debts) != held or min(debts) < 0:
            self.report_violation(f"The vault is not solvent: it holds {held} wei, and owes {sum(debts)}.")

    def open_escrows(self) -> list[ExecutionId]:
        """List the executions that have ended, but still have a lock."""
        escrows = self._state.at_cost.escrows
        executions = self._state.executions
        ended = (key for key in escrows if executions[key].status is not ExecutionStatus.RUNNING)
        return [key for key in ended if escrows[key].fees or escrows[key].gas]

    def is_settling(self) -> bool:
        """Return True while a lock is held, or a stream's result can still be recounted."""
        vault = self._state.at_cost
        results = (time for escrow in vault.escrows.values() for time in escrow.result_times.values())
        return (
            bool(self.open_escrows())
            or self.ledger.head.timestamp < max(results, default=0) + vault.terms[-1].window_s
        )

    def unpaid_pools(self) -> list[PoolBooks]:
        """List the pools that have not been paid, although a payout would take less than a tenth of them."""
        pools = self._read_books().pools.values()
        return [pool for pool in pools if pool.payout is None and _fees_of(pool) > 10 * PAYOUT_WEI]

    def open_reports(self) -> int:
        """Count the reports whose shares are still withheld."""
        return sum(report.is_open for report in self._state.at_cost.reports.values())

    def check_charges(self, calm_since: float) -> None:
        """Check what the payers have paid. Call this method once every execution has ended and been refunded."""
        books = self._read_books()
        for violation in (
            *(f"{short_id(key)} has ended but its lock was never returned." for key in self.open_escrows()),
            *_check_budgets(books),
            *self._check_overcharges(books, calm_since),
            *self._check_undercharges(books, calm_since),
            *self._check_renewals(books, calm_since),
        ):
            self.report_violation(violation)

    def check_payouts(self) -> VaultBooks:
        """Check what the operators have got, once the time for corrections has passed. Return the chain's books."""
        books = self._read_books()
        for pool in self.unpaid_pools():
            self.report_violation(f"The pool of table {pool.table.reference_timestamp} was never paid out.")
        for pool in books.pools.values():
            for violation in () if pool.payout is None else self._check_shares(pool, pool.payout):
                self.report_violation(violation)
        return books

    # ── Payers ────────────────────────────────────────────────────────────────────────────────────────

    def _check_overcharges(self, books: VaultBooks, calm_since: float) -> Iterator[str]:
        """Check that no more ticks are charged than a quorum can have signed, apart from the cost of a recount (G21).

        A result's charge must be lowered only if an honest aggregator has run from the stream's start until the end of
        the window.
        """
        for stream, fees in books.tick_fees.items():
            allowed = self._count_signed_ticks(stream) * self._tick_price(stream)
            if (result := books.results.get(stream)) is not None:
                until = result.at + self._state.at_cost.terms[-1].window_s
                began = self._state.attempt_starts[stream.execution, stream.phase].at
                was_watched = any(
                    run.started_at <= began and until <= run.ended_at for run in self.ticks.runs
                )
                if not was_watched or until < calm_since + REACTION_S:
                    continue
                allowed += RECOUNT_WEI
            if fees > allowed:
                yield f"{short_id(stream.execution)} paid {fees} wei for ticks that are worth {allowed}."

    def _count_signed_ticks(self, stream: StreamId) -> int:
        started = self._started(stream)
        table = self._table(started.operator_set, started.reference_timestamp)
        signers = (
            (operators | self.byzantine_operators - self.absentees) & table.members
            for key, ticks in self.ticks.signed_ticks.items()
            if StreamId(key.execution, key.phase, key.attempt) == stream
            for operators in ticks.values()
        )
        return sum(3 * table.weight_of(signer)[0] > 2 * table.total_weights[0] for signer in signers)

    def _check_undercharges(self, books: VaultBooks, calm_since: float) -> Iterator[str]:
        """Check that the ticks are charged whose certificate an honest aggregator held until the refund was due."""
        state = self._state
        for run in self.ticks.runs:
            for tick in run.ticks:
                stream = StreamId(tick.stream.execution, tick.stream.phase, tick.stream.attempt)
                if stream.execution not in books.locks or not is_on_chain(state, tick):
                    continue
                escrow = state.at_cost.escrows[stream.execution]
                price = self._tick_price(stream)
                due_at = tick.started_at + (tick.tick - 1) * self._interval_s(stream)
                is_late = 0 < escrow.ended_at < due_at - NOTICE_S
                is_charged = (
                    books.tick_fees.get(stream, 0) + RECOUNT_WEI >= min(tick.tick, tick.value_count) * price
                )
                if (
                    not (is_late or is_charged)
                    and calm_since + REACTION_S <= escrow.held_until <= run.ended_at
                ):
                    yield f"Tick {tick.tick} of {short_id(stream.execution)} was certified but is not charged."

    def _check_renewals(self, books: VaultBooks, calm_since: float) -> Iterator[str]:
        """Check that a stream got an execution under the accepted table, if the time and the budget allowed it."""
        state = self._state
        for original, table in self.ticks.rejections.items():
            lock = books.locks.get(original)
            if lock is None or state.table(*table) is None:
                continue  # A reorg removed the execution or the table.
            escrow = state.at_cost.escrows[original]
            ended_at = max(escrow.result_times.values(), default=escrow.ended_at)
            can_pay = is_from_balance(lock) and books.budgets[escrow.payer] >= 10 * lock.fields["amount"]
            had_time = max(calm_since, table.timestamp) + REACTION_S <= ended_at
            if newest_table(state, original) < table.timestamp and can_pay and had_time:
                yield f"{short_id(original)} was never renewed, though a chain rejected its operator table."

    # ── Operators ─────────────────────────────────────────────────────────────────────────────────────

    def _check_shares(self, pool: PoolBooks, payout: Entry) -> Iterator[str]:
        """Check that each operator got at most its share, and at least the part for work that it provably did."""
        table = self._table(pool.table.operator_set_id, pool.table.reference_timestamp)
        fees = _fees_of(pool)
        proven = self._proven_fees(pool, table)
        protocol_bps = self._state.at_cost.terms[-1].protocol_bps
        # Renewals pay the aggregators no share.
        most = fees * (BASIS_POINTS - protocol_bps) // BASIS_POINTS + len(pool.fees)
        has_honest_report = self.byzantine_aggregators.isdisjoint(self._state.aggregators)
        for operator in table.members:
            paid = pool.paid[operator]
            weight, *_ = table.weight_of([operator])
            total = table.total_weights[0]
            label = f"Operator {operator} got {paid} wei from table {table.reference_timestamp}"
            if paid > most * weight // total:
                yield f"{label}, which is more than its share."
            least = least_earnings(fees, proven[operator], protocol_bps)
            if operator not in self.byzantine_operators and paid < least * weight // total:
                yield f"{label}, which is less than it has earned."
            is_known = operator in self.absentees and has_honest_report and self._has_sample(pool, payout)
            if is_known and paid > most * weight // total * TOLERANCE_BPS // BASIS_POINTS:
                yield f"{label}, although it was absent."

    def _proven_fees(self, pool: PoolBooks, table: OperatorTable | EcdsaOperatorTable) -> dict[Address, int]:
        """Return the fees of the results whose certificate has each operator. So must all ticks of a stream."""
        proven = defaultdict[Address, int](int)
        for entry in pool.fees:
            phase = entry.fields["executionId"], entry.fields["phaseIndex"]
            ticks = (
                tick.signers for tick in self._ticks() if (tick.stream.execution, tick.stream.phase) == phase
            )
            for operator in pool.signers.get(phase, table.members).intersection(*ticks):
                proven[operator] += _amount_of(entry)
        return proven

    def _has_sample(self, pool: PoolBooks, payout: Entry) -> bool:
        """Return True if the payout's sender has seen most of each kind of work. Doubt favours the operator."""
        sender = payout.transaction.sender
        phases = list[bool]()
        runs = [run for run in self.ticks.runs if run.account == sender]
        seen = {
            (tick.stream, tick.tick) for run in self.ticks.runs if run.account == sender for tick in run.ticks
        }
        for entry in pool.fees:
            phase = entry.fields["executionId"], entry.fields["phaseIndex"]
            signed = sum(
                len(ticks)
                for key, ticks in self.ticks.signed_ticks.items()
                if (key.execution, key.phase) == phase
            )
            if not self._state.phases_of(entry.fields["executionId"])[entry.fields["phaseIndex"]].is_stream:
                is_stored = any(run.started_at <= entry.at <= run.ended_at - COUNTING_S for run in runs)
                phases.append(entry.transaction.sender == sender and is_stored)
            elif 4 * sum((key.execution, key.phase) == phase for key, _ in seen) <= 3 * signed:
                return False
        return 2 * sum(phases) >= len(phases)

    # ── Helpers ───────────────────────────────────────────────────────────────────────────────────────

    @property
    def _state(self) -> ContractState:
        return self.ledger.latest_block.state

    def _read_books(self) -> VaultBooks:
        books = VaultBooks()
        for mined in self.ledger.stored_blocks(0, self.ledger.head.number):
            for entry in self._entries.get(mined.header.hash) or read_entries(mined):
                books.add(entry)
        return books

    def _ticks(self) -> Iterator[CertifiedTick]:
        return (tick for run in self.ticks.runs for tick in run.ticks)

    def _started(self, stream: StreamId) -> PhaseStarted:
        started = self._state.executions[stream.execution].phase(stream.phase).started
        assert started is not None
        return started

    def _table(
        self, operator_set: OperatorSetId, timestamp: ReferenceTimestamp
    ) -> OperatorTable | EcdsaOperatorTable:
        table = self._state.table(operator_set, timestamp)
        assert table is not None
        return table

    def _interval_s(self, stream: StreamId) -> int:
        return tick_interval_s(self._state.phases_of(stream.execution)[stream.phase])

    def _tick_price(self, stream: StreamId) -> int:
        terms = self._state.at_cost.terms[-1]
        return terms.tick_fee + self._interval_s(stream) * terms.second_fee


def least_earnings(fees: int, proven_fees: int, protocol_bps: int) -> int:
    """Return the wei that a pool owes an operator with all of the stake, who provably worked for `proven_fees`."""
    shared = fees * (BASIS_POINTS - protocol_bps - AGGREGATORS_BPS) // BASIS_POINTS - PAYOUT_WEI
    part = proven_fees - fees * TOLERANCE_BPS // BASIS_POINTS
    return shared * part // fees if shared > 0 and part > 0 else 0


def _debts(vault: VaultState) -> Iterator[int]:
    yield from (vault.for_aggregators, vault.rebate)
    yield from (account.balance for account in vault.accounts.values())
    yield from (amount for escrow in vault.escrows.values() for amount in (escrow.fees, escrow.gas))
    yield from (amount for pool in vault.pools.values() for amount in pool[:3])
    yield from (sum(payout.pool[:3]) - payout.paid for payout in vault.payouts.values())
    for report in vault.reports.values():
        if report.is_open:
            yield from (absence.share * absence.missed_bps // BASIS_POINTS for absence in report.absences)


def _check_budgets(books: VaultBooks) -> Iterator[str]:
    """Check the daily bound: a spent budget admits only quiet spenders, and a day costs at most three budgets."""
    for entry in books.overdrafts:
        yield f"The balance of {entry.fields['payer']} paid for more after its daily budget was spent."
    for (payer, _), amount in books.spent.items():
        largest = max((lock.fields["amount"] for lock in books.locks_from_balance(payer)), default=0)
        if amount > 2 * (budget := books.budgets.get(payer, 0)) + max(budget, largest):
            yield f"The balance of {payer} paid {amount} wei on one day, above three times its budget of {budget}."


def _amount_of(entry: Entry) -> int:
    return int(entry.fields["fees" if entry.name == "ResultPaid" else "change"])


def _fees_of(pool: PoolBooks) -> int:
    return sum(map(_amount_of, pool.fees))
