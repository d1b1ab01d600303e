// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";

import {IWorkflowStateMachineTypes as Types} from "../interfaces/IWorkflowStateMachine.sol";
import {GasPrices} from "../libraries/GasPrices.sol";
import {MachineViews} from "../libraries/MachineViews.sol";
import {VaultBalances} from "./VaultBalances.sol";
import {VaultLedger} from "./VaultLedger.sol";
import {VaultPayouts} from "./VaultPayouts.sol";
import {VaultRecounts} from "./VaultRecounts.sol";

/// @title Fee vault that charges gas at cost, and pools fees by operator table
/// @notice A result's sender gets slightly less than its gas, and nothing else. Fees go into the pool of the table that
/// signed, and one transaction a week pays everybody. A stream's result settles its ticks. The vault takes only ether,
/// and has no owner.
/// @dev The code exceeds the size limit of one contract, so three fixed modules run on this contract's storage:
/// VaultStarts, VaultRecounts and VaultPayouts.
contract AtCostVault is VaultBalances {
    /// @notice The gas for which the aggregators are paid as a group, for each result and at the base fee. It makes up
    /// for the gas that no contract can measure. No sender can raise it.
    uint256 public constant MARGIN_GAS = 200_000;
    /// @notice The most by which a balance can fall in a UTC day, in daily budgets. Beyond the first, the balance pays
    /// only for locks, to finish and deliver what has started, and for the starts of schedules that have spent little.
    uint256 public constant MAX_BUDGETS_PER_DAY = DAY_BUDGETS;

    /// @dev The state machine adds intrinsic gas and calldata to every result, but a transaction pays them once.
    uint256 private constant REPEATED_GAS = 32_000;
    /// @dev A lower bound on the calldata gas of each further result in a `batch`.
    uint256 private constant BATCHED_CALLDATA_GAS = 4_000;
    uint256 private constant ACTIVITY_STEP_DAYS = 7;

    address private immutable STARTS;
    address private immutable RECOUNTS;
    address private immutable PAYOUTS;

    /// @param machine_ The address of the state machine's proxy. The three modules must be deployed for it.
    constructor(address machine_, address starts, address recounts, address payouts) VaultLedger(machine_) {
        address[3] memory modules_ = [starts, recounts, payouts];
        for (uint256 i = 0; i < modules_.length; ++i) {
            if (modules_[i].code.length == 0) revert NotAContract(modules_[i]);
        }
        STARTS = starts;
        RECOUNTS = recounts;
        PAYOUTS = payouts;
    }

    /// @dev Rejects plain transfers, which would name no account.
    receive() external payable {
        revert UnexpectedValue(msg.value);
    }

    /// @dev The modules' functions need no `staysSolvent` of their own, because they all run here.
    fallback(bytes calldata data) external payable staysSolvent returns (bytes memory) {
        (bool success, bytes memory response) = _moduleOf(msg.sig).delegatecall(data);
        if (success) return response;
        assembly ("memory-safe") {
            revert(add(response, 0x20), mload(response))
        }
    }

    // ── State machine ────────────────────────────────────────────────────────────────────────────────
    // These functions run no code of a third party, and must succeed even within a payment by this vault. They are
    // therefore not `nonReentrant`.

    /// @notice Collects the fee for registering a workflow. Only the state machine may call this function.
    function chargeWorkflow(address creator) external payable onlyMachine staysSolvent {
        uint256 fee = _current().workflowFee;
        if (msg.value < fee) revert FeeNotPaid(fee, msg.value);
        _credit(creator, msg.value - fee);
        if (fee == 0) return;
        emit WorkflowCharged(creator, ETHER, fee);
        _give(_current().protocolRecipient, fee);
    }

    /// @notice Pays for a phase's result under a BN254 table. Only the state machine may call this function.
    function settle(bytes32 executionId, uint32 phaseIndex, Settlement calldata settlement)
        external
        onlyMachine
        staysSolvent
    {
        uint256 gasAtEntry = gasleft();
        Table memory table = _tableOf(settlement, Types.CurveType.BN254);
        if (settlement.nonSignerIndices.length != 0) {
            emit PhaseMissed(executionId, phaseIndex, _keyOf(table), settlement.nonSignerIndices);
        }
        _settle(executionId, phaseIndex, table, settlement, gasAtEntry);
    }

    /// @notice Pays for a phase's result under an ECDSA table. Only the state machine may call this function.
    function settleSigners(
        bytes32 executionId,
        uint32 phaseIndex,
        Settlement calldata settlement,
        address[] calldata signers
    ) external onlyMachine staysSolvent {
        uint256 gasAtEntry = gasleft();
        emit PhaseSigned(executionId, phaseIndex, signers);
        _settle(executionId, phaseIndex, _tableOf(settlement, Types.CurveType.ECDSA), settlement, gasAtEntry);
    }

    /// @notice Returns what an execution has not used, or holds it if a stream's ticks must still be counted. Only the
    /// state machine may call this function.
    function close(bytes32 executionId) external onlyMachine staysSolvent {
        Escrow storage escrow = _requireEscrow(executionId);
        if (escrow.flags & ENDED != 0) return;
        _end(executionId, escrow);
        if (escrow.flags & HELD == 0 && _timingOut != executionId) _returnEscrow(executionId);
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Returns the most that an execution can pay for gas now, and the highest gas price that it pays. A sender
    /// bears any excess. Both are zero if the execution paid nothing to this vault.
    function coverOf(bytes32 executionId) external view returns (uint256 amount, uint256 maxGasPrice) {
        Escrow storage escrow = _escrows[executionId];
        amount = escrow.gas;
        maxGasPrice = _terms[escrow.termsId].maxGasPrice;
        if (escrow.payerId == 0) return (amount, maxGasPrice);
        address payer = _payers[escrow.payerId];
        amount += Math.min(_debitable(payer), Math.saturatingSub(_limitToFinish(payer), amount));
    }

    /// @notice Returns what an execution has locked, in the form that all fee vaults share. All fields are zero if the
    /// execution paid nothing to this vault. Otherwise `perPhase` is at least 1.
    function escrowOf(bytes32 executionId) external view returns (EscrowView memory found) {
        Escrow storage escrow = _escrows[executionId];
        if (escrow.termsId == 0) return found;
        found.payer = _payerOf(executionId);
        found.scheduleId = escrow.termsId;
        found.perPhase = Math.max(_phaseFee(executionId), 1);
        found.amount = _feesIn(escrow) + escrow.gas;
        (bool isRunning, uint256 phaseCount, uint256 resolved) = MachineViews.executionSummary(machine, executionId);
        for (uint256 i = 0; isRunning && i < phaseCount; ++i) {
            if (resolved >> i & 1 == 0) ++found.remaining;
        }
    }

    /// @notice Returns the minimum of the phase fees in escrow over the last 10 to 20 minutes, for a pricer. Only
    /// executions that a pricer has priced count.
    function lastingEscrow(address token) external view returns (uint256) {
        Load memory load = _currentLoad();
        return token == ETHER ? Math.min(load.current, load.before) : 0;
    }

    /// @notice Returns the addresses of VaultStarts, VaultRecounts and VaultPayouts.
    function modules() external view returns (address starts, address recounts, address payouts) {
        return (STARTS, RECOUNTS, PAYOUTS);
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _moduleOf(bytes4 selector) private view returns (address) {
        if (
            selector == VaultRecounts.timeOut.selector || selector == VaultRecounts.recount.selector
                || selector == VaultRecounts.refund.selector || selector == VaultRecounts.chargeOf.selector
                || selector == VaultRecounts.refundDueAt.selector
        ) return RECOUNTS;
        if (
            selector == VaultPayouts.payOut.selector || selector == VaultPayouts.seal.selector
                || selector == VaultPayouts.correct.selector || selector == VaultPayouts.forfeit.selector
                || selector == VaultPayouts.earningsOf.selector || selector == VaultPayouts.absencesOf.selector
                || selector == VaultPayouts.sharedFunds.selector || selector == VaultPayouts.keyRegistrar.selector
        ) return PAYOUTS;
        return STARTS;
    }

    function _tableOf(Settlement calldata settlement, Types.CurveType curve) private pure returns (Table memory) {
        return Table(settlement.avs, settlement.operatorSetId, settlement.referenceTimestamp, curve);
    }

    /// @dev The sender's gas comes first and the margin last, in case the payer cannot cover both.
    function _settle(
        bytes32 executionId,
        uint32 phaseIndex,
        Table memory table,
        Settlement calldata settlement,
        uint256 gasAtEntry
    ) private {
        Escrow storage escrow = _requireEscrow(executionId);
        uint256 gas = settlement.submitter == address(0) ? 0 : _takeGas(escrow, _submissionCost(escrow, settlement));
        bytes32 key = _keyOf(table);
        (uint256 fees, bool isLast) = _chargeResult(executionId, phaseIndex, _openPool(key, table));
        // `close` follows, but its gas is not reimbursed. The expensive part of it is done here.
        if (isLast && (escrow.streams != 0 || escrow.flags & HELD != 0)) _end(executionId, escrow);
        uint256 margin = 0;
        if (settlement.submitter != address(0)) {
            _recordPaidGas(settlement.submitter, gasAtEntry - gasleft());
            uint256 ownGas;
            (ownGas, margin) = _chargeOwnGasAndMargin(escrow, _pools[key], gasAtEntry);
            gas += ownGas;
            _give(settlement.submitter, gas);
        }
        emit ResultPaid(executionId, phaseIndex, key, fees, gas, margin);
    }

    /// @dev Also records that the submitter is active.
    function _submissionCost(Escrow storage escrow, Settlement calldata settlement) private returns (uint256) {
        address submitter = settlement.submitter;
        if (_activeOn[submitter] + ACTIVITY_STEP_DAYS <= _today()) _activeOn[submitter] = _today();
        uint256 gasUsed = Math.min(settlement.gasUsed, type(uint64).max);
        if (_isIntrinsicGasPaid) {
            bool isBatch = submitter == tx.origin && submitter.code.length == 0;
            gasUsed = Math.saturatingSub(gasUsed, REPEATED_GAS - (isBatch ? BATCHED_CALLDATA_GAS : 0));
        }
        _isIntrinsicGasPaid = true;
        _recordPaidGas(submitter, gasUsed);
        return gasUsed * GasPrices.refunded(_terms[escrow.termsId].maxGasPrice);
    }

    /// @dev Takes both amounts at once, which saves a round of writes.
    function _chargeOwnGasAndMargin(Escrow storage escrow, Pool storage pool, uint256 gasAtEntry)
        private
        returns (uint256 ownGas, uint256 margin)
    {
        Terms storage terms = _terms[escrow.termsId];
        ownGas = _costSince(gasAtEntry, terms);
        if (escrow.flags & RENEWAL == 0) {
            margin = Math.min(MARGIN_GAS * Math.min(block.basefee, terms.maxGasPrice), _roomIn(pool));
        }
        uint256 taken = _takeGas(escrow, ownGas + margin);
        ownGas = Math.min(ownGas, taken);
        margin = taken - ownGas;
        _setEarnings(pool, pool.operators, pool.aggregators + margin, pool.protocol);
    }

    /// @dev Charges the phase fee, and a stream's ticks that were due.
    /// @return fees The wei that went into the pool.
    /// @return isLast True if the result is known to have ended the execution.
    function _chargeResult(bytes32 executionId, uint32 phaseIndex, Pool storage pool)
        private
        returns (uint256 fees, bool isLast)
    {
        Escrow storage escrow = _escrows[executionId];
        fees = _phaseFee(executionId);
        if (escrow.flags & PRICED != 0) _lowerLoad(executionId, 1);
        uint256 earlier = 0;
        if (escrow.streams != 0) {
            Types.PhaseView memory phase = machine.getPhase(executionId, phaseIndex);
            isLast = phase.executionStatus != Types.ExecutionStatus.RUNNING;
            uint256 ticks;
            (ticks, earlier) = _completeStream(executionId, phaseIndex, phase, pool);
            fees += ticks;
        }
        fees = _chargeFees(executionId, pool, fees, earlier);
    }

    /// @dev Returns the price of the ticks that were due, in all and before today. Both are zero for any other phase.
    function _completeStream(bytes32 executionId, uint32 phaseIndex, Types.PhaseView memory phase, Pool storage pool)
        private
        returns (uint256 amount, uint256 earlier)
    {
        Stream memory stream = _streams[phase.workflowId][phaseIndex];
        if (stream.interval == 0) return (0, 0);
        Escrow storage escrow = _escrows[executionId];
        // The ticks of earlier attempts need a recount.
        if (phase.attempt == 1) --escrow.streams;
        if (stream.isOnly) escrow.resultAt = uint32(block.timestamp);
        else _resultTimes[executionId][phaseIndex] = block.timestamp;
        uint256 hour = Math.ceilDiv(block.timestamp + _terms[escrow.termsId].window, 1 hours);
        if (hour > pool.heldUntilHour) pool.heldUntilHour = uint24(hour);
        uint256 price = _tickPrice(_terms[escrow.termsId], stream.interval);
        amount = price * _dueTicks(phase.startedAt, phase.deadline, stream.interval, block.timestamp);
        earlier = price * _dueTicks(phase.startedAt, phase.deadline, stream.interval, _lastSecondOfYesterday());
    }

    function _lowerLoad(bytes32 executionId, uint256 phases) private {
        Purchase storage purchase = _purchases[executionId];
        phases = Math.min(phases, purchase.phasesLeft);
        purchase.phasesLeft -= uint8(phases);
        _setLoad(_load.total - phases * purchase.perPhase);
    }

    function _end(bytes32 executionId, Escrow storage escrow) private {
        escrow.flags |= ENDED;
        if (escrow.flags & PRICED != 0) _lowerLoad(executionId, type(uint8).max);
        if (escrow.payerId != 0) _accounts[_payers[escrow.payerId]].running -= escrow.running;
        if (escrow.streams == 0 && escrow.flags & HELD == 0) return;
        _holds[executionId].endedAt = uint32(block.timestamp);
        _hold(executionId);
    }
}
