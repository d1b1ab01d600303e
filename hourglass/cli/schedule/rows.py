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


def row(one: Overview) -> dict[str, Any]:
    """Format a schedule as a row of `hourglass schedule list`."""
    return {
        "schedule": str(one.schedule),
        "workflow": one.workflow,
        "every": one.starts,
        "next": _time(one.next_at) if one.next_at and not one.is_paused else "",
        "deposit": ETHER.shown(one.balance_wei),
        "lasts until": _time(one.lasts_until)[:DATE] if one.lasts_until and state(one) == "running" else "",
        "state": state(one),
    }


def state(one: Overview) -> str:
    """Return a schedule's state: "running", "paused", "ended" or "out of money"."""
    if one.is_paused:
        return "paused"
    if not is_active(one):
        return "ended"
    return "out of money" if one.balance_wei == 0 else "running"


def warn(schedules: Iterable[Overview], now: int) -> None:
    """Warn about each schedule whose deposit will run out within a few days."""
    for one in schedules:
        if runs_dry(one, now):
            note(
                f"→ {one.schedule} will soon run out of ether: add some with `hourglass schedule deposit "
                f"{one.schedule} ETHER`."
            )


def details(found: Found, timed: ScheduleView | None) -> dict[str, Any]:
    """Format a schedule's details for `hourglass schedule show`. `timed` is None for an event-driven schedule."""
    one, shown = found.stands, row(found.stands) | {"owner": str(found.stands.owner)}
    if one.limits is not None:
        per_day = ETHER.shown(one.limits.per_day_wei)
        shown["spent today"] = f"{ETHER.shown(one.spent_today_wei)} of {per_day}"
    if timed is not None:
        runs = timed.limits.runs
        shown |= {
            "while one runs": timed.schedule.overlap.name.lower(),
            "runs left": "" if runs == ALL_RUNS else runs,
            "coming": ", ".join(map(_time, timed.upcoming)),
        }
    latest = "; ".join(_told(run, one.is_for_events) for run in found.runs)
    return shown | {"latest": latest, "why": found.standing.sentence, "to do": found.standing.advice}


def _told(run: Run, is_event: bool) -> str:
    if run.outcome == "missed":
        return f"{_time(run.at)} to {_time(run.until or 0)} missed: nobody started it in time"
    when = "by hand" if run.at == 0 else f"event in 0x{run.at:064x}:" if is_event else _time(run.at)
    execution = "" if run.execution_id is None else f" 0x{run.execution_id.hex()}"
    return f"{when} skipped:{execution} still ran" if run.outcome == "skipped" else f"{when}{execution}"


def _time(at: int) -> str:
    return f"{datetime.fromtimestamp(min(at, LAST_S), UTC):%Y-%m-%d %H:%M:%S}"
