"""Builds the jobs for an `AtCostVault`, and connects them to each other."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Self

from aggregator.attempt.session import PhaseSession
from aggregator.extension import Job
from aggregator.extensions.fees.attendance import Attendance
from aggregator.extensions.fees.corrections import CorrectionWork
from aggregator.extensions.fees.payouts import PayoutWork
from aggregator.extensions.fees.records import FeeRecords
from aggregator.extensions.fees.recounts import RecountWork
from aggregator.extensions.fees.refunds import LockRefundWork
from aggregator.extensions.fees.tick_recorder import TickRecorder
from aggregator.extensions.fees.vault_watch import VaultWatch
from aggregator.leader_rotation import LeaderRotation
from aggregator.session_driver import SendCall, SessionDependencies
from aggregator.work.ticking_streams import TickingStreams
from hourglass.chain.port import Chain
from hourglass.workflow.execution.events import PhaseCompleted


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
        edges: SessionDependencies,
        send: SendCall,
        ticking: TickingStreams,
        find_session: Callable[[PhaseCompleted], PhaseSession | None],
        records: FeeRecords,
        stopping: asyncio.Event,
    ) -> Self:
        """Build the jobs. Pass the streams' attestations and decisions to `recounts.recorder`."""
        common: dict[str, Any] = {"chain": chain, "turns": turns, "stopping": stopping}
        watch = VaultWatch(attendance=Attendance(records, chain, edges, find_session), **common)
        recounts = RecountWork(
            watch=watch,
            recorder=TickRecorder(records, edges),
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
