"""Forecasts a service's spending from a balance in an `AtCostVault`, and advises its daily budget. Does no I/O.

The rules for a start follow `VaultStarts._check`. Amounts are in wei.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from math import ceil

from hourglass.chain.fees.terms import LOCKED_RESULT_GAS, LOCKED_START_GAS, MARGIN_GAS
from hourglass.chain.transactions.pricing import (
    HIGHEST_REFUNDED_TIP_WEI,
    LOWEST_REFUNDED_TIP_WEI,
    refunded_tip,
)
from hourglass.common.amounts import WEI_PER_GWEI
from hourglass.extensions.schedules.contracts.budget import default_event_limit
from hourglass.extensions.schedules.contracts.measured_gas import EVENT_START
from hourglass.operations.review.action_costs import BUSY_GAP_S, CONSUMER_GAS, ActionCosts, find_action_costs
from hourglass.operations.review.monthly_costs import (
    MONTH_DAYS,
    Cost,
    Tariff,
    estimate_execution,
    estimate_month,
    idle_duration_s,
)
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.schedules.terms import DAY_S, Overlap, Schedule, occurrences_per_day
from hourglass.workflow.streams.series import alarm_plan_of, interval_of

RUNNING_UNIT_WEI = 10**13
"""`VaultLedger.RUNNING_UNIT`."""
ASSUMED_BASE_FEE_WEI = WEI_PER_GWEI // 2
"""The base fee of forecasts without a network."""
SPIKE_BASE_FEE_WEI = 100 * WEI_PER_GWEI
"""The base fee at which the advised budget still pays for one action."""
BUSY_DAY_EVENTS = 24
ADVICE_MARGIN = 1.25
"""The advised budget's room for absent operators, longer results and a rising base fee."""


@dataclass(frozen=True, slots=True)
class Service:
    """A workflow with the rules that start it."""

    definition: WorkflowDefinition
    schedules: Sequence[Schedule] = ()
    event_schedules: int = 0

    @classmethod
    def of(cls, workflow: Workflow, definition: WorkflowDefinition | None = None) -> "Service":
        """Return a workflow's service. Pass `definition` if it has feeds that the code does not name."""
        events = len(workflow.awaited) + len(workflow.awaited_results)
        return cls(definition or workflow.compile(), tuple(workflow.schedules), events)


@dataclass(frozen=True, slots=True)
class Forecast:
    """The spending of services that share a balance, at one gas price. Of their actions, the most expensive counts."""

    base_fee_wei: int
    idle_day: int
    """The balance's average spending on a day without actions."""
    action: int
    """The extra cost of an alarm, an event or a manual execution. Zero if every day costs the same."""
    headroom: int
    """The part of the budget that must be left for a start."""
    least_budget: int
    """The budget below which an idle service has gaps."""
    advised_budget: int
    """A budget for a busy day at this gas price, and for an action at `SPIKE_BASE_FEE_WEI`."""
    least_balance: int
    """The balance that the services' starts need."""
    spike_balance: int
    """`least_balance` at `SPIKE_BASE_FEE_WEI`."""
    feed_idle_day: int = 0
    """The gas deposit's spending on the heartbeats of the source chain's feeds."""
    feed_update: int = 0
    feed_advised_budget: int = 0
    """The advised daily limit of the source chain's gas deposit, for its feeds and forwarders."""
    event_limits: tuple[int, ...] = ()
    """The event schedules' own daily limits."""
    event_start: int = 0
    """The amount that a start counts against such a limit."""
    acts_only_on_events: bool = False
    forwarders: Mapping[int | None, ActionCosts] = field(default_factory=dict)
    """The costs that each chain's gas deposit bears for `watch` phases. The source chain's key is None."""
    gas_price_wei: int = 0
    spike_price_wei: int = 0

    @property
    def events_per_day(self) -> int | None:
        """The starts that the event schedules' own limits allow in a day, or None if nothing limits them."""
        if not self.event_limits or not self.event_start:
            return None
        return sum(limit // self.event_start for limit in self.event_limits)

    def actions_per_day(self, budget: int) -> int | None:
        """Return the actions that a budget allows in a day, or None if the services have no actions."""
        if not self.action:
            return None
        if budget < self.least_budget:
            return 0
        # The last action needs only its start to pass, but the watcher's next start must pass too.
        actions, events = max(0, budget - self.idle_day - self.headroom) // self.action, self.events_per_day
        return min(actions, events) if self.acts_only_on_events and events is not None else actions

    def days(self, balance: int, actions_per_day: float = 0) -> int | None:
        """Return the days until a start fails for lack of ether, or None if nothing is spent."""
        if balance < self.least_balance:
            return 0
        daily = self.idle_day + round(actions_per_day * self.action)
        return (balance - self.least_balance) // daily if daily else None


def forecast(
    services: Sequence[Service], tariff: Tariff, base_fee_wei: int, tip_wei: int = LOWEST_REFUNDED_TIP_WEI
) -> Forecast:
    """Forecast one or more services. `tariff` must have the terms of an `AtCostVault`."""
    loads = [_Load.of(service, tariff) for service in services]
    now = _Prices(tariff, base_fee_wei, min(tip_wei, refunded_tip(base_fee_wei)))
    spike_fee_wei = max(base_fee_wei, SPIKE_BASE_FEE_WEI)
    # The advice must hold at any tip that the vault reimburses.
    dear, spike = (_Prices(tariff, fee, refunded_tip(fee), True) for fee in (base_fee_wei, spike_fee_wei))
    idle_day = sum(now.charge(load, load.idle_day) for load in loads)
    headroom = max(map(now.headroom, loads))
    busy_day = sum(dear.charge(load, load.idle_day + load.action.times(load.busy_actions)) for load in loads)
    spike_day = sum(dear.charge(load, load.idle_day) for load in loads)
    spike_day += max(spike.charge(load, load.whole_execution) for load in loads)
    advised = max(
        round(busy_day * ADVICE_MARGIN) + headroom,
        round(spike_day * ADVICE_MARGIN) + max(map(spike.headroom, loads)),
        spike.running(loads, with_spare=True),
    )
    heartbeats_gas = sum(load.idle_day.feed_gas for load in loads)
    update_gas = sum(load.action.feed_gas for load in loads)
    feed_budget = max(
        update_gas * DAY_S // BUSY_GAP_S * dear.gas_price, max(heartbeats_gas, update_gas) * spike.gas_price
    )
    forwarders = find_action_costs(service.definition for service in services)
    gas_limit = round(feed_budget * ADVICE_MARGIN)
    if costs := forwarders.get(None):
        # The amount for a spike already allows for an absent operator.
        busy_wei = round(costs.busy_day_wei(dear.gas_price) * ADVICE_MARGIN)
        gas_limit += max(busy_wei, costs.least_wei(spike.gas_price))
    # Nothing is spent before an idle day's first start, unless the day has several.
    idle_starts = sum(load.idle_starts for load in loads)
    return Forecast(
        base_fee_wei,
        idle_day,
        max(now.charge(load, load.action) for load in loads),
        headroom,
        max(headroom + (idle_day if idle_starts else 0), now.running(loads)),
        round_up(advised),
        now.balance(loads),
        spike.balance(loads),
        heartbeats_gas * now.gas_price,
        max(load.action.feed_gas for load in loads) * now.gas_price,
        round_up(gas_limit),
        (default_event_limit(tariff.storage),) * sum(service.event_schedules for service in services),
        EVENT_START.gas_at_prices(tariff.storage) * now.gas_price,
        all(service.event_schedules and not service.schedules for service in services),
        forwarders,
        now.gas_price,
        spike.gas_price,
    )


@dataclass(frozen=True, slots=True)
class _Load:
    """A service's gas and fees, which do not depend on the gas price."""

    definition: WorkflowDefinition
    idle_day: Cost
    idle_starts: float
    action: Cost
    busy_actions: float
    whole_execution: Cost
    """An execution that skips no phase, without its ticks."""
    concurrent: int
    """The executions that run at once."""
    locked_fees: int
    day_fees: int
    """The most fees that one execution can cost in a day."""

    @classmethod
    def of(cls, service: Service, tariff: Tariff) -> "_Load":
        definition, schedules, terms = service.definition, service.schedules, tariff.terms
        assert terms is not None, "only an AtCostVault has budgets"
        month, execution = (
            estimate_month(definition, schedules, tariff),
            estimate_execution(definition, tariff),
        )
        idle, starts, action, busy = Cost(), 0.0, Cost(), 0.0
        if month is not None:
            idle, starts = month.idle.times(1 / MONTH_DAYS), month.executions / MONTH_DAYS
            action = month.action or Cost()
            gaps_s = [interval_of(phase) for phase in definition.phases if alarm_plan_of(phase)]
            most = DAY_S / max(BUSY_GAP_S, min(gaps_s, default=0))
            busy = sum(min(most, occurrences_per_day(each)) for each in schedules)
            busy = busy if gaps_s else max(busy, starts)
        duration_s = idle_duration_s(definition)
        concurrent = sum(
            max(1, ceil(duration_s * occurrences_per_day(each) / DAY_S))
            if each.overlap is Overlap.START
            else 1
            for each in schedules
        )
        if service.event_schedules or not schedules:
            events = BUSY_DAY_EVENTS * max(1, service.event_schedules)
            action, busy = execution, busy + events
            concurrent += max(1, service.event_schedules)
        phase_fees = tariff.phase_fee * len(definition.phases)
        day_fees = phase_fees
        for phase in definition.phases:
            if phase.is_stream:
                interval_s, attempts = interval_of(phase), max(phase.options.max_attempts, 1)
                ticks = min(ceil(phase.timeout_s / interval_s) * attempts, ceil(DAY_S / interval_s))
                day_fees += ticks * terms.tick_price(interval_s)
        locked_fees = terms.most_fees(definition) - terms.phase_fee * len(definition.phases) + phase_fees
        whole = Cost(execution.gas, phase_fees, execution.results, execution.deliveries)
        return cls(definition, idle, starts, action, busy, whole, concurrent, locked_fees, day_fees)


@dataclass(frozen=True, slots=True)
class _Prices:
    tariff: Tariff
    base_fee_wei: int
    tip_wei: int
    assumes_gas_limits: bool = False

    def _capped(self, price_wei: int) -> int:
        assert self.tariff.terms is not None
        return min(price_wei, self.tariff.terms.max_gas_price_wei)

    @property
    def gas_price(self) -> int:
        return self._capped(self.base_fee_wei + self.tip_wei)

    @property
    def _lock_price(self) -> int:
        assert self.tariff.terms is not None
        return self.tariff.terms.lock_price_wei(self.base_fee_wei)

    def charge(self, load: _Load, cost: Cost) -> int:
        """Return what the balance pays for a cost."""
        limits = [phase.consumer.gas_limit for phase in load.definition.phases if phase.consumer is not None]
        consumer_gas = max(limits, default=0)
        if not self.assumes_gas_limits:
            consumer_gas = min(consumer_gas, CONSUMER_GAS)
        gas = cost.gas - cost.feed_gas - cost.forwarder_gas + round(cost.deliveries * consumer_gas)
        margin = round(cost.results * MARGIN_GAS) * self._capped(self.base_fee_wei)
        return cost.fee + gas * self.gas_price + margin

    def headroom(self, load: _Load) -> int:
        tip_wei = min(self.base_fee_wei, HIGHEST_REFUNDED_TIP_WEI) + LOWEST_REFUNDED_TIP_WEI
        gas = len(load.definition.phases) * LOCKED_RESULT_GAS + LOCKED_START_GAS
        return gas * min(self._lock_price, self.base_fee_wei + tip_wei)

    def _locked_gas(self, load: _Load) -> int:
        return len(load.definition.phases) * LOCKED_RESULT_GAS * self._lock_price

    def balance(self, loads: Sequence[_Load]) -> int:
        """Return the balance with which all concurrent executions can start."""
        locks = sum(load.concurrent * (load.locked_fees + self._locked_gas(load)) for load in loads)
        return locks + LOCKED_START_GAS * self._lock_price

    def running(self, loads: Sequence[_Load], with_spare: bool = False) -> int:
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


def round_up(wei: int, digits: int = 2) -> int:
    """Round up to this many significant digits."""
    unit: int = 10 ** max(0, len(str(wei)) - digits)
    return -(-wei // unit) * unit
