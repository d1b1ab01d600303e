"""Checks that the ether of paid streams is conserved, and that each party gets what the fee rules promise."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from math import inf
from typing import NamedTuple

from hourglass.certificate.slots import Slot
from hourglass.chain.fees.recounts import StreamId
from hourglass.chain.tables.acceptance import TableId
from hourglass.devtools.simulator.oracle.books import Books
from hourglass.devtools.simulator.oracle.values import stream_value_count, tick_interval_s
from hourglass.extensions.fees.earlier.meter import Period
from hourglass.testing.fakes.chain.ledger import Ledger, MinedBlock
from hourglass.testing.fakes.chain.rules import ContractState
from hourglass.workflow.identifiers import Address, ExecutionId
from messages.types import Attestation

DAY_S = 86_400
BASIS_POINTS = 10_000
REACTION_S = 40
"""The seconds without heavy faults after which a due settlement or renewal counts as missed."""


class CertifiedTick(NamedTuple):
    """A tick that an aggregator has certified, with the start time and table that a reorg could change."""

    stream: StreamId
    started_at: int
    table: int
    tick: int
    value_count: int
    signers: frozenset[Address]


@dataclass(slots=True)
class AggregatorRun:
    """The ticks that one process of an honest aggregator has certified. A restart loses them."""

    account: Address
    started_at: float
    ticks: list[CertifiedTick] = field(default_factory=list)
    ended_at: float = inf

    def record_tick(
        self, slot: Slot, started_at: int, table: int, value: bytes, signers: frozenset[Address]
    ) -> None:
        """Record a certified tick of an attempt that began at `started_at` under the table with this timestamp."""
        stream = StreamId(slot.execution_id, slot.phase_index, slot.attempt)
        self.ticks.append(
            CertifiedTick(stream, started_at, table, slot.tick, stream_value_count(value), signers)
        )


@dataclass(slots=True)
class MoneyOracle:
    """Audits every block that moves ether, and the final state."""

    ledger: Ledger
    report_violation: Callable[[str], None]
    runs: list[AggregatorRun] = field(default_factory=list)
    signed_ticks: dict[StreamId, dict[int, set[Address]]] = field(default_factory=lambda: defaultdict(dict))
    """The honest operators that have signed each tick."""
    rejections: dict[ExecutionId, TableId] = field(default_factory=dict)

    def record_attestation(self, message: Attestation) -> None:
        """Record an honest operator's signature. No tick can be certified without one."""
        if (slot := message.slot).tick:
            ticks = self.signed_ticks[StreamId(slot.execution_id, slot.phase_index, slot.attempt)]
            ticks.setdefault(slot.tick, set()).add(message.operator)

    def record_rejection(self, execution: ExecutionId, new_table: TableId) -> None:
        """Record that a chain which reads this execution's stream now rejects every table before `new_table`."""
        self.rejections[execution] = new_table

    # ── After each block ──────────────────────────────────────────────────────────────────────────────

    def check_block(self, mined: MinedBlock) -> None:
        """Audit the chain up to this block, if the block changed the vault or a renewal account."""
        parent = self.ledger.get_block(mined.header.number - 1)
        state = mined.state
        if parent is None or (
            parent.state.fees is state.fees and parent.state.renewal_accounts is state.renewal_accounts
        ):
            return
        books = Books.read(self.ledger, mined.header.number)
        for violation in (
            *_check_conservation(books, state),
            *_check_single_payment(books, state),
            *self._check_limits(books, state),
        ):
            self.report_violation(violation)

    def _check_limits(self, books: Books, state: ContractState) -> Iterator[str]:
        """Check that payers paid only for signed ticks and allowed gas, and within their daily limits."""
        for execution, payments in books.payments.items():
            rate = state.fees.bills[execution].rate
            payer = state.executions[execution].initiator
            for_gas = [payment.amount for payment in payments if payment.account in state.aggregators]
            if max(for_gas, default=0) > rate.gas_allowance:
                yield f"{short_id(execution)} reimbursed a call above its gas allowance of {rate.gas_allowance} wei."
            limit = sum(
                len(ticks) * _tick_price(state, stream)
                for stream, ticks in self.signed_ticks.items()
                if stream.execution == execution
            )
            if sum(payment.amount for payment in payments if payment.account != payer) - sum(for_gas) > limit:
                yield f"{short_id(execution)} was charged more than the price of its signed ticks."
        spent = Counter[tuple[Address, int]]()
        for renewal in books.renewals:
            spent[renewal.account, renewal.at // DAY_S] += renewal.spent_wei
        for (account, _), amount in spent.items():
            if amount > (limit := state.renewal_accounts[account].limits.per_day_wei):
                yield f"Renewal account {account} spent {amount} wei on one day, above its limit of {limit}."

    # ── After the faults ──────────────────────────────────────────────────────────────────────────────

    def open_bills(self) -> list[ExecutionId]:
        """List the executions whose deposits have not been refunded."""
        return [key for key, bill in self.ledger.latest_block.state.fees.bills.items() if not bill.is_closed]

    def check_final_state(self, calm_since: float) -> Books:
        """Check that every stream was settled, refunded and, if necessary, renewed. Return the chain's books.

        Call this method once every execution has ended and every share has been claimed.
        """
        books = Books.read(self.ledger, self.ledger.head.number)
        state = self.ledger.latest_block.state
        for violation in (
            *_check_refunds(books, state),
            *self._check_settlements(books, state, calm_since),
            *self._check_renewals(books, state, calm_since),
        ):
            self.report_violation(violation)
        return books

    def _check_settlements(self, books: Books, state: ContractState, calm_since: float) -> Iterator[str]:
        """Check that each tick was settled if an honest aggregator held its certificate until the bill was due."""
        for run in self.runs:
            for certified in {
                tick.stream: tick for tick in sorted(run.ticks, key=lambda tick: tick.tick)
            }.values():
                stream = certified.stream
                if stream.execution not in books.deposits or not is_on_chain(state, certified):
                    continue
                closes_at = (
                    state.fees.deposits[stream.execution].ended_at
                    + state.fees.bills[stream.execution].rate.window_s
                )
                settled = state.fees.stream(stream).progress
                is_settled = settled.last_tick >= certified.tick or settled.count == certified.value_count
                if not is_settled and calm_since + REACTION_S <= closes_at <= run.ended_at:
                    yield f"Tick {certified.tick} of {short_id(stream.execution)} was certified but never settled."

    def _check_renewals(self, books: Books, state: ContractState, calm_since: float) -> Iterator[str]:
        """Check that a stream got an execution under the accepted table, if the time and the daily limit allowed it."""
        for original, table in self.rejections.items():
            if original not in books.deposits or state.table(*table) is None:
                continue  # A reorg removed the execution or the table.
            (account,) = state.renewal_accounts.values()
            # The gas of a renewal costs less than its deposit.
            spent = sum(renewal.spent_wei for renewal in books.renewals)
            can_pay = spent + 2 * books.deposits[original] <= account.limits.per_day_wei
            had_time = max(calm_since, table.timestamp) + REACTION_S <= state.fees.deposits[original].ended_at
            if newest_table(state, original) < table.timestamp and can_pay and had_time:
                yield f"{short_id(original)} was never renewed, though a chain rejected its operator table."


def _check_conservation(books: Books, state: ContractState) -> Iterator[str]:
    """Check that deposits equal payments, refunds and the remainder, for each execution and for all contracts."""
    fees = state.fees
    for execution, deposit in books.deposits.items():
        credited = sum(payment.amount for payment in books.payments.get(execution, ()))
        if deposit != credited + (held := fees.deposits[execution].amount):
            yield (
                f"Money is not conserved: {short_id(execution)} deposited {deposit} wei, but {credited} were paid or "
                f"refunded and {held} are still held."
            )
    held = (
        sum(fees.credits.values())
        + fees.pooled_wei
        + sum(stored.amount + stored.escrow_wei for stored in fees.deposits.values())
        + sum(account.balance_wei for account in state.renewal_accounts.values())
    )
    if books.paid_in_wei - books.paid_out_wei != held:
        yield (
            f"Money is not conserved: the fee contracts received {books.paid_in_wei} wei and paid out "
            f"{books.paid_out_wei}, but they account for {held}."
        )


def _check_single_payment(books: Books, state: ContractState) -> Iterator[str]:
    """Check that no tick, share, refund or renewal was paid twice."""
    for stream, periods in books.periods.items():
        if any(later.first_tick <= earlier.last_tick for earlier, later in pairwise(periods)):
            yield f"A period of {short_id(stream.execution)} was settled twice."
        earned = Counter[Address]()
        for payment in books.payments[stream.execution]:
            if (payment.function, payment.stream) == ("claim", stream):
                earned[payment.account] += payment.amount
        for operator, share in _operator_shares(state, stream, periods).items():
            if earned[operator] > share:
                yield f"Operator {operator} was paid more than its share of {short_id(stream.execution)}."
    for execution, count in books.closes.items():
        if count > 1:
            yield f"{short_id(execution)} was refunded twice."
    renewed = Counter(
        (state.executions[renewal.execution].payload, renewal.table) for renewal in books.renewals
    )
    for (_, table), count in renewed.items():
        if count > 1:
            yield f"A stream was renewed twice under table {table}."


def _check_refunds(books: Books, state: ContractState) -> Iterator[str]:
    for execution in books.deposits:
        # Each operator's share of each stream is rounded down.
        rounding_wei = sum(
            stored.progress.operators
            for key, stored in state.fees.streams.items()
            if key.execution == execution
        )
        if not books.closes[execution]:
            yield f"{short_id(execution)} has ended but was never refunded."
        elif (held := state.fees.deposits[execution].amount) > rounding_wei:
            yield f"{held} wei of {short_id(execution)} are stuck in the vault after its refund and all claims."


def _operator_shares(state: ContractState, stream: StreamId, periods: list[Period]) -> dict[Address, int]:
    """Return what each operator has earned in these periods."""
    started = state.executions[stream.execution].phase(stream.phase).started
    table = None if started is None else state.table(started.operator_set, started.reference_timestamp)
    assert table is not None
    price = _tick_price(state, stream)
    per_tick = price - price * state.fees.schedule.protocol_bps // BASIS_POINTS
    shares = {}
    for index in range(len(table.operators)):
        operator = table.operators[index]
        signed = sum(period.ticks - dict(period.absences).get(index, 0) for period in periods)
        shares[operator.address] = signed * per_tick * operator.weights[0] // table.total_weights[0]
    return shares


def _tick_price(state: ContractState, stream: StreamId) -> int:
    phase = state.phases_of(stream.execution)[stream.phase]
    rate = state.fees.bills[stream.execution].rate
    return rate.per_tick + tick_interval_s(phase) * rate.per_second


def newest_table(state: ContractState, original: ExecutionId) -> int:
    """Return the timestamp of the newest table under which an execution or one of its renewals has run."""
    return max(
        phase.started.reference_timestamp
        for execution in state.executions.values()
        for phase in execution.phases.values()
        if execution.payload == state.executions[original].payload and phase.started is not None
    )


def is_on_chain(state: ContractState, certified: CertifiedTick) -> bool:
    """Return False if a reorg has restarted the tick's attempt at another time or under another table."""
    execution = certified.stream.execution
    phase = certified.stream.phase
    started = state.executions[execution].phase(phase).started
    return started is not None and (certified.started_at, certified.table) == (
        state.attempt_starts[execution, phase].at,
        started.reference_timestamp,
    )


def short_id(execution: ExecutionId) -> str:
    """Return the start of an execution's ID, for a violation."""
    return f"0x{execution.hex()[:8]}"
