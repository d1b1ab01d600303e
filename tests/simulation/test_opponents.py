"""People who want to gain at others' cost, in the simulator: whoever checks them notices what they gain."""

from itertools import count
from typing import Any

import pytest

from hourglass.devtools.simulator.plan import ECONOMIC_ATTACKS, FaultKind, Plan, schedule_faults
from hourglass.devtools.simulator.simulate import MIN_FAULT_PERIOD_S, simulate
from hourglass.extensions.schedules.contracts.event_starts import EventStart
from hourglass.extensions.schedules.contracts.port import StartRejection
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain import delivery_rules
from hourglass.testing.fakes.chain.cover_rules import CoverCall

OPPONENTS = ECONOMIC_ATTACKS | {FaultKind.SCHEDULES}


def plan(*kinds: FaultKind) -> Plan:
    """So many faults that each kind has its turn. These opponents are no nodes, so one node of each kind is enough."""
    return Plan(1, 1, 4, frozenset({FaultKind.SCHEDULES, *kinds}), fault_every_s=4.0)


@pytest.mark.parametrize("seed", range(3))
def test_economic_attacks_violate_no_invariant(seed: int) -> None:
    outcome = simulate(Plan(4, 2, 4, OPPONENTS), seed)
    assert outcome.ok, outcome.violations
    assert {fault.kind for fault in outcome.faults} & ECONOMIC_ATTACKS


def test_an_event_that_was_started_too_early_and_never_again_is_noticed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def never(*_: Any) -> StartRejection:
        return StartRejection(Reason.CALL_REFUSED, "AlreadyStarted()", is_over=True)

    early = plan(FaultKind.EARLY_START)
    # Once the execution has failed.
    seed = next(
        seed
        for seed in count()
        if max(it.force for it in schedule_faults(early, seed, MIN_FAULT_PERIOD_S)) > 0.7
    )
    assert simulate(early, seed).ok
    monkeypatch.setattr(EventStart, "prepare_next", never)
    assert any(
        "never started an execution for the event" in violation
        for violation in simulate(early, seed).violations
    )


def test_a_third_party_result_that_a_contract_acts_on_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(delivery_rules, "_check_cre_receiver_rules", lambda *_: None)
    violations = simulate(plan(FaultKind.STRANGERS_RESULTS), 1).violations
    assert "A CRE receiver accepted the result of a third party's execution." in violations


def test_money_that_the_cover_contract_does_not_hold_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    owe = CoverCall._credit
    monkeypatch.setattr(CoverCall, "_credit", lambda self, who, wei: owe(self, who, 2 * wei))
    violations = simulate(plan(FaultKind.INSURED_CHEATS), 1).violations
    assert any(violation.startswith("The insurance contract holds ") for violation in violations)
