"""Phases that wait for a contract's event, worked by a whole network: every handler is given the same one."""

from dataclasses import dataclass
from typing import Any

from support.waiting import eventually, on_virtual_time

from hourglass import Context, Workflow, any_of, chain_event, contract
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.network import MemoryNetwork, memory_network
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId
from messages.subjects import RESPONSES
from messages.types import Attestation

TOKEN = Address(b"\x70" * 20)
PAID = "Paid(uint256)"


def pay(network: MemoryNetwork, amount: int) -> None:
    """In a new block."""
    network.log(TOKEN, PAID, amount)


def signers(network: MemoryNetwork) -> set[Address]:
    """Who has signed a result by now."""
    return {
        message.operator
        for message in network._published_messages(RESPONSES.name)
        if isinstance(message, Attestation)
    }


def receipts() -> tuple[Workflow, Any]:
    workflow = Workflow("receipts")

    @workflow.conditional(operator_set=1, threshold="66.67%", timeout=600, when=chain_event(TOKEN, PAID))
    async def receipt(ctx: Context) -> str:
        (amount,) = ctx.awaited.args(PAID)
        return f"{amount} in block {ctx.awaited.block}"

    return workflow, receipt


@dataclass
class Forked(MemoryChain):
    """An endpoint on a branch of its own, on which the first payment never came."""

    async def logs_matching(
        self, emitter: Address, topics: tuple[bytes | None, ...], first: BlockNumber, last: BlockNumber
    ) -> Any:
        return (await MemoryChain.logs_matching(self, emitter, topics, first, last))[1:]


async def refused(network: MemoryNetwork, execution: ExecutionId) -> None:
    await eventually(lambda: "condition_unmet" in network.refusals(execution))


@on_virtual_time
async def test_the_handler_sees_the_event_that_its_phase_waited_for() -> None:
    workflow, receipt = receipts()
    async with memory_network(workflow) as network:
        pay(network, 1)  # before the phase began
        execution = await network.execute()
        await refused(network, execution)
        pay(network, 7)
        block = network.ledger.head.number
        pay(network, 8)
        assert await network.result(execution, receipt) == f"7 in block {block}"


@on_virtual_time
async def test_a_phase_that_waits_for_a_burn_ignores_other_transfers() -> None:
    token = contract(
        TOKEN, "event Sent(address indexed to, uint256 value); function supply() returns (uint256);"
    )
    workflow = Workflow("burns", operator_set=1, threshold="66.67%")

    @workflow.conditional(timeout=600, when=chain_event(token, token.Sent(to=bytes(20))))
    async def left(ctx: Context) -> int:
        assert ctx.awaited.emitter == str(token).lower()
        return int(await ctx.chain.read(token.supply()) - ctx.awaited.args(token.Sent).value)

    async with memory_network(workflow, chain={token: {"supply": 100}}) as network:
        execution = await network.execute()
        await refused(network, execution)
        network.log(token, token.Sent, token, 1)
        network.log(token, token.Sent, bytes(20), 7)
        assert await network.result(execution, left) == 93


@on_virtual_time
async def test_an_event_is_found_by_any_of_its_arguments() -> None:
    """Also by one that is not indexed, and by a limit that an earlier phase gave."""
    workflow = Workflow("large-payments")

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=60)
    async def limit(ctx: Context) -> int:
        return int(ctx.payload)

    @workflow.conditional(
        operator_set=1, threshold="66.67%", timeout=600,
        when=chain_event(TOKEN, "Paid(uint256 amount)", where=lambda amount: amount % 2 == 1),
    )  # fmt: skip
    async def odd(ctx: Context) -> int:
        return int(ctx.awaited.args(PAID)[0])

    @workflow.conditional(
        after=[limit], operator_set=1, threshold="66.67%", timeout=600,
        when=lambda ctx: any_of(
            chain_event(TOKEN, PAID, where=lambda amount: amount == 300),
            chain_event(TOKEN, PAID, where=lambda amount: amount > ctx.result(limit)),
        ),
    )  # fmt: skip
    async def large(ctx: Context) -> int:
        return int(ctx.awaited.args(PAID)[0])

    async with memory_network(workflow) as network:
        execution = await network.execute(b"1000")
        await eventually(lambda: network.status(execution, large.index) is PhaseStatus.ACTIVE)
        await refused(network, execution)
        for amount in (4, 7, 998, 1_002, 300, 2_000):
            pay(network, amount)
        assert await network.result(execution, odd) == 7
        assert await network.result(execution, large) == 1_002


@on_virtual_time
async def test_an_operator_that_sees_another_event_is_outvoted() -> None:
    workflow, receipt = receipts()
    async with memory_network(workflow) as network:
        await eventually(lambda: len(network.agent_nodes) == len(network.operators))
        forked = network.agent_nodes[network.operators[2]]
        forked.io.reader.chain = Forked(network.ledger)
        execution = await network.execute()
        await refused(network, execution)
        pay(network, 7)
        pay(network, 8)
        assert (await network.result(execution, receipt)).startswith("7 ")


@on_virtual_time
async def test_without_a_quorum_for_one_event_the_next_attempt_waits_for_a_new_one() -> None:
    workflow = Workflow("receipts")

    @workflow.conditional(
        operator_set=1, threshold="66.67%", timeout=60, when=chain_event(TOKEN, PAID), attempts=2
    )
    async def receipt(ctx: Context) -> int:
        (amount,) = ctx.awaited.args(PAID)
        assert isinstance(amount, int)
        return amount

    async with memory_network(workflow) as network:
        await eventually(lambda: len(network.agent_nodes) == len(network.operators))
        forked = network.agent_nodes[network.operators[0]]
        forked.io.reader.chain = Forked(network.ledger)  # it alone has 40 % of the stake
        execution = await network.execute()
        await refused(network, execution)
        pay(network, 7)
        pay(network, 8)
        await eventually(lambda: signers(network) == set(network.operators))
        forked.io.reader.chain = network.chain
        network.ledger.advance(61)
        await eventually(lambda: network.attempt(execution, 0) == 2)
        assert network.status(execution, 0) is PhaseStatus.ACTIVE
        pay(network, 9)
        assert await network.result(execution, receipt) == 9
