"""Measures a month of each template that watches off-chain, with a fee vault, five operators and the AVS's own tables.

It also counts the blocks from a tick of the keeper template to its effect, with real nodes and a gas deposit.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import fmean, median_low
from tempfile import TemporaryDirectory
from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.fees.gas_deposits import CONTRACT, GAS_DEPOSITS
from hourglass.chain.fees.pools import PAYOUT_DAYS, PUBLIC_DAYS
from hourglass.chain.transactions.measured_gas import GasCost
from hourglass.chain.transactions.storage_costs import AMSTERDAM, read_storage_prices
from hourglass.cli.common.network import load_network
from hourglass.cli.common.screen import print_note
from hourglass.cli.common.sending import open_silent_payer
from hourglass.cli.local.project_network import start_project_network
from hourglass.client import Client
from hourglass.devtools.bench.gas import ETHER, FIRST_PHASE
from hourglass.devtools.bench.own_tables import MONTH_REFRESHES
from hourglass.devtools.bench.template_service import (
    GWEI,
    PROTOCOL_RECIPIENT,
    WEEK_S,
    GasMarket,
    Sent,
    Step,
    TemplateService,
    cover_consumer,
    open_template_service,
)
from hourglass.extensions.costs.executions import MONTH_DAYS, MONTH_S
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.operations.project.templates import write_project
from hourglass.project.contract_addresses import placeholder_address
from hourglass.project.workflow_files import load_workflow
from hourglass.testing.story import LocalChain
from hourglass.workflow.authoring.action_streams import OVERLAP_S
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address, BlockNumber, Tick
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.streams.series import TickSchedule, sends_calls, tick_schedule_of

MILLION = 10**6
HOUR_S = 3_600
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
    absent_operators: int = 0
    """The number of operators, from the smallest up, that sign no action or feed update."""
    has_own_tables: bool = True
    """False for a table a week, as EigenLayer's transporter publishes them."""
    has_small_pools: bool = True
    """True if one table's earnings are worth less than their payout at 100 gwei. Gas then falls after the month."""


async def open_auction(chain: LocalChain, contracts: Mapping[str, Address], _: int = 0) -> None:
    """Make an upkeep of the keeper template due after a second."""
    await chain.send(contracts["Target"], "open(uint256)", 1, sender=2)


async def _swap_rates(chain: LocalChain, contracts: Mapping[str, Address], number: int) -> None:
    """Make the other vault better for every second execution. The executions in between renew the checkpoint."""
    better, worse = ("Steady", "Bold") if number // 2 % 2 == 0 else ("Bold", "Steady")
    for name, rate in ((better, 4), (worse, 1)):
        await chain.send(contracts[name], "setRate(uint256)", rate, sender=2)


SCENARIOS = (
    Scenario("security-monitor", "no alarm", 8 * MILLION, 13 * MILLION),
    Scenario(
        "keeper",
        "one upkeep a day",
        18 * MILLION,
        23 * MILLION,
        provoke=open_auction,
        call_gap_s=DAY_S,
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
        20 * MILLION,
        33 * MILLION,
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
    verifier: int
    """The balance from which the AVS reimburses refreshes."""


@dataclass(frozen=True, slots=True)
class Month:
    """The transactions of a scenario."""

    scenario: Scenario
    sent: Mapping[Step, list[Sent]]
    weights: Mapping[Step, float]
    """The number of the month's transactions that each sent transaction stands for."""
    slot_gas: int
    balances: Balances
    """Each party's gain in the month, after its own gas."""
    refreshes: Sequence[Sent]
    """The regular refreshes that were sent. They are the AVS's transactions, and not the service's."""
    waiting_wei: int
    """The earnings that were still unpaid a week after the month, at the month's gas price."""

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

    @property
    def refresh_gas(self) -> int:
        """The gas of the month's regular refreshes."""
        return round(_refresh_weight(self.refreshes) * sum(sent.gas for sent in self.refreshes))

    def as_balances(self) -> dict[str, Any]:
        """Return the change in each party's funds, and the gas that the chain took, in ether.

        The first six amounts are the service's, and add up to zero. The next two are those of the operator and
        aggregator that gained least. Then follow the earnings that waited for cheaper gas, and what the month's
        refreshes cost the AVS and their sender.
        """
        gains = self.balances
        senders_wei = _refresh_weight(self.refreshes) * sum(sent.net_wei for sent in self.refreshes)
        changes = {
            "author": gains.author,
            "operators": sum(gains.operators),
            "aggregators": sum(gains.aggregators),
            "AVS": gains.protocol,
            "gas": sum(self.weights[step] * sent.cost_wei for step in Step for sent in self.sent[step]),
            "unpaid": gains.unpaid,
            "least operator": min(gains.operators),
            "least aggregator": min(gains.aggregators),
            "waited": self.waiting_wei,
            "AVS's refreshes": gains.verifier,
            "sender of refreshes": senders_wei,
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
            "refreshes": self.refresh_gas,
            "gas per action": self.gas_per_action,
            "template": self.scenario.template,
            "balances": self.as_balances(),
        }


async def measure(gas_price_wei: int) -> list[dict[str, Any]]:
    """Return one table row per scenario."""
    market = GasMarket.at_price(gas_price_wei)
    return [(await measure_month(scenario, market)).as_row() for scenario in SCENARIOS]


async def measure_absence(gas_price_wei: int) -> list[dict[str, int | None]]:
    """Return one row with the average gas of the keeper's action, if one of the five operators signs none."""
    (keeper,) = (scenario for scenario in SCENARIOS if scenario.template == "keeper")
    month = await measure_month(replace(keeper, absent_operators=1), GasMarket.at_price(gas_price_wei))
    return [{"with one absent": month.gas_per_action}]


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
        project = Path(folder) / "service"
        async with open_template_service(
            project, scenario.template, market, has_own_tables=scenario.has_own_tables
        ) as service:
            before = await _read_balances(service)
            executions = MONTH_S / fmean(scenario.alarm_gaps_s or [_period_s(service)])
            played = round(min(executions, max_executions or executions))
            for number in range(played):
                await _play_execution(service, scenario, number)
            service.refresh_at = None  # Later tables would earn nothing, and belong to the next month.
            waiting_wei = await _pay_last_pools(service, scenario)
            prices = await read_storage_prices(service.chain.rpc)
            after = await _read_balances(service)
    scale = executions / played
    gains = _scale_gains(before, after, scale, service.sent[Step.FEED_UPDATE], service.refreshes)
    weights = dict.fromkeys(Step, scale) | {Step.FEED_UPDATE: MONTH_DAYS}
    return Month(
        scenario, service.sent, weights, prices.slot, gains, service.refreshes, round(waiting_wei * scale)
    )


async def _pay_last_pools(service: TemplateService, scenario: Scenario) -> int:
    """Send the payouts that follow the month. Return the wei that were still unpaid when the last pool fell due.

    If the pools are too small for a payout at a high price, a base fee above 1 gwei then falls to 0.5 gwei.
    """

    async def pay_after(seconds: int) -> None:
        await service.advance_to((await service.chain.head()).timestamp + seconds)
        await service.pay_out()

    await pay_after(WEEK_S)
    waiting_wei = await service.unpaid_wei()
    if scenario.has_small_pools and service.market.base_fee_wei > GWEI:
        service.market = GasMarket.at_price(GWEI // 2)
        await pay_after(SLOT_S)
    for _ in range(PUBLIC_DAYS // PAYOUT_DAYS - 1):  # small pools wait for four weeks
        await pay_after(WEEK_S)
    return waiting_wei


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
        await service.chain.balance(service.deployment.operator_table),
    )


def _refresh_weight(refreshes: Sequence[Sent]) -> float:
    """Return the number of the month's refreshes that each sent refresh stands for."""
    return MONTH_REFRESHES / len(refreshes) if refreshes else 0


def _scale_gains(
    before: Balances, after: Balances, scale: float, updates: Sequence[Sent], refreshes: Sequence[Sent]
) -> Balances:
    """Return a whole month's gains.

    The author pays for the day's `updates`, which the first aggregator sent. That aggregator's gain leaves out the
    `refreshes`, which do not depend on the service.
    """

    def gain(old: int, new: int, from_updates: int = 0) -> int:
        return round((new - old - from_updates) * scale) + from_updates * MONTH_DAYS

    senders_wei = sum(update.net_wei for update in updates)
    first, *others = after.aggregators
    without_refreshes = first - sum(sent.net_wei for sent in refreshes), *others
    return Balances(
        gain(before.author, after.author, -senders_wei - sum(update.cost_wei for update in updates)),
        tuple(map(gain, before.operators, after.operators, strict=False)),
        tuple(map(gain, before.aggregators, without_refreshes, (senders_wei, 0), strict=False)),
        gain(before.protocol, after.protocol),
        gain(before.unpaid, after.unpaid),
        round((after.verifier - before.verifier) * _refresh_weight(refreshes)),
    )


async def _play_execution(service: TemplateService, scenario: Scenario, number: int) -> None:
    if not scenario.has_own_tables:
        await service.renew_weekly_table()
    execution = await service.start()
    execution.absent = service.operators[: scenario.absent_operators]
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


SLOT_S = 12
POLL_S = 0.05
OPERATORS = 5
ACTIONS = 6
MAX_BLOCKS = 20


async def measure_action_blocks() -> list[dict[str, int]]:
    """Return one row with the most blocks that one of a few actions took, and their median gas after the first.

    The benchmark mines Ethereum's 12 s slots itself. A slot ends early once a transaction is pending, and takes no time
    while no tick is due.

    The row is empty if the local chain cannot impersonate the account that deploys the template's mock.
    """
    async with Anvil.start() as anvil:
        try:
            await anvil.rpc.request("anvil_impersonateAccount", str(anvil.accounts[0].address))
        except RpcRefusedError as error:
            print_note(f"The keeper does not run on real nodes, because that needs anvil itself: {error}")
            return [{}]
    with TemporaryDirectory(prefix="hourglass-") as parent:
        write_project(folder := Path(parent) / "service", "keeper")
        async with (
            start_project_network(folder, operators=OPERATORS, schedules=True) as network,
            open_silent_payer(load_network(network.nodes.network_file)) as payer,
            Client.from_network(network.nodes.network_file) as client,
        ):
            keeper = load_workflow(str(folder / "workflow.py"))
            chain = payer.chain
            (stream,) = keeper.compile().phases
            await cover_consumer(payer, stream)
            target = placeholder_address("Target")
            node = network.nodes.anvil
            ticks = await _read_ticks(chain, stream)
            counts = []
            for _ in range(ACTIONS):
                idle = ticks.due_time(Tick(ticks.tick_at(await node.block_timestamp() + SLOT_S) + 1))
                await node.mine_at(idle)
                # The aggregator waits for the signatures of only those operators that signed the previous tick.
                await _wait_for_tick(client, keeper, idle)
                counts.append(await _count_blocks(node, network.chain, target, idle, idle + ticks.interval_s))
            gas = await _read_paid_gas(chain)
    return [{"blocks from tick to effect": max(counts), "gas with real nodes": median_low(gas[1:])}]


async def _read_paid_gas(chain: EvmChain) -> list[int]:
    """Return the gas of each transaction that the gas deposit has paid for."""
    topics = (load_contract(CONTRACT).event_topic("Reimbursed"),)
    logs = await chain.logs_matching(GAS_DEPOSITS, topics, BlockNumber(0), (await chain.head()).number)
    return [receipt.gas_used for log in logs if (receipt := await chain.receipt(log.tx_hash))]


async def _read_ticks(chain: EvmChain, stream: PhaseDefinition) -> TickSchedule:
    events = (logged.event for logged in await chain.events(BlockNumber(0), (await chain.head()).number))
    (started,) = (event for event in events if isinstance(event, WorkflowExecutionStarted))
    view = await chain.phase(started.execution_id, FIRST_PHASE)
    assert view is not None
    return tick_schedule_of(stream.metadata, view.started_at, view.deadline)


async def _wait_for_tick(client: Client, keeper: Workflow, time: int) -> None:
    async with (
        asyncio.timeout(MAX_BLOCKS * SLOT_S),
        aclosing(client.stream(keeper, keeper.phases[0])) as ticks,
    ):
        async for tick in ticks:
            if tick.time.timestamp() >= time:
                return


async def _count_blocks(
    node: DevelopmentChain, local: LocalChain, target: Address, idle: int, due: int
) -> int:
    """Make an upkeep due between the ticks at `idle` and `due`. Return its distance from the block at `due`."""
    closed = await local.call(target, "closedCount()(uint256)")
    await open_auction(local, {"Target": target})
    await node.set_automine(False)
    for time in range(idle + 2 * SLOT_S, due + 1, SLOT_S):
        await node.mine_at(time)
    for blocks in range(1, MAX_BLOCKS + 1):
        with suppress(TimeoutError):
            async with asyncio.timeout(SLOT_S):
                while not int((await node.request("txpool_status"))["pending"], 16):
                    await asyncio.sleep(POLL_S)
        await node.mine_at(due + blocks * SLOT_S)
        if await local.call(target, "closedCount()(uint256)") > closed:
            await node.set_automine(True)
            return blocks
    raise RuntimeError(f"The keeper did not act within {MAX_BLOCKS} blocks of its tick.")
