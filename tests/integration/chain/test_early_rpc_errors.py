"""An error response over a WebSocket can arrive before web3.py has recorded its request."""

import asyncio
import json

import pytest
from support.waiting import TIMEOUT_S
from websockets.asyncio.server import serve

from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.endpoints.web3_provider import RequestManager, open_without_middleware


async def test_an_early_error_reaches_its_request_and_keeps_the_connection(monkeypatch) -> None:
    connections, send = [], RequestManager.send

    async def revert(connection) -> None:
        connections.append(connection)
        async for text in connection:
            error = {"code": 3, "message": "execution reverted", "data": "0x12345678"}
            await connection.send(
                json.dumps({"jsonrpc": "2.0", "id": json.loads(text)["id"], "error": error})
            )

    async def send_slowly(manager, method, parameters):
        request = await send(manager, method, parameters)
        # Real time: the slow sender is the injected fault.
        await asyncio.sleep(0.1)
        return request

    monkeypatch.setattr(RequestManager, "send", send_slowly)
    async with serve(revert, "127.0.0.1", 0) as server:
        url = f"ws://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        async with open_without_middleware(url, TIMEOUT_S, {}) as requests:
            for _ in range(2):
                with pytest.raises(RpcRefusedError) as refused:
                    await requests.request("eth_call", {}, "latest")
                assert refused.value.data == bytes.fromhex("12345678")
    assert len(connections) == 1
