"""The aggregator extension that settles paid streams."""

from collections.abc import Mapping, Sequence

from aggregator.extension import Extension, Job, NodeCore
from hourglass.chain.calls import Call
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.extensions.fees.earlier.calls import CloseBill, CorrectPeriod, MeterCall, SettlePeriod
from hourglass.extensions.fees.earlier.meters import Meters
from hourglass.extensions.fees.earlier.refunds import RefundWork
from hourglass.extensions.fees.earlier.settlements import SettlementWork


class StreamFeesExtension(Extension):
    """Aggregator extension for stream fees. It finds the meter through the state machine's fee vault.

    Args:
        meters: Finds the meters. Without it, the extension runs no jobs.
    """

    def __init__(self, meters: Meters | None, core: NodeCore) -> None:
        self._causes = core.source.causes
        self._jobs: Sequence[Job] = ()
        if meters is None:
            return
        send = core.order.send_deferred
        refunds = RefundWork(
            turns=core.turns,
            stopping=core.stopping,
            chain=core.chain,
            meters=meters,
            send=send,
            ticking=core.ticking,
        )
        settlements = SettlementWork(
            turns=core.turns,
            stopping=core.stopping,
            refunds=refunds,
            edges=core.edges,
            send=send,
            ticking=core.ticking,
        )
        core.streams.attested.connect(settlements.add_attestation)
        core.streams.decided.connect(settlements.add_decision)
        self._jobs = settlements, refunds

    def jobs(self) -> Sequence[Job]:
        """Return the settlement job and the refund job."""
        return self._jobs

    def transaction_labels(self) -> Mapping[type[Call], str]:
        """Return the labels of the meter's transactions."""
        return {SettlePeriod: "settle_stream", CorrectPeriod: "correct_stream", CloseBill: "refund_stream"}

    async def classify_sponsor(self, call: Call) -> TransactionCause | None:
        """Return the sponsor category of the execution that a meter call belongs to, or None for any other call."""
        if not isinstance(call, MeterCall):
            return None
        started = await self._causes.sponsorship_of(call.execution)
        return TransactionCause.STRANGER if started is None else started.cause
