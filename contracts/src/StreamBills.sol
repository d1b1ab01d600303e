// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAccessControl} from "@openzeppelin/contracts/access/IAccessControl.sol";
import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";
import {SafeCast} from "@openzeppelin/contracts/utils/math/SafeCast.sol";

import {IFeeVault, IFeeVaultErrors, IFeeVaultTypes} from "./interfaces/IFeeVault.sol";
import {IStreamFeeVault, IStreamMeter} from "./interfaces/IStreamMeter.sol";
import {IWorkflowStateMachine, IWorkflowStateMachineTypes as Types} from "./interfaces/IWorkflowStateMachine.sol";
import {GasPayments} from "./libraries/GasPayments.sol";
import {GasPrices} from "./libraries/GasPrices.sol";
import {StreamPlans} from "./libraries/StreamPlans.sol";

/// @title Rates, deposits and refunds of the stream meter
/// @dev Invariant: an execution's deposit in the vault covers its bill's `reserved` and `gasLeft`, and the price of all
/// ticks that can still be settled.
abstract contract StreamBills is IStreamMeter {
    /// @dev The total duration and number of all attempts of a workflow's streams.
    struct Extent {
        bool known;
        uint64 duration;
        uint32 attempts;
    }

    bytes32 private constant FEE_MANAGER_ROLE = keccak256("FEE_MANAGER_ROLE");
    uint32 private constant MIN_WINDOW = 1 minutes;
    uint32 private constant MAX_WINDOW = 7 days;
    /// @dev The gas budget allows a settlement and one correction for each period.
    uint256 private constant CALLS_PER_PERIOD = 2;
    /// @dev A lower bound on the gas that a reimbursement uses after its measurement.
    uint256 private constant PAYMENT_GAS = 12_000;
    uint256 private constant ONE_ETHER = 1e18;

    /// @notice The state machine whose streams this contract meters.
    IWorkflowStateMachine public immutable machine;

    mapping(address token => Rate) private _rates;
    /// @dev A cache, because definitions never change and are expensive to read.
    mapping(bytes32 workflowId => Extent) private _extents;
    mapping(bytes32 executionId => Bill) internal _bills;

    constructor(address machine_) {
        if (machine_ == address(0)) revert IFeeVaultErrors.ZeroAddress();
        machine = IWorkflowStateMachine(machine_);
    }

    /// @inheritdoc IStreamMeter
    function setRate(address token, Rate calldata rate) external {
        if (!IAccessControl(address(machine)).hasRole(FEE_MANAGER_ROLE, msg.sender)) {
            revert IAccessControl.AccessControlUnauthorizedAccount(msg.sender, FEE_MANAGER_ROLE);
        }
        if (rate.period == 0 || rate.window < MIN_WINDOW || rate.window > MAX_WINDOW) {
            revert RateOutOfRange(rate.period, rate.window);
        }
        _rates[token] = rate;
        emit RateSet(token, rate);
    }

    /// @inheritdoc IStreamMeter
    function open(bytes32 executionId, bytes32 workflowId, address token, uint32 scheduleId)
        external
        returns (uint256 deposit)
    {
        Rate memory rate = _rates[token];
        if (rate.perSecond == 0) return 0;
        Extent memory extent = _extents[workflowId];
        if (!extent.known) _extents[workflowId] = extent = _measure(workflowId);
        if (extent.duration == 0) return 0;
        address vault = machine.feeVault();
        if (msg.sender != vault) revert OnlyVault(vault, msg.sender);
        if (_bills[executionId].vault != address(0)) revert IFeeVaultErrors.AlreadyOpen(executionId);
        uint256 forGas;
        (deposit, forGas) = _price(extent, rate);
        _bills[executionId] = Bill(vault, scheduleId, false, SafeCast.toUint128(forGas), 0, rate);
        emit BillOpened(executionId, vault, deposit);
    }

    /// @inheritdoc IStreamMeter
    function close(bytes32 executionId) external returns (uint256 refund) {
        uint256 gasAtStart = _startMeasuring(abi.encodeCall(this.close, (executionId)));
        Bill storage bill = _openBill(executionId);
        (uint256 amount, uint256 endedAt) = IStreamFeeVault(bill.vault).depositOf(executionId);
        uint256 closesAt = endedAt == 0 ? 0 : endedAt + bill.rate.window;
        if (closesAt == 0 || block.timestamp < closesAt) revert BillNotDue(closesAt);
        bill.closed = true;
        address payer = machine.getExecution(executionId).initiator;
        refund = amount - bill.reserved;
        if (_isAggregator()) refund -= _reimburse(executionId, gasAtStart);
        bill.gasLeft = 0;
        emit BillClosed(executionId, payer, refund);
        _pay(executionId, payer, refund);
    }

    /// @inheritdoc IStreamMeter
    function quote(bytes32 workflowId, address token) external view returns (uint256 deposit) {
        Rate memory rate = _rates[token];
        if (rate.perSecond == 0) return 0;
        Extent memory extent = _extents[workflowId];
        if (!extent.known) {
            // Tools also ask for the price of a workflow before they register it.
            try machine.getWorkflow(workflowId) {
                extent = _measure(workflowId);
            } catch {}
        }
        if (extent.duration != 0) (deposit,) = _price(extent, rate);
    }

    /// @inheritdoc IStreamMeter
    function rateOf(address token) external view returns (Rate memory) {
        return _rates[token];
    }

    /// @inheritdoc IStreamMeter
    function billOf(bytes32 executionId) external view returns (Bill memory) {
        return _bills[executionId];
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _openBill(bytes32 executionId) internal view returns (Bill storage bill) {
        bill = _bills[executionId];
        if (bill.vault == address(0) || bill.closed) revert NoOpenBill(executionId);
    }

    function _isAggregator() internal view returns (bool) {
        address[] memory aggregators = machine.aggregators();
        for (uint256 i = 0; i < aggregators.length; ++i) {
            if (aggregators[i] == msg.sender) return true;
        }
        return false;
    }

    function _scheduleOf(Bill storage bill) internal view returns (IFeeVaultTypes.FeeSchedule memory) {
        return IFeeVault(bill.vault).scheduleAt(bill.scheduleId);
    }

    function _pay(bytes32 executionId, address account, uint256 amount) internal {
        if (amount != 0) IStreamFeeVault(_bills[executionId].vault).payFromDeposit(executionId, account, amount);
    }

    /// @param call The canonical encoding of the running call. See `GasPayments.paidCalldata`.
    function _startMeasuring(bytes memory call) internal view returns (uint256 gasAtStart) {
        return GasPayments.start(address(machine), GasPayments.paidCalldata(call)).gasAtStart;
    }

    /// @dev Credits the caller with the gas that it has used. There is no bounty, so extra calls earn nothing.
    function _reimburse(bytes32 executionId, uint256 gasAtStart) internal returns (uint256 amount) {
        Bill storage bill = _bills[executionId];
        IFeeVaultTypes.FeeSchedule memory schedule = _scheduleOf(bill);
        uint256 cost = (gasAtStart - gasleft() + PAYMENT_GAS) * GasPrices.refunded(schedule.maxGasPrice);
        amount = Math.min(cost * schedule.gasRate / ONE_ETHER, Math.min(bill.rate.gasAllowance, bill.gasLeft));
        bill.gasLeft -= uint128(amount);
        _pay(executionId, msg.sender, amount);
    }

    /// @dev Each attempt can end with a short period, and closing the bill takes one more call.
    function _price(Extent memory extent, Rate memory rate) private pure returns (uint256 deposit, uint256 forGas) {
        uint256 periods = uint256(extent.duration) / rate.period + extent.attempts;
        forGas = (CALLS_PER_PERIOD * periods + 1) * rate.gasAllowance;
        deposit = uint256(extent.duration) * rate.perSecond + forGas;
    }

    /// @dev A tick pays for a whole interval, so each timeout is rounded up to whole intervals.
    function _measure(bytes32 workflowId) private view returns (Extent memory extent) {
        extent.known = true;
        Types.PhaseDefinition[] memory phases = machine.getWorkflowPhases(workflowId);
        Types.PhaseOptions[] memory options = machine.getWorkflowOptions(workflowId);
        for (uint256 i = 0; i < phases.length; ++i) {
            uint256 interval = StreamPlans.intervalOf(phases[i]);
            if (interval == 0) continue;
            uint256 attempts = Math.max(options[i].maxAttempts, 1);
            extent.duration += uint64(Math.ceilDiv(phases[i].timeout, interval) * interval * attempts);
            extent.attempts += uint32(attempts);
        }
    }
}
