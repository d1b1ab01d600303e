"""A local copy of a chain on which a Safe's calls are executed without signatures.

The copy is an anvil fork. It needs only ordinary reads of one recent block, which every RPC provider serves. Anvil
reads through a relay in this process, so that the configured headers, fallback endpoints, quorum and retries apply,
and no API key appears on a command line.
"""

import secrets
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

from aiohttp import web

from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.gas_limits import MAX_SIMULATION_GAS
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.anvil import Anvil
from hourglass.workflow.identifiers import Address

READ_METHODS = ("eth_get", "eth_chainId", "eth_blockNumber", "eth_gasPrice", "eth_feeHistory", "eth_call")
"""Prefixes of the methods that the relay forwards."""
METHOD_NOT_FOUND, SERVER_ERROR = -32601, -32000


@dataclass(slots=True)
class Fork:
    """A running fork."""

    anvil: Anvil
    block: int
    """The number of the real block that the fork continues."""
    _snapshot: str

    @classmethod
    @asynccontextmanager
    async def start(cls, real: RpcConnection, chain_id: int) -> AsyncIterator["Fork"]:
        """Fork the chain at its latest block. Raises ConfigError if anvil does not start, or ChainError."""
        block = int(await real.request("eth_blockNumber"), 16)
        async with _relay(real) as url:
            options = "--fork-url", url, "--fork-block-number", str(block), "--no-storage-caching"
            options_of_calls = (
                "--auto-impersonate",
                "--disable-block-gas-limit",
                "--no-rate-limit",
                "--no-mining",
            )
            # Without --accounts, anvil would give ether to its well-known accounts.
            arguments = *options, *options_of_calls, "--accounts", "0"
            async with Anvil.start(chain_id=chain_id, extra_arguments=arguments) as anvil:
                yield cls(anvil, block, await anvil.request("evm_snapshot"))

    async def execute(self, sender: Address, to: Address, data: bytes, value_wei: int = 0) -> dict[str, Any]:
        """Execute a call from any account, and return its JSON-RPC receipt. Raises RpcRefusedError if it reverts."""
        call = {"from": str(sender), "to": str(to), "data": "0x" + data.hex(), "value": hex(value_wei)}
        call |= {"gas": hex(MAX_SIMULATION_GAS)}
        rpc = self.anvil.rpc
        await rpc.request("eth_call", call, "latest")  # a receipt would not contain the revert reason
        # The account that executes a Safe's transaction pays the gas, so the Safe's balance must not.
        await rpc.request("anvil_setNextBlockBaseFeePerGas", "0x0")
        await rpc.request("evm_setBlockGasLimit", hex(MAX_SIMULATION_GAS))  # `rewind` resets the limit
        tx_hash = await rpc.request("eth_sendTransaction", call | {"gasPrice": "0x0"})
        await rpc.request("evm_mine")
        receipt: dict[str, Any] | None = await rpc.request("eth_getTransactionReceipt", tx_hash)
        if receipt is None:
            raise ChainError(Reason.TRANSACTION_FAILED, "The local fork did not mine the simulated call.")
        if not int(receipt["status"], 16):
            raise RpcRefusedError({"code": 3, "message": "execution reverted"})
        return receipt

    async def rewind(self) -> None:
        """Undo all calls. This works once."""
        await self.anvil.request("evm_revert", self._snapshot)

    async def request(self, real: RpcConnection, method: str, parameters: Sequence[Any]) -> Any:
        """Answer a read with the state after the calls so far.

        Past logs come directly from `real`, because anvil would hide the provider's errors about block ranges.
        """
        query = parameters[0] if method == "eth_getLogs" else {}
        first, last = (query.get(name, "latest") for name in ("fromBlock", "toBlock"))
        if not first.startswith("0x") or int(first, 16) > self.block:
            return await self.anvil.rpc.request(method, *parameters)
        if last.startswith("0x") and int(last, 16) <= self.block:
            return await real.request(method, query)
        past = await real.request(method, query | {"toBlock": hex(self.block)})
        if int(await self.anvil.rpc.request("eth_blockNumber"), 16) == self.block:
            return past
        return [*past, *await self.anvil.rpc.request(method, query | {"fromBlock": hex(self.block + 1)})]


@asynccontextmanager
async def _relay(real: RpcConnection) -> AsyncIterator[str]:
    """Serve the reads of `real` on the loopback interface, and yield the URL."""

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
