"""Requests of the same moment share one HTTP request, and an endpoint that can't do that costs time only."""

import asyncio
import json
from typing import Any

import pytest

from hourglass.chain.endpoints.aiohttp_session import HttpResponse
from hourglass.chain.endpoints.batch_requests import (
    BATCH_COOLDOWN_S,
    MAX_HOLD_S,
    RequestBatcher,
    is_batchable,
)
from hourglass.testing.virtual_time import run_simulated


def asked(method: str) -> dict[str, Any]:
    return {"jsonrpc": "2.0", "id": 1, "method": method, "params": []}


async def all_of(joint: RequestBatcher, *methods: str) -> list[Any]:
    found = await asyncio.gather(*(joint.submit(asked(method)) for method in methods))
    return [None if response is None else response["result"] for response in found]


async def test_requests_of_one_moment_are_one_batch_and_each_gets_its_own_answer() -> None:
    batches: list[list[str]] = []

    async def post(body: bytes) -> HttpResponse:
        requests = json.loads(body)
        batches.append([request["method"] for request in requests])
        answers = [
            {"id": request["id"], "error": {"code": 3}}
            if request["method"] == "reverts"
            else {"id": request["id"], "result": request["method"]}
            for request in requests
        ]
        return HttpResponse(200, json.dumps(answers[::-1]).encode())

    joint = RequestBatcher(post, 1.0)
    assert await all_of(joint, "a", "reverts", "b") == ["a", None, "b"]
    assert await all_of(joint, "alone") == [None]
    first = asyncio.create_task(joint.submit(asked("given up")))
    second = asyncio.create_task(joint.submit(asked("wanted")))
    await asyncio.sleep(0)
    first.cancel()
    assert await second is None
    assert batches == [["a", "reverts", "b"]]


def test_requests_collect_while_the_endpoint_is_busy_but_never_wait_for_a_slow_one() -> None:
    posted: list[tuple[float, list[str]]] = []

    async def post(body: bytes) -> HttpResponse:
        requests = json.loads(body)
        posted.append((asyncio.get_running_loop().time(), [request["method"] for request in requests]))
        return HttpResponse(
            200, json.dumps([{"id": request["id"], "result": 1} for request in requests]).encode()
        )

    async def send_during(joint: RequestBatcher, busy_s: float) -> float:
        began = asyncio.get_running_loop().time()
        with joint.sending():
            first = asyncio.create_task(joint.submit(asked("a")))
            await asyncio.sleep(MAX_HOLD_S / 4)
            second = asyncio.create_task(joint.submit(asked("b")))
            await asyncio.sleep(busy_s - MAX_HOLD_S / 4)
        await asyncio.gather(first, second)
        sent_at, methods = posted.pop()
        assert methods == ["a", "b"]
        return sent_at - began

    async def main() -> None:
        joint = RequestBatcher(post, 1.0)
        assert await send_during(joint, MAX_HOLD_S / 2) == pytest.approx(MAX_HOLD_S / 2, abs=1e-4)
        assert await send_during(joint, 30) == pytest.approx(MAX_HOLD_S, abs=1e-4)
        idle_at = asyncio.get_running_loop().time()
        submitted: list[str] = []  # the simulated loop starts tasks in a random order

        async def submit(method: str) -> None:
            submitted.append(method)
            await joint.submit(asked(method))

        await asyncio.gather(submit("c"), submit("d"))
        assert posted == [(idle_at, submitted)]

    run_simulated(main, 0)


def test_an_endpoint_without_batches_is_asked_one_by_one_for_a_while() -> None:
    answers = [
        b'{"error": {"code": -32600}}',
        b"[]",
        b"not json",
        b'[{"id": 0, "result": 1}, {"id": 1, "result": 2}]',
    ]
    posted = 0

    async def post(_body: bytes) -> HttpResponse:
        nonlocal posted
        posted += 1
        return HttpResponse(200, answers[posted - 1])

    async def main() -> None:
        joint = RequestBatcher(post, 1.0)
        for failures in (1, 2, 3):
            assert await all_of(joint, "a", "b") == [None, None]
            assert await all_of(joint, "a", "b") == [None, None]
            assert posted == failures
            await asyncio.sleep(BATCH_COOLDOWN_S)
        assert sorted(await all_of(joint, "a", "b")) == [1, 2]

    run_simulated(main, 0)


def test_nothing_quick_waits_for_a_simulation_or_many_blocks() -> None:
    assert is_batchable("eth_call", ({}, "latest"))
    assert not is_batchable("eth_call", ({}, "pending"))
    assert is_batchable("eth_getLogs", ({"blockHash": "0x"},))
    assert not is_batchable("eth_getLogs", ({"fromBlock": "0x0"},))
    assert not is_batchable("eth_sendRawTransaction", ("0x",))
