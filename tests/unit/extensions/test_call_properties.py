"""The properties that core and extension calls declare to the transaction sender."""

from typing import get_args

from hourglass.chain.calls import Call
from hourglass.chain.tasks.port import CacheNonSigners
from hourglass.extensions.delivery.contracts.port import DeliverResult
from hourglass.extensions.delivery.contracts.reports_port import DeliverReport
from hourglass.extensions.schedules.contracts.port import StartOccurrence
from hourglass.workflow.identifiers import ZERO_ADDRESS

CALL_TYPES = (*get_args(Call), CacheNonSigners, DeliverResult, DeliverReport, StartOccurrence)


def test_repeatable_calls() -> None:
    assert {call.__name__ for call in CALL_TYPES if not call.is_single_use} == {
        "RegisterWorkflow",
        "StoreHashesOnly",
        "ExecuteWorkflow",
        "SetBn254End",
        "SetMaxTableAge",
        "CallContract",
        "CacheNonSigners",
    }


def test_reimbursable_calls() -> None:
    assert {call for call in CALL_TYPES if call.is_reimbursable} == {DeliverResult, StartOccurrence}


def test_only_a_paid_start_is_reimbursed_in_full() -> None:
    assert StartOccurrence(ZERO_ADDRESS, b"").is_reimbursed_in_full
    assert not StartOccurrence(ZERO_ADDRESS, b"", is_paid=False).is_reimbursed_in_full
    assert not DeliverResult(ZERO_ADDRESS, b"").is_reimbursed_in_full
