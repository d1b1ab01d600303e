"""Selects the tracebacks that explain a verdict from the operators' refusals. Their text is untrusted."""

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from hourglass.records.verdict import Verdict
from hourglass.workflow.identifiers import Address

MAX_TRACEBACKS = 3
MAX_SHOWN_FRAMES = 16


class Traceback(NamedTuple):
    """An exception in the author's code, as one operator reported it. The text is untrusted."""

    operator: Address
    code: str
    exception: str
    frames: str


def parse_tracebacks(snapshots: Iterable[Mapping[str, Any]]) -> list[Traceback]:
    """Return the tracebacks in aggregators' snapshots. Aggregators of earlier releases report none."""
    return [
        Traceback(Address.parse(entry["operator"]), entry["reason"], entry["detail"], entry["frames"])
        for snapshot in snapshots
        for entry in snapshot.get("tracebacks", ())
    ]


def group_tracebacks(
    verdict: Verdict, reported: Iterable[Traceback], names: Mapping[str, str]
) -> list[dict[str, Any]]:
    """Return the most common tracebacks of the operators that the verdict counts as failing, as JSON.

    An operator's last traceback in `reported` is used.
    """
    failing = {
        (miss.operator, miss.problem.code) for part in (verdict, *verdict.ticks) for miss in part.misses
    }
    if verdict.stream is not None:
        failing |= {
            (Address.parse(absence["operator"]), absence["reason"]) for absence in verdict.stream["absent"]
        }
    latest = {
        traceback.operator: traceback
        for traceback in reported
        if (traceback.operator, traceback.code) in failing
    }
    groups: dict[tuple[str, str], list[str]] = {}
    for operator, traceback in latest.items():
        groups.setdefault((traceback.frames, traceback.exception), []).append(
            names.get(str(operator), str(operator))
        )
    common = sorted(groups.items(), key=lambda group: -len(group[1]))[:MAX_TRACEBACKS]
    return [
        {
            "operators": sorted(operators),
            "frames": frames.splitlines()[-MAX_SHOWN_FRAMES:],
            "exception": exception,
        }
        for (frames, exception), operators in common
    ]
