"""Reads a schedule's state from the chain and diagnoses why a due occurrence has not started."""

from dataclasses import dataclass, replace
from typing import assert_never

from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.executions.authorization import Authorization
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.forecasts import list_sharing
from hourglass.extensions.schedules.contracts.long_events import (
    advise_on_long_events,
    describe_long_events,
    find_long_events,
)
from hourglass.extensions.schedules.contracts.overviews import share_balances
from hourglass.extensions.schedules.contracts.port import (
    Occurrence,
    OccurrenceOutcome,
    ScheduleOverview,
    StartRejection,
)
from hourglass.extensions.schedules.contracts.skips import (
    check_upstream,
    is_due_to_overlap,
    name_running_executions,
)
from hourglass.extensions.schedules.contracts.status import (
    MissedOccurrence,
    PossibleStart,
    ScheduleStatus,
    describe_schedule,
    latest_missed_run,
)
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ExecutionId
from hourglass.workflow.schedules.terms import ScheduleKind

RECENT_RUNS = 10
"""Number of recent occurrences whose outcome is read."""


@dataclass(frozen=True, slots=True)
class ScheduleReport:
    """A schedule's state, recent runs and diagnosed status."""

    stands: ScheduleOverview
    runs: tuple[OccurrenceOutcome, ...]
    """The outcomes of the schedule's latest occurrences, oldest first."""
    standing: ScheduleStatus


async def diagnose_schedule(
    schedules: EvmSchedules, address: Address, deliveries: EvmDeliveries | None = None
) -> ScheduleReport:
    """Read and diagnose a schedule. Raises `ConfigError(UNKNOWN_NAME)` if the address is not a schedule.

    `deliveries` is the contract that records which starters a workflow's creator trusts.
    """
    report = await _diagnose_starts(schedules, address, deliveries)
    if report.standing.cause is not None or (awaits := report.stands.awaits) is None:
        return report
    scan = await schedules.scan_events((awaits,), None)
    head = await schedules.chain.head()
    if not (events := await find_long_events(schedules.chain, awaits, scan, head)):
        return report
    sentence = f"{report.standing.sentence} {describe_long_events(events)}"
    status = ScheduleStatus(sentence, Reason.EVENT_TOO_LONG, advise_on_long_events())
    return replace(report, standing=status)


async def _diagnose_starts(
    schedules: EvmSchedules, address: Address, deliveries: EvmDeliveries | None
) -> ScheduleReport:
    overview = await schedules.add_trigger_names(await schedules.get_overview(address))
    runs = await _read_runs(schedules, address)
    if overview.is_for_events:
        runs = tuple([await _mark_retry(schedules, run) for run in runs])
    if overview.demand is not None:
        others = [
            other for other in await list_sharing(schedules, overview.owner) if other.schedule != address
        ]
        overview, *_ = share_balances([overview, *others])
    now = (await schedules.chain.head()).timestamp
    if await schedules.chain.latest_workflow(overview.creator, overview.workflow) is None:
        missing = f"NoWorkflow({overview.creator}, {overview.workflow})"
        return ScheduleReport(overview, runs, describe_schedule(overview, now, refusal=missing))
    # Simulate from a funded account, because the endpoint rejects unfunded senders before it runs the call.
    sender = next(iter(await schedules.chain.aggregators()), overview.owner)
    occurrence, due = await _latest_due_occurrence(schedules, overview, now)
    if occurrence is not None and not overview.is_paused:
        authorization = Authorization(schedules.chain, EvmInitiators(schedules.chain, deliveries, schedules))
        if (rejection := await check_upstream(authorization, overview.creator, occurrence)) is not None:
            status = describe_schedule(overview, now)
            if status.cause is None:
                outcome = "will not start an execution" if rejection.is_over else "waits"
                sentence = f"{status.sentence} The latest event {outcome}. {rejection.detail}"
                status = ScheduleStatus(sentence, rejection.reason, rejection.reason.advice)
            return ScheduleReport(overview, runs, status)
        ready = await schedules.prepare_start(occurrence, sender, authorization.accounts)
        if not isinstance(ready, StartRejection):
            status = describe_schedule(overview, now, due)
            if ready.restarted is not None:
                note = f"It follows execution 0x{ready.restarted.hex()}, which missed a phase."
                status = replace(status, sentence=f"{status.sentence} {note}")
            return ScheduleReport(overview, runs, status)
        if ready.skip is not None:
            overview = replace(overview, next_at=ready.skip.next_at)
            skipped = ready.skip.outcome
            status = describe_schedule(overview, now, before=MissedOccurrence(skipped))
            return ScheduleReport(overview, (*runs, skipped), status)
        if not ready.is_over:
            return ScheduleReport(overview, runs, describe_schedule(overview, now, due, ready.detail))
    match overview.kind:
        case ScheduleKind.TIMED:
            missed = latest_missed_run(runs)
        case ScheduleKind.EVENT:
            missed = None
        case _:
            assert_never(overview.kind)
    if missed is None or is_due_to_overlap(missed):
        return ScheduleReport(overview, runs, describe_schedule(overview, now))
    refusal = (
        None
        if missed.until is None
        else await schedules.past_failure_reason(address, missed.until - 1, sender)
    )
    return ScheduleReport(
        overview, runs, describe_schedule(overview, now, before=MissedOccurrence(missed, refusal))
    )


async def _read_runs(schedules: EvmSchedules, address: Address) -> tuple[OccurrenceOutcome, ...]:
    # One more, so that the oldest outcome has its predecessor.
    runs = await schedules.latest_runs(address, RECENT_RUNS + 1)
    return (await name_running_executions(schedules.chain, schedules, address, runs))[-RECENT_RUNS:]


async def _mark_retry(schedules: EvmSchedules, run: OccurrenceOutcome) -> OccurrenceOutcome:
    retried = await schedules.chain.execution(ExecutionId(run.at.to_bytes(WORD_BYTES)))
    return replace(run, is_retry=retried is not None)


async def _latest_due_occurrence(
    schedules: EvmSchedules, overview: ScheduleOverview, now: int
) -> tuple[Occurrence | None, PossibleStart | None]:
    """Return the latest occurrence that may still need a start, and since when it has been due.

    If there is no such occurrence, the result is `(None, None)`.
    """
    match overview.kind:
        case ScheduleKind.TIMED:
            # The contract reports nothing as due while it waits for the previous execution, so use `next_at` then.
            at = await schedules.due_timestamp(overview.schedule) or overview.next_at
            if at is None or at > now:
                return None, None
            return Occurrence(overview.schedule, at), PossibleStart(at)
        case ScheduleKind.EVENT:
            assert overview.awaits is not None
            happened = await schedules.scan_events((overview.awaits,), None)
            if not happened.occurrences:
                return None, None
            latest = happened.occurrences[-1]
            block = await schedules.chain.block(BlockNumber(latest.at))
            return latest, PossibleStart(now if block is None else block.timestamp, latest.at)
        case _:
            assert_never(overview.kind)
