"""Requests for a place, and the order in which one creator's requests are served. Performs no I/O."""

from collections.abc import Callable, Hashable, Iterator, Set
from dataclasses import dataclass, field
from enum import IntEnum
from typing import NamedTuple

from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.identifiers import Address, OperatorSetId
from hourglass.workflow.streams.series import decode_continuous_metadata

ROUTINE_TURN = 8
"""Every eighth place of a creator goes to less urgent work, so that none of its streams or phases starves."""


class Urgency(IntEnum):
    """The order among one creator's work. It has no effect between creators, so a label gains an author nothing."""

    ALARM = 0
    """A tick of a watch or of a stream with `until`, or a phase that acts on its alarm."""
    FEED = 1
    """A tick of a stream that updates a feed. Any of them may be the value that halts the feed."""
    LATER_PHASE = 2
    """A phase with dependencies, whose failure would waste the earlier phases."""
    PHASE = 3
    """Any other phase, or the first tick of a stream."""
    TICK = 4
    """Any other tick. It ranks below phases, because the next tick replaces it."""
    BACKUP = 5
    """A phase that another aggregator leads, and may be working on. It gets only places that nothing else wants."""
    LATE = 6
    """A phase whose result would probably miss the deadline."""


def tick_urgency(phase: PhaseDefinition) -> Urgency:
    """Return the urgency of a CONTINUOUS phase's ticks."""
    try:
        plan = decode_continuous_metadata(phase.metadata)
    except ValueError:  # anyone can register a workflow
        return Urgency.TICK
    if plan.until or plan.sends_calls:
        return Urgency.ALARM
    return Urgency.TICK if plan.deliver_when is None else Urgency.FEED


class Owner(NamedTuple):
    """The party that has one share of the nodes' capacity."""

    creator: Address | None
    """None for tasks and for executions that third parties started, so that nobody can use up a creator's share."""
    operator_set: OperatorSetId


@dataclass(slots=True, eq=False)
class Claim:
    """One tick's or phase's request for a place. Times are event loop time."""

    owner: Owner
    urgency: Urgency
    workflow: Hashable
    is_new: bool = True
    """False for a tick of a stream that is already running. It needs a free place only during an overload."""
    on_granted: Callable[[], None] = field(default=lambda: None, repr=False)
    """Called when a claim that had to wait gets its place."""
    is_ready: Callable[[float], bool] | None = field(default=None, repr=False)
    """Returns False while a waiting claim could not use a place. It keeps its position."""
    awaited: Callable[[], Set[Address] | None] = field(default=lambda: None, repr=False)
    """Returns the operators that have not answered the latest message, or None if nobody has."""
    granted_at: float | None = None
    others: tuple[int, int] = (0, 0)
    """The node's and the owner's open places at the grant."""
    answer_due_at: float | None = None
    """The time of the proposal that awaits its signatures, plus the time that its reducer took before."""


@dataclass(slots=True)
class ClaimQueue:
    """One owner's waiting claims: by urgency, then in turn by workflow, then in order of arrival."""

    _lanes: dict[Urgency, dict[Hashable, dict[Claim, None]]] = field(default_factory=dict)
    _length: int = 0
    _turn: int = 0

    def __len__(self) -> int:
        return self._length

    def __contains__(self, claim: Claim) -> bool:
        return claim in self._lanes.get(claim.urgency, {}).get(claim.workflow, ())

    def add(self, claim: Claim) -> None:
        """Append a claim."""
        self._lanes.setdefault(claim.urgency, {}).setdefault(claim.workflow, {})[claim] = None
        self._length += 1

    def remove(self, claim: Claim, is_served: bool = False) -> None:
        """Remove a waiting claim. If it is served, the turn passes to the next workflow."""
        workflows = self._lanes[claim.urgency]
        del workflows[claim.workflow][claim]
        self._length -= 1
        self._turn += is_served
        if not workflows[claim.workflow]:
            del workflows[claim.workflow]
        elif is_served:
            workflows[claim.workflow] = workflows.pop(claim.workflow)
        if not workflows:
            del self._lanes[claim.urgency]

    def ready(self, now: float, least: Urgency = Urgency.LATE) -> Iterator[Claim]:
        """Yield the claims that are ready and at least this urgent, beginning with the one to serve next."""
        urgencies = (urgency for urgency in self._order() if urgency <= least)
        claims = (claim for urgency in urgencies for lane in self._lanes[urgency].values() for claim in lane)
        return (claim for claim in claims if claim.is_ready is None or claim.is_ready(now))

    def _order(self) -> Iterator[Urgency]:
        urgencies = sorted(self._lanes)
        passed_over = [urgency for urgency in urgencies[1:] if urgency < Urgency.BACKUP]
        cycle, turn = divmod(self._turn, ROUTINE_TURN)
        if passed_over and turn == ROUTINE_TURN - 1:
            yield passed_over[cycle % len(passed_over)]
        yield from urgencies
