"""A chart of one slot's answers over time: a row for each operator, and the stake behind each result. Pure.

Positions are parts of the whole, 0 to 1, so the chart fits any screen and its text keeps its size.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import accumulate, groupby
from operator import add
from typing import Any

from aggregator.attempt.timings import Said, short_hash
from aggregator.console.formats import OperatorNames, letter, seconds
from hourglass.records.result_text import read
from hourglass.records.status_answers import CountedAnswers, Snapshot
from hourglass.workflow.identifiers import Address
from hourglass.workflow.speculation import round_name

SCALES_S = (
    *(0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 15, 30),
    *(60, 120, 300, 600, 1_800, 3_600, 7_200, 21_600, 86_400),
)
"""Seconds between two labels of the time axis."""
MAX_LABELS = 6
MAX_ROWS = 100
"""The operators with the most stake are drawn."""
MARGIN = 1.08
"""The axis is this much longer than the latest answer took."""
SHORTEST_S = 0.05
NARROWEST = 1 / 500
"""A share of the axis. Stake that comes closer together is one step: a thousand operators may sign at once."""
STEPS = ("quorum", "certified")
"""Steps of the attempt that are drawn as lines. Those after them depend on the chain, not on operators."""


@dataclass(frozen=True, slots=True)
class AnswerMark:
    """One answer in an operator's row."""

    x: float
    said: Said
    result: int | None
    """Number of the signed result, from 0; None if it signed none of those shown."""
    words: str


@dataclass(frozen=True, slots=True)
class OperatorRow:
    """One operator."""

    operator: str
    name: str
    share: float
    answers: tuple[AnswerMark, ...]
    observed: str
    """The value that it observed; empty if there is none."""
    signed: bool
    reason: str
    """Why its answer is missing or does not count; empty if it counts."""
    advice: str
    detail: str
    """The operator's own words about the reason."""


@dataclass(frozen=True, slots=True)
class StakeStep:
    """From `x` until `until`, the stake behind a result is `high`; before, it was `low`."""

    x: float
    until: float
    low: float
    high: float


@dataclass(frozen=True, slots=True)
class Label:
    """A labelled point of the time axis."""

    x: float
    words: str


@dataclass(frozen=True, slots=True)
class AnswerChart:
    """The chart of one phase attempt."""

    scale: tuple[Label, ...]
    steps: tuple[Label, ...]
    stake: tuple[tuple[StakeStep, ...], ...]
    """One for each result."""
    observed: tuple[StakeStep, ...]
    """The stake that has observed; empty in phases without observations."""
    rows: tuple[OperatorRow, ...]
    """The operators with the most stake, and all whose answer is missing or does not count; `shown` are drawn."""
    operators: int
    """How many there are."""
    is_waiting: bool
    """Nothing is decided yet, so the axis grows."""

    @property
    def shown(self) -> tuple[OperatorRow, ...]:
        """In the table's order, or by stake if they are too many."""
        if self.operators <= MAX_ROWS:
            return self.rows
        return tuple(sorted(self.rows, key=lambda row: -row.share)[:MAX_ROWS])


def chart_of(phase: Snapshot, known: CountedAnswers, names: OperatorNames) -> AnswerChart:
    """The chart is about the slot that is being worked, as `known` is."""
    told = [one for one in phase["answers"] if one["tick"] == phase["tick"]]
    # Where there are ticks, the steps are those of the first one.
    steps = phase["journey"] if phase["ticks"] is None else {}
    steps = [(steps[step], step) for step in STEPS if step in steps]
    # A tick and a series begin long after the phase was opened: with their first answer.
    began = 0.0 if phase["ticks"] is None else min((one["at_s"] for one in told), default=0.0)
    latest = max([one["at_s"] for one in told] + [at for at, _ in steps], default=began)
    waited_s = phase["open_s"] if phase["is_waiting"] and phase["ticks"] is None else 0.0
    length_s = max(SHORTEST_S, (latest - began) * MARGIN, waited_s)

    def position(at_s: float) -> float:
        return min(1.0, max(0.0, (at_s - began) / length_s))

    numbers = {(short_hash(one.result), one.round): number for number, one in enumerate(known.results)}
    heaviest = sorted(known.weights, key=lambda who: -known.part(known.weights[who]))[:MAX_ROWS]
    marks: dict[Address, list[AnswerMark]] = {who: [] for who in heaviest}
    seen: dict[Address, float] = {}
    # Signers without a known time count from the beginning.
    signed = [dict.fromkeys(signers, 0.0) for signers in known.results.values()]
    # The latest first, so that each operator's first answer remains.
    for one in reversed(told):
        who, x, said = Address.parse(one["operator"]), position(one["at_s"]), Said(one["said"])
        number = numbers.get((one["about"], one["round"])) if said is Said.SIGNED else None
        if said is Said.OBSERVED:
            seen[who] = x
        elif number is not None and who in signed[number]:
            signed[number][who] = x
        if who in marks:
            marks[who].insert(0, AnswerMark(x, said, number, _words(one, number, began)))
    rows = tuple(
        _row(who, known, marks.get(who, ()), names, bool(phase["tick"]))
        for who, answer in known.answers.by_operator.items()
        if who in marks or answer.problem or not answer.signed
    )
    return AnswerChart(
        tuple(_scale(length_s)),
        tuple(Label(position(at), step) for at, step in steps),
        tuple(_stake(known, since) for since in signed),
        _stake(known, seen),
        rows,
        len(known.weights),
        phase["is_waiting"],
    )


def _words(answer: Mapping[str, Any], number: int | None, began: float) -> str:
    when = f"after {seconds(answer['at_s'] - began)}"
    match Said(answer["said"]):
        case Said.OBSERVED:
            return f"observed {when}"
        case Said.SIGNED:
            what = f"in {round_name(answer['round'])}" if number is None else f"result {letter(number)}"
            return f"signed {what} {when}"
        case Said.REFUSED:
            return f"refused {when}: {answer['about']}"


def _stake(known: CountedAnswers, since: Mapping[Address, float]) -> tuple[StakeStep, ...]:
    """`since`: from when on each operator's stake counts."""
    ordered = sorted(since, key=lambda who: since[who])
    together = [list(whom) for _, whom in groupby(ordered, lambda who: since[who] // NARROWEST)]
    begins = [since[whom[0]] for whom in together]
    stakes = map(known.stake, together)
    behind = accumulate(stakes, lambda one, other: tuple(map(add, one, other)), initial=known.stake(()))
    shares = list(map(known.part, behind))
    return tuple(map(StakeStep, begins, [*begins[1:], 1.0], shares, shares[1:]))


def _row(
    who: Address, known: CountedAnswers, marks: Iterable[AnswerMark], names: OperatorNames, in_tick: bool
) -> OperatorRow:
    answer = known.answers.by_operator[who]
    problem, observed = answer.problem, answer.observed
    reason = None if problem is None else problem.reason
    return OperatorRow(
        str(who),
        names.shown(who),
        known.part(known.weights[who]),
        tuple(marks),
        "" if observed is None else read(observed, of_tick=in_tick).text,
        bool(answer.signed),
        reason.summary if reason else problem.code if problem else "",
        reason.advice if reason else "",
        problem.detail if problem else "",
    )


def _scale(length_s: float) -> Iterable[Label]:
    step = next((one for one in SCALES_S if length_s / one <= MAX_LABELS), SCALES_S[-1])
    return (
        Label(number * step / length_s, seconds(number * step)) for number in range(int(length_s / step) + 1)
    )
