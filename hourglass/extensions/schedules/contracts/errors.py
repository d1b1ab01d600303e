"""Converts a schedule's revert data to the reason why no execution was started."""

from hourglass.chain.codec import error_among
from hourglass.chain.contract_errors import reason_of
from hourglass.chain.decoding import in_words
from hourglass.extensions.schedules.contracts.port import Limits, NotStarted
from hourglass.reasons import Reason

RAISED_BY = ("TimedSchedule", "EventSchedule", "WorkflowStateMachine")
"""The contracts whose errors are decoded: both schedule types and the state machine that they call."""
OVER = frozenset(
    {"NotDue", "AlreadyStarted", "OtherEvent", "NothingToRestart", "RestartWindowClosed", "PayloadTooLarge"}
)


def not_started(data: bytes) -> NotStarted:
    """Decode the revert data of `start` or `pay` into a `NotStarted`."""
    name, fields = error_among(RAISED_BY, data) or ("an unknown error", (data[:32],))
    return NotStarted(reason_of(name, fields), in_words(name, fields), is_over=name in OVER)


def starts_unpaid(count: int) -> str:
    """Format, in the style of a contract error, the number of starts that a first-release schedule has not paid for."""
    return f"StartsUnpaid({count})"


def too_dear(gas_price_wei: int, limits: Limits) -> NotStarted | None:
    """Return a rejection if the gas price exceeds the maximum that the schedule reimburses, otherwise None."""
    if gas_price_wei <= limits.max_gas_price_wei:
        return None
    return NotStarted(Reason.SCHEDULE_UNPAID, f"GasTooDear({gas_price_wei}, {limits.max_gas_price_wei})")
