"""Renders running executions for the demo: one line per phase, with its result and signing stake."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from rich.console import RenderableType
from rich.panel import Panel
from rich.progress_bar import ProgressBar
from rich.table import Table
from rich.text import Text

from hourglass.reasons import Reason
from hourglass.records.status_answers import best_snapshot_per_phase, describe_progress
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.streams.actions import ACTION

WIDTH = 100
BAR_WIDTH = 20
SPARKLINE_LEVELS = "▁▂▃▄▅▆▇█"
MISSED_TICK_MARK = "·"
SHOWN_TICKS = 20
"""The number of most recent ticks to display. A phase may have more ticks than fit on one line."""
MARKS = {
    "COMPLETED": ("✓", "green"),
    "ACTIVE": ("●", "cyan"),
    "PENDING": ("·", "dim"),
    "SKIPPED": ("–", "dim"),
}
FAILED = ("✗", "red")
StatusRow = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class ExecutionProgress:
    """An execution's phase states, as read from the chain and from an aggregator."""

    name: str
    id: str
    rows: Sequence[StatusRow]
    aggregator_rows: Sequence[StatusRow]
    phases: Sequence[Phase[Any]]
    """The workflow's phases."""

    @property
    def outvoted_operators(self) -> set[str]:
        """The addresses of operators that signed a different value than the quorum."""
        return {address for phase in self.aggregator_rows for address in _outvoted_operators(phase)}


def progress_lines(execution: ExecutionProgress, name_of: Callable[[str], str]) -> RenderableType:
    """Render an execution as a panel with one line per phase."""
    aggregator_rows = best_snapshot_per_phase(execution.aggregator_rows)
    table = Table.grid(padding=(0, 1))
    for row in execution.rows:
        table.add_row(
            *_phase_cells(row, aggregator_rows.get(row["phase"]), execution.phases[row["phase"]], name_of)
        )
    return Panel(
        table,
        title=Text.assemble(f"{execution.name}  ", (f"{execution.id[:10]}…", "dim")),
        title_align="left",
        width=WIDTH,
    )


def _phase_cells(
    row: StatusRow, phase: StatusRow | None, definition: Phase[Any], name_of: Callable[[str], str]
) -> tuple[RenderableType, ...]:
    mark, colour = MARKS.get(row["status"], FAILED)
    prefix = Text(mark, style=colour), Text(row["name"], style="" if phase else "dim")
    if row["status"] == "SKIPPED":
        return *prefix, Text("not needed", style="dim")
    if phase is None:
        return prefix
    if row["status"] == "PENDING":
        return *prefix, Text(describe_progress(phase), style="dim")
    dissenters = ", ".join(map(name_of, _outvoted_operators(phase)))
    dissent = Text(f"but {dissenters}" if dissenters else "", style="red")
    return *prefix, _result_cell(row, phase, definition), *_stake_cells(phase), dissent


def _result_cell(row: StatusRow, phase: StatusRow, definition: Phase[Any]) -> Text:
    ticks = phase.get("ticks")
    if ticks is None:
        text = row["result text"] if row.get("calls") else _format_value(row["result"], definition)
        return Text(text, style="bold")
    if definition.value_type is ACTION:
        return _action_cell(ticks["known"])
    values = {
        tick_row["tick"]: None if tick_row["missed"] else _decode_int(tick_row["value"])
        for tick_row in ticks["known"]
    }
    shown = [values[tick] for tick in sorted(values)[-SHOWN_TICKS:]]
    values_present = [value for value in shown if value is not None]
    if not values_present:
        return Text("")
    line = "".join(
        MISSED_TICK_MARK
        if value is None
        else _sparkline_level(value, min(values_present), max(values_present))
        for value in shown
    )
    return Text.assemble((line, "cyan"), (f" {values_present[-1]:,}", "bold"))


def _action_cell(known: Sequence[StatusRow]) -> Text:
    """Return a mark for each check of a `watch`. An action's value is empty if the check found nothing to do."""
    shown = sorted(known, key=lambda row: row["tick"])[-SHOWN_TICKS:]
    low = SPARKLINE_LEVELS[0]
    high = SPARKLINE_LEVELS[-1]
    line = "".join(
        MISSED_TICK_MARK if row["missed"] else low if row["value"] == "0x" else high for row in shown
    )
    return Text.assemble(
        (line, "cyan"), (f" {line.count(high)} of {len(line)} checks found work" if line else "", "bold")
    )


def _format_value(raw: str, definition: Phase[Any]) -> str:
    """Decode a hex-encoded result for display. Returns an empty string if there is no result yet."""
    value = definition.result_type.decode(bytes.fromhex(raw[2:])) if raw else ""
    return f"0x{value.hex()}" if isinstance(value, bytes) else str(value)


def _sparkline_level(value: int, low: int, high: int) -> str:
    return SPARKLINE_LEVELS[(value - low) * (len(SPARKLINE_LEVELS) - 1) // max(1, high - low)]


def _decode_int(raw: str) -> int:
    return int.from_bytes(bytes.fromhex(raw[2:]), "big", signed=True)


def _stake_cells(phase: StatusRow) -> tuple[RenderableType, ...]:
    total = int(phase["total_weights"][0])
    # The displayed value is that of the latest certified tick, while `digests` may already be about the next tick.
    certified = [tick for tick in (phase.get("ticks") or {}).get("known", ()) if not tick["missed"]]
    results = certified[-1:] or phase["digests"]
    share = max((int(result["signed_weights"][0]) for result in results), default=0) * 100 / total
    return ProgressBar(total=100, completed=share, width=BAR_WIDTH), Text(f"{share:.0f} % signed")


def _outvoted_operators(phase: StatusRow) -> list[str]:
    return [
        operator["operator"] for operator in phase["operators"] if operator["reason"] == Reason.OUTVOTED.code
    ]
