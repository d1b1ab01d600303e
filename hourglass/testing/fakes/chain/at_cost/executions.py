"""The state machine's calls of the fake vault: locking a start's funds, paying for results, and closing. No I/O."""

from dataclasses import dataclass
from typing import NamedTuple

from hourglass.certificate.certificates import Certificate
from hourglass.certificate.certification import AnyCertificate, signers_of
from hourglass.certificate.ecdsa_table import EcdsaOperatorTable
from hourglass.chain.fees.pools import DAY_S, HOUR_S, PoolTable
from hourglass.chain.fees.terms import MARGIN_GAS, overdraft_left
from hourglass.testing.fakes.chain.at_cost.balances import Balances, due_ticks
from hourglass.testing.fakes.chain.at_cost.state import (
    GWEI,
    RESULT_GAS,
    RUNNING_UNIT,
    STREAM_RESULT_GAS,
    Escrow,
    Pool,
)
from hourglass.testing.fakes.chain.rules import revert_error
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ExecutionId, PhaseIndex
from hourglass.workflow.streams.series import interval_of

LOCKED_RESULT_GAS = 1_000_000
LOCKED_START_GAS = 750_000
LOWEST_TIP = GWEI // 10
HIGHEST_TIP = 2 * GWEI
ACTIVITY_STEP_DAYS = 7


class Admission(NamedTuple):
    """The contract's `Admission`, in wei."""

    gas: int
    running: int
    estimate: int
    may_overdraw: bool


@dataclass(slots=True)
class Executions(Balances):
    """The rules of `VaultStarts` and of `AtCostVault` itself."""

    def charge_registration(self, value_wei: int) -> None:
        """Collect the fee for registering a workflow."""
        terms = self.vault.terms[-1]
        creator = self.call.sender
        if value_wei < terms.workflow_fee:
            raise revert_error("FeeNotPaid", terms.workflow_fee, value_wei)
        self.credit(creator, value_wei - terms.workflow_fee)
        if terms.workflow_fee:
            self.log("WorkflowCharged", creator=creator, token=ZERO_ADDRESS, amount=terms.workflow_fee)
            self.give(terms.protocol_recipient, terms.workflow_fee)

    # ── Starts ────────────────────────────────────────────────────────────────────────────────────────

    def open(self, execution: ExecutionId, definition: WorkflowDefinition, value_wei: int) -> None:
        """Lock a new execution's fees and gas, from the ether sent or from a balance."""
        terms = self.vault.terms[-1]
        initiator = self.call.sender
        payer = self.vault.next_payer or initiator
        self.change(next_payer=None)
        if len(self.vault.terms) == 1:
            self.credit(initiator, value_wei)
            return
        fees = terms.most_fees(definition)
        if is_from_balance := not value_wei and (payer != initiator or self.vault.account(payer).budget > 0):
            gas, running, estimate, may_overdraw = self.check_start(
                payer, initiator, definition, self.call.base_fee_wei
            )
            if payer != initiator:
                self.count_spending_by(payer, initiator, estimate)
            self.change(overdrawer=(initiator, self.call.now) if may_overdraw else None)
            self.debit(payer, fees + gas)
            self.adjust(payer, running=running)
        elif value_wei < terms.quote(definition):
            raise revert_error("FeeNotPaid", terms.quote(definition), value_wei)
        else:
            payer = initiator
            gas = value_wei - fees
            running = 0
        streams = sum(phase.is_stream for phase in definition.phases)
        is_renewal = self._is_renewal(initiator, is_from_balance)
        terms_id = len(self.vault.terms) - 1
        escrow = Escrow(payer, is_from_balance, terms_id, fees, gas, running, streams, fees, is_renewal)
        self.put("escrows", execution, escrow)
        self.log("Locked", executionId=execution, payer=payer, amount=fees + gas)

    def _is_renewal(self, initiator: Address, is_sponsored: bool) -> bool:
        """Return True for a renewal that an aggregator has sent.

        No fake contract calls a renewal account, so a sponsored account's caller is always the transaction's sender.
        """
        account = self.call.state.renewal_accounts.get(initiator)
        if account is None or self.call.origin not in self.call.state.aggregators:
            return False
        return is_sponsored or account.owner == self.call.origin or not self.call.has_code(account.owner)

    def check_start(
        self, payer: Address, initiator: Address, definition: WorkflowDefinition, base_fee: int
    ) -> Admission:
        """Return what a start would lock and count. Raises RevertedError as the start would."""
        terms = self.vault.terms[-1]
        account = self.vault.account(payer)
        units = len(definition.phases) * LOCKED_RESULT_GAS
        price = min(2 * base_fee + LOWEST_TIP, terms.max_gas_price_wei)
        gas = units * price
        if (needed := terms.most_fees(definition) + gas + LOCKED_START_GAS * price) > account.balance:
            raise revert_error("BalanceTooLow", needed, account.balance)
        price = min(price, base_fee + min(base_fee, HIGHEST_TIP) + LOWEST_TIP)
        needed = (units + LOCKED_START_GAS) * price
        day_fees = self._fees_of_a_day(definition)
        running = -(-(day_fees + gas) // RUNNING_UNIT) * RUNNING_UNIT
        estimate = needed + day_fees
        overdraft = overdraft_left(account.budget, account.spent_on(self.today), account.running)
        fits = estimate <= account.budget and running + LOCKED_START_GAS * price <= overdraft
        if not (may_overdraw := fits and self._is_quiet(payer, initiator)):
            if needed > account.budget_left(self.today):
                raise revert_error("BudgetSpent", needed, account.budget_left(self.today))
            if (needed := account.running + running if account.running else day_fees) > account.budget:
                raise revert_error("TooManyRunning", account.budget, needed)
        needed = terms.most_fees(definition) + gas + LOCKED_START_GAS * price
        if needed > account.debitable(self.today):
            raise revert_error("BudgetSpent", needed, account.debitable(self.today))
        return Admission(gas, running, estimate, may_overdraw)

    def _is_quiet(self, payer: Address, initiator: Address) -> bool:
        vault = self.vault
        allowance = self.vault.allowance(payer, initiator)
        sponsored = sum(
            other.is_sponsored for (owner, _), other in vault.allowances.items() if owner == payer
        )
        share = vault.account(payer).budget // max(sponsored, 2)
        return payer != initiator and allowance.is_sponsored and allowance.spent_on(self.today) < share

    def _fees_of_a_day(self, definition: WorkflowDefinition) -> int:
        terms = self.vault.terms[-1]
        total = terms.phase_fee * len(definition.phases)
        for phase in definition.phases:
            if phase.is_stream:
                interval_s = interval_of(phase)
                ticks = -(-phase.timeout_s // interval_s) * max(phase.options.max_attempts, 1)
                total += min(ticks, -(-DAY_S // interval_s)) * terms.tick_price(interval_s)
        return total

    # ── Results ───────────────────────────────────────────────────────────────────────────────────────

    def settle(self, execution: ExecutionId, index: PhaseIndex, certificate: AnyCertificate) -> None:
        """Pay for a phase's result. The state machine has already applied it."""
        terms = self.terms_of(execution)
        table = self.table_of(execution, index)
        sender = self.call.sender
        self._log_signers(execution, index, table, certificate)
        state, workflow = self.call.execution_and_workflow(execution, index)
        is_stream = workflow.definition.phases[index].is_stream
        cost = self.use_gas(STREAM_RESULT_GAS if is_stream else RESULT_GAS, terms)
        gas = 0
        margin = 0
        if self.is_aggregator:
            if self.vault.active_on.get(sender, 0) + ACTIVITY_STEP_DAYS <= self.today:
                self.put("active_on", sender, self.today)
            gas = self.take_gas(execution, cost)
        has_streams = self.escrow(execution).streams > 0
        ticks, earlier = self._complete_stream(execution, index, table) if is_stream else (0, 0)
        fees = self.charge_fees(execution, table, terms.phase_fee + ticks, earlier)
        escrow = self.escrow(execution)
        if has_streams and state.status is not ExecutionStatus.RUNNING and (escrow.streams or escrow.is_held):
            self._end(execution)
        if self.is_aggregator and not escrow.is_renewal:
            margin = MARGIN_GAS * min(self.call.base_fee_wei, terms.max_gas_price_wei)
            margin = self.take_gas(execution, margin)
            self.put("pools", table, self.vault.pools[table].plus(aggregators=margin))
        self.give(sender, gas)
        amounts = {"fees": fees, "gas": gas, "margin": margin}
        self.log("ResultPaid", executionId=execution, phaseIndex=index, pool=table.key, **amounts)

    def close_if_ended(self, execution: ExecutionId) -> None:
        """Return the escrow of an execution that has ended, or hold it if a stream's ticks must still be counted."""
        escrow = self.vault.escrows.get(execution)
        if (
            escrow is None
            or escrow.is_ended
            or self.call.execution(execution).status is ExecutionStatus.RUNNING
        ):
            return
        self._end(execution)
        if not self.escrow(execution).is_held and self.vault.timing_out != execution:
            self.return_escrow(execution)

    def _log_signers(
        self, execution: ExecutionId, index: PhaseIndex, table: PoolTable, certificate: AnyCertificate
    ) -> None:
        if isinstance(certificate, Certificate):
            if missed := sorted(certificate.non_signer_indices):
                fields = {"pool": table.key, "operatorIndices": missed}
                self.log("PhaseMissed", executionId=execution, phaseIndex=index, **fields)
            return
        stored = self.call.state.table(table.operator_set_id, certificate.reference_timestamp)
        assert isinstance(stored, EcdsaOperatorTable)
        keys = sorted(stored.operator(signer).key for signer in signers_of(certificate, stored))
        self.log("PhaseSigned", executionId=execution, phaseIndex=index, signers=keys)

    def _complete_stream(
        self, execution: ExecutionId, index: PhaseIndex, table: PoolTable
    ) -> tuple[int, int]:
        """Return the price of the ticks that were due, in all and before today."""
        state, workflow = self.call.execution_and_workflow(execution, index)
        started = state.phase(index).started
        escrow = self.escrow(execution)
        terms = self.terms_of(execution)
        assert started is not None
        times = {**escrow.result_times, index: self.call.now}
        self.change_escrow(execution, streams=escrow.streams - (started.attempt == 1), result_times=times)
        pool = self.vault.pools.get(table, Pool())
        hour = -(-(self.call.now + terms.window_s) // HOUR_S)
        self.put("pools", table, pool._replace(held_until_hour=max(hour, pool.held_until_hour)))
        interval_s = interval_of(workflow.definition.phases[index])
        timing = self.call.state.attempt_starts[execution, index].at, started.deadline, interval_s
        price = terms.tick_price(interval_s)
        return price * due_ticks(*timing, self.call.now), price * due_ticks(*timing, self.today * DAY_S - 1)

    def _end(self, execution: ExecutionId) -> None:
        escrow = self.escrow(execution)
        self.change_escrow(execution, is_ended=True)
        if escrow.is_from_balance:
            self.adjust(escrow.payer, running=-escrow.running)
        if escrow.streams or escrow.is_held:
            self.change_escrow(execution, ended_at=self.call.now)
            self.hold(execution)
