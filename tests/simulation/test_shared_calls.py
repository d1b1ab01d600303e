"""Phases of a timer's workflow that share a forwarder, on production nodes."""

import asyncio

import pytest
from simulation.test_timed_calls import FORWARDER, POOL, QUORUM, Target, mined, pass_time
from support.waiting import on_virtual_time

from hourglass import Call, Context, Workflow, not_, result_below
from hourglass.testing.network import memory_network

TERMS = {"timeout": "5m", "deliver_to": FORWARDER, "calls_expire": "5m"}


def build_branches(prices, pause_expires="5m"):
    workflow = Workflow("branches", **QUORUM)
    workflow.every("1m")

    @workflow.immediate(timeout="5m")
    async def price(ctx: Context) -> int:
        return prices[-1]

    branch, is_low = TERMS | {"after": [price], "skip_if_unmet": True}, result_below(price, 97)

    @workflow.conditional(when=is_low, **branch | {"calls_expire": pause_expires})
    async def pause(ctx: Context) -> Call:
        return POOL.pause()

    @workflow.conditional(when=not_(is_low), **branch)
    async def pay(ctx: Context) -> Call:
        return POOL.pay(1)

    return workflow, pause, pay


async def serve_both_branches(pause_expires, wait_s):
    """Certify `pause` and then `pay` while the target is closed, open it, and return the phases that act."""
    workflow, pause, pay = build_branches(prices := [90], pause_expires)
    async with memory_network(workflow, consumers={FORWARDER: (target := Target())}) as network:
        await network.completed(await network.execute(), pause)
        prices.append(100)
        await network.completed(await network.execute(), pay)
        await asyncio.sleep(1)
        network.ledger.advance(wait_s)
        target.is_open = True
        for _ in range(3):
            await pass_time(network, 12)
        blocks = network.ledger.stored_blocks(0, network.ledger.head.number)
        assert all(receipt.succeeded for block in blocks for receipt in block.receipts)
    return [workflow.phases[each.phase_index].name for each in mined(network)]


@on_virtual_time
async def test_of_two_branches_that_wait_together_only_the_newer_decision_acts():
    assert await serve_both_branches("5m", 12) == ["pay"]


@on_virtual_time
async def test_one_branch_expires_while_the_other_stays_owed():
    assert await serve_both_branches("never", 86_400) == ["pause"]


@pytest.mark.parametrize("is_pinned", [True, False])
@on_virtual_time
async def test_two_steps_of_one_execution_both_act_although_neither_saw_the_other(is_pinned):
    workflow = Workflow("steps", **QUORUM)
    workflow.every("1m")
    if not is_pinned:
        workflow.every("2m", payload=b"another")

    @workflow.immediate(**TERMS)
    async def pause(ctx: Context) -> Call:
        return POOL.pause()

    @workflow.immediate(after=[pause], **TERMS)
    async def pay(ctx: Context) -> Call:
        return POOL.pay(1) if is_pinned else POOL.pause()

    async with memory_network(workflow, consumers={FORWARDER: (target := Target())}) as network:
        await network.completed(await network.execute(), pay)
        target.is_open = True
        await pass_time(network, 12)
    assert sorted(each.phase_index for each in mined(network)) == [0, 1]
