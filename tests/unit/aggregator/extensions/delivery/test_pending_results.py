"""What is owed to consumers, as far as events tell."""

from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from aggregator.extensions.delivery.jobs.pending_results import (
    MAX_ABANDONED,
    PendingDeliveries,
    PendingDelivery,
)
from aggregator.work.retries import WorkState
from hourglass.extensions.delivery.contracts.port import ConsumerSet, Delivered
from hourglass.workflow.definition import Consumer
from hourglass.workflow.execution.events import (
    MAX_REWIND_BLOCKS,
    PhaseCompleted,
    WorkflowCompleted,
    WorkflowExecutionStarted,
)
from hourglass.workflow.execution.history import RewindError
from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    BlockNumber,
    ExecutionId,
    PhaseIndex,
    Round,
    WorkflowId,
)

ME, STRANGER = (Address(bytes([number]) * 20) for number in (1, 3))
FEED = Consumer(Address(b"\xfe" * 20), 100_000)
WORKFLOW, QUIET = WorkflowId(b"\x01" * 32), WorkflowId(b"\x02" * 32)
PHASE = PhaseIndex(0)


def execution(number: int) -> ExecutionId:
    return ExecutionId(number.to_bytes(32, "big"))


class Chain:
    """Tells what happens, one block after another."""

    def __init__(self) -> None:
        self.owed = PendingDeliveries(started_before=0, is_backfill_complete=True)
        self.block = 0

    def say(self, *events: Any) -> None:
        self.block += 1
        for event in events:
            self.owed.add(BlockNumber(self.block), event, 0.0)

    def name(self, consumer: Consumer | None = FEED, workflow: WorkflowId = WORKFLOW) -> None:
        self.say(ConsumerSet(workflow, PHASE, consumer))

    def run(self, number: int, workflow: WorkflowId = WORKFLOW, by: Address = ME) -> None:
        """An execution of one phase, from its start to its end."""
        which = execution(number)
        self.say(WorkflowExecutionStarted(which, workflow, by, b""))
        completed = PhaseCompleted(which, PHASE, Attempt(1), Round(0), b"%d" % number, 1, 1, ME)
        self.say(completed, WorkflowCompleted(which))

    def only(self) -> PendingDelivery:
        (one,) = self.owed.iter_undelivered()
        return one

    def numbers(self) -> list[int]:
        return [delivery.arguments.number for delivery in self.owed.iter_undelivered()]


@pytest.fixture
def chain() -> Chain:
    return Chain()


def test_results_are_owed_from_the_naming_of_a_consumer_on(chain: Chain) -> None:
    chain.run(1)
    chain.name()
    chain.run(2, QUIET)
    chain.run(3)
    assert [
        (delivery.arguments.number, delivery.arguments.result) for delivery in chain.owed.iter_undelivered()
    ] == [(3, b"3")]


def test_result_delivered_by_anyone_is_no_longer_pending(chain: Chain) -> None:
    chain.name()
    chain.run(1)
    chain.say(Delivered(execution(1), PHASE, FEED.account))
    assert chain.numbers() == []
    assert [delivery.state for delivery in chain.owed.deliveries_for_execution(execution(1))] == ["delivered"]


def test_nothing_is_owed_before_it_is_known_how_many_executions_came_before(chain: Chain) -> None:
    """The contract takes a result by its execution's number."""
    chain.owed = PendingDeliveries()
    chain.name()
    chain.run(1)
    assert chain.numbers() == []
    assert not chain.owed.is_idle
    chain.owed.set_execution_count(41)
    assert chain.numbers() == [42]


def test_a_reorg_that_takes_a_delivery_back_makes_it_due_again(chain: Chain) -> None:
    chain.name()
    chain.run(1)
    one = chain.only()
    one.progress.mark_done(5.0)
    chain.say(Delivered(execution(1), PHASE, FEED.account))
    chain.owed.rewind(BlockNumber(chain.block), 9.0)
    assert chain.only() is one
    assert (one.progress.state, one.progress.since, one.progress.next_try) == (WorkState.DUE, 9.0, 0.0)


def test_a_reorg_that_takes_the_result_back_takes_all_back(chain: Chain) -> None:
    chain.name()
    chain.run(1)
    chain.owed.rewind(BlockNumber(2), 0.0)
    assert chain.numbers() == []
    chain.run(2)
    assert chain.numbers() == [1], "the number is free again"


def test_a_deep_reorg_is_rejected(chain: Chain) -> None:
    chain.name()
    chain.block = 2 * MAX_REWIND_BLOCKS
    chain.run(1)
    chain.owed.rewind(BlockNumber(chain.block - MAX_REWIND_BLOCKS + 1), 0.0)
    with pytest.raises(RewindError):
        chain.owed.rewind(BlockNumber(chain.block - MAX_REWIND_BLOCKS - 2), 0.0)


def test_naming_a_consumer_again_has_everything_tried_again(chain: Chain) -> None:
    chain.name()
    chain.run(1)
    chain.only().progress.mark_terminal(WorkState.GIVEN_UP, "NotAPrice(0x)")
    chain.name(Consumer(STRANGER, 1))
    assert (chain.only().progress.state, chain.only().progress.tries) == (WorkState.DUE, 0)


def test_finished_results_are_pruned_third_party_results_first(chain: Chain) -> None:
    chain.name()
    for who in (ME, STRANGER):
        chain.owed.sponsorship.record_sponsorship((WORKFLOW, who), who == ME)
    chain.run(1)
    chain.only().progress.record_rejection(0.0, "busy")
    count = MAX_ABANDONED + MAX_REWIND_BLOCKS
    for number in range(2, count):
        chain.run(number, by=STRANGER if number % 2 else ME)
        latest = next(reversed(chain.owed.deliveries.values()))
        latest.progress.mark_terminal(WorkState.DECLINED, "")
        if number % 4 == 0:
            chain.say(Delivered(execution(number), PHASE, FEED.account))
    states = [delivery.state for delivery in chain.owed.deliveries.values()]
    assert states.count("failing") == 1
    assert states.count("delivered") <= MAX_REWIND_BLOCKS
    assert states.count("declined") <= 2 * MAX_ABANDONED
    assert len(states) < count


def test_an_abandoned_result_stays_undelivered_after_its_details_are_dropped(chain: Chain) -> None:
    chain.name()
    for number in range(1, MAX_ABANDONED + 2 * MAX_REWIND_BLOCKS):
        chain.run(number)
        next(reversed(chain.owed.deliveries.values())).progress.mark_terminal(WorkState.GIVEN_UP, "")
    first = execution(1), PHASE
    assert (first in chain.owed.deliveries, first in chain.owed.dropped) == (False, True)
    chain.say(Delivered(*first, FEED.account))
    assert first not in chain.owed.dropped


def test_whom_the_creator_comes_to_trust_is_no_third_party_for_ever(chain: Chain) -> None:
    chain.name()
    chain.owed.sponsorship.record_sponsorship((WORKFLOW, STRANGER), False)
    chain.run(1, by=STRANGER)
    assert chain.owed.unknown_initiators == ()
    chain.owed.mark_processed(chain.only())
    chain.run(2, by=STRANGER)
    assert chain.owed.unknown_initiators == ((WORKFLOW, STRANGER),)


def test_a_result_knows_of_later_ones_that_its_consumer_acted_on(chain: Chain) -> None:
    chain.name()
    chain.run(1)
    chain.run(2)
    older, newer = chain.owed.iter_undelivered()
    assert chain.owed.superseding_execution(older) is None
    chain.owed.mark_processed(newer)
    assert (chain.owed.superseding_execution(older), chain.owed.superseding_execution(newer)) == (2, None)


ACTIONS = st.lists(
    st.tuples(
        st.sampled_from(["name", "name another", "unname", "start", "complete", "deliver", "end"]),
        st.integers(1, 4),
    ),
    max_size=40,
)


@given(ACTIONS, st.integers(0, 40), st.integers(1, 10))
@example([("name", 1), ("start", 3), ("complete", 3), ("end", 3)], 3, 1)
def test_reading_the_past_last_gives_what_reading_all_in_order_gives(
    actions: list[tuple[str, int]], start: int, size: int
) -> None:
    named: Consumer | None = None
    state: dict[int, str] = {}
    events: list[tuple[BlockNumber, Any]] = []
    for block, (action, which) in enumerate(actions):
        key = execution(which)
        event: Any = None
        match action, state.get(which):
            case (("name" | "name another" | "unname"), _):
                named = {"name": FEED, "name another": Consumer(STRANGER, 1), "unname": None}[action]
                event = ConsumerSet(WORKFLOW, PHASE, named)
            case "start", None:
                event = WorkflowExecutionStarted(key, WORKFLOW, STRANGER, b"")
            case "complete", "start":
                event = PhaseCompleted(key, PHASE, Attempt(1), Round(0), b"", 1, 1, ME)
            case "deliver", "complete" if named is not None:
                event = Delivered(key, PHASE, named.account)
            case "end", ("complete" | "deliver"):
                event = WorkflowCompleted(key)
            case _:
                continue
        if not isinstance(event, ConsumerSet):
            state[which] = action
        events.append((BlockNumber(block), event))

    whole = PendingDeliveries(started_before=0, is_backfill_complete=True)
    for block, event in events:
        whole.add(block, event, 0.0)
    begun = [event.execution_id for _, event in events if isinstance(event, WorkflowExecutionStarted)]
    before = [
        event for block, event in events if block < start and isinstance(event, WorkflowExecutionStarted)
    ]
    book = PendingDeliveries(BlockNumber(start), started_before=len(before))
    for block, event in events:
        if block >= start:
            book.add(block, event, 0.0)
    for started_execution in book.unknown_executions:
        book.record_execution(started_execution, WORKFLOW, begun.index(started_execution) + 1)
    for place in book.phases_with_unknown_consumer:
        book.record_consumer(place, named)
    for last in range(start, -size, -size):
        part = [(block, event) for block, event in events if last - size <= block < last]
        book.add_backfilled(part, 0.0, is_last=last - size <= 0)
    assert book.is_backfill_complete
    assert _owed(book) == _owed(whole)


def _owed(book: PendingDeliveries) -> list[tuple[Any, ...]]:
    return [
        (delivery.arguments, delivery.completed, book.get_consumer(*delivery.workflow_phase))
        for delivery in book.iter_undelivered()
    ]


def test_a_consumer_may_act_in_the_very_block_of_a_result_unless_that_breaks_the_order_or_costs_for_nothing(
    chain: Chain,
) -> None:
    def expected(number: int) -> int | None:
        found = chain.owed.same_block_delivery((execution(number), PHASE), b"result")
        return None if found is None else found.number

    chain.say(WorkflowExecutionStarted(execution(1), WORKFLOW, ME, b""))
    assert expected(1) is None, "nobody is to act on it"
    chain.name()
    assert expected(1) == 1
    assert expected(9) is None, "nothing is known of this execution"

    chain.run(2)
    assert expected(1) is None, "an earlier result is on its way"
    chain.say(Delivered(execution(2), PHASE, FEED.account))
    assert expected(1) == 1

    chain.say(WorkflowExecutionStarted(execution(3), WORKFLOW, STRANGER, b""))
    chain.owed.sponsorship.record_sponsorship((WORKFLOW, STRANGER), is_own=False)
    assert expected(3) is None, "a stranger's result waits"


@pytest.mark.parametrize("first", [2, 3, 4, 5])
@pytest.mark.parametrize("first_removed", [5, 6, 7])
@pytest.mark.parametrize("knows_count", [True, False])
def test_a_reorg_soon_after_a_restart_leaves_a_result_owed(
    first: int, first_removed: int, knows_count: bool
) -> None:
    """The node follows from block `first` on, and reads the past afterwards. The reorg takes the delivery back."""
    which = execution(1)
    completed = PhaseCompleted(which, PHASE, Attempt(1), Round(0), b"1", 1, 1, ME)
    mined = [
        (1, ConsumerSet(WORKFLOW, PHASE, FEED)),
        (2, WorkflowExecutionStarted(which, WORKFLOW, ME, b"")),
        (4 if first_removed == 7 else 5, completed),
        (5, WorkflowCompleted(which)),
        (7, Delivered(which, PHASE, FEED.account)),
    ]
    started_before = int(first > 2)
    owed = PendingDeliveries(BlockNumber(first), started_before=started_before if knows_count else None)
    for block, event in mined:
        if block >= first:
            owed.add(block, event, 0.0)
    owed.add_backfilled([block for block in mined if block[0] < first], 0.0, is_last=True)
    owed.set_execution_count(started_before)
    assert not list(owed.iter_undelivered())

    owed.rewind(BlockNumber(first_removed), 0.0)
    for block, event in mined[:-1]:
        if block >= first_removed:
            owed.add(BlockNumber(8), event, 0.0)
    assert [delivery.arguments.number for delivery in owed.iter_undelivered()] == [1]
