"""Several endpoints before one real chain, that err, stall, lag, swallow and lie."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, aclosing, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any

import pytest
from support.chain.backends import ChainUnderTest
from support.chain.shared_chain import SharedChain
from support.pacing import skip_time
from support.servers.faulty_endpoint import FaultyEndpoint, faulty_endpoint
from support.waiting import TIMEOUT_S, eventually

from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.endpoints.block_ranges import read_in_ranges
from hourglass.chain.endpoints.pool import EndpointPool
from hourglass.chain.endpoints.urls import mask_url
from hourglass.chain.events.watcher import HeadAdvanced, watch
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, SET
from hourglass.workflow.execution.events import LoggedEvent
from hourglass.workflow.identifiers import BlockNumber, OperatorSetId

KEY = "v3/4f2c-very-secret"


@dataclass(frozen=True, slots=True)
class Several:
    """A chain, an endpoint straight to it, and a client of several that may be faulty."""

    world: ChainUnderTest
    endpoints: tuple[FaultyEndpoint, ...]
    chain: EvmChain


@asynccontextmanager
async def _several(
    shared_chain: SharedChain, count: int, faulty: dict[int, dict[str, Any]] | None = None, **settings: Any
) -> AsyncIterator[Several]:
    """So many endpoints; some with faults from the start."""
    async with shared_chain.world() as world, AsyncExitStack() as stack:
        assert isinstance(world.chain, EvmChain)
        found = [await stack.enter_async_context(faulty_endpoint(world.chain.rpc.url)) for _ in range(count)]
        for index, faults in (faulty or {}).items():
            for name, value in faults.items():
                setattr(found[index], name, value)
        urls = [f"{endpoint.url}/{KEY}" for endpoint in found]
        config = ChainConfig(
            rpc_url=urls[0],
            fallback_rpc_urls=tuple(urls[1:]),
            chain_id=world.chain.chain_id,
            state_machine=str(world.chain.state_machine),
            **{"request_timeout_s": TIMEOUT_S, **settings},
        )
        async with EvmChain.connect(config) as chain:
            yield Several(world, tuple(found), chain)


@pytest.fixture
def several(shared_chain: SharedChain) -> Callable[..., AbstractAsyncContextManager[Several]]:
    return partial(_several, shared_chain)


@pytest.mark.parametrize(
    "fault", [{"returns_502": True}, {"stalls": True}, {"rpc_error": "over the limit"}], ids=str
)
async def test_failed_endpoint_fails_over_to_the_next(fault: dict[str, Any], several) -> None:
    async with several(2, request_timeout_s=TIMEOUT_S) as net:
        head = await net.chain.head()
        for name, value in fault.items():
            setattr(net.endpoints[0], name, value)
        reading = asyncio.create_task(net.chain.head())
        if net.endpoints[0].stalls:
            await net.endpoints[0].until_requested("eth_getBlockByNumber")
            skip_time(TIMEOUT_S)
        assert await reading == head
        assert net.endpoints[1].request_counts["eth_getBlockByNumber"] > 0


async def test_one_that_failed_is_left_alone_for_a_while_and_the_other_stays_in_use(several) -> None:
    async with several(2) as net:
        net.endpoints[0].returns_502 = True
        await net.chain.head()
        before = sum(net.endpoints[0].request_counts.values())
        net.endpoints[0].returns_502 = False
        for _ in range(5):
            await net.chain.start_block()
        assert sum(net.endpoints[0].request_counts.values()) == before


async def test_with_every_endpoint_down_it_says_so_and_recovers_with_the_first_that_is_back(several) -> None:
    async with several(2) as net:
        for endpoint in net.endpoints:
            endpoint.returns_502 = True
        with pytest.raises(ChainError) as down:
            await net.chain.head()
        assert down.value.reason is Reason.CHAIN_UNREACHABLE
        assert KEY not in str(down.value)
        net.endpoints[1].returns_502 = False

        async def has_recovered() -> bool:
            try:
                await net.chain.head()
            except ChainError:
                return False
            return True

        await eventually(has_recovered)


async def test_a_transaction_that_one_endpoint_swallows_arrives_through_another(several) -> None:
    async with several(2) as net:
        workflow = await net.world.register_workflow(ONE_PHASE)
        net.endpoints[0].drops_transactions = True
        sender = TransactionSender(net.chain, net.world.admin, timeout_s=TIMEOUT_S)
        assert (await sender.send(ExecuteWorkflow(workflow, b""))).succeeded
        assert net.endpoints[0].request_counts["eth_sendRawTransaction"] == 1


async def test_a_table_that_many_want_at_once_is_read_once(several) -> None:
    async with several(1) as net:
        view = await net.world.view(await net.world.register_and_execute(ONE_PHASE), FIRST)
        which = view.operator_set, view.reference_timestamp
        async with asyncio.TaskGroup() as group:
            given_up = group.create_task(net.chain.operator_table(*which))
            many = [group.create_task(net.chain.operator_table(*which)) for _ in range(50)]
            await asyncio.sleep(0)
            given_up.cancel()
        table = await net.chain.operator_table(*which)
        assert all(task.result() is table for task in many)
        assert net.endpoints[0].request_counts["eth_call"] < 10


async def test_a_workflow_that_many_want_at_once_is_read_once(several) -> None:
    async with several(1) as net:
        workflow = await net.world.register_workflow(ONE_PHASE)
        before = net.endpoints[0].request_counts["eth_call"]
        found = await asyncio.gather(*(net.chain.workflow(workflow) for _ in range(50)))
        assert all(outcome is found[0] is not None for outcome in found)
        assert net.endpoints[0].request_counts["eth_call"] == before + 3


async def test_a_table_that_cannot_be_read_fails_for_all_who_want_it_and_is_read_anew_afterwards(
    several,
) -> None:
    async with several(1) as net:
        view = await net.world.view(await net.world.register_and_execute(ONE_PHASE), FIRST)
        which = view.operator_set, view.reference_timestamp
        net.endpoints[0].rpc_error = "over the limit"
        outcomes = await asyncio.gather(
            *(net.chain.operator_table(*which) for _ in range(5)), return_exceptions=True
        )
        assert [type(outcome) for outcome in outcomes] == [ChainError] * 5
        net.endpoints[0].rpc_error = ""
        assert (await net.chain.operator_table(*which)).operator_set == view.operator_set


# ── What decides a signature ──────────────────────────────────────────────────────────────────────────


async def test_byzantine_minority_endpoint_is_outvoted_and_marked_unhealthy(several) -> None:
    async with several(3, quorum=2) as net:
        execution = await net.world.register_and_execute(ONE_PHASE)
        truth = await net.world.view(execution, FIRST)
        net.endpoints[0].replacements = {truth.inputs_hash.hex(): "66" * 32}
        assert await net.chain.phase(execution, FIRST) == truth
        calls = net.endpoints[0].request_counts["eth_call"]
        assert await net.chain.phase(execution, FIRST) == truth
        assert net.endpoints[0].request_counts["eth_call"] == calls, "nobody asks it any more"


async def test_two_disagreeing_endpoints_raise_an_error_that_names_both(several) -> None:
    async with several(2, quorum=2) as net:
        execution = await net.world.register_and_execute(ONE_PHASE)
        truth = await net.world.view(execution, FIRST)
        net.endpoints[1].replacements = {truth.inputs_hash.hex(): "66" * 32}
        for _ in range(3):
            with pytest.raises(ChainError) as split:
                await net.chain.phase(execution, FIRST)
            assert split.value.reason is Reason.ENDPOINTS_DISAGREE
            assert all(mask_url(endpoint.url) in split.value.detail for endpoint in net.endpoints)
            assert KEY not in str(split.value)


async def test_an_operator_table_is_what_a_quorum_holds(several) -> None:
    async with several(3, quorum=2) as net:
        execution = await net.world.register_and_execute(ONE_PHASE)
        view = await net.world.view(execution, FIRST)
        truth = await net.world.chain.operator_table(view.operator_set, view.reference_timestamp)
        weight = f"{20:064x}"
        net.endpoints[2].replacements = {weight: f"{2_000:064x}"}
        assert view.operator_set == OperatorSetId(net.world.avs, SET)
        assert await net.chain.operator_table(view.operator_set, view.reference_timestamp) == truth


async def test_events_that_decide_a_condition_are_what_a_quorum_saw(several) -> None:
    async with several(3, quorum=2) as net:
        emitter = await net.world.log((b"\x01" * 32,), b"\x02" * 32)
        head = (await net.chain.head()).number
        truth = await net.world.chain.logs_matching(emitter, (b"\x01" * 32,), head, head)
        assert len(truth) == 1
        net.endpoints[0].replacements = {"02" * 32: "03" * 32}
        assert await net.chain.logs_matching(emitter, (b"\x01" * 32,), head, head) == truth


async def test_a_storage_root_is_what_a_quorum_holds(several) -> None:
    async with several(3, quorum=2) as net:
        truth = await net.world.chain.storage_root(net.chain.state_machine)
        net.endpoints[0].replacements = {truth.hex(): "03" * 32}
        assert await net.chain.storage_root(net.chain.state_machine) == truth


async def test_events_of_many_blocks_are_read_in_parts_where_a_quorum_is_given_few_at_once(several) -> None:
    async with several(3, quorum=2) as net:
        emitter = await net.world.log((b"\x01" * 32,), b"\x02" * 32)
        head = (await net.chain.head()).number
        net.endpoints[0].max_log_blocks = net.endpoints[1].max_log_blocks = 2
        read = partial(net.chain.logs_matching, emitter, (b"\x01" * 32,))
        found = [log async for _, logs in read_in_ranges(read, BlockNumber(0), head) for log in logs]
        assert [log.data for log in found] == [b"\x02" * 32]


async def test_slightly_lagging_endpoint_is_queried_at_a_block_that_it_has(several) -> None:
    async with several(2, quorum=2) as net:
        execution = await net.world.register_and_execute(ONE_PHASE)
        truth = await net.world.view(execution, FIRST)
        for _ in range(3):
            await net.world.mine()
        net.endpoints[1].lag = 2
        seen = await net.chain.phase(execution, FIRST)
        assert seen is not None
        assert seen.inputs_hash == truth.inputs_hash
        assert seen.block == (await net.world.chain.head()).number - 2


async def test_fewer_answers_than_the_quorum_are_none(several) -> None:
    async with several(3, quorum=2) as net:
        execution = await net.world.register_and_execute(ONE_PHASE)
        net.endpoints[0].returns_502 = net.endpoints[1].returns_502 = True
        with pytest.raises(ChainError) as few:
            await net.chain.phase(execution, FIRST)
        assert few.value.reason is Reason.CHAIN_UNREACHABLE
        net.endpoints[0].returns_502 = False
        assert await net.chain.phase(execution, FIRST) is not None


# ── The watcher ───────────────────────────────────────────────────────────────────────────────────────


async def test_a_watcher_whose_endpoint_dies_goes_on_at_one_that_lags_and_skips_and_repeats_nothing(
    several,
) -> None:
    async with several(2) as net:
        workflow = await net.world.register_workflow(ONE_PHASE)
        start, seen = await net.world.chain.start_block(), list[LoggedEvent]()

        async def follow() -> None:
            async with aclosing(watch(net.chain, start, 0.01)) as events:
                async for event in events:
                    if isinstance(event, LoggedEvent):
                        seen.append(event)
                    assert isinstance(event, LoggedEvent | HeadAdvanced), "there was no reorg"

        following = asyncio.create_task(follow())
        for number in range(4):
            await net.world.send(ExecuteWorkflow(workflow, bytes([number])))
        await _until_seen(net, seen)
        net.endpoints[1].lag = 3
        net.endpoints[0].returns_502 = True
        for number in range(4, 8):
            await net.world.send(ExecuteWorkflow(workflow, bytes([number])))
            await net.endpoints[1].until_requested("eth_getBlockByNumber")
        await eventually(lambda: net.endpoints[1].request_counts["eth_getLogs"])
        net.endpoints[1].lag = 0
        await _until_seen(net, seen)
        following.cancel()


async def test_far_behind_the_head_a_range_is_read_from_an_endpoint_that_has_all_of_it(several) -> None:
    async with several(2) as net:
        workflow = await net.world.register_workflow(ONE_PHASE)
        await net.world.send(ExecuteWorkflow(workflow, b""))
        last = (await net.world.chain.head()).number
        await net.chain.head()
        net.endpoints[0].lag = 1
        first = await net.world.chain.start_block()
        assert await net.chain.events(first, last) == await net.world.chain.events(first, last)


async def test_an_endpoint_that_does_not_know_a_block_yet_is_not_believed_that_nothing_happened_in_it(
    several,
) -> None:
    async with several(2) as net:
        workflow = await net.world.register_workflow(ONE_PHASE)
        await net.world.send(ExecuteWorkflow(workflow, b""))
        head = await net.chain.head()
        net.endpoints[1].lag, net.endpoints[1].returns_empty_logs = 1, True
        net.endpoints[0].returns_502 = True
        with pytest.raises(ChainError) as lagging:
            await net.chain.events_in_block(head)
        assert lagging.value.reason is Reason.CHAIN_UNREACHABLE
        net.endpoints[1].lag = 0
        assert await net.chain.events_in_block(head)


async def test_an_endpoint_that_stands_still_is_set_aside(several) -> None:
    async with several(2, {0: {"lag": 6}}) as net:
        for _ in range(8):
            await net.world.chain.rpc.request("evm_increaseTime", 12)
            await net.world.mine()
        assert await net.chain.head() == await net.world.chain.head()


# ── The start ─────────────────────────────────────────────────────────────────────────────────────────


async def test_an_endpoint_that_is_down_at_the_start_does_no_harm(several) -> None:
    async with several(3, {0: {"returns_502": True}}, quorum=2) as net:
        assert await net.chain.aggregators()


async def test_too_few_endpoints_at_the_start_are_told(several) -> None:
    with pytest.raises(ChainError) as few:
        async with several(2, {0: {"returns_502": True}}, quorum=2):
            pass
    assert few.value.reason is Reason.CHAIN_UNREACHABLE


async def test_an_endpoint_of_another_chain_is_rejected_at_the_start(several) -> None:
    with pytest.raises(ChainError) as wrong:
        async with several(2, {1: {"replacements": {"0x7a69": "0x1"}}}):
            pass
    assert wrong.value.reason is Reason.WRONG_CHAIN


async def _until_seen(net: Several, seen: list[LoggedEvent]) -> None:
    head = (await net.world.chain.head()).number
    truth = await net.world.chain.events(await net.world.chain.start_block(), head)
    await eventually(lambda: len(seen) >= len(truth))
    assert seen == list(truth)


async def test_endpoint_that_returns_null_for_a_missing_block_abstains_and_stays_healthy(
    several,
) -> None:
    async with several(3, quorum=2) as net:
        execution = await net.world.register_and_execute(ONE_PHASE)
        await net.world.mine()
        net.endpoints[2].lag, net.endpoints[2].returns_null = 1, True
        for _ in range(3):
            assert await net.chain.phase(execution, FIRST) is not None
        assert isinstance(net.chain.rpc, EndpointPool)
        assert [member.reason for member in net.chain.rpc.members] == [None] * 3
