"""The moves between the fake vault's accounts, escrows and pools, as in `VaultFunds` and `VaultLedger`. No I/O."""

from dataclasses import astuple, dataclass, replace
from typing import Any

from hourglass.chain.fees.pools import DAY_S, PoolTable
from hourglass.chain.fees.terms import AGGREGATORS_BPS, Terms
from hourglass.testing.fakes.chain.at_cost.state import (
    AT_COST_VAULT,
    BPS,
    CONTRACT,
    DELIVERY_GAS,
    UNMEASURED_GAS,
    Escrow,
    Pool,
    VaultState,
)
from hourglass.testing.fakes.chain.rules import revert_error
from hourglass.testing.fakes.chain.transitions import CallState
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ExecutionId, PhaseIndex

REFUND_QUOTIENT = 5


def due_ticks(started_at: int, deadline: int, interval_s: int, time: int) -> int:
    """Return the number of an attempt's ticks that were due at or before `time`."""
    return -(-max(min(time + 1, deadline) - started_at, 0) // interval_s)


@dataclass(slots=True)
class Balances:
    """One transaction's access to the vault's storage."""

    call: CallState

    @property
    def vault(self) -> VaultState:
        """The vault's current state."""
        return self.call.state.at_cost

    @property
    def today(self) -> int:
        """The block's day since the Unix epoch."""
        return self.call.now // DAY_S

    @property
    def is_aggregator(self) -> bool:
        """True if the sender is a listed aggregator."""
        return self.call.sender in self.call.state.aggregators

    def change(self, **changes: Any) -> None:
        """Change fields of the vault's state."""
        self.call.state = replace(self.call.state, at_cost=replace(self.vault, **changes))

    def put(self, mapping: str, key: object, value: object) -> None:
        """Set one entry of a mapping in the vault's state."""
        self.change(**{mapping: {**getattr(self.vault, mapping), key: value}})

    def log(self, name: str, **fields: object) -> None:
        """Log an event of the vault."""
        self.call.log(CONTRACT, AT_COST_VAULT, name, **fields)

    # ── Accounts ──────────────────────────────────────────────────────────────────────────────────────

    def adjust(self, address: Address, balance: int = 0, spent: int = 0, running: int = 0) -> None:
        """Add these amounts to an account."""
        account = self.vault.account(address)
        changed = replace(
            account,
            balance=account.balance + balance,
            spent=max(account.spent_on(self.today) + spent, 0),
            day=self.today,
            running=account.running + running,
        )
        self.put("accounts", address, changed)

    def debit(self, payer: Address, amount: int) -> None:
        """Take from a balance that has a budget. Raises RevertedError beyond three budgets a day."""
        account = self.vault.account(payer)
        if amount > account.debitable(self.today):
            raise revert_error("BudgetSpent", amount, account.debitable(self.today))
        fallen = account.fallen_on(self.today) + amount
        changed = replace(account, balance=account.balance - amount, fallen=fallen, debit_day=self.today)
        self.put("accounts", payer, changed)

    def _add_outside_debit(self, payer: Address, amount: int) -> None:
        """Change a balance without a check. The change counts only if the day has had a debit."""
        account = self.vault.account(payer)
        self.put(
            "accounts",
            payer,
            replace(account, balance=account.balance + amount, fallen=account.fallen - amount),
        )

    def credit(self, account: Address, amount: int) -> None:
        """Add to an account's balance."""
        if amount:
            self.adjust(account, balance=amount)
            self.log("Credited", token=ZERO_ADDRESS, account=account, amount=amount)

    def transfer(self, recipient: Address, amount: int) -> None:
        """Send ether out of the vault."""
        self.put("sent", recipient, self.vault.sent.get(recipient, 0) + amount)

    def give(self, recipient: Address, amount: int) -> None:
        """Send ether to an account without code, and credit any other."""
        self.credit(recipient, amount)
        if amount and not self.call.has_code(recipient):
            self.withdraw(recipient, recipient, amount)

    def withdraw(self, account: Address, recipient: Address, amount: int) -> None:
        """Send part of an account's balance."""
        self.adjust(account, balance=-amount)
        self.transfer(recipient, amount)
        self.log("Withdrawn", token=ZERO_ADDRESS, account=account, recipient=recipient, amount=amount)

    def collect(self, account: Address) -> int:
        """Send an account its whole balance, and return the amount."""
        if amount := self.vault.account(account).balance:
            self.withdraw(account, account, amount)
            emptied = self.vault.account(account)
            self.put("accounts", account, replace(emptied, fallen=max(emptied.fallen, 0)))
        return amount

    # ── Spenders ──────────────────────────────────────────────────────────────────────────────────────

    def pay(self, payer: Address, spender: Address, amount: int) -> None:
        """Pay the sender from the payer's balance, as a sponsored schedule does."""
        if amount > (balance := self.vault.account(payer).balance):
            raise revert_error("BalanceTooLow", amount, balance)
        available = self.vault.available(payer, spender, self.today)
        if self.vault.overdrawer == (spender, self.call.now):
            available = self.available_to_finish(payer)
            self.change(overdrawer=None)
        if amount > available:
            raise revert_error("BudgetSpent", amount, available)
        self._spend_allowance(payer, spender, amount)
        self.give(self.call.sender, amount)

    def pay_delivery(self, payer: Address, spender: Address) -> None:
        """Reimburse a delivery, as far as the payer's allowance goes."""
        cost = self.use_gas(DELIVERY_GAS, self.vault.terms[-1])
        sender = self.call.sender
        available = self.vault.available(payer, spender, self.today)
        if self.is_aggregator and self.vault.allowance(payer, spender).is_sponsored:
            available = self.available_to_finish(payer)
        if not available or sender == payer:
            return
        if sender in self.vault.active_on:
            cost = min(cost, available)
        amount = min(max(cost - cost // REFUND_QUOTIENT, 1), available)
        kept = (
            min(max(cost // REFUND_QUOTIENT, 1), available - amount) if sender in self.vault.active_on else 0
        )
        self._spend_allowance(payer, spender, amount + kept)
        self.change(for_aggregators=self.vault.for_aggregators + kept)
        self.give(sender, amount)

    def available_to_finish(self, payer: Address) -> int:
        """Return what a balance can pay today for work that has started."""
        account = self.vault.account(payer)
        return min(account.debitable(self.today), account.limit_to_finish(self.today))

    def count_spending_by(self, payer: Address, spender: Address, amount: int) -> None:
        """Add to a spender's total of today."""
        allowance = self.vault.allowance(payer, spender)
        spent = allowance.spent_on(self.today) + amount
        self.put("allowances", (payer, spender), replace(allowance, spent=spent, day=self.today))

    def _spend_allowance(self, payer: Address, spender: Address, amount: int) -> None:
        if self.vault.account(payer).budget:
            self.debit(payer, amount)
        else:
            self._add_outside_debit(payer, -amount)
        self.adjust(payer, spent=amount)
        if not self.vault.allowance(payer, spender).is_sponsored:
            self.count_spending_by(payer, spender, amount)
        self.log("Spent", payer=payer, spender=spender, recipient=self.call.sender, amount=amount)

    def use_gas(self, gas: int, terms: Terms) -> int:
        """Add gas to the transaction, and return the wei that the vault would reimburse for it."""
        self.call.gas_used += gas
        return max((gas - UNMEASURED_GAS) * min(self.call.gas_price_wei, terms.max_gas_price_wei), 1)

    # ── Escrows ───────────────────────────────────────────────────────────────────────────────────────

    def escrow(self, execution: ExecutionId) -> Escrow:
        """Return an execution's escrow. Raises RevertedError if the execution paid nothing here."""
        if execution not in self.vault.escrows:
            raise revert_error("UnknownEscrow", execution)
        return self.vault.escrows[execution]

    def terms_of(self, execution: ExecutionId) -> Terms:
        """Return the terms under which an execution started."""
        return self.vault.terms[self.escrow(execution).terms_id]

    def change_escrow(self, execution: ExecutionId, **changes: Any) -> None:
        """Change fields of an execution's escrow."""
        self.put("escrows", execution, replace(self.escrow(execution), **changes))

    def count_spending(self, execution: ExecutionId, amount: int) -> None:
        """Count an amount against the budget of an execution's payer. A negative amount restores budget."""
        if (escrow := self.escrow(execution)).is_from_balance:
            self.adjust(escrow.payer, spent=amount)

    def take_gas(self, execution: ExecutionId, amount: int) -> int:
        """Take up to `amount` from the escrow's gas, and then from the payer's balance, with its overdraft."""
        escrow = self.escrow(execution)
        taken = min(amount, escrow.gas)
        self.change_escrow(execution, gas=escrow.gas - taken)
        self.count_spending(execution, taken)
        if not escrow.is_from_balance or taken == amount:
            return taken
        more = min(amount - taken, self.available_to_finish(escrow.payer))
        self.debit(escrow.payer, more)
        self.adjust(escrow.payer, spent=more)
        return taken + more

    def charge_fees(self, execution: ExecutionId, table: PoolTable, wanted: int, earlier: int) -> int:
        """Move fees into a table's pool, and return the amount. `earlier` is their part for ticks before today."""
        escrow = self.escrow(execution)
        pool = self.vault.pools.get(table, Pool())
        if not pool.total:
            pool = pool._replace(since_day=self.today)
            self.log("PoolOpened", pool=table.key, table=astuple(table))
        fees = min(wanted, escrow.fees)
        if rebate := min(fees, self.vault.rebate):
            self.change(rebate=self.vault.rebate - rebate)
            self.log("Rebated", executionId=execution, amount=rebate)
        self.change_escrow(execution, fees=escrow.fees - fees + rebate)
        self.count_spending(execution, max(fees - rebate - earlier, 0))
        self.put("pools", table, pool.plus(*self.split(execution, fees)))
        return fees

    def split(self, execution: ExecutionId, fees: int) -> tuple[int, int, int]:
        """Return the parts of the operators, the aggregators and the AVS."""
        aggregators = 0 if self.escrow(execution).is_renewal else fees * AGGREGATORS_BPS // BPS
        protocol = fees * self.terms_of(execution).protocol_bps // BPS
        return fees - aggregators - protocol, aggregators, protocol

    def hold(self, execution: ExecutionId) -> None:
        """Keep an escrow for at least one more window."""
        until = self.call.now + self.terms_of(execution).window_s
        self.change_escrow(execution, is_held=True, held_until=until)
        if self.escrow(execution).is_ended:
            self.log("RefundPending", executionId=execution, dueAt=until)

    def return_escrow(self, execution: ExecutionId) -> None:
        """Return the rest of an escrow to its payer."""
        escrow = self.escrow(execution)
        amount = escrow.fees + escrow.gas
        self.change_escrow(execution, fees=0, gas=0, refundable_fees=escrow.refundable_fees - escrow.fees)
        self.log("EscrowReturned", executionId=execution, payer=escrow.payer, amount=amount)
        if escrow.is_from_balance:
            self._add_outside_debit(escrow.payer, amount)
        else:
            self.give(escrow.payer, amount)

    def release_rebate_if_replaced(self) -> None:
        """Send the rebate to the AVS if the vault gets no more executions."""
        if not self.vault.is_installed and (rebate := self.vault.rebate):
            self.change(rebate=0)
            self.give(self.vault.terms[-1].protocol_recipient, rebate)

    def table_of(self, execution: ExecutionId, phase: PhaseIndex) -> PoolTable:
        """Return the table of a phase's latest attempt."""
        started = self.call.execution(execution).phase(phase).started
        assert started is not None
        stored = self.call.state.table(started.operator_set, started.reference_timestamp)
        assert stored is not None
        return PoolTable.of(stored)
