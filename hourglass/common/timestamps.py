"""Formats Unix timestamps."""

from datetime import UTC, datetime


def format_timestamp(seconds: int) -> str:
    """Format a Unix timestamp as ISO 8601 in UTC."""
    return datetime.fromtimestamp(seconds, UTC).isoformat().replace("+00:00", "Z")
