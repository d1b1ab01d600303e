"""Settings of time-based schedules, and estimates of how often they start.

Authors create schedules with `Workflow.every`, and `occurrences.py` computes when they are due. All times are block
timestamps in UTC, without daylight saving time.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import Enum, IntEnum, auto
from itertools import product
from math import ceil

from hourglass.errors import DefinitionError
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.limits import MAX_PAYLOAD_BYTES
from hourglass.workflow.phase_arguments import Duration, parse_seconds, require_int
from hourglass.workflow.schedules.notations import is_cron, normalize_schedule_notation

MAX_DURATION_S = 2**32 - 1
EVERY_DAY = 2**32 - 2
EVERY_WEEKDAY = 2**7 - 1
LAST_DAY = 1
"""The day-of-month mask that means "the last day of the month"."""
UNLIMITED_RUNS = 2**32 - 1
"""The value of `runs` that the contract treats as unlimited."""


class ScheduleKind(Enum):
    """The contract that implements a schedule.

    End every `match` over this type with `assert_never`, so that mypy names the code that a new contract must change.
    """

    TIMED = auto()
    """A `TimedSchedule`, which starts executions at set times, with a fixed payload."""
    EVENT = auto()
    """An `EventSchedule`, which starts an execution for each matching log, with that log as the payload."""


class Overlap(IntEnum):
    """The policy for an occurrence that is due while the previous execution is running. Values match the contract."""

    SKIP = 0
    WAIT = 1
    START = 2


@dataclass(frozen=True, slots=True)
class Cron:
    """A cron expression as bit masks. Bit i of a mask is set if the field matches the value i."""

    minutes: int
    hours: int
    days: int
    months: int
    weekdays: int
    """The day-of-week mask, in which bit 0 is Sunday."""
    either_day: bool
    """True if a date matches when either its day of the month or its weekday matches. Crontab uses this rule when both
    fields are restricted.
    """

    def __str__(self) -> str:
        """Format the masks as a cron expression, with a note if crontab(5) cannot express them."""
        fields = [
            _format_cron_field(self.minutes, 0, 59),
            _format_cron_field(self.hours, 0, 23),
            "L" if self.days == LAST_DAY else _format_cron_field(self.days, 1, 31),
            _format_cron_field(self.months, 1, 12),
            _format_cron_field(self.weekdays, 0, 6),
        ]
        has_both = self.days != EVERY_DAY and self.weekdays != EVERY_WEEKDAY and not self.either_day
        return " ".join(fields) + (" (on days that are both)" if has_both else "")

    def as_tuple(self) -> tuple[int, int, int, int, int, bool]:
        """Return the fields in the order of the contract's struct."""
        return self.minutes, self.hours, self.days, self.months, self.weekdays, self.either_day

    @classmethod
    def parse(cls, expression: str) -> Cron:
        """Parse a crontab(5) expression, with `L` for the last day of the month.

        Raises DefinitionError if the expression is invalid or uses any other extension.
        """
        # Imported lazily, because it is only needed to define schedules.
        from cronsim import CronSim, CronSimError

        try:
            parsed = CronSim(expression, datetime.now(UTC))
        except CronSimError as error:
            raise DefinitionError(
                f"{expression!r} is not a cron expression of five fields, such as '0 8 * * 1-5': {error}. "
                'Write an interval as "5m" or "1h30m".'
            ) from error
        # Accept `L` only on its own: older contracts silently ignore it when it is combined with other days.
        is_last = parsed.days == {CronSim.LAST} and set(range(7)) <= parsed.weekdays
        day_values = [*(() if is_last else parsed.days), *parsed.weekdays]
        if len(expression.split()) != 5 or not all(isinstance(day, int) and day >= 0 for day in day_values):
            raise DefinitionError(
                f"{expression!r} uses unsupported cron syntax. Use the five fields of crontab(5). A seconds field, "
                "`W` and `#` are not supported. `L` is supported only on its own, for the last day of the month: "
                "'0 8 L * *'."
            )
        days = LAST_DAY if is_last else _to_bit_mask(parsed.days)
        weekdays = _to_bit_mask(day % 7 for day in parsed.weekdays if isinstance(day, int))
        either = not parsed.day_and
        if either and (days == EVERY_DAY or weekdays == EVERY_WEEKDAY):
            days = EVERY_DAY
            weekdays = EVERY_WEEKDAY
            either = False
        return cls(
            _to_bit_mask(parsed.minutes),
            _to_bit_mask(parsed.hours),
            days,
            _to_bit_mask(parsed.months),
            weekdays,
            either,
        )


@dataclass(frozen=True, slots=True)
class Schedule:
    """A time-based schedule that starts executions of a workflow. See `Workflow.every`."""

    when: str
    """The interval or cron expression as the author wrote it."""
    interval_s: int
    """The interval in seconds, or 0 for a cron schedule."""
    cron: Cron | None
    payload: bytes = b""
    overlap: Overlap = Overlap.SKIP
    catch_up_s: int = 0
    """The number of seconds for which a missed occurrence may still be started. The value 0 is special: the latest
    missed occurrence starts, however late, and earlier ones do not.
    """
    first_at: int = 0
    """The start of the schedule in Unix seconds, or 0 to start immediately."""
    ends_at: int = 0
    """The end of the schedule in Unix seconds, or 0 for no end."""
    runs: int = UNLIMITED_RUNS


def build_schedule(
    when: Duration,
    *,
    payload: bytes = b"",
    overlap: str = "skip",
    catch_up: Duration = 0,
    starts: datetime | None = None,
    ends: datetime | None = None,
    runs: int | None = None,
) -> Schedule:
    """Create a schedule from the arguments of `Workflow.every`. Raises DefinitionError if an argument is invalid."""
    where = f"schedule {str(when)!r}"
    notation = normalize_schedule_notation(when) if isinstance(when, str) else when
    by_cron = isinstance(notation, str) and is_cron(notation)
    interval_s = 0 if by_cron else parse_uint32_seconds(notation, where)
    if not by_cron and interval_s == 0:
        raise DefinitionError(f"{where}: an interval must be at least one second.")
    if overlap not in ("skip", "wait", "start"):
        raise DefinitionError(
            f'{where}: `overlap` must be "skip", "wait" or "start". It sets what happens to an occurrence while the '
            "previous execution is still running."
        )
    return Schedule(
        when=str(when),
        interval_s=interval_s,
        cron=Cron.parse(str(notation)) if by_cron else None,
        payload=_validate_payload(payload, where),
        overlap=Overlap[overlap.upper()],
        catch_up_s=parse_uint32_seconds(catch_up, where),
        first_at=_to_timestamp(starts, where),
        ends_at=_to_timestamp(ends, where),
        runs=UNLIMITED_RUNS if runs is None else require_int(runs, where, "runs"),
    )


def _validate_payload(payload: object, where: str) -> bytes:
    if not isinstance(payload, bytes) or len(payload) > MAX_PAYLOAD_BYTES:
        raise DefinitionError(
            f"{where}: a payload must be of type bytes and at most {MAX_PAYLOAD_BYTES} bytes long."
        )
    return payload


def parse_uint32_seconds(time: Duration, where: str) -> int:
    """Convert a duration to whole seconds. Raises DefinitionError if it is invalid or does not fit in a uint32."""
    total_s = parse_seconds(time, where, "a time")
    if not 0 <= total_s <= MAX_DURATION_S:
        raise DefinitionError(f"{where}: a time must be 0 to {MAX_DURATION_S} seconds, not {total_s}.")
    return total_s


def _to_timestamp(when: datetime | None, where: str) -> int:
    if when is None:
        return 0
    if when.utcoffset() is None:
        raise DefinitionError(f"{where}: {when} needs a time zone: write datetime(…, tzinfo=UTC).")
    return int(when.timestamp())


def _format_cron_field(mask: int, first: int, last: int) -> str:
    """Format a bit mask as a cron field: "*", or a list of numbers and ranges."""
    bits = [bit for bit in range(first, last + 1) if mask >> bit & 1]
    if len(bits) == last - first + 1:
        return "*"
    ranges: list[list[int]] = []
    for bit in bits:
        if ranges and bit == ranges[-1][-1] + 1:
            ranges[-1].append(bit)
        else:
            ranges.append([bit])
    return ",".join(f"{span[0]}-{span[-1]}" if len(span) > 1 else str(span[0]) for span in ranges)


def _to_bit_mask(bits: Iterable[int]) -> int:
    return sum(1 << bit for bit in set(bits))


DAY_S = 86_400
DAYS_OF_MONTH = 30.4
MONTHS = 12
DAYS_OF_WEEK = 7


@dataclass(frozen=True, slots=True)
class RecentSpending:
    """An account's spending on its last two active days. Days are counted from the Unix epoch."""

    day: int = 0
    wei: int = 0
    day_before: int = 0
    wei_before: int = 0

    def spent_on_day(self, now: int) -> int:
        """Return the wei spent on the day that contains the timestamp `now`."""
        return self.wei if self.day == now // DAY_S else 0

    def with_day(self, day: int, wei: int) -> RecentSpending:
        """Return the record with the total of its latest day, or of a later one."""
        if day == self.day:
            return RecentSpending(day, wei, self.day_before, self.wei_before)
        return RecentSpending(day, wei, self.day, self.wei) if wei else self


def longest_stream_s(definition: WorkflowDefinition) -> int:
    """Return the timeout of a workflow's longest stream, or 0 if it has no stream."""
    return max((phase.timeout_s for phase in definition.phases if phase.is_stream), default=0)


def estimate_starts_per_day(schedule: Schedule, stream_s: int) -> float:
    """Return the usual number of starts. Unless executions overlap, a stream holds off the next until its timeout."""
    if schedule.overlap is Overlap.START or not stream_s:
        return occurrences_per_day(schedule)
    return min(occurrences_per_day(schedule), DAY_S / stream_s)


def least_starts_per_day(schedule: Schedule, duration_s: int) -> float:
    """Return the number of starts if each execution lasts this long, and skips the occurrences within that time."""
    cron = schedule.cron
    if schedule.overlap is Overlap.START:
        return occurrences_per_day(schedule)
    if cron is None:
        return DAY_S / (max(1, ceil(duration_s / schedule.interval_s)) * schedule.interval_s)
    starts = free_at = 0
    for hour, minute in product(range(24), range(60)):
        due_at = 3_600 * hour + 60 * minute
        if cron.hours >> hour & cron.minutes >> minute & 1 and due_at >= free_at:
            starts = starts + 1
            free_at = due_at + duration_s
    return min(starts * _fraction_of_matching_days(cron), estimate_starts_per_day(schedule, duration_s))


def occurrences_per_day(schedule: Schedule) -> float:
    """Return the average number of occurrences per day."""
    if schedule.cron is None:
        return DAY_S / schedule.interval_s
    return (
        schedule.cron.minutes.bit_count()
        * schedule.cron.hours.bit_count()
        * _fraction_of_matching_days(schedule.cron)
    )


def _fraction_of_matching_days(cron: Cron) -> float:
    of_month = 1.0 if cron.days == EVERY_DAY else min(1.0, cron.days.bit_count() / DAYS_OF_MONTH)
    of_week = 1.0 if cron.weekdays == EVERY_WEEKDAY else cron.weekdays.bit_count() / DAYS_OF_WEEK
    both = of_month + of_week - of_month * of_week if cron.either_day else of_month * of_week
    return both * cron.months.bit_count() / MONTHS
