"""Answers how long ether lasts, for balances, schedules and gas deposits alike. Amounts are in wei.

A forecast never extrapolates less than a day of spending, so that a few early payments raise no alert. It is withheld
instead, if their pace contradicts it.
"""

from typing import NamedTuple

from hourglass.workflow.schedules.terms import DAY_S, RecentSpending

ALERT_MARGIN_S = 3 * DAY_S
"""Every warning and alert about funds begins this long before their forecast ends."""
SPARE_ACTIONS = 5
"""The alarms or events for which a forecast sets ether aside, so that it ends before a burst would."""
MAX_FORECAST_DAYS = 3_650
ROUTINE_TOLERANCE = 1.3
"""The factor by which a timer's payments may exceed their estimate, as after a small fall of the gas price."""
SURGE_PAYMENTS = 2
"""The number of payments that do not count towards a surge."""
SURGE_FACTOR = 3
"""Spending surges if, beyond those payments, its pace is this multiple of the day before."""


class SpendingRate(NamedTuple):
    """The spending of a day."""

    daily_wei: float = 0
    is_too_early: bool = False
    """True if the spending began or surged so recently that a whole day could cost far more."""


class Runway(NamedTuple):
    """The time at which funds run out, or None if that is not foreseeable."""

    until: int | None = None
    is_too_early: bool = False
    """True if `until` is None only because the spending is too recent."""


def measure_spending(spent: RecentSpending, now: int, payment_wei: float, routine: float = 0) -> SpendingRate:
    """Return the recorded spending beyond `routine` payments a day, which a timer causes.

    The busier of today and yesterday counts if it exceeds the average, which may include a pause or an outage.
    """
    today = now // DAY_S
    clock = now / DAY_S

    def find_excess(wei: int, days: float) -> float:
        usual_wei = (int(routine * days) + 1) * payment_wei * ROUTINE_TOLERANCE if routine else 0
        return wei - routine * days * payment_wei if wei > usual_wei else 0

    days = clock - (spent.day_before or spent.day)
    average_wei = find_excess(spent.wei + spent.wei_before, days) / max(days, 2 if spent.day_before else 1)
    if spent.day < today - 1:
        return SpendingRate(average_wei)
    last_days = min(1, clock - spent.day)
    last_wei = find_excess(spent.wei, last_days)
    previous_wei = find_excess(spent.wei_before, 1) if spent.day_before == spent.day - 1 else 0
    is_surge = last_wei - SURGE_PAYMENTS * payment_wei > SURGE_FACTOR * previous_wei * last_days
    daily_wei = max(average_wei, last_wei, previous_wei if spent.day == today else 0)
    return SpendingRate(daily_wei, is_surge or not (routine or spent.day_before))


def estimate_days(spare_wei: float, daily_wei: float) -> float | None:
    """Return the days for which an amount lasts, or None if nothing is spent."""
    if spare_wei < 0:
        return 0
    return spare_wei / daily_wei if daily_wei > 0 else None


def forecast_runway(spare_wei: int, rate: SpendingRate, start: int) -> Runway:
    """Return when an amount runs out, if its spending goes on from the time `start`."""
    days = estimate_days(spare_wei, rate.daily_wei)
    if days is not None and days * DAY_S <= ALERT_MARGIN_S:
        return Runway(start + int(days * DAY_S))
    if days is None or days > MAX_FORECAST_DAYS or rate.is_too_early:
        return Runway(None, rate.is_too_early)
    return Runway(start + int(days * DAY_S))


def is_running_out(until: int | None, now: int) -> bool:
    """Return True if a forecast ends within the alerts' margin."""
    return until is not None and until <= now + ALERT_MARGIN_S
