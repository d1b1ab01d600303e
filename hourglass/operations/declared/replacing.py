"""Plans the end of the schedules that a project no longer declares.

A schedule counts events from the block of its creation, and an ended schedule starts none. Creating a successor first
would therefore start some events twice, and ending the old schedule first would lose some. Instead, the old schedule is
put on hold, its successor is created, the creator starts the events from before that block, and the old schedule ends.
A Safe's batch is one transaction, so it needs no hold.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from hourglass.chain.contracts.schedule_marks import ScheduleMark
from hourglass.chain.fees.tokens import ETHER
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.extensions.schedules.contracts.holds import HELD_GAS_PRICE_WEI, is_held
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, SpendingLimits
from hourglass.operations.cancelling import cancel_if_running
from hourglass.operations.closing.stopping import plan_schedule_end
from hourglass.operations.declared.creation import Creation
from hourglass.operations.declared.inheritance import Inheritance, inherit
from hourglass.operations.declared.pending_events import MAX_STARTS, start_pending_events
from hourglass.operations.declared.plan import Plan, Step, describe_limits
from hourglass.operations.declared.triggers import (
    OldSchedule,
    Rule,
    TriggerChanges,
    describe_payload,
    find_same,
)
from hourglass.operations.pay.credit import find_reachable_vaults
from hourglass.operations.policies.causes import objection_to_starter
from hourglass.operations.policies.starters import allow_in_policies, find_workflow_policies
from hourglass.operations.releases.handover import StreamMover
from hourglass.operations.safe_mode import is_for_safe
from hourglass.operations.schedules.account import ScheduleAccount, read_funds
from hourglass.operations.schedules.creating import (
    ScheduleCreator,
    list_own_schedules,
    parse_sponsored_limits,
)
from hourglass.operations.schedules.funding import find_fee_token, find_funding_warnings
from hourglass.operations.schedules.sponsoring import find_sponsoring_vault, sponsor
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.watching import starts_by_watching
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import UNLIMITED_RUNS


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
    _listed: set[Address] = field(default_factory=set)
    """The old schedules that one of the creator's own policies lists."""
    _listings: dict[Address, Step] = field(default_factory=dict)
    """The step for each existing successor that such a policy does not list yet."""

    @property
    def _chain_id(self) -> int:
        return self.account.chain.chain_id

    async def add_first_steps(self) -> None:
        """Choose the schedules to end, their holds and what they pass on. Raises ConfigError or ChainError."""
        plan, changes = self.plan, self.changes
        self._ending = [old for old in changes.ending if not await self._is_needed_by_policy(old)]
        plan.ending.update(old.overview.schedule for old in self._ending)
        plan.ending.update(overview.schedule for overview in changes.orphaned)
        successors = [old.successor for old in changes.ending]
        for rule in changes.rules:
            if (inheritance := self._find_inheritance(rule)) is not None:
                unfinished = rule.existing if rule.history.is_unfinished else None
                plan.inheritances[rule.key] = replace(inheritance, unfinished=unfinished)
            if rule.existing is not None:
                self._note_other_runs(rule, rule.existing)
            elif not self.creates_all and rule not in successors:
                plan.notes.append(
                    f"→ {rule.workflow} declares schedules. To create them, publish with --deposit ETHER, or "
                    "declare `funding.deposit`."
                )
            elif rule.timing is not None and not self._stays_paused(rule):
                plan.new_timings.setdefault(rule.workflow, []).append(rule.timing)
        plan.notes += [
            _describe_kept(old) for old in changes.kept if old.overview.is_active or old.is_surplus
        ]
        for old in self._ending:
            if (successor := old.successor) is None or successor.existing is not None:
                continue
            # A successor that is refused later would leave the old schedule on hold.
            await (await self._inherit(old, successor)).check(successor.starts)
            address = old.overview.schedule
            # The hold also lets a later run find the successor, so a paused schedule gets one too.
            if not is_held(old.overview.limits) and not is_for_safe():
                text = f"Put the schedule {address} of {old.overview.workflow} on hold until its successor exists."
                plan.holds[successor.key] = Step(self._chain_id, text, partial(self._hold, address))

    def _find_inheritance(self, rule: Rule) -> Inheritance | None:
        changes = self.changes
        if old := next((each for each in changes.ending if each.successor is rule), None):
            return inherit(old.overview, old.history, rule.timing)
        if rule.existing is not None and not rule.history.is_unfinished:
            return None
        # An unmarked schedule is not claimed, but an edit must not resume the service that it has paused.
        others = [
            each for each in (*changes.kept, *changes.ending) if each.overview.workflow == rule.workflow
        ]
        overviews = [each.overview for each in others]
        overviews += [
            each.existing for each in changes.rules if each.workflow == rule.workflow and each.existing
        ]
        paused = [each.overview for each in others if each.mark is None and each.overview.is_paused]
        if paused and not any(each.is_active for each in overviews):
            return Inheritance(paused[-1].schedule, "is paused")
        return None

    def _stays_paused(self, rule: Rule) -> bool:
        inheritance = self.plan.inheritances.get(rule.key)
        return inheritance is not None and bool(inheritance.stop)

    async def add_last_steps(self) -> None:
        """Add the steps that follow the creation and sponsorship of the new schedules. Raises ChainError."""
        plan = self.plan
        for old in self.changes.ending:
            if old.successor is not None and not self.creates_all:
                await self._plan_successor(old, old.successor)
        plan.steps += self._listings.values()
        for old in self._ending:
            if old.successor is not None:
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
            is_finished_above = rule.history.is_unfinished and rule.key in plan.inheritances and is_planned
            if rule.existing is not None and is_held(rule.existing.limits) and not is_finished_above:
                address = rule.existing.schedule
                text = f"End the hold on the schedule {address}, which {rule.workflow} declares again."
                plan.steps.append(
                    Step(self._chain_id, text, partial(self._release, address, rule.history.chosen))
                )

    async def _end(self, old: OldSchedule, step: Step) -> None:
        """End the old schedule once its successor is listed, and record where its watchers move."""
        rule = old.successor
        # A chain can fail between the plan and the listing.
        is_listed = old.overview.schedule in self._listed and not is_for_safe()
        if rule is not None and is_listed and (unread := await self._list(rule)):
            self.account.progress.note(_describe_unread(old, unread))
            return
        if rule is not None and await self._moves_watchers(old, rule):
            self.plan.successors[old.overview.schedule] = (await self._find_successor(rule)).schedule
        assert step.apply is not None
        await step.apply()

    async def _moves_watchers(self, old: OldSchedule, rule: Rule) -> bool:
        """Return True if a successor with another payload watches at once. One with the same payload is found by it."""
        if old.timing is None or rule.timing is None or old.timing.payload == rule.timing.payload:
            return False
        if self._stays_paused(rule) or not starts_by_watching(self.versions[rule.workflow].definition):
            return False
        now = (await self.account.chain.head()).timestamp
        return old.overview.workflow == rule.workflow and rule.timing.first_at <= now

    def _note_other_runs(self, rule: Rule, existing: ScheduleOverview) -> None:
        """The chain has only the runs that remain, so a higher `runs` cannot be told from runs that were used."""
        if rule.timing is not None and existing.limits and rule.timing.runs < existing.limits.runs:
            self.plan.notes.append(
                f"! Schedule {existing.schedule} has more runs left than {rule.workflow} declares. To change that, "
                f"run `hourglass schedule limit {existing.schedule} --runs {rule.timing.runs}`."
            )

    async def _is_needed_by_policy(self, old: OldSchedule) -> bool:
        """Return True, with a note, if consumers accept this schedule but not yet those that the project declares.

        A policy that cannot be read may be such a policy.
        """
        account, name, address = self.account, old.overview.workflow, old.overview.schedule
        rules = [rule for rule in self.changes.rules if rule.workflow == name]
        successors = [
            rule.schedule for rule in rules if rule.existing or self.creates_all or rule == old.successor
        ]
        if not successors or not old.overview.is_active:
            return False
        unread: list[int] = []
        async with find_workflow_policies(
            account.chain, account.network, account.address, name, account.progress, account.project, unread
        ) as policies:
            if unread:
                self.plan.notes.append(_describe_unread(old, unread))
                return True
            for policy in policies:
                if not await policy.read_one("isStarter", address):
                    continue
                owner = await policy.read_one("owner")
                if owner == account.address:
                    self._listed.add(address)
                    await self._plan_listings(old, policy)
                    continue
                if is_held(old.overview.limits) or all(
                    [each and await policy.read_one("isStarter", each) for each in successors]
                ):
                    continue
                self.plan.notes.append(
                    f"! Schedule {address} of {name} keeps running, because policy {policy} does not list its "
                    f"successor. Have {owner} list the new schedule and remove the old one in one batch, with "
                    "`hourglass policy allow-starter`, and then run this command again. Until then, both schedules "
                    "start executions, and consumers without that policy act on both."
                )
                return True
        return False

    async def _plan_listings(self, old: OldSchedule, policy: TrustPolicy) -> None:
        """Plan what an earlier run left out, because it was interrupted or could not reach the policy."""
        for rule in self.changes.rules:
            is_heir = (
                rule.workflow == old.overview.workflow if old.successor is None else rule is old.successor
            )
            if not is_heir or (address := rule.schedule) is None:
                continue
            if await policy.read_one("isStarter", address):
                continue
            if not await objection_to_starter(self.account.chain, address):
                text = f"List the schedule {address} of {rule.workflow} as a starter in your trust policies."
                self._listings[address] = Step(self._chain_id, text, partial(self._list, rule))

    async def _list(self, rule: Rule) -> list[int]:
        """List a rule's schedule in the creator's policies. Return the chains whose policies cannot be read."""
        latest = await self.account.chain.latest_workflow(self.account.address, rule.workflow)
        assert latest is not None
        address = rule.schedule or (await self._find_successor(rule)).schedule
        return await allow_in_policies(self.account, latest, address)

    async def _hold(self, schedule: Address) -> None:
        await self._set_gas_price(schedule, HELD_GAS_PRICE_WEI)

    async def _release(self, schedule: Address, chosen: SpendingLimits | None) -> None:
        # An earlier step may have set a declared limit.
        if is_held(await self.account.schedules.limits(schedule)):
            wei = self._default_gas_price_wei if chosen is None else chosen.max_gas_price_wei
            await self._set_gas_price(schedule, wei)

    async def _set_gas_price(self, schedule: Address, wei: int) -> None:
        limits = replace(await self.account.schedules.limits(schedule), max_gas_price_wei=wei)
        await self.account.send_owner_call(schedule, "setLimits", limits.as_tuple())

    @property
    def _default_gas_price_wei(self) -> int:
        return parse_sponsored_limits(self.account.network).max_gas_price_wei

    async def _inherit(self, old: OldSchedule, rule: Rule) -> ScheduleCreator:
        """Return a creator of schedules with the old schedule's limits, and its deposit including refunds."""
        overview, account = old.overview, self.account
        assert overview.limits is not None
        limits = replace(overview.limits, runs=UNLIMITED_RUNS)
        if is_held(overview.limits):
            wei = (old.history.chosen or parse_sponsored_limits(account.network)).max_gas_price_wei
            limits = replace(limits, max_gas_price_wei=wei)
        if overview.sponsor is not None and (old.timing is None) != (rule.timing is None):
            limits = replace(limits, per_day_wei=parse_sponsored_limits(account.network).per_day_wei)
        deposit_wei = 0
        if overview.sponsor is None:
            funds = await read_funds(account.chain, await find_reachable_vaults(account), overview.schedule)
            deposit_wei = funds.get(None, 0)
        return ScheduleCreator(account, account.address, rule.workflow, limits, deposit_wei, is_declared=True)

    async def _plan_successor(self, old: OldSchedule, rule: Rule) -> None:
        account, address, creator = self.account, old.overview.schedule, await self._inherit(old, rule)
        vault = await find_sponsoring_vault(account.chain, account.address, address)

        version, wei = self.versions[rule.workflow], creator.deposit_wei
        creation = await Creation.prepare(self.plan, creator, version, rule.starts)

        async def create() -> None:
            if rule.existing is None or creation.unfinished is not None:
                created = await creation.apply()
            else:
                (created,) = (await creator.create(rule.starts)).schedules
            self.plan.schedules.append(created)
            if vault is not None:
                await sponsor(account, vault, [created.address])

        if creation.unfinished is not None:
            self.plan.steps.append(Step(self._chain_id, creation.describe_finish(), create))
            return
        if rule.existing is not None:
            self.plan.repairs.append(create)
            return
        limits, runs = creation.limits, creation.describe_runs()
        funds = "which the balance pays for" if vault is not None else f"with {ETHER.format_amount(wei)}"
        text = (
            f"Create a schedule of {rule.workflow} {funds}, like {address}. It may pay "
            f"{describe_limits(limits.per_day_wei, limits.max_gas_price_wei)}{runs}. Immutable: {rule.label}."
            f"{creation.describe_pause()}"
        )
        self.plan.steps.append(Step(self._chain_id, text, create, wei, estimate=runs))
        if vault is not None:
            return
        warnings = await find_funding_warnings(
            account.chain, version, account.address, rule.timing, limits, wei
        )
        self.plan.notes += [f"! {rule.workflow}: {warning}" for warning in warnings]
        if token := await find_fee_token(account.chain):
            self.plan.notes.append(
                f"! Fees are paid in the token {token}. Transfer some to each new schedule once it exists."
            )

    async def _find_successor(self, rule: Rule) -> ScheduleOverview:
        account = self.account
        owned = await list_own_schedules(account, account.address)
        return (await find_same(account, rule.workflow, rule.starts, owned))[-1]

    async def _plan_transition(self, old: OldSchedule, rule: Rule) -> None:
        """Plan the starts that would otherwise fall between a schedule and its successor."""
        account, overview = self.account, old.overview

        async def start_events() -> None:
            successor = await account.schedules.get_overview((await self._find_successor(rule)).schedule)
            assert overview.awaits is not None
            assert successor.awaits is not None
            await start_pending_events(account, overview.awaits, successor.awaits)

        async def start_stream() -> None:
            await account.send_owner_call((await self._find_successor(rule)).schedule, "startNow")

        if old.timing is None and rule.timing is None and overview.is_active:
            if is_for_safe():
                self.plan.notes.append(
                    f"! An event of schedule {overview.schedule} that has no execution when the Safe executes the "
                    "batch gets none. Execute the batch while no event is waiting."
                )
            else:
                text = (
                    f"Start up to {MAX_STARTS} events of the schedule {overview.schedule} that precede its successor, "
                    "match the new trigger and have no execution."
                )
                self.plan.steps.append(Step(self._chain_id, text, start_events))
        elif rule.timing is not None and not self.starts_streams and await self._loses_stream(old, rule):
            payload = describe_payload(rule.timing.payload)
            text = f"Start the stream of {rule.workflow} with {payload}, once, through its new schedule."
            self.plan.steps.append(Step(self._chain_id, text, start_stream))

    async def _loses_stream(self, old: OldSchedule, rule: Rule) -> bool:
        """Return True if the old schedule's stream is cancelled, and no other would run until the next occurrence."""
        account, timing = self.account, rule.timing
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
        account, name = self.account, old.overview.workflow
        others = [rule.timing for rule in self.changes.rules if rule.workflow == name]
        others += [each.timing for each in self.changes.kept if each.overview.workflow == name]
        if old.timing is None or any(each and each.payload == old.timing.payload for each in others):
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


def _describe_unread(old: OldSchedule, chain_ids: Sequence[int]) -> str:
    return (
        f"! Schedule {old.overview.schedule} of {old.overview.workflow} is not ended, because the trust policies on "
        f"chain {', '.join(map(str, chain_ids))} cannot be read, and may not list its successor. Run this command "
        "again once they can. Until then, both schedules can start executions."
    )


def _describe_kept(old: OldSchedule) -> str:
    overview = old.overview
    subject = f"Schedule {overview.schedule} of {overview.workflow} ({overview.starts})"
    remedy = f"To end it, run `hourglass schedule delete {overview.schedule}`."
    if old.is_surplus:
        return (
            f"! {subject} has the same terms as another schedule. While both run, one event or occurrence acts "
            f"twice. {remedy}"
        )
    if old.mark is ScheduleMark.MANUAL:
        return f"{subject} was made by hand, and keeps running."
    return (
        f"! {subject} is not declared in this release, and keeps starting its code. Together with a declared "
        "schedule, it can make one event or occurrence act twice. The chain does not show whether it was made by "
        f"hand. {remedy}"
    )
