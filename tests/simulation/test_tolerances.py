"""Phases with a tolerance on production nodes: Byzantine majorities, honest disagreement, crashes, `why` and replay."""

import asyncio
import runpy
from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Any

import pytest
from simulation.injected.stage import Stage
from simulation.seeds import last_good_first
from simulation.test_replay import replayed, verdicts
from simulation.virtual_http import on_virtual_time_with_http
from support.waiting import eventually, on_virtual_time

import hourglass
from agent.verification import pipeline
from hourglass import Context, Workflow, stake_weighted_median
from hourglass.devtools.simulator import network_setup, node_wiring, workflows
from hourglass.devtools.simulator.oracle.signatures import Oracle, Signed
from hourglass.devtools.simulator.plan import NONE, FaultKind, Plan
from hourglass.devtools.simulator.simulate import simulate
from hourglass.reasons import Reason
from hourglass.replay.findings import ReplayVerdict
from hourglass.testing.handlers import agreed, context_for, logged
from hourglass.testing.network import MemoryNetwork, memory_network
from hourglass.workflow.encoding.value_codecs import INT
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex
from hourglass.workflow.starting_event import StartingEvent, encode_event_payload
from messages.types import Attestation, Refusal

TRUE, FALSE = 5_000, 1
TERMS: dict[str, Any] = {
    "operator_set": 1,
    "threshold": "66.67%",
    "timeout": 600,
    "reduce": stake_weighted_median,
}
KINDS: dict[str, dict[str, Any]] = {
    "coordination": {},
    "series": {"interval": 6, "updates": 1},
    "stream": {"interval": 6, "keep": "latest"},
    "alarm": {"interval": 6, "until": True},
}


def oracle(kind: str, value: int, delay_s: float, tolerance: str | None) -> Workflow:
    workflow = Workflow("oracle")
    add: Any = workflow.continuous if KINDS[kind] else workflow.coordination

    @add(**TERMS, **KINDS[kind], tolerance=tolerance, stored="bytes")
    async def agree(ctx: Context) -> int:
        await asyncio.sleep(delay_s)
        return value

    return workflow


def observing(
    kind: str, values: Sequence[int], stakes: Sequence[int], tolerance: str | None = "1%", slow_s: float = 0
) -> AbstractAsyncContextManager[MemoryNetwork]:
    """Return a network in which each operator observes its own value, and the last one does so late."""
    delays = [0] * (len(values) - 1) + [slow_s]
    built = [oracle(kind, value, delay_s, tolerance) for value, delay_s in zip(values, delays, strict=True)]
    return memory_network(built[0], weights=stakes, others=dict(enumerate(built)))


async def result_of(network: MemoryNetwork, execution: ExecutionId) -> bytes:
    await network.ended(execution)
    view = await network.chain.phase(execution, PhaseIndex(0))
    assert view is not None
    return view.result


def signers_of(network: MemoryNetwork, value: int) -> set[Address]:
    signed = (each for each in network._published_messages("RESPONSES") if isinstance(each, Attestation))
    return {each.operator for each in signed if each.result.endswith(INT.encode(value))}


def refusers(network: MemoryNetwork) -> set[Address]:
    refusals = (each for each in network._published_messages("RESPONSES") if isinstance(each, Refusal))
    return {each.operator for each in refusals if each.reason_code == Reason.OUTSIDE_TOLERANCE.code}


BYZANTINE_STAKES = pytest.mark.parametrize("stakes", [(340, 330, 330), (600, 200, 200)], ids=["34%", "60%"])


@BYZANTINE_STAKES
@on_virtual_time
async def test_without_a_tolerance_a_third_of_the_stake_certifies_a_false_value(
    stakes: Sequence[int],
) -> None:
    async with observing("coordination", [FALSE, TRUE, TRUE], stakes, None, slow_s=600) as network:
        execution = await network.execute()
        assert await result_of(network, execution) == INT.encode(FALSE)


@BYZANTINE_STAKES
@pytest.mark.parametrize("kind", KINDS)
@on_virtual_time
async def test_byzantine_stake_below_the_threshold_certifies_no_false_value(
    kind: str, stakes: Sequence[int]
) -> None:
    honest_value = 0 if kind == "alarm" else TRUE
    async with observing(kind, [FALSE, honest_value, honest_value], stakes, slow_s=600) as network:
        byzantine, fast, _ = network.operators
        await network.execute()
        await eventually(
            lambda: {byzantine, fast} <= refusers(network) | signers_of(network, FALSE),
            "the false value is proposed",
        )
        assert signers_of(network, FALSE) == {byzantine}


@pytest.mark.parametrize("kind", ["coordination", "series", "alarm"])
@on_virtual_time
async def test_close_observations_complete_the_phase_despite_an_outlier_and_replay_exactly(kind: str) -> None:
    async with observing(kind, [FALSE, 4_990, 5_000, 5_010], [30, 30, 20, 20], slow_s=0.3) as network:
        execution = await network.execute()
        assert INT.encode(4_990) in await result_of(network, execution)
        assert signers_of(network, 4_990) >= set(network.operators[1:])
        (attempt,) = await replayed(network, execution)
    assert set(verdicts(attempt).values()) == {ReplayVerdict.EXACT}


@on_virtual_time
async def test_replay_rejects_a_result_that_operators_signed_outside_their_tolerance(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with observing("coordination", [FALSE, TRUE], [60, 40]) as network:
        with monkeypatch.context() as unchecked:
            unchecked.setattr(pipeline, "check_tolerance", lambda *_: None)
            execution = await network.execute()
            await network.ended(execution)
        (attempt,) = await replayed(network, execution)
    assert verdicts(attempt)["value"] is ReplayVerdict.DIFFERS


@pytest.mark.parametrize("kind", ["coordination", "series", "stream"])
@on_virtual_time_with_http
async def test_why_shows_the_spread_of_honest_observations(kind: str) -> None:
    async with observing(kind, [4_800, 5_000, 5_200], [33, 33, 33]) as network:
        execution = await network.execute()
        await eventually(lambda: len(refusers(network)) == 2, "two operators refuse")
        if kind == "stream":
            network.ledger.advance(7)  # A stream is explained by its ended ticks.
        answer = await Stage(network).until(execution, lambda answer: "spread" in answer.sentence)
    assert "range from 4,800 to 5,200, a spread of 400 (7.69 %); the tolerance is 1%" in answer.sentence


@on_virtual_time
async def test_the_fraud_desk_agrees_on_a_thief_whose_funds_change_between_the_operators_blocks() -> None:
    module = runpy.run_path(str(Path(hourglass.__file__).parent / "templates/fraud-desk/workflow.py"))
    thief = "0x" + "7e" * 20
    victims = [("0x" + byte * 20, thief, 100) for byte in ("a1", "a2", "a3")]
    event = logged(module["TOKEN"], module["TRANSFER"], thief, module["MIXER"], 50)
    payload = encode_event_payload(StartingEvent(event.emitter, bytes(32), 0, event.topics, event.data))
    observations = []
    for received in (victims, [*victims, ("0x" + "a4" * 20, thief, 1)]):
        transfers = [*received, (thief, module["MIXER"], 50)]
        token = {module["TRANSFER"]: transfers, "balanceOf(address)(uint256)": 100}
        ctx = context_for(module["investigate"], payload, chain={module["TOKEN"]: token})
        observations.append((await module["investigate"].handler(ctx), 50))
    assert agreed(module["investigate"], observations) > 0


# ── The simulator ─────────────────────────────────────────────────────────────────────────────────────


@pytest.fixture
def tolerant_workflow(monkeypatch: pytest.MonkeyPatch) -> None:
    """Simulate one workflow whose honest observations sometimes spread beyond the tolerance."""
    workflow = Workflow("tolerant")
    terms: dict[str, Any] = workflows.ON_ECDSA | {
        "tolerance": workflows.OBSERVATION_SPREAD * 3 // 5,
        "attempts": 2,
    }

    @workflow.immediate(**workflows.ON_ECDSA)
    async def measure(ctx: Context) -> int:
        return workflows.true_value(ctx.payload)

    @workflow.coordination(after=[measure], reduce=stake_weighted_median, **terms)
    async def agree(ctx: Context) -> int:
        return workflows.noisy_observation(ctx.operator, ctx.payload)

    @workflow.continuous(interval=workflows.INTERVAL_S, updates=workflows.TICKS, **terms)
    async def follow(ctx: Context) -> int:
        return workflows.noisy_observation(ctx.operator, ctx.payload)

    compiled = (workflows._compile(workflow),)
    monkeypatch.setattr(network_setup, "main_workflows", lambda: compiled)
    monkeypatch.setattr(node_wiring, "all_workflows", lambda: compiled)


@pytest.mark.usefixtures("tolerant_workflow")
def test_no_honest_operator_signs_outside_its_tolerance_despite_crashes_and_byzantine_nodes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    record, rounds = Oracle.check_and_record, set[int]()

    def record_round(oracle: Oracle, signed: Signed, journal_losses: int) -> None:
        record(oracle, signed, journal_losses)
        if isinstance(signed, Attestation) and signed.slot.phase_index == 1:
            rounds.add(signed.slot.round)

    monkeypatch.setattr(Oracle, "check_and_record", record_round)
    faults = {
        FaultKind.AGENT_KILLED,
        FaultKind.JOURNAL_LOST,
        FaultKind.SLOW_HANDLER,
        FaultKind.AGGREGATOR_LIES,
    }
    assert not simulate(Plan(4, 2, 3, frozenset(faults)), 1).violations
    assert not simulate(Plan(4, 1, 6, NONE), 1).violations
    assert max(rounds) >= FIRST_SPECULATIVE_ROUND


@pytest.mark.usefixtures("tolerant_workflow")
def test_the_oracle_reports_an_agent_that_skips_the_check(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pipeline, "check_tolerance", lambda *_: None)
    # Honest observations spread beyond the tolerance only with some seeds.
    violations = (
        each
        for seed in last_good_first(range(1, 13), 2)
        for each in simulate(Plan(5, 1, 3, NONE), seed).violations
    )
    assert any("outside the tolerance of its own observations" in str(each) for each in violations)
