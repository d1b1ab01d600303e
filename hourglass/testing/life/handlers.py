"""Runs the published releases' handlers in this process, in place of an agent's sandboxed workers."""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache
from typing import assert_never

from agent.performers.port import Performer, PerformerCall
from agent.releases.port import Releases
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.testing.life.units import BLOCK_S, EPOCH
from hourglass.workflow.conditions.leaf_kinds import is_threshold
from hourglass.workflow.conditions.trigger_conditions import (
    BlockThreshold,
    Condition,
    TimeThreshold,
    leaves_of,
)
from hourglass.workflow.identifiers import ExecutionId, ReleaseId


@dataclass(frozen=True, slots=True)
class WatchedPerformer(DirectPerformer):
    """A performer that reports the times for which a function's condition waits, which the chain does not show."""

    report_wait: Callable[[ExecutionId, int], None] = field(kw_only=True)
    """Receives an execution and a time of the life."""

    async def compute_condition(self, work: PerformerCall, timeout_s: float) -> Condition:
        """Run the phase's `when` function, and return its condition."""
        # `slots=True` recreates the class, which breaks `super()` without arguments.
        condition = await DirectPerformer.compute_condition(self, work, timeout_s)
        for threshold in filter(is_threshold, leaves_of(condition)):
            match threshold:
                case TimeThreshold(timestamp):
                    self.report_wait(work.execution_id, timestamp - EPOCH)
                case BlockThreshold(number):
                    self.report_wait(work.execution_id, number * BLOCK_S)
                case _:
                    assert_never(threshold)
        return condition


class InstalledReleases(Releases):
    """The releases of an operator that has accepted and installed every one. Each knows only its own workflows."""

    def __init__(self, open_performer: Callable[[bytes | None], Performer]) -> None:
        self._open_performer = cache(open_performer)

    def performer(self, release: ReleaseId) -> Performer:
        """Return the performer that runs a release."""
        return self._open_performer(release.digest)
