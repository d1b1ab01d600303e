"""What all kinds of work have in common, and how one more is added."""

import asyncio
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any

from structlog.testing import capture_logs
from support.waiting import eventually, on_virtual_time

from aggregator.event_dispatcher import EventDispatcher
from aggregator.extensions.delivery.jobs.retry_policy import BASE_POLICY
from aggregator.leader_rotation import LeaderRotation
from aggregator.timing import TimingConfig
from aggregator.work.base import Work
from aggregator.work.retries import RetryState, WorkState
from aggregator.work.retry_policies import SCHEDULE_RETRY_POLICY
from hourglass.chain.events.past_events import AllEvents
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.network import memory_network
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.execution.events import LoggedEvent, WorkflowCompleted
from hourglass.workflow.handler.context import Context
from hourglass.workflow.identifiers import Address, ExecutionId

ME, OTHER = Address(b"\1" * 20), Address(b"\2" * 20)
BOTH = (ME, OTHER)

steps = Workflow("steps")


@steps.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def echo(ctx: Context) -> bytes:
    return ctx.payload


# ── A kind of its own: it files a receipt for each execution that completes ───────────────────────────


@dataclass(slots=True, eq=False)
class Receipt:
    """What is due."""

    execution: ExecutionId
    progress: RetryState


@dataclass(eq=False, kw_only=True)
class ReceiptWork(Work[Receipt]):
    """The chain says what is due: `add` hears of it. In its turn this node does it: `do`."""

    name: str = "receipts"
    receipts: dict[ExecutionId, Receipt] = field(default_factory=dict)
    filed: list[ExecutionId] = field(default_factory=list)

    def add(self, logged: Any) -> None:
        if isinstance(logged, LoggedEvent) and isinstance(logged.event, WorkflowCompleted):
            which = logged.event.execution_id
            self.receipts[which] = Receipt(which, RetryState(self.now, SCHEDULE_RETRY_POLICY))

    def pending_items(self) -> Iterable[Receipt]:
        return self.receipts.values()

    def earliest_start_time(self, one: Receipt) -> float:
        return self.turns.turn_starts_at(one.progress, one.execution)

    async def process_item(self, one: Receipt) -> None:
        self.filed.append(one.execution)
        del self.receipts[one.execution]


@on_virtual_time
async def test_a_kind_of_work_is_a_class_of_thirty_lines() -> None:
    async with memory_network(steps) as network, asyncio.TaskGroup() as group:
        work = ReceiptWork(turns=LeaderRotation(ME, allowlist=(ME,)))
        feed = EventDispatcher(AllEvents(network.chain), network.chain.start_block, 0.01, subscribers=[work])
        tasks = [group.create_task(work.run(group)), group.create_task(feed.run())]
        executions = [await network.execute(b"%d" % number) for number in range(3)]
        for execution in executions:
            await network.ended(execution)
        await eventually(lambda: len(work.filed) >= len(executions))
        for task in tasks:
            task.cancel()
    assert sorted(work.filed) == sorted(executions)


# ── Turns, places and further tries ───────────────────────────────────────────────────────────────────


@dataclass(slots=True, eq=False)
class Errand:
    """For somebody."""

    whose: str
    progress: RetryState = field(default_factory=lambda: RetryState(0.0, BASE_POLICY))


@dataclass(eq=False, kw_only=True)
class ErrandWork(Work[Errand]):
    """Each takes a minute, unless it fails."""

    max_concurrency = 16
    reserved_for_sponsored = 4

    errands: list[Errand]
    error: Exception | None = None
    begun: list[tuple[float, str]] = field(default_factory=list)

    def pending_items(self) -> Iterable[Errand]:
        return [errand for errand in self.errands if errand.progress.state is not WorkState.GIVEN_UP]

    def fairness_group(self, one: Errand) -> str:
        return one.whose

    def is_unsponsored(self, one: Errand) -> bool:
        return one.whose.startswith("stranger")

    async def process_item(self, one: Errand) -> None:
        self.begun.append((self.now, one.whose))
        if self.error is not None:
            raise self.error
        await asyncio.sleep(60)
        one.progress.mark_terminal(WorkState.GIVEN_UP, "")


def worked(errands: list[Errand], for_s: float, error: Exception | None = None) -> ErrandWork:
    async def main() -> ErrandWork:
        work = ErrandWork(turns=LeaderRotation(ME), errands=errands, error=error)
        async with asyncio.TaskGroup() as group:
            working = group.create_task(work.run(group))
            await asyncio.sleep(for_s)
            working.cancel()
        return work

    return run_simulated(main, 1)


def test_places_go_round_and_creators_find_one_always() -> None:
    many = [Errand(whose) for whose in ("stranger 1", "stranger 2") for _ in range(100)]
    begun = Counter(whose for _, whose in worked(many, 1.0).begun)
    assert begun["stranger 1"] == begun["stranger 2"]
    assert begun.total() <= ErrandWork.max_concurrency - ErrandWork.reserved_for_sponsored
    first = [whose for _, whose in worked([*many, Errand("creator")], 1.0).begun]
    assert "creator" in first
    alone = worked([Errand("creator") for _ in range(100)], 1.0)
    assert len(alone.begun) == ErrandWork.max_concurrency / 2, "half of what is free, should others come"


def test_failing_item_is_retried_with_backoff_and_blocks_no_other() -> None:
    for error in (ChainError(Reason.CHAIN_UNREACHABLE, "gone"), ZeroDivisionError()):
        with capture_logs() as logs:
            tried = [at for at, _ in worked([Errand("creator")], 3_600.0, error).begun]
        pauses = [after - before for before, after in pairwise(tried)]
        assert pauses == sorted(pauses)
        assert (pauses[0], pauses[-1]) == (2.0, BASE_POLICY.max_local_backoff_s)
        assert logs


def test_rejected_item_is_abandoned_after_a_day() -> None:
    progress, now = RetryState(0.0, BASE_POLICY), 0.0
    while progress.state is not WorkState.GIVEN_UP:
        now = max(now, progress.next_try)
        progress.record_rejection(now, "busy")
    assert progress.tries == BASE_POLICY.max_attempts
    assert 20 * 3_600 < now < 30 * 3_600


def test_paid_failures_exhaust_retries_after_at_least_ten_minutes() -> None:
    progress, now = RetryState(0.0, BASE_POLICY), 0.0
    for _ in range(int(BASE_POLICY.max_paid_attempts)):
        now = max(now, progress.next_try)
        progress.record_rejection(now, "busy", is_paid=True)
    assert progress.state is WorkState.GIVEN_UP
    assert now >= 600, "one that was away for a moment has its last try after that"


def test_our_own_trouble_is_no_reason_to_give_up() -> None:
    progress = RetryState(0.0, BASE_POLICY)
    for _ in range(1_000):
        progress.record_local_failure(progress.next_try, "The daily budget is spent.")
    assert progress.state is WorkState.DUE


def test_each_aggregator_has_a_turn_and_who_is_not_listed_comes_last() -> None:
    which = ExecutionId(bytes(32))
    turns = [LeaderRotation(who, TimingConfig(turn_s=5.0), BOTH) for who in (*BOTH, Address(b"\3" * 20))]
    begins = [
        turn_order.turn_starts_at(RetryState(100.0, SCHEDULE_RETRY_POLICY), which) for turn_order in turns
    ]
    assert sorted(begins) == [100.0, 105.0, 110.0]
    assert begins[2] == 110.0
    assert LeaderRotation(ME).turn_starts_at(RetryState(0.0, SCHEDULE_RETRY_POLICY), which) == float("inf"), (
        "nobody knows the list yet"
    )
    failed = [RetryState(100.0, SCHEDULE_RETRY_POLICY) for _ in turns]
    for retry_state in failed:
        retry_state.record_rejection(200.0, "busy")
    again = sorted(
        turn_order.turn_starts_at(progress, which) for turn_order, progress in zip(turns, failed, strict=True)
    )
    assert again == [205.0, 210.0, 215.0], "turns begin again"
