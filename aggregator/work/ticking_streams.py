"""Finds the streams that are producing values, so that jobs need not poll the chain to learn that they still run.

Agents follow the chain through their own endpoints, and stop signing when an execution ends. A stream therefore stops
ticking even if this node's endpoint omits the event.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from aggregator.session_driver import SessionDriver
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.loop_time import loop_time
from hourglass.workflow.identifiers import ExecutionId

CACHE_TTL_S = 1.0


@dataclass(slots=True)
class TickingStreams:
    """A view of a node's open sessions. Use it only from the event loop."""

    drivers: Mapping[ObservationSlot, SessionDriver] = field(default_factory=dict)
    _executions: frozenset[ExecutionId] = frozenset()
    _expires_at: float = float("-inf")

    def is_ticking(self, slot: ObservationSlot) -> bool:
        """Return True if the stream's next value is not overdue, and no alarm is ending the stream."""
        driver = self.drivers.get(slot)
        health = None if driver is None else driver.stream_health()
        if health is None or health["state"] != "running":
            return False
        return "alarm" not in health or health["alarm"]["ends_in_s"] > 0

    def executions(self) -> frozenset[ExecutionId]:
        """Return the executions that had a ticking stream within the last second."""
        if (now := loop_time()) >= self._expires_at:
            self._executions = frozenset(slot.execution_id for slot in self.drivers if self.is_ticking(slot))
            self._expires_at = now + CACHE_TTL_S
        return self._executions
