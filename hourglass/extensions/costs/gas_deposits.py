"""Forecasts a gas deposit, for `hourglass status` and for the aggregators' alert."""

from hourglass.chain.fees.gas_deposits import GasAccount
from hourglass.workflow.schedules.runway import Runway, SpendingRate, forecast_runway


def spent_today_wei(account: GasAccount, reserved_wei: int) -> int:
    """Return what a deposit has paid today, or 0 if that is unknown because its balance limits it."""
    return account.per_day - account.available if account.available < account.balance - reserved_wei else 0


def forecast_gas_deposit(account: GasAccount, reserved_wei: int, rate: SpendingRate, now: int) -> Runway:
    """Return when a deposit has only its reserves left, at a recorded rate or at today's spending if that is more."""
    daily_wei = max(rate.daily_wei, spent_today_wei(account, reserved_wei))
    return forecast_runway(max(0, account.balance - reserved_wei), rate._replace(daily_wei=daily_wei), now)
