"""Formats schedules for display, and warns about deposits that are nearly used up."""

from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Any, assert_never

from hourglass.chain.fees.tokens import ETHER
from hourglass.cli.common.screen import print_note
from hourglass.common.timestamps import MAX_TIMESTAMP
from hourglass.extensions.schedules.contracts.client import ScheduleView
from hourglass.extensions.schedules.contracts.event_names import describe_filter
from hourglass.extensions.schedules.contracts.port import OccurrenceOutcome, ScheduleOverview, is_held
from hourglass.extensions.schedules.contracts.status import (
    describe_schedule,
    foresee_obstacle,
    is_deposit_low,
)
from hourglass.extensions.schedules.contracts.status_reader import ScheduleReport
from hourglass.extensions.schedules.payers.factory import payer_of
from hourglass.reasons import Reason
from hourglass.workflow.schedules.terms import UNLIMITED_RUNS, ScheduleKind

DATE_LENGTH = len("2026-12-31")


def schedule_row(overview: ScheduleOverview) -> dict[str, Any]:
    """Format a schedule as a row of `hourglass schedule list`."""
    return {
        "schedule": str(overview.schedule),
        "workflow": overview.workflow,
        "every": overview.starts,
        "filter": ""
        if (awaits := overview.awaits) is None
        else describe_filter(awaits.topics, awaits.at_least),
        "next": _format_time(overview.next_at) if overview.next_at and not overview.is_paused else "",
        "deposit": ETHER.format_amount(overview.funds_wei),
        "lasts until": _format_time(overview.lasts_until)[:DATE_LENGTH]
        if overview.lasts_until and schedule_state(overview) == "running"
        else "",
        "state": schedule_state(overview),
        "paid from": payer_of(overview).paid_from,
    }


def schedule_state(overview: ScheduleOverview) -> str:
    """Return a schedule's state: "running", "paused", "ended", "on hold" or "out of money"."""
    if overview.is_paused:
        return "paused"
    if not overview.is_active:
        return "ended"
    if is_held(overview.limits):
        return "on hold"
    is_blocked = foresee_obstacle(overview) or not overview.can_pay
    return "out of money" if is_blocked or overview.funds_wei == 0 else "running"


def warn_about_low_deposits(schedules: Iterable[ScheduleOverview], now: int) -> None:
    """Warn about each schedule whose funds will run out within a few days."""
    for overview in schedules:
        if overview.sponsor is not None or (overview.is_active and foresee_obstacle(overview)):
            status = describe_schedule(overview, now)
            if status.cause in (Reason.BALANCE_SPENT, Reason.SCHEDULE_RUNS_DRY, Reason.SCHEDULE_UNPAID):
                print_note(f"→ {overview.schedule}: {status.sentence} {status.advice}")
        elif is_deposit_low(overview, now):
            print_note(
                f"→ {overview.schedule} will soon run out of ether: add some with `hourglass schedule deposit "
                f"{overview.schedule} ETHER`."
            )


def schedule_details(inquiry: ScheduleReport, timed: ScheduleView | None) -> dict[str, Any]:
    """Format a schedule's details for `hourglass schedule show`. `timed` is None for an event-driven schedule."""
    overview = inquiry.stands
    fields = schedule_row(inquiry.stands) | {"owner": str(inquiry.stands.owner)}
    fields |= payer_of(overview).describe_spending()
    if overview.starts_per_day is not None:
        fields["starts per day"] = overview.starts_per_day
    fields["refunds"] = ETHER.format_amount(overview.credit_wei)
    if timed is not None:
        runs = timed.limits.runs
        fields |= {
            "while one runs": timed.schedule.overlap.name.lower(),
            "runs left": "" if runs == UNLIMITED_RUNS else runs,
            "coming": ", ".join(map(_format_time, timed.upcoming)),
        }
    latest = "; ".join(_format_run(run, overview.kind) for run in inquiry.runs)
    return fields | {"latest": latest, "why": inquiry.standing.sentence, "to do": inquiry.standing.advice}


def _format_cause(run: OccurrenceOutcome, kind: ScheduleKind) -> str:
    match kind:
        case ScheduleKind.TIMED:
            return _format_time(run.at)
        case ScheduleKind.EVENT:
            return f"{'retry of' if run.is_retry else 'event in'} 0x{run.at:064x}:"
        case _:
            assert_never(kind)


def _format_run(run: OccurrenceOutcome, kind: ScheduleKind) -> str:
    if run.outcome == "missed":
        span = f"{_format_time(run.at)} to {_format_time(run.until or 0)}"
        if run.execution_id is not None:
            return f"{span} skipped: 0x{run.execution_id.hex()} still ran"
        return f"{span} missed: nobody started it in time"
    when = "by hand" if run.at == 0 else _format_cause(run, kind)
    execution = "" if run.execution_id is None else f" 0x{run.execution_id.hex()}"
    return f"{when} skipped:{execution} still ran" if run.outcome == "skipped" else f"{when}{execution}"


def _format_time(at: int) -> str:
    return f"{datetime.fromtimestamp(min(at, MAX_TIMESTAMP), UTC):%Y-%m-%d %H:%M:%S}"
