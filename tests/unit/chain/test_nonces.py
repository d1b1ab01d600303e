"""The allocation of an account's nonces."""

from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.transactions.nonces import NonceTracker
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.workflow.identifiers import WorkflowId

CALL = ExecuteWorkflow(WorkflowId(bytes(32)), b"")


def test_open_nonce_is_not_reused_while_the_endpoint_lags() -> None:
    tracker, nonces = NonceTracker(), []
    for now in (0.0, 1.0, 2.0):
        assert tracker.record_account_nonces(mined=5, pending=5, now=now)
        nonces.append(tracker.allocate_nonce(CALL, TransactionCause.CREATOR, now).nonce)
    assert nonces == [5, 6, 7]
