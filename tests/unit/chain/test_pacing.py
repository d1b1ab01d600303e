"""Rate-limited requests are repeated one by one, and a connection slows down to what its plan allows."""

import asyncio
from contextlib import AsyncExitStack, ExitStack
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest
from support.providers.profiles import ALCHEMY_FREE, GETH, INFURA_FREE, QUICKNODE_TRIAL
from support.providers.provider import Provider
from support.providers.simulated import simulate_provider

from hourglass.chain.config import ConnectionConfig
from hourglass.chain.endpoints.archive import ArchiveFallback
from hourglass.chain.endpoints.endpoint_health import Endpoint
from hourglass.chain.endpoints.opening import NODE_WAIT_S, open_endpoints
from hourglass.chain.endpoints.pacing import PACED_FOR_S, PacedRpc, Pacer
from hourglass.chain.endpoints.pool import EndpointPool
from hourglass.chain.endpoints.rpc import RateLimitedError, RpcRefusedError
from hourglass.chain.loop_time import loop_time
from hourglass.errors import ChainError
from hourglass.monitoring.readiness import ReadinessCheck
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated

BALANCE = "eth_getBalance", "0x" + "11" * 20, "0x1"


def node(request):
    head = {"number": "0x64", "hash": "0x" + "ab" * 32, "timestamp": "0x1"}
    result = head if request["method"] == "eth_getBlockByNumber" else "0x1"
    return {"jsonrpc": "2.0", "id": request["id"], "result": result}


def run_on(providers, scenario, nodes=1, quorum=1):
    """Run a scenario with the connections of so many nodes, each of which uses all providers."""

    async def main():
        with ExitStack() as simulated:
            first, *others = (simulated.enter_context(simulate_provider(each, node)) for each in providers)
            config = ConnectionConfig(
                rpc_url=first, fallback_rpc_urls=tuple(others), chain_id=1, quorum=quorum
            )
            async with AsyncExitStack() as stack:
                await scenario(*[await open_endpoints(config, stack) for _ in range(nodes)])

    run_simulated(main, seed=1)


class Limited:
    """An endpoint that refuses the methods in `refused`."""

    url = "https://provider.invalid"

    def __init__(self, *refused):
        self.refused, self.sent = set(refused), []

    async def request(self, method, *_):
        self.sent.append((method, loop_time()))
        await asyncio.sleep(0.05)
        if method in self.refused:
            raise RateLimitedError("HTTP 429")
        return "0x1"


@pytest.mark.parametrize("profile", [INFURA_FREE, QUICKNODE_TRIAL, ALCHEMY_FREE], ids=lambda each: each.name)
def test_six_nodes_with_one_key_get_every_answer_and_use_most_of_the_plan(profile):
    provider = Provider(profile, shares_key=True, lagging_share=0)

    async def work(rpc):
        for _ in range(10):
            assert await asyncio.gather(*(rpc.request(*BALANCE) for _ in range(8))) == ["0x1"] * 8

    async def scenario(*nodes):
        await asyncio.gather(*map(work, nodes))
        assert loop_time() < 1.5 * profile.cost({BALANCE[0]: 480}) / profile.rate.most

    run_on([provider], scenario, nodes=6)
    assert provider.all_served() == {BALANCE[0]: 480}
    assert 0 < provider.all_rejected()["rate"] < 480, "most requests succeed at the first attempt"


def test_a_healthy_endpoint_takes_over_without_a_wait():
    limited, own = Provider(INFURA_FREE), Provider(GETH)

    async def scenario(rpc):
        await asyncio.gather(*(rpc.request(*BALANCE) for _ in range(30)))
        assert loop_time() < 0.3

    run_on([limited, own], scenario)
    assert own.all_served()[BALANCE[0]] >= 20


@pytest.mark.parametrize("quorum", [1, 2])
def test_a_request_is_repeated_if_too_few_endpoints_are_left(quorum):
    async def scenario(rpc):
        assert await asyncio.gather(*(rpc.request(*BALANCE) for _ in range(40))) == ["0x1"] * 40

    run_on([Provider(INFURA_FREE), Provider(INFURA_FREE)], scenario, quorum=quorum)


@pytest.mark.parametrize("quorum", [1, 2])
def test_an_exhausted_plan_is_reported_at_once(quorum):
    providers = [Provider(ALCHEMY_FREE), Provider(replace(INFURA_FREE, name="other"))]

    async def scenario(rpc):
        for provider in providers[quorum - 1 :]:
            provider.exhaust_quota("", loop_time())
        with pytest.raises(ChainError) as raised:
            await rpc.request(*BALANCE)
        assert raised.value.reason is Reason.PLAN_EXHAUSTED
        assert loop_time() < 1

    run_on(providers, scenario, quorum=quorum)


def test_a_lasting_limit_is_reported_and_its_end_restores_the_full_rate():
    async def main():
        rpc = PacedRpc(endpoint := Limited("eth_call"), Pacer(NODE_WAIT_S))
        with pytest.raises(RateLimitedError):
            await rpc.request("eth_call")
        assert NODE_WAIT_S / 2 < loop_time() <= NODE_WAIT_S + 1
        assert len(endpoint.sent) < 15
        await asyncio.sleep(10)
        began = loop_time()
        with pytest.raises(RateLimitedError):
            await rpc.request("eth_call")
        assert loop_time() - began < 0.1
        endpoint.refused.clear()
        await asyncio.sleep(PACED_FOR_S)
        began = loop_time()
        await asyncio.gather(*(rpc.request("eth_call") for _ in range(100)))
        assert loop_time() - began < 0.1

    run_simulated(main, seed=1)


def test_readiness_names_the_limit_instead_of_a_timeout():
    async def main():
        rpc = PacedRpc(Limited("eth_chainId"), Pacer(NODE_WAIT_S))
        check = ReadinessCheck("chain", lambda: rpc.request("eth_chainId"), Reason.CHAIN_UNREACHABLE)
        assert (await check.run_check()).reason is Reason.RATE_LIMITED

    run_simulated(main, seed=1)


def test_a_transaction_does_not_wait_behind_reads():
    async def main():
        rpc = PacedRpc(endpoint := Limited("eth_getLogs"), Pacer(NODE_WAIT_S))
        waiting = [asyncio.create_task(rpc.request("eth_getLogs"))]
        await asyncio.sleep(0.1)
        waiting += [asyncio.create_task(rpc.request("eth_call")) for _ in range(50)]
        await asyncio.sleep(0.1)
        await rpc.request("eth_sendRawTransaction")
        assert loop_time() < 0.3
        assert len(endpoint.sent) < 6
        endpoint.refused.clear()
        assert await asyncio.gather(*waiting) == ["0x1"] * 51

    run_simulated(main, seed=1)


@pytest.mark.parametrize(
    "earlier",
    [[RateLimitedError("", 60)], [RateLimitedError(""), RpcRefusedError({"message": "execution reverted"})]],
    ids=["given up", "reverted"],
)
def test_an_old_refusal_does_not_end_the_retries(earlier):
    async def main():
        send, pacer = AsyncMock(side_effect=[*earlier, RateLimitedError(""), "0x1"]), Pacer(NODE_WAIT_S)
        with pytest.raises((RateLimitedError, RpcRefusedError)):
            await pacer.run("eth_call", send)
        await asyncio.sleep(3_600)
        assert await pacer.run("eth_call", send) == "0x1"

    run_simulated(main, seed=1)


def test_a_limited_fallback_does_not_keep_a_read_from_the_archive():
    async def main():
        refusal = RpcRefusedError({"message": "missing trie node"})
        pruned = Mock(url=Limited.url, request=AsyncMock(side_effect=refusal))
        members = Endpoint(pruned, is_checked=True), Endpoint(Limited("eth_call"), is_checked=True)
        rpc = ArchiveFallback(EndpointPool(members, 1, pacer=Pacer(NODE_WAIT_S)), Limited())
        for _ in range(3):
            assert await rpc.request("eth_call", {}, {"blockHash": "0x" + "ab" * 32}) == "0x1"
        assert loop_time() < 1

    run_simulated(main, seed=1)
