"""Conditions that a function of the Context gives, worked by a whole network."""

from typing import Any

import pytest
from eth_hash.auto import keccak
from support.waiting import eventually, on_virtual_time

from hourglass import (
    Condition,
    Context,
    Workflow,
    at_time,
    chain_event,
    delivered,
    median,
    price_above,
    result_above,
)
from hourglass.testing.network import MemoryNetwork, memory_network
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import Address, ExecutionId

VOTE_S = 3_600
PAID = "Paid(uint256)"


async def refused(network: MemoryNetwork, execution: ExecutionId, reason: str = "condition_unmet") -> None:
    await eventually(lambda: reason in network.refusals(execution))


@on_virtual_time
async def test_each_proposal_has_a_deadline_of_its_own() -> None:
    gov = Workflow("governance")

    @gov.immediate(operator_set=1, threshold="66.67%", timeout=60)
    async def proposal(ctx: Context) -> int:
        return int(ctx.payload)

    @gov.conditional(
        after=[proposal],
        operator_set=1,
        threshold="66.67%",
        timeout=7_200,
        when=lambda ctx: at_time(ctx.result(proposal)),
    )
    async def count(ctx: Context) -> str:
        return f"counted at {ctx.result(proposal)}"

    async with memory_network(gov) as network:
        ends = network.ledger.head.timestamp + VOTE_S
        first = await network.execute(str(ends).encode())
        second = await network.execute(str(ends + 600).encode())
        await refused(network, first)
        await refused(network, second)
        network.ledger.advance(VOTE_S)
        assert await network.result(first, count) == f"counted at {ends}"
        assert network.status(second, count.index) is PhaseStatus.ACTIVE
        network.ledger.advance(600)
        assert await network.result(second, count) == f"counted at {ends + 600}"


@on_virtual_time
async def test_one_workflow_waits_for_any_token_and_an_async_function_may_give_the_condition() -> None:
    tokens = Workflow("any-token")

    async def paid(ctx: Context) -> Condition:
        assert await ctx.chain.balance(ctx.payload) > 0
        return chain_event(Address(ctx.payload), PAID)

    @tokens.conditional(operator_set=1, threshold="66.67%", timeout=600, when=paid)
    async def receipt(ctx: Context) -> bytes:
        return ctx.awaited.emitter

    async with memory_network(tokens) as network:
        mine, other = b"\x01" * 20, b"\x02" * 20
        execution = await network.execute(mine)
        await refused(network, execution)
        for token in (other, mine):
            network.ledger.emit_log(Address(token), [keccak(PAID.encode())], bytes(32))
        assert await network.result(execution, receipt) == mine


@on_virtual_time
async def test_a_watch_a_delivery_and_a_result_serve_such_conditions_as_any_others() -> None:
    desk, bank = Workflow("desk"), Address(b"\xba" * 20)
    acted: list[object] = []

    @desk.coordination(operator_set=1, threshold="66.67%", timeout=60, reduce=median, deliver_to=bank)
    async def limit(ctx: Context) -> int:
        return 5

    async def seen(ctx: Context) -> int:
        return 6

    @desk.conditional(
        after=[limit], operator_set=1, threshold="66.67%", timeout=60, watch=seen,
        when=lambda ctx: price_above(ctx.result(limit)),
    )  # fmt: skip
    async def over(ctx: Context) -> bool:
        return True

    @desk.conditional(
        after=[limit], operator_set=1, threshold="66.67%", timeout=60, when=lambda ctx: delivered(limit)
    )
    async def told(ctx: Context) -> bool:
        return bool(acted)

    @desk.conditional(
        after=[limit], operator_set=1, threshold="66.67%", timeout=5, skip_if_unmet=True,
        when=lambda ctx: result_above(limit, ctx.result(limit)),
    )  # fmt: skip
    async def never(ctx: Context) -> int:
        return 1

    @desk.aggregation(after=[over, told, never], operator_set=1, threshold="66.67%", timeout=60)
    async def all_three(ctx: Context) -> str:
        return f"{ctx.result(over)} {ctx.result(told)} {ctx.has_result(never)}"

    async with memory_network(desk, consumers={bank: acted.append}) as network:
        execution = await network.execute()
        await eventually(
            lambda: all(
                network.status(execution, phase.index) is PhaseStatus.COMPLETED for phase in (over, told)
            )
        )
        await refused(network, execution)
        network.ledger.advance(6)
        assert await network.result(execution, all_three) == "True True False"


@pytest.mark.parametrize(
    ("when", "reason", "said"),
    [
        (lambda ctx: 5, "invalid_definition", "5 is not a condition"),
        (lambda ctx: at_time(int(ctx.payload)), "handler_failed", "ValueError"),
        (lambda ctx: at_time(-1), "handler_failed", "a time is -1"),
        (lambda ctx: price_above(5), "invalid_definition", "has no value to compare"),
        (lambda ctx: result_above(3, 5), "invalid_definition", "add that phase to `after`"),
    ],
)
@on_virtual_time
async def test_invalid_condition_is_rejected_with_its_reason(when: Any, reason: str, said: str) -> None:
    wrong = Workflow("wrong")

    @wrong.conditional(operator_set=1, threshold="66.67%", timeout=600, when=when)
    async def never(ctx: Context) -> int:
        return 1

    async with memory_network(wrong, weights=(1,)) as network:
        execution = await network.execute()
        await refused(network, execution, reason)
        assert said in network._describe_execution(execution)
