"""An HTTP server that receives alerts, like the webhook of a pager or a chat."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

from aiohttp import web
from support.servers.web_server import listening
from support.waiting import TIMEOUT_S

TOKEN = "a token that nobody may see"
PATH = "/hook/a-path-that-nobody-may-see"


@dataclass(slots=True)
class Pager:
    """Accepts the notifications that carry `TOKEN`."""

    url: str = ""
    status: int = 200
    """The HTTP status for requests with the token."""
    heard: list[dict[str, Any]] = field(default_factory=list)
    """Every accepted notification."""
    refused: int = 0
    _news: asyncio.Condition = field(default_factory=asyncio.Condition)

    async def take(self, request: web.Request) -> web.Response:
        """Handle one notification."""
        known = request.headers.get("Authorization") == f"Bearer {TOKEN}"
        status = self.status if known else 401
        async with self._news:
            if status == 200:
                self.heard.append(await request.json())
            else:
                self.refused += 1
            self._news.notify_all()
        return web.Response(status=status)

    async def until(self, holds: Callable[["Pager"], bool], patience_s: float = TIMEOUT_S) -> None:
        """Wait until the condition holds. Raises TimeoutError."""
        async with asyncio.timeout(patience_s), self._news:
            await self._news.wait_for(lambda: holds(self))

    def told(self, alert: str) -> list[tuple[str, dict[str, Any]]]:
        """Return the status ("firing" or "resolved") and the body of each received alert with this name."""
        return [
            (entry["status"], entry)
            for notice in self.heard
            for entry in notice["alerts"]
            if entry["labels"]["alertname"] == alert
        ]


@asynccontextmanager
async def open_pager() -> AsyncIterator[Pager]:
    """Listen while the context lasts."""
    pager = Pager()
    async with listening(web.post(PATH, pager.take)) as url:
        pager.url = url + PATH
        yield pager
