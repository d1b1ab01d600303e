"""Fixtures for tests that run commands in this process, on chains without nodes."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
from support.chain.cached_reads import cache_reads, cache_yaml
from support.chain.direct_requests import direct_requests
from support.chain.two_chains import SharedTwoChains, TwoChains
from support.projects.declared_projects import Author, create_author


@pytest.fixture(scope="module", autouse=True)
def _direct_requests() -> Iterator[None]:
    with direct_requests():
        yield


@pytest.fixture
def cached_reads(monkeypatch: pytest.MonkeyPatch) -> None:
    """Saves a third of the CPU time, under the conditions that `support.chain.cached_reads` states."""
    cache_reads(monkeypatch)
    cache_yaml(monkeypatch)


@pytest.fixture(scope="session")
def shared_two_chains() -> Iterator[SharedTwoChains]:
    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
        shared = SharedTwoChains(runner)
        yield shared
        shared.stop()


@pytest.fixture
async def two_chains(shared_two_chains: SharedTwoChains) -> AsyncIterator[TwoChains]:
    """A source and a destination chain as deployed, with a real Safe on each."""
    async with shared_two_chains.as_deployed() as chains:
        yield chains


@pytest.fixture
def author(
    two_chains: TwoChains, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cached_reads: None
) -> Author:
    """The author of a project with `feeds` and `funding`, who has not published it yet."""
    return create_author(two_chains, tmp_path, monkeypatch)
