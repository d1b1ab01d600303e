"""The last period of a simulation, in which a stream and alarms run against the Byzantine nodes alone.

No fault is injected, but each honest node has its own latency. `oracle/ticks.py` has the rules for this period.
"""

import asyncio
from itertools import product
from random import Random

from hourglass.chain.calls import RegisterWorkflow
from hourglass.devtools.simulator.network import ADMIN, BLOCK_S, SimulatedNetwork
from hourglass.devtools.simulator.plan import seeded_random
from hourglass.devtools.simulator.workflows import (
    ALARM_TICKS,
    CompiledWorkflow,
    monitor_workflow,
    racing_stream_workflows,
)
from hourglass.workflow.identifiers import ExecutionId, WorkflowId

ENDPOINT_LATENCIES_S = (0.002, 0.02, 0.08, 0.2)
"""The possible durations of an honest node's RPC requests, from a local chain node to a distant provider."""
BUS_LATENCIES_S = (0.001, 0.02, 0.06)
"""The possible delays of the messages to an honest node."""
NO_ALARM_PROBABILITY = 0.1
MONITORS = 2
"""The number of monitors in a simulation. Each alarm gives the adversary only one tick in which to suppress it."""


async def start_tick_races(world: SimulatedNetwork) -> list[ExecutionId]:
    """Set the nodes' latencies, activate the tick adversary, and start a stream and the monitors."""
    random = seeded_random(world.seed, "tick races")
    _draw_latencies(world, random)
    world.activate_tick_adversary()
    stream, monitor = await _register(world, random.choice(racing_stream_workflows()), monitor_workflow())
    starts = [world.execute_workflow(stream, b"race")]
    for number in range(MONITORS):
        alarm = 0 if random.random() < NO_ALARM_PROBABILITY else random.choice(ALARM_TICKS)
        starts.append(world.execute_workflow(monitor, bytes([alarm, number])))
    return list(await asyncio.gather(*starts))


def check_tick_races(world: SimulatedNetwork, races: list[ExecutionId]) -> None:
    """Check the races once they have ended."""
    for execution_id in races:
        world.checker.ticks.check_execution(execution_id)
    # An alert needs several conflicts, minutes apart. No aggregator restarts in a race, so even one is a violation.
    honest = set(world.ledger.latest_block.state.aggregators) - world.checker.byzantine_aggregators
    agents = [agent for agent in world.agents if agent.inner is not None]  # An absent operator has no node.
    for agent, aggregator in product(agents, sorted(honest)):
        if any(conflict.slot.execution_id in races for conflict in agent.inner.conflicts.against(aggregator)):
            world.checker.report_violation(
                f"{agent.name} holds conflicting proposals against honest aggregator {aggregator}."
            )


def _draw_latencies(world: SimulatedNetwork, random: Random) -> None:
    """Give each honest node its latencies. Byzantine nodes have none, so they can always be first."""
    for node in world.nodes:
        if not node.is_byzantine:
            node.endpoint_faults.latency_s = random.choice(ENDPOINT_LATENCIES_S)
            delay_s = random.choice(BUS_LATENCIES_S)
            node.link.delay_s = delay_s, delay_s


async def _register(world: SimulatedNetwork, *works: CompiledWorkflow) -> list[WorkflowId]:
    for work in works:
        world.ledger.send(RegisterWorkflow(work.definition), ADMIN)
    await asyncio.sleep(2 * BLOCK_S)
    ids = {known.definition_hash: key for key, known in world.ledger.latest_block.state.workflows.items()}
    return [ids[work.definition_hash] for work in works]
