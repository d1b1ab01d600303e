"""Decides how long an agent holds a backup aggregator's proposal for a tick. Performs no I/O."""

from dataclasses import dataclass

from agent.rules.checks import ChainSnapshot
from hourglass.certificate.keyed_reduction import could_gain_key, decode_reports
from hourglass.certificate.slots import Slot
from hourglass.workflow.execution.aggregator_order import fallback_hold_s, key_wait_s, round_leader
from hourglass.workflow.identifiers import Address, Round
from hourglass.workflow.streams.phase_tolerance import key_tolerance_of
from messages.types import Proposal

MAX_SENDERS = 64
"""Twice the number of aggregators that the contract can list."""
MAX_AGE_FOR_LEADER_S = 20
"""The tick's age at which a running leader loses its priority. A gas deposit pays for an update only within 30 s."""


@dataclass(frozen=True, slots=True)
class TickSenders:
    """The aggregators that have requested a tick, and so were running when it began.

    A request is unsigned. A false sender can therefore lengthen a hold, but must never shorten it.
    """

    named: tuple[Address, ...] = ()

    def including(self, sender: Address) -> TickSenders:
        """Return the senders after a request."""
        return self if sender in self else TickSenders((*self.named, sender))

    def __contains__(self, aggregator: Address) -> bool:
        return len(self.named) >= MAX_SENDERS or aggregator in self.named


def hold_time_s(proposal: Proposal, snapshot: ChainSnapshot) -> float:
    """Return the seconds for which a verified proposal waits for the leader's.

    If the proposal lacks a key that the leader may still be waiting for, the hold includes that wait. A Byzantine
    backup could otherwise drop the key from every tick.
    """
    view = snapshot.view
    table = snapshot.table
    schedule = snapshot.schedule
    hold_s = fallback_hold_s(proposal.slot.round, len(view.aggregators), schedule.interval_s)
    if not hold_s or (tolerance := key_tolerance_of(snapshot.phase)) is None:
        return hold_s
    wait_s = key_wait_s(snapshot.tick_time - schedule.due_time(proposal.slot.tick), schedule.interval_s)
    omitted = table.members - {observation.operator for observation in proposal.observations}
    if not wait_s or not omitted:
        return hold_s
    reports = decode_reports(proposal.observations, table)
    lacks_key = could_gain_key(reports, table, view.consensus_threshold, tolerance, omitted)
    return hold_s + wait_s if lacks_key else hold_s


def running_leader_hold_s(slot: Slot, snapshot: ChainSnapshot, senders: TickSenders) -> float:
    """Return the least hold in a keyed tick with a tolerance, if an aggregator with priority has requested the tick.

    Even a complete proposal does not show that the leader's wait for keys is over, because a Byzantine operator can
    send the leader another observation, or none. The first backup's hold ends with the interval: if the leader has
    just failed, the next tick would otherwise supersede this one.
    """
    listed = snapshot.view.aggregators
    interval_s = snapshot.schedule.interval_s
    preceding = (
        round_leader(listed, slot.execution_id, slot.phase_index, Round(round), slot.tick)
        for round in range(slot.round % len(listed))
    )
    if key_tolerance_of(snapshot.phase) is None or not any(aggregator in senders for aggregator in preceding):
        return 0.0
    elapsed_s = snapshot.tick_time - snapshot.schedule.due_time(slot.tick)
    spare_s = (
        min(interval_s, MAX_AGE_FOR_LEADER_S) - elapsed_s - fallback_hold_s(Round(1), len(listed), interval_s)
    )
    wait_s = min(key_wait_s(elapsed_s, interval_s), spare_s)
    return fallback_hold_s(slot.round, len(listed), interval_s) + wait_s
