"""Builds the console's rows for running streams."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from aggregator.console.delivery_notes import DeliveryNote, with_deliveries
from aggregator.console.formats import DisplayState, Icon, OperatorNames
from aggregator.status_types import StreamStatus
from hourglass.records.stream_health import StreamFinding, describe_problems, describe_state
from hourglass.workflow.identifiers import ExecutionId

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
    feed_problems: list[DeliveryNote]

    @property
    def has_problem(self) -> bool:
        """True if the stream or one of its feeds has a problem."""
        return bool(self.findings or self.feed_problems)


def execution_of(status: StreamStatus) -> ExecutionId:
    """Return the ID of a stream's execution."""
    return ExecutionId(bytes.fromhex(status["execution"][2:]))


def stream_rows(
    streams: Iterable[StreamStatus], names: OperatorNames, notes: Mapping[ExecutionId, Sequence[DeliveryNote]]
) -> list[StreamRow]:
    """Return a row for each stream. Streams with a problem come first."""
    rows = []
    for status in streams:
        health = status["health"]
        findings = describe_problems(health, names.given)
        state = DEGRADED if findings and health["state"] == "running" else STATES[health["state"]]
        feeds = [
            note
            for note in notes.get(execution_of(status), ())
            if note.phase == status["phase"] and note.is_problem
        ]
        rows.append(StreamRow(status, with_deliveries(state, feeds), describe_state(health), findings, feeds))
    return sorted(rows, key=lambda row: not row.has_problem)
