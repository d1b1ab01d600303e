"""Results take effect on another chain once, whatever happens there, and nothing at home waits: on virtual time."""

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from support import samples

from aggregator.event_dispatcher import EventDispatcher
from aggregator.extensions.delivery.jobs.pending_results import PendingDeliveries
from aggregator.extensions.delivery.jobs.reports import (
    CrossChainDeliveries,
    ReportWork,
)
from aggregator.extensions.delivery.metrics import remote_delivery_metric_families
from aggregator.leader_rotation import LeaderRotation
from aggregator.report_signatures import CertifiedReport
from aggregator.timing import TimingConfig
from hourglass.certificate.digests import expiring_report_id, report_id
from hourglass.certificate.ecdsa_table import EcdsaCertificate
from hourglass.certificate.report_expiry import MAX_RESULT_AGE_S
from hourglass.chain.calls import Call, Receipt
from hourglass.chain.events.past_events import AllEvents
from hourglass.chain.port import Block
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.port import ConsumerSet, DeliveryArguments, DeliveryRefusal
from hourglass.extensions.delivery.contracts.reports_port import (
    ConsumerRegistration,
    DeliverReport,
    LoggedRemoteConsumerSet,
    RemoteDeliveriesConfig,
    RemoteLimits,
)
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.definition import UNTIL_FINALIZED, Consumer
from hourglass.workflow.execution.events import LoggedEvent, PhaseCompleted, WorkflowExecutionStarted
from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    BlockNumber,
    ChainId,
    ChainTime,
    ExecutionId,
    PhaseIndex,
    ReferenceTimestamp,
    Round,
    TxHash,
    WorkflowId,
)
from messages.types import ReportRequest

ME, CREATOR, FEED = (Address(bytes([number]) * 20) for number in (1, 2, 3))
REPORTS, DELIVERIES = Address(b"\x4e" * 20), Address(b"\xde" * 20)
ELSEWHERE, THIRD = ChainId(8_453), ChainId(10)
WORKFLOW, PHASE = WorkflowId(b"\x01" * 32), PhaseIndex(0)
TX = TxHash(b"\x07" * 32)
BLOCK_S = 2.0
LIMITS = RemoteLimits(1, 86_400)
CERTIFICATE = EcdsaCertificate(samples.TIMESTAMP, samples.INPUTS, b"")


def hash_of(number: int) -> bytes:
    return number.to_bytes(32, "big")


def told_of(chain_id: ChainId, execution: ExecutionId) -> Any:
    """What `Reports` answers, as far as it tells one report from another."""
    consumer = FEED, 500_000, 0, 0
    return chain_id, consumer, True, (execution, *[None] * 7, PHASE, 0, None, None)


@dataclass(slots=True)
class Home:
    """The state machine's chain, with `Deliveries` and `Reports`."""

    chain_id: ChainId = samples.CHAIN_ID
    address: Address = REPORTS
    head_notifier: None = None
    blocks: list[list[Any]] = field(default_factory=lambda: [[]])
    pool: list[Any] = field(default_factory=list)
    lacks_table: bool = False
    final: int = 0
    finality_reads: int = 0
    skipped_s: int = 0
    """Added to block timestamps."""

    def name(self, chain_id: ChainId, confirmations: int = 0) -> None:
        consumer = Consumer(FEED, chain_id=chain_id, confirmations=confirmations)
        self.pool.append((chain_id, ConsumerSet(WORKFLOW, PHASE, consumer)))

    def complete(self, number: int) -> None:
        which = ExecutionId(number.to_bytes(32, "big"))
        self.pool.append(WorkflowExecutionStarted(which, WORKFLOW, CREATOR, b""))
        self.pool.append(PhaseCompleted(which, PHASE, Attempt(1), Round(0), b"r", 1, 1, ME))

    async def make_blocks(self) -> None:
        while True:
            await asyncio.sleep(BLOCK_S)
            self.blocks.append(self.pool)
            self.pool = []

    async def start_block(self) -> BlockNumber:
        return BlockNumber(0)

    async def head(self) -> Block:
        found = await self.block(BlockNumber(len(self.blocks) - 1))
        assert found is not None
        return found

    async def block(self, number: BlockNumber) -> Block | None:
        if number >= len(self.blocks):
            return None
        return Block(
            number, hash_of(number), hash_of(max(0, number - 1)), ChainTime(2 * number + self.skipped_s)
        )

    async def finalized_block_number(self) -> BlockNumber:
        self.finality_reads += 1
        return BlockNumber(self.final)

    async def consumer_registration(self, *_: object) -> ConsumerRegistration:
        return ConsumerRegistration(FEED, 0)

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[Any, ...]:
        found: list[Any] = []
        for number in range(first, last + 1):
            for index, event in enumerate(self.blocks[number]):
                where = BlockNumber(number), hash_of(number), index, TX
                is_naming = isinstance(event, tuple)
                found.append(
                    LoggedRemoteConsumerSet(*where, *event) if is_naming else LoggedEvent(*where, event)
                )
        return tuple(found)

    async def events_in_block(self, block: Block) -> tuple[Any, ...]:
        return await self.events(block.number, block.number)

    async def aggregators(self) -> tuple[Address, ...]:
        return (ME,)

    async def count_executions_before(self, block: BlockNumber) -> int:
        return sum(
            isinstance(event, WorkflowExecutionStarted) for told in self.blocks[:block] for event in told
        )

    async def is_sponsored_initiator(self, *_: object) -> bool:
        return True

    async def report_of(self, chain_id: ChainId, arguments: DeliveryArguments) -> Any:
        return told_of(chain_id, arguments.execution_id)

    async def operator_table(self, *_: object) -> Any:
        if self.lacks_table:
            raise ChainError(Reason.TABLE_UNAVAILABLE)
        return samples.TABLE


@dataclass(slots=True)
class Elsewhere:
    """The other chain, with operators that sign at once."""

    chain_id: ChainId = ELSEWHERE
    address: Address = DELIVERIES
    reports: Address = REPORTS
    table: int = samples.TIMESTAMP
    is_down: bool = False
    delivered: list[int] = field(default_factory=list)
    asked: list[ReportRequest] = field(default_factory=list)
    sent: int = 0
    watched: list[int] = field(default_factory=list)
    """The execution's number in each read that checks for a late reorg."""
    limits: RemoteLimits | None = LIMITS
    rejects: bool = False
    to_predecessor: set[int] = field(default_factory=set)
    """Results that a kept report delivered to a replaced consumer."""

    async def read_config(self) -> RemoteDeliveriesConfig:
        self._answer()
        return RemoteDeliveriesConfig(
            samples.CHAIN_ID, self.reports, Address(bytes(20)), samples.SET, samples.THRESHOLD, self.limits
        )

    async def latest_table_timestamp(self) -> ReferenceTimestamp:
        self._answer()
        return ReferenceTimestamp(self.table)

    async def is_delivered(
        self,
        _workflow: WorkflowId,
        _phase: PhaseIndex,
        number: int,
        named: ConsumerRegistration | None = None,
    ) -> bool:
        self._answer()
        if named is None:
            self.watched.append(number)
        return number in self.delivered or (named is None and number in self.to_predecessor)

    async def certify(self, request: ReportRequest, *_: object) -> CertifiedReport:
        self.asked.append(request)
        return CertifiedReport(request.number.to_bytes(32, "big"), CERTIFICATE)

    async def prepare_delivery(
        self, execution: ExecutionId, report: bytes, *_: object
    ) -> DeliverReport | DeliveryRefusal:
        self._answer()
        if self.rejects:
            raise ChainError(Reason.REPORT_EXPIRED, "Chain 8453: ReportExpired(1800)")
        return DeliverReport(self.address, report, execution_id=execution)

    async def send(self, call: Call) -> Receipt:
        self._answer()
        assert isinstance(call, DeliverReport)
        self.delivered.append(int.from_bytes(call.data, "big"))
        self.sent += 1
        return Receipt(TX, BlockNumber(0), True, 1, 1, ())

    def _answer(self) -> None:
        if self.is_down:
            raise ChainError(Reason.CHAIN_UNREACHABLE, "Chain 8453: no answer.")


Story = Callable[[Home, Elsewhere, ReportWork], Coroutine[Any, Any, None]]


def play(story: Story, home: Home | None = None) -> Elsewhere:
    """Tell a story while an aggregator works."""

    async def main() -> Elsewhere:
        here: Any = home or Home()
        there: Any = Elsewhere()
        turns = LeaderRotation(ME, TimingConfig())
        work = ReportWork(
            turns=turns,
            chain_id=ELSEWHERE,
            deliveries=CrossChainDeliveries(here, here, here, there, there),
            send=there.send,
        )
        feed = EventDispatcher(AllEvents(here), here.start_block, 1.0, subscribers=[work])
        async with asyncio.TaskGroup() as group:
            running = (
                here.make_blocks(),
                work.run(group),
                feed.run(),
                turns.poll_allowlist(here.aggregators, int),
            )
            tasks = [group.create_task(task) for task in running]
            await story(here, there, work)
            for task in tasks:
                task.cancel()
        found: Elsewhere = there
        return found

    return run_simulated(main, 1)


def test_results_reach_the_chain_that_is_named_once_and_in_order() -> None:
    async def story(home: Home, there: Elsewhere, _: ReportWork) -> None:
        home.name(THIRD)
        home.complete(1)
        await asyncio.sleep(10)
        assert not there.delivered, "nobody is named there"
        home.name(ELSEWHERE)
        for number in (2, 3, 4):
            home.complete(number)
        await asyncio.sleep(600)

    there = play(story)
    assert there.delivered == [2, 3, 4]
    assert there.sent == 3
    request = there.asked[0]
    which = report_id(samples.SET, told_of(ELSEWHERE, request.execution_id))
    assert request.slot[:3] == (samples.CHAIN_ID, REPORTS, expiring_report_id(which, 1_800))
    assert (request.slot.attempt, request.number, request.result) == (samples.TIMESTAMP, 2, b"r")


def test_signatures_are_requested_once_the_result_has_the_required_finality() -> None:
    async def story(home: Home, there: Elsewhere, _: ReportWork) -> None:
        home.name(ELSEWHERE, confirmations=30)
        home.complete(1)
        await asyncio.sleep(30 * BLOCK_S)
        assert not there.asked
        await asyncio.sleep(10)

    assert play(story).delivered == [1]


def test_report_signatures_are_requested_after_finality_by_default() -> None:
    async def story(home: Home, there: Elsewhere, work: ReportWork) -> None:
        home.name(ELSEWHERE, confirmations=UNTIL_FINALIZED)
        home.complete(1)
        await asyncio.sleep(200 * BLOCK_S)
        assert not there.asked
        assert work.longest_wait_s < 15, "waiting for finality raises no alert"
        home.complete(2)
        home.final = 1
        await asyncio.sleep(30)
        assert there.delivered == [1]
        home.final = len(home.blocks) - 1
        await asyncio.sleep(60)
        reads = home.finality_reads
        await asyncio.sleep(300)
        assert home.finality_reads == reads, "an idle aggregator does not poll"

    assert play(story).delivered == [1, 2]


def test_an_expired_report_is_signed_again_once_per_period() -> None:
    async def story(home: Home, there: Elsewhere, _: ReportWork) -> None:
        home.name(ELSEWHERE)
        there.rejects = True
        home.complete(1)
        await asyncio.sleep(3_000)
        there.rejects = False
        await asyncio.sleep(400)

    there = play(story)
    assert there.delivered == [1]
    which = report_id(samples.SET, told_of(ELSEWHERE, there.asked[0].execution_id))
    slots = {request.slot.execution_id for request in there.asked}
    assert slots == {expiring_report_id(which, expiry) for expiry in (1_800, 3_600, 5_400)}


def test_an_expired_report_is_still_signed_again_on_the_thirtieth_day() -> None:
    async def story(home: Home, there: Elsewhere, _: ReportWork) -> None:
        home.name(ELSEWHERE)
        there.rejects = True
        home.complete(1)
        await asyncio.sleep(1_200)
        there.rejects = False
        await asyncio.sleep(400)

    there = play(story, Home(skipped_s=30 * 86_400 - 3_600))
    assert there.delivered == [1]
    which = report_id(samples.SET, told_of(ELSEWHERE, there.asked[0].execution_id))
    slots = {request.slot.execution_id for request in there.asked}
    assert slots == {expiring_report_id(which, 30 * 86_400 - before_s) for before_s in (1_800, 0)}


def test_a_result_that_is_too_old_to_be_signed_is_given_up() -> None:
    async def story(home: Home, _: Elsewhere, work: ReportWork) -> None:
        home.name(ELSEWHERE)
        home.complete(1)
        await asyncio.sleep(20)
        (status,) = work.status(ExecutionId((1).to_bytes(32, "big")))
        assert status["state"] == "given up"
        assert "30 days" in status["error"]

    assert not play(story, Home(skipped_s=MAX_RESULT_AGE_S)).asked


def test_a_contract_of_an_earlier_release_gets_reports_without_expiry() -> None:
    async def story(home: Home, there: Elsewhere, _: ReportWork) -> None:
        there.limits = None
        home.name(ELSEWHERE)
        home.complete(1)
        await asyncio.sleep(20)

    (request,) = play(story).asked
    assert request.slot.execution_id == report_id(samples.SET, told_of(ELSEWHERE, request.execution_id))


def test_a_delivery_to_a_replaced_consumer_does_not_count_for_the_new_one() -> None:
    async def story(home: Home, there: Elsewhere, _: ReportWork) -> None:
        there.to_predecessor.add(1)
        home.name(ELSEWHERE)
        home.complete(1)
        await asyncio.sleep(300)

    assert play(story).delivered == [1]


def test_a_chain_that_is_down_gets_its_results_later_and_says_so_meanwhile() -> None:
    async def story(home: Home, there: Elsewhere, work: ReportWork) -> None:
        home.name(ELSEWHERE)
        there.is_down = True
        home.complete(1)
        await asyncio.sleep(120)
        (told,) = work.status(ExecutionId((1).to_bytes(32, "big")))
        assert "Chain 8453: no answer." in told["error"]
        waits = {family.name: family.samples for family in remote_delivery_metric_families([work])}
        assert waits["hourglass_aggregator_remote_delivery_wait_seconds"][0].value > 100
        there.is_down = False
        await asyncio.sleep(300)
        assert work.longest_wait_s == 0

    assert play(story).delivered == [1]


def test_a_stake_table_that_is_there_and_not_here_is_named_and_awaited() -> None:
    async def story(home: Home, _: Elsewhere, work: ReportWork) -> None:
        home.name(ELSEWHERE)
        home.lacks_table = True
        home.complete(1)
        await asyncio.sleep(1_800)
        (told,) = work.status(ExecutionId((1).to_bytes(32, "big")))
        assert f"Chain {samples.CHAIN_ID} lacks the operator table that chain 8453 uses" in told["error"]
        home.lacks_table = False
        await asyncio.sleep(300)

    assert play(story).delivered == [1]


def test_destination_reorg_causes_a_redelivery() -> None:
    async def story(home: Home, there: Elsewhere, _: ReportWork) -> None:
        home.name(ELSEWHERE)
        home.complete(1)
        await asyncio.sleep(20)
        assert there.delivered == [1]
        there.delivered.clear()
        await asyncio.sleep(90)

    there = play(story)
    assert (there.delivered, there.sent) == ([1], 2)


def test_a_redelivery_is_checked_for_a_reorg_too() -> None:
    async def story(home: Home, there: Elsewhere, _: ReportWork) -> None:
        home.name(ELSEWHERE)
        home.complete(1)
        for wait_s in (20, 70):
            await asyncio.sleep(wait_s)
            assert there.delivered == [1]
            there.delivered.clear()
        await asyncio.sleep(90)

    there = play(story)
    assert (there.delivered, there.sent) == ([1], 3)


@pytest.mark.parametrize("age_s", [100, 600, 3_400])
def test_a_late_reorg_of_the_destination_causes_a_redelivery(age_s: int) -> None:
    async def story(home: Home, there: Elsewhere, work: ReportWork) -> None:
        home.name(ELSEWHERE)
        home.complete(1)
        await asyncio.sleep(age_s)
        assert [delivery.state for delivery in work.pending.deliveries.values()] == ["delivered"]
        work.pending.deliveries.clear()
        there.delivered.clear()
        await asyncio.sleep(age_s + 120)

    there = play(story)
    assert (there.delivered, there.sent) == ([1], 2)


def test_deliveries_that_one_reorg_removed_are_sent_again_in_order() -> None:
    async def story(home: Home, there: Elsewhere, _: ReportWork) -> None:
        home.name(ELSEWHERE)
        home.complete(1)
        await asyncio.sleep(700)
        home.complete(2)
        await asyncio.sleep(100)
        assert there.delivered == [1, 2]
        there.delivered.clear()
        await asyncio.sleep(600)

    assert play(story).delivered == [1, 2]


def test_a_result_that_both_chains_lost_is_not_sent_again() -> None:
    async def story(home: Home, there: Elsewhere, work: ReportWork) -> None:
        home.name(ELSEWHERE)
        await asyncio.sleep(10)
        home.complete(1)
        await asyncio.sleep(100)
        (delivery,) = work.pending.deliveries.values()
        work.rewind(delivery.completed)
        there.delivered.clear()
        await asyncio.sleep(600)
        assert not work.pending.deliveries

    assert play(story).sent == 1


def test_the_checks_for_a_reorg_end_after_an_hour() -> None:
    async def story(home: Home, _: Elsewhere, work: ReportWork) -> None:
        home.name(ELSEWHERE)
        home.complete(1)
        await asyncio.sleep(2 * 3_600)
        assert work._reorg_watch.list_due(float("inf")) == []

    assert play(story).sent == 1


@pytest.mark.parametrize(
    ("age_s", "confirmations", "was_delivered", "is_watched"),
    [
        (3 * 3_600, 0, True, False),
        (3 * 3_600, UNTIL_FINALIZED, True, False),
        (3_600, 0, True, True),
        (3 * 3_600, 0, False, True),
        (3 * 3_600, 120, True, True),
    ],
)
def test_after_a_restart_only_deliveries_that_may_be_recent_are_watched(
    age_s: int, confirmations: int, was_delivered: bool, is_watched: bool
) -> None:
    past_block_s = 60
    home = Home(final=1)
    home.name(ELSEWHERE, confirmations)
    home.complete(1)
    home.blocks += [home.pool, *([] for _ in range(age_s // past_block_s))]
    home.pool = []

    async def story(_: Home, there: Elsewhere, work: ReportWork) -> None:
        work.turns.set_block_time(past_block_s)
        if was_delivered:
            there.delivered.append(1)
        await asyncio.sleep(120)
        assert [delivery.state for delivery in work.pending.deliveries.values()] == ["delivered"]
        there.watched.clear()
        await asyncio.sleep(300)

    assert bool(play(story, home).watched) is is_watched


def test_after_a_loss_each_watched_delivery_is_read_once(monkeypatch: pytest.MonkeyPatch) -> None:
    reopen = Mock()
    monkeypatch.setattr(PendingDeliveries, "reopen", reopen)

    async def story(home: Home, there: Elsewhere, _: ReportWork) -> None:
        home.name(ELSEWHERE)
        for number in (1, 2, 3):
            home.complete(number)
        await asyncio.sleep(100)
        there.delivered[:] = [1]
        there.watched.clear()
        await asyncio.sleep(150)

    assert sorted(play(story).watched) == [1, 2, 3]
    assert sorted(call.args[0].arguments.number for call in reopen.call_args_list) == [2, 3]


def test_after_a_restart_nobody_signs_again_what_has_taken_effect() -> None:
    home = Home()

    async def before(home: Home, there: Elsewhere, _: ReportWork) -> None:
        home.name(ELSEWHERE)
        home.complete(1)
        await asyncio.sleep(20)
        assert there.delivered == [1]

    async def after(home: Home, there: Elsewhere, _: ReportWork) -> None:
        there.delivered.append(1)
        home.complete(2)
        await asyncio.sleep(60)

    play(before, home)
    there = play(after, home)
    assert [request.number for request in there.asked] == [2]


def test_a_contract_that_believes_somebody_else_gets_nothing() -> None:
    async def story(home: Home, there: Elsewhere, work: ReportWork) -> None:
        there.reports = FEED
        home.name(ELSEWHERE)
        home.complete(1)
        await asyncio.sleep(20)
        (told,) = work.status(ExecutionId((1).to_bytes(32, "big")))
        assert f"only trusts {FEED}" in told["error"]

    assert not play(story).asked


@pytest.mark.parametrize("moved", [True, False])
def test_after_a_table_update_there_operators_sign_by_the_new_table(moved: bool) -> None:
    async def story(home: Home, there: Elsewhere, _: ReportWork) -> None:
        home.name(ELSEWHERE)
        home.complete(1)
        await asyncio.sleep(20)
        there.table += moved
        home.complete(2)
        await asyncio.sleep(20)

    first, second = play(story).asked
    assert (first.slot.attempt != second.slot.attempt) is moved


@pytest.mark.parametrize("is_sponsored", [True, False])
def test_reports_that_a_handover_overtakes_are_delivered_later(is_sponsored, monkeypatch):
    monkeypatch.setattr(Home, "is_sponsored_initiator", AsyncMock(return_value=is_sponsored))
    deliver = Elsewhere.send
    overtaken = []

    async def send(self, call):
        table = self.table
        await asyncio.sleep(BLOCK_S)
        # One handover is mined before the transactions that are pending now.
        self.table = samples.TIMESTAMP + 1
        if table != self.table:
            overtaken.append(call)
            error = RevertedError(Reason.TRANSACTION_REVERTED, "OtherTable")
            error.was_mined = True
            raise error
        return await deliver(self, call)

    monkeypatch.setattr(Elsewhere, "send", send)

    async def story(home, _there, _work):
        home.name(ELSEWHERE)
        home.complete(1)
        home.complete(2)
        await asyncio.sleep(600)
        home.complete(3)
        await asyncio.sleep(3_600)

    there = play(story)
    assert len(overtaken) == 2
    assert sorted(there.delivered) == [1, 2, 3]
