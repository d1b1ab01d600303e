"""Aggregators take turns in starting what is due, and no schedule of a stranger delays another."""

import asyncio
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import Any, cast

import pytest
import structlog
from support import samples
from support.waiting import on_virtual_time

from aggregator.extensions.schedules.console_snapshots import ScheduleSnapshot, take_snapshots
from aggregator.extensions.schedules.jobs.payments import MAX_UNPAID_STARTS, PaymentWork
from aggregator.extensions.schedules.jobs.starts import StartWork, rotation_seed
from aggregator.extensions.schedules.metrics import schedule_metric_families
from aggregator.leader_rotation import LeaderRotation
from aggregator.timing import TimingConfig
from hourglass.chain.calls import Call, Receipt
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.chain.executions.authorization import PLACEHOLDER_RESULT, Authorization, UnauthorizedUpstream
from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.port import NO_TRANSACTION, Block
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.schedules.contracts.port import (
    MAX_WATCHED,
    EventScan,
    EventSchedule,
    LongEvent,
    Occurrence,
    ScheduleOverview,
    StartedExecution,
    StartOccurrence,
    StartRejection,
)
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.call_marks import OWED_MARKER
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.aggregator_order import submission_order
from hourglass.workflow.execution.events import LoggedEvent, WorkflowExecutionStarted
from hourglass.workflow.identifiers import (
    Address,
    BlockNumber,
    ChainTime,
    ExecutionId,
    PhaseIndex,
    TxHash,
    WorkflowId,
)
from hourglass.workflow.schedules.terms import ScheduleKind
from hourglass.workflow.starting_event import StartingEvent

ME, OTHER, SCHEDULE, STRANGER = (Address(bytes([digit]) * 20) for digit in (1, 2, 3, 4))
NEVER_S = 600.0
ETHER = 10**18
OVER = StartRejection(Reason.CALL_REFUSED, "AlreadyStarted()", is_over=True)


def numbered(number: int) -> Address:
    return Address(number.to_bytes(20, "big"))


def timed(schedule: Address = SCHEDULE, owner: Address = OTHER, **changes: Any) -> ScheduleOverview:
    """It has something due. The workflow is OTHER's."""
    usual = ScheduleOverview(schedule, owner, OTHER, "service", 1_000, False, 5, due_at=1_000)
    return replace(usual, **changes)


def for_events(
    schedule: Address, owner: Address = OTHER, at_least: int | None = 0, wei: int = 5
) -> ScheduleOverview:
    awaits = EventSchedule(schedule, "service", numbered(99), (), BlockNumber(0), at_least)
    return ScheduleOverview(schedule, owner, OTHER, "service", None, False, wei, awaits=awaits)


def events(schedule: Address, count: int) -> tuple[Occurrence, ...]:
    """In blocks from 1 on."""
    told = [StartingEvent(numbered(99), number.to_bytes(32, "big"), 0, (), b"") for number in range(count)]
    return tuple(Occurrence(schedule, number + 1, event) for number, event in enumerate(told))


@dataclass
class Contract:
    """What the contract knows, and who has called it."""

    schedules: list[ScheduleOverview] = field(default_factory=lambda: [timed()])
    happen: dict[Address, tuple[Occurrence, ...]] = field(default_factory=dict)
    refusals: dict[Address, StartRejection] = field(default_factory=dict)
    long_events: tuple[LongEvent, ...] = ()
    fails: frozenset[object] = frozenset()
    """Reads that never succeed: of a kind of schedules, or of the events for one."""
    starts_take_s: float = 0.0
    pays: bool = True
    address: Address = SCHEDULE
    calls: list[tuple[Address, Occurrence]] = field(default_factory=list)
    started: list[Occurrence] = field(default_factory=list)
    asked: Counter[Address] = field(default_factory=Counter)
    shown: tuple[ScheduleSnapshot, ...] = ()
    """What people see in the end."""

    async def list_served_schedules(self, kind: ScheduleKind) -> tuple[ScheduleOverview, ...]:
        self._answer(kind)
        return tuple(schedule for schedule in self.schedules if schedule.kind is kind)

    async def read_overviews(
        self, which: Sequence[Address], kind: ScheduleKind = ScheduleKind.TIMED
    ) -> tuple[ScheduleOverview, ...]:
        self.asked.update(which)
        return tuple(schedule for schedule in self.schedules if schedule.schedule in which)

    async def scan_events(self, waiting: Sequence[EventSchedule], since: BlockNumber | None) -> EventScan:
        (one,) = waiting
        self._answer(one.address)
        self.asked[one.address] += 1
        return EventScan(BlockNumber(2_000), self.happen.get(one.address, ()), long_events=self.long_events)

    async def scan_past_events(self, schedule, before):
        for occurrence in ():
            yield occurrence

    def _answer(self, question: object) -> None:
        if question in self.fails:
            raise ChainError(Reason.ENDPOINT_REFUSED, "out of gas")

    async def started_executions(
        self, waiting: Sequence[EventSchedule], starter: Address
    ) -> tuple[StartedExecution, ...]:
        return ()

    async def prepare_payment(
        self, begun: StartedExecution, sender: Address
    ) -> StartOccurrence | StartRejection:
        return (
            StartOccurrence(begun.schedule, b"pay")
            if self.pays
            else StartRejection(Reason.NOT_DUE, "NothingOwed()")
        )

    async def prepare_start(
        self, occurrence: Occurrence, sender: Address, accounts: object = None
    ) -> StartOccurrence | StartRejection:
        self.calls.append((sender, occurrence))
        if occurrence in self.started:
            return OVER
        return self.refusals.get(occurrence.schedule) or StartOccurrence(occurrence.schedule, b"")

    async def send(self, call: Call) -> Receipt:
        await asyncio.sleep(self.starts_take_s)
        assert isinstance(call, StartOccurrence)
        if call.data != b"pay":
            waiting = [
                stream_call
                for _, stream_call in self.calls
                if stream_call.schedule == call.to and stream_call not in self.started
            ]
            self.started.append(waiting[0])
            self.schedules = [
                replace(schedule, due_at=None, next_at=9_000)
                if schedule.schedule == call.to and schedule.next_at
                else schedule
                for schedule in self.schedules
            ]
        which = ExecutionId(len(self.started).to_bytes(32, "big"))
        event = WorkflowExecutionStarted(which, WorkflowId(bytes(32)), call.to, b"")
        logged = LoggedEvent(BlockNumber(1), bytes(32), 0, NO_TRANSACTION, event)
        return Receipt(TxHash(bytes(32)), BlockNumber(1), True, 100_000, 1, (logged,))


def aggregator(contract: Contract, me: Address, turn_s: float = NEVER_S, poll_s: float = 1.0) -> StartWork:
    turns = LeaderRotation(me, TimingConfig(turn_s=turn_s), (ME, OTHER))
    payments = PaymentWork(turns=turns, schedules=contract, send=contract.send)
    # None of these events is a result, so the rules read no chain.
    authorization = Authorization(cast("Any", None))
    return StartWork(
        authorization=authorization,
        turns=turns,
        schedules=contract,
        send=contract.send,
        payments=payments,
        poll_interval_s=poll_s,
    )


def work(contract: Contract, *who: Address, turn_s: float = NEVER_S, for_s: float = 20.0) -> list[StartWork]:
    """Be these aggregators for a while."""

    async def working() -> list[StartWork]:
        workers = [aggregator(contract, operator, turn_s) for operator in who]
        async with asyncio.TaskGroup() as group:
            kinds = [kind for worker in workers for kind in (worker, worker.payments)]
            tasks = [group.create_task(kind.run(group)) for kind in kinds]
            await asyncio.sleep(for_s)
            contract.shown = take_snapshots(workers[0])
            for task in tasks:
                task.cancel()
        return workers

    return run_simulated(working, 1)


def first_and_second(occurrence: Occurrence) -> list[Address]:
    return list(submission_order((ME, OTHER), rotation_seed(occurrence), PhaseIndex(0)))


AT = Occurrence(SCHEDULE, 1_000)


def test_only_the_leader_starts_an_occurrence() -> None:
    contract = Contract()
    workers = work(contract, ME, OTHER)
    assert contract.calls == [(first_and_second(AT)[0], AT)]
    assert sum(worker.started for worker in workers) == 1


def test_the_next_one_steps_in_for_one_that_is_gone() -> None:
    second = first_and_second(AT)[1]
    assert work(Contract(), second)[0].started == 0
    assert work(Contract(), second, turn_s=5.0)[0].started == 1


@pytest.mark.parametrize(("owner", "abandoned", "level"), [(OTHER, 50, "warning"), (STRANGER, 0, "info")])
def test_long_events_are_counted_once_and_only_for_the_creators_schedule(
    owner: Address, abandoned: int, level: str
) -> None:
    long_events = tuple(LongEvent(BlockNumber(1), index, NO_TRANSACTION, 20_000) for index in range(50))
    contract = Contract([for_events(SCHEDULE, owner)], long_events=long_events)
    with structlog.testing.capture_logs() as logs:
        (worker,) = work(contract, ME)
    assert contract.asked[SCHEDULE] > 1
    assert (worker.abandoned, contract.calls) == (abandoned, [])
    assert [each["log_level"] for each in logs if each.get("reason") == "event_too_long"] == [level]


def test_failing_start_is_retried_with_backoff_and_reported() -> None:
    contract = Contract(refusals={SCHEDULE: StartRejection(Reason.SCHEDULE_UNPAID, "DepositTooSmall(5, 0)")})
    work(contract, first_and_second(AT)[0])
    assert len(contract.calls) == 3, "at once, after 5 s, and 10 s later"
    (shown,) = contract.shown
    assert (shown.stands.workflow, shown.error) == ("service", "DepositTooSmall(5, 0)")


@pytest.mark.parametrize("change", [{"balance": 9}, {"budget": 9}, {"spent_today": 0}, {"running": 0}])
@pytest.mark.parametrize("is_for_events", [False, True])
@on_virtual_time
async def test_a_sponsored_schedule_resumes_without_backoff(
    change: dict[str, int], is_for_events: bool
) -> None:
    account = PayerAccount(5, 5, 5, 5)
    blocked = replace(for_events(SCHEDULE) if is_for_events else timed(), balance_wei=0, sponsor=account)
    rejection = StartRejection(Reason.BALANCE_SPENT, "BudgetSpent(1, 0)")
    contract = Contract([blocked], {SCHEDULE: events(SCHEDULE, 1)}, {SCHEDULE: rejection})
    async with asyncio.TaskGroup() as group:
        working = group.create_task(aggregator(contract, ME, turn_s=0.0).run(group))
        await asyncio.sleep(1_000)
        assert len(contract.calls) < 12
        contract.refusals, contract.schedules = {}, [replace(blocked, sponsor=replace(account, **change))]
        await asyncio.sleep(31 if is_for_events else 2)
        working.cancel()
    assert len(contract.started) == 1


@on_virtual_time
async def test_a_schedule_with_something_due_is_asked_once_for_each_block() -> None:
    contract, number = Contract([timed(due_at=None)]), 0

    def next_block() -> None:
        block = Block(BlockNumber(number), bytes([number]), b"", ChainTime(1_000))
        worker.on_block(HeadAdvanced(block, block.timestamp, 0.0))

    async with asyncio.TaskGroup() as group:
        worker = aggregator(contract, ME, poll_s=0.001)
        next_block()
        working = group.create_task(worker.run(group))
        for _ in range(3):
            await asyncio.sleep(0.1)
            before = contract.asked[SCHEDULE]
            number += 1
            next_block()
            await asyncio.sleep(0.1)
            assert contract.asked[SCHEDULE] == before + 1
        working.cancel()


def test_future_or_unaffordable_occurrence_costs_no_request() -> None:
    due = timed(numbered(1), STRANGER)
    idle = [
        timed(numbered(2), next_at=None),
        timed(numbered(3), is_paused=True),
        timed(numbered(4), STRANGER, can_pay=False),
        timed(numbered(5), STRANGER, is_registered=False),
    ]
    contract = Contract([due, *idle])
    work(contract, ME)
    assert set(contract.asked) == {due.schedule}


# ── Strangers ─────────────────────────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize("failing", [ScheduleKind.TIMED, ScheduleKind.EVENT])
def test_a_list_that_cannot_be_read_stops_no_schedule_of_the_other_kind(failing: ScheduleKind) -> None:
    waits = for_events(numbered(1))
    contract = Contract(
        [timed(), waits], {waits.schedule: events(waits.schedule, 1)}, fails=frozenset({failing})
    )
    work(contract, ME, turn_s=0.0)
    assert [start.event is None for start in contract.started] == [failing is ScheduleKind.EVENT]


def test_events_that_cannot_be_read_stop_no_other_schedule() -> None:
    """Somebody waits for more topics than any event has, say."""
    ill = [for_events(numbered(1 + number), STRANGER, wei=9) for number in range(MAX_WATCHED - 1)]
    well = for_events(numbered(1_000), STRANGER)
    happen = {schedule.schedule: events(schedule.schedule, 1) for schedule in (*ill, well)}
    contract = Contract([*ill, well], happen, fails=frozenset(schedule.schedule for schedule in ill))
    work(contract, ME, turn_s=0.0)
    assert contract.started == list(happen[well.schedule])


@pytest.mark.parametrize("owner", [OTHER, STRANGER])
def test_a_flood_of_events_for_one_schedule_delays_no_other(owner: Address) -> None:
    flooded, quiet = for_events(numbered(1), STRANGER, wei=ETHER), for_events(numbered(2), owner)
    happen = {flooded.schedule: events(flooded.schedule, 1_000), quiet.schedule: events(quiet.schedule, 1)}
    contract = Contract([flooded, quiet], happen, starts_take_s=12.0)
    work(contract, ME, turn_s=0.0, for_s=13.0)
    assert happen[quiet.schedule][0] in contract.started


def test_many_funded_third_party_schedules_do_not_displace_a_creators_schedule() -> None:
    rich = [for_events(numbered(1 + number), STRANGER, wei=ETHER) for number in range(2 * MAX_WATCHED)]
    own = for_events(numbered(1_000), wei=1)
    contract = Contract([*rich, own], {own.schedule: events(own.schedule, 1)})
    work(contract, ME, turn_s=0.0)
    assert contract.started == list(events(own.schedule, 1))
    assert len(contract.asked) == MAX_WATCHED


@pytest.mark.parametrize(
    ("owner", "resting"), [(STRANGER, STRANGER), (OTHER, numbered(1))], ids=["a stranger", "the creator"]
)
def test_reverted_third_party_starts_back_off_exponentially_per_owner(
    owner: Address, resting: Address
) -> None:
    """A workflow's creator has no reason to: there it is other aggregators that were faster."""
    contract = Contract([timed(numbered(1), owner)])

    async def revert(call: Call) -> Receipt:
        error = RevertedError(Reason.CALL_REFUSED, "DepositTooSmall")
        error.was_mined = True
        raise error

    contract.send = revert  # type: ignore[method-assign]
    (worker,) = work(contract, ME, turn_s=0.0, for_s=1_000.0)
    assert len(contract.calls) == 8, "after 5, 10, 20 … 320 s"
    assert list(worker._revert_backoff._by_address) == [resting]


def test_lost_race_to_another_aggregator_causes_no_backoff() -> None:
    contract = Contract()

    async def lose(call: Call) -> Receipt:
        raise RevertedError(Reason.CALL_REFUSED, "AlreadyStarted")

    contract.send = lose  # type: ignore[method-assign]
    (worker,) = work(contract, ME, turn_s=0.0)
    assert worker._revert_backoff._by_address == {}
    assert all(start.is_started and not start.progress.error for start in worker.starts.iter_occurrences())


# ── Schedules of the first release ────────────────────────────────────────────────────────────────────


def test_a_third_party_schedule_that_pays_later_owes_for_a_few_starts_at_most() -> None:
    one = for_events(numbered(1), STRANGER, at_least=None)
    contract = Contract([one], {one.schedule: events(one.schedule, 40)}, pays=False)
    with structlog.testing.capture_logs() as logs:
        work(contract, ME, turn_s=0.0, for_s=300.0)
    assert len(contract.started) == MAX_UNPAID_STARTS
    (shown,) = contract.shown
    assert shown.error == f"StartsUnpaid({MAX_UNPAID_STARTS})"
    (told,) = [entry for entry in logs if "has to pay" in entry["event"]]
    assert "Create the schedule again" in told["advice"]


def test_paying_third_party_and_creator_schedules_are_served_in_full() -> None:
    for owner, pays in ((STRANGER, True), (OTHER, False)):
        one = for_events(numbered(1), owner, at_least=None)
        contract = Contract([one], {one.schedule: events(one.schedule, 20)}, pays=pays)
        work(contract, ME, turn_s=0.0, for_s=300.0)
        assert len(contract.started) == 20


# ── Executions that fail ──────────────────────────────────────────────────────────────────────────────


def test_an_event_whose_execution_may_fail_is_looked_at_until_another_is_started() -> None:
    one = for_events(numbered(1))
    (event,) = events(one.schedule, 1)
    runs = replace(OVER, may_restart=True)
    contract = Contract([one], {one.schedule: (event,)}, {one.schedule: runs})
    work(contract, ME, turn_s=0.0, for_s=20_000.0)
    assert contract.started == []
    assert len(contract.calls) == 14, "after 30 s, 2, 8 and 30 min, and then every half hour"
    contract.refusals.clear()
    work(contract, ME, turn_s=0.0)
    assert contract.started == [event]


def test_turns_move_on_with_each_occurrence() -> None:
    firsts = {first_and_second(Occurrence(SCHEDULE, at))[0] for at in range(0, 6_000, 300)}
    assert firsts == {ME, OTHER}


@pytest.mark.parametrize(
    ("reason", "error", "label"),
    [
        (Reason.SCHEDULE_UNPAID, "DepositTooSmall(2, 1)", "deposit"),
        (Reason.SCHEDULE_UNPAID, "DailyLimitReached(1, 2)", "daily_limit"),
        (Reason.SCHEDULE_UNPAID, "GasTooDear(2, 1)", "gas_price"),
        (Reason.TABLE_STALE, "TableStale(1, 2)", "table_stale"),
    ],
)
@on_virtual_time
async def test_a_blocked_schedule_reports_its_cause_without_gaps_and_starts_right_after_a_top_up(
    reason: Reason, error: str, label: str
) -> None:
    contract = Contract(refusals={SCHEDULE: StartRejection(reason, error)})
    worker = aggregator(contract, ME, turn_s=1.0)

    def failing() -> list[str]:
        return [
            each.labels["reason"] for each in next(schedule_metric_families(worker)).samples if each.value
        ]

    async with asyncio.TaskGroup() as group:
        task = group.create_task(worker.run(group))
        for minute in range(12):
            contract.schedules = [timed(due_at=1_000 + 60 * minute)]
            await asyncio.sleep(60)
            assert failing() == [label]
        contract.refusals.clear()
        contract.schedules = [replace(contract.schedules[0], balance_wei=ETHER)]
        await asyncio.sleep(5)
        assert (worker.started, failing()) == (1, [])
        task.cancel()


@pytest.mark.parametrize(
    ("owner", "objection", "trusted_after_s", "is_started"),
    [
        (OTHER, "", 3 * 86_400, True),
        (OTHER, "ran a definition which the policy does not trust", 3_600, True),
        (OTHER, "", 31 * 86_400, False),
        (OTHER, PLACEHOLDER_RESULT, 3_600, False),
        (STRANGER, "", 3_600, False),
    ],
)
@on_virtual_time
async def test_a_rejected_upstream_result_starts_if_it_is_trusted_within_its_life(
    owner: Address, objection: str, trusted_after_s: int, is_started: bool
) -> None:
    one, now = for_events(numbered(1), owner), asyncio.get_running_loop().time
    (event,), began = events(one.schedule, 1), now()
    contract = Contract([one], {one.schedule: (event,)})
    owing = WorkflowDefinition("service", (samples.phase(metadata=OWED_MARKER),))

    class Chain:
        async def head(self) -> Block:
            return Block(2_000, b"", b"", int(now() - began))

        async def block(self, number: int) -> Block:
            return Block(number, b"", b"", 0)

        async def latest_workflow(self, _creator: Address, _name: str) -> Any:
            return SimpleNamespace(definition=owing)

    class Upstream(Authorization):
        async def find_unauthorized_upstream(self, *_: Any) -> UnauthorizedUpstream | None:
            execution = SimpleNamespace(execution_id=bytes(32), initiator=STRANGER)
            return UnauthorizedUpstream(execution, objection) if now() < began + trusted_after_s else None

    job = replace(aggregator(contract, ME, turn_s=0.0), authorization=Upstream(Chain()))
    start = job.starts.track_event(event, now())
    job.for_events = {one.schedule: one}
    while not start.is_final and not contract.started:
        await job.process_item(start)
        await asyncio.sleep(start.progress.next_try - now())
    assert contract.started == [event] * is_started
