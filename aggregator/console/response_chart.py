"""Builds the timeline chart of a slot's responses: one row per operator, and the stake behind each result.

Positions are fractions from 0 to 1, so the chart scales to any screen without scaling its text.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate, groupby
from operator import add
from typing import Any

from aggregator.attempt.quorum_health import WAITING_CODES
from aggregator.attempt.timings import ResponseKind, short_hash
from aggregator.console.formats import OperatorNames, format_seconds, result_label
from hourglass.certificate.slots import format_round
from hourglass.reasons import Reason
from hourglass.records.status_answers import Snapshot, WeightedResponses
from hourglass.records.typed_results import decode_result
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.identifiers import Address

SCALES_S = (
    *(0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 15, 30),
    *(60, 120, 300, 600, 1_800, 3_600, 7_200, 21_600, 86_400),
)
"""Candidate intervals, in seconds, between labels on the time axis."""
MAX_LABELS = 6
MAX_ROWS = 100
"""Maximum number of operator rows. The operators with the most stake are drawn."""
MARGIN = 1.08
"""Ratio of the axis length to the time of the latest response."""
MIN_AXIS_S = 0.05
MIN_STEP_WIDTH = 1 / 500
"""Minimum width of one step in a stake curve, as a fraction of the time axis.

Responses that are closer together share a step, because 1,000 operators may sign at once.
"""
STEPS = ("quorum", "certified")
"""The steps of an attempt that the chart marks with vertical lines.

Later steps are omitted, because they measure the chain's speed rather than the operators' speed.
"""


@dataclass(frozen=True, slots=True)
class ResponseMark:
    """A marker for one response in an operator's row."""

    x: float
    said: ResponseKind
    result: int | None
    """The zero-based index of the result that this response signed. None if the response signed no displayed result."""
    text: str
    is_waiting: bool = False
    """True for a refusal after which the operator is expected to sign, such as one for an unmet condition."""


@dataclass(frozen=True, slots=True)
class OperatorRow:
    """The chart row of one operator."""

    operator: str
    name: str
    share: float
    answers: tuple[ResponseMark, ...]
    observed: str
    """The value that the operator observed, or an empty string."""
    signed: bool
    reason: str
    """Why the operator's response is missing or was rejected. Empty if the response counts."""
    advice: str
    detail: str
    """The free-text detail that accompanies the reason."""
    is_routine: bool = False
    """True if the operator only waits, or was not needed for the quorum."""


@dataclass(frozen=True, slots=True)
class StakeStep:
    """One step in the chart of signed stake over time.

    At position `x`, the share of stake rises from `low` to `high`. The step ends at position `until`.
    """

    x: float
    until: float
    low: float
    high: float


@dataclass(frozen=True, slots=True)
class Label:
    """A labelled point of the time axis."""

    x: float
    text: str


@dataclass(frozen=True, slots=True)
class ResponseChart:
    """The chart of one phase attempt."""

    scale: tuple[Label, ...]
    steps: tuple[Label, ...]
    stake: tuple[tuple[StakeStep, ...], ...]
    """The stake curve of each result."""
    observed: tuple[StakeStep, ...]
    """The stake curve of observations. Empty for phases without observations."""
    rows: tuple[OperatorRow, ...]
    """The rows of the operators with the most stake, and of all operators with a missing or rejected response.

    The property `shown` selects the rows that are drawn.
    """
    operators: int
    is_waiting: bool
    """True while the attempt is still waiting for a result. The time axis then extends to the present."""

    @property
    def shown(self) -> tuple[OperatorRow, ...]:
        """The rows to draw.

        A small operator set shows all rows in table order. A large set shows the `MAX_ROWS` operators with the most
        stake.
        """
        if self.operators <= MAX_ROWS:
            return self.rows
        return tuple(sorted(self.rows, key=lambda row: -row.share)[:MAX_ROWS])


@dataclass(frozen=True, slots=True)
class _TimeAxis:
    """The chart's time axis, in seconds since the attempt opened."""

    began_s: float
    length_s: float

    def position(self, at_s: float) -> float:
        return min(1.0, max(0.0, (at_s - self.began_s) / self.length_s))


@dataclass(frozen=True, slots=True)
class _PlacedResponses:
    """The positions of a slot's responses on the time axis."""

    marks: dict[Address, list[ResponseMark]]
    """The markers of the operators with the most stake, oldest first."""
    observed: dict[Address, float]
    """The position of each operator's first observation."""
    signed: list[dict[Address, float]]
    """For each result, the position of each signer's first signature."""


def build_chart(
    phase: Snapshot, counted: WeightedResponses, names: OperatorNames, planned: PhaseDefinition | None = None
) -> ResponseChart:
    """Build the response chart of the attempt's current slot. `counted` holds that slot's responses and their stake."""
    responses = [response for response in phase["answers"] if response["tick"] == phase["tick"]]
    steps = _list_steps(phase)
    axis = _fit_axis(phase, [response["at_s"] for response in responses], steps.values())
    placed = _place_responses(responses, counted, axis)
    rows = tuple(
        _operator_row(operator, counted, placed.marks.get(operator, ()), names, bool(phase["tick"]), planned)
        for operator, answer in counted.answers.by_operator.items()
        if operator in placed.marks or answer.problem or not answer.signed
    )
    return ResponseChart(
        scale=tuple(_axis_labels(axis.length_s)),
        steps=tuple(Label(axis.position(at_s), step) for step, at_s in steps.items()),
        stake=tuple(_stake_curve(counted, since) for since in placed.signed),
        observed=_stake_curve(counted, placed.observed),
        rows=rows,
        operators=len(counted.weights),
        is_waiting=phase["is_waiting"],
    )


def _list_steps(phase: Snapshot) -> dict[str, float]:
    """Return the time of each step that the chart marks."""
    # In a CONTINUOUS phase the recorded steps belong to the first tick, so omit them.
    if phase["ticks"] is not None:
        return {}
    return {step: phase["journey"][step] for step in STEPS if step in phase["journey"]}


def _fit_axis(phase: Snapshot, responses_s: Sequence[float], steps_s: Iterable[float]) -> _TimeAxis:
    if phase["ticks"] is None:
        began_s = 0.0
        waited_s = phase["open_s"] if phase["is_waiting"] else 0.0
    else:
        # A tick or series starts long after the phase opened, so start the axis at its first response.
        began_s = min(responses_s, default=0.0)
        waited_s = 0.0
    latest_s = max((*responses_s, *steps_s), default=began_s)
    return _TimeAxis(began_s, max(MIN_AXIS_S, (latest_s - began_s) * MARGIN, waited_s))


def _place_responses(
    responses: Sequence[Mapping[str, Any]], counted: WeightedResponses, axis: _TimeAxis
) -> _PlacedResponses:
    numbers = {
        (short_hash(result.result), result.round): number for number, result in enumerate(counted.results)
    }
    heaviest = sorted(
        counted.weights, key=lambda operator: -counted.min_stake_share(counted.weights[operator])
    )[:MAX_ROWS]
    marks: dict[Address, list[ResponseMark]] = {operator: [] for operator in heaviest}
    observed: dict[Address, float] = {}
    # Signers with no recorded time are counted from the start.
    signed = [dict.fromkeys(signers, 0.0) for signers in counted.results.values()]
    # Iterate newest first, so that each operator's earliest response is the one that remains.
    for response in reversed(responses):
        operator = Address.parse(response["operator"])
        x = axis.position(response["at_s"])
        kind = ResponseKind(response["said"])
        number = numbers.get((response["about"], response["round"])) if kind is ResponseKind.SIGNED else None
        if kind is ResponseKind.OBSERVED:
            observed[operator] = x
        elif number is not None and operator in signed[number]:
            signed[number][operator] = x
        if operator in marks:
            text = _describe_response(response, number, axis.began_s)
            is_waiting = response["about"] in WAITING_CODES
            marks[operator].insert(0, ResponseMark(x, kind, number, text, is_waiting))
    return _PlacedResponses(marks, observed, signed)


def _describe_response(answer: Mapping[str, Any], number: int | None, began: float) -> str:
    when = f"after {format_seconds(answer['at_s'] - began)}"
    match ResponseKind(answer["said"]):
        case ResponseKind.OBSERVED:
            return f"observed {when}"
        case ResponseKind.SIGNED:
            signed_text = (
                f"in {format_round(answer['round'])}" if number is None else f"result {result_label(number)}"
            )
            return f"signed {signed_text} {when}"
        case ResponseKind.REFUSED:
            return f"{'waited' if answer['about'] in WAITING_CODES else 'refused'} {when}: {answer['about']}"


def _stake_curve(counted: WeightedResponses, since: Mapping[Address, float]) -> tuple[StakeStep, ...]:
    """Build the curve of accumulated stake over time. `since` holds each operator's position on the time axis."""
    ordered = sorted(since, key=lambda operator: since[operator])
    together = [
        list(operators)
        for _, operators in groupby(ordered, lambda operator: since[operator] // MIN_STEP_WIDTH)
    ]
    begins = [since[operators[0]] for operators in together]
    stakes = map(counted.stake, together)
    behind = accumulate(
        stakes, lambda total, added: tuple(map(add, total, added, strict=False)), initial=counted.stake(())
    )
    shares = list(map(counted.min_stake_share, behind))
    return tuple(map(StakeStep, begins, [*begins[1:], 1.0], shares, shares[1:], strict=False))


def _operator_row(
    operator: Address,
    counted: WeightedResponses,
    marks: Iterable[ResponseMark],
    names: OperatorNames,
    in_tick: bool,
    planned: PhaseDefinition | None,
) -> OperatorRow:
    answer = counted.answers.by_operator[operator]
    problem = answer.problem
    observed = answer.observed
    reason = None if problem is None else problem.reason
    return OperatorRow(
        str(operator),
        names.display_name(operator),
        counted.min_stake_share(counted.weights[operator]),
        tuple(marks),
        "" if observed is None else decode_result(observed, planned, of_tick=in_tick).text,
        bool(answer.signed),
        reason.summary if reason else problem.code if problem else "",
        reason.advice if reason else "",
        problem.detail if problem else "",
        problem is not None and problem.code in (*WAITING_CODES, Reason.LATE.code),
    )


def _axis_labels(length_s: float) -> Iterable[Label]:
    step = next((interval for interval in SCALES_S if length_s / interval <= MAX_LABELS), SCALES_S[-1])
    return (
        Label(number * step / length_s, format_seconds(number * step))
        for number in range(int(length_s / step) + 1)
    )
