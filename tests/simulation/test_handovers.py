"""Destination chains get the AVS's own tables and no others, whatever fails and whoever is Byzantine.

`oracle/handovers.py` in the simulator has the rules, and `adversary/handovers.py` the attacks.
"""

import json
from collections import Counter
from dataclasses import replace
from unittest.mock import ANY

import pytest
from typer.testing import CliRunner

from agent.rules import handovers as rule
from agent.verification import pipeline
from aggregator.extensions.tables import audit
from aggregator.extensions.tables.handovers import HandoverWork
from hourglass.chain.tables.comparison import Comparison, compare_tables
from hourglass.cli.app import app
from hourglass.devtools.simulator import simulate as simulation
from hourglass.devtools.simulator.adversary.handovers import Request, Submission
from hourglass.devtools.simulator.campaign import replay_command
from hourglass.devtools.simulator.false_tables import run_false_tables
from hourglass.devtools.simulator.plan import NONE, OWN_TABLE_FAULTS, FaultKind, Plan
from hourglass.devtools.simulator.simulate import run_scenario, simulate
from hourglass.testing.fakes.chain import handover_rules

PLAN = Plan(operators=4, phases=2, faults=OWN_TABLE_FAULTS, own_tables=True)
ATTACKED = replace(PLAN, faults=frozenset({FaultKind.AGGREGATOR_LIES, FaultKind.OPERATOR_LIES}))
LAGGING = replace(PLAN, faults=frozenset({FaultKind.ENDPOINT_LAGS}), fault_every_s=30.0)
FAULTLESS = replace(PLAN, faults=NONE)
HOSTILE_SEEDS = (0, 1)
"""Seeds with Byzantine operators and a Byzantine aggregator. In the first, that aggregator completes no handover."""


def test_handovers_survive_every_attack_and_fault():
    attacks = Counter()
    outcomes = Counter()
    for seed in HOSTILE_SEEDS:
        result = simulate(PLAN, seed)
        assert result.violations == ()
        assert result.counts.checked_signatures["handover"]
        assert result.counts.delivered_cross_chain
        assert "handover_request" in {play.kind for play in result.counts.mutations}
        attacks += result.counts.handover_attacks
        outcomes += result.counts.handovers
    assert set(attacks) == {attack.name for attack in (*Request, *Submission)} | {"WITHHOLD", "FALSIFY"}
    assert set(outcomes) >= {
        "joins",
        "exits",
        "moves of stake",
        "refreshes undone by a reorg",
        "tables that a chain skipped",
        "handovers of honest aggregators accepted",
        "handovers of the adversary accepted",
        "handovers of the adversary reverted",
        "false tables of a Byzantine quorum",
    }


def test_the_replay_command_of_a_seed_with_own_tables_gives_the_same_trace():
    result = simulate(PLAN, 2)
    assert result.violations == ()
    _, *arguments = replay_command(result).split()
    replayed = CliRunner().invoke(app, [*arguments, "-o", "json"])
    assert json.loads(replayed.stdout)["trace"] == result.trace_digest


def test_the_command_rejects_a_fault_that_own_tables_do_not_support():
    result = CliRunner().invoke(app, ["sim", "--own-tables", "--faults", "reorg,workloads"])
    assert result.exit_code == 2


async def forge_tables(world):
    for node in world.nodes:
        node.start()
    await run_false_tables(world)


@pytest.mark.parametrize("seed", range(3))
def test_a_byzantine_quorums_tables_raise_the_alarm_until_the_reset(seed):
    result = run_scenario(FAULTLESS, seed, forge_tables)
    assert result.violations == ()
    assert result.counts.handovers["false tables of a Byzantine quorum"] == 2


def test_an_audit_of_only_the_latest_table_is_detected(monkeypatch):
    async def compare_latest(source, destination, operator_set):
        table = (await compare_tables(source, destination, operator_set)).false_table
        is_latest = table and table.timestamp == await destination.read_latest_timestamp(operator_set)
        return Comparison(table if is_latest else None)

    async def ignore_logs(*_):
        return Comparison()

    monkeypatch.setattr(audit, "compare_tables", compare_latest)
    monkeypatch.setattr(audit, "compare_logged_handovers", ignore_logs)
    assert run_scenario(FAULTLESS, 0, forge_tables).violations == tuple(
        f"aggregator {number} raised no alarm in time about a false table behind a true one."
        for number in range(2)
    )


def check_without_finality(request, snapshot, identity):
    return rule.check_handover(request, replace(snapshot, finalized=2**32), identity)


def check_without_expiry(request, snapshot, identity):
    return rule.check_handover(request, replace(snapshot, head_time=0), identity)


def compare_despite_lag(source, destination, operator_set):
    return compare_tables(
        replace(source, block=replace(source.block, timestamp=2**32)), destination, operator_set
    )


BUGS = {
    "no finality check": (
        pipeline,
        "check_handover",
        check_without_finality,
        ATTACKED,
        "no such finalized table",
    ),
    "no check of the slot's ID": (
        rule,
        "handover_id",
        lambda *_: ANY,
        ATTACKED,
        "slot is not that of this handover",
    ),
    "no check of expiry": (
        pipeline,
        "check_handover",
        check_without_expiry,
        ATTACKED,
        "signers' table has expired",
    ),
    "no threshold": (
        handover_rules,
        "require_quorum",
        lambda *_: None,
        ATTACKED,
        "the stake chain does not have",
    ),
    "an audit that ignores lag": (
        audit,
        "compare_tables",
        compare_despite_lag,
        LAGGING,
        "raised a false alarm",
    ),
}


@pytest.mark.parametrize("bug", BUGS)
def test_the_oracle_detects_a_planted_bug(bug, monkeypatch):
    *planted, plan, symptom = BUGS[bug]
    monkeypatch.setattr(*planted)
    # A bug can block a handover for good.
    monkeypatch.setattr(simulation, "HANDOVER_TIMEOUT_S", 1.0)
    violations = simulate(plan, HOSTILE_SEEDS[0]).violations
    assert any(symptom in violation for violation in violations), violations


def test_aggregators_that_hand_nothing_over_are_detected(monkeypatch):
    monkeypatch.setattr(HandoverWork, "pending_items", lambda _: ())
    violations = simulate(FAULTLESS, 0).violations
    assert sum("never got the table" in violation for violation in violations) == 4, violations
