"""Computes a schedule's default daily limit, and how long its deposit lasts. Does no I/O.

A start pays every phase's fee and its streams' whole deposit. All of that counts against the daily limit, although the
unused part returns later as credit in the fee vault, which the schedule collects when it needs to.
A sponsored schedule pays from its owner's balance instead, which the owner's other schedules share.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from math import ceil
from typing import TYPE_CHECKING

from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.fees.terms import LOCKED_RESULT_GAS, LOCKED_START_GAS, MARGIN_GAS, Terms
from hourglass.chain.transactions.storage_costs import AMSTERDAM, STANDARD_PRICES, StoragePrices
from hourglass.extensions.schedules.contracts.measured_gas import EVENT_START
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.watching import is_watcher
from hourglass.workflow.review.critical_path import max_duration_s
from hourglass.workflow.schedules.terms import (
    DAY_S,
    MAX_FORECAST_DAYS,
    Overlap,
    RecentSpending,
    Schedule,
    estimate_depletion_time,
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
"""The estimated gas cost of starting an execution."""
DEFAULT_DEPOSIT_DAYS = 10
"""The default daily limit is at least the deposit divided by this number."""
BUSY_DAY_STARTS = 24
"""The starts of a busy day, if alarms or events cause them."""
LIMIT_MARGIN = 1.25
"""The default limit's room for late starts, renewals and higher prices."""
SPARE_STARTS = 2
"""The starts in addition to a persistent alarm's actions: the execution that is still waiting, and one renewal."""
GAS_SPIKE_FACTOR = 100
"""The default limit also covers the gas of one start at this multiple of the current price."""
RESERVED_STARTS = 6
"""The starts that a forecast sets aside if alarms or events cause them, so that the alert precedes a burst's end."""
RESULT_GAS_RATIO = 1.1
"""The gas of a result, as a multiple of the gas of a start. Both grow alike with the price of storage."""
DELIVERY_GAS = 250_000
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

    @property
    def most_fees_wei(self) -> int:
        """The fees of an execution that runs until its timeouts, without the deposit for gas."""
        deposit_wei = 0 if self.terms is None else self.terms.gas_deposit * len(self.definition.phases)
        return max(0, self.fee_wei - deposit_wei)

    @property
    def execution_gas(self) -> int:
        """The gas that a payer is charged at cost for one execution, including its start."""
        phases = self.definition.phases
        gas = START_GAS + len(phases) * (int(RESULT_GAS_RATIO * START_GAS) + MARGIN_GAS)
        # A definition does not name its consumers, so one delivery is assumed if the sponsor could pay for it.
        is_delivered = self.sponsor is not None and not self.definition.has_only_streams
        return gas + is_delivered * DELIVERY_GAS

    def needed_wei(self, gas_price_wei: int) -> int:
        """Return the funds without which a start fails."""
        if self.sponsor is None or self.terms is None:
            return self.fee_wei + START_GAS * gas_price_wei
        gas = len(self.definition.phases) * LOCKED_RESULT_GAS + LOCKED_START_GAS
        return self.most_fees_wei + gas * min(2 * gas_price_wei, self.terms.max_gas_price_wei)

    def kept_wei(self, gas_price_wei: int) -> int:
        """Return the cost of an execution after its refunds."""
        gas_wei = START_GAS * gas_price_wei
        if self.terms is None:
            # Settling and refunding a stream take about as much gas as its start.
            return self.fee_wei + gas_wei - max(0, self.allowance_wei - gas_wei)
        cost_wei = self.most_fees_wei + self.execution_gas * gas_price_wei
        return cost_wei if self.sponsor is not None else min(cost_wei, self.fee_wei + gas_wei)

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


@dataclass(frozen=True, slots=True)
class Demand:
    """A sponsored schedule's spending from its owner's balance."""

    daily_wei: int
    reserve_wei: int
    """The balance below which a start may fail."""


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


def counted_start_wei(usage: Usage) -> int:
    """Return the estimated amount that a start counts against a sponsored schedule's own limit."""
    storage = EVENT_LIMITS.get(usage.per_day_wei)
    return (START_GAS if storage is None else EVENT_START.gas_at_prices(storage)) * usage.gas_price_wei


def forecast_depletion(balance_wei: int, next_at: int | None, usage: Usage, funding: Funding) -> int | None:
    """Return the time from which a start may fail for lack of ether, or None if that is not foreseeable.

    The estimate errs early: it assumes that every phase runs, and ignores refunds that are still locked.
    """
    timing, spent, gas_wei = usage.timing, usage.spent, START_GAS * usage.gas_price_wei
    start_wei = funding.fee_wei + gas_wei
    if not start_wei:
        return None
    kept_wei = funding.kept_wei(usage.gas_price_wei)
    reserve_wei = start_wei
    if starts_on_demand(funding.definition, timing):
        reserve_wei = max(start_wei, min(RESERVED_STARTS * start_wei, usage.per_day_wei))
    spare_wei = balance_wei + funding.credit_wei - reserve_wei
    wait_s = max(0, (next_at or 0) - usage.now)
    if spare_wei < 0:
        return usage.now + wait_s
    idle_s = 0 if timing is None or timing.overlap is Overlap.START else _idle_s(funding.definition)
    starts = 0 if timing is None else estimate_starts_per_day(timing, idle_s)
    if timing is not None and spent.day_before:
        # A record is overruled only by the starts that no execution can hold off.
        starts = least_starts_per_day(timing, max_duration_s(funding.definition))
    # The recorded spending and the limit include refundable amounts, so the balance is scaled to match.
    gross_wei = spare_wei * start_wei // max(kept_wei, 1)
    until = estimate_depletion_time(
        gross_wei, spent, usage.per_day_wei, usage.now, starts * start_wei, idle_s
    )
    return None if until is None else until + wait_s


def estimate_demand(usage: Usage, funding: Funding) -> Demand:
    """Return a sponsored schedule's demand: that of its timing, or of its recent starts if those cost more."""
    timing, spent, price, definition = usage.timing, usage.spent, usage.gas_price_wei, funding.definition
    idle_s = 0 if timing is None or timing.overlap is Overlap.START else _idle_s(definition)
    starts = 0 if timing is None else estimate_starts_per_day(timing, idle_s)
    # The schedule records only the gas of its starts, to which an execution's other gas is proportional.
    days = usage.now / DAY_S - (spent.day_before or spent.day)
    recorded_wei = (spent.wei + spent.wei_before) / max(days, idle_s / DAY_S, 1)
    extra_starts = max(0, recorded_wei / (START_GAS * max(price, 1)) - starts)
    # An alarm ends its stream, so further starts do not add ticks.
    extra_wei = funding.kept_wei(price)
    if idle_s and funding.terms is not None:
        phase_fees_wei = min(funding.most_fees_wei, funding.terms.phase_fee * len(definition.phases))
        extra_wei -= funding.most_fees_wei - phase_fees_wei
    reserve_wei = funding.needed_wei(price)
    if starts_on_demand(definition, timing):
        reserve_wei += (RESERVED_STARTS - 1) * extra_wei
    return Demand(int(starts * funding.kept_wei(price) + extra_starts * extra_wei), reserve_wei)


def forecast_balance(sponsor: PayerAccount, demands: Sequence[Demand], now: int) -> int | None:
    """Return the time from which a balance may fail to pay for a start of these schedules, or None if unforeseeable."""
    spare_wei = sponsor.balance - max(demand.reserve_wei for demand in demands)
    if spare_wei < 0:
        return now
    # Today's spending also shows what no schedule causes, such as the owner's own starts.
    daily_wei = max(min(sum(demand.daily_wei for demand in demands), sponsor.budget), sponsor.spent_today)
    if spare_wei >= daily_wei * MAX_FORECAST_DAYS:
        return None
    return now + spare_wei * DAY_S // daily_wei


def _idle_s(definition: WorkflowDefinition) -> int:
    """Return how long an execution runs if nothing happens, or 0 if it neither streams nor watches."""
    watching_s = max(phase.timeout_s for phase in definition.phases) if is_watcher(definition) else 0
    return longest_stream_s(definition) or watching_s
