"""What follows when a phase fails, over real processes and a real chain whose clock is moved by hand."""

from collections.abc import AsyncIterator

import pytest
import pytest_asyncio
from support.nodes.local_network_driver import ONE_OPERATOR, WORKFLOWS, LocalNetworkDriver, start_serving

from hourglass.chain.calls import CancelExecution
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus

pytestmark = [pytest.mark.network, pytest.mark.asyncio(loop_scope="module")]

SPECS = {name: f"{WORKFLOWS / 'policies.py'}:{name}" for name in ("fallback", "going_on", "limited")}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def play() -> AsyncIterator[LocalNetworkDriver]:
    async with start_serving(*SPECS.values(), weights=ONE_OPERATOR, operator_sets=(1, 2)) as driver:
        yield driver


async def test_a_phase_is_tried_again_and_then_another_stands_in(play: LocalNetworkDriver) -> None:
    execution = await play.execute(SPECS["fallback"])
    await play.until_active(execution, 0)
    await play.network.anvil.increase_time(31)

    async def second_attempt() -> bool:
        return (await play.phase(execution, 0)).attempt == 2

    await play.until("the second attempt", second_attempt)
    await play.network.anvil.increase_time(31)
    assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
    assert (await play.phase(execution, 0)).status is PhaseStatus.TIMED_OUT
    assert int.from_bytes((await play.phase(execution, 2)).result, "big") == 14


async def test_a_workflow_goes_on_without_what_failed_or_was_skipped(play: LocalNetworkDriver) -> None:
    execution = await play.execute(SPECS["going_on"])
    await play.until_active(execution, 1)
    await play.network.anvil.increase_time(31)
    assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
    assert (await play.phase(execution, 0)).status is PhaseStatus.TIMED_OUT
    assert (await play.phase(execution, 1)).status is PhaseStatus.SKIPPED
    assert (await play.phase(execution, 2)).result == b"rare gave one: False"


async def test_the_overall_deadline_ends_an_execution_whatever_attempts_are_left(
    play: LocalNetworkDriver,
) -> None:
    execution = await play.execute(SPECS["limited"])
    await play.until_active(execution, 0)
    view = await play.chain.execution(execution)
    assert view is not None
    assert view.deadline == view.started_at + 60
    await play.network.anvil.increase_time(61)
    assert await play.until_ended(execution) is ExecutionStatus.FAILED
    assert (await play.phase(execution, 0)).attempt == 1


async def test_its_initiator_may_cancel_an_execution(play: LocalNetworkDriver) -> None:
    execution = await play.execute(SPECS["limited"])
    await play.until_active(execution, 0)
    sender = TransactionSender(play.chain, play.network.deployment.admin)
    await sender.send(CancelExecution(execution))
    assert await play.until_ended(execution) is ExecutionStatus.CANCELLED
