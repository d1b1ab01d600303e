"""Names the event of each execution that has just missed a phase, however old the event is and whoever retried it."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial

from aggregator.leader_rotation import retry_forever
from hourglass.chain.executions.starting_event import find_starting_event
from hourglass.chain.port import Chain
from hourglass.extensions.schedules.contracts.port import Occurrence
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.starting_event import decode_event_payload

MAX_QUEUED = 10_000


@dataclass(slots=True)
class FailedExecutions:
    """Looks up the events of watched schedules' failed executions. Must only be used from the event loop."""

    chain: Chain
    known_execution: Callable[[ExecutionId], ExecutionState | None]
    is_watched: Callable[[Address], bool]
    """Returns True for a schedule whose events this node starts. A schedule that is watched later catches up itself."""
    on_found: Callable[[Occurrence], None]
    _ended: asyncio.Queue[ExecutionId] = field(default_factory=partial(asyncio.Queue, MAX_QUEUED))

    def record_end(self, execution_id: ExecutionId) -> None:
        """Queue an execution that has ended, unless it is known to need no lookup."""
        known = self.known_execution(execution_id)
        if (
            known is None or (self.is_watched(known.initiator) and _has_missed_phase(known))
        ) and not self._ended.full():
            self._ended.put_nowait(execution_id)

    async def run(self) -> None:
        """Look up the queued executions until cancelled."""
        while True:
            execution_id = await self._ended.get()
            found = await retry_forever(
                partial(self._find_event, execution_id), what="the event of a failure"
            )
            if found is not None:
                self.on_found(found)

    async def _find_event(self, execution_id: ExecutionId) -> Occurrence | None:
        execution = self.known_execution(execution_id) or await self.chain.execution(execution_id)
        if execution is None or not self.is_watched(execution.initiator):
            return None
        claimed = decode_event_payload(execution.payload)
        located = None if claimed is None else await find_starting_event(self.chain, claimed)
        return None if located is None else Occurrence(execution.initiator, located[1], located[0])


def _has_missed_phase(execution: ExecutionState) -> bool:
    return execution.status is ExecutionStatus.FAILED or any(
        phase.given_up or (phase.status is PhaseStatus.SKIPPED and phase.started is not None)
        for phase in execution.phases.values()
    )
