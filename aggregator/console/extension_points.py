"""The pages and sections that an extension can add to the console."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from aiohttp import web

from aggregator.console.node_data import ConsoleData


@dataclass(frozen=True, slots=True)
class ConsolePage:
    """A page that an extension adds to the console."""

    path: str
    """An aiohttp route pattern below `/console/`."""
    section: str
    """Identifies the navigation link that is highlighted on this page."""
    template: Path
    """A Jinja template, which can extend `base.html`."""
    load: Callable[[ConsoleData, web.Request], Awaitable[Mapping[str, object] | None]]
    """Returns the template's values, or None for a 404 response."""
    link_title: str | None = None
    """The text of the page's link in the navigation bar, or None for no link."""
    not_found: Path | None = None
    """The template of the 404 response."""


@dataclass(frozen=True, slots=True)
class ConsoleSection:
    """A section that an extension adds to the top of the console's first page."""

    title: str
    template: Path
    """A Jinja template, which receives the loaded value as `section`."""
    load: Callable[[ConsoleData, str], Awaitable[object | None]]
    """Returns the section's data for a search query, or None to omit the section. Other page views wait meanwhile."""
