"""The units of a life. Its times are seconds since its first block, as the virtual event loop counts them."""

from hourglass.workflow.durations import whole_seconds
from hourglass.workflow.phase_arguments import Duration

MINUTE = 60
HOUR = 3_600
DAY = 86_400
GWEI = 10**9
ETHER = 10**18
BLOCK_S = 12
EPOCH = 1_799_020_800
"""The Unix time of every life's first block: a Monday at 00:00 UTC. It is fixed, so that a seed repeats a life."""
UNITS = ((DAY, "d"), (HOUR, "h"), (MINUTE, "m"), (1, "s"))


def parse_seconds(duration: Duration, name: str) -> int:
    """Return the seconds of an argument. Raises ValueError, which names the argument."""
    try:
        return whole_seconds(duration)
    except ValueError as error:
        raise ValueError(f"`{name}`: {error}") from None


def format_span(seconds: float) -> str:
    """Return a length of time as an author writes it, such as "1h30m", rounded to whole seconds."""
    left = round(seconds)
    text = ""
    for size, unit in UNITS:
        count, left = divmod(left, size)
        text += f"{count}{unit}" if count else ""
    return text or "0s"


def format_moment(time: float) -> str:
    """Return a time of the life, such as "day 3, 14:05"."""
    days, seconds = divmod(int(time), DAY)
    return f"day {days + 1}, {seconds // HOUR:02}:{seconds % HOUR // MINUTE:02}"
