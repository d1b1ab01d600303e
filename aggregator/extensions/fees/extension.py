"""The aggregator extension that keeps the accounts of fee vaults up to date."""

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Self

from prometheus_client.metrics_core import Metric as Family

from aggregator.attempt.session import PhaseSession
from aggregator.extension import Extension, Job, NodeCore
from aggregator.extensions.fees import calls
from aggregator.extensions.fees.attendance import Attendance
from aggregator.extensions.fees.calls import CloseBill, CorrectPeriod, SettlePeriod
from aggregator.extensions.fees.corrections import CorrectionWork
from aggregator.extensions.fees.earlier.refunds import RefundWork
from aggregator.extensions.fees.earlier.settlements import SettlementWork
from aggregator.extensions.fees.lock_refunds import LockRefundWork
from aggregator.extensions.fees.metrics import overdue_family
from aggregator.extensions.fees.payouts import PayoutWork
from aggregator.extensions.fees.record_store import RecordStore
from aggregator.extensions.fees.records import FeeRecords
from aggregator.extensions.fees.recounts import RecountWork
from aggregator.extensions.fees.tick_recorder import TickRecorder
from aggregator.extensions.fees.vault_watch import VaultWatch
from aggregator.leader_rotation import LeaderRotation
from aggregator.session_driver import SendCall, SessionDependencies
from aggregator.work.ticking_streams import TickingStreams
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.calls import Call
from hourglass.chain.port import Chain
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.extensions.fees.earlier.meter import Meters
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.identifiers import Tick


@dataclass(frozen=True, slots=True)
class VaultJobs:
    """The jobs of one aggregator."""

    watch: VaultWatch
    recounts: RecountWork
    refunds: LockRefundWork
    payouts: PayoutWork
    corrections: CorrectionWork

    @classmethod
    def build(
        cls,
        *,
        chain: Chain,
        turns: LeaderRotation,
        dependencies: SessionDependencies,
        send: SendCall,
        ticking: TickingStreams,
        find_session: Callable[[PhaseCompleted], PhaseSession | None],
        records: FeeRecords,
        stopping: asyncio.Event,
    ) -> Self:
        """Build the jobs. Pass the streams' attestations and decisions to `recounts.recorder`."""
        common: dict[str, Any] = {"chain": chain, "turns": turns, "stopping": stopping}
        watch = VaultWatch(attendance=Attendance(records, chain, dependencies, find_session), **common)
        recounts = RecountWork(
            watch=watch,
            recorder=TickRecorder(records, dependencies, searched_until=lambda: watch.searched_until),
            find_session=find_session,
            send=send,
            ticking=ticking,
            **common,
        )
        refunds = LockRefundWork(recounts=recounts, send=send, **common)
        payouts = PayoutWork(watch=watch, send=send, **common)
        corrections = CorrectionWork(watch=watch, send=send, **common)
        watch.refund_found.connect(refunds.add_lock)
        watch.pool_found.connect(payouts.add_pool)
        watch.report_found.connect(corrections.add_report)
        return cls(watch, recounts, refunds, payouts, corrections)

    @property
    def all(self) -> Sequence[Job]:
        """The jobs, for `Extension.jobs`."""
        return self.watch, self.recounts, self.refunds, self.payouts, self.corrections


class FeesExtension(Extension):
    """Aggregator extension for fees. It serves every vault that the state machine has used.

    Args:
        meters: Finds the meters of earlier vaults. Without it, the extension runs no jobs.
        store: The place for the records of attendance. Without it, a restart loses them.
    """

    def __init__(self, meters: Meters | None, store: RecordStore | None, core: NodeCore) -> None:
        self._causes = core.source.causes
        self._jobs: Sequence[Job] = ()
        self._at_cost: VaultJobs | None = None
        if meters is not None:
            self._at_cost = _build_at_cost_jobs(store, core)
            self._jobs = *_build_earlier_jobs(meters, core), *self._at_cost.all

    def jobs(self) -> Sequence[Job]:
        """Return the jobs for both kinds of vault."""
        return self._jobs

    def transaction_labels(self) -> Mapping[type[Call], str]:
        """Return the labels of the transactions for fees."""
        return {
            SettlePeriod: "settle_stream",
            CorrectPeriod: "correct_stream",
            CloseBill: "refund_stream",
            calls.Recount: "recount_stream",
            calls.Refund: "refund_lock",
            calls.SealPool: "seal_pool",
            calls.PayOut: "pay_out",
            calls.CorrectAbsences: "correct_absences",
            calls.ForfeitShares: "forfeit_shares",
        }

    async def classify_sponsor(self, call: Call) -> TransactionCause | None:
        """Return the sponsor category of the execution that a call belongs to, or None for another extension's call.

        A pool pays for its own calls, whoever has filled it. No third party can use up the budget for them.
        """
        if not isinstance(call, calls.VaultCall):
            return None
        if call.execution is None:
            return TransactionCause.CREATOR
        started = await self._causes.sponsorship_of(call.execution)
        return TransactionCause.STRANGER if started is None else started.cause

    def metrics(self) -> Iterable[Family]:
        """Return how long payouts and refunds are overdue."""
        if (jobs := self._at_cost) is None:
            return (overdue_family(0, (), ()),)
        payouts = (pool.owed_since for pool in jobs.payouts.pools.values())
        refunds = (lock.owed_since for lock in jobs.refunds.locks.values())
        return (overdue_family(jobs.watch.chain_time, payouts, refunds),)


def _build_at_cost_jobs(store: RecordStore | None, core: NodeCore) -> VaultJobs:
    name = f"{core.chain.chain_id}-{core.chain.state_machine.hex()}-{core.turns.me.hex()}.records"
    records = FeeRecords(store, name)
    records.load()
    jobs = VaultJobs.build(
        chain=core.chain,
        turns=core.turns,
        dependencies=core.edges,
        send=core.order.send_deferred,
        ticking=core.ticking,
        find_session=partial(_find_session, core),
        records=records,
        stopping=core.stopping,
    )
    core.streams.attested.connect(jobs.recounts.recorder.add_attestation)
    core.streams.decided.connect(jobs.recounts.recorder.add_decision)
    return jobs


def _find_session(core: NodeCore, result: PhaseCompleted) -> PhaseSession | None:
    attempt = result.execution_id, result.phase_index, result.attempt
    slot = ObservationSlot(core.chain.chain_id, core.chain.state_machine, *attempt, Tick(0))
    driver = core.phases.drivers.get(slot) or core.phases.closed_sessions.get(slot)
    return None if driver is None else driver.session


def _build_earlier_jobs(meters: Meters, core: NodeCore) -> Sequence[Job]:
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
        dependencies=core.edges,
        send=send,
        ticking=core.ticking,
    )
    core.streams.attested.connect(settlements.add_attestation)
    core.streams.decided.connect(settlements.add_decision)
    return settlements, refunds
