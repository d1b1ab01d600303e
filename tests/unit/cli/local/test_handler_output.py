"""`hourglass dev` shows what handlers write once, however many operators run them."""

from hourglass.cli.local.handler_output import HandlerOutput
from hourglass.project.tracebacks import LOAD_ERROR_PREFIX


def test_a_line_appears_as_often_as_one_operator_wrote_it() -> None:
    output, record = HandlerOutput(), {"event": "handler", "line": "checking"}
    shown = [output.text_for(operator, record, 0.0) for operator in "abba"]
    assert shown == ["a: checking", None, "b: checking", None]


def test_the_traceback_of_a_failed_load_is_left_to_the_log() -> None:
    record = {"event": "handler", "line": f"{LOAD_ERROR_PREFIX} Traceback (most recent call last):"}
    assert HandlerOutput().text_for("a", record, 0.0) is None


def test_a_traceback_appears_once_for_each_execution() -> None:
    output = HandlerOutput()
    record = {"event": "handler", "line": "KeyError", "traceback": "Traceback", "phase": 0}
    shown = [
        output.text_for(operator, record | {"execution": execution}, 0.0)
        for operator, execution in (("a", "01"), ("b", "01"), ("a", "01"), ("b", "02"))
    ]
    assert shown == ["a, execution 0x01:\nTraceback", None, None, "b, execution 0x02:\nTraceback"]
