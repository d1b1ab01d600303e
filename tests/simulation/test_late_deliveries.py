"""A watcher keeps watching while its last action is on its way, and the alarm that it then repeats is void."""

import asyncio

import pytest
from simulation.keeper_network import Run, keeper, now, simulate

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


@pytest.mark.parametrize("time", [50, 110, 122, 270])
def test_one_condition_causes_one_action_although_its_delivery_is_late(
    time: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    run = deliver_at(time, time + 150, monkeypatch)
    assert len(run.times("Delivered")) == 1
    assert run.executions[-1].status.name == "RUNNING"


def test_a_stuck_delivery_does_not_delay_the_watcher(monkeypatch: pytest.MonkeyPatch) -> None:
    assert pause_s(deliver_at(270, 80, monkeypatch)) == 12


def test_a_rejected_delivery_does_not_delay_the_watcher(monkeypatch: pytest.MonkeyPatch) -> None:
    refusal = DeliveryRefusal(RefusalOutcome.TRY_AGAIN, "the consumer reverts")
    assert pause_s(deliver_at(0, 80, monkeypatch, refusal)) == 12
