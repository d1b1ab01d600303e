"""Computes what a service takes from a balance in an `AtCostVault`, at any gas price. Amounts are in wei.

The rules for a start follow `VaultStarts._check`.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from math import ceil
from typing import TYPE_CHECKING, assert_never

from hourglass.chain.fees.terms import (
    LOCKED_RESULT_GAS,
    LOCKED_START_GAS,
    MARGIN_GAS,
    MAX_BUDGETS_PER_DAY,
    Terms,
)
from hourglass.chain.transactions.pricing import HIGHEST_REFUNDED_TIP_WEI, LOWEST_REFUNDED_TIP_WEI
from hourglass.extensions.costs.executions import (
    MONTH_DAYS,
    Cost,
    Tariff,
    TimerCosts,
    estimate_execution,
    idle_duration_s,
)
from hourglass.workflow.authoring.start_rules import StartRule, list_timings, schedule_kind_of
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.schedules.daily_starts import count_peak_day_occurrences
from hourglass.workflow.schedules.occurrences import count_peak_occurrences
from hourglass.workflow.schedules.runway import SPARE_ACTIONS
from hourglass.workflow.schedules.terms import DAY_S, Overlap, Schedule, ScheduleKind
from hourglass.workflow.streams.series import alarm_plan_of, interval_of

if TYPE_CHECKING:
    from hourglass.workflow.authoring.workflow import Workflow

RUNNING_UNIT_WEI = 10**13
"""`VaultLedger.RUNNING_UNIT`."""
BUSY_GAP_S = 300
"""The time between the alarms, actions or feed updates of a busy day."""
CONSUMER_GAS = 100_000
"""The gas that a consumer or a forwarded call is assumed to use."""
BUSY_DAY_STARTS = 24
"""The starts of a busy day, if alarms or events cause them."""


@dataclass(frozen=True, slots=True)
class Service:
    """A workflow with the rules that start it."""

    definition: WorkflowDefinition
    schedules: Sequence[Schedule] = ()
    event_schedules: int = 0

    @classmethod
    def of(cls, workflow: Workflow, definition: WorkflowDefinition | None = None) -> Service:
        """Return a workflow's service. Pass `definition` if it has feeds that the code does not name."""
        return cls.started_by(definition or workflow.compile(), workflow._start_rules)

    @classmethod
    def started_by(cls, definition: WorkflowDefinition, rules: Sequence[StartRule]) -> Service:
        """Return the service of a definition with these start rules."""
        event_schedules = 0
        for rule in rules:
            match kind := schedule_kind_of(rule):
                case ScheduleKind.TIMED:
                    pass  # A timer's load follows from its terms.
                case ScheduleKind.EVENT:
                    event_schedules += 1
                case _:
                    assert_never(kind)
        return cls(definition, list_timings(rules), event_schedules)


@dataclass(frozen=True, slots=True)
class Load:
    """A service's gas and fees, which do not depend on the gas price."""

    definition: WorkflowDefinition
    idle_day: Cost
    peak_day: Cost
    """The idle day on which the schedules start the most executions. `idle_day` is the average."""
    idle_starts: float
    action: Cost
    busy_actions: float
    execution: Cost
    """An execution that skips no phase, and whose streams last until their timeouts."""
    whole_execution: Cost
    """An execution that skips no phase, without its ticks."""
    concurrent: int
    """The most executions that run at once."""
    day_locks: int
    """The locks that one day's starts hold at once."""
    locked_fees: int
    day_fees: int
    """The most fees that one execution can cost in a day."""

    @classmethod
    def of(cls, service: Service, tariff: Tariff) -> Load:
        """Return the load of a service. `tariff` must have the terms of an `AtCostVault`."""
        definition = service.definition
        schedules = service.schedules
        terms = tariff.terms
        assert terms is not None, "only an AtCostVault has budgets"
        timers = _TimerLoad.of(service, tariff)
        execution = estimate_execution(definition, tariff, bool(service.event_schedules))
        on_demand = _count_on_demand_sources(service)
        duration_s = idle_duration_s(definition)
        phase_fees = tariff.phase_fee * len(definition.phases)
        return cls(
            definition=definition,
            idle_day=timers.idle_day,
            peak_day=timers.peak_day,
            idle_starts=timers.idle_starts,
            action=execution if on_demand else timers.action,
            busy_actions=timers.busy_actions + on_demand * BUSY_DAY_STARTS,
            execution=execution,
            whole_execution=Cost(
                gas=execution.gas, fee=phase_fees, results=execution.results, deliveries=execution.deliveries
            ),
            concurrent=_count_overlapping(schedules, duration_s) + on_demand,
            # A lock counts only on the day of its start, but a late start can cross midnight.
            day_locks=_count_overlapping(schedules, min(duration_s, DAY_S)) + on_demand,
            locked_fees=phase_fees + terms.most_tick_fees(definition),
            day_fees=phase_fees + _sum_day_tick_fees(definition, terms),
        )


@dataclass(frozen=True, slots=True)
class _TimerLoad:
    """The part of a `Load` that time-based schedules cause. The fields have the same meanings."""

    idle_day: Cost = field(default_factory=Cost)
    peak_day: Cost = field(default_factory=Cost)
    idle_starts: float = 0.0
    action: Cost = field(default_factory=Cost)
    busy_actions: float = 0.0

    @classmethod
    def of(cls, service: Service, tariff: Tariff) -> _TimerLoad:
        if not service.schedules:
            return cls()
        costs = TimerCosts.of(service.definition, service.schedules, tariff)
        month = costs.estimate_average_month()
        peak_month = costs.estimate_peak_month()
        return cls(
            idle_day=month.idle.times(1 / MONTH_DAYS),
            peak_day=peak_month.idle.times(1 / MONTH_DAYS),
            idle_starts=month.executions / MONTH_DAYS,
            action=costs.action or Cost(),
            busy_actions=_count_busy_actions(service, peak_month.executions / MONTH_DAYS),
        )


def _count_busy_actions(service: Service, peak_starts: float) -> float:
    """Return the timers' actions on a busy day. Without an alarm, each of that day's `peak_starts` can act."""
    gaps_s = [interval_of(phase) for phase in service.definition.phases if alarm_plan_of(phase)]
    most_per_schedule = DAY_S / max(BUSY_GAP_S, min(gaps_s, default=0))
    actions = sum(
        min(most_per_schedule, count_peak_day_occurrences(schedule)) for schedule in service.schedules
    )
    return actions if gaps_s else max(actions, peak_starts)


def _count_on_demand_sources(service: Service) -> int:
    """Return the number of event schedules, or 1 for the manual starts of a service without any schedule."""
    if service.event_schedules or service.schedules:
        return service.event_schedules
    return 1


def _sum_day_tick_fees(definition: WorkflowDefinition, terms: Terms) -> int:
    """Return the most that one execution's ticks can cost in a day."""
    fees = 0
    for phase in definition.phases:
        if phase.is_stream:
            interval_s = interval_of(phase)
            attempts = max(phase.options.max_attempts, 1)
            ticks = min(ceil(phase.timeout_s / interval_s) * attempts, ceil(DAY_S / interval_s))
            fees += ticks * terms.tick_price(interval_s)
    return fees


def _count_overlapping(schedules: Sequence[Schedule], window_s: int) -> int:
    """Return the most running executions that the schedules can have started within one window."""
    return sum(
        max(1, count_peak_occurrences(schedule, window_s)) if schedule.overlap is Overlap.START else 1
        for schedule in schedules
    )


@dataclass(frozen=True, slots=True)
class Pricing:
    """A tariff at one gas price."""

    tariff: Tariff
    base_fee_wei: int
    tip_wei: int
    assumes_gas_limits: bool = False

    def _capped(self, price_wei: int) -> int:
        assert self.tariff.terms is not None
        return min(price_wei, self.tariff.terms.max_gas_price_wei)

    @property
    def gas_price(self) -> int:
        """The price that the vault reimburses."""
        return self._capped(self.base_fee_wei + self.tip_wei)

    @property
    def _lock_price(self) -> int:
        assert self.tariff.terms is not None
        return self.tariff.terms.lock_price_wei(self.base_fee_wei)

    def charge(self, load: Load, cost: Cost) -> int:
        """Return what the balance pays for a cost."""
        limits = [phase.consumer.gas_limit for phase in load.definition.phases if phase.consumer is not None]
        consumer_gas = max(limits, default=0)
        if not self.assumes_gas_limits:
            consumer_gas = min(consumer_gas, CONSUMER_GAS)
        gas = cost.gas - cost.feed_gas - cost.forwarder_gas + round(cost.deliveries * consumer_gas)
        margin = round(cost.results * MARGIN_GAS) * self._capped(self.base_fee_wei)
        return cost.fee + gas * self.gas_price + margin

    def headroom(self, load: Load) -> int:
        """Return the part of the budget that must be left for a start."""
        tip_wei = min(self.base_fee_wei, HIGHEST_REFUNDED_TIP_WEI) + LOWEST_REFUNDED_TIP_WEI
        gas = len(load.definition.phases) * LOCKED_RESULT_GAS + LOCKED_START_GAS
        return gas * min(self._lock_price, self.base_fee_wei + tip_wei)

    def _locked_gas(self, load: Load) -> int:
        return len(load.definition.phases) * LOCKED_RESULT_GAS * self._lock_price

    def start_lock(self, load: Load) -> int:
        """Return what one start takes from the balance at once: its lock, and the gas for the start itself."""
        return load.locked_fees + self._locked_gas(load) + LOCKED_START_GAS * self._lock_price

    def locking(self, loads: Sequence[Load], with_spare: bool = False) -> int:
        """Return the budget under which one day's starts can lock their whole streams.

        At most `MAX_BUDGETS_PER_DAY` budgets leave a balance in a day, including locks. With the spare, one of those
        budgets stays for the day's gas, and one more execution fits, as a renewal or a handover needs.
        """
        locks = sum(load.day_locks * (load.locked_fees + self._locked_gas(load)) for load in loads)
        day_wei = locks + LOCKED_START_GAS * self._lock_price
        if not with_spare:
            return -(-day_wei // MAX_BUDGETS_PER_DAY)
        return -(-(day_wei + max(map(self.start_lock, loads))) // (MAX_BUDGETS_PER_DAY - 1))

    def balance(self, loads: Sequence[Load]) -> int:
        """Return the balance with which all concurrent executions can start."""
        locks = sum(load.concurrent * (load.locked_fees + self._locked_gas(load)) for load in loads)
        return locks + LOCKED_START_GAS * self._lock_price

    def reserve(self, loads: Sequence[Load]) -> int:
        """Return the part of a balance that no forecast counts: the locks, and the cost of a burst of actions."""
        return self.balance(loads) + SPARE_ACTIONS * max(self.charge(load, load.action) for load in loads)

    def running(self, loads: Sequence[Load], with_spare: bool = False) -> int:
        """Return the budget under which all concurrent executions can run.

        The spare execution is a stream's renewal or handover, or a second event.
        """
        shares = [
            -(-(load.day_fees + self._locked_gas(load)) // RUNNING_UNIT_WEI) * RUNNING_UNIT_WEI
            for load in loads
        ]
        total = sum(load.concurrent * share for load, share in zip(loads, shares, strict=True))
        spares = [
            share
            for load, share in zip(loads, shares, strict=True)
            if with_spare and (load.definition.has_only_streams or not load.idle_starts)
        ]
        if not spares and sum(load.concurrent for load in loads) == 1:
            return loads[0].day_fees
        return total + max(spares, default=0)
