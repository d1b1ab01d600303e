"""Decides which of a creator's schedules a project replaces, ends or leaves alone. Does no I/O.

A schedule belongs to no release, so its mark is the evidence that a project once declared it. A schedule from before
marks existed is claimed only by a new trigger that resembles it.
"""

from collections.abc import Hashable, Sequence
from dataclasses import dataclass
from typing import Literal

from hourglass.chain.schedule_marks import ScheduleMark
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules import Schedule
from hourglass.workflow.starting_event import LOGGED_TOPIC_COUNT, is_phase_result_log


@dataclass(frozen=True, slots=True)
class Trigger:
    """The properties by which an edited trigger is recognized."""

    workflow: str
    kind: Literal["time", "event", "result"]
    traits: frozenset[Hashable]

    @classmethod
    def of_timing(cls, workflow: str, timing: Schedule) -> "Trigger":
        """Return the trigger of a timed schedule."""
        when = timing.interval_s if timing.cron is None else timing.cron.as_tuple()
        return cls(workflow, "time", frozenset({("when", when), ("payload", timing.payload)}))

    @classmethod
    def of_event(cls, workflow: str, emitter: Address, topics: tuple[bytes | None, ...]) -> "Trigger":
        """Return the trigger of a schedule for events or for results."""
        if is_phase_result_log(topics):
            creator, name, phase = topics[LOGGED_TOPIC_COUNT : LOGGED_TOPIC_COUNT + 3]
            return cls(workflow, "result", frozenset({(creator, name), (creator, name, phase)}))
        filters = {(index, topic) for index, topic in enumerate(topics) if topic and any(topic)}
        return cls(workflow, "event", frozenset({emitter, *filters}))

    def resemblance(self, other: "Trigger") -> int:
        """Return the number of shared traits, or -1 for another kind of trigger."""
        return len(self.traits & other.traits) if self.kind == other.kind else -1


@dataclass(frozen=True, slots=True)
class Declared:
    """A trigger in the project's code."""

    trigger: Trigger
    schedule: Address | None
    """The schedule that has its terms, if any."""


@dataclass(frozen=True, slots=True)
class Undeclared:
    """A schedule that has not ended, and whose terms the project does not declare."""

    trigger: Trigger
    schedule: Address
    mark: ScheduleMark | None
    is_held: bool = False
    """True if an interrupted run has begun to replace the schedule."""
    is_orphaned: bool = False
    """True if the schedule's workflow was removed from the project."""


@dataclass(frozen=True, slots=True)
class Difference:
    """The fate of each undeclared schedule, except those that only end with their removed workflow."""

    replaced: dict[Address, int]
    """The index of the declared trigger that succeeds each schedule."""
    removed: tuple[Address, ...]
    kept: tuple[Address, ...]


def compare(declared: Sequence[Declared], undeclared: Sequence[Undeclared]) -> Difference:
    """Pair the most similar schedules and triggers first. `declared` lists the newest schedules last."""
    pairs = [
        (
            # A trigger whose schedule exists is a successor only if a run was interrupted after creating it.
            (new.schedule is None, old.is_held, old.trigger.resemblance(new.trigger), index),
            old.schedule,
            index,
        )
        for old in undeclared
        for index, new in enumerate(declared)
        if (new.schedule is None or old.is_held) and _may_succeed(new.trigger, old)
    ]
    replaced: dict[Address, int] = {}
    for _, schedule, index in sorted(pairs, key=lambda pair: pair[0], reverse=True):
        if schedule not in replaced and index not in replaced.values():
            replaced[schedule] = index
    rest = [old for old in undeclared if old.schedule not in replaced and not old.is_orphaned]
    return Difference(
        replaced,
        tuple(old.schedule for old in rest if _is_claimed(old)),
        tuple(old.schedule for old in rest if not _is_claimed(old)),
    )


def _is_claimed(old: Undeclared) -> bool:
    return old.mark is ScheduleMark.DECLARED or (old.mark is None and old.is_held)


def _may_succeed(new: Trigger, old: Undeclared) -> bool:
    if old.mark is ScheduleMark.MANUAL:
        return False
    if old.is_orphaned:  # The workflow was renamed.
        return (new.kind, new.traits) == (old.trigger.kind, old.trigger.traits)
    return new.workflow == old.trigger.workflow and (_is_claimed(old) or new.resemblance(old.trigger) > 0)
