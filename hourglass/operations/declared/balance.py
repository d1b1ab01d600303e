"""Plans the creator's balance in the fee vault: its deposit, its daily budget and the contracts that may spend it.

Projects share the daily limit of a balance or a gas deposit, so each one reads and writes only its own part.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.gas_deposits import GasDeposits
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.fees.vault import FeeVault
from hourglass.extensions.schedules.contracts.budget import DEFAULT_DEPOSIT_DAYS
from hourglass.extensions.schedules.contracts.client import open_schedules
from hourglass.extensions.schedules.contracts.forecasts import read_other_spending
from hourglass.operations.declared.plan import BalanceTerms, Plan, Step
from hourglass.operations.feeds.site import DeploymentSite
from hourglass.operations.gas_deposits import send_terms, send_to_deposits
from hourglass.operations.pay.next_vault import is_latest_vault
from hourglass.operations.pay.payer_history import PayerHistory, has_emitted, part_key
from hourglass.operations.pay.prepared_vault import copy_budget
from hourglass.operations.payer import Payer
from hourglass.operations.project.funding_settings import Budget
from hourglass.operations.review.exposure import Exposure
from hourglass.operations.review.funding_review import FundingReview
from hourglass.operations.schedules.account import return_deposit
from hourglass.operations.schedules.sponsoring import (
    end_sponsorship,
    plan_delivery_grant,
    sponsor,
)
from hourglass.workflow.identifiers import Address

DUST_WEI = 10**15
"""A sponsored account's own ether is returned only above this amount, because anyone can send it some."""


@dataclass(frozen=True, slots=True)
class Part:
    """One project's part in one contract. Amounts are in wei, and methods may raise ChainError."""

    site: DeploymentSite
    contract: AtCostVault | GasDeposits
    label: str
    keys: Sequence[bytes]
    """A project has no name, so any of its workflows identifies it. Empty if the build records no parts."""
    own: int
    others: int
    is_misplaced: bool
    """True if the record is not under the first key, as after a workflow was renamed."""
    limit: int
    """The account's limit, which may also serve projects without a record."""
    balance: int
    unmoved: int = 0
    """The project's share of `limit` that only a replaced vault records. See `with_unmoved_projects`."""
    recorded_in: Sequence[AtCostVault] = ()
    """The replaced vaults in which `with_unmoved_projects` has found a record of this project, latest first."""

    @classmethod
    async def read(cls, site: DeploymentSite, at: AtCostVault | GasDeposits, names: Iterable[str]) -> Part:
        """Return the part of the project whose workflows have these names."""
        owner = site.target.address
        machine = site.source.chain.state_machine
        if isinstance(at, AtCostVault):
            label = "balance in the fee vault"
            can_record = at.has_overdraft
            account = await at.account(owner)
            limit = account.budget
            balance = account.balance
        else:
            label = "gas deposit"
            can_record = at.is_shareable
            deposit = await at.account(owner)
            limit = deposit.per_day
            balance = deposit.balance
        keys = [part_key(machine, name) for name in dict.fromkeys(names) if can_record]
        own, total = await at.part_of(owner, keys)
        is_misplaced = bool(own and keys[1:]) and (await at.part_of(owner, keys[:1]))[0] != own
        return cls(site, at, label, keys, own, total - own, is_misplaced, limit, balance)

    async def with_unmoved_projects(self) -> Part:
        """Return the part with the unrecorded rest of a moved budget as the other projects' share.

        A move copies the whole budget, but only the part of the project that is published, because a record marks a
        deposit as paid. The replaced vaults' records show how much of the rest can belong to others.
        """
        recorded = self.own + self.others
        if not isinstance(self.contract, AtCostVault) or not 0 < recorded < self.limit:
            return self
        history = PayerHistory(self.contract, self.site.target.address)
        parts = await history.find_unmoved_parts(self.keys, self.limit - recorded)
        return replace(
            self, others=self.others + parts.others, unmoved=parts.own, recorded_in=parts.recorded_in
        )

    @property
    def share(self) -> int:
        """The project's share of the limit, in whichever vault it is recorded."""
        return self.own or self.unmoved

    def is_recorded(self, own: int) -> bool:
        """Return True if the contract has this amount in its place, or can record none."""
        return not self.keys or (self.own == own and not self.is_misplaced)

    def choose(self, declared: int, is_new: bool) -> tuple[int, int]:
        """Return the part and the limit after a publication. The limit stays, with all that the project has added."""
        limit = max(self.limit + declared if is_new else self.limit, self.others + declared)
        return max(declared, min(self.own, self.limit - self.others)), limit

    def explain_kept(self, declared: int, noun: str, command: str) -> str:
        """Return the note for a limit that stays above the declaration."""
        return (
            f"The {self.label} on chain {self.site.target.chain.chain_id} keeps its daily {noun} of "
            f"{ETHER.format_amount(self.limit)}, although this project needs only {ETHER.format_amount(declared)}, "
            f"because all projects of {self.site.target.address} share it. To lower it, run `{command}`."
        )

    async def write(self, own: int, limit: int | None = None, wei: int = 0) -> None:
        """Record the part, set the account's limit unless it is None, and add to the balance."""
        payer = self.site.target
        contract = self.contract
        if isinstance(contract, AtCostVault):
            if limit is not None:
                await payer.send(contract.build_set_part_call(self.keys, own, limit, wei))
                await copy_budget(payer, contract, limit, self.keys, own)
            elif wei:
                await payer.send(contract.build_deposit_call(wei, payer.address), "Depositing")
            return
        if not self.is_recorded(own):
            await send_to_deposits(payer, contract.address, "setPart", self.keys, own, value_wei=wei)
        elif wei:
            await send_to_deposits(payer, contract.address, "deposit", payer.address, value_wei=wei)
        if limit is not None and limit != self.limit:
            latest = replace(contract, block=await payer.chain.head())
            account = await latest.account(payer.address)
            relayers = await latest.relayers(payer.address)
            await send_terms(payer, contract.address, limit, account.max_gas_price, relayers)

    async def top_up(self, wei: int, per_day: int | None) -> int | None:
        """Add to the balance, and set the part unless `per_day` is None. Return the account's new limit."""
        # Neither contract can stop one project, so zero stops them all. The record stays, as proof of the deposit.
        limit = per_day and per_day + self.others
        await self.write(per_day or self.own, limit, wei)
        if self.others and limit is not None:
            effect = f"includes {ETHER.format_amount(self.others)} for" if limit else "also stops"
            self.site.target.progress.note(f"The new limit of the {self.label} {effect} your other projects.")
        return limit

    async def give_up(self, continuing: Iterable[Sequence[str]]) -> list[Step]:
        """Plan the project's end. `continuing` has the project of each service that stays, empty if it is unknown."""
        limit = max(self.limit - self.share, min(self.limit, self.others))
        reason = ""
        parts = [await self.read(self.site, self.contract, workflows) for workflows in continuing]
        if not all([part.own or (await part.with_unmoved_projects()).share for part in parts]):
            # The limit may never have included this project's part.
            limit = self.limit
            reason = ", as before, because another service has no recorded part"
        text = f"Give up the project's part of the {self.label}, which then pays {ETHER.format_amount(limit)} a day"
        step = Step(self.site.target.chain.chain_id, f"{text}{reason}.", partial(self._clear, limit))
        return [step] if self.share else []

    async def _clear(self, limit: int) -> None:
        payer = self.site.target
        # The old records go first, so that a repeated command cannot subtract the share twice.
        for replaced in reversed(self.recorded_in):
            await payer.send(replaced.build_set_part_call(self.keys, 0, await replaced.budget(payer.address)))
        await self.write(0, limit)


@dataclass(slots=True)
class BalancePlanner:
    """Collects the contracts that a balance in an `AtCostVault` must sponsor, and then plans the balance."""

    plan: Plan
    payer: Payer
    vault: AtCostVault
    budget: Budget
    workflows: list[str]
    """The project's workflows, followed by those that it no longer lists."""
    later: list[Step] = field(default_factory=list)
    """The steps that need the sponsorship."""
    _first_step: int = field(init=False)
    _spenders: list[tuple[str, Callable[[], Address | None]]] = field(default_factory=list)
    _existing_schedules: list[Address] = field(default_factory=list)
    _has_schedules: bool = False
    _sponsors_a_schedule: bool = False
    _adds_a_schedule: bool = False

    def __post_init__(self) -> None:
        self._first_step = len(self.plan.steps)

    def add_new(self, label: str, address: Callable[[], Address | None], is_schedule: bool = True) -> None:
        """Sponsor an account that an earlier step creates."""
        self._spenders.append((label, address))
        self._has_schedules |= is_schedule
        self._adds_a_schedule |= is_schedule

    async def add_ending(self, address: Address) -> None:
        """Take into account a schedule that the plan ends. Its sponsorship shows that the deposit was paid."""
        self._existing_schedules.append(address)
        self._sponsors_a_schedule |= await self.vault.sponsors(self.payer.address, address)

    async def add_existing(
        self, label: str, address: Address, balance_wei: int, has_ended: bool, is_schedule: bool = True
    ) -> bool:
        """Sponsor an account, or end its sponsorship if it has ended. Return True if it becomes sponsored."""
        payer = self.payer
        chain_id = self.payer.chain.chain_id
        is_sponsored = await self.vault.sponsors(payer.address, address)
        self._has_schedules |= is_schedule
        self._sponsors_a_schedule |= is_schedule and is_sponsored
        if is_schedule:
            self._existing_schedules.append(address)
        if has_ended:
            if is_sponsored:
                text = f"Stop sponsoring {label} {address}, which has ended."
                self.later.append(Step(chain_id, text, partial(end_sponsorship, payer, address)))
            return False
        if not is_sponsored:
            self.add_new(f"{label} {address}", lambda: address, is_schedule)
        if balance_wei > DUST_WEI:
            text = f"Return the deposit of {label} {address} to {payer.address}, because the balance pays for it."
            self.later.append(Step(chain_id, text, partial(return_deposit, payer, address)))
        return not is_sponsored

    async def add_steps(
        self, deliveries: Address | None, review: FundingReview, pays_executions: bool
    ) -> None:
        """Add the payment before the collected accounts' steps, and the sponsorship after them. Raises ChainError.

        `deliveries` is the Deliveries contract, if the project has results to deliver.
        """
        plan = self.plan
        owner = self.payer.address
        part = await self._read_part()
        grant = None if deliveries is None else await plan_delivery_grant(self.vault, owner, deliveries)
        if deliveries is not None and (
            (grant is not None and grant.is_sponsorship)
            # The registration may sponsor the deliveries, which must not change the step that was confirmed.
            or (self._spenders and await self.vault.sponsors(owner, deliveries))
        ):
            self._spenders.append((f"the deliveries of results by {deliveries}", lambda: deliveries))
        shared = await part.with_unmoved_projects()
        is_new = await self._is_new(shared)
        adds = is_new and bool(part.others and not part.own)
        wei = max(0, self.budget.deposit - (0 if adds else part.balance)) if is_new else 0
        own, per_day = self._choose_budget(shared, review.forecast.advised_budget, is_new)
        if wei or per_day != part.limit or not part.is_recorded(own):
            step = self._payment_step(wei, own, per_day, part.limit, adds)
            is_optional = not wei and part.is_recorded(own) and await self._has_budget_of_0_8(part)
            plan.steps.insert(self._first_step, replace(step, is_optional=is_optional))
        plan.balance = BalanceTerms(
            self.budget.deposit, own, per_day, part.balance + wei, bool(self._spenders or grant)
        )
        is_capped = await is_latest_vault(self.vault)
        plan.exposure = Exposure(part.balance + wei, per_day, is_capped)
        if grant is not None and grant.carried_wei is not None:
            limit = ETHER.format_amount(grant.carried_wei)
            text = (
                f"Let the deliveries of results by {deliveries} cost {limit} a day, as in the replaced vault."
            )
            carry_over = partial(sponsor, self.payer, self.vault, [], grant)
            plan.steps.append(Step(self.payer.chain.chain_id, text, carry_over))
        if self._spenders:
            labels = "; ".join(label for label, _ in self._spenders)
            text = f"Let the balance pay, within its budget, for {labels}."
            plan.steps.append(Step(self.payer.chain.chain_id, text, self._sponsor))
        plan.steps += self.later
        if pays_executions:
            others_wei = await self._read_other_spending(review) if part.limit or not per_day else 0
            forecast = replace(review.forecast, event_limits=tuple(plan.event_limits), others_day=others_wei)
            plan.funding = replace(
                review, forecast=forecast, balance=part.balance + wei, budget=per_day, is_capped=is_capped
            )

    async def _is_new(self, part: Part) -> bool:
        """Return True if the project's deposit is still to be paid."""
        if not part.limit and await self._was_stopped_before_switch():
            return False
        # A sponsored schedule records that this project's deposit was paid. Until then the project spends nothing,
        # so its part, or else the balance, shows what an interrupted run has paid.
        if self._has_schedules:
            return self._adds_a_schedule and not self._sponsors_a_schedule
        if part.others and not part.share:
            return True
        return not (part.limit or await has_emitted(self.vault, "BudgetSet", self.payer.address))

    async def _was_stopped_before_switch(self) -> bool:
        """Return True if the owner had last set a replaced vault's budget to zero, and has allowed none since."""
        history = PayerHistory(self.vault, self.payer.address)
        return await history.is_stopped() and (
            not self._has_schedules or await history.has_open_services(self._existing_schedules)
        )

    async def _has_budget_of_0_8(self, part: Part) -> bool:
        """Return True if the parts exceed a budget that was moved from a vault in which projects did not add up."""
        history = PayerHistory(self.vault, self.payer.address)
        return part.own + part.others > part.limit and await history.is_budget_of_0_8(part.limit)

    def _choose_budget(self, part: Part, advised: int, is_new: bool) -> tuple[int, int]:
        """Return the project's part, and the account's budget, which other projects may need and is never lowered."""
        declared = self.budget.per_day
        current = part.limit
        if not current and (part.own or part.others or not is_new):
            amount = "0" if part.balance else "ETHER"
            self.plan.warn(
                "The balance has no daily budget, so it pays for nothing. To continue, run `hourglass fees deposit "
                f"{amount} --per-day ETHER`."
            )
            return max(part.own, declared or 0) or (advised if is_new else 0), 0
        if declared is None and not is_new:
            return part.share or min(advised, max(0, current - part.others)), current
        own = (part.own or advised) if declared is None else declared
        if declared is not None and part.others + declared < current and (part.own or not part.others):
            self.plan.notes.append(
                part.explain_kept(declared, "budget", "hourglass fees deposit 0 --per-day ETHER")
            )
        return part.choose(own, is_new and bool(part.others and not part.share))

    async def _read_part(self) -> Part:
        return await Part.read(DeploymentSite(self.payer, self.payer), self.vault, self.workflows)

    def _payment_step(self, wei: int, own: int, per_day: int, current: int, adds: bool) -> Step:
        """With `adds`, the whole deposit comes on top of the balance of the account's other projects."""
        payer = self.payer

        async def pay() -> None:
            # The plan did not see a payment that an interrupted run left pending.
            await payer.sender.finish_previous_run()
            part = await self._read_part()
            paid_wei = 0 if adds and not part.is_recorded(own) else part.balance
            unpaid_wei = min(wei, max(0, self.budget.deposit - paid_wei))
            if unpaid_wei or part.limit < per_day or not part.is_recorded(own):
                await part.write(own, max(per_day, part.limit), unpaid_wei)

        parts = []
        if wei:
            whole = (
                ""
                if wei == self.budget.deposit
                else f", to bring it to {ETHER.format_amount(self.budget.deposit)}"
            )
            parts.append(f"Pay {ETHER.format_amount(wei)} into the balance in the fee vault{whole}, once.")
        if per_day != current:
            before = f", instead of {ETHER.format_amount(current)}" if current else ""
            parts.append(f"Let the balance pay {ETHER.format_amount(per_day)} a day{before}.")
        text = " ".join(parts) or "Record this project's part of the balance's daily budget."
        return Step(payer.chain.chain_id, text, pay, wei, is_routine=not parts)

    async def _read_other_spending(self, review: FundingReview) -> int:
        owner = self.payer.address
        names = [definition.name for definition in review.forecast.definitions]
        schedules = await open_schedules(self.payer.chain, self.payer.network.chain)
        return 0 if schedules is None else await read_other_spending(schedules, owner, owner, names)

    async def _sponsor(self) -> None:
        await sponsor(self.payer, self.vault, [spender for _, find in self._spenders if (spender := find())])


async def plan_delivery_credit(
    plan: Plan, payer: Payer, vault: FeeVault, budget: Budget, deliveries: Address
) -> None:
    """Add the steps by which a vault without budgets reimburses deliveries. Raises ChainError."""
    chain_id = payer.chain.chain_id
    owner = payer.address
    allowance = await vault.allowance(owner, deliveries)
    current = 0 if allowance is None else allowance.per_day

    async def find_unpaid_wei() -> int:
        # The allowance records that the deposit was paid.
        return 0 if current else max(0, budget.deposit - await vault.credit(None, owner))

    async def pay() -> None:
        await payer.sender.finish_previous_run()
        if unpaid_wei := min(wei, await find_unpaid_wei()):
            await payer.send(vault.build_deposit_call(unpaid_wei, owner))

    if wei := await find_unpaid_wei():
        text = f"Pay {ETHER.format_amount(wei)} into the fee vault for deliveries, once."
        plan.steps.append(Step(chain_id, text, pay, wei))
    per_day = (
        (current or budget.deposit // DEFAULT_DEPOSIT_DAYS) if budget.per_day is None else budget.per_day
    )
    if per_day > current:
        text = f"Let the deliveries of results cost {ETHER.format_amount(per_day)} a day."
        plan.steps.append(
            Step(chain_id, text, partial(payer.send, vault.build_allow_call(deliveries, per_day)))
        )
