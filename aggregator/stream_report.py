"""Reports the health of a node's streams as status data, readiness warnings and metrics.

Anyone can register and start a stream. A stream's problems therefore never fail a readiness check, and the number of
warnings and metric labels has a fixed bound.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice

from prometheus_client.metrics_core import Metric as Family

from aggregator.metrics import (
    ABSENT_OPERATORS,
    MAX_OPERATOR_LABELS,
    MAX_WORKFLOW_LABELS,
    STREAM_PROBLEMS,
    STREAMS,
)
from aggregator.session_driver import SessionDriver
from aggregator.status_types import StreamStatus
from hourglass.errors import HourglassError
from hourglass.reasons import Reason
from hourglass.records.stream_health import STOPPED_REASONS, describe_problems
from hourglass.workflow.history import History

MAX_WARNINGS = 20
OTHER = "other"
"""The label value that stands for all workflows or operators beyond the limit."""
STATE_ORDER = ("stalled", "running", "not_started", "starting")
"""Streams that have had a value come first, so that streams which no quorum serves cannot crowd them out."""


def stream_statuses(drivers: Iterable[SessionDriver], history: History) -> list[StreamStatus]:
    """Return the status of each running stream, most urgent first."""
    found: list[StreamStatus] = []
    for driver in drivers:
        if (health := driver.stream_health()) is None:
            continue
        terms = driver.session.terms
        if (execution := history.executions.get(terms.slot.execution_id)) is not None:
            found.append(
                {
                    "execution": "0x" + execution.execution_id.hex(),
                    "workflow": "0x" + execution.workflow_id.hex(),
                    "workflow_name": history.names.get(execution.workflow_id, "unnamed"),
                    "phase": terms.slot.phase_index,
                    "name": terms.phase.name,
                    "health": health,
                }
            )
    return sorted(found, key=lambda stream: STATE_ORDER.index(stream["health"]["state"]))


def stream_warnings(streams: Iterable[StreamStatus]) -> list[HourglassError]:
    """Return the first `MAX_WARNINGS` problems. They contain no text from authors or operators."""
    warnings = (
        HourglassError(finding.reason, f"Execution {stream['execution']}: {finding.summary}")
        for stream in streams
        for finding in describe_problems(stream["health"], {})
    )
    return list(islice(warnings, MAX_WARNINGS))


def stream_metrics(streams: Sequence[StreamStatus]) -> Iterator[Family]:
    """Yield the metrics on which the stream alerts are based."""
    problems: Counter[tuple[str, ...]] = Counter()
    absences: Counter[tuple[str, ...]] = Counter()
    workflows, operators = set[str](), set[str]()
    for stream in streams:
        health = stream["health"]
        if stopped := STOPPED_REASONS.get(health["state"]):
            problems[_label(stream["workflow"], workflows, MAX_WORKFLOW_LABELS), stopped.code] += 1
        if stale := health["stale_key_count"]:
            problems[_label(stream["workflow"], workflows, MAX_WORKFLOW_LABELS), Reason.KEY_STALE.code] += (
                stale
            )
        # An operator need not serve a stream that no quorum serves.
        for absent in health["absent"] if health["tick"] else ():
            absences[_label(absent["operator"], operators, MAX_OPERATOR_LABELS),] += 1
    states = Counter(str(stream["health"]["state"]) for stream in streams)
    yield STREAMS.with_samples({(state,): states[state] for state in STATE_ORDER})
    yield STREAM_PROBLEMS.with_samples(problems)
    yield ABSENT_OPERATORS.with_samples(absences)


def _label(value: str, used: set[str], limit: int) -> str:
    if len(used) < limit:
        used.add(value)
    return value if value in used else OTHER
