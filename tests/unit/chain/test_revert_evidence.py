"""An endpoint's failure is never a contract's answer, whatever its code."""

import asyncio
from math import inf
from unittest.mock import AsyncMock, Mock

import pytest

from agent.host.messages import decode_error, encode_error
from agent.reading.chain_reads import ChainReads
from agent.reading.read_point import ReadBlock, ReadPoint
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.endpoint_health import Endpoint
from hourglass.chain.endpoints.monotonic_reads import MonotonicReads
from hourglass.chain.endpoints.pool import EndpointPool
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.port import Block
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.schedules.contracts.client import _read_in_pages
from hourglass.operations.feeds.consumers import check_call_permission
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import Address

TARGET, BLOCK = Address(b"\x70" * 20), Block(5, b"\xab" * 32, bytes(32), 60)
HEADER = {"number": "0x5", "hash": "0x" + "ab" * 32, "parentHash": "0x" + "00" * 32, "timestamp": "0x3c"}
WORD = "0x" + "00" * 31 + "01"
MISSING_BLOCK = {
    "Alchemy": {"code": 3, "message": "Unknown block"},
    "dRPC": {"code": 26, "message": "Unknown block"},
    "geth": {"code": -32000, "message": "header not found"},
    "with the block's hash": {"code": -32001, "message": "Block not found", "data": HEADER["hash"]},
}
FAILURES = MISSING_BLOCK | {
    "a gateway's timeout": {"code": 3, "message": "Request timed out"},
    "geth's timeout": {"code": -32000, "message": "execution aborted (timeout = 5s)"},
    "Nethermind's code": {"code": -32015, "message": "No state available for block"},
    "an internal error": {"code": -32003, "message": "internal error"},
}
REVERTS = {
    "no data": {"code": 3, "message": "execution reverted"},
    "a contract's words": {"code": 3, "message": "execution reverted: unknown block"},
    "only a reason": {"code": 3, "message": "block not found", "data": "0x08c379a0" + "00" * 96},
    "Nethermind": {"code": -32015, "message": "VM execution error.", "data": "revert"},
    "Hardhat": {"code": -32603, "message": "Error: Transaction reverted without a reason string"},
}


def each_of(errors):
    return pytest.mark.parametrize("error", errors.values(), ids=errors)


def failing(error, times=inf):
    """Return an endpoint whose first calls, estimates and log queries fail."""

    async def request(method, *_):
        nonlocal times
        if method in ("eth_chainId", "eth_getBlockByNumber"):
            return "0x1" if method == "eth_chainId" else HEADER
        if (times := times - 1) >= 0:
            raise RpcRefusedError(error)
        return [] if method == "eth_getLogs" else WORD

    return Mock(
        spec=["url", "request"], url="https://provider.invalid", request=AsyncMock(side_effect=request)
    )


def chain_on(rpc):
    return EvmChain(rpc, 1, TARGET, load_contract("WorkflowStateMachine"))


@each_of(FAILURES)
def test_a_handler_gets_the_contracts_answer_after_a_failure(error):
    async def main():
        reads = ChainReads(ReadPoint(chain_on(failing(error, 1)), ReadBlock(5, 60), known_header=BLOCK), inf)
        assert await reads.call(TARGET, b"") == bytes.fromhex(WORD[2:])

    run_simulated(main, seed=1)
    assert not decode_error(encode_error(RpcRefusedError(error))).is_revert


@each_of(FAILURES)
async def test_a_node_fails_over(error):
    pool = EndpointPool((Endpoint(failing(error)), Endpoint(failing(error, 0))), 1)
    assert await chain_on(pool).call_at_block(TARGET, b"", BLOCK) == bytes.fromhex(WORD[2:])


@each_of(FAILURES)
async def test_no_caller_draws_a_conclusion_about_the_contract(error):
    chain = chain_on(failing(error))
    for read in (
        chain.view_or_none(chain.machine, TARGET, "feeVault"),
        chain.estimate_gas(CallContract(TARGET, b""), TARGET),
        check_call_permission(chain, TARGET, TARGET, b"", "pause()"),
    ):
        (raised,) = await asyncio.gather(read, return_exceptions=True)
        assert isinstance(raised, ChainError)
        assert not isinstance(raised, RevertedError)


@each_of(MISSING_BLOCK)
async def test_a_schedule_is_not_left_out_for_a_missing_block(error):
    chain = chain_on(failing(error))
    with pytest.raises(ChainError):
        await _read_in_pages(lambda _: chain.call(TARGET, b""), [TARGET])


@each_of(MISSING_BLOCK)
def test_a_command_waits_for_a_lagging_node(error):
    async def main():
        chain = chain_on(MonotonicReads(failing(error, 2)))
        assert await chain.view_or_none(chain.machine, TARGET, "feeVault") is not None
        assert await MonotonicReads(failing(error, 2)).request("eth_getLogs", {"toBlock": "0x5"}) == []

    run_simulated(main, seed=1)


@each_of(REVERTS)
async def test_a_revert_is_the_contracts_answer(error):
    chain = chain_on(failing(error))
    assert await chain.view_or_none(chain.machine, TARGET, "feeVault") is None
    assert decode_error(encode_error(RpcRefusedError(error))).is_revert
