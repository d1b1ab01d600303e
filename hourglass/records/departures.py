"""Explains an open attempt that waits for operators which have since left the operator set."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from hourglass.records.stream_health import absent_operators
from hourglass.records.verdict import Verdict
from hourglass.records.verdict_text import MAX_NAMES
from hourglass.workflow.identifiers import Address

REPLACE_ADVICE = (
    "Execute the workflow again with the same payload, because a new execution uses the latest table, and then cancel "
    "this one. This execution continues only if the former operators run their agents and have access to the bus, "
    "which `hourglass bus init` grants unless they are revoked."
)


@dataclass(frozen=True, slots=True)
class Departures:
    """The operators that an attempt lacks, and that are not in the set's latest table."""

    operators: tuple[Address, ...]
    blocks_quorum: bool
    """True if the attempt's other operators together cannot reach the threshold."""

    def describe(self, names: Mapping[str, str]) -> str:
        """Return the sentences for `hourglass why`. `names` holds operators' names by address."""
        labels = ", ".join(names.get(str(operator), str(operator)) for operator in self.operators[:MAX_NAMES])
        more = f" and {len(self.operators) - MAX_NAMES} more" if len(self.operators) > MAX_NAMES else ""
        effect = "no quorum" if self.blocks_quorum else "a quorum"
        return (
            f"{labels}{more} left the operator set after this phase had pinned its table. "
            f"The table has {effect} without that stake."
        )


def missing_operators(verdict: Verdict) -> frozenset[Address]:
    """Return the operators that an open attempt is known to lack."""
    if not verdict.attempt.is_open or verdict.is_aggregators_fault:
        return frozenset()
    if verdict.stream is not None:
        return absent_operators(verdict.stream)
    # A series reports its misses by tick, and its last tick may have only just opened.
    return frozenset(
        miss.operator
        for each in (verdict, *verdict.ticks[-2:])
        for miss in each.misses
        if miss.operator not in each.signed
    )


def find_departures(verdict: Verdict, latest_members: Collection[Address]) -> Departures | None:
    """Return the missing operators that have left the set, or None if there are none."""
    attempt = verdict.attempt
    departed = attempt.filter_members(missing_operators(verdict).difference(latest_members))
    if not departed:
        return None
    return Departures(departed, not attempt.has_quorum(attempt.table.members.difference(departed)))
