"""Finds the results of an event that start other workflows. This module does no I/O.

A schedule's terms are enough. Its start may come up to 30 days after the result, so a search would prove nothing.
"""

from collections.abc import Iterable, Sequence

from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.services.events.facts import EventExecution, FollowedResult
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address
from hourglass.workflow.limits import SKIPPED_RESULT
from hourglass.workflow.starting_event import (
    EXTENDED_TOPIC_COUNT,
    LOGGED_TOPIC_COUNT,
    is_phase_result_log,
    origin_topics,
)


class Followers:
    """The schedules that await a service's results, including those that have ended."""

    def __init__(
        self, schedules: Iterable[ScheduleOverview], state_machine: Address, latest: RegisteredWorkflow
    ) -> None:
        self._latest = latest
        # The keys are the topics of a creator, a workflow and a phase.
        self._own = dict[tuple[bytes | None, ...], set[str]]()
        self._others = set[tuple[bytes | None, ...]]()
        for schedule in schedules:
            awaits = schedule.awaits
            if awaits is None or awaits.emitter != state_machine or not is_phase_result_log(awaits.topics):
                continue
            origin = awaits.topics[LOGGED_TOPIC_COUNT:EXTENDED_TOPIC_COUNT]
            if schedule.owner == latest.creator:
                self._own.setdefault(origin, set()).add(schedule.workflow)
            else:
                self._others.add(origin)

    def find(self, executions: Sequence[EventExecution]) -> tuple[FollowedResult, ...]:
        """Return the phases whose results in these executions a schedule awaits."""
        if not (self._own or self._others):
            return ()
        phases = {
            execution.name_of(index)
            for execution in executions
            for index, result in execution.run.results.items()
            if result != SKIPPED_RESULT
        }
        followed = list[FollowedResult]()
        for phase in sorted(phases):
            origin = origin_topics(self._latest.creator, self._latest.definition.name, phase)
            followed += (FollowedResult(phase, workflow) for workflow in sorted(self._own.get(origin, ())))
            followed += [FollowedResult(phase, None)] * (origin in self._others)
        return tuple(followed)
