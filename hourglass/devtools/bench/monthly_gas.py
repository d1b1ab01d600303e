"""Measures a month of each template that watches off-chain, with a fee vault and five operators."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory
from typing import Any

from hourglass.chain.fees.pools import PAYOUT_DAYS, PUBLIC_DAYS
from hourglass.chain.transactions.measured_gas import GasCost
from hourglass.chain.transactions.storage_costs import AMSTERDAM, read_storage_prices
from hourglass.devtools.bench.gas import ETHER
from hourglass.devtools.bench.template_service import (
    GWEI,
    PROTOCOL_RECIPIENT,
    WEEK_S,
    GasMarket,
    Sent,
    Step,
    TemplateService,
    open_template_service,
)
from hourglass.extensions.costs.executions import MONTH_DAYS, MONTH_S
from hourglass.testing.story import LocalChain
from hourglass.workflow.authoring.action_streams import OVERLAP_S
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.streams.series import sends_calls

MILLION, HOUR_S = 10**6, 3_600
FEED_UPDATES_PER_DAY = 48
BASE_FEES_GWEI = 0.05, 5, 100
"""The range in which every party must gain."""
Provocation = Callable[[LocalChain, Mapping[str, Address], int], Awaitable[None]]
"""Prepares the chain so that the alarm or the forwarded call with this number becomes due."""


@dataclass(frozen=True, slots=True)
class Scenario:
    """A month of a template."""

    template: str
    activity: str
    goal: int
    """The most gas that the month may take before the Amsterdam fork."""
    goal_after_fork: int
    alarm_gaps_s: tuple[int, ...] = ()
    """The times between alarms, which repeat throughout the month. Each must be within the stream's timeout."""
    provoke: Provocation | None = None
    feed_updates_per_day: int = 0
    call_gap_s: int = 0
    """The time between the calls of a `watch`, or 0 for any other stream."""
    has_small_pools: bool = False
    """True if a week's earnings are worth less than their payout at 100 gwei. Gas then falls after the month."""


async def open_auction(chain: LocalChain, contracts: Mapping[str, Address], _: int = 0) -> None:
    """Make an upkeep of the keeper template due after a second."""
    await chain.send(contracts["Target"], "open(uint256)", 1, sender=2)


async def _swap_rates(chain: LocalChain, contracts: Mapping[str, Address], number: int) -> None:
    """Make the other vault better for every second execution. The executions in between renew the checkpoint."""
    better, worse = ("Steady", "Bold") if number // 2 % 2 == 0 else ("Bold", "Steady")
    for name, rate in ((better, 4), (worse, 1)):
        await chain.send(contracts[name], "setRate(uint256)", rate, sender=2)


SCENARIOS = (
    Scenario("security-monitor", "no alarm", 7 * MILLION, 11 * MILLION),
    Scenario(
        "keeper",
        "one upkeep a day",
        17 * MILLION,
        22 * MILLION,
        provoke=open_auction,
        call_gap_s=DAY_S,
        has_small_pools=True,
    ),
    Scenario(
        "price-oracle",
        "48 updates a day",
        490 * MILLION,
        565 * MILLION,
        feed_updates_per_day=FEED_UPDATES_PER_DAY,
    ),
    Scenario(
        "yield",
        "four moves, four checkpoints",
        18 * MILLION,
        32 * MILLION,
        (84 * HOUR_S, 96 * HOUR_S),
        _swap_rates,
    ),
)


@dataclass(frozen=True, slots=True)
class Balances:
    """Each party's ether and credit, or their change, in wei."""

    author: int
    operators: tuple[int, ...]
    aggregators: tuple[int, ...]
    protocol: int
    unpaid: int
    """The earnings that wait for a payout."""


@dataclass(frozen=True, slots=True)
class Month:
    """The transactions of a scenario."""

    scenario: Scenario
    sent: Mapping[Step, list[Sent]]
    weights: Mapping[Step, float]
    """The number of the month's transactions that each sent transaction stands for."""
    slot_gas: int
    """The chain's price of a new storage slot."""
    balances: Balances
    """Each party's gain in the month, after its own gas."""

    def total(self, *steps: Step) -> GasCost:
        """Return the month's cost of these steps, or by default of all."""
        weighted = [(self.weights[step], cost) for step in steps or Step for cost in self.sent[step]]
        return GasCost(
            round(sum(weight * cost.gas for weight, cost in weighted)),
            round(sum(weight * cost.new_slots for weight, cost in weighted)),
        )

    @property
    def gas_per_action(self) -> int | None:
        """The gas that an action adds on average, or None if the month has none."""
        alarm = Step.START, Step.STREAM_RESULT, Step.ACTION_RESULT, Step.DELIVERY
        steps = alarm if self.scenario.alarm_gaps_s else (Step.FEED_UPDATE, Step.FORWARDED_CALL)
        effects = (Step.DELIVERY, Step.FEED_UPDATE, Step.FORWARDED_CALL)
        actions = sum(self.weights[step] * len(self.sent[step]) for step in effects)
        return round(self.total(*steps).gas / actions) if actions else None

    def as_balances(self) -> dict[str, Any]:
        """Return the change in each party's funds, and the gas that the chain took, in ether.

        The first six amounts add up to zero. The last two are those of the operator and aggregator that gained least.
        """
        gains = self.balances
        changes = {
            "author": gains.author,
            "operators": sum(gains.operators),
            "aggregators": sum(gains.aggregators),
            "AVS": gains.protocol,
            "gas": sum(self.weights[step] * sent.cost_wei for step in Step for sent in self.sent[step]),
            "unpaid": gains.unpaid,
            "least operator": min(gains.operators),
            "least aggregator": min(gains.aggregators),
        }
        return {party: round(wei / ETHER, 5) for party, wei in changes.items()}

    def as_row(self) -> dict[str, Any]:
        """Return the month in the columns of the other measurements, followed by its own."""
        total = self.total()
        return {
            "transaction": f"a month of {self.scenario.template}, {self.scenario.activity}",
            "gas": total.gas,
            "new slots": total.new_slots,
            "paid back": "",
            "goal": self.scenario.goal_after_fork if self.slot_gas >= AMSTERDAM.slot else self.scenario.goal,
            "after the fork": total.gas + total.new_slots * (AMSTERDAM.slot - self.slot_gas),
            "settlements and refunds": 0,  # a healthy stream needs neither
            "claims": self.total(Step.PAYOUT).gas,
            "gas per action": self.gas_per_action,
            "template": self.scenario.template,
            "balances": self.as_balances(),
        }


async def measure(gas_price_wei: int) -> list[dict[str, Any]]:
    """Return one table row per scenario."""
    market = GasMarket.at_price(gas_price_wei)
    return [(await measure_month(scenario, market)).as_row() for scenario in SCENARIOS]


async def measure_range(base_fee_gwei: float) -> list[dict[str, Any]]:
    """Return each scenario's balances at this base fee, with the tips that nodes add to it."""
    market = GasMarket(round(base_fee_gwei * GWEI))
    return [
        {"template": scenario.template, "base fee": base_fee_gwei}
        | (await measure_month(scenario, market)).as_balances()
        for scenario in SCENARIOS
    ]


async def measure_month(scenario: Scenario, market: GasMarket, max_executions: int | None = None) -> Month:
    """Send a month's transactions on a new chain. Only the first day's feed updates are sent, and count for each day.

    With `max_executions`, only that part of the month is played, and the result is scaled.
    """
    with TemporaryDirectory(prefix="hourglass-") as folder:
        async with open_template_service(Path(folder) / "service", scenario.template, market) as service:
            before = await _read_balances(service)
            executions = MONTH_S / fmean(scenario.alarm_gaps_s or [_period_s(service)])
            played = round(min(executions, max_executions or executions))
            for number in range(played):
                await _play_execution(service, scenario, number)
            if scenario.has_small_pools and not service.sent[Step.PAYOUT] and market.base_fee_wei > GWEI:
                service.market = GasMarket.at_price(GWEI // 2)
            for _ in range(PUBLIC_DAYS // PAYOUT_DAYS):  # small pools wait for four weeks
                await service.advance_to((await service.chain.head()).timestamp + WEEK_S)
                await service.pay_out()
            prices = await read_storage_prices(service.chain.rpc)
            after = await _read_balances(service)
    scale = executions / played
    gains = _scale_gains(before, after, scale, service.sent[Step.FEED_UPDATE])
    weights = dict.fromkeys(Step, scale) | {Step.FEED_UPDATE: MONTH_DAYS}
    return Month(scenario, service.sent, weights, prices.slot, gains)


def _period_s(service: TemplateService) -> int:
    """Return the time between the starts of executions without an alarm."""
    return service.stream.timeout_s - OVERLAP_S * sends_calls(service.stream)


async def _read_balances(service: TemplateService) -> Balances:
    return Balances(
        await service.authors_funds(),
        tuple([await service.funds_of(operator) for operator in service.operators]),
        tuple([await service.funds_of(account.address) for account in service.aggregators]),
        await service.funds_of(PROTOCOL_RECIPIENT),
        await service.unpaid_wei(),
    )


def _scale_gains(before: Balances, after: Balances, scale: float, updates: Sequence[Sent]) -> Balances:
    """Return a whole month's gains. The author pays for the day's `updates`, which the first aggregator sent."""

    def gain(old: int, new: int, from_updates: int = 0) -> int:
        return round((new - old - from_updates) * scale) + from_updates * MONTH_DAYS

    senders_wei = sum(update.net_wei for update in updates)
    return Balances(
        gain(before.author, after.author, -senders_wei - sum(update.cost_wei for update in updates)),
        tuple(map(gain, before.operators, after.operators)),
        tuple(map(gain, before.aggregators, after.aggregators, (senders_wei, 0))),
        gain(before.protocol, after.protocol),
        gain(before.unpaid, after.unpaid),
    )


async def _play_execution(service: TemplateService, scenario: Scenario, number: int) -> None:
    await service.renew_weekly_table()
    execution = await service.start()
    if scenario.provoke is not None and scenario.call_gap_s:
        calls = _period_s(service) // scenario.call_gap_s
        for call in range(calls):
            await scenario.provoke(service.local, service.contracts, number * calls + call)
            await execution.forward_calls(call * scenario.call_gap_s + scenario.call_gap_s // 2)
    elif scenario.provoke is not None:
        await scenario.provoke(service.local, service.contracts, number)
    if number == 0:
        await execution.update_feed(scenario.feed_updates_per_day)
    gaps_s = scenario.alarm_gaps_s
    await execution.finish(gaps_s[number % len(gaps_s)] if gaps_s else None)
