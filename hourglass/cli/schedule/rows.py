"""Formats schedules for display, and warns about deposits that are nearly used up."""

from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Any

from hourglass.chain.fees.tokens import ETHER
from hourglass.cli.common.screen import note
from hourglass.extensions.schedules.contracts.client import ScheduleView
from hourglass.extensions.schedules.contracts.port import Overview, Run
from hourglass.extensions.schedules.contracts.status import LAST_S, is_active, runs_dry
from hourglass.extensions.schedules.contracts.status_reader import Found
from hourglass.workflow.schedules import ALL_RUNS

DATE = len("2026-12-31")


def row(overview: Overview) -> dict[str, Any]:
    """Format a schedule as a row of `hourglass schedule list`."""
    return {
        "schedule": str(overview.schedule),
        "workflow": overview.workflow,
        "every": overview.starts,
        "next": _time(overview.next_at) if overview.next_at and not overview.is_paused else "",
        "deposit": ETHER.shown(overview.balance_wei),
        "lasts until": _time(overview.lasts_until)[:DATE]
        if overview.lasts_until and state(overview) == "running"
        else "",
        "state": state(overview),
    }


def state(overview: Overview) -> str:
    """Return a schedule's state: "running", "paused", "ended" or "out of money"."""
    if overview.is_paused:
        return "paused"
    if not is_active(overview):
        return "ended"
    return "out of money" if overview.balance_wei == 0 else "running"


def warn(schedules: Iterable[Overview], now: int) -> None:
    """Warn about each schedule whose deposit will run out within a few days."""
    for overview in schedules:
        if runs_dry(overview, now):
            note(
                f"→ {overview.schedule} will soon run out of ether: add some with `hourglass schedule deposit "
                f"{overview.schedule} ETHER`."
            )


def details(inquiry: Found, timed: ScheduleView | None) -> dict[str, Any]:
    """Format a schedule's details for `hourglass schedule show`. `timed` is None for an event-driven schedule."""
    overview, fields = inquiry.stands, row(inquiry.stands) | {"owner": str(inquiry.stands.owner)}
    if overview.limits is not None:
        per_day = ETHER.shown(overview.limits.per_day_wei)
        fields["spent today"] = f"{ETHER.shown(overview.spent_today_wei)} of {per_day}"
    if timed is not None:
        runs = timed.limits.runs
        fields |= {
            "while one runs": timed.schedule.overlap.name.lower(),
            "runs left": "" if runs == ALL_RUNS else runs,
            "coming": ", ".join(map(_time, timed.upcoming)),
        }
    latest = "; ".join(_told(run, overview.is_for_events) for run in inquiry.runs)
    return fields | {"latest": latest, "why": inquiry.standing.sentence, "to do": inquiry.standing.advice}


def _told(run: Run, is_event: bool) -> str:
    if run.outcome == "missed":
        return f"{_time(run.at)} to {_time(run.until or 0)} missed: nobody started it in time"
    when = "by hand" if run.at == 0 else f"event in 0x{run.at:064x}:" if is_event else _time(run.at)
    execution = "" if run.execution_id is None else f" 0x{run.execution_id.hex()}"
    return f"{when} skipped:{execution} still ran" if run.outcome == "skipped" else f"{when}{execution}"


def _time(at: int) -> str:
    return f"{datetime.fromtimestamp(min(at, LAST_S), UTC):%Y-%m-%d %H:%M:%S}"
