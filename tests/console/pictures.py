"""Takes the documentation's pictures of the console: `PYTHONPATH=tests python -m console.pictures`.

They show a network that runs while they are taken, so ids and times differ from one time to the next. pngquant, where
it is installed, makes the files a third as large.
"""

import asyncio
import logging
import shutil
import subprocess
import time
from pathlib import Path

from console.browser import DESK, PHONE, chromium, launched
from console.scene import HELD, Scene, scene
from playwright.async_api import Browser

from hourglass.cli.common.log_setup import set_up_logs
from hourglass.testing.fakes.chain.ledger import GENESIS_TIME

FOLDER = Path(__file__).parents[2] / "docs" / "images"
PAIRS = (b"ETH/USD", b"BTC/USD", b"LINK/USD", b"ETH/EUR", b"BTC/USD", b"ETH/USD")
MOMENT_MS = 1_000
"""For the page to have become live."""


async def _take(browser: Browser, name: str, url: str, viewport: dict[str, int], scheme: str) -> None:
    context = await browser.new_context(viewport=viewport, color_scheme=scheme)  # type: ignore[arg-type]
    page = await context.new_page()
    await page.goto(url)
    await page.wait_for_selector(".pulse.live")
    await page.wait_for_timeout(MOMENT_MS)
    file = FOLDER / f"{name}.png"
    await page.screenshot(path=file)
    await context.close()
    if shutil.which("pngquant") is not None:
        smaller = ("pngquant", "--force", "--ext", ".png", "--speed", "1", "256", str(file))
        await asyncio.to_thread(subprocess.run, smaller, check=True)
    print(f"{file.relative_to(FOLDER.parents[1])}: {file.stat().st_size // 1024} KiB")  # noqa: T201


async def _take_all(shown: Scene, browser: Browser) -> None:
    shown.network.ledger.advance(
        int(time.time()) - GENESIS_TIME
    )  # so that the pictures show the current date
    for pair in PAIRS:
        completed = await shown.completed(pair)
    failed = await shown.failed()
    await shown.completed(b"ETH/USD")
    await shown.network.execute(HELD)
    tall = {**DESK, "height": 1_000}
    await _take(browser, "console-executions", shown.url, {**DESK, "height": 720}, "light")
    await _take(browser, "console-execution", shown.page_of(completed), tall, "light")
    await _take(
        browser, "console-results", shown.page_of(completed) + "#phase-1", {**DESK, "height": 460}, "light"
    )
    await _take(browser, "console-failed", shown.page_of(failed), tall, "dark")
    await _take(browser, "console-operators", shown.url + "operators", {**DESK, "height": 600}, "light")
    await _take(browser, "console-phone", shown.page_of(failed), PHONE, "dark")


async def _main() -> None:
    set_up_logs(logging.CRITICAL)
    FOLDER.mkdir(exist_ok=True)
    async with scene() as shown, launched(chromium()) as browser:
        await _take_all(shown, browser)


if __name__ == "__main__":
    asyncio.run(_main())
