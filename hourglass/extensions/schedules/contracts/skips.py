"""Decides which occurrences are skipped without a transaction.

`TimedSchedule.start` records a skip at the owner's expense, because the contract cannot tell later when the previous
execution ended. A node can read that from the logs, so it leaves the occurrence alone, and the next start drops it.
Anyone may still start such an occurrence once the execution has ended. That is safe: executions never overlap, and
each occurrence starts at most once.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from hourglass.chain.block_time import first_block_since, require_block
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.executions.authorization import Authorization
from hourglass.chain.executions.execution_workflow import fetch_execution_workflow
from hourglass.chain.executions.results import to_attempt
from hourglass.chain.executions.retries import Repetition
from hourglass.chain.port import Chain, ExecutionView
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.port import (
    Occurrence,
    OccurrenceOutcome,
    Schedules,
    StartRejection,
)
from hourglass.reasons import Reason
from hourglass.workflow.execution.events import PhaseStarted, WorkflowCancelled, WorkflowCompleted
from hourglass.workflow.execution.holding import hold_until, may_hold
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import Address, BlockNumber, PhaseIndex
from hourglass.workflow.schedules.occurrences import last_occurrence
from hourglass.workflow.schedules.terms import Overlap, Schedule


def skips_for_free(schedule: Schedule) -> bool:
    """Return True if the schedule needs no record of its skips. With `catch_up`, they would all be started later."""
    return schedule.overlap is Overlap.SKIP and not schedule.catch_up_s


def is_due_to_overlap(run: OccurrenceOutcome) -> bool:
    """Return True if `name_running_executions` has found that these missed occurrences are no fault."""
    return run.outcome == "missed" and run.execution_id is not None


async def name_running_executions(
    chain: Chain, schedules: Schedules, address: Address, runs: Sequence[OccurrenceOutcome]
) -> tuple[OccurrenceOutcome, ...]:
    """Add the running execution to each missed outcome that is only due to it. Raises ChainError.

    The contract logs these occurrences as missed, although a healthy keeper's execution runs through most of them.
    """
    if not any(run.outcome == "missed" for run in runs):
        return tuple(runs)
    timing = await schedules.timing(address)
    if timing.overlap is Overlap.START or timing.catch_up_s:
        return tuple(runs)
    named = list(runs)
    before = None
    for index, run in enumerate(runs):
        if run.execution_id is not None:
            before = run.execution_id
        elif before is not None and run.until is not None:
            try:
                execution = await chain.execution(before)
                if await was_running_at(chain, execution, last_occurrence(timing, run.until - 1)):
                    named[index] = replace(run, execution_id=before)
            except ChainError:
                # An endpoint may lack old blocks. Only the latest miss decides the schedule's status.
                if index >= len(runs) - 2:
                    raise
    return tuple(named)


async def was_running_at(chain: Chain, execution: ExecutionView | None, at: int) -> bool:
    """Return True if the execution was running in the first block from time `at` on. Raises ChainError.

    An execution that is past a deadline or has failed does not count, because it may have been overdue at that time.
    """
    if execution is None or execution.started_at > at or execution.status is ExecutionStatus.FAILED:
        return False
    if execution.status is ExecutionStatus.RUNNING:
        return not await _list_overdue(chain, execution)
    head = await chain.head()
    if (await require_block(chain, head.number - 1)).timestamp < at:
        return False
    first = BlockNumber(await first_block_since(chain, head, at, await chain.start_block()) + 1)
    read = partial(chain.execution_events, execution.execution_id)
    async for _, events in search_in_ranges(read, first, head.number):
        if any(isinstance(logged.event, WorkflowCompleted | WorkflowCancelled) for logged in events):
            return True
    return False


async def awaits_timeout(authorization: Authorization, execution: ExecutionView) -> bool:
    """Return True if an execution is overdue in a phase whose timeout aggregators may withhold. Raises ChainError.

    A start would time that phase out, and so use up an attempt with each occurrence of an outage. Aggregators send
    the timeout by itself once it is due, so the next start need not know whether they are withholding it.
    """
    chain = authorization.chain
    if execution.status is not ExecutionStatus.RUNNING or not (
        overdue := await _list_overdue(chain, execution)
    ):
        return False
    version = await fetch_execution_workflow(chain, execution.execution_id)
    definition = version.definition
    has_results = bool(execution.resolved)
    return any(
        may_hold(definition, attempt, execution.payload, has_results)
        and execution.as_of < hold_until(definition, attempt, execution.started_at)
        for attempt in overdue
    ) and await authorization.acts_for_creator(version.creator, execution.initiator)


async def _list_overdue(chain: Chain, execution: ExecutionView) -> list[PhaseStarted]:
    overdue = []
    for index in map(PhaseIndex, range(execution.phase_count)):
        view = None if index in execution.resolved else await chain.phase(execution.execution_id, index)
        if view is not None and view.status is PhaseStatus.TIMED_OUT:
            overdue.append(to_attempt(execution.execution_id, index, view))
    return overdue


async def check_upstream(
    authorization: Authorization, creator: Address, occurrence: Occurrence
) -> StartRejection | None:
    """Check an occurrence that another workflow's result triggered. Return a rejection, or None if it may start.

    The occurrence is rejected if an unauthorized third party started the execution that produced the result, or if the
    schedule's upstream policy rejects that execution. `creator` is the creator of the workflow that the schedule
    starts. The check keeps a schedule from paying for an execution that agents would refuse. Raises ChainError.
    """
    event = occurrence.event
    upstream = None if event is None else await authorization.find_unauthorized_upstream(creator, event)
    if upstream is None:
        return None
    if upstream.repetition is Repetition.UNDECIDED:
        return StartRejection(Reason.NOT_DUE, str(upstream))
    is_lost = upstream.repetition is Repetition.POSSIBLE
    return StartRejection(
        Reason.START_UNAUTHORIZED,
        str(upstream),
        is_over=True,
        may_restart=upstream.is_about_trust,
        is_abandoned=is_lost,
    )
