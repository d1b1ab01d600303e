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
    notifications: list[dict[str, Any]] = field(default_factory=list)
    """Every accepted notification."""
    rejected_count: int = 0
    _changed: asyncio.Condition = field(default_factory=asyncio.Condition)

    async def handle(self, request: web.Request) -> web.Response:
        """Handle one notification."""
        known = request.headers.get("Authorization") == f"Bearer {TOKEN}"
        status = self.status if known else 401
        async with self._changed:
            if status == 200:
                self.notifications.append(await request.json())
            else:
                self.rejected_count += 1
            self._changed.notify_all()
        return web.Response(status=status)

    async def until(self, holds: Callable[[Pager], bool], timeout_s: float = TIMEOUT_S) -> None:
        """Wait until the condition holds. Raises TimeoutError."""
        async with asyncio.timeout(timeout_s), self._changed:
            await self._changed.wait_for(lambda: holds(self))

    def alerts_named(self, alert: str) -> list[tuple[str, dict[str, Any]]]:
        """Return the status ("firing" or "resolved") and the body of each received alert with this name."""
        return [
            (entry["status"], entry)
            for notice in self.notifications
            for entry in notice["alerts"]
            if entry["labels"]["alertname"] == alert
        ]


@asynccontextmanager
async def open_pager() -> AsyncIterator[Pager]:
    """Listen while the context lasts."""
    pager = Pager()
    async with listening(web.post(PATH, pager.handle)) as url:
        pager.url = url + PATH
        yield pager
