"""`hourglass why` names the cause of every injected fault, and never a wrong one."""

import asyncio

import pytest
from simulation.injected.operators import FAULTS, hurt_network
from simulation.injected.phases import QUIET, STORIES
from simulation.injected.series import SERIES, by_tick
from simulation.injected.stage import Stage
from simulation.virtual_http import on_virtual_time_with_http

from hourglass import Context, Workflow
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.records.explanation import Explanation
from hourglass.testing.network import memory_network
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import Address

NOT_YET = {
    None,
    Reason.NO_ANSWER,
    Reason.NOT_RECEIVED,
    Reason.STILL_WORKING,
    Reason.NOT_ASKED,
    Reason.FORGOTTEN,
}
"""What is true of any phase that has just begun: the last means that nobody knows."""


def reasons(answer: Explanation) -> dict[Address, str]:
    """Why each operator is missing."""
    assert answer.verdict is not None
    return {miss.operator: miss.problem.code for miss in answer.verdict.misses}


async def test_each_operators_own_reason_is_named_while_the_phase_is_open_and_after_its_end() -> None:
    async with hurt_network() as (stage, execution):
        who = stage.network.operators
        expected = {who[index]: reason.code for index, reason in FAULTS.values()}
        answer = await stage.until(execution, lambda explanation: reasons(explanation) == expected)
        assert reasons(answer) == expected
        stage.network.ledger.advance(601)
        await stage.network.ended(execution)
        assert reasons(await stage.why(execution)) == expected


@on_virtual_time_with_http
async def test_diagnosis_names_the_cause_of_a_stuck_phase_and_never_a_wrong_cause() -> None:
    async with memory_network(QUIET) as network:
        stage = Stage(network)
        await stage.until_up()
        named = {}
        for story in STORIES:
            await stage.settle()
            stage.answers.clear()
            answer = await story.tell(stage)
            named[story.what] = answer.cause
            assert {explanation.cause for explanation in stage.answers} <= NOT_YET | {story.cause}, story.what
    assert named == {story.what: story.cause for story in STORIES}


@on_virtual_time_with_http
async def test_diagnosis_lists_missed_ticks_and_exactly_their_absent_operators() -> None:
    async with memory_network(QUIET) as network:
        stage = Stage(network)
        await stage.until_up()
        for story in SERIES:
            stage.answers.clear()
            answer = await story.tell(stage)
            assert answer.cause is story.cause, story.what
            assert by_tick(answer, stage) == story.missing, story.what
            assert answer.verdict is not None
            missed = {
                tick.attempt.slot.tick
                for tick in answer.verdict.ticks
                if tick.attempt.status is PhaseStatus.TIMED_OUT
            }
            assert missed == story.missed, story.what
            assert {explanation.cause for explanation in stage.answers} <= NOT_YET | {story.cause}, story.what


@on_virtual_time_with_http
async def test_every_attempt_has_its_own_cause_and_the_latest_tells_that_another_had_another() -> None:
    workflow = Workflow("again")

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=60, attempts=2)
    async def answer(ctx: Context) -> int:
        if ctx.attempt == 1:
            raise RuntimeError("the source is down")
        await asyncio.Event().wait()
        return 1

    async with memory_network(QUIET) as network:
        stage = Stage(network)
        await stage.until_up()
        execution = await stage.execute(workflow)
        await stage.until(execution, lambda explanation: explanation.cause is Reason.HANDLER_FAILED)
        network.ledger.advance(61)
        again = await stage.until(execution, lambda explanation: explanation.cause is Reason.STILL_WORKING)
        assert (
            "failed before for another reason (attempt 1: the handler raised an exception)" in again.sentence
        )
        assert (await stage.why(execution, attempt=1)).cause is Reason.HANDLER_FAILED
        assert (await stage.why(execution, 0, 2)).cause is Reason.STILL_WORKING
        with pytest.raises(ConfigError, match="no attempt 3"):
            await stage.why(execution, attempt=3)
