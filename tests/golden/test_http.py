"""The fields that an aggregator answers over HTTP, in their order. `test_aggregator_status` has their values."""

import json
from typing import Any

import aiohttp
from golden.conftest import Same
from support.waiting import eventually

from hourglass import Context, Workflow
from hourglass.testing.network import memory_network


def form(value: Any) -> Any:
    """Types in place of values; of a list, its first member's."""
    match value:
        case dict():
            return {name: form(item) for name, item in value.items()}
        case list():
            return [form(item) for item in value[:1]]
        case _:
            return type(value).__name__


async def test_an_execution_and_the_node_itself(same: Same) -> None:
    workflow = Workflow("short")

    @workflow.immediate(operator_set=1, threshold="100%", timeout=60)
    async def answer(ctx: Context) -> int:
        return 42

    @workflow.immediate(after=[answer], operator_set=1, threshold="100%", timeout=60)
    async def never(ctx: Context) -> int:
        raise RuntimeError("the source is down")

    async with memory_network(workflow, weights=(1, 1)) as network, aiohttp.ClientSession() as session:
        execution = await network.execute(b"payload")

        async def got(path: str) -> Any:
            url = f"http://127.0.0.1:{network.aggregator_nodes[0].port}{path}"
            async with session.get(url) as answered:
                return await answered.json()

        async def read_final_responses() -> tuple[Any, Any] | None:
            status, found = await got("/status"), await got(f"/executions/0x{execution.hex()}")
            refused = [operator["reason"] for each in status["open_phases"] for operator in each["operators"]]
            is_final = refused and all(refused) and "mined" in found["phases"][0]["journey"]
            return (status, found) if is_final else None

        status, found = await eventually(read_final_responses, "every operator's refusal")
    same("http-status.json", json.dumps(form(status), indent=1).encode())
    same("http-execution.json", json.dumps(form(found), indent=1).encode())
