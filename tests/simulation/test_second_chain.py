"""Results take effect on a second chain, whatever fails and whoever lies, and none that the first does not hold."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pytest

from hourglass.chain.encoding.codec import load_contract
from hourglass.devtools.simulator import destination_chain as second_chain
from hourglass.devtools.simulator.plan import ALL, FaultKind, Plan, choose_byzantine_aggregators
from hourglass.devtools.simulator.simulate import simulate
from hourglass.testing.fakes.chain import chain as memory_chain
from hourglass.testing.fakes.chain.report_rules import encode_report
from hourglass.testing.fakes.chain.rules import ContractState

PLAN = Plan(operators=4, phases=6, faults=ALL - {FaultKind.TICK_RACES}, other_chain=True)
LIGHT = replace(PLAN, faults=PLAN.faults - {FaultKind.SCHEDULES, FaultKind.WORKLOADS})
"""Without the background work, which takes most of a seed's CPU time."""
LIED_TO = tuple(seed for seed in range(40) if choose_byzantine_aggregators(PLAN, seed))
"""Seeds in which an aggregator lies."""


@pytest.mark.parametrize("seed", LIED_TO[:4])
def test_every_result_takes_effect_there_once(seed: int) -> None:
    found = simulate(PLAN if seed == LIED_TO[0] else LIGHT, seed)
    assert found.violations == ()
    assert found.counts.delivered_cross_chain > 0


def test_operators_who_believed_the_aggregator_would_be_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    def believing(state: ContractState, consumers: Mapping[Any, Any], data: bytes) -> bytes:
        """`Reports`, if it did not look at the phase."""
        chain_id, execution, index, _, result = load_contract("Reports").decode_arguments("reportOf", data)
        return encode_report(state, consumers, chain_id, execution, index, result)

    monkeypatch.setattr(memory_chain, "call_report_of", believing)
    # They would look at an earlier block, which does not know the execution yet.
    monkeypatch.setattr(second_chain, "CONFIRMATIONS", 0)
    found = simulate(LIGHT, LIED_TO[0])
    assert any("the chain has no such final result" in violation for violation in found.violations)
