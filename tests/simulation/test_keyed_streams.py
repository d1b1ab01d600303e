"""A keyed stream on the in-memory network, and in the simulator."""

import asyncio
from collections import defaultdict
from collections.abc import Iterator
from typing import Any

import pytest
from simulation.test_replay import running
from support.waiting import eventually, on_virtual_time

from aggregator.attempt.tree_recovery import TreeRecovery
from aggregator.streams.latest import Streams
from hourglass import Context, Workflow
from hourglass.certificate import keyed_reduction
from hourglass.certificate.key_agreement import KeyAgreement
from hourglass.cli.executions.export import record
from hourglass.devtools.simulator import workflows
from hourglass.devtools.simulator.network import SimulatedNetwork
from hourglass.devtools.simulator.plan import (
    NONE,
    FaultKind,
    Plan,
    choose_byzantine_aggregators,
    choose_byzantine_operators,
    generate_stakes,
)
from hourglass.devtools.simulator.simulate import run_scenario, simulate, wait_until_ended
from hourglass.replay.findings import ReplayVerdict
from hourglass.replay.new_code import rerun
from hourglass.testing.fakes.bus import MemoryBus
from hourglass.testing.network import memory_network


def perps(values: dict[str, object], **options: int) -> Workflow:
    workflow = Workflow("perps")

    @workflow.continuous(
        operator_set=1, threshold="66.67%", timeout=80, interval=20, keep="latest", **options
    )
    async def prices(ctx: Context) -> dict[str, int]:
        return {"tick": ctx.tick, **values}

    return workflow


@on_virtual_time
async def test_bad_values_and_a_byzantine_operator_affect_no_other_key() -> None:
    workflow = perps({"BTC": 100, "ETH": 10, "broken": 1.5})
    others = {1: perps({"BTC": 10**18, "invented": 1}), 4: perps({"BTC": 101, "ETH": 10, "SOL": 3})}
    async with memory_network(workflow, others=others, aggregators=2) as network:
        execution = await network.execute()
        for tick in (1, 2, 3):
            assert await network.streamed(execution, workflow.phases[0], tick) == {
                "tick": tick,
                "BTC": 100,
                "ETH": 10,
            }
            if tick < 3:
                network.ledger.advance(20)
        latest = await network.result(execution, workflow.phases[0])
        recording = await record(network.chain, MemoryBus(network.hub), execution)
    assert (latest.ticks, len(latest.value)) == (3, 32)
    results = await rerun(recording, workflow, running(workflow, recording))
    assert [result.verdict for result in results] == [ReplayVerdict.EXACT] * 3


@on_virtual_time
async def test_more_keys_than_declared_are_rejected() -> None:
    async with memory_network(perps({"a": 1, "b": 2}, max_keys=2)) as network:
        await network.execute()
        responses = network.hub.streams["RESPONSES"]
        await eventually(
            lambda: any(b"`max_keys` is 2" in message.data for message in responses.messages),
            "an operator has refused",
        )


# ── In the simulator ──────────────────────────────────────────────────────────────────────────────────

LIES = Plan(4, 2, 3, frozenset({FaultKind.OPERATOR_LIES, FaultKind.AGGREGATOR_LIES}))
HOSTILE_SEEDS = [
    seed
    for seed in range(0, 200, 4)  # these begin with the replaced workflow
    if choose_byzantine_aggregators(LIES, seed)
    and choose_byzantine_operators(LIES, seed, generate_stakes(LIES, seed))
]


@pytest.fixture
def served(monkeypatch: pytest.MonkeyPatch) -> Iterator[dict[bytes, set[int]]]:
    """Make the simulator run the keyed stream. Yield the ticks for which each aggregator had a tree to serve."""
    ticks, publish = defaultdict[bytes, set[int]](set), Streams.publish

    async def note(streams: Streams, terms: Any, decision: Any, tree: Any = None) -> None:
        assert tree.root == decision.result[-32:]
        ticks[terms.me].add(decision.slot.tick)
        await publish(streams, terms, decision, tree)

    monkeypatch.setattr(Streams, "publish", note)
    monkeypatch.setattr(workflows, "_all_phase_types_workflow", lambda: workflows.keyed_workflow().workflow)
    workflows.main_workflows.cache_clear()
    yield ticks
    workflows.main_workflows.cache_clear()


@pytest.mark.parametrize("derives", [True, False], ids=["from observations", "from signers"])
def test_every_aggregator_serves_every_tick_also_after_a_restart(
    served: dict[bytes, set[int]], monkeypatch: pytest.MonkeyPatch, derives: bool
) -> None:
    async def script(network: SimulatedNetwork) -> None:
        for node in network.nodes:
            node.start()
        execution = await network.execute()
        while len(served) < 2 or not all(2 in ticks for ticks in served.values()):
            await asyncio.sleep(0.1)
        served.clear()
        for node in network.aggregators:
            node.kill(1.0)
        await wait_until_ended(network, [execution])

    if not derives:
        monkeypatch.setattr(TreeRecovery, "try_observations", lambda *_: False)
    outcome = run_scenario(Plan(operators=4, aggregators=2, phases=1, faults=NONE), 0, script)
    assert outcome.ok, outcome.violations
    assert [*served.values()] == [{1, 2, 3}] * 2


def test_keyed_ticks_withstand_the_adversary(served: dict[bytes, set[int]]) -> None:
    for seed in HOSTILE_SEEDS[:2]:
        served.clear()
        assert simulate(LIES, seed).violations == ()
        assert served


def test_the_oracle_accepts_a_narrow_tolerance_and_catches_its_absence(
    served: dict[bytes, set[int]], monkeypatch: pytest.MonkeyPatch
) -> None:
    narrow = workflows.keyed_workflow(workflows.OBSERVATION_SPREAD // 8)
    monkeypatch.setattr(workflows, "keyed_workflow", lambda: narrow)
    assert simulate(LIES, HOSTILE_SEEDS[0]).violations == ()
    assert served
    monkeypatch.setattr(KeyAgreement, "find_unsupported", lambda *_: [])
    violations = (violation for seed in HOSTILE_SEEDS for violation in simulate(LIES, seed).violations)
    assert any("within the tolerance" in violation for violation in violations)


def _reduce_to_maximum(
    ids: list[bytes], reporters: list[keyed_reduction.Report]
) -> tuple[list[int], list[int]]:
    rows = [keyed_reduction._values_of(report.observed, ids) for report in reporters]
    return [*map(max, zip(*rows, strict=True))], [0] * len(ids)


@pytest.mark.usefixtures("served")
@pytest.mark.parametrize(
    ("name", "broken", "symptom"),
    [
        ("quorum_reached", lambda *_: True, "no quorum has observed the key"),
        (
            "_reduce_ids",
            _reduce_to_maximum,
            "the range of honest observations",
        ),
    ],
    ids=["no quorum per key", "maximum"],
)
def test_the_oracle_catches_a_broken_reduction(
    monkeypatch: pytest.MonkeyPatch, name: str, broken: Any, symptom: str
) -> None:
    monkeypatch.setattr(keyed_reduction, name, broken)
    assert any(
        symptom in violation for seed in HOSTILE_SEEDS for violation in simulate(LIES, seed).violations
    )
