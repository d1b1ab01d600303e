"""`ctx.chain` in a handler's process, which forwards its reads to the agent."""

from functools import partial
from typing import Any

import pytest

from hourglass import Call, ChainReader, ChainReadError, Context, ContractError, Workflow
from hourglass.reasons import Reason
from hourglass.runtime.remote_reads import RemoteChainSource, serve_chain_read
from hourglass.testing.handlers import context_for
from hourglass.workflow.abi_signatures import parse_function_signature
from hourglass.workflow.identifiers import Address

POOL, BASE = Address(b"\x70" * 20), 8453
DEBT = "debt(uint256)(uint256)"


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


async def test_every_reader_has_the_header_of_its_block() -> None:
    chain = remote(chains={BASE: {}}, block=7, time=1_790_000_000)
    for reader in (chain, await chain.on(BASE)):
        header = await reader.header()
        assert (header.number, header.time, len(header.hash)) == (7, 1_790_000_000, 32)
