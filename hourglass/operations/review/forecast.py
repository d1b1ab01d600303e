"""Forecasts a service's spending from a balance in an `AtCostVault` and from gas deposits, and advises daily budgets.

Does no I/O. Amounts are in wei.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Self

from hourglass.chain.fees.gas_reserves import COST_MARGIN_PERCENT
from hourglass.chain.fees.terms import MAX_BUDGETS_PER_DAY
from hourglass.chain.transactions.measured_gas import non_signer_gas
from hourglass.chain.transactions.pricing import (
    LOWEST_REFUNDED_TIP_WEI,
    refunded_tip,
)
from hourglass.chain.transactions.storage_costs import AMSTERDAM
from hourglass.common.amounts import WEI_PER_GWEI
from hourglass.extensions.costs.executions import Tariff
from hourglass.extensions.costs.loads import BUSY_GAP_S, CONSUMER_GAS, Load, Pricing, Service
from hourglass.extensions.delivery.contracts.measured_gas import ACTION
from hourglass.extensions.schedules.contracts.budget import default_event_limit
from hourglass.workflow.definition import Consumer, PhaseDefinition, WorkflowDefinition
from hourglass.workflow.schedules.runway import estimate_days
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.streams.series import interval_of, sends_calls

ASSUMED_BASE_FEE_WEI = WEI_PER_GWEI // 2
"""The base fee of forecasts without a network."""
SPIKE_BASE_FEE_WEI = 100 * WEI_PER_GWEI
"""The base fee at which the advised budget still pays for one action."""
ADVICE_MARGIN = 1.25
"""The advised budget's room for absent operators, longer results and a rising base fee."""
RELAYER_SHARES = 2
FIRST_ACTION_GAS = 2 * AMSTERDAM.slot
"""The storage for a first action, after the Amsterdam fork."""
ABSENCE_GAS = non_signer_gas(AMSTERDAM.slot)
"""The storage for an operator's first absence under a table, after the Amsterdam fork."""


@dataclass(frozen=True, slots=True)
class ActionCosts:
    """The gas of the forwarders that share a gas deposit. Of their actions, the most expensive counts.

    If a deposit lists several aggregators, each may spend half of its daily limit, or of its balance if that is less.
    The advice therefore leaves enough for the case that only one aggregator is running.
    """

    gas: int
    reserved_gas: int
    """The gas that an aggregator needs left, with its margin, for a first action that uses half of its gas limit."""
    busy_day_gas: int

    @classmethod
    def of(cls, phase: PhaseDefinition, forwarder: Consumer, absences_gas: int) -> Self:
        """Return the costs of one `watch`, whose first action under a table spends `absences_gas` on absences."""
        gas = ACTION.gas + min(forwarder.gas_limit, CONSUMER_GAS)
        most_gas = max(gas, ACTION.gas + forwarder.gas_limit // 2) + FIRST_ACTION_GAS + absences_gas
        reserved_gas = most_gas * (100 + COST_MARGIN_PERCENT) // 100
        return cls(gas, reserved_gas, gas * max(1, DAY_S // max(BUSY_GAP_S, interval_of(phase))))

    @classmethod
    def combine(cls, parts: Iterable[ActionCosts]) -> Self | None:
        """Return the costs of several forwarders, or None if there are none."""
        if not (costs := list(parts)):
            return None
        return cls(
            max(cost.gas for cost in costs),
            max(cost.reserved_gas for cost in costs),
            sum(cost.busy_day_gas for cost in costs),
        )

    def actions(self, wei: int, price_wei: int) -> int:
        """Return the number of actions for which this amount pays."""
        spare_gas = wei // max(price_wei, 1) - self.reserved_gas
        return 0 if spare_gas < 0 else 1 + spare_gas // self.gas

    def least_wei(self, price_wei: int) -> int:
        """Return the deposit and daily limit with which one of several aggregators sends one action."""
        return RELAYER_SHARES * self.reserved_gas * price_wei

    def busy_day_wei(self, price_wei: int) -> int:
        """Return the deposit and daily limit with which one of several aggregators serves a busy day."""
        return RELAYER_SHARES * (self.busy_day_gas - self.gas) * price_wei + self.least_wei(price_wei)


def find_action_costs(
    definitions: Iterable[WorkflowDefinition], absences_gas: int
) -> dict[int | None, ActionCosts]:
    """Return the costs on each chain that has a forwarder. The source chain's key is None."""
    by_chain: dict[int | None, list[ActionCosts]] = {}
    for phase in (phase for definition in definitions for phase in definition.phases if sends_calls(phase)):
        for forwarder in filter(None, (phase.consumer, *phase.remote_consumers)):
            by_chain.setdefault(forwarder.chain_id, []).append(ActionCosts.of(phase, forwarder, absences_gas))
    return {chain_id: costs for chain_id, parts in by_chain.items() if (costs := ActionCosts.combine(parts))}


@dataclass(frozen=True, slots=True)
class StartNeed:
    """The vault's demands on a budget for one start of a workflow, while nothing else runs."""

    workflow: str
    least_budget: int
    """The budget for the execution's gas, and for a day of its fees."""
    lock: int
    stream_fees: int
    """The part of the lock that pays for ticks, and grows with the streams' timeouts."""
    day_locks: int
    """The locks that one day's starts of the workflow hold at once."""

    @classmethod
    def of(cls, load: Load, pricing: Pricing) -> Self:
        """Return the needs of one service at this gas price."""
        stream_fees = load.locked_fees - load.whole_execution.fee
        least_budget = max(pricing.headroom(load), load.day_fees)
        return cls(load.definition.name, least_budget, pricing.start_lock(load), stream_fees, load.day_locks)

    def is_admitted(self, budget: int) -> bool:
        """Return True if the budget admits the start."""
        return budget >= self.least_budget and self.lock <= MAX_BUDGETS_PER_DAY * budget

    def fitting_percent(self, budget: int) -> int:
        """Return the share of their length at which the streams would fit, or 0 if shorter streams do not help."""
        if budget < self.least_budget or not self.stream_fees:
            return 0
        room = MAX_BUDGETS_PER_DAY * budget - (self.lock - self.stream_fees)
        return min(100, max(0, 100 * room // self.stream_fees))


@dataclass(frozen=True, slots=True)
class Forecast:
    """The spending of services that share a balance, at one gas price. Of their actions, the most expensive counts."""

    base_fee_wei: int
    idle_day: int
    """The balance's average spending on a day without actions."""
    peak_day: int
    """The balance's spending without actions on the schedules' busiest day."""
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
    reserve: int
    """The part of the balance that `days` does not count."""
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
    definitions: Sequence[WorkflowDefinition] = ()
    others_day: int = 0
    """The amount that the account's other services take from the same balance in a day."""
    starts: Sequence[StartNeed] = ()
    least_uncapped_budget: int = 0
    """`least_budget` in the vaults up to release 0.9.0, which do not count locks against three budgets a day."""

    @property
    def events_per_day(self) -> int | None:
        """The starts that the event schedules' own limits allow in a day, or None if nothing limits them."""
        if not self.event_limits or not self.event_start:
            return None
        return sum(limit // self.event_start for limit in self.event_limits)

    def actions_per_day(self, budget: int) -> int | None:
        """Return the actions that a budget allows on the schedules' busiest day, or None if there are no actions."""
        if not self.action:
            return None
        if budget < self.least_budget:
            return 0
        # The last action needs only its start to pass, but the watcher's next start must pass too.
        actions = max(0, budget - self.peak_day - self.headroom) // self.action
        events = self.events_per_day
        return min(actions, events) if self.acts_only_on_events and events is not None else actions

    def days(self, balance: int, actions_per_day: float = 0) -> int | None:
        """Return the days until a start may fail for lack of ether, or None if nothing is spent."""
        days = estimate_days(
            balance - self.reserve, self.others_day + self.idle_day + actions_per_day * self.action
        )
        return None if days is None else int(days)


def forecast(
    services: Sequence[Service],
    tariff: Tariff,
    base_fee_wei: int,
    tip_wei: int = LOWEST_REFUNDED_TIP_WEI,
    absences_gas: int = ABSENCE_GAS,
) -> Forecast:
    """Forecast one or more services. `tariff` must have the terms of an `AtCostVault`."""
    loads = [Load.of(service, tariff) for service in services]
    now = Pricing(tariff, base_fee_wei, min(tip_wei, refunded_tip(base_fee_wei)))
    spike_fee_wei = max(base_fee_wei, SPIKE_BASE_FEE_WEI)
    # The advice must hold at any tip that the vault reimburses.
    dear, spike = (Pricing(tariff, fee, refunded_tip(fee), True) for fee in (base_fee_wei, spike_fee_wei))
    idle_day = sum(now.charge(load, load.idle_day) for load in loads)
    headroom = max(map(now.headroom, loads))
    busy_day = sum(dear.charge(load, load.peak_day + load.action.times(load.busy_actions)) for load in loads)
    spike_day = sum(dear.charge(load, load.peak_day) for load in loads)
    spike_day += max(spike.charge(load, load.whole_execution) for load in loads)
    advised = max(
        round(busy_day * ADVICE_MARGIN) + headroom,
        round(spike_day * ADVICE_MARGIN) + max(map(spike.headroom, loads)),
        spike.running(loads, with_spare=True),
        spike.locking(loads, with_spare=True),
    )
    heartbeats_gas = sum(load.idle_day.feed_gas for load in loads)
    update_gas = sum(load.action.feed_gas for load in loads)
    feed_budget = max(
        update_gas * DAY_S // BUSY_GAP_S * dear.gas_price, max(heartbeats_gas, update_gas) * spike.gas_price
    )
    forwarders = find_action_costs((service.definition for service in services), absences_gas)
    gas_limit = round(feed_budget * ADVICE_MARGIN)
    if costs := forwarders.get(None):
        # The amount for a spike already allows for absent operators.
        busy_wei = round(costs.busy_day_wei(dear.gas_price) * ADVICE_MARGIN)
        gas_limit += max(busy_wei, costs.least_wei(spike.gas_price))
    peak_day = sum(now.charge(load, load.peak_day) for load in loads)
    least_uncapped_budget = max(headroom + peak_day, now.running(loads))
    return Forecast(
        base_fee_wei,
        idle_day,
        peak_day,
        max(now.charge(load, load.action) for load in loads),
        headroom,
        max(least_uncapped_budget, now.locking(loads)),
        round_up(advised),
        now.balance(loads),
        spike.balance(loads),
        now.reserve(loads),
        heartbeats_gas * now.gas_price,
        max(load.action.feed_gas for load in loads) * now.gas_price,
        round_up(gas_limit),
        tuple(
            default_event_limit(service.definition, tariff.storage)
            for service in services
            for _ in range(service.event_schedules)
        ),
        tariff.start_gas(is_for_event=True) * now.gas_price,
        all(service.event_schedules and not service.schedules for service in services),
        forwarders,
        now.gas_price,
        spike.gas_price,
        tuple(service.definition for service in services),
        starts=tuple(StartNeed.of(load, now) for load in loads),
        least_uncapped_budget=least_uncapped_budget,
    )


def round_up(wei: int, digits: int = 2) -> int:
    """Round up to this many significant digits."""
    unit: int = 10 ** max(0, len(str(wei)) - digits)
    return -(-wei // unit) * unit
