"""The console compiles its templates at the first page request, and not when the aggregator starts."""

import asyncio
import threading
from unittest.mock import Mock

import pytest
from aiohttp.test_utils import make_mocked_request

from aggregator.config import ConsoleConfig
from aggregator.console.pages import Pages
from aggregator.console.routes import HOME, Console


async def test_the_first_requests_compile_the_templates_once_and_off_the_event_loop(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    threads: list[threading.Thread] = []
    monkeypatch.setattr(Pages, "precompile", lambda _: threads.append(threading.current_thread()))
    [home] = [route.handler for route in Console(Mock(), ConsoleConfig()).routes if route.path == HOME]
    assert threads == []

    remote_request = make_mocked_request("GET", HOME, {"Host": "example.org"})
    responses = await asyncio.gather(home(remote_request), home(remote_request))
    assert [response.status for response in responses] == [403, 403]
    assert len(threads) == 1
    assert threads[0] is not threading.current_thread()
