"""The parts of a plan that depend on who pays for a schedule or a renewal account."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import ClassVar

from hourglass.extensions.schedules.contracts.port import ScheduleOverview, SpendingLimits
from hourglass.extensions.schedules.contracts.renewals import RenewalAccount
from hourglass.operations.declared.creation import NewSchedule
from hourglass.operations.declared.plan import Action, Plan
from hourglass.operations.payer import Payer
from hourglass.operations.project.funding_settings import Budget
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import Schedule


def with_budget(limits: SpendingLimits, budget: Budget) -> SpendingLimits:
    """Return the limits with those that the project file declares."""
    per_day_wei = limits.per_day_wei if budget.per_day is None else budget.per_day
    price_wei = budget.max_gas_price or limits.max_gas_price_wei
    return replace(limits, per_day_wei=per_day_wei, max_gas_price_wei=price_wei)


@dataclass(frozen=True)
class PlannedPayer(ABC):
    """The account that will pay for starts. `factory.resolve_payer` chooses it. Coroutines may raise ChainError."""

    plan: Plan
    owner: Payer
    budget: Budget

    is_sponsor: ClassVar[bool]
    """False for a deposit, whose schedule gets a default daily limit that fits its workflow."""

    @abstractmethod
    def default_limit(self, deposit_part_wei: int) -> int:
        """Return a new account's daily limit, given the part of a deposit that it may spend in a day."""

    @abstractmethod
    async def add_schedule(self, overview: ScheduleOverview, definition: WorkflowDefinition) -> int | None:
        """Plan the funding of an existing schedule. Return its new default daily limit, or None if it keeps its own."""

    @abstractmethod
    async def add_renewal_account(self, account: RenewalAccount) -> int | None:
        """Plan the funding of the existing renewal account, like `add_schedule`."""

    @abstractmethod
    async def plan_first_start(
        self, creation: NewSchedule, existing: ScheduleOverview | None, timed: Schedule | None, start: Action
    ) -> None:
        """Add the step `start` for the stream of `timed`, if there is one and the funds can pay for it."""

    @abstractmethod
    async def check_start(
        self, version: RegisteredWorkflow, schedule: Address, payload: bytes, max_fee: str | None
    ) -> bool:
        """Report the fee of a start, and return False if it must not be sent. Raises ConfigError above `max_fee`."""

    def describe_deposit(self) -> str:
        """Return a phrase about the ether that a new account gets, or ""."""
        return ""

    async def describe_allowance(self, creation: NewSchedule) -> str:
        """Return a phrase about the starts that a new schedule's limits allow at the current gas price, or ""."""
        return ""

    def add_new(self, label: str, address: Callable[[], Address | None], is_schedule: bool = True) -> None:
        """Pay for an account that an earlier step creates."""
        return

    async def add_undeclared(self, overview: ScheduleOverview) -> None:
        """Keep paying for a schedule that was made by hand."""
        return
