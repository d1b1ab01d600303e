// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IBN254CertificateVerifierTypes} from "./IBN254CertificateVerifier.sol";
import {IFeeVaultErrors, IFeeVaultEvents} from "./IFeeVault.sol";
import {IWorkflowStateMachineTypes} from "./IWorkflowStateMachine.sol";

/// @title The functions with which a contract starts executions at its sponsor's expense
interface ISponsoredStarts {
    /// @notice Lets the payer's balance pay for the caller's next start in this transaction, if that start sends no
    /// ether.
    /// @return isSponsored False, and the call has no effect, unless the payer sponsors the caller.
    function chargeTo(address payer) external returns (bool isSponsored);

    /// @notice Pays a recipient from the payer's balance.
    /// Requirements: the payer's balance (BalanceTooLow) and the caller's allowance (BudgetSpent) cover the amount.
    function pay(address payer, address recipient, uint256 amount) external;
}

/// @title Types, events and errors of AtCostVault
interface IAtCostVault is IFeeVaultEvents, IFeeVaultErrors {
    // ── Types ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice The prices of work, in wei. An execution keeps the terms under which it started.
    /// @param phaseFee The fee for each completed phase.
    /// @param tickFee The fee for each certified tick of a stream.
    /// @param secondFee The further fee for each second of a certified tick's interval.
    /// @param maxGasPrice The highest gas price that payers are charged.
    /// @param protocolBps The AVS's share of the fees, in basis points.
    /// @param window The seconds in which a stream's ticks can be recounted.
    /// @param pricer An IFeePricer that replaces `phaseFee`, or zero.
    /// @param gasDeposit What an initiator without a balance sends for the gas of each phase. The unused part returns.
    /// @param workflowFee The fee for registering a workflow, which goes to the AVS.
    struct Terms {
        uint64 phaseFee;
        uint56 tickFee;
        uint48 secondFee;
        uint48 maxGasPrice;
        uint16 protocolBps;
        uint24 window;
        address pricer;
        uint64 gasDeposit;
        address protocolRecipient;
        uint96 workflowFee;
    }

    /// @notice An operator table. The hash of its ABI encoding identifies its pool.
    struct Table {
        address avs;
        uint32 operatorSetId;
        uint32 referenceTimestamp;
        IWorkflowStateMachineTypes.CurveType curve;
    }

    /// @notice What one operator table has earned, and is not yet paid.
    /// @param heldUntilHour The hour since the Unix epoch from which no recount can take fees back.
    /// @param sinceDay The day of the first earnings, since the Unix epoch.
    struct Pool {
        uint72 operators;
        uint72 aggregators;
        uint72 protocol;
        uint24 heldUntilHour;
        uint16 sinceDay;
    }

    /// @notice The operators whom one call of `payOut` pays: up to 64, from a multiple of 64.
    /// @param first The table index of the first operator.
    /// @param infos Their entries in a BN254 table. Empty for an ECDSA table, which its verifier stores.
    /// @param proof The Merkle siblings above the page's subtree, concatenated. Empty for a table of one page.
    /// @param missedBps The part of its work that each operator missed, or an empty list if none missed any.
    struct Page {
        uint32 first;
        IBN254CertificateVerifierTypes.BN254OperatorInfo[] infos;
        bytes proof;
        uint16[] missedBps;
    }

    /// @notice An operator from whose `share` the part `missedBps` is withheld.
    struct Absence {
        uint32 operatorIndex;
        address operator;
        uint72 share;
        uint16 missedBps;
    }

    /// @notice The absences that an aggregator reported with a payout. Others can lower them before `until`.
    struct AbsenceReport {
        bytes32 pool;
        uint16 sinceDay;
        uint32 until;
        address reporter;
        Absence[] absences;
    }

    // ── Events ───────────────────────────────────────────────────────────────────────────────────────

    event TermsSet(uint16 indexed termsId, Terms terms);
    event BudgetSet(address indexed account, uint256 perDay);
    /// @notice Emitted when an account lets a contract spend its balance within its budget. `SpenderAllowed` ends that.
    event Sponsored(address indexed account, address indexed spender);
    /// @notice Emitted when an execution starts. `amount` is locked until it ends.
    event Locked(bytes32 indexed executionId, address indexed payer, uint256 amount);
    /// @notice Emitted when a phase's result is paid for.
    /// @param fees The phase fee and the ticks, which go into the pool.
    /// @param gas The wei that the result's sender got.
    /// @param margin The wei for the aggregators as a group.
    event ResultPaid(
        bytes32 indexed executionId, uint32 phaseIndex, bytes32 indexed pool, uint256 fees, uint256 gas, uint256 margin
    );
    /// @notice Emitted with `ResultPaid` if a BN254 certificate has non-signers.
    event PhaseMissed(bytes32 indexed executionId, uint32 phaseIndex, bytes32 indexed pool, uint32[] operatorIndices);
    /// @notice Emitted when the sender of a timeout, a recount or a refund is reimbursed.
    event GasPaid(bytes32 indexed executionId, address indexed sender, uint256 amount);
    /// @notice Emitted when part of a fee is paid from forfeited shares instead of by the payer.
    event Rebated(bytes32 indexed executionId, uint256 amount);
    /// @notice Emitted with a refund if a recount took back fees that forfeited shares had paid. They pay fees again.
    event RebateReturned(bytes32 indexed executionId, uint256 amount);
    /// @notice Emitted when a stream's charge changes to `ticks` ticks.
    /// @param change The wei that went into the pool. It is negative if they came out.
    event Recounted(bytes32 indexed executionId, uint32 phaseIndex, uint32 attempt, uint32 ticks, int256 change);
    /// @notice Emitted when an execution that has ended needs a call of `refund`, from the time `dueAt`.
    event RefundPending(bytes32 indexed executionId, uint32 dueAt);
    /// @notice Emitted when an empty pool gets earnings.
    event PoolOpened(bytes32 indexed pool, Table table);
    /// @notice Emitted when a pool's earnings are set aside for a payout. Later earnings belong to the next payout.
    event PoolSealed(bytes32 indexed pool, Pool earnings);
    /// @notice Emitted when a payout's last page is paid.
    event PoolPaid(bytes32 indexed pool, uint16 sinceDay);
    /// @notice Emitted for each recipient of a payout or a correction.
    event SharePaid(bytes32 indexed pool, address indexed account, uint256 amount);
    event AbsencesReported(bytes32 indexed pool, bytes32 indexed reportId, AbsenceReport report);
    event AbsencesCorrected(bytes32 indexed reportId, address indexed aggregator, uint256 released);
    event SharesForfeited(bytes32 indexed reportId, uint256 amount);

    // ── Errors ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice The terms are not usable. Set a gas deposit, a maximum gas price, and a window from 1 minute to 7 days.
    error TermsOutOfRange();
    /// @notice The payer's balance in the fee vault is too low. Add to it with `hourglass fees deposit`.
    error BalanceTooLow(uint256 needed, uint256 actual);
    /// @notice The rest of the payer's daily budget is too low, or today's locks and costs would exceed three budgets.
    /// Wait until the next UTC day, or raise the budget.
    error BudgetSpent(uint256 needed, uint256 left);
    /// @notice The payer's running executions could together cost more in a day than its budget. Wait until one ends, or
    /// raise the budget.
    error TooManyRunning(uint256 budget, uint256 wanted);
    /// @notice Only a listed aggregator may send this call now. Wait for an aggregator to send it.
    error NotAnAggregator(address caller);
    /// @notice The phase is not a stream, or this attempt has not started or is still ticking. Recount it once it has
    /// ended.
    error StreamNotOver(uint32 phaseIndex, uint32 attempt);
    /// @notice The ticks do not change the stream's charge of `charged` ticks, or the time for that has passed. Nothing
    /// is left to do.
    error NothingToRecount(uint256 charged);
    /// @notice The ticks are not in ascending order, or there are more than 8. Pass the last tick, and those on both
    /// sides of each restart of the count.
    error TicksOutOfOrder();
    /// @notice The execution's refund is not due before `dueAt`. Zero means that none is pending.
    error RefundNotDue(uint256 dueAt);
    /// @notice The pool cannot be sealed or paid before `dueAt`. Zero means that it has nothing for this call.
    error PayoutNotDue(uint256 dueAt);
    /// @notice The payout's gas would take more than half of what the operators and the AVS have earned. Wait for more
    /// earnings or cheaper gas.
    error PoolTooSmall(uint256 pool, uint256 gasCost);
    /// @notice The page is not the table's next, or its entries, proof or absences do not match it. Send the page that
    /// starts at `first`.
    error OtherPage(uint32 first);
    /// @notice Too little gas is left to pay the next recipient. Send the call with a higher gas limit.
    error TooLittleGasForPayout(uint256 expected, uint256 actual);
    /// @notice No such report of absences is open for this call. Correct a report before its time, and forfeit it after.
    error ReportNotOpen(bytes32 reportId);
    /// @notice The correction lowers no absence. Pass one number for each absence, of which at least one is lower.
    error NothingReleased();
}
