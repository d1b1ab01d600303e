"""The settlement job with slow transactions and stale reads, and its share of the daily budget."""

import asyncio
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
from support.samples import INPUTS, SET, SLOT, TABLE, attestation

from aggregator.attempt.events import Decision
from aggregator.extensions.fees.calls import CloseBill, CorrectPeriod, SettlePeriod, VaultCall
from aggregator.extensions.fees.earlier.refunds import RefundWork
from aggregator.extensions.fees.earlier.settlements import BILL_POLL_INTERVAL_S, FREE_STREAM_S, SettlementWork
from aggregator.leader_rotation import LeaderRotation
from hourglass.chain.calls import Call, CallContract, FeeQuote
from hourglass.chain.loop_time import loop_time
from hourglass.chain.transactions.nonces import NonceTracker
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.chain.transactions.rolling_budget import RollingBudget
from hourglass.chain.transactions.spending import SpendingLimits
from hourglass.errors import ChainError
from hourglass.extensions.fees.earlier.meter import Period, SettledPart, StreamRate
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.encoding import abi
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import Address, Digest, ExecutionId, Round, Tick
from hourglass.workflow.streams.latest import StreamValue

ME = Address(b"\x09" * 20)
STREAM = SLOT.observation_slot
DEADLINE = 100_000
ETHER, COST = 10**18, 10**15


def stub(**fields: object) -> Any:
    return SimpleNamespace(**fields)


TERMS = stub(
    slot=STREAM,
    table=TABLE,
    phase=stub(metadata=abi.encode(["uint256", "uint256", "string"], [1, 1, "keep=latest median"])),
    started_at=0,
    started=stub(deadline=DEADLINE),
    operator_set=SET,
    inputs_hash=INPUTS,
)


@dataclass
class Scene:
    """A meter in memory, and a stream whose ticks all operators sign at once. Certificates omit the last operator."""

    mining_s: float = 0.0
    stale_searches: Collection[int] = ()
    """The numbers of the searches that find no bill."""
    drops_bill: bool = False
    """True if the refund job forgets the bill after the first search, as it does after a stale read of its own."""
    has_finalized_tag: bool = True
    searches: int = 0
    status: ExecutionStatus = ExecutionStatus.RUNNING
    bills: set[ExecutionId] = field(default_factory=set)
    settled: list[Period] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.chain = self
        self.work = SettlementWork(
            turns=LeaderRotation(ME, allowlist=(ME,)),
            refunds=stub(find_bill=self.find_bill, bills=self.bills),
            dependencies=stub(checks=self, backend=None),
            send=self.send,
        )

    async def find_bill(self, execution: ExecutionId, max_age_s: float = 0.0) -> Any:
        self.searches += 1
        if self.searches in self.stale_searches:
            return None
        if self.searches > 1 or not self.drops_bill:
            self.bills.add(execution)
        return self, stub(rate=StreamRate(1, 1, period_s=300))

    async def head(self) -> Any:
        return stub(number=1 + int(loop_time()))

    async def block(self, _: int) -> None:
        """Leave the block time unknown."""

    async def finalized_block_number(self) -> int:
        if not self.has_finalized_tag:
            raise ChainError(Reason.ENDPOINT_REFUSED, "finalized block not found")
        return int(loop_time())

    async def phase(self, *_: object) -> Any:
        return stub(
            attempt=STREAM.attempt, execution_status=self.status, status=PhaseStatus.ACTIVE, deadline=DEADLINE
        )

    async def progress(self, _: object) -> SettledPart:
        last = self.settled[-1].last_tick if self.settled else 0
        return SettledPart(0, len(TABLE.operators), 1, last, last, last, 1)

    async def periods(self, *_: object) -> tuple[Period, ...]:
        return tuple(self.settled)

    async def certify(self, *_: object) -> None:
        """Accept every signature."""

    def build_settle_call(
        self, _: object, first: int, signed: Any, missed: Mapping[int, int]
    ) -> CallContract:
        self.pending = Period(first, signed[0], signed[0] - first + 1, ME, tuple(missed.items()))
        return CallContract(ME, b"")

    async def send(self, _: Call) -> Any:
        await asyncio.sleep(self.mining_s)
        self.settled.append(self.pending)

    def play(self, ticks: int) -> list[Period]:
        """Run one tick a second, end the execution, and return the periods once the job has forgotten the stream."""
        signed = [attestation(index, b"") for index in range(len(TABLE.operators))]
        quorum = tuple(message.operator for message in signed[:-1])

        async def run() -> None:
            async with asyncio.TaskGroup() as group:
                job = group.create_task(self.work.run(group))
                for tick in range(1, ticks + 1):
                    slot = STREAM.at_tick(Tick(tick)).in_round(Round(0))
                    value = StreamValue(tick, tick, bytes(32)).encode()
                    for message in signed:
                        self.work.add_attestation(TERMS, replace(message, slot=slot, result=value))
                    self.work.add_decision(
                        TERMS, Decision(slot, Digest(bytes(32)), value, stub(encode=bytes), quorum)
                    )
                    self.work.on_block(stub(now=tick))
                    await asyncio.sleep(1)
                self.status = ExecutionStatus.COMPLETED
                await asyncio.sleep(FREE_STREAM_S + 2 * BILL_POLL_INTERVAL_S)
                job.cancel()

        run_simulated(run, 0)
        assert not self.work.accounts
        return self.settled


@pytest.mark.parametrize("mining_s", [12, 110])
def test_a_slow_settlement_does_not_make_signers_absent(mining_s: int) -> None:
    periods = Scene(mining_s=mining_s).play(700)
    assert [(period.ticks, period.absences) for period in periods] == [(300, ()), (300, ()), (100, ())]


@pytest.mark.parametrize("ticks", [20, 400])
@pytest.mark.parametrize(
    "fault",
    [{"stale_searches": {1}}, {"drops_bill": True}, {"drops_bill": True, "stale_searches": {2, 3}}],
    ids=["first search", "refund job", "both"],
)
def test_stale_read_does_not_mark_a_stream_as_unpaid(fault: dict[str, Any], ticks: int) -> None:
    periods = Scene(**fault).play(ticks)
    assert sum(period.ticks for period in periods) == ticks
    assert not any(period.absences for period in periods)


def test_a_settled_stream_is_forgotten_without_the_finalized_tag() -> None:
    assert [period.ticks for period in Scene(has_finalized_tag=False).play(20)] == [20]


def test_a_free_stream_costs_one_search_a_minute_until_it_is_forgotten() -> None:
    scene = Scene(stale_searches=range(1_000))
    assert scene.play(120) == []
    assert scene.searches <= (120 + FREE_STREAM_S) / BILL_POLL_INTERVAL_S + 2


def test_free_streams_that_start_at_different_times_share_their_searches_for_meters() -> None:
    def count_searches(streams: int) -> int:
        meters = stub(find_current=AsyncMock(return_value=None), find_installed=AsyncMock(return_value=[]))
        chain = stub(start_block=AsyncMock(return_value=0), head=AsyncMock(return_value=stub(number=1)))
        turns = LeaderRotation(ME, allowlist=(ME,))
        refunds = RefundWork(turns=turns, chain=chain, meters=meters, send=AsyncMock())
        work = SettlementWork(turns=turns, refunds=refunds, dependencies=stub(), send=AsyncMock())

        async def run() -> None:
            for number in range(600):
                if number < streams:
                    slot = STREAM._replace(execution_id=ExecutionId(number.to_bytes(32)))
                    work.add_attestation(stub(**vars(TERMS) | {"slot": slot}), attestation(0, b""))
                if number == 300:
                    meters.find_current.reset_mock()
                for account in work.pending_items():
                    account.stream.active_at = loop_time()
                    if loop_time() >= account.read_at:
                        await work.process_item(account)
                await asyncio.sleep(30)

        run_simulated(run, 0)
        return meters.find_current.await_count

    assert 0 < count_searches(50) <= 3 * count_searches(1)


def refusals(kind: type[VaultCall], spent_wei: int) -> dict[TransactionCause, Reason]:
    """Return the causes for which a call is refused once third parties have spent part of both 1-ether limits."""
    refused = {}

    async def run() -> None:
        limits = SpendingLimits(budget=RollingBudget(ETHER), third_party_budget=RollingBudget(ETHER))
        for budget in (limits.budget, limits.third_party_budget):
            budget.spend(0, spent_wei, loop_time())
        call = kind(ME, b"", execution=STREAM.execution_id)
        for cause in (TransactionCause.CREATOR, TransactionCause.PAYING_STRANGER):
            try:
                limits.require_budget_for_new_transaction(call, cause, FeeQuote(1, 1), COST, NonceTracker())
            except ChainError as error:
                refused[cause] = error.reason

    run_simulated(run, 0)
    return refused


@pytest.mark.parametrize("kind", [SettlePeriod, CorrectPeriod])
def test_free_executions_do_not_block_a_settlement(kind: type[VaultCall]) -> None:
    assert refusals(kind, ETHER // 2) == {}


@pytest.mark.parametrize("kind", [SettlePeriod, CorrectPeriod])
def test_third_party_streams_leave_a_quarter_of_the_budget_for_creators(kind: type[VaultCall]) -> None:
    assert refusals(kind, ETHER * 3 // 4 - COST) == {}
    for spent_wei in (ETHER * 3 // 4, ETHER - COST):
        assert refusals(kind, spent_wei) == {TransactionCause.PAYING_STRANGER: Reason.STRANGERS_CAPPED}
    assert refusals(kind, ETHER)[TransactionCause.CREATOR] is Reason.SPEND_CAPPED


def test_a_refund_waits_once_half_of_the_budget_is_spent() -> None:
    assert refusals(CloseBill, ETHER // 2)[TransactionCause.CREATOR] is Reason.SPEND_CAPPED


def test_the_chain_is_not_read_between_the_ticks_of_a_slow_stream(monkeypatch: pytest.MonkeyPatch) -> None:
    scene, ticking = Scene(), {STREAM}
    scene.work.ticking = stub(is_ticking=ticking.__contains__)
    monkeypatch.setattr(scene, "phase", reads := AsyncMock(wraps=scene.phase))

    async def run() -> None:
        scene.work.add_attestation(TERMS, attestation(0, b""))
        (account,) = scene.work.pending_items()
        await asyncio.sleep(300)
        await scene.work.process_item(account)
        assert reads.call_count == 0
        ticking.clear()
        await scene.work.process_item(account)
        assert reads.call_count == 1

    run_simulated(run, 0)
