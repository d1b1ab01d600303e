"""Operators sign an owner's retry of an event, unless something could act twice."""

from collections.abc import AsyncIterator
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest
from support.chain.backends import open_memory_chain
from support.chain.retries import AUDIT, CONSUMER, PAY, PAYOUT, RAIN, RAINFALL, UNLISTED, Insurer, cover

from hourglass import at_time, not_, result_above
from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.executions.authorization import Authorization
from hourglass.chain.executions.retries import MAX_RETRIES, as_retry_of
from hourglass.errors import RevertedError
from hourglass.extensions.schedules.contracts.port import Occurrence, StartRejection
from hourglass.extensions.schedules.contracts.skips import check_upstream
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import THIRD_PARTY, build_phase_definition
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.initiators import MemoryInitiators
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.definition import FailurePolicy, WorkflowDefinition
from hourglass.workflow.identifiers import ZERO_ADDRESS, ExecutionId
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.release import with_release
from hourglass.workflow.starting_event import (
    MAX_EVENT_AGE_S,
    MAX_OWED_AGE_S,
    PHASE_COMPLETED_TOPIC,
    StartingEvent,
    encode_event_payload,
    encode_result_log_data,
    origin_topics,
)

FLOODED = result_above(RAIN, 50)


@pytest.fixture
async def insurer() -> AsyncIterator[Insurer]:
    async with open_memory_chain() as world:
        chain = world.chain
        made = Insurer(
            world, MemorySchedules(chain), MemoryDeliveries(chain).address, MemoryInitiators(chain)
        )
        await made.register(cover(), PAY)
        await made.create_schedule()
        yield made


@pytest.mark.parametrize("data", [b"claim", bytes(16_000)], ids=["short", "hashed"])
async def test_each_failure_is_retried_once_and_handlers_get_the_real_event(
    insurer: Insurer, data: bytes
) -> None:
    event = await insurer.emit(data)
    first = await insurer.fail(await insurer.start(event), RAINFALL)
    await insurer.world.advance(3 * MAX_EVENT_AGE_S)
    await insurer.register(cover("region", "rainfall", "payout"), 2)
    second = await insurer.retry(first, event)
    assert await insurer.verdict(second, event) is None
    with pytest.raises(RevertedError, match="AlreadyStarted"):
        await insurer.retry(first, event)
    third = await insurer.retry(await insurer.fail(second, RAINFALL), event)
    assert await insurer.verdict(third, event) is None
    assert await insurer.verdict(await insurer.call("restart", await insurer.fail(third)), event) is None


@pytest.mark.parametrize("wiring", ["consumer", "removed consumer"])
async def test_a_result_that_can_act_rules_out_a_retry(insurer: Insurer, wiring: str) -> None:
    if wiring == "removed consumer":
        await insurer.set_consumer(PAY, ZERO_ADDRESS)
    event = await insurer.emit()
    failed = await insurer.fail(await insurer.start(event), RAINFALL, b"paid")
    await insurer.register(cover("rain", "audit", "pay"), AUDIT)
    retry = await insurer.retry(failed, event)
    assert await insurer.verdict(retry, event) is Reason.START_UNAUTHORIZED
    # A version with a quorum of the creator's own could certify a result for the rejected retry.
    laundered = await insurer.retry(await insurer.fail(retry, RAINFALL), event)
    assert await insurer.verdict(laundered, event) is Reason.START_UNAUTHORIZED


async def test_calls_without_a_consumer_are_kept_because_they_can_still_get_one(insurer: Insurer) -> None:
    failed = await insurer.fail(await insurer.start(event := await insurer.emit()), PAYOUT)
    assert await insurer.kept(await insurer.retry(failed, event)) == {"rain": b""}


@pytest.mark.parametrize(
    "names", [("rain", "pay"), ("rain", "payout"), ("pay", "rain")], ids=["same", "renamed", "moved"]
)
async def test_a_version_without_consumers_does_not_hide_a_result_that_can_act(
    insurer: Insurer, names: tuple[str, str]
) -> None:
    for _ in range(3):
        await insurer.register(cover(*names, "audit"), AUDIT)
    event = await insurer.emit()
    failed = await insurer.fail(await insurer.start(event), RAINFALL, b"paid")
    assert await insurer.verdict(await insurer.retry(failed, event), event) is Reason.START_UNAUTHORIZED


async def test_a_phase_in_the_former_place_of_a_delivering_phase_is_retried(insurer: Insurer) -> None:
    await insurer.register(cover("region", "rain", "pay"), 2)
    event = await insurer.emit()
    failed = await insurer.fail(await insurer.start(event), RAINFALL, RAINFALL)
    assert await insurer.verdict(await insurer.retry(failed, event), event) is None


@pytest.mark.parametrize("results", [(), (RAINFALL,)], ids=["restart", "retry"])
@pytest.mark.parametrize(
    ("age_s", "release", "expected"),
    [
        (MAX_EVENT_AGE_S // 2, b"2", None),
        (MAX_EVENT_AGE_S, b"1", Reason.EVENT_TOO_OLD),
        (MAX_EVENT_AGE_S, b"2", Reason.EVENT_TOO_OLD),
        (MAX_EVENT_AGE_S, b"3", None),
    ],
    ids=["same day", "earlier release", "same release", "new release"],
)
async def test_after_a_day_only_a_new_release_retries(
    insurer: Insurer, results: tuple[bytes, ...], age_s: int, release: bytes, expected: Reason | None
) -> None:
    for digest in (b"1", b"2"):
        await insurer.register(with_release(cover(), digest * 32), PAY)
    event = await insurer.emit()
    failed = await insurer.fail(await insurer.start(event), *results)
    await insurer.world.advance(age_s)
    await insurer.register(with_release(cover(), release * 32), PAY)
    # A fix may fail for a passing cause, and is then still new.
    for _ in range(2):
        execution = await (insurer.retry(failed, event) if results else insurer.call("restart", failed))
        assert await insurer.verdict(execution, event) is expected
        failed = await insurer.fail(execution, *results)


@pytest.mark.parametrize(
    "options",
    [{"on_failure": FailurePolicy.CONTINUE}, {"kind": PhaseType.CONDITIONAL, "skip_if_unmet": True}],
    ids=["given up", "skipped at its deadline"],
)
async def test_an_execution_that_completed_without_a_phase_is_retried(
    insurer: Insurer, options: dict
) -> None:
    if "kind" in options:
        options = options | {"condition": encode(at_time(1))}
    phases = build_phase_definition("rain"), build_phase_definition("pay", RAIN, **options)
    await insurer.register(WorkflowDefinition("cover", phases), PAY)
    event = await insurer.emit()
    failed = await insurer.fail(await insurer.start(event), RAINFALL)
    assert (await insurer.world.chain.execution(failed)).status.name == "COMPLETED"
    assert await insurer.verdict(await insurer.retry(failed, event), event) is None


async def test_a_retry_waits_for_the_end_of_a_running_execution_and_never_repeats_a_success(
    insurer: Insurer,
) -> None:
    await insurer.register(cover("rain", "audit", "pay"))
    for cancels in (True, False):
        event = await insurer.emit()
        await insurer.complete(running := await insurer.start(event), RAINFALL, b"")
        retry = await insurer.retry(running, event)
        assert await insurer.verdict(retry, event) is Reason.START_UNAUTHORIZED
        if cancels:
            await insurer.call("cancel", running)
        else:
            await insurer.world.send(await insurer.world.build_result_submission(running, AUDIT, b""))
        assert await insurer.verdict(retry, event) is (None if cancels else Reason.START_UNAUTHORIZED)


@pytest.mark.parametrize("starter", [THIRD_PARTY, UNLISTED], ids=["aggregator", "third party"])
async def test_only_the_owner_retries_and_nobody_can_use_up_its_retry(insurer: Insurer, starter) -> None:
    event = await insurer.emit()
    failed = await insurer.fail(await insurer.start(event), RAINFALL)
    squatter = await insurer.retry(failed, event, starter)
    assert await insurer.verdict(squatter, event) is Reason.START_UNAUTHORIZED
    await insurer.call("cancel", squatter)
    assert await insurer.verdict(await insurer.call("restart", squatter), event) is None


async def test_an_execution_has_one_successor_on_one_schedule(insurer: Insurer) -> None:
    own, other = insurer.schedule, await insurer.create_schedule()
    event = await insurer.emit()
    elsewhere = await insurer.fail(await insurer.start(event), RAINFALL)
    insurer.schedule = own
    restartable = await insurer.fail(await insurer.start(event))
    assert own != other
    for failed in (elsewhere, restartable):
        assert await insurer.verdict(await insurer.retry(failed, event), event) is Reason.START_UNAUTHORIZED
    direct = await insurer.world.execute(insurer.version, encode_event_payload(as_retry_of(elsewhere, event)))
    assert await insurer.verdict(direct, event) is Reason.START_UNAUTHORIZED


async def test_a_retry_needs_the_same_real_event(insurer: Insurer) -> None:
    event = await insurer.emit()
    failed = await insurer.fail(await insurer.start(event), RAINFALL)
    fabricated = replace(event, transaction_hash=b"\x05" * 32)
    of_fabricated = await insurer.fail(await insurer.start(fabricated), RAINFALL)
    for named, claimed in (
        (failed, replace(event, data=b"more")),
        (of_fabricated, event),
        (b"\x06" * 32, event),
    ):
        assert await insurer.verdict(await insurer.retry(named, claimed), event) is Reason.EVENT_UNSEEN


@pytest.mark.parametrize("results", [(), (RAINFALL,)], ids=["restart", "retry"])
async def test_a_retry_is_as_timely_as_the_first_execution(
    insurer: Insurer, results: tuple[bytes, ...]
) -> None:
    async def again(failed: ExecutionId, event: StartingEvent) -> Reason | None:
        started = insurer.retry(failed, event) if results else insurer.call("restart", failed)
        return await insurer.verdict(await started, event)

    timely, late, forgotten = [await insurer.emit() for _ in range(3)]
    failures = [await insurer.fail(await insurer.start(event), *results) for event in (timely, forgotten)]
    await insurer.call("setPaused", True)
    await insurer.world.advance(2 * MAX_EVENT_AGE_S)
    await insurer.call("setPaused", False)
    assert await again(failures[0], timely) is None
    assert await again(await insurer.fail(await insurer.start(late), *results), late) is Reason.EVENT_TOO_OLD
    await insurer.world.advance(MAX_OWED_AGE_S)
    assert await again(failures[1], forgotten) is Reason.EVENT_TOO_OLD


async def test_an_aggregator_cannot_restart_an_old_event(insurer: Insurer) -> None:
    event = await insurer.emit()
    failed = await insurer.fail(await insurer.start(event))
    await insurer.world.advance(MAX_EVENT_AGE_S)
    assert (
        await insurer.verdict(await insurer.call("restart", failed, by=THIRD_PARTY), event)
        is Reason.EVENT_TOO_OLD
    )


async def test_the_retries_of_an_event_are_limited(insurer: Insurer) -> None:
    event = await insurer.emit()
    execution = await insurer.start(event)
    for expected in (*[None] * MAX_RETRIES, Reason.EVENT_UNSEEN):
        execution = await insurer.retry(await insurer.fail(execution, RAINFALL), event)
        assert await insurer.verdict(execution, event) is expected


@pytest.mark.parametrize(
    ("names", "starts_downstream"),
    [
        (("rain", "pay", "audit"), [False, True, True]),
        (("region", "rain", "payout"), [True, False, True]),
        (("rainfall", "pay", "audit"), [False, False, False]),
    ],
    ids=["unchanged", "moved", "renamed"],
)
async def test_a_repeated_result_does_not_start_another_workflow_again(
    insurer: Insurer, names: tuple[str, ...], starts_downstream: list[bool]
) -> None:
    event = await insurer.emit()
    failed = await insurer.fail(await insurer.start(event), RAINFALL)
    await insurer.register(cover(*names))
    await insurer.complete(retry := await insurer.retry(failed, event), RAINFALL, RAINFALL, RAINFALL)
    assert [await is_upstream(insurer, retry, phase) for phase in range(3)] == starts_downstream


async def test_a_phase_does_not_repeat_its_fallbacks_result(insurer: Insurer) -> None:
    primary = build_phase_definition("assess", on_failure=FailurePolicy.FALLBACK, fallback_phase=1)
    await insurer.register(WorkflowDefinition("cover", (primary, build_phase_definition("backup"))))
    world, event = insurer.world, await insurer.emit()
    first = await insurer.fail(await insurer.start(event))
    await world.send(await world.build_result_submission(first, 1, RAINFALL))
    await insurer.complete(retry := await insurer.retry(first, event), RAINFALL)
    assert (await is_upstream(insurer, first, 1), await is_upstream(insurer, retry, 0)) == (True, False)


async def test_a_retry_that_takes_the_other_branch_starts_no_workflow(insurer: Insurer) -> None:
    branches = (
        build_phase_definition(
            name, RAIN, kind=PhaseType.CONDITIONAL, condition=encode(gate), skip_if_unmet=True
        )
        for name, gate in (("approve", FLOODED), ("reject", not_(FLOODED)))
    )
    phases = build_phase_definition("rain"), *branches, build_phase_definition("audit", 1, 2)
    await insurer.register(WorkflowDefinition("cover", phases))
    world, event = insurer.world, await insurer.emit()
    await insurer.complete(first := await insurer.start(event), RAINFALL, b"approved")
    await insurer.call("cancel", first)
    await insurer.complete(retry := await insurer.retry(first, event), bytes(32))
    await world.send(await world.build_result_submission(retry, 2, b"rejected"))
    assert (await is_upstream(insurer, first, 1), await is_upstream(insurer, retry, 2)) == (True, False)


@pytest.fixture
async def approved(insurer: Insurer) -> tuple[ExecutionId, StartingEvent]:
    """Return a retry that has fixed `approve`, and has yet to repeat the parallel `audit`, with its event."""
    phases = build_phase_definition("audit"), build_phase_definition("approve")
    await insurer.register(WorkflowDefinition("cover", phases))
    event = await insurer.emit()
    retry = await insurer.retry(await insurer.fail(await insurer.start(event), RAINFALL), event)
    await insurer.world.send(await insurer.world.build_result_submission(retry, 1, b"approved"))
    return retry, event


async def test_a_fixed_phase_starts_its_workflow_once_a_parallel_phase_has_caught_up(
    insurer: Insurer, approved: tuple[ExecutionId, StartingEvent]
) -> None:
    (retry, _), world, chain = approved, insurer.world, insurer.world.chain
    topics, data = (PHASE_COMPLETED_TOPIC, retry, (1).to_bytes(32)), encode_result_log_data(b"approved")
    chain.ledger.emit_log(chain.state_machine, topics, data)
    topics += origin_topics(world.admin.address, "cover", "approve")
    result = StartingEvent(chain.state_machine, chain.ledger.latest_block.logs[0].tx_hash, 0, topics, data)
    receipt = await world.send(ExecuteWorkflow(insurer.version, encode_event_payload(result)), THIRD_PARTY)
    payout = receipt.events[0].event.execution_id

    assert not (await start_rejection(insurer, retry, 1)).is_over
    assert await insurer.verdict(payout, result) is Reason.PHASE_NOT_OPEN
    assert await lost_start(insurer, retry, 1) == ""
    await insurer.complete(retry, RAINFALL)
    assert await start_rejection(insurer, retry, 1) is None
    assert await insurer.verdict(payout, result) is None
    repeated = await start_rejection(insurer, retry, 0)
    assert (repeated.is_over, repeated.is_abandoned, await lost_start(insurer, retry, 0)) == (True, False, "")


async def test_a_refused_start_is_reported_and_the_next_retry_makes_it_once(
    insurer: Insurer, approved: tuple[ExecutionId, StartingEvent]
) -> None:
    retry, event = approved
    refused = await start_rejection(insurer, await insurer.fail(retry), 1)
    assert (refused.is_over, refused.is_abandoned) == (True, True)
    assert retry.hex() in await lost_start(insurer, retry, 1)
    await insurer.register(cover("audit", "approve", "archive"))
    for starts in (True, False):
        retry = await insurer.fail(await insurer.retry(retry, event), RAINFALL, b"approved")
        assert await is_upstream(insurer, retry, 1) is starts


async def test_an_ancient_event_is_refused_without_a_log_search(
    insurer: Insurer, monkeypatch: pytest.MonkeyPatch
) -> None:
    event = await insurer.emit()
    monkeypatch.setattr("agent.reading.retry_checks.find_first_execution", None)
    await insurer.world.advance(MAX_OWED_AGE_S + 1)
    assert await insurer.verdict(await insurer.start(event), event) is Reason.EVENT_TOO_OLD


async def test_one_search_covers_all_retries_and_sees_a_consumer_that_is_set_later(
    insurer: Insurer, monkeypatch: pytest.MonkeyPatch
) -> None:
    for _ in range(9):
        await insurer.register(cover(), PAY)
    execution = await insurer.start(event := await insurer.emit())
    for _ in range(3):
        execution = await insurer.retry(await insurer.fail(execution, RAINFALL), event)
    search = AsyncMock(side_effect=insurer.accounts.read_named_consumers)
    monkeypatch.setattr(MemoryInitiators, "read_named_consumers", search)
    assert await insurer.verdict(execution, event) is None
    assert [len(call.args[0]) for call in search.await_args_list] == [10]
    await insurer.set_consumer(RAIN, CONSUMER)
    assert await insurer.verdict(execution, event) is Reason.START_UNAUTHORIZED


def occurrence_of(insurer: Insurer, execution: ExecutionId, phase: int) -> Occurrence:
    chain, me = insurer.world.chain, insurer.world.admin.address
    topics = PHASE_COMPLETED_TOPIC, execution, phase.to_bytes(32), me.rjust(32, b"\0"), bytes(32), bytes(32)
    return Occurrence(insurer.schedule, 0, StartingEvent(chain.state_machine, bytes(32), 0, topics, b""))


async def start_rejection(insurer: Insurer, execution: ExecutionId, phase: int) -> StartRejection | None:
    """Return why aggregators do not start another workflow for the phase's result."""
    rules = Authorization(insurer.world.chain, insurer.accounts)
    return await check_upstream(rules, insurer.world.admin.address, occurrence_of(insurer, execution, phase))


async def is_upstream(insurer: Insurer, execution: ExecutionId, phase: int) -> bool:
    return await start_rejection(insurer, execution, phase) is None


async def lost_start(insurer: Insurer, execution: ExecutionId, phase: int) -> str:
    """Return the refusal for which the account of events counts the phase's result as lost, or ""."""
    rejection = await start_rejection(insurer, execution, phase)
    return rejection.detail if rejection and rejection.is_abandoned else ""
