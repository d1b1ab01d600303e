"""Compares the quorums that two phases need."""

from typing import NamedTuple

from hourglass.workflow.identifiers import Address


class QuorumTerms(NamedTuple):
    """The operators that may sign a phase, and how much of their stake must."""

    avs: Address | None
    operator_set: int
    threshold: int
    required_stake: int

    def can_be_met_without(self, other: QuorumTerms) -> bool:
        """Return True if this quorum can exist while the other does not."""
        return (
            (self.avs, self.operator_set) != (other.avs, other.operator_set)
            or self.threshold < other.threshold
            or self.required_stake < other.required_stake
        )
