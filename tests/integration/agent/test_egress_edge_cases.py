"""Passphrases in responses, cache entries that expire in the queue, and hosts with many addresses."""

import asyncio
from collections.abc import Callable
from math import inf
from pathlib import Path
from typing import Any
from urllib.parse import quote_plus

import pytest

from agent.egress.config import EgressConfig
from agent.egress.egress import Egress
from agent.egress.gateway import Gateway
from agent.egress.requests import Request, Response
from hourglass.runtime.address_guard import AddressGuard
from hourglass.secrets.known import KnownSecrets
from hourglass.workflow.handler.permissions import placeholder_for


class Server:
    def __init__(self, reply: Callable[[Request], str]) -> None:
        self.reply, self.is_busy, self.may_finish = reply, asyncio.Event(), asyncio.Event()

    async def send(self, request: Request, max_bytes: int) -> Response:
        if request.url.path == "/slow":
            self.is_busy.set()
            await self.may_finish.wait()
        return Response(200, (), self.reply(request).encode())

    async def close(self) -> None:
        pass


async def get(egress: Egress, path: str, *headers: list[str]) -> Any:
    return await egress.serve(["GET", f"https://api.test{path}", list(headers), b"", 20, 0], inf)


@pytest.mark.parametrize(
    "echo", [lambda value: value.removeprefix("Token "), lambda value: quote_plus(quote_plus(value))]
)
async def test_passphrase_is_scrubbed(tmp_path: Path, echo: Callable[[str], str]) -> None:
    (tmp_path / "key").write_text("Token Zq81xK4w 9Tb7/Hn2L")
    config = EgressConfig.model_validate(
        {"secrets": {"KEY": {"file": tmp_path / "key", "hosts": ["api.test"]}}}
    )
    server = Server(lambda request: echo(dict(request.headers)["Authorization"]))
    egress = Egress(["api.test"], ["KEY"], Gateway(config, sender=server, known=KnownSecrets()))
    body = (await get(egress, "/", ["Authorization", placeholder_for("KEY")]))["body"]
    assert placeholder_for("KEY").encode() in body
    assert b"Zq81xK4w" not in body


async def test_cache_entry_that_expires_in_the_queue_is_not_used() -> None:
    answers = iter(["old", "slow", "new"])
    server = Server(lambda _: next(answers))
    egress = Egress(["api.test"], [], Gateway(EgressConfig(max_concurrent=1), sender=server))
    cached = ["Cache-Control", "max-age=1"]
    await get(egress, "/price", cached)
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(get(egress, "/slow"))
        await server.is_busy.wait()
        asyncio.get_running_loop().call_later(1.05, server.may_finish.set)
        assert (await get(egress, "/price", cached))["body"] == b"new"


async def test_four_addresses_of_both_versions_are_tried() -> None:
    async def resolve(host: str) -> list[str]:
        return [*(f"127.0.0.{number}" for number in range(1, 17)), "::1"]

    addresses = await AddressGuard(["api.test"], resolve=resolve).addresses_of("api.test", 443)
    assert list(map(str, addresses)) == ["127.0.0.1", "127.0.0.2", "127.0.0.3", "::1"]
