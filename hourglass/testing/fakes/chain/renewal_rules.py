"""Rules of the fake `Renewals` contract and its accounts, with the same check order as the real contracts. No I/O."""

from typing import Any

from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import SELECTOR_BYTES, load_contract
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.testing.fakes.chain.rules import revert_error
from hourglass.testing.fakes.chain.schedule_rules import DepositorCall, overdue_phases
from hourglass.testing.fakes.chain.schedule_state import (
    RENEWALS,
    StoredRenewalAccount,
    renewal_account_address,
)
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus
from hourglass.workflow.identifiers import WORD_BYTES, ExecutionId, OperatorSetId
from hourglass.workflow.starting_event import decode_event_payload

REIMBURSED_GAS = 500_000
"""The gas that an account reimburses for one renewal, since the fake does not meter gas."""


class RenewalCall(DepositorCall[StoredRenewalAccount]):
    """One call of `Renewals` or of a renewal account."""

    records = "renewal_accounts"
    reimbursed_gas = REIMBURSED_GAS

    def execute(self, call: CallContract) -> None:
        """Execute the call. Raises RevertedError where the real contract would revert."""
        if self.address == RENEWALS:
            self._create(call)
            return
        if not call.data:
            self._update(balance_wei=self._record.balance_wei + call.value_wei)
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
        progress = self.progress
        account = self._record
        if progress.sender not in (account.owner, *progress.state.aggregators):
            raise revert_error("RenewalNotAllowed", progress.sender)
        if account.is_paused or not account.limits.runs:
            raise revert_error("Paused")
        old = progress.execution(original)
        if not self._is_renewable(old):
            raise revert_error("NotRenewable", original)
        name = progress.state.workflows[old.workflow_id].definition.name
        started, fee = self._start_latest(account.owner, name, old.payload)
        new = progress.execution(started)
        if not progress.state.workflows[new.workflow_id].definition.has_only_streams:
            raise revert_error("NotRenewable", original)
        table = self._record_new_tables(name, old, new)
        if not table:
            raise revert_error("NoNewerTable")
        fields = {"referenceTimestamp": table, "caller": progress.sender, "spent": self._settle(fee)}
        progress.log(
            "RenewalAccount", self.address, "Renewed", original=original, executionId=started, **fields
        )

    def _is_renewable(self, execution: ExecutionState) -> bool:
        state = self.progress.state
        owner = self._record.owner
        initiator = execution.initiator
        workflow = state.workflows[execution.workflow_id]
        schedule = state.schedules.get(initiator)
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
        replaced = _newest_tables(old)
        renewed = self._record.renewed_under
        fresh = {
            (name, old.payload, operator_set): timestamp
            for operator_set, timestamp in _newest_tables(new).items()
            if operator_set in replaced
            and timestamp > max(replaced[operator_set], renewed.get((name, old.payload, operator_set), 0))
        }
        self._update(renewed_under={**renewed, **fresh})
        return max(fresh.values(), default=0)

    def _update_as_owner(self, **changes: Any) -> None:
        if self.progress.sender != self._record.owner:
            raise revert_error("NotTheOwner", self._record.owner, self.progress.sender)
        self._update(**changes)


def _newest_tables(execution: ExecutionState) -> dict[OperatorSetId, int]:
    """Return the newest reference timestamp that the execution's started phases use in each operator set."""
    started = (phase.started for phase in execution.phases.values() if phase.started is not None)
    return dict(sorted((attempt.operator_set, attempt.reference_timestamp) for attempt in started))
