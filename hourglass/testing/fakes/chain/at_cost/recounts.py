"""Timeouts, recounts and refunds of the fake vault, with the check order of `VaultRecounts`. No I/O."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from hourglass.chain.calls import CheckPhaseTimeout
from hourglass.chain.fees.pools import DAY_S, PoolTable
from hourglass.chain.fees.recounts import MAX_RECOUNT_TICKS, Charge, StreamId
from hourglass.testing.fakes.chain.at_cost.balances import Balances, due_ticks
from hourglass.testing.fakes.chain.at_cost.state import (
    AT_COST_VAULT,
    GWEI,
    RECOUNT_GAS,
    RECOUNT_GAS_PER_TICK,
    REFUND_GAS,
    TIMEOUT_GAS,
    Count,
    Pool,
)
from hourglass.testing.fakes.chain.rules import revert_error
from hourglass.testing.fakes.chain.tick_rules import NOTICE_S, SignedTick, certified_count
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    ExecutionId,
    PhaseIndex,
    ReferenceTimestamp,
)
from hourglass.workflow.streams.series import interval_of


@dataclass(slots=True)
class Recounts(Balances):
    """One call of `VaultRecounts`."""

    def time_out(
        self, execution: ExecutionId, index: PhaseIndex, perform: Callable[[Address, CheckPhaseTimeout], None]
    ) -> None:
        """Time out a phase through `perform`, which calls the state machine, and reimburse an aggregator."""
        cost = self.use_gas(TIMEOUT_GAS, self.terms_of(execution))
        self.change(timing_out=execution)
        perform(AT_COST_VAULT, CheckPhaseTimeout(execution, index))
        self.change(timing_out=None)
        if self.is_aggregator:
            self._pay_gas(execution, self.call.sender, self.take_gas(execution, cost))
        if self.escrow(execution).is_ended and not self.escrow(execution).is_held:
            self.return_escrow(execution)

    def recount(self, stream: StreamId, ticks: Sequence[SignedTick]) -> None:
        """Change a stream's charge to the number of ticks that the certificates prove."""
        charge = self.charge_of(stream)
        table, certified = self._count_certified(stream, ticks)
        counted = min(certified, charge.due_ticks)
        before = self.vault.counts.get(stream, Count(0))
        has_turn = self.is_aggregator and self.call.sender not in before.reimbursed
        self.put("counts", stream, Count(counted, before.reimbursed | {self.call.sender}))
        cost = self.use_gas(RECOUNT_GAS + RECOUNT_GAS_PER_TICK * len(ticks), self.terms_of(stream.execution))
        if counted > charge.ticks:
            moved = self._raise(stream, table, charge, counted)
            if has_turn and (charge.is_recounted or moved >= cost):
                self._pay_gas(stream.execution, self.call.sender, self.take_gas(stream.execution, cost))
        elif counted == charge.ticks or self.call.now >= charge.lower_until:
            raise revert_error("NothingToRecount", charge.ticks)
        elif not has_turn:
            raise revert_error("NotAnAggregator", self.call.sender)
        else:
            self._lower(stream, table, charge, counted, cost)

    def refund(self, execution: ExecutionId) -> None:
        """Return the rest of an execution's lock, after the time for recounts."""
        escrow = self.vault.escrows.get(execution)
        if escrow is None or not 0 < escrow.refund_due_at <= self.call.now:
            raise revert_error("RefundNotDue", 0 if escrow is None else escrow.refund_due_at)
        self.change_escrow(execution, is_held=False, owed={})
        for stream in sorted(escrow.owed, key=lambda lowered: lowered.phase):
            recounter, amount = escrow.owed[stream]
            if amount:
                self._pay_from_refund(execution, recounter, amount)
        cost = self.use_gas(REFUND_GAS, self.terms_of(execution))
        if self.is_aggregator:
            self._pay_from_refund(execution, self.call.sender, cost)
        if (rebate := self.escrow(execution).fees - escrow.refundable_fees) > 0:
            self.change_escrow(execution, fees=escrow.refundable_fees)
            self.change(rebate=self.vault.rebate + rebate)
            self.log("RebateReturned", executionId=execution, amount=rebate)
            self.release_rebate_if_replaced()
        self.return_escrow(execution)

    def charge_of(self, stream: StreamId) -> Charge:
        """Return the charge of a stream's attempt. Raises RevertedError while it ticks."""
        execution, workflow = self.call.execution_and_workflow(stream.execution, stream.phase)
        escrow = self.escrow(stream.execution)
        terms = self.terms_of(stream.execution)
        phase = workflow.definition.phases[stream.phase]
        started = execution.phase(stream.phase).started
        not_over = revert_error("StreamNotOver", stream.phase, stream.attempt)
        if not phase.is_stream or started is None or not 0 < stream.attempt <= started.attempt:
            raise not_over
        interval_s = interval_of(phase)
        yesterday = self.today * DAY_S - 1
        started_at = self.call.state.attempt_starts[stream.execution, stream.phase].at
        price = terms.tick_price(interval_s)
        if stream.attempt < started.attempt:
            due = -(-phase.timeout_s // interval_s)
            earlier = max(due - max(started_at - yesterday, 0) // interval_s, 0)
            charge = Charge(0, due, price, 0, earlier, is_recounted=False)
        else:
            if result_at := escrow.result_times.get(stream.phase, 0):
                end = result_at
            elif escrow.ended_at:
                end = min(self.call.now, escrow.ended_at + NOTICE_S)
            elif self.call.now > started.deadline:
                end = started.deadline
            else:
                raise not_over
            due, earlier = (
                due_ticks(started_at, started.deadline, interval_s, time)
                for time in (end, min(end, yesterday))
            )
            lower_until = result_at and result_at + terms.window_s
            if staleness_s := self.call.state.tables[started.operator_set][-1].max_staleness_s:
                stale_at = started.reference_timestamp + staleness_s
                lower_until = min(lower_until, max(stale_at - terms.window_s // 2, 0))
            charge = Charge(result_at and due, due, price, lower_until, earlier, is_recounted=False)
        count = self.vault.counts.get(stream)
        return (
            charge if count is None else replace(charge, ticks=count.ticks, lower_until=0, is_recounted=True)
        )

    def _count_certified(self, stream: StreamId, ticks: Sequence[SignedTick]) -> tuple[PoolTable, int]:
        """Return the table that signed the ticks, and the count that they prove."""
        execution, workflow = self.call.execution_and_workflow(stream.execution, stream.phase)
        started = execution.phase(stream.phase).started
        table = self.table_of(stream.execution, stream.phase)
        assert started is not None
        if stream.attempt != started.attempt and ticks:
            timestamp = ReferenceTimestamp(int.from_bytes(ticks[0].certificate[WORD_BYTES : 2 * WORD_BYTES]))
            if timestamp > started.reference_timestamp:
                raise revert_error("TickNotCertified", ticks[0].tick)
            started = replace(started, attempt=stream.attempt, reference_timestamp=timestamp)
            table = replace(table, reference_timestamp=timestamp)
        if len(ticks) > MAX_RECOUNT_TICKS:
            raise revert_error("TicksOutOfOrder")
        total = last_tick = last_count = 0
        for signed in ticks:
            if signed.tick <= last_tick:
                raise revert_error("TicksOutOfOrder")
            count = certified_count(self.call, started, workflow.definition.phases[stream.phase], signed)
            last_count = 0 if 2 * count <= last_count else last_count
            total += min(max(count - last_count, 0), signed.tick - last_tick)
            last_tick = signed.tick
            last_count = max(count, last_count)
        return table, total

    def _raise(self, stream: StreamId, table: PoolTable, charge: Charge, counted: int) -> int:
        earlier = max(charge.earlier_ticks - charge.ticks, 0) * charge.tick_price
        moved = self.charge_fees(
            stream.execution, table, (counted - charge.ticks) * charge.tick_price, earlier
        )
        if not moved:
            raise revert_error("NothingToRecount", charge.ticks)
        self._log_recount(stream, counted, moved)
        owed = self.escrow(stream.execution).owed
        self.change_escrow(stream.execution, owed={other: owed[other] for other in owed if other != stream})
        return moved

    def _lower(self, stream: StreamId, table: PoolTable, charge: Charge, counted: int, cost: int) -> None:
        execution = stream.execution
        wanted = self.split(execution, (charge.ticks - counted) * charge.tick_price)
        moved = sum(wanted)
        payout = self.vault.payouts.get(table)
        if payout is not None and not payout.next_operator:
            pool, wanted = _take_from(payout.pool, wanted)
            self.put("payouts", table, payout._replace(pool=pool))
        pool, wanted = _take_from(self.vault.pools[table], wanted)
        self.put("pools", table, pool)
        moved -= sum(wanted)
        escrow = self.escrow(execution)
        paid = min(escrow.refundable_fees - escrow.fees, charge.ticks * charge.tick_price)
        self.change_escrow(execution, fees=escrow.fees + moved)
        self.count_spending(execution, -min(moved, max(paid - charge.earlier_ticks * charge.tick_price, 0)))
        self._log_recount(stream, counted, -moved)
        self.hold(execution)
        debt = self.call.sender, min(moved, cost) // GWEI * GWEI
        self.change_escrow(execution, owed={**escrow.owed, stream: debt})

    def _log_recount(self, stream: StreamId, ticks: int, change: int) -> None:
        fields = {"phaseIndex": stream.phase, "attempt": stream.attempt, "ticks": ticks, "change": change}
        self.log("Recounted", executionId=stream.execution, **fields)

    def _pay_from_refund(self, execution: ExecutionId, recipient: Address, amount: int) -> None:
        escrow = self.escrow(execution)
        from_gas = min(amount, escrow.gas)
        from_fees = min(amount - from_gas, escrow.fees)
        self.change_escrow(execution, gas=escrow.gas - from_gas, fees=escrow.fees - from_fees)
        self.count_spending(execution, from_gas + from_fees)
        self._pay_gas(execution, recipient, from_gas + from_fees)

    def _pay_gas(self, execution: ExecutionId, recipient: Address, amount: int) -> None:
        self.log("GasPaid", executionId=execution, sender=recipient, amount=amount)
        self.give(recipient, amount)


def _take_from(pool: Pool, wanted: tuple[int, int, int]) -> tuple[Pool, tuple[int, int, int]]:
    """Return the pool without the wanted parts, and what it lacked of each."""
    operators, aggregators, protocol = map(min, wanted, pool, strict=False)
    lacking = wanted[0] - operators, wanted[1] - aggregators, wanted[2] - protocol
    return pool.plus(-operators, -aggregators, -protocol), lacking
