"""Normalizes crontab, Chainlink and Temporal schedule notations to a duration or a five-field cron expression."""

import re
from datetime import datetime

from hourglass.errors import DefinitionError
from hourglass.workflow.durations import has_unit

CRON_ALIASES = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}
ZONE = re.compile(
    r"(?i:(?:CRON_)?TZ=(\S*)|[a-z]+/[a-z]\S*|(?:UTC|GMT)\S*|[+-]\d\d:?\d\d)|(?!SAT|OCT)[A-Z]{1,3}T"
)
"""Matches a time zone's name, offset or abbreviation. No cron field has one of these forms."""
UTC_NAMES = frozenset({"UTC", "ETC/UTC", "GMT", "ETC/GMT", "+00:00", "+0000"})
EVERY = re.compile(r"@?every (.+)", re.IGNORECASE)
YEAR = re.compile(r"[0-9]{4}.*")
ANY = ("*", "?")
FIELDS = 5
SECONDS_PER_MINUTE = 60


def normalize_schedule_notation(written: str) -> str:
    """Normalize a schedule string to a duration or a five-field cron expression.

    Raises DefinitionError, with a suggested replacement, if the schedule is ambiguous or the contract does not support
    it.
    """
    text = " ".join(written.split()).partition(" #")[0]
    try:
        return _normalize(_strip_time_zone(text))
    except ValueError as error:
        raise DefinitionError(f"schedule {written!r}: {error}") from None


def is_cron(notation: str) -> bool:
    """Return True if a normalized schedule string should be parsed as a cron expression instead of a duration."""
    return " " in notation and not has_unit(notation)


def _strip_time_zone(text: str) -> str:
    zones = {word: zone_match for word in text.split() if (zone_match := ZONE.fullmatch(word.strip("()[]")))}
    rest = " ".join(word for word in text.split() if word not in zones)
    for zone in (zone_match[1] or zone_match[0] for zone_match in zones.values()):
        if zone.strip("\"'").upper() not in UTC_NAMES:
            raise ValueError(
                f"schedules run in UTC, since the chain knows no time zone or daylight saving. Convert {rest!r} "
                f"from {zone} to UTC, and omit the zone."
            )
    return rest


def _normalize(text: str) -> str:
    if text.lower() in CRON_ALIASES:
        return CRON_ALIASES[text.lower()]
    every = EVERY.fullmatch(text)
    interval, _, offset = (every[1] if every else text).partition("/")
    if has_unit(interval) and offset:
        raise ValueError(
            f'an interval cannot have an offset. Write "{interval}", and give the first occurrence as `starts=`.'
        )
    if every:
        return every[1]
    if text.startswith("@"):
        raise ValueError(f'write one of {", ".join(CRON_ALIASES)}, "@every 5m", or a cron expression.')
    if not is_cron(text):
        return text
    fields = _to_five_field_cron(text.split())
    if "?" in fields and any(map(str.isdigit, fields[-1])):
        raise ValueError(
            "the weekday number is ambiguous: `?` suggests Quartz or AWS syntax, where Sunday is 1, but in crontab "
            "Sunday is 0. Write weekdays by name, such as MON-FRI."
        )
    return " ".join("*" if field == "?" else field for field in fields)


def _to_five_field_cron(fields: list[str]) -> list[str]:
    """Reduce a cron expression to five fields by dropping a leading seconds field and a trailing year field."""
    if len(fields) not in (FIELDS + 1, FIELDS + 2):
        return fields
    has_year = len(fields) == FIELDS + 2 or YEAR.fullmatch(fields[-1]) is not None
    if has_year and fields[-1] not in ANY:
        raise ValueError(
            f"a schedule has no year. Write '{' '.join(fields[-FIELDS - 1 : -1])}' with `starts=` and `ends=`."
        )
    second = fields[0]
    rest = fields[1 : FIELDS + 1]
    is_on_the_minute = set(second) == {"0"}
    with_seconds = " ".join(rest) if is_on_the_minute else _equivalent_interval(second, rest)
    # Six fields that end in * may start with seconds or end with a year. The two readings differ up to sixtyfold.
    if not has_year and fields[-1] == "*" and _could_be_cron(fields[:FIELDS]):
        raise ValueError(
            f"six fields are ambiguous. Write '{with_seconds or ' '.join(rest)}' if the first is seconds "
            f"(Chainlink), or '{' '.join(fields[:FIELDS])}' if the last is the year (Temporal)."
        )
    if with_seconds is None:
        raise ValueError(
            f"cron schedules start on the minute. Write '{' '.join(rest)}', or an interval such as \"30s\"."
        )
    if not is_on_the_minute:
        raise ValueError(f"cron schedules start on the minute. Write the interval '{with_seconds}'.")
    return rest


def _equivalent_interval(second: str, rest: list[str]) -> str | None:
    """Return the interval equivalent to a seconds-based expression such as "*/30 * * * * *", or None."""
    step = re.fullmatch(r"\*|[*0]/([1-9][0-9]?)", second)
    if step is None or any(field not in ANY for field in rest) or SECONDS_PER_MINUTE % int(step[1] or 1):
        return None
    return f"{step[1] or 1}s"


def _could_be_cron(fields: list[str]) -> bool:
    from cronsim import CronSim, CronSimError  # imported lazily: only needed to define schedules

    try:
        CronSim(" ".join(fields).replace("?", "*"), datetime.min)
    except CronSimError:
        return False
    return True
