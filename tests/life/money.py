"""Compares the money that `status` shows, and its forecast, with the chain and with what the service really spends."""

from collections import Counter
from math import inf

from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.workflow.schedules.runway import MAX_FORECAST_DAYS
from hourglass.workflow.streams.series import interval_of
from life.author import ACCOUNT
from life.chain import now
from life.launch import DAY, TERMS

EARLIEST, LATEST = 0.8, 1.1
"""A forecast's bounds, as multiples of the time for which the money lasts at a steady pace. It should err early."""


def holdings(world) -> Counter:
    """Return the author's ether for the main service, by the kinds that `status` shows."""
    state, name = world.chain.state, world.service.project.workflow.name
    locked = sum(
        escrow.fees + escrow.gas
        for id, escrow in state.at_cost.escrows.items()
        if state.workflows[state.executions[id].workflow_id].definition.name == name
    )
    gas = state.models[GAS_DEPOSITS].balance if GAS_DEPOSITS in state.models else 0
    return Counter(
        {"balance": state.at_cost.account(ACCOUNT.address).balance, "locked": locked, "gas deposit": gas}
    )


def days_left(health, kind):
    (until,) = (each.lasts_until for each in health.funds if each.kind == kind)
    return inf if until is None else (until - health.as_of) / DAY


def judge_reading(world, health):
    """Yield the faults of a verdict that has just been read."""
    if health.funds is None:
        yield "the money could not be read"
        return
    true, shown = holdings(world), Counter()
    for funds in health.funds:
        shown[funds.kind] += funds.wei
    for kind in (kind for kind in true | shown if true[kind] != shown[kind]):
        yield f"the amount of {kind!r} is wrong"
    # Whatever else happens, a stream's ticks must be paid.
    if (phase := world.service.first_phase).is_stream and true["balance"]:
        ticks_wei = DAY / interval_of(phase) * TERMS.tick_price(interval_of(phase))
        most_days = LATEST * (true["balance"] + true["locked"]) / ticks_wei
        days, works = days_left(health, "balance"), world.service.works
        busy_at = [
            *(work.due_at for work in works),
            *(each.end for each in world.periods if each.cause.changes_pace),
        ]
        # The manual promises no forecast on a day of unusual spending.
        is_open = days == inf and max(busy_at, default=-inf) > now() - 2 * DAY
        if most_days < min(MAX_FORECAST_DAYS, days) and not is_open:
            yield "the balance is said to last longer than it could pay for the ticks alone"


def judge_forecast(world, health, before, days):
    """Yield the faults of a forecast after `days` of steady work, at whose start the holdings were `before`."""
    after = holdings(world)
    for kind, parts in (("balance", ("balance", "locked")), ("gas deposit", ("gas deposit",))):
        if (spent := sum(before[part] - after[part] for part in parts)) <= 0:
            continue
        reserved = world.chain.state.models[GAS_DEPOSITS].all_reserves if kind == "gas deposit" else 0
        true, shown = (after[kind] - reserved) * days / spent, days_left(health, kind)
        world.log(f"forecast: the {kind} lasts {true:.0f} days, and is said to last {shown:.0f}")
        if not min(EARLIEST * true, MAX_FORECAST_DAYS) <= min(shown, MAX_FORECAST_DAYS) <= LATEST * true:
            yield f"the {kind} lasts {true:.0f} days at this pace, and is said to last {shown:.0f}"
