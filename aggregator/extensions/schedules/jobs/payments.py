"""The aggregator job that collects gas reimbursements from event schedules of the contract's first release.

These schedules reimburse a start only after operators have certified a result, and only if enough deposit remains. The
job finds outstanding payments in the chain's logs. It therefore also finds starts that were mined while the node was
down or its RPC endpoint lagged.
"""

import asyncio
from collections.abc import Coroutine, Iterable
from dataclasses import dataclass, field
from typing import Any

import structlog

from aggregator.session_driver import SendCall
from aggregator.work.base import Work
from aggregator.work.retries import RetryState
from aggregator.work.retry_policies import PAYMENT_RETRY_POLICY
from hourglass.chain.calls import Receipt
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.port import (
    EventSchedule,
    Schedules,
    StartedExecution,
    StartRejection,
)
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address

MAX_UNPAID_STARTS = 5
"""Maximum number of unreimbursed starts that the aggregator allows a third party's schedule.

The limit applies to event schedules from the contract's first release. These schedules pay only after an execution has
a result. The owner could withdraw the deposit before then, and never pay.
"""

log = structlog.get_logger(__name__)


@dataclass(slots=True, eq=False)
class PendingPayment:
    """The reimbursement that a schedule may owe for one start."""

    begun: StartedExecution
    progress: RetryState
    is_paid: bool = False


@dataclass(eq=False, kw_only=True)
class PaymentWork(Work[PendingPayment]):
    """Claims this aggregator's reimbursements. Each aggregator claims its own, so there is no leader rotation."""

    max_concurrency = 32

    name: str = "payments"
    schedules: Schedules
    send: SendCall
    owed: dict[StartedExecution, PendingPayment] = field(default_factory=dict)
    _watched: tuple[EventSchedule, ...] = ()
    _needs_refresh: asyncio.Event = field(default_factory=asyncio.Event)

    def count_unpaid_starts(self, schedule: Address) -> int:
        """Count the recent starts that the schedule has not reimbursed."""
        return sum(
            payment.begun.schedule == schedule and not payment.is_paid for payment in self.owed.values()
        )

    def record_start(self, schedule: Address, receipt: Receipt) -> None:
        """Record that the schedule owes a reimbursement for the start in `receipt`."""
        for logged in receipt.events:
            if isinstance(logged.event, WorkflowExecutionStarted):
                begun = StartedExecution(schedule, logged.event.execution_id)
                self.owed.setdefault(begun, PendingPayment(begun, RetryState(self.now, PAYMENT_RETRY_POLICY)))

    def watch(self, schedules: Iterable[EventSchedule]) -> None:
        """Set the schedules to watch, and trigger a refresh of their outstanding payments."""
        self._watched = tuple(schedules)
        self._needs_refresh.set()

    def background_pollers(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the background task that reads starts and payments from the chain."""
        return (self._poll_payments(),)

    async def _poll_payments(self) -> None:
        while True:
            await self._needs_refresh.wait()
            self._needs_refresh.clear()
            if self._watched:
                await self._refresh()

    async def _refresh(self) -> None:
        try:
            begun = dict.fromkeys(await self.schedules.started_executions(self._watched, self.turns.me))
        except ChainError as error:
            log.debug("schedules are asked for payments later", reason=error.reason.code, detail=error.detail)
            return
        kept = {
            started: owed
            for started, owed in self.owed.items()
            if not owed.progress.rechecks and started not in begun
        }
        unpaid = (started for started in begun if not started.is_paid)
        self.owed = kept | {
            started: self.owed.get(started)
            or PendingPayment(started, RetryState(self.now, PAYMENT_RETRY_POLICY))
            for started in unpaid
        }
        for owed in self.owed.values():
            # The payment has no `Paid` log, so a reorg may have removed it. Treat it as unpaid once its recheck is due.
            owed.is_paid = owed.is_paid and owed.progress.next_try > self.now
        self.wakeup.set()

    def pending_items(self) -> Iterable[PendingPayment]:
        """Return all outstanding payments."""
        return self.owed.values()

    def fairness_group(self, payment: PendingPayment) -> Address:
        """Group by schedule, so that one schedule's payments cannot delay another's."""
        return payment.begun.schedule

    async def process_item(self, payment: PendingPayment) -> None:
        """Claim a payment. Retry later if the execution has no result yet or the schedule cannot pay."""
        ready = await self.schedules.prepare_payment(payment.begun, self.turns.me)
        if isinstance(ready, StartRejection) and not ready.is_over:
            payment.progress.record_rejection(self.now, ready.detail)
            return
        if not isinstance(ready, StartRejection) and not self.stopping.is_set():
            await self.send(ready)
            payment.is_paid = True
        payment.progress.mark_done(self.now)
