"""Plans the schedules that `--deposit` requests, in a project without `funding`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from hourglass.chain.fees.tokens import ETHER
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.operations.declared.creation import NewSchedule
from hourglass.operations.declared.plan import Plan, RuleKey, Step, describe_limits
from hourglass.operations.declared.triggers import TriggerRule
from hourglass.operations.schedules.account import ScheduleAccount
from hourglass.operations.schedules.creating import (
    ScheduleCreator,
    WorkflowStartRules,
    note_daily_limits,
)
from hourglass.operations.schedules.renewals import require_renewals
from hourglass.workflow.definition import RegisteredWorkflow


@dataclass(frozen=True, slots=True)
class RequestedDeposits:
    """The values of `--deposit` and `--renewal-deposit`."""

    limits: SpendingLimits
    deposit_wei: int
    renewal_wei: int = 0


async def plan_requested_schedules(
    plan: Plan,
    account: ScheduleAccount,
    request: RequestedDeposits,
    starts: Mapping[str, WorkflowStartRules],
    versions: Mapping[str, RegisteredWorkflow],
    rules: Sequence[TriggerRule],
) -> None:
    """Add a step for each workflow that lacks a schedule. Raises ConfigError or ChainError."""
    unpaid_wei = request.renewal_wei
    for name, declared in starts.items():
        if not declared:
            continue
        version = versions[name]
        own = [rule for rule in rules if rule.workflow == name]
        requested = await _RequestedSchedules.prepare(plan, account, request, version, own)
        sentences = await requested.describe()
        wei = len(requested.missing) * request.deposit_wei
        renewal_wei = unpaid_wei if declared.timings and version.definition.has_only_streams else 0
        if renewal_wei and await requested.pays_renewal_account():
            sentences.append(f"Pay {ETHER.format_amount(renewal_wei)} into the renewal account.")
            wei += renewal_wei
            unpaid_wei = 0
        apply = partial(requested.create, renewal_wei)
        if sentences:
            plan.steps.append(Step(account.chain.chain_id, " ".join(sentences), apply, wei, is_routine=True))
        else:
            plan.repairs.append(apply)


@dataclass(frozen=True, slots=True)
class _RequestedSchedules:
    """The schedules of one workflow's triggers, which one step creates, finishes or repairs."""

    plan: Plan
    creator: ScheduleCreator
    rules: Sequence[TriggerRule]
    creations: Mapping[RuleKey, NewSchedule]
    """The schedules that are missing, or that an interrupted run has not set up."""

    @classmethod
    async def prepare(
        cls,
        plan: Plan,
        account: ScheduleAccount,
        request: RequestedDeposits,
        version: RegisteredWorkflow,
        rules: Sequence[TriggerRule],
    ) -> _RequestedSchedules:
        """Choose each new schedule's limits, and add the holds that must precede it. Raises ChainError."""
        name = version.definition.name
        creator = ScheduleCreator(
            account, account.address, name, request.limits, request.deposit_wei, has_default_limit=True
        )
        creations = {
            rule.key: await NewSchedule.prepare(plan, creator, version, rule.start)
            for rule in rules
            if rule.existing is None or (rule.history.is_unfinished and rule.key in plan.inheritances)
        }
        return cls(plan, creator, rules, creations)

    @property
    def missing(self) -> list[TriggerRule]:
        """The triggers without a schedule. Each costs one deposit."""
        return [rule for rule in self.rules if rule.existing is None]

    async def describe(self) -> list[str]:
        """Return the sentences that announce the step, or none if it changes nothing. Raises ChainError."""
        sentences = []
        for rule in self.rules:
            creation = self.creations.get(rule.key)
            if creation is not None and not (creation.waits and creation.unfinished):
                sentences.append(_describe_requested(creation, rule))
        return sentences + await _describe_missing_trust(self.creator.account, self.rules)

    async def pays_renewal_account(self) -> bool:
        """Return True if a timed schedule is new, or if the renewal account does not exist yet. Raises ChainError."""
        if any(rule.timing for rule in self.missing):
            return True
        account = self.creator.account
        return not await require_renewals(account.chain, account.network).account_of(account.address)

    async def create(self, renewal_wei: int) -> None:
        """Create or repair each schedule, and pay the renewal deposit with one. Raises ConfigError or ChainError."""
        timed = [rule for rule in self.rules if rule.timing is not None]
        # Only a new timed schedule adds to an existing renewal account.
        renewing = min(timed, key=lambda rule: rule.existing is not None, default=None)
        for rule in self.rules:
            wei = renewal_wei if rule is renewing else 0
            if rule.key in self.creations:
                created = await self.creations[rule.key].apply(wei)
            else:
                reusing = replace(self.creator, is_declared=True)
                starts = WorkflowStartRules.declaring(rule.start)
                (created,) = await reusing.create(starts, renewal_deposit_wei=wei)
            self.plan.schedules.append(created)
            note_daily_limits(self.creator.account, [created])


def _describe_requested(creation: NewSchedule, rule: TriggerRule) -> str:
    if creation.unfinished is not None:
        return creation.describe_finish()
    limits = creation.limits
    kept = ""
    if replace(limits, runs=creation.defaults.runs) != creation.defaults:
        kept = f" It may pay {describe_limits(limits.per_day_wei, limits.max_gas_price_wei)}."
    return (
        f"Create a schedule of {rule.workflow} with {ETHER.format_amount(creation.creator.deposit_wei)}"
        f"{creation.describe_runs()}.{kept} Immutable: {rule.label}.{creation.describe_pause()}"
    )


async def _describe_missing_trust(account: ScheduleAccount, rules: Sequence[TriggerRule]) -> list[str]:
    deliveries = await open_deliveries(account.chain, account.network.chain)
    return [
        f"Trust the schedule {rule.existing.schedule} to start {rule.workflow}."
        for rule in rules
        if deliveries is not None
        and rule.existing is not None
        and not await deliveries.is_sponsored_starter(account.address, rule.existing.schedule)
    ]
