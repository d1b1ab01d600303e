"""Builds the overview on an execution's page: the phase dependency graph and a Gantt chart of the attempts.

The chart uses block timestamps. For a very short execution it uses this aggregator's clock instead, provided that all
attempts are still in memory.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import starmap
from typing import Any, NamedTuple

from aggregator.console.formats import DisplayState, Icon, format_seconds
from hourglass.records.attempt_events import reconstruct_attempts
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import (
    ExecutionEvent,
    PhaseFailed,
    PhaseSkipped,
    PhaseTimedOut,
)
from hourglass.workflow.identifiers import BlockNumber, ChainTime
from hourglass.workflow.review.drawing.diagram import DiagramNode, build_drawing
from hourglass.workflow.review.drawing.layout import Box, lay_out
from hourglass.workflow.review.drawing.svg import edge_path

Times = Mapping[BlockNumber, ChainTime]
Events = Sequence[tuple[BlockNumber, ExecutionEvent]]

LOCAL_CLOCK_THRESHOLD_S = 10
"""Duration below which an execution's chart uses the aggregator's clock instead of the coarser block timestamps."""
END_EVENT_ICONS: dict[type[Any], Icon] = {
    PhaseTimedOut: Icon.FAILED,
    PhaseFailed: Icon.FAILED,
    PhaseSkipped: Icon.STOPPED,
}
NODE_WIDTH = 196
"""Width of a graph node in pixels."""
NODE_HEIGHT = 50
"""Height of a graph node in pixels."""
MARGIN = 6
"""Padding around the graph in pixels, for outlines and arrows."""
LAYOUT_CACHE_SIZE = 32
"""Maximum number of cached graph layouts. The largest layout uses 0.2 MB of memory and takes 30 ms to compute."""


# ── Gantt chart ───────────────────────────────────────────────────────────────────────────────────────────


@dataclass(frozen=True, slots=True)
class Bar:
    """The Gantt bar of one attempt. `x` and `width` are fractions of the chart's width."""

    x: float
    width: float
    icon: Icon
    text: str


@dataclass(frozen=True, slots=True)
class BarChart:
    """The Gantt bars of all attempts by phase, and the formatted total duration."""

    bars: Mapping[int, tuple[Bar, ...]]
    length: str


class _BlockEvent(NamedTuple):
    block: BlockNumber
    event: ExecutionEvent


class _Span(NamedTuple):
    phase: int
    attempt: int
    start: float
    end: float
    icon: Icon


def build_gantt_chart(
    events: Events,
    times: Times,
    as_of: ChainTime,
    remembered: Sequence[Mapping[str, Any]],
    icons: Sequence[Icon],
) -> BarChart:
    """Build the Gantt chart of an execution's attempts.

    `as_of` is the execution's end time or the current time. `remembered` holds the attempts' status API data. `icons`
    holds each phase's current icon, which is used for attempts that are open or completed.
    """
    attempts = reconstruct_attempts(starmap(_BlockEvent, events))
    spans = []
    for attempt in attempts:
        index = attempt.started.phase_index
        last = attempt.last
        if attempt.first.block in times:
            start = times[attempt.first.block]
            end = as_of if last is None else times.get(last.block, as_of)
            icon = icons[index] if last is None else END_EVENT_ICONS.get(type(last.event), icons[index])
            spans.append(_Span(index, attempt.started.attempt, start, end, icon))
    ended = {(span.phase, span.attempt): span.icon for span in spans}
    begun = {(chain_attempt.started.phase_index, chain_attempt.started.attempt) for chain_attempt in attempts}
    seen = {(status["phase"], status["attempt"]) for status in remembered}
    # The attempts in memory may also include speculative phases that have not started on-chain.
    if _total_duration(spans) < LOCAL_CLOCK_THRESHOLD_S and begun and begun <= seen:
        spans = [
            _Span(
                *slot,
                status["opened_at"],
                status["opened_at"] + status["open_s"],
                ended.get(slot, Icon.RUNNING),
            )
            for status in remembered
            for slot in [(status["phase"], status["attempt"])]
        ]
    began = min((span.start for span in spans), default=0.0)
    length_s = _total_duration(spans)
    bars: dict[int, list[Bar]] = {}
    for span in spans:
        took = format_seconds(span.end - span.start)
        after = format_seconds(span.start - began)
        tooltip = f"attempt {span.attempt}: took {took}, started at +{after}"
        total_s = length_s or 1.0
        bar = Bar((span.start - began) / total_s, (span.end - span.start) / total_s, span.icon, tooltip)
        bars.setdefault(span.phase, []).append(bar)
    return BarChart(
        {phase: tuple(phase_bars) for phase, phase_bars in bars.items()}, format_seconds(length_s)
    )


def _total_duration(spans: Sequence[_Span]) -> float:
    return max(span.end for span in spans) - min(span.start for span in spans) if spans else 0.0


# ── Dependency graph ──────────────────────────────────────────────────────────────────────────────────────


@dataclass(frozen=True, slots=True)
class PhaseGraph:
    """A workflow's phase graph, ready to draw.

    Each edge is an SVG path, with a flag that tells whether the edge leads to a fallback phase.
    """

    nodes: tuple[tuple[DiagramNode, DisplayState, Box], ...]
    arrows: tuple[tuple[str, bool], ...]
    width: float
    height: float


def build_phase_graph(definition: WorkflowDefinition, states: Sequence[DisplayState]) -> PhaseGraph:
    """Return the workflow's graph, with each phase's display state taken from `states`."""
    nodes, boxes, arrows, width, height = _compute_layout(definition)
    return PhaseGraph(tuple(zip(nodes, states, boxes, strict=True)), arrows, width, height)


@lru_cache(LAYOUT_CACHE_SIZE)
def _compute_layout(definition: WorkflowDefinition) -> tuple[Any, ...]:
    """Compute the graph's layout, which does not depend on the phases' states and can be cached."""
    drawing = build_drawing(definition)
    layout = lay_out(drawing, [(NODE_WIDTH, NODE_HEIGHT)] * len(drawing.nodes))
    arrows = tuple((edge_path(points), edge.is_fallback) for edge, points in layout.routes)
    return drawing.nodes, layout.boxes, arrows, layout.width + 2 * MARGIN, layout.height + 2 * MARGIN
