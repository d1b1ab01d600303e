"""Prints the events that start no execution under `hourglass dev`. The chain has no record of them."""

import asyncio
from collections.abc import Callable
from pathlib import Path

from rich.markup import escape

from hourglass.cli.local.handler_output import POLL_INTERVAL_S, read_new_log_records
from hourglass.common.terminal_text import sanitize_for_terminal
from hourglass.reasons import Reason, reason_by_code

PRINTED_REASONS = frozenset({Reason.EVENT_TOO_LONG, Reason.EVENT_TOO_OLD, Reason.START_UNAUTHORIZED})
"""An event that is abandoned for another reason has a failed execution, which is printed already."""


def describe_lost_event(record: object) -> str | None:
    """Return a message with Rich markup for an aggregator's log record, or None if the record has another subject."""
    match record:
        case {
            "event": "an event starts no execution",
            "level": "warning",
            "reason": str(code),
            "detail": str(detail),
            "schedule": str(schedule),
        } if (reason := reason_by_code(code)) in PRINTED_REASONS:
            text = f"Schedule {schedule} has lost an event ({code}). {detail.rstrip('.')}. {reason.advice}"
            return f"[red]✗[/red] {escape(sanitize_for_terminal(text))}"
    return None


async def print_lost_events(log: Path, print_message: Callable[[str], None]) -> None:
    """Follow an aggregator's log until cancelled."""
    with log.open("rb") as file:
        while True:
            for message in filter(None, map(describe_lost_event, read_new_log_records(file))):
                print_message(message)
            await asyncio.sleep(POLL_INTERVAL_S)
