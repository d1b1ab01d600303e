"""Reports the health of a node's streams as status data, readiness warnings and metrics.

Anyone can register and start a stream. A stream's problems therefore never fail a readiness check, and the number of
warnings and metric labels has a fixed bound.
"""

from collections import Counter
from collections.abc import Hashable, Iterable, Iterator, Sequence
from itertools import islice

from prometheus_client.metrics_core import Metric as Family

from aggregator.metrics import (
    ABSENT_OPERATORS,
    MAX_OPERATOR_LABELS,
    MAX_WORKFLOW_LABELS,
    STREAM_PROBLEMS,
    STREAMS,
    WORKFLOW_NAMES,
)
from aggregator.session_driver import SessionDriver
from aggregator.status_types import StreamStatus
from aggregator.streams.tables import StreamTables
from hourglass.chain.tables.acceptance import TableId
from hourglass.common.keccak import keccak
from hourglass.errors import HourglassError
from hourglass.monitoring.metrics import bounded_label
from hourglass.reasons import Reason
from hourglass.records.stream_health import (
    STOPPED_REASONS,
    describe_problems,
    is_alarm_uncleared,
    is_disarmed,
    is_persistently_idle,
)
from hourglass.workflow.execution.history import History
from hourglass.workflow.streams.series import alarm_plan_of

MAX_WARNINGS = 20
STATE_ORDER = ("stalled", "running", "not_started", "starting")
"""Streams that have had a value come first, so that streams which no quorum serves cannot crowd them out."""


def stream_statuses(
    drivers: Iterable[SessionDriver], history: History, tables: StreamTables
) -> list[StreamStatus]:
    """Return the status of each running stream, most urgent first."""
    statuses: list[StreamStatus] = []
    overlapping: dict[Hashable, list[tuple[StreamStatus, TableId]]] = {}
    watchers: set[Hashable] = set()
    for driver in drivers:
        if (health := driver.stream_health()) is None:
            continue
        terms = driver.session.terms
        if (execution := history.executions.get(terms.slot.execution_id)) is not None:
            statuses.append(
                {
                    "execution": "0x" + execution.execution_id.hex(),
                    "workflow": "0x" + execution.workflow_id.hex(),
                    "workflow_name": history.names.get(execution.workflow_id, "unnamed"),
                    "phase": terms.slot.phase_index,
                    "name": terms.phase.name,
                    "health": health,
                    "rejected_on": [],
                }
            )
            key = execution.workflow_id, terms.slot.phase_index, keccak(terms.payload)
            table = TableId(terms.operator_set, terms.started.reference_timestamp)
            if alarm_plan_of(terms.phase):
                watchers.add(key)
            if execution.execution_id not in tables.revoked:
                overlapping.setdefault(key, []).append((statuses[-1], table))
    for stream, executions in overlapping.items():
        used = {table for _, table in executions}
        chains = tables.chains_rejecting(used, stream)
        if stream in watchers:
            # On a destination chain, only a feed verifies a watcher's own table.
            source = (chain for chain in islice(tables.checks, 1) if tables.rejects_results(used, chain))
            needed = {*source, *tables.feeds_of(stream)}
            chains = [chain_id for chain_id in chains if chain_id in needed]
        for status, _ in executions:
            status["rejected_on"] += chains
        running = [table.timestamp for status, table in executions if status["health"]["state"] == "running"]
        for status, table in executions:
            if status["health"]["state"] in STOPPED_REASONS and table.timestamp < max(running, default=0):
                status["replaced"] = True
    return sorted(statuses, key=lambda stream: STATE_ORDER.index(stream["health"]["state"]))


def stream_warnings(streams: Iterable[StreamStatus]) -> list[HourglassError]:
    """Return the first `MAX_WARNINGS` problems. They contain no text from authors or operators."""
    return list(islice((warning for stream in streams for warning in _warnings_of(stream)), MAX_WARNINGS))


def _warnings_of(stream: StreamStatus) -> Iterator[HourglassError]:
    if stream.get("replaced"):
        return
    subject = f"Execution {stream['execution']}"
    if chains := ", ".join(map(str, stream["rejected_on"])):
        yield HourglassError(Reason.STREAM_TABLE_REJECTED, f"{subject}: its proofs fail on chain {chains}.")
    for finding in describe_problems(stream["health"], {}):
        if finding.reason is not Reason.WORK_SHED:  # The node has one warning for all shed work.
            yield HourglassError(finding.reason, f"{subject}: {finding.summary}")


def stream_metrics(streams: Sequence[StreamStatus]) -> Iterator[Family]:
    """Yield the metrics on which the stream alerts are based."""
    problems: Counter[tuple[str, ...]] = Counter()
    absences: Counter[tuple[str, ...]] = Counter()
    workflows = set[str]()
    operators = set[str]()
    for stream in streams:
        if stream.get("replaced"):
            continue
        health = stream["health"]
        counts = {
            Reason.STREAM_TABLE_REJECTED: int(bool(stream["rejected_on"])),
            Reason.STREAM_DISARMED: int(is_disarmed(health)),
            Reason.ALARM_NOT_CLEARED: int(is_alarm_uncleared(health)),
            Reason.NO_VALUES: int(is_persistently_idle(health)),
            Reason.KEY_STALE: health["stale_key_count"],
        }
        if stopped := STOPPED_REASONS.get(health["state"]):
            counts[stopped] = 1
        for reason, count in counts.items():
            if count:
                workflow = bounded_label(stream["workflow"], workflows, MAX_WORKFLOW_LABELS)
                problems[workflow, reason.code] += count
        # An operator need not serve a stream that no quorum serves.
        for absent in health["absent"] if health["tick"] else ():
            absences[bounded_label(absent["operator"], operators, MAX_OPERATOR_LABELS),] += 1
    states = Counter(str(stream["health"]["state"]) for stream in streams)
    yield STREAMS.with_samples({(state,): states[state] for state in STATE_ORDER})
    yield STREAM_PROBLEMS.with_samples(problems)
    yield ABSENT_OPERATORS.with_samples(absences)
    yield WORKFLOW_NAMES.with_names(
        {stream["workflow"]: stream["workflow_name"] for stream in streams if stream["workflow"] in workflows}
    )
