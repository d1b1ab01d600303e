"""Creates the schedule of one declared trigger, with the settings that it inherits.

The factory cannot create a paused schedule, so such a successor is created without runs, which nobody can start. Every
successor that inherits a setting is created on hold with its declaration's limits, and gets its own limits last. Its
logs therefore show the next edit what was declared, and show the next run whether this one was interrupted.
A successor that waits for its listing stays in that state. Resuming it then sets the block from which its events count.
"""

from dataclasses import dataclass, replace

from hourglass.extensions.schedules.contracts.port import HELD_GAS_PRICE_WEI, ScheduleOverview, SpendingLimits
from hourglass.operations.declared.plan import Plan
from hourglass.operations.declared.trigger_diff import Inheritance
from hourglass.operations.schedules.creating import CreatedSchedule, ScheduleCreator, WorkflowStartRules
from hourglass.workflow.authoring.start_rules import StartRule, timing_of
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.schedules.terms import UNLIMITED_RUNS


@dataclass(frozen=True, slots=True)
class NewSchedule:
    """A schedule that a plan creates, or whose creation it finishes."""

    creator: ScheduleCreator
    version: RegisteredWorkflow
    rule: StartRule
    defaults: SpendingLimits
    """The limits of a schedule without a predecessor."""
    limits: SpendingLimits
    inheritance: Inheritance | None

    @classmethod
    async def prepare(
        cls, plan: Plan, creator: ScheduleCreator, version: RegisteredWorkflow, rule: StartRule
    ) -> NewSchedule:
        """Choose the limits, and add the hold on the predecessor, which the creation must follow. Raises ChainError."""
        key = (creator.workflow, rule)
        timing = timing_of(rule)
        defaults = await creator.fit_limits(version, timing)
        per_day_wei = plan.daily_limits.setdefault((key, creator.limits), defaults.per_day_wei)
        inheritance = plan.inheritances.get(key)
        if inheritance and inheritance.unfinished and inheritance.unfinished.limits:
            per_day_wei = inheritance.unfinished.limits.per_day_wei
        defaults = replace(defaults, per_day_wei=per_day_wei, runs=timing.runs if timing else UNLIMITED_RUNS)
        if (hold := plan.holds.pop(key, None)) is not None:
            plan.steps.append(hold)
        limits = inheritance.apply(defaults) if inheritance else defaults
        return cls(creator, version, rule, defaults, limits, inheritance)

    @property
    def is_paused(self) -> bool:
        """True if the schedule must not start anything yet."""
        return self.waits or (self.inheritance is not None and bool(self.inheritance.stop))

    @property
    def waits(self) -> bool:
        """True if a later run must finish the schedule."""
        return self.inheritance is not None and self.inheritance.waits

    @property
    def unfinished(self) -> ScheduleOverview | None:
        """The schedule, if it exists already."""
        return None if self.inheritance is None else self.inheritance.unfinished

    def describe_runs(self) -> str:
        """Return a clause about a limited number of runs, which falls while the predecessor runs, or ""."""
        runs = self.limits.runs
        if runs == UNLIMITED_RUNS:
            return ""
        is_rest = self.inheritance is not None and self.inheritance.runs is not None
        return f", for {runs:,} {'remaining ' * is_rest}run{'s' * (runs != 1)}"

    def describe_pause(self) -> str:
        """Return the sentences that announce a paused schedule, after a space, or ""."""
        if self.inheritance is None or not self.inheritance.stop:
            return " It starts nothing until it is listed and you publish again." if self.waits else ""
        return (
            f" It is paused and starts nothing, because the schedule {self.inheritance.predecessor} "
            f"{self.inheritance.stop}. `hourglass schedule resume` starts it."
        )

    def describe_finish(self) -> str:
        """Return the step for a schedule that exists already."""
        assert self.unfinished is not None
        return (
            f"Finish setting up the schedule {self.unfinished.schedule} of {self.creator.workflow}"
            f"{self.describe_runs()}.{self.describe_pause()}"
        )

    async def apply(self, renewal_wei: int = 0) -> CreatedSchedule:
        """Create the schedule unless it exists, and set it up. Raises ConfigError or ChainError."""
        account = self.creator.account
        limits = self.limits
        inheritance = self.inheritance
        starts = WorkflowStartRules.declaring(self.rule)
        if inheritance is not None and inheritance.runs is not None:
            # An occurrence can start between the plan and the hold.
            limits = replace(limits, runs=(await account.schedules.limits(inheritance.predecessor)).runs)
        creator = replace(self.creator, limits=limits, has_default_limit=False)
        if limits == self.defaults and not self.is_paused and self.unfinished is None:
            return (await creator.create(starts, renewal_deposit_wei=renewal_wei))[0]
        held = replace(self.defaults, max_gas_price_wei=HELD_GAS_PRICE_WEI)
        # Without a daily limit either, the schedule would count as closed.
        stopped = replace(held, per_day_wei=held.per_day_wei or 1, runs=0)
        creator = replace(
            creator,
            initial_limits=stopped if self.is_paused else held,
            is_declared=creator.is_declared or self.unfinished is not None,
        )
        (created,) = await creator.create(starts, renewal_deposit_wei=renewal_wei)
        address = created.address
        overview = created.overview
        lacks_runs = overview.limits is not None and not overview.limits.runs
        # An owner who resumed it early has set a block from which the predecessor started events too.
        if (self.is_paused or lacks_runs) and not overview.is_paused:
            await account.send_owner_call(address, "setPaused", True)
        if not self.waits:
            if lacks_runs and (not self.is_paused or limits.runs != held.runs):
                await account.send_owner_call(address, "setLimits", held.as_tuple())
            if not self.is_paused and (lacks_runs or overview.is_paused):
                await account.send_owner_call(address, "setPaused", False)
            await account.send_owner_call(address, "setLimits", limits.as_tuple())
        latest = await account.schedules.get_overview(address)
        return replace(created, overview=replace(latest, starts=overview.starts))
