"""Limits the messages that the agent handles at a time, separately for each workflow creator.

    bus ─▶ intake ─▶ the lane of its creator ─▶ chain state ─▶ rules ─▶ code ─▶ signature
              └────▶ the lane of unknown executions ─▶ chain state ─▶ the lane of its creator

Only the chain can say whose a message is. The first message of an execution therefore reads the chain in a common lane,
which it leaves as soon as the read ends. A message waits only for messages in its own lane, and ticks have lanes of
their own. The intake is the only stage that stops the agent from receiving. It covers the journal and the bus, and
never waits for a creator.
"""

import asyncio
from collections import Counter, OrderedDict
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, field
from enum import IntEnum, auto
from typing import NamedTuple

from agent.rules.checks import ChainSnapshot, Rejection
from hourglass.common.bounded_cache import BoundedCache
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ExecutionId

MAX_INTAKE = 1_024
"""Maximum number of messages that are in no lane. At the limit, the agent stops receiving."""
MESSAGES_PER_CALL = 2
"""An accepted creator's lane holds this multiple of its `max_calls`, because not every message is in a call."""
MAX_LOCAL_LANES = 32
"""Maximum number of lanes in use for the creators of local workflows, since anyone can register a workflow. Further
creators share a lane.
"""
MAX_WAITING_BYTES = 128 * 2**20
"""Maximum total size of the messages that wait for their lanes. Above it, the longest queue loses its latest message.
"""
MIN_MESSAGE_BYTES = 16 * 2**10
"""The least that a waiting message counts as. It covers the message's task and duty."""
MAX_EXECUTIONS = 4_096
"""Maximum number of executions whose creator is remembered. Matches the node's limit on duties."""


class Origin(IntEnum):
    """The kind of code that a message is for. Each message hashes it often, which a plain `Enum` does in Python."""

    UNKNOWN = auto()
    LOCAL = auto()
    RELEASE = auto()
    UNACCEPTED = auto()
    """A release of a creator that the operator does not accept."""
    HELD = auto()
    """None yet: the message is a backup's proposal for a tick, and waits for the leader's."""


LIMITS = {Origin.UNKNOWN: 256, Origin.LOCAL: 1_024, Origin.UNACCEPTED: 32, Origin.HELD: 1_024}
"""The number of messages that one lane handles at a time."""


class Owner(NamedTuple):
    """Whose work a message is. Without a creator, the work is a TaskMailbox task or belongs to several creators."""

    origin: Origin
    creator: Address | None = None


UNKNOWN = Owner(Origin.UNKNOWN)


@dataclass(slots=True, eq=False)
class Ticket:
    """One message's place, from its arrival until it has been handled."""

    size: int
    """The message's size in bytes."""
    is_tick: bool
    lane: Lane | None = None
    """The lane in which the message runs or waits. None while the message is in the intake."""
    owner: Owner | None = None
    code_s: float | None = None
    """The time that the message has spent in the author's code, or None if it has run none."""


@dataclass(slots=True, eq=False)
class Lane:
    """The running and waiting messages of one owner."""

    key: tuple[Owner, bool]
    limit: int
    running: int = 0
    waiting: OrderedDict[Ticket, asyncio.Future[Rejection | None]] = field(default_factory=OrderedDict)
    waiting_bytes: int = 0


current_ticket: ContextVar[Ticket] = ContextVar("current_ticket")
"""The ticket of the message that the running task handles. It has no default, so a task without a ticket cannot read a
slot's state, and so cannot run code or sign for a phase.
"""


@dataclass(slots=True)
class MessageLanes:
    """The intake and the lanes of one agent. Must be used only from the event loop."""

    max_calls: Callable[[Address], int | None]
    """Returns a creator's `max_calls`, or None if the operator does not accept the creator's releases."""
    in_flight: int = 0
    """The number of messages that are being handled or wait for their lanes."""
    _in_intake: int = 0
    _has_room: asyncio.Event = field(default_factory=asyncio.Event)
    _lanes: dict[tuple[Owner, bool], Lane] = field(default_factory=dict)
    """The lanes that hold a message."""
    _lane_counts: Counter[Origin] = field(default_factory=Counter)
    _waiting_bytes: int = 0
    _owners: BoundedCache[ExecutionId, Owner] = field(default_factory=lambda: BoundedCache(MAX_EXECUTIONS))

    @property
    def is_intake_full(self) -> bool:
        """True if the agent must stop receiving, because the journal or the bus does not keep up."""
        return self._in_intake >= MAX_INTAKE

    @property
    def is_busy(self) -> bool:
        """True if the agent's own capacity is used up. A release's full lane concerns only its creator."""
        return self.is_intake_full or any(
            lane.waiting and owner.origin in (Origin.UNKNOWN, Origin.LOCAL)
            for (owner, _), lane in self._lanes.items()
        )

    async def wait_for_intake(self) -> None:
        """Wait until the intake has room."""
        while self.is_intake_full:
            self._has_room.clear()
            await self._has_room.wait()

    def issue(self, size: int, is_tick: bool) -> Ticket:
        """Add a message to the intake. Call `retire` once the message has been handled."""
        self.in_flight += 1
        self._in_intake += 1
        return Ticket(max(size, MIN_MESSAGE_BYTES), is_tick)

    def retire(self, ticket: Ticket) -> None:
        """Free the message's place."""
        self._return_to_intake(ticket)
        self.in_flight -= 1
        self._leave_intake()

    def owner_of(self, execution: ExecutionId) -> Owner:
        """Return the owner that the chain last showed for the execution."""
        return self._owners.get(execution, UNKNOWN)

    def record_owner(self, execution: ExecutionId, snapshot: ChainSnapshot) -> Owner:
        """Remember and return the owner that the snapshot shows."""
        if snapshot.release is None:
            owner = Owner(Origin.LOCAL, snapshot.creator)
        else:
            owner = Owner(Origin.RELEASE, snapshot.release.creator)
        self._owners.put_most_recent(execution, owner)
        return owner

    def enter(self, ticket: Ticket, owner: Owner) -> asyncio.Future[Rejection | None] | None:
        """Move a message to the owner's lane, which frees its earlier place at once.

        Returns None if the message may run now. Otherwise it must await the returned future, whose result is a
        rejection if the message was dropped.
        """
        if ticket.owner == owner:
            return None
        self._return_to_intake(ticket)
        self._leave_intake()
        lane = self._lane_for(owner, ticket.is_tick)
        ticket.lane = lane
        ticket.owner = owner
        if lane.running < lane.limit and not lane.waiting:
            lane.running += 1
            return None
        turn = lane.waiting[ticket] = asyncio.get_running_loop().create_future()
        self._count_waiting(lane, ticket.size)
        while self._waiting_bytes > MAX_WAITING_BYTES:
            longest = max(self._lanes.values(), key=lambda queue: queue.waiting_bytes)
            reason = Reason.RELEASE_BUSY if longest.key[0].origin is Origin.RELEASE else Reason.BUSY
            self._drop_latest(longest, Rejection(reason, f"{len(longest.waiting)} messages are waiting."))
        return turn

    async def hold(self, ticket: Ticket, seconds: float) -> Rejection | None:
        """Wait outside the message's lane, so that the wait does not keep out the message that it is for.

        Returns once the message has a place in its lane again, or with a rejection if it was dropped.
        """
        owner = ticket.owner
        assert owner is not None, "only a message whose slot was read can be held"
        if (turn := self.enter(ticket, Owner(Origin.HELD, owner.creator))) and (dropped := await turn):
            return dropped
        await asyncio.sleep(seconds)
        turn = self.enter(ticket, owner)
        return None if turn is None else await turn

    def drop_waiting(self) -> None:
        """Reject all waiting messages, so that a stopping agent begins no further work."""
        for lane in list(self._lanes.values()):
            while lane.waiting:
                self._drop_latest(lane, Rejection(Reason.STOPPING))

    def _lane_for(self, owner: Owner, is_tick: bool) -> Lane:
        origin, creator = owner
        if origin is not Origin.RELEASE or creator is None:
            limit = LIMITS[origin]
        elif (max_calls := self.max_calls(creator)) is not None:
            limit = MESSAGES_PER_CALL * max_calls
        else:
            owner = Owner(Origin.UNACCEPTED)
            limit = LIMITS[Origin.UNACCEPTED]
        lane = self._lanes.get((owner, is_tick))
        if lane is None and origin is Origin.LOCAL and self._lane_counts[origin] >= MAX_LOCAL_LANES:
            owner = Owner(origin)
            lane = self._lanes.get((owner, is_tick))
        if lane is None:
            lane = self._lanes[owner, is_tick] = Lane((owner, is_tick), limit)
            self._lane_counts[owner.origin] += 1
        lane.limit = limit
        return lane

    def _drop_latest(self, lane: Lane, rejection: Rejection) -> None:
        ticket, turn = next(reversed(lane.waiting.items()))
        self._return_to_intake(ticket)
        if not turn.cancelled():
            turn.set_result(rejection)

    def _return_to_intake(self, ticket: Ticket) -> None:
        """Take a message out of its lane, and let the lane's next messages run."""
        if (lane := ticket.lane) is None:
            return
        ticket.lane = ticket.owner = None
        self._in_intake += 1
        if lane.waiting.pop(ticket, None) is None:
            lane.running -= 1
        else:
            self._count_waiting(lane, -ticket.size)
        while lane.waiting and lane.running < lane.limit:
            following, turn = lane.waiting.popitem(last=False)
            self._count_waiting(lane, -following.size)
            lane.running += 1
            if not turn.cancelled():
                turn.set_result(None)
        if not lane.running:
            del self._lanes[lane.key]
            self._lane_counts[lane.key[0].origin] -= 1

    def _leave_intake(self) -> None:
        self._in_intake -= 1
        self._has_room.set()

    def _count_waiting(self, lane: Lane, size: int) -> None:
        lane.waiting_bytes += size
        self._waiting_bytes += size
