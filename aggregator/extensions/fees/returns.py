"""Decides whether an operator that has returned from a downtime is excused from a phase. Does no I/O.

Its journal forbids it to sign what it could have signed before the downtime. Nobody can check that claim, but it can be
true only for executions that began before the operator first made it, unless the operator has restarted again.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

from hourglass.common.bounded_cache import BoundedCache
from hourglass.workflow.identifiers import Address

MAX_RETURNING_OPERATORS = 4_096


@dataclass(slots=True)
class Returns:
    """The chain time of each operator's first claim since its latest signature."""

    _claimed_at: BoundedCache[Address, int] = field(
        default_factory=lambda: BoundedCache(MAX_RETURNING_OPERATORS)
    )

    @property
    def has_claims(self) -> bool:
        """True if an operator has not signed since its claim."""
        return bool(self._claimed_at)

    def judge_claim(self, operator: Address, execution_started_at: int, now: int) -> bool:
        """Record a claim, and return True if it excuses the operator."""
        claimed_at = self._claimed_at.get(operator, now)
        self._claimed_at.put_most_recent(operator, claimed_at)
        return execution_started_at <= claimed_at

    def add_signers(self, operators: Iterable[Address]) -> None:
        """Let these operators be excused again after their next downtime."""
        for operator in operators:
            self._claimed_at.pop(operator, None)
