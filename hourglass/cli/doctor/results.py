"""The possible results of checks, and the grade that follows. Pure."""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum
from functools import partial

from hourglass.errors import HourglassError
from hourglass.reasons import Reason


class CheckStatus(Enum):
    """The outcome of a check."""

    PASSES = "passes"
    """Everything is right."""
    WARNS = "warns"
    """The node works, but needs attention soon."""
    FAILS = "fails"
    """Part of the node's work is lost."""
    STOPS = "stops"
    """The node can't work at all."""
    UNKNOWN = "unknown"
    """The check needs something that can't be reached; another check reports the reason."""


class Grade(Enum):
    """A node's grade and its meaning. There is no E."""

    A = "everything passes."
    B = "ready, with one or two warnings or unknown results."
    C = "ready, with several warnings or unknown results."
    D = "part of the node's work is lost."
    F = "the node cannot work."

    @property
    def is_fit(self) -> bool:
        """Whether such a node can run."""
        return self not in (Grade.D, Grade.F)


FEW = 2
"""The most warnings for a B."""


@dataclass(frozen=True, slots=True)
class CheckResult:
    """One result of a check."""

    verdict: CheckStatus
    seen: str
    """The result as a sentence."""
    reason: Reason | None = None
    """The reason from the closed list, if one applies."""
    advice: str = ""
    """The remedy, if the reason does not name it."""
    about: str = ""
    """Which of several things it concerns."""
    check: str = ""
    """The check's name."""

    @classmethod
    def from_error(cls, error: HourglassError, verdict: CheckStatus, about: str = "") -> "CheckResult":
        """A result that reports this error."""
        return cls(verdict, error.detail or error.reason.summary, error.reason, error.advice, about)

    @property
    def remedy(self) -> str:
        """The remedy; empty if nothing is wrong."""
        return self.advice or (self.reason.advice if self.reason is not None else "")


passes = partial(CheckResult, CheckStatus.PASSES)
warns = partial(CheckResult, CheckStatus.WARNS)
fails = partial(CheckResult, CheckStatus.FAILS)
stops = partial(CheckResult, CheckStatus.STOPS)
unclear = partial(CheckResult, CheckStatus.UNKNOWN)


def grade(findings: Sequence[CheckResult]) -> Grade:
    """The worst result decides; for B and C, the number of warnings. What is unknown is no pass, and counts as one."""
    verdicts = [one.verdict for one in findings]
    if CheckStatus.STOPS in verdicts:
        return Grade.F
    if CheckStatus.FAILS in verdicts:
        return Grade.D
    warnings = verdicts.count(CheckStatus.WARNS) + verdicts.count(CheckStatus.UNKNOWN)
    return Grade.A if warnings == 0 else Grade.B if warnings <= FEW else Grade.C
