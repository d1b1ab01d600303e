"""Reads the creator's schedules, and matches them with the triggers that a project declares."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple, assert_never

from hourglass.chain.contracts.schedule_marks import ScheduleMark
from hourglass.extensions.schedules.contracts.event_names import describe_filter
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, SpendingLimits, is_held
from hourglass.operations.declared.trigger_diff import Declared, TriggerKey, Undeclared, compare
from hourglass.operations.schedules.account import ScheduleAccount
from hourglass.operations.schedules.creating import ScheduleCreator, WorkflowStartRules
from hourglass.operations.schedules.history import ScheduleHistory, read_schedule_history
from hourglass.operations.schedules.owned import has_ended
from hourglass.operations.schedules.reusable import by_preference, can_start, list_own_schedules
from hourglass.workflow.authoring.start_rules import MinimumAmountEvent, StartRule, timing_of
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.durations import exact_duration
from hourglass.workflow.encoding.topics import from_stored_filter
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import Schedule, ScheduleKind
from hourglass.workflow.starting_event import AwaitedResult


@dataclass(frozen=True, slots=True)
class TriggerRule:
    """One declared trigger."""

    workflow: str
    start: StartRule
    existing: ScheduleOverview | None
    history: ScheduleHistory = field(default_factory=ScheduleHistory)
    """The record of the existing schedule, which is read only if an interrupted run has left a hold."""

    @property
    def key(self) -> tuple[str, StartRule]:
        """The rule's identity in a plan."""
        return self.workflow, self.start

    @property
    def label(self) -> str:
        """The rule's terms, as a plan shows them."""
        return describe_start_rule(self.start)

    @property
    def is_new(self) -> bool:
        """True if the schedule is missing, or has not been set up."""
        return self.existing is None or self.history.is_unfinished

    @property
    def schedule(self) -> Address | None:
        """The address of the existing schedule."""
        return None if self.existing is None else self.existing.schedule

    @property
    def timing(self) -> Schedule | None:
        """The terms of a timed trigger."""
        return timing_of(self.start)


@dataclass(frozen=True, slots=True)
class OldSchedule:
    """A schedule whose terms the project does not declare, or that repeats the schedule of a declared trigger."""

    overview: ScheduleOverview
    """Its `starts` describes all terms."""
    timing: Schedule | None
    history: ScheduleHistory
    successor: TriggerRule | None = None
    is_surplus: bool = False
    """True if another schedule with the same terms serves the trigger."""

    @property
    def mark(self) -> ScheduleMark | None:
        """The origin that the schedule's creation records."""
        return self.history.mark

    @property
    def has_ended(self) -> bool:
        """True if the schedule can start nothing more."""
        return has_ended(self.overview)


@dataclass(frozen=True, slots=True)
class TriggerChanges:
    """The difference between a project's triggers and the creator's schedules."""

    rules: list[TriggerRule]
    ending: list[OldSchedule]
    """The schedules that are replaced or surplus, or whose trigger was removed."""
    kept: list[OldSchedule]
    """The undeclared schedules that the project may never have declared."""
    orphaned: list[ScheduleOverview]
    """The schedules of removed workflows."""


class _Matching(NamedTuple):
    """The declared triggers, with the schedules that have their terms."""

    rules: list[TriggerRule]
    surplus: list[OldSchedule]
    """The schedules that have a trigger's terms and have not ended, although another schedule serves it."""
    unmatched: list[ScheduleOverview]
    """The schedules whose terms no trigger has."""


async def read_trigger_changes(
    account: ScheduleAccount,
    starts: Mapping[str, WorkflowStartRules],
    removed: Collection[str],
    *,
    changed: Collection[str],
    reuses_idle: bool,
    follows_ended: bool,
) -> TriggerChanges:
    """Compare the triggers of each workflow with the account's schedules. Raises ConfigError or ChainError.

    Args:
        account: The creator.
        starts: The triggers of each of the project's workflows.
        removed: The workflows that the project no longer lists.
        changed: The workflows that get another release.
        reuses_idle: Whether a schedule that has ended or has no funds still serves its trigger. A paused one does.
        follows_ended: Whether a declared schedule without runs counts as the predecessor of an edited trigger.
    """
    owned = [
        overview
        for overview in await list_own_schedules(account, account.address)
        if overview.workflow in starts or overview.workflow in removed
    ]
    rules, surplus, unmatched = await _match_declared(account, starts, owned, reuses_idle)
    extras = await _read_undeclared(account, unmatched, follows_ended)
    candidates = {old.overview.schedule: old for old in extras if _may_precede(old, extras, removed)}
    difference = compare(
        [_as_declared(account, rule, rule.workflow in changed) for rule in rules],
        [_as_undeclared(old, old.overview.workflow in removed) for old in candidates.values()],
    )
    ending = [
        replace(candidates[address], successor=rules[index]) for address, index in difference.replaced.items()
    ]
    ending += [candidates[address] for address in difference.removed]
    kept = [candidates[address] for address in difference.kept]
    uncompared = [
        old for old in extras if old.overview.schedule not in candidates and old.overview.workflow in starts
    ]
    for old in (*surplus, *uncompared):
        if old.mark is ScheduleMark.DECLARED:
            ending.append(old)
        else:
            kept.append(old)
    orphaned = [old.overview for old in extras if old.overview.workflow in removed]
    return TriggerChanges(rules, ending, kept, orphaned)


async def _match_declared(
    account: ScheduleAccount,
    starts: Mapping[str, WorkflowStartRules],
    owned: Sequence[ScheduleOverview],
    reuses_idle: bool,
) -> _Matching:
    """Choose the schedule that serves each declared trigger, if there is one."""
    was_interrupted = any(is_held(overview.limits) for overview in owned)
    rules = list[TriggerRule]()
    matched = set[Address]()
    surplus = list[OldSchedule]()
    for name, declared in starts.items():
        for start in declared.distinct().rules:
            same = by_preference(await find_same(account, name, start, owned))
            rule = TriggerRule(name, start, _choose_serving(same, reuses_idle))
            if rule.schedule is not None and was_interrupted:
                rule = replace(rule, history=await read_schedule_history(account.schedules, rule.schedule))
            # Two rules can differ only in what a schedule does not record, and then share one.
            surplus += await _read_surplus(account, same, {*matched, rule.schedule})
            matched.update(overview.schedule for overview in same)
            rules.append(rule)
    serving = {rule.schedule for rule in rules}
    return _Matching(
        rules,
        [old for old in surplus if old.overview.schedule not in serving],
        [overview for overview in owned if overview.schedule not in matched],
    )


def _choose_serving(same: Sequence[ScheduleOverview], reuses_idle: bool) -> ScheduleOverview | None:
    """Return the first of these schedules that serves their trigger, or None if it needs a new one."""
    return next((overview for overview in same if reuses_idle or _will_serve(overview)), None)


async def _read_surplus(
    account: ScheduleAccount, same: Sequence[ScheduleOverview], assigned: Collection[Address | None]
) -> list[OldSchedule]:
    """Return the schedules with one trigger's terms that have not ended, and are not accounted for yet."""
    return [
        replace(await _read_old(account, overview), is_surplus=True)
        for overview in same
        if overview.schedule not in assigned and not has_ended(overview)
    ]


def _will_serve(overview: ScheduleOverview) -> bool:
    is_waiting = overview.is_paused and not has_ended(overview)
    return can_start(overview) or is_waiting or is_held(overview.limits)


async def _read_undeclared(
    account: ScheduleAccount, schedules: Sequence[ScheduleOverview], follows_ended: bool
) -> list[OldSchedule]:
    """Return the schedules that have not ended, and the declared ones without runs that still matter."""
    undeclared = []
    for overview in schedules:
        has_runs = overview.limits is None or overview.limits.runs > 0
        if not has_ended(overview):
            undeclared.append(await _read_old(account, overview))
        elif not has_runs and (follows_ended or is_held(overview.limits)):
            old = await _read_old(account, overview)
            undeclared += [old] if old.mark is ScheduleMark.DECLARED else []
    return undeclared


def _may_precede(old: OldSchedule, others: Sequence[OldSchedule], removed: Collection[str]) -> bool:
    """Return False for a schedule from which no trigger can just have been edited."""
    overview = old.overview
    if old.history.is_unfinished and old.mark is ScheduleMark.DECLARED:
        return False
    if old.has_ended:  # Its owner may have created it again.
        terms = overview.workflow, overview.starts
        return all(
            other.has_ended or (other.overview.workflow, other.overview.starts) != terms for other in others
        )
    # Earlier releases advised pausing the schedule of an edited trigger.
    return old.mark is not None or not overview.is_paused or overview.workflow in removed


async def find_same(
    account: ScheduleAccount, workflow: str, rule: StartRule, owned: Collection[ScheduleOverview]
) -> list[ScheduleOverview]:
    """Return the schedules that have the terms of a rule. Raises ConfigError or ChainError."""
    # The amounts are not part of the comparison.
    creator = ScheduleCreator(account, account.address, workflow, SpendingLimits(1, 1), 0)
    return [own for own in owned if own.workflow == workflow and await creator.has_terms_of(own, rule)]


def describe_start_rule(rule: StartRule) -> str:
    """Return the terms of a rule that its schedule cannot change."""
    match rule:
        case Schedule():
            return _describe_timing(rule)
        case ChainEvent():
            at_least = rule.at_least if isinstance(rule, MinimumAmountEvent) else 0
            conditions = describe_filter(from_stored_filter(rule.topics), at_least)
            return f"for events of {rule.emitter}, {conditions}"
        case AwaitedResult():
            label = f"after {rule.workflow}: {rule.phase}"
            if rule.policy is not None:
                label += f", under policy {rule.policy}"
            if rule.payload is not None:
                label += f", {describe_payload(rule.payload)}"
            return label
        case _:
            assert_never(rule)


def describe_payload(payload: bytes) -> str:
    """Return a payload as a noun phrase."""
    return f"the payload 0x{payload.hex()}" if payload else "an empty payload"


def _describe_timing(timing: Schedule) -> str:
    text = f"every {timing.when}, {describe_payload(timing.payload)}, overlap {timing.overlap.name.lower()}"
    text += f", catch_up {timing.catch_up_s} s" if timing.catch_up_s else ""
    return text + (f", ends at {timing.ends_at} (Unix time)" if timing.ends_at else "")


async def _read_old(account: ScheduleAccount, overview: ScheduleOverview) -> OldSchedule:
    overview = await account.schedules.add_trigger_names(overview)
    timing: Schedule | None
    match overview.kind:
        case ScheduleKind.TIMED:
            timing = await account.schedules.timing(overview.schedule)
            when = exact_duration(timing.interval_s) if timing.interval_s else timing.when
            label = _describe_timing(replace(timing, when=when))
        case ScheduleKind.EVENT:
            assert overview.awaits is not None
            timing = None
            conditions = describe_filter(overview.awaits.topics, overview.awaits.at_least)
            label = ", ".join(filter(None, (overview.starts, conditions)))
        case _:
            assert_never(overview.kind)
    history = await read_schedule_history(account.schedules, overview.schedule)
    return OldSchedule(replace(overview, starts=label), timing, history)


def _trigger_of(account: ScheduleAccount, rule: TriggerRule) -> TriggerKey:
    match rule.start:
        case Schedule():
            return TriggerKey.of_timing(rule.workflow, rule.start)
        case ChainEvent(emitter, topics):
            return TriggerKey.of_event(rule.workflow, emitter, from_stored_filter(topics))
        case AwaitedResult():
            event = rule.start.event(account.address, account.chain.state_machine)
            return TriggerKey.of_event(rule.workflow, event.emitter, from_stored_filter(event.topics))
        case _:
            assert_never(rule.start)


def _as_declared(account: ScheduleAccount, rule: TriggerRule, is_changed: bool) -> Declared:
    history = rule.history
    return Declared(
        _trigger_of(account, rule), rule.schedule, history.created_at, history.is_unfinished, is_changed
    )


def _as_undeclared(old: OldSchedule, is_orphaned: bool) -> Undeclared:
    overview = old.overview
    match overview.kind:
        case ScheduleKind.TIMED:
            assert old.timing is not None
            trigger = TriggerKey.of_timing(overview.workflow, old.timing)
        case ScheduleKind.EVENT:
            assert overview.awaits is not None
            trigger = TriggerKey.of_event(overview.workflow, overview.awaits.emitter, overview.awaits.topics)
        case _:
            assert_never(overview.kind)
    held_at = old.history.held_at if is_held(overview.limits) else None
    return Undeclared(trigger, overview.schedule, old.mark, held_at, is_orphaned, old.has_ended)
