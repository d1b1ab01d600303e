"""The advice in the output of `hourglass why`."""

from hourglass.cli.executions.explaining import REWORDED, explanation_to_json
from hourglass.reasons import Reason
from hourglass.records.explanation import Explanation


def test_no_reason_makes_why_advise_running_why() -> None:
    for reason in Reason:
        advice = explanation_to_json(Explanation("It failed.", cause=reason), {})["advice"]
        assert "hourglass why" not in advice, reason
        assert advice == reason.advice or "hourglass why" in reason.advice


def test_every_reworded_phrase_is_still_in_use() -> None:
    assert [phrase for phrase in REWORDED if not any(phrase in reason.advice for reason in Reason)] == []
