"""`hourglass why` shows the tracebacks of the operators that are failing."""

from support import samples
from support.samples import OPERATORS

from hourglass.records.answers import Problem, Source, responses_from_problems
from hourglass.records.tracebacks import Traceback, group_tracebacks, parse_tracebacks
from hourglass.records.verdict import explain


def test_equal_tracebacks_are_grouped_and_a_past_failure_is_left_out() -> None:
    failing = dict.fromkeys(OPERATORS[:2], Problem("handler_failed", Source.BUS))
    verdict = explain(samples.attempt(), responses_from_problems(failing))
    reported = [Traceback(operator, "handler_failed", "KeyError", "a\nb") for operator in OPERATORS[:3]]
    names = dict(zip(map(str, OPERATORS), "xyz", strict=False))
    assert group_tracebacks(verdict, reported, names) == [
        {"operators": ["x", "y"], "frames": ["a", "b"], "exception": "KeyError"}
    ]


def test_an_earlier_aggregator_reports_no_tracebacks() -> None:
    assert parse_tracebacks([{"execution": "0x01"}]) == []


def test_an_operator_cannot_fill_the_screen_with_frames() -> None:
    failing = {OPERATORS[0]: Problem("handler_failed", Source.BUS)}
    verdict = explain(samples.attempt(), responses_from_problems(failing))
    reported = [Traceback(OPERATORS[0], "handler_failed", "KeyError", "a\n" * 511 + "z")]
    (shown,) = group_tracebacks(verdict, reported, {})
    assert shown["frames"] == [*"a" * 15, "z"]
