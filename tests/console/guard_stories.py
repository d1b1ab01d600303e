"""Runs the `depeg-guard` template on a live local network, through a false alarm, a depeg and a broken API."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import httpx
from support.waiting import eventually

from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network
from hourglass.cli.local.project_network import ProjectNetwork, start_project_network
from hourglass.operations.project.templates import write_project
from hourglass.project.contract_addresses import LOCAL_CHAIN, placeholder_address, write_addresses
from hourglass.workflow.execution.events import WorkflowCompleted, WorkflowFailed

POOL = placeholder_address("Pool")
PRICE_TIMEOUT_S = 120
STORIES = {"skip": (1.00, 5_000), "pause": (0.90, 250_000), "failure": (0.0, 80_000)}
"""The price that the API returns, and the amount that is withdrawn. A failed event runs again, so it comes last."""


@asynccontextmanager
async def play_guard_stories() -> AsyncIterator[dict[str, str]]:
    """Yield the URL of each story's execution in the console."""
    with TemporaryDirectory() as parent:
        write_project(folder := Path(parent, "depeg-guard"), "depeg-guard")
        # `hourglass dev` writes this file, but a project's test network does without.
        write_addresses(
            folder, LOCAL_CHAIN, {name: placeholder_address(name) for name in ("Pool", "Forwarder")}
        )
        async with (
            start_project_network(folder, schedules=True) as network,
            EvmChain.connect(load_network(network.nodes.network_file).chain) as chain,
        ):
            yield {name: await _play(network, chain, *story) for name, story in STORIES.items()}


async def _play(network: ProjectNetwork, chain: EvmChain, dollars: float, amount: int) -> str:
    first, requests = (await chain.head()).number + 1, list[httpx.Request]()

    def quote(request: httpx.Request) -> httpx.Response:
        requests.append(request)
        return httpx.Response(200, json={"price": dollars})

    async def find_end() -> str | None:
        for logged in await chain.events(first, (await chain.head()).number):
            if isinstance(logged.event, WorkflowCompleted | WorkflowFailed):
                return f"{network.nodes.api_url}/console/executions/0x{logged.event.execution_id.hex()}"
        # Skip to the deadline once every operator has had time to report its failure.
        if not dollars and len(requests) >= 2 * len(network.nodes.agents):
            requests.clear()
            await network.advance(PRICE_TIMEOUT_S)
        return None

    network.http = quote
    if await network.chain.call(POOL, "paused()(bool)"):
        await network.chain.send(POOL, "unpause()")
    await network.chain.send(POOL, "withdraw(uint256)", amount, sender=1)
    return await eventually(find_end, "the execution's end")
