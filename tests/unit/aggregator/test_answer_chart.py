"""The chart of a phase's answers over time, and of the stake behind each result."""

from itertools import pairwise
from time import process_time
from typing import Any

import pytest
from support import samples
from support.effort import PATIENCE

from aggregator.attempt.events import AttestationReceived, RefusalReceived
from aggregator.attempt.timings import ResponseTimes
from aggregator.console.formats import OperatorNames, format_percent, format_seconds
from aggregator.console.response_chart import ResponseChart, build_chart
from hourglass.records.status_answers import tally_snapshot

NAMES = OperatorNames({str(samples.OPERATORS[0]): "north"})


def _phase(signed: dict[int, tuple[bytes, float]]) -> dict[str, Any]:
    """As the status API tells it. `signed`: by operator, what and when."""
    times = ResponseTimes(samples.TABLE)
    for number, (result, at) in signed.items():
        times.record(AttestationReceived(samples.attestation(number, result)), at)
    times.record(RefusalReceived(samples.refusal(4, "handler_failed")), 0.5)
    results = sorted({result for result, _ in signed.values()})
    return {
        "tick": 0,
        "ticks": None,
        "total_weights": [str(weight) for weight in samples.TABLE.total_weights],
        "journey": {"opened": 0.0, "quorum": 2.0},
        "open_s": 2.5,
        "is_waiting": False,
        "answers": times.to_json(0.0),
        "digests": [
            {"digest": result.hex(), "result": "0x" + result.hex(), "round": 0} for result in results
        ],
        "decided": None,
        "operators": [
            {
                "operator": str(operator.address),
                "weights": [str(weight) for weight in operator.weights],
                "observed": None,
                "signed": [signed[number][0].hex()] if number in signed else [],
                "reason": "handler_failed" if number == 4 else None,
            }
            for number, operator in enumerate(samples.TABLE.operators)
        ],
    }


def _drawn(phase: dict[str, Any]) -> ResponseChart:
    return build_chart(phase, tally_snapshot(phase), NAMES)


def test_stake_rises_with_each_signature_and_falls_never() -> None:
    drawn = _drawn(_phase({1: (b"a", 1.0), 0: (b"a", 2.0), 2: (b"a", 1.5), 3: (b"b", 0.2)}))
    agreed, other = drawn.stake
    assert [round(step.high, 2) for step in agreed] == [0.25, 0.4, 0.8]
    assert [round(step.high, 2) for step in other] == [0.12]
    for before, after in pairwise(agreed):
        assert (before.until, before.high) == (after.x, after.low)
    assert agreed[-1].until == 1.0


def test_each_row_shows_its_operators_response() -> None:
    north, *_, last = _drawn(_phase({0: (b"a", 1.0)})).rows
    assert (north.name, [answer.text for answer in north.answers]) == ("north", ["signed result A after 1 s"])
    assert last.reason == "The handler raised an exception."
    assert [answer.text for answer in last.answers] == ["refused after 0.5 s: handler_failed"]


@pytest.mark.parametrize(
    ("length_s", "words"),
    [(0.0312, "0.031 s"), (12.44, "12.4 s"), (200, "3 min 20 s"), (7_500, "2 h 5 min"), (0, "0 s")],
)
def test_times_are_as_exact_as_people_need_them(length_s: float, words: str) -> None:
    assert format_seconds(length_s) == words


def test_a_share_is_never_rounded_up_to_a_threshold() -> None:
    assert format_percent(0.66669999) == "66.66 %"
    assert format_percent(0.6667) == "66.67 %"
    assert format_percent(1.0) == "100 %"


def test_a_set_of_a_thousand_operators_keeps_the_node_from_nothing() -> None:
    phase = _phase({0: (b"a", 1.0)})
    (north, *_), (signed, *_) = phase["operators"], phase["answers"]
    crowd = [f"0x{number:040x}" for number in range(1_000)]
    phase["operators"] = [north | {"operator": who, "reason": "late"} for who in crowd]
    phase["answers"] = [signed | {"operator": who, "round": number} for number in range(4) for who in crowd]
    began = process_time()
    _drawn(phase)
    assert process_time() - began < 1 * PATIENCE
