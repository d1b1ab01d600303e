"""What one endpoint of a pool says or lacks is not applied to the others."""

import asyncio
from functools import partial

import pytest
from support.chain.log_node import HEAD, MACHINE, LogNode

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.endpoints.endpoint_health import Endpoint
from hourglass.chain.endpoints.followed_state import FollowedState
from hourglass.chain.endpoints.pacing import Pacer
from hourglass.chain.endpoints.pool import EndpointPool
from hourglass.chain.endpoints.rpc import RateLimitedError, RpcRefusedError
from hourglass.chain.port import Block
from hourglass.chain.reading.scan_cache import ScanCache
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated

TOPIC, OLD = b"\x0a" * 32, HEAD - 5_000


@pytest.fixture(autouse=True)
def _own_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))


class Node(LogNode):
    """Raises the error that `errors` has for a method, and counts its log queries."""

    def __init__(self, name, limit=10**9, has_old_log=False, **errors):
        super().__init__(limit, url=f"https://{name}.example")
        self.errors, self.has_old_log, self.log_queries = errors, has_old_log, 0

    async def request(self, method, *parameters):
        if method in self.errors:
            raise self.errors[method]
        if method in ("eth_chainId", "eth_call"):
            return "0x1" if method == "eth_chainId" else "0x"
        response = await super().request(method, *parameters)
        if method != "eth_getLogs":
            return response
        self.log_queries += 1
        first, last = (int(parameters[0][end], 16) for end in ("fromBlock", "toBlock"))
        log = {"address": str(MACHINE).lower(), "blockNumber": hex(OLD), "data": "0x", "logIndex": "0x0"}
        hashes = dict.fromkeys(("blockHash", "transactionHash"), f"0x{OLD:064x}")
        return [log | hashes | {"topics": ["0x" + TOPIC.hex()]}] * (self.has_old_log and first <= OLD <= last)


def new_process(*nodes, quorum=1):
    first, *others = (node.url for node in nodes)
    config = ChainConfig(
        rpc_url=first, fallback_rpc_urls=others, quorum=quorum, chain_id=1, state_machine=str(MACHINE)
    )
    pool = EndpointPool(tuple(map(Endpoint, nodes)), 1, quorum, pacer=Pacer(1))
    return EvmChain(pool, 1, MACHINE, load_contract("WorkflowStateMachine"), scans=ScanCache(config))


async def search(chain, blocks=7_200):
    await chain.head()
    found = search_in_ranges(partial(chain.logs_matching, MACHINE, (TOPIC,)), HEAD - blocks, HEAD)
    return [log.block async for _, logs in found for log in logs]


async def test_the_logs_of_a_pruned_fallback_are_not_stored():
    primary, fallback = Node("a", has_old_log=True, eth_getLogs=RateLimitedError("")), Node("b")
    await search(new_process(primary, fallback))
    primary.errors.clear()
    assert await search(new_process(primary, fallback)) == [OLD]


async def test_the_range_limit_of_a_fallback_is_not_stored():
    primary, fallback = Node("a", eth_getLogs=RateLimitedError("")), Node("b", 10)
    await search(new_process(primary, fallback), 200)
    primary.errors.clear()
    await search(new_process(primary, fallback))
    assert primary.log_queries == 1


async def test_an_aggregators_backfill_still_follows_one_endpoint():
    chain = new_process(Node("a", has_old_log=True), Node("b"), quorum=2)
    await chain.head()
    query = {"address": str(MACHINE), "fromBlock": hex(OLD - 10), "toBlock": hex(HEAD)}
    assert len(await chain.logs(query, tuple)) == 1


async def test_a_missing_quorum_is_blamed_on_a_plan_only_if_that_alone_prevents_it():
    down, exhausted = ChainError(Reason.CHAIN_UNREACHABLE), ChainError(Reason.PLAN_EXHAUSTED)
    chain = new_process(Node("a"), Node("b", eth_call=down), Node("c", eth_call=exhausted), quorum=2)
    with pytest.raises(ChainError) as raised:
        await chain.call_at_block(MACHINE, b"", await chain.head())
    assert raised.value.reason is Reason.CHAIN_UNREACHABLE


async def test_a_broadcast_is_not_repeated_if_an_endpoint_may_have_accepted_it():
    limited = Node("a", eth_sendRawTransaction=RateLimitedError(""))
    silent = Node("b", eth_sendRawTransaction=ChainError(Reason.CHAIN_UNREACHABLE))
    with pytest.raises((ChainError, RpcRefusedError)) as raised:
        await new_process(limited, silent).rpc.request("eth_sendRawTransaction", "0x00")
    assert raised.value.reason is Reason.CHAIN_UNREACHABLE


async def test_with_a_quorum_a_shared_view_lasts_one_block():
    shared, results = FollowedState(trusts_logs=False), iter((b"1", b"2"))
    shared.follow("WorkflowStateMachine", MACHINE, "aggregators")
    data = load_contract("WorkflowStateMachine").encode_call("aggregators")

    async def call():
        return next(results)

    heads = [Block(number, bytes([number]) * 32, bytes(32), 12 * number) for number in (1, 1, 2)]
    assert [await shared.read(MACHINE, data, head, call) for head in heads] == [b"1", b"1", b"2"]


@pytest.mark.parametrize(
    ("errors", "fallback_limit"),
    [
        ({"eth_getLogs": RateLimitedError("")}, 10),
        ({"eth_chainId": ChainError(Reason.CHAIN_UNREACHABLE)}, 10),
    ],
    ids=["a limited primary", "a primary that is down"],
)
async def test_a_repeated_search_reads_only_new_blocks_whichever_endpoint_is_active(errors, fallback_limit):
    nodes = Node("a", 10, **errors), Node("b", fallback_limit)
    await search(new_process(*nodes), 1_000)
    first_run = sum(node.log_queries for node in nodes)
    await search(new_process(*nodes), 1_000)
    assert sum(node.log_queries for node in nodes) - first_run < 30 < first_run


async def test_a_quorum_waits_for_a_passing_rate_limit_while_another_endpoint_is_down():
    class LimitedOnce(Node):
        async def request(self, method, *parameters):
            if method == "eth_call" and self.errors:
                raise self.errors.pop(method)
            return await super().request(method, *parameters)

    down = Node("c", eth_call=ChainError(Reason.CHAIN_UNREACHABLE))
    chain = new_process(Node("a"), LimitedOnce("b", eth_call=RateLimitedError("")), down, quorum=2)
    assert await chain.call_at_block(MACHINE, b"", await chain.head()) == b""


async def test_a_narrow_primary_does_not_lock_out_a_wide_fallback():
    nodes = Node("a", 10), Node("b", 10_000)
    await search(new_process(*nodes), 50_000)
    assert sum(node.log_queries for node in nodes) < 50


def test_a_quorum_repeats_a_rate_limit_that_a_concurrent_success_follows():
    class Slow(Node):
        async def request(self, method, *parameters):
            if method == "eth_call":
                error = self.errors.pop(method, None)
                await asyncio.sleep(0.005 if error else 0.03 if self.url.startswith("https://a") else 0.06)
                if error:
                    raise error
                return "0x"
            return await super().request(method, *parameters)

    async def main():
        rpc = new_process(Slow("a", eth_call=RateLimitedError("")), Slow("b"), quorum=2).rpc
        assert await asyncio.gather(*(rpc.request("eth_call", {}, "0x5") for _ in range(2))) == ["0x"] * 2

    run_simulated(main, seed=1)
