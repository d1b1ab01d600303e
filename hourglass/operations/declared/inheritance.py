"""Decides what the successor of an edited trigger's schedule keeps from that schedule. Does no I/O."""

from dataclasses import dataclass, replace

from hourglass.extensions.schedules.contracts.holds import is_held
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, SpendingLimits
from hourglass.operations.schedules.history import ScheduleHistory
from hourglass.operations.schedules.sponsoring import is_meant_for_sponsorship
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import UNLIMITED_RUNS, Schedule


@dataclass(frozen=True, slots=True)
class Inheritance:
    """The state of a schedule that its trigger's code does not determine. None keeps the successor's default."""

    predecessor: Address
    stop: str = ""
    """Why the successor is paused, as a predicate of the predecessor, or "" if it runs."""
    per_day_wei: int | None = None
    max_gas_price_wei: int | None = None
    runs: int | None = None
    unfinished: ScheduleOverview | None = None
    """The successor, if an interrupted run has created it but not set it up."""
    waits: bool = False
    """True if the successor stays unfinished, because the predecessor acts until the policies list it."""

    def apply(self, defaults: SpendingLimits) -> SpendingLimits:
        """Return the successor's limits."""
        return SpendingLimits(
            defaults.per_day_wei if self.per_day_wei is None else self.per_day_wei,
            defaults.max_gas_price_wei if self.max_gas_price_wei is None else self.max_gas_price_wei,
            defaults.runs if self.runs is None else self.runs,
        )


def inherit(old: ScheduleOverview, history: ScheduleHistory, timing: Schedule | None) -> Inheritance:
    """Return what a schedule passes on. `timing` has the successor's terms, and is None for events."""
    assert old.limits is not None
    limits, settings = old.limits, [limits for _, limits in history.changes]
    chosen = history.chosen if is_held(limits) else limits
    is_default = is_meant_for_sponsorship(limits) or (
        bool(settings) and settings[0].per_day_wei == limits.per_day_wei
    )
    # A paused successor is created without runs, so the first number is the one that the code declared.
    declared_runs = next((each.runs for each in settings if each.runs), None)
    keeps_runs = timing is not None and not old.is_for_events and timing.runs == declared_runs
    found = Inheritance(
        old.schedule,
        "is paused" if old.is_paused else "",
        None if is_default else limits.per_day_wei,
        None if chosen is None else chosen.max_gas_price_wei,
        limits.runs if keeps_runs and 0 < limits.runs < UNLIMITED_RUNS else None,
    )
    if not limits.runs and history.chosen is not None and not history.chosen.runs:
        return replace(found, stop="was deleted")
    return replace(found, stop="has used all its runs") if not limits.runs and keeps_runs else found
