"""Names the event of each execution that has just missed a phase, however old the event is and whoever retried it.

A timer's execution has no event and gets no successor, so the owed calls that it has missed are reported as lost.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from itertools import count

import structlog

from aggregator.work.retries import FIRST_DELAY_S
from hourglass.chain.executions.execution_workflow import fetch_execution_workflow
from hourglass.chain.executions.starting_event import find_starting_event
from hourglass.chain.port import Chain
from hourglass.common.backoff import backoff_s
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.event_runs import read_ended_run
from hourglass.extensions.schedules.contracts.port import Occurrence
from hourglass.workflow.call_marks import is_owed_phase, owes_calls
from hourglass.workflow.execution.recovery import EventRun, find_missed_phases
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex
from hourglass.workflow.starting_event import decode_event_payload

MAX_QUEUED = 10_000
LONGEST_DELAY_S = 300.0

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class FailedExecutions:
    """Looks up the events of watched schedules' failed executions. Must only be used from the event loop."""

    chain: Chain
    known_execution: Callable[[ExecutionId], ExecutionState | None]
    is_watched: Callable[[Address], bool]
    """Returns True for a schedule whose events this node starts. A schedule that is watched later catches up itself."""
    on_found: Callable[[Occurrence], None]
    is_creators_timer: Callable[[Address], bool] = lambda _: False
    on_calls_lost: Callable[[Address, str], None] = lambda *_: None
    """Receives a timed schedule, and a sentence that names the owed calls that its execution has missed."""
    _ended: asyncio.Queue[tuple[ExecutionId, int]] = field(default_factory=partial(asyncio.Queue, MAX_QUEUED))
    """The executions to look up, each with its failed lookups."""

    def record_end(self, execution_id: ExecutionId) -> None:
        """Queue an execution that has ended, unless it is known to need no lookup."""
        known = self.known_execution(execution_id)
        is_served = (
            known is None or self.is_watched(known.initiator) or self.is_creators_timer(known.initiator)
        )
        if is_served and (known is None or _has_missed_phase(known)):
            self._enqueue(execution_id)

    async def run(self) -> None:
        """Look up the queued executions until cancelled.

        A failed lookup goes to the back of the queue, because a third party can start an execution whose lookup always
        fails.
        """
        while True:
            execution_id, failures = await self._ended.get()
            try:
                event = await self._find_event(execution_id)
            except ChainError as error:
                self._postpone(execution_id, failures + 1, error)
                continue
            if event is not None:
                self.on_found(event)

    def _postpone(self, execution_id: ExecutionId, failures: int, error: ChainError) -> None:
        if failures > 1 == failures.bit_count():
            fields = {"execution": execution_id.hex(), "reason": error.reason.code, "detail": error.detail}
            log.warning("waiting for the chain", what="the event of a failure", **fields)
        delay_s = backoff_s(failures, FIRST_DELAY_S, LONGEST_DELAY_S)
        asyncio.get_running_loop().call_later(delay_s, self._enqueue, execution_id, failures)

    def _enqueue(self, execution_id: ExecutionId, failures: int = 0) -> None:
        if not self._ended.full():
            self._ended.put_nowait((execution_id, failures))

    async def _find_event(self, execution_id: ExecutionId) -> Occurrence | None:
        execution = self.known_execution(execution_id) or await self.chain.execution(execution_id)
        if execution is not None and self.is_creators_timer(execution.initiator):
            await self._report_owed_calls(execution_id)
        if execution is None or not self.is_watched(execution.initiator):
            return None
        claimed = decode_event_payload(execution.payload)
        located = None if claimed is None else await find_starting_event(self.chain, claimed)
        return None if located is None else Occurrence(execution.initiator, located[1], located[0])

    async def _report_owed_calls(self, execution_id: ExecutionId) -> None:
        definition = (await fetch_execution_workflow(self.chain, execution_id)).definition
        if not owes_calls(definition) or (view := await self.chain.execution(execution_id)) is None:
            return
        run = await read_ended_run(self.chain, view, definition)
        if (missed := find_missed_phases(run)) and (unmade := _list_unmade_owed_calls(run)):
            self.on_calls_lost(
                view.initiator,
                f"Phase {definition.phases[missed[0]].name!r} of execution 0x{execution_id.hex()} got no result, so "
                f"the owed calls of {', '.join(map(repr, unmade))} are not made.",
            )


def _list_unmade_owed_calls(run: EventRun) -> list[str]:
    """Return the owed phases without a result. In a failed execution, a skipped phase was ruled out."""
    state = run.state
    definition = run.definition
    return [
        phase.name
        for index, phase in zip(map(PhaseIndex, count()), definition.phases, strict=False)
        if is_owed_phase(phase)
        and index not in definition.fallbacks
        and not any(member in run.results for member in definition.fallback_chain(index))
        and not (state.status is ExecutionStatus.FAILED and state.phase(index).status is PhaseStatus.SKIPPED)
    ]


def _has_missed_phase(execution: ExecutionState) -> bool:
    return execution.status is ExecutionStatus.FAILED or any(
        phase.given_up or (phase.status is PhaseStatus.SKIPPED and phase.started is not None)
        for phase in execution.phases.values()
    )
