"""Computes a schedule's default daily limit, and how long its funds last. Does no I/O.

A start pays every phase's fee and its streams' whole deposit. All of that counts against the daily limit, although the
unused part returns later as credit in the fee vault, which the schedule collects when it needs to.
A sponsored schedule pays from its owner's balance instead, which the owner's other schedules share.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from math import ceil
from typing import TYPE_CHECKING

from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.fees.terms import Terms
from hourglass.chain.transactions.pricing import LOWEST_REFUNDED_TIP_WEI
from hourglass.chain.transactions.storage_costs import AMSTERDAM, STANDARD_PRICES, StoragePrices
from hourglass.extensions.costs.executions import Cost, Tariff, estimate_execution
from hourglass.extensions.costs.loads import BUSY_DAY_STARTS, Load, Pricing, Service
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.watching import is_watcher
from hourglass.workflow.review.critical_path import max_duration_s
from hourglass.workflow.schedules.runway import (
    ROUTINE_TOLERANCE,
    SPARE_ACTIONS,
    SURGE_FACTOR,
    SURGE_PAYMENTS,
    Runway,
    SpendingRate,
    forecast_runway,
    measure_spending,
)
from hourglass.workflow.schedules.terms import (
    DAY_S,
    UNLIMITED_RUNS,
    Overlap,
    RecentSpending,
    Schedule,
    estimate_starts_per_day,
    least_starts_per_day,
    longest_stream_s,
    occurrences_per_day,
)
from hourglass.workflow.streams.alarms import most_actions
from hourglass.workflow.streams.series import alarm_plan_of

if TYPE_CHECKING:
    from hourglass.extensions.fees.earlier.meter import StreamRate

START_GAS = 400_000
"""The gas that a default daily limit allows for each start."""
DEFAULT_DEPOSIT_DAYS = 10
"""The default daily limit is at least the deposit divided by this number."""
LIMIT_MARGIN = 1.25
"""The default limit's room for late starts, renewals and higher prices."""
SPARE_STARTS = 2
"""The starts in addition to a persistent alarm's actions: the execution that is still waiting, and one renewal."""
GAS_SPIKE_FACTOR = 100
"""The default limit also covers the gas of one start at this multiple of the current price."""
EVENT_LIMITS = {9 * 10**16 + 1: STANDARD_PRICES, 31 * 10**16 + 1: AMSTERDAM}
"""The default daily limits of a sponsored event schedule. Each pays for one `EVENT_START` at 100 gwei.

The limit counts only starts, which are a smaller part of an execution where storage is cheap. With the higher limit,
events could spend over an ether a day there. The odd wei tells these limits from those of schedules with deposits.
"""


@dataclass(frozen=True, slots=True)
class Funding:
    """The fee vault's part of a schedule's finances. A fee in a token counts as zero."""

    definition: WorkflowDefinition
    fee_wei: int = 0
    """The payment for one execution, including its stream deposit."""
    rate: "StreamRate | None" = None
    credit_wei: int = 0
    """The refunds that the schedule has not collected yet."""
    terms: Terms | None = None
    """Set if the vault charges gas at cost. `fee_wei` then includes a deposit for gas."""
    sponsor: PayerAccount | None = None
    """The owner's account, if it pays for the starts."""
    obstacle: str = ""
    """The error with which the vault would reject a start from `sponsor`, or an empty string."""
    storage: StoragePrices = STANDARD_PRICES
    _loads: dict[Schedule | None, Load] = field(default_factory=dict, init=False, repr=False, compare=False)

    @property
    def tariff(self) -> Tariff:
        """The prices that the quote implies, which may come from a pricer."""
        if (terms := self.terms) is None:
            return Tariff(self.storage, has_vault=bool(self.fee_wei))
        surcharge = (self.fee_wei - terms.quote(self.definition)) // len(self.definition.phases)
        return Tariff(self.storage, phase_fee=max(0, terms.phase_fee + surcharge), terms=terms)

    def load(self, timing: Schedule | None) -> Load:
        """Return the load of a timer, or of an event schedule for None. An aggregator needs it at every poll."""
        if timing not in self._loads:
            # A month's average would hide that the remaining runs may follow each other quickly.
            timers = () if timing is None else (replace(timing, runs=UNLIMITED_RUNS),)
            self._loads[timing] = Load.of(Service(self.definition, timers, int(timing is None)), self.tariff)
        return self._loads[timing]

    def needed_wei(self, base_fee_wei: int) -> int:
        """Return the balance without which one sponsored start fails."""
        return Pricing(self.tariff, base_fee_wei, 0).balance([self.load(None)])

    @property
    def allowance_wei(self) -> int:
        """The part of the fee that is set aside for the gas of settlements. Nearly all of it is refunded."""
        if self.rate is None:
            return 0
        ticks_wei = replace(self.rate, gas_allowance=0).deposit_for(self.definition)
        return min(self.fee_wei, self.rate.deposit_for(self.definition) - ticks_wei)


@dataclass(frozen=True, slots=True)
class Usage:
    """The state of a schedule from which its forecast is computed."""

    now: int
    timing: Schedule | None
    """None for an event schedule."""
    spent: RecentSpending
    per_day_wei: int
    gas_price_wei: int
    """The current gas price, up to the schedule's limit."""
    tip_wei: int = LOWEST_REFUNDED_TIP_WEI

    def pricing(self, tariff: Tariff) -> Pricing:
        """Return the tariff at the current gas price."""
        tip_wei = min(self.tip_wei, self.gas_price_wei)
        return Pricing(tariff, self.gas_price_wei - tip_wei, tip_wei)


@dataclass(frozen=True, slots=True)
class Demand:
    """A sponsored schedule's spending from its owner's balance."""

    pricing: Pricing
    load: Load
    further: SpendingRate
    """The cost of the recorded starts that its timing does not explain."""
    start_wei: int
    """The cost of an execution."""

    @property
    def idle_wei(self) -> int:
        """The cost of a day without actions, as `workflow validate` and `release publish` show it."""
        return self.pricing.charge(self.load, self.load.idle_day)

    @property
    def daily_wei(self) -> int:
        """The cost of a day like the recent ones."""
        return self.idle_wei + int(self.further.daily_wei)


def starts_on_demand(definition: WorkflowDefinition, timing: Schedule | None) -> bool:
    """Return True if alarms or events decide how often the schedule starts. `timing` is None for an event schedule."""
    return timing is None or (timing.overlap is not Overlap.START and is_watcher(definition))


def busy_day_starts(definition: WorkflowDefinition, timing: Schedule | None) -> float:
    """Return the starts that a schedule should be able to pay for in one day."""
    if timing is None:
        return BUSY_DAY_STARTS
    stream_s = longest_stream_s(definition)
    if not starts_on_demand(definition, timing):
        return estimate_starts_per_day(timing, stream_s)
    idle = estimate_starts_per_day(timing, _idle_s(definition))
    return min(occurrences_per_day(timing), int(idle) + BUSY_DAY_STARTS)


def peak_starts(definition: WorkflowDefinition, timing: Schedule | None) -> int:
    """Return the starts of a busy day, or of a day with a persistent alarm if those are more."""
    return max(int(busy_day_starts(definition, timing)), _persistent_alarm_starts(definition, timing))


def _persistent_alarm_starts(definition: WorkflowDefinition, timing: Schedule | None) -> int:
    depths = [plan.depth for plan in map(alarm_plan_of, definition.phases) if plan]
    if timing is None or not depths:
        return 0
    return min(most_actions(DAY_S, max(depths)) + SPARE_STARTS, ceil(occurrences_per_day(timing)))


def default_daily_limit(
    definition: WorkflowDefinition,
    timing: Schedule | None,
    deposit_wei: int,
    fee_wei: int,
    gas_price_wei: int,
) -> int:
    """Return the daily limit in wei for a schedule whose owner has chosen none.

    The limit may exceed the deposit, so that a top-up is enough to restart a schedule that began with little ether.
    """
    starts = ceil(max(1, busy_day_starts(definition, timing)) * LIMIT_MARGIN)
    starts = max(starts, _persistent_alarm_starts(definition, timing))
    gas_wei = START_GAS * gas_price_wei
    return max(deposit_wei // DEFAULT_DEPOSIT_DAYS, starts * (fee_wei + gas_wei) + GAS_SPIKE_FACTOR * gas_wei)


def default_event_limit(storage: StoragePrices) -> int:
    """Return the daily limit in wei for a sponsored event schedule whose owner has chosen none."""
    return max(EVENT_LIMITS) if storage.is_metered_separately else min(EVENT_LIMITS)


def own_start_gas(usage: Usage, funding: Funding) -> int:
    """Return the gas of a start that a schedule's own deposit pays for."""
    return Tariff(funding.storage, bool(funding.fee_wei)).start_gas(usage.timing is None)


def forecast_depletion(balance_wei: int, next_at: int | None, usage: Usage, funding: Funding) -> Runway:
    """Return the time from which a start may fail for lack of ether.

    The estimate errs early: it assumes that every phase runs, and ignores refunds that are still locked.
    """
    timing, spent, definition = usage.timing, usage.spent, funding.definition
    gas_wei = own_start_gas(usage, funding) * usage.gas_price_wei
    if not (start_wei := funding.fee_wei + gas_wei):
        return Runway()
    # Settling and refunding a stream take about as much gas as its start.
    kept_wei = start_wei - max(0, funding.allowance_wei - gas_wei)
    if funding.terms is not None:
        cost = estimate_execution(definition, funding.tariff)
        cost += Cost(own_start_gas(usage, funding) - funding.tariff.start_gas())
        kept_wei = min(start_wei, usage.pricing(funding.tariff).charge(funding.load(timing), cost))
    reserve_wei, is_on_demand = start_wei, starts_on_demand(definition, timing)
    if is_on_demand:
        reserve_wei = max(start_wei, min((1 + SPARE_ACTIONS) * start_wei, usage.per_day_wei))
    starts = 0 if timing is None else estimate_starts_per_day(timing, _idle_s(definition))
    if timing is not None and spent.day_before:
        # A record is overruled only by the starts that no execution can hold off.
        starts = least_starts_per_day(timing, max_duration_s(definition))
    further = measure_spending(spent, usage.now, start_wei, starts)
    # The recorded spending and the limit include refundable amounts, which the deposit gets back.
    daily_wei = min(starts * start_wei + further.daily_wei, usage.per_day_wei) * kept_wei / start_wei
    rate = SpendingRate(daily_wei, is_on_demand and further.is_too_early)
    return forecast_runway(balance_wei + funding.credit_wei - reserve_wei, rate, max(usage.now, next_at or 0))


def estimate_demand(usage: Usage, funding: Funding) -> Demand:
    """Return a sponsored schedule's demand: that of its timing, and of the recent starts beyond it."""
    timing, tariff = usage.timing, funding.tariff
    pricing, load = usage.pricing(tariff), funding.load(timing)
    # The schedule records only the gas of its starts, to which an execution's other costs are proportional.
    recorded_wei = max(1, tariff.start_gas(timing is None) * pricing.gas_price)
    recorded = measure_spending(usage.spent, usage.now, recorded_wei, load.idle_starts)
    # A timer's further start ends the previous stream, so it adds no ticks.
    further_wei = pricing.charge(load, load.action if timing is None else load.whole_execution)
    further = SpendingRate(
        recorded.daily_wei * further_wei / recorded_wei,
        recorded.is_too_early and starts_on_demand(funding.definition, timing),
    )
    return Demand(pricing, load, further, pricing.charge(load, load.execution))


def forecast_balance(sponsor: PayerAccount, demands: Sequence[Demand], start: int) -> Runway:
    """Return the time from which a balance may fail to pay for a start of these schedules."""
    idle_wei, daily_wei = sum(each.idle_wei for each in demands), sum(each.daily_wei for each in demands)
    # Today's spending also shows what no schedule's record does, such as the owner's own starts. A long stream pays for
    # all of its ticks on one day.
    busiest_wei = sum(each.idle_wei * max(1, 1 / (each.load.idle_starts or 1)) for each in demands)
    further_wei = max(0, sponsor.spent_today - busiest_wei * ROUTINE_TOLERANCE)
    is_surge = (
        further_wei - SURGE_PAYMENTS * max(each.start_wei for each in demands) > SURGE_FACTOR * daily_wei
    )
    rate = SpendingRate(
        max(min(daily_wei, sponsor.budget), further_wei and idle_wei + further_wei),
        is_surge or any(each.further.is_too_early for each in demands),
    )
    reserve_wei = max(each.pricing.reserve([each.load]) for each in demands)
    return forecast_runway(sponsor.balance - reserve_wei, rate, start)


def _idle_s(definition: WorkflowDefinition) -> int:
    """Return how long an execution runs if nothing happens, or 0 if it neither streams nor watches."""
    watching_s = max(phase.timeout_s for phase in definition.phases) if is_watcher(definition) else 0
    return longest_stream_s(definition) or watching_s
