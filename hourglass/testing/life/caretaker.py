"""Reads `status` as an author on call does, and retries the events that no service could have saved."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial

from hourglass.chain.loop_time import loop_time
from hourglass.errors import HourglassError
from hourglass.extensions.services.health import EventOutcome, ServiceEvent, ServiceHealth, ServiceState
from hourglass.reasons import Reason
from hourglass.testing.life.failures import CheckError
from hourglass.testing.life.history import KEPT_S, Execution
from hourglass.testing.life.quiet import SETTLE_S
from hourglass.testing.life.report import Report
from hourglass.testing.life.units import DAY, HOUR, MINUTE, format_span
from hourglass.testing.life.world import World
from hourglass.workflow.authoring.default_attempts import has_owed_calls
from hourglass.workflow.identifiers import ExecutionId
from hourglass.workflow.schedules.occurrences import measure_gaps

LONG_OUTAGE_S = HOUR
"""An outage of this length may outlast the attempts of a workflow that does not owe its calls."""
STUCK_S = DAY
"""How long an event may be delayed for a stated reason, once nothing is in its way."""
HEALTHY_WITHIN_S = 30 * MINUTE
FIRST_PAUSE_S = MINUTE


@dataclass(slots=True)
class Caretaker:
    """Watches over the service during one life."""

    world: World
    report: Report
    _lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    _retried: set[ExecutionId] = field(default_factory=set)

    async def inspect(self) -> list[ServiceHealth]:
        """Read `status`, and retry each event that an outage has cost. Raises CheckError for any other loss."""
        async with self._lock:
            healths = await self.world.status.read()
            lost = [
                (health.name, event)
                for health in healths
                for event in _find_events([health], EventOutcome.LOST)
            ]
            for workflow, event in () if self.world.obstacles.is_blocked else lost:
                await self._handle_loss(workflow, event)
            return await self.world.status.read() if lost else healths

    async def keep_inspecting(self) -> None:
        """Inspect the service after each obstacle and at growing intervals, until cancelled."""
        clock = self.world.clock
        obstacles = self.world.obstacles
        inspected_at = loop_time()
        while True:
            await clock.wait_for_block()
            if obstacles.past_and_present and not obstacles.is_blocked:
                ended_at = max(obstacle.end for obstacle in obstacles.past_and_present)
                if loop_time() - ended_at >= max(2 * FIRST_PAUSE_S, 1.5 * (inspected_at - ended_at)):
                    await self.inspect()
                    inspected_at = loop_time()

    async def wait_until_settled(self) -> list[ServiceHealth]:
        """Wait until the present work has ended and no event is in progress. Raises CheckError."""
        world = self.world
        start = loop_time()
        await world.clock.sleep(SETTLE_S)
        work = [execution for execution in world.history.running if _has_work(execution)]

        def is_working() -> bool:
            return world.obstacles.is_blocked or any(map(_has_work, work))

        while True:
            await self._wait_while(is_working, start)
            healths = await self.inspect()
            pending = _find_events(healths, EventOutcome.IN_PROGRESS)
            if not (pending or is_working()):
                return healths
            self._require_progress(start, pending, work)
            await self._wait_while(partial(self._is_quiet_since, loop_time()), start)
            work += [
                execution for execution in world.history.running if execution.event and execution not in work
            ]

    async def wait_until_healthy(self, healths: list[ServiceHealth]) -> list[ServiceHealth]:
        """Wait until `status` shows no problem other than a risk. Raises CheckError."""
        workflows = self.world.setting.project.workflows.values()
        # A timer's failure shows until its next execution has succeeded.
        gap_s = max(
            (measure_gaps(schedule).longest_s for workflow in workflows for schedule in workflow.schedules),
            default=0,
        )
        deadline = self.world.obstacles.find_deadline(loop_time(), HEALTHY_WITHIN_S + min(gap_s, KEPT_S))
        pause_s = FIRST_PAUSE_S
        while ailing := [
            health for health in healths if health.state in (ServiceState.UNHEALTHY, ServiceState.UNKNOWN)
        ]:
            if loop_time() >= deadline:
                problem = ailing[0].problems[0]
                text = (
                    f"`status` keeps reporting {ailing[0].name} as {ailing[0].state.value}. {problem.detail}"
                )
                raise CheckError(f"status {problem.reason.code}", text)
            await self.world.clock.sleep(min(pause_s, deadline - loop_time()))
            healths = await self.inspect()
            pause_s *= 2
        return healths

    async def _wait_while(self, holds: Callable[[], bool], since: float) -> None:
        """Wait while a condition holds, but for at most half of the time that has passed since an earlier time."""
        until = loop_time() + max(FIRST_PAUSE_S, (loop_time() - since) / 2)
        with self.world.clock.awaiting(lambda: until):
            while holds() and loop_time() < until:
                await self.world.clock.wait_for_block()

    def _is_quiet_since(self, time: float) -> bool:
        return max(self.world.history.active_at[-1:], default=0) <= time

    def _require_progress(
        self, start: float, pending: Sequence[ServiceEvent], work: Sequence[Execution]
    ) -> None:
        obstacles = self.world.obstacles
        now = loop_time()
        if now > obstacles.find_deadline(start, STUCK_S):
            for event in (event for event in pending if event.reason is not None):
                text = f"{self._describe(event)} is still not served after {format_span(now - start)}. {event.detail}"
                raise CheckError("stuck", text)
        if now > obstacles.find_deadline(start, KEPT_S):
            name = self._describe(pending[0]) if pending else next(filter(_has_work, work)).label
            raise CheckError("stuck", f"{name} is still in progress after {format_span(now - start)}.")

    async def _handle_loss(self, workflow: str, event: ServiceEvent) -> None:
        owes_calls = has_owed_calls(self.world.setting.project.workflows[workflow].phases)
        is_excused = is_unavoidable_loss(event.reason, self.world.obstacles.longest_s, owes_calls)
        latest = event.executions[-1:]
        text = f"{self._describe(event)} is lost. {event.detail}"
        if not is_excused or not latest or latest[0] in self._retried:
            raise CheckError("lost", text)
        self._retried.add(latest[0])
        self.world.stage.timeline.add(f"the author retries: {text}")
        try:
            await self.world.author.retry(latest[0])
        except HourglassError as error:
            raise CheckError("lost", f"{text} `hourglass workflow retry` fails: {error.detail}") from None
        self.report.retried_events += 1

    def _describe(self, event: ServiceEvent) -> str:
        known = self.world.history.events.items()
        texts = (matching.text for key, matching in known if key.transaction == event.transaction_hash)
        return f"The event {next(texts, f'in block {event.block}')}"


def is_unavoidable_loss(reason: Reason | None, longest_outage_s: float, owes_calls: bool) -> bool:
    """Return True if an outage of this length excuses the loss of an event."""
    if reason is Reason.CALL_EXPIRED:
        return longest_outage_s > 0
    return longest_outage_s >= LONG_OUTAGE_S and not owes_calls


def _find_events(healths: Sequence[ServiceHealth], outcome: EventOutcome) -> list[ServiceEvent]:
    return [event for health in healths if health.events for event in health.events.with_outcome(outcome)]


def _has_work(execution: Execution) -> bool:
    """A stream always runs, so only another phase counts."""
    return any(not attempt.phase.is_stream for attempt in execution.attempts.values())
