"""Calls that a timer starts, and results that only resemble them, after their consumer has been paused."""

import asyncio
from dataclasses import dataclass, replace

import pytest
from simulation.console_visitor import open_memory_sources
from support.waiting import on_virtual_time

from hourglass import Call, Context, Workflow, chain_event, contract, price_below
from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.extensions.services.facts import DeclaredService
from hourglass.extensions.services.reader import ServiceReader
from hourglass.localnet.node_files import new_account
from hourglass.testing.network import ADMIN, memory_network
from hourglass.workflow.identifiers import Address

FORWARDER = Address(b"\xf0" * 20)
POOL = contract(
    "0x" + "11" * 20, abi="event Drained(uint256 id); function pause(); function pay(uint256 id);"
)
QUORUM = {"operator_set": 1, "threshold": "66.67%"}


class Target:
    def __init__(self, is_open=False):
        self.is_open, self.served = is_open, []

    def __call__(self, delivered):
        if not self.is_open:
            raise RuntimeError("paused")
        self.served.append(delivered.value)


async def pass_time(network, seconds):
    network.ledger.advance(seconds)
    await asyncio.sleep(30)


def mined(network):
    return network.ledger.latest_block.state.processed_results.get(FORWARDER, ())


def as_of_0_8_0(network):
    network.ledger.code[FORWARDER] = replace(network.ledger.code[FORWARDER], forwarder=None)


@pytest.mark.parametrize("cents", [2_100_000, 2_250_000], ids=["control", "looks like a call"])
def test_a_struct_for_an_own_consumer_is_not_a_call(cents):
    @dataclass(frozen=True)
    class Quote:
        cents: int
        round: int

    @on_virtual_time
    async def run():
        workflow = Workflow("quotes", **QUORUM)

        @workflow.immediate(timeout="5m", deliver_to=FORWARDER)
        async def quote(ctx: Context) -> Quote:
            return Quote(cents, ctx.chain.block)

        async with memory_network(workflow, consumers={FORWARDER: (target := Target())}) as network:
            for _ in range(2):
                await network.completed(await network.execute(), quote)
            await asyncio.sleep(1)
            target.is_open = True
            for _ in range(2):
                await pass_time(network, 12)
        assert len(mined(network)) == 2

    run()


@on_virtual_time
async def test_timed_payments_through_a_forwarder_of_0_8_0_all_act():
    workflow = Workflow("payroll", **QUORUM)
    workflow.every("1m")

    @workflow.immediate(timeout="5m", deliver_to=FORWARDER)
    async def pay(ctx: Context) -> Call:
        return POOL.pay(7)

    async with memory_network(workflow, consumers={FORWARDER: (target := Target())}) as network:
        as_of_0_8_0(network)
        async for execution in start_as_a_trusted_starter(network, 2):
            await network.completed(execution, pay)
        await asyncio.sleep(1)
        await network.restart_aggregators()  # both results now wait in order, as after an outage
        target.is_open = True
        await pass_time(network, 12)
    assert [each.execution_number for each in mined(network)] == [1, 2]


@pytest.mark.parametrize("is_old", [True, False], ids=["control: 0.8.0", "new forwarder"])
def test_a_call_for_an_event_an_hour_after_the_last_action_acts(is_old):
    @on_virtual_time
    async def run():
        workflow = Workflow("waiter", **QUORUM)
        workflow.every("1m")

        @workflow.conditional(when=chain_event(POOL, POOL.Drained), timeout="1d", deliver_to=FORWARDER)
        async def pay(ctx: Context) -> Call:
            return POOL.pay(ctx.chain.block)

        async with memory_network(workflow, consumers={FORWARDER: (target := Target())}) as network:
            if is_old:
                as_of_0_8_0(network)
            first = await network.execute()
            network.log(POOL, POOL.Drained, 1)
            await network.completed(first, pay)
            second = await network.execute()  # the timer, just before the delivery
            target.is_open = True
            await pass_time(network, 12)
            assert len(mined(network)) == 1
            await pass_time(network, 3_600)
            network.log(POOL, POOL.Drained, 2)
            await network.completed(second, pay)
            await pass_time(network, 12)
        assert len(mined(network)) == 2

    run()


@on_virtual_time
async def test_the_newest_of_two_waiting_decisions_is_the_one_in_effect():
    workflow = Workflow("rate", **QUORUM)
    workflow.every("1m")
    rates = [1]

    @workflow.immediate(timeout="5m", deliver_to=FORWARDER)
    async def set_rate(ctx: Context) -> Call:
        return POOL.pay(rates[0])

    async with memory_network(workflow, consumers={FORWARDER: (target := Target())}) as network:
        await network.completed(await network.execute(), set_rate)
        rates[0] = 2
        await network.completed(await network.execute(), set_rate)
        await asyncio.sleep(1)
        await network.restart_aggregators()  # both results now wait in order, as after an outage
        target.is_open = True
        await pass_time(network, 12)
    assert mined(network)[-1].result[-1] == 2


async def start_as_a_trusted_starter(network, count):
    account = new_account()
    network.ledger.change_state(starters=frozenset({(ADMIN.address, account.address)}))
    sender, call = TransactionSender(network.chain, account), ExecuteWorkflow(network.workflow_id, b"")
    for _ in range(count):
        yield (await sender.send(call)).events[0].event.execution_id


@on_virtual_time
async def test_orders_that_wait_together_all_reach_an_own_consumer():
    workflow, prices = Workflow("buyer", **QUORUM), [100]
    workflow.every("1d", overlap="start")

    async def look(ctx: Context) -> int:
        return prices[0]

    @workflow.conditional(when=price_below(97), watch=look, timeout="7d", deliver_to=FORWARDER)
    async def buy(ctx: Context) -> int:
        return ctx.chain.block

    async with memory_network(workflow) as network:
        executions = [each async for each in start_as_a_trusted_starter(network, 3)]
        await pass_time(network, 600)
        prices[0] = 90
        await pass_time(network, 12)
        for execution in executions:
            await network.delivered(execution, buy)
    assert len(mined(network)) == 3


@on_virtual_time
async def test_a_watcher_that_finds_its_need_again_acts_once_on_an_own_consumer():
    workflow = Workflow("seller", **QUORUM)

    async def look(ctx: Context) -> int:
        return 90

    @workflow.conditional(when=price_below(97), watch=look, timeout="1d", deliver_to=FORWARDER)
    async def sell(ctx: Context) -> int:
        return ctx.chain.block

    async with memory_network(workflow, consumers={FORWARDER: (target := Target())}) as network:
        async for execution in start_as_a_trusted_starter(network, 3):
            await network.completed(execution, sell)
        await network.restart_aggregators()
        target.is_open = True
        await pass_time(network, 12)
    assert [each.execution_number for each in mined(network)] == [3]


@pytest.mark.parametrize("also", ["nothing", "event", "second timer"])
def test_the_newest_timed_decision_stays_in_effect(also):
    @on_virtual_time
    async def run():
        workflow, rates = Workflow("rate", **QUORUM), [1]
        workflow.every("1m")
        if also == "event":
            workflow.on_event(POOL, POOL.Drained)
        if also == "second timer":
            workflow.every("1h", payload=b"x")

        @workflow.immediate(timeout="5m", deliver_to=FORWARDER, calls_expire="5m")
        async def set_rate(ctx: Context) -> Call:
            return POOL.pay(rates[0])

        async with memory_network(workflow, consumers={FORWARDER: (target := Target())}) as network:
            await network.completed(await network.execute(), set_rate)
            rates[0] = 2
            await network.completed(await network.execute(), set_rate)
            await asyncio.sleep(1)
            await network.restart_aggregators()
            target.is_open = True
            await pass_time(network, 12)
            await pass_time(network, 12)
        order = [each.result[-1] for each in mined(network)]
        assert order[-1] == 2, order

    run()


@pytest.mark.parametrize("also", ["nothing", "event"])
def test_an_expired_timed_call_is_cleared_by_the_next_that_acts(also):
    @on_virtual_time
    async def run():
        workflow = Workflow("rate", **QUORUM)
        workflow.every("1m")
        if also == "event":
            workflow.on_event(POOL, POOL.Drained)

        @workflow.immediate(timeout="5m", deliver_to=FORWARDER, calls_expire="5m")
        async def set_rate(ctx: Context) -> Call:
            return POOL.pay(ctx.chain.block)

        async def nothing(*_):
            return []

        async with memory_network(workflow, consumers={FORWARDER: (target := Target())}) as network:
            await network.completed(await network.execute(), set_rate)
            await pass_time(network, 600)
            target.is_open = True
            for _ in range(3):
                await network.delivered(await network.execute(), set_rate)
                await pass_time(network, 86_400)
            sources = await open_memory_sources(network.chain, nothing, nothing)
            health = await ServiceReader(sources).read_health(ADMIN.address, DeclaredService("rate"))
        assert len(mined(network)) == 3
        found = [(each.state.value, each.reason.code) for each in health.problems]
        assert "call_expired" not in [code for _, code in found], found

    run()


@pytest.mark.parametrize(("is_equal", "delivered"), [(False, 2), (True, 1)])
def test_a_computed_condition_voids_only_an_equal_response(is_equal, delivered):
    @on_virtual_time
    async def run():
        workflow = Workflow("waiter", **QUORUM)

        @workflow.conditional(
            when=lambda _: chain_event(POOL, POOL.Drained), timeout="1d", deliver_to=FORWARDER
        )
        async def pay(ctx: Context) -> int:
            return 7 if is_equal else ctx.chain.block

        async with memory_network(workflow, consumers={FORWARDER: (target := Target())}) as network:
            async for execution in start_as_a_trusted_starter(network, 2):
                await pass_time(network, 12)
                network.log(POOL, POOL.Drained, 1)
                await network.completed(execution, pay)
            target.is_open = True
            await pass_time(network, 12)
        assert len(mined(network)) == delivered

    run()


@on_virtual_time
async def test_a_debt_is_reported_although_other_results_crowd_its_log_out(monkeypatch):
    for module in ("recent_logs", "runs", "consumers"):
        monkeypatch.setattr(f"hourglass.extensions.services.{module}.MAX_LOGS", 5)
    workflow = Workflow("payer", **QUORUM)

    @workflow.immediate(timeout="5m", deliver_to=FORWARDER, calls_expire="never")
    async def pay(ctx: Context) -> Call | None:
        return POOL.pay(int(ctx.payload)) if ctx.payload else None

    def reject_the_first(delivered):
        if delivered.value == POOL.pay(1):
            raise RuntimeError("blocked")

    async def nothing(*_):
        return []

    async with memory_network(workflow, consumers={FORWARDER: reject_the_first}) as network:
        await network.completed(await network.execute(b"1"), pay)
        await network.delivered(await network.execute(b"2"), pay)
        stranger = TransactionSender(network.chain, new_account())
        for _ in range(5):
            receipt = await stranger.send(ExecuteWorkflow(network.workflow_id, b""))
            await network.completed(receipt.events[0].event.execution_id, pay)
        sources = await open_memory_sources(network.chain, nothing, nothing)
        health = await ServiceReader(sources).read_health(ADMIN.address, DeclaredService("payer"))
    assert "consumer_failed" in [problem.reason.code for problem in health.problems]
