"""The rule of one result across rounds, in a whole network: it survives a lost journal and costs no attempt."""

import asyncio

import pytest

from hourglass.certificate.slots import ObservationSlot
from hourglass.devtools.simulator import network as world
from hourglass.devtools.simulator import node_wiring
from hourglass.devtools.simulator.identities import CHAIN_ID, STATE_MACHINE, derive_account
from hourglass.devtools.simulator.network import SimulatedNetwork
from hourglass.devtools.simulator.plan import Plan, generate_stakes
from hourglass.devtools.simulator.simulate import run_scenario
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Attempt, Digest, ExecutionId, PhaseIndex, Tick
from messages.types import Attestation

# The scripts time their faults by the blocks after an execution's start.
pytestmark = pytest.mark.usefixtures("no_confirmations")

BLOCK_S = 12
AGREE_THEN_ACT = 1
"""The seed whose first execution has a COORDINATION phase, followed by an IMMEDIATE one."""
PLAN = Plan(operators=5, aggregators=2, faults=frozenset())


@pytest.fixture(autouse=True)
def slow_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Phases are worked speculatively only where blocks are slow."""
    monkeypatch.setattr(Ledger.mine, "__defaults__", (BLOCK_S,))
    monkeypatch.setattr(Ledger.publish_table, "__defaults__", (0, BLOCK_S))
    monkeypatch.setattr(world, "BLOCK_S", float(BLOCK_S))


async def start(network: SimulatedNetwork) -> ExecutionId:
    for node in network.nodes:
        node.start()
    await asyncio.sleep(3 * BLOCK_S + 0.001)
    return await network.execute()


async def finish(network: SimulatedNetwork, execution: ExecutionId) -> None:
    while network.running_executions():
        await asyncio.sleep(1.0)
    assert network.ledger.latest_block.state.executions[execution].status is ExecutionStatus.COMPLETED


async def cannot_simulate(*_arguments: object, **_options: object) -> None:
    return None


def first_attempt(execution: ExecutionId, phase: int) -> ObservationSlot:
    return ObservationSlot(CHAIN_ID, STATE_MACHINE, execution, PhaseIndex(phase), Attempt(1), Tick(0))


@pytest.mark.parametrize(("is_committed", "rounds_signed"), [(True, []), (False, [0])])
def test_committed_operator_skips_round_0_after_losing_its_speculative_signature(
    monkeypatch: pytest.MonkeyPatch, is_committed: bool, rounds_signed: list[int]
) -> None:
    monkeypatch.setattr(node_wiring, "_is_committed_to_judge", lambda *_: is_committed)
    weights = generate_stakes(PLAN, AGREE_THEN_ACT)

    async def script(network: SimulatedNetwork) -> None:
        execution = await start(network)
        agent, slot = network.agents[weights.index(min(weights))], first_attempt(execution, 1)
        while not agent.disk.journal.attestations(slot):
            await asyncio.sleep(0.001)
        assert agent.disk.journal.attestations(slot)[0].slot.round == FIRST_SPECULATIVE_ROUND
        (leader,) = (node for node in network.aggregators if node.inner.phases.speculation.executions)
        leader.kill(1_000.0)
        # The other aggregator must wait for the phase to start, and then ask for round 0.
        monkeypatch.setattr(MemoryChain, "simulate_phases_after_results", cannot_simulate)
        agent.kill(1.0)
        agent.disk.restore(before=0.0)
        await finish(network, execution)
        assert [signed.slot.round for signed in agent.disk.journal.attestations(slot)] == rounds_signed

    assert not run_scenario(PLAN, AGREE_THEN_ACT, script).violations


@pytest.mark.parametrize("aggregators", [1, 2])
def test_coordination_completes_in_its_first_attempt_after_another_speculative_value(
    aggregators: int,
) -> None:
    async def script(network: SimulatedNetwork) -> None:
        for agent in network.agents:
            agent.handler_delay_s = 2.0
        execution = await start(network)
        slot, phase = (
            first_attempt(execution, 0),
            network.ledger.latest_block.state.executions[execution].phase(0),
        )
        started = phase.started
        for index, agent in enumerate(network.agents):
            withheld = Attestation(
                slot.in_round(FIRST_SPECULATIVE_ROUND),
                started.operator_set,
                derive_account(f"operator {index}").address,
                started.inputs_hash,
                started.reference_timestamp,
                b"a value that an aggregator withholds",
                bytes(64),
            )
            agent.disk.journal.record_attestation(Digest(bytes(32)), withheld)
        await finish(network, execution)
        for agent in network.agents:
            rounds = [signed.slot.round for signed in agent.disk.journal.attestations(slot)]
            assert 0 < rounds[0] <= aggregators
            assert not agent.disk.journal.may_contain(slot._replace(attempt=Attempt(2)))

    plan = Plan(operators=5, aggregators=aggregators, faults=frozenset())
    assert not run_scenario(plan, AGREE_THEN_ACT, script).violations
