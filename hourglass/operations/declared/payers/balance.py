"""Plans schedules and a renewal account that the owner's balance in an `AtCostVault` pays for."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import assert_never

from hourglass.chain.fees.vault import Price
from hourglass.errors import RevertedError
from hourglass.extensions.schedules.contracts.budget import is_default_event_limit
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.renewals import RenewalAccount
from hourglass.operations.declared.balance import BalancePlanner
from hourglass.operations.declared.creation import NewSchedule
from hourglass.operations.declared.payers.base import PlannedPayer
from hourglass.operations.declared.plan import Action, Step
from hourglass.operations.declared.triggers import describe_payload
from hourglass.operations.fees import check_fee_limit
from hourglass.operations.schedules.sponsoring import (
    NO_DAILY_LIMIT,
    is_meant_for_sponsorship,
    read_event_limit,
)
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import Schedule, ScheduleKind


@dataclass(frozen=True)
class PlannedBalance(PlannedPayer):
    """Hands the accounts to the planner of the balance, which sponsors them."""

    balance: BalancePlanner

    is_sponsor = True

    def default_limit(self, deposit_part_wei: int) -> int:
        """Return no limit, because the budget limits the account."""
        return NO_DAILY_LIMIT

    def add_new(self, label: str, address: Callable[[], Address | None], is_schedule: bool = True) -> None:
        """Sponsor the account."""
        self.balance.add_new(label, address, is_schedule)

    async def add_schedule(self, overview: ScheduleOverview, definition: WorkflowDefinition) -> int | None:
        """Sponsor the schedule, which then gets the default limit of a sponsored one."""
        becomes_sponsored = await self._sponsor(overview)
        match overview.kind:
            case ScheduleKind.TIMED:
                return NO_DAILY_LIMIT if becomes_sponsored else None
            case ScheduleKind.EVENT:
                return await self._choose_event_limit(overview, definition, becomes_sponsored)
            case _:
                assert_never(overview.kind)

    async def _choose_event_limit(
        self, overview: ScheduleOverview, definition: WorkflowDefinition, becomes_sponsored: bool
    ) -> int | None:
        """Return an event schedule's default daily limit, or None if the schedule keeps its limit."""
        limits = overview.limits
        if limits is not None and is_default_event_limit(limits.per_day_wei):
            # A fork makes starts dearer. A failed probe reports the earlier prices, and must not lower the limit.
            return max(limits.per_day_wei, await read_event_limit(self.owner.chain, definition))
        return await read_event_limit(self.owner.chain, definition) if becomes_sponsored else None

    async def add_undeclared(self, overview: ScheduleOverview) -> None:
        """Sponsor the schedule unless it was given a deposit of its own."""
        if is_meant_for_sponsorship(overview.limits) or await self.balance.vault.sponsors(
            self.owner.address, overview.schedule
        ):
            await self._sponsor(overview)

    async def _sponsor(self, overview: ScheduleOverview) -> bool:
        # A successor is a starter, but has no runs until it is finished.
        is_starter = overview.schedule in self.plan.starters[overview.workflow].existing
        has_ended = not is_starter and not replace(overview, is_paused=False).is_active
        return await self.balance.add_existing(
            "the schedule", overview.schedule, overview.balance_wei, has_ended
        )

    async def add_renewal_account(self, account: RenewalAccount) -> int | None:
        """Sponsor the account, which ends any lack of a deposit."""
        becomes_sponsored = await self.balance.add_existing(
            "the renewal account",
            account.address,
            account.balance_wei,
            not account.limits.runs,
            is_schedule=False,
        )
        if account.is_paused or not account.limits.runs or not account.is_trusted:
            self.plan.warn(f"The renewal account {account.address} {account.obstacle}.")
        return NO_DAILY_LIMIT if becomes_sponsored else None

    async def plan_first_start(
        self, creation: NewSchedule, existing: ScheduleOverview | None, timed: Schedule | None, start: Action
    ) -> None:
        """Start the stream after the sponsorship."""
        if timed is not None:
            name = creation.creator.workflow
            payload = describe_payload(timed.payload)
            text = f"Start the stream of {name} with {payload}, once. The balance pays."
            self.balance.later.append(Step(self.owner.chain.chain_id, text, start))

    async def check_start(
        self, version: RegisteredWorkflow, schedule: Address, payload: bytes, max_fee: str | None
    ) -> bool:
        """Report what the start locks, or why the balance cannot pay."""
        owner = self.owner
        chain = self.owner.chain
        start = version.workflow_id, schedule, payload, len(version.definition.phases)
        base_fee_wei = (await chain.fees()).base_fee_wei
        try:
            locked = await self.balance.vault.check_start(owner.address, *start, base_fee_wei)
        except RevertedError as error:
            # A start that reverts would fail the command, and with it a Safe's whole batch.
            owner.progress.warn(
                f"The stream of {version.definition.name} is not started. {error.detail} Run `hourglass fees "
                "deposit ETHER --per-day ETHER`, and then this command again."
            )
            return False
        owner.progress.fee(await check_fee_limit(chain, Price(None, locked), max_fee))
        return True
