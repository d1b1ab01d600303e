"""The block that a handler reads on another chain, and what a release needs for that."""

import asyncio
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, cast
from unittest.mock import AsyncMock, Mock

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from support.cases.release_samples import release, source
from support.waiting import on_virtual_time

from agent.duty import UNPUBLISHED_REASONS
from agent.host.chain_budget import open_budgeted_rpc
from agent.performers.python import PythonPerformer
from agent.performers.python_calls import MAX_CONCURRENT_CALLS, CallServer
from agent.performers.python_messages import ServiceCall
from agent.reading.call_chains import CallChains
from agent.reading.chain_reads import ChainReads
from agent.reading.other_chains import MAX_HEAD_AGE_S, OtherChain
from agent.reading.other_endpoints import connect_other_chains, other_chain
from agent.reading.read_limits import MAX_READS
from agent.reading.read_point import ReadBlock, ReadPoint
from agent.releases import policy
from agent.releases.review import new_permissions
from agent.sandbox.confinement import Confinement
from agent.sandbox.quota import Quota
from agent.sandbox.shared_slots import SharedSlots
from hourglass.chain.config import AgentChainConfig, ChainConfig, check_watched_chains, destinations_of
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Block
from hourglass.errors import ChainError, ReleaseError
from hourglass.reasons import Reason
from hourglass.releases.build import build_bundle
from hourglass.releases.diff import diff_bundles
from hourglass.releases.manifest import Manifest, WorkflowEntry
from hourglass.runtime.remote_reads import RemoteChainSource, serve_chain_read
from hourglass.workflow.handler.chain_reads import ChainReadError, only_declared
from hourglass.workflow.identifiers import BlockNumber, ChainTime
from messages.releases import ReleaseState, ReleaseStatus

NOW = ChainTime(1_000)


@dataclass
class Headers:
    times: list[int]
    orphan: int | None = None

    async def head(self) -> Block | None:
        return await self.block(len(self.times) - 1)

    async def block(self, number: int) -> Block | None:
        own = b"orphan" if number == self.orphan else b"%d" % number
        return Block(BlockNumber(number), own, b"%d" % (number - 1), ChainTime(self.times[number]))

    async def balance_at(self, _account: bytes, block: Block) -> int:
        return block.number


def chain_of(times: list[int], confirmations: int = 1, orphan: int | None = None) -> OtherChain:
    return OtherChain(cast("Any", Headers(times, orphan)), confirmations)


def call_chains(other: OtherChain, is_latest: bool = False) -> CallChains:
    point = ReadPoint(AsyncMock(), ReadBlock(BlockNumber(7), NOW), is_latest=is_latest)
    return CallChains(1, ChainReads(point, loop_time() + 60), {10: other}, NOW)


@pytest.mark.parametrize("blocks", [4_005, 4_006, 4_500, 9_000])
async def test_operators_with_different_heads_choose_the_last_block_of_the_second(blocks: int) -> None:
    assert (await chain_of([number // 4 for number in range(blocks)]).block_at(NOW)).number == 4_003


@pytest.mark.parametrize(
    "chain",
    [
        pytest.param(partial(chain_of, [400, 500]), id="halted"),
        pytest.param(partial(chain_of, [999, 1_000]), id="the second is not over"),
        pytest.param(partial(chain_of, [990, 1_002, 1_014], 3), id="unconfirmed"),
        pytest.param(partial(chain_of, [980, 990, 1_002], orphan=1), id="two forks"),
    ],
)
async def test_uncertain_block_is_not_chosen(chain: Any) -> None:
    with pytest.raises(ChainError) as raised:
        await chain().block_at(NOW)
    assert raised.value.reason is Reason.ENDPOINT_LAGS


async def test_confirmations_do_not_change_the_block() -> None:
    times = [978, 990, 1_002, 1_014, 1_026]
    assert [(await chain_of(times, count).block_at(NOW)).number for count in (1, 3)] == [1, 1]


async def test_observation_reads_only_a_recent_head() -> None:
    assert (await call_chains(chain_of([990, 1_002, 1_014]), is_latest=True).open(10)).block == 2
    with pytest.raises(ChainReadError) as raised:
        await call_chains(chain_of([NOW - MAX_HEAD_AGE_S - 1]), is_latest=True).open(10)
    assert raised.value.reason is Reason.ENDPOINT_LAGS


async def test_worker_reads_only_declared_chains_and_within_one_limit() -> None:
    chains = call_chains(chain_of([980, 990, 1_002]))

    def worker(*declared: int) -> RemoteChainSource:
        return RemoteChainSource(
            partial(serve_chain_read, chains.source, open_chain=only_declared(declared, chains.open))
        )

    with pytest.raises(ChainReadError) as raised:
        await worker(1).open_chain(10)
    assert raised.value.reason is Reason.CHAIN_NOT_DECLARED
    source, other = await worker(1).open_chain(1), await worker(10).open_chain(10)
    assert (source.block, other.block, other.time) == (7, 1, 990)
    assert {await other.balance(bytes(20)) for _ in range(MAX_READS)} == {1}
    with pytest.raises(ChainReadError) as raised:
        await source.balance(bytes(20))
    assert raised.value.reason is Reason.TOO_MANY_READS


@on_virtual_time
async def test_handlers_that_wait_for_a_halted_chain_do_not_block_other_reads() -> None:
    halted, healthy = chain_of([400, 500]), chain_of([980, 990, 1_002])
    halted.block_at = searches = AsyncMock(wraps=halted.block_at)  # type: ignore[method-assign]
    chains = replace(call_chains(halted), others={10: halted, 137: healthy})
    answers = asyncio.Queue[dict[str, Any]]()
    server = CallServer(answers.put_nowait, AsyncMock(), {})
    requests = [*[["on", 10]] * MAX_CONCURRENT_CALLS, ["on", 137, "balance", bytes(20)]]
    with server.serving(1, {"chain": partial(serve_chain_read, chains.source, open_chain=chains.open)}):
        for number, request in enumerate(requests):
            server.begin(ServiceCall(1, number, "chain", request), 1)
        answer = await asyncio.wait_for(answers.get(), 10)
    assert answer["call"] == MAX_CONCURRENT_CALLS
    assert "value" in answer["answer"]
    assert searches.await_count < MAX_CONCURRENT_CALLS, "one handler's waits share their polls"


async def test_source_block_must_be_confirmed_before_it_selects_another_chains_block() -> None:
    source = AsyncMock()
    source.block.return_value = Block(BlockNumber(7), b"7", b"6", ChainTime(NOW + 12))
    reads = ChainReads(ReadPoint(source, ReadBlock(BlockNumber(7), NOW), confirmations=2), loop_time() + 60)
    with pytest.raises(ChainReadError) as raised:
        await CallChains(1, reads, {10: chain_of([980, 990, 1_002])}, NOW).open(10)
    assert raised.value.reason is Reason.BLOCK_REPLACED


async def test_rejection_for_an_endpoint_of_another_chain_is_published(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("agent.reading.chain_reads.RETRY_TIMEOUT_S", 0)
    state = AsyncMock()
    state.head.side_effect = ChainError(Reason.WRONG_CHAIN, "The endpoint is chain 1, not 10.")
    with pytest.raises(ChainReadError) as raised:
        await call_chains(OtherChain(state)).open(10)
    assert raised.value.reason not in UNPUBLISHED_REASONS
    assert isinstance(raised.value.__cause__, ChainError), "the cause keeps the detail from a release"


@pytest.mark.parametrize("is_hosted", [False, True])
async def test_endpoint_of_another_chain_is_rejected(is_hosted: bool) -> None:
    methods = []

    async def respond(request: web.Request) -> web.Response:
        body = await request.json()
        methods.append(body["method"])
        return web.json_response({"jsonrpc": "2.0", "id": body["id"], "result": "0x1"})

    app = web.Application()
    app.router.add_post("/{key}", respond)
    async with TestServer(app) as server, AsyncExitStack() as stack:
        config = AgentChainConfig(chain_id=10, rpc_url=str(server.make_url("/k3y5ecr3tT0kenA1b2C3")))
        chain = connect_other_chains([config], stack)[10]
        if is_hosted:
            chain = other_chain(config, await open_budgeted_rpc(config, 100, stack, checks_chain_id=True))
        assert not methods
        with pytest.raises(ChainError) as raised:
            await chain.block_at(NOW)
    assert (raised.value.reason, {*methods}) == (Reason.WRONG_CHAIN, {"eth_chainId"})
    assert "k3y5ecr3t" not in str(raised.value)


def test_only_a_manifest_with_chains_has_the_new_format_and_needs_endpoints() -> None:
    plain = Manifest((WorkflowEntry("a", "a.py"),))
    manifest = replace(plain, format=2, chains=(1, 10))
    with pytest.raises(ReleaseError):
        replace(plain, chains=(1, 10))
    assert b"chains" not in plain.encode()
    assert Manifest.decode(manifest.encode()).chains == (1, 10)
    record = policy.downloaded(policy.ReleaseRecord(0, has_loaded=True), manifest)
    state = policy.accepted_state(record, (), False, missing_chains=policy.missing_chains(record, {1}))
    assert state == ReleaseState(ReleaseStatus.MISSING_ENDPOINT, "chain 10")


def test_build_records_the_chains_and_a_review_shows_them(tmp_path: Path) -> None:
    (tmp_path / "workflow.py").write_text(source("b''").replace("hosts=[]", "chains=[8453, 10]"))
    old, new = release("old"), build_bundle(tmp_path)
    assert (new.manifest.format, new.manifest.chains) == (2, (10, 8453))
    assert new_permissions(old, new) == ["chain 10", "chain 8453"]
    assert diff_bundles(old, new).lists["chain"].added == ("10", "8453")


@on_virtual_time
async def test_waiting_for_a_halted_chain_holds_no_shared_slot() -> None:
    pool, chains = SharedSlots(1), call_chains(chain_of([400, 500]))
    chains.source.until = loop_time() + 0.2
    performer = PythonPerformer((), {}, Mock(), Confinement(quota=Quota(chain_slots=pool)), bytes(32))
    async with pool.slot("another creator"), asyncio.timeout(30):
        response = await performer._serve_chain(chains.source, chains.open, ["on", 10])
    assert response == {"reason": Reason.ENDPOINT_LAGS.code, "detail": ""}


def test_only_a_chain_with_deliveries_is_a_destination() -> None:
    read = AgentChainConfig(chain_id=10, rpc_url="https://a.example.org", confirmations=3)
    both = AgentChainConfig(chain_id=137, rpc_url="https://b.example.org", deliveries="0x" + "11" * 20)
    chain = ChainConfig(chain_id=1, rpc_url="https://c.example.org", state_machine="0x" + "22" * 20)
    assert [each.chain_id for each in destinations_of([read, both])] == [137]
    check_watched_chains(chain, [read])
    with pytest.raises(ValueError, match=r"chain\.deliveries"):
        check_watched_chains(chain, [read, both])
