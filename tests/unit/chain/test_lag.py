"""By which newest block an endpoint lags: on Ethereum, on rollups and on local chains."""

from typing import Any

import pytest

from hourglass.chain.endpoints.lag import LATE_BLOCK_EXPIRY_S, MIN_LAG_S, BlockDelayTracker, check_lag
from hourglass.chain.endpoints.lag_limit import LagLimit
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.port import Block
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import BlockNumber, ChainTime

NOW = 1_800_000_000
DAY_S = 86_400


def block(number: int, made_at: float) -> Block:
    return Block(BlockNumber(number), number.to_bytes(32, "big"), bytes(32), ChainTime(int(made_at)))


class Node:
    """Has made a block every `pace_s` until `newest`."""

    url = "https://rpc.example.org/key"

    def __init__(self, newest: Block, pace_s: float, client: str = "Geth/v1.17") -> None:
        self.newest, self.pace_s, self.client = newest, pace_s, client

    async def request(self, method: str, *parameters: Any) -> Any:
        match method, parameters:
            case "web3_clientVersion", _ if self.client:
                return self.client
            case "eth_getBlockByNumber", (number, _):
                made_at = self.newest.timestamp - int((self.newest.number - int(number, 16)) * self.pace_s)
                return {"number": number, "timestamp": hex(made_at), "hash": "0x01", "parentHash": "0x00"}
        raise RpcRefusedError({"code": -32601, "message": "unsupported method"})


async def lags(node: Node, late: BlockDelayTracker | None = None, now: float = NOW) -> bool:
    try:
        await check_lag(node, node.newest, now, LagLimit(), late)
    except ChainError as error:
        assert error.reason is Reason.ENDPOINT_LAGS
        assert "key" not in error.detail
        return True
    return False


@pytest.mark.parametrize(
    ("pace_s", "age_s", "expected"),
    [
        (12, 48, False),
        (12, 61, True),
        (12, 50 * 12, True),
        (2, MIN_LAG_S, False),
        (2, 50 * 2, True),
        (0.25, MIN_LAG_S + 1, True),
        (900, 3_600, False),
    ],
    ids=str,
)
@pytest.mark.parametrize("client", ["Geth/v1.17", ""])
async def test_an_old_block_is_the_latest_where_others_should_have_come(
    pace_s: float, age_s: float, expected: bool, client: str
) -> None:
    assert await lags(Node(block(10**6, NOW - age_s), pace_s, client)) is expected


async def test_a_node_that_begins_to_synchronise_lags() -> None:
    assert await lags(Node(block(0, NOW - 9 * DAY_S), 0))


@pytest.mark.parametrize("clock_behind_s", [0, 90 * DAY_S], ids=["", "of a fork"])
async def test_a_local_chain_mines_when_asked_and_may_have_an_old_clock(clock_behind_s: int) -> None:
    late, now = BlockDelayTracker(), float(NOW)
    for number, pause_s in enumerate((1, 1, DAY_S, 5, 3_600, 1), start=1):
        newest = block(number, now - clock_behind_s)
        for looked_s in (1, pause_s):
            late.record_head(newest, now + looked_s)
            assert not await lags(Node(newest, 1, "anvil/v1.5.0"), late, now + looked_s)
        now += pause_s + 1


async def test_an_endpoint_of_a_local_chain_lags_once_it_shows_new_blocks_late() -> None:
    late = BlockDelayTracker()
    for second in range(100):
        lag_s = 0 if second < 20 else 50
        newest = block(1_000 + second - lag_s, NOW + second - lag_s)
        late.record_head(newest, NOW + second)
        assert await lags(Node(newest, 1, "anvil/v1.5.0"), late, NOW + second) is (second >= 20)
    assert not await lags(Node(newest, 1, "anvil/v1.5.0"), late, NOW + 100 + LATE_BLOCK_EXPIRY_S)
