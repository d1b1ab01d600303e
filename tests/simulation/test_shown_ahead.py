"""What people see of phases that are certified or worked before the chain has started them."""

import asyncio

import aiohttp
import pytest
from simulation.injected.earlier_release import make_earlier
from simulation.injected.stage import Stage
from simulation.test_replay import replayed
from simulation.virtual_http import on_virtual_time_with_http
from support.waiting import TIMEOUT_S, eventually, on_virtual_time

from hourglass import Context, Workflow
from hourglass.records.event_log import EventLog
from hourglass.records.phase_rows import phase_rows
from hourglass.replay.findings import ReplayVerdict
from hourglass.testing.network import ADMIN, MemoryNetwork, memory_network
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ExecutionId

BLOCK_S = 12
OF_EARLIER_RELEASE = 4
"""The operator, by index: it has 8 % of the stake."""
CERTIFIED, WORKED = "certified, not mined yet", "worked ahead of its start"


def in_a_row(gate: asyncio.Event) -> Workflow:
    """The last phase ends when the gate opens."""
    workflow = Workflow("in a row")

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=600)
    async def first(ctx: Context) -> int:
        return 1

    @workflow.immediate(after=[first], operator_set=1, threshold="66.67%", timeout=600)
    async def second(ctx: Context) -> int:
        return ctx.result(first) + 1

    @workflow.immediate(after=[second], operator_set=1, threshold="66.67%", timeout=600)
    async def third(ctx: Context) -> int:
        await gate.wait()
        return ctx.result(second) + 1

    return workflow


async def started_on_slow_blocks(network: MemoryNetwork) -> ExecutionId:
    """An execution in the newest block. The next one comes when the test mines it."""
    ledger, (aggregator,) = network.ledger, network.aggregator_nodes
    ledger.auto_mine = False
    while aggregator.turns.pace.block_s < BLOCK_S:
        ledger.mine(BLOCK_S)
        await asyncio.sleep(0.05)
    execution, nonce = asyncio.create_task(network.execute()), ledger.next_nonce(ADMIN.address)
    await eventually(lambda: ledger.next_nonce(ADMIN.address) != nonce)
    ledger.mine(BLOCK_S)
    return await execution


async def rows_of(network: MemoryNetwork, execution: ExecutionId) -> list[dict[str, object]]:
    """The executions that `hourglass status` shows."""
    log = EventLog(network.chain)
    await log.read()
    found = log.execution(execution)
    definition = (await log.workflow_of(found)).definition
    known = [await network.known(execution, phase) for phase in range(len(definition.phases))]
    return phase_rows(found, log.events, definition, log.now, filter(None, known))


@on_virtual_time_with_http
async def test_speculative_phases_are_shown_as_speculative(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    gate = asyncio.Event()
    async with memory_network(in_a_row(gate)) as network:
        make_earlier(monkeypatch, [network.operators[OF_EARLIER_RELEASE]])
        stage = Stage(network)
        await stage.until_up()
        execution = await started_on_slow_blocks(network)

        async def is_shown() -> bool:
            return [row["progress"] for row in await rows_of(network, execution)] == [
                CERTIFIED,
                CERTIFIED,
                WORKED,
            ]

        await eventually(is_shown)
        rows = await rows_of(network, execution)
        assert [row["status"] for row in rows] == ["ACTIVE", "PENDING", "PENDING"]
        assert (await stage.why(execution, 1)).sentence == f"Phase 1 (second) is {CERTIFIED}."
        assert (await stage.why(execution, 2)).sentence == f"Phase 2 (third) is {WORKED}."
        url = f"http://127.0.0.1:{network.aggregator_nodes[0].port}/console/executions/0x{execution.hex()}"
        async with aiohttp.ClientSession() as session, session.get(url) as page:
            shown = await page.text()
        assert CERTIFIED.capitalize() in shown
        assert WORKED.capitalize() in shown
        assert "2147483648" not in shown
        gate.set()
        async with asyncio.timeout(TIMEOUT_S):
            while (await network.chain.execution(execution)).status is ExecutionStatus.RUNNING:
                network.ledger.mine(BLOCK_S)
                await asyncio.sleep(0.5)
        assert [row["progress"] for row in await rows_of(network, execution)] == [""] * 3
        assert "operator-5 (8.0 %) does not sign speculatively" in (await stage.why(execution, 1)).sentence


@on_virtual_time
async def test_phase_that_was_speculated_on_again_is_replayed_in_its_round() -> None:
    gate = asyncio.Event()
    gate.set()
    async with memory_network(in_a_row(gate)) as network:
        await Stage(network).until_up()
        ledger, execution = network.ledger, await started_on_slow_blocks(network)
        async with asyncio.timeout(TIMEOUT_S):
            await eventually(lambda: ledger._pool)
            pool, ledger._pool = ledger._pool, []
            for operator_set, tables in list(ledger.latest_block.state.tables.items()):
                ledger.publish_table(operator_set, tables[-1].operators, after_s=1)
            ledger._pool = pool
            while (await network.chain.execution(execution)).status is ExecutionStatus.RUNNING:
                if ledger._pool:
                    ledger.mine(BLOCK_S)
                await asyncio.sleep(0.05)
        attempts = await replayed(network, execution)
    assert [attempt.attempt.events.completion_event.round for attempt in attempts] == [
        0,
        0,
        FIRST_SPECULATIVE_ROUND + 1,
    ]
    assert {finding.verdict for attempt in attempts for finding in attempt.findings} == {ReplayVerdict.EXACT}
