"""Plans the schedule that follows an edited trigger's schedule, with the old schedule's limits and funding."""

from dataclasses import replace

from hourglass.chain.fees.tokens import ETHER
from hourglass.extensions.schedules.contracts.port import (
    is_held,
)
from hourglass.operations.declared.creation import NewSchedule
from hourglass.operations.declared.plan import Plan, Step, describe_limits
from hourglass.operations.declared.triggers import (
    OldSchedule,
    TriggerRule,
    find_same,
)
from hourglass.operations.pay.credit import find_reachable_vaults
from hourglass.operations.schedules.account import ScheduleAccount, read_funds
from hourglass.operations.schedules.creating import ScheduleCreator, WorkflowStartRules
from hourglass.operations.schedules.funding import find_fee_token, find_funding_warnings
from hourglass.operations.schedules.limit_options import parse_sponsored_limits
from hourglass.operations.schedules.reusable import list_own_schedules
from hourglass.operations.schedules.sponsoring import find_sponsoring_vault, sponsor
from hourglass.workflow.authoring.start_rules import schedule_kind_of
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import UNLIMITED_RUNS


async def inherit_funding(account: ScheduleAccount, old: OldSchedule, rule: TriggerRule) -> ScheduleCreator:
    """Return a creator of schedules with the old schedule's limits, and its deposit including refunds."""
    overview = old.overview
    assert overview.limits is not None
    limits = replace(overview.limits, runs=UNLIMITED_RUNS)
    if is_held(overview.limits):
        wei = (old.history.chosen or parse_sponsored_limits(account.network)).max_gas_price_wei
        limits = replace(limits, max_gas_price_wei=wei)
    deposit_wei = 0
    if overview.sponsor is None:
        funds = await read_funds(account.chain, await find_reachable_vaults(account), overview.schedule)
        deposit_wei = funds.get(None, 0)
    elif overview.kind is not schedule_kind_of(rule.start):
        limits = replace(limits, per_day_wei=parse_sponsored_limits(account.network).per_day_wei)
    return ScheduleCreator(account, account.address, rule.workflow, limits, deposit_wei, is_declared=True)


async def plan_successor(
    plan: Plan, account: ScheduleAccount, old: OldSchedule, rule: TriggerRule, version: RegisteredWorkflow
) -> None:
    """Add the step that creates, finishes or repairs a successor. Raises ConfigError or ChainError."""
    address = old.overview.schedule
    creator = await inherit_funding(account, old, rule)
    vault = await find_sponsoring_vault(account.chain, account.address, address)
    wei = creator.deposit_wei
    creation = await NewSchedule.prepare(plan, creator, version, rule.start)

    async def create() -> None:
        if rule.existing is None or creation.unfinished is not None:
            created = await creation.apply()
        else:
            (created,) = await creator.create(WorkflowStartRules.declaring(rule.start))
        plan.schedules.append(created)
        if vault is not None:
            await sponsor(account, vault, [created.address])

    if creation.unfinished is not None and not creation.waits:
        plan.steps.append(Step(account.chain.chain_id, creation.describe_finish(), create))
        return
    if rule.existing is not None:
        plan.repairs.append(create)
        return
    limits = creation.limits
    runs = creation.describe_runs()
    funds = "which the balance pays for" if vault is not None else f"with {ETHER.format_amount(wei)}"
    text = (
        f"Create a schedule of {rule.workflow} {funds}, like {address}. It may pay "
        f"{describe_limits(limits.per_day_wei, limits.max_gas_price_wei)}{runs}. Immutable: {rule.label}."
        f"{creation.describe_pause()}"
    )
    plan.steps.append(Step(account.chain.chain_id, text, create, wei, estimate=runs))
    if vault is not None:
        return
    warnings = await find_funding_warnings(account.chain, version, account.address, rule.timing, limits, wei)
    plan.warn(*(f"{rule.workflow}: {warning}" for warning in warnings))
    if token := await find_fee_token(account.chain):
        plan.warn(f"Fees are paid in the token {token}. Transfer some to each new schedule once it exists.")


async def find_successor(account: ScheduleAccount, rule: TriggerRule) -> Address:
    """Return the newest schedule with a rule's terms, which an earlier step has created. Raises ChainError."""
    owned = await list_own_schedules(account, account.address)
    return (await find_same(account, rule.workflow, rule.start, owned))[-1].schedule
