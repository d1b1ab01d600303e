"""Finds a service's recent executions. Anyone may start a workflow, so only the author's own executions count."""

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import compress
from math import ceil
from typing import NamedTuple

from hourglass.certificate.digests import execution_id, workflow_id
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.view_batches import MAX_VIEWS
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.events.execution_events import events_of_execution
from hourglass.chain.executions.dismissals import is_dismissal
from hourglass.chain.executions.execution_workflow import versions_back_from
from hourglass.chain.executions.starting_event import find_starting_event
from hourglass.chain.port import Chain, ChainLog
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.port import Deliveries
from hourglass.extensions.services.facts import PhaseEnd, Run
from hourglass.extensions.services.recent_logs import MAX_LOGS
from hourglass.extensions.services.sources import Window, fields_of, read_view
from hourglass.monitoring.event_loop import LoopThrottle
from hourglass.reasons import Reason
from hourglass.records.event_log import REORG_DEPTH
from hourglass.workflow.conditions.trigger_conditions import ResultDelivered
from hourglass.workflow.conditions.waiting import awaited_conditions
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.events import LoggedEvent, PhaseCompleted, WorkflowRegistered
from hourglass.workflow.execution.state import ExecutionStatus, IllegalTransitionError, apply_event
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address, BlockNumber, ExecutionId
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.starting_event import decode_event_payload

MACHINE = "WorkflowStateMachine"
MAX_VERSIONS = 4
"""The most versions whose executions are searched."""
MAX_EXECUTION_DAYS = 31
MAX_RUNS = 12
"""The most executions whose phases are read."""
EDGE_RUNS = 3
"""The latest executions of each payload that are read in addition."""
MAX_NUMBERS = 10 * MAX_VIEWS
MAX_CACHED_RUNS = 1_024


class Start(NamedTuple):
    """The start of an execution."""

    block: BlockNumber
    log_index: int
    execution: ExecutionId
    version: RegisteredWorkflow
    payload: bytes
    initiator: Address


async def _find_trusted(
    window: Window,
    latest: RegisteredWorkflow,
    deliveries: Deliveries | None,
    starts: list[ChainLog],
    own: set[Address],
) -> set[Address]:
    """Return the trusted starters among the initiators. Only a crowd of initiators needs a search."""
    if deliveries is None:
        return set()
    others = {Address(log.topics[3][-ADDRESS_BYTES:]) for log in starts} - own
    if len(others) > MAX_RUNS or len(starts) >= MAX_LOGS:
        since_deployment = replace(window, first=await window.chain.start_block())
        changes = await since_deployment.logs("Deliveries", deliveries.address, "StarterSet", latest.creator)
        others = {fields_of("Deliveries", log)["starter"] for log in changes}
        others = {starter for starter in others if not is_dismissal(starter)}
    return {
        starter for starter in others if await deliveries.is_sponsored_initiator(latest.workflow_id, starter)
    }


def longest_days(version: RegisteredWorkflow) -> int:
    """Return the days for which an execution can run, and so by which its start can precede its effect."""
    longest_s = sum(
        phase.timeout_s * phase.options.effective_max_attempts for phase in version.definition.phases
    )
    return min(MAX_EXECUTION_DAYS, ceil(longest_s / DAY_S))


async def read_creation_time(chain: Chain, latest: RegisteredWorkflow) -> int:
    """Return the time at which a workflow's first version was registered, or 0 if unknown. Raises ChainError."""
    first = workflow_id(chain.chain_id, chain.state_machine, latest.creator, latest.definition.name, 1)
    view = await read_view(chain, MACHINE, chain.state_machine, "getWorkflow", first)
    return int(view[3]) if view else 0


async def find_latest_start(
    chain: Chain, latest: RegisteredWorkflow, timer: Address, payload: bytes, count: int
) -> Start | None:
    """Find a timer's latest execution in contract state, by trying the IDs of the last numbers. Raises ChainError."""
    version = chain.chain_id, chain.state_machine, latest.workflow_id
    encode = partial(load_contract(MACHINE).encode_call, "getExecution")
    for last in range(count, max(0, count - MAX_NUMBERS), -MAX_VIEWS):
        ids = [execution_id(*version, number, timer, payload) for number in range(last, 0, -1)[:MAX_VIEWS]]
        views = await chain.call_views([(chain.state_machine, encode(candidate)) for candidate in ids])
        for execution in compress(ids, views):
            for logged in await events_of_execution(chain, execution):
                return Start(logged.block, logged.log_index, execution, latest, payload, timer)
    return None


def thin_out(starts: Sequence[Start]) -> list[Start]:
    """Return the first few starts, ever fewer of the others, and the last few."""
    last = len(starts) - 1
    return [
        start
        for number, start in enumerate(starts)
        if min(number, last - number) < EDGE_RUNS or number.bit_count() == 1
    ]


async def find_starts(
    window: Window, latest: RegisteredWorkflow, own: set[Address], deliveries: Deliveries | None
) -> list[Start]:
    """Return the executions of these accounts and of the trusted starters, latest first. Raises ChainError."""
    chain = window.chain
    starts = list[Start]()
    throttle = LoopThrottle()
    registered = await window.logs(MACHINE, chain.state_machine, "WorkflowRegistered", None, latest.creator)
    async for version in versions_back_from(chain, latest, MAX_VERSIONS):
        find = partial(
            window.logs, MACHINE, chain.state_machine, "WorkflowExecutionStarted", None, version.workflow_id
        )
        logs = list(await find())
        starters = own | await _find_trusted(window, latest, deliveries, logs, own)
        if len(logs) >= MAX_LOGS:
            # Third parties must not be able to crowd the author's executions out of the result.
            logs = [log for starter in sorted(starters) for log in await find(starter)]
        for log in logs:
            if (initiator := Address(log.topics[3][-ADDRESS_BYTES:])) in starters:
                payload = fields_of(MACHINE, log)["payload"]
                starts.append(
                    Start(log.block, log.log_index, ExecutionId(log.topics[1]), version, payload, initiator)
                )
                await throttle.pause()
        if not any(log.topics[1] == version.workflow_id for log in registered):
            break  # It was already the latest version when the window began.
    return sorted(starts, key=lambda start: start[:2], reverse=True)


async def check_cause(window: Window, run: Run) -> Run:
    """Mark an execution without results as void if the chain lacks its starting event. Raises ChainError."""
    if run.completions or (event := decode_event_payload(run.state.payload)) is None:
        return run
    return replace(run, is_void=await find_starting_event(window.chain, event) is None)


async def add_awaited_deliveries(window: Window, deliveries: Address, run: Run) -> Run:
    """Add the deliveries that show whether a skipped phase's condition held. Raises ChainError."""
    phases = (run.version.definition.phases[index] for index in run.expired_gates)
    if not any(
        isinstance(leaf, ResultDelivered)
        for phase in phases
        for leaf in awaited_conditions(phase.trigger_condition)
    ):
        return run
    logs = await window.logs("Deliveries", deliveries, "Delivered", run.state.execution_id)
    return replace(
        run, delivered_at={int.from_bytes(log.topics[2]): await window.time_of(log.block) for log in logs}
    )


async def _guided(window: Window, start: Start) -> AsyncIterator[tuple[BlockNumber, tuple[LoggedEvent, ...]]]:
    yield start.block, await events_of_execution(window.chain, start.execution)


@dataclass(slots=True)
class RunReader:
    """Reads executions from their events, and keeps those that can no longer change."""

    _ended: BoundedCache[ExecutionId, Run] = field(default_factory=partial(BoundedCache, MAX_CACHED_RUNS))

    async def read(self, window: Window, start: Start) -> Run:
        """Return an execution's state. Raises ChainError."""
        if (known := self._ended.get(start.execution)) is not None:
            return known
        state = None
        completions = {}
        last = start.block
        read = partial(window.chain.execution_events, start.execution)
        ranges = search_in_ranges(read, start.block, window.head.number)
        async for _, events in _guided(window, start) if start.block < window.cache.cut_at else ranges:
            for logged in events:
                assert not isinstance(logged.event, WorkflowRegistered)
                try:
                    state = apply_event(state, logged.event)
                    last = logged.block
                except IllegalTransitionError as error:
                    raise ChainError(
                        Reason.ENDPOINT_REFUSED, f"The endpoint's events are inconsistent: {error}."
                    ) from error
                if isinstance(logged.event, PhaseCompleted):
                    completions[logged.event.phase_index] = PhaseEnd(last, await window.time_of(last))
            if state is not None and state.status is not ExecutionStatus.RUNNING:
                break
        if state is None:
            raise ChainError(
                Reason.UNKNOWN_EXECUTION, f"A reorg removed execution 0x{start.execution.hex()}."
            )
        run = Run(
            state, start.version, await window.time_of(start.block), await window.time_of(last), completions
        )
        if state.status is not ExecutionStatus.RUNNING and last < window.head.number - REORG_DEPTH:
            self._ended[start.execution] = run
        return run
