"""Plans the schedules that `--deposit` creates for a project without `funding`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from hourglass.chain.fees.tokens import ETHER
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.operations.declared.plan import Plan, Step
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

    async def create(name: str, renewal_wei: int) -> None:
        creator = ScheduleCreator(
            account, account.address, name, request.limits, request.deposit_wei, has_default_limit=True
        )
        created = await creator.create(starts[name].distinct(), renewal_deposit_wei=renewal_wei)
        plan.schedules += created.schedules
        note_daily_limits(account, created.schedules)

    for name in (name for name, declared in starts.items() if declared):
        own = [rule for rule in rules if rule.workflow == name]
        missing = [rule for rule in own if rule.existing is None]
        parts = [
            f"Create a schedule of {name} with {ETHER.format_amount(request.deposit_wei)}. Immutable: {rule.label}."
            for rule in missing
        ]
        parts += await _describe_missing_trust(account, own)
        wei = len(missing) * request.deposit_wei
        renewal_wei = unpaid_wei if starts[name].times and versions[name].definition.has_only_streams else 0
        if renewal_wei and (
            any(rule.timing for rule in missing)
            or not await require_renewals(account.chain, account.network).account_of(account.address)
        ):
            parts.append(f"Pay {ETHER.format_amount(renewal_wei)} into the renewal account.")
            wei, unpaid_wei = wei + renewal_wei, 0
        apply = partial(create, name, renewal_wei)
        if parts:
            plan.steps.append(Step(account.chain.chain_id, " ".join(parts), apply, wei, is_routine=True))
        else:
            plan.repairs.append(apply)


async def _describe_missing_trust(account: ScheduleAccount, rules: Sequence[Rule]) -> list[str]:
    deliveries = await open_deliveries(account.chain, account.network.chain)
    return [
        f"Trust the schedule {rule.existing.schedule} to start {rule.workflow}."
        for rule in rules
        if deliveries is not None
        and rule.existing is not None
        and not await deliveries.is_sponsored_starter(account.address, rule.existing.schedule)
    ]
