"""Plans the end of the schedules that a project no longer declares.

A schedule counts events from the block of its creation, and an ended schedule starts none. Creating a successor first
would therefore start some events twice, and ending the old schedule first would lose some. Instead, the old schedule is
put on hold, its successor is created, the creator starts the events from before that block, and the old schedule ends.
A Safe's batch is one transaction, so it needs no hold.
If another account must list the successor in a policy, all this waits for that, and the successor starts nothing.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import assert_never

from hourglass.chain.contracts.schedule_marks import ScheduleMark
from hourglass.common.terminal_text import Line, WarningLine
from hourglass.extensions.schedules.contracts.port import (
    HELD_GAS_PRICE_WEI,
    ScheduleOverview,
    SpendingLimits,
    is_held,
)
from hourglass.operations.cancelling import cancel_if_running
from hourglass.operations.closing.stopping import plan_schedule_end
from hourglass.operations.declared.pending_events import MAX_STARTS, start_pending_events
from hourglass.operations.declared.plan import Plan, Step
from hourglass.operations.declared.starter_listings import StarterListings
from hourglass.operations.declared.successors import find_successor, inherit_funding, plan_successor
from hourglass.operations.declared.trigger_diff import Inheritance, inherit
from hourglass.operations.declared.triggers import (
    OldSchedule,
    TriggerChanges,
    TriggerRule,
    describe_payload,
)
from hourglass.operations.releases.handover import StreamMover
from hourglass.operations.safe_mode import is_for_safe
from hourglass.operations.schedules.account import ScheduleAccount
from hourglass.operations.schedules.creating import WorkflowStartRules
from hourglass.operations.schedules.limit_options import parse_sponsored_limits
from hourglass.workflow.authoring.start_rules import schedule_kind_of
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.watching import starts_by_watching
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import ScheduleKind


@dataclass(slots=True)
class ReplacementPlanner:
    """Adds the steps that precede and follow the creation of a project's schedules."""

    plan: Plan
    account: ScheduleAccount
    changes: TriggerChanges
    versions: Mapping[str, RegisteredWorkflow]
    """The version that each of the project's workflows has or will have."""
    creates_all: bool
    """True if other steps create every missing schedule. Otherwise a successor gets the funding of the old schedule."""
    starts_streams: bool
    """True if other steps start the stream of a new schedule."""
    _ending: list[OldSchedule] = field(default_factory=list)
    _listings: StarterListings = field(init=False)

    def __post_init__(self) -> None:
        self._listings = StarterListings(self.plan, self.account, self.changes, self.creates_all)

    @property
    def _chain_id(self) -> int:
        return self.account.chain.chain_id

    async def add_first_steps(self) -> None:
        """Choose the schedules to end, their holds and what they pass on. Raises ConfigError or ChainError."""
        plan = self.plan
        changes = self.changes
        self._ending = [old for old in changes.ending if not await self._listings.is_needed_by_policy(old)]
        plan.ending.update(old.overview.schedule for old in self._ending)
        plan.ending.update(overview.schedule for overview in changes.orphaned)
        acting = self._find_acting()
        for rule in changes.rules:
            inheritance = self._find_inheritance(rule)
            is_stopped = inheritance is not None and bool(inheritance.stop)
            # A trigger that was split has one successor, but every part can share events with it.
            waits_for = acting.get(rule.workflow) if rule.is_new and not is_stopped else None
            self._record_inheritance(rule, inheritance, waits_for)
            if rule.existing is not None:
                self._record_existing(rule, rule.existing, is_stopped)
            else:
                self._record_missing(rule, is_stopped)
        plan.notes += [
            _describe_kept(old) for old in changes.kept if old.overview.is_active or old.is_surplus
        ]
        for old in self._ending:
            if old.successor is not None and old.successor.is_new:
                await self._plan_hold(old, old.successor)

    def _find_acting(self) -> dict[str, Address]:
        """Return, by workflow, an old schedule that keeps starting executions because a policy still needs it."""
        return {
            old.overview.workflow: old.overview.schedule
            for old in self.changes.ending
            if old not in self._ending and not is_held(old.overview.limits)
        }

    def _record_inheritance(
        self, rule: TriggerRule, inheritance: Inheritance | None, waits_for: Address | None
    ) -> None:
        """Record how the rule's schedule is set up. It starts nothing while the schedule `waits_for` runs."""
        unfinished = rule.existing if rule.history.is_unfinished else None
        if inheritance is None and unfinished is not None:
            inheritance = Inheritance(unfinished.schedule)
        if inheritance is None and waits_for is not None:
            inheritance = Inheritance(rule.schedule or waits_for)
        if inheritance is not None:
            waits = waits_for is not None
            self.plan.inheritances[rule.key] = replace(inheritance, unfinished=unfinished, waits=waits)

    def _record_existing(self, rule: TriggerRule, existing: ScheduleOverview, is_stopped: bool) -> None:
        """Count the rule's schedule among the workflow's starters if it runs, or will once it is set up."""
        self._note_differences(rule, existing)
        if existing.is_active or (rule.history.is_unfinished and not is_stopped):
            self.plan.starters[rule.workflow].existing.add(existing.schedule)

    def _record_missing(self, rule: TriggerRule, is_stopped: bool) -> None:
        """Count the rule's future schedule among the workflow's starters, or note that nothing creates it."""
        plan = self.plan
        is_successor = any(old.successor == rule for old in self.changes.ending)
        if not self.creates_all and not is_successor:
            plan.unscheduled.add(rule.workflow)
            plan.notes.append(
                f"→ {rule.workflow} declares schedules. To create them, publish with --deposit ETHER, or "
                "declare `funding.deposit`."
            )
            return
        if is_stopped:
            return
        plan.starters[rule.workflow].planned.append(f"the new schedule ({rule.label})")
        if rule.timing is not None:
            plan.new_timings.setdefault(rule.workflow, []).append(rule.timing)

    async def _plan_hold(self, old: OldSchedule, successor: TriggerRule) -> None:
        """Prepare the hold that precedes the successor's creation. Raises ConfigError if that would be refused."""
        # A successor that is refused later would leave the old schedule on hold.
        creator = await inherit_funding(self.account, old, successor)
        await creator.check(WorkflowStartRules.declaring(successor.start))
        # The hold also lets a later run find the successor, so a paused schedule gets one too.
        if is_held(old.overview.limits) or is_for_safe():
            return
        address = old.overview.schedule
        text = f"Put the schedule {address} of {old.overview.workflow} on hold until its successor exists."
        # The gas price keeps the schedule from starting anything, without losing its events.
        hold = partial(_set_gas_price, self.account, address, HELD_GAS_PRICE_WEI)
        self.plan.holds[successor.key] = Step(self._chain_id, text, hold)

    def _find_inheritance(self, rule: TriggerRule) -> Inheritance | None:
        changes = self.changes
        if old := next((ending for ending in changes.ending if ending.successor is rule), None):
            return inherit(old.overview, old.history, rule.timing)
        if not rule.is_new:
            return None
        # An unmarked schedule is not claimed, but an edit must not resume the service that it has paused.
        others = [
            other for other in (*changes.kept, *changes.ending) if other.overview.workflow == rule.workflow
        ]
        overviews = [other.overview for other in others]
        overviews += [
            peer.existing for peer in changes.rules if peer.workflow == rule.workflow and peer.existing
        ]
        paused = [other.overview for other in others if other.mark is None and other.overview.is_paused]
        if paused and not any(overview.is_active for overview in overviews):
            return Inheritance(paused[-1].schedule, "is paused")
        return None

    def _stays_paused(self, rule: TriggerRule) -> bool:
        inheritance = self.plan.inheritances.get(rule.key)
        return inheritance is not None and (inheritance.waits or bool(inheritance.stop))

    async def add_last_steps(self) -> None:
        """Add the steps that follow the creation and sponsorship of the new schedules. Raises ChainError."""
        plan = self.plan
        for old in self.changes.ending:
            if old.successor is not None and not self.creates_all:
                await plan_successor(
                    plan, self.account, old, old.successor, self.versions[old.successor.workflow]
                )
        for old in self._ending:
            if old.successor is not None and not plan.inheritances[old.successor.key].waits:
                await self._plan_transition(old, old.successor)
            if old.overview.workflow in self.versions:
                await self._plan_stream_end(old)
            elif not old.has_ended:
                continue  # It ends with its workflow.
            step = plan_schedule_end(self.account, old.overview)
            reason = " Another schedule has the same terms." if old.is_surplus else ""
            end = partial(self._end, old, step)
            plan.steps.append(replace(step, description=step.description + reason, apply=end))
        for rule in self.changes.rules:
            is_planned = self.creates_all or any(old.successor is rule for old in self.changes.ending)
            if rule.history.is_unfinished and not is_planned:
                plan.unscheduled.add(rule.workflow)
            elif rule.existing is not None and is_held(rule.existing.limits) and not rule.is_new:
                address = rule.existing.schedule
                text = f"End the hold on the schedule {address}, which {rule.workflow} declares again."
                plan.steps.append(
                    Step(self._chain_id, text, partial(end_hold, self.account, address, rule.history.chosen))
                )

    async def _end(self, old: OldSchedule, step: Step) -> None:
        """End the old schedule once its successor is listed, and record where its watchers move."""
        if not await self._listings.hand_over(old):
            return
        rule = old.successor
        if rule is not None and await self._moves_watchers(old, rule):
            self.plan.successors[old.overview.schedule] = await find_successor(self.account, rule)
        assert step.apply is not None
        await step.apply()

    async def _moves_watchers(self, old: OldSchedule, rule: TriggerRule) -> bool:
        """Return True if a successor with another payload watches at once. One with the same payload is found by it."""
        if old.timing is None or rule.timing is None or old.timing.payload == rule.timing.payload:
            return False
        if self._stays_paused(rule) or not starts_by_watching(self.versions[rule.workflow].definition):
            return False
        now = (await self.account.chain.head()).timestamp
        return old.overview.workflow == rule.workflow and rule.timing.first_at <= now

    def _note_differences(self, rule: TriggerRule, existing: ScheduleOverview) -> None:
        """Note a schedule that its owner has stopped, which stays so, or that has too many runs."""
        if not existing.is_active and not rule.is_new:
            state = "has ended"
            command = "create"
            if existing.is_paused:
                state = "is paused"
                command = f"resume {existing.schedule}"
            self.plan.warn(
                f"Schedule {existing.schedule} of {rule.workflow} {state}, and is not replaced, so its trigger "
                f"starts nothing. To continue, use `hourglass schedule {command}`."
            )
        # The chain has only the runs that remain, so a higher `runs` cannot be told from runs that were used.
        if rule.timing is not None and existing.limits and rule.timing.runs < existing.limits.runs:
            self.plan.warn(
                f"Schedule {existing.schedule} has more runs left than {rule.workflow} declares. To change that, "
                f"run `hourglass schedule limit {existing.schedule} --runs {rule.timing.runs}`."
            )

    async def _plan_transition(self, old: OldSchedule, rule: TriggerRule) -> None:
        """Plan the starts that would otherwise fall between a schedule and its successor."""
        kind = schedule_kind_of(rule.start)
        match kind:
            case ScheduleKind.TIMED:
                await self._plan_stream_start(old, rule)
            case ScheduleKind.EVENT:
                self._plan_pending_events(old.overview, rule)
            case _:
                assert_never(kind)

    def _plan_pending_events(self, overview: ScheduleOverview, rule: TriggerRule) -> None:
        """Plan the starts of the old schedule's events that precede its successor."""
        awaits = overview.awaits
        if awaits is None or not overview.is_active:
            return
        if is_for_safe():
            self.plan.warn(
                f"An event of schedule {overview.schedule} that has no execution when the Safe executes the "
                "batch gets none. Execute the batch while no event is waiting."
            )
            return
        account = self.account

        async def start_events() -> None:
            successor = await account.schedules.get_overview(await find_successor(account, rule))
            assert successor.awaits is not None
            await start_pending_events(account, awaits, successor.awaits)

        text = (
            f"Start up to {MAX_STARTS} events of the schedule {overview.schedule} that precede its successor, "
            "match the new trigger and have no execution."
        )
        self.plan.steps.append(Step(self._chain_id, text, start_events))

    async def _plan_stream_start(self, old: OldSchedule, rule: TriggerRule) -> None:
        """Plan the start of a timer's stream, if none would run until the timer's next occurrence."""
        if rule.timing is None or self.starts_streams or not await self._loses_stream(old, rule):
            return

        async def start_stream() -> None:
            await self.account.send_owner_call(await find_successor(self.account, rule), "startNow")

        payload = describe_payload(rule.timing.payload)
        text = f"Start the stream of {rule.workflow} with {payload}, once, through its new schedule."
        self.plan.steps.append(Step(self._chain_id, text, start_stream))

    async def _loses_stream(self, old: OldSchedule, rule: TriggerRule) -> bool:
        """Return True if the old schedule's stream is cancelled, and no other would run until the next occurrence."""
        account = self.account
        timing = rule.timing
        if old.timing is None or timing is None or timing.first_at or self._stays_paused(rule):
            return False
        if (old.overview.workflow, old.timing.payload) == (rule.workflow, timing.payload):
            return False
        if not self.versions[rule.workflow].definition.has_only_streams:
            return False

        async def is_serving(name: str, payload: bytes) -> bool:
            latest = await account.chain.latest_workflow(account.address, name)
            return latest is not None and await StreamMover(account, latest).is_serving(payload)

        was_served = await is_serving(old.overview.workflow, old.timing.payload)
        return was_served and not await is_serving(rule.workflow, timing.payload)

    async def _plan_stream_end(self, old: OldSchedule) -> None:
        """Plan the cancellation of the streams whose payload no other schedule has."""
        account = self.account
        name = old.overview.workflow
        others = [rule.timing for rule in self.changes.rules if rule.workflow == name]
        others += [kept.timing for kept in self.changes.kept if kept.overview.workflow == name]
        if old.timing is None or any(other and other.payload == old.timing.payload for other in others):
            return
        latest = await account.chain.latest_workflow(account.address, name)
        streams = [
            stream.start.execution_id
            for stream in ([] if latest is None else await StreamMover(account, latest).list_running())
            if stream.start.payload == old.timing.payload
            and stream.starter != "other"
            and stream.version.definition.has_only_streams
            and stream.start.execution_id not in self.plan.dropped
        ]

        async def cancel_streams() -> None:
            for execution_id in streams:
                await cancel_if_running(account, execution_id)

        if streams:
            self.plan.dropped.update(streams)
            text = f"Cancel the running streams of {name} that have {describe_payload(old.timing.payload)}."
            self.plan.steps.append(Step(self._chain_id, text, cancel_streams, cancels=True))


def _describe_kept(old: OldSchedule) -> Line:
    overview = old.overview
    subject = f"Schedule {overview.schedule} of {overview.workflow} ({overview.starts})"
    remedy = f"To end it, run `hourglass schedule delete {overview.schedule}`."
    if old.is_surplus:
        return WarningLine(
            f"{subject} has the same terms as another schedule. While both run, one event or occurrence acts "
            f"twice. {remedy}"
        )
    if old.mark is ScheduleMark.MANUAL:
        return f"{subject} was made by hand, and keeps running."
    return WarningLine(
        f"{subject} is not declared in this release, and keeps starting its code. Together with a declared "
        "schedule, it can make one event or occurrence act twice. The chain does not show whether it was made by "
        f"hand. {remedy}"
    )


async def end_hold(account: ScheduleAccount, schedule: Address, chosen: SpendingLimits | None) -> None:
    """Restore the gas price limit that the owner had chosen, or else the default. Raises ChainError."""
    # An earlier step may have set a declared limit.
    if is_held(await account.schedules.limits(schedule)):
        wei = (chosen or parse_sponsored_limits(account.network)).max_gas_price_wei
        await _set_gas_price(account, schedule, wei)


async def _set_gas_price(account: ScheduleAccount, schedule: Address, wei: int) -> None:
    limits = replace(await account.schedules.limits(schedule), max_gas_price_wei=wei)
    await account.send_owner_call(schedule, "setLimits", limits.as_tuple())
