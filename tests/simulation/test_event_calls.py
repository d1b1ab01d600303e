"""Calls that events start, on production nodes: a response is a decision, and a payout is owed."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import pytest
from support.waiting import on_virtual_time

from hourglass import Call, Context, Workflow, contract
from hourglass.testing.network import memory_network
from hourglass.workflow.identifiers import Address

FORWARDER = Address(b"\xf0" * 20)
POOL = contract("0x" + "11" * 20, abi="event Drained(uint256 id); function serve(uint256 id);")
HOUR, DAY = 3_600, 86_400


@dataclass
class Target:
    """Accepts every call while it is open, like a payment."""

    is_open: bool = True
    stuck: tuple = ()
    served: list = field(default_factory=list)

    def __call__(self, delivered):
        if not self.is_open or (id := int.from_bytes(delivered.value.data[4:])) in self.stuck:
            raise RuntimeError("EnforcedPause")
        self.served.append(id)


@asynccontextmanager
async def serving(target, calls_expire):
    """Yield the network, and a function that emits events and waits for their results."""
    workflow = Workflow("responder", operator_set=1, threshold="66.67%")
    workflow.on_event(POOL, POOL.Drained)

    @workflow.immediate(timeout="5m", deliver_to=FORWARDER, calls_expire=calls_expire)
    async def serve(ctx: Context) -> Call:
        return POOL.serve(ctx.event.args(POOL.Drained).id)

    async with memory_network(workflow, consumers={FORWARDER: target}) as network:

        async def emit(*ids):
            executions = [await network.execute_on(POOL, POOL.Drained, id) for id in ids]
            for execution in executions:
                await network.completed(execution, serve)
            await asyncio.sleep(1)

        yield network, emit


async def pass_time(network, seconds):
    network.ledger.advance(seconds)
    await asyncio.sleep(30)


@on_virtual_time
async def test_two_responses_to_one_need_act_once_and_another_need_acts_too():
    async with serving(target := Target(is_open=False), "5m") as (network, emit):
        await emit(1, 1, 2, 1)
        target.is_open = True
        await pass_time(network, 60)
        assert sorted(target.served) == [1, 2]
        await emit(1)
        assert sorted(target.served) == [1, 1, 2]


@pytest.mark.parametrize(("calls_expire", "served"), [("5m", []), (None, [1])])
def test_a_response_does_not_act_hours_later_unless_its_phase_states_nothing(calls_expire, served):
    @on_virtual_time
    async def run():
        async with serving(target := Target(is_open=False), calls_expire) as (network, emit):
            await emit(1)
            network.ledger.advance(6 * HOUR)
            target.is_open = True
            await pass_time(network, 12)
            assert target.served == served

    run()


@on_virtual_time
async def test_equal_payouts_wait_for_days_and_across_a_restart_and_each_acts_once():
    async with serving(target := Target(is_open=False, stuck=(3,)), "never") as (network, emit):
        await emit(3, 1, 1, 2)
        await pass_time(network, 20 * DAY)
        await network.restart_aggregators()
        await pass_time(network, 20 * DAY)
        target.is_open = True
        await pass_time(network, 12)
        assert sorted(target.served) == [1, 1, 2]
