"""How pages write shares of stake, lengths of time, ids and operators' names. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum

from hourglass.workflow.drawing.diagram import duration
from hourglass.workflow.execution import OPEN, ExecutionState, ExecutionStatus, PhaseStatus, status_at
from hourglass.workflow.identifiers import Address, ChainTime, PhaseIndex

FULL_BPS = 10_000
PER_CENT = 100
SHOWN_DIGITS = 4
"""Digits at either end of an address or an id."""


def percent(part: float) -> str:
    """0.6667 as “66.67 %”, rounded down."""
    hundredths = int(part * FULL_BPS + 1e-6)
    return f"{hundredths / PER_CENT:.2f}".rstrip("0").rstrip(".") + " %"


def seconds(length_s: float) -> str:
    """A duration: 0.31 s, 12.4 s, 3 min 20 s, 2 h 5 min."""
    if length_s >= 60:
        return duration(round(length_s))
    return f"{length_s:.{1 if length_s >= 1 else 3}f}".rstrip("0").rstrip(".") + " s"


def letter(number: int) -> str:
    """A, B, …: names results, so that nobody has to tell them apart by colour."""
    return chr(ord("A") + number) if number < 26 else f"#{number + 1}"


def short(identifier: str) -> str:
    """0x1932…19cb."""
    if len(identifier) <= 2 + 2 * SHOWN_DIGITS:
        return identifier
    return f"{identifier[: 2 + SHOWN_DIGITS]}…{identifier[-SHOWN_DIGITS:]}"


@dataclass(frozen=True, slots=True)
class OperatorNames:
    """Operators' names by address, as the settings give them."""

    given: Mapping[str, str]

    def shown(self, address: Address | str) -> str:
        """The operator's name, else its shortened address."""
        return self.given.get(str(address)) or short(str(address))


class Icon(Enum):
    """States differ by shape, and only then by colour."""

    DONE = "done"
    """A tick."""
    RUNNING = "running"
    """A ring with a dot."""
    WAITING = "waiting"
    """An empty ring."""
    FAILED = "failed"
    """A cross."""
    STOPPED = "stopped"
    """A dash: neither a result nor a failure."""


@dataclass(frozen=True, slots=True)
class ShownState:
    """A state as a page shows it."""

    icon: Icon
    word: str


PHASES = {
    PhaseStatus.PENDING: ShownState(Icon.WAITING, "Not started"),
    PhaseStatus.ACTIVE: ShownState(Icon.RUNNING, "Running"),
    PhaseStatus.COMPLETED: ShownState(Icon.DONE, "Completed"),
    PhaseStatus.FAILED: ShownState(Icon.FAILED, "Could not start"),
    PhaseStatus.CONDITIONAL_WAITING: ShownState(Icon.RUNNING, "Waits for its trigger"),
    PhaseStatus.TIMED_OUT: ShownState(Icon.FAILED, "Timed out"),
    PhaseStatus.SKIPPED: ShownState(Icon.STOPPED, "Skipped"),
}
CUT_SHORT = ShownState(Icon.STOPPED, "Cut short")
"""A phase that was open when its execution ended for another reason."""
EXECUTIONS = {
    ExecutionStatus.NONE: ShownState(Icon.WAITING, "Unknown"),
    ExecutionStatus.RUNNING: ShownState(Icon.RUNNING, "Running"),
    ExecutionStatus.COMPLETED: ShownState(Icon.DONE, "Completed"),
    ExecutionStatus.FAILED: ShownState(Icon.FAILED, "Failed"),
    ExecutionStatus.CANCELLED: ShownState(Icon.STOPPED, "Cancelled"),
}


def state_of(execution: ExecutionState, index: PhaseIndex, as_of: ChainTime) -> ShownState:
    """A phase's state. `as_of`: when its execution ended, else now."""
    status = status_at(execution.phase(index), as_of)
    is_over = execution.status is not ExecutionStatus.RUNNING
    return CUT_SHORT if is_over and status in OPEN else PHASES[status]
