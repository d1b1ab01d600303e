"""State of the fake `AtCostVault`, and the gas that its calls use."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from hourglass.chain.fees.pools import Absence, PoolTable
from hourglass.chain.fees.recounts import StreamId
from hourglass.chain.fees.terms import MAX_BUDGETS_PER_DAY, Terms, overdraft_left
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address, ExecutionId, PhaseIndex

CONTRACT = "AtCostVault"
AT_COST_VAULT = Address(b"\xf7" * ADDRESS_BYTES)
BPS = 10_000
GWEI = 10**9
RUNNING_UNIT = 10**13

START_GAS, RESULT_GAS, STREAM_RESULT_GAS, DELIVERY_GAS = 360_000, 330_000, 400_000, 220_000
"""The gas of a keeper's four transactions on the real contracts, with five operators and before the Amsterdam fork."""
RECOUNT_GAS = 170_000
RECOUNT_GAS_PER_TICK = 170_000
TIMEOUT_GAS = 130_000
REFUND_GAS = 80_000
FORFEIT_GAS = 70_000
PAYOUT_GAS = 140_000
PAYOUT_GAS_PER_OPERATOR = 33_000
UNMEASURED_GAS = 6_000
"""The part of each call that the vault does not reimburse."""


@dataclass(frozen=True, slots=True)
class Account:
    """An account's balance and budget, in wei."""

    balance: int = 0
    budget: int = 0
    spent: int = 0
    day: int = 0
    """The day to which `spent` belongs."""
    running: int = 0
    """The most that the account's running executions can cost in a day."""
    fallen: int = 0
    """The fall of the balance since the first debit of `debit_day`, apart from deposits and withdrawals."""
    debit_day: int = 0

    def fallen_on(self, day: int) -> int:
        """Return what counts against the three budgets of this day."""
        return self.fallen if self.debit_day == day else 0

    def debitable(self, day: int) -> int:
        """Return the most that can still leave the balance on this day."""
        return min(self.balance, max(MAX_BUDGETS_PER_DAY * self.budget - self.fallen_on(day), 0))

    def spent_on(self, day: int) -> int:
        """Return what counts against the budget of this day."""
        return self.spent if self.day == day else 0

    def budget_left(self, day: int) -> int:
        """Return the rest of this day's budget."""
        return max(self.budget - self.spent_on(day), 0)

    def limit_to_finish(self, day: int) -> int:
        """Return the rest of this day's budget and overdraft."""
        return self.budget_left(day) + overdraft_left(self.budget, self.spent_on(day), self.running)


@dataclass(frozen=True, slots=True)
class Allowance:
    """The amount that a contract may take from an account's balance."""

    per_day: int = 0
    spent: int = 0
    day: int = 0
    is_sponsored: bool = False

    def spent_on(self, day: int) -> int:
        """Return what the spender took on this day, or the estimated cost of its starts if it is sponsored."""
        return self.spent if self.day == day else 0


@dataclass(frozen=True, slots=True)
class Escrow:
    """The funds that one execution has locked."""

    payer: Address
    is_from_balance: bool
    terms_id: int
    fees: int
    gas: int
    running: int
    streams: int
    """The number of streams whose first attempt has no result."""
    refundable_fees: int
    """The fees that were locked, less those that have returned."""
    is_renewal: bool = False
    is_ended: bool = False
    is_held: bool = False
    ended_at: int = 0
    """Set only if the escrow was held at the execution's end."""
    held_until: int = 0
    owed: Mapping[StreamId, tuple[Address, int]] = field(default_factory=dict)
    """The sender of each recount that lowered a charge, and the amount that the refund pays it."""
    result_times: Mapping[PhaseIndex, int] = field(default_factory=dict)

    @property
    def refund_due_at(self) -> int:
        """The time from which `refund` can be called, or 0 if no refund is pending."""
        return self.held_until if self.is_ended and self.is_held else 0


class Count(NamedTuple):
    """The result of a stream's recounts."""

    ticks: int
    reimbursed: frozenset[Address] = frozenset()


class Pool(NamedTuple):
    """The contract's `Pool`."""

    operators: int = 0
    aggregators: int = 0
    protocol: int = 0
    held_until_hour: int = 0
    since_day: int = 0

    @property
    def total(self) -> int:
        """The earnings of all parties."""
        return self.operators + self.aggregators + self.protocol

    def plus(self, operators: int = 0, aggregators: int = 0, protocol: int = 0) -> Pool:
        """Return the pool with these amounts added."""
        return Pool(
            self.operators + operators, self.aggregators + aggregators, self.protocol + protocol, *self[3:]
        )


class Payout(NamedTuple):
    """A payout that has been sealed or begun."""

    pool: Pool = Pool()
    next_operator: int = 0
    paid: int = 0


class Report(NamedTuple):
    """A report's absences after all corrections."""

    absences: tuple[Absence, ...]
    is_open: bool = True


@dataclass(frozen=True, slots=True)
class VaultState:
    """The vault's storage, and the ether that it has moved."""

    is_installed: bool = False
    """True while the state machine sends new executions to this vault."""
    terms: tuple[Terms, ...] = (Terms(),)
    accounts: Mapping[Address, Account] = field(default_factory=dict)
    allowances: Mapping[tuple[Address, Address], Allowance] = field(default_factory=dict)
    """Keyed by the account and the spender."""
    escrows: Mapping[ExecutionId, Escrow] = field(default_factory=dict)
    counts: Mapping[StreamId, Count] = field(default_factory=dict)
    pools: Mapping[PoolTable, Pool] = field(default_factory=dict)
    payouts: Mapping[PoolTable, Payout] = field(default_factory=dict)
    reports: Mapping[bytes, Report] = field(default_factory=dict)
    active_on: Mapping[Address, int] = field(default_factory=dict)
    """The day of each aggregator's latest result, to within a week."""
    for_aggregators: int = 0
    rebate: int = 0
    sent: Mapping[Address, int] = field(default_factory=dict)
    """The ether that the vault has transferred to each account. The fake chain keeps no balances."""
    next_payer: Address | None = None
    """The sponsor of the next start. Set only within a transaction."""
    overdrawer: tuple[Address, int] | None = None
    """The spender whose next payment may use the overdraft, and the time of the block in which it may."""
    timing_out: ExecutionId | None = None
    """The execution whose escrow must still pay for the running call. Set only within a transaction."""

    def account(self, address: Address) -> Account:
        """Return an account's balance and budget."""
        return self.accounts.get(address) or Account()

    def allowance(self, account: Address, spender: Address) -> Allowance:
        """Return what a contract may take from an account's balance."""
        return self.allowances.get((account, spender)) or Allowance()

    def sponsors(self, account: Address, spender: Address) -> bool:
        """Return True if the vault is in use, and only the account's budget limits the spender."""
        return self.is_installed and self.allowance(account, spender).is_sponsored

    def available(self, payer: Address, spender: Address, day: int) -> int:
        """Return what a contract can take from the payer's balance now."""
        account = self.account(payer)
        allowance = self.allowance(payer, spender)
        limits = [account.balance]
        if allowance.is_sponsored or account.budget:
            limits += account.budget_left(day), account.debitable(day)
        if not allowance.is_sponsored:
            limits.append(max(allowance.per_day - allowance.spent_on(day), 0))
        return min(limits)
