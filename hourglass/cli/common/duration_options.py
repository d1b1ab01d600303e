"""Options that take a duration: a number of seconds, or a text such as 1h30m."""

from math import inf
from typing import Any

import typer


def duration_option(*names: str, help: str, min: float = 0, max: float = inf, whole: bool = False) -> Any:
    """Declare an option whose value is seconds: an int if `whole`, otherwise a float."""
    return typer.Option(
        *names, help=help, metavar="DURATION", parser=lambda given: parse_seconds(given, min, max, whole)
    )


def parse_seconds(given: str | float, minimum: float = 0, maximum: float = inf, whole: bool = False) -> float:
    """Parse a duration option's value or default into seconds. Raises typer.BadParameter."""
    from hourglass.workflow.durations import parse_duration, whole_seconds

    try:
        number: float = (int if whole else float)(given)  # also spellings such as 1e3 and inf
    except ValueError:
        try:
            number = whole_seconds(given) if whole else float(parse_duration(given))
        except ValueError as error:
            raise typer.BadParameter(f"{given!r}: {error}.") from None
    if not minimum <= number <= maximum:
        limit = f"at least {minimum}" if maximum == inf else f"{minimum} to {maximum}"
        raise typer.BadParameter(f"{given!r}: expected {limit} seconds.")
    return number
