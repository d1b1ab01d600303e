"""Check results and the overall grade derived from them. Does no I/O."""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum
from functools import partial

from hourglass.errors import HourglassError
from hourglass.reasons import Reason


class CheckStatus(Enum):
    """The outcome of a check."""

    PASSES = "passes"
    """The check found no problem."""
    WARNS = "warns"
    """The node works, but needs attention soon."""
    FAILS = "fails"
    """The node cannot do part of its work."""
    STOPS = "stops"
    """The node can't work at all."""
    UNKNOWN = "unknown"
    """The check could not be completed, usually because a resource was unreachable."""


class Grade(Enum):
    """A node's overall grade, with its description as the value. There is no grade E."""

    A = "everything passes."
    B = "ready, with one or two warnings or unknown results."
    C = "ready, with several warnings or unknown results."
    D = "the node cannot do part of its work."
    F = "the node cannot work."

    @property
    def is_ready(self) -> bool:
        """True if a node with this grade is ready to run (A to C)."""
        return self not in (Grade.D, Grade.F)


MAX_WARNINGS_FOR_B = 2
"""The maximum number of warnings for grade B."""


@dataclass(frozen=True, slots=True)
class CheckResult:
    """One result of a check."""

    verdict: CheckStatus
    seen: str
    """A sentence that describes what the check found."""
    reason: Reason | None = None
    """The reason code, if one applies."""
    advice: str = ""
    """A remedy that overrides the reason code's default advice."""
    about: str = ""
    """The subject of the result, such as an endpoint or a file, for checks that yield several results."""
    check: str = ""
    """The check's name."""

    @classmethod
    def from_error(cls, error: HourglassError, verdict: CheckStatus, about: str = "") -> CheckResult:
        """Create a result from an error's detail, reason code and advice."""
        return cls(verdict, error.detail or error.reason.summary, error.reason, error.advice, about)

    @property
    def remedy(self) -> str:
        """The suggested fix: `advice`, or else the reason code's default advice. Empty if there is neither."""
        return self.advice or (self.reason.advice if self.reason is not None else "")


passes = partial(CheckResult, CheckStatus.PASSES)
warns = partial(CheckResult, CheckStatus.WARNS)
fails = partial(CheckResult, CheckStatus.FAILS)
stops = partial(CheckResult, CheckStatus.STOPS)
unclear = partial(CheckResult, CheckStatus.UNKNOWN)


def compute_grade(findings: Sequence[CheckResult]) -> Grade:
    """Grade a node by its worst result. The number of warnings and unknown results decides between A, B and C."""
    verdicts = [finding.verdict for finding in findings]
    if CheckStatus.STOPS in verdicts:
        return Grade.F
    if CheckStatus.FAILS in verdicts:
        return Grade.D
    warnings = verdicts.count(CheckStatus.WARNS) + verdicts.count(CheckStatus.UNKNOWN)
    return Grade.A if warnings == 0 else Grade.B if warnings <= MAX_WARNINGS_FOR_B else Grade.C
