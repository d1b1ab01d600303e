"""The facts from which a schedule's funds are forecast, and its default daily limits. Does no I/O."""

from dataclasses import dataclass, field, replace
from math import ceil
from typing import TYPE_CHECKING

from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.fees.terms import Terms
from hourglass.chain.transactions.pricing import LOWEST_REFUNDED_TIP_WEI
from hourglass.chain.transactions.storage_costs import STANDARD_PRICES, StoragePrices
from hourglass.extensions.costs.executions import Tariff
from hourglass.extensions.costs.loads import BUSY_DAY_STARTS, Load, Pricing, Service
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.watching import is_watcher
from hourglass.workflow.schedules.daily_starts import count_peak_day_occurrences, count_peak_day_starts
from hourglass.workflow.schedules.runway import (
    SpendingRate,
)
from hourglass.workflow.schedules.terms import (
    DAY_S,
    UNLIMITED_RUNS,
    Overlap,
    RecentSpending,
    Schedule,
    longest_stream_s,
)
from hourglass.workflow.streams.alarms import most_actions
from hourglass.workflow.streams.series import alarm_plan_of

if TYPE_CHECKING:
    from hourglass.extensions.fees.earlier.meter import StreamRate

START_GAS = 400_000
"""The least gas that a daily limit is expected to allow for each start."""
MIN_START_GAS = 100_000
DEFAULT_DEPOSIT_DAYS = 10
"""The default daily limit is at least the deposit divided by this number."""
LIMIT_MARGIN = 1.25
"""The default limit's room for late starts, renewals and higher prices."""
SPARE_STARTS = 2
"""The starts in addition to a persistent alarm's actions: the execution that is still waiting, and one renewal."""
GAS_SPIKE_FACTOR = 100
"""The default limit also covers the gas of one start at this multiple of the current price."""
EVENT_LIMIT_STEP_WEI = 10**16
EVENT_LIMIT_STEPS = (9, 2)
"""A sponsored event schedule's default daily limit in steps: for one phase, and for each further one.

The first number pays for one `EVENT_START` at 100 gwei. A start also reads every phase, and begins those that have no
dependencies. The limit counts only starts, which are a smaller part of an execution where storage is cheap.
"""
AMSTERDAM_EVENT_LIMIT_STEPS = (31, 2)
"""The same two numbers after the Amsterdam fork, which makes storage more expensive."""


@dataclass(frozen=True, slots=True)
class Funding:
    """The fee vault's part of a schedule's finances. A fee in a token counts as zero."""

    definition: WorkflowDefinition
    fee_wei: int = 0
    """The payment for one execution, including its stream deposit."""
    rate: StreamRate | None = None
    credit_wei: int = 0
    """The refunds that the schedule has not collected yet."""
    terms: Terms | None = None
    """Set if the vault charges gas at cost. `fee_wei` then includes a deposit for gas."""
    sponsor: PayerAccount | None = None
    """The owner's account if it pays for the starts, and otherwise None."""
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


def count_starts_without_actions(definition: WorkflowDefinition, timing: Schedule | None) -> float:
    """Return the starts of a timer's busiest day if no alarm ends a stream, or 1 for an event schedule.

    A watch may end long before its workflow's longest timeout, so only a stream counts as holding off occurrences.
    """
    return 1.0 if timing is None else count_peak_day_starts(timing, longest_stream_s(definition))


def count_starts_with_actions(definition: WorkflowDefinition, timing: Schedule | None) -> float:
    """Return the starts of a schedule's busiest day, with those of a busy day's alarms or events."""
    if timing is None:
        return BUSY_DAY_STARTS
    if not starts_on_demand(definition, timing):
        return count_starts_without_actions(definition, timing)
    idle = count_peak_day_starts(timing, find_idle_s(definition))
    return min(count_peak_day_occurrences(timing), int(idle) + BUSY_DAY_STARTS)


def count_worst_case_starts(definition: WorkflowDefinition, timing: Schedule | None) -> int:
    """Return the starts of a busy day, or of a day with a persistent alarm if those are more."""
    return max(
        int(count_starts_with_actions(definition, timing)), _persistent_alarm_starts(definition, timing)
    )


def _persistent_alarm_starts(definition: WorkflowDefinition, timing: Schedule | None) -> int:
    depths = [plan.depth for plan in map(alarm_plan_of, definition.phases) if plan]
    if timing is None or not depths:
        return 0
    return min(most_actions(DAY_S, max(depths)) + SPARE_STARTS, ceil(count_peak_day_occurrences(timing)))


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
    starts = ceil(max(1, count_starts_with_actions(definition, timing)) * LIMIT_MARGIN)
    starts = max(starts, _persistent_alarm_starts(definition, timing))
    gas_wei = START_GAS * gas_price_wei
    return max(deposit_wei // DEFAULT_DEPOSIT_DAYS, starts * (fee_wei + gas_wei) + GAS_SPIKE_FACTOR * gas_wei)


def default_event_limit(definition: WorkflowDefinition, storage: StoragePrices) -> int:
    """Return the daily limit in wei for a sponsored event schedule whose owner has chosen none."""
    first, further = AMSTERDAM_EVENT_LIMIT_STEPS if storage.is_metered_separately else EVENT_LIMIT_STEPS
    return (first + further * (len(definition.phases) - 1)) * EVENT_LIMIT_STEP_WEI + 1


def is_default_event_limit(per_day_wei: int) -> bool:
    """Return True for a result of `default_event_limit`. The odd wei tells it from the limits that owners choose."""
    steps, odd_wei = divmod(per_day_wei, EVENT_LIMIT_STEP_WEI)
    return odd_wei == 1 and steps >= EVENT_LIMIT_STEPS[0]


def find_idle_s(definition: WorkflowDefinition) -> int:
    """Return how long an execution runs if nothing happens, or 0 if it neither streams nor watches."""
    watching_s = max(phase.timeout_s for phase in definition.phases) if is_watcher(definition) else 0
    return longest_stream_s(definition) or watching_s
