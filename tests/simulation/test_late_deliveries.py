"""One alarm gets one response, although its delivery is late."""

import asyncio

import pytest
from simulation import keeper_network
from simulation.keeper_network import CONSUMER, POOL, QUORUM, Run, keeper, now, simulate

from aggregator.extensions.schedules.jobs.pending_actions import MAX_DELIVERY_WAIT_S
from hourglass import Call, Context, Workflow, found
from hourglass.extensions.delivery.contracts.port import DeliveryRefusal, RefusalOutcome
from hourglass.testing.fakes.chain.consumers import ForwarderTerms, MemoryConsumer
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries


def deliver_at(
    time: float,
    seconds: int,
    monkeypatch: pytest.MonkeyPatch,
    refusal: DeliveryRefusal | None = None,
    workflow: Workflow | None = None,
) -> Run:
    """Run a keeper whose need lasts until a delivery, which is prepared no earlier than `time`."""
    prepare, need = MemoryDeliveries.prepare_delivery, [7]

    async def prepare_late(*arguments: object, **options: object) -> object:
        await asyncio.sleep(time - now())
        return refusal or await prepare(*arguments, **options)

    async def script(run: Run) -> None:
        while now() < seconds and not run.times("Delivered"):
            await asyncio.sleep(1)
        need.clear()

    monkeypatch.setattr(MemoryDeliveries, "prepare_delivery", prepare_late)
    return simulate(workflow or keeper(need.copy, is_scheduled=True), seconds, script)


def pause_s(run: Run) -> int:
    return run.times("WorkflowExecutionStarted")[1] - run.times("WorkflowCompleted")[0]


@pytest.mark.parametrize("time", [50, 110, 122, 270])
def test_one_condition_causes_one_action_although_its_delivery_is_late(
    time: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    run = deliver_at(time, time + 150, monkeypatch)
    assert len(run.times("Delivered")) == 1
    assert run.executions[-1].status.name == "RUNNING"


@pytest.mark.parametrize("time", [50, 110, 170])
def test_no_second_response_is_certified_for_a_consumer_that_would_accept_it(time, monkeypatch) -> None:
    run = deliver_at(time, time + 60, monkeypatch)
    assert [execution.status.name for execution in run.executions] == ["COMPLETED", "RUNNING"]
    assert run.times("WorkflowExecutionStarted")[1] == run.times("Delivered")[0] + 12


def test_a_stuck_delivery_delays_the_watcher_for_a_bounded_time(monkeypatch: pytest.MonkeyPatch) -> None:
    assert MAX_DELIVERY_WAIT_S <= pause_s(deliver_at(270, 260, monkeypatch)) <= MAX_DELIVERY_WAIT_S + 24


def test_a_stuck_delivery_does_not_delay_a_watcher_whose_forwarder_rejects_a_second(monkeypatch) -> None:
    workflow = Workflow("guard", **QUORUM)

    @workflow.continuous(interval="12s", until=True)
    async def scan(ctx: Context) -> bool:
        return True

    @workflow.conditional(when=found(scan), deliver_to=CONSUMER, calls_expire="5m")
    async def pause(ctx: Context) -> Call:
        return Call(POOL, b"stop")

    workflow.every("12s")
    forwarder = MemoryConsumer(forwarder=ForwarderTerms(is_pinned=True, max_result_age_s=3_600))
    monkeypatch.setattr(keeper_network, "MemoryConsumer", lambda: forwarder)
    assert pause_s(deliver_at(270, 80, monkeypatch, workflow=workflow)) == 12


def test_a_rejected_delivery_does_not_delay_the_watcher(monkeypatch: pytest.MonkeyPatch) -> None:
    refusal = DeliveryRefusal(RefusalOutcome.TRY_AGAIN, "the consumer reverts")
    assert pause_s(deliver_at(0, 80, monkeypatch, refusal)) == 12
