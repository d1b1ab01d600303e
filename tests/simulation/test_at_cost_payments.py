"""Simulated aggregators recount, refund and pay out in the at-cost vault, and the oracle detects wrong payments."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest
from simulation.test_stream_payments import Plant, skip, stall, wrap

from aggregator.extensions.fees.corrections import CorrectionWork
from aggregator.extensions.fees.lock_refunds import LockRefundWork
from aggregator.extensions.fees.payouts import PayoutWork
from aggregator.extensions.fees.record_store import MemoryStore
from aggregator.extensions.fees.recounts import RecountWork
from hourglass.devtools.simulator import simulate as simulation
from hourglass.devtools.simulator.identities import ADMIN
from hourglass.devtools.simulator.network import SimulatedNetwork
from hourglass.devtools.simulator.oracle.vault import PAYOUT_WEI, least_earnings
from hourglass.devtools.simulator.paid_streams import Script
from hourglass.devtools.simulator.plan import FaultKind, Plan
from hourglass.devtools.simulator.schedules import ETHER
from hourglass.devtools.simulator.simulate import SeedResult, run_payouts, run_scenario, wait_until_ended
from hourglass.devtools.simulator.workflows import BN254_SET, ECDSA_SET
from hourglass.testing.fakes.chain.at_cost.balances import Balances
from hourglass.testing.fakes.chain.at_cost.state import Account

SEED = 6
"""A seed with paid streams, in which an operator and an aggregator can be Byzantine."""
SCRIPT = Script(
    BN254_SET, ETHER, 0.0, False, (), 0.0, None, is_at_cost=True, has_swap=False, has_absentee=False
)
LIES = frozenset({FaultKind.AGGREGATOR_LIES})

Play = Callable[[pytest.MonkeyPatch], SeedResult]


def play(
    patch: pytest.MonkeyPatch,
    script: Script = SCRIPT,
    faults: frozenset[FaultKind] = frozenset(),
    outage_s: float = 0,
    streams: int = 1,
    operators: int = 4,
    settings: tuple[tuple[str, float], ...] = (),
) -> SeedResult:
    """Run paid streams one after another, with all operators down for `outage_s`. Restart the aggregators later."""
    patch.setattr(Script, "draw", lambda _: script)
    patch.setattr("hourglass.devtools.simulator.simulate.RESTART_PROBABILITY", 1)
    patch.setattr("hourglass.devtools.simulator.adversary.fees.FEE_ATTACK_PROBABILITY", 1)
    patch.setattr(simulation, "REFUND_TIMEOUT_S", 150.0)

    async def scenario(world: SimulatedNetwork) -> None:
        for node in world.nodes:
            node.start()
        await asyncio.sleep(10)
        for number in range(streams):
            await world.paid_streams.execute(ADMIN, b"stream %d of " % number)
            await asyncio.sleep(20)
            for agent in world.agents if outage_s else ():
                agent.link.can_receive = False
            await asyncio.sleep(outage_s)
            for agent in world.agents:
                agent.link.can_receive = True
            await wait_until_ended(world)
        await simulation.check_payments(world, world.paid_streams, world.started_at)
        await run_payouts(world)

    plan = Plan(operators, 2, 1, faults | {FaultKind.WORKLOADS}, settings=settings)
    return run_scenario(plan, SEED, scenario)


def lose_ticks(patch: pytest.MonkeyPatch) -> SeedResult:
    return play(patch, outage_s=40, operators=2)


def attack(patch: pytest.MonkeyPatch) -> SeedResult:
    return play(patch, faults=LIES)


def miss_an_operator(patch: pytest.MonkeyPatch, operator_set: int = BN254_SET) -> SeedResult:
    script = SCRIPT._replace(operator_set=operator_set, has_absentee=True)
    return play(patch, script, frozenset({FaultKind.OPERATOR_LIES}))


def spend_the_budget(patch: pytest.MonkeyPatch) -> SeedResult:
    return play(patch, SCRIPT._replace(per_day_wei=ETHER // 20), streams=5, operators=1)


def test_payer_is_refunded_for_ticks_lost_in_an_outage(monkeypatch: pytest.MonkeyPatch) -> None:
    outcome = lose_ticks(monkeypatch)
    assert outcome.ok, outcome.violations
    assert (outcome.counts.recounts, outcome.counts.refunds, outcome.counts.payouts) == (1, 1, 1)


def test_false_recounts_and_absence_reports_do_not_reduce_operator_pay(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    outcome = attack(monkeypatch)
    assert outcome.ok, outcome.violations
    assert (outcome.counts.recounts, outcome.counts.corrections) == (2, 1)


def test_an_aggregator_that_waits_for_confirmations_corrects_false_absences(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    outcome = play(monkeypatch, faults=LIES, settings=(("aggregator.chain.confirmations", 3),))
    assert outcome.ok, outcome.violations
    assert outcome.counts.corrections == 1


def test_an_absent_operator_earns_nothing_for_ticks_before_the_aggregators_find_the_first_vault(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    # With confirmations, the first search ends before the vault's block, and the next comes a minute later.
    script, settings = SCRIPT._replace(has_absentee=True), (("aggregator.chain.confirmations", 3),)
    outcome = play(monkeypatch, script, frozenset({FaultKind.OPERATOR_LIES}), settings=settings)
    assert outcome.ok, outcome.violations
    assert outcome.counts.payouts == 1


@pytest.mark.parametrize("operator_set", [BN254_SET, ECDSA_SET])
def test_an_absent_operator_earns_nothing_although_the_aggregators_restart(
    operator_set: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    outcome = miss_an_operator(monkeypatch, operator_set)
    assert outcome.ok, outcome.violations
    assert outcome.counts.payouts == 1


@pytest.mark.parametrize(
    ("fees", "proven_fees", "expected"),
    [(0, 0, 0), (1, 0, 0), (1, 1, 0), (100, 0, 0), (100, 52, 37)],
)
def test_the_oracle_demands_pay_only_for_proven_work_in_a_pool_that_covers_its_payout(
    fees: int, proven_fees: int, expected: int
) -> None:
    assert least_earnings(fees * PAYOUT_WEI, proven_fees * PAYOUT_WEI, 1_000) == expected * PAYOUT_WEI


def test_both_vaults_pay_correctly_after_a_swap_under_a_running_stream(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(Script, "draw", lambda _: SCRIPT._replace(has_swap=True))
    outcome = simulation.simulate(Plan(4, 2, 1, frozenset({FaultKind.WORKLOADS})), SEED)
    assert outcome.ok, outcome.violations
    assert outcome.counts.settlements > 0
    assert outcome.counts.payouts > 0


def test_a_spent_budget_starts_nothing_and_the_oracle_detects_a_vault_that_forgets_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    outcome = spend_the_budget(monkeypatch)
    assert outcome.ok, outcome.violations
    monkeypatch.setattr(Account, "spent_on", lambda *_: 0)
    violations = " ".join(spend_the_budget(monkeypatch).violations)
    assert "after its daily budget was spent" in violations
    assert "above three times its budget" not in violations, "the daily bound has a counter of its own"
    monkeypatch.setattr(Account, "fallen_on", lambda *_: 0)
    assert "above three times its budget" in " ".join(spend_the_budget(monkeypatch).violations)


def return_a_lock_twice(give_back: Any, books: Balances, execution: Any) -> None:
    escrow = books.escrow(execution)
    give_back(books, execution)
    books.adjust(escrow.payer, balance=escrow.gas)


BUGS: dict[str, tuple[Plant, Play, str]] = {
    "double refund": (wrap(Balances, "return_escrow", return_a_lock_twice), lose_ticks, "is not solvent"),
    "no recount": (stall(RecountWork, "process_item"), lose_ticks, "for ticks that are worth"),
    "false recount": (stall(RecountWork, "process_item"), attack, "was certified but is not charged"),
    "no refund": (stall(LockRefundWork, "process_item"), lose_ticks, "its lock was never returned"),
    "no payout": (skip(PayoutWork, "add_pool"), lose_ticks, "was never paid out"),
    "false absences": (skip(CorrectionWork, "add_report"), attack, "less than it has earned"),
    "lost attendance": (skip(MemoryStore, "write"), miss_an_operator, "although it was absent"),
}


@pytest.mark.parametrize("bug", BUGS)
def test_the_oracle_detects_a_planted_bug(bug: str, monkeypatch: pytest.MonkeyPatch) -> None:
    plant, run, symptom = BUGS[bug]
    plant(monkeypatch)
    violations = run(monkeypatch).violations
    assert any(symptom in violation for violation in violations), violations
