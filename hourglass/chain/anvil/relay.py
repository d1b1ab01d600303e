"""Serves a real chain's state to an anvil fork, so that anvil can send nothing to it and never sees its URL."""

import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from hourglass.chain.endpoints.provider_errors import BLOCK_MISSING
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.errors import ChainError

READ_METHODS = ("eth_get", "eth_chainId", "eth_blockNumber", "eth_gasPrice", "eth_feeHistory", "eth_call")
"""Prefixes of the methods that the relay forwards."""
METHOD_NOT_FOUND, SERVER_ERROR = -32601, -32000
STATE_MISSING = (*BLOCK_MISSING, "historical state", "is pruned")
"""Parts of the errors with which endpoints reject a read of a block whose state they have discarded."""


def is_state_missing(error: RpcRefusedError) -> bool:
    """Return True if the endpoint has discarded the state that a request needs."""
    return not error.data and any(text in str(error).lower() for text in STATE_MISSING)


def fork_arguments(relay_url: str, block: int) -> tuple[str, ...]:
    """Return the arguments with which anvil forks a block through the relay, and caches nothing on disk."""
    return (
        "--fork-url",
        relay_url,
        "--fork-block-number",
        str(block),
        "--no-storage-caching",
        "--no-rate-limit",
    )


@asynccontextmanager
async def serve_reads(real: RpcConnection) -> AsyncIterator[str]:
    """Serve the reads of `real` on the loopback interface, and yield the URL."""
    from aiohttp import web

    async def answer(request: web.Request) -> web.Response:
        body = await request.json()
        reply: dict[str, Any] = {"error": {"code": METHOD_NOT_FOUND, "message": "method not found"}}
        try:
            if body["method"].startswith(READ_METHODS):
                reply = {"result": await real.request(body["method"], *(body.get("params") or ()))}
        except RpcRefusedError as error:
            reply = {"error": {"code": error.code or SERVER_ERROR, "message": str(error)}}
        except ChainError as error:
            reply = {"error": {"code": SERVER_ERROR, "message": error.detail}}
        return web.json_response({"jsonrpc": "2.0", "id": body["id"], **reply})

    application, path = web.Application(), f"/{secrets.token_hex(16)}"
    application.router.add_post(path, answer)
    runner = web.AppRunner(application, access_log=None, shutdown_timeout=0.1)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        yield f"http://127.0.0.1:{runner.addresses[0][1]}{path}"
    finally:
        await runner.cleanup()
