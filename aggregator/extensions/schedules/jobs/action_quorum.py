"""Finds watchers whose action would have no quorum."""

from dataclasses import dataclass

from aggregator.extensions.schedules.jobs.lost_quorum import find_lacking_operators
from aggregator.session_driver import SessionDriver
from hourglass.certificate.certification import AnyTable
from hourglass.records.stream_health import absent_operators
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import (
    BasisPoints,
    OperatorSetId,
    PhaseIndex,
)

ANSWER_S = 30.0
"""Seconds for which the check waits for refusals after a tick."""


@dataclass(slots=True)
class ActionQuorum:
    """The check of one watching attempt.

    Its action may have no quorum, because a later phase uses the latest operator table. An aggregator may not list the
    bus's consumers. It knows a newcomer's agent by its refusals of the stream's ticks, and so knows nothing about other
    operator sets.
    """

    threshold: BasisPoints
    _first_tick: int | None = None
    """The latest tick at the time when the quorum began to lack."""
    _report_at: float | None = None

    @classmethod
    def for_workflow(cls, workflow: RegisteredWorkflow, operator_set: OperatorSetId) -> ActionQuorum | None:
        """Return a check of the highest threshold among the set's later phases, or None if there are none."""
        thresholds = [
            phase.consensus_threshold
            for index, phase in enumerate(workflow.definition.phases)
            if phase.dependencies and workflow.operator_set(PhaseIndex(index)) == operator_set
        ]
        return cls(max(thresholds)) if thresholds else None

    def update(self, driver: SessionDriver, latest: AnyTable, now: float) -> None:
        """Set `driver.action_lacks`. An agent may have started since the last tick, so the next one must confirm it."""
        health = driver.stream_health()
        if health is None or health["state"] != "running":
            return
        absent = absent_operators(health)
        table = driver.session.terms.table
        lacking = find_lacking_operators(table, latest, self.threshold, absent, driver.live_outsiders())
        if not lacking:
            self._first_tick = self._report_at = None
        elif self._first_tick is None:
            self._first_tick = health["tick"]
        elif self._report_at is None and health["tick"] > self._first_tick:
            self._report_at = now + ANSWER_S
        is_confirmed = self._report_at is not None and now >= self._report_at
        driver.action_lacks = [str(operator) for operator in lacking] if is_confirmed else []
