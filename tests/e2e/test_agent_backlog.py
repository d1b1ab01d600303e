"""An agent with a wrong clock returns to a real bus after a long absence."""

import asyncio
import sys
from collections.abc import Callable

import pytest
import yaml
from support.nodes.local_network_driver import WORKFLOWS, LocalNetworkDriver
from support.servers.faulty_endpoint import faulty_endpoint

from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.network import load_network
from hourglass.localnet.local_network import NetworkPlan, OperatorPlan, start_local
from hourglass.monitoring.status_client import fetch_status
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.execution.state import ExecutionStatus

pytestmark = [pytest.mark.network, pytest.mark.timeout(600)]

SINGLE, UNANIMOUS = f"{WORKFLOWS / 'single.py'}:single", f"{WORKFLOWS / 'unanimous.py'}:unanimous"
MISSED_PHASES = 100
EXPIRED_S = 2
"""Replaces the agent's minute, because the bus server's clock measures a request's age and cannot be advanced."""
AN_HOUR_AHEAD = (
    "import runpy, time; now = time.time; time.time = lambda: now() + 3600; "
    f"from agent.rules import expired_requests; expired_requests.EXPIRED_S = {EXPIRED_S}; "
    "runpy.run_module('hourglass.cli', run_name='__main__')"
)


async def test_returning_agent_skips_expired_requests_and_signs_an_old_open_phase(
    record_property: Callable[[str, object], None],
) -> None:
    operators = tuple(OperatorPlan(f"operator-{stake}", stake, (SINGLE, UNANIMOUS)) for stake in (90, 10))
    async with (
        start_local(NetworkPlan(operators, secured=True)) as network,
        faulty_endpoint(network.anvil.rpc_url) as endpoint,
        EvmChain.connect((config := load_network(network.network_file)).chain) as chain,
    ):
        driver, away = LocalNetworkDriver(network, chain, config), network.agents[1].process
        await away.stop()
        still_open = await driver.execute(UNANIMOUS, b"open")
        first = await chain.execution(await driver.execute(SINGLE, b"first"))
        assert first is not None
        sender, call = TransactionSender(chain, driver.admin), ExecuteWorkflow(first.workflow_id, b"missed")
        for _ in range(MISSED_PHASES):
            receipt = await sender.send(call)
        (last,) = (
            logged.event for logged in receipt.events if isinstance(logged.event, WorkflowExecutionStarted)
        )
        await driver.until_ended(last.execution_id)
        head = await chain.head()

        async def has_one_open_phase() -> bool:
            status = await asyncio.to_thread(fetch_status, network.api_url)
            return status is not None and status["head"] >= head.number and len(status["open_phases"]) == 1

        await driver.until("the aggregator to close the missed phases", has_one_open_phase)
        # Real time: the agent's absence must outlast the expiry.
        await asyncio.sleep(EXPIRED_S + 1)

        file = away.log.with_name("config.yaml")
        settings = yaml.safe_load(file.read_text("utf-8"))
        settings["chain"]["rpc_url"] = endpoint.url
        # Otherwise the journal would refuse every phase that began before the return.
        settings["journal_trusted_s"] = 3_600
        file.write_text(yaml.safe_dump(settings), "utf-8")
        command = (sys.executable, "-c", AN_HOUR_AHEAD, "agent", "run", "--config", str(file))
        agent = await asyncio.create_subprocess_exec(*command)
        try:
            assert await driver.until_ended(still_open) is ExecutionStatus.COMPLETED
            # The agent receives this request after the whole backlog.
            marker = await driver.execute(UNANIMOUS, b"marker")
            assert await driver.until_ended(marker) is ExecutionStatus.COMPLETED
        finally:
            agent.terminate()
            await agent.wait()
    record_property(
        "measured", f"{MISSED_PHASES} phases missed; RPC requests: {dict(endpoint.request_counts)}"
    )
    # Without skipping, each missed phase costs at least one call.
    assert endpoint.request_counts["eth_call"] < MISSED_PHASES / 2
