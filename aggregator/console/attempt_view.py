"""The view model of one phase attempt: its results, their signers, and why other responses were rejected.

It is built from status API data (`aggregator/attempt/snapshot.py`), so everything on the page is also available to
programs.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from aggregator.console.formats import FULL_BPS, OperatorNames, format_percent, result_label
from aggregator.console.response_chart import OperatorRow, ResponseChart, build_chart
from hourglass.records.answers import SignedResult
from hourglass.records.names import NO_NAMES, Names
from hourglass.records.result_text import (
    MAX_CHARACTERS,
    DecodedResult,
    common_prefix_length,
    truncate,
)
from hourglass.records.status_answers import Snapshot, WeightedResponses, decode_hex, tally_snapshot
from hourglass.records.typed_results import decode_result, format_scaled
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.streams.decimals import decimals_of

MAX_NAMES = 12
"""Maximum number of operators named in one sentence."""
MAX_FULL_VALUE_CHARS = 400
"""Maximum characters of a value shown in full. For longer values, only the part around a difference is shown."""
DIFF_CONTEXT_CHARS = 100
"""Characters of context shown on each side of a difference."""
PER_CENT = 100
OMITTED_STATUS_KEYS = ("operators", "answers", "ticks")
"""Keys of the status API data that the view omits.

Their values can hold thousands of responses, which the page shows in summarized form instead.
"""


@dataclass(frozen=True, slots=True)
class TextSegment:
    """A piece of a result's text, with a flag that marks where the text differs from the result with the most stake."""

    text: str
    differs: bool


@dataclass(frozen=True, slots=True)
class ResultView:
    """A result that operators have signed."""

    letter: str
    signed: SignedResult
    form: str
    pieces: tuple[TextSegment, ...]
    """The value's text, split into segments. Segments that differ from the result with the most stake are marked."""
    distance: str
    share: float
    signers: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class TickView:
    """A finished tick of a CONTINUOUS phase."""

    number: int
    value: DecodedResult | None
    """The certified value, or None if the tick was missed."""
    share: float


@dataclass(frozen=True, slots=True)
class AttemptView:
    """The data that the template needs to render one phase attempt."""

    status: Snapshot
    """The attempt's status API data, without the keys in `OMITTED_STATUS_KEYS`."""
    is_decided: bool
    results: tuple[ResultView, ...]
    """The signed results. The result with the most stake comes first."""
    chart: ResponseChart
    ticks: tuple[TickView, ...]
    scheduled: int
    """The maximum number of ticks, or 0 for a phase without ticks."""

    @property
    def threshold(self) -> float:
        """The share of stake that must sign one result. 0 means that any stake suffices."""
        share: int = self.status["threshold_bps"]
        return share / FULL_BPS

    @property
    def best(self) -> float:
        """The largest share of stake that has signed any one result."""
        return max((result.share for result in self.results), default=0.0)

    @property
    def is_contested(self) -> bool:
        """True if operators have signed different results."""
        return len({result.signed.result for result in self.results}) > 1

    @property
    def missing(self) -> tuple[str, ...]:
        """Sentences that explain why operators did not sign, one per reason. The reason with the most stake comes
        first.
        """
        grouped: dict[str, list[OperatorRow]] = {}
        for row in self.chart.rows:
            if row.reason or not row.signed:
                grouped.setdefault(row.reason or "No response yet.", []).append(row)
        ordered = sorted(grouped.items(), key=lambda group: -sum(row.share for row in group[1]))
        return tuple(f"{_format_operators(rows)}: {reason}" for reason, rows in ordered)


def _format_operators(rows: Sequence[OperatorRow]) -> str:
    """Format operators as a list, naming those with the most stake and summarizing the rest."""
    ordered = sorted(rows, key=lambda row: -row.share)
    names = [f"{row.name} ({format_percent(row.share)})" for row in ordered[:MAX_NAMES]]
    if len(rows) > MAX_NAMES:
        rest = sum(row.share for row in ordered[MAX_NAMES:])
        names.append(f"and {len(rows) - MAX_NAMES} more ({format_percent(rest)})")
    return ", ".join(names)


def attempt_view(
    status: Snapshot, names: OperatorNames, planned: PhaseDefinition | None = None, authored: Names = NO_NAMES
) -> AttemptView:
    """Build the view of an attempt from its entry in `GET /executions/{id}`, and its phase's definition if known."""
    decimals = (planned and decimals_of(planned)) or 0
    responses = tally_snapshot(status)
    readings = [
        decode_result(result.result, planned, of_tick=bool(status["tick"]), names=authored)
        for result in responses.results
    ]
    results = [
        ResultView(
            result_label(number),
            result,
            readings[number].form,
            highlight_difference(readings[number], readings[0]),
            format_difference(readings[number], readings[0], decimals),
            responses.stake_share(signers),
            tuple(map(names.display_name, signers)),
        )
        for number, (result, signers) in enumerate(responses.results.items())
    ]
    ticks = status["ticks"]["known"] if status["ticks"] else ()
    return AttemptView(
        {name: value for name, value in status.items() if name not in OMITTED_STATUS_KEYS},
        responses.is_decided,
        tuple(results),
        build_chart(status, responses, names, planned),
        tuple(_tick_view(tick, responses, planned, authored) for tick in ticks),
        status["ticks"]["scheduled"] if status["ticks"] else 0,
    )


def _tick_view(
    tick: Mapping[str, Any], responses: WeightedResponses, planned: PhaseDefinition | None, authored: Names
) -> TickView:
    if tick["missed"]:
        return TickView(tick["tick"], None, 0.0)
    value = decode_result(decode_hex(tick["value"]), planned, names=authored)
    return TickView(tick["tick"], value, responses.min_stake_share(tuple(map(int, tick["signed_weights"]))))


# ── Differences between results ───────────────────────────────────────────────────────────────────────────


def highlight_difference(value: DecodedResult, reference: DecodedResult) -> tuple[TextSegment, ...]:
    """Split a value's text into segments, marking the one that differs from `reference`."""
    text = value.full_text
    reference_text = reference.full_text
    if text == reference_text:
        return (TextSegment(value.text, False),)
    before = common_prefix_length(text, reference_text)
    end = len(text) - common_prefix_length(text[before:][::-1], reference_text[before:][::-1])
    head = text[:before]
    tail = text[end:]
    if len(text) > MAX_FULL_VALUE_CHARS:
        head = head if len(head) <= DIFF_CONTEXT_CHARS else "…" + head[-DIFF_CONTEXT_CHARS:]
        tail = truncate(tail, DIFF_CONTEXT_CHARS)
    pieces = (
        TextSegment(head, False),
        TextSegment(truncate(text[before:end], MAX_CHARACTERS), True),
        TextSegment(tail, False),
    )
    return tuple(piece for piece in pieces if piece.text)


def format_difference(value: DecodedResult, reference: DecodedResult, decimals: int = 0) -> str:
    """Format the difference between two numeric values, as in “−3 (−0.06 %)”. Empty if equal or not numeric."""
    if value.number is None or reference.number is None or value.number == reference.number:
        return ""
    apart = value.number - reference.number
    sign = "+" if apart > 0 else "−"
    share = f" ({sign}{abs(apart) * PER_CENT / abs(reference.number):.2f} %)" if reference.number else ""
    return f"{sign}{format_scaled(abs(apart), decimals)}{share}"
