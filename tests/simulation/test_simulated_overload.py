"""The simulator's invariants hold while aggregators shed work and the adversary forges signals of load.

During a burst of executions, honest aggregators have a concurrency limit of at most one. The adversary forges `paced`,
`code_ms`, refusals and signatures for shed ticks. Every seed must end without work in flight or a waiting claim.
"""

import asyncio
from collections import Counter

import pytest
from simulation.test_at_cost_payments import SCRIPT, SEED

from hourglass.chain.calls import RegisterWorkflow
from hourglass.devtools.simulator import simulate as simulation
from hourglass.devtools.simulator.adversary import ticks as adversary
from hourglass.devtools.simulator.faults import clear_faults, inject_fault
from hourglass.devtools.simulator.identities import ADMIN
from hourglass.devtools.simulator.network import BLOCK_S, SimulatedNetwork
from hourglass.devtools.simulator.paid_streams import Script
from hourglass.devtools.simulator.plan import FaultKind, InjectedFault, Plan
from hourglass.devtools.simulator.simulate import run_scenario, wait_until_ended
from hourglass.devtools.simulator.workflows import ECDSA_SET, racing_stream_workflows
from hourglass.reasons import Reason
from messages.types import Attestation, PhaseRequest

BYZANTINE = frozenset({FaultKind.OPERATOR_LIES, FaultKind.AGGREGATOR_LIES})
STREAMS, SLOW_BUS_S = 10, (1.0, 1.5)


def soak(*values: object) -> object:
    return pytest.param(*values, marks=pytest.mark.soak)


def start_nodes(world: SimulatedNetwork) -> None:
    for node in world.nodes:
        node.start()


def count_shed_ticks(world: SimulatedNetwork) -> int:
    return sum(admission.shed_ticks for admission in world.admissions)


@pytest.mark.parametrize(
    ("aggregators", "is_at_cost"), [(1, True), soak(2, True), soak(1, False), soak(2, False)]
)
def test_a_burst_sheds_ticks_that_nobody_pays_for_and_only_delays_phases(
    monkeypatch: pytest.MonkeyPatch, aggregators: int, is_at_cost: bool
) -> None:
    script = SCRIPT._replace(operator_set=ECDSA_SET, is_at_cost=is_at_cost)
    monkeypatch.setattr(Script, "draw", lambda _: script)
    forged, forge = Counter[tuple[str, object]](), adversary._forge

    def count_forgeries(coalition, honest):
        for false in forge(coalition, honest):
            if isinstance(false, PhaseRequest):
                forged["paced", false.paced] += 1
            elif isinstance(false, Attestation):
                forged["code_ms", false.code_ms] += 1
            else:
                forged["refusal", false.reason_code] += 1
            yield false

    monkeypatch.setattr(adversary, "_forge", count_forgeries)

    async def scenario(world: SimulatedNetwork) -> None:
        start_nodes(world)
        await asyncio.sleep(10)
        await world.paid_streams.execute(ADMIN)
        await asyncio.sleep(12)
        burst = asyncio.create_task(inject_fault(world, InjectedFault(0, 0, FaultKind.BURST, 36, 0, force=0)))
        await asyncio.sleep(30)
        assert all(admission.waiting > 1 for admission in world.admissions), "phases wait with the stream"
        await burst
        await wait_until_ended(world)
        assert count_shed_ticks(world) > 0
        await simulation.check_payments(world, world.paid_streams, world.started_at)
        await simulation.wait_until_delivered(world)
        world.checker.check_final_state(list(world.ledger.latest_block.state.executions))
        await simulation.check_places(world)

    faults = frozenset({FaultKind.OPERATOR_LIES, FaultKind.WORKLOADS})
    outcome = run_scenario(Plan(4, aggregators, 1, faults), SEED, scenario)
    assert outcome.violations == ()
    assert forged.keys() >= {
        ("paced", 1),
        ("paced", None),
        ("code_ms", 2**32 - 1),
        ("refusal", Reason.STILL_WORKING.code),
    }


@pytest.mark.soak
def test_streams_that_a_slow_bus_made_shed_ticks_end_and_leak_no_place() -> None:
    async def scenario(world: SimulatedNetwork) -> None:
        start_nodes(world)
        stream = racing_stream_workflows()[0].definition
        world.ledger.send(RegisterWorkflow(stream), ADMIN)
        await asyncio.sleep(2 * BLOCK_S)
        *_, workflow = world.ledger.latest_block.state.workflows
        world.is_overloaded = True
        world.activate_tick_adversary()
        streams = await asyncio.gather(
            *(world.execute_workflow(workflow, bytes([n])) for n in range(STREAMS))
        )
        await asyncio.sleep(4)
        for agent in world.agents:
            agent.link.delay_s = SLOW_BUS_S
        await asyncio.sleep(12)
        clear_faults(world)
        await wait_until_ended(world)
        assert count_shed_ticks(world) > 0
        world.checker.check_final_state(streams)
        await simulation.check_places(world)

    assert run_scenario(Plan(4, 1, 1, BYZANTINE), 0, scenario).violations == ()


@pytest.mark.parametrize("seed", [0, *map(soak, range(1, 12))])
def test_false_signals_of_load_cost_no_tick_and_delay_no_alarm(seed: int) -> None:
    async def scenario(world: SimulatedNetwork) -> None:
        start_nodes(world)
        world.is_overloaded = True
        await simulation.run_tick_races(world)
        assert count_shed_ticks(world) == 0
        await simulation.check_places(world)

    assert run_scenario(Plan(4, 1 + seed % 3, 1, BYZANTINE), seed, scenario).violations == ()
