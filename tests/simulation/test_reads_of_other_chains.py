"""Handlers that read chains other than the source chain."""

from contextlib import suppress
from typing import Any

import pytest
from support.waiting import on_virtual_time

from agent.reading.read_limits import MAX_READS
from hourglass import ChainReadError, Context, Workflow, median
from hourglass.errors import DefinitionError
from hourglass.reasons import Reason
from hourglass.testing.handlers import context_for
from hourglass.testing.network import memory_network

TOKEN, SUPPLY = "0x" + "70" * 20, "totalSupply()(uint256)"
CHAINS: Any = {10: {TOKEN: {SUPPLY: 3}}, 8453: {TOKEN: {SUPPLY: 5, "Paid(uint256)": [(7,)]}}}
COMMON: Any = {"operator_set": 1, "threshold": "66.67%", "timeout": 60}
supply = Workflow("supply", chains=[8453, 10, 137])


@supply.coordination(reduce=median, **COMMON)
async def observed(ctx: Context) -> int:
    with suppress(ChainReadError):
        return (await ctx.chain.on(137)).block
    return int(await (await ctx.chain.on(10)).call(TOKEN, SUPPLY))


@supply.immediate(after=[observed], **COMMON)
async def total(ctx: Context) -> list[int]:
    optimism, base = await ctx.chain.on(10), await ctx.chain.on(8453)
    (paid,) = await base.events(TOKEN, "Paid(uint256)", within="1h")
    amounts = [await chain.call(TOKEN, SUPPLY) for chain in (optimism, base)]
    return [*amounts, paid.args()[0], ctx.chain.time - base.time]


@on_virtual_time
async def test_operators_agree_on_what_they_read_on_two_chains() -> None:
    async with memory_network(supply, chains=CHAINS) as network:
        execution = await network.execute()
        assert await network.result(execution, observed) == 3
        assert await network.result(execution, total) == [3, 5, 7, 0]


@on_virtual_time
async def test_ticks_read_the_head_of_another_chain() -> None:
    workflow = Workflow("ticking", chains=[10])

    @workflow.continuous(interval=1, updates=1, reduce=median, **COMMON)
    async def ticks(ctx: Context) -> int:
        chain = await ctx.chain.on(10)
        assert chain.time > ctx.chain.time
        return int(await chain.call(TOKEN, SUPPLY))

    async with memory_network(workflow, chains={10: CHAINS[10]}) as network:
        execution = await network.execute()
        network.ledger.advance(1)
        assert list((await network.result(execution, ticks)).values.values()) == [3]


@on_virtual_time
async def test_a_handler_alone_reads_the_mock_chains() -> None:
    context = context_for(total, chains=CHAINS)
    for _ in range(MAX_READS):  # each call has its own limit
        assert await total.handler(context) == [3, 5, 7, 0]
    with pytest.raises(ValueError, match="declares"):
        context_for(total, chains={1: {}})


@pytest.mark.parametrize(
    ("chain_id", "reason"), [(1, Reason.CHAIN_NOT_DECLARED), (137, Reason.ENDPOINT_MISSING)]
)
@on_virtual_time
async def test_unavailable_chain_counts_as_a_failed_read(chain_id: int, reason: Reason) -> None:
    source = context_for(total, chains=CHAINS).chain
    with pytest.raises(ChainReadError):
        await (await source.on(10)).on(chain_id)
    assert [failure.reason for failure in source.failures] == [reason]


@pytest.mark.parametrize("chains", [8453, ["https://base.example.org/key"], [0], [True], [2**53]])
def test_invalid_chains_are_rejected(chains: Any) -> None:
    with pytest.raises(DefinitionError) as raised:
        Workflow("invalid", chains=chains)
    assert "example.org" not in str(raised.value)
