"""Branches on production nodes."""

import asyncio

import pytest
from support.waiting import on_virtual_time

from hourglass import Call, Context, Workflow, at_time, contract, delivered
from hourglass.testing.fakes.chain.transitions import CallState
from hourglass.testing.network import memory_network
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.conditions.trigger_rules import evaluate_from_results

COVER = contract("0x" + "11" * 20, abi="function pay(uint256 mm); function reject();")
FORWARDER = "0x" + "f0" * 20
flow = Workflow("cover", operator_set=1, threshold="66.67%")


@flow.immediate(timeout="1m")
async def rain(ctx: Context) -> int:
    return int(ctx.payload)


@flow.when(rain > 50, calls_expire="never", deliver_to=FORWARDER)
async def pay(ctx: Context) -> Call:
    return COVER.pay(ctx.result(rain))


@flow.otherwise(pay)
async def dry(ctx: Context) -> str:
    return "dry" * 2_000


@flow.when(delivered(pay), timeout="1h")
async def audit(ctx: Context) -> str:
    return "paid"


@flow.when(lambda ctx: at_time(len(ctx.result(dry))), after=[dry], timeout="1h")
async def archive(ctx: Context) -> str:
    return "archived"


@flow.immediate(after=[audit, archive], timeout="1m")
async def close(ctx: Context) -> str:
    return ctx.result(audit) if ctx.has_result(audit) else ctx.result(archive)


def statuses(network, execution):
    return "".join(network.status(execution, phase.index).name[0] for phase in flow.phases)


@pytest.mark.parametrize(
    ("mm", "expected", "closed", "calls"),
    [(80, "CCSCSC", "paid", [COVER.pay(80)]), (10, "CSCSCC", "archived", [])],
)
@on_virtual_time
async def test_the_branch_that_is_not_taken_costs_no_wait(mm, expected, closed, calls):
    seen = []
    async with memory_network(flow, consumers={FORWARDER: seen.append}) as network:
        execution = await network.execute(b"%d" % mm)
        assert await network.result(execution, close, timeout_s=60) == closed
        assert statuses(network, execution) == expected
        assert [each.value for each in seen] == calls


@on_virtual_time
async def test_operators_refuse_what_an_earlier_state_machine_cannot_skip(monkeypatch):
    def decide_as_0_6_0(self, execution_id, index):
        execution, workflow = self.execution_and_workflow(execution_id, index)
        phase = workflow.definition.phases[index]
        words = [each for each in execution.results(phase.dependencies) if each[1] and len(each[1]) == 32]
        condition = phase.trigger_condition and decode(phase.trigger_condition, phase.dependencies)
        return evaluate_from_results(condition, words) if condition else None

    monkeypatch.setattr(CallState, "evaluate_condition", decide_as_0_6_0)
    gated = Workflow("gated", operator_set=1, threshold="66.67%")
    amount = gated.immediate(timeout="1m")(rain.handler)
    gate = gated.when(amount > 50)(audit.handler)
    payout = gated.immediate(after=[gate], timeout="1m")(archive.handler)
    async with memory_network(gated) as network:
        assert await network.result(await network.execute(b"80"), payout) == "archived"
        execution = await network.execute(b"10")
        await network.reached(execution, payout, "ACTIVE")
        await asyncio.sleep(5)
        network.ledger.advance(61)
        await network.reached(execution, payout, "SKIPPED")


@on_virtual_time
async def test_the_delivery_of_a_skipped_phase_is_not_awaited_in_a_workflow_without_when():
    old = Workflow("old", operator_set=1, threshold="66.67%")
    amount = old.immediate(timeout="1m")(rain.handler)
    options = {"skip_if_unmet": True, "timeout": "1h"}
    payout = old.conditional(after=[amount], when=amount > 50, deliver_to=COVER, **options)(dry.handler)
    check = old.conditional(after=[payout], when=delivered(payout), **options)(audit.handler)
    async with memory_network(old) as network:
        await network.reached(await network.execute(b"10"), check, "SKIPPED", timeout_s=10)
