"""One phase attempt as a page shows it: the results, who signed which, and why other answers do not count. Pure.

It is made of what the status API tells (`aggregator/attempt/snapshot.py`), so programs can read everything that a page
shows.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from aggregator.console.answer_chart import AnswerChart, OperatorRow, chart_of
from aggregator.console.formats import FULL_BPS, OperatorNames, letter, percent
from hourglass.records.answers import SignedResult
from hourglass.records.result_text import MAX_CHARACTERS, Reading, alike, cut, read
from hourglass.records.status_answers import CountedAnswers, Snapshot, counted, raw

MAX_NAMES = 12
"""In one sentence."""
MAX_AT_ONCE = 400
"""Characters. Of longer values, a page shows only the part around a difference."""
AROUND = 100
"""Characters on each side of that difference."""
PER_CENT = 100
SHOWN_OTHERWISE = ("operators", "answers", "ticks")
"""Parts of an attempt's status that may hold thousands of answers. The view has what it needs of them."""


@dataclass(frozen=True, slots=True)
class Piece:
    """A part of a value's text."""

    text: str
    differs: bool


@dataclass(frozen=True, slots=True)
class ResultView:
    """A result that operators have signed."""

    letter: str
    signed: SignedResult
    form: str
    pieces: tuple[Piece, ...]
    """Its value; parts that differ from the leading result are marked."""
    distance: str
    share: float
    signers: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class TickView:
    """A tick of a CONTINUOUS phase that is over."""

    number: int
    value: Reading | None
    """None: it was missed."""
    share: float


@dataclass(frozen=True, slots=True)
class AttemptView:
    """One attempt."""

    told: Snapshot
    """The data of the status API, without `SHOWN_OTHERWISE`."""
    is_decided: bool
    results: tuple[ResultView, ...]
    """The leading one first."""
    chart: AnswerChart
    ticks: tuple[TickView, ...]
    scheduled: int
    """How many ticks there will be at most; 0 in phases without ticks."""

    @property
    def threshold(self) -> float:
        """The share of stake that must sign one result; 0: any stake is enough."""
        share: int = self.told["threshold_bps"]
        return share / FULL_BPS

    @property
    def best(self) -> float:
        """The share of stake behind the leading result."""
        return max((one.share for one in self.results), default=0.0)

    @property
    def is_contested(self) -> bool:
        """Have operators signed different results?"""
        return len({one.signed.result for one in self.results}) > 1

    @property
    def missing(self) -> tuple[str, ...]:
        """A sentence for each reason why stake is missing, the one with the most stake first."""
        grouped: dict[str, list[OperatorRow]] = {}
        for row in self.chart.rows:
            if row.reason or not row.signed:
                grouped.setdefault(row.reason or "No answer yet.", []).append(row)
        ordered = sorted(grouped.items(), key=lambda one: -sum(row.share for row in one[1]))
        return tuple(f"{_listed(rows)}: {reason}" for reason, rows in ordered)


def _listed(rows: Sequence[OperatorRow]) -> str:
    """Those with the most stake by name."""
    ordered = sorted(rows, key=lambda row: -row.share)
    names = [f"{row.name} ({percent(row.share)})" for row in ordered[:MAX_NAMES]]
    if len(rows) > MAX_NAMES:
        rest = sum(row.share for row in ordered[MAX_NAMES:])
        names.append(f"and {len(rows) - MAX_NAMES} more ({percent(rest)})")
    return ", ".join(names)


def attempt_view(told: Snapshot, names: OperatorNames) -> AttemptView:
    """`told`: as `GET /executions/{id}` has it."""
    known = counted(told)
    readings = [read(one.result, of_tick=bool(told["tick"])) for one in known.results]
    results = [
        ResultView(
            letter(number),
            one,
            readings[number].form,
            compared(readings[number], readings[0]),
            distance(readings[number], readings[0]),
            known.share(signers),
            tuple(map(names.shown, signers)),
        )
        for number, (one, signers) in enumerate(known.results.items())
    ]
    ticks = told["ticks"]["known"] if told["ticks"] else ()
    return AttemptView(
        {name: value for name, value in told.items() if name not in SHOWN_OTHERWISE},
        known.is_decided,
        tuple(results),
        chart_of(told, known, names),
        tuple(_tick(one, known) for one in ticks),
        told["ticks"]["scheduled"] if told["ticks"] else 0,
    )


def _tick(tick: Mapping[str, Any], known: CountedAnswers) -> TickView:
    if tick["missed"]:
        return TickView(tick["tick"], None, 0.0)
    return TickView(
        tick["tick"], read(raw(tick["value"])), known.part(tuple(map(int, tick["signed_weights"])))
    )


# ── Where two results differ ──────────────────────────────────────────────────────────────────────────


def compared(value: Reading, with_: Reading) -> tuple[Piece, ...]:
    """A value's text in parts; those that differ from `with_` are marked."""
    one, other = value.whole, with_.whole
    if one == other:
        return (Piece(value.text, False),)
    before = alike(one, other)
    end = len(one) - alike(one[before:][::-1], other[before:][::-1])
    head, tail = one[:before], one[end:]
    if len(one) > MAX_AT_ONCE:
        head = head if len(head) <= AROUND else "…" + head[-AROUND:]
        tail = cut(tail, AROUND)
    pieces = (Piece(head, False), Piece(cut(one[before:end], MAX_CHARACTERS), True), Piece(tail, False))
    return tuple(piece for piece in pieces if piece.text)


def distance(value: Reading, from_: Reading) -> str:
    """Between two different numbers, as “−3 (−0.06 %)”; otherwise empty."""
    if value.number is None or from_.number is None or value.number == from_.number:
        return ""
    apart = value.number - from_.number
    sign = "+" if apart > 0 else "−"
    share = f" ({sign}{abs(apart) * PER_CENT / abs(from_.number):.2f} %)" if from_.number else ""
    return f"{sign}{abs(apart):,}{share}"
