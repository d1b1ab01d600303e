"""The properties that core and extension calls declare to the transaction sender."""

from typing import get_args

from hourglass.chain.calls import Call
from hourglass.chain.tasks.port import StoreAbsent
from hourglass.extensions.delivery.contracts.port import DeliverResult
from hourglass.extensions.delivery.contracts.reports_port import DeliverReport
from hourglass.extensions.schedules.contracts.port import StartOccurrence

CALL_TYPES = (*get_args(Call), StoreAbsent, DeliverResult, DeliverReport, StartOccurrence)


def test_repeatable_calls() -> None:
    assert {call.__name__ for call in CALL_TYPES if not call.is_single_use} == {
        "RegisterWorkflow",
        "StoreHashesOnly",
        "ExecuteWorkflow",
        "SetBn254End",
        "SetMaxTableAge",
        "CallContract",
        "StoreAbsent",
    }
