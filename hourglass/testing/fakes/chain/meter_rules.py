"""Rules of the fake `StreamMeter`, with the same check order and errors as the real contract. No I/O."""

from collections.abc import Sequence
from dataclasses import astuple, dataclass, replace

from hourglass.certificate.certification import AnyTable
from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.recounts import StreamId
from hourglass.extensions.fees.earlier.meter import Bill, Period, SettledPart, StreamRate
from hourglass.testing.fakes.chain.fee_rules import require_admin
from hourglass.testing.fakes.chain.fee_state import METER
from hourglass.testing.fakes.chain.rules import revert_error
from hourglass.testing.fakes.chain.tick_rules import (
    MAX_WINDOW_S,
    MIN_WINDOW_S,
    NOTICE_S,
    SignedTick,
    certified_count,
)
from hourglass.testing.fakes.chain.transitions import CallState
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ExecutionId
from hourglass.workflow.streams.latest import FINAL_MARGIN_S
from hourglass.workflow.streams.series import interval_of

STREAM_END = 0
"""The key in `StoredStream.reported` for a stream's end. No period ends at tick 0."""


@dataclass(slots=True)
class MeterCall:
    """One call of the meter."""

    call: CallState

    def execute(self, data: bytes) -> None:
        """Execute the call. Raises RevertedError where the real contract would revert."""
        match load_contract("StreamMeter").decode_call(data):
            case "setRate", (token, rate):
                self._set_rate(token, StreamRate(*rate))
            case "setRateWithTickFee", (token, rate, tick_fee):
                self._set_rate(token, replace(StreamRate(*rate), per_tick=tick_fee))
            case "settle", (stream, first_tick, signed, absences):
                self._settle(StreamId(*stream), first_tick, SignedTick(*signed), absences)
            case "correct", (stream, period, missed):
                self._correct(StreamId(*stream), Period(*period), missed)
            case "close", (execution,):
                self._close(execution)
            case "claim", (stream, operator_index, entry, proof):
                self._claim(StreamId(*stream), operator_index, entry, proof)
            case function, _:
                raise ValueError(f"the in-memory fake of the stream meter does not implement {function}")

    def _set_rate(self, token: Address, rate: StreamRate) -> None:
        require_admin(self.call, "FEE_MANAGER_ROLE")
        if not rate.period_s or not MIN_WINDOW_S <= rate.window_s <= MAX_WINDOW_S:
            raise revert_error("RateOutOfRange", rate.period_s, rate.window_s)
        if token == ZERO_ADDRESS:
            self.call.fees = replace(self.call.fees, rate=rate)

    # ── Periods ───────────────────────────────────────────────────────────────────────────────────────

    def _settle(
        self, stream: StreamId, first_tick: int, signed: SignedTick, absences: Sequence[tuple[int, int]]
    ) -> None:
        self._require_aggregator_and_open_bill(stream.execution)
        period = self._charge(stream, signed)
        if period.first_tick != first_tick:
            raise revert_error("OtherPeriod", period.first_tick)
        previous = -1
        operators = self.call.fees.stream(stream).progress.operators
        for index, _ in absences:
            if not previous < index < operators:
                raise revert_error("InvalidAbsence", index)
            previous = index
        capped = tuple((index, min(ticks, period.ticks)) for index, ticks in absences)
        self._record(stream, replace(period, absences=capped))
        self._reimburse(stream.execution)

    def _charge(self, stream: StreamId, signed: SignedTick) -> Period:
        """Verify the tick, pay the protocol and reserve the operators' part. Return the period without absences."""
        execution, workflow = self.call.execution_and_workflow(stream.execution, stream.phase)
        started = execution.phase(stream.phase).started
        phase = workflow.definition.phases[stream.phase]
        has_failed = execution.phase(stream.phase).status is PhaseStatus.FAILED
        if started is None or started.attempt != stream.attempt or has_failed or not phase.is_stream:
            raise revert_error("NotACurrentStream", stream.phase, stream.attempt)
        table = self.call.state.table(started.operator_set, started.reference_timestamp)
        assert table is not None
        before = self.call.fees.stream(stream).progress
        if not before.interval_s:
            before = self._begin(stream, phase, table)
        count = certified_count(self.call, started, phase, signed)
        last_tick = min(signed.tick, self._due_ticks(started, before.interval_s))
        if count == before.count or last_tick <= before.last_tick:
            raise revert_error("NoNewTicks", before.ticks)
        self._require_full_period_or_end(stream, started, last_tick - before.last_tick, before.interval_s)
        # A lower count means that the operators have restarted it, which costs them this period.
        ticks = max(0, min(count - before.count, last_tick - before.last_tick))
        after = replace(
            before, last_tick=last_tick, count=min(count, before.count + ticks), ticks=before.ticks + ticks
        )
        self.call.fees = self.call.fees.with_stream(stream, progress=after)
        self._divide(stream.execution, after, ticks)
        return Period(before.last_tick + 1, last_tick, ticks, self.call.sender, ())

    def _begin(self, stream: StreamId, phase: PhaseDefinition, table: AnyTable) -> SettledPart:
        fees = self.call.fees
        interval_s = interval_of(phase)
        price = fees.bills[stream.execution].rate.tick_price(interval_s)
        per_tick = price - fees.protocol_share(price)
        return SettledPart(table.reference_timestamp, len(table.operators), interval_s, 0, 0, 0, per_tick)

    def _due_ticks(self, started: PhaseStarted, interval_s: int) -> int:
        now = self.call.now
        ended_at = self.call.fees.deposits[started.execution_id].ended_at
        until = min(now, ended_at + NOTICE_S) if ended_at else now
        started_at = self.call.state.attempt_starts[started.execution_id, started.phase_index].at
        return -(-(min(until + 1, started.deadline) - started_at) // interval_s)

    def _require_full_period_or_end(
        self, stream: StreamId, started: PhaseStarted, ticks: int, interval_s: int
    ) -> None:
        minimum = self.call.fees.bills[stream.execution].rate.period_ticks(interval_s)
        if ticks >= minimum:
            return
        execution = self.call.execution(stream.execution)
        if (
            execution.status is ExecutionStatus.RUNNING
            and execution.phase(stream.phase).status is PhaseStatus.ACTIVE
            and self.call.now + FINAL_MARGIN_S < started.deadline
        ):
            raise revert_error("PeriodTooShort", minimum * interval_s, ticks * interval_s)
        self._report_once(stream, STREAM_END)

    def _divide(self, execution: ExecutionId, progress: SettledPart, ticks: int) -> None:
        bill = self.call.fees.bills[execution]
        to_operators = ticks * progress.per_tick
        self.call.fees = self.call.fees.with_bill(execution, reserved=bill.reserved + to_operators)
        to_protocol = ticks * bill.rate.tick_price(progress.interval_s) - to_operators
        self._pay(execution, self.call.fees.protocol_recipient, to_protocol)

    def _correct(self, stream: StreamId, period: Period, missed: Sequence[int]) -> None:
        self._require_aggregator_and_open_bill(stream.execution)
        if self.call.fees.stream(stream).periods.get(period.last_tick) != period:
            raise revert_error("OtherPeriod", period.last_tick)
        if self.call.sender == period.settler:
            raise revert_error("AlreadyReportedBy", self.call.sender)
        self._report_once(stream, period.last_tick)
        lowered = tuple(
            (index, min(old, new)) for (index, old), new in zip(period.absences, missed, strict=False)
        )
        if len(missed) != len(period.absences) or lowered == period.absences:
            raise revert_error("NothingCorrected")
        self._record(stream, replace(period, absences=lowered))
        self._reimburse(stream.execution)

    def _report_once(self, stream: StreamId, key: int) -> None:
        reported = self.call.fees.stream(stream).reported
        report = (key, self.call.sender)
        if report in reported:
            raise revert_error("AlreadyReportedBy", self.call.sender)
        self.call.fees = self.call.fees.with_stream(stream, reported=reported | {report})

    def _record(self, stream: StreamId, period: Period) -> None:
        periods = {**self.call.fees.stream(stream).periods, period.last_tick: period}
        self.call.fees = self.call.fees.with_stream(stream, periods=periods)
        self._log(
            "PeriodReported",
            stream.execution,
            phaseIndex=stream.phase,
            attempt=stream.attempt,
            period=astuple(period),
        )

    # ── Refunds and claims ────────────────────────────────────────────────────────────────────────────

    def _close(self, execution: ExecutionId) -> None:
        bill = self._require_open_bill(execution)
        deposit = self.call.fees.deposits[execution]
        closes_at = deposit.ended_at and deposit.ended_at + bill.rate.window_s
        if not closes_at or self.call.now < closes_at:
            raise revert_error("BillNotDue", closes_at)
        payer = self.call.execution(execution).initiator
        refund = deposit.amount - bill.reserved
        if self.call.sender in self.call.state.aggregators:
            refund -= self._reimburse(execution)
        self.call.fees = self.call.fees.with_bill(execution, is_closed=True, gas_left=0)
        self._log("BillClosed", execution, payer=payer, refund=refund)
        self._pay(execution, payer, refund)

    def _claim(self, stream: StreamId, index: int, entry: object, proof: bytes) -> None:
        marks = self._advance_claim(stream, index)
        execution, workflow = self.call.execution_and_workflow(stream.execution, stream.phase)
        progress = self.call.fees.stream(stream).progress
        table = self.call.state.table(workflow.operator_set(stream.phase), progress.reference_timestamp)
        assert table is not None
        if index >= len(table.operators) or not _proves_entry(table, index, entry, proof):
            raise revert_error("InvalidOperatorProof", index)
        operator = table.operators[index]
        before, signed, claimed = (
            ticks * progress.per_tick * operator.weights[0] // table.total_weights[0] for ticks in marks
        )
        earned = signed - before
        returned = claimed - signed
        reserved = self.call.fees.bills[stream.execution].reserved
        self.call.fees = self.call.fees.with_bill(stream.execution, reserved=reserved - earned - returned)
        shares = {"operator": operator.address, "earned": earned, "returned": returned}
        self._log("StreamShareClaimed", stream.execution, phaseIndex=stream.phase, **shares)
        self._pay(stream.execution, operator.address, earned)
        self._pay(stream.execution, execution.initiator, returned)

    def _advance_claim(self, stream: StreamId, index: int) -> tuple[int, int, int]:
        """Mark an operator's ticks as claimed. Return the ticks claimed before, those signed, and those claimed now."""
        stored = self.call.fees.stream(stream)
        bill = self.call.fees.bills.get(stream.execution)
        before = stored.claimed.get(index, 0)
        signed = stored.progress.ticks - stored.missed(index)
        claimed = stored.progress.ticks if bill is not None and bill.is_closed else signed
        if claimed <= before:
            raise revert_error("NothingToClaim", index)
        self.call.fees = self.call.fees.with_stream(stream, claimed={**stored.claimed, index: claimed})
        return before, signed, claimed

    # ── Helpers ───────────────────────────────────────────────────────────────────────────────────────

    def _require_aggregator_and_open_bill(self, execution: ExecutionId) -> None:
        if self.call.sender not in self.call.state.aggregators:
            raise revert_error("OnlyAggregators", self.call.sender)
        self._require_open_bill(execution)

    def _require_open_bill(self, execution: ExecutionId) -> Bill:
        bill = self.call.fees.bills.get(execution)
        if bill is None or bill.is_closed:
            raise revert_error("NoOpenBill", execution)
        return bill

    def _reimburse(self, execution: ExecutionId) -> int:
        fees = self.call.fees
        bill = fees.bills[execution]
        amount = min(fees.gas_cost(self.call.gas_price_wei), bill.rate.gas_allowance, bill.gas_left)
        self.call.fees = fees.with_bill(execution, gas_left=bill.gas_left - amount)
        self._pay(execution, self.call.sender, amount)
        return amount

    def _pay(self, execution: ExecutionId, account: Address, amount: int) -> None:
        left = self.call.fees.deposits[execution].amount - amount
        if left < 0:
            raise revert_error("Panic", "arithmetic underflow")
        self.call.fees = self.call.fees.with_deposit(execution, amount=left)
        self.call.credit(account, amount)

    def _log(self, name: str, execution: ExecutionId, **fields: object) -> None:
        self.call.log("StreamMeter", METER, name, executionId=execution, **fields)


def _proves_entry(table: AnyTable, index: int, entry: object, proof: bytes) -> bool:
    """Return True if a claim holds the table's entry and its Merkle proof. An ECDSA table needs neither."""
    if not isinstance(table, OperatorTable):
        return True
    info = table.operators[index].info
    return (entry, proof) == (((info.pubkey.x, info.pubkey.y), tuple(info.weights)), table.proof(index))
