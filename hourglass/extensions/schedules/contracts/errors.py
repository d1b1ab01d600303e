"""Explains why a schedule starts nothing, from its revert data. Pure."""

from hourglass.chain.codec import error_among
from hourglass.chain.contract_errors import reason_of
from hourglass.chain.decoding import in_words
from hourglass.extensions.schedules.contracts.port import Limits, NotStarted
from hourglass.reasons import Reason

RAISED_BY = ("TimedSchedule", "EventSchedule", "WorkflowStateMachine")
"""A schedule, or the state machine that it calls."""
OVER = frozenset(
    {"NotDue", "AlreadyStarted", "OtherEvent", "NothingToRestart", "RestartWindowClosed", "PayloadTooLarge"}
)


def not_started(data: bytes) -> NotStarted:
    """The reason behind a revert of `start` or `pay`."""
    name, fields = error_among(RAISED_BY, data) or ("an unknown error", (data[:32],))
    return NotStarted(reason_of(name, fields), in_words(name, fields), is_over=name in OVER)


def starts_unpaid(count: int) -> str:
    """Why an aggregator starts no more for a schedule of the first release, in the form of a contract's error."""
    return f"StartsUnpaid({count})"


def too_dear(gas_price_wei: int, limits: Limits) -> NotStarted | None:
    """A refusal if the refund would not cover the starter's gas; None if it would."""
    if gas_price_wei <= limits.max_gas_price_wei:
        return None
    return NotStarted(Reason.SCHEDULE_UNPAID, f"GasTooDear({gas_price_wei}, {limits.max_gas_price_wei})")
