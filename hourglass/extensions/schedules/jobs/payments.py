"""Payments of schedules of the first release, which owe this aggregator for what it has started for events.

They pay once operators have certified a result, if their owner has left them enough. The chain tells what was started
and paid for: also what was mined after a restart, or while the endpoint was behind.
"""

import asyncio
from collections.abc import Coroutine, Iterable
from dataclasses import dataclass, field
from typing import Any

import structlog

from aggregator.leader_rotation import PAYMENT, Progress
from aggregator.session_driver import SendCall
from aggregator.work.base import Work
from hourglass.chain.calls import Receipt
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.port import Begun, EventSchedule, NotStarted, Schedules
from hourglass.workflow.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address

MOST_UNPAID = 5
"""Starts that a stranger's schedule of the first release may owe: its owner can withdraw the deposit first."""

log = structlog.get_logger(__name__)


@dataclass(slots=True, eq=False)
class OwedPayment:
    """What a schedule may owe for one start."""

    begun: Begun
    progress: Progress
    is_paid: bool = False


@dataclass(eq=False, kw_only=True)
class PaymentWork(Work[OwedPayment]):
    """Every aggregator has its own starts paid, so nobody waits for a turn."""

    at_once = 32

    name: str = "payments"
    schedules: Schedules
    send: SendCall
    owed: dict[Begun, OwedPayment] = field(default_factory=dict)
    _watched: tuple[EventSchedule, ...] = ()
    _listed: asyncio.Event = field(default_factory=asyncio.Event)

    def unpaid(self, schedule: Address) -> int:
        """How many of the latest starts the schedule has not paid for, or will never pay for."""
        return sum(one.begun.schedule == schedule and not one.is_paid for one in self.owed.values())

    def expect(self, schedule: Address, receipt: Receipt) -> None:
        """The schedule owes for this start."""
        for one in receipt.events:
            if isinstance(one.event, WorkflowExecutionStarted):
                begun = Begun(schedule, one.event.execution_id)
                self.owed.setdefault(begun, OwedPayment(begun, Progress(self.now, PAYMENT)))

    def watch(self, schedules: Iterable[EventSchedule]) -> None:
        """See what these owe now."""
        self._watched = tuple(schedules)
        self._listed.set()

    def reads(self) -> Iterable[Coroutine[Any, Any, None]]:
        """What was started, and paid for."""
        return (self._follow(),)

    async def _follow(self) -> None:
        while True:
            await self._listed.wait()
            self._listed.clear()
            if self._watched:
                await self._look()

    async def _look(self) -> None:
        try:
            begun = dict.fromkeys(await self.schedules.begun(self._watched, self.turns.me))
        except ChainError as error:
            log.debug("schedules are asked for payments later", reason=error.reason.code, detail=error.detail)
            return
        kept = {one: owed for one, owed in self.owed.items() if not owed.progress.looks and one not in begun}
        unpaid = (one for one in begun if not one.is_paid)
        self.owed = kept | {
            one: self.owed.get(one) or OwedPayment(one, Progress(self.now, PAYMENT)) for one in unpaid
        }
        for owed in self.owed.values():
            # A reorg may have taken a payment back: its event would be here otherwise.
            owed.is_paid = owed.is_paid and owed.progress.next_try > self.now
        self.news.set()

    def due(self) -> Iterable[OwedPayment]:
        """All that is owed."""
        return self.owed.values()

    async def do(self, one: OwedPayment) -> None:
        """Call for the payment. Before there is a result, and where nothing is left, there is none to be had."""
        ready = await self.schedules.prepare_payment(one.begun, self.turns.me)
        if isinstance(ready, NotStarted) and not ready.is_over:
            one.progress.refused(self.now, ready.detail)
            return
        if not isinstance(ready, NotStarted) and not self.stopping.is_set():
            await self.send(ready)
            one.is_paid = True
        one.progress.done(self.now)
