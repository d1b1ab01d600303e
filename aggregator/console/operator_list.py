"""Computes each operator's participation, latency and equivocation count over this aggregator's recent phases."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from aggregator.attempt.session import WHOLE_PHASE
from aggregator.attempt.timings import ResponseKind, Step
from aggregator.console.formats import OperatorNames, format_seconds
from aggregator.session_driver import SessionDriver
from hourglass.reasons import Reason
from hourglass.records.scores import MEDIAN, P95, P99, percentile
from hourglass.records.standings import ParticipationOutcome
from hourglass.workflow.identifiers import Address, Tick

MAX_RESPONSES_EVALUATED = 8_000
"""Maximum number of operator responses that the statistics cover. Larger operator sets therefore get fewer phases."""
SECOND_MS = 1_000
PERCENTILES = {"median": MEDIAN, "p95": P95, "p99": P99}


@dataclass(slots=True)
class OperatorSummary:
    """One operator's row on the operators page."""

    address: Address
    name: str
    evidence: int
    """The number of equivocations recorded against the operator."""
    sets: set[str] = field(default_factory=set)
    standings: list[tuple[ParticipationOutcome, str]] = field(default_factory=list)
    """How the operator took part in each recent phase, oldest first. Each entry includes the phase's label."""
    reasons: Counter[Reason] = field(default_factory=Counter)
    """Counts of the reasons why the operator's responses were missing or rejected."""
    latencies_ms: list[int] = field(default_factory=list)
    """The operator's times from request to signature, in milliseconds. Phases that waited for a condition are omitted.
    """

    @property
    def asked(self) -> int:
        """The number of phases that the operator was expected to sign."""
        return len(self.standings)

    @property
    def signed(self) -> int:
        """The number of phases that the operator signed, including late signatures."""
        return sum(
            outcome in (ParticipationOutcome.IN_TIME, ParticipationOutcome.LATE)
            for outcome, _ in self.standings
        )

    @property
    def latency(self) -> Mapping[str, str]:
        """The formatted latency at each of `PERCENTILES`, or an empty mapping without samples."""
        values = {name: percentile(self.latencies_ms, percent) for name, percent in PERCENTILES.items()}
        return {
            name: format_seconds(value / SECOND_MS) for name, value in values.items() if value is not None
        }


def summarize_operators(
    closed: Sequence[SessionDriver], evidence: Sequence[Mapping[str, Any]], names: OperatorNames
) -> Iterator[list[OperatorSummary]]:
    """Summarize each operator's participation in the closed phases that had at least one signature.

    This is a generator so that the caller can let other tasks run. It yields an empty list after each phase, and
    finally the list of summaries.
    """
    accused = Counter(equivocation["operator"] for equivocation in evidence)
    rows: dict[Address, OperatorSummary] = {}
    for attempt in _recent_signed_attempts(closed):
        for member in attempt.session.terms.table.operators:
            operator = member.address
            if operator not in rows:
                rows[operator] = OperatorSummary(
                    operator, names.display_name(operator), accused[str(operator)]
                )
        _add_attempt_to_summaries(attempt, rows)
        yield []
    active_rows = [row for row in rows.values() if row.asked]
    yield sorted(active_rows, key=lambda row: (row.signed / row.asked, row.name))


def _recent_signed_attempts(closed: Sequence[SessionDriver]) -> Sequence[SessionDriver]:
    """Return the most recent signed phases that fit within `MAX_RESPONSES_EVALUATED`, oldest first."""
    kept: list[SessionDriver] = []
    budget = MAX_RESPONSES_EVALUATED
    for attempt in reversed(closed):
        budget -= len(attempt.session.terms.table.operators)
        if budget < 0 and kept:
            break
        if attempt.session.signers():
            kept.append(attempt)
    return kept[::-1]


def _add_attempt_to_summaries(attempt: SessionDriver, rows: Mapping[Address, OperatorSummary]) -> None:
    session = attempt.session
    terms = attempt.session.terms
    latest = session.latest_collector
    signers = session.signers()
    asked_at = attempt.steps.at.get(Step.ASKED)
    # Measure only the first tick, since later ticks are not due at the time of the first request.
    first_tick = Tick(1) if terms.plan.ticks else WHOLE_PHASE
    phase_label = f"{terms.phase.name}, 0x{terms.slot.execution_id.hex()[:4]}…"
    for operator in session.expected_signers():
        row = rows[operator]
        reason = None if latest is None else latest.rejections.get(operator)
        row.sets.add(str(terms.operator_set.number))
        row.standings.append((_participation_outcome(operator in signers, reason), phase_label))
        if reason is not None:
            row.reasons[reason] += 1
        signed = [
            at
            for response, at in attempt.answers.at.get(operator, {}).items()
            if response.said is ResponseKind.SIGNED and response.tick == first_tick
        ]
        # If a phase waits for a condition, the latency does not reflect the operator's speed.
        if signed and asked_at is not None and not terms.plan.gated:
            row.latencies_ms.append(round(max(0.0, min(signed) - asked_at) * SECOND_MS))


def _participation_outcome(signed: bool, reason: Reason | None) -> ParticipationOutcome:
    """Return how an operator took part in a phase, based on the responses that this node received.

    The categories are the same as in `hourglass operator score`.
    """
    if signed:
        return ParticipationOutcome.LATE if reason is Reason.LATE else ParticipationOutcome.IN_TIME
    if reason in (Reason.OUTVOTED, Reason.CONFLICTING):
        return ParticipationOutcome.WRONG
    return ParticipationOutcome.SILENT if reason in (None, Reason.NO_ANSWER) else ParticipationOutcome.REFUSED
