"""Views that a contract may lack, and what is recognized with them. An endpoint's failure is never "no such view"."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from importlib import resources
from typing import Any

import pytest

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.timelock import Timelock
from hourglass.chain.encoding.codec import declare_functions, load_contract
from hourglass.chain.endpoints.rpc import RateLimitedError, RpcRefusedError
from hourglass.chain.fees.tokens import read_currency
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.consumer_kinds import ConsumerKind, identify_consumer
from hourglass.extensions.delivery.contracts.guards import read_guard
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ChainId

AT = Address(b"\x01" * 20)
VIEWS = declare_functions("single()(uint256)", "pair(uint8)(uint256,bool)")
REVERT = RpcRefusedError({"code": 3, "message": "execution reverted"})
ENDPOINT_FAILURES = (
    RpcRefusedError({"code": -32000, "message": "missing trie node"}),
    RpcRefusedError({"code": -32000, "message": "out of gas"}),
    RpcRefusedError({"code": -32601, "message": "the method eth_call does not exist"}),
    RateLimitedError("too many requests"),
    ChainError(Reason.CHAIN_UNREACHABLE),
    "",
    "0xzz",
    None,
)


@dataclass
class Endpoint:
    respond: Callable[[bytes], object]
    url: str = "http://endpoint.invalid"

    async def request(self, _method: str, *parameters: Any) -> Any:
        response = self.respond(bytes.fromhex(parameters[0]["data"][2:]))
        if isinstance(response, Exception):
            raise response
        return response


def chain_with(respond: Callable[[bytes], object]) -> EvmChain:
    return EvmChain(Endpoint(respond), ChainId(1), AT, load_contract("WorkflowStateMachine"))


async def test_one_value_is_returned_bare_and_several_as_a_tuple() -> None:
    chain = chain_with(lambda _: "0x" + "00" * 64)
    assert await chain.view_or_none(VIEWS, AT, "single") == 0
    assert await chain.view_or_none(VIEWS, AT, "pair", 1) == (0, False)
    with pytest.raises(ValueError, match="uint8"):
        await chain.view_or_none(VIEWS, AT, "pair", 256)


@pytest.mark.parametrize(
    "response",
    [REVERT, RpcRefusedError({"code": -32000, "message": "invalid opcode: INVALID"}), "0x", "0x01"],
)
async def test_a_revert_or_other_return_data_gives_none(response: object) -> None:
    assert await chain_with(lambda _: response).view_or_none(VIEWS, AT, "single") is None


async def test_a_required_view_that_reverts_names_its_contract_and_function() -> None:
    with pytest.raises(RevertedError, match=f"{AT} reverted on single"):
        await chain_with(lambda _: REVERT).view(VIEWS, AT, "single")


@pytest.mark.parametrize("read", [identify_consumer, read_currency, read_guard, Timelock.find])
async def test_an_endpoint_failure_raises(read: Any) -> None:
    for failure in ENDPOINT_FAILURES:
        with pytest.raises(ChainError) as raised:
            await read(chain_with(lambda _, response=failure: response), AT)  # type: ignore[misc]
        assert not isinstance(raised.value, RevertedError)
        assert raised.value.reason is not Reason.CONTRACT_MISSING


@pytest.mark.parametrize(
    ("kind", "names"),
    [
        (ConsumerKind.KEYED_FEED, "KeyedFeed"),
        (ConsumerKind.KEYED_FEED_ADAPTER, "KeyedFeedAdapter"),
        (ConsumerKind.STREAM_FEED, "StreamFeed StreamFeedWithLimits GuardedStreamFeed"),
        (ConsumerKind.PRICE_FEED, "PriceFeed RemotePriceFeed GuardedPriceFeed"),
        (ConsumerKind.FIXED_CALL, "FixedCall RemoteFixedCall GuardedFixedCall"),
        (ConsumerKind.WORKFLOW_STARTER, "WorkflowStarter RemoteWorkflowStarter"),
        (ConsumerKind.OTHER, "Freezer GuardedTreasury GuardedUpkeep"),
        (None, "TimedSchedule Deliveries TrustPolicy"),
    ],
)
async def test_bundled_contracts_are_identified_by_their_views(kind: ConsumerKind | None, names: str) -> None:
    for name in names.split():
        package = resources.files("hourglass")
        file = package.joinpath("chain", "abi", f"{name}.json")
        if not file.is_file():
            file = package.joinpath("templates", "contracts", "consumers", f"{name}.json")
        abi = json.loads(file.read_bytes())["abi"]
        views = [entry["name"] for entry in abi if entry["type"] == "function" and not entry["inputs"]]
        responses = {keccak(f"{view}()".encode())[:4]: "0x" + "00" * 32 for view in views}
        chain = chain_with(lambda call, known=responses: known.get(call, REVERT))  # type: ignore[misc]
        assert await identify_consumer(chain, AT) is kind, name
