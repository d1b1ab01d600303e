"""A sample workflow, its client and its certificates, for tests of client programs on a real chain."""

from typing import Any

from support.chain.backends import ChainUnderTest

from hourglass import Context, Workflow, median
from hourglass.chain.client import EvmChain
from hourglass.client import Client, Execution
from hourglass.testing.chain_under_test import SET, TIMEOUT_S
from hourglass.workflow.encoding.value_codecs import INT

oracle = Workflow("oracle")


@oracle.coordination(operator_set=SET, threshold="66.67%", timeout=TIMEOUT_S, reduce=median)
async def agree(ctx: Context) -> int:
    return 5


@oracle.immediate(after=[agree], operator_set=SET, threshold="66.67%", timeout=TIMEOUT_S)
async def update(ctx: Context) -> str:
    return f"the price is {ctx.result(agree)}"


def url_of(world: ChainUnderTest) -> str:
    """Return the chain's HTTP endpoint."""
    assert isinstance(world.chain, EvmChain)
    return world.chain.rpc.url


def client_of(world: ChainUnderTest, rpc: Any = None, **settings: Any) -> Client:
    """Return a client for the admin's account, unless `settings` names another account."""
    given = {"account": world.admin, "poll_interval_s": 0.02} | settings
    return Client(rpc or url_of(world), str(world.chain.state_machine), **given)


async def certify(world: ChainUnderTest, execution: Execution, price: int = 4_998) -> None:
    """Complete the first phase."""
    await world.send(await world.build_result_submission(execution.id, agree.index, INT.encode(price)))
