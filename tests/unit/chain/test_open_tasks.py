"""The fold over a mailbox's events: what is open is what was created, not answered, and in time."""

from collections import Counter
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support import samples

from hourglass.certificate.digests import inputs_hash, message_hash, task_message_hash
from hourglass.certificate.slots import ContractKind
from hourglass.chain.tasks.as_phase import (
    as_phase_started,
    task_signing_slot,
    task_to_phase_definition,
    task_to_phase_view,
)
from hourglass.chain.tasks.open_tasks import TaskCreated, TaskEvent, TaskIndex, TaskVerified
from hourglass.chain.tasks.values import TaskHash, TaskStatus, TaskView
from hourglass.workflow.execution.events import MAX_REWIND_BLOCKS
from hourglass.workflow.execution.history import RewindError
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import Address, BasisPoints, BlockNumber, ChainTime, CurveType, Round
from hourglass.workflow.phases import PLANS, PhaseType

DEADLINE = ChainTime(1_000)
MAILBOX = Address(b"\x0a" * 20)


def created(number: int, deadline: ChainTime = DEADLINE) -> TaskCreated:
    return TaskCreated(
        samples.OPERATORS[0],
        TaskHash(bytes([number]) * 32),
        samples.SET,
        samples.TIMESTAMP,
        samples.OPERATORS[0],
        0,
        deadline,
        b"payload %d" % number,
    )


def verified(number: int) -> TaskVerified:
    return TaskVerified(
        samples.OPERATORS[1], TaskHash(bytes([number]) * 32), samples.SET, b"certificate", b"r"
    )


def open_in(book: TaskIndex, at: int = 500) -> list[int]:
    return [task.task_hash[0] for task in book.open_tasks(ChainTime(at))]


def test_a_task_is_open_until_it_is_answered_or_its_time_is_over() -> None:
    book = TaskIndex()
    for number in (1, 2, 3):
        book.add(BlockNumber(number), created(number, ChainTime(1_000 * number)))
    assert open_in(book) == [1, 2, 3]
    book.add(BlockNumber(4), verified(2))
    assert open_in(book) == [1, 3]
    assert open_in(book, 1_000) == [1, 3], "the deadline itself is still in time"
    assert open_in(book, 1_001) == [3]
    assert book.has_task(TaskHash(b"\x02" * 32))
    assert not book.has_task(TaskHash(b"\x09" * 32))


def test_an_answer_that_a_reorg_removes_opens_the_task_again() -> None:
    book = TaskIndex()
    book.add(BlockNumber(10), created(1))
    book.add(BlockNumber(11), created(2))
    book.add(BlockNumber(12), verified(1))
    book.rewind(BlockNumber(12))
    assert open_in(book) == [1, 2]
    book.rewind(BlockNumber(11))
    assert open_in(book) == [1]
    book.rewind(BlockNumber(0))
    assert open_in(book) == []


def test_ended_task_is_pruned_once_no_reorg_can_restore_it() -> None:
    book = TaskIndex()
    for number in (1, 2, 3):
        book.add(BlockNumber(number), created(number, ChainTime(10_000 if number == 3 else 1_000)))
    book.add(BlockNumber(4), verified(1))
    book.add(BlockNumber(4 + MAX_REWIND_BLOCKS), created(4))
    assert open_in(book, 2_000) == [3]
    assert book.has_task(TaskHash(b"\x01" * 32)), "its answer is not yet out of reach"
    assert book.has_task(TaskHash(b"\x02" * 32)), "the clock may have been false"
    book.add(BlockNumber(5 + MAX_REWIND_BLOCKS), created(5))
    assert open_in(book, 2_000) == [3]
    assert not book.has_task(TaskHash(b"\x01" * 32))
    with pytest.raises(RewindError):
        book.rewind(BlockNumber(4))
    book.rewind(BlockNumber(5))
    assert open_in(book, 2_000) == [3]
    book.add(BlockNumber(5 + 2 * MAX_REWIND_BLOCKS), created(6))
    assert open_in(book, 2_000) == [3]
    assert not book.has_task(TaskHash(b"\x02" * 32)), "expired for as long as a reorg may be deep"


def test_a_false_time_that_an_endpoint_told_once_costs_no_task() -> None:
    book = TaskIndex()
    book.add(BlockNumber(1), created(1))
    book.add(BlockNumber(2 + MAX_REWIND_BLOCKS), created(2))
    assert open_in(book, 1_000_000) == []
    assert open_in(book) == [1, 2]


def test_an_answer_to_a_task_from_before_the_first_block_changes_nothing() -> None:
    book = TaskIndex()
    book.add(BlockNumber(1), verified(1))
    assert open_in(book) == []


histories = st.lists(st.tuples(st.integers(1, 5), st.integers(0, 2)), max_size=20)
"""Whose turn it is, and after how many blocks: a task is created at its first turn and answered at its second."""


@given(histories, st.integers(0, 20))
def test_after_a_rewind_it_is_as_if_what_was_removed_had_never_happened(
    steps: list[tuple[int, int]], cut: int
) -> None:
    whole, part, block = TaskIndex(), TaskIndex(), 0
    turns: Counter[int] = Counter()
    for number, gap in steps:
        block += gap
        turns[number] += 1
        if turns[number] > 2:
            continue
        event: TaskEvent = created(number) if turns[number] == 1 else verified(number)
        whole.add(BlockNumber(block), event)
        if block < cut:
            part.add(BlockNumber(block), event)
    whole.rewind(BlockNumber(cut))
    assert open_in(whole) == open_in(part)


# ── As a phase ────────────────────────────────────────────────────────────────────────────────────────

VIEW = TaskView(
    ChainTime(500), BlockNumber(9), TaskHash(b"\x01" * 32), TaskStatus.CREATED,
    ChainTime(400), DEADLINE, samples.SET, samples.TIMESTAMP, b"payload 1", b"", CurveType.BN254,
    BasisPoints(6_667),
)  # fmt: skip


def test_a_task_is_an_immediate_phase_of_the_same_operator_set_table_and_deadline() -> None:
    view, definition, started = (
        task_to_phase_view(VIEW),
        task_to_phase_definition(VIEW),
        as_phase_started(created(1)),
    )
    assert definition.phase_type is view.phase_type is PhaseType.IMMEDIATE
    assert not PLANS[view.phase_type].observes
    assert definition.consensus_threshold == view.consensus_threshold == 6_667
    assert started.operator_set == view.operator_set == samples.SET
    assert started.reference_timestamp == view.reference_timestamp == samples.TIMESTAMP
    assert started.deadline == view.deadline == DEADLINE
    assert definition.timeout_s == 600
    assert started.inputs_hash == view.inputs_hash == inputs_hash(b"payload 1", ())
    assert started.attempt == view.attempt == 0
    assert (view.execution_status, view.status) == (ExecutionStatus.RUNNING, PhaseStatus.ACTIVE)


@pytest.mark.parametrize("status", [TaskStatus.NONE, TaskStatus.VERIFIED, TaskStatus.EXPIRED])
def test_only_a_task_that_takes_a_result_is_open(status: TaskStatus) -> None:
    view = task_to_phase_view(replace(VIEW, status=status))
    assert view.status is not PhaseStatus.ACTIVE
    assert view.execution_status is not ExecutionStatus.RUNNING


def test_tasks_without_consensus_take_any_positive_stake() -> None:
    assert task_to_phase_definition(replace(VIEW, threshold=None)).consensus_threshold == 0
    assert task_to_phase_view(replace(VIEW, threshold=None)).consensus_threshold == 0


def test_task_signature_covers_the_mailboxs_message_hash_for_any_inputs() -> None:
    slot = task_signing_slot(samples.CHAIN_ID, MAILBOX, created(1)).in_round(Round(0))
    assert slot.kind is ContractKind.TASK
    assert slot.state_machine == MAILBOX
    expected = task_message_hash(b"\x01" * 32, b"result")
    assert message_hash(slot, samples.SET, samples.INPUTS, b"result") == expected
    assert (
        message_hash(slot._replace(kind=ContractKind.PHASE), samples.SET, samples.INPUTS, b"result")
        != expected
    )
