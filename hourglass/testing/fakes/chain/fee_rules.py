"""The fake state machine's choice of vault, and the rules of the fake `StreamFeeVault`. No I/O."""

from dataclasses import replace

from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import SELECTOR_BYTES, load_contract
from hourglass.chain.fees.vault import FeeSchedule
from hourglass.common.keccak import keccak
from hourglass.extensions.fees.earlier.meter import Bill
from hourglass.testing.fakes.chain.at_cost.balances import Balances
from hourglass.testing.fakes.chain.at_cost.executions import Executions
from hourglass.testing.fakes.chain.at_cost.state import AT_COST_VAULT, START_GAS, UNMEASURED_GAS
from hourglass.testing.fakes.chain.fee_state import METER, VAULT, FeeState, StoredDeposit
from hourglass.testing.fakes.chain.rules import ContractState, revert_error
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


def installed_vault(state: ContractState) -> Address:
    """Return the vault that new executions pay, or the zero address."""
    return AT_COST_VAULT if state.at_cost.is_installed else VAULT if state.fees.is_installed else ZERO_ADDRESS


def quote_start(state: ContractState, definition: WorkflowDefinition) -> int:
    """Return the ether that a start must send to the installed vault, unless a balance pays for it."""
    if state.at_cost.is_installed:
        return state.at_cost.terms[-1].quote(definition)
    return quote_execution(state.fees, definition)


def prepare_fee(progress: CallState, owner: Address, account: Address, definition: WorkflowDefinition) -> int:
    """Return the ether that a schedule or renewal account must send, or let its sponsor pay for the next start."""
    if not progress.state.at_cost.sponsors(owner, account):
        return quote_start(progress.state, definition)
    Balances(progress).change(next_payer=owner)
    return 0


def start_cost(progress: CallState, usual_gas: int, max_gas_price_wei: int) -> int:
    """Return the wei with which a schedule or renewal account reimburses its caller."""
    if progress.state.at_cost.is_installed:
        usual_gas = max(usual_gas, START_GAS)
        progress.gas_used += usual_gas + UNMEASURED_GAS
    return usual_gas * min(progress.gas_price_wei, max_gas_price_wei)


def quote_execution(fees: FeeState, definition: WorkflowDefinition) -> int:
    """Return the ether that an execution of this workflow must pay to the `StreamFeeVault`."""
    if not fees.is_installed:
        return 0
    deposit = fees.rate.deposit_for(definition)
    return deposit + (fees.phase_fee_wei if deposit else fees.schedule.phase_fee) * len(definition.phases)


def require_vault_for_value(progress: CallState, value_wei: int) -> None:
    """Raise RevertedError if ether is sent to a state machine without a vault."""
    if value_wei and installed_vault(progress.state) == ZERO_ADDRESS:
        raise revert_error("UnexpectedValue", value_wei)


def require_admin(progress: CallState, role: str) -> None:
    """Raise RevertedError unless the sender is the admin, who has every role."""
    if progress.sender != progress.home.admin:
        raise revert_error("AccessControlUnauthorizedAccount", progress.sender, role)


def charge_registration(progress: CallState, value_wei: int) -> None:
    """Collect a registration's fee, and credit the sender with the rest. The `StreamFeeVault` takes none."""
    if progress.state.at_cost.is_installed:
        Executions(progress).charge_registration(value_wei)
    else:
        progress.credit(progress.sender, value_wei)


def charge_execution(
    progress: CallState, execution: ExecutionId, definition: WorkflowDefinition, value_wei: int
) -> None:
    """Collect a new execution's deposit and open its bill. The sender is credited with any excess."""
    if progress.state.at_cost.is_installed:
        Executions(progress).open(execution, definition, value_wei)
        return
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
    elif amount > balance_wei and progress.state.at_cost.is_installed:
        balance_wei += Balances(progress).collect(account)
    if amount > balance_wei:
        raise revert_error("DepositTooSmall", amount, balance_wei)
    return balance_wei - amount


def _set_vault(progress: CallState, vault: Address) -> None:
    require_admin(progress, "DEFAULT_ADMIN_ROLE")
    if vault not in (VAULT, AT_COST_VAULT, ZERO_ADDRESS):
        raise ValueError(
            f"the in-memory chain has no fee vault at {vault}; expected {VAULT} or {AT_COST_VAULT}"
        )
    progress.fees = replace(progress.fees, is_installed=vault == VAULT)
    Balances(progress).change(is_installed=vault == AT_COST_VAULT)
    progress.log("WorkflowStateMachine", progress.home.state_machine, "FeeVaultSet", feeVault=vault)


def _set_schedule(progress: CallState, schedule: FeeSchedule) -> None:
    require_admin(progress, "FEE_MANAGER_ROLE")
    fees = progress.fees
    if fees.deposits or schedule.workflow_fee or {schedule.token, schedule.pricer} != {ZERO_ADDRESS}:
        raise ValueError(
            "the in-memory fee vault supports only an ether schedule without a workflow fee, set before any payment"
        )
    progress.fees = replace(fees, schedule=schedule, schedule_id=fees.schedule_id + 1)
