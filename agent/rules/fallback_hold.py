"""Decides how long an agent holds a backup aggregator's proposal for a tick. Performs no I/O."""

from agent.rules.checks import ChainSnapshot
from hourglass.certificate.keyed_reduction import could_gain_key, decode_reports
from hourglass.workflow.execution.aggregator_order import fallback_hold_s, key_wait_s
from hourglass.workflow.streams.phase_tolerance import key_tolerance_of
from messages.types import Proposal


def hold_time_s(proposal: Proposal, snapshot: ChainSnapshot) -> float:
    """Return the seconds for which a verified proposal waits for the leader's.

    If the proposal lacks a key that the leader may still be waiting for, the hold includes that wait. A Byzantine
    backup could otherwise drop the key from every tick.
    """
    view, table, schedule = snapshot.view, snapshot.table, snapshot.schedule
    hold_s = fallback_hold_s(proposal.slot.round, len(view.aggregators), schedule.interval_s)
    if not hold_s or (tolerance := key_tolerance_of(snapshot.phase)) is None:
        return hold_s
    wait_s = key_wait_s(snapshot.tick_time - schedule.due_time(proposal.slot.tick), schedule.interval_s)
    omitted = table.members - {each.operator for each in proposal.observations}
    if not wait_s or not omitted:
        return hold_s
    reports = decode_reports(proposal.observations, table)
    lacks_key = could_gain_key(reports, table, view.consensus_threshold, tolerance, omitted)
    return hold_s + wait_s if lacks_key else hold_s
