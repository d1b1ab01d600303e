// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";
import {SafeCast} from "@openzeppelin/contracts/utils/math/SafeCast.sol";

import {IFeePricer} from "../interfaces/IFeePricer.sol";
import {IWorkflowStateMachineTypes as Types} from "../interfaces/IWorkflowStateMachine.sol";
import {RenewalAccounts} from "../libraries/RenewalAccounts.sol";
import {StreamPlans} from "../libraries/StreamPlans.sol";
import {VaultLedger} from "./VaultLedger.sol";
import {VaultTerms} from "./VaultTerms.sol";

/// @title The module of AtCostVault that prices a start and locks its funds
/// @notice A start that sends ether pays with it. A start that sends none is paid from a balance: the initiator's own,
/// or that of the sponsor named in `chargeTo`.
/// @dev Runs by `delegatecall` from the vault.
contract VaultStarts is VaultTerms {
    using SafeCast for uint256;

    /// @param dayFees The phase fees, and the fees of one day's ticks.
    struct Price {
        uint256 perPhase;
        uint256 fees;
        uint256 dayFees;
    }

    /// @param gas The wei to lock for gas.
    /// @param running The most that the execution can cost in a day, in RUNNING_UNIT.
    /// @param estimate The execution's cost for a day at today's gas price, with its start.
    /// @param mayOverdraw True if the overdraft can admit the start, and pay for its gas.
    struct Admission {
        uint256 gas;
        uint256 running;
        uint256 estimate;
        bool mayOverdraw;
    }

    /// @dev The gas locked for a phase. It covers a result and its margin after the Amsterdam fork.
    uint256 private constant RESULT_GAS = 1_000_000;
    /// @dev The gas for the start itself, which a schedule asks for afterwards.
    uint256 private constant START_GAS = 750_000;
    uint256 private constant LOWEST_TIP = 0.1 gwei;

    constructor(address machine_) VaultLedger(machine_) {}

    /// @notice Locks an execution's fees and gas. Only the state machine may call this function.
    /// Requirements: the ether sent covers `quote` (FeeNotPaid), or none is sent and `checkStart` passes.
    /// @return locked The wei locked, or zero if the vault has no terms yet.
    function open(bytes32 executionId, bytes32 workflowId, address initiator, uint32 phaseCount, bytes calldata payload)
        external
        payable
        onlyMachine
        returns (uint256 locked)
    {
        if (_shared.lastTermsId == 0) {
            _credit(initiator, msg.value);
            return 0;
        }
        if (_escrows[executionId].termsId != 0) revert AlreadyOpen(executionId);
        Plan memory plan = _cachedPlan(workflowId);
        Price memory price = _priceOf(plan, _perPhase(workflowId, initiator, payload, phaseCount), phaseCount);
        Escrow memory escrow = _lock(initiator, price, phaseCount);
        escrow.fees = _toFees(price.fees);
        escrow.termsId = _shared.lastTermsId;
        escrow.streams = plan.streams;
        if (plan.streams == phaseCount && _isRenewal(initiator, escrow.payerId != 0)) {
            escrow.flags |= RENEWAL;
            if (escrow.payerId != 0) _renewing = executionId;
        }
        if (_current().pricer != address(0)) {
            escrow.flags |= PRICED;
            _setLoad(_load.total + price.perPhase * phaseCount);
        }
        if (escrow.payerId == 0 || escrow.flags & PRICED != 0) {
            _purchases[executionId] = Purchase(initiator, uint72(price.perPhase), uint8(phaseCount));
        }
        _setEscrow(_escrows[executionId], escrow);
        locked = price.fees + escrow.gas;
        emit Locked(executionId, _payerOf(executionId), locked);
    }

    /// @notice Returns the ether that a start must send, unless a balance pays for it. The price does not depend on the
    /// base fee. Whatever the start sends beyond its fees is its limit for gas, and the unused part returns.
    /// @return token Zero, for ether.
    function quote(bytes32 workflowId, address initiator, bytes calldata payload, uint32 phaseCount)
        external
        view
        returns (address token, uint256 total)
    {
        Price memory price =
            _priceOf(_planOf(workflowId), _perPhase(workflowId, initiator, payload, phaseCount), phaseCount);
        return (ETHER, price.fees + uint256(_current().gasDeposit) * phaseCount);
    }

    /// @notice Returns what a start would lock from the payer's balance at this base fee, or reverts as the start would.
    /// Requirements: the balance covers the lock and the start's gas (BalanceTooLow); the rest of today's budget covers
    /// the execution's gas (BudgetSpent); the budget covers a day of all running executions (TooManyRunning). The
    /// overdraft waives the last two for a sponsored initiator whose starts of today are below its share of the budget.
    /// The lock and the start's gas never take a balance more than three budgets below its level of today (BudgetSpent).
    /// @param baseFee A parameter, because simulations may run at a base fee of zero.
    function checkStart(
        address payer,
        bytes32 workflowId,
        address initiator,
        bytes calldata payload,
        uint32 phaseCount,
        uint256 baseFee
    ) external view returns (uint256 locked) {
        uint256 perPhase = _perPhase(workflowId, initiator, payload, phaseCount);
        Price memory price = _priceOf(_planOf(workflowId), perPhase, phaseCount);
        return price.fees + _check(payer, initiator, price, phaseCount, baseFee).gas;
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _lock(address initiator, Price memory price, uint256 phaseCount) private returns (Escrow memory escrow) {
        address payer = _nextInitiator == initiator ? _nextPayer : initiator;
        _nextInitiator = address(0);
        Account storage account = _accounts[msg.value == 0 ? payer : initiator];
        if (msg.value == 0 && (payer != initiator || _budgets[payer].perDay != 0)) {
            Admission memory start = _check(payer, initiator, price, phaseCount, block.basefee);
            _debit(payer, price.fees + start.gas);
            account.running += uint32(start.running);
            escrow.gas = start.gas.toUint64();
            escrow.running = start.running.toUint24();
            escrow.payerId = account.id;
            if (payer != initiator) _countSpendingBy(_allowances[payer][initiator], start.estimate);
            _overdrawer = start.mayOverdraw ? initiator : address(0);
            return escrow;
        }
        uint256 due = price.fees + _current().gasDeposit * phaseCount;
        if (msg.value < due) revert FeeNotPaid(due, msg.value);
        escrow.gas = uint64(Math.min(msg.value - price.fees, type(uint64).max));
        _credit(initiator, msg.value - price.fees - escrow.gas);
        // A contract's refund is a credit. Its slot is created here, so that no result's sender pays for it.
        if (initiator.code.length != 0 && account.day == 0) account.day = _today();
    }

    /// @dev A lock is not spending. The budget bounds concurrent locks separately, because running executions are paid
    /// for even when the budget is spent. Other spenders cannot use up the budget of a quiet initiator, which may
    /// start from the overdraft.
    function _check(address payer, address initiator, Price memory price, uint256 phaseCount, uint256 baseFee)
        private
        view
        returns (Admission memory start)
    {
        Account storage account = _accounts[payer];
        uint256 gasPrice = Math.min(2 * baseFee + LOWEST_TIP, _current().maxGasPrice);
        start.gas = phaseCount * RESULT_GAS * gasPrice;
        start.running = Math.ceilDiv(price.dayFees + start.gas, RUNNING_UNIT);
        uint256 needed = price.fees + start.gas + START_GAS * gasPrice;
        if (needed > account.balance) revert BalanceTooLow(needed, account.balance);
        // The doubled base fee allows for a later rise. Today's budget must cover only today's price.
        gasPrice = Math.min(gasPrice, baseFee + Math.min(baseFee, 2 gwei) + LOWEST_TIP);
        needed = (phaseCount * RESULT_GAS + START_GAS) * gasPrice;
        start.estimate = needed + price.dayFees;
        start.mayOverdraw = _isQuiet(payer, initiator) && start.estimate <= _budgets[payer].perDay
            && start.running * RUNNING_UNIT + START_GAS * gasPrice <= _overdraftLeft(payer);
        if (!start.mayOverdraw) {
            if (needed > _budgetLeft(payer)) revert BudgetSpent(needed, _budgetLeft(payer));
            needed = account.running == 0 ? price.dayFees : (account.running + start.running) * RUNNING_UNIT;
            if (needed > _budgets[payer].perDay) revert TooManyRunning(_budgets[payer].perDay, needed);
        }
        // `_debit` enforces this for the lock. A schedule then also needs the start's gas.
        needed = price.fees + start.gas + START_GAS * gasPrice;
        if (needed > _debitable(payer)) revert BudgetSpent(needed, _debitable(payer));
    }

    /// @dev Returns true for a sponsored initiator that cannot have spent the budget itself. The sponsored contracts have
    /// equal shares, so all of them together stay near one budget. A share is at most half, so that an account's only
    /// schedule stops at the budget.
    function _isQuiet(address payer, address initiator) private view returns (bool) {
        if (payer == initiator) return false;
        Allowance storage allowance = _allowances[payer][initiator];
        Budget storage budget = _budgets[payer];
        uint256 share = budget.perDay / Math.max(budget.sponsored, 2);
        return allowance.isSponsored && _spentTodayBy(allowance) < share;
    }

    /// @dev Returns true for a renewal that an aggregator has sent. Consumers run in aggregators' transactions too, so the
    /// initiator's code must prove what it is, and its owner must not be the caller. A sponsored account names its caller
    /// afterwards (`VaultBalances._confirmRenewal`). Any other never does, so its owner must be unable to call.
    function _isRenewal(address initiator, bool isSponsored) private view returns (bool) {
        if (!RenewalAccounts.isGenuine(initiator, address(machine)) || _positionOf(tx.origin) == 0) return false;
        if (isSponsored) return true;
        address owner = RenewalAccounts.ownerOf(initiator);
        return owner == tx.origin || owner.code.length == 0;
    }

    function _perPhase(bytes32 workflowId, address initiator, bytes calldata payload, uint32 phaseCount)
        private
        view
        returns (uint256 perPhase)
    {
        if (phaseCount == 0) revert NoPhases();
        Terms storage terms = _current();
        address pricer = terms.pricer;
        if (pricer == address(0)) return terms.phaseFee;
        perPhase = IFeePricer(pricer).priceOf(workflowId, initiator, payload, phaseCount) / phaseCount;
        if (perPhase > type(uint64).max) revert PriceTooHigh(type(uint64).max, perPhase);
    }

    function _priceOf(Plan memory plan, uint256 perPhase, uint256 phaseCount) private view returns (Price memory) {
        Terms storage terms = _current();
        uint256 tickFee = terms.tickFee;
        uint256 secondFee = terms.secondFee;
        return Price(
            perPhase,
            perPhase * phaseCount + plan.ticks * tickFee + plan.duration * secondFee,
            perPhase * phaseCount + plan.dayTicks * tickFee + plan.dayDuration * secondFee
        );
    }

    /// @dev Tools also ask for the price of a workflow before they register it.
    function _planOf(bytes32 workflowId) private view returns (Plan memory plan) {
        plan = _plans[workflowId];
        if (plan.isKnown) return plan;
        (bool isRegistered,) = address(machine).staticcall(abi.encodeCall(machine.getWorkflow, (workflowId)));
        if (isRegistered) (plan,) = _measure(workflowId);
    }

    function _cachedPlan(bytes32 workflowId) private returns (Plan memory plan) {
        plan = _plans[workflowId];
        if (plan.isKnown) return plan;
        Stream[] memory streams;
        (plan, streams) = _measure(workflowId);
        _plans[workflowId] = plan;
        for (uint256 i = 0; i < streams.length; ++i) {
            streams[i].isOnly = plan.streams == 1;
            if (streams[i].interval != 0) _streams[workflowId][i] = streams[i];
        }
    }

    /// @dev A tick pays for a whole interval, so each timeout is rounded up to whole intervals.
    function _measure(bytes32 workflowId) private view returns (Plan memory plan, Stream[] memory streams) {
        Types.PhaseDefinition[] memory phases = machine.getWorkflowPhases(workflowId);
        Types.PhaseOptions[] memory options = machine.getWorkflowOptions(workflowId);
        plan.isKnown = true;
        streams = new Stream[](phases.length);
        for (uint256 i = 0; i < phases.length; ++i) {
            uint256 interval = StreamPlans.intervalOf(phases[i]);
            if (interval == 0) continue;
            streams[i] = Stream(uint32(interval), uint256(phases[i].timeout).toUint32(), false);
            uint256 ticks = Math.ceilDiv(phases[i].timeout, interval) * Math.max(options[i].maxAttempts, 1);
            ++plan.streams;
            plan.ticks += ticks.toUint56();
            plan.duration += (ticks * interval).toUint56();
            ticks = Math.min(ticks, Math.ceilDiv(1 days, interval));
            plan.dayTicks += uint40(ticks);
            plan.dayDuration += uint48(ticks * interval);
        }
    }
}
