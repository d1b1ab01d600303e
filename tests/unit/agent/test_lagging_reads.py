"""A node that lacks the handler's block answers searches with nothing, which must never become a result."""

from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any, cast

import pytest

from agent.reading.chain_reads import ChainReads
from agent.reading.read_point import ReadBlock, ReadPoint
from hourglass import ChainReadError, Transaction
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Block
from hourglass.reasons import Reason
from hourglass.testing.paced_chain import PacedChain
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import ZERO_ADDRESS

HEADER = PacedChain(12, 5).header(5)
SENT = Transaction(hash=bytes(32), block=HEADER.number, block_hash=HEADER.hash)
LOG = SimpleNamespace(
    emitter=ZERO_ADDRESS, topics=(), data=bytes(600_000), block=5, log_index=0, tx_hash=SENT.hash
)
"""Counted twice, this log exceeds the handler's limit."""


@dataclass
class Node:
    """Lags during the requests with these numbers."""

    lags_at: range
    requests: int = 0

    def _has_block(self) -> bool:
        self.requests += 1
        return self.requests not in self.lags_at

    async def block(self, _number: int) -> Block | None:
        return HEADER if self._has_block() else None

    async def logs_matching(self, *_query: Any) -> list[Any]:
        return [LOG] * self._has_block()

    async def mined_transaction(self, _hash: bytes) -> Transaction | None:
        return SENT if self._has_block() else None


def read(node: Node, method: str, *arguments: Any) -> Any:
    async def main() -> Any:
        point = ReadPoint(cast("Any", node), ReadBlock(HEADER.number, HEADER.timestamp), known_header=HEADER)
        return await getattr(ChainReads(point, loop_time() + 60), method)(*arguments)

    return run_simulated(main, 0)


@pytest.mark.parametrize("lags_at", [range(1, 2), range(1, 50), range(2, 4), range(3, 4)], ids=str)
def test_search_waits_for_a_lagging_node(lags_at: range) -> None:
    assert [event.data for event in read(Node(lags_at), "logs", ZERO_ADDRESS, (), 1)] == [LOG.data]
    assert read(Node(lags_at), "transaction", SENT.hash) == SENT


@pytest.mark.parametrize("query", [("logs", ZERO_ADDRESS, (), 1), ("transaction", SENT.hash)])
def test_search_fails_with_endpoint_lags_if_the_node_never_catches_up(query: tuple[Any, ...]) -> None:
    with pytest.raises(ChainReadError) as error:
        read(Node(range(10**6)), *query)
    assert error.value.reason is Reason.ENDPOINT_LAGS
