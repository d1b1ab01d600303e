"""Reads what an execution has paid an `AtCostVault`, and sends its refund."""

from dataclasses import dataclass, replace
from typing import Any

from hourglass.chain.executions.execution_workflow import fetch_execution_workflow
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.recounts import Recounts, StreamId
from hourglass.chain.fees.terms import AGGREGATORS_BPS, Terms
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.fees.vault import Escrow
from hourglass.chain.port import PhaseView
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ConfigError, RevertedError
from hourglass.operations.payer import Payer
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import unknown_name_error
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ZERO_ADDRESS, Attempt, BlockNumber, ExecutionId, PhaseIndex
from hourglass.workflow.streams.series import interval_of

BPS = 10_000


@dataclass(frozen=True, slots=True)
class StreamCharge:
    """The ticks of one attempt of a stream."""

    name: str
    attempt: int
    phase: PhaseView
    interval_s: int
    due_ticks: int
    charged_ticks: int | None
    """None while the stream ticks. Its result charges the ticks that were due."""
    is_uncounted: bool = True
    """True if neither a result nor a recount has charged the stream."""


@dataclass(frozen=True, slots=True)
class ExecutionBill:
    """An execution's lock, and its streams."""

    vault: AtCostVault
    execution: ExecutionId
    escrow: Escrow
    terms: Terms
    is_running: bool
    refund_due_at: int | None
    definition: WorkflowDefinition
    streams: tuple[StreamCharge, ...]
    with_earlier_fields: bool
    """True if the totals and the rows include the fields that scripts know from an earlier vault."""

    @classmethod
    async def read(
        cls, vault: AtCostVault, execution: ExecutionId, with_earlier_fields: bool
    ) -> ExecutionBill:
        """Read an execution's bill. Raises ConfigError if the execution paid nothing to this vault."""
        escrow = await vault.escrow(execution)
        view = await vault.chain.execution(execution)
        if escrow is None or view is None:
            raise unknown_name_error(
                f"Execution 0x{execution.hex()} paid nothing to the fee vault {vault.address}."
            )
        definition = (await fetch_execution_workflow(vault.chain, execution)).definition
        return cls(
            vault,
            execution,
            escrow,
            await vault.terms_of(execution),
            view.status is ExecutionStatus.RUNNING,
            await Recounts(vault).refund_due_at(execution),
            definition,
            tuple(await _read_streams(vault, execution, definition)),
            with_earlier_fields,
        )

    async def summary(self) -> dict[str, object]:
        """Return the bill's totals, as display fields."""
        amount = ETHER.format_amount
        events = await self._read_events()

        def total(event: str, field: str) -> int:
            return sum(int(fields[field]) for fields in events[event])

        fees = total("ResultPaid", "fees") + total("Recounted", "change") - total("Rebated", "amount")
        # Until the refund, the deposit holds what a recount took back from the rebate's part.
        fees = max(0, fees) if self.escrow.amount else fees + total("RebateReturned", "amount")
        gas = total("ResultPaid", "gas") + total("GasPaid", "amount")
        margin = total("ResultPaid", "margin")
        fields: dict[str, object] = {
            "state": "running" if self.is_running else "settling" if self.refund_due_at else "refunded",
            "payer": str(self.escrow.payer),
            "locked at the start": amount(total("Locked", "amount")),
            "fees": amount(fees),
            "gas": amount(gas),
            "for the aggregators' other gas": amount(margin),
            "cost so far": amount(fees + gas + margin),
            "returned": amount(total("EscrowReturned", "amount")),
            "deposit left": amount(self.escrow.amount),
        }
        if self.refund_due_at:
            fields["refund from"] = format_timestamp(self.refund_due_at)
        if not any(phase.is_stream for phase in self.definition.phases):
            return fields
        fields |= self._stream_fields()
        if self.with_earlier_fields:
            fields |= await self._earlier_fields(fees, events["RefundPending"])
        return fields

    async def _earlier_fields(self, charged_wei: int, holds: list[dict[str, Any]]) -> dict[str, object]:
        unused_fees_wei = max(0, await self._read_locked_fees_wei() - charged_wei)
        timeout_s = min(phase.timeout_s for phase in self.definition.phases if phase.is_stream)
        if due_at := self.refund_due_at or (holds[-1]["dueAt"] if holds else None):
            refund_from = format_timestamp(due_at)
        else:
            # An execution that has ended without a hold was refunded at once.
            refund_from = f"{self.terms.window_s if self.is_running else 0:,} s after the execution ends"
        return {
            # Charged fees leave the deposit at once, and need no claim.
            "not yet claimed": ETHER.format_amount(0),
            "of that, set aside for gas": ETHER.format_amount(max(0, self.escrow.amount - unused_fees_wei)),
            # An attempt is charged when it ends, which is at its timeout at the latest.
            "settled every": f"{timeout_s:,} s",
            "refund from": refund_from,
        }

    async def _read_locked_fees_wei(self) -> int:
        """Return the part of the start's lock that was for fees. The vault reports only its sum with the gas."""
        terms = self.terms
        if terms.pricer != ZERO_ADDRESS:
            *_, phase_fee, _amount = await self.vault.read_one("escrowOf", self.execution)
            terms = replace(terms, phase_fee=phase_fee)
        return terms.most_fees(self.definition)

    def _stream_fields(self) -> dict[str, object]:
        amount = ETHER.format_amount
        price = self.terms.tick_price
        charged = [(stream.charged_ticks or 0, stream.interval_s) for stream in self.streams]
        is_open = self.is_running or self.refund_due_at is not None
        ticking = [stream for stream in self.streams if stream.is_uncounted and is_open]
        return {
            "price per second": amount(self.terms.second_fee),
            "price per tick": amount(self.terms.tick_fee),
            "seconds settled": sum(ticks * interval_s for ticks, interval_s in charged),
            "price of those seconds": amount(sum(ticks * price(interval_s) for ticks, interval_s in charged)),
            "due, not yet charged": amount(
                sum(stream.due_ticks * price(stream.interval_s) for stream in ticking)
            ),
        }

    async def _read_events(self) -> dict[str, list[dict[str, Any]]]:
        chain = self.vault.chain
        phase = await chain.phase(self.execution, PhaseIndex(0))
        last = (await chain.head()).number
        # The first phase's block is the execution's, unless that phase waited or was retried.
        for first in (phase.started_block if phase else BlockNumber(0), await chain.start_block()):
            if first and [event async for event in self.vault.events("Locked", first, first, self.execution)]:
                break
        names = "Locked", "ResultPaid", "Recounted", "Rebated", "GasPaid", "RefundPending", "EscrowReturned"
        return {
            name: [event async for event in self.vault.events(name, first, last, self.execution)]
            for name in (*names, "RebateReturned")
        }

    async def operator_rows(self) -> list[dict[str, object]]:
        """Return each stream's ticks, and each operator's pay for them if it missed none, as display rows.

        This vault credits every charged tick to each operator, and deducts absences only from a table's payout, which
        needs no claim.
        """
        rows: list[dict[str, object]] = []
        operators_bps = BPS - AGGREGATORS_BPS - self.terms.protocol_bps
        for stream in self.streams:
            table = await self.vault.chain.operator_table(
                stream.phase.operator_set, stream.phase.reference_timestamp
            )
            ticks = stream.due_ticks if stream.charged_ticks is None else stream.charged_ticks
            pay = ticks * self.terms.tick_price(stream.interval_s) * operators_bps // BPS
            earlier: dict[str, object] = {}
            if self.with_earlier_fields:
                earlier = {
                    "signed": stream.charged_ticks or 0,
                    "missed": 0,
                    "unclaimed": ETHER.format_amount(0),
                }
            rows += [
                {
                    "phase": stream.name,
                    "attempt": stream.attempt,
                    "operator": str(operator.address),
                    "due": stream.due_ticks,
                    "charged": stream.charged_ticks or 0,
                    "earned": ETHER.format_amount(pay * operator.weights[0] // table.total_weights[0]),
                    **earlier,
                }
                for operator in table.operators
            ]
        return rows

    async def refund(self, payer: Payer) -> list[dict[str, object]]:
        """Return the rest of the lock to the execution's payer. Return a row for it, unless nothing was left.

        Raises ConfigError(REFUND_NOT_DUE) while the execution runs, or its ticks can be recounted.
        """
        execution = f"0x{self.execution.hex()}"
        if self.is_running:
            raise ConfigError(
                Reason.REFUND_NOT_DUE,
                f"Execution {execution} is still running. To stop paying for it, cancel it with `hourglass workflow "
                "cancel`.",
            )
        if self.refund_due_at is None:
            return []
        if (left_s := self.refund_due_at - (await payer.chain.head()).timestamp) > 0:
            raise ConfigError(
                Reason.REFUND_NOT_DUE,
                f"Aggregators may recount the ticks of execution {execution} for another {left_s:,} seconds. They then "
                "send the refund, or you can run the command again.",
            )
        await payer.send(Recounts(self.vault).build_refund_call(self.execution), "Refunding the deposit")
        returned = sum(int(event["amount"]) for event in (await self._read_events())["EscrowReturned"][-1:])
        return [{"for": "unused time and gas", "refund": ETHER.format_amount(returned or self.escrow.amount)}]


async def _read_streams(
    vault: AtCostVault, execution: ExecutionId, definition: WorkflowDefinition
) -> list[StreamCharge]:
    streams = []
    for index, phase in enumerate(definition.phases):
        view = await vault.chain.phase(execution, PhaseIndex(index)) if phase.is_stream else None
        if view is None or not view.started_at:
            continue
        interval_s = interval_of(phase)
        for attempt in range(1, view.attempt + 1):
            try:
                charge = await Recounts(vault).charge(
                    StreamId(execution, PhaseIndex(index), Attempt(attempt))
                )
            except RevertedError as error:
                if error.error_name != "StreamNotOver":
                    raise
                due_ticks = -(-(min(view.as_of + 1, view.deadline) - view.started_at) // interval_s)
                streams.append(StreamCharge(phase.name, attempt, view, interval_s, due_ticks, None))
            else:
                counts = charge.due_ticks, charge.ticks, not (charge.ticks or charge.is_recounted)
                streams.append(StreamCharge(phase.name, attempt, view, interval_s, *counts))
    return streams
