"""A JSON-RPC proxy in front of a real node that injects faults: errors, stalls, lag and altered responses."""

import asyncio
import json
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any

import aiohttp
from aiohttp import web
from support.waiting import eventually

LOOPBACK = "127.0.0.1"


@dataclass(slots=True)
class FaultyEndpoint:
    """An endpoint that is healthy by default. Every field may be changed at any time."""

    node: str
    session: aiohttp.ClientSession
    url: str = ""
    errs: bool = False
    """Whether every request gets a 502."""
    refuses: str = ""
    """If set, every request gets a JSON-RPC error with this message."""
    limits: str = ""
    """If set, every request gets a 429 with this text."""
    too_many: frozenset[str] = frozenset()
    """The methods that get a 429."""
    most_per_s: int = 0
    """The requests per second above which a request gets a 429. 0 means no limit."""
    stalls: bool = False
    """Whether requests hang until `healed` is set."""
    swallows: bool = False
    """Whether transactions are accepted and then dropped."""
    most_blocks: int = 0
    """The widest block range of an `eth_getLogs`, which most endpoints limit. 0 means no limit."""
    oldest: int = 0
    """The oldest block that is not pruned."""
    forgets: bool = False
    """Whether the state of every block but the latest is pruned."""
    lag: int = 0
    """The number of latest blocks that the endpoint lacks."""
    takes_turns: bool = False
    """Whether every second request goes to a node that does not lag."""
    guesses: bool = False
    """Whether an unknown block has empty logs instead of an error, as in some clients."""
    says_null: bool = False
    """Whether a request for an unknown block returns null instead of an error, as in Besu."""
    earlier: dict[str, str] = field(default_factory=dict)
    """For each function selector, the block at which its next call runs instead of the requested block."""
    lies: dict[str, str] = field(default_factory=dict)
    """The text to replace in the node's responses, and its replacement."""
    asked: Counter[str] = field(default_factory=Counter)
    """The number of requests by method."""
    too_wide: int = 0
    """The number of requests that exceeded `max_log_blocks`."""
    lately: list[float] = field(default_factory=list)
    """The arrival times of the last second's requests."""
    healed: asyncio.Event = field(default_factory=asyncio.Event)
    """Ends every stall."""

    async def until_requested(self, method: str, count: int = 1) -> None:
        """Wait for `count` further requests of a method."""
        expected = self.asked[method] + count
        await eventually(
            lambda: self.asked[method] >= expected, f"{count} more {method}", details=self.asked.copy
        )

    async def answer(self, request: web.Request) -> web.Response:
        try:
            asked = await request.json()
            if not isinstance(asked, list):
                return await self._answer(asked)
            answers = [await self._answer(request) for request in asked]
            failed = next((response for response in answers if response.status != HTTPStatus.OK), None)
            return failed or web.json_response([json.loads(response.text or "") for response in answers])
        except aiohttp.ClientError:
            # A gateway returns 502 while its node is down.
            return web.Response(status=502, text="<html>Bad Gateway</html>")

    async def _answer(self, asked: dict[str, Any]) -> web.Response:
        self.asked[asked["method"]] += 1
        if self.stalls:
            await self.healed.wait()
        if self.errs:
            return web.Response(status=502, text="<html>Bad Gateway</html>")
        now = asyncio.get_running_loop().time()
        self.lately = [at for at in self.lately if at > now - 1]
        is_limited = self.limits or 0 < self.most_per_s <= len(self.lately)
        if is_limited or asked["method"] in self.too_many:
            text = self.limits or "Too Many Requests"
            return web.Response(status=429, text=text, headers={"Retry-After": "1"})
        self.lately.append(now)
        if self.refuses:
            return self._said(asked, error={"code": -32005, "message": self.refuses})
        if self.most_blocks and asked["method"] == "eth_getLogs" and _blocks(asked) > self.most_blocks:
            self.too_wide += 1
            return self._said(asked, error={"code": -32602, "message": "block range is too wide"})
        if asked["method"] == "eth_getBlockByNumber" and _number(asked) < self.oldest:
            return self._said(asked, error={"code": 4444, "message": "pruned history unavailable"})
        if (
            self.forgets
            and asked["method"] in ("eth_call", "eth_getBalance")
            and asked["params"][1] != "latest"
        ):
            return self._said(asked, error={"code": -32000, "message": "missing trie node 5a1c (path )"})
        if self.swallows and asked["method"] == "eth_sendRawTransaction":
            return self._said(asked, result="0x" + "00" * 32)
        if asked["method"] == "eth_call":
            call, block, *override = asked["params"]
            asked["params"] = [call, self.earlier.pop(call["data"][:10], block), *override]
        lags = self.lag and not (self.takes_turns and self.asked.total() % 2)
        if lags and (hidden := await self._as_lagging(asked)) is not None:
            return self._said(asked, **hidden)
        text = json.dumps(await self._node(asked))
        for truth, lie in self.lies.items():
            text = text.replace(truth, lie)
        return web.json_response(text=text)

    async def _as_lagging(self, asked: dict[str, Any]) -> dict[str, Any] | None:
        """Return a lagging node's response, or None if the request can be forwarded."""
        head = int((await self._node({**asked, "method": "eth_blockNumber", "params": []}))["result"], 16)
        newest = max(0, head - self.lag)
        parameters = asked["params"]
        for index, parameter in enumerate(parameters):
            if parameter in ("latest", "pending"):
                parameters[index] = hex(newest)
        match asked["method"], parameters:
            case "eth_getBlockByNumber", [number, *_] if int(number, 16) > newest:
                return {"result": None}
            case "eth_getBlockByHash", [block, *_]:
                unknown = await self._unless_known(asked, block, newest)
                return None if unknown is None else {"result": None}
            case "eth_getLogs", [{"blockHash": block}]:
                unknown = await self._unless_known(asked, block, newest)
                return {"result": []} if unknown is not None and self.guesses else unknown
            case "eth_getLogs", [query]:
                if int(query["fromBlock"], 16) > newest:
                    return {"result": []}
                query["toBlock"] = hex(min(int(query["toBlock"], 16), newest))
            case (("eth_call" | "eth_getBalance"), [_, {"blockHash": block}]):
                return await self._unless_known(asked, block, newest)
            case "eth_getTransactionReceipt", _:
                found = (await self._node(asked))["result"]
                if found is not None and int(found["blockNumber"], 16) > newest:
                    return {"result": None}
        return None

    async def _unless_known(self, asked: dict[str, Any], block: str, newest: int) -> dict[str, Any] | None:
        found = (await self._node({**asked, "method": "eth_getBlockByHash", "params": [block, False]}))[
            "result"
        ]
        if found is not None and int(found["number"], 16) <= newest:
            return None
        if self.says_null:
            return {"result": None}
        return {"error": {"code": -32000, "message": "header not found"}}

    async def _node(self, asked: dict[str, Any]) -> dict[str, Any]:
        async with self.session.post(self.node, json=asked) as response:
            answer: dict[str, Any] = await response.json()
            return answer

    @staticmethod
    def _said(asked: dict[str, Any], **parts: Any) -> web.Response:
        return web.json_response({"jsonrpc": "2.0", "id": asked["id"], **parts})


def _blocks(asked: dict[str, Any]) -> int:
    (query,) = asked["params"]
    return int(query["toBlock"], 16) - int(query["fromBlock"], 16) + 1 if "toBlock" in query else 1


def _number(asked: dict[str, Any]) -> float:
    number = asked["params"][0]
    return int(number, 16) if number.startswith("0x") else float("inf")


@asynccontextmanager
async def faulty_endpoint(node: str) -> AsyncIterator[FaultyEndpoint]:
    """Run a proxy for this node on a free loopback port."""
    async with aiohttp.ClientSession() as session:
        endpoint = FaultyEndpoint(node, session)
        app = web.Application()
        app.router.add_post("/{path:.*}", endpoint.answer)
        runner = web.AppRunner(app, shutdown_timeout=0.1)
        await runner.setup()
        try:
            site = web.TCPSite(runner, LOOPBACK, 0)
            await site.start()
            endpoint.url = f"http://{LOOPBACK}:{runner.addresses[0][1]}"
            yield endpoint
        finally:
            endpoint.healed.set()
            await runner.cleanup()
