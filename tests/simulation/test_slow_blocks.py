"""Ethereum's pace: a block takes longer than an aggregator's turn, and not every endpoint shows what is in the pool."""

import asyncio

import pytest
from simulation.injected.earlier_release import make_earlier

from hourglass.chain.calls import Call
from hourglass.devtools.simulator import network
from hourglass.devtools.simulator.network import SimulatedNetwork
from hourglass.devtools.simulator.plan import Plan
from hourglass.devtools.simulator.simulate import run_scenario, simulate, wait_until_ended
from hourglass.reasons import Reason
from hourglass.records.attempt import PhaseAttempt
from hourglass.records.bus import read_participation
from hourglass.records.chain import read_attempt
from hourglass.records.event_log import EventLog
from hourglass.records.explanation import Explanation, explain_attempt
from hourglass.records.scores import compute_scores
from hourglass.records.sources import Sources
from hourglass.records.standings import ClassifiedAttempt, ParticipationOutcome, classify_attempts
from hourglass.testing.fakes.bus import MemoryBus
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.workflow.identifiers import Address

BLOCK_S = 12


@pytest.fixture(autouse=True)
def slow_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Every block takes as long as on Ethereum."""
    monkeypatch.setattr(Ledger.mine, "__defaults__", (BLOCK_S,))
    monkeypatch.setattr(Ledger.publish_table, "__defaults__", (0, BLOCK_S))
    monkeypatch.setattr(network, "BLOCK_S", float(BLOCK_S))


@pytest.mark.usefixtures("no_confirmations")
def test_aggregators_send_no_duplicates_with_slow_blocks_and_a_hidden_mempool(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    estimate = MemoryChain.estimate_gas

    async def by_the_latest_block(
        chain: MemoryChain, call: Call, sender: Address, after_pool: bool = False
    ) -> int:
        return await estimate(chain, call, sender)

    monkeypatch.setattr(MemoryChain, "estimate_gas", by_the_latest_block)
    outcome = simulate(Plan(operators=3, aggregators=2, phases=10, faults=frozenset()), seed=1)
    assert not outcome.violations
    assert outcome.counts.completed >= 10
    assert outcome.counts.duplicates == 0


@pytest.mark.parametrize("is_needed", [False, True])
@pytest.mark.usefixtures("no_confirmations")
def test_an_operator_of_an_earlier_release_is_not_blamed_for_what_others_sign_ahead(
    monkeypatch: pytest.MonkeyPatch, is_needed: bool
) -> None:
    """`is_needed`: there is no quorum without it, so that everybody is asked again after the phase's start."""
    unable = set[Address]()

    async def one_execution(world: SimulatedNetwork) -> None:
        log, bus = EventLog(MemoryChain(world.ledger)), MemoryBus(world.hub)
        (table,), *_ = world.ledger.latest_block.state.tables.values()
        unable.add((max if is_needed else min)(table.operators, key=lambda member: member.weights).address)
        for node in world.nodes:
            node.start()
        await asyncio.sleep(4 * BLOCK_S)
        execution = await world.execute()
        await wait_until_ended(world)
        await log.read()
        attempts = [
            await read_attempt(log, attempt) for attempt in log.for_executions({execution}).attempts()
        ]
        said = await read_participation(bus, attempts, log.now)
        # The bus counts from the simulation's beginning.
        heard = {message: at + world.started_at * 1_000 for message, at in said.items()}
        judged.extend(zip(attempts, classify_attempts(attempts, heard, bytes), strict=True))
        explained.extend([await explain_attempt(Sources(bus=bus), attempt) for attempt in attempts])

    judged: list[tuple[PhaseAttempt, ClassifiedAttempt]] = []
    explained: list[Explanation] = []
    make_earlier(monkeypatch, unable)
    assert run_scenario(Plan(operators=4, aggregators=1, faults=frozenset()), 1, one_execution).ok
    assert [attempt.is_certified_speculatively for attempt, _ in judged] == [False, not is_needed]
    standings = [
        [participation.standing for participation in found.participations if participation.operator in unable]
        for _, found in judged
    ]
    assert standings == [
        [ParticipationOutcome.IN_TIME],
        [ParticipationOutcome.IN_TIME if is_needed else ParticipationOutcome.AHEAD],
    ]
    scores = compute_scores(participation for _, found in judged for participation in found.participations)
    assert {score.share_bps for score in scores} == {10_000}
    assert all((score.latency_ms(99) or 0) < 1_000 for score in scores), (
        "nobody is slow who was asked in vain"
    )
    misses = [{miss.problem.code for miss in told.verdict.misses} for told in explained if told.verdict]
    assert misses == [set(), set() if is_needed else {Reason.NOT_AHEAD.code}]
