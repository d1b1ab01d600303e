"""Fixtures that the tests of several commands share."""

from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
from support.chain.cached_reads import cache_reads, cache_yaml
from support.guides.avs_launch import Launch, start_launch
from support.guides.saved_launches import SavedLaunches


@pytest.fixture(scope="session")
def launches() -> Iterator[SavedLaunches]:
    """The session's launched AVSs. `async with launches.restore(tmp_path, set_up) as launch` yields one."""
    with SavedLaunches.open() as opened:
        yield opened


@pytest.fixture
async def own_launch(tmp_path: Path) -> AsyncIterator[Launch]:
    """A launch on chains that no other test uses."""
    async with start_launch(tmp_path) as started:
        yield started


@pytest.fixture
def cached_reads(monkeypatch: pytest.MonkeyPatch) -> None:
    """Serve repeated reads from memory, in a test whose chains no other process changes."""
    cache_reads(monkeypatch)
    cache_yaml(monkeypatch)
