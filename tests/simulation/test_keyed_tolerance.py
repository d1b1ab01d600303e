"""Keyed streams with a tolerance on production nodes, with Byzantine operators that respond first."""

import asyncio
from collections.abc import Callable, Sequence
from functools import reduce
from typing import Any, NamedTuple

import httpx
import pytest
from simulation.injected.stage import Stage
from simulation.test_replay import running
from simulation.unequal_network import (
    Chooser,
    certified_ticks,
    first_round_of,
    propose_first,
    unequal_network,
)
from simulation.virtual_http import on_virtual_time_with_http
from support.waiting import on_virtual_time

from agent.rules.fallback_hold import MAX_SENDERS, TickSenders
from aggregator.attempt.responses import SlotResponses
from hourglass import Context, Workflow
from hourglass.cli.executions.export import record
from hourglass.devtools.bench.distant_network import BLOCK_S
from hourglass.localnet.node_files import new_account
from hourglass.operations.project.templates import TEMPLATES
from hourglass.project.workflow_files import load_file
from hourglass.replay.findings import ReplayVerdict
from hourglass.replay.new_code import rerun
from hourglass.testing.fakes.bus import MemoryBus
from hourglass.testing.handlers import agreed, context_for
from hourglass.testing.network import memory_network
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.execution.aggregator_order import round_leader
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.decimals import scale_items
from messages.types import Observation

# The scripts name ticks and times from the stream's start.
pytestmark = pytest.mark.usefixtures("no_confirmations")

STAKES = {33: (33, 17, 17, 17, 16), 34: (34, 17, 16, 17, 16), 60: (60, 10, 10, 10, 10)}
TRUE = {"ETH": 5_000, "BTC": 9}
TICKS = range(3, 7)
Prices = dict[str, int] | Callable[[int], dict[str, int]]


def markets(prices: Prices, delay_s: float = 0, **options: Any) -> Workflow:
    workflow = Workflow("markets")
    terms = {"timeout": "1d", "interval": 1, "tolerance": "1%"} | options

    @workflow.continuous(operator_set=1, threshold="66.67%", keep="latest", **terms)
    async def values(ctx: Context) -> dict[str, int]:
        await asyncio.sleep(delay_s)
        return prices(ctx.tick) if callable(prices) else prices

    return workflow


def racing(false: Prices, true: Prices = TRUE, late_s: float = 0.65, **options: Any) -> list[Workflow]:
    """Return the workflows of a Byzantine operator, two prompt honest operators and two late ones."""
    return [markets(false, **options), *(markets(true, s, **options) for s in (0, 0, late_s, late_s))]


class Served(NamedTuple):
    values: dict[str, int]
    delay_s: float
    has_honest_leader: bool
    round: int


def serve(
    workflows: Sequence[Workflow], share: int, collude: Chooser | None = None, interval_s: int = 1
) -> list[Served]:
    """Return the consecutive `TICKS` as the honest aggregator serves them. `collude` adds a Byzantine aggregator."""

    async def main() -> list[Served]:
        second, served = collude and new_account(), {}
        async with unequal_network(workflows, STAKES[share], second) as network:

            def note(_: object, value: Any) -> None:
                proof = value.proof
                values = dict(zip(proof.tree.keys.names, proof.tree.values, strict=True))
                is_honest = not second or first_round_of(network, second, proof.tick) == 1
                served[proof.tick] = Served(values, network.now - value.time, is_honest, proof.round)

            attack = second and asyncio.create_task(propose_first(network, second, collude))
            await asyncio.sleep(BLOCK_S + 0.5)
            network.streams.certified.connect(note)
            await asyncio.sleep((TICKS.stop + 1) * interval_s)
            if attack:
                attack.cancel()
        return [served[tick] for tick in TICKS]

    return run_simulated(main, 0)


@pytest.mark.parametrize("share", [34, 60])
@pytest.mark.parametrize("collude", [None, {3: {}}.get], ids=["honest aggregator", "colluding aggregator"])
def test_stake_below_the_threshold_certifies_no_keyed_value_outside_the_tolerance(
    share: int, collude: Chooser | None
) -> None:
    false = {"far": 1, "below": 4_949, "above": 5_051, "edge": 5_050, "true": 5_000}
    for tick in serve(racing(false | {"invented": 1}, dict.fromkeys(false, 5_000)), share, collude):
        assert tick.values.keys() >= {"edge", "true"}
        assert all(abs(value - 5_000) <= 50 for value in tick.values.values())


@pytest.mark.parametrize("share", STAKES)
@on_virtual_time
async def test_the_templates_markets_agree_on_no_false_price(share: int) -> None:
    prices = load_file(TEMPLATES / "price-oracle/markets.py").prices

    async def observe(price: int) -> Any:
        ctx = context_for(prices, http=lambda _: httpx.Response(200, json={"price": price}))
        return scale_items(await prices.handler(ctx), prices.decimals)[0]

    false, true = await observe(1), await observe(5_000)
    honest = agreed(prices, [(true, 100)])
    assert honest.keys() == true.keys()
    assert agreed(prices, [(false, share), (true, 100 - share)]) == (honest if share == 33 else {})


def test_without_a_tolerance_the_same_attack_succeeds() -> None:
    assert [tick.values["ETH"] for tick in serve(racing({"ETH": 1}, tolerance=None), 34)] == [1] * len(TICKS)


@pytest.mark.parametrize(("interval_s", "late_s"), [(1, 0.65), (6, 4)])
def test_less_than_a_third_drops_no_key_although_honest_operators_are_late(
    interval_s: int, late_s: float
) -> None:
    def false(tick: int) -> dict[str, int]:
        return {4: TRUE | {"ETH": 1}, 5: {"BTC": 9}, 6: {"invented": 1}}.get(tick, TRUE)

    ticks = serve(racing(false, late_s=late_s, interval=interval_s), 33, interval_s=interval_s)
    assert [tick.values for tick in ticks] == [TRUE] * len(TICKS)
    assert ticks[0].delay_s < late_s, "a tick with all of its keys does not wait"
    assert max(tick.delay_s for tick in ticks) < interval_s


@pytest.mark.parametrize("false", [{"BTC": 9}, TRUE | {"ETH": 1}], ids=["omits", "lies"])
def test_less_than_a_third_drops_no_key_although_all_honest_operators_are_slow(false: Prices) -> None:
    slow = [markets(TRUE, delay_s) for delay_s in (0.7, 0.7, 0.9, 0.9)]
    assert [tick.values for tick in serve([markets(false), *slow], 33)] == [TRUE] * len(TICKS)


def test_a_late_quorum_does_not_wait_beyond_the_end_of_a_long_tick() -> None:
    observed = [(TRUE, 5.9), (TRUE | {"ETH": 1}, 0), *[(TRUE, 5)] * 3]
    for tick in serve([markets(*each, interval=6) for each in observed], 33, interval_s=6):
        assert tick.values == {"BTC": 9}
        assert tick.delay_s < 5.9


def test_a_colluding_backup_drops_no_key_while_the_leader_waits() -> None:
    for tick in serve(racing(TRUE | {"ETH": 1}), 33, {3: {}}.get):
        assert tick.values == (TRUE if tick.has_honest_leader else {"BTC": 9})


@pytest.mark.parametrize("interval_s", [1, 6])
@pytest.mark.parametrize("leader_awaits", ["a key", "a quorum"])
def test_a_backups_complete_proposal_does_not_overtake_a_leader_that_lacks_an_observation(
    monkeypatch: pytest.MonkeyPatch, leader_awaits: str, interval_s: int
) -> None:
    """The honest aggregator misses the first tick that it leads, and the largest operator's observation in the rest."""
    add_observation = SlotResponses.add_observation

    def withhold(responses: SlotResponses, message: Observation) -> Any:
        terms, slot = responses.terms, message.slot
        is_leader = round_leader(terms.aggregators, slot.execution_id, 0, 0, slot.tick) == terms.me
        is_byzantine = 4 * terms.table.weight_of([message.operator])[0] > terms.table.total_weights[0]
        return (
            ()
            if is_leader and (is_byzantine or slot.tick < TICKS.start)
            else add_observation(responses, message)
        )

    monkeypatch.setattr(SlotResponses, "add_observation", withhold)
    if leader_awaits == "a key":
        observed = [*[TRUE] * 4, TRUE | {"ETH": 1}]
        workflows, collude = [markets(prices, interval=interval_s) for prices in observed], {5: {}}.get
    else:
        workflows, collude = racing(TRUE, late_s=0.65 * interval_s, interval=interval_s), {3: {}}.get
    assert [tick.round for tick in serve(workflows, 33, collude, interval_s)] == [0] * len(TICKS)


@pytest.mark.parametrize(("interval_s", "limit_s"), [(1, 1.3), (6, 3), (30, 3)])
def test_agents_do_not_wait_for_the_keys_of_a_leader_that_is_down(interval_s: int, limit_s: float) -> None:
    ticks = serve([markets(TRUE, interval=interval_s)] * 5, 33, lambda _: None, interval_s)
    assert max(tick.delay_s for tick in ticks) < limit_s


@pytest.mark.parametrize("interval_s", [1, 6, 12])
def test_no_value_is_lost_if_each_ticks_leader_fails_after_its_request(
    monkeypatch: pytest.MonkeyPatch, interval_s: int
) -> None:
    monkeypatch.setattr(TickSenders, "__contains__", lambda *_: True)
    for tick in serve([markets(TRUE, interval=interval_s)] * 5, 33, lambda _: None, interval_s):
        assert (tick.values, tick.round) == (TRUE, 0 if tick.has_honest_leader else 1)


def test_a_silent_leader_leaves_time_for_a_reimbursed_feed_update(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(TickSenders, "__contains__", lambda *_: True)
    ticks = serve([markets(TRUE, 18, interval=60)] * 5, 33, lambda _: None, 60)
    assert max(tick.delay_s for tick in ticks) < 21


@on_virtual_time
async def test_a_request_in_a_failed_leaders_name_lets_no_backup_overtake_an_earlier_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The second backup proposes without ETH after 3 s, and the honest first backup with ETH after 5 s."""
    monkeypatch.setattr(TickSenders, "__contains__", lambda *_: True)
    delayed = [(TRUE | {"ETH": 1}, 3), (TRUE, 0), (TRUE, 0), (TRUE, 4), (TRUE, 4)]
    workflows, others = [markets(*each, interval=30) for each in delayed], (new_account(), new_account())
    async with unequal_network(workflows, STAKES[33], others[0], third=others[1]) as network:
        await asyncio.sleep(BLOCK_S + 0.5)
        tick = next(tick for tick in TICKS if first_round_of(network, network.submitter, tick) == 1)
        attacker = next(other for other in others if first_round_of(network, other, tick) == 2)
        attack = asyncio.create_task(propose_first(network, attacker, {3: {}}.get))
        await asyncio.sleep(30 * tick)
        attack.cancel()
        assert certified_ticks(network)[tick].certified.round == 1


def test_false_senders_do_not_displace_a_ticks_leader() -> None:
    *false, leader = (Address(number.to_bytes(20)) for number in range(2 * MAX_SENDERS))
    senders = reduce(TickSenders.including, (*false, leader), TickSenders())
    assert leader in senders
    assert len(senders.named) == MAX_SENDERS


@pytest.mark.parametrize("interval_s", [4, 6, 10])
@pytest.mark.parametrize("share_of_interval", [0.7, 0.95], ids=["in time", "too late"])
def test_a_wait_for_a_key_loses_no_tick_while_its_leader_is_down(
    interval_s: int, share_of_interval: float
) -> None:
    observed = [(TRUE, share_of_interval * interval_s), (TRUE | {"ETH": 1}, 0), *[(TRUE, 0)] * 3]
    workflows = [markets(*each, interval=interval_s) for each in observed]
    expected = TRUE if share_of_interval < 0.8 else {"BTC": 9}
    for tick in serve(workflows, 33, collude=lambda _: None, interval_s=interval_s):
        assert expected.items() <= tick.values.items() <= TRUE.items()


@pytest.mark.parametrize(("interval_s", "late_s", "limit_s"), [(1, 0.95, 1), (30, 20, 11)])
def test_an_operator_that_a_key_needs_delays_the_others_only_within_the_interval(
    interval_s: int, late_s: float, limit_s: float
) -> None:
    observed = [(TRUE, late_s), (TRUE | {"ETH": 1}, 0), *[(TRUE, 0)] * 3]
    for tick in serve([markets(*each, interval=interval_s) for each in observed], 33, interval_s=interval_s):
        assert tick.values == {"BTC": 9}
        assert 0.8 * limit_s < tick.delay_s < limit_s


def test_a_thousand_keys_a_second_survive_a_lie_about_each() -> None:
    true = {f"T{number}": 5_000 + number for number in range(1_000)}
    assert [tick.values for tick in serve(racing(dict.fromkeys(true, 1), true), 33)] == [true] * len(TICKS)


@on_virtual_time
async def test_the_test_kit_and_replay_apply_the_tolerance() -> None:
    stakes = [33, 22, 23, 22]
    observed = [{"pulled": price, "disputed": 10**n} for n, price in enumerate((1, 4_960, 5_000, 5_040))]
    built = [markets(prices, interval=20, timeout=80) for prices in observed]
    (phase,) = built[0].phases
    assert agreed(phase, zip(observed, stakes, strict=True)) == {"pulled": 5_000}
    async with memory_network(built[0], stakes, others=dict(enumerate(built))) as network:
        execution = await network.execute()
        assert await network.streamed(execution, phase) == {"pulled": 5_000}
        recording = await record(network.chain, MemoryBus(network.hub), execution)
    results = await rerun(recording, built[0], running(built[0], recording))
    assert [result.verdict for result in results] == [ReplayVerdict.EXACT]


@on_virtual_time_with_http
async def test_why_explains_a_tick_whose_keys_are_all_disputed() -> None:
    built = [markets({"ETH": price}, interval=6) for price in (4_800, 5_000, 5_200)]
    async with memory_network(built[0], [1] * 3, others=dict(enumerate(built))) as network:
        execution = await network.execute()
        await asyncio.sleep(2)
        network.ledger.advance(7)  # A stream is explained by its ended ticks.
        answer = await Stage(network).until(execution, lambda answer: "spread" in answer.sentence)
    assert "key 'ETH' range from 4,800 to 5,200" in answer.sentence
