"""`ctx.chain` in a handler's process, which forwards its reads to the agent."""

import asyncio
import json
import pickle
from collections import Counter
from dataclasses import fields, replace
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest
from support.waiting import eventually

from agent.performers.python_worker import encode_result
from hourglass import (
    Call,
    ChainReader,
    ChainReadError,
    Context,
    ContractError,
    Transaction,
    Workflow,
    contract,
)
from hourglass.reasons import Reason
from hourglass.runtime.remote_reads import (
    MAX_OPEN_SINGLE_CALLS,
    RemoteChainSource,
    RequestQueue,
    serve_chain_read,
)
from hourglass.testing.handlers import context_for, logged
from hourglass.workflow.encoding import abi
from hourglass.workflow.encoding.abi_signatures import parse_function_signature
from hourglass.workflow.encoding.contract_strings import bytes_to_text
from hourglass.workflow.handler.chain_reads import WRONG_ABI_ADVICE
from hourglass.workflow.identifiers import Address, BlockNumber

POOL, BASE = Address(b"\x70" * 20), 8453
DEBT, LENT = "debt(uint256)(uint256)", "Lent(uint256 indexed,uint256)"


@Workflow("reads", chains=[BASE]).immediate(operator_set=1, threshold="66.67%", timeout=60)
async def phase(ctx: Context) -> int:
    return 0


def remote(**mocks: Any) -> ChainReader:
    """Return a reader whose requests are encoded as between a handler's process and its agent."""
    agent = context_for(phase, **mocks).chain
    source = RemoteChainSource(partial(serve_chain_read, agent.source, open_chain=agent.open_chain))
    return ChainReader(agent.block, agent.time, source, [], source.open_chain)


def debt(position: int, chain_id: int | None = None) -> Call:
    function = parse_function_signature(DEBT)
    return Call(POOL, function.encode_calldata([position]), chain_id=chain_id, function=function)


async def test_call_with_a_chain_id_is_read_on_that_chain() -> None:
    chain = remote(chain={POOL: {DEBT: 1}}, chains={BASE: {POOL: {DEBT: 2}}})
    assert [await chain.read(debt(0)), await chain.read(debt(0, BASE))] == [1, 2]
    assert await (await chain.on(BASE)).read(debt(0)) == 2
    with pytest.raises(ChainReadError) as error:
        await chain.read(debt(0, 10))
    assert error.value.reason is Reason.CHAIN_NOT_DECLARED
    assert chain.failures == [error.value]


async def test_revert_data_reaches_the_handler() -> None:
    def revert(_position: int) -> int:
        raise ContractError(data=b"\x12\x34\x56\x78")

    with pytest.raises(ContractError, match="0x12345678") as error:
        await remote(chain={POOL: {DEBT: revert}}).read(debt(0))
    assert error.value.data == b"\x12\x34\x56\x78"


@pytest.mark.parametrize(
    ("outcome", "problem", "blames_abi"),
    [
        (ContractError("the call reverted"), ": the call reverted.", True),
        (b"", " returned nothing", True),
        (b"\x01", " returned another type", True),
        (ContractError(data=b"\x12\x34\x56\x78"), ": the call reverted with 0x12345678", False),
    ],
)
async def test_a_failed_read_names_the_contract_and_the_function(
    outcome: bytes | ContractError, problem: str, blames_abi: bool
) -> None:
    async def call(*_: object) -> bytes:
        if isinstance(outcome, ContractError):
            raise outcome
        return outcome

    source: Any = SimpleNamespace(call=call)
    pool = contract("Pool", abi="function paused() view returns (bool)")
    with pytest.raises(ContractError) as error:
        await replace(remote(chain={}), source=source).read(pool.paused())
    assert str(error.value).startswith(f"Pool.paused() on {pool.paused().to}{problem}")
    assert (WRONG_ABI_ADVICE in str(error.value)) == blames_abi


async def test_every_reader_has_the_header_of_its_block() -> None:
    chain = remote(chains={BASE: {}}, block=7, time=1_790_000_000)
    for reader in (chain, await chain.on(BASE)):
        header = await reader.header()
        assert (header.number, header.time, len(header.hash)) == (7, 1_790_000_000, 32)


def counted(source: Any) -> tuple[ChainReader, list[str]]:
    """Return a remote reader of a source, and the list of its requests' names."""
    sent: list[str] = []

    async def send(request: list[Any]) -> dict[str, Any]:
        sent.append(" ".join(str(item) for item in request if isinstance(item, str)))
        return await serve_chain_read(source.source, request, open_chain=source.open_chain)

    transport = RemoteChainSource(send)
    return ChainReader(source.block, source.time, transport, [], transport.open_chain), sent


async def test_concurrent_calls_share_messages_on_every_chain_and_block() -> None:
    mocks = {POOL: {DEBT: lambda position: 10 // position}}
    chain, sent = counted(context_for(phase, chain=mocks, chains={BASE: mocks}).chain)
    before = await chain.ago(blocks=1)
    for reader, chain_id in ((chain, None), (chain, BASE), (before, None)):
        reads = (reader.read(debt(position, chain_id)) for position in range(1_500))
        reverted, *found = await asyncio.gather(*reads, return_exceptions=True)
        assert isinstance(reverted, ContractError)
        assert found == [10 // position for position in range(1, 1_500)]
    assert Counter(sent) == {"at header": 1, "calls": 2, "on": 2, "on calls": 2, "at calls": 2}


async def test_cancelled_call_leaves_its_group_running_and_the_last_one_ends_it() -> None:
    responses: list[asyncio.Future[list[int]]] = []

    async def send(_requests: list[int]) -> list[int]:
        responses.append(asyncio.Future())
        return await responses[-1]

    queue = RequestQueue(send, max_size=2)
    first, second, third = (asyncio.create_task(queue.submit(number)) for number in range(3))
    await eventually(lambda: len(responses) == 2)
    first.cancel()
    third.cancel()
    await eventually(responses[1].cancelled)
    responses[0].set_result([10, 11])
    assert await second == 11


async def test_earlier_block_has_its_own_state_number_and_time() -> None:
    vault = {POOL: lambda block: {"balance": block, DEBT: -block % 7, "storage": {3: block}, "nonce": block}}
    chain = remote(chain=vault, block=1_000, time=50_000)
    for before, blocks in (
        (await chain.ago(blocks=1), 1),
        (await chain.ago("1m"), 5),
        (await chain.ago("61s"), 6),
        (await (await chain.ago(blocks=60)).ago(blocks=4), 64),
    ):
        number = 1_000 - blocks
        assert (before.block, before.time) == (number, 50_000 - 12 * blocks)
        assert await before.header() == await chain.header(number)
        assert (await before.balance(POOL), await before.nonce(POOL)) == (number, number)
        assert (
            await before.storage(POOL, 3) == await before.storage(POOL, f"0x{3:064x}") == number.to_bytes(32)
        )
        assert await before.read(debt(0)) == -number % 7


async def test_earlier_block_beyond_the_limit_or_on_another_chain_is_rejected() -> None:
    chain = remote(chains={BASE: {}}, block=1_000, time=50_000)
    before = await chain.ago(blocks=64)
    for too_old in (chain.ago(blocks=65), chain.ago("13m"), before.ago(blocks=1)):
        with pytest.raises(ChainReadError, match="the limit is 64 blocks or 720 s"):
            await too_old
    assert len(chain.failures) == 3
    with pytest.raises(ValueError, match=r"ctx.chain.on\(8453\)"):
        await before.read(debt(0, BASE))


@pytest.mark.parametrize(
    ("read", "problem"),
    [
        (lambda chain: chain.ago(5), r"ago\(blocks=5\)"),
        (lambda chain: chain.ago(blocks=-1), "at least 0"),
        (lambda chain: chain.ago(blocks=11), "no block 11 blocks before block 10"),
        (lambda chain: chain.header(11), "from 0 to the reader's block 10"),
        (lambda chain: chain.storage(POOL, -1), "a storage slot"),
        (lambda chain: chain.transaction("0x12"), "a transaction hash"),
        (lambda chain: chain.events(POOL, LENT, since=1, from_block=1), "only one"),
        (lambda chain: chain.events(POOL, LENT, since=1, to_block=1), "needs `from_block`"),
        (lambda chain: chain.events(POOL, LENT, from_block=5, to_block=4), "at least 5"),
        (lambda chain: chain.events(POOL, LENT, [1, None], since=1), "must not contain None"),
        (lambda chain: chain.events(POOL, LENT, list(range(101)), since=1), "100 contracts or values"),
    ],
)
async def test_invalid_argument_is_named(read: Any, problem: str) -> None:
    with pytest.raises(ValueError, match=problem):
        await read(remote(chain={}, block=10))


async def test_events_match_any_listed_contract_and_value_in_a_range() -> None:
    other = Address(b"\x71" * 20)
    mocks = {POOL: {LENT: {5: [(0, 50), (1, 51)], 9: [(2, 90)]}}, other: {LENT: {7: [(0, 70)]}}}
    chain = remote(chain=mocks, block=10)

    async def amounts(*arguments: Any, **span: int) -> list[int]:
        return [event.args()[1] for event in await chain.events(arguments[0], LENT, *arguments[1:], **span)]

    assert await amounts([POOL, other, POOL], from_block=0) == [50, 51, 70, 90]
    assert await amounts({POOL, other}, [0, 2], from_block=0, to_block=99) == [50, 70, 90]
    assert await amounts([POOL, other], from_block=6, to_block=8) == [70]
    assert await amounts(POOL, since=2) == [90]
    assert await amounts([], since=10) == await amounts(POOL, [], since=10) == []
    assert await amounts(POOL, from_block=11) == []


async def test_fixed_range_costs_a_read_for_every_500000_blocks() -> None:
    assert await remote(chain={}, block=50_000_000).events(POOL, LENT, from_block=1) == ()
    with pytest.raises(ChainReadError, match="100 chain reads"):
        await remote(chain={}, block=50_000_000).events(POOL, LENT, from_block=0)


async def test_later_or_unknown_transaction_is_never_a_result() -> None:
    sent = Transaction(hash=b"\x01" * 32, to=POOL, value=2**200, block=BlockNumber(10))
    chain = remote(chain={POOL: {"transactions": [sent]}}, block=10)
    assert await chain.transaction(sent.hash) == replace(sent, block_hash=(await chain.header()).hash)
    assert (await chain.transaction(sent.hash)).to == str(POOL).lower()
    for reader, tx_hash in ((await chain.ago(blocks=1), sent.hash), (chain, bytes(32))):
        with pytest.raises(ChainReadError, match="no transaction"):
            await reader.transaction(tx_hash)
    assert len(chain.failures) == 2


@pytest.mark.parametrize("mocks", [{}, None])
@pytest.mark.parametrize("name", ["block", "block_hash", "time", "log_index", "log"])
async def test_caught_error_of_an_events_position_fails_a_deterministic_handler(
    name: str, mocks: Any
) -> None:
    context = replace(context_for(phase, event=logged(POOL, LENT, 1, 5), chain=mocks), _event_position=None)
    with pytest.raises(ChainReadError) as caught:
        getattr(context.event, name)
    with pytest.raises(ChainReadError) as raised:
        await encode_result(phase, context, 0, stop=False)
    assert raised.value is caught.value


async def test_mocks_limit_the_look_back_as_an_agent_does() -> None:
    chain = context_for(phase, chain={}, block=20_000_000).chain
    assert await chain.events(POOL, LENT, since=500_000) == ()
    for too_far in (chain.events(POOL, LENT, within="300d"), chain.events(POOL, LENT, since=500_001)):
        with pytest.raises(ChainReadError, match="the limit is 500000 blocks"):
            await too_far


async def test_mocks_count_an_earlier_block_once_on_each_chain() -> None:
    chain = context_for(phase, chain={}, chains={BASE: {}}, block=100).chain
    for _ in range(3):
        for blocks in range(1, 51):
            await chain.ago(blocks=blocks)
            await (await chain.on(BASE)).ago(blocks=blocks)
    with pytest.raises(ChainReadError, match="100 chain reads"):
        await chain.ago(blocks=51)


async def test_mocks_count_revert_data() -> None:
    def revert(_position: int) -> int:
        raise ContractError(data=bytes(2**20))

    with pytest.raises(ChainReadError, match="bytes of chain reads"):
        await context_for(phase, chain={POOL: {DEBT: revert}}).chain.read(debt(0))


async def test_unbatched_calls_keep_few_messages_open() -> None:
    open_messages, most = 0, 0

    async def send(request: list[Any]) -> dict[str, Any]:
        nonlocal open_messages, most
        most = max(most, open_messages := open_messages + 1)
        await asyncio.sleep(0)
        open_messages -= 1
        return {"value": [None] * len(request[1]) if request[0] == "calls" else request[2]}

    source, sent = RemoteChainSource(send), [number.to_bytes(2) for number in range(500)]
    assert await asyncio.gather(*(source.call(POOL, data) for data in sent)) == sent
    assert most <= MAX_OPEN_SINGLE_CALLS


def test_starting_event_keeps_its_position_in_another_process() -> None:
    mock = context_for(phase, event=logged(POOL, LENT, 1, 5), block=7, time=84)
    context = Context(**{each.name: getattr(mock, each.name) for each in fields(Context)})
    event = pickle.loads(pickle.dumps(context)).event
    assert (event.block, event.time, event.args(LENT), event.log) == (7, 84, (1, 5), mock.event.log)


NOT_UTF8 = [b"\xff", b"memo\xc3", b"\xed\xa0\x80", b"\xc0\x80ok", "\U0010feff".encode()]


@pytest.mark.parametrize("memo", NOT_UTF8)
async def test_a_string_that_is_not_utf8_is_read_and_passed_back_unchanged(memo: bytes) -> None:
    book = contract(
        POOL,
        abi="""struct Order { uint256 id; string[] memos; }
        function orders() view returns (Order[]); function fill(Order order);""",
    )
    orders = [(1, [b"ok"]), (2, [memo])]
    found = await remote(chain={POOL: {"orders()((uint256,bytes[])[])": orders}}).read(book.orders())
    assert json.loads(json.dumps(found)) == [[1, ["ok"]], [2, [bytes_to_text(memo)]]]
    for order in (found[1], pickle.loads(pickle.dumps(found[1]))):
        assert book.fill(order).data[4:] == abi.encode(["(uint256,bytes[])"], [orders[1]])


@pytest.mark.parametrize("memo", NOT_UTF8)
async def test_an_event_or_a_revert_with_such_a_string_is_decoded(memo: bytes) -> None:
    governor = contract(POOL, abi="event Proposed(uint256 id, string text); function execute(uint256 id);")
    reader = remote(chain={governor: {"Proposed": [(1, "ok"), (2, bytes_to_text(memo))]}}, block=100)
    first, second = await reader.events(governor, governor.Proposed, since=10)
    assert second.data == abi.encode(["uint256", "bytes"], [2, memo])
    assert (first.args(), second.args()) == ((1, "ok"), (2, text := bytes_to_text(memo)))
    revert = parse_function_signature("Error(string)").selector + abi.encode(["bytes"], [memo])
    assert governor.execute(1).describe_revert(revert) == f"the call reverted: {text}"


@pytest.mark.parametrize("slot", [2**255, (2**255).to_bytes(32), f"{2**255:#x}"])
async def test_a_mock_takes_a_storage_slot_in_each_form_that_a_read_takes(slot: Any) -> None:
    assert await remote(chain={POOL: {"storage": {slot: 5}}}).storage(POOL, slot) == (5).to_bytes(32)
