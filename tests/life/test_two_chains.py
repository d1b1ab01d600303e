"""Short lives on two chains, and planted faults that their checks must find."""

from unittest.mock import AsyncMock, patch

import pytest

from aggregator.extensions.tables.handovers import HandoverWork
from hourglass.chain.tables.comparison import Comparison
from hourglass.chain.tables.stored import StoredTable
from life.launch import HOUR, MINUTE, TWO_CHAINS
from life.real.old_faults import without_alert
from life.real.running import run_life
from life.two_chains.faults import EARLY_EXIT, EMPTY_VERIFIER, LAG, REORG, SHORT_OUTAGE, SPIKE

pytestmark = [pytest.mark.processes, pytest.mark.timeout(1_800)]

ONE_CLAIM = "claim_follows_a_new_table"
THREE_CLAIMS = "three_claims_precede_a_new_table"
OUTAGE = ONE_CLAIM, (SHORT_OUTAGE, MINUTE, 3 * HOUR)


def test_tables_and_calls_arrive_after_a_reorg_and_an_outage():
    verdict = run_life(TWO_CHAINS, episodes=[(THREE_CLAIMS, (REORG,)), OUTAGE], operators=2)
    assert not verdict.faults, "\n".join(verdict.faults)
    assert [verdict.counts[name] for name in ("due", "handovers", "late handovers")] == [2, 2, 1]


@pytest.mark.soak
def test_tables_and_calls_arrive_despite_leavers_and_a_lack_of_money():
    episodes = [
        (ONE_CLAIM, (EARLY_EXIT, 15 * MINUTE, 3 * HOUR)),
        (THREE_CLAIMS, (SPIKE, 0, 40 * MINUTE)),
        (ONE_CLAIM, (EMPTY_VERIFIER, 0, HOUR), (LAG, 0, HOUR)),
    ]
    verdict = run_life(TWO_CHAINS, episodes=episodes)
    assert not verdict.faults, "\n".join(verdict.faults)
    assert verdict.counts["due"] == len(episodes)


def without_handovers():
    return patch.object(HandoverWork, "pending_items", lambda _: ())


def with_a_wrong_audit():
    comparison = Comparison(StoredTable(bytes(64), 0, 1))
    return patch("aggregator.extensions.tables.audit.compare_tables", AsyncMock(return_value=comparison))


@pytest.mark.soak
@pytest.mark.parametrize(
    ("plant", "episode", "finding"),
    [
        (without_handovers, (ONE_CLAIM, (LAG, 0, HOUR)), "late: a handover, never done"),
        (with_a_wrong_audit, (ONE_CLAIM,), "false alerts: FalseTable"),
        (lambda: without_alert("HourglassHandoverLate"), OUTAGE, "unannounced: a handover is late"),
    ],
    ids=["no-handover", "wrong-audit", "no-alert"],
)
def test_a_life_on_two_chains_finds_a_planted_fault(plant, episode, finding):
    with plant():
        verdict = run_life(TWO_CHAINS, episodes=[episode], operators=1)
    assert any(finding in text for text in verdict.faults), "\n".join(verdict.faults)
