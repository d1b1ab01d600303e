"""The transactions that accompany a phase's result, such as its delivery."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from aggregator.leader_rotation import LeaderRotation
from aggregator.timing import TimingConfig
from aggregator.work.speculation import SpeculativeExecution, SpeculativeExecutor
from hourglass.chain.calls import Call, SubmitPhaseResult
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, Round


@pytest.mark.parametrize(("near_deadline", "accompanied"), [(None, [0, 1]), (0, []), (1, [0])])
def test_nothing_accompanies_a_result_that_may_miss_its_deadline_or_follows_such_a_result(
    near_deadline: int | None, accompanied: list[int]
) -> None:
    turns = LeaderRotation(Address(bytes(20)), TimingConfig(block_s=12))
    companion, mined = AsyncMock(), []

    async def send(call: Call) -> Mock:
        await asyncio.sleep(12)
        mined.append(call)
        return Mock()

    async def main() -> None:
        executor = SpeculativeExecutor(Mock(turns=turns, history=Mock(executions={})), send, Mock())
        executor.add_submission_hook(companion)
        async with asyncio.TaskGroup() as group:
            for index in map(PhaseIndex, range(2)):
                call = SubmitPhaseResult(
                    ExecutionId(bytes(32)),
                    index,
                    Round(0),
                    b"",
                    Mock(),
                    is_deadline_near=index == near_deadline,
                )
                group.create_task(executor.submit(call))
                await asyncio.sleep(1)

    run_simulated(main, 1)
    assert len(mined) == 2
    assert [each.args[0].phase_index for each in companion.await_args_list] == accompanied


def test_only_a_result_with_a_later_one_in_its_batch_is_marked_as_followed() -> None:
    async def mine(_call: Call) -> None:
        await asyncio.sleep(12)

    send = AsyncMock(side_effect=mine)

    async def main() -> None:
        turns = LeaderRotation(Address(bytes(20)), TimingConfig(block_s=12))
        executor = SpeculativeExecutor(Mock(turns=turns, history=Mock(executions={})), send, Mock())
        executor.block_at = asyncio.get_running_loop().time()
        execution_id = ExecutionId(bytes(32))
        executor.executions[execution_id] = SpeculativeExecution(running_phases={PhaseIndex(1)})
        async with asyncio.TaskGroup() as group:
            for index in map(PhaseIndex, range(2)):
                group.create_task(
                    executor.submit(SubmitPhaseResult(execution_id, index, Round(0), b"", Mock()))
                )
                await asyncio.sleep(1)

    run_simulated(main, 1)
    sent = {awaited.args[0].phase_index: awaited.args[0].is_followed for awaited in send.await_args_list}
    assert sent == {0: True, 1: False}
