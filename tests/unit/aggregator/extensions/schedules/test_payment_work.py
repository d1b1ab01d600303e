"""Whoever started an execution for an event is paid, whatever it remembers."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field, replace

from aggregator.extensions.schedules.jobs.payments import PaymentWork
from aggregator.leader_rotation import LeaderRotation
from hourglass.chain.calls import Call, Receipt
from hourglass.extensions.schedules.contracts.port import (
    EventSchedule,
    StartedExecution,
    StartOccurrence,
    StartRejection,
)
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, TxHash

ME, SCHEDULE = Address(b"\1" * 20), Address(b"\3" * 20)
WAITING = (EventSchedule(SCHEDULE, "service", SCHEDULE, (), BlockNumber(0)),)
NOTHING_OWED = StartRejection(Reason.NOT_DUE, "NothingOwed()")


@dataclass
class Contract:
    """What was started, and whether a result vouches for it."""

    started: list[StartedExecution] = field(default_factory=list)
    vouched: bool = True
    ended: bool = False
    """Without a result."""
    paid: list[bytes] = field(default_factory=list)

    async def started_executions(
        self, waiting: tuple[EventSchedule, ...], starter: Address
    ) -> tuple[StartedExecution, ...]:
        return tuple(self.started)

    async def prepare_payment(
        self, begun: StartedExecution, sender: Address
    ) -> StartOccurrence | StartRejection:
        if self.ended:
            return replace(NOTHING_OWED, is_over=True)
        return StartOccurrence(SCHEDULE, begun.execution_id) if self.vouched else NOTHING_OWED

    async def send(self, call: Call) -> Receipt:
        self.paid.append(call.data)
        return Receipt(TxHash(bytes(32)), BlockNumber(1), True, 100_000, 1, ())


def collected(contract: Contract, *stories: Callable[[PaymentWork], None]) -> None:
    """Have an aggregator look at what it is owed, a minute after each of these."""

    async def main() -> None:
        work = PaymentWork(turns=LeaderRotation(ME), schedules=contract, send=contract.send)
        async with asyncio.TaskGroup() as group:
            working = group.create_task(work.run(group))
            for story in stories:
                story(work)
                work.watch(WAITING)
                await asyncio.sleep(60)
            working.cancel()

    run_simulated(main, 1)


def test_start_mined_after_a_restart_is_paid_for_once_it_is_verified() -> None:
    contract = Contract()

    def start(_: PaymentWork) -> None:
        contract.started = [
            StartedExecution(SCHEDULE, ExecutionId(bytes([number]) * 32)) for number in range(40)
        ]
        contract.vouched = False

    def vouch(_: PaymentWork) -> None:
        assert contract.paid == []
        contract.vouched = True

    collected(contract, start, vouch, lambda _: None)
    assert {start.execution_id for start in contract.started} == set(contract.paid)
    assert len(contract.paid) <= 2 * len(contract.started), "again only where no event tells of a payment"


def test_a_start_counts_as_unpaid_until_the_schedule_has_paid_and_for_good_without_a_result() -> None:
    one, other = (StartedExecution(SCHEDULE, ExecutionId(bytes([number]) * 32)) for number in (1, 2))
    contract = Contract([one, other], vouched=False)

    def pay(work: PaymentWork) -> None:
        assert work.count_unpaid_starts(SCHEDULE) == 2
        contract.started = [replace(one, is_paid=True), other]
        contract.ended = True

    def look(work: PaymentWork) -> None:
        assert work.count_unpaid_starts(SCHEDULE) == 1

    collected(contract, lambda _: None, pay, look, look)
