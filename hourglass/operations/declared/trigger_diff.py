"""Decides which of a creator's schedules a project replaces, ends or leaves alone, and what a successor keeps.

The module does no I/O. A schedule belongs to no release, so its mark is the evidence that a project once declared it. A
schedule from before marks existed has other evidence only if it is for events or results, which no command's options
can describe. Such a schedule is claimed by a similar new trigger in a changed release.
"""

from collections.abc import Hashable, Sequence
from dataclasses import dataclass, replace
from typing import Literal

from hourglass.chain.contracts.schedule_marks import ScheduleMark
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, SpendingLimits, is_held
from hourglass.operations.schedules.history import ScheduleHistory
from hourglass.operations.schedules.sponsoring import is_meant_for_sponsorship
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import UNLIMITED_RUNS, Schedule
from hourglass.workflow.starting_event import LOGGED_TOPIC_COUNT, is_phase_result_log


@dataclass(frozen=True, slots=True)
class TriggerKey:
    """The properties by which an edited trigger is recognized."""

    workflow: str
    kind: Literal["time", "event", "result"]
    traits: frozenset[Hashable]

    @classmethod
    def of_timing(cls, workflow: str, timing: Schedule) -> TriggerKey:
        """Return the trigger of a timed schedule."""
        when = timing.interval_s if timing.cron is None else timing.cron.as_tuple()
        return cls(workflow, "time", frozenset({("when", when), ("payload", timing.payload)}))

    @classmethod
    def of_event(cls, workflow: str, emitter: Address, topics: tuple[bytes | None, ...]) -> TriggerKey:
        """Return the trigger of a schedule for events or for results."""
        if is_phase_result_log(topics):
            creator, name, phase = topics[LOGGED_TOPIC_COUNT : LOGGED_TOPIC_COUNT + 3]
            return cls(workflow, "result", frozenset({(creator, name), (creator, name, phase)}))
        filters = {(index, topic) for index, topic in enumerate(topics) if topic is not None}
        return cls(workflow, "event", frozenset({emitter, *filters}))

    def resemblance(self, other: TriggerKey) -> int:
        """Return the number of shared traits, or -1 for another kind of trigger."""
        return len(self.traits & other.traits) if self.kind == other.kind else -1


@dataclass(frozen=True, slots=True)
class Declared:
    """A trigger in the project's code."""

    trigger: TriggerKey
    schedule: Address | None
    """The schedule that has its terms, if any."""
    created_at: int = 0
    """The block in which that schedule was created."""
    is_unfinished: bool = False
    """True if that schedule is a successor whose setup was interrupted."""
    has_new_release: bool = False
    """True if the workflow has so far run other code."""


@dataclass(frozen=True, slots=True)
class Undeclared:
    """A schedule whose terms the project does not declare."""

    trigger: TriggerKey
    schedule: Address
    mark: ScheduleMark | None
    held_at: int | None = None
    """The block in which an interrupted run began to replace the schedule, if one did."""
    is_orphaned: bool = False
    """True if the schedule's workflow was removed from the project."""
    has_ended: bool = False
    """True if the schedule was deleted or has used its runs."""

    @property
    def is_held(self) -> bool:
        """True if an interrupted run has begun to replace the schedule."""
        return self.held_at is not None


@dataclass(frozen=True, slots=True)
class Difference:
    """The fate of each undeclared schedule, except those that only end with their removed workflow."""

    replaced: dict[Address, int]
    """The index of the declared trigger that succeeds each schedule."""
    removed: tuple[Address, ...]
    kept: tuple[Address, ...]


def compare(declared: Sequence[Declared], undeclared: Sequence[Undeclared]) -> Difference:
    """Pair the most similar schedules and triggers first, and equally similar ones in their order.

    A run that resumes an interrupted one therefore finds the same pairs.
    """
    pairs = [
        (
            (
                not old.has_ended,
                old.trigger.resemblance(new.trigger),
                old.is_held,
                new.schedule is not None,
                -index,
            ),
            old.schedule,
            index,
        )
        for old in undeclared
        for index, new in enumerate(declared)
        if _lacks_predecessor(new, old) and _may_succeed(new, old)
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


def _lacks_predecessor(new: Declared, old: Undeclared) -> bool:
    """Return True unless the trigger has a schedule that no interrupted run created as this successor."""
    follows_hold = old.held_at is not None and new.created_at >= old.held_at
    return new.schedule is None or new.is_unfinished or follows_hold


def _may_succeed(new: Declared, old: Undeclared) -> bool:
    trigger = new.trigger
    if old.mark is ScheduleMark.MANUAL:
        return False
    if old.is_orphaned:  # The workflow was renamed.
        return (trigger.kind, trigger.traits) == (old.trigger.kind, old.trigger.traits)
    if trigger.workflow != old.trigger.workflow or (old.has_ended and trigger.kind != old.trigger.kind):
        return False
    is_similar = trigger.kind != "time" and trigger.resemblance(old.trigger) > 0
    return _is_claimed(old) or (is_similar and (new.has_new_release or new.is_unfinished))


@dataclass(frozen=True, slots=True)
class Inheritance:
    """The state of a schedule that its trigger's code does not determine. None keeps the successor's default."""

    predecessor: Address
    stop: str = ""
    """Why the successor is paused, as a predicate of the predecessor, or "" if it runs."""
    per_day_wei: int | None = None
    max_gas_price_wei: int | None = None
    runs: int | None = None
    unfinished: ScheduleOverview | None = None
    """The successor, if an interrupted run has created it but not set it up."""
    waits: bool = False
    """True if the successor stays unfinished, because the predecessor acts until the policies list it."""

    def apply(self, defaults: SpendingLimits) -> SpendingLimits:
        """Return the successor's limits."""
        return SpendingLimits(
            defaults.per_day_wei if self.per_day_wei is None else self.per_day_wei,
            defaults.max_gas_price_wei if self.max_gas_price_wei is None else self.max_gas_price_wei,
            defaults.runs if self.runs is None else self.runs,
        )


def inherit(old: ScheduleOverview, history: ScheduleHistory, timing: Schedule | None) -> Inheritance:
    """Return what a schedule passes on. `timing` has the successor's terms, and is None for events."""
    assert old.limits is not None
    limits = old.limits
    settings = [changed for _, changed in history.changes]
    chosen = history.chosen if is_held(limits) else limits
    is_default = is_meant_for_sponsorship(limits) or (
        bool(settings) and settings[0].per_day_wei == limits.per_day_wei
    )
    # A paused successor is created without runs, so the first number is the one that the code declared.
    declared_runs = next((setting.runs for setting in settings if setting.runs), None)
    keeps_runs = timing is not None and old.is_timed and timing.runs == declared_runs
    inherited = Inheritance(
        old.schedule,
        "is paused" if old.is_paused else "",
        None if is_default else limits.per_day_wei,
        None if chosen is None else chosen.max_gas_price_wei,
        limits.runs if keeps_runs and 0 < limits.runs < UNLIMITED_RUNS else None,
    )
    if not limits.runs and history.chosen is not None and not history.chosen.runs:
        return replace(inherited, stop="was deleted")
    return replace(inherited, stop="has used all its runs") if not limits.runs and keeps_runs else inherited
