"""Takes the manual's screenshot of the console: `PYTHONPATH=tests python -m console.screenshot`.

It shows a running network, so IDs and times differ each time. If pngquant is installed, it makes the file a third as
large.
"""

import asyncio
import logging
import shutil
import subprocess
import time
from pathlib import Path

from console.browser import DESK, chromium, launched
from console.scene import Scene, scene
from playwright.async_api import Browser

from hourglass.cli.common.log_setup import set_up_logs
from hourglass.testing.fakes.chain.ledger import GENESIS_TIME

FILE = Path(__file__).parents[2] / "docs" / "images" / "console-execution.png"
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
    await page.screenshot(path=FILE)
    await context.close()
    if shutil.which("pngquant") is not None:
        smaller = ("pngquant", "--force", "--ext", ".png", "--speed", "1", "256", str(FILE))
        await asyncio.to_thread(subprocess.run, smaller, check=True)
    print(f"{FILE.name}: {FILE.stat().st_size // 1024} KiB")  # noqa: T201


async def _main() -> None:
    set_up_logs(logging.CRITICAL)
    async with scene() as shown, launched(chromium()) as browser:
        await _take(shown, browser)


if __name__ == "__main__":
    asyncio.run(_main())
