"""Reads an execution's stream bill, plans its refund, and finds an operator's shares in one execution or in all."""

from collections.abc import AsyncIterator, Iterable
from dataclasses import dataclass, replace

from hourglass.certificate.certification import AnyTable
from hourglass.chain.calls import CallContract
from hourglass.chain.executions.execution_workflow import fetch_execution_workflow
from hourglass.chain.fees.recounts import StreamId
from hourglass.chain.fees.tokens import ETHER, Currency, read_currency
from hourglass.chain.fees.vault import FeeVault
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError, ConfigError
from hourglass.extensions.fees.earlier.meter import Bill, SettledPart, StreamMeter
from hourglass.extensions.fees.earlier.shares import PER_SHARE_ERRORS, UNSETTLED, PhaseShares, Share
from hourglass.extensions.fees.earlier.vault import EarlierVault
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import unknown_name_error
from hourglass.workflow.identifiers import Address, Attempt, BlockNumber, ExecutionId, PhaseIndex
from hourglass.workflow.streams.series import interval_of

BATCHED_CLAIM_GAS = 60_000
"""About the gas of one claim in a batch. A share that is worth less waits for a lower gas price."""


@dataclass(frozen=True, slots=True)
class SettledStream:
    """An attempt of a stream with at least one settled period."""

    id: StreamId
    name: str
    progress: SettledPart
    table: AnyTable

    @property
    def operators(self) -> list[Address]:
        """The operators' addresses, in table order."""
        return [self.table.operators[index].address for index in range(self.progress.operators)]

    def share_of(self, index: int, ticks: int) -> int:
        """Return the pay of the operator at this table index for a number of ticks."""
        weight = self.table.operators[index].weights[0]
        return ticks * self.progress.per_tick * weight // self.table.total_weights[0]


@dataclass(frozen=True, slots=True)
class PayerRefund:
    """The calls that refund a payer, and a display row for each credit."""

    close: CallContract | None
    claims: list[CallContract]
    rows: list[dict[str, object]]


@dataclass(frozen=True, slots=True)
class StreamBill:
    """An execution's bill and its settled streams."""

    execution: ExecutionId
    meter: StreamMeter
    bill: Bill
    currency: Currency
    streams: tuple[SettledStream, ...]
    period_s: int
    """The seconds between two settlements of the execution's fastest stream."""

    @classmethod
    async def find(cls, vault: FeeVault, execution: ExecutionId) -> StreamBill | None:
        """Read an execution's bill, or return None if the execution paid this vault for no stream."""
        meter = await StreamMeter.of_vault(vault)
        chain = vault.chain
        bill = None if meter is None else await meter.bill(execution)
        if meter is None or bill is None:
            return None
        streams = []
        phases = (await fetch_execution_workflow(chain, execution)).definition.phases
        for index, phase in enumerate(phases):
            view = await chain.phase(execution, PhaseIndex(index)) if phase.is_stream else None
            if view is None:
                continue
            for attempt in range(1, view.attempt + 1):
                stream = StreamId(execution, PhaseIndex(index), Attempt(attempt))
                progress = await meter.progress(stream)
                if progress.ticks:
                    table = await chain.operator_table(view.operator_set, progress.reference_timestamp)
                    streams.append(SettledStream(stream, phase.name, progress, table))
        interval_s = min(interval_of(phase) for phase in phases if phase.is_stream)
        period_s = bill.rate.period_ticks(interval_s) * interval_s
        currency = await read_currency(chain, await meter.token(bill))
        return cls(execution, meter, bill, currency, tuple(streams), period_s)

    @classmethod
    async def find_or_raise(cls, vault: FeeVault, execution: ExecutionId) -> StreamBill:
        """Read an execution's bill. Raises ConfigError if the execution paid this vault for no stream."""
        bill = await cls.find(vault, execution)
        if bill is None:
            raise unknown_name_error(
                f"Execution 0x{execution.hex()} paid the fee vault {vault.address} for no stream."
            )
        return bill

    async def summary(self) -> dict[str, object]:
        """Return the bill's totals, as display fields."""
        amount = self.currency.format_amount
        rate = self.bill.rate
        deposit = await self.meter.deposit(self.execution, self.bill)
        seconds = sum(stream.progress.ticks * stream.progress.interval_s for stream in self.streams)
        price = sum(
            stream.progress.ticks * rate.tick_price(stream.progress.interval_s) for stream in self.streams
        )
        state = "refunded" if self.bill.is_closed else "settling" if deposit.ended_at else "running"
        refund_from = f"{rate.window_s:,} s after the execution ends"
        if deposit.ended_at:
            refund_from = format_timestamp(deposit.ended_at + rate.window_s)
        return {
            "state": state,
            "price per second": amount(rate.per_second),
            "price per tick": amount(rate.per_tick),
            "seconds settled": seconds,
            "price of those seconds": amount(price),
            "not yet claimed": amount(self.bill.reserved),
            "deposit left": amount(deposit.amount - self.bill.reserved),
            "of that, set aside for gas": amount(self.bill.gas_left),
            "settled every": f"{self.period_s:,} s",
            "refund from": refund_from,
        }

    async def operator_rows(self) -> list[dict[str, object]]:
        """Return each operator's settled ticks and pay, as display rows."""
        rows: list[dict[str, object]] = []
        for stream in self.streams:
            for index, operator in enumerate(stream.operators):
                missed, claimed = await self.meter.operator_ticks(stream.id, index)
                signed = stream.progress.ticks - missed
                earned = stream.share_of(index, signed)
                unclaimed = earned - stream.share_of(index, min(claimed, signed))
                rows.append(
                    {
                        "phase": stream.name,
                        "attempt": stream.id.attempt,
                        "operator": str(operator),
                        "signed": signed,
                        "missed": missed,
                        "earned": self.currency.format_amount(earned),
                        "unclaimed": self.currency.format_amount(unclaimed),
                    }
                )
        return rows

    async def read_share(self, stream: SettledStream, operator: Address) -> Share:
        """Return an operator's unclaimed pay for the ticks of a stream that are settled so far."""
        index = stream.table.index_of(operator)
        if index is None:
            return Share(f"ticks: the operator was not in {stream.table.operator_set} then")
        missed, claimed = await self.meter.operator_ticks(stream.id, index)
        signed = stream.progress.ticks - missed
        ticks = f"{signed:,} of {stream.progress.ticks:,} ticks"
        share = stream.share_of(index, signed) - stream.share_of(index, claimed)
        if share <= 0:
            return Share(f"{ticks}: nothing more to claim")
        call = self.meter.build_claim_call(stream.id, stream.table, index)
        wei = share if self.currency == ETHER else None
        return Share(f"{ticks}: claimed", self.currency.format_amount(share), call, wei)

    async def plan_refund(self) -> PayerRefund:
        """Return the calls that credit the execution's payer with the unused deposit and the missed ticks.

        Raises ConfigError if the bill cannot be closed yet.
        """
        amount = self.currency.format_amount
        rows = list[dict[str, object]]()
        close = None
        if not self.bill.is_closed:
            deposit = await self.meter.deposit(self.execution, self.bill)
            await self._require_due(deposit.ended_at)
            close = self.meter.build_close_call(self.execution)
            rows.append({"for": "unused time and gas", "refund": amount(deposit.amount - self.bill.reserved)})
        claims = []
        async for stream, index, missed, returned in self.find_missed_pay():
            claims.append(self.meter.build_claim_call(stream.id, stream.table, index))
            what = f"{missed:,} ticks of {stream.name} that {stream.operators[index]} missed"
            rows.append({"for": what, "refund": amount(returned)})
        return PayerRefund(close, claims, rows)

    async def find_missed_pay(self) -> AsyncIterator[tuple[SettledStream, int, int, int]]:
        """Yield the stream, the operator's index, the missed ticks and their pay, for each claim that returns pay."""
        for stream in self.streams:
            ticks = stream.progress.ticks
            for index in range(stream.progress.operators):
                missed, claimed = await self.meter.operator_ticks(stream.id, index)
                if missed and claimed < ticks:
                    pay = stream.share_of(index, ticks) - stream.share_of(index, ticks - missed)
                    yield stream, index, missed, pay

    async def _require_due(self, ended_at: int) -> None:
        if not ended_at:
            raise ConfigError(
                Reason.REFUND_NOT_DUE,
                f"Execution 0x{self.execution.hex()} is still running. To stop paying for its stream, cancel it "
                "with `hourglass workflow cancel`.",
            )
        left_s = ended_at + self.bill.rate.window_s - (await self.meter.chain.head()).timestamp
        if left_s > 0:
            raise ConfigError(
                Reason.REFUND_NOT_DUE,
                f"Aggregators may settle the last ticks of execution 0x{self.execution.hex()} for another "
                f"{left_s:,} seconds. Run the command again after that.",
            )


@dataclass(frozen=True, slots=True)
class EarnedShare:
    """A share, and the phase that earned it."""

    execution: ExecutionId
    phase: PhaseIndex
    name: str
    share: Share

    def as_row(self) -> dict[str, object]:
        """Return the display fields of a claim that `collect` has returned."""
        outcome = {"claimed": self.share.call is not None, "share": self.share.amount}
        return {"phase": self.phase, "name": self.name, **outcome, "outcome": self.share.outcome}


async def read_claims(
    shares: PhaseShares, phases: Iterable[PhaseIndex], bill: StreamBill | None
) -> list[EarnedShare]:
    """Return the operator's share of each phase, followed by its shares of that phase's ticks."""
    return await _add_names(shares, await _read_unnamed(shares, phases, bill))


async def _read_unnamed(
    shares: PhaseShares, phases: Iterable[PhaseIndex], bill: StreamBill | None
) -> list[EarnedShare]:
    claims = []
    for index in phases:
        unnamed = [await shares.read(index)]
        if bill is not None:
            streams = (stream for stream in bill.streams if stream.id.phase == index)
            unnamed += [await bill.read_share(stream, shares.operator) for stream in streams]
        if unnamed[1:] and unnamed[0] == UNSETTLED:
            unnamed[0] = Share(
                "not settled: no fee for the final result. The stream's ticks are paid separately"
            )
        claims += [EarnedShare(shares.execution, index, "", share) for share in unnamed]
    return claims


async def _add_names(shares: PhaseShares, claims: Iterable[EarnedShare]) -> list[EarnedShare]:
    definition = (await fetch_execution_workflow(shares.vault.chain, shares.execution)).definition
    return [replace(claim, name=definition.phases[claim.phase].name) for claim in claims]


async def find_unclaimed(vault: EarlierVault, operator: Address, first: BlockNumber) -> list[EarnedShare]:
    """Return the operator's unclaimed shares of the phases and ticks that were settled from block `first` on."""
    last = (await vault.chain.head()).number
    meter = await StreamMeter.of_vault(vault)
    streams = set() if meter is None else await meter.unclaimed_streams(operator, first, last)
    phases: dict[ExecutionId, list[PhaseIndex]] = {}
    for execution, phase in sorted(await vault.unclaimed_phases(operator, first, last) | streams):
        phases.setdefault(execution, []).append(phase)
    streaming = {execution for execution, _ in streams}
    claims = []
    for execution, indices in phases.items():
        try:
            bill = await StreamBill.find(vault, execution) if execution in streaming else None
        except ChainError as error:
            if error.reason not in PER_SHARE_ERRORS:
                raise
            claims.append(EarnedShare(execution, indices[0], "", Share("").declined(error)))
            bill = None
        shares = PhaseShares(vault, execution, operator)
        unnamed = await _read_unnamed(shares, indices, bill)
        # Anyone can settle a phase of a workflow that cannot be decoded, but this operator has not signed it.
        claims += await _add_names(shares, unnamed) if any(claim.share.call for claim in unnamed) else unnamed
    return [claim for claim in claims if claim.share.call or claim.share.is_declined]


def decline_unprofitable(claims: Iterable[EarnedShare], gas_price_wei: int) -> list[EarnedShare]:
    """Decline the shares in ether that are worth less than the gas for claiming them."""
    return [
        replace(claim, share=claim.share.declined("it is worth less than its gas"))
        if claim.share.wei is not None and claim.share.wei < BATCHED_CLAIM_GAS * gas_price_wei
        else claim
        for claim in claims
    ]
