"""View models for the console's schedule pages. This module does no I/O."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from aggregator.console.delivery_notes import DeliveryNote, with_deliveries
from aggregator.console.formats import EXECUTIONS, DisplayState
from aggregator.extensions.schedules.jobs.starts import ScheduleSnapshot
from hourglass.extensions.schedules.contracts.event_names import describe_trigger
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.status import (
    MissedOccurrence,
    ScheduleStatus,
    describe_schedule,
    format_ether,
    is_active,
)
from hourglass.extensions.schedules.payers.factory import payer_of
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.state import ExecutionState
from hourglass.workflow.identifiers import ChainTime, ExecutionId
from hourglass.workflow.starting_event import is_phase_result_log, name_topics, name_topics_of

MAX_DISPLAYED_RUNS = 12


@dataclass(frozen=True, slots=True)
class SchedulePage:
    """The data that the console displays for one schedule."""

    overview: ScheduleOverview
    state: str
    status: ScheduleStatus
    """The status sentence and advice, as printed by `hourglass why`."""
    runs: tuple[tuple[str, DisplayState], ...]
    """The ID and display state of the schedule's latest executions, oldest first."""

    @property
    def deposit(self) -> str:
        """The formatted funds."""
        whose = payer_of(self.overview).paid_from
        return format_ether(self.overview.funds_wei) + (whose and f" ({whose})")

    @property
    def daily_limit(self) -> str:
        """The formatted daily spending limit, or an empty string if it is unknown."""
        limits = self.overview.limits
        return (
            ""
            if limits is None
            else format_ether(payer_of(self.overview).cap_daily_limit(limits.per_day_wei))
        )


def build_schedule_page(
    scheduled: ScheduleSnapshot,
    executions: Sequence[ExecutionState],
    now: ChainTime,
    before: MissedOccurrence | None = None,
    notes: Mapping[ExecutionId, Sequence[DeliveryNote]] | None = None,
) -> SchedulePage:
    """Build the data for a schedule's page.

    `executions` are the executions that the schedule has started. `before` is the schedule's latest occurrence if that
    occurrence was skipped or missed. `notes` holds the executions' deliveries.
    """
    status = describe_schedule(scheduled.stands, now, scheduled.due, scheduled.error, before)
    if scheduled.stands.is_paused:
        state = "paused"
    elif not is_active(scheduled.stands):
        state = "ended"
    else:
        state = "runs" if status.cause is None else "needs attention"
    runs = tuple(
        (
            "0x" + run.execution_id.hex(),
            with_deliveries(EXECUTIONS[run.status], (notes or {}).get(run.execution_id, ())),
        )
        for run in executions[-MAX_DISPLAYED_RUNS:]
    )
    return SchedulePage(scheduled.stands, state, status, runs)


def add_trigger_names(scheduled: ScheduleSnapshot, known: Iterable[WorkflowDefinition]) -> ScheduleSnapshot:
    """Add the names of the workflow and phase whose results trigger the schedule. The names are looked up in `known`.

    Schedules with other triggers are not changed.
    """
    awaits = scheduled.stands.awaits
    if awaits is None or not is_phase_result_log(awaits.topics):
        return scheduled
    for definition in known:
        for phase in definition.phases:
            if name_topics(definition.name, phase.name) == name_topics_of(awaits.topics):
                starts = describe_trigger(awaits.emitter, awaits.topics, f"{definition.name}: {phase.name}")
                return replace(scheduled, stands=replace(scheduled.stands, starts=starts))
    return scheduled
