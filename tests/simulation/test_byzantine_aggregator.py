"""A Byzantine aggregator decides only the ticks that it leads, and an honest backup still replaces a dead leader."""

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

import pytest
from simulation.unequal_network import (
    SET,
    Chooser,
    certified_ticks,
    first_round_of,
    propose_first,
    unequal_network,
)

from agent import node as agent_node
from agent.duty import Duty
from hourglass import Context, Workflow, stake_weighted_median
from hourglass.bls.signatures import default_backend
from hourglass.certificate.ecdsa import recover_signer
from hourglass.certificate.phase_certificates import CertifiedTick, PhaseCertificate
from hourglass.certificate.ticks import TickScope
from hourglass.chain.transactions.account import Account
from hourglass.devtools.bench.distant_network import BLOCK_S, DistantNetwork
from hourglass.localnet.node_files import new_account, operator_keys
from hourglass.testing.fakes.bus import MemoryBus
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.latest import StreamValue, decode_stream_result
from hourglass.workflow.streams.series import TickValue, decode_series, tick_schedule_of
from messages.subjects import RESPONSES, subject_of
from messages.types import Attestation, Proposal, SeriesProposal, TickCertificate, proposal_signing_digest
from messages.wire import decode, encode

# The scripts name ticks and times from the stream's start.
pytestmark = pytest.mark.usefixtures("no_confirmations")

STREAM = {"operator_set": 1, "threshold": "66.67%", "timeout": "1d", "interval": "1s", "keep": "latest"}
SERIES = {"operator_set": 1, "threshold": "66.67%", "timeout": 330, "interval": 6, "updates": 50}
TICKS = range(3, 9)

SILENT: Chooser = {}.get
BARE_QUORUM: Chooser = {4: {}}.get
TWICE: Chooser = {4: {"certified": (PhaseCertificate(0, 0, b"", b"junk"),)}, 5: {}}.get
"""An agent that simulated the junk certificate on a slow endpoint would see the second proposal first."""


def tickers(settings: dict[str, Any], source_s: float = 0.0) -> list[Workflow]:
    """Return a workflow for each operator. The first four prices have another median than all five."""

    def ticker(price: int) -> Workflow:
        workflow = Workflow("ticker")

        @workflow.continuous(**settings)
        async def value(ctx: Context) -> int:
            await asyncio.sleep(source_s)
            return price

        return workflow

    return [ticker(price) for price in range(5)]


def markets(prices: dict[str, int], source_s: float = 0.0) -> Workflow:
    workflow = Workflow("markets")

    @workflow.continuous(**STREAM, max_keys=100)
    async def values(ctx: Context) -> dict[str, int]:
        await asyncio.sleep(source_s)
        return prices

    return workflow


@pytest.mark.parametrize(
    ("settings", "source_s", "interval_s"),
    [(STREAM, 0, 1), (STREAM, 0.6, 1), (SERIES, 0, 6), (SERIES, 3.5, 6)],
    ids=["stream", "slow stream", "series", "series whose handlers outlast round 0"],
)
def test_a_backup_that_proposes_first_does_not_decide_the_honest_leaders_ticks(
    settings: dict[str, Any], source_s: float, interval_s: int
) -> None:
    async def main() -> None:
        second = new_account()
        async with unequal_network(tickers(settings, source_s), second=second) as network:
            attack = asyncio.create_task(propose_first(network, second, TWICE))
            await asyncio.sleep(BLOCK_S + TICKS.stop * interval_s)
            attack.cancel()
            certified = {tick: message.certified for tick, message in certified_ticks(network).items()}
            for tick in TICKS:
                # Each of the two values is the median of the observations that the tick's leader proposed first.
                median = 2 if first_round_of(network, second, tick) else 1
                assert (certified[tick].round, certified[tick].value[-1]) == (0, median)

    run_simulated(main, 0)


def served_values(served: Sequence[Workflow], choose: Chooser) -> list[tuple[bool, Any]]:
    """Return six consecutive ticks of a stream, each as whether the honest aggregator leads it, and its value."""

    async def main() -> list[tuple[bool, Any]]:
        second, values = new_account(), {}
        async with unequal_network(served, second=second) as network:
            attack = asyncio.create_task(propose_first(network, second, choose))
            await asyncio.sleep(BLOCK_S + 0.5)
            network.streams.certified.connect(lambda _, value: values.setdefault(value.proof.tick, value))
            await asyncio.sleep(TICKS.stop + 2)
            attack.cancel()
            return [(first_round_of(network, second, tick) == 1, values[tick]) for tick in TICKS]

    return run_simulated(main, 0)


def test_a_backup_and_one_operator_remove_no_key_from_the_honest_leaders_ticks() -> None:
    both = {"BTC/USD": 9, "ETH/USD": 3}
    served = [markets({"BTC/USD": 9}), *[markets(both)] * 3, markets(both, source_s=0.3)]
    for is_honest, value in served_values(served, BARE_QUORUM):
        assert ("ETH/USD" in value.proof.tree.keys.names) == is_honest


def test_a_stream_misses_no_tick_while_one_aggregator_is_down() -> None:
    assert len(served_values(tickers(STREAM), SILENT)) == len(TICKS)


def test_a_series_misses_no_tick_while_one_aggregator_is_down() -> None:
    async def main() -> None:
        async with unequal_network(tickers(SERIES), second=new_account()) as network:
            await asyncio.sleep(BLOCK_S + 6 * 4)
            assert certified_ticks(network).keys() >= {2, 3, 4}

    run_simulated(main, 0)


def test_a_coordination_phase_completes_although_an_aggregator_proposes_twice() -> None:
    def oracle(price: int) -> Workflow:
        workflow = Workflow("oracle")

        @workflow.coordination(operator_set=1, threshold="66.67%", timeout=120, reduce=stake_weighted_median)
        async def value(ctx: Context) -> int:
            return price

        return workflow

    async def main() -> None:
        second = new_account()
        async with unequal_network([oracle(price) for price in range(5)], second=second) as network:
            attack = asyncio.create_task(propose_first(network, second, TWICE))
            await asyncio.sleep(100)
            attack.cancel()
            (execution,) = network.ledger.latest_block.state.executions.values()
            assert execution.status is ExecutionStatus.COMPLETED

    run_simulated(main, 0)


def test_agents_report_an_equivocating_aggregator_with_its_signatures(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    agents: list[agent_node.AgentNode] = []
    monkeypatch.setattr(agent_node, "run", partial(agent_node.run, ready=agents.append))

    async def main() -> None:
        second = new_account()
        async with unequal_network(
            tickers(SERIES | {"interval": 62, "timeout": 600, "updates": 8}), second=second
        ) as network:
            attack = asyncio.create_task(propose_first(network, second, TWICE))
            await asyncio.sleep(BLOCK_S + 5 * 62)
            attack.cancel()
            (named,) = (await agents[0].status())["equivocating_aggregators"]
            assert named["aggregator"] == str(second.address)
            for conflict in named["conflicts"]:
                signed = {
                    (bytes.fromhex(proof["digest"][2:]), bytes.fromhex(proof["signature"][2:]))
                    for proof in conflict["proposals"]
                }
                assert [recover_signer(*pair) for pair in signed] == [second.address] * 2
            families = agents[0].metric_families()
            (samples,) = (family.samples for family in families if "equivocation" in family.name)
            assert [sample.labels for sample in samples] == [{"aggregator": str(second.address)}]

    run_simulated(main, 0)


def test_a_series_closes_although_the_honest_aggregator_cannot_get_the_signatures_of_a_certified_tick() -> (
    None
):
    """The timeout leaves 96 s after the last tick, in which the honest aggregator can try twice."""
    timing = {"updates": 3, "interval": 147, "timeout": 390}
    workflow, keys = Workflow("ticker"), [operator_keys(new_account(), [SET], ()) for _ in range(5)]

    @workflow.continuous(**SERIES | timing)
    async def value(ctx: Context) -> int:
        if ctx.tick == 1:
            raise ValueError("this tick is certified out of the honest aggregator's sight")
        return 5

    async def main() -> None:
        async with unequal_network([workflow] * 5, second=new_account(), keys=keys) as network:
            await asyncio.sleep(1)
            while not (published := certified_ticks(network)):
                await asyncio.sleep(1)
            sample, chain = next(iter(published.values())), network.aggregator.chain
            view = await chain.phase(sample.slot.execution_id, sample.slot.phase_index)
            table = await chain.operator_table(SET, view.reference_timestamp)
            hidden = CertifiedTick(1, 0, TickValue(False, bytes(32)).encode(), b"\x1f", b"")
            digest = TickScope(sample.slot, sample.inputs_hash, table, view.consensus_threshold).digest(
                hidden
            )
            signature = default_backend().g1_sum([own.bls[SET].sign(digest) for own in keys])
            message = replace(sample, certified=replace(hidden, signature=signature.to_bytes()))
            await MemoryBus(network.hub).publish(str(subject_of(message)), encode(message))
            await asyncio.sleep(timing["timeout"] - timing["interval"] + BLOCK_S)
            view = await chain.phase(sample.slot.execution_id, sample.slot.phase_index)
            assert view.status is PhaseStatus.COMPLETED
            assert [number[-1] for _, number in decode_series(view.result)] == [0, 5, 5]

    run_simulated(main, 0)


SHORT = {"operator_set": 1, "threshold": "66.67%", "timeout": 120, "interval": 6, "updates": 5}


async def close_early(network: DistantNetwork, me: Account, first_tick: int = 1) -> None:
    """Propose a series of the published ticks from `first_tick` on, for four seconds after the last tick is due."""
    bus = MemoryBus(network.hub)
    while not certified_ticks(network):
        await asyncio.sleep(1)
    sample = next(iter(certified_ticks(network).values()))
    view = await network.aggregator.chain.phase(sample.slot.execution_id, sample.slot.phase_index)
    (workflow,) = network.ledger.latest_block.state.workflows.values()
    schedule = tick_schedule_of(workflow.definition.phases[0].metadata, view.started_at, view.deadline)
    slot = sample.slot.in_round(first_round_of(network, me, 0))
    await asyncio.sleep(schedule.due_time(schedule.tick_count) - network.now)
    for _ in range(20):
        published = certified_ticks(network)
        ticks = tuple(published[tick].certified for tick in sorted(published) if tick >= first_tick)
        ticks = ticks[-1:] if schedule.keeps_latest else ticks
        proposal = SeriesProposal(slot, SET, sample.inputs_hash, schedule.tick_count, ticks, me.address, b"")
        proposal = replace(proposal, signature=me.sign(proposal_signing_digest(proposal)))
        await bus.publish(str(subject_of(proposal)), encode(proposal))
        await asyncio.sleep(0.2)


class Closing(NamedTuple):
    honest_ticks: dict[int, CertifiedTick]
    """The ticks that the honest aggregator led and certified."""
    signed: set[bytes]
    """Every result of the whole phase that an operator signed."""
    result: bytes


def close(
    settings: dict[str, Any], attack: Callable[..., Coroutine[Any, Any, None]], honest_tick: int = 1
) -> Closing:
    """Run a CONTINUOUS phase under attack, and check that it completes. The honest aggregator leads `honest_tick`."""

    async def main() -> Closing | None:
        second = new_account()
        async with unequal_network(tickers(settings, source_s=0.3), second=second) as network:
            attacking = asyncio.create_task(attack(network, second))
            await asyncio.sleep(BLOCK_S + 1)
            if not first_round_of(network, second, honest_tick):
                attacking.cancel()
                return None  # the leader order depends on the random accounts
            await asyncio.sleep(settings["timeout"])
            attacking.cancel()
            with suppress(asyncio.CancelledError):
                await attacking
            (execution,) = network.ledger.latest_block.state.executions.values()
            assert execution.status is ExecutionStatus.COMPLETED
            published = certified_ticks(network)
            responses = (decode(stored.data) for stored in network.hub.streams[RESPONSES.name].messages)
            return Closing(
                {
                    tick: published[tick].certified
                    for tick in published
                    if first_round_of(network, second, tick)
                },
                {each.result for each in responses if isinstance(each, Attestation) and not each.slot.tick},
                execution.phase(0).completed.result,
            )

    return next(filter(None, (run_simulated(main, seed) for seed in range(64))))


def test_agents_that_lost_every_certificate_sign_no_series_without_the_honest_leaders_ticks(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """As after a restart or a flood, only the agents' journals show the ticks."""
    handle = Duty.handle

    async def handle_unreliably(duty: Duty, message: Any) -> None:
        if isinstance(message, SeriesProposal) and len(message.certified) > 1:
            await asyncio.sleep(2)  # the honest series arrives last
        if not isinstance(message, TickCertificate):
            await handle(duty, message)

    monkeypatch.setattr(Duty, "handle", handle_unreliably)
    closing = close(SHORT, partial(close_early, first_tick=SHORT["updates"]))
    assert closing.honest_ticks
    assert closing.honest_ticks.keys() <= decode_series(closing.result).values.keys()
    assert closing.signed == {closing.result}


def test_clock_tolerance_lets_no_aggregator_end_a_stream_before_the_honest_leaders_last_tick() -> None:
    closing = close(STREAM | {"timeout": 60}, close_early, honest_tick=45)
    latest = StreamValue.decode(closing.honest_ticks[45].value)
    assert min(decode_stream_result(result).time for result in closing.signed) >= latest.time


@pytest.mark.parametrize("earlier_agents", [0, 2])
def test_a_series_closes_although_operators_signed_ticks_that_have_no_certificate(
    monkeypatch: pytest.MonkeyPatch, earlier_agents: int
) -> None:
    """The attacker sends two agents another proposal than the rest. Agents up to release 0.6.0 do not wait."""
    handle, consult, ranks = Duty.handle, Duty._may_have_signed, dict[Address, int]()

    def rank(duty: Duty) -> int:
        return ranks.setdefault(duty.identity.operator, len(ranks))

    async def handle_own_share(duty: Duty, message: Any) -> None:
        is_withheld = isinstance(message, Proposal) and (len(message.observations) == 4) != (rank(duty) < 2)
        if not is_withheld or message.aggregator != attackers[0]:
            await handle(duty, message)

    async def may_have_signed(duty: Duty, *arguments: Any) -> bool:
        return rank(duty) >= earlier_agents and await consult(duty, *arguments)

    async def split(network: DistantNetwork, me: Account) -> None:
        ranks.clear()  # `close` may have discarded a network with other accounts
        attackers[:] = [me.address]
        await propose_first(network, me, {4: {}, 5: {}}.get)

    attackers: list[Address] = []
    monkeypatch.setattr(Duty, "handle", handle_own_share)
    monkeypatch.setattr(Duty, "_may_have_signed", may_have_signed)
    closing = close(SHORT, split)
    series = decode_series(closing.result)
    assert series.missed
    assert closing.honest_ticks.keys() <= series.values.keys()
