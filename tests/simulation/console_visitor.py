"""Visits an aggregator's console through its real routes, without sockets, so that it runs on virtual time."""

import asyncio
import html
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from aiohttp import ClientSession
from simulation.memory_http import MemoryHttp

from aggregator.approvals import Approvals
from aggregator.config import ConsoleConfig
from aggregator.console.node_data import ConsoleData
from aggregator.console.routes import Console
from aggregator.extensions.services.console_sources import ListSchedules, ReadProgress
from aggregator.node import AggregatorNode
from hourglass.extensions.services.sources import ServiceSources
from hourglass.testing.fakes.chain.chain import MemoryChain, read_memory_table
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.initiators import MemoryInitiators
from hourglass.testing.fakes.chain.renewals import MemoryRenewals
from hourglass.testing.fakes.chain.schedules import MemorySchedules

TOKEN = "the token of the simulated console"
FIXED_PAGES = tuple(f"/console/{name}" for name in ("", "tasks", "streams", "schedules", "operators"))


@dataclass(frozen=True)
class Visitor:
    session: ClientSession

    async def get(self, path: str = "/console/") -> str:
        async with self.session.get(f"http://console{path}") as response:
            assert response.status == 200, path
            return await response.text()

    async def crawl(self) -> dict[str, str]:
        """Return the fixed pages and every page that links lead to, by path."""
        while "is reading this service" in await self.get():
            await asyncio.sleep(1)
        pages, unread = dict[str, str](), list(FIXED_PAGES)
        while unread:
            if (path := unread.pop()) not in pages:
                pages[path] = await self.get(path)
                unread += map(html.unescape, re.findall(r'<a [^>]*href="(/console/[^"#]*)', pages[path]))
        return pages


@asynccontextmanager
async def visit_console(node: AggregatorNode) -> AsyncIterator[Visitor]:
    data = ConsoleData(node.report, node.source, node.edges.changes, Approvals(node.source))
    pages = [page for extension in node.extensions for page in extension.console_pages()]
    sections = [section for extension in node.extensions for section in extension.console_sections()]
    with TemporaryDirectory() as folder:
        token_file = Path(folder, "token")
        token_file.write_text(TOKEN)  # noqa: ASYNC240
        console = Console(data, ConsoleConfig(token_file=token_file), pages, sections)
    http = MemoryHttp()
    await http.serve("console", console.routes)
    async with http.open_session(headers={"Authorization": f"Bearer {TOKEN}"}) as session:
        yield Visitor(session)
    http.kill("console")


async def open_memory_sources(
    chain: MemoryChain, list_schedules: ListSchedules, read_progress: ReadProgress, table_interval_s: int = 0
) -> ServiceSources:
    """Return the sources from which a console reads the services of an in-memory chain."""
    return ServiceSources(
        chain=chain,
        list_schedules=list_schedules,
        read_progress=read_progress,
        tables={chain.chain_id: partial(read_memory_table, chain, interval_s=table_interval_s)},
        schedules=MemorySchedules(chain),
        renewals=MemoryRenewals(chain),
        initiators=MemoryInitiators(chain),
        deliveries=MemoryDeliveries(chain),
    )


def text_of(page: str) -> str:
    """Return the text of a page, or of a part of it."""
    return html.unescape(" ".join(re.sub(r"<[^>]*>", " ", page).split()))


def badges_of(page: str) -> list[tuple[str, str]]:
    """Return the icon and the word of each badge."""
    return re.findall(r'class="badge (\w+)">.*?</svg>([^<]+)', page)
