"""Delays a watcher's next execution while its last action is on its way to a consumer that would accept a second.

The first tick reads the execution's start block. Before the delivery, it would raise the same alarm again, and anyone
could deliver the second certified response.
"""

from collections.abc import Awaitable, Callable, Sequence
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
DELIVERY_POLL_S = 2.0
"""Seconds between two tries of a start that waits for a delivery."""


@dataclass(slots=True)
class PendingActions:
    """Finds the time-based schedules whose next start must wait."""

    schedules: Schedules
    source: PhaseSource
    delivery_checks: Sequence[Callable[[ExecutionId], Awaitable[bool]]]
    _deadlines: BoundedCache[ExecutionId, float] = field(default_factory=lambda: BoundedCache(MAX_TRACKED))

    async def delays_start(self, schedule: Address) -> bool:
        """Return True if the schedule's watcher has ended, and its action could be repeated. Raises ChainError."""
        last = await self.schedules.last_execution(schedule)
        if last is None or loop_time() >= self._deadlines.get(last, float("inf")):
            return False
        if not any([await could_repeat(last) for could_repeat in self.delivery_checks]):
            return False
        if last not in self._deadlines:
            if not await self._is_ended_watcher(last):
                return False
            self._deadlines[last] = loop_time() + MAX_DELIVERY_WAIT_S
        return True

    async def _is_ended_watcher(self, execution_id: ExecutionId) -> bool:
        execution = await self.source.chain.execution(execution_id)
        if execution is None or execution.status is ExecutionStatus.RUNNING:
            return False  # The start skips an occurrence, or replaces an overdue execution.
        return is_watcher((await self.source.workflow(execution.workflow_id)).definition)
