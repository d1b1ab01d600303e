"""Formats stake shares, durations, IDs, operator names and states for the console."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum

from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import Address
from hourglass.workflow.review.drawing.diagram import format_duration

FULL_BPS = 10_000
PER_CENT = 100
SHOWN_DIGITS = 4
"""Number of hexadecimal digits kept at each end of a shortened address or ID."""


def format_percent(part: float) -> str:
    """Format a fraction as a percentage, rounded down: 0.6667 becomes “66.67 %”."""
    hundredths = int(part * FULL_BPS + 1e-6)
    return f"{hundredths / PER_CENT:.2f}".rstrip("0").rstrip(".") + " %"


def format_seconds(length_s: float) -> str:
    """Format a duration, for example 0.31 s, 12.4 s, 3 min 20 s or 2 h 5 min."""
    if length_s >= 60:
        return format_duration(round(length_s))
    return f"{length_s:.{1 if length_s >= 1 else 3}f}".rstrip("0").rstrip(".") + " s"


def result_label(number: int) -> str:
    """Return the label A, B, … for a result index, so that results are distinguishable without color."""
    return chr(ord("A") + number) if number < 26 else f"#{number + 1}"


def shorten_hex(identifier: str) -> str:
    """Shorten an address or ID to the form 0x1932…19cb."""
    if len(identifier) <= 2 + 2 * SHOWN_DIGITS:
        return identifier
    return f"{identifier[: 2 + SHOWN_DIGITS]}…{identifier[-SHOWN_DIGITS:]}"


@dataclass(frozen=True, slots=True)
class OperatorNames:
    """The operators' display names by address, from the `console.names` setting."""

    given: Mapping[str, str]

    def display_name(self, address: Address | str) -> str:
        """Return the operator's display name, or its shortened address if it has none."""
        return self.given.get(str(address)) or shorten_hex(str(address))


class Icon(Enum):
    """The icon of a state. Icons differ in shape as well as color."""

    DONE = "done"
    """A check mark."""
    RUNNING = "running"
    """A ring with a dot."""
    WAITING = "waiting"
    """An empty ring."""
    FAILED = "failed"
    """A cross."""
    WARNING = "warning"
    """A triangle with an exclamation mark."""
    STOPPED = "stopped"
    """A dash, for a state that is neither a success nor a failure."""


@dataclass(frozen=True, slots=True)
class DisplayState:
    """The icon and label with which the console displays a state."""

    icon: Icon
    word: str


PHASES = {
    PhaseStatus.PENDING: DisplayState(Icon.WAITING, "Not started"),
    PhaseStatus.ACTIVE: DisplayState(Icon.RUNNING, "Running"),
    PhaseStatus.COMPLETED: DisplayState(Icon.DONE, "Completed"),
    PhaseStatus.FAILED: DisplayState(Icon.FAILED, "Could not start"),
    PhaseStatus.CONDITIONAL_WAITING: DisplayState(Icon.RUNNING, "Waiting for trigger"),
    PhaseStatus.TIMED_OUT: DisplayState(Icon.FAILED, "Timed out"),
    PhaseStatus.SKIPPED: DisplayState(Icon.STOPPED, "Skipped"),
    PhaseStatus.INTERRUPTED: DisplayState(Icon.STOPPED, "Interrupted"),
}
WATCHING = DisplayState(Icon.RUNNING, "Watching")
ALARM = DisplayState(Icon.DONE, "Alarm")
"""The display state of a stream with `until` that ended at an alarm."""
IDLE = DisplayState(Icon.STOPPED, "Idle")
"""The display state of a stream with `until` that ended without an alarm."""
EXECUTIONS = {
    ExecutionStatus.NONE: DisplayState(Icon.WAITING, "Unknown"),
    ExecutionStatus.RUNNING: DisplayState(Icon.RUNNING, "Running"),
    ExecutionStatus.COMPLETED: DisplayState(Icon.DONE, "Completed"),
    ExecutionStatus.FAILED: DisplayState(Icon.FAILED, "Failed"),
    ExecutionStatus.CANCELLED: DisplayState(Icon.STOPPED, "Cancelled"),
}
