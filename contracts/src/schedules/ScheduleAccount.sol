// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IERC20} from "@openzeppelin/contracts/token/ERC20/IERC20.sol";
import {SafeERC20} from "@openzeppelin/contracts/token/ERC20/utils/SafeERC20.sol";
import {ReentrancyGuardTransient} from "@openzeppelin/contracts/utils/ReentrancyGuardTransient.sol";

import {ISponsoredStarts} from "../interfaces/IAtCostVault.sol";
import {IFeeVault} from "../interfaces/IFeeVault.sol";
import {
    IWorkflowStateMachine,
    IWorkflowStateMachineErrors,
    IWorkflowStateMachineTypes as Types
} from "../interfaces/IWorkflowStateMachine.sol";
import {GasPayments} from "../libraries/GasPayments.sol";
import {GasPrices} from "../libraries/GasPrices.sol";
import {MachineViews} from "../libraries/MachineViews.sol";

/// @title Base contract of all schedules: an account that executes a workflow for its owner
/// @notice A schedule is the initiator of its executions. It pays their fees and reimburses the gas of the caller that
/// starts them: from its owner's balance in the fee vault if the owner sponsors it there, and otherwise from its own
/// deposit. The daily limit of a sponsored schedule counts only the gas of its starts.
abstract contract ScheduleAccount is ReentrancyGuardTransient {
    using SafeERC20 for IERC20;

    // ── Types ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Determines how an occurrence is handled while the previous execution is still running.
    enum Overlap {
        SKIP,
        WAIT,
        START
    }

    /// @notice The spending limits of a schedule, which the owner can change.
    /// @param perDay The maximum wei spent per UTC day on gas and ether fees.
    /// @param maxGasPrice The maximum gas price reimbursed, in wei. The price is also capped at the base fee plus a
    /// small tip.
    /// @param runs The number of remaining runs. The maximum uint32 means unlimited.
    struct Limits {
        uint96 perDay;
        uint64 maxGasPrice;
        uint32 runs;
    }

    /// @notice The spending on the two most recent active days, from which clients estimate how long the deposit will
    /// last.
    /// @param day The most recent day with spending, in days since the Unix epoch.
    /// @param dayBefore The previous day with spending.
    struct Spending {
        uint24 day; //           24
        uint96 amount; // 120: wei spent on `day`
        bool isPaused; //       128
        uint24 dayBefore; //    152
        uint96 amountBefore; // 248
    }

    // ── Errors ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice Only the schedule's owner may call this function. Call from `expected`.
    error NotTheOwner(address expected, address actual);
    /// @notice Only the `Schedules` factory may initialize a schedule, and only once.
    error AlreadySetUp();
    /// @notice The schedule is paused. Its owner must resume it.
    error Paused();
    /// @notice The previous execution is still running, and the schedule is set to wait for it.
    error StillRunning(bytes32 executionId);
    /// @notice The creator has not registered a workflow with this name.
    error NoWorkflow(address creator, string name);
    /// @notice The schedule's deposit does not cover the start. Send ether, or the fee token, to the schedule.
    error DepositTooSmall(uint256 needed, uint256 actual);
    /// @notice This caller must pay the execution's fee. Send the ether with the call, or approve the schedule to spend
    /// the fee token.
    error FeeNotPaid(uint256 expected, uint256 actual);
    /// @notice The start would exceed the schedule's daily spending limit. Wait until the next UTC day, or have the
    /// owner raise the limit.
    error DailyLimitReached(uint256 limit, uint256 wanted);
    /// @notice The recipient rejected the ether transfer. Use an account that can receive ether.
    error EtherRefused(address recipient);

    // ── Events ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice Emitted when the schedule starts an execution.
    /// @param occurrence The scheduled timestamp, or the transaction hash of the event. Zero for `startNow`, and
    /// the current time for `renew`.
    /// @param spent The wei that the schedule spent on gas and ether fees.
    event Started(uint256 indexed occurrence, bytes32 indexed executionId, address starter, uint256 spent);
    /// @notice Emitted when an occurrence is skipped because the previous execution, `executionId`, is still running.
    event Skipped(uint256 indexed occurrence, bytes32 indexed executionId);
    event PausedSet(bool isPaused);
    event LimitsSet(Limits limits);

    // ── Constants and storage ────────────────────────────────────────────────────────────────────────

    /// @notice Gas that cannot be measured inside the call. TRANSACTION_GAS covers the least intrinsic gas without
    /// calldata (EIP-2780) and the first access to the schedule's code. PAYMENT_GAS covers the reimbursement transfer and
    /// the event that follows it.
    uint256 public constant TRANSACTION_GAS = 17_600;
    uint256 public constant PAYMENT_GAS = 11_500;
    /// @dev Lower bounds on what a payment by the fee vault adds for a plain account, and on what it adds if no start has
    /// accessed the owner's balance yet.
    uint256 private constant VAULT_PAYMENT_GAS = 10_000;
    uint256 private constant FIRST_ACCESS_GAS = 6_000;
    uint32 internal constant UNLIMITED_RUNS = type(uint32).max;

    IWorkflowStateMachine public immutable machine;
    address private immutable FACTORY;

    address public owner;
    Limits public limits;
    Spending public spending;
    /// @notice The ID of the latest execution. Recorded only if executions must not overlap.
    bytes32 public lastExecution;

    modifier onlyOwner() {
        if (msg.sender != owner) revert NotTheOwner(owner, msg.sender);
        _;
    }

    /// @param machine_ The address of the state machine's proxy.
    constructor(IWorkflowStateMachine machine_) {
        machine = machine_;
        FACTORY = msg.sender;
    }

    /// @notice Accepts deposits and refunds from the fee vault.
    receive() external payable {}

    /// @notice Sets the owner and limits of a new clone. Only the `Schedules` factory may call this function.
    function initialize(address owner_, Limits calldata limits_) external {
        if (msg.sender != FACTORY || owner != address(0)) revert AlreadySetUp();
        owner = owner_;
        _setLimits(limits_);
        _activate();
    }

    // ── Owner functions ──────────────────────────────────────────────────────────────────────────────

    /// @notice Pauses or resumes the schedule. Occurrences and events from the paused period are not started later.
    function setPaused(bool isPaused) external onlyOwner {
        if (!isPaused && spending.isPaused) _activate();
        spending.isPaused = isPaused;
        emit PausedSet(isPaused);
    }

    /// @notice Sets the schedule's spending limits and its number of remaining runs.
    function setLimits(Limits calldata limits_) external onlyOwner {
        _setLimits(limits_);
    }

    /// @notice Cancels an execution that this schedule started.
    function cancel(bytes32 executionId) external onlyOwner {
        _cancel(executionId);
    }

    /// @notice Collects ether refunds from the fee vault, then sends `amount` wei to the owner. Pass the maximum
    /// uint256 to withdraw everything.
    function withdraw(uint256 amount) external onlyOwner {
        _collect(address(0));
        _send(owner, amount == type(uint256).max ? address(this).balance : amount);
    }

    /// @notice Collects token refunds from the fee vault, then sends the schedule's entire token balance to the owner.
    function withdrawToken(IERC20 token) external onlyOwner {
        _collect(address(token));
        token.safeTransfer(owner, token.balanceOf(address(this)));
    }

    /// @notice Moves the schedule's credit from a fee vault, including a replaced vault, into the schedule's balance.
    /// @param token The ERC-20 token, or zero for ether.
    function collect(address vault, address token) external onlyOwner {
        IFeeVault(vault).withdraw(token);
    }

    /// @notice Returns the schedule's limits and recent spending.
    function standing() external view returns (Limits memory, Spending memory) {
        return (limits, spending);
    }

    // ── Shared by all schedule types ─────────────────────────────────────────────────────────────────

    /// @dev Called on creation and on resume. Only occurrences from this point on may become due.
    function _activate() internal virtual;

    function _cancel(bytes32 executionId) internal {
        machine.cancelExecution(executionId);
    }

    function _isOwnerOrListed(address account) internal view returns (bool) {
        if (account == owner) return true;
        address[] memory aggregators = machine.aggregators();
        for (uint256 i = 0; i < aggregators.length; ++i) {
            if (aggregators[i] == account) return true;
        }
        return false;
    }

    /// @dev Applies the overlap policy. Returns true if the occurrence is skipped because the previous execution is
    /// still running, and reverts if the policy is WAIT.
    function _isSkipped(Overlap overlap, uint256 occurrence) internal returns (bool) {
        if (overlap == Overlap.START || !_timeOutAndCheckRunning(lastExecution)) return false;
        if (overlap == Overlap.WAIT) revert StillRunning(lastExecution);
        emit Skipped(occurrence, lastExecution);
        return true;
    }

    /// @dev Returns true if the execution is running and no phase is past its deadline. After a missed deadline, a
    /// retry or fallback may still follow, but only a `checkPhaseTimeout` transaction can determine that.
    function _isRunningOnTime(bytes32 executionId) internal view returns (bool) {
        if (executionId == 0) return false;
        (bool isRunning, uint256 phaseCount, uint256 resolvedMask) = MachineViews.executionSummary(machine, executionId);
        if (!isRunning) return false;
        for (uint32 i = 0; i < phaseCount; ++i) {
            bool isResolved = resolvedMask >> i & 1 == 1;
            if (!isResolved && MachineViews.hasStatus(machine, executionId, i, Types.PhaseStatus.TIMED_OUT)) {
                return false;
            }
        }
        return true;
    }

    /// @dev Executes the latest version of the workflow. The returned `fee` is in wei, and is zero if the fee is paid
    /// in a token.
    /// @param payer The account that pays the fee: this schedule or the caller.
    function _execute(address creator, string memory name, bytes memory payload, address payer)
        internal
        returns (bytes32 executionId, uint256 fee)
    {
        uint32 version = machine.latestVersion(creator, name);
        if (version == 0) revert NoWorkflow(creator, name);
        bytes32 workflowId = machine.computeWorkflowId(creator, name, version);
        fee = _prepareFee(workflowId, payload, payer);
        executionId = machine.executeWorkflow{value: fee}(workflowId, payload);
    }

    /// @dev Reimburses the caller's gas, and charges the fee and the gas against the daily limit.
    /// @param data The calldata to pay for, in which the caller must not be able to add bytes: a prefix of fixed length,
    /// or `GasPayments.paidCalldata`.
    function _settle(uint256 fee, uint256 gasAtEntry, bytes calldata data, bool isSkip)
        internal
        returns (uint256 spent)
    {
        uint256 price = GasPrices.refunded(limits.maxGasPrice);
        // Write the spending slot once before measuring gas, because the cost of the first write depends on the hard
        // fork. The second write is cheap.
        uint256 counted = fee + (gasAtEntry - gasleft()) * price;
        _spend(counted);
        address vault = _sponsoringVault();
        uint256 gasUsed = PAYMENT_GAS;
        // Reimburse intrinsic gas only to plain EOAs. A contract or an EIP-7702 account can start many executions in
        // one transaction.
        if (msg.sender == tx.origin && msg.sender.code.length == 0) {
            gasUsed += TRANSACTION_GAS + GasPayments.calldataGas(data);
            if (vault != address(0)) gasUsed += isSkip ? VAULT_PAYMENT_GAS + FIRST_ACCESS_GAS : VAULT_PAYMENT_GAS;
        }
        gasUsed += gasAtEntry - gasleft();
        spent = fee + gasUsed * price;
        _spend(spent - counted);
        if (vault != address(0)) {
            // At least 1 wei, so that a gas estimate at a price of zero includes the transfer.
            ISponsoredStarts(vault).pay(owner, msg.sender, (spent - fee) | 1);
        } else {
            _requireDeposit(spent - fee);
            _send(msg.sender, spent - fee);
        }
    }

    function _spend(uint256 amount) internal {
        Spending memory current = spending;
        uint24 today = uint24(block.timestamp / 1 days);
        if (current.day != today) {
            (current.dayBefore, current.amountBefore) = (current.day, current.amount);
            (current.day, current.amount) = (today, 0);
        }
        uint256 wanted = current.amount + amount;
        if (wanted > limits.perDay) revert DailyLimitReached(limits.perDay, wanted);
        current.amount = uint96(wanted);
        spending = current;
    }

    function _send(address recipient, uint256 amount) internal {
        (bool success,) = recipient.call{value: amount}("");
        if (!success) revert EtherRefused(recipient);
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    /// @dev Times out every phase that is past its deadline, and returns true if the execution is still running.
    function _timeOutAndCheckRunning(bytes32 executionId) internal returns (bool) {
        if (executionId == 0) return false;
        (bool isRunning, uint256 phaseCount,) = MachineViews.executionSummary(machine, executionId);
        for (uint32 i = 0; i < phaseCount && isRunning; ++i) {
            if (!MachineViews.hasStatus(machine, executionId, i, Types.PhaseStatus.TIMED_OUT)) continue;
            try machine.checkPhaseTimeout(executionId, i) {
                (isRunning,,) = MachineViews.executionSummary(machine, executionId);
            } catch (bytes memory errorData) {
                // PhaseNotActive means that the phase was already timed out. Revert on any other error, because the
                // caller could have caused it by supplying too little gas.
                if (bytes4(errorData) != IWorkflowStateMachineErrors.PhaseNotActive.selector) {
                    revert StillRunning(executionId);
                }
            }
        }
        return isRunning;
    }

    function _prepareFee(bytes32 workflowId, bytes memory payload, address payer) private returns (uint256) {
        address vault = MachineViews.feeVault(machine);
        if (vault == address(0) || (payer == address(this) && _sponsoringVault() != address(0))) return 0;
        uint32 phaseCount = MachineViews.phaseCount(machine, workflowId);
        (address token, uint256 total) = IFeeVault(vault).quote(workflowId, address(this), payload, phaseCount);
        if (token == address(0)) {
            if (payer == address(this)) _requireDeposit(total);
            else if (msg.value < total) revert FeeNotPaid(total, msg.value);
            return total;
        }
        uint256 held = IERC20(token).balanceOf(address(this));
        if (payer != address(this)) {
            IERC20(token).safeTransferFrom(payer, address(this), total);
            uint256 paid = IERC20(token).balanceOf(address(this)) - held;
            if (paid < total) revert FeeNotPaid(total, paid);
        } else if (held < total) {
            _collect(token);
            held = IERC20(token).balanceOf(address(this));
            if (held < total) revert DepositTooSmall(total, held);
        }
        IERC20(token).forceApprove(vault, total);
        return 0;
    }

    /// @dev Returns the fee vault if the owner sponsors this schedule there, and otherwise zero. The owner then pays for
    /// the next start that sends no ether. Earlier vaults lack the function, and revert.
    function _sponsoringVault() private returns (address vault) {
        vault = MachineViews.feeVault(machine);
        (bytes4 selector, address payer) = (ISponsoredStarts.chargeTo.selector, owner);
        // In assembly, because `Schedules` embeds this code twice and is near the size that can be deployed.
        assembly ("memory-safe") {
            mstore(0, selector)
            mstore(4, payer)
            let success := call(gas(), vault, 0, 0, 36, 0, 32)
            vault := mul(vault, and(success, eq(mload(0), 1)))
        }
    }

    /// @dev Reverts unless the balance covers `amount`. Collects refunds from the fee vault first if necessary.
    function _requireDeposit(uint256 amount) private {
        if (amount > address(this).balance) _collect(address(0));
        if (amount > address(this).balance) revert DepositTooSmall(amount, address(this).balance);
    }

    function _setLimits(Limits calldata limits_) private {
        limits = limits_;
        emit LimitsSet(limits_);
    }

    /// @dev Withdraws the schedule's credit from the current fee vault. Ignores a revert, so that the owner can always
    /// withdraw the remaining balance.
    function _collect(address token) private {
        address vault = MachineViews.feeVault(machine);
        bytes4 selector = IFeeVault.withdraw.selector;
        assembly ("memory-safe") {
            mstore(0, selector)
            mstore(4, token)
            pop(call(gas(), vault, 0, 0, 36, 0, 0))
        }
    }
}
