"""Which endpoint is asked, which are believed, and how long one rests: on virtual time."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import ValidationError

from hourglass.chain.config import ChainConfig, ConnectionConfig
from hourglass.chain.endpoints.endpoint_health import (
    INITIAL_BACKOFF_S,
    MAX_BACKOFF_S,
    STRAGGLER_GRACE_S,
    Endpoint,
)
from hourglass.chain.endpoints.pool import HEAD_COMPARISON_INTERVAL_S, EndpointPool
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated

CHAIN = 5


@dataclass(slots=True)
class Node:
    """Blocks are named for fork and number; a call's answer is the node's own."""

    url: str
    head: int = 100
    finalized_block_number: int | None = 36
    """None: the node does not know the tag."""
    fork: str = "a"
    answer: Any = "truth"
    fails: bool = False
    takes_s: float = 0.0
    tip: str = "0x5"
    """Empty: it advises none."""
    price: str = ""
    asked: int = 0
    chain_id: int = CHAIN
    held: set[str] = field(default_factory=set)
    """Blocks of other forks that it also knows."""
    claims: dict[str, str] = field(default_factory=dict)
    """False fields of its latest block."""
    old_claims: dict[str, str] = field(default_factory=dict)
    """False fields of its blocks by number."""
    receipt: Any = None
    logs: Any = None
    block_time_s: float = 12

    def header(self, number: int) -> dict[str, str]:
        return {
            "number": hex(number),
            "hash": f"{self.fork}{number}",
            "parentHash": f"{self.fork}{number - 1}",
            "timestamp": hex(int(self.block_time_s * number)),
        }

    async def request(self, method: str, *parameters: Any) -> Any:
        self.asked += 1
        await asyncio.sleep(self.takes_s)
        if self.fails:
            raise ChainError(Reason.CHAIN_UNREACHABLE, self.url)
        match method, parameters:
            case "eth_chainId", _:
                return hex(self.chain_id)
            case "eth_getBlockByNumber", ("latest", _):
                return self.header(self.head) | self.claims
            case "eth_getBlockByNumber", ("finalized", _):
                return (
                    None
                    if self.finalized_block_number is None
                    else {"number": hex(self.finalized_block_number)}
                )
            case "eth_getBlockByNumber", (number, _):
                return (
                    self.header(int(number, 16)) | self.old_claims if int(number, 16) <= self.head else None
                )
            case "eth_simulateV1", _ if self.answer == "unsupported":
                raise RpcRefusedError({"code": -32601, "message": "unsupported method"})
            case "eth_simulateV1", ({"blockStateCalls": [block]}, parent):
                # Clients differ in their default timestamp, in gas, and in where they put revert data.
                time = block.get("blockOverrides", {}).get("time", self.url)
                worked = {
                    "status": "0x1",
                    "returnData": f"{self.answer} at {time} after {parent['blockHash']}",
                }
                return [
                    {"calls": [worked | {"gasUsed": self.url}, {"status": "0x0", "returnData": self.url}]}
                ]
            case "eth_getLogs", _ if self.logs is not None:
                return self.logs
            case "eth_getTransactionReceipt", _:
                return self.receipt
            case "eth_call", _ if self.answer == "out of gas":
                raise RpcRefusedError({"code": -32000, "message": "out of gas"})
            case "eth_call", (_, {"blockHash": block}):
                fork, number = block[0], int(block[1:])
                if block not in self.held and (fork != self.fork or number > self.head):
                    raise RpcRefusedError({"code": -32000, "message": "header not found"})
                if self.answer == "revert":
                    raise RpcRefusedError({"code": 3, "message": "execution reverted", "data": "0x1234"})
                return f"{self.answer} at {block}"
            case (("eth_call" | "eth_getBalance" | "eth_getCode" | "eth_getStorageAt"), _):
                return self.answer
            case "eth_maxPriorityFeePerGas", _ if not self.tip:
                raise RpcRefusedError({"code": -32601, "message": "unsupported method"})
            case "eth_gasPrice", _ if self.price:
                return self.price
            case "eth_maxPriorityFeePerGas", _:
                return self.tip
            case "eth_estimateGas", _ if self.answer == "revert":
                raise RpcRefusedError({"code": 3, "message": "execution reverted", "data": "0x1234"})
            case "eth_sendRawTransaction", _ if self.answer == "busy":
                raise RpcRefusedError({"code": -32005, "message": "limit exceeded"})
            case _:
                return self.url


def among(nodes: list[Node], quorum: int, scenario: Callable[[EndpointPool], Awaitable[None]]) -> None:
    """With these nodes."""

    async def main() -> None:
        await scenario(EndpointPool(tuple(map(Endpoint, nodes)), CHAIN, quorum))

    run_simulated(main, 0)


def nodes(count: int) -> list[Node]:
    return [Node(f"http://node-{index}") for index in range(count)]


async def call(endpoints: EndpointPool) -> Any:
    return await endpoints.request("eth_call", {"to": "0x"}, "latest")


def test_of_two_forks_the_one_that_a_quorum_holds_is_believed() -> None:
    three = nodes(3)
    three[0].fork, three[0].head = "b", 101

    async def scenario(endpoints: EndpointPool) -> None:
        assert await call(endpoints) == "truth at a100"
        assert all(member.reason is None for member in endpoints.members), "to be on another fork is no lie"

    among(three, 2, scenario)


async def simulation(endpoints: EndpointPool) -> str:
    (block,) = await endpoints.request("eth_simulateV1", {"blockStateCalls": [{"calls": []}]}, "latest")
    return block["calls"][0]["returnData"]


def test_a_simulation_is_voted_on_at_one_block_and_one_timestamp() -> None:
    three = nodes(3)
    three[0].answer = "lie"

    async def scenario(endpoints: EndpointPool) -> None:
        assert await simulation(endpoints) == f"truth at {hex(1_201)} after a100"
        assert [member.reason for member in endpoints.members] == [Reason.ENDPOINTS_DISAGREE, None, None]

    among(three, 2, scenario)


def test_a_simulation_that_too_few_endpoints_offer_is_rejected() -> None:
    three = nodes(3)
    three[1].answer = three[2].answer = "unsupported"

    async def scenario(endpoints: EndpointPool) -> None:
        with pytest.raises(RpcRefusedError):
            await simulation(endpoints)

    among(three, 2, scenario)


@pytest.mark.parametrize("claims", [{"hash": "a7"}, {"timestamp": hex(10**9)}])
@pytest.mark.parametrize("liar", range(3))
def test_one_endpoint_cannot_choose_the_block_or_time_of_reads(claims: dict[str, str], liar: int) -> None:
    three = nodes(3)
    three[liar].claims = claims

    async def scenario(endpoints: EndpointPool) -> None:
        assert await call(endpoints) == "truth at a100"
        assert await simulation(endpoints) == f"truth at {hex(1_201)} after a100"

    among(three, 2, scenario)


@pytest.mark.parametrize("claims", [{"hash": "a40"}, {"timestamp": "0x1"}])
def test_a_block_by_number_is_voted_on(claims: dict[str, str]) -> None:
    three = nodes(3)
    three[0].old_claims, three[0].head = claims, 101

    async def scenario(endpoints: EndpointPool) -> None:
        assert await endpoints.request("eth_getBlockByNumber", hex(101), False) is None
        assert await endpoints.request("eth_getBlockByNumber", hex(100), False) == three[1].header(100)
        assert endpoints.members[0].reason is Reason.ENDPOINTS_DISAGREE

    among(three, 2, scenario)


def test_stale_block_is_not_accepted_as_head_while_an_endpoint_is_slow() -> None:
    three = nodes(3)
    three[0].head, three[2].takes_s = 5, 2 * STRAGGLER_GRACE_S

    async def scenario(endpoints: EndpointPool) -> None:
        with pytest.raises(ChainError, match="Only 1 of 3"):
            await call(endpoints)

    among(three, 2, scenario)


LOG = {
    "address": "0xab",
    "topics": ["0x1"],
    "data": "0x",
    "blockHash": "a9",
    "blockNumber": "0x9",
    "transactionHash": "0x5",
    "logIndex": "0x0",
}


@pytest.mark.parametrize(
    "answer",
    [
        *([LOG | {name: ["0x3"] if name == "topics" else "0x3"}] for name in LOG),
        *([{other: LOG[other] for other in LOG if other != name}] for name in LOG),
        [LOG | {"address": "0xAb", "removed": True}],
        [list(LOG.values())],
        {},
    ],
)
def test_first_endpoint_cannot_alter_any_log_field(answer: Any) -> None:
    three = nodes(3)
    three[0].logs, three[1].logs, three[2].logs = answer, [LOG], [LOG | {"blockTimestamp": "0x1"}]

    async def scenario(endpoints: EndpointPool) -> None:
        assert await endpoints.request("eth_getLogs", {"topics": [], "toBlock": "0x9"}) == [LOG]

    among(three, 2, scenario)


@pytest.mark.parametrize("block", ["latest", "0x9", "finalized", {"blockHash": "a9"}])
@pytest.mark.parametrize(
    "read",
    [("eth_call", {}), ("eth_getBalance", "0x1"), ("eth_getCode", "0x1"), ("eth_getStorageAt", "0x1", "0x0")],
)
def test_every_state_read_is_voted_on_however_its_block_is_named(read: tuple[Any, ...], block: Any) -> None:
    """EigenLayer's stake tables are read by block number, and their root does not cover operators' addresses."""
    three = nodes(3)
    three[0].answer = "lie"

    async def scenario(endpoints: EndpointPool) -> None:
        assert (await endpoints.request(*read, block)).startswith("truth")

    among(three, 2, scenario)


def test_one_endpoint_cannot_claim_that_a_call_ran_out_of_gas() -> None:
    two = nodes(2)
    two[0].answer = "out of gas"

    async def scenario(endpoints: EndpointPool) -> None:
        with pytest.raises(ChainError) as split:
            await endpoints.request("eth_call", {}, {"blockHash": "a9"})
        assert (split.value.reason, "gas" in split.value.detail) == (Reason.ENDPOINTS_DISAGREE, False)

    among(two, 2, scenario)


@pytest.mark.parametrize("claims", [{"timestamp": "0x1"}, {"timestamp": hex(10**9)}, {"number": hex(10**6)}])
def test_no_single_endpoint_decides_an_agents_latest_block(claims: dict[str, str]) -> None:
    """An old time would make a restored journal look fresh, and a future one would stop all signing."""
    three = nodes(3)
    three[0].claims = claims

    async def scenario(endpoints: EndpointPool) -> None:
        endpoints.votes_on_head = True
        assert await endpoints.request("eth_getBlockByNumber", "latest", False) == three[1].header(100)

    among(three, 2, scenario)


@pytest.mark.parametrize("lie", ["0x0", hex(10**20), "junk"])
@pytest.mark.parametrize("name", ["gasUsed", "effectiveGasPrice", "l1Fee", "operatorFeeConstant"])
def test_one_endpoint_does_not_decide_what_a_transaction_cost(name: str, lie: str) -> None:
    real = {"transactionHash": "0x5", "blockHash": "a9", "blockNumber": "0x9", "status": "0x1", "logs": []}
    real |= {"gasUsed": "0x5208", "effectiveGasPrice": "0x7", "l1Fee": "0x9", "operatorFeeConstant": "0x3"}
    real |= {"from": "0x11"}
    three = nodes(3)
    three[0].receipt, three[1].receipt, three[2].receipt = real | {name: lie}, real, real

    async def scenario(endpoints: EndpointPool) -> None:
        assert await endpoints.request("eth_getTransactionReceipt", "0x5") == real

    among(three, 2, scenario)


def test_byzantine_endpoint_cannot_mark_an_honest_one_unhealthy_while_another_backs_off() -> None:
    three = nodes(3)
    three[2].head = 10_000

    async def scenario(endpoints: EndpointPool) -> None:
        endpoints.members[1].unhealthy_until = MAX_BACKOFF_S
        await endpoints.request("eth_getBlockByNumber", "latest", False)
        assert endpoints.members[0].reason is None

    among(three, 2, scenario)


def test_two_byzantine_endpoints_of_five_cannot_mark_an_honest_one_unhealthy() -> None:
    five = nodes(5)
    five[3].head = five[4].head = 10_000

    async def scenario(endpoints: EndpointPool) -> None:
        await endpoints.request("eth_getBlockByNumber", "latest", False)
        assert [member.reason for member in endpoints.members[:3]] == [None] * 3

    among(five, 3, scenario)


@pytest.mark.parametrize("lie", [{"l1Fee": "-0x9"}, {"from": "0x22"}, {"from": None}])
def test_a_negative_fee_or_another_sender_is_no_vote_for_a_receipt(lie: dict[str, Any]) -> None:
    real = {"transactionHash": "0x5", "blockHash": "a9", "blockNumber": "0x9", "status": "0x1", "logs": []}
    real |= {"from": "0x11", "gasUsed": "0x5208", "effectiveGasPrice": "0x7", "l1Fee": "0x9"}
    three = nodes(3)
    three[0].receipt, three[1].receipt = real | lie, real

    async def scenario(endpoints: EndpointPool) -> None:
        with suppress(ChainError):
            assert await endpoints.request("eth_getTransactionReceipt", "0x5") is None
        three[2].receipt = real
        assert await endpoints.request("eth_getTransactionReceipt", "0x5") == real

    among(three, 2, scenario)


def test_receipt_is_accepted_once_an_endpoint_quorum_agrees() -> None:
    def receipt(data: str) -> dict[str, Any]:
        place = {"transactionHash": "0x5", "from": "0x11", "blockHash": "a9", "blockNumber": "0x9"}
        return place | {
            "status": "0x1",
            "gasUsed": "0x5208",
            "effectiveGasPrice": "0x1",
            "logs": [LOG | {"data": data}],
        }

    three = nodes(3)
    three[0].receipt = receipt("invented")

    async def scenario(endpoints: EndpointPool) -> None:
        assert await endpoints.request("eth_getTransactionReceipt", "0x5") is None
        three[1].receipt, three[2].receipt = receipt("real"), receipt("real") | {"l1Fee": "0x1"}
        assert await endpoints.request("eth_getTransactionReceipt", "0x5") == receipt("real")

    among(three, 2, scenario)


@pytest.mark.parametrize(
    ("claims", "agreed"),
    [
        ((100, 36, 36), 36),
        ((0, 36, 36), 36),
        ((68, 36, 4), 36),
        ((100, None, 36), 36),
        ((100, None, None), None),
    ],
)
def test_block_is_finalized_once_an_endpoint_quorum_agrees(
    claims: tuple[int | None, ...], agreed: int | None
) -> None:
    three = nodes(3)
    for node, claim in zip(three, claims, strict=True):
        node.finalized_block_number = claim

    async def scenario(endpoints: EndpointPool) -> None:
        reading = endpoints.request("eth_getBlockByNumber", "finalized", False)
        if agreed is None:
            with pytest.raises(ChainError, match="Only 1 of 3"):
                await reading
        else:
            assert await reading == {"number": hex(agreed)}

    among(three, 2, scenario)


def test_where_no_quorum_holds_one_block_nothing_is_believed() -> None:
    two = nodes(2)
    two[1].fork = "b"

    async def scenario(endpoints: EndpointPool) -> None:
        with pytest.raises(ChainError) as split:
            await call(endpoints)
        assert split.value.reason is Reason.CHAIN_UNREACHABLE
        assert "Only 1 of 2 endpoints responded for the same block" in split.value.detail

    among(two, 2, scenario)


def test_a_head_that_nobody_else_has_stops_nobody() -> None:
    three = nodes(3)
    three[1].fork, three[1].head = "c", 10**6

    async def scenario(endpoints: EndpointPool) -> None:
        assert await call(endpoints) == "truth at a100"

    among(three, 2, scenario)


def test_endpoint_far_slower_than_the_quorum_is_not_awaited_repeatedly() -> None:
    three = nodes(3)
    three[0].takes_s = 60.0

    async def scenario(endpoints: EndpointPool) -> None:
        loop = asyncio.get_running_loop()
        assert await call(endpoints) == "truth at a100"
        assert loop.time() == STRAGGLER_GRACE_S
        assert await call(endpoints) == "truth at a100"
        assert loop.time() == STRAGGLER_GRACE_S, "it rests"
        assert await endpoints.request("eth_sendRawTransaction", "0x") == three[1].url

    among(three, 2, scenario)


@pytest.mark.parametrize("fails", [False, True])
@pytest.mark.parametrize("false", [hex(10**12), "0x0", "much"])
def test_no_endpoint_alone_says_what_is_paid_for_a_transaction(false: str, fails: bool) -> None:
    three = nodes(3)
    three[0].tip, three[1].tip, three[2].fails = false, "0x6", fails

    async def scenario(endpoints: EndpointPool) -> None:
        assert int(await endpoints.request("eth_maxPriorityFeePerGas"), 16) <= 6

    among(three, 2, scenario)


def test_where_no_endpoint_advises_a_priority_fee_that_is_said_and_no_one_alone_names_the_gas_price() -> None:
    three = nodes(3)
    for node, price in zip(three, (hex(10**12), "0x6", "0x5"), strict=True):
        node.tip, node.price = "", price

    async def scenario(endpoints: EndpointPool) -> None:
        with pytest.raises(RpcRefusedError, match="unsupported method"):
            await endpoints.request("eth_maxPriorityFeePerGas")
        assert await endpoints.request("eth_gasPrice") == "0x6"

    among(three, 2, scenario)


def test_a_transaction_that_one_endpoint_takes_is_sent_whatever_the_others_say() -> None:
    three = nodes(3)
    three[0].fails, three[1].takes_s = True, 60.0

    async def scenario(endpoints: EndpointPool) -> None:
        assert await endpoints.request("eth_sendRawTransaction", "0x") == three[2].url
        assert asyncio.get_running_loop().time() == STRAGGLER_GRACE_S
        three[2].fails = True
        with pytest.raises(ChainError):
            await endpoints.request("eth_sendRawTransaction", "0x")

    among(three, 1, scenario)


def test_a_transaction_that_one_may_have_taken_is_not_rejected_whatever_the_others_say() -> None:
    three = nodes(3)
    three[0].fails, three[1].answer, three[2].answer = True, "busy", "busy"

    async def scenario(endpoints: EndpointPool) -> None:
        with pytest.raises(ChainError) as failed:
            await endpoints.request("eth_sendRawTransaction", "0x")
        assert failed.value.reason is Reason.CHAIN_UNREACHABLE
        with pytest.raises(RpcRefusedError):
            await endpoints.request("eth_sendRawTransaction", "0x")

    among(three, 1, scenario)


def test_a_block_that_only_one_has_is_passed_over_for_an_older_one() -> None:
    three = nodes(3)
    three[1].fork, three[1].head = "c", 99
    three[2].head = 98

    async def scenario(endpoints: EndpointPool) -> None:
        assert await call(endpoints) == "truth at a98"

    among(three, 2, scenario)


def test_two_answers_that_both_have_a_quorum_are_none() -> None:
    four = nodes(4)
    four[1].answer = four[3].answer = "lie"

    async def scenario(endpoints: EndpointPool) -> None:
        with pytest.raises(ChainError) as split:
            await call(endpoints)
        assert split.value.reason is Reason.ENDPOINTS_DISAGREE

    among(four, 2, scenario)


def test_the_one_in_use_stays_in_use_when_an_earlier_one_is_well_again() -> None:
    two = nodes(2)
    two[0].fails = True

    async def scenario(endpoints: EndpointPool) -> None:
        assert await endpoints.request("eth_gasPrice") == two[1].url
        two[0].fails = False
        await asyncio.sleep(2 * MAX_BACKOFF_S)
        assert await endpoints.request("eth_gasPrice") == two[1].url

    among(two, 1, scenario)


def test_a_block_that_the_one_in_use_has_let_go_of_is_had_from_another() -> None:
    """An aggregator begins with the state machine's first."""

    class Young(Node):
        async def request(self, method: str, *parameters: Any) -> Any:
            is_old = method == "eth_getBlockByNumber" and parameters[0] != "latest"
            return None if is_old else await Node.request(self, method, *parameters)

    young, old = Young("http://young"), Node("http://old")

    async def scenario(endpoints: EndpointPool) -> None:
        assert await endpoints.request("eth_getBlockByNumber", "0x1", False) == old.header(1)
        old.fails = True
        assert await endpoints.request("eth_getBlockByNumber", "0x1", False) is None
        assert await endpoints.request("eth_gasPrice") == young.url, "it stays in use"

    among([young, old], 1, scenario)


def test_when_a_contract_rejects_no_other_endpoint_is_asked() -> None:
    two = nodes(2)
    two[0].answer = "revert"

    async def scenario(endpoints: EndpointPool) -> None:
        with pytest.raises(RpcRefusedError):
            await endpoints.request("eth_estimateGas", {})
        assert two[1].asked == 0

    among(two, 1, scenario)


def test_a_rejection_by_the_contract_is_an_answer_that_is_voted_on_too() -> None:
    three = nodes(3)
    three[0].answer = three[2].answer = "revert"

    async def scenario(endpoints: EndpointPool) -> None:
        with pytest.raises(RpcRefusedError) as refused:
            await call(endpoints)
        assert refused.value.is_revert
        assert [member.reason for member in endpoints.members] == [None, Reason.ENDPOINTS_DISAGREE, None]

    among(three, 2, scenario)


@given(st.lists(st.sampled_from(["truth", "lie", "silence", "revert"]), min_size=3, max_size=5))
def test_pool_returns_only_the_majority_response(says: list[str]) -> None:
    found = [
        Node(f"http://node-{index}", answer=reply, fails=reply == "silence")
        for index, reply in enumerate(says)
    ]
    quorum = len(says) // 2 + 1
    told = max(set(says) - {"silence"}, key=says.count, default="silence")

    async def scenario(endpoints: EndpointPool) -> None:
        try:
            answer = (await call(endpoints)).split()[0]
        except RpcRefusedError:
            answer = "revert"
        except ChainError:
            assert max(says.count(reply) for reply in ("truth", "lie", "revert")) < quorum
            return
        assert answer == told
        assert says.count(told) >= quorum
        for member, said in zip(endpoints.members, says, strict=True):
            assert (member.reason is Reason.ENDPOINTS_DISAGREE) == (said not in (told, "silence"))

    among(found, quorum, scenario)


def test_failing_endpoint_backs_off_and_a_recovered_one_returns() -> None:
    two = nodes(2)
    two[0].fails = True

    async def scenario(endpoints: EndpointPool) -> None:
        for _ in range(600):
            assert await endpoints.request("eth_gasPrice") == two[1].url
            # Whoever is in use is kept; so the other is asked only if this one fails.
            two[1].fails = True
            with pytest.raises(ChainError):
                await endpoints.request("eth_gasPrice")
            two[1].fails = False
            await asyncio.sleep(MAX_BACKOFF_S + 1.0)
            if two[0].asked > 20:
                break
        assert endpoints.members[0].unhealthy_until - asyncio.get_running_loop().time() <= MAX_BACKOFF_S
        two[0].fails, two[1].fails = False, True
        await asyncio.sleep(MAX_BACKOFF_S)
        assert await endpoints.request("eth_gasPrice") == two[0].url
        assert endpoints.members[0].failures == 0

    among(two, 1, scenario)


def test_many_requests_that_fail_at_one_moment_set_an_endpoint_aside_for_a_moment() -> None:
    """Where the other one is down, nothing would be answered for longer than that."""
    well, down = two = nodes(2)
    well.takes_s, down.takes_s, down.fails = 0.1, 10.0, True

    async def scenario(endpoints: EndpointPool) -> None:
        await endpoints.request("eth_gasPrice")
        well.fails = True
        many = [asyncio.create_task(endpoints.request("eth_gasPrice")) for _ in range(30)]
        await asyncio.sleep(0.2)
        well.fails = False
        await asyncio.sleep(2 * INITIAL_BACKOFF_S)
        async with asyncio.timeout(1.0):
            assert await endpoints.request("eth_gasPrice") == well.url
        await asyncio.gather(*many, return_exceptions=True)

    among(two, 1, scenario)


def test_who_is_far_behind_is_set_aside_until_it_has_caught_up() -> None:
    two = nodes(2)
    two[0].head = 90

    async def scenario(endpoints: EndpointPool) -> None:
        assert (await endpoints.request("eth_getBlockByNumber", "latest", False))["number"] == hex(100)
        assert endpoints.members[0].reason is Reason.ENDPOINT_LAGS
        two[0].head = 100
        await asyncio.sleep(HEAD_COMPARISON_INTERVAL_S + 1)
        await endpoints.request("eth_getBlockByNumber", "latest", False)
        assert endpoints.members[0].reason is None

    among(two, 1, scenario)


@pytest.mark.parametrize(
    ("block_time_s", "settings", "tolerated", "too_many"),
    [
        (12, {}, 5, 6),
        (2, {}, 5, 6),
        (0.2, {}, 50, 55),
        (0.2, {"max_lag_blocks": 5}, 5, 6),
        (0.2, {"max_lag_blocks": 1}, 1, 2),
        (0.2, {"max_lag_s": 3}, 15, 20),
        (12, {"max_lag_s": 3}, 1, 2),
    ],
)
def test_allowed_lag_follows_the_block_time(
    block_time_s: float, settings: dict[str, int], tolerated: int, too_many: int
) -> None:
    config = ConnectionConfig.model_validate({"rpc_url": "http://node", "chain_id": CHAIN, **settings})
    first, second = (Node(f"http://node-{index}", 104, block_time_s=block_time_s) for index in range(2))

    async def scenario(endpoints: EndpointPool) -> None:
        endpoints.max_lag = config.max_lag
        second.head = first.head - tolerated
        await endpoints.request("eth_getBlockByNumber", "latest", False)
        assert await call(endpoints) == f"truth at a{second.head}"
        second.head = first.head - too_many
        await asyncio.sleep(HEAD_COMPARISON_INTERVAL_S + 1)
        await endpoints.request("eth_getBlockByNumber", "latest", False)
        assert endpoints.members[1].reason is Reason.ENDPOINT_LAGS

    among([first, second], 2, scenario)


def test_endpoint_that_switches_chain_is_marked_unhealthy_and_its_response_discarded() -> None:
    two = nodes(2)

    async def scenario(endpoints: EndpointPool) -> None:
        await endpoints.check()
        assert await endpoints.request("eth_getTransactionCount") == two[0].url
        two[0].chain_id = 1
        with pytest.raises(ChainError) as refused:
            await endpoints.request("eth_chainId")
        assert refused.value.reason is Reason.WRONG_CHAIN
        assert await endpoints.request("eth_chainId") == hex(CHAIN)
        assert await endpoints.request("eth_getTransactionCount") == two[1].url
        two[0].chain_id, two[1].chain_id = CHAIN, 1
        await asyncio.sleep(HEAD_COMPARISON_INTERVAL_S + 1)
        await endpoints.request("eth_getBlockByNumber", "latest", False)
        assert await endpoints.request("eth_getTransactionCount") == two[0].url

    among(two, 1, scenario)


def test_of_three_one_that_claims_to_be_far_ahead_unseats_nobody() -> None:
    three = nodes(3)
    three[2].head = 10**6

    async def scenario(endpoints: EndpointPool) -> None:
        assert (await endpoints.request("eth_getBlockByNumber", "latest", False))["number"] == hex(100)
        assert all(member.reason is None for member in endpoints.members)

    among(three, 1, scenario)


@pytest.mark.parametrize(
    ("fallbacks", "quorum", "wrong"),
    [
        (("http://b",), 3, "needs at least that many endpoints"),
        (("http://b", "http://c", "http://d"), 2, "more than half"),
        (("http://a",), 1, "duplicate endpoint"),
    ],
)
def test_a_quorum_that_cannot_be_is_rejected(fallbacks: tuple[str, ...], quorum: int, wrong: str) -> None:
    with pytest.raises(ValueError, match=wrong):
        ChainConfig(
            rpc_url="http://a",
            fallback_rpc_urls=fallbacks,
            quorum=quorum,
            chain_id=1,
            state_machine="0x" + "aa" * 20,
        )


@pytest.mark.parametrize(
    "url",
    [
        "rpc.example.org/v3/s3cr3t",
        "//rpc.example.org/v3/s3cr3t",
        "wss:/rpc.example.org/v3/s3cr3t",
        "https://[s3cr3t",
        "https://rpc..example.org/v3/s3cr3t",
    ],
)
@pytest.mark.parametrize("setting", ["rpc_url", "fallback_rpc_urls", "eigenlayer"])
def test_invalid_endpoint_url_is_rejected_at_startup(setting: str, url: str) -> None:
    """Out of reach for ever, it would have a node started again and again. It may hold a key, and is not shown."""
    wrong = {"rpc_url": url, "fallback_rpc_urls": ("http://b", url), "eigenlayer": {"rpc_url": url}}[setting]
    settings = {"rpc_url": "http://a", "chain_id": 1, "state_machine": "0x" + "aa" * 20, setting: wrong}
    with pytest.raises(ValidationError) as caught:
        ChainConfig.model_validate(settings)
    (problem,) = caught.value.errors()
    assert problem["msg"].startswith("Value error, expected a URL like https://rpc.example.org or wss://")
    assert "s3cr3t" not in problem["msg"]


JSON = st.recursive(
    st.none()
    | st.booleans()
    | st.integers(-1, 2**70)
    | st.text(max_size=8)
    | st.sampled_from(["0x5", "0xzz"]),
    lambda inner: (
        st.lists(inner, max_size=3)
        | st.dictionaries(st.sampled_from(["number", "hash", "topics", "x"]), inner, max_size=3)
    ),
    max_leaves=6,
)


@dataclass(slots=True)
class Babbler:
    """Says anything, but knows its chain."""

    url: str
    says: list[Any]

    async def request(self, method: str, *_parameters: Any) -> Any:
        return hex(CHAIN) if method == "eth_chainId" else self.says.pop() if self.says else None


@given(st.lists(st.lists(JSON, max_size=4), min_size=2, max_size=3), st.integers(1, 2))
def test_whatever_endpoints_make_up_is_an_answer_or_a_chain_error(says: list[list[Any]], quorum: int) -> None:
    async def main() -> None:
        members = tuple(Endpoint(Babbler(f"http://b-{index}", reply)) for index, reply in enumerate(says))
        endpoints = EndpointPool(members, CHAIN, quorum)
        for method, parameters in (
            ("eth_getBlockByNumber", ("latest", False)),
            ("eth_call", ({"to": "0x"}, "latest")),
            ("eth_getLogs", ({"toBlock": "0x5", "topics": []},)),
            ("eth_getLogs", ({"toBlock": "0x5"},)),
            ("eth_sendRawTransaction", ("0x",)),
        ):
            with suppress(ChainError):
                await endpoints.request(method, *parameters)

    run_simulated(main, 0)
