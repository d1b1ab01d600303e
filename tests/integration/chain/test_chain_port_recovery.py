"""What the port promises of attempts, failure policies, cancellation and pause: of the twin and a real chain alike."""

from collections.abc import Sequence

import pytest
from support.chain.backends import ChainUnderTest

from hourglass.certificate.digests import inputs_hash
from hourglass.chain.calls import (
    Call,
    CancelExecution,
    CheckPhaseTimeout,
    ExecuteWorkflow,
    RegisterWorkflow,
    SetBn254End,
    SetMaxTableAge,
    SetPaused,
)
from hourglass.chain.quorum_limits import DAY_S, MAX_TABLE_AGE_S
from hourglass.errors import RevertedError
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import (
    FIRST,
    ONE_PHASE,
    OTHER_SET,
    OTHER_SET_ID,
    SECOND,
    THIRD_PARTY,
    TIMEOUT_S,
    build_phase_definition,
)
from hourglass.workflow.authoring.triggers import price_above, result_equals
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.definition import FailurePolicy, PhaseDefinition, TriggerMode, WorkflowDefinition
from hourglass.workflow.encoding.value_codecs import BOOL
from hourglass.workflow.execution.events import (
    PhaseCompleted,
    PhaseFailed,
    PhaseFellBack,
    PhaseGivenUp,
    PhaseSkipped,
    PhaseStarted,
    PhaseTimedOut,
    WorkflowCancelled,
    WorkflowCompleted,
    WorkflowEvent,
    WorkflowFailed,
)
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import Attempt, ChainTime, ExecutionId, PhaseIndex
from hourglass.workflow.phases import PhaseType

CONTINUE, FALLBACK = FailurePolicy.CONTINUE, FailurePolicy.FALLBACK
THIRD, FOURTH = PhaseIndex(2), PhaseIndex(3)
ONE, TWO = Attempt(1), Attempt(2)


def falling(name: str, to: int, *after: int, operator_set: int = OTHER_SET) -> PhaseDefinition:
    return build_phase_definition(
        name, *after, on_failure=FALLBACK, fallback_phase=PhaseIndex(to), operator_set=operator_set
    )


async def told(world: ChainUnderTest, execution: ExecutionId, index: PhaseIndex) -> Sequence[WorkflowEvent]:
    """What happens when somebody tells the contract of this phase's deadline, which has passed."""
    receipt = await world.send(CheckPhaseTimeout(execution, index), THIRD_PARTY)
    return [logged.event for logged in receipt.events]


async def submitted(
    world: ChainUnderTest, execution: ExecutionId, index: PhaseIndex, result: bytes = b"r"
) -> list[WorkflowEvent]:
    receipt = await world.send(await world.build_result_submission(execution, index, result))
    return [logged.event for logged in receipt.events]


async def resolved(world: ChainUnderTest, execution: ExecutionId) -> tuple[ExecutionStatus, set[int]]:
    found = await world.chain.execution(execution)
    assert found is not None
    return found.status, set(found.resolved)


# ── Attempts ──────────────────────────────────────────────────────────────────────────────────────────


async def test_another_attempt_has_its_whole_time_the_latest_table_and_the_same_inputs(
    world: ChainUnderTest,
) -> None:
    execution = await world.register_and_execute(
        WorkflowDefinition("w", (build_phase_definition("a", max_attempts=2),))
    )
    before, stale = (
        await world.view(execution, FIRST),
        await world.build_result_submission(execution, FIRST, b"r"),
    )
    await world.republish(before.operator_set, [(1,), (2,), (3,), (4,), (0,)], 0)
    await world.advance(TIMEOUT_S + 1)
    timed_out, started = await told(world, execution, FIRST)
    after = await world.view(execution, FIRST)
    assert timed_out == PhaseTimedOut(execution, FIRST, ONE, before.deadline)
    assert started == PhaseStarted(
        execution,
        FIRST,
        TWO,
        before.operator_set,
        after.reference_timestamp,
        after.deadline,
        before.inputs_hash,
    )
    assert (after.status, after.attempt, after.inputs_hash) == (PhaseStatus.ACTIVE, TWO, before.inputs_hash)
    assert after.deadline == after.started_at + TIMEOUT_S > before.deadline
    assert after.reference_timestamp > before.reference_timestamp
    assert after.started_block > before.started_block
    with pytest.raises(RevertedError) as refused:
        await world.send(stale)
    assert refused.value.error_name == "InvalidReferenceTimestamp", "it was signed for the first attempt"
    completed, ended = await submitted(world, execution, FIRST)
    assert isinstance(completed, PhaseCompleted)
    assert (completed.attempt, completed.total_weight) == (TWO, 10)
    assert ended == WorkflowCompleted(execution)


async def test_a_certificate_of_an_earlier_attempt_is_worth_nothing_though_the_table_is_the_same(
    world: ChainUnderTest,
) -> None:
    execution = await world.register_and_execute(
        WorkflowDefinition("w", (build_phase_definition("a", max_attempts=2),))
    )
    stale = await world.build_result_submission(execution, FIRST, b"r")
    await world.advance(TIMEOUT_S + 1)
    await told(world, execution, FIRST)
    with pytest.raises(RevertedError) as refused:
        await world.send(stale)
    assert refused.value.error_name == "InvalidMessageHash"


async def test_the_last_attempt_that_times_out_ends_the_execution(world: ChainUnderTest) -> None:
    execution = await world.register_and_execute(
        WorkflowDefinition("w", (build_phase_definition("a", max_attempts=3), build_phase_definition("b")))
    )
    for attempt in (1, 2):
        await world.advance(TIMEOUT_S + 1)
        assert [type(event) for event in await told(world, execution, FIRST)] == [PhaseTimedOut, PhaseStarted]
        assert (await world.view(execution, FIRST)).attempt == attempt + 1
    await world.advance(TIMEOUT_S + 1)
    view = await world.view(execution, FIRST)
    assert list(await told(world, execution, FIRST)) == [
        PhaseTimedOut(execution, FIRST, Attempt(3), view.deadline),
        WorkflowFailed(execution, FIRST),
    ]


async def test_after_the_executions_deadline_there_is_no_other_attempt(world: ChainUnderTest) -> None:
    definition = WorkflowDefinition(
        "w", (build_phase_definition("a", max_attempts=9, on_failure=CONTINUE),), TIMEOUT_S + 50
    )
    execution = await world.register_and_execute(definition)
    await world.advance(TIMEOUT_S + 1)
    await told(world, execution, FIRST)
    found, view = await world.chain.execution(execution), await world.view(execution, FIRST)
    assert found is not None
    assert (view.attempt, view.deadline) == (2, found.deadline), "cut short"
    await world.advance(60)
    assert list(await told(world, execution, FIRST)) == [
        PhaseTimedOut(execution, FIRST, TWO, view.deadline),
        WorkflowFailed(execution, FIRST),
    ]


# ── Failure policies ──────────────────────────────────────────────────────────────────────────────────


async def test_dependents_go_on_without_the_result_of_a_phase_that_is_given_up(world: ChainUnderTest) -> None:
    definition = WorkflowDefinition(
        "w",
        (
            build_phase_definition("a", on_failure=CONTINUE),
            build_phase_definition("b"),
            build_phase_definition("c", 1, 0),
        ),
    )
    execution = await world.register_and_execute(definition)
    await submitted(world, execution, SECOND)
    await world.advance(TIMEOUT_S + 1)
    timed_out, given_up, started = await told(world, execution, FIRST)
    assert isinstance(timed_out, PhaseTimedOut)
    assert given_up == PhaseGivenUp(execution, FIRST)
    assert isinstance(started, PhaseStarted)
    assert started.inputs_hash == inputs_hash(b"payload", [(SECOND, b"r"), (FIRST, None)])
    assert await resolved(world, execution) == (ExecutionStatus.RUNNING, {0, 1})
    assert (await world.view(execution, FIRST)).status is PhaseStatus.TIMED_OUT
    assert (await submitted(world, execution, THIRD))[-1] == WorkflowCompleted(execution)


async def test_an_execution_whose_last_phase_is_given_up_has_completed(world: ChainUnderTest) -> None:
    execution = await world.register_and_execute(
        WorkflowDefinition("w", (build_phase_definition("a", on_failure=CONTINUE),))
    )
    await world.advance(TIMEOUT_S + 1)
    events = await told(world, execution, FIRST)
    assert list(events[1:]) == [PhaseGivenUp(execution, FIRST), WorkflowCompleted(execution)]
    assert await resolved(world, execution) == (ExecutionStatus.COMPLETED, {0})


async def test_a_fallback_stands_in_and_its_result_is_the_phases(world: ChainUnderTest) -> None:
    phases = (
        build_phase_definition("a", on_failure=FALLBACK, fallback_phase=SECOND),
        build_phase_definition("b", threshold=1),
        build_phase_definition("c", 0),
    )
    execution = await world.register_and_execute(WorkflowDefinition("w", phases))
    assert (await world.view(execution, SECOND)).status is PhaseStatus.PENDING
    await world.advance(TIMEOUT_S + 1)
    _, fell_back, started = await told(world, execution, FIRST)
    assert fell_back == PhaseFellBack(execution, FIRST, SECOND)
    assert isinstance(started, PhaseStarted)
    assert (started.phase_index, started.attempt) == (SECOND, ONE)
    assert await resolved(world, execution) == (ExecutionStatus.RUNNING, set())
    _, started = await submitted(world, execution, SECOND, b"instead")
    assert isinstance(started, PhaseStarted)
    assert started.phase_index == THIRD
    assert started.inputs_hash == inputs_hash(b"payload", [(FIRST, b"instead")])
    assert await resolved(world, execution) == (ExecutionStatus.RUNNING, {0, 1})
    assert (await world.view(execution, FIRST)).status is PhaseStatus.TIMED_OUT
    assert (await submitted(world, execution, THIRD))[-1] == WorkflowCompleted(execution)


async def test_an_execution_completes_though_a_fallback_was_never_needed(world: ChainUnderTest) -> None:
    phases = (
        build_phase_definition("a", on_failure=FALLBACK, fallback_phase=SECOND),
        build_phase_definition("b"),
    )
    execution = await world.register_and_execute(WorkflowDefinition("w", phases))
    assert (await submitted(world, execution, FIRST))[-1] == WorkflowCompleted(execution)
    assert await resolved(world, execution) == (ExecutionStatus.COMPLETED, {0})
    assert (await world.view(execution, SECOND)).status is PhaseStatus.PENDING


async def test_a_fallback_that_fails_too_has_its_own_policy(world: ChainUnderTest) -> None:
    for policy, ending in ((CONTINUE, WorkflowCompleted), (FailurePolicy.FAIL_EXECUTION, WorkflowFailed)):
        last = build_phase_definition("c", on_failure=policy)
        phases = (
            build_phase_definition("a", on_failure=FALLBACK, fallback_phase=SECOND),
            build_phase_definition("b", on_failure=FALLBACK, fallback_phase=THIRD),
            last,
        )
        execution = await world.register_and_execute(WorkflowDefinition(policy.name, phases))
        for index in (FIRST, SECOND, THIRD):
            await world.advance(TIMEOUT_S + 1)
            events = await told(world, execution, index)
        assert isinstance(events[-1], ending)
        everyone = {0, 1, 2} if policy is CONTINUE else set()
        assert (await resolved(world, execution))[1] == everyone


# ── Phases that can't start ───────────────────────────────────────────────────────────────────────────


async def test_a_later_phase_that_cannot_start_fails_the_execution_and_keeps_the_result(
    world: ChainUnderTest,
) -> None:
    later = build_phase_definition("b", 0, operator_set=OTHER_SET, stake=1)
    execution = await world.register_and_execute(
        WorkflowDefinition("w", (build_phase_definition("a"), later))
    )
    await world.republish(OTHER_SET_ID, [(1,)], TIMEOUT_S // 2)
    events = await submitted(world, execution, FIRST)
    assert events[1:] == [
        PhaseFailed(execution, SECOND, ONE, "TableStale"),
        WorkflowFailed(execution, SECOND),
    ]
    kept, failed = await world.view(execution, FIRST), await world.view(execution, SECOND)
    assert (kept.status, kept.result) == (PhaseStatus.COMPLETED, b"r")
    assert (failed.status, failed.attempt, failed.deadline) == (PhaseStatus.FAILED, ONE, 0)
    assert await resolved(world, execution) == (ExecutionStatus.FAILED, {0})


async def test_all_phases_that_cannot_start_are_reported_together_and_others_continue(
    world: ChainUnderTest,
) -> None:
    """A chain of fallbacks and phases to be given up, none of which has a usable table."""
    phases = (
        build_phase_definition("a"),
        falling("b", 2, 0),
        build_phase_definition("c", 0, on_failure=CONTINUE, operator_set=OTHER_SET),
        build_phase_definition("d", 1, on_failure=CONTINUE, operator_set=OTHER_SET),
        build_phase_definition("e", 0),
        build_phase_definition("f", 3),
    )
    execution = await world.register_and_execute(WorkflowDefinition("w", phases))
    await world.republish(OTHER_SET_ID, [(1,)], TIMEOUT_S // 2)
    events = (await submitted(world, execution, FIRST))[1:]
    b, c, d, e, f = (PhaseIndex(index) for index in range(1, 6))
    assert events[:3] == [
        PhaseFailed(execution, b, ONE, "TableStale"),
        PhaseFellBack(execution, b, c),
        PhaseFailed(execution, c, ONE, "TableStale"),
    ]
    assert events[3] == PhaseGivenUp(execution, c)
    assert {type(event) for event in events[4:]} == {PhaseFailed, PhaseGivenUp, PhaseStarted}
    started = {event.phase_index: event for event in events if isinstance(event, PhaseStarted)}
    assert set(started) == {e, f}
    assert started[f].inputs_hash == inputs_hash(b"payload", [(d, None)])
    assert await resolved(world, execution) == (ExecutionStatus.RUNNING, {0, 1, 2, 3})


async def test_an_attempt_that_cannot_start_is_the_last(world: ChainUnderTest) -> None:
    definition = WorkflowDefinition(
        "w", (build_phase_definition("a", max_attempts=5, operator_set=OTHER_SET),)
    )
    execution = await world.register_and_execute(definition)
    before = await world.view(execution, FIRST)
    await world.republish(OTHER_SET_ID, [(1,)], TIMEOUT_S // 2)
    await world.advance(TIMEOUT_S + 1)
    assert list(await told(world, execution, FIRST)) == [
        PhaseTimedOut(execution, FIRST, ONE, before.deadline),
        PhaseFailed(execution, FIRST, TWO, "TableStale"),
        WorkflowFailed(execution, FIRST),
    ]
    view = await world.view(execution, FIRST)
    assert (view.status, view.attempt, view.deadline) == (PhaseStatus.FAILED, TWO, before.deadline)


# ── Skipping ──────────────────────────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize("mode", TriggerMode)
async def test_a_condition_that_has_not_held_by_the_deadline_skips_the_phase(
    world: ChainUnderTest, mode: TriggerMode
) -> None:
    gated = build_phase_definition(
        "a",
        kind=PhaseType.CONDITIONAL,
        condition=encode(price_above(1)),
        trigger_mode=mode,
        skip_if_unmet=True,
        max_attempts=4,
    )
    execution = await world.register_and_execute(
        WorkflowDefinition("w", (gated, build_phase_definition("b", 0)))
    )
    await world.advance(TIMEOUT_S + 1)
    skipped, started = await told(world, execution, FIRST)
    assert skipped == PhaseSkipped(execution, FIRST, ONE)
    assert isinstance(started, PhaseStarted)
    assert started.inputs_hash == inputs_hash(b"payload", [(FIRST, None)])
    assert (await world.view(execution, FIRST)).status is PhaseStatus.SKIPPED
    assert await resolved(world, execution) == (ExecutionStatus.RUNNING, {0})


ALARM = encode(result_equals(0, True))


async def test_certified_true_condition_starts_the_phase_and_its_timeout_fails_the_workflow(
    world: ChainUnderTest,
) -> None:
    act = build_phase_definition(
        "act", 0, kind=PhaseType.CONDITIONAL, condition=ALARM, skip_if_unmet=True, max_attempts=2
    )
    execution = await world.register_and_execute(
        WorkflowDefinition("w", (build_phase_definition("alarm"), act))
    )
    assert isinstance((await submitted(world, execution, FIRST, BOOL.encode(True)))[-1], PhaseStarted)
    await world.advance(TIMEOUT_S + 1)
    ended, started = await told(world, execution, SECOND)
    assert isinstance(ended, PhaseTimedOut)
    assert isinstance(started, PhaseStarted)
    await world.advance(TIMEOUT_S + 1)
    assert (await told(world, execution, SECOND))[-1] == WorkflowFailed(execution, SECOND)


@pytest.mark.parametrize("mode", TriggerMode)
@pytest.mark.parametrize("skips", [True, False])
async def test_certified_false_condition_skips_or_fails_the_phase_immediately(
    world: ChainUnderTest, mode: TriggerMode, skips: bool
) -> None:
    act = build_phase_definition(
        "act", 0, kind=PhaseType.CONDITIONAL, condition=ALARM, trigger_mode=mode, skip_if_unmet=skips
    )
    execution = await world.register_and_execute(
        WorkflowDefinition("w", (build_phase_definition("alarm"), act))
    )
    assert (await submitted(world, execution, FIRST, BOOL.encode(False)))[1:] == (
        [PhaseSkipped(execution, SECOND, ONE), WorkflowCompleted(execution)]
        if skips
        else [PhaseFailed(execution, SECOND, ONE, "TriggerNotMet"), WorkflowFailed(execution, SECOND)]
    )
    view = await world.view(execution, SECOND)
    assert view.status is (PhaseStatus.SKIPPED if skips else PhaseStatus.FAILED)
    assert view.attempt == ONE


# ── Cancellation and pause ────────────────────────────────────────────────────────────────────────────


async def test_only_the_initiator_can_cancel_an_execution(
    world: ChainUnderTest,
) -> None:
    workflow = await world.register_workflow(ONE_PHASE)
    execution = await world.execute(workflow, b"theirs", THIRD_PARTY)
    submission = await world.build_result_submission(execution, FIRST, b"r")
    with pytest.raises(RevertedError) as refused:
        await world.send(CancelExecution(execution))
    assert (refused.value.error_name, refused.value.reason) == ("NotTheInitiator", Reason.UNAUTHORIZED)
    receipt = await world.send(CancelExecution(execution), THIRD_PARTY)
    assert [logged.event for logged in receipt.events] == [WorkflowCancelled(execution, THIRD_PARTY.address)]
    assert await resolved(world, execution) == (ExecutionStatus.CANCELLED, set())
    calls: tuple[Call, ...] = (CancelExecution(execution), submission)
    for call in calls:
        with pytest.raises(RevertedError) as ended:
            await world.send(call, THIRD_PARTY)
        assert ended.value.error_name == "ExecutionNotRunning"
        assert ended.value.reason is Reason.EXECUTION_CANCELLED
    with pytest.raises(RevertedError) as unknown:
        await world.send(CancelExecution(ExecutionId(b"\x09" * 32)))
    assert unknown.value.error_name == "UnknownExecution"


async def test_while_paused_nothing_begins_and_no_result_is_taken_but_deadlines_and_ends_go_on(
    world: ChainUnderTest,
) -> None:
    workflow = await world.register_workflow(
        WorkflowDefinition("w", (build_phase_definition("a", max_attempts=2),))
    )
    first, second = [await world.execute(workflow, bytes([number])) for number in (1, 2)]
    submission = await world.build_result_submission(first, FIRST, b"r")
    with pytest.raises(RevertedError) as unauthorized:
        await world.send(SetPaused(True), THIRD_PARTY)
    assert unauthorized.value.reason is Reason.UNAUTHORIZED
    assert (await world.send(SetPaused(True))).succeeded
    for call in (RegisterWorkflow(ONE_PHASE), ExecuteWorkflow(workflow, b""), submission, SetPaused(True)):
        with pytest.raises(RevertedError) as refused:
            await world.send(call)
        assert (refused.value.error_name, refused.value.reason) == ("EnforcedPause", Reason.PAUSED)
    assert (await world.send(CancelExecution(second))).succeeded
    await world.advance(TIMEOUT_S + 1)
    assert isinstance((await told(world, first, FIRST))[-1], PhaseStarted), "another attempt is due"
    assert (await world.send(SetPaused(False))).succeeded
    with pytest.raises(RevertedError) as running:
        await world.send(SetPaused(False))
    assert running.value.error_name == "ExpectedPause"
    assert (await submitted(world, first, FIRST))[-1] == WorkflowCompleted(first)


async def test_bn254_phases_neither_complete_nor_start_after_bn254_end(world: ChainUnderTest) -> None:
    workflow = await world.register_workflow(
        WorkflowDefinition("w", (build_phase_definition("a", max_attempts=2), build_phase_definition("b", 0)))
    )
    first, second = [await world.execute(workflow, bytes([number])) for number in (1, 2)]
    late = await world.build_result_submission(first, FIRST, b"r")
    now = (await world.view(first, FIRST)).as_of
    end = SetBn254End(ChainTime(now + TIMEOUT_S // 2))
    with pytest.raises(RevertedError) as unauthorized:
        await world.send(end, THIRD_PARTY)
    assert unauthorized.value.reason is Reason.UNAUTHORIZED
    for call in (SetBn254End(ChainTime(now + TIMEOUT_S)), SetBn254End(ChainTime(0)), end):
        assert (await world.send(call)).succeeded, "it may be moved until it has passed"
    assert isinstance((await submitted(world, second, FIRST))[0], PhaseCompleted)
    await world.advance(TIMEOUT_S // 2 + 1)
    calls: tuple[Call, ...] = (
        late,
        ExecuteWorkflow(workflow, b""),
        RegisterWorkflow(ONE_PHASE),
        SetBn254End(ChainTime(0)),
    )
    for call in calls:
        with pytest.raises(RevertedError) as refused:
            await world.send(call)
        assert (refused.value.error_name, refused.value.reason) == ("Bn254Ended", Reason.BN254_ENDED)
    await world.advance(TIMEOUT_S)
    events = await told(world, first, FIRST)
    assert events[1:] == [PhaseFailed(first, FIRST, TWO, "Bn254Ended"), WorkflowFailed(first, FIRST)]


async def test_no_phase_starts_under_an_expired_table(world: ChainUnderTest) -> None:
    workflow = await world.register_workflow(ONE_PHASE)
    for call, sender, error in (
        (SetMaxTableAge(DAY_S), (THIRD_PARTY,), "AccessControlUnauthorizedAccount"),
        (SetMaxTableAge(MAX_TABLE_AGE_S + 1), (), "TableAgeOutOfRange"),
    ):
        with pytest.raises(RevertedError) as rejected:
            await world.send(call, *sender)
        assert rejected.value.error_name == error
    await world.advance(MAX_TABLE_AGE_S)
    running = await world.execute(workflow, b"")
    await world.send(SetMaxTableAge(MAX_TABLE_AGE_S))
    with pytest.raises(RevertedError) as rejected:
        await world.send(ExecuteWorkflow(workflow, b""))
    assert rejected.value.reason is Reason.TABLE_STALE
    assert (await submitted(world, running, FIRST))[-1] == WorkflowCompleted(running)


async def test_an_end_of_bn254_in_the_past_holds_at_once(world: ChainUnderTest) -> None:
    workflow = await world.register_workflow(ONE_PHASE)
    assert (await world.send(SetBn254End(ChainTime(1)))).succeeded
    with pytest.raises(RevertedError) as refused:
        await world.send(ExecuteWorkflow(workflow, b""))
    assert refused.value.reason is Reason.BN254_ENDED
