"""Formats Unix timestamps."""

from datetime import UTC, datetime

MAX_TIMESTAMP = 253_402_300_799
"""The largest Unix timestamp that Python's `datetime` can represent: the end of the year 9999."""


def format_timestamp(seconds: float) -> str:
    """Format a Unix timestamp as ISO 8601 in UTC.

    Later times are shown as `MAX_TIMESTAMP`. A third party may choose the time, and must not make a listing fail.
    """
    return datetime.fromtimestamp(min(seconds, MAX_TIMESTAMP), UTC).isoformat().replace("+00:00", "Z")
