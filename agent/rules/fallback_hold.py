"""Decides how long an agent holds a backup aggregator's proposal for a tick. Performs no I/O."""

from dataclasses import dataclass, field
from functools import partial

from agent.rules.checks import ChainSnapshot
from hourglass.certificate.keyed_reduction import could_gain_key, decode_reports
from hourglass.certificate.slots import ObservationSlot, Slot
from hourglass.common.bounded_cache import BoundedCache
from hourglass.workflow.execution.aggregator_order import (
    WHOLE_PHASE_TICK,
    fallback_hold_s,
    key_wait_s,
    round_leader,
)
from hourglass.workflow.identifiers import Address, Round, Tick
from hourglass.workflow.streams.phase_tolerance import key_tolerance_of
from messages.types import Proposal

MAX_TRACKED_PROPOSERS = 4_096
"""Maximum number of pairs of a stream and an aggregator. An evicted aggregator is presumed present."""


@dataclass(slots=True)
class _Activity:
    """The latest ticks of a stream in which an aggregator proposed, and in which a hold for it expired."""

    proposed: Tick = WHOLE_PHASE_TICK
    awaited: Tick = WHOLE_PHASE_TICK


@dataclass(slots=True)
class ProposerPresence:
    """Detects failed aggregators in each keyed stream with a tolerance, so that an outage delays only one tick.

    An aggregator is absent from the tick in which it let a hold expire, until it proposes in that tick or a later one.
    """

    _activity: BoundedCache[tuple[ObservationSlot, Address], _Activity] = field(
        default_factory=partial(BoundedCache, MAX_TRACKED_PROPOSERS)
    )

    def record_proposal(self, proposal: Proposal, snapshot: ChainSnapshot) -> None:
        """Record a verified proposal, even if it is too late to be signed."""
        if key_tolerance_of(snapshot.phase) is not None:
            activity = self._activity_of(proposal.slot, proposal.aggregator)
            activity.proposed = max(activity.proposed, proposal.slot.tick)

    def record_expired_hold(self, slot: Slot, snapshot: ChainSnapshot) -> None:
        """Record that the aggregators before this round's proposer have had their time to propose."""
        if key_tolerance_of(snapshot.phase) is not None:
            for activity in self._preceding(slot, snapshot):
                activity.awaited = max(activity.awaited, slot.tick)

    def has_preceding_proposer(self, slot: Slot, snapshot: ChainSnapshot) -> bool:
        """Return True if an aggregator with priority over this round's proposer is present."""
        return any(activity.proposed >= activity.awaited for activity in self._preceding(slot, snapshot))

    def _preceding(self, slot: Slot, snapshot: ChainSnapshot) -> list[_Activity]:
        listed = snapshot.view.aggregators
        return [
            self._activity_of(
                slot, round_leader(listed, slot.execution_id, slot.phase_index, round, slot.tick)
            )
            for round in map(Round, range(slot.round % len(listed)))
        ]

    def _activity_of(self, slot: Slot, aggregator: Address) -> _Activity:
        key = slot.observation_slot.at_tick(WHOLE_PHASE_TICK), aggregator
        activity = self._activity.get(key) or _Activity()
        self._activity.put_most_recent(key, activity)
        return activity


def hold_time_s(proposal: Proposal, snapshot: ChainSnapshot, proposers: ProposerPresence) -> float:
    """Return the seconds for which a verified proposal waits for the leader's.

    With a tolerance, the hold includes the leader's wait for keys. Even a complete proposal does not show that this
    wait is over, because a Byzantine operator can send the leader another observation, or none. An absent leader is
    awaited only if the proposal lacks a key, which a Byzantine backup could otherwise keep dropping after its return.
    """
    view, table, schedule = snapshot.view, snapshot.table, snapshot.schedule
    hold_s = fallback_hold_s(proposal.slot.round, len(view.aggregators), schedule.interval_s)
    if not hold_s or (tolerance := key_tolerance_of(snapshot.phase)) is None:
        return hold_s
    wait_s = key_wait_s(snapshot.tick_time - schedule.due_time(proposal.slot.tick), schedule.interval_s)
    if proposers.has_preceding_proposer(proposal.slot, snapshot):
        return hold_s + wait_s
    omitted = table.members - {each.operator for each in proposal.observations}
    if not wait_s or not omitted:
        return hold_s
    reports = decode_reports(proposal.observations, table)
    lacks_key = could_gain_key(reports, table, view.consensus_threshold, tolerance, omitted)
    return hold_s + wait_s if lacks_key else hold_s
