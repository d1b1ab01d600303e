"""Formats scores and individual attempts as output rows for `hourglass operator score`."""

from collections.abc import Mapping, Sequence
from typing import Any

from hourglass.certificate.stake_tally import FULL
from hourglass.records.scores import MEDIAN, MOST, NEARLY_ALL, Score
from hourglass.records.standings import Participation, Standing

SECOND_MS = 1_000
PERCENTILES = (MEDIAN, MOST, NEARLY_ALL)
ALWAYS_SHOWN = (Standing.IN_TIME, Standing.LATE, Standing.WRONG, Standing.REFUSED)


def as_row(score: Score, names: Mapping[str, str]) -> dict[str, Any]:
    """Convert a score to JSON. Stake values are strings, because they can exceed the precision of JSON numbers."""
    return {
        "operator": str(score.operator),
        "name": names.get(str(score.operator), ""),
        "operator_set": str(score.operator_set),
        "asked": score.asked,
        **{standing.value: number for standing, number in score.standings.items()},
        "counted": score.counted,
        "share_bps": score.share_bps,
        "stake_share_bps": score.stake_share_bps,
        "stake_in_time": str(score.stake_in_time),
        "stake_counted": str(score.stake_counted),
        **{f"latency_p{percent}_ms": score.latency_ms(percent) for percent in PERCENTILES},
        "latency_is_measured": score.is_measured,
        "ticks": score.ticks,
        "ticks_certified": score.ticks_certified,
        "refusals": dict(score.reasons),
        "tier": score.tier.value,
    }


def for_people(scores: Sequence[Score], names: Mapping[str, str]) -> list[dict[str, Any]]:
    """Format scores as table rows, omitting optional columns that have no data."""
    one_avs = len({score.operator_set.avs for score in scores}) == 1
    shown = [
        outcome
        for outcome in Standing
        if outcome in ALWAYS_SHOWN or any(score.standings[outcome] for score in scores)
    ]
    ticking = any(score.ticks_certified for score in scores)
    return [
        {
            "operator": names.get(str(score.operator), str(score.operator)),
            "set": score.operator_set.number if one_avs else score.operator_set,
            "asked": score.asked,
            **{standing.value.replace("_", " "): _number(score, standing) for standing in shown},
            "in time": score.standings[Standing.IN_TIME],
            "share": _share(score.share_bps),
            "by stake": _share(score.stake_share_bps),
            "p50, p95, p99": _latencies(score),
            **({"ticks": _ticks(score)} if ticking else {}),
            "tier": score.tier.title,
        }
        for score in scores
    ]


def as_attempt(participation: Participation, names: Mapping[str, str]) -> dict[str, Any]:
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


def _number(score: Score, standing: Standing) -> str:
    number = str(score.standings[standing])
    if standing is not Standing.REFUSED or not score.reasons:
        return number
    return f"{number} ({score.reasons[0][0]})"


def _ticks(score: Score) -> str:
    return f"{score.ticks} of {score.ticks_certified}" if score.ticks_certified else "–"


def _share(bps: int | None) -> str:
    return "–" if bps is None else f"{bps * 100 / FULL:.2f} %"


def _latencies(score: Score) -> str:
    """Format the latency percentiles in seconds, prefixed with ≤ if some latencies are only upper bounds."""
    if not score.latencies:
        return "–"
    formatted = ", ".join(f"{(score.latency_ms(percent) or 0) / SECOND_MS:.2f}" for percent in PERCENTILES)
    return f"{formatted} s" if score.is_measured else f"≤ {formatted} s"
