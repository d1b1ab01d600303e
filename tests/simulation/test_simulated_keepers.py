"""The simulator's keeper keeps its invariants under faults, and the oracle notices broken nodes.

A schedule restarts a stream with `until`, alarms begin at random times, and some seeds publish a second release.
Every alarm and every idle result must rest on a certified tick, and the action may run only after an alarm. After the
faults, no lasting alarm may be missed. Without faults, every backoff must be kept.
"""

from collections.abc import Iterator

import pytest

from aggregator.sources import phases
from hourglass.devtools.simulator.network_setup import has_keeper
from hourglass.devtools.simulator.oracle.alarms import OUTCOME_LABELS
from hourglass.devtools.simulator.plan import ALL, FaultKind, Plan
from hourglass.devtools.simulator.simulate import simulate
from hourglass.workflow.streams import series

FAULTLESS = Plan(operators=1, aggregators=1, phases=1, faults=frozenset({FaultKind.WORKLOADS}))
SEEDS = [seed for seed in range(60) if has_keeper(seed)]


def violations() -> Iterator[str]:
    return (text for seed in SEEDS for text in simulate(FAULTLESS, seed).violations)


def test_a_keeper_keeps_its_invariants_through_faults_a_handover_and_the_adversary() -> None:
    plan = Plan(
        operators=4, aggregators=2, phases=1, faults=ALL - {FaultKind.TICK_RACES, FaultKind.SCHEDULES}
    )
    unseen = set(OUTCOME_LABELS.values())
    for seed in SEEDS:
        outcome = simulate(plan, seed)
        assert outcome.ok, (seed, outcome.violations)
        if not (unseen := unseen - outcome.counts.races.keys()):
            break
    assert not unseen


def test_the_oracle_catches_an_alarm_that_acts_again_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(phases, "find_alarm_backoff", lambda *_: None)
    assert any("an alarm that had not cleared" in text for text in violations())


def test_the_oracle_catches_nodes_that_ignore_an_alarm(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(series, "is_alarm", lambda _: False)
    assert any("ended idle, though" in text for text in violations())
