"""Serves a local chain as an ordinary full node does, which keeps only the state of recent blocks."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from aiohttp import web

from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.errors import ChainError
from hourglass.runtime.local_server import serve_locally

KEPT_STATES = 128
"""go-ethereum's default."""
BLOCK_PARAMETER = dict.fromkeys(
    ("eth_call", "eth_estimateGas", "eth_getBalance", "eth_getCode", "eth_getTransactionCount"), 1
) | {"eth_getStorageAt": 2, "eth_getProof": 2}
"""The position of the block among the parameters of each method that reads state."""
PRUNED = {"code": -32000, "message": "historical state is not available"}


@asynccontextmanager
async def serve_full_node(archive: RpcConnection, table_registry: str) -> AsyncIterator[str]:
    """Forward requests to `archive`, except reads of pruned state. Yields the endpoint's URL, on loopback.

    On a public network, a table's reference block is pruned for nearly all of the table's life. A local chain is too
    young for that, so every call of `table_registry` at a block number counts as pruned.
    """

    async def reply(call: dict[str, Any]) -> dict[str, Any]:
        method = call["method"]
        parameters = call.get("params") or []
        outcome: dict[str, Any] = {"error": PRUNED}
        try:
            if not await _is_pruned(archive, table_registry, method, parameters):
                outcome = {"result": await archive.request(method, *parameters)}
        except RpcRefusedError as error:
            outcome = {"error": {"code": error.code, "message": str(error), "data": "0x" + error.data.hex()}}
        return {"jsonrpc": "2.0", "id": call.get("id")} | outcome

    async def respond(request: web.Request) -> web.Response:
        try:
            body = await request.json()
            return web.json_response(
                await asyncio.gather(*map(reply, body)) if isinstance(body, list) else await reply(body)
            )
        except LookupError, TypeError, ValueError, AttributeError:
            raise web.HTTPBadRequest(text="Expected a JSON-RPC request.") from None
        except ChainError as error:
            raise web.HTTPBadGateway(text=error.detail) from error

    application = web.Application(client_max_size=5 * 2**20)
    application.router.add_post("/", respond)
    async with serve_locally(application) as url:
        yield url


async def _is_pruned(archive: RpcConnection, table_registry: str, method: str, parameters: list[Any]) -> bool:
    match parameters[BLOCK_PARAMETER.get(method, len(parameters)) :]:
        case [{"blockHash": block_hash}, *_]:
            if (block := await archive.request("eth_getBlockByHash", block_hash, False)) is None:
                return False
            number = block["number"]
        case [str(number) | {"blockNumber": str(number)}, *_] if number.startswith("0x"):
            if method == "eth_call" and str(parameters[0].get("to")).lower() == table_registry.lower():
                return True
        case _:
            return False
    return int(await archive.request("eth_blockNumber"), 16) - int(number, 16) > KEPT_STATES
