"""Plans the renewal account, the schedules that workflows declare, and the first execution of their streams."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial

from hourglass.common.amounts import GWEI_DECIMALS, to_wei
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.schedules.contracts.budget import DEFAULT_DEPOSIT_DAYS, is_default_event_limit
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.forecasts import refine_forecast
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, SpendingLimits
from hourglass.operations.declared.creation import NewSchedule
from hourglass.operations.declared.payers.base import PlannedPayer, with_budget
from hourglass.operations.declared.plan import Plan, Step, describe_limits
from hourglass.operations.declared.triggers import describe_start_rule
from hourglass.operations.payer import Payer
from hourglass.operations.policies.starters import allow_in_policies
from hourglass.operations.project.funding_settings import Budget
from hourglass.operations.releases.handover import StreamMover
from hourglass.operations.schedules.account import ScheduleAccount
from hourglass.operations.schedules.creating import (
    CreatedSchedule,
    ScheduleCreator,
    WorkflowStartRules,
)
from hourglass.operations.schedules.funding import find_fee_token
from hourglass.operations.schedules.owned import is_closed
from hourglass.operations.schedules.renewals import fund_renewals, require_renewals
from hourglass.workflow.authoring.start_rules import StartRule, schedule_kind_of, timing_of
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import Schedule, ScheduleKind


def _initial_limits(payer: Payer, budget: Budget, per_day_wei: int) -> SpendingLimits:
    price_wei = to_wei(payer.network.chain.max_fee_gwei, GWEI_DECIMALS)
    return with_budget(SpendingLimits(per_day_wei, price_wei), budget)


def _describe(limits: SpendingLimits) -> str:
    return describe_limits(limits.per_day_wei, limits.max_gas_price_wei)


def _plan_limits(
    funds: PlannedPayer, label: str, account: Address, current: SpendingLimits, default_wei: int | None
) -> SpendingLimits:
    """Return the limits that the account will have. `default_wei` replaces a daily limit that is not declared."""
    wanted = with_budget(
        current if default_wei is None else replace(current, per_day_wei=default_wei), funds.budget
    )
    if wanted != current:
        call = EvmSchedules.build_owner_call(account, "setLimits", wanted.as_tuple())
        text = f"Let {label} {account} pay {_describe(wanted)}, instead of {_describe(current)}."
        # A default that has grown must not stop a script that publishes.
        is_growth = replace(wanted, per_day_wei=current.per_day_wei) == current and all(
            is_default_event_limit(limits.per_day_wei) for limits in (current, wanted)
        )
        send = partial(funds.owner.send, call)
        funds.plan.steps.append(Step(funds.owner.chain.chain_id, text, send, is_optional=is_growth))
    return wanted


async def plan_renewals(funds: PlannedPayer, versions: Sequence[RegisteredWorkflow]) -> None:
    """Add the steps that the renewal account lacks. Raises ConfigError or ChainError."""
    plan = funds.plan
    payer = funds.owner
    budget = funds.budget
    streams = [version for version in versions if version.definition.has_only_streams]
    if not streams:
        plan.warn("`funding.renewals` is not applied, because no workflow has only streams.")
        return
    renewals = require_renewals(payer.chain, payer.network)
    starters = [plan.starters[version.definition.name] for version in streams]
    if (account := await renewals.account_of(payer.address)) and not is_closed(account.limits):
        default_wei = await funds.add_renewal_account(account)
        _plan_limits(funds, "the renewal account", account.address, account.limits, default_wei)
        for group in starters:
            group.existing.add(account.address)
        return
    for group in starters:
        group.planned.append("the renewal account")
    # A disabled table affects all streams on the same day.
    limits = _initial_limits(payer, budget, funds.default_limit(budget.deposit))
    new_address: Address | None = None

    async def create() -> None:
        nonlocal new_address
        # The plan did not see a creation that an interrupted run left pending.
        await payer.sender.finish_previous_run()
        created = await renewals.account_of(payer.address)
        if created is None or is_closed(created.limits):
            # A closed account gets its deposit before its limits, so it may hold what an interrupted run has paid.
            wei = max(0, budget.deposit - (0 if created is None else created.balance_wei))
            created = await fund_renewals(
                payer, wei, per_day_wei=limits.per_day_wei, max_gas_price_wei=limits.max_gas_price_wei
            )
        new_address = created.address
        for version in streams:
            await allow_in_policies(payer, version, created.address)
            plan.starters[version.definition.name].existing.add(created.address)

    funds.add_new("the renewal account", lambda: new_address, is_schedule=False)
    verb = "Create" if account is None else "Reopen"
    text = f"{verb} the renewal account{funds.describe_deposit()}, once. It may pay {_describe(limits)}."
    plan.steps.append(Step(payer.chain.chain_id, text, create, budget.deposit))
    if token := await find_fee_token(payer.chain):
        plan.warn(f"Fees are paid in the token {token}. Transfer some to the renewal account once it exists.")


@dataclass(frozen=True, slots=True)
class SchedulePlanner:
    """Plans the schedules of one workflow."""

    plan: Plan
    account: ScheduleAccount
    funds: PlannedPayer
    version: RegisteredWorkflow
    max_fee: str | None

    async def add_steps(self, starts: WorkflowStartRules) -> None:
        """Add the steps for what is missing. Raises ConfigError or ChainError."""
        account = self.account
        budget = self.funds.budget
        funds = self.funds
        creator = ScheduleCreator(
            account,
            account.address,
            self.version.definition.name,
            _initial_limits(account, budget, funds.default_limit(budget.deposit // DEFAULT_DEPOSIT_DAYS)),
            budget.deposit,
            has_default_limit=budget.per_day is None and not funds.is_sponsor,
            is_declared=True,
            is_sponsored_later=funds.is_sponsor,
        )
        owned = await creator.reusable_schedules()
        payloads = set[bytes]()
        undeclared = owned = tuple(own for own in owned if own.schedule not in self.plan.ending)
        for rule in starts.distinct().rules:
            matching = [overview for overview in owned if await creator.has_terms_of(overview, rule)]
            # Of several schedules with one payload, only the first starts the stream.
            timed = timing_of(rule)
            if timed is not None and timed.payload in payloads:
                timed = None
            elif timed is not None:
                payloads.add(timed.payload)
            await self._plan_schedule(creator, rule, matching[0] if matching else None, timed)
            undeclared = tuple(other for other in undeclared if other not in matching[:1])
        # A schedule that was made by hand runs until it is deleted.
        for overview in undeclared:
            await funds.add_undeclared(overview)

    async def _plan_schedule(
        self,
        creator: ScheduleCreator,
        rule: StartRule,
        existing: ScheduleOverview | None,
        timed: Schedule | None,
    ) -> None:
        plan = self.plan
        chain_id = self.account.chain.chain_id
        name = creator.workflow
        address = None if existing is None else existing.schedule
        funds = self.funds

        creation = await NewSchedule.prepare(plan, creator, self.version, rule)
        creation = replace(creation, limits=with_budget(creation.limits, self.funds.budget))

        async def create() -> None:
            nonlocal address
            created = await creation.apply()
            address = created.address
            if created.is_new:
                plan.schedules.append(created)

        async def start() -> None:
            assert address is not None
            assert timed is not None
            if existing is not None:
                # The plan did not see a start that an interrupted run left pending.
                await self.account.sender.finish_previous_run()
                if await self.account.schedules.latest_runs(address, 1):
                    return
            await self._start(address, timed.payload)

        if existing is not None and creation.unfinished is not None and not creation.waits:
            plan.steps.append(Step(chain_id, creation.describe_finish(), create))
            existing = replace(existing, is_paused=creation.is_paused, limits=creation.limits)
        keeps_limit = creation.inheritance is not None and creation.inheritance.per_day_wei is not None
        if existing is None:
            estimate = await funds.describe_allowance(creation) + creation.describe_runs()
            text = (
                f"Create a schedule of {name}{funds.describe_deposit()}, once. It may pay "
                f"{_describe(creation.limits)}{estimate}. Immutable: {describe_start_rule(rule)}."
                f"{creation.describe_pause()}"
            )
            plan.steps.append(Step(chain_id, text, create, creator.deposit_wei, estimate=estimate))
            funds.add_new(f"the new schedule of {name}", lambda: address)
            if schedule_kind_of(rule) is ScheduleKind.EVENT:
                plan.event_limits.append(creation.limits.per_day_wei)
        elif await self._review(existing, keeps_limit) and creation.unfinished is None:
            text = f"Trust the schedule {address} to start {name}."
            trust = partial(creator.create, WorkflowStartRules.declaring(rule))
            plan.steps.append(Step(chain_id, text, trust))
        finished = None if creation.unfinished else existing
        if timed is not None and (creation.is_paused or not await self._needs_first_start(timed, finished)):
            timed = None
        await funds.plan_first_start(creation, existing, timed, start)

    async def _review(self, overview: ScheduleOverview, keeps_limit: bool) -> bool:
        """Plan an existing schedule's limits. Return True if it runs, but the creator does not trust it yet.

        With `keeps_limit`, its daily limit was inherited, and no default replaces it.
        """
        plan = self.plan
        account = self.account
        address = overview.schedule
        plan.schedules.append(
            CreatedSchedule(await refine_forecast(account.schedules, overview), is_new=False)
        )
        default_wei = await self.funds.add_schedule(overview, self.version.definition)
        if overview.limits is not None and overview.limits.runs:
            limits = _plan_limits(
                self.funds, "the schedule", address, overview.limits, None if keeps_limit else default_wei
            )
            if overview.is_for_events:
                plan.event_limits.append(limits.per_day_wei)
        deliveries = await open_deliveries(account.chain, account.network.chain)
        return (
            overview.is_active
            and deliveries is not None
            and not await deliveries.is_sponsored_starter(account.address, address)
        )

    async def _needs_first_start(self, timed: Schedule, existing: ScheduleOverview | None) -> bool:
        """Return True if a stream would otherwise wait for its schedule's first occurrence.

        The schedule's own events record the start, so a stream that has ended or was cancelled is not started again.
        """
        account = self.account
        definition = self.version.definition
        if not definition.has_only_streams or timed.first_at:
            return False
        if existing is not None and (
            not existing.is_active
            or await account.schedules.due_timestamp(existing.schedule) is not None
            or await account.schedules.latest_runs(existing.schedule, 1)
        ):
            return False
        latest = await account.chain.latest_workflow(account.address, definition.name)
        return latest is None or not await StreamMover(account, latest).is_serving(timed.payload)

    async def _start(self, schedule: Address, payload: bytes) -> None:
        if not await self.funds.check_start(self.version, schedule, payload, self.max_fee):
            return
        receipt = await self.account.send_owner_call(schedule, "startNow")
        self.plan.started += receipt.started_executions
