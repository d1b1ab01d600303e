// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";

import {ICertificateVerifier} from "../interfaces/ICertificateVerifier.sol";
import {IStreamMeter} from "../interfaces/IStreamMeter.sol";
import {IWorkflowStateMachineTypes as Types} from "../interfaces/IWorkflowStateMachine.sol";
import {Certificates} from "../libraries/Certificates.sol";
import {MachineViews} from "../libraries/MachineViews.sol";
import {MinimalProofs} from "../libraries/MinimalProofs.sol";
import {TickCertificates} from "../libraries/TickCertificates.sol";
import {VaultLedger} from "./VaultLedger.sol";

/// @title The module of AtCostVault for executions that time out, are cancelled or lose ticks
/// @notice A stream's result pays for every tick that was due, and a stream without a result pays for none. A recount
/// changes the charge to the ticks that were certified. Certificates prove a lower bound, so the highest count wins.
/// @dev Runs by `delegatecall` from the vault.
contract VaultRecounts is VaultLedger {
    /// @notice The charge of one attempt of a stream that has ended.
    /// @param ticks The ticks that are charged now.
    /// @param dueTicks The most ticks that can be charged.
    /// @param tickPrice The wei for each tick.
    /// @param lowerUntil The time before which the charge can be lowered, or zero if it can only be raised.
    /// @param earlierTicks The ticks that were due before today.
    /// @param isRecounted True once a recount has set `ticks`.
    struct Charge {
        uint256 ticks;
        uint256 dueTicks;
        uint256 tickPrice;
        uint256 lowerUntil;
        uint256 earlierTicks;
        bool isRecounted;
    }

    /// @dev Ticks that are due up to this many seconds after an execution's end are charged if they were certified,
    /// because nodes learn of a cancellation only after its block.
    uint256 private constant NOTICE = 30;
    uint256 private constant MAX_TICKS = 8;
    /// @dev A lower bound on the calldata gas of one signed tick.
    uint256 private constant TICK_CALLDATA_GAS = 3_000;

    constructor(address machine_) VaultLedger(machine_) {}

    /// @notice Times out a phase through the state machine, and reimburses a listed aggregator at the payer's expense.
    /// Requirements: the execution paid this vault (UnknownEscrow); those of `checkPhaseTimeout`.
    function timeOut(bytes32 executionId, uint32 phaseIndex) external nonReentrant {
        uint256 gasAtStart = _startMeasuring(0);
        Escrow storage escrow = _requireEscrow(executionId);
        _timingOut = executionId;
        machine.checkPhaseTimeout(executionId, phaseIndex);
        _timingOut = 0;
        if (_positionOf(msg.sender) != 0) _reimburse(executionId, gasAtStart);
        if (escrow.flags & (ENDED | HELD) == ENDED) _returnEscrow(executionId);
    }

    /// @notice Changes a stream's charge to the number of ticks that the certificates prove. Anyone may raise the charge
    /// until the refund. A listed aggregator may lower it once, within the window after the stream's result, unless
    /// the operator table goes stale within half a window.
    /// @dev An aggregator is reimbursed once for each stream, if the recount moves more than it costs or corrects
    /// another. A recount that lowers the charge is reimbursed from the refund, and only if nobody corrects it.
    /// Requirements: the attempt has ended (StreamNotOver); the ticks are certified (TickNotCertified), ordered
    /// (TicksOutOfOrder) and change the charge (NothingToRecount).
    /// @param ticks The last certified tick, preceded by the ticks on both sides of each restart of the count. Empty if
    /// no tick was certified.
    function recount(IStreamMeter.StreamId calldata id, IStreamMeter.SignedTick[] calldata ticks)
        external
        nonReentrant
    {
        uint256 gasAtStart = _startMeasuring(ticks.length * TICK_CALLDATA_GAS);
        Types.PhaseView memory phase = machine.getPhase(id.executionId, id.phaseIndex);
        Charge memory charge = _chargeOf(id, phase);
        if (id.attempt != phase.attempt && ticks.length != 0) _useTableOf(ticks[0], phase);
        uint256 counted = Math.min(_certified(id, phase, ticks), charge.dueTicks);
        _countOf(id).ticks = uint32(counted);
        Table memory table = Table(phase.avs, phase.operatorSetId, phase.referenceTimestamp, phase.curve);
        if (counted > charge.ticks) _raise(id, table, charge, counted, gasAtStart);
        else _lower(id, table, charge, counted, gasAtStart);
    }

    /// @notice Returns the rest of an execution's lock to its payer, after the time for recounts. A listed aggregator is
    /// reimbursed from the amount. Recounted fees that the rebate had paid return to the rebate.
    /// Requirements: a refund is pending and due (RefundNotDue).
    function refund(bytes32 executionId) external nonReentrant {
        uint256 gasAtStart = _startMeasuring(0);
        uint256 dueAt = refundDueAt(executionId);
        if (dueAt == 0 || block.timestamp < dueAt) revert RefundNotDue(dueAt);
        Escrow storage escrow = _escrows[executionId];
        escrow.flags &= ~HELD;
        _payRecounters(executionId);
        if (_positionOf(msg.sender) != 0) {
            _payFromRefund(executionId, msg.sender, _costSince(gasAtStart, _terms[escrow.termsId]));
        }
        uint256 rebate = Math.saturatingSub(_feesIn(escrow), _refundableFees(executionId));
        if (rebate != 0) {
            _setFees(escrow, _feesIn(escrow) - rebate);
            _setRebate(_shared.rebate + rebate);
            emit RebateReturned(executionId, rebate);
            _releaseRebateIfReplaced();
        }
        _returnEscrow(executionId);
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Returns the charge of a stream's attempt. Reverts with StreamNotOver while it ticks.
    function chargeOf(IStreamMeter.StreamId calldata id) external view returns (Charge memory) {
        return _chargeOf(id, machine.getPhase(id.executionId, id.phaseIndex));
    }

    /// @notice Returns the time from which `refund` can be called, or zero if no refund is pending.
    function refundDueAt(bytes32 executionId) public view returns (uint256) {
        return _escrows[executionId].flags & (ENDED | HELD) == ENDED | HELD ? _holds[executionId].until : 0;
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _chargeOf(IStreamMeter.StreamId calldata id, Types.PhaseView memory phase)
        private
        view
        returns (Charge memory charge)
    {
        Escrow storage escrow = _requireEscrow(id.executionId);
        Stream memory stream = _streams[phase.workflowId][id.phaseIndex];
        if (stream.interval == 0 || id.attempt == 0 || id.attempt > phase.attempt || phase.startedAt == 0) {
            revert StreamNotOver(id.phaseIndex, id.attempt);
        }
        charge.tickPrice = _tickPrice(_terms[escrow.termsId], stream.interval);
        if (id.attempt < phase.attempt) {
            // The attempt ran for its whole timeout, until shortly before the latest one started.
            charge.dueTicks = Math.ceilDiv(stream.timeout, stream.interval);
            uint256 today = Math.saturatingSub(phase.startedAt, _lastSecondOfYesterday()) / stream.interval;
            charge.earlierTicks = Math.saturatingSub(charge.dueTicks, today);
        } else {
            uint256 resultAt = stream.isOnly ? escrow.resultAt : _resultTimes[id.executionId][id.phaseIndex];
            uint256 end = resultAt != 0 ? resultAt : _endWithoutResult(id, phase);
            charge.dueTicks = _dueTicks(phase.startedAt, phase.deadline, stream.interval, end);
            end = Math.min(end, _lastSecondOfYesterday());
            charge.earlierTicks = _dueTicks(phase.startedAt, phase.deadline, stream.interval, end);
            if (resultAt != 0) {
                charge.ticks = charge.dueTicks;
                charge.lowerUntil = _lowerUntil(phase, resultAt, _terms[escrow.termsId].window);
            }
        }
        Count storage count = _countOf(id);
        if (count.ticks | count.reimbursed == 0) return charge;
        charge.ticks = count.ticks;
        charge.lowerUntil = 0;
        charge.isRecounted = true;
    }

    function _countOf(IStreamMeter.StreamId memory id) private view returns (Count storage) {
        return _counts[keccak256(abi.encode(id))];
    }

    /// @dev The verifier rejects a stale table's certificates, so a false recount could not be corrected with them. Half
    /// a window is kept free for that.
    function _lowerUntil(Types.PhaseView memory phase, uint256 resultAt, uint256 window)
        private
        view
        returns (uint256)
    {
        uint256 staleness = ICertificateVerifier(TickCertificates.verifierOf(machine, phase))
            .maxOperatorTableStaleness(TickCertificates.operatorSetOf(phase));
        if (staleness == 0) return resultAt + window;
        return Math.min(resultAt + window, Math.saturatingSub(phase.referenceTimestamp + staleness, window / 2));
    }

    function _endWithoutResult(IStreamMeter.StreamId calldata id, Types.PhaseView memory phase)
        private
        view
        returns (uint256)
    {
        uint256 endedAt = _holds[id.executionId].endedAt;
        if (endedAt != 0) return Math.min(block.timestamp, endedAt + NOTICE);
        if (block.timestamp <= phase.deadline) revert StreamNotOver(id.phaseIndex, id.attempt);
        return phase.deadline;
    }

    /// @dev The state machine forgets an earlier attempt's table, so the certificate names it. The verifier rejects a
    /// stale table, and a quorum of any other gains at most the ticks that were due.
    function _useTableOf(IStreamMeter.SignedTick calldata signed, Types.PhaseView memory phase) private pure {
        (uint32 referenceTimestamp,) = Certificates.header(signed.certificate);
        if (referenceTimestamp > phase.referenceTimestamp) revert IStreamMeter.TickNotCertified(signed.tick);
        phase.referenceTimestamp = referenceTimestamp;
    }

    /// @dev Operators keep the count in memory, so it starts again if most of them restart at once. A count that has
    /// fallen by less than half only lags behind.
    function _certified(
        IStreamMeter.StreamId calldata id,
        Types.PhaseView memory phase,
        IStreamMeter.SignedTick[] calldata ticks
    ) private returns (uint256 total) {
        if (ticks.length > MAX_TICKS) revert TicksOutOfOrder();
        uint256[2] memory last; // the previous tick and its count
        for (uint256 i = 0; i < ticks.length; ++i) {
            if (ticks[i].tick <= last[0]) revert TicksOutOfOrder();
            uint256 count = TickCertificates.certifiedCount(machine, id, phase, ticks[i]);
            MinimalProofs.requireCertificate(ticks[i].certificate);
            if (2 * count <= last[1]) last[1] = 0;
            total += Math.min(Math.saturatingSub(count, last[1]), ticks[i].tick - last[0]);
            last[0] = ticks[i].tick;
            last[1] = Math.max(count, last[1]);
        }
    }

    function _raise(
        IStreamMeter.StreamId calldata id,
        Table memory table,
        Charge memory charge,
        uint256 counted,
        uint256 gasAtStart
    ) private {
        uint256 earlier = Math.saturatingSub(charge.earlierTicks, charge.ticks) * charge.tickPrice;
        Pool storage pool = _openPool(_keyOf(table), table);
        uint256 moved = _chargeFees(id.executionId, pool, (counted - charge.ticks) * charge.tickPrice, earlier);
        if (moved == 0) revert NothingToRecount(charge.ticks);
        emit Recounted(id.executionId, id.phaseIndex, id.attempt, uint32(counted), int256(moved));
        if (charge.isRecounted) _countOf(id).owedGwei = 0;
        if (!_takeTurn(id)) return;
        if (charge.isRecounted || moved >= _costSince(gasAtStart, _terms[_escrows[id.executionId].termsId])) {
            _reimburse(id.executionId, gasAtStart);
        }
    }

    function _lower(
        IStreamMeter.StreamId calldata id,
        Table memory table,
        Charge memory charge,
        uint256 counted,
        uint256 gasAtStart
    ) private {
        if (counted == charge.ticks || block.timestamp >= charge.lowerUntil) {
            revert NothingToRecount(charge.ticks);
        }
        if (!_takeTurn(id)) revert NotAnAggregator(msg.sender);
        Escrow storage escrow = _escrows[id.executionId];
        _reopen(id.executionId);
        // Only the fees for today's ticks that the payer itself has paid count against today's budget.
        uint256 paid = Math.saturatingSub(_refundableFees(id.executionId), _feesIn(escrow));
        paid = Math.min(paid, charge.ticks * charge.tickPrice);
        uint256 moved = _takeBack(escrow, _keyOf(table), (charge.ticks - counted) * charge.tickPrice);
        _uncountSpending(escrow, Math.min(moved, Math.saturatingSub(paid, charge.earlierTicks * charge.tickPrice)));
        emit Recounted(id.executionId, id.phaseIndex, id.attempt, uint32(counted), -int256(moved));
        _hold(id.executionId);
        _markLowered(id);
        // The transfer is part of the refund, whose sender is reimbursed for it.
        _owe(_countOf(id), Math.min(moved, _costSince(gasAtStart - PAYMENT_GAS, _terms[escrow.termsId])));
    }

    /// @dev Lets an escrow that has returned hold fees again.
    function _reopen(bytes32 executionId) private {
        Escrow storage escrow = _escrows[executionId];
        if (escrow.fees >= 0) return;
        if (escrow.flags & REBATED != 0) _returnedFees[executionId] += uint72(-escrow.fees);
        _setFees(escrow, 0);
    }

    /// @dev Returns the most fees that can still return to the payer: those that it locked, less those that have returned.
    /// Without a rebate, recounts take back only what the payer has paid, so no limit is needed.
    function _refundableFees(bytes32 executionId) private view returns (uint256) {
        Escrow storage escrow = _escrows[executionId];
        if (escrow.flags & REBATED == 0) return type(uint256).max;
        bytes32 workflowId = machine.getPhase(executionId, 0).workflowId;
        Plan storage plan = _plans[workflowId];
        Terms storage terms = _terms[escrow.termsId];
        uint256 locked = _phaseFee(executionId) * MachineViews.phaseCount(machine, workflowId);
        locked += uint256(plan.ticks) * terms.tickFee + uint256(plan.duration) * terms.secondFee;
        return Math.saturatingSub(locked, _returnedFees[executionId]);
    }

    /// @dev A stream's charge is lowered at most once.
    function _owe(Count storage count, uint256 amount) private {
        count.recounter = msg.sender;
        count.owedGwei = uint32(Math.min(amount / 1 gwei, type(uint32).max));
    }

    function _markLowered(IStreamMeter.StreamId calldata id) private {
        Hold storage hold = _holds[id.executionId];
        hold.lowered |= uint64(1) << id.phaseIndex;
        if (id.attempt > hold.highestAttempt) hold.highestAttempt = id.attempt;
    }

    /// @dev Only one attempt of a phase has a result, and with it a charge to lower. Searching for it costs less than
    /// asking the state machine.
    function _payRecounters(bytes32 executionId) private {
        Hold storage hold = _holds[executionId];
        uint256 lowered = hold.lowered;
        if (lowered == 0) return;
        hold.lowered = 0;
        for (uint32 i = 0; lowered >> i != 0; ++i) {
            if (lowered >> i & 1 == 0) continue;
            for (uint32 attempt = 1; attempt <= hold.highestAttempt; ++attempt) {
                Count storage count = _countOf(IStreamMeter.StreamId(executionId, i, attempt));
                if (count.owedGwei != 0) {
                    _payFromRefund(executionId, count.recounter, uint256(count.owedGwei) * 1 gwei);
                }
            }
        }
    }

    /// @dev Returns true for a listed aggregator's first recount of a stream.
    function _takeTurn(IStreamMeter.StreamId calldata id) private returns (bool isFirst) {
        uint256 position = _positionOf(msg.sender);
        if (position == 0) return false;
        Count storage count = _countOf(id);
        uint32 bit = uint32(1 << (position - 1));
        isFirst = count.reimbursed & bit == 0;
        count.reimbursed |= bit;
    }

    /// @dev Takes from sealed earnings first. The fees of streams that can still be recounted are then never paid out.
    function _takeBack(Escrow storage escrow, bytes32 key, uint256 amount) private returns (uint256 taken) {
        (uint256 aggregators, uint256 protocol) = _split(escrow, amount);
        uint256[3] memory wanted = [amount - aggregators - protocol, aggregators, protocol];
        if (_payouts[key].nextOperator == 0) taken = _takeFrom(_payouts[key].pool, wanted);
        taken += _takeFrom(_pools[key], wanted);
        _setFees(escrow, _feesIn(escrow) + taken);
    }

    /// @dev Lowers `wanted` by what it takes.
    function _takeFrom(Pool storage pool, uint256[3] memory wanted) private returns (uint256 taken) {
        uint256[3] memory held = [uint256(pool.operators), pool.aggregators, pool.protocol];
        for (uint256 i = 0; i < held.length; ++i) {
            uint256 part = Math.min(wanted[i], held[i]);
            wanted[i] -= part;
            held[i] -= part;
            taken += part;
        }
        _setEarnings(pool, held[0], held[1], held[2]);
    }

    function _uncountSpending(Escrow storage escrow, uint256 amount) private {
        if (escrow.payerId == 0) return;
        Account storage account = _accounts[_payers[escrow.payerId]];
        _setSpentToday(account, Math.saturatingSub(_spentToday(account), amount));
    }

    function _reimburse(bytes32 executionId, uint256 gasAtStart) private {
        Escrow storage escrow = _escrows[executionId];
        // The first write of a slot is the expensive one, so it must precede the measurement.
        uint256 amount = _takeGas(escrow, 1);
        amount += _takeGas(escrow, _costSince(gasAtStart, _terms[escrow.termsId]) - 1);
        emit GasPaid(executionId, msg.sender, amount);
        _give(msg.sender, amount);
    }

    /// @dev Pays no more than the refund, so that a refund never costs its payer anything.
    function _payFromRefund(bytes32 executionId, address recipient, uint256 amount) private {
        Escrow storage escrow = _escrows[executionId];
        uint256 fromGas = Math.min(amount, escrow.gas);
        uint256 fromFees = Math.min(amount - fromGas, _feesIn(escrow));
        amount = fromGas + fromFees;
        _setGas(escrow, escrow.gas - fromGas);
        if (fromFees != 0) _setFees(escrow, _feesIn(escrow) - fromFees);
        if (escrow.payerId != 0) _countSpending(_accounts[_payers[escrow.payerId]], amount);
        emit GasPaid(executionId, recipient, amount);
        _give(recipient, amount);
    }
}
