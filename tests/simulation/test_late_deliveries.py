"""A watcher's next execution waits for the delivery of its last action."""

import asyncio

import pytest
from simulation.keeper_network import Run, keeper, now, simulate

from aggregator.extensions.schedules.jobs.pending_actions import MAX_DELIVERY_WAIT_S
from hourglass.extensions.delivery.contracts.port import DeliveryRefusal, RefusalOutcome
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries


def deliver_at(
    time: float, seconds: int, monkeypatch: pytest.MonkeyPatch, refusal: DeliveryRefusal | None = None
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
    return simulate(keeper(need.copy, is_scheduled=True), seconds, script)


def pause_s(run: Run) -> int:
    return run.times("WorkflowExecutionStarted")[1] - run.times("WorkflowCompleted")[0]


def test_one_condition_causes_one_action_although_its_delivery_is_late(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    run = deliver_at(110, 160, monkeypatch)
    assert [execution.status.name for execution in run.executions] == ["COMPLETED", "RUNNING"]
    assert run.times("WorkflowExecutionStarted")[1] == run.times("Delivered")[0] + 12


def test_a_stuck_delivery_delays_the_watcher_for_a_bounded_time(monkeypatch: pytest.MonkeyPatch) -> None:
    assert MAX_DELIVERY_WAIT_S <= pause_s(deliver_at(270, 260, monkeypatch)) <= MAX_DELIVERY_WAIT_S + 24


def test_a_rejected_delivery_does_not_delay_the_watcher(monkeypatch: pytest.MonkeyPatch) -> None:
    refusal = DeliveryRefusal(RefusalOutcome.TRY_AGAIN, "the consumer reverts")
    assert pause_s(deliver_at(0, 80, monkeypatch, refusal)) == 12
