"""Plans schedules and a renewal account that pay from deposits of their own."""

from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.fees.vault import FeeVault
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.renewals import RenewalAccount
from hourglass.operations.declared.creation import NewSchedule
from hourglass.operations.declared.payers.base import PlannedPayer, with_budget
from hourglass.operations.declared.plan import Action, Step
from hourglass.operations.declared.triggers import describe_payload
from hourglass.operations.fees import check_fee_limit
from hourglass.operations.schedules.funding import (
    describe_allowance,
    estimate_start,
    find_fee_token,
    find_funding_warnings,
    find_token_shortfall,
    quote_ether_fee,
)
from hourglass.workflow.authoring.start_rules import timing_of
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import Schedule


class PlannedDeposit(PlannedPayer):
    """Each account gets the declared deposit once, and a plan notes what that cannot pay for."""

    is_sponsor = False

    def default_limit(self, deposit_part_wei: int) -> int:
        """Return that part of the deposit."""
        return deposit_part_wei

    def describe_deposit(self) -> str:
        """Name the declared deposit."""
        return f" with {ETHER.format_amount(self.budget.deposit)}"

    async def describe_allowance(self, creation: NewSchedule) -> str:
        """Count each start's whole payment against the limit."""
        owner = self.owner
        limits = creation.limits
        timed = timing_of(creation.rule)
        start_wei, _ = await estimate_start(owner.chain, creation.version, owner.address, timed, limits)
        return f" ({describe_allowance(limits.per_day_wei // start_wei)})" if start_wei else ""

    async def add_schedule(self, overview: ScheduleOverview, definition: WorkflowDefinition) -> None:
        """Note a deposit that has fallen short."""
        if overview.is_active:
            command = f"hourglass schedule deposit {overview.schedule} ETHER"
            self.plan.note_shortfall(
                f"Schedule {overview.schedule}", overview.balance_wei, self.budget.deposit, command
            )

    async def add_renewal_account(self, account: RenewalAccount) -> None:
        """Note a deposit that has fallen short, and any obstacle."""
        command = "hourglass schedule renewals --deposit ETHER"
        self.plan.note_shortfall("The renewal account", account.balance_wei, self.budget.deposit, command)
        if account.obstacle:
            self.plan.warn(f"The renewal account {account.address} {account.obstacle}.")

    async def plan_first_start(
        self, creation: NewSchedule, existing: ScheduleOverview | None, timed: Schedule | None, start: Action
    ) -> None:
        """Note low limits and missing funds, and start the stream if its schedule can pay."""
        plan = self.plan
        name = creation.creator.workflow
        await self._note_low_limits(creation, existing)
        lacks_tokens = await self._note_missing_tokens(creation, existing)
        if timed is None:
            return
        # A start that reverts would fail the command, and with it a Safe's whole batch.
        if lacks_tokens:
            plan.warn(
                f"The stream of {name} is not started. Run this command again once its schedule has the tokens."
            )
        elif shortfall := await self._explain_missing_ether(creation.version, timed, existing):
            plan.warn(f"The stream of {name} is not started, because {shortfall}.")
        else:
            payload = describe_payload(timed.payload)
            text = f"Start the stream of {name} with {payload}, once. Its schedule pays the fee."
            plan.steps.append(Step(self.owner.chain.chain_id, text, start))

    async def check_start(
        self, version: RegisteredWorkflow, schedule: Address, payload: bytes, max_fee: str | None
    ) -> bool:
        """Report the vault's quote."""
        chain = self.owner.chain
        if (vault := await FeeVault.find(chain)) is not None:
            price = await vault.quote(version.workflow_id, schedule, payload, len(version.definition.phases))
            self.owner.progress.fee(await check_fee_limit(chain, price, max_fee))
        return True

    async def _note_low_limits(self, creation: NewSchedule, existing: ScheduleOverview | None) -> None:
        """Warn if a schedule could not pay for this release's starts.

        The starts that `publish` sends ignore the limits, so the next occurrence would be the first to fail.
        """
        creator = creation.creator
        timed = timing_of(creation.rule)
        if existing is None:
            initiator = creator.creator
            balance_wei = creator.deposit_wei
            limits = creation.limits
        elif existing.is_active and existing.limits is not None:
            initiator = existing.schedule
            balance_wei = await self._spendable_wei(existing)
            limits = with_budget(existing.limits, self.budget)
        else:
            return
        warnings = await find_funding_warnings(
            self.owner.chain, creation.version, initiator, timed, limits, balance_wei, is_declared=True
        )
        self.plan.warn(*(f"{creator.workflow}: {warning}" for warning in warnings))

    async def _spendable_wei(self, overview: ScheduleOverview) -> int:
        """Return a schedule's ether, including the refunds that it would collect."""
        vault = await FeeVault.find(self.owner.chain)
        return overview.balance_wei + (0 if vault is None else await vault.credit(None, overview.schedule))

    async def _explain_missing_ether(
        self, version: RegisteredWorkflow, timed: Schedule, existing: ScheduleOverview | None
    ) -> str:
        """Return why a schedule cannot pay the fee of its first start, with the remedy, or ""."""
        if existing is None:
            initiator = self.owner.address
            wei = int(self.budget.deposit)
            remedy = (
                "Raise `funding.schedules.deposit` before the schedule is created, or top it up afterwards"
            )
        else:
            initiator = existing.schedule
            wei = await self._spendable_wei(existing)
            remedy = f"Run `hourglass schedule deposit {initiator} ETHER`"
        fee_wei = await quote_ether_fee(self.owner.chain, version, initiator, timed.payload)
        if fee_wei <= wei:
            return ""
        return (
            f"its fee is {ETHER.format_amount(fee_wei)} and its schedule has {ETHER.format_amount(wei)}. {remedy}, "
            "and run this command again"
        )

    async def _note_missing_tokens(self, creation: NewSchedule, existing: ScheduleOverview | None) -> bool:
        """Add a note and return True if a schedule lacks the fee's tokens. A declared deposit is only ether."""
        text = ""
        if existing is None and (token := await find_fee_token(self.owner.chain)):
            text = f"Fees are paid in the token {token}. Transfer some to each new schedule once it exists."
        elif existing is not None and existing.is_active:
            text = await find_token_shortfall(creation.creator.account, existing)
        if text:
            self.plan.warn(text)
        return bool(text)
