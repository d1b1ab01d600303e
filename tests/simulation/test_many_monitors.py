"""Monitors share an agent's RPC requests, and still follow the chain. Runs on virtual time."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable

import pytest

from agent.stream_snapshots import REFRESH_S
from hourglass.chain.calls import CancelExecution
from hourglass.devtools.bench.distant_network import BLOCK_S, Distances, DistantNetwork, run_distant_network
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.authoring import Workflow
from hourglass.workflow.context import Context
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
        assert [(proof.tick, proof.signed.count) for proof in proofs] == [(8, 8)] * MONITORS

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
