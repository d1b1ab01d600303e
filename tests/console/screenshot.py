"""Takes the manual's screenshots of the console: `PYTHONPATH=tests python -m console.screenshot [guard]`.

With `guard`, it takes only those of the `depeg-guard` template, which need a live network.

They show running networks, so IDs and times differ each time. If pngquant is installed, it makes each file a third as
large.
"""

import asyncio
import logging
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from console.browser import DESK, chromium, launched
from console.guard_stories import play_guard_stories
from console.keeper_week import render_keeper_week
from console.scene import Scene, scene
from playwright.async_api import Browser, Page, Route

from aggregator.console.rendering import assets
from hourglass.cli.common.log_setup import set_up_logs
from hourglass.testing.fakes.chain.ledger import GENESIS_TIME

IMAGES = Path(__file__).parents[2] / "docs" / "images"
MOMENT_MS = 1_000
"""For the page to have become live."""


async def _take(shown: Scene, browser: Browser) -> None:
    # Show the current date.
    shown.network.ledger.advance(int(time.time()) - GENESIS_TIME)
    completed = await shown.completed(b"ETH/USD")
    context = await browser.new_context(viewport={**DESK, "height": 1_000}, color_scheme="light")
    page = await context.new_page()
    await page.goto(shown.page_of(completed))
    await page.wait_for_selector(".pulse.live")
    await page.wait_for_timeout(MOMENT_MS)
    await _save(page, IMAGES / "console-execution.png")


async def _take_guard() -> None:
    async with play_guard_stories() as urls, launched(chromium()) as browser:
        for name, url in urls.items():
            page = await browser.new_page(viewport=DESK, color_scheme="light")
            await page.goto(url)
            await page.wait_for_selector(".pulse.live")
            await page.wait_for_timeout(MOMENT_MS)
            overview = await page.locator("section.overview").bounding_box()
            assert overview is not None
            await page.set_viewport_size({**DESK, "height": int(overview["y"] + overview["height"])})
            await _save(page, IMAGES / f"console-{name}.png")


async def show_html(browser: Browser, html: str, **settings: Any) -> Page:
    """Open a console page that was rendered on virtual time. No request leaves the browser."""

    async def respond(route: Route) -> None:
        if asset := assets().get(Path(urlsplit(route.request.url).path).name):
            await route.fulfill(body=asset.content, content_type=asset.content_type)
        else:
            await route.fulfill(body=html, content_type="text/html")

    page = await browser.new_page(java_script_enabled=False, **settings)
    await page.route("**/*", respond)
    await page.goto("http://localhost/console/")
    return page


async def _save(page: Page, file: Path) -> None:
    await page.screenshot(path=file)
    await page.context.close()
    if shutil.which("pngquant") is not None:
        smaller = ("pngquant", "--force", "--ext", ".png", "--speed", "1", "256", str(file))
        await asyncio.to_thread(subprocess.run, smaller, check=True)
    print(f"{file.name}: {(await asyncio.to_thread(file.stat)).st_size // 1024} KiB")  # noqa: T201


async def _main(healthy: str, broken: str) -> None:
    async with scene() as shown, launched(chromium()) as browser:
        await _take(shown, browser)
        for name, html in (("console-services.png", healthy), ("console-broken-service.png", broken)):
            page = await show_html(browser, html, viewport={**DESK, "height": 740}, color_scheme="light")
            await _save(page, IMAGES / name)


if __name__ == "__main__":
    set_up_logs(logging.CRITICAL)
    asyncio.run(_take_guard())
    if sys.argv[1:] != ["guard"]:
        asyncio.run(_main(*render_keeper_week()))
