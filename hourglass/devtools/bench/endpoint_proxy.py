"""An HTTP and WebSocket proxy that counts the requests sent to an RPC endpoint."""

import asyncio
import json
from collections import Counter
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import aiohttp
from aiohttp import web

from hourglass.runtime.local_server import serve_locally


@dataclass(slots=True)
class EndpointProxy:
    """Forwards JSON-RPC traffic between a client and an Ethereum node, counting requests by method."""

    node: str
    """The node's HTTP URL. WebSocket uses the same port."""
    session: aiohttp.ClientSession
    required_headers: Mapping[str, str]
    """Headers that every request must carry. Other requests get HTTP 401."""
    url: str = ""
    request_counts: Counter[str] = field(default_factory=Counter)
    """Request counts by JSON-RPC method. Each request in a batch is counted separately."""

    @property
    def websocket_url(self) -> str:
        """This proxy's WebSocket URL."""
        return self.url.replace("http", "ws", 1)

    async def handle_request(self, request: web.Request) -> web.StreamResponse:
        """Handle a request, or a whole WebSocket connection."""
        if any(request.headers.get(name) != value for name, value in self.required_headers.items()):
            return web.Response(status=401)
        if "Upgrade" in request.headers:
            return await self._connect(request)
        body = await request.read()
        self._count_request(body)
        headers = {"Content-Type": "application/json"}
        async with self.session.post(self.node, data=body, headers=headers) as answer:
            return web.Response(body=await answer.read(), content_type="application/json")

    async def _connect(self, request: web.Request) -> web.WebSocketResponse:
        client = web.WebSocketResponse(max_msg_size=0)
        await client.prepare(request)
        async with self.session.ws_connect(self.node, max_msg_size=0) as node:

            async def pass_on() -> None:
                async for message in client:
                    self._count_request(message.data)
                    await node.send_str(
                        message.data if isinstance(message.data, str) else message.data.decode()
                    )
                await node.close()

            passing = asyncio.create_task(pass_on())
            async for message in node:
                await client.send_str(message.data)
            await client.close()
            await passing
        return client

    def _count_request(self, body: str | bytes) -> None:
        sent = json.loads(body)
        self.request_counts.update(
            request["method"] for request in (sent if isinstance(sent, list) else [sent])
        )


@asynccontextmanager
async def endpoint_proxy(node: str, wanted: Mapping[str, str] | None = None) -> AsyncIterator[EndpointProxy]:
    """Run a proxy for this node on a free loopback port."""
    async with aiohttp.ClientSession() as session:
        proxy = EndpointProxy(node, session, wanted or {})
        app = web.Application()
        app.router.add_route("*", "/{path:.*}", proxy.handle_request)
        async with serve_locally(app, shutdown_timeout_s=0.1) as proxy.url:
            yield proxy
