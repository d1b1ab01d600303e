"""A stream of one value a second lives through crashes of agents and aggregators, on virtual time."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator

import pytest

from hourglass.devtools.simulator import workflows
from hourglass.devtools.simulator.network import SimulatedNetwork
from hourglass.devtools.simulator.plan import NONE, Plan
from hourglass.devtools.simulator.simulate import run_scenario, wait_until_ended
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.handler.context import Context
from hourglass.workflow.identifiers import Tick
from hourglass.workflow.streams.latest import Latest, decode_stream_result

LENGTH_S = 160
TICKS = LENGTH_S * 3 // 4
EVERY_S = 17
DOWN_S = 5.0


def _stream() -> Workflow:
    workflow = Workflow("stream")

    @workflow.continuous(
        operator_set=workflows.BN254_SET, threshold="66.67%", timeout=LENGTH_S, interval=1, keep="latest"
    )
    async def stream(ctx: Context) -> int:
        return workflows.noisy_observation(ctx.operator, ctx.payload)

    return workflow


@pytest.fixture(autouse=True)
def only_a_stream(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr(workflows, "_all_phase_types_workflow", _stream)
    workflows.main_workflows.cache_clear()
    yield
    workflows.main_workflows.cache_clear()


def streamed(faults: Callable[[SimulatedNetwork], Awaitable[None]], operators: int = 4) -> Latest[bytes]:
    """The result of a stream in which these faults happen. No promise may be broken."""
    found: list[Latest[bytes]] = []

    async def script(network: SimulatedNetwork) -> None:
        for node in network.nodes:
            node.start()
        execution = await network.execute()
        await faults(network)
        await wait_until_ended(network, [execution])
        for number in range(network.ledger.head.number + 1):
            mined = network.ledger.get_block(number)
            assert mined is not None
            found.extend(
                decode_stream_result(logged.event.result)
                for logged in mined.events
                if isinstance(logged.event, PhaseCompleted)
            )

    outcome = run_scenario(Plan(operators, aggregators=2, phases=1, faults=NONE), 0, script)
    assert outcome.ok, outcome.violations
    (latest,) = found
    assert latest.ticks == Tick(TICKS)
    return latest


def test_crashes_cost_some_values_and_nobody_signs_twice() -> None:
    async def crashes(network: SimulatedNetwork) -> None:
        for node in network.nodes:
            await asyncio.sleep(EVERY_S)
            node.kill(DOWN_S)

    assert streamed(crashes).count > TICKS * 3 // 4


def test_aggregator_outage_loses_at_most_two_stream_values() -> None:
    async def outage(network: SimulatedNetwork) -> None:
        await asyncio.sleep(EVERY_S)
        network.aggregators[0].kill(70.0)

    assert streamed(outage, operators=1).count >= streamed(lambda _: asyncio.sleep(0), operators=1).count - 2
