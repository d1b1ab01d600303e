"""What the port of schedules promises: asked of the twin and of the real contracts alike."""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

import pytest
from support.chain.backends import ChainUnderTest, open_anvil_chain, open_memory_chain
from support.chain.event_schedules import due_occurrences, event_schedules
from support.chain.shared_chain import SharedChain

from agent.rules.starting_event_checks import StartingEventChecks
from aggregator.extensions.schedules.jobs.missed_runs import MissedRuns
from hourglass import Context, Workflow, at_time
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.calls import CallContract, CheckPhaseTimeout, Receipt
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints import block_ranges
from hourglass.chain.endpoints.block_ranges import RangeSize
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.schedule_rows import schedule_details
from hourglass.errors import RevertedError
from hourglass.extensions.schedules.contracts import event_runs
from hourglass.extensions.schedules.contracts.calls import (
    build_create_call,
    build_create_for_events_call,
    encode_replace,
    encode_restart,
    encode_start,
)
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.port import (
    CATCH_UP_S,
    EventSchedule,
    Occurrence,
    ScheduleOverview,
    Skip,
    SpendingLimits,
    StartedExecution,
    StartOccurrence,
    StartRejection,
)
from hourglass.extensions.schedules.contracts.status_reader import diagnose_schedule
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, SECOND, THIRD_PARTY, TIMEOUT_S, TWO_PHASES
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.workflow.authoring.start_rules import MinimumAmountEvent
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId
from hourglass.workflow.schedules.occurrences import next_occurrence_after
from hourglass.workflow.schedules.terms import Schedule, ScheduleKind, build_schedule
from hourglass.workflow.starting_event import (
    MAX_DATA_BYTES,
    MAX_EVENT_AGE_S,
    StartingEvent,
    decode_event_payload,
    encode_event_payload,
)

ETHER = 10**18
GWEI = 10**9
LIMITS = SpendingLimits(ETHER, 100 * GWEI)
HOUR = 3_600
MOVED = b"\x4d" * 32
UNLISTED = Account(address_of(b"\x22" * 32), b"\x22" * 32)
"""No schedule pays for what this account starts."""


@dataclass(frozen=True, slots=True)
class Scene:
    """A workflow that schedules can execute."""

    world: ChainUnderTest
    schedules: EvmSchedules | MemorySchedules
    charge: Callable[[], Awaitable[None]]
    """Have gas cost something: on an idle chain it may be free."""

    @property
    def me(self) -> Address:
        return self.world.admin.address

    async def now(self) -> int:
        return (await self.world.chain.head()).timestamp

    async def made(
        self, terms: Schedule, limits: SpendingLimits = LIMITS, deposit: int = ETHER
    ) -> ScheduleOverview:
        """Its first occurrence is the next one."""
        call = build_create_call(
            self.schedules.address, self.me, ONE_PHASE.name, terms, limits, await self.now(), deposit
        )
        await self.world.send(call)
        return await self.stands()

    async def stands(self) -> ScheduleOverview:
        """The newest schedule."""
        return (await self.schedules.list_timed_overviews())[-1]

    async def due(self) -> tuple[Occurrence, ...]:
        """The due occurrences of all schedules, as the contract lists them."""
        if isinstance(self.schedules, EvmSchedules):
            return await due_occurrences(self.schedules)
        found = await self.schedules.list_timed_overviews()
        return tuple(
            Occurrence(occurrence.schedule, occurrence.due_at)
            for occurrence in found
            if occurrence.due_at is not None
        )

    async def by_owner(self, which: Address, function: str, *arguments: object) -> None:
        data = load_contract("TimedSchedule").encode_call(function, *arguments)
        await self.world.send(CallContract(which, data))

    async def until(self, moment: int) -> None:
        await self.world.advance(moment - await self.now())

    async def start(self, occurrence: Occurrence) -> ExecutionId | None:
        """By anybody. None: it was skipped."""
        await self.charge()
        ready = await self.schedules.prepare_start(occurrence, THIRD_PARTY.address)
        assert isinstance(ready, StartOccurrence), ready
        return begun_by(await self.world.send(ready, THIRD_PARTY))

    async def refusal(self, occurrence: Occurrence) -> StartRejection:
        await self.charge()
        refused = await self.schedules.prepare_start(occurrence, THIRD_PARTY.address)
        assert isinstance(refused, StartRejection)
        return refused

    async def complete(self, execution: ExecutionId) -> None:
        await self.world.send(await self.world.build_result_submission(execution, FIRST, b"done"))


def begun_by(receipt: Receipt) -> ExecutionId | None:
    begun = [logged.event for logged in receipt.events if isinstance(logged.event, WorkflowExecutionStarted)]
    return begun[0].execution_id if begun else None


@pytest.fixture(params=["memory", "anvil"])
async def scene(request: pytest.FixtureRequest, shared_chain: SharedChain) -> AsyncIterator[Scene]:
    if request.param == "memory":
        async with open_memory_chain() as world:
            assert isinstance(world.chain, MemoryChain)

            async def charged() -> None:
                pass

            await world.register_workflow(ONE_PHASE)
            yield Scene(world, MemorySchedules(world.chain), charged)
        return
    async with (
        shared_chain.as_deployed() as (anvil, deployed),
        open_anvil_chain(anvil, deployed) as world,
    ):
        assert isinstance(world.chain, EvmChain)

        async def charge() -> None:
            await anvil.request("anvil_setNextBlockBaseFeePerGas", hex(GWEI))
            await anvil.mine()

        await world.register_workflow(ONE_PHASE)
        yield Scene(world, EvmSchedules(world.chain, deployed.schedules), charge)


# ── At certain times ──────────────────────────────────────────────────────────────────────────────────


async def test_an_occurrence_is_started_once_by_anybody_and_the_deposit_pays(scene: Scene) -> None:
    terms = build_schedule("1h", payload=b"ETH/USD", overlap="start")
    made = await scene.made(terms)
    first = made.next_at
    assert first is not None
    assert (made.owner, made.creator, made.workflow) == (scene.me, scene.me, ONE_PHASE.name)
    assert (made.is_paused, made.balance_wei) == (False, ETHER)
    at = Occurrence(made.schedule, first)
    early = await scene.refusal(at)
    assert early == StartRejection(Reason.NOT_DUE, f"NotDue({first})", is_over=True)
    assert await scene.due() == ()

    await scene.until(first + 2 * HOUR + 5)
    assert await scene.due() == (Occurrence(made.schedule, first + 2 * HOUR),), "the latest alone"
    started = await scene.start(at)
    assert started is not None
    execution = await scene.world.chain.execution(started)
    assert execution is not None
    assert (execution.initiator, execution.payload) == (made.schedule, b"ETH/USD")
    assert (await scene.refusal(at)).is_over
    stands = await scene.stands()
    assert stands.next_at == first + 3 * HOUR
    assert 0 < ETHER - stands.balance_wei < ETHER // 100
    assert stands.balance_wei == await scene.world.chain.balance(made.schedule)


async def test_skipped_occurrences_cost_nothing_and_do_not_start_late(scene: Scene) -> None:
    made = await scene.made(build_schedule("20s"))
    assert made.next_at is not None
    first, second, third, fourth = (Occurrence(made.schedule, made.next_at + 20 * n) for n in range(4))
    await scene.until(first.at)
    before = await scene.start(first)
    assert before is not None
    balance_wei = (await scene.stands()).balance_wei
    for occurrence in (second, third):
        await scene.until(occurrence.at)
        assert (await scene.refusal(occurrence)).skip == Skip(occurrence.at, before, occurrence.at + 20)
    await scene.complete(before)
    assert (await scene.refusal(third)).skip == Skip(third.at, before, fourth.at)
    await require_status(scene, made.schedule, Reason.NOT_DUE, fourth.at)
    assert (await scene.stands()).balance_wei == balance_wei
    await scene.until(fourth.at)
    await scene.world.advance(1)
    assert await scene.start(fourth) is not None
    await require_status(scene, made.schedule, None, fourth.at + 20)


async def test_history_blames_nobody_for_occurrences_that_passed_while_an_execution_ran(scene: Scene) -> None:
    made = await scene.made(build_schedule("20s"))
    assert made.next_at is not None
    started, at = [], made.next_at
    # Each of the first three executions runs through one occurrence. The fourth ends at once.
    for is_long in (True, True, True, False, False):
        await scene.until(at)
        execution_id = await scene.start(Occurrence(made.schedule, at))
        assert execution_id is not None
        started.append(execution_id)
        on_console = MissedRuns(scene.schedules, scene.world.chain)
        missed = await on_console.latest(made.schedule, await scene.world.chain.head(), 1.0)
        assert (missed is not None) == (len(started) == 5)
        if is_long:
            await scene.until(at + 20)
        await scene.complete(execution_id)
        at += 40
    if isinstance(scene.schedules, EvmSchedules):  # `schedule show` reads only the real contracts
        report = await diagnose_schedule(scene.schedules, made.schedule)
        assert [run.execution_id for run in report.runs if run.outcome == "missed"] == [*started[:3], None]
        history = schedule_details(report, None)["latest"]
        assert (history.count("still ran"), history.count("nobody started")) == (3, 1)


async def require_status(scene: Scene, schedule: Address, cause: Reason | None, next_at: int) -> None:
    """Check what `schedule show` reports, which only the real contracts' client can read."""
    if isinstance(scene.schedules, EvmSchedules):
        report = await diagnose_schedule(scene.schedules, schedule)
        assert report.stands.next_at == next_at
        assert report.standing.cause in ((cause,) if cause else (None, Reason.SCHEDULE_RUNS_DRY))


@pytest.mark.parametrize("is_timed_out", [False, True])
async def test_an_overdue_execution_makes_no_occurrence_be_skipped(scene: Scene, is_timed_out: bool) -> None:
    made = await scene.made(build_schedule("1d"))
    assert made.next_at is not None
    await scene.until(made.next_at)
    before = await scene.start(Occurrence(made.schedule, made.next_at))
    assert before is not None
    await scene.until(made.next_at + 24 * HOUR)
    if is_timed_out:
        await scene.world.send(CheckPhaseTimeout(before, FIRST))
    assert await scene.start(Occurrence(made.schedule, made.next_at + 24 * HOUR)) is not None


async def test_skipping_the_last_occurrence_ends_the_schedule(scene: Scene) -> None:
    first = await scene.now() + 60
    made = await scene.made(replace(build_schedule("20s"), first_at=first, ends_at=first + 21))
    await scene.until(first)
    await scene.start(Occurrence(made.schedule, first))
    await scene.until(first + 20)
    assert await scene.start(Occurrence(made.schedule, first + 20)) is None
    assert (await scene.stands()).next_at is None


@pytest.mark.parametrize("overlap", ["skip", "wait", "start"])
async def test_while_an_execution_runs_the_next_is_skipped_waits_or_starts(
    scene: Scene, overlap: str
) -> None:
    # With `catch_up`, a skip has to be recorded.
    made = await scene.made(build_schedule("1m", overlap=overlap, catch_up="1h"))
    assert made.next_at is not None
    await scene.until(made.next_at)
    before = await scene.start(Occurrence(made.schedule, made.next_at))
    assert before is not None
    second = Occurrence(made.schedule, made.next_at + 60)
    await scene.until(second.at)
    if overlap == "wait":
        refused = await scene.refusal(second)
        assert refused == StartRejection(Reason.NOT_DUE, f"StillRunning(0x{before.hex()})")
        assert await scene.due() == ()
        await scene.complete(before)
    assert await scene.due() == (second,)
    assert (await scene.start(second) is None) == (overlap == "skip")
    assert (await scene.stands()).next_at == second.at + 60


async def test_missed_occurrences_start_in_order_within_their_window(scene: Scene) -> None:
    made = await scene.made(build_schedule("1h", overlap="start", catch_up="2h"))
    first = made.next_at
    assert first is not None
    await scene.until(first + 5 * HOUR + 60)
    for hour in (4, 5):
        assert await scene.due() == (Occurrence(made.schedule, first + hour * HOUR),)
        await scene.start(Occurrence(made.schedule, first + hour * HOUR))
    assert await scene.due() == ()


async def test_schedule_ends_after_its_last_run_and_resumes_with_the_next_occurrence(scene: Scene) -> None:
    made = await scene.made(build_schedule("1h", overlap="start"), replace(LIMITS, runs=1))
    first = made.next_at
    assert first is not None
    await scene.by_owner(made.schedule, "setPaused", True)
    await scene.until(first + 5)
    assert (await scene.stands()).is_paused
    assert await scene.due() == ()
    assert await scene.refusal(Occurrence(made.schedule, first)) == StartRejection(Reason.NOT_DUE, "Paused()")
    await scene.by_owner(made.schedule, "setPaused", False)
    assert (await scene.stands()).next_at == first + HOUR

    await scene.until(first + HOUR)
    await scene.start(Occurrence(made.schedule, first + HOUR))
    assert (await scene.stands()).next_at is None
    await scene.until(first + 3 * HOUR)
    refused = await scene.refusal(Occurrence(made.schedule, first + 2 * HOUR))
    assert refused == StartRejection(Reason.NOT_DUE, "NotDue(0)", is_over=True)


@pytest.mark.parametrize("expression", ["*/7 3-5 * * *", "0 12 1-7 * 1", "30 4 29 2 *"])
async def test_cron_expressions_come_round_as_the_contract_has_them(scene: Scene, expression: str) -> None:
    terms, since = build_schedule(expression), await scene.now()
    for _ in range(3):
        made = await scene.made(terms)
        assert made.next_at == next_occurrence_after(terms, since)
        assert made.next_at is not None
        since = made.next_at
        await scene.until(since + 61)


@pytest.mark.parametrize(
    ("limits", "deposit", "says"),
    [(LIMITS, 1, "DepositTooSmall("), (replace(LIMITS, per_day_wei=1), ETHER, "DailyLimitReached(1, ")],
    ids=["hardly a deposit", "a limit that is too low"],
)
async def test_unaffordable_occurrence_is_not_started(
    scene: Scene, limits: SpendingLimits, deposit: int, says: str
) -> None:
    made = await scene.made(build_schedule("1m"), limits, deposit)
    assert made.next_at is not None
    await scene.until(made.next_at)
    refused = await scene.refusal(Occurrence(made.schedule, made.next_at))
    assert (refused.reason, refused.is_over) == (Reason.SCHEDULE_UNPAID, False)
    assert refused.detail.startswith(says)
    assert len(await scene.due()) == 1, "it stays due"


async def test_a_schedule_without_ether_is_not_listed_as_due(scene: Scene) -> None:
    made = await scene.made(build_schedule("1m"), deposit=0)
    assert made.next_at is not None
    await scene.until(made.next_at)
    assert await scene.due() == ()
    refused = await scene.refusal(Occurrence(made.schedule, made.next_at))
    assert refused.detail.startswith("DepositTooSmall("), "asked for itself it tells why"


async def test_an_execution_past_its_deadline_keeps_no_occurrence_waiting(scene: Scene) -> None:
    made = await scene.made(build_schedule("1h", overlap="wait"))
    assert made.next_at is not None
    await scene.until(made.next_at)
    before = await scene.start(Occurrence(made.schedule, made.next_at))
    assert before is not None
    second = Occurrence(made.schedule, made.next_at + HOUR)
    await scene.until(second.at)
    assert await scene.due() == (second,)
    assert await scene.start(second) is not None
    ended = await scene.world.chain.execution(before)
    assert ended is not None
    assert ended.status is ExecutionStatus.FAILED


async def test_only_its_owner_changes_it_and_takes_the_deposit_back(scene: Scene) -> None:
    made = await scene.made(build_schedule("1h"))
    call = CallContract(made.schedule, load_contract("TimedSchedule").encode_call("withdraw", 2**256 - 1))
    with pytest.raises(RevertedError):
        await TransactionSender(scene.world.chain, THIRD_PARTY).send(call)
    await scene.world.send(call)
    assert (await scene.stands()).balance_wei == 0
    await scene.world.send(CallContract(made.schedule, b"", 5))
    assert (await scene.stands()).balance_wei == 5


# ── For events ────────────────────────────────────────────────────────────────────────────────────────


async def waiting_for(
    scene: Scene, emitter: Address, topics: Sequence[bytes], at_least: int = 0
) -> EventSchedule:
    event = MinimumAmountEvent(emitter, tuple(topics), at_least)
    where = scene.schedules.address
    await scene.world.send(
        build_create_for_events_call(where, scene.me, ONE_PHASE.name, event, LIMITS, ETHER)
    )
    return (await event_schedules(scene.schedules))[-1]


async def test_catch_up_ends_by_an_events_age_not_its_depth(scene: Scene) -> None:
    world = scene.world
    emitter = await world.log([MOVED], b"")
    made = replace(await waiting_for(scene, emitter, (MOVED,)), since=BlockNumber(0))
    await world.advance(CATCH_UP_S - 600)
    assert len((await scene.schedules.scan_events((made,), None)).occurrences) == 1
    await world.advance(1_200)
    assert (await scene.schedules.scan_events((made,), None)).occurrences == ()


async def test_each_event_starts_one_execution_that_carries_it(scene: Scene) -> None:
    schedules, world = scene.schedules, scene.world
    emitter = await world.log([MOVED, b"\x01" * 32], b"early")
    (early,) = await world.chain.logs_matching(
        emitter, (MOVED,), BlockNumber(0), (await world.chain.head()).number
    )
    made = await waiting_for(scene, emitter, (MOVED, bytes(32), b"\x02" * 32))
    assert (made.workflow, made.emitter, made.topics) == (
        ONE_PHASE.name,
        emitter,
        (MOVED, None, b"\x02" * 32),
    )
    head = (await world.chain.head()).number
    assert made.since == head
    assert await schedules.scan_events((made,), None) == await schedules.scan_events((made,), BlockNumber(0))
    assert (await schedules.scan_events((made,), None)).occurrences == ()

    # Its first event is one that another schedule finds.
    found = await schedules.scan_events((replace(made, topics=(MOVED,), since=BlockNumber(0)),), None)
    (occurrence,) = found.occurrences
    assert occurrence == Occurrence(
        made.address, early.block, StartingEvent(emitter, early.tx_hash, 0, (MOVED, b"\x01" * 32), b"early")
    )
    refused = await scene.refusal(occurrence)
    assert refused == StartRejection(Reason.CALL_REFUSED, "OtherEvent()", is_over=True)

    event = StartingEvent(emitter, b"\x07" * 32, 3, (MOVED, b"\x01" * 32, b"\x02" * 32), b"moved")
    wanted = Occurrence(made.address, head, event)
    started = await scene.start(wanted)
    assert started is not None
    execution = await world.chain.execution(started)
    assert execution is not None
    assert (execution.initiator, decode_event_payload(execution.payload)) == (made.address, event)
    running = StartRejection(Reason.CALL_REFUSED, "AlreadyStarted()", is_over=True, may_restart=True)
    assert await scene.refusal(wanted) == running
    begun = StartedExecution(made.address, started)
    assert await schedules.started_executions((made,), THIRD_PARTY.address) == (begun,)
    assert await schedules.started_executions((made,), scene.me) == ()

    # Nothing is ever owed.
    await scene.complete(started)
    unpaid = await schedules.prepare_payment(begun, THIRD_PARTY.address)
    assert isinstance(unpaid, StartRejection)
    assert (unpaid.reason, unpaid.is_over) == (Reason.NOT_DUE, True)


def moved(made: EventSchedule, amount: int = 5) -> Occurrence:
    event = StartingEvent(made.emitter, b"\x07" * 32, 3, (MOVED,), amount.to_bytes(32, "big"))
    return Occurrence(made.address, made.since, event)


async def test_the_schedule_pays_for_its_owner_and_listed_aggregators_alone(scene: Scene) -> None:
    world, made = scene.world, await waiting_for(scene, Address(b"\x07" * 20), (MOVED,))
    assert THIRD_PARTY.address in await scene.schedules.chain.aggregators()
    await world.send(CallContract(UNLISTED.address, b"", ETHER))
    paid = []
    for number, who in enumerate((UNLISTED, THIRD_PARTY, world.admin)):
        before = await world.chain.balance(made.address)
        await scene.charge()
        ready = await scene.schedules.prepare_start(moved(made, number), who.address)
        assert isinstance(ready, StartOccurrence)
        await world.send(ready, who)
        paid.append(before - await world.chain.balance(made.address))
    assert paid[0] == 0
    assert all(0 < amount_wei < ETHER // 100 for amount_wei in paid[1:])


async def test_an_event_whose_execution_failed_without_a_result_is_started_again(scene: Scene) -> None:
    made, world = await waiting_for(scene, Address(b"\x07" * 20), (MOVED,)), scene.world
    first = await scene.start(moved(made))
    assert first is not None

    async def again(which: ExecutionId) -> ExecutionId | None:
        return begun_by(await world.send(CallContract(made.address, encode_restart(which)), THIRD_PARTY))

    with pytest.raises(RevertedError, match="NothingToRestart"):
        await again(first)  # it still runs
    await world.advance(HOUR)
    await world.send(CheckPhaseTimeout(first, FIRST))
    second = await again(first)
    assert second is not None
    one, other = await world.chain.execution(first), await world.chain.execution(second)
    assert one is not None
    assert other is not None
    assert one.payload == other.payload
    with pytest.raises(RevertedError, match="NothingToRestart"):
        await again(first)  # it is not the latest
    await scene.complete(second)
    with pytest.raises(RevertedError, match="NothingToRestart"):
        await again(second)


async def test_a_long_event_is_told_by_its_hash_and_started_again_like_any_other(scene: Scene) -> None:
    made, world = await waiting_for(scene, Address(b"\x07" * 20), (MOVED,)), scene.world
    long = StartingEvent(made.emitter, b"\x07" * 32, 3, (MOVED,), b"\x05" * MAX_DATA_BYTES)
    happened = Occurrence(made.address, made.since, long)
    started = await scene.start(happened)
    assert started is not None
    execution = await world.chain.execution(started)
    assert execution is not None
    assert execution.payload == encode_event_payload(long)
    running = StartRejection(Reason.CALL_REFUSED, "AlreadyStarted()", is_over=True, may_restart=True)
    assert await scene.refusal(happened) == running
    await world.advance(HOUR)
    await world.send(CheckPhaseTimeout(started, FIRST))
    again = await scene.start(happened)
    assert again not in (None, started)

    longer = replace(long, data=bytes(MAX_DATA_BYTES + 1))
    refused = await scene.refusal(replace(happened, event=longer))
    assert refused.detail.startswith("PayloadTooLarge(8192, ")
    assert refused.is_over, "it takes no other event's place"
    assert (refused.reason, refused.is_abandoned) == (Reason.EVENT_TOO_LONG, True)


async def test_smaller_amounts_start_nothing(scene: Scene) -> None:
    made = await waiting_for(scene, Address(b"\x07" * 20), (MOVED,), at_least=1_000)
    refused = await scene.refusal(moved(made, 999))
    assert refused == StartRejection(Reason.CALL_REFUSED, "OtherEvent()", is_over=True)
    assert await scene.start(moved(made, 1_000)) is not None


async def test_a_filter_for_zero_finds_and_starts_only_events_with_zero(scene: Scene) -> None:
    emitter = await scene.world.log([MOVED, bytes(32)], b"")
    burns = Workflow("w").on_event(emitter, "Moved(address indexed to)", "0x" + "00" * 20)
    made = replace(await waiting_for(scene, emitter, (MOVED, *burns.topics[1:])), since=BlockNumber(0))
    assert made.topics == (MOVED, bytes(32))
    (burn,) = (await scene.schedules.scan_events((made,), None)).occurrences
    assert burn.event is not None
    other = replace(burn, event=replace(burn.event, topics=(MOVED, b"\x01" * 32)))
    assert (await scene.refusal(other)).detail == "OtherEvent()"
    assert await scene.start(burn) is not None


async def test_a_log_has_one_form(scene: Scene) -> None:
    made = await waiting_for(scene, Address(b"\x07" * 20), (MOVED,))
    event = StartingEvent(made.emitter, b"\x07" * 32, 3, (MOVED, *[b"\x01" * 32] * 5), b"")
    refused = await scene.refusal(Occurrence(made.address, made.since, event))
    assert refused.detail == "OtherEvent()"


async def test_operators_learn_from_which_block_on_a_schedule_counts_events(scene: Scene) -> None:
    chain = scene.world.chain
    made = await waiting_for(scene, Address(b"\x07" * 20), (MOVED,))
    timed = await scene.made(build_schedule("1h"))
    head = await chain.head()
    assert await chain.schedule_start_block(made.address, head) == made.since
    for other in (timed.schedule, scene.me, chain.state_machine):
        assert await chain.schedule_start_block(other, head) is None
    await scene.by_owner(made.address, "setPaused", True)
    await scene.by_owner(made.address, "setPaused", False)
    resumed = await chain.head()
    assert await chain.schedule_start_block(made.address, resumed) == resumed.number
    assert await chain.schedule_start_block(made.address, head) == made.since, "as of exactly that block"


async def test_schedules_are_listed_with_what_they_have_due(scene: Scene) -> None:
    made = await scene.made(build_schedule("1h", overlap="start"))
    waits = await waiting_for(scene, Address(b"\x07" * 20), (MOVED,))
    (timed,) = await scene.schedules.list_served_schedules(ScheduleKind.TIMED)
    assert (timed.schedule, timed.next_at, timed.due_at) == (made.schedule, made.next_at, None)
    assert timed.is_creator_owned
    assert made.next_at is not None
    await scene.until(made.next_at)
    (due,) = await scene.schedules.read_overviews([made.schedule])
    assert due.due_at == made.next_at
    (listed,) = await scene.schedules.list_served_schedules(ScheduleKind.EVENT)
    assert listed.awaits == waits


async def test_an_event_is_acted_on_again_if_its_execution_fails_without_a_result(scene: Scene) -> None:
    world, schedules = scene.world, scene.schedules
    emitter = Address(b"\x07" * 20)
    made, executions = await waiting_for(scene, emitter, (MOVED,)), []
    happened = Occurrence(made.address, made.since, StartingEvent(emitter, b"\x05" * 32, 0, (MOVED,), b""))
    await world.send(CallContract(UNLISTED.address, b"", ETHER))
    await scene.charge()
    theirs = await schedules.prepare_start(happened, UNLISTED.address)
    assert isinstance(theirs, StartOccurrence)
    stranger_s = begun_by(await world.send(theirs, UNLISTED))
    # Nobody tells the state machine that its deadline has passed.
    await world.advance(TIMEOUT_S + 1)
    ready = await schedules.prepare_start(happened, scene.me)
    for _ in range(3):
        assert isinstance(ready, StartOccurrence), ready
        assert ready.is_paid
        executions.append(begun_by(await world.send(ready)))
        running = await schedules.prepare_start(happened, scene.me)
        assert isinstance(running, StartRejection)
        assert (running.is_over, running.may_restart) == (True, True)
        await world.advance(TIMEOUT_S + 1)
        assert executions[-1] is not None
        await world.send(CheckPhaseTimeout(executions[-1], FIRST))
        waits = await schedules.prepare_start(happened, scene.me)
        await world.advance(HOUR)
        await scene.charge()
        ready = await schedules.prepare_start(happened, scene.me)
    assert len({stranger_s, *executions}) == 4
    assert isinstance(waits, StartRejection)
    assert isinstance(ready, StartRejection), "three are the most"
    assert (ready.is_over, ready.may_restart) == (True, False)


# ── Bound to the event's block ────────────────────────────────────────────────────────────────────────


async def sent(scene: Scene, schedule: Address, data: bytes, sender: Account) -> ExecutionId:
    started = begun_by(await scene.world.send(CallContract(schedule, data), sender))
    assert started is not None
    return started


async def started_early(scene: Scene) -> tuple[ExecutionId, Occurrence]:
    """Return a third party's execution, and its event, which counts as being in the latest block."""
    occurrence = moved(await waiting_for(scene, Address(b"\x07" * 20), (MOVED,)))
    await scene.world.send(CallContract(UNLISTED.address, b"", ETHER))
    early = await sent(scene, occurrence.schedule, encode_start(occurrence), UNLISTED)
    await scene.world.advance(1)
    return early, replace(occurrence, at=(await scene.world.chain.head()).number)


async def rejection(scene: Scene, execution: ExecutionId, occurrence: Occurrence) -> Reason | None:
    """Return an operator's reason not to sign."""
    assert occurrence.event is not None
    chain = scene.world.chain
    seen = (await chain.head()).number
    found = await StartingEventChecks(chain).check(
        execution, occurrence.event, BlockNumber(occurrence.at), seen
    )
    return None if found is None else found.reason


def register_alarm(scene: Scene, is_skipped: bool, timeout_s: int = TIMEOUT_S) -> Awaitable[object]:
    """Register a version whose executions complete even if their only phase gets no result."""
    workflow = Workflow(ONE_PHASE.name)

    async def alarm(ctx: Context) -> bool:
        return True

    common: dict[str, Any] = {"operator_set": 1, "threshold": "51%", "timeout": timeout_s}
    if is_skipped:
        workflow.conditional(**common, when=at_time(2**31), skip_if_unmet=True)(alarm)
    else:
        workflow.immediate(**common, on_failure="continue")(alarm)
    return scene.world.register_workflow(workflow.compile())


async def test_an_early_start_is_rejected_and_replaced_at_once(scene: Scene) -> None:
    early, occurrence = await started_early(scene)
    assert await rejection(scene, early, occurrence) is Reason.STARTED_BEFORE_EVENT
    with pytest.raises(RevertedError, match="ReplacementNotAllowed"):
        await sent(scene, occurrence.schedule, encode_replace(early), UNLISTED)
    again = await scene.start(occurrence)
    assert again is not None
    assert await rejection(scene, again, occurrence) is None
    cancelled = await scene.world.chain.execution(early)
    assert cancelled is not None
    assert cancelled.status is ExecutionStatus.CANCELLED
    assert (await scene.refusal(occurrence)).is_over, "a timely execution is left alone"
    with pytest.raises(RevertedError, match="ReplacementNotAllowed"):
        await sent(scene, occurrence.schedule, encode_replace(again), THIRD_PARTY)


async def test_an_early_start_with_a_result_is_rejected_and_never_repeated(scene: Scene) -> None:
    """Agents of earlier releases sign early starts."""
    await scene.world.register_workflow(replace(TWO_PHASES, name=ONE_PHASE.name))
    early, occurrence = await started_early(scene)
    await scene.complete(early)
    assert await rejection(scene, early, occurrence) is Reason.STARTED_BEFORE_EVENT
    assert (await scene.refusal(occurrence)).is_over
    await scene.world.advance(HOUR)
    await scene.world.send(CheckPhaseTimeout(early, SECOND))
    refused = await scene.refusal(occurrence)
    assert (refused.is_over, refused.may_restart) == (True, False)


@pytest.mark.parametrize("is_skipped", [True, False], ids=["skipped", "continued after a timeout"])
async def test_an_early_start_that_completed_without_a_result_is_restarted(
    scene: Scene, is_skipped: bool
) -> None:
    await register_alarm(scene, is_skipped)
    early, occurrence = await started_early(scene)
    await scene.world.advance(TIMEOUT_S + 1)
    await scene.world.send(CheckPhaseTimeout(early, FIRST))
    with pytest.raises(RevertedError, match="NothingToRestart"):
        await sent(scene, occurrence.schedule, encode_restart(early), UNLISTED)
    timely = await scene.start(occurrence)
    assert timely is not None
    assert await rejection(scene, timely, occurrence) is None

    await scene.world.advance(TIMEOUT_S + 1)
    await scene.world.send(CheckPhaseTimeout(timely, FIRST))
    ready = await scene.schedules.prepare_start(occurrence, THIRD_PARTY.address)
    assert isinstance(ready, StartRejection) == is_skipped, "an unmet condition is final, an outage is not"


async def test_an_early_start_is_found_however_many_blocks_before_its_event(
    scene: Scene, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(event_runs, "MAX_PAGES", 1)
    monkeypatch.setattr(block_ranges, "sparse_search_range_size", lambda: RangeSize(1))
    _, occurrence = await started_early(scene)
    await scene.world.advance(1)
    occurrence = replace(occurrence, at=occurrence.at + 1)
    assert (await scene.refusal(occurrence)).may_restart
    assert await scene.start(occurrence) is not None


async def test_an_old_event_is_neither_restarted_by_a_third_party_nor_paid_for_nor_signed(
    scene: Scene,
) -> None:
    made = await waiting_for(scene, Address(b"\x07" * 20), (MOVED,))
    failed, missed = moved(made, 1), moved(made, 2)
    first = await scene.start(failed)
    assert first is not None
    await scene.world.send(CallContract(UNLISTED.address, b"", ETHER))
    await scene.world.advance(90 * MAX_EVENT_AGE_S)
    with pytest.raises(RevertedError, match="RestartWindowClosed"):
        await sent(scene, made.address, encode_restart(first), UNLISTED)
    for occurrence, data, sender in (
        (failed, encode_restart(first), THIRD_PARTY),
        (missed, encode_start(missed), UNLISTED),
    ):
        refused = await scene.refusal(occurrence)
        assert (refused.reason, refused.is_over, refused.may_restart) == (Reason.EVENT_TOO_OLD, True, False)
        late = await sent(scene, made.address, data, sender)
        assert await rejection(scene, late, occurrence) is Reason.EVENT_TOO_OLD


async def test_a_late_replacement_is_rejected(scene: Scene) -> None:
    await register_alarm(scene, is_skipped=True, timeout_s=3 * MAX_EVENT_AGE_S)
    _, first = await started_early(scene)
    occurrence = replace(first, event=replace(first.event, index=4))
    timely = await scene.start(occurrence)
    await scene.world.advance(MAX_EVENT_AGE_S + 1)
    with pytest.raises(RevertedError, match="ReplacementNotAllowed"):
        await sent(scene, occurrence.schedule, encode_replace(timely), THIRD_PARTY)
    late = await sent(scene, occurrence.schedule, encode_replace(timely), scene.world.admin)
    assert await rejection(scene, late, occurrence) is Reason.EVENT_TOO_OLD


async def test_a_stream_that_a_third_party_started_is_replaced_at_once(scene: Scene) -> None:
    workflow = Workflow(ONE_PHASE.name)

    @workflow.continuous(operator_set=1, threshold="51%", timeout="1d", interval="10s", keep="latest")
    async def price(ctx: Context) -> int:
        return 1

    await scene.world.register_workflow(workflow.compile())
    occurrence = moved(await waiting_for(scene, Address(b"\x07" * 20), (MOVED,)))
    await scene.world.send(CallContract(UNLISTED.address, b"", ETHER))
    first = await sent(scene, occurrence.schedule, encode_start(occurrence), UNLISTED)
    assert await scene.start(occurrence) not in (None, first)
    assert (await scene.refusal(occurrence)).is_over, "the aggregator's own start stays"


async def test_an_aggregator_leaves_an_execution_that_the_owner_cancelled(scene: Scene) -> None:
    early, occurrence = await started_early(scene)
    await scene.by_owner(occurrence.schedule, "cancel", early)
    refused = await scene.refusal(occurrence)
    assert (refused.is_over, refused.may_restart) == (True, False)
    with pytest.raises(RevertedError, match="NothingToRestart"):
        await sent(scene, occurrence.schedule, encode_restart(early), THIRD_PARTY)
    again = await sent(scene, occurrence.schedule, encode_restart(early), scene.world.admin)
    assert await rejection(scene, again, occurrence) is None


async def test_12_events_of_one_transaction_start_12_overlapping_executions(scene: Scene) -> None:
    made = await waiting_for(scene, Address(b"\x07" * 20), (MOVED,))
    events = [StartingEvent(made.emitter, b"\x07" * 32, index, (MOVED,), b"") for index in range(12)]
    started = {await scene.start(Occurrence(made.address, made.since, event)) for event in events}
    assert len(started - {None}) == 12
