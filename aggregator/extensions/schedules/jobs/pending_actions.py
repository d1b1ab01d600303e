"""Delays a watcher's next execution until its last action has been delivered on the source chain.

The first tick reads the execution's start block. Before the delivery, it would raise the same alarm again.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from aggregator.sources.phases import PhaseSource
from hourglass.chain.loop_time import loop_time
from hourglass.common.bounded_cache import BoundedCache
from hourglass.extensions.schedules.contracts.listing import MAX_TRACKED
from hourglass.extensions.schedules.contracts.port import Schedules
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.execution.watching import is_watcher
from hourglass.workflow.identifiers import Address, ExecutionId

MAX_DELIVERY_WAIT_S = 180.0
"""The longest delay of a start, so that a stuck delivery cannot stop a watcher."""


@dataclass(slots=True)
class PendingActions:
    """Finds the time-based schedules whose next start must wait."""

    schedules: Schedules
    source: PhaseSource
    delivery_checks: Sequence[Callable[[ExecutionId], bool]]
    _deadlines: BoundedCache[ExecutionId, float] = field(default_factory=lambda: BoundedCache(MAX_TRACKED))

    async def delays_start(self, schedule: Address) -> bool:
        """Return True if the schedule's watcher has ended, and a delivery may still follow. Raises ChainError."""
        last = await self.schedules.last_execution(schedule)
        if last is None or not any(may_deliver(last) for may_deliver in self.delivery_checks):
            return False
        if last not in self._deadlines:
            execution = await self.source.chain.execution(last)
            if execution is None or execution.status is ExecutionStatus.RUNNING:
                return False  # The start skips an occurrence, or replaces an overdue execution.
            if not is_watcher((await self.source.workflow(execution.workflow_id)).definition):
                return False
            self._deadlines[last] = loop_time() + MAX_DELIVERY_WAIT_S
        return loop_time() < self._deadlines[last]
