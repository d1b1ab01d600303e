"""Plans the deferrals that let an operator sign after a long wait, even if it restarts meanwhile."""

from dataclasses import replace

from agent.rules.checks import ChainSnapshot
from agent.rules.signing_times import is_dated_by_chain
from agent.signer.unsigned import Deferral
from hourglass.certificate.slots import ObservationSlot
from hourglass.workflow.identifiers import ChainTime, Tick
from hourglass.workflow.streams.alarms import is_alarm
from hourglass.workflow.streams.latest import StreamValue
from hourglass.workflow.streams.tick_clock import LEAD_S

LONG_WAIT_S = 120
"""The wait from which surviving a restart matters more than a journal write and the blocks that speculation saves."""
SPECULATION_PAUSE_S = 30 * 86_400
"""The time from an execution's start for which a long wait ends speculation. The journal keeps entries as long."""


def next_tick_time(tick: Tick, observed: bytes, snapshot: ChainSnapshot) -> int:
    """Return when the next tick is due, or 0 if this observation is likely to end the phase."""
    schedule = snapshot.schedule
    if tick >= schedule.tick_count or (schedule.until and is_alarm(StreamValue.decode(observed).value)):
        return 0
    return schedule.due_time(tick + 1)


def plan_speculation_deferral(
    slot: ObservationSlot, snapshot: ChainSnapshot, not_before: int
) -> Deferral | None:
    """Return the deferral that ends speculation, if the execution has waited long or is known to."""
    view = snapshot.view
    since = snapshot.speculation_since
    if since is None or not snapshot.needs_deferral or max(view.as_of, not_before) < since + LONG_WAIT_S:
        return None
    until = ChainTime(since + SPECULATION_PAUSE_S)
    return Deferral(slot.at_tick(Tick(0)), view.operator_set, since, until, is_speculation=True)


def plan_result_deferral(
    slot: ObservationSlot, snapshot: ChainSnapshot, not_before: int, dated_at: int | None
) -> Deferral | None:
    """Return the deferral for an unmet condition, or None if a restart so far cannot cost the attempt its result."""
    view = snapshot.view
    if not_before > view.deadline:
        return None
    check = Deferral(slot, view.operator_set, view.started_at, ChainTime(0), is_speculation=False)
    if is_dated_by_chain(snapshot.phase):
        return None if dated_at is None else replace(check, conflicts_from=ChainTime(dated_at - LEAD_S))
    until = ChainTime(not_before if not_before >= view.started_at + LONG_WAIT_S else 0)
    return replace(check, until=until)
