"""The one closed list."""

from pathlib import Path

import pytest

from agent.telemetry.metrics import REFUSALS as AGENT_REFUSALS
from aggregator.metrics import REFUSALS as AGGREGATOR_REFUSALS
from hourglass.errors import DefinitionError, HourglassError
from hourglass.monitoring.metrics import Metric, count_by_reason
from hourglass.reasons import Reason, reason_by_code

ROOT = Path(__file__).parents[2]

SOURCES = [
    path
    for folder in ("hourglass", "agent", "aggregator", "messages")
    for path in (ROOT / folder).rglob("*.py")
    if path.name != "reasons.py"
]


@pytest.mark.parametrize("reason", Reason)
def test_every_reason_is_explained_and_says_what_to_do(reason: Reason) -> None:
    assert reason.code == reason.code.lower()
    for text in (reason.summary, reason.cause, reason.advice):
        assert text.endswith(".")
        assert len(text) > 10
    assert reason_by_code(reason.code) is reason


@pytest.mark.parametrize("metric", [AGENT_REFUSALS, AGGREGATOR_REFUSALS])
def test_every_reason_is_counted_under_its_code_and_has_its_section_in_the_docs(metric: Metric) -> None:
    counted = [sample.labels["reason"] for sample in count_by_reason(metric, {}).samples]
    assert counted == [reason.code for reason in Reason]
    sections = (ROOT / "docs" / "reasons.md").read_text("utf-8").split("\n## ")[1:]
    assert len(sections) == len(Reason)
    for reason, section in zip(Reason, sections, strict=True):
        assert section.startswith(f"`{reason.code}`\n")
        for text in (reason.summary, reason.cause, reason.advice):
            assert text in section


def test_no_reason_is_there_that_nothing_gives() -> None:
    text = "".join(path.read_text("utf-8") for path in SOURCES)
    unused = [reason.name for reason in Reason if f"Reason.{reason.name}" not in text]
    assert unused == []


def test_a_code_of_a_later_release_is_no_error() -> None:
    assert reason_by_code("moon_phase") is None


def test_error_states_its_cause_and_remedy() -> None:
    error = HourglassError(Reason.LATE, "By 3 s.")
    assert str(error) == f"{Reason.LATE.summary} By 3 s. → {Reason.LATE.advice}"
    assert isinstance(DefinitionError("x"), ValueError)
