"""What authors may write as a schedule, and what they are told otherwise."""

from datetime import UTC, datetime, timedelta

import pytest

from hourglass import Workflow
from hourglass.errors import DefinitionError
from hourglass.workflow.schedules.terms import Cron, Overlap, build_schedule


@pytest.mark.parametrize(
    ("written", "seconds"),
    [("5m", 300), ("1h30m", 5_400), ("90s", 90), (90, 90), (timedelta(days=1), 86_400), ("1w", 604_800)],
)
def test_intervals(written: str | int | timedelta, seconds: int) -> None:
    assert build_schedule(written).interval_s == seconds


def test_a_cron_expression_names_minutes_in_utc() -> None:
    made = build_schedule("*/15 8-10 * * MON-FRI")
    assert made.cron == Cron(1 | 1 << 15 | 1 << 30 | 1 << 45, 7 << 8, 2**32 - 2, 2**13 - 2, 0b111110, False)
    assert str(made.cron) == "0,15,30,45 8-10 * * 1-5"
    both = build_schedule("0 0 13 * 5").cron
    assert both is not None
    assert both.either_day, "each thirteenth, and each Friday"


@pytest.mark.parametrize(
    ("written", "expression"),
    [
        ("@hourly", "0 * * * *"),
        ("@daily", "0 0 * * *"),
        ("@weekly", "0 0 * * 0"),
        ("@monthly", "0 0 1 * *"),
        ("@yearly", "0 0 1 1 *"),
        ("30 8 L * *", "30 8 L * *"),
    ],
)
def test_names_of_cron_and_the_months_last_day(written: str, expression: str) -> None:
    made = build_schedule(written)
    assert (made.when, made.interval_s, str(made.cron)) == (written, 0, expression)


@pytest.mark.parametrize(
    ("written", "says"),
    [
        ("5 months", "not a cron expression"),
        ("often", "write a time"),
        (0, "at least one second"),
        ("61 * * * *", "Bad minute"),
        ("0 0 L * 5", "five fields of crontab"),
        ("0 0 1,L * *", "`L` is supported only on its own"),
        ("0 0 LW * *", "five fields of crontab"),
        ("@reboot", "write one of @hourly"),
        ("0 0 * * 5#2", "five fields of crontab"),
        ("CRON_TZ=America/New_York 30 9 * * 1-5", "run in UTC.*from America/New_York"),
        ("TZ=Europe/London @daily", "run in UTC"),
        ("30 2 * * * America/New_York", r"Convert '30 2 \* \* \*' from America/New_York to UTC"),
        ("America/Argentina/Buenos_Aires 30 2 * * *", "from America/Argentina/Buenos_Aires"),
        ("0 30 2 * * SAT TZ=Asia/Tokyo", r"'0 30 2 \* \* SAT' from Asia/Tokyo"),
        ("30 2 * OCT * CEST", r"'30 2 \* OCT \*' from CEST"),
        ("30 2 * * * UTC+2", r"from UTC\+2"),
        ("30 2 * * * -05:00", "from -05:00"),
        ("@daily (Europe/Paris)", "from Europe/Paris"),
        ("0 */5 * * * *", r"'\*/5 \* \* \* \*' if .* seconds.*'0 \*/5 \* \* \*' if .* year"),
        ("*/30 * * * * *", "Write '30s' if"),
        ("*/30 * * * * * *", "Write the interval '30s'"),
        ("15 30 9 * * 1-5", r"on the minute. Write '30 9 \* \* 1-5'"),
        ("0 12 * * * 2027", r"no year. Write '0 12 \* \* \*' with `starts=`"),
        ("@every 1h/5m", 'Write "1h", and .* `starts=`'),
        ("0 0 12 ? * 2", "weekdays by name"),
    ],
)
def test_invalid_schedule_is_rejected_with_the_cause(written: str | int, says: str) -> None:
    with pytest.raises(DefinitionError, match=says):
        build_schedule(written)


@pytest.mark.parametrize(
    ("written", "standard"),
    [
        ("CRON_TZ=UTC 30 9 * * 1-5", "30 9 * * 1-5"),
        ("TZ=Etc/UTC 0 30 9 * * MON-FRI", "30 9 * * 1-5"),
        ("30 9 * * 1-5 UTC", "30 9 * * 1-5"),
        ("utc 30 9 * OCT SAT", "30 9 * 10 6"),
        ("@daily Etc/UTC", "0 0 * * *"),
        ("0 0 0 * * *", "0 0 * * *"),
        ("0 */5 * * * * *", "*/5 * * * *"),
        ("0 0 12 ? * MON", "0 12 * * 1"),
        (" 0 8\t* * *  # report", "0 8 * * *"),
        ("CRON_TZ=UTC @Daily", "0 0 * * *"),
        ("@every 1h30m", "90m"),
        ("every 5 minutes", "5m"),
    ],
)
def test_notations_of_crontab_chainlink_and_temporal(written: str, standard: str) -> None:
    made, expected = build_schedule(written), build_schedule(standard)
    assert (made.interval_s, made.cron) == (expected.interval_s, expected.cron)


def test_options_are_checked_where_they_are_written() -> None:
    oracle = Workflow("oracle")
    with pytest.raises(DefinitionError, match="skip"):
        oracle.every("5m", overlap="queue")
    with pytest.raises(DefinitionError, match="time zone"):
        oracle.every("5m", ends=datetime(2030, 1, 1))
    made = oracle.every("5m", overlap="wait", catch_up="6h", ends=datetime(2030, 1, 1, tzinfo=UTC), runs=9)
    assert oracle.schedules == [made]
    assert (made.overlap, made.catch_up_s, made.ends_at, made.runs) == (
        Overlap.WAIT,
        21_600,
        1_893_456_000,
        9,
    )
