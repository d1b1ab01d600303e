"""Decides which unit a constructor's integer parameter has, and converts a value that is written with a unit."""

import re
from enum import Enum

from hourglass.common.amounts import parse_with_unit
from hourglass.workflow.durations import EXAMPLES, has_unit, whole_seconds
from hourglass.workflow.percentages import PERCENT, parse_threshold


class Unit(Enum):
    """The unit of an integer argument. The value is the remedy for a value of another kind."""

    SECONDS = f"write a duration with its unit, such as {EXAMPLES}"
    BASIS_POINTS = "write a share with its percent sign, such as 10%"
    STAKE = "write a stake with its unit, such as 100 ether"


SUBSCRIPTION = "GuardedConsumer.Subscription"
SOURCE = "StreamProofs.Source"
LIMITS = "Quorum.Limits"
BOUNDS = "BoundedPrices.Bounds"
LIBRARY_UNITS = {
    (SUBSCRIPTION, "max_result_age"): Unit.SECONDS,
    (SOURCE, "table_overlap"): Unit.SECONDS,
    (SOURCE, "threshold"): Unit.BASIS_POINTS,
    (LIMITS, "max_table_age"): Unit.SECONDS,
    (LIMITS, "min_stake"): Unit.STAKE,
    (BOUNDS, "max_age"): Unit.SECONDS,
    (BOUNDS, "stale_after"): Unit.SECONDS,
    (BOUNDS, "change_period"): Unit.SECONDS,
    (BOUNDS, "max_change"): Unit.BASIS_POINTS,
}
"""The members of the library's structs whose unit is known. They are immutable, so a bare number is not guessed at."""
SHARE_NAME = re.compile(r"(.*_)?(bps|basis_points)")
DURATION_NAME = re.compile(
    r"(.*_)?(second|sec|age|period|delay|duration|interval|timeout|cooldown|pause|wait)s?"
)
BLOCKS_NAME = re.compile(r"block|voting_")
"""OpenZeppelin's `votingDelay` and `votingPeriod` count blocks by default."""
EXPLICIT = re.compile(r"(bps|seconds)\((.*)\)")


def unit_of(struct: str, name: str) -> Unit | None:
    """Return the unit that a parameter's struct or name states, if any."""
    if (struct, name) in LIBRARY_UNITS:
        return LIBRARY_UNITS[struct, name]
    if SHARE_NAME.fullmatch(name):
        return Unit.BASIS_POINTS
    return Unit.SECONDS if DURATION_NAME.fullmatch(name) and not BLOCKS_NAME.search(name) else None


def takes_bare_seconds(path: list[str]) -> bool:
    """Return True if an argument is a duration that accepts a bare number, although its name states no unit."""
    name = next(part for part in reversed(["", *path]) if not part.isdigit())
    is_strict = len(path) > 1 and any(name == member for _, member in LIBRARY_UNITS)
    return unit_of("", name) is Unit.SECONDS and not is_strict and not re.search("(second|sec)s?$", name)


def convert_integer(struct: str, name: str, text: str, path: str) -> int | str:
    """Return a share's basis points, a duration's seconds, or else the text. Raises ValueError for a doubtful unit."""
    unit = unit_of(struct, name)
    stated = f"`{path}` is {text}"
    is_strict = (struct, name) in LIBRARY_UNITS
    if explicit := EXPLICIT.fullmatch(text):
        text = explicit[2].strip()
        if not is_strict:
            unit = Unit.BASIS_POINTS if explicit[1] == "bps" else Unit.SECONDS
            is_strict = True
    written = _written_unit(text)
    if unit is None and written in (Unit.BASIS_POINTS, Unit.SECONDS):
        form = "seconds" if written is Unit.SECONDS else "bps"
        counted = "seconds" if written is Unit.SECONDS else "basis points"
        raise ValueError(
            f"{stated}, but its name does not say that it counts {counted}: write the plain number, or "
            f"{form}({text}) if it does"
        )
    is_checked = written is not None or (is_strict and text != "0" and not text.startswith("$"))
    if unit is not None and written is not unit and is_checked:
        raise ValueError(f"{stated}: {unit.value}")
    if written is Unit.BASIS_POINTS:
        if re.search(r"\.\d\d0*[1-9]", text):
            raise ValueError(f"{stated}: a share counts basis points, so write at most two decimals")
        return int(parse_threshold(text, path))
    try:
        return whole_seconds(text) if written is Unit.SECONDS else text
    except ValueError as error:
        raise ValueError(f"{stated}: {error}") from error


def _written_unit(text: str) -> Unit | None:
    if PERCENT.fullmatch(text):
        return Unit.BASIS_POINTS
    if has_unit(text):
        return Unit.SECONDS
    return None if parse_with_unit(text.replace("_", "")) is None else Unit.STAKE
