"""The allocation of an account's nonces."""

from hourglass.chain.calls import Call, ExecuteWorkflow, Receipt
from hourglass.chain.transactions.nonces import (
    MAX_REMEMBERED_NONCES,
    NonceTracker,
    SentTransaction,
    TrackedNonce,
)
from hourglass.chain.transactions.plan import TransactionPlan
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.workflow.identifiers import BlockNumber, TxHash, WorkflowId

CALL = ExecuteWorkflow(WorkflowId(bytes(32)), b"")


def test_open_nonce_is_not_reused_while_the_endpoint_lags() -> None:
    tracker, nonces = NonceTracker(), []
    for now in (0.0, 1.0, 2.0):
        assert tracker.record_account_nonces(mined=5, pending=5, now=now)
        nonces.append(tracker.allocate_nonce(CALL, TransactionCause.CREATOR, now).nonce)
    assert nonces == [5, 6, 7]


def mine(tracker: NonceTracker, call: Call, nonce: int) -> TrackedNonce:
    assert tracker.record_account_nonces(mined=nonce, pending=nonce, now=0.0)
    tracked = tracker.allocate_nonce(call, TransactionCause.CREATOR, 0.0)
    transaction = SentTransaction(call, TransactionPlan(nonce, 21_000, 1, 1))
    tracker.mark_mined(tracked, transaction, Receipt(TxHash(bytes(32)), BlockNumber(1), True, 1, 1, ()), 0.0)
    return tracked


def test_mined_call_is_found_until_its_last_nonce_is_forgotten() -> None:
    tracker = NonceTracker()
    first, second = mine(tracker, CALL, 0), mine(tracker, CALL, 1)
    found = []
    for nonce in range(2, MAX_REMEMBERED_NONCES + 2):
        mine(tracker, ExecuteWorkflow(CALL.workflow_id, b"%d" % nonce), nonce)
        found.append(tracker.find(CALL))
    assert found[-3:] == [first, second, None]
