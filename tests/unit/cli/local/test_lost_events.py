"""`hourglass dev` prints the events that start no execution."""

import pytest
from rich.text import Text

from hourglass.cli.local.lost_events import describe_lost_event
from hourglass.reasons import Reason

RECORD = {
    "event": "an event starts no execution",
    "level": "warning",
    "schedule": "0x5c",
    "detail": "[/b] 0xab.",
}


@pytest.mark.parametrize("reason", [Reason.EVENT_TOO_LONG, Reason.EVENT_TOO_OLD, Reason.START_UNAUTHORIZED])
def test_a_lost_event_is_printed_with_its_literal_detail_and_a_remedy(reason: Reason) -> None:
    text = Text.from_markup(describe_lost_event(RECORD | {"reason": reason.code})).plain
    for part in (reason.code, "[/b] 0xab", reason.advice):
        assert part in text


@pytest.mark.parametrize(
    "change", [{"level": "info"}, {"reason": "permanent_error"}, {"reason": "new"}, {"event": "other"}]
)
def test_other_records_are_not_printed(change: dict[str, str]) -> None:
    assert describe_lost_event(RECORD | {"reason": "event_too_long"} | change) is None
