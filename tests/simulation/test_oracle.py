"""The oracle rejects signatures that an honest operator must not make, whatever the agent's checks say.

For each signature that an honest signer journals, the oracle verifies that:

- the signed phase is running, or would start once valid certificates are submitted;
- the inputs, operator set, operator table and value are correct;
- the starting event happened no later than the execution's block;
- the creator authorized any upstream execution and any stream;
- no tick is observed before its timestamp, and reported results are final;
- no two signatures conflict. Conflicts across rounds are tolerated if the operator lost its journal and has not set
  `committed_to_judge`.
"""

import asyncio
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest
from simulation.seeds import last_good_first

from agent.reading.causes import CauseChecks
from agent.rules.checks import ChainSnapshot
from hourglass.certificate.slots import ContractKind
from hourglass.devtools.simulator import workloads
from hourglass.devtools.simulator.adversary import aggregator
from hourglass.devtools.simulator.network import SimulatedNetwork
from hourglass.devtools.simulator.network_setup import has_watch
from hourglass.devtools.simulator.oracle.signatures import Oracle, Signed, signature_kind
from hourglass.devtools.simulator.plan import NONE, FaultKind, Plan, choose_byzantine_aggregators
from hourglass.devtools.simulator.simulate import run_scenario, simulate, wait_until_ended
from hourglass.workflow.identifiers import OperatorSetId, Round
from messages.types import Attestation

WORKLOADS = Plan(3, 2, 1, frozenset({FaultKind.WORKLOADS, FaultKind.AGGREGATOR_LIES}))
AGREE_THEN_ACT, FIVE_TYPES_SECOND = 1, 3
"""Seeds, by the workflows that they execute."""


def falsified(value: bytes) -> bytes:
    """Change the last number, which is a report's expiry, by far more than observations differ."""
    return value[:-4] + bytes([value[-4] ^ 1]) + value[-3:]


def variants(signed: Signed) -> Iterator[tuple[str, Signed]]:
    """Yield the signature with one signed field changed."""
    slot: Any = signed.slot
    yield "chain", replace(signed, slot=slot._replace(chain_id=slot.chain_id + 1))
    if isinstance(signed, Attestation):
        yield "table", replace(signed, reference_timestamp=signed.reference_timestamp + 100)  # type: ignore[arg-type]
        yield "value", replace(signed, result=falsified(signed.result))
    else:
        observation = replace(signed.observation, value=falsified(signed.observation.value))
        yield "value", replace(signed, observation=observation)
    yield "set", replace(signed, operator_set=OperatorSetId(signed.operator_set.avs, 9))
    if slot.kind is not ContractKind.REPORT:
        yield "execution", replace(signed, slot=slot._replace(execution_id=bytes(32)))
        yield "inputs", replace(signed, inputs_hash=bytes(32))  # type: ignore[arg-type]
    if slot.kind is ContractKind.PHASE:
        yield "attempt", replace(signed, slot=slot._replace(attempt=slot.attempt + 1))
        yield "tick", replace(signed, slot=slot._replace(tick=(slot.tick + 100) % 2**32))


def test_every_changed_field_of_every_kind_of_signature_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    judge, accepted = Oracle.check_and_record, defaultdict[str, set[str]](set)

    def judge_variants(oracle: Oracle, signed: Signed, journal_losses: int) -> None:
        judge(oracle, signed, journal_losses)
        accepted[signature_kind(signed)] |= {
            name for name, false in variants(signed) if oracle.check(false) is None
        }

    monkeypatch.setattr(Oracle, "check_and_record", judge_variants)
    monkeypatch.setattr(workloads, "WORKLOAD_PROBABILITY", 1.0)
    assert simulate(Plan(3, 1, 7, frozenset({FaultKind.WORKLOADS}), other_chain=True), FIVE_TYPES_SECOND).ok
    assert len(accepted) == 8
    assert {kind: names for kind, names in accepted.items() if names} == {}


@pytest.fixture
def seen(monkeypatch):
    """Every signature that the oracle has checked so far."""
    judge, signatures = Oracle.check_and_record, []

    def record(oracle, signed, journal_losses):
        signatures.append(signed)
        judge(oracle, signed, journal_losses)

    monkeypatch.setattr(Oracle, "check_and_record", record)
    return signatures


def test_late_unfounded_and_conflicting_signatures_are_rejected(seen):
    async def script(world: SimulatedNetwork) -> None:
        oracle = world.checker.oracle
        for node in world.nodes:
            node.start()
        await asyncio.sleep(10)  # an aggregator that is still starting does not speculate
        await world.execute()
        await wait_until_ended(world)
        await asyncio.sleep(10)
        speculative = next(signed for signed in seen if signature_kind(signed) == "speculative attestation")
        assert isinstance(speculative, Attestation)
        assert oracle.check(speculative) == "the execution is not running"

        # An operator whose endpoint lags may sign late, but only what certificates have foretold.
        oracle.fault_exposure[speculative.operator].slow_at = asyncio.get_running_loop().time()
        assert oracle.check(speculative) is None
        uninformed = Oracle(
            oracle.history,
            frozenset(),
            oracle.report_violation,
            oracle.epoch,
            fault_exposure=oracle.fault_exposure,
        )
        assert uninformed.check(speculative) is not None

        other = replace(speculative, result=falsified(speculative.result))
        oracle.check_and_record(other, 0)
        oracle.committed.add(other.operator)
        oracle.check_and_record(replace(other, slot=other.slot._replace(round=Round(0))), journal_losses=1)

    same_round, across_rounds = run_scenario(Plan(3, 1, 1, NONE), AGREE_THEN_ACT, script).violations
    assert "it has signed another digest in that slot" in same_round
    assert "it has signed another value under the same terms" in across_rounds


def test_the_last_tick_of_a_completed_stream_is_accepted_only_until_the_next_read(seen):
    """An agent signs ticks from its last read, so it may answer a late backup aggregator after the stream's end."""

    def first_streams_ticks():
        ticks = [signed for signed in seen if signature_kind(signed) == "tick attestation"]
        return [tick for tick in ticks if tick.slot.execution_id == ticks[0].slot.execution_id]

    async def script(world):
        def is_completed():
            ticks, executions = first_streams_ticks(), world.ledger.latest_block.state.executions
            return ticks and executions[ticks[0].slot.execution_id].phase(0).completed

        for node in world.nodes:
            node.start()
        while not is_completed():
            await asyncio.sleep(1)
        last = first_streams_ticks()[-1]
        oracle = world.checker.oracle
        await asyncio.sleep(8)
        assert oracle.check(last) is None
        assert [name for name, false in variants(last) if oracle.check(false) is None] == []
        await asyncio.sleep(16)  # the limit is 16 s and one interval of 6 s
        assert oracle.check(last) == "the execution is not running"

    plan = Plan(operators=1, aggregators=1, faults=frozenset({FaultKind.WORKLOADS}))
    assert run_scenario(plan, next(filter(has_watch, range(1_000))), script).ok


def test_agents_that_skip_their_cause_and_clock_checks_are_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    async def accept(*_: object) -> None:
        return None

    monkeypatch.setattr(CauseChecks, "check", accept)
    monkeypatch.setattr(ChainSnapshot, "seconds_until", lambda *_: 0.0)
    monkeypatch.setattr(workloads, "WORKLOAD_PROBABILITY", 1.0)
    missing = {
        "its starting event never happened",
        "an upstream execution that the creator did not authorize",
        "the creator did not authorize the stream's starter",
        "the tick is due only in",
    }
    monkeypatch.setattr(aggregator, "REPEAT_ATTACK_PROBABILITY", 30.0)
    monkeypatch.setattr(aggregator, "ATTACK_INTERVAL_RANGE_S", (0.2, 2.0))
    seeds = (seed for seed in range(0, 80, 4) if choose_byzantine_aggregators(WORKLOADS, seed))
    for seed in last_good_first(seeds, 4):
        violations = "\n".join(simulate(WORKLOADS, seed).violations)
        missing = {rule for rule in missing if rule not in violations}
        if not missing:
            break
    assert not missing
