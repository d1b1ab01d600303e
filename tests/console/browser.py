"""A real browser for the console's tests and pictures: Chromium, as it is on this machine."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any

from playwright.async_api import Browser, BrowserContext, Page, async_playwright
from support.system_tools import CHROMIUM, require
from support.waiting import TIMEOUT_S

QUIET = (
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
)
"""It asks nobody for anything but the pages that it is shown."""
DISABLED_FEATURES = (
    # Each context has a window, whose address bar would start renderers that cost more than the page.
    "WebUIOmniboxPopup",
    "WebUIOmniboxAimPopup",
    "WebUIOmniboxFullPopup",
    "InitialWebUI",
    "WebUIReloadButton",
    "PreloadTopChromeWebUI",
    "SpareRendererForSitePerProcess",
    # Chromium reads only the last `--disable-features`, so this list repeats Playwright's.
    "AimEnabled",
    "AvoidCorsURLLoaderRestartOnRedirect",
    "AvoidUnnecessaryBeforeUnloadCheckSync",
    "DestroyProfileOnBrowserClose",
    "HttpsFirstBalancedModeAutoEnable",
    "HttpsUpgrades",
    "LensOverlay",
    "MediaRouter",
    "NetworkTimeServiceQuerying",
    "OptimizationHints",
    "PaintHolding",
    "PreconnectToSearch",
    "SuppressFullscreenFromUnfocusedView",
    "ThirdPartyStoragePartitioning",
)
TIMEOUT_MS = 1_000 * TIMEOUT_S
DESK = {"width": 1280, "height": 800}
PHONE = {"width": 390, "height": 844}
Open = Callable[..., Awaitable[Page]]
"""Opens this address, with these settings of the browser's context."""


def chromium() -> str:
    """Return the browser's path."""
    return require(CHROMIUM)[0]


async def new_context(browser: Browser, **settings: Any) -> BrowserContext:
    """Open a context whose navigations and actions have the tests' timeout."""
    context = await browser.new_context(**settings)
    context.set_default_timeout(TIMEOUT_MS)
    return context


async def new_page(browser: Browser, **settings: Any) -> Page:
    """Open a page in a context of its own, with the tests' timeout."""
    page = await browser.new_page(**settings)
    page.set_default_timeout(TIMEOUT_MS)
    return page


@asynccontextmanager
async def launched(path: str) -> AsyncIterator[Browser]:
    """The browser, with a profile of its own that is gone afterwards."""
    async with async_playwright() as playwright:
        # Text without colored fringes makes screenshots smaller.
        arguments = [*QUIET, "--disable-lcd-text", f"--disable-features={','.join(DISABLED_FEATURES)}"]
        browser = await playwright.chromium.launch(executable_path=path, args=arguments)
        try:
            yield browser
        finally:
            await browser.close()
