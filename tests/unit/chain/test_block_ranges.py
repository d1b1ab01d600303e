"""Events of many blocks, from endpoints that give only so many at once."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from hourglass.chain.endpoints.block_ranges import MAX_RANGE, read_in_ranges
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import BlockNumber


class Endpoint:
    """Has one event in every block, and gives so many at once."""

    def __init__(self, most: int, reason: Reason = Reason.ENDPOINT_REFUSED) -> None:
        self.most, self.reason, self.asked = most, reason, 0

    async def read(self, first: BlockNumber, last: BlockNumber) -> list[int]:
        self.asked += 1
        if last - first + 1 > self.most:
            raise ChainError(self.reason, "too many")
        return list(range(first, last + 1))


@given(st.integers(1, 20_000), st.integers(0, 50), st.integers(0, 30_000), st.booleans())
async def test_every_block_is_read_once_and_in_order(
    most: int, first: int, count: int, backwards: bool
) -> None:
    most = max(most, count // 500 + 1)
    endpoint, last = Endpoint(most), BlockNumber(first + count - 1)
    ranges = [
        chunk
        async for chunk in read_in_ranges(endpoint.read, BlockNumber(first), last, newest_first=backwards)
    ]
    if backwards:
        ranges.reverse()
    assert [block for _, events in ranges for block in events] == list(range(first, first + count))
    assert all(events[0] == start for start, events in ranges)
    assert endpoint.asked <= 2 * count // min(most, MAX_RANGE) + 16, "it learns the limit once"


async def test_slow_endpoint_gets_smaller_block_ranges() -> None:
    """It does not answer in time, and would not the next time either."""
    endpoint = Endpoint(1_000, Reason.CHAIN_UNREACHABLE)
    ranges = [chunk async for chunk in read_in_ranges(endpoint.read, BlockNumber(0), BlockNumber(29_999))]
    assert sum(len(events) for _, events in ranges) == 30_000


@pytest.mark.parametrize(("reason", "asked"), [(Reason.ENDPOINT_REFUSED, 6), (Reason.CHAIN_UNREACHABLE, 2)])
async def test_endpoint_that_always_fails_is_not_retried_forever(reason: Reason, asked: int) -> None:
    endpoint = Endpoint(0, reason)
    with pytest.raises(ChainError):
        _ = [chunk async for chunk in read_in_ranges(endpoint.read, BlockNumber(0), BlockNumber(1_023))]
    assert endpoint.asked == asked
