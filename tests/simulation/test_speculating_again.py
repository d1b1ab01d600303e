"""Speculation after a failed forecast, with an absent operator and with a failing endpoint, on blocks of 12 s."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import Any

import pytest
from structlog.testing import CapturingLogger

from agent.duty import AggregatorMessage, Duty
from aggregator.attempt import session
from aggregator.work import speculation as ahead
from hourglass import Context, Workflow, stake_weighted_median
from hourglass.devtools.simulator import network as world
from hourglass.devtools.simulator import network_setup, node_wiring, workflows
from hourglass.devtools.simulator.identities import operator_sets
from hourglass.devtools.simulator.network import SimulatedNetwork
from hourglass.devtools.simulator.oracle import signatures
from hourglass.devtools.simulator.plan import Plan, generate_stakes
from hourglass.devtools.simulator.simulate import run_scenario
from hourglass.devtools.simulator.workflows import ON_BN254, ON_ECDSA, noisy_observation, true_value
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.workflow.execution.events import PhaseCompleted, PhaseStarted
from hourglass.workflow.identifiers import ExecutionId
from messages.types import PhaseRequest

# The scripts time their faults by the blocks after an execution's start.
pytestmark = pytest.mark.usefixtures("no_confirmations")

BLOCK_S = 12
SEED = 1
SLOW_S = 8
Script = Callable[[SimulatedNetwork], Awaitable[None]]


@pytest.fixture(autouse=True)
def slow_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Mine at Ethereum's pace."""
    monkeypatch.setattr(Ledger.mine, "__defaults__", (BLOCK_S,))
    monkeypatch.setattr(world, "BLOCK_S", float(BLOCK_S))


@pytest.fixture
def logged(monkeypatch: pytest.MonkeyPatch) -> CapturingLogger:
    logger = CapturingLogger()
    monkeypatch.setattr(ahead, "log", logger)
    return logger


def handler_for(kind: str) -> Callable[[Context], Awaitable[int]]:
    async def handler(ctx: Context) -> int:
        await asyncio.sleep(SLOW_S if kind == "slow" else 0)
        return noisy_observation(ctx.operator, ctx.payload) if kind == "agree" else true_value(ctx.payload)

    return handler


def use_sequence(monkeypatch: pytest.MonkeyPatch, kinds: Sequence[str]) -> None:
    """Make a sequence of phases the only workflow. Kinds: `quick`, `slow`, `agree`, and `ecdsa` on another set."""
    workflow, earlier = Workflow("sequence"), list[Any]()
    for index, kind in enumerate(kinds):
        handler = handler_for(kind)
        handler.__name__ = f"phase_{index}"
        terms = (ON_ECDSA if kind == "ecdsa" else ON_BN254) | {"after": earlier[-1:], "timeout": 600}
        if kind == "agree":
            earlier.append(workflow.coordination(reduce=stake_weighted_median, **terms)(handler))
        else:
            earlier.append(workflow.immediate(**terms)(handler))
    compiled = (workflows._compile(workflow),)
    monkeypatch.setattr(network_setup, "main_workflows", lambda: compiled)
    monkeypatch.setattr(node_wiring, "all_workflows", lambda: compiled)
    monkeypatch.setattr(signatures, "MAX_READ_TO_SIGN_S", signatures.MAX_READ_TO_SIGN_S + SLOW_S)
    expected = signatures.computed_result
    monkeypatch.setattr(signatures, "computed_result", lambda _name, *rest: expected("measure", *rest))


def simulate(script: Script, seed: int = SEED, aggregators: int = 2, **pace: float) -> None:
    async def started(network: SimulatedNetwork) -> None:
        for node in network.nodes:
            node.start()
        await asyncio.sleep(3 * BLOCK_S + 0.001)
        await script(network)

    settings = tuple((f"aggregator.pace.{name}", value) for name, value in pace.items())
    # The expected blocks leave little margin, and hold for these polls and the seed's latencies.
    settings += (("aggregator.chain.poll_interval_s", 2), ("agent.chain.poll_interval_s", 2))
    plan = Plan(operators=5, aggregators=aggregators, faults=frozenset(), settings=settings)
    assert not run_scenario(plan, seed, started).violations


async def blocks_of(network: SimulatedNetwork, execution: ExecutionId) -> list[int]:
    """Wait for the execution, and return the block of each phase's result, counted from the first one's."""
    while network.running_executions():
        await asyncio.sleep(BLOCK_S)
    await asyncio.sleep(BLOCK_S - asyncio.get_running_loop().time() % BLOCK_S + 0.001)
    mined = [network.ledger.get_block(number) for number in range(network.ledger.head.number + 1)]
    events = [logged for block in mined if block is not None for logged in block.events]
    own = [logged for logged in events if getattr(logged.event, "execution_id", None) == execution]
    assert all(logged.event.attempt == 1 for logged in own if isinstance(logged.event, PhaseStarted))
    blocks = [logged.block for logged in own if isinstance(logged.event, PhaseCompleted)]
    return [block - blocks[0] + 1 for block in blocks]


async def execute_across_a_new_table(network: SimulatedNetwork) -> list[int]:
    """Publish a new table of the BN254 set after the first phase has started, and before its result is mined."""
    execution = await network.execute()
    await asyncio.sleep(BLOCK_S - 0.1)
    ledger, (operator_set, _) = network.ledger, operator_sets()
    pool, ledger._pool = ledger._pool, []
    ledger.publish_table(
        operator_set, ledger.latest_block.state.tables[operator_set][-1].operators, after_s=1
    )
    ledger._pool = pool
    return await blocks_of(network, execution)


@pytest.mark.parametrize("aggregators", [1, 2])
@pytest.mark.parametrize(
    ("kinds", "expected"),
    [
        pytest.param("quick quick" + " ecdsa" * 6, [1, *[2] * 7], id="signatures that are still valid"),
        pytest.param("quick quick slow slow quick quick", [1, 2, 2, 3, 3, 3], id="phases not signed yet"),
        pytest.param("quick quick quick quick", [1, 2, 2, 2], id="speculative rounds are used up"),
    ],
)
def test_speculation_resumes_after_a_new_table(
    monkeypatch: pytest.MonkeyPatch, kinds: str, expected: list[int], aggregators: int
) -> None:
    use_sequence(monkeypatch, kinds.split())

    async def script(network: SimulatedNetwork) -> None:
        assert await execute_across_a_new_table(network) == expected

    simulate(script, aggregators=aggregators)


@pytest.mark.parametrize(("earlier", "expected"), [(1, [1, 2, 2, 2]), (5, [1, 2, 3, 4])])
def test_agents_that_ignore_the_round_of_a_request_cost_no_more_than_a_block_per_phase(
    monkeypatch: pytest.MonkeyPatch, earlier: int, expected: list[int]
) -> None:
    use_sequence(monkeypatch, ["quick"] * 4)
    answer = Duty.handle

    async def script(network: SimulatedNetwork) -> None:
        (operator_set, _) = operator_sets()
        members = network.ledger.latest_block.state.tables[operator_set][-1].operators
        lightest = {member.address for member in sorted(members, key=lambda member: member.weights)[:earlier]}

        async def as_before(duty: Duty, message: AggregatorMessage) -> None:
            is_earlier = duty.identity.operator in lightest
            if is_earlier and isinstance(message, PhaseRequest):
                message = replace(message, round=None)
            await answer(duty, message)

        monkeypatch.setattr(Duty, "handle", as_before)
        assert await execute_across_a_new_table(network) == expected
        assert await blocks_of(network, await network.execute()) == [1, 1, 1, 1]

    simulate(script)


def test_phase_takes_its_own_block_after_the_last_speculative_round(monkeypatch: pytest.MonkeyPatch) -> None:
    use_sequence(monkeypatch, ["quick"] * 4)
    monkeypatch.setattr(session, "SPECULATIVE_HANDLER_ROUNDS", session.SPECULATIVE_HANDLER_ROUNDS[:1])

    async def script(network: SimulatedNetwork) -> None:
        assert await execute_across_a_new_table(network) == [1, 2, 3, 4]

    simulate(script)


def test_another_aggregator_speculates_in_its_own_round_after_a_new_table(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    use_sequence(monkeypatch, ["quick", "quick", "agree"])
    found = set[tuple[int, ...]]()

    async def script(network: SimulatedNetwork) -> None:
        # The order of aggregators differs from execution to execution.
        for _ in range(4):
            found.add(tuple(await execute_across_a_new_table(network)))

    simulate(script)
    assert found == {(1, 2, 2), (1, 2, 3)}


@pytest.mark.parametrize("aggregators", [1, 2])
def test_failed_forecast_does_not_pause_speculation_for_other_executions(
    monkeypatch: pytest.MonkeyPatch, logged: CapturingLogger, aggregators: int
) -> None:
    use_sequence(monkeypatch, ["quick", "quick", "agree", "quick"])

    async def script(network: SimulatedNetwork) -> None:
        await execute_across_a_new_table(network)
        for _ in range(3):
            assert await blocks_of(network, await network.execute()) == [1, 1, 1, 1]

    simulate(script, aggregators=aggregators)
    assert not logged.calls


@pytest.mark.parametrize("pace", [{}, {"grace_s": 3.0}])
def test_absent_operator_is_waited_for_once_per_execution(
    monkeypatch: pytest.MonkeyPatch, pace: dict[str, float]
) -> None:
    use_sequence(monkeypatch, ["quick"] * 5)

    async def script(network: SimulatedNetwork) -> None:
        weights, loop = generate_stakes(network.plan, SEED), asyncio.get_running_loop()
        network.agents[weights.index(min(weights))].kill(1_000.0)
        network.ledger.base_fee_wei = 2 * 10**9
        execution = await network.execute()
        started = loop.time()
        while len(network.checker.signed_speculatively) < 4:
            await asyncio.sleep(0.1)
        assert 3.0 <= loop.time() - started < 5.0, "one grace period"
        assert await blocks_of(network, execution) == [1, 1, 1, 1, 1]

    simulate(script, **pace)


def test_transient_rejection_of_a_simulation_is_logged_and_costs_one_block(
    monkeypatch: pytest.MonkeyPatch, logged: CapturingLogger
) -> None:
    use_sequence(monkeypatch, ["quick"] * 4)
    phases_after, rejections = MemoryChain.simulate_phases_after_results, [None]

    async def rejecting_once(chain: MemoryChain, *arguments: Any, **named: Any) -> Any:
        return rejections.pop() if rejections else await phases_after(chain, *arguments, **named)

    monkeypatch.setattr(MemoryChain, "simulate_phases_after_results", rejecting_once)

    async def script(network: SimulatedNetwork) -> None:
        assert await blocks_of(network, await network.execute()) == [1, 2, 2, 2]

    simulate(script, aggregators=1)
    off, on = logged.calls
    assert (off.method_name, off.args, on.args) == (
        "warning",
        ("speculation is off",),
        ("speculation is on again",),
    )
    assert "eth_simulateV1" in off.kwargs["detail"]


@pytest.mark.parametrize(("rejects_agents_only", "event"), [(False, "is off"), (True, "is off for a phase")])
def test_lasting_rejection_is_logged_and_retried_with_backoff(
    monkeypatch: pytest.MonkeyPatch, logged: CapturingLogger, rejects_agents_only: bool, event: str
) -> None:
    use_sequence(monkeypatch, ["quick"] * 2)
    phases_after = MemoryChain.simulate_phases_after_results

    async def rejecting(chain: MemoryChain, *arguments: Any, before: Any = ()) -> Any:
        return await phases_after(chain, *arguments) if rejects_agents_only and not before else None

    monkeypatch.setattr(MemoryChain, "simulate_phases_after_results", rejecting)

    async def script(network: SimulatedNetwork) -> None:
        for _ in range(3):
            assert await blocks_of(network, await network.execute()) == [1, 2]

    simulate(script, aggregators=1)
    assert [(call.args, call.kwargs["retry_s"]) for call in logged.calls] == [
        ((f"speculation {event}",), retry_s) for retry_s in (5, 10, 20)
    ]


def test_fast_blocks_are_logged_once(monkeypatch: pytest.MonkeyPatch, logged: CapturingLogger) -> None:
    use_sequence(monkeypatch, ["quick"] * 3)
    monkeypatch.setattr(Ledger.mine, "__defaults__", (1,))
    monkeypatch.setattr(world, "BLOCK_S", 1.0)

    async def script(network: SimulatedNetwork) -> None:
        await blocks_of(network, await network.execute())

    simulate(script, aggregators=1)
    (off,) = logged.calls
    assert off.args == ("speculation is off",)
    assert off.kwargs["detail"].startswith("The block time is 1 s")
