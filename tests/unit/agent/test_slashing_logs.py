"""The search for slashing events, on a chain of Ethereum's length."""

from dataclasses import dataclass
from typing import Any
from unittest.mock import Mock

import pytest

from agent.slashing.log_window import MAX_EVENTS, LogWindow
from hourglass.chain.contracts.slashing import SlasherUpdate, completed_changes
from hourglass.chain.port import ChainLog
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber

A, B = Address(b"\xaa" * 20), Address(b"\xbb" * 20)
HEAD, SPAN = 24_000_000, 216_000


@dataclass
class Endpoint:
    """Serves 10,000 blocks per query. Every block has a log of some other contract."""

    blocks: list[int]
    pruned_below: int = 0
    is_silent: bool = False
    queries: int = 0
    chain_id: int = 1

    def isolated(self) -> Endpoint:
        return self

    async def block(self, number: int) -> Any:
        return Mock(number=number, log_bloom=1)

    async def logs_matching(self, emitter: Address | None, _: Any, first: int, last: int) -> list[ChainLog]:
        self.queries += 1
        if last - first >= 10_000 or (first < self.pruned_below and not self.is_silent):
            raise ChainError(Reason.ENDPOINT_REFUSED)
        blocks = self.blocks if emitter else [first]
        return [
            ChainLog(BlockNumber(at), A, (), b"")
            for at in blocks
            if max(first, self.pruned_below) <= at <= last
        ]


@pytest.fixture
def window() -> LogWindow[int]:
    return LogWindow(A, (), lambda log: log.block)


async def read(window: LogWindow[int], endpoint: Any, head: int = HEAD) -> list[int]:
    endpoint.queries = 0
    await window.advance(endpoint, head - SPAN, head)
    await window.backfill(endpoint, head - SPAN)
    return window.events


async def test_old_blocks_are_searched_once_and_an_outage_leaves_no_gap(window: LogWindow[int]) -> None:
    endpoint = Endpoint([HEAD - SPAN, HEAD - 5, HEAD + 20, HEAD + 9_000])
    assert await read(window, endpoint) == endpoint.blocks[:2]
    assert (await read(window, endpoint, HEAD + 25), endpoint.queries) == (endpoint.blocks[1:3], 1)
    assert await read(window, endpoint, HEAD + 50_000) == endpoint.blocks[1:]


@pytest.mark.parametrize("is_silent", [False, True])
async def test_pruned_logs_are_a_failure_that_hides_no_recent_event(
    window: LogWindow[int], is_silent: bool
) -> None:
    endpoint = Endpoint([HEAD - 50_000, HEAD - 7_000, HEAD + 20], HEAD - 10_064, is_silent)
    for head in (HEAD, HEAD + 25):
        with pytest.raises(ChainError):
            await read(window, endpoint, head)
    assert window.events == endpoint.blocks[1:]
    endpoint.pruned_below = 0
    assert await read(window, endpoint, HEAD + 50) == endpoint.blocks


async def test_too_many_events_are_a_failure(window: LogWindow[int]) -> None:
    endpoint = Endpoint(list(range(HEAD - MAX_EVENTS - 1, HEAD)))
    with pytest.raises(ChainError):
        await read(window, endpoint)
    assert window.events == endpoint.blocks[1:]


@pytest.mark.parametrize(
    ("later", "expected"),
    [
        ([], []),
        ([(B, 10, 100)], [B]),
        ([(B, 10, 101)], []),
        ([(B, 10, 20), (A, 19, 29)], []),
        ([(B, 10, 20), (A, 20, 30)], [B, A]),
        ([(B, 10, 20), (B, 30, 40)], [B]),
    ],
)
def test_only_an_update_that_replaced_the_slasher_is_a_change(
    later: list[Any], expected: list[Address]
) -> None:
    updates = [SlasherUpdate(*update) for update in [(A, 1, 1), *later]]
    assert [change.slasher for change in completed_changes(updates, 100)] == expected
