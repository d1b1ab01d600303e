"""The oracle of the tick races notices broken agents. `test_simulator.py` runs the races with sound ones.

The races end each run. Honest nodes have only latency, and the adversary draws its values, stop votes, quorums, rounds,
recipients and timing in every tick. The oracle verifies that:

- every tick that an honest aggregator leads is certified, with every key that all honest operators report, once the
  leader and an honest quorum have their confirmations;
- an alarm that all honest operators raise stops its series at that tick, or at the next after a Byzantine leader;
- no series stops without an honest vote;
- no agent holds conflicting proposals against an honest aggregator.
"""

from collections.abc import Iterable
from dataclasses import replace

import pytest
from simulation.seeds import last_good_first

from agent import duty, handlers
from agent.rules import checks
from agent.rules.proposal_conflicts import SignedProposal
from hourglass.devtools.simulator import simulate
from hourglass.devtools.simulator.adversary import ticks
from hourglass.devtools.simulator.network import SimulatedNetwork
from hourglass.devtools.simulator.plan import NONE, FaultKind, Plan
from hourglass.devtools.simulator.simulate import SeedResult, run_scenario, run_tick_races


def race(seed: int, faults: frozenset[FaultKind], *settings: tuple[str, float]) -> SeedResult:
    """Run only the last period of a simulation."""

    async def script(world: SimulatedNetwork) -> None:
        for node in world.nodes:
            node.start()
        await run_tick_races(world)

    return run_scenario(Plan(operators=4, faults=faults, settings=settings), seed, script)


@pytest.mark.parametrize("node", ["agent", "aggregator"])
def test_ticks_that_are_due_before_the_configured_confirmations_may_be_missed(node: str) -> None:
    assert race(0, NONE, (f"{node}.chain.confirmations", 3)).violations == ()


def test_the_oracle_catches_agents_that_wait_for_more_confirmations_than_configured(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    check = checks.check_confirmations

    def one_block_late(slot, snapshot, identity):
        return check(slot, snapshot, replace(identity, confirmations=identity.confirmations + 1))

    monkeypatch.setattr(checks, "check_confirmations", one_block_late)
    violations = (text for seed in range(10) for text in race(seed, NONE).violations)
    assert any("was missed though an honest aggregator led it" in text for text in violations)


def test_the_oracle_catches_agents_that_sign_a_backups_proposal_at_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def hold_nothing(*_: object) -> None:
        pass

    monkeypatch.setattr(duty.Duty, "_hold_fallback", hold_nothing)
    faults = frozenset({FaultKind.AGGREGATOR_LIES, FaultKind.OPERATOR_LIES})
    violations = (text for seed in last_good_first(range(60), 5) for text in race(seed, faults).violations)
    assert any("though an honest aggregator led it" in text for text in violations)


def test_the_oracle_catches_a_stop_without_an_honest_vote(monkeypatch: pytest.MonkeyPatch) -> None:
    def has_any_stop_vote(observations: Iterable[tuple[bytes, int]]) -> bool:
        return any(value[0] for value, _ in observations)

    monkeypatch.setattr(handlers, "has_stop_majority", has_any_stop_vote)
    violations = (
        text for seed in range(10) for text in race(seed, frozenset({FaultKind.OPERATOR_LIES})).violations
    )
    assert any("without an honest vote" in text for text in violations)


def always_claim(monkeypatch: pytest.MonkeyPatch, claim: str) -> None:
    """Make the adversary answer every observation at once with a short proposal of this kind, sent to all agents.

    Left to chance, a given claim reaches an agent that could sign it in only a few of many seeds.
    """
    draw, (plain_stream, _) = ticks.Strategy.draw, simulate.racing_stream_workflows()
    monkeypatch.setattr(ticks, "SHORT_CLAIMS", (claim,))
    monkeypatch.setattr(ticks, "SHORT_PROBABILITY", 1)
    monkeypatch.setattr(ticks, "MUTATE_PROBABILITY", 0)
    monkeypatch.setattr(
        ticks.Strategy, "draw", lambda random: draw(random)._replace(proposal_delay=0.0, reach=1.0)
    )
    # A keyed stream has no short proposals.
    monkeypatch.setattr(simulate, "racing_stream_workflows", lambda: (plain_stream,))


@pytest.mark.parametrize(
    ("claim", "ignored", "symptom"),
    [
        ("extreme", slice(13, None), "outside the range of honest observations"),
        pytest.param("miscounted", slice(9, 13), "its count follows neither", marks=pytest.mark.soak),
    ],
    ids=["value", "count"],
)
def test_the_oracle_catches_agents_that_trust_a_part_of_a_short_proposal(
    monkeypatch: pytest.MonkeyPatch, claim: str, ignored: slice, symptom: str
) -> None:
    check = duty.check_own_observation

    def trusting(short, phase, observed, count):
        adopted = bytearray(observed)
        adopted[ignored] = short.value[ignored]
        return check(short, phase, bytes(adopted), count)

    monkeypatch.setattr(duty, "check_own_observation", trusting)
    always_claim(monkeypatch, claim)
    faults = frozenset({FaultKind.AGGREGATOR_LIES})
    violations = (text for seed in range(10) for text in race(seed, faults).violations)
    assert any(symptom in text for text in violations)


@pytest.mark.soak
@pytest.mark.parametrize("claim", ticks.SHORT_CLAIMS)
def test_sound_agents_withstand_a_short_proposal_in_every_tick(
    monkeypatch: pytest.MonkeyPatch, claim: str
) -> None:
    always_claim(monkeypatch, claim)
    assert race(0, frozenset({FaultKind.AGGREGATOR_LIES})).violations == ()


def test_the_oracle_catches_proof_against_an_honest_aggregator(monkeypatch: pytest.MonkeyPatch) -> None:
    """These agents mistake every proposal for a second one."""
    monkeypatch.setattr(SignedProposal, "repeats", lambda *_: False)
    violations = race(0, NONE).violations
    assert any("conflicting proposals against honest aggregator" in text for text in violations)
