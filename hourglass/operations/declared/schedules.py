"""Plans the renewal account, the schedules that workflows declare, and the first execution of their streams."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial

from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.fees.vault import FeeVault, Price
from hourglass.common.amounts import GWEI_DECIMALS, to_wei
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.schedules.contracts.budget import DEFAULT_DEPOSIT_DAYS, EVENT_LIMITS
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, SpendingLimits
from hourglass.extensions.schedules.contracts.status import is_active
from hourglass.operations.declared.balance import BalancePlanner
from hourglass.operations.declared.creation import Creation
from hourglass.operations.declared.plan import Plan, Step, describe_limits
from hourglass.operations.declared.triggers import describe_payload, single_rules
from hourglass.operations.fees import check_fee_limit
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
from hourglass.operations.schedules.funding import (
    describe_allowance,
    estimate_start,
    find_fee_token,
    find_funding_warnings,
    find_token_shortfall,
    quote_ether_fee,
)
from hourglass.operations.schedules.owned import is_closed
from hourglass.operations.schedules.renewals import fund_renewals, require_renewals
from hourglass.operations.schedules.sponsoring import (
    NO_DAILY_LIMIT,
    is_meant_for_sponsorship,
    read_event_limit,
)
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import Schedule


def _with_budget(limits: SpendingLimits, budget: Budget) -> SpendingLimits:
    per_day_wei = limits.per_day_wei if budget.per_day is None else budget.per_day
    price_wei = budget.max_gas_price or limits.max_gas_price_wei
    return replace(limits, per_day_wei=per_day_wei, max_gas_price_wei=price_wei)


def _initial_limits(payer: Payer, budget: Budget, per_day_wei: int) -> SpendingLimits:
    price_wei = to_wei(payer.network.chain.max_fee_gwei, GWEI_DECIMALS)
    return _with_budget(SpendingLimits(per_day_wei, price_wei), budget)


def _describe(limits: SpendingLimits) -> str:
    return describe_limits(limits.per_day_wei, limits.max_gas_price_wei)


def _describe_deposit(wei: int, balance: BalancePlanner | None) -> str:
    return f" with {ETHER.format_amount(wei)}" if balance is None else ""


def _plan_limits(
    plan: Plan,
    payer: Payer,
    label: str,
    account: Address,
    current: SpendingLimits,
    budget: Budget,
    default_wei: int | None,
) -> SpendingLimits:
    """Return the limits that the account will have. `default_wei` replaces a daily limit that is not declared."""
    wanted = _with_budget(
        current if default_wei is None else replace(current, per_day_wei=default_wei), budget
    )
    if wanted != current:
        call = EvmSchedules.build_owner_call(account, "setLimits", wanted.as_tuple())
        text = f"Let {label} {account} pay {_describe(wanted)}, instead of {_describe(current)}."
        plan.steps.append(Step(payer.chain.chain_id, text, lambda: payer.send(call)))
    return wanted


async def plan_renewals(
    plan: Plan,
    payer: Payer,
    budget: Budget,
    versions: Sequence[RegisteredWorkflow],
    balance: BalancePlanner | None = None,
) -> None:
    """Add the steps that the renewal account lacks. `balance` sponsors it. Raises ConfigError or ChainError."""
    streams = [version for version in versions if version.definition.has_only_streams]
    if not streams:
        plan.notes.append("! `funding.renewals` is not applied, because no workflow has only streams.")
        return
    renewals = require_renewals(payer.chain, payer.network)
    if (account := await renewals.account_of(payer.address)) and not is_closed(account.limits):
        label, address, becomes_sponsored = "the renewal account", account.address, False
        if balance is None:
            command = "hourglass schedule renewals --deposit ETHER"
            plan.note_shortfall("The renewal account", account.balance_wei, budget.deposit, command)
        else:
            becomes_sponsored = await balance.add_existing(
                label, address, account.balance_wei, not account.limits.runs, is_schedule=False
            )
        is_stopped = account.is_paused or not account.limits.runs or not account.is_trusted
        if account.obstacle and (balance is None or is_stopped):
            plan.notes.append(f"! The renewal account {address} {account.obstacle}.")
        default_wei = NO_DAILY_LIMIT if becomes_sponsored else None
        _plan_limits(plan, payer, label, address, account.limits, budget, default_wei)
        return
    # A disabled table affects all streams on the same day.
    limits = _initial_limits(payer, budget, budget.deposit if balance is None else NO_DAILY_LIMIT)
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

    if balance is not None:
        balance.add_new("the renewal account", lambda: new_address, is_schedule=False)
    deposit = _describe_deposit(budget.deposit, balance)
    verb = "Create" if account is None else "Reopen"
    text = f"{verb} the renewal account{deposit}, once. It may pay {_describe(limits)}."
    plan.steps.append(Step(payer.chain.chain_id, text, create, budget.deposit))
    if token := await find_fee_token(payer.chain):
        plan.notes.append(
            f"! Fees are paid in the token {token}. Transfer some to the renewal account once it exists."
        )


@dataclass(frozen=True, slots=True)
class SchedulePlanner:
    """Plans the schedules of one workflow."""

    plan: Plan
    account: ScheduleAccount
    budget: Budget
    version: RegisteredWorkflow
    max_fee: str | None
    balance: BalancePlanner | None = None
    """The balance that sponsors the schedules, or None if they have their own deposits."""

    async def add_steps(self, starts: WorkflowStartRules) -> None:
        """Add the steps for what is missing. Raises ConfigError or ChainError."""
        account, budget, balance = self.account, self.budget, self.balance
        per_day_wei = budget.deposit // DEFAULT_DEPOSIT_DAYS if balance is None else NO_DAILY_LIMIT
        creator = ScheduleCreator(
            account,
            account.address,
            self.version.definition.name,
            _initial_limits(account, budget, per_day_wei),
            budget.deposit,
            has_default_limit=budget.per_day is None and balance is None,
            is_declared=True,
            vault=None if balance is None else balance.vault,
        )
        owned, payloads = await creator.reusable_schedules(), set[bytes]()
        undeclared = owned = tuple(each for each in owned if each.schedule not in self.plan.ending)
        for label, rule in single_rules(starts):
            found = [overview for overview in owned if not await creator.count_missing(rule, [overview])]
            # Of several schedules with one payload, only the first starts the stream.
            timed = next((each for each in rule.times if each.payload not in payloads), None)
            payloads.update(each.payload for each in rule.times)
            await self._plan_schedule(creator, label, rule, found[0] if found else None, timed)
            undeclared = tuple(each for each in undeclared if each not in found[:1])
        # A schedule that was made by hand runs until it is deleted.
        for overview in undeclared:
            if balance is not None and (
                is_meant_for_sponsorship(overview.limits)
                or await balance.vault.sponsors(account.address, overview.schedule)
            ):
                await _add_to_balance(balance, overview)

    async def _plan_schedule(
        self,
        creator: ScheduleCreator,
        label: str,
        rule: WorkflowStartRules,
        existing: ScheduleOverview | None,
        timed: Schedule | None,
    ) -> None:
        plan, chain_id, name = self.plan, self.account.chain.chain_id, creator.workflow
        address = None if existing is None else existing.schedule

        creation = await Creation.prepare(plan, creator, self.version, rule)
        creation = replace(creation, limits=_with_budget(creation.limits, self.budget))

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

        if existing is not None and creation.unfinished is not None:
            plan.steps.append(Step(chain_id, creation.describe_finish(), create))
            existing = replace(
                existing, is_paused=existing.is_paused or creation.is_paused, limits=creation.limits
            )
        keeps_limit = creation.inheritance is not None and creation.inheritance.per_day_wei is not None
        if existing is None:
            estimate = await self._describe_allowance(creation) + creation.describe_runs()
            text = (
                f"Create a schedule of {name}{_describe_deposit(creator.deposit_wei, self.balance)}, once. It may pay "
                f"{_describe(creation.limits)}{estimate}. Immutable: {label}.{creation.describe_pause()}"
            )
            plan.steps.append(Step(chain_id, text, create, creator.deposit_wei, estimate=estimate))
            if self.balance is not None:
                self.balance.add_new(f"the new schedule of {name}", lambda: address)
                if not rule.times:
                    self.balance.event_limits.append(creation.limits.per_day_wei)
            if creation.is_paused:
                timed = None
        elif await self._review(existing, keeps_limit) and creation.unfinished is None:
            text = f"Trust the schedule {address} to start {name}."
            plan.steps.append(Step(chain_id, text, partial(creator.create, rule)))
        if self.balance is not None:
            if timed is not None and await self._needs_first_start(timed, existing):
                text = f"Start the stream of {name} with {describe_payload(timed.payload)}, once. The balance pays."
                self.balance.later.append(Step(chain_id, text, start))
            return
        await self._note_low_limits(creation, existing)
        lacks_tokens = await self._note_missing_tokens(existing)
        if timed is None or not await self._needs_first_start(timed, existing):
            return
        # A start that reverts would fail the command, and with it a Safe's whole batch.
        if lacks_tokens:
            plan.notes.append(
                f"! The stream of {name} is not started. Run this command again once its schedule has the tokens."
            )
        elif shortfall := await self._explain_missing_ether(timed, existing):
            plan.notes.append(f"! The stream of {name} is not started, because {shortfall}.")
        else:
            payload = describe_payload(timed.payload)
            text = f"Start the stream of {name} with {payload}, once. Its schedule pays the fee."
            plan.steps.append(Step(chain_id, text, start))

    async def _describe_allowance(self, creation: Creation) -> str:
        """Return the starts that a new schedule's limits allow at the current gas price."""
        if self.balance is not None:
            return ""
        account, limits, timed = self.account, creation.limits, next(iter(creation.starts.times), None)
        start_wei, _ = await estimate_start(account.chain, self.version, account.address, timed, limits)
        return f" ({describe_allowance(limits.per_day_wei // start_wei)})" if start_wei else ""

    async def _note_low_limits(self, creation: Creation, existing: ScheduleOverview | None) -> None:
        """Warn if a schedule could not pay for this release's starts.

        The starts that `publish` sends ignore the limits, so the next occurrence would be the first to fail.
        """
        creator, timed = creation.creator, next(iter(creation.starts.times), None)
        if existing is None:
            initiator, balance_wei, limits = creator.creator, creator.deposit_wei, creation.limits
        elif is_active(existing) and existing.limits is not None:
            initiator, balance_wei = existing.schedule, await self._spendable_wei(existing)
            limits = _with_budget(existing.limits, self.budget)
        else:
            return
        warnings = await find_funding_warnings(
            self.account.chain, self.version, initiator, timed, limits, balance_wei, is_declared=True
        )
        self.plan.notes += [f"! {creator.workflow}: {warning}" for warning in warnings]

    async def _spendable_wei(self, overview: ScheduleOverview) -> int:
        """Return a schedule's ether, including the refunds that it would collect."""
        vault = await FeeVault.find(self.account.chain)
        return overview.balance_wei + (0 if vault is None else await vault.credit(None, overview.schedule))

    async def _explain_missing_ether(self, timed: Schedule, existing: ScheduleOverview | None) -> str:
        """Return why a schedule cannot pay the fee of its first start, with the remedy, or ""."""
        if existing is None:
            initiator, wei = self.account.address, int(self.budget.deposit)
            remedy = (
                "Raise `funding.schedules.deposit` before the schedule is created, or top it up afterwards"
            )
        else:
            initiator, wei = existing.schedule, await self._spendable_wei(existing)
            remedy = f"Run `hourglass schedule deposit {initiator} ETHER`"
        fee_wei = await quote_ether_fee(self.account.chain, self.version, initiator, timed.payload)
        if fee_wei <= wei:
            return ""
        return (
            f"its fee is {ETHER.format_amount(fee_wei)} and its schedule has {ETHER.format_amount(wei)}. {remedy}, "
            "and run this command again"
        )

    async def _note_missing_tokens(self, existing: ScheduleOverview | None) -> bool:
        """Add a note and return True if a schedule lacks the fee's tokens. A declared deposit is only ether."""
        note = ""
        if existing is None and (token := await find_fee_token(self.account.chain)):
            note = f"! Fees are paid in the token {token}. Transfer some to each new schedule once it exists."
        elif existing is not None and is_active(existing):
            note = await find_token_shortfall(self.account, existing)
        if note:
            self.plan.notes.append(note)
        return bool(note)

    async def _review(self, overview: ScheduleOverview, keeps_limit: bool) -> bool:
        """Plan an existing schedule's limits. Return True if it runs, but the creator does not trust it yet.

        With `keeps_limit`, its daily limit was inherited, and no default replaces it.
        """
        plan, account, address = self.plan, self.account, overview.schedule
        plan.schedules.append(
            CreatedSchedule(await account.schedules.refine_forecast(overview), is_new=False)
        )
        if not is_active(overview):
            state, command = "has ended", "hourglass schedule create"
            if overview.is_paused:
                state, command = "is paused", f"hourglass schedule resume {address}"
            plan.notes.append(
                f"! Schedule {address} of {overview.workflow} {state}, and is not replaced. "
                f"To continue, use `{command}`."
            )
        elif self.balance is None:
            command = f"hourglass schedule deposit {address} ETHER"
            plan.note_shortfall(f"Schedule {address}", overview.balance_wei, self.budget.deposit, command)
        becomes_sponsored = self.balance is not None and await _add_to_balance(self.balance, overview)
        if overview.limits is not None and overview.limits.runs:
            default_wei = None
            if not keeps_limit:
                default_wei = await self._find_new_default(overview, overview.limits, becomes_sponsored)
            limits = _plan_limits(
                plan, account, "the schedule", address, overview.limits, self.budget, default_wei
            )
            if self.balance is not None and overview.is_for_events:
                self.balance.event_limits.append(limits.per_day_wei)
        deliveries = await open_deliveries(account.chain, account.network.chain)
        return (
            is_active(overview)
            and deliveries is not None
            and not await deliveries.is_sponsored_starter(account.address, address)
        )

    async def _find_new_default(
        self, overview: ScheduleOverview, limits: SpendingLimits, becomes_sponsored: bool
    ) -> int | None:
        """Return the default daily limit that an existing schedule gets, or None if it keeps its limit."""
        if not overview.is_for_events:
            return NO_DAILY_LIMIT if becomes_sponsored else None
        if self.balance is not None and limits.per_day_wei in EVENT_LIMITS:
            # A fork makes starts dearer. A failed probe reports the earlier prices, and must not lower the limit.
            return max(limits.per_day_wei, await read_event_limit(self.account.chain))
        return await read_event_limit(self.account.chain) if becomes_sponsored else None

    async def _needs_first_start(self, timed: Schedule, existing: ScheduleOverview | None) -> bool:
        """Return True if a stream would otherwise wait for its schedule's first occurrence.

        The schedule's own events record the start, so a stream that has ended or was cancelled is not started again.
        """
        account, definition = self.account, self.version.definition
        if not definition.has_only_streams or timed.first_at:
            return False
        if existing is not None and (
            not is_active(existing)
            or await account.schedules.due_timestamp(existing.schedule) is not None
            or await account.schedules.latest_runs(existing.schedule, 1)
        ):
            return False
        latest = await account.chain.latest_workflow(account.address, definition.name)
        return latest is None or not await StreamMover(account, latest).is_serving(timed.payload)

    async def _start(self, schedule: Address, payload: bytes) -> None:
        chain, version = self.account.chain, self.version
        start = version.workflow_id, schedule, payload, len(version.definition.phases)
        if self.balance is not None:
            base_fee_wei = (await chain.fees()).base_fee_wei
            try:
                locked = await self.balance.vault.check_start(self.account.address, *start, base_fee_wei)
            except RevertedError as error:
                # A start that reverts would fail the command, and with it a Safe's whole batch.
                self.account.progress.note(
                    f"! The stream of {version.definition.name} is not started. {error.detail} Run `hourglass fees "
                    "deposit ETHER --per-day ETHER`, and then this command again."
                )
                return
            self.account.progress.fee(await check_fee_limit(chain, Price(None, locked), self.max_fee))
        elif (vault := await FeeVault.find(chain)) is not None:
            price = await vault.quote(*start)
            self.account.progress.fee(await check_fee_limit(chain, price, self.max_fee))
        receipt = await self.account.send_owner_call(schedule, "startNow")
        events = (logged.event for logged in receipt.events)
        self.plan.started += [
            each.execution_id for each in events if isinstance(each, WorkflowExecutionStarted)
        ]


async def _add_to_balance(balance: BalancePlanner, overview: ScheduleOverview) -> bool:
    has_ended = not is_active(replace(overview, is_paused=False))
    return await balance.add_existing("the schedule", overview.schedule, overview.balance_wei, has_ended)
