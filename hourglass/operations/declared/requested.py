"""Plans the schedules that `--deposit` creates for a project without `funding`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from hourglass.chain.fees.tokens import ETHER
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.operations.declared.creation import Creation
from hourglass.operations.declared.plan import Plan, RuleKey, Step, describe_limits
from hourglass.operations.declared.triggers import Rule
from hourglass.operations.schedules.account import ScheduleAccount
from hourglass.operations.schedules.creating import ScheduleCreator, WorkflowStartRules, note_daily_limits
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
    rules: Sequence[Rule],
) -> None:
    """Add a step for each workflow that lacks a schedule. Raises ConfigError or ChainError."""
    unpaid_wei = request.renewal_wei

    async def create(
        creator: ScheduleCreator, own: Sequence[Rule], creations: Mapping[RuleKey, Creation], renewal_wei: int
    ) -> None:
        timed = [rule for rule in own if rule.timing is not None]
        # Only a new timed schedule adds to an existing renewal account.
        renewing = min(timed, key=lambda rule: rule.existing is not None, default=None)
        for rule in own:
            wei = renewal_wei if rule is renewing else 0
            if rule.key in creations:
                created = await creations[rule.key].apply(wei)
            else:
                reusing = replace(creator, is_declared=True)
                (created,) = await reusing.create(rule.starts, renewal_deposit_wei=wei)
            plan.schedules.append(created)
            note_daily_limits(account, [created])

    for name in (name for name, declared in starts.items() if declared):
        own = [rule for rule in rules if rule.workflow == name]
        missing = [rule for rule in own if rule.existing is None]
        creator = ScheduleCreator(
            account, account.address, name, request.limits, request.deposit_wei, has_default_limit=True
        )
        creations = {
            rule.key: await Creation.prepare(plan, creator, versions[name], rule.starts)
            for rule in own
            if rule.existing is None or (rule.history.is_unfinished and rule.key in plan.inheritances)
        }
        due = {key for key, each in creations.items() if not (each.waits and each.unfinished)}
        parts = [_describe(creations[rule.key], rule) for rule in own if rule.key in due]
        parts += await _describe_missing_trust(account, own)
        wei = len(missing) * request.deposit_wei
        renewal_wei = unpaid_wei if starts[name].times and versions[name].definition.has_only_streams else 0
        if renewal_wei and (
            any(rule.timing for rule in missing)
            or not await require_renewals(account.chain, account.network).account_of(account.address)
        ):
            parts.append(f"Pay {ETHER.format_amount(renewal_wei)} into the renewal account.")
            wei, unpaid_wei = wei + renewal_wei, 0
        apply = partial(create, creator, own, creations, renewal_wei)
        if parts:
            plan.steps.append(Step(account.chain.chain_id, " ".join(parts), apply, wei, is_routine=True))
        else:
            plan.repairs.append(apply)


def _describe(creation: Creation, rule: Rule) -> str:
    if creation.unfinished is not None:
        return creation.describe_finish()
    limits, kept = creation.limits, ""
    if replace(limits, runs=creation.defaults.runs) != creation.defaults:
        kept = f" It may pay {describe_limits(limits.per_day_wei, limits.max_gas_price_wei)}."
    return (
        f"Create a schedule of {rule.workflow} with {ETHER.format_amount(creation.creator.deposit_wei)}"
        f"{creation.describe_runs()}.{kept} Immutable: {rule.label}.{creation.describe_pause()}"
    )


async def _describe_missing_trust(account: ScheduleAccount, rules: Sequence[Rule]) -> list[str]:
    deliveries = await open_deliveries(account.chain, account.network.chain)
    return [
        f"Trust the schedule {rule.existing.schedule} to start {rule.workflow}."
        for rule in rules
        if deliveries is not None
        and rule.existing is not None
        and not await deliveries.is_sponsored_starter(account.address, rule.existing.schedule)
    ]
