"""The real client against endpoints that are down, slow, wrong or hostile."""

import asyncio
import gzip
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any

import pytest
from support.chain.shared_chain import SharedChain
from support.pacing import skip_time
from support.waiting import TIMEOUT_S

from hourglass.chain.calls import CallContract, ExecuteWorkflow, FeeQuote
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig, EigenLayerConfig
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import read_in_ranges
from hourglass.chain.endpoints.http import MAX_RESPONSE_BYTES, open_rpc
from hourglass.chain.endpoints.pacing import limit_rate_limit_waits
from hourglass.chain.endpoints.urls import mask_url
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.chain.port import Block
from hourglass.chain.transactions.plan import TransactionPlan
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import RETRYABLE_RPC_REASONS, Reason
from hourglass.testing.chain_under_test import ONE_PHASE, THIRD_PARTY
from hourglass.workflow.identifiers import (
    Address,
    BlockNumber,
    ChainTime,
    ExecutionId,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    TxHash,
    WorkflowId,
)

MACHINE = "0x" + "aa" * 20
ADDRESS = Address(b"\x01" * 20)
SECRET = "4f2c-very-secret"
EXECUTION = ExecutionId(b"\x01" * 32)
LENGTH = b"content-length:"
PROXIED = "0x360894a13ba1a3210667c828492db98dca3e2076cc3735a920a3ca505d382bbc"
"""Where a proxy keeps the address of what is behind it (EIP-1967)."""

Answer = Callable[[dict[str, Any]], Awaitable[bytes]]
"""What an endpoint sends back for a request, headers included."""


def http(body: object, status: str = "200 OK") -> bytes:
    text = body if isinstance(body, bytes) else json.dumps(body).encode()
    head = f"HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {len(text)}\r\n\r\n"
    return head.encode() + text


def result(value: object) -> bytes:
    return http({"jsonrpc": "2.0", "id": 0, "result": value})


def refused(code: int, message: str, data: object = None, status: str = "200 OK") -> bytes:
    error = {"code": code, "message": message, "data": data}
    return http({"jsonrpc": "2.0", "id": 0, "error": error}, status)


@asynccontextmanager
async def endpoint(answer: Answer, requests_per_connection: int = 1_000) -> AsyncIterator[str]:
    """An endpoint that answers so; closes a connection after so many requests."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            for _ in range(requests_per_connection):
                head = await reader.readuntil(b"\r\n\r\n")
                (length,) = (
                    int(line[15:]) for line in head.lower().split(b"\r\n") if line.startswith(LENGTH)
                )
                writer.write(await answer(json.loads(await reader.readexactly(length))))
                await writer.drain()
            await reader.readuntil(b"\r\n\r\n")
        except asyncio.IncompleteReadError, ConnectionError:
            pass
        finally:
            writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    async with server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"


async def well(request: dict[str, Any]) -> bytes:
    """A healthy endpoint of chain 31337 with something at every address."""
    match request["method"]:
        case "eth_chainId":
            return result("0x7a69")
        case "eth_getCode":
            return result("0x6001")
        case "eth_call":
            return result("0x" + "00" * 31 + "01")
        case _:
            return refused(-32601, "the method does not exist")


def config(url: str, chain_id: int = 31_337, timeout_s: float = TIMEOUT_S) -> ChainConfig:
    return ChainConfig(rpc_url=url, chain_id=chain_id, state_machine=MACHINE, request_timeout_s=timeout_s)


@asynccontextmanager
async def connected(answer: Answer, timeout_s: float = TIMEOUT_S) -> AsyncIterator[EvmChain]:
    """Connected to an endpoint that was well, and from then on answers so."""
    healthy = True

    async def by_turns(request: dict[str, Any]) -> bytes:
        return await (well if healthy else answer)(request)

    async with endpoint(by_turns) as url, EvmChain.connect(config(url, timeout_s=timeout_s)) as chain:
        healthy = False
        with limit_rate_limit_waits(0):
            yield chain


# ── Connecting ────────────────────────────────────────────────────────────────────────────────────────


async def test_an_endpoint_that_is_down_is_unreachable_and_its_key_is_not_told() -> None:
    async with endpoint(well) as url:
        pass
    with pytest.raises(ChainError) as error:
        async with EvmChain.connect(config(f"{url}/v3/{SECRET}?key={SECRET}")):
            pass
    assert error.value.reason is Reason.CHAIN_UNREACHABLE
    told = "".join(map(str, (error.value, error.value.__cause__, repr(error.value))))
    assert SECRET not in told
    assert url in told
    assert error.value.__suppress_context__


async def test_api_key_echoed_by_an_endpoint_is_redacted() -> None:
    """What it says goes into logs, and with an agent's refusals to everybody on the bus."""

    async def repeating(_: dict[str, Any]) -> bytes:
        return refused(
            -32000, f"Cannot POST /v3/{SECRET}?key={SECRET} for me:{SECRET} \ud800", status="404 Not Found"
        )

    async with endpoint(repeating) as url:
        guarded = f"{url.replace('//', f'//me:{SECRET}@')}/v3/{SECRET}?key={SECRET}"
        with pytest.raises(ChainError) as error:
            async with EvmChain.connect(config(guarded)):
                pass
    assert error.value.reason is Reason.ENDPOINT_REFUSED
    assert SECRET not in "".join(map(str, (error.value, error.value.__cause__, repr(error.value))))
    assert "Cannot POST /v3/" in error.value.detail
    assert error.value.detail.encode(), "a message takes it"


async def test_another_chain_is_rejected() -> None:
    async with endpoint(well) as url:
        with pytest.raises(ChainError) as error:
            async with EvmChain.connect(config(url, chain_id=1)):
                pass
    assert error.value.reason is Reason.WRONG_CHAIN
    assert "31337" in error.value.detail


@pytest.mark.parametrize("answer", [result("chain"), result(None), refused(-32601, "no")], ids=repr)
async def test_an_endpoint_that_is_no_chain_at_all_is_rejected(answer: bytes) -> None:
    async def always(_request: dict[str, Any]) -> bytes:
        return answer

    async with endpoint(always) as url:
        with pytest.raises(ChainError):
            async with EvmChain.connect(config(url)):
                pass


@pytest.mark.parametrize("answer", [result("chain"), result(None)], ids=repr)
async def test_where_the_endpoint_of_the_stakes_chain_is_no_chain_that_one_is_named(answer: bytes) -> None:
    async def always(_request: dict[str, Any]) -> bytes:
        return answer

    async with endpoint(well) as url, endpoint(always) as core:
        settings = config(url).model_copy(update={"eigenlayer": EigenLayerConfig(rpc_url=core)})
        with pytest.raises(ChainError, match=core) as error:
            async with EvmChain.connect(settings):
                pass
    assert error.value.reason is Reason.CHAIN_UNREACHABLE


async def test_an_address_without_a_contract_is_rejected(shared_chain: SharedChain) -> None:
    async with shared_chain.as_deployed() as (anvil, _):
        with pytest.raises(ChainError) as error:
            async with EvmChain.connect(config(anvil.rpc_url)):
                pass
    assert error.value.reason is Reason.CONTRACT_MISSING


async def test_another_contract_is_no_state_machine_nor_is_the_one_behind_the_proxy(
    shared_chain: SharedChain,
) -> None:
    async with shared_chain.as_deployed() as (anvil, deployed):
        behind = await anvil.request("eth_getStorageAt", str(deployed.state_machine), PROXIED, "latest")
        for address in (f"0x{behind[-40:]}", str(deployed.operator_table)):
            wrong = config(anvil.rpc_url).model_copy(update={"state_machine": address})
            with pytest.raises(ChainError, match="use the proxy's address") as error:
                async with EvmChain.connect(wrong):
                    pass
            assert error.value.reason is Reason.CONTRACT_MISSING


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("https://user:pass@rpc.example.org/v3/key?k=key#key", "https://rpc.example.org"),
        ("http://127.0.0.1:8545", "http://127.0.0.1:8545"),
        ("wss://node:443/ws/key", "wss://node:443"),
    ],
)
def test_of_an_url_only_scheme_and_host_are_shown(url: str, shown: str) -> None:
    assert mask_url(url) == shown


# ── Answers ───────────────────────────────────────────────────────────────────────────────────────────


async def test_an_endpoint_that_hangs_costs_its_time_limit_and_no_more() -> None:
    never = asyncio.Event()

    async def hang(_request: dict[str, Any]) -> bytes:
        skip_time(3_600)
        await never.wait()
        return b""

    async with connected(hang, timeout_s=3_600) as chain:
        with pytest.raises(ChainError) as error:
            await chain.head()
        never.set()
    assert error.value.reason is Reason.CHAIN_UNREACHABLE


@pytest.mark.parametrize(
    "body",
    [
        http(b"<html>504</html>", "504 Gateway Timeout"),
        http(b"<html>hello</html>"),
        http([]),
        http({"jsonrpc": "2.0", "id": 0}),
        http("text"),
        b"nonsense\r\n\r\n",
    ],
    ids=["status", "html", "list", "neither", "text", "no http"],
)
async def test_whatever_is_no_answer_means_unreachable(body: bytes) -> None:
    async def answer(_request: dict[str, Any]) -> bytes:
        return body

    async with connected(answer) as chain:
        with pytest.raises(ChainError) as error:
            await chain.head()
    assert error.value.reason is Reason.CHAIN_UNREACHABLE


CHAINSTACK = (
    "Block range limit exceeded. See more details at https://docs.chainstack.com/docs/limits#evm-range-limits"
)


@pytest.mark.parametrize(
    ("status", "code", "words"),
    [
        ("400 Bad Request", -32600, "up to 500 blocks"),
        ("413 Payload Too Large", -32600, "up to 500 blocks"),
        ("200 OK", -32602, CHAINSTACK),
        ("403 Forbidden", -32602, CHAINSTACK),
    ],
)
async def test_a_rejection_is_one_whatever_http_status_it_comes_with(
    status: str, code: int, words: str
) -> None:
    """As of an eth_getLogs over too many blocks: asked for fewer, the endpoint answers."""

    async def answer(request: dict[str, Any]) -> bytes:
        first, last = (int(request["params"][0][name], 16) for name in ("fromBlock", "toBlock"))
        return refused(code, words, status=status) if last - first >= 500 else result([])

    async with connected(answer) as chain:
        read = partial(chain.logs_matching, ADDRESS, ())
        ranges = [header async for header in read_in_ranges(read, BlockNumber(0), BlockNumber(1_999))]
    assert len(ranges) == 4


@pytest.mark.parametrize("status", ["401 Unauthorized", "429 Too Many Requests", "500 Internal Server Error"])
async def test_an_endpoint_that_does_not_serve_us_now_is_unreachable_and_its_status_is_told(
    status: str,
) -> None:
    async def answer(_request: dict[str, Any]) -> bytes:
        return refused(-32005, "no more compute units", status=status)

    async with connected(answer) as chain:
        with pytest.raises(ChainError) as error:
            await chain.head()
    assert error.value.reason in RETRYABLE_RPC_REASONS
    assert f"HTTP {status[:3]} on eth_getBlockByNumber: no more compute units." in error.value.detail


@pytest.mark.parametrize(
    ("code", "words"),
    [
        (-32000, '429 Too Many Requests: {"code":-32016,"message":"over rate limit"}'),
        (-32007, "50/second request limit reached"),
        (-32029, "Rate limit exceeded"),
        (-32005, "You've exceeded the RPS limit available on the current plan."),
    ],
)
async def test_rate_limit_is_not_reported_as_a_rejection(code: int, words: str) -> None:
    """Some say so with HTTP's 200. Asked for less at once, it would be asked yet more often."""

    async def answer(_request: dict[str, Any]) -> bytes:
        return refused(code, words)

    call = ExecuteWorkflow(WorkflowId(b"\x01" * 32), b"")
    async with connected(answer) as chain:
        for asked in (chain.events(BlockNumber(0), BlockNumber(9)), chain.estimate_gas(call, ADDRESS)):
            with pytest.raises(ChainError) as error:
                await asked
            assert error.value.reason is Reason.RATE_LIMITED
            assert words in error.value.detail


async def test_an_answer_that_would_fill_the_memory_is_not_read_to_its_end() -> None:
    """A few packed bytes are enough for one, and so are the events of very many blocks: fewer are asked for then."""
    packed = gzip.compress(b'{"result": "%s"}' % bytes(MAX_RESPONSE_BYTES).replace(b"\0", b"f"))
    head = f"HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\nContent-Length: {len(packed)}\r\n\r\n"

    async def answer(_request: dict[str, Any]) -> bytes:
        return head.encode() + packed

    async with connected(answer) as chain:
        with pytest.raises(ChainError) as error:
            await chain.events(BlockNumber(0), BlockNumber(9_999))
    assert error.value.reason is Reason.ENDPOINT_REFUSED


@pytest.mark.parametrize("code", [-32005, -32601, -32000], ids=["rate", "method", "other"])
async def test_an_endpoint_that_rejects_is_quoted(code: int) -> None:
    async def answer(_request: dict[str, Any]) -> bytes:
        return refused(code, "not for you")

    async with connected(answer) as chain:
        with pytest.raises(ChainError) as error:
            await chain.head()
    assert error.value.reason is Reason.ENDPOINT_REFUSED
    assert "not for you" in error.value.detail


@pytest.mark.parametrize(
    "answer",
    [
        refused(3, "execution reverted", "0x2f5f0d5b"),
        refused(3, "execution reverted"),
        refused(-32015, "VM execution error", {"data": "0x12345678"}),
        refused(-32000, "out of gas"),
        refused(3, "execution reverted: rate limit exceeded"),
    ],
    ids=["unknown selector", "no data", "nested data", "out of gas", "a contract's own limit"],
)
async def test_a_simulation_that_fails_is_a_revert_even_if_nobody_knows_why(answer: bytes) -> None:
    async def always(_request: dict[str, Any]) -> bytes:
        return answer

    async with connected(always) as chain:
        with pytest.raises(RevertedError) as error:
            await chain.estimate_gas(ExecuteWorkflow(WorkflowId(b"\x01" * 32), b""), ADDRESS)
    assert error.value.reason is Reason.CALL_REFUSED


@pytest.mark.parametrize(
    "answer",
    [
        refused(-32000, "execution reverted"),
        refused(-32000, "invalid opcode: INVALID"),
        refused(-32000, "invalid jump destination"),
        refused(-32003, "EVM error: InvalidFEOpcode"),
        refused(-32015, "VM execution error.", "BadInstruction"),
        refused(-32000, "Invalid opcode: 0xfe"),
    ],
    ids=["geth, no data", "geth", "geth, a jump", "reth", "Nethermind", "Besu"],
)
async def test_a_contract_that_rejects_without_data_rejects_at_every_client(answer: bytes) -> None:
    """All operators have to see the same: a `ContractError`, and no failure of their endpoint."""

    async def always(_request: dict[str, Any]) -> bytes:
        return answer

    async with connected(always) as chain:
        with pytest.raises(RevertedError):
            await chain.call_at_block(ADDRESS, b"", Block(BlockNumber(5), bytes(32), bytes(32), ChainTime(5)))


@pytest.mark.parametrize(
    "answer",
    [
        refused(-32000, "insufficient funds for transfer"),
        refused(-32003, "Insufficient funds for gas * price + value"),
    ],
    ids=["geth", "anvil"],
)
async def test_insufficient_balance_is_not_reported_as_a_revert(
    answer: bytes,
) -> None:
    async def always(_request: dict[str, Any]) -> bytes:
        return answer

    async with connected(always) as chain:
        with pytest.raises(ChainError) as error:
            await chain.estimate_gas(ExecuteWorkflow(WorkflowId(b"\x01" * 32), b"", 10**18), ADDRESS)
    assert error.value.reason is Reason.INSUFFICIENT_FUNDS


@pytest.mark.parametrize("words", ["header not found", "unknown block", "missing trie node 5f1c (path 0a)"])
async def test_an_endpoint_that_lacks_the_block_to_simulate_on_says_nothing_about_the_contract(
    words: str,
) -> None:
    """One address may stand for many nodes, some of them a block behind. Whoever hears of a revert sends no more, or
    the same once more, and pays twice."""

    async def answer(_request: dict[str, Any]) -> bytes:
        return refused(-32000, words)

    async with connected(answer) as chain:
        with pytest.raises(ChainError, match=words.split()[0]) as error:
            await chain.estimate_gas(ExecuteWorkflow(WorkflowId(b"\x01" * 32), b""), ADDRESS)
    assert not isinstance(error.value, RevertedError)


@pytest.mark.parametrize("told", ["{}", "Reverted {}", "err: {} (supplied gas 36000000)"])
async def test_why_a_contract_rejects_is_understood_however_the_client_words_it(told: str) -> None:
    selector = "0x" + load_contract("WorkflowStateMachine").error_selector("UnknownExecution").hex()

    async def answer(_request: dict[str, Any]) -> bytes:
        return refused(-32015, "VM execution error.", told.format(selector))

    async with connected(answer) as chain:
        assert await chain.execution(EXECUTION) is None


@pytest.mark.parametrize(
    "short_way",
    [
        refused(-32601, "the method does not exist"),
        refused(-32601, "rpc method is not whitelisted", status="403 Forbidden"),
        result({"accessList": [], "error": "execution reverted", "gasUsed": "0x5208"}),
        result(None),
    ],
    ids=["unknown method", "method for others", "reverted without a reason", "nonsense"],
)
async def test_gas_estimate_falls_back_when_the_fast_method_fails(short_way: bytes) -> None:
    async def answer(request: dict[str, Any]) -> bytes:
        return short_way if request["method"] == "eth_createAccessList" else result("0x1234")

    async with connected(answer) as chain:
        gas = await chain.estimate_gas(ExecuteWorkflow(WorkflowId(b"\x01" * 32), b""), ADDRESS)
    assert gas == 0x1234


async def test_a_call_that_clears_storage_gets_the_gas_that_it_needs_at_first() -> None:
    """An access list comes with what is charged in the end."""

    async def answer(request: dict[str, Any]) -> bytes:
        if request["method"] == "eth_createAccessList":
            return result({"accessList": [], "gasUsed": "0x1000"})
        return result("0x1234")

    async with connected(answer) as chain:
        assert await chain.estimate_gas(CallContract(ADDRESS, b"withdraw"), ADDRESS) == 0x1234


VERIFICATION_FAILED = "0x" + load_contract("WorkflowStateMachine").error_selector("VerificationFailed").hex()


def simulating(needs: int, allowed: int) -> Answer:
    """An endpoint that simulates a certificate's submission which needs so much gas. Its estimator gives a call at most
    `allowed`, as the chain gives a transaction; `eth_call` may have more."""

    async def answer(request: dict[str, Any]) -> bytes:
        gas = int(request["params"][0]["gas"], 16)
        if request["method"] != "eth_call":
            gas = min(gas, allowed)
        if gas < needs:
            return refused(3, "execution reverted", VERIFICATION_FAILED)
        match request["method"]:
            case "eth_createAccessList":
                return result({"accessList": [], "gasUsed": hex(needs)})
            case "eth_estimateGas":
                return result(hex(needs))
            case _:
                return result("0x")

    return answer


async def test_a_call_may_take_more_than_is_executed_where_the_chain_allows_it() -> None:
    async with connected(simulating(20_000_000, allowed=60_000_000)) as chain:
        gas = await chain.estimate_gas(ExecuteWorkflow(WorkflowId(b"\x01" * 32), b""), ADDRESS)
    assert gas == 20_000_000


async def test_priority_fee_falls_back_to_the_gas_price() -> None:
    async def answer(request: dict[str, Any]) -> bytes:
        match request["method"]:
            case "eth_getBlockByNumber":
                return result({"baseFeePerGas": "0x64"})
            case "eth_gasPrice":
                return result("0x6e")
            case _:
                return refused(-32601, "unsupported method")

    async with connected(answer) as chain:
        assert await chain.fees() == FeeQuote(base_fee_wei=100, priority_fee_wei=10)


async def test_an_endpoint_without_a_pending_state_estimates_by_the_latest_block() -> None:
    async def answer(request: dict[str, Any]) -> bytes:
        if request["params"][-1] == "pending":
            return refused(-32000, "pending block is not available")
        return result("0x1234")

    call = ExecuteWorkflow(WorkflowId(b"\x01" * 32), b"")
    async with connected(answer) as chain:
        assert await chain.estimate_gas(call, ADDRESS, after_pool=True) == 0x1234


async def test_an_answer_of_another_shape_means_another_contract() -> None:
    async def answer(_request: dict[str, Any]) -> bytes:
        return result("0x" + "00" * 31)

    async with connected(answer) as chain:
        with pytest.raises(ChainError) as error:
            await chain.phase(EXECUTION, PhaseIndex(0))
    assert error.value.reason is Reason.CONTRACT_MISSING


async def test_foreign_logs_in_a_transaction_do_not_break_its_receipt() -> None:
    """A task's hook may log anything, also what looks like the state machine's."""
    place = {"blockNumber": "0x1", "blockHash": "0x01", "logIndex": "0x0", "transactionHash": "0x02"}
    topic = "0x" + load_contract("WorkflowStateMachine").event_topic("PhaseCompleted").hex()
    alien = {"address": str(ADDRESS), "topics": [topic], "data": "0x", **place}

    async def answer(_request: dict[str, Any]) -> bytes:
        return result({**place, "status": "0x1", "gasUsed": "0x5208", "logs": [alien]})

    async with connected(answer) as chain:
        receipt = await chain.receipt(TxHash(b"\x02"))
    assert receipt is not None
    assert (receipt.succeeded, receipt.events) == (True, ())


async def test_a_receipt_wakes_a_watcher_that_has_not_seen_its_block() -> None:
    place = {"blockNumber": "0x2", "blockHash": "0x01", "transactionHash": "0x02"}

    async def answer(_request: dict[str, Any]) -> bytes:
        return result({**place, "status": "0x1", "gasUsed": "0x5208", "logs": []})

    async with connected(answer) as chain:
        behind, current = (
            asyncio.create_task(chain.head_notifier.wait(0, BlockNumber(seen), 1e9)) for seen in (1, 2)
        )
        await chain.receipt(TxHash(b"\x02"))
        done, _ = await asyncio.wait(
            (behind, current), timeout=TIMEOUT_S, return_when=asyncio.FIRST_COMPLETED
        )
        current.cancel()
    assert done == {behind}


@pytest.mark.parametrize("field", ["number", "timestamp"])
async def test_a_block_beyond_all_numbers_and_times_is_no_block(field: str) -> None:
    """Whoever follows the chain reckons with both, and not every integer can be divided."""

    async def answer(_request: dict[str, Any]) -> bytes:
        block = {"number": "0x1", "hash": "0x01", "parentHash": "0x00", "timestamp": "0x1"}
        return result(block | {field: "0x" + "f" * 300})

    async with connected(answer) as chain:
        with pytest.raises(ChainError) as error:
            await chain.head()
    assert error.value.reason is Reason.CHAIN_UNREACHABLE


GARBAGE: tuple[object, ...] = (
    None,
    5,
    [],
    "0xzz",
    {"number": "5"},
    [{"topics": ["0x00"], "data": "0x"}],
    ["0x1"],
)


@pytest.mark.parametrize("garbage", GARBAGE, ids=repr)
async def test_whatever_an_endpoint_makes_up_is_never_more_than_a_chain_error(garbage: object) -> None:
    async def answer(_request: dict[str, Any]) -> bytes:
        return result(garbage)

    block = Block(BlockNumber(1), b"\x01" * 32, b"\x02" * 32, ChainTime(3))
    call = ExecuteWorkflow(WorkflowId(b"\x01" * 32), b"")
    table = (OperatorSetId(ADDRESS, 1), ReferenceTimestamp(1))
    outcomes = []
    async with connected(answer) as chain:
        for asked in (
            chain.head(),
            chain.block(BlockNumber(1)),
            chain.start_block(),
            chain.events(BlockNumber(1), BlockNumber(2)),
            chain.events_in_block(block),
            chain.logs_matching(ADDRESS, (None, b"\x01" * 32), BlockNumber(1), BlockNumber(2)),
            chain.workflow(WorkflowId(b"\x01" * 32)),
            chain.latest_workflow(ADDRESS, "w"),
            chain.execution(EXECUTION),
            chain.phase(EXECUTION, PhaseIndex(0)),
            chain.aggregators(),
            chain.operator_table(*table),
            chain.next_nonce(ADDRESS),
            chain.mined_nonce(ADDRESS),
            chain.fees(),
            chain.estimate_gas(call, ADDRESS),
            chain.receipt(TxHash(b"\x01" * 32)),
        ):
            with suppress(ChainError):
                outcomes.append(await asked)
    # "There is none" is all that garbage may be taken for.
    assert all(outcome is None or outcome == () for outcome in outcomes)


async def test_a_connection_that_the_endpoint_closes_between_two_requests_costs_nothing() -> None:
    async def answer(_request: dict[str, Any]) -> bytes:
        return result(
            {"number": "0x5", "hash": "0x" + "11" * 32, "parentHash": "0x" + "22" * 32, "timestamp": "0x9"}
        )

    async with endpoint(answer, requests_per_connection=1) as url, open_rpc(url) as rpc:
        for _ in range(5):
            assert (await rpc.request("eth_getBlockByNumber", "latest", False))["number"] == "0x5"


# ── Sending ───────────────────────────────────────────────────────────────────────────────────────────

PLAN = TransactionPlan(0, 100_000, 10**10, 10**9)


async def test_a_transaction_whose_answer_was_lost_counts_as_sent() -> None:
    asked: list[str] = []

    async def answer(request: dict[str, Any]) -> bytes:
        asked.append(request["method"])
        if request["method"] == "eth_sendRawTransaction":
            return http(b"", "502 Bad Gateway")
        return result({"hash": request["params"][0]})

    async with connected(answer) as chain:
        tx_hash = await chain.send(ExecuteWorkflow(WorkflowId(b"\x01" * 32), b""), PLAN, THIRD_PARTY)
    assert asked == ["eth_sendRawTransaction"]
    assert len(tx_hash) == 32


async def test_a_transaction_that_the_endpoint_neither_takes_nor_has_was_not_sent() -> None:
    async def answer(request: dict[str, Any]) -> bytes:
        if request["method"] == "eth_sendRawTransaction":
            return refused(-32000, "nonce too low")
        return result(None)

    async with connected(answer) as chain:
        with pytest.raises(ChainError) as error:
            await chain.send(ExecuteWorkflow(WorkflowId(b"\x01" * 32), b""), PLAN, THIRD_PARTY)
    assert error.value.reason is Reason.NONCE_USED


@pytest.mark.parametrize("words", ["already known", "nonce too low: next nonce 1, tx nonce 0"])
async def test_a_transaction_that_the_endpoint_had_before_counts_as_sent(words: str) -> None:
    async def answer(request: dict[str, Any]) -> bytes:
        if request["method"] == "eth_sendRawTransaction":
            return refused(-32000, words)
        return result({"hash": request["params"][0]})

    async with connected(answer) as chain:
        tx_hash = await chain.send(ExecuteWorkflow(WorkflowId(b"\x01" * 32), b""), PLAN, THIRD_PARTY)
    assert len(tx_hash) == 32


async def test_the_hash_that_is_computed_is_the_hash_that_the_chain_gives(shared_chain) -> None:
    async with shared_chain.world() as world:
        workflow = await world.register_workflow(ONE_PHASE)
        receipt = await world.send(ExecuteWorkflow(workflow, b""))
        assert receipt.succeeded
        assert (await world.chain.receipt(receipt.tx_hash)) == receipt


async def test_out_of_gas_is_distinguished_from_a_revert() -> None:
    """For lack of gas the verifier says that the certificate is invalid."""
    call = ExecuteWorkflow(WorkflowId(b"\x01" * 32), b"")
    for needs, reason in ((20_000_000, Reason.TOO_MUCH_GAS), (2**63, Reason.CERTIFICATE_REJECTED)):
        async with connected(simulating(needs, allowed=GAS_CAP)) as chain:
            with pytest.raises(RevertedError) as error:
                await chain.estimate_gas(call, ADDRESS)
        assert error.value.reason is reason


@pytest.mark.parametrize(
    ("used", "reason"), [(GAS_CAP * 63 // 64, Reason.TOO_MUCH_GAS), (300_000, Reason.CALL_REFUSED)]
)
async def test_a_call_that_uses_up_whatever_it_is_given_lacks_gas(used: int, reason: Reason) -> None:
    async def answer(request: dict[str, Any]) -> bytes:
        if request["method"] == "eth_createAccessList":
            return result({"accessList": [], "gasUsed": hex(used), "error": "execution reverted"})
        return refused(3, "execution reverted")

    async with connected(answer) as chain:
        with pytest.raises(RevertedError) as error:
            await chain.estimate_gas(ExecuteWorkflow(WorkflowId(b"\x01" * 32), b""), ADDRESS)
    assert error.value.reason is reason
