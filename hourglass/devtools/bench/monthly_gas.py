"""Measures a month of each template that watches off-chain, with a fee vault and five operators."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory
from typing import Any

from hourglass.chain.transactions.measured_gas import GasCost
from hourglass.chain.transactions.storage_costs import AMSTERDAM, read_storage_prices
from hourglass.devtools.bench.gas_meter import ETHER
from hourglass.devtools.bench.template_service import (
    PROTOCOL_RECIPIENT,
    Sent,
    Step,
    TemplateService,
    open_template_service,
)
from hourglass.operations.review.monthly_costs import MONTH_DAYS, MONTH_S
from hourglass.testing.story import LocalChain
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules import DAY_S

MILLION, HOUR_S = 10**6, 3_600
FEED_UPDATES_PER_DAY = 48
Provocation = Callable[[LocalChain, Mapping[str, Address], int], Awaitable[None]]
"""Prepares the chain at the start of the execution with this number, so that the execution ends at an alarm."""


@dataclass(frozen=True, slots=True)
class Scenario:
    """A month of a template."""

    template: str
    activity: str
    goal: int
    """The most gas that the month may take before the Amsterdam fork."""
    alarm_gaps_s: tuple[int, ...] = ()
    """The times between alarms, which repeat throughout the month. Each must be within the stream's timeout."""
    provoke: Provocation | None = None
    feed_updates_per_day: int = 0


async def _open_auction(chain: LocalChain, contracts: Mapping[str, Address], _: int) -> None:
    await chain.send(contracts["Target"], "open(uint256)", HOUR_S, sender=2)


async def _swap_rates(chain: LocalChain, contracts: Mapping[str, Address], number: int) -> None:
    """Make the other vault better for every second execution. The executions in between renew the checkpoint."""
    better, worse = ("Steady", "Bold") if number // 2 % 2 == 0 else ("Bold", "Steady")
    for name, rate in ((better, 4), (worse, 1)):
        await chain.send(contracts[name], "setRate(uint256)", rate, sender=2)


SCENARIOS = (
    Scenario("security-monitor", "no alarm", 25 * MILLION),
    Scenario("keeper", "one upkeep a day", 130 * MILLION, (DAY_S,), _open_auction),
    Scenario("price-oracle", "48 updates a day", 600 * MILLION, feed_updates_per_day=FEED_UPDATES_PER_DAY),
    Scenario("yield", "four moves, four checkpoints", 50 * MILLION, (84 * HOUR_S, 96 * HOUR_S), _swap_rates),
)


@dataclass(frozen=True, slots=True)
class Month:
    """The transactions of a scenario."""

    scenario: Scenario
    sent: Mapping[Step, list[Sent]]
    weights: Mapping[Step, float]
    """The number of the month's transactions that each sent transaction stands for."""
    slot_gas: int
    """The chain's price of a new storage slot."""
    gas_price_wei: int
    author_wei: int
    """The change in the author's funds."""
    protocol_wei: int
    """The AVS's share of the fees."""

    def total(self, *steps: Step) -> GasCost:
        """Return the month's cost of these steps, or by default of all."""
        weighted = [(self.weights[step], cost) for step in steps or Step for cost in self.sent[step]]
        return GasCost(
            round(sum(weight * cost.gas for weight, cost in weighted)),
            round(sum(weight * cost.new_slots for weight, cost in weighted)),
        )

    def net_wei(self, *steps: Step) -> int:
        """Return what the senders of these steps were paid in the month, less their gas."""
        return round(sum(self.weights[step] * sent.net_wei for step in steps for sent in self.sent[step]))

    @property
    def aggregators_wei(self) -> int:
        """The aggregators' margin."""
        return self.net_wei(*set(Step) - {Step.CLAIM})

    def as_balances(self) -> dict[str, Any]:
        """Return the change in each party's funds, and the gas that the chain took, in ether. Their sum is zero."""
        changes = {
            "author": self.author_wei,
            "operators": self.net_wei(Step.CLAIM),
            "aggregators": self.aggregators_wei,
            "AVS": self.protocol_wei,
            "gas": self.total().gas * self.gas_price_wei,
        }
        return {party: round(wei / ETHER, 4) for party, wei in changes.items()}

    def as_row(self) -> dict[str, Any]:
        """Return the month in the columns of the other measurements, followed by its own."""
        total = self.total()
        return {
            "transaction": f"a month of {self.scenario.template}, {self.scenario.activity}",
            "gas": total.gas,
            "new slots": total.new_slots,
            "paid back": "",
            "goal": self.scenario.goal,
            "after the fork": total.gas + total.new_slots * (AMSTERDAM.slot - self.slot_gas),
            "settlements and refunds": self.total(Step.SETTLEMENT, Step.REFUND).gas,
            "claims": self.total(Step.CLAIM).gas,
            "template": self.scenario.template,
            "balances": self.as_balances(),
        }


async def measure(gas_price_wei: int) -> list[dict[str, Any]]:
    """Return one table row per scenario."""
    return [(await measure_month(scenario, gas_price_wei)).as_row() for scenario in SCENARIOS]


async def measure_month(scenario: Scenario, gas_price_wei: int, max_executions: int | None = None) -> Month:
    """Send a month's transactions on a new chain. Only the first day's feed updates are sent, and count for each day.

    With `max_executions`, only that part of the month is played, and the result is scaled.
    """
    with TemporaryDirectory(prefix="hourglass-") as folder:
        async with open_template_service(
            Path(folder) / "service", scenario.template, gas_price_wei
        ) as service:
            funds_wei = await service.authors_funds()
            executions = MONTH_S / fmean(scenario.alarm_gaps_s or [service.stream.timeout_s])
            played = round(min(executions, max_executions or executions))
            for number in range(played):
                await _play_execution(service, scenario, number)
            await service.pay_out()
            prices = await read_storage_prices(service.chain.rpc)
            author_wei = await service.authors_funds() - funds_wei
            protocol_wei = await service.funds_of(PROTOCOL_RECIPIENT)
    scale = executions / played
    weights = dict.fromkeys(Step, scale) | {Step.FEED_UPDATE: MONTH_DAYS}
    feed_wei = sum(sent.net_wei + sent.gas * gas_price_wei for sent in service.sent[Step.FEED_UPDATE])
    author_wei = round((author_wei + feed_wei) * scale) - feed_wei * MONTH_DAYS
    return Month(
        scenario, service.sent, weights, prices.slot, gas_price_wei, author_wei, round(protocol_wei * scale)
    )


async def _play_execution(service: TemplateService, scenario: Scenario, number: int) -> None:
    execution = await service.start()
    if scenario.provoke is not None:
        await scenario.provoke(service.local, service.contracts, number)
    if number == 0:
        await execution.update_feed(scenario.feed_updates_per_day)
    gaps_s = scenario.alarm_gaps_s
    await execution.finish(gaps_s[number % len(gaps_s)] if gaps_s else None)
