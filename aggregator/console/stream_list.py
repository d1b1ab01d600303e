"""Builds the console's rows for running streams."""

from collections.abc import Iterable
from dataclasses import dataclass

from aggregator.console.formats import DisplayState, Icon, OperatorNames
from aggregator.status_types import StreamStatus
from hourglass.records.stream_health import StreamFinding, describe_problems, describe_state

MAX_ROWS = 100
STATES = {
    "starting": DisplayState(Icon.WAITING, "Starting"),
    "running": DisplayState(Icon.DONE, "Healthy"),
    "stalled": DisplayState(Icon.FAILED, "Stalled"),
    "not_started": DisplayState(Icon.FAILED, "Not started"),
}
DEGRADED = DisplayState(Icon.RUNNING, "Degraded")


@dataclass(frozen=True, slots=True)
class StreamRow:
    """One stream, with its problems."""

    status: StreamStatus
    state: DisplayState
    progress: str
    findings: list[StreamFinding]


def stream_rows(streams: Iterable[StreamStatus], names: OperatorNames) -> list[StreamRow]:
    """Return up to `MAX_ROWS` rows. Streams with a problem come first."""
    rows = []
    for status in streams:
        health = status["health"]
        findings = describe_problems(health, names.given)
        state = DEGRADED if findings and health["state"] == "running" else STATES[health["state"]]
        rows.append(StreamRow(status, state, describe_state(health), findings))
    return sorted(rows, key=lambda row: not row.findings)[:MAX_ROWS]
