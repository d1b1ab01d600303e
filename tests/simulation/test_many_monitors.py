"""Monitors share a node's RPC requests, and still follow the chain. Runs on virtual time."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Any
from unittest.mock import patch

import pytest
from simulation.keeper_network import CONSUMER, POOL, Run, keeper, simulate

from agent.reading.stream_snapshots import REFRESH_S
from aggregator.extensions.delivery.jobs.disarmed_streams import CHECK_INTERVAL_S
from aggregator.extensions.schedules.jobs.starts import LIST_REFRESH_S
from hourglass.chain.calls import CancelExecution
from hourglass.chain.encoding.view_batches import MAX_VIEWS
from hourglass.devtools.bench import monitor_requests
from hourglass.devtools.bench.distant_network import BLOCK_S, Distances, DistantNetwork, run_distant_network
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.listing import PAGE_SIZE
from hourglass.testing.contract_answers import build_mock_contracts
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.handler.context import Context
from hourglass.workflow.identifiers import ExecutionId

MONITORS, OPERATORS = 6, 2
Calls = Counter[ExecutionId]


def run(script: Callable[[DistantNetwork, Calls], Awaitable[None]], reads_chain: bool) -> None:
    workflow, calls = Workflow("monitor"), Calls()

    @workflow.continuous(operator_set=1, threshold="66.67%", timeout="1d", interval="12s", keep="latest")
    async def check(ctx: Context) -> int:
        calls[ExecutionId(ctx.execution_id)] += 1
        if reads_chain:
            assert ctx.deadline - ctx.chain.time <= 2 * BLOCK_S
        return await ctx.chain.balance(ctx.operator) if reads_chain else 0

    async def main() -> None:
        async with run_distant_network(Distances(), OPERATORS, served=workflow, streams=MONITORS) as network:
            await asyncio.sleep(3 * BLOCK_S)
            await script(network, calls)

    run_simulated(main, 0)


@pytest.mark.parametrize("reads_chain", [False, True])
def test_monitors_share_two_requests_per_block_and_miss_no_tick(reads_chain: bool) -> None:
    async def script(network: DistantNetwork, _: Calls) -> None:
        requests, blocks = network.agents[-1].chain.request_counts, 4
        requests.clear()
        await asyncio.sleep(blocks * BLOCK_S)
        assert requests.pop("balance_at", 0) == reads_chain * blocks * MONITORS
        assert set(requests) <= {"head", "block", "logs_matching"}
        assert requests.total() <= 2 * blocks + 1, "and at most one for the journal's heartbeat"
        proofs = [value.proof for value in network.streams.latest.values()]
        assert [(proof.tick, proof.signed.count) for proof in proofs] == [(10, 8)] * MONITORS, (
            "the first two ticks precede the confirmations"
        )

    run(script, reads_chain)


@pytest.mark.parametrize("reads_chain", [False, True])
def test_agents_notice_one_monitors_cancellation_without_an_aggregator(reads_chain: bool) -> None:
    async def script(network: DistantNetwork, calls: Calls) -> None:
        await network.aggregator.stop()
        cancelled, *others = calls
        network.ledger.send(CancelExecution(cancelled), network.admin)
        await asyncio.sleep(network.ledger.head.timestamp + BLOCK_S - network.now + 1)
        await asyncio.sleep(0 if reads_chain else REFRESH_S)
        calls.clear()
        await asyncio.sleep(2 * BLOCK_S)
        assert calls == dict.fromkeys(others, 2 * OPERATORS)

    run(script, reads_chain)


@pytest.mark.parametrize("overlap", ["wait", "skip"])
def test_an_aggregator_makes_only_shared_requests_for_a_scheduled_monitor(overlap: Any) -> None:
    async def script(run: Run) -> None:
        run.network.ledger.contracts = build_mock_contracts(
            {
                CONSUMER: {"policy()(address)": str(POOL), "notBefore()(uint64)": 0},
                POOL: {"isTrusted(bytes32)(bool)": True},
            }
        )
        await asyncio.sleep(150)
        requests = run.network.aggregator.chain.request_counts
        requests.clear()
        with patch.object(
            MemorySchedules, "read_overviews", autospec=True, side_effect=MemorySchedules.read_overviews
        ) as polls:
            await asyncio.sleep(600)
        assert polls.call_count == 0
        assert requests.pop("call_views") == 10
        assert set(requests) <= {"head", "events", "events_of", "aggregators"}
        assert requests.total() <= 6 * 600 // BLOCK_S, "following the chain, and listing all schedules"

        ledger = run.network.ledger
        (schedule,), (execution,) = ledger.latest_block.state.schedules, ledger.latest_block.state.executions
        ledger.send(EvmSchedules.build_owner_call(schedule, "cancel", execution), run.network.admin)
        await asyncio.sleep(4 * BLOCK_S)
        assert len(run.executions) == 2

    monitor = keeper(list, interval="2m", timeout="1d")
    monitor.every("12s", overlap=overlap)
    simulate(monitor, 0, script)


@pytest.mark.parametrize("view", [{"notBefore()(uint64)": 2**40}, {"policy()(address)": str(POOL)}])
def test_a_view_that_fails_in_a_batch_is_read_alone(view: dict[str, Any]) -> None:
    async def script(run: Run) -> None:
        contracts = {CONSUMER: view, POOL: {"isTrusted(bytes32)(bool)": False}}
        run.network.ledger.contracts = build_mock_contracts(contracts)
        chain = run.network.aggregator.chain
        with patch.object(type(chain), "call_views", side_effect=lambda calls: [None] * len(calls)) as batch:
            await asyncio.sleep(3 * CHECK_INTERVAL_S + 10)
        batch.assert_awaited()
        assert run.node.report.streams()[0]["health"].get("disarmed_on") == [chain.chain_id]

    simulate(keeper(list, interval="1m", timeout="1d"), 0, script)


@pytest.mark.soak
@pytest.mark.processes
@pytest.mark.timeout(1_800)
async def test_500_monitors_on_the_contracts_would_take_at_most_300_requests_a_day_each() -> None:
    few, many = await monitor_requests.measure_monitors([1, 21], hours=1)
    assert (many["running"], many["transactions"]) == (21, 0), "a stream's result settles its ticks"
    added = (many["requests_a_day"] - few["requests_a_day"]) / 20
    # Both runs fit into one page of schedules, which takes four requests, and into one batch of views.
    pages = 4 * 86_400 / LIST_REFRESH_S / PAGE_SIZE + 2 * 86_400 / CHECK_INTERVAL_S / MAX_VIEWS
    assert few["requests_a_day"] / 500 + added + pages <= 300
