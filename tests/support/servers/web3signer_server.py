"""A mock Web3Signer that signs with eth-account.

Like Web3Signer, it names accounts by address in JSON-RPC and by public key in REST, has its own chain ID, ignores
unknown fields, and hashes the data before signing by default.
"""

import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

from aiohttp import web
from eth_account import Account as EthAccount
from eth_hash.auto import keccak

from hourglass.certificate.ecdsa import address_of, sign_digest
from hourglass.common.secp256k1 import public_key_of
from hourglass.workflow.identifiers import Digest

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


@dataclass
class Web3Signer:
    """A server that holds keys. Its fields inject faults."""

    secrets: tuple[bytes, ...]
    chain_id: int
    url: str = ""
    signs_with: bytes | None = None
    """A key that signs in place of the requested key."""
    knows_apply_hash: bool = False
    """Whether `applyHash` can turn hashing off, as in releases after 26.4.2."""
    altered: dict[str, Any] = field(default_factory=dict)
    """The transaction fields that the server changes before signing."""
    respond_with: Handler | None = None
    requests: list[str] = field(default_factory=list)

    async def handle(self, request: web.Request) -> web.StreamResponse:
        self.requests.append(request.path)
        if self.respond_with is not None:
            return await self.respond_with(request)
        if request.path == "/":
            return self.json_rpc(await request.json())
        if request.path == "/api/v1/eth1/publicKeys":
            return web.json_response(["0x" + self.public_key(secret).hex() for secret in self.secrets])
        return self.signed(request.match_info["rest"].rsplit("/", 1)[-1], await request.json())

    def public_key(self, secret: bytes) -> bytes:
        return public_key_of(secret)

    def signed(self, identifier: str, body: dict[str, Any]) -> web.Response:
        named = {"0x" + self.public_key(secret).hex(): secret for secret in self.secrets}
        if identifier not in named:
            return web.Response(status=404)
        data = bytes.fromhex(body["data"][2:])
        hashes = not self.knows_apply_hash or body.get("applyHash", True)
        digest = keccak(data) if hashes else data
        signature = sign_digest(self.signs_with or named[identifier], Digest(bytes(digest)))
        return web.Response(text="0x" + signature.hex())

    def json_rpc(self, body: dict[str, Any]) -> web.Response:
        def respond(**what: Any) -> web.Response:
            return web.json_response({"jsonrpc": "2.0", "id": body["id"], **what})

        addresses = {str(address_of(secret)).lower(): secret for secret in self.secrets}
        if body["method"] == "eth_accounts":
            return respond(result=list(addresses))
        fields = dict(body["params"][0])
        sender = fields.pop("from").lower()
        if sender not in addresses:
            return web.json_response(
                {
                    "jsonrpc": "2.0",
                    "id": 1,
                    "error": {"code": -32000, "message": "No unlocked account matches"},
                },
                status=400,
            )
        assert set(fields) == {"to", "value", "data", "nonce", "gas", "maxFeePerGas", "maxPriorityFeePerGas"}
        transaction = {"type": 2, "chainId": self.chain_id, **fields, **self.altered}
        signed = EthAccount.sign_transaction(transaction, self.signs_with or addresses[sender])
        return respond(result="0x" + signed.raw_transaction.hex())


@asynccontextmanager
async def serving(server: Web3Signer, tls: ssl.SSLContext | None = None) -> AsyncIterator[Web3Signer]:
    """Run the server on a free loopback port."""
    app = web.Application()
    app.router.add_route("*", "/{rest:.*}", server.handle)
    runner = web.AppRunner(app, shutdown_timeout=0.1)
    await runner.setup()
    try:
        site = web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls)
        await site.start()
        port = runner.addresses[0][1]
        server.url = f"{'http' if tls is None else 'https'}://127.0.0.1:{port}"
        yield server
    finally:
        await runner.cleanup()
