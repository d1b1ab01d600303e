"""A real HTTP server that takes alerts, as a pager's or a chat's does."""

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
    """Takes what shows its token."""

    url: str = ""
    status: int = 200
    """What it answers to those."""
    heard: list[dict[str, Any]] = field(default_factory=list)
    """Every notice that it has taken."""
    refused: int = 0
    _news: asyncio.Condition = field(default_factory=asyncio.Condition)

    async def take(self, request: web.Request) -> web.Response:
        """One notice."""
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
        """Wait for it. Raises TimeoutError."""
        async with asyncio.timeout(patience_s), self._news:
            await self._news.wait_for(lambda: holds(self))

    def told(self, alert: str) -> list[tuple[str, dict[str, Any]]]:
        """Each time that it heard of this alert: firing or resolved, and the alert."""
        return [
            (one["status"], one)
            for notice in self.heard
            for one in notice["alerts"]
            if one["labels"]["alertname"] == alert
        ]


@asynccontextmanager
async def open_pager() -> AsyncIterator[Pager]:
    """Listen while the context lasts."""
    pager = Pager()
    async with listening(web.post(PATH, pager.take)) as url:
        pager.url = url + PATH
        yield pager
