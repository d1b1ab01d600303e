"""Estimates a month of a workflow's schedules from measured gas and a network's prices.

The estimate assumes results of one word, BLS keys and no absent operator. It excludes the consumers' own gas, the
operators' claims and payouts, and the refreshes of operator tables, for which the AVS pays. Does no I/O.
"""

from collections.abc import Sequence
from dataclasses import astuple, dataclass
from functools import cache
from math import ceil
from operator import add
from typing import TYPE_CHECKING, Self

from hourglass.chain.fees.measured_gas import AT_COST_RESULT, AT_COST_STREAM, SPONSORED_START
from hourglass.chain.fees.terms import Terms
from hourglass.chain.transactions.measured_gas import PAID_RESULT, GasCost, submission_gas
from hourglass.chain.transactions.storage_costs import STANDARD_PRICES, StoragePrices
from hourglass.extensions.delivery.contracts.measured_gas import ACTION, DELIVER, FEED_UPDATE
from hourglass.workflow.conditions.stored_waits import wait_of
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.conditions.trigger_rules import evaluate_from_results
from hourglass.workflow.definition import PhaseDefinition, WorkflowDefinition
from hourglass.workflow.encoding.value_codecs import INT
from hourglass.workflow.execution.watching import is_watcher
from hourglass.workflow.phases import PLANS
from hourglass.workflow.schedules.daily_starts import count_peak_day_occurrences, is_even
from hourglass.workflow.schedules.occurrences import count_peak_occurrences
from hourglass.workflow.schedules.terms import DAY_S, Overlap, Schedule, occurrences_per_day
from hourglass.workflow.streams.series import (
    alarm_plan_of,
    decode_continuous_metadata,
    sends_calls,
    tick_schedule_of,
)

if TYPE_CHECKING:
    from hourglass.extensions.fees.earlier.meter import StreamRate

MONTH_DAYS = 30
MONTH_S = MONTH_DAYS * DAY_S
# `hourglass bench gas` measures these costs of a schedule's starts, and of calls to the stream meter.
SCHEDULED_START = GasCost(185_000, 2)
"""A start on a network without fees."""
EVENT_START = GasCost(805_000, 25)
"""A sponsored schedule's first start for an event with 288 bytes of topics and data. The slots are an estimate.

The figure holds for every state machine. From version 0.10.0, such a start takes 695,000 gas, and later ones far less.
"""
PAID_START = GasCost(365_000, 6)
"""A start that pays the fee vault for its phases and one stream. Without a stream, it takes a little less."""
FIRST_SETTLEMENT = GasCost(535_000, 5)
"""A stream's first settlement, which also stores the stream's terms."""
SETTLEMENT = GasCost(380_000, 1)
"""Each further settlement."""
REFUND = GasCost(120_000, 0)
"""The refund of the unused deposit."""


@dataclass(frozen=True, slots=True)
class Tariff:
    """A network's prices. Fees are in the smallest unit of the fee token."""

    storage: StoragePrices = STANDARD_PRICES
    has_vault: bool = True
    phase_fee: int = 0
    stream_rate: StreamRate | None = None
    terms: Terms | None = None
    """The terms of an `AtCostVault`, or None for an earlier vault. `phase_fee` still holds a pricer's price."""

    @classmethod
    def at_cost(cls, terms: Terms, storage: StoragePrices = STANDARD_PRICES) -> Tariff:
        """Return the tariff of an `AtCostVault` without a pricer."""
        return cls(storage, phase_fee=terms.phase_fee, terms=terms)

    def start_gas(self, is_for_event: bool = False) -> int:
        """Return the gas of a schedule's start. An event's start also stores the event."""
        paid = PAID_START if self.terms is None else SPONSORED_START
        timed = paid if self.has_vault else SCHEDULED_START
        return (EVENT_START if is_for_event else timed).gas_at_prices(self.storage)


ASSUMED_TARIFF = Tariff.at_cost(Terms(2 * 10**13, 4 * 10**11, 2 * 10**9, max_gas_price_wei=500 * 10**9))
"""The tariff for estimates without a network. It has the prices of `hourglass avs init --networks mainnet`."""


@dataclass(frozen=True, slots=True)
class Cost:
    """Gas, and the fees that the payer does not get back."""

    gas: int = 0
    fee: int = 0
    results: float = 0
    """The number of results, for each of which an `AtCostVault` charges the aggregators' margin."""
    deliveries: float = 0
    feed_gas: int = 0
    """The part of `gas` that updates feeds, which a gas deposit pays for."""
    forwarder_gas: int = 0
    """The part of `gas` that forwarders use on any chain, which that chain's gas deposit pays for."""

    def __add__(self, other: Cost) -> Cost:
        return Cost(*map(add, astuple(self), astuple(other), strict=True))

    def times(self, count: float) -> Cost:
        """Return the cost of this many repetitions."""
        gas, fee, *parts = (
            round(amount * count) for amount in (self.gas, self.fee, self.feed_gas, self.forwarder_gas)
        )
        return Cost(gas, fee, self.results * count, self.deliveries * count, *parts)


@dataclass(frozen=True, slots=True)
class MonthlyCosts:
    """The cost of 30 days in which no phase with `skip_if_unmet` runs, and the extra cost of each action."""

    executions: int
    idle: Cost
    action: Cost | None
    """The extra cost of an execution that skips no phase, a feed update or a forwarder's action, if there is any."""
    settlement_gas: int
    """The part of the idle gas that settles and refunds streams."""


@dataclass(frozen=True, slots=True)
class TimerCosts:
    """The costs of a workflow's time-based schedules, before their executions are counted."""

    schedules: Sequence[Schedule]
    duration_s: int
    """The duration of an idle execution."""
    fixed: Cost
    """The start and the results of an idle execution."""
    ticking: Cost
    """The streams of an idle execution."""
    heartbeats: Cost
    """A month of the feeds' heartbeats."""
    action: Cost | None
    """See `MonthlyCosts.action`."""

    @classmethod
    def of(cls, definition: WorkflowDefinition, schedules: Sequence[Schedule], tariff: Tariff) -> Self:
        """Return the costs of a workflow with these schedules."""
        phases = definition.phases
        actions = find_actions(definition)
        routine = [index for index in range(len(phases)) if index not in {*actions, *definition.fallbacks}]
        fixed = sum((_phase_cost(definition, index, tariff) for index in routine), Cost(tariff.start_gas()))
        streams = [phases[index] for index in routine if phases[index].is_stream]
        ticking = sum((_stream_cost(stream, tariff) for stream in streams), Cost())

        heartbeats = Cost()
        action = sum((_phase_cost(definition, index, tariff) for index in actions), Cost())
        if any(map(alarm_plan_of, phases)) or is_watcher(definition):
            # An alarm or a condition that holds ends the execution, so another one starts.
            action += fixed + Cost(_closing_gas(tariff))
        for stream in streams:
            rule = decode_continuous_metadata(stream.metadata).deliver_when
            if sends_calls(stream):
                action += Cost(ACTION.gas, forwarder_gas=ACTION.gas)
            # A rule without `deliver_to` is for a feed that the project file declares.
            elif stream.consumer is not None or (rule and not stream.remote_consumers):
                update_gas = FEED_UPDATE.gas_at_prices(tariff.storage)
                update = Cost(update_gas, feed_gas=update_gas)
                action += update
                if rule:
                    updates = len(schedules) * sum(MONTH_S / age_s for age_s in rule.heartbeats_s)
                    heartbeats += update.times(updates)
        return cls(
            schedules=schedules,
            duration_s=idle_duration_s(definition),
            fixed=fixed,
            ticking=ticking,
            heartbeats=heartbeats,
            action=action if action.gas else None,
        )

    def estimate_average_month(self) -> MonthlyCosts:
        """Return the cost of a month of average days."""
        executions = sum(_count_executions(schedule, self.duration_s) for schedule in self.schedules)
        return self._price_month(executions)

    def estimate_peak_month(self) -> MonthlyCosts:
        """Return the cost of a month in which every day is as busy as each schedule's busiest day."""
        executions = sum(_count_peak_executions(schedule, self.duration_s) for schedule in self.schedules)
        return self._price_month(executions)

    def _price_month(self, executions: float) -> MonthlyCosts:
        return MonthlyCosts(
            executions=round(executions),
            idle=(self.fixed + self.ticking).times(executions) + self.heartbeats,
            action=self.action,
            settlement_gas=self.ticking.times(executions).gas,
        )


def estimate_month(
    definition: WorkflowDefinition, schedules: Sequence[Schedule], tariff: Tariff
) -> MonthlyCosts | None:
    """Return the cost of the workflow's time-based schedules, or None if it has none."""
    if not schedules:
        return None
    return TimerCosts.of(definition, schedules, tariff).estimate_average_month()


def estimate_execution(definition: WorkflowDefinition, tariff: Tariff, is_for_event: bool = False) -> Cost:
    """Return the cost of an execution that skips no phase, and whose streams last until their timeouts."""
    cost = Cost(tariff.start_gas(is_for_event))
    for index, phase in enumerate(definition.phases):
        if index not in definition.fallbacks:
            cost += _phase_cost(definition, index, tariff)
            cost += _stream_cost(phase, tariff) if phase.is_stream else Cost()
    return cost


def find_actions(definition: WorkflowDefinition) -> set[int]:
    """Return the phases that an idle execution skips."""
    return {
        index
        for index, phase in enumerate(definition.phases)
        if phase.options.skip_if_unmet and not _always_waits(phase)
    }


def _always_waits(phase: PhaseDefinition) -> bool:
    """Return True if no result skips the phase's wait, which then ends with a certificate."""
    return wait_of(phase) is not None and not _is_decided_by_results(phase)


def _count_executions(schedule: Schedule, duration_s: int) -> float:
    """Return a month's executions, if each takes this long."""
    return min(_count_started(schedule, occurrences_per_day(schedule), duration_s), schedule.runs)


def _count_peak_executions(schedule: Schedule, duration_s: int) -> float:
    """Return the executions of a month in which every day is the schedule's busiest."""
    executions = _count_started(schedule, count_peak_day_occurrences(schedule), duration_s)
    if schedule.cron is not None and duration_s > DAY_S:
        # A day bears only its own ticks of the executions that run at once.
        executions = min(executions, count_peak_occurrences(schedule, duration_s) * MONTH_S / duration_s)
    return min(executions, schedule.runs * MONTH_DAYS)


def _count_started(schedule: Schedule, per_day: float, duration_s: int) -> float:
    """Return the occurrences of a month that the schedule's overlap policy starts."""
    occurrences = per_day * MONTH_DAYS
    if not occurrences or schedule.overlap is Overlap.START:
        return occurrences
    gap_s = MONTH_S / occurrences
    cycle_s: float = duration_s
    # After a skip, the next start waits for an occurrence. That of an uneven cron may come at once.
    if schedule.overlap is not Overlap.WAIT and is_even(schedule):
        cycle_s = ceil(duration_s / gap_s) * gap_s
    return MONTH_S / max(gap_s, cycle_s)


def idle_duration_s(definition: WorkflowDefinition) -> int:
    """Return the time that an idle execution spends on ticks, and on conditions that never hold."""
    if is_watcher(definition) and not any(phase.is_stream for phase in definition.phases):
        return max(phase.timeout_s for phase in definition.phases)
    actions = find_actions(definition)

    @cache
    def end_s(index: int) -> int:
        phase = definition.phases[index]
        own_s = 0
        if PLANS[phase.phase_type].ticks:
            own_s = phase.timeout_s if phase.is_stream else _last_tick_s(phase)
        elif (wait := wait_of(phase)) is not None and _always_waits(phase):
            own_s = wait.window_s or phase.timeout_s
        elif index in actions and not _is_decided_by_results(phase):
            own_s = phase.timeout_s
        return own_s + max(map(end_s, phase.dependencies), default=0)

    return max(map(end_s, range(len(definition.phases))))


def _last_tick_s(phase: PhaseDefinition) -> int:
    ticks = tick_schedule_of(phase.metadata, 0, phase.timeout_s)
    return ticks.tick_count * ticks.interval_s


def _is_decided_by_results(phase: PhaseDefinition) -> bool:
    """Return True if the contract skips the phase at once for some result of its dependencies."""
    condition = decode(phase.trigger_condition, phase.dependencies)
    return any(
        evaluate_from_results(condition, ((index, result) for index in phase.dependencies)) is False
        for result in (None, INT.encode(0))
    )


def _phase_cost(definition: WorkflowDefinition, index: int, tariff: Tariff) -> Cost:
    phase = definition.phases[index]
    starts = sum(index in other.dependencies for other in definition.phases)
    gas = submission_gas(tariff.storage, starts, tariff.has_vault)
    if tariff.terms is not None:
        gas += AT_COST_RESULT.gas_at_prices(tariff.storage)
        gas += AT_COST_STREAM.gas_at_prices(tariff.storage) if phase.is_stream else 0
    elif tariff.has_vault:
        gas += PAID_RESULT.gas_at_prices(tariff.storage)
    deliveries = int(phase.consumer is not None and not phase.is_stream)
    return Cost(gas + deliveries * DELIVER.gas_at_prices(tariff.storage), tariff.phase_fee, 1, deliveries)


def _stream_cost(stream: PhaseDefinition, tariff: Tariff) -> Cost:
    """Return the fee for all ticks of a stream, and the gas for settling it and refunding the deposit."""
    ticks = tick_schedule_of(stream.metadata, 0, stream.timeout_s)
    rate = tariff.stream_rate
    if tariff.terms is not None:
        return Cost(fee=ticks.tick_count * tariff.terms.tick_price(ticks.interval_s))
    if not _closing_gas(tariff) or rate is None:
        return Cost()
    full_periods = (ticks.tick_count - 1) // rate.period_ticks(ticks.interval_s)
    gas = full_periods * SETTLEMENT.gas_at_prices(tariff.storage) + _closing_gas(tariff)
    return Cost(gas, ticks.tick_count * rate.tick_price(ticks.interval_s))


def _closing_gas(tariff: Tariff) -> int:
    """Return the gas that a paid stream takes whatever its length: one settlement and the refund."""
    if tariff.stream_rate is None or not tariff.stream_rate.tick_price(1):
        return 0
    return FIRST_SETTLEMENT.gas_at_prices(tariff.storage) + REFUND.gas_at_prices(tariff.storage)
