"""Rules of the fake `StreamFeeVault`: its configuration, the charge for an execution, and withdrawals. No I/O."""

from dataclasses import replace

from hourglass.chain.calls import CallContract
from hourglass.chain.codec import SELECTOR_BYTES, load_contract
from hourglass.chain.fees.vault import FeeSchedule
from hourglass.common.keccak import keccak
from hourglass.extensions.fees.earlier.meter import Bill
from hourglass.testing.fakes.chain.fee_state import METER, VAULT, FeeState, StoredDeposit
from hourglass.testing.fakes.chain.rules import revert_error
from hourglass.testing.fakes.chain.transitions import CallState
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ExecutionId

SET_FEE_VAULT = keccak(b"setFeeVault(address)")[:SELECTOR_BYTES]


def perform_fee_call(progress: CallState, call: CallContract) -> None:
    """Perform a call of the vault, or the state machine's `setFeeVault`. Raises RevertedError where they revert."""
    if call.to != VAULT:
        if call.data.startswith(SET_FEE_VAULT):
            _set_vault(
                progress, *load_contract("WorkflowStateMachine").decode_arguments("setFeeVault", call.data)
            )
        return
    match load_contract("StreamFeeVault").decode_call(call.data):
        case "setSchedule", (fields,):
            _set_schedule(progress, FeeSchedule(*fields))
        case "withdraw", (token,):
            if token != ZERO_ADDRESS or not withdraw_credit(progress, progress.sender):
                raise revert_error("NothingToWithdraw", token, progress.sender)
        case function, _:
            raise ValueError(f"the in-memory fake of the fee vault does not implement {function}")


def quote_execution(fees: FeeState, definition: WorkflowDefinition) -> int:
    """Return the ether that an execution of this workflow must pay."""
    if not fees.is_installed:
        return 0
    deposit = fees.rate.deposit_for(definition)
    return deposit + (fees.phase_fee_wei if deposit else fees.schedule.phase_fee) * len(definition.phases)


def require_vault_for_value(progress: CallState, value_wei: int) -> None:
    """Raise RevertedError if ether is sent to a state machine without a vault."""
    if value_wei and not progress.fees.is_installed:
        raise revert_error("UnexpectedValue", value_wei)


def require_admin(progress: CallState, role: str) -> None:
    """Raise RevertedError unless the sender is the admin, who has every role."""
    if progress.sender != progress.home.admin:
        raise revert_error("AccessControlUnauthorizedAccount", progress.sender, role)


def charge_registration(progress: CallState, value_wei: int) -> None:
    """Credit the sender with any ether that it sent, because registrations are free."""
    progress.credit(progress.sender, value_wei)


def charge_execution(
    progress: CallState, execution: ExecutionId, definition: WorkflowDefinition, value_wei: int
) -> None:
    """Collect a new execution's deposit and open its bill. The sender is credited with any excess."""
    fees = progress.fees
    due = quote_execution(fees, definition)
    if value_wei < due:
        raise revert_error("FeeNotPaid", due, value_wei)
    deposit = due and fees.rate.deposit_for(definition)
    if due:
        progress.fees = replace(
            fees, deposits={**fees.deposits, execution: StoredDeposit(deposit, due - deposit)}
        )
    if deposit:
        for_gas = deposit - replace(fees.rate, gas_allowance=0).deposit_for(definition)
        bill = Bill(VAULT, fees.schedule_id, False, 0, fees.rate, for_gas)
        progress.fees = replace(progress.fees, bills={**fees.bills, execution: bill})
        progress.log("StreamMeter", METER, "BillOpened", executionId=execution, vault=VAULT, deposit=deposit)
    progress.credit(progress.sender, value_wei - due)


def withdraw_credit(progress: CallState, account: Address) -> int:
    """Pay out an account's credit, and return the amount."""
    amount = progress.fees.credits.get(account, 0)
    if amount:
        progress.fees = replace(progress.fees, credits={**progress.fees.credits, account: 0})
        fields = {"token": ZERO_ADDRESS, "account": account, "recipient": account, "amount": amount}
        progress.log("StreamFeeVault", VAULT, "Withdrawn", **fields)
    return amount


def debit_balance(progress: CallState, account: Address, balance_wei: int, amount: int) -> int:
    """Return an account's balance after it pays `amount`. If the balance is too low, collect its refunds first."""
    if amount > balance_wei and progress.fees.is_installed:
        balance_wei += withdraw_credit(progress, account)
    if amount > balance_wei:
        raise revert_error("DepositTooSmall", amount, balance_wei)
    return balance_wei - amount


def _set_vault(progress: CallState, vault: Address) -> None:
    require_admin(progress, "DEFAULT_ADMIN_ROLE")
    if vault not in (VAULT, ZERO_ADDRESS):
        raise ValueError(f"the in-memory chain has no fee vault at {vault}; expected {VAULT}")
    progress.fees = replace(progress.fees, is_installed=vault == VAULT)
    progress.log("WorkflowStateMachine", progress.home.state_machine, "FeeVaultSet", feeVault=vault)


def _set_schedule(progress: CallState, schedule: FeeSchedule) -> None:
    require_admin(progress, "FEE_MANAGER_ROLE")
    fees = progress.fees
    if fees.deposits or schedule.workflow_fee or {schedule.token, schedule.pricer} != {ZERO_ADDRESS}:
        raise ValueError(
            "the in-memory fee vault supports only an ether schedule without a workflow fee, set before any payment"
        )
    progress.fees = replace(fees, schedule=schedule, schedule_id=fees.schedule_id + 1)
