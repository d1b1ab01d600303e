"""A sender counts the calls that were repaid less than promised, and bounds what each payer can cost it that way."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from itertools import count
from unittest.mock import Mock

import pytest

from hourglass.chain.calls import Call, CheckPhaseTimeout, Receipt
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.chain.transactions.rolling_budget import DAY_S, RollingBudget
from hourglass.chain.transactions.shortfalls import Shortfalls
from hourglass.chain.transactions.spending import SpendingLimits
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.port import DeliverResult, DeliveryCover
from hourglass.extensions.delivery.contracts.reimbursement import (
    ReimbursedAction,
    ReimbursedFeedUpdate,
    ReimbursedReport,
    UrgentFeedUpdate,
)
from hourglass.extensions.schedules.contracts.port import StartOccurrence
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, PhaseIndex, TxHash

TARGET, PAYER, HONEST, *OTHERS = (Address(bytes([number]) * 20) for number in range(1, 8))
EXECUTION, LIMIT_WEI, COST_WEI = ExecutionId(bytes(32)), 1_000, 300
BOUNDED: dict[str, Callable[[Address], Call]] = {
    "delivery": lambda payer: DeliverResult(TARGET, b"", cover=DeliveryCover(payer, 1, 1)),
    "report": lambda payer: ReimbursedReport(TARGET, b"", execution_id=EXECUTION, sponsor=payer),
    "feed": lambda payer: ReimbursedFeedUpdate(TARGET, b"", sponsor=payer),
    "action": lambda payer: ReimbursedAction(TARGET, b"", sponsor=payer),
    "start": lambda payer: StartOccurrence(payer, b""),
    "owned start": lambda payer: StartOccurrence(TARGET, b"", owner=payer),
}


class Account:
    def __init__(self) -> None:
        self.shortfalls, self.nonces = Shortfalls(), count()

    def mine(self, call: Call, paid_wei: int, cost_wei: int = COST_WEI) -> None:
        receipt = Receipt(TxHash(bytes(32)), BlockNumber(1), True, cost_wei, 1, ())
        receipt = replace(receipt, credited_wei=paid_wei, start_paid_wei=paid_wei)
        nonce = next(self.nonces)
        for is_new in (True, False):  # A reorg lets the same nonce be mined again.
            self.shortfalls.record(call, receipt, nonce, LIMIT_WEI, is_new)

    def would_send(self, call: Call) -> bool:
        try:
            self.shortfalls.require_credit(call, LIMIT_WEI)
        except ChainError as error:
            if error.reason is not Reason.STRANGERS_CAPPED:
                raise
            return False
        return True


def test_a_consumer_that_erases_repayments_does_not_stop_its_creators_starts() -> None:
    async def main() -> None:
        account = Account()
        account.mine(BOUNDED["delivery"](PAYER), 0, LIMIT_WEI)
        assert not account.would_send(BOUNDED["delivery"](PAYER))
        assert account.would_send(BOUNDED["owned start"](PAYER))

    run_simulated(main, 0)


def test_the_schedules_of_one_owner_share_its_limit() -> None:
    async def main() -> None:
        account = Account()
        for schedule in OTHERS[:2]:
            account.mine(StartOccurrence(schedule, b"", owner=PAYER), 0)
        assert not account.would_send(StartOccurrence(OTHERS[2], b"", owner=PAYER))
        assert account.would_send(StartOccurrence(OTHERS[3], b"", owner=HONEST))

    run_simulated(main, 0)


@pytest.mark.parametrize("kind", BOUNDED)
def test_a_payer_that_has_cost_half_of_the_limit_waits_for_a_day_and_others_do_not(kind: str) -> None:
    async def main() -> None:
        account, call = Account(), BOUNDED[kind](PAYER)
        account.mine(call, COST_WEI * 7 // 10)
        assert account.shortfalls.count == 0
        account.mine(call, 10)
        assert account.would_send(call)
        account.mine(call, 10)
        assert (account.shortfalls.count, account.shortfalls.lost_wei) == (2, 580)
        assert (account.would_send(call), account.would_send(BOUNDED[kind](HONEST))) == (False, True)
        await asyncio.sleep(DAY_S)
        assert account.would_send(call)

    run_simulated(main, 0)


@pytest.mark.parametrize(
    ("call", "counted"),
    [
        (CheckPhaseTimeout(EXECUTION, PhaseIndex(0), vault=TARGET), 1),
        (UrgentFeedUpdate(TARGET, b"", sponsor=PAYER), 1),
        (ReimbursedFeedUpdate(TARGET, b"", sponsor=PAYER, is_allowlisted=True), 1),
        (DeliverResult(TARGET, b"", subsidy="The creator has not moved."), 0),
        (StartOccurrence(PAYER, b"", is_paid=False), 0),
    ],
    ids=["timeout", "halt", "allowlisted feed", "subsidy", "start that is paid later"],
)
def test_a_call_that_must_go_out_or_had_no_promise_is_never_held_back(call: Call, counted: int) -> None:
    async def main() -> None:
        account = Account()
        account.mine(call, 0, 2 * LIMIT_WEI)
        assert (account.shortfalls.count, account.would_send(call)) == (counted, True)

    run_simulated(main, 0)


def test_other_payers_losses_do_not_lower_a_payers_limit() -> None:
    async def main() -> None:
        account, deliver = Account(), BOUNDED["delivery"]
        account.mine(deliver(HONEST), 0, LIMIT_WEI // 2)
        for payer in OTHERS:
            account.mine(deliver(payer), 0, LIMIT_WEI)
        assert not any(account.would_send(deliver(payer)) for payer in OTHERS)
        assert account.would_send(deliver(HONEST))

    run_simulated(main, 0)


@pytest.mark.parametrize("kind", BOUNDED)
def test_races_that_a_third_party_wins_do_not_stop_a_payer(kind: str) -> None:
    async def main() -> None:
        account, call = Account(), BOUNDED[kind](PAYER)
        reverted = Receipt(TxHash(bytes(32)), BlockNumber(1), False, COST_WEI, 1, ())
        for nonce in range(10):
            account.shortfalls.record(call, reverted, nonce, LIMIT_WEI, is_new=True)
        assert (account.would_send(call), account.shortfalls.count) == (True, 0)

    run_simulated(main, 0)


@pytest.mark.parametrize("cause", [TransactionCause.PAYING_STRANGER, TransactionCause.CREATOR])
@pytest.mark.parametrize(
    ("paid_wei", "lost_wei"),
    [(0, COST_WEI), (COST_WEI * 8 // 10, COST_WEI * 2 // 10), (COST_WEI + 1, 0), (None, COST_WEI)],
    ids=["nothing", "most", "all", "a skipped occurrence"],
)
def test_what_fresh_schedules_of_third_parties_leave_unpaid_counts_against_one_limit(
    cause: TransactionCause, paid_wei: int | None, lost_wei: int
) -> None:
    async def main() -> None:
        spending = SpendingLimits(third_party_budget=RollingBudget(LIMIT_WEI))
        receipt = Receipt(TxHash(bytes(32)), BlockNumber(1), True, COST_WEI, 1, (), start_paid_wei=paid_wei)
        for nonce, schedule in enumerate(OTHERS):
            tracked = Mock(cause=cause, nonce=nonce, overdraft_account=None, is_counted=False)
            spending.record_cost(tracked, Mock(call=StartOccurrence(schedule, b"")), receipt)
        assert spending.third_party_wei == (
            0 if cause is TransactionCause.CREATOR else len(OTHERS) * lost_wei
        )

    run_simulated(main, 0)
