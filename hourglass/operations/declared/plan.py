"""The steps that would make the chains match a project's declarations."""

from collections import defaultdict
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace

from hourglass.chain.fees.tokens import ETHER
from hourglass.common.amounts import format_gwei
from hourglass.common.terminal_text import Line, WarningLine
from hourglass.extensions.schedules.contracts.budget import is_default_event_limit
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.extensions.schedules.contracts.status import format_ether
from hourglass.operations.declared.trigger_diff import Inheritance
from hourglass.operations.review.exposure import Exposure
from hourglass.operations.review.funding_review import FundingReview
from hourglass.operations.schedules.creating import CreatedSchedule
from hourglass.operations.schedules.sponsoring import NO_DAILY_LIMIT
from hourglass.workflow.authoring.start_rules import StartRule
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.schedules.terms import Schedule

Action = Callable[[], Awaitable[object]]
RuleKey = tuple[str, StartRule]
"""A workflow's name, and one of its triggers."""
DailyLimits = dict[tuple[RuleKey, SpendingLimits], int]
"""The daily limit that was fitted to each trigger from its funding's limits."""


@dataclass(frozen=True, slots=True)
class Step:
    """One change on one chain."""

    chain_id: int
    description: str
    """The change, with every amount and immutable choice."""
    apply: Action | None
    """Makes the change once the release is registered. None if the switch to the release makes it."""
    wei: int = 0
    """The ether that the step takes from the creator's account, without gas."""
    cancels: bool = False
    """True if the step cancels executions. It reverts once they have ended, so a Safe gets it in a separate part."""
    is_routine: bool = False
    """True if the step is part of every publication, or an option requests it. See `Confirm`."""
    is_optional: bool = False
    """True if the step is left out when nobody can consent to it, instead of stopping the publication."""
    estimate: str = ""
    """A part of the description that follows the gas price, and whose change needs no new consent."""

    @property
    def terms(self) -> tuple[int, str]:
        """The chain and the text to which consent is given."""
        return self.chain_id, self.description.replace(self.estimate, "")


@dataclass(frozen=True, slots=True)
class FeedAddress:
    """A declared feed that exists on a chain."""

    name: str
    chain_id: int
    address: Address
    policy: Address


@dataclass(frozen=True, slots=True)
class Blocker:
    """A reason why a registered release cannot act yet."""

    detail: str
    commands: tuple[str, ...] = ()
    """The commands that remove it, if they are known."""


@dataclass(frozen=True, slots=True)
class BalanceTerms:
    """The project's terms in the current fee vault once the plan is applied, in wei."""

    deposit: int
    own: int
    """The project's part of the daily budget."""
    limit: int
    """The account's daily budget."""
    balance: int
    adds_spenders: bool = False


@dataclass(slots=True)
class Starters:
    """The accounts that start one workflow as its project declares."""

    existing: set[Address] = field(default_factory=set)
    planned: list[str] = field(default_factory=list)
    """A phrase for each account that the plan creates."""


@dataclass(slots=True)
class Plan:
    """The missing steps in order, and what exists. Applying a step records its outcome here."""

    steps: list[Step] = field(default_factory=list)
    gas_moves: list[Step] = field(default_factory=list)
    """The moves of gas deposits to this release's contract, which follow all other steps."""
    notes: list[Line] = field(default_factory=list)
    """The differences from the declarations that no step resolves."""
    pending_proposals: list[str] = field(default_factory=list)
    """A sentence for each trust policy that is about to admit a definition, and then to retire the current one."""
    feeds: list[FeedAddress] = field(default_factory=list)
    schedules: list[CreatedSchedule] = field(default_factory=list)
    started: list[ExecutionId] = field(default_factory=list)
    funding: FundingReview | None = None
    """The forecast, if a balance in the fee vault pays for the executions."""
    balance: BalanceTerms | None = None
    exposure: Exposure | None = None
    prepared_before: Exposure | None = None
    """The next vault's exposure before the plan's optional payment into it, or None if that vault holds nothing."""
    repairs: list[Action] = field(default_factory=list)
    """Calls that precede the steps, and send a transaction only to finish a step that an earlier run began."""
    ending: set[Address] = field(default_factory=set)
    """The schedules that the steps end."""
    successors: dict[Address, Address] = field(default_factory=dict)
    """The schedule that watches instead of each ended one whose payload was edited. Applying the steps fills it."""
    new_timings: dict[str, list[Schedule]] = field(default_factory=dict)
    """The timed schedules that the steps create, by workflow."""
    dropped: set[ExecutionId] = field(default_factory=set)
    """The streams that the steps cancel, which therefore need no handover."""
    inheritances: dict[RuleKey, Inheritance] = field(default_factory=dict)
    """The settings that each edited trigger keeps from its old schedule."""
    holds: dict[RuleKey, Step] = field(default_factory=dict)
    """The steps that directly precede the creation of a successor, until that creation is planned."""
    starters: defaultdict[str, Starters] = field(default_factory=lambda: defaultdict(Starters))
    """Each workflow's starters. Applying the steps adds the new ones to `existing`."""
    unscheduled: set[str] = field(default_factory=set)
    """The workflows with a trigger for which nothing funds a schedule."""
    event_limits: list[int] = field(default_factory=list)
    """The daily limits that the declared event schedules will have."""
    daily_limits: DailyLimits = field(default_factory=dict)
    """A default follows the gas price, so a later plan of the same run keeps the limits that were reviewed."""

    def warn(self, *warnings: str) -> None:
        """Add warnings to the notes."""
        self.notes += map(WarningLine, warnings)

    def skip_optional_steps(self) -> None:
        """Remove the steps to which nobody can consent."""
        self.steps = [step for step in self.steps if not step.is_optional]
        if self.exposure is not None:
            self.exposure = replace(self.exposure, prepared=self.prepared_before)

    def deposits(self) -> dict[int, int]:
        """Return the wei that the steps pay, for each chain on which they pay any."""
        totals: dict[int, int] = {}
        for step in self.steps:
            if step.wei:
                totals[step.chain_id] = totals.get(step.chain_id, 0) + step.wei
        return totals

    def lines(self) -> list[str]:
        """Return the steps by chain, with each chain's total."""
        lines = []
        deposits = self.deposits()
        for chain_id in dict.fromkeys(step.chain_id for step in self.steps):
            total = ETHER.format_amount(deposits.get(chain_id, 0))
            lines.append(f"Plan for chain {chain_id}, with deposits of {total} in all, plus gas:")
            lines += [f"  + {step.description}" for step in self.steps if step.chain_id == chain_id]
        return lines

    def note_shortfall(self, account: str, balance_wei: int, deposit_wei: int, command: str) -> None:
        """Note that an existing account holds less than its declared deposit."""
        if balance_wei < deposit_wei:
            self.notes.append(
                f"{account} holds {ETHER.format_amount(balance_wei)} of the declared "
                f"{ETHER.format_amount(deposit_wei)}. A deposit is paid only once. To top it up, run `{command}`."
            )


def describe_limits(per_day_wei: int, max_gas_price_wei: int) -> str:
    """Return an account's spending limits with their units."""
    if per_day_wei == NO_DAILY_LIMIT:
        return f"for gas at up to {format_gwei(max_gas_price_wei)}, within the balance's budget"
    if is_default_event_limit(per_day_wei):
        return f"{format_ether(per_day_wei)} a day for the gas of its starts, at up to {format_gwei(max_gas_price_wei)}"
    return f"{ETHER.format_amount(per_day_wei)} a day at up to {format_gwei(max_gas_price_wei)}"
