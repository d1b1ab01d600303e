"""When a stream's value is worth the gas that it takes to bring it to a feed."""

from dataclasses import dataclass

from hourglass.errors import DefinitionError
from hourglass.workflow.identifiers import BasisPoints
from hourglass.workflow.phase_arguments import PERCENT, Duration, basis_points, seconds
from hourglass.workflow.streams import StreamValue

WHOLE = 10_000
"""Basis points."""
LONGEST_HEARTBEAT_S = 7 * 86_400


@dataclass(frozen=True, slots=True)
class Answer:
    """A price, and the second that it is of."""

    price: int
    time: int
    """0: there is none yet."""


NO_ANSWER = Answer(0, 0)


def answer_in(signed: StreamValue) -> Answer:
    """The price that a feed reads in a stream's value."""
    return Answer(int.from_bytes(signed.value, "big", signed=True), signed.time)


@dataclass(frozen=True, slots=True)
class UpdateRule:
    """When a feed gets a new price."""

    deviation: BasisPoints
    """How far the price has to be from the feed's."""
    heartbeat_s: int
    """How old the feed's may become."""

    def is_due(self, new: Answer, known: Answer) -> bool:
        """Whether the feed is to get the new price."""
        if new.time <= known.time:
            return False
        moved = abs(new.price - known.price)
        has_moved = moved > 0 and moved * WHOLE >= self.deviation * abs(known.price)
        return not known.time or has_moved or new.time - known.time >= self.heartbeat_s


def moved_by(share: str, *, or_older_than: Duration) -> UpdateRule:
    """The `deliver_when` of a stream: its feeds get a price that is `share` away from theirs, such as "0.5%", and any
    price once theirs is as old as `or_older_than`, such as "1h".

    Raises DefinitionError.
    """
    if not PERCENT.fullmatch(str(share)):
        raise DefinitionError(f'moved_by: write the share as "0.5%", not {share!r}.')
    deviation = basis_points(share, "moved_by")
    heartbeat_s = seconds(or_older_than, "moved_by", "`or_older_than`")
    if deviation > WHOLE:
        raise DefinitionError(f"moved_by: the share is up to 100%, not {share}.")
    if not 1 <= heartbeat_s <= LONGEST_HEARTBEAT_S:
        raise DefinitionError(f"moved_by: `or_older_than` is 1 s to 7 days, not {heartbeat_s} s.")
    return UpdateRule(deviation, heartbeat_s)
