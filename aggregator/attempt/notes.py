"""Diagnostics for a session: the latest problem with each operator, and the aggregator's own errors."""

import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

MAX_OPERATORS = 1_024
"""Maximum number of operators whose problems are recorded. The limit protects against messages from non-members."""


@dataclass(frozen=True, slots=True)
class ProblemRecord:
    """The latest occurrence of a problem, with its reason code and detail."""

    reason: Reason
    detail: str
    at: float
    """Unix time of the latest occurrence."""


@dataclass(slots=True)
class SessionDiagnostics:
    """The problems recorded for one session, by operator and for the aggregator itself."""

    operators: dict[Address, ProblemRecord] = field(default_factory=dict)
    node_problems: dict[Reason, ProblemRecord] = field(default_factory=dict)

    def record(self, operator: Address | None, reason: Reason, detail: str) -> None:
        """Record a problem with `operator`, or with the aggregator itself if `operator` is None."""
        remark = ProblemRecord(reason, detail, time.time())
        if operator is None:
            # Move a repeated problem to the end, since the most recent one is the most relevant.
            self.node_problems.pop(reason, None)
            self.node_problems[reason] = remark
        elif operator in self.operators or len(self.operators) < MAX_OPERATORS:
            self.operators[operator] = remark

    def annotate(self, snapshot: Mapping[str, Any]) -> dict[str, Any]:
        """Add the recorded problems to a session's status data, and return the extended data.

        Each operator's entry gets the detail and time of its problem. The aggregator's own problems go in the
        `troubles` list.
        """
        troubles = [
            {"reason": remark.reason.code, "detail": remark.detail, "at": remark.at}
            for remark in self.node_problems.values()
        ]
        operators = [operator | self._problem_details(operator) for operator in snapshot["operators"]]
        return {**snapshot, "operators": operators, "troubles": troubles}

    def _problem_details(self, operator: dict[str, Any]) -> dict[str, Any]:
        remark = self.operators.get(Address.parse(operator["operator"]))
        if remark is None or remark.reason.code != operator["reason"]:
            return {"detail": "", "at": None}
        return {"detail": remark.detail, "at": remark.at}
