"""How each operator has answered in the phases that this aggregator remembers: share, latency, evidence. Pure."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from aggregator.attempt.session import WHOLE
from aggregator.attempt.timings import Said, Step
from aggregator.console.formats import OperatorNames, seconds
from aggregator.metrics import Worked
from hourglass.reasons import Reason
from hourglass.records.scores import MEDIAN, MOST, NEARLY_ALL, percentile
from hourglass.records.standings import Standing
from hourglass.workflow.identifiers import Address, Tick

MAX_LOOKED_AT = 8_000
"""Answers, of all operators together. For very large sets fewer phases count."""
SECOND_MS = 1_000
PERCENTILES = {"median": MEDIAN, "p95": MOST, "p99": NEARLY_ALL}


@dataclass(slots=True)
class OperatorSummary:
    """A row of the page."""

    address: Address
    name: str
    evidence: int
    """Pieces of evidence that it signed two results in one slot."""
    sets: set[str] = field(default_factory=set)
    standings: list[tuple[Standing, str]] = field(default_factory=list)
    """How it answered in each phase, oldest first, each with the phase's name."""
    reasons: Counter[Reason] = field(default_factory=Counter)
    """Why its answers were missing or did not count."""
    latencies_ms: list[int] = field(default_factory=list)
    """From request to signature, but for phases that waited for a condition."""

    @property
    def asked(self) -> int:
        """How many phases it was asked to work."""
        return len(self.standings)

    @property
    def signed(self) -> int:
        """How many of them it signed, late or not."""
        return sum(one in (Standing.IN_TIME, Standing.LATE) for one, _ in self.standings)

    @property
    def latency(self) -> Mapping[str, str]:
        """`PERCENTILES`; empty if none is known."""
        values = {name: percentile(self.latencies_ms, percent) for name, percent in PERCENTILES.items()}
        return {name: seconds(value / SECOND_MS) for name, value in values.items() if value is not None}


def operators_of(
    over: Sequence[Worked], evidence: Sequence[Mapping[str, Any]], names: OperatorNames
) -> Iterator[list[OperatorSummary]]:
    """The operators, by phases that are over and were signed: others say nothing about a single operator.

    The last list is whole. The others are empty, one for each phase, since each may take some milliseconds.
    """
    accused = Counter(one["operator"] for one in evidence)
    rows: dict[Address, OperatorSummary] = {}
    for worked in _latest(over):
        for member in worked.session.terms.table.operators:
            who = member.address
            if who not in rows:
                rows[who] = OperatorSummary(who, names.shown(who), accused[str(who)])
        _take(worked, rows)
        yield []
    asked = [row for row in rows.values() if row.asked]
    yield sorted(asked, key=lambda row: (row.signed / row.asked, row.name))


def _latest(over: Sequence[Worked]) -> Sequence[Worked]:
    """The phases that can be evaluated in a moment, oldest first."""
    kept: list[Worked] = []
    left = MAX_LOOKED_AT
    for worked in reversed(over):
        left -= len(worked.session.terms.table.operators)
        if left < 0 and kept:
            break
        if worked.session.signers():
            kept.append(worked)
    return kept[::-1]


def _take(worked: Worked, rows: Mapping[Address, OperatorSummary]) -> None:
    session, terms = worked.session, worked.session.terms
    latest, signers, asked_at = session.latest, session.signers(), worked.steps.at.get(Step.ASKED)
    # Later ticks are not due when the phase is asked for.
    asked_for = Tick(1) if terms.plan.ticks else WHOLE
    what = f"{terms.phase.name}, 0x{terms.slot.execution_id.hex()[:4]}…"
    for who in session.asked():
        row, reason = rows[who], None if latest is None else latest.objections.get(who)
        row.sets.add(str(terms.operator_set.number))
        row.standings.append((_standing(who in signers, reason), what))
        if reason is not None:
            row.reasons[reason] += 1
        signed = [
            at
            for one, at in worked.answers.at.get(who, {}).items()
            if one.said is Said.SIGNED and one.tick == asked_for
        ]
        # In phases that wait for a condition, the time says nothing about the operator.
        if signed and asked_at is not None and not terms.plan.gated:
            row.latencies_ms.append(round(max(0.0, min(signed) - asked_at) * SECOND_MS))


def _standing(signed: bool, reason: Reason | None) -> Standing:
    """The score of `hourglass operator score`, but by what this aggregator heard."""
    if signed:
        return Standing.LATE if reason is Reason.LATE else Standing.IN_TIME
    if reason in (Reason.OUTVOTED, Reason.CONFLICTING):
        return Standing.WRONG
    return Standing.SILENT if reason in (None, Reason.NO_ANSWER) else Standing.REFUSED
