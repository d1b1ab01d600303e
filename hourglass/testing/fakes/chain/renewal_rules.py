"""Rules of the fake `Renewals` contract and its accounts, with the same check order as the real contracts. No I/O."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from hourglass.certificate.digests import workflow_id
from hourglass.chain.calls import CallContract, ExecuteWorkflow
from hourglass.chain.encoding.codec import SELECTOR_BYTES, load_contract
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.testing.fakes.chain.at_cost.balances import Balances
from hourglass.testing.fakes.chain.fee_rules import debit_balance, prepare_fee, start_cost
from hourglass.testing.fakes.chain.rules import revert_error
from hourglass.testing.fakes.chain.schedule_rules import DAY_S, overdue_phases
from hourglass.testing.fakes.chain.schedule_state import (
    RENEWALS,
    StoredRenewalAccount,
    renewal_account_address,
)
from hourglass.testing.fakes.chain.transitions import CallState
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus
from hourglass.workflow.identifiers import WORD_BYTES, Address, ExecutionId, OperatorSetId
from hourglass.workflow.starting_event import decode_event_payload

REIMBURSED_GAS = 500_000
"""The gas that an account reimburses for one renewal, since the fake does not meter gas."""


@dataclass(slots=True)
class RenewalCall:
    """One call of `Renewals` or of a renewal account."""

    progress: CallState
    """The state changes of the current transaction."""
    perform: Callable[[Address, ExecuteWorkflow], None]
    """Calls the state machine with the given sender."""
    address: Address
    """The called contract."""

    def execute(self, call: CallContract) -> None:
        """Execute the call. Raises RevertedError where the real contract would revert."""
        if self.address == RENEWALS:
            self._create(call)
            return
        if not call.data:
            self._update(balance_wei=self._account.balance_wei + call.value_wei)
            return
        match load_contract("RenewalAccount").decode_call(call.data):
            case "renew", (original,):
                if len(call.data) != SELECTOR_BYTES + WORD_BYTES:
                    raise revert_error("PaddedCalldata", len(call.data))
                self._renew(original)
            case "setPaused", (is_paused,):
                self._update_as_owner(is_paused=is_paused)
            case "setLimits", (limits,):
                self._update_as_owner(limits=SpendingLimits(*limits))
            case function, _:
                raise ValueError(f"the in-memory fake of a renewal account does not implement {function}")

    def _create(self, call: CallContract) -> None:
        (limits,) = load_contract("Renewals").decode_arguments("create", call.data)
        owner = self.progress.sender
        self.address = renewal_account_address(owner)
        if self.address in self.progress.state.renewal_accounts:
            raise revert_error("FailedDeployment")
        self._store(StoredRenewalAccount(owner, SpendingLimits(*limits), call.value_wei))

    def _renew(self, original: ExecutionId) -> None:
        progress, account = self.progress, self._account
        if progress.sender not in (account.owner, *progress.state.aggregators):
            raise revert_error("RenewalNotAllowed", progress.sender)
        if account.is_paused or not account.limits.runs:
            raise revert_error("Paused")
        old = progress.execution(original)
        if not self._is_renewable(old):
            raise revert_error("NotRenewable", original)
        name, home = progress.state.workflows[old.workflow_id].definition.name, progress.home
        version = progress.state.versions[account.owner, name]
        latest = workflow_id(home.chain_id, home.state_machine, account.owner, name, version)
        definition = progress.state.workflows[latest].definition
        fee = prepare_fee(progress, account.owner, self.address, definition)
        self._pay(fee)
        self.perform(self.address, ExecuteWorkflow(latest, old.payload, fee))
        if not definition.has_only_streams:
            raise revert_error("NotRenewable", original)
        *_, new = progress.state.executions.values()
        table = self._record_new_tables(name, old, new)
        if not table:
            raise revert_error("NoNewerTable")
        gas_wei = start_cost(progress, REIMBURSED_GAS, account.limits.max_gas_price_wei)
        self._spend(fee + gas_wei)
        if progress.state.at_cost.sponsors(account.owner, self.address):
            Balances(progress).pay(account.owner, self.address, gas_wei | 1)
        else:
            self._pay(gas_wei)
        fields = {"referenceTimestamp": table, "caller": progress.sender, "spent": fee + gas_wei}
        progress.log(
            "RenewalAccount",
            self.address,
            "Renewed",
            original=original,
            executionId=new.execution_id,
            **fields,
        )

    def _is_renewable(self, execution: ExecutionState) -> bool:
        state, owner, initiator = self.progress.state, self._account.owner, execution.initiator
        workflow, schedule = state.workflows[execution.workflow_id], state.schedules.get(initiator)
        starters = (initiator,) if schedule is None else (initiator, schedule.owner)
        return (
            workflow.creator == owner
            and initiator != self.address
            and any(state.starts_for(owner, starter) for starter in starters)
            and decode_event_payload(execution.payload) is None
            and execution.status is ExecutionStatus.RUNNING
            and not overdue_phases(execution, self.progress.now)
            and workflow.definition.has_only_streams
        )

    def _record_new_tables(self, name: str, old: ExecutionState, new: ExecutionState) -> int:
        """Record the tables that are new to the stream. Return the newest timestamp, or 0 if there is none."""
        replaced, renewed = _newest_tables(old), self._account.renewed_under
        fresh = {
            (name, old.payload, operator_set): timestamp
            for operator_set, timestamp in _newest_tables(new).items()
            if operator_set in replaced
            and timestamp > max(replaced[operator_set], renewed.get((name, old.payload, operator_set), 0))
        }
        self._update(renewed_under={**renewed, **fresh})
        return max(fresh.values(), default=0)

    def _spend(self, amount: int) -> None:
        account, today = self._account, self.progress.now // DAY_S
        total_today = amount + (account.spent_wei if account.spent_on == today else 0)
        if total_today > account.limits.per_day_wei:
            raise revert_error("DailyLimitReached", account.limits.per_day_wei, total_today)
        self._update(spent_on=today, spent_wei=total_today)

    def _pay(self, amount: int) -> None:
        balance_wei = debit_balance(self.progress, self.address, self._account.balance_wei, amount)
        self._update(balance_wei=balance_wei)

    @property
    def _account(self) -> StoredRenewalAccount:
        return self.progress.state.renewal_accounts[self.address]

    def _update_as_owner(self, **changes: Any) -> None:
        if self.progress.sender != self._account.owner:
            raise revert_error("NotTheOwner", self._account.owner, self.progress.sender)
        self._update(**changes)

    def _update(self, **changes: Any) -> None:
        self._store(replace(self._account, **changes))

    def _store(self, account: StoredRenewalAccount) -> None:
        state = self.progress.state
        self.progress.state = replace(
            state, renewal_accounts={**state.renewal_accounts, self.address: account}
        )


def _newest_tables(execution: ExecutionState) -> dict[OperatorSetId, int]:
    """Return the newest reference timestamp that the execution's started phases use in each operator set."""
    started = (phase.started for phase in execution.phases.values() if phase.started is not None)
    return dict(sorted((attempt.operator_set, attempt.reference_timestamp) for attempt in started))
