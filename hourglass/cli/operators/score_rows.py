"""Formats scores and individual attempts as the output rows of `hourglass operator score`."""

from collections.abc import Mapping, Sequence
from typing import Any

from hourglass.certificate.stake_tally import FULL_BASIS_POINTS
from hourglass.records.scores import MEDIAN, P95, P99, Score
from hourglass.records.standings import (
    Participation,
    ParticipationOutcome,
)

SECOND_MS = 1_000
PERCENTILES = (MEDIAN, P95, P99)
ALWAYS_SHOWN = (
    ParticipationOutcome.IN_TIME,
    ParticipationOutcome.LATE,
    ParticipationOutcome.WRONG,
    ParticipationOutcome.REFUSED,
)


def score_to_json(score: Score, names: Mapping[str, str]) -> dict[str, Any]:
    """Convert a score to JSON. Stake values are strings, because they can exceed the precision of JSON numbers."""
    return {
        "operator": str(score.operator),
        "name": names.get(str(score.operator), ""),
        "operator_set": str(score.operator_set),
        "asked": score.assigned_count,
        **{standing.value: number for standing, number in score.standings.items()},
        "counted": score.scored_count,
        "share_bps": score.share_bps,
        "stake_share_bps": score.stake_share_bps,
        "stake_in_time": str(score.stake_in_time),
        "stake_counted": str(score.stake_counted),
        **{f"latency_p{percent}_ms": score.latency_ms(percent) for percent in PERCENTILES},
        "latency_is_measured": score.has_exact_latencies,
        "ticks": score.ticks,
        "ticks_certified": score.ticks_certified,
        "refusals": dict(score.reasons),
        "tier": score.tier.value,
    }


def format_score_table(scores: Sequence[Score], names: Mapping[str, str]) -> list[dict[str, Any]]:
    """Format scores as table rows, omitting optional columns that have no data."""
    one_avs = len({score.operator_set.avs for score in scores}) == 1
    shown = [
        outcome
        for outcome in ParticipationOutcome
        if outcome in ALWAYS_SHOWN or any(score.standings[outcome] for score in scores)
    ]
    ticking = any(score.ticks_certified for score in scores)
    return [
        {
            "operator": names.get(str(score.operator), str(score.operator)),
            "set": score.operator_set.number if one_avs else score.operator_set,
            "asked": score.assigned_count,
            **{standing.value.replace("_", " "): _format_count(score, standing) for standing in shown},
            "in time": score.standings[ParticipationOutcome.IN_TIME],
            "share": _format_share(score.share_bps),
            "by stake": _format_share(score.stake_share_bps),
            "p50, p95, p99": _format_latencies(score),
            **({"ticks": _format_ticks(score)} if ticking else {}),
            "tier": score.tier.title,
        }
        for score in scores
    ]


def format_missed_attempt(participation: Participation, names: Mapping[str, str]) -> dict[str, Any]:
    """Format an attempt in which an operator did not respond in time, for `--each`."""
    slot = participation.slot
    return {
        "execution": "0x" + slot.execution_id.hex(),
        "phase": slot.phase_index,
        "attempt": slot.attempt,
        "operator_set": str(participation.operator_set),
        "operator": names.get(str(participation.operator), str(participation.operator)),
        "standing": participation.standing.value,
        "reason": participation.reason,
        "latency_ms": None if participation.latency is None else participation.latency.ms,
    }


def _format_count(score: Score, standing: ParticipationOutcome) -> str:
    number = str(score.standings[standing])
    if standing is not ParticipationOutcome.REFUSED or not score.reasons:
        return number
    return f"{number} ({score.reasons[0][0]})"


def _format_ticks(score: Score) -> str:
    return f"{score.ticks} of {score.ticks_certified}" if score.ticks_certified else "–"


def _format_share(bps: int | None) -> str:
    return "–" if bps is None else f"{bps * 100 / FULL_BASIS_POINTS:.2f} %"


def _format_latencies(score: Score) -> str:
    """Format the latency percentiles in seconds, prefixed with ≤ if some latencies are only upper bounds."""
    if not score.latencies:
        return "–"
    formatted = ", ".join(f"{(score.latency_ms(percent) or 0) / SECOND_MS:.2f}" for percent in PERCENTILES)
    return f"{formatted} s" if score.has_exact_latencies else f"≤ {formatted} s"
