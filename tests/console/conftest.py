"""A browser for all tests of a file, and a network for each. So all of a file run in one event loop."""

from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio
from console.browser import DESK, TIMEOUT_MS, Open, chromium, launched, new_context
from console.scene import Scene, scene
from playwright.async_api import Browser, Page, expect

expect.set_options(timeout=TIMEOUT_MS)


@pytest.fixture(scope="session")
def chromium_path() -> str:
    return chromium()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def browser(chromium_path: str) -> AsyncIterator[Browser]:
    """Without any page."""
    async with launched(chromium_path) as opened:
        yield opened


@pytest_asyncio.fixture(loop_scope="module")
async def shown() -> AsyncIterator[Scene]:
    """A network with nothing in it yet."""
    async with scene() as network:
        yield network


@pytest_asyncio.fixture(loop_scope="module")
async def visit(browser: Browser) -> AsyncIterator[Open]:
    """Opens a page; whatever it complains of, and every request to another host, fails the test.

    A test that starts a network of its own closes the page first: it would complain that the network is gone.
    """
    complaints: list[str] = []

    async def opened(url: str, **settings: Any) -> Page:
        context = await new_context(browser, **({"viewport": DESK} | settings))
        page = await context.new_page()
        page.on("console", lambda message: complaints.append(message.text))
        page.on("pageerror", lambda error: complaints.append(str(error)))
        page.on("dialog", lambda dialog: complaints.append(f"a dialog says {dialog.message}"))
        host = "/".join(url.split("/")[:3])
        page.on(
            "request",
            lambda request: None if request.url.startswith(host) else complaints.append(request.url),
        )
        await page.goto(url)
        return page

    yield opened
    during_test = list(complaints)
    # An open page would keep reconnecting to its port, which another test may get.
    for context in browser.contexts:
        await context.close()
    assert not during_test
