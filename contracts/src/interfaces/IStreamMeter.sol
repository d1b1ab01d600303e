// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IBN254CertificateVerifierTypes} from "./IBN254CertificateVerifier.sol";

/// @title The functions that StreamFeeVault adds to IFeeVault
interface IStreamFeeVault {
    /// @notice Only the vault's StreamMeter may call this function. Call the meter instead.
    error OnlyMeter(address expected, address actual);

    /// @notice Credits an account from an execution's stream deposit.
    /// Requirements: the caller is the meter (OnlyMeter); the deposit covers the amount.
    function payFromDeposit(bytes32 executionId, address account, uint256 amount) external;

    /// @notice Returns the part of an execution's stream deposit that has not been credited to anyone.
    /// @return amount The remaining deposit.
    /// @return endedAt The timestamp at which the execution ended, or 0 while it runs.
    function depositOf(bytes32 executionId) external view returns (uint256 amount, uint256 endedAt);

    /// @notice Returns the StreamMeter that prices streams and divides their deposits.
    function meter() external view returns (address);
}

/// @title Charges streams by tick and by time, and pays operators for the ticks that they signed
/// @notice An execution with a stream prepays the stream's whole duration into the fee vault. Aggregators then settle
/// it in periods. The count of certified ticks, which a quorum signs with every value, determines the charge. Each
/// operator earns its share of the table's stake for every tick that it did not miss. Aggregators report the missed
/// ticks, and the lowest report counts. A missed tick's share returns to the payer, so no operator gains from another's
/// absence. The meter holds no funds.
interface IStreamMeter {
    // ── Types ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice The price of streams in one token. Amounts are in the token's smallest unit.
    /// @param perSecond The price of one second of one stream. A tick costs one interval at this price, plus the tick
    /// fee. If both are zero, streams are not charged.
    /// @param gasAllowance The maximum gas reimbursement for one call of `settle`, `correct` or `close`.
    /// @param period The seconds that one settlement covers at least, except at the stream's end, for a stream that
    /// ticks each second. A period of a slower stream lasts until its ticks cost as much.
    /// @param window The seconds after an execution's end that aggregators have to settle and correct.
    struct Rate {
        uint96 perSecond;
        uint96 gasAllowance;
        uint32 period;
        uint32 window;
    }

    /// @notice The account of all streams of one execution.
    /// @param vault The vault that holds the deposit, or zero if the execution paid for no stream.
    /// @param closed True once the unused part of the deposit has been refunded.
    /// @param gasLeft The part of the deposit that remains for gas reimbursements.
    /// @param reserved The part of the deposit that is settled but not yet claimed.
    /// @param rate The rate when the execution started. It applies until the bill is closed.
    struct Bill {
        address vault;
        uint32 scheduleId;
        bool closed;
        uint128 gasLeft;
        uint128 reserved;
        Rate rate;
    }

    /// @notice Identifies one attempt of a stream phase.
    struct StreamId {
        bytes32 executionId;
        uint32 phaseIndex;
        uint32 attempt;
    }

    /// @notice The settled part of a stream. All fields are zero before the first settlement.
    /// @param operators The number of operators in the stream's table.
    /// @param lastTick The tick with which the latest period ended.
    /// @param count The signed count of certified values at `lastTick`.
    /// @param ticks The number of ticks charged so far.
    /// @param perTick The amount per tick that the operators share, after the protocol's share.
    struct Progress {
        uint32 referenceTimestamp;
        uint32 operators;
        uint32 interval;
        uint32 lastTick;
        uint32 count;
        uint32 ticks;
        uint128 perTick;
    }

    /// @notice A certified tick.
    /// @param value The signed bytes: a tag of 2, 3 or 4, the time as a uint64, the count as a uint32, and the rest.
    /// @param certificate The operators' ABI-encoded certificate.
    struct SignedTick {
        uint32 tick;
        uint32 round;
        bytes value;
        bytes certificate;
    }

    /// @notice The number of a period's ticks that the operator at a table index did not sign.
    struct Absence {
        uint16 operatorIndex;
        uint32 ticks;
    }

    /// @notice One settled period. The meter stores only its hash.
    /// @param ticks The number of ticks charged for the period.
    /// @param absences The operators that missed ticks, in strictly ascending order of index.
    struct Period {
        uint32 firstTick;
        uint32 lastTick;
        uint32 ticks;
        address settler;
        Absence[] absences;
    }

    // ── Events ───────────────────────────────────────────────────────────────────────────────────────

    event RateSet(address indexed token, Rate rate);
    /// @notice Emitted after each `RateSet`.
    event TickFeeSet(address indexed token, uint96 tickFee);
    event BillOpened(bytes32 indexed executionId, address indexed vault, uint256 deposit);
    /// @notice Emitted when a period is settled, and again after each correction.
    event PeriodReported(bytes32 indexed executionId, uint32 indexed phaseIndex, uint32 attempt, Period period);
    /// @notice Emitted when an operator's share of a stream is credited.
    /// @param returned The amount for the operator's missed ticks, which is credited to the payer.
    event StreamShareClaimed(
        bytes32 indexed executionId, uint32 indexed phaseIndex, address operator, uint256 earned, uint256 returned
    );
    event BillClosed(bytes32 indexed executionId, address indexed payer, uint256 refund);

    // ── Errors ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice The period or the window is out of range. Use a period of at least 1 second, and a window from 1 minute
    /// to 7 days.
    error RateOutOfRange(uint32 period, uint32 window);
    /// @notice Only the state machine's current fee vault may open a bill. Start an execution instead.
    error OnlyVault(address expected, address actual);
    /// @notice The caller is not on the state machine's list of aggregators. Wait for an aggregator to settle.
    error OnlyAggregators(address caller);
    /// @notice The execution paid for no stream, or its bill is closed. There is nothing left to settle or refund.
    error NoOpenBill(bytes32 executionId);
    /// @notice The phase is not a stream, or this attempt is not its latest. Pass a stream's current attempt.
    error NotACurrentStream(uint32 phaseIndex, uint32 attempt);
    /// @notice The value is not a stream value, or the certificate does not sign it under the phase's operator table.
    /// Pass a tick as the operators signed it.
    error TickNotCertified(uint32 tick);
    /// @notice The tick's count has been charged already. Settle with a later tick.
    error NoNewTicks(uint32 charged);
    /// @notice The period is too short. Settle with a later tick, or when the stream ends.
    error PeriodTooShort(uint256 minimum, uint256 actual);
    /// @notice This aggregator has already corrected or settled the period, or settled the stream's end. Leave it to
    /// another aggregator.
    error AlreadyReportedBy(address aggregator);
    /// @notice The period differs from the meter's record, because another aggregator was faster. Read it again.
    error OtherPeriod(uint32 tick);
    /// @notice The correction does not lower any count. Pass one count for each absence, with at least one lower.
    error NothingCorrected();
    /// @notice An operator index is repeated, out of order or outside the table. List table indices in ascending order.
    error InvalidAbsence(uint16 operatorIndex);
    /// @notice The bill cannot be closed until the execution has ended and the window has passed. Try again at
    /// `closesAt`, which is 0 while the execution runs.
    error BillNotDue(uint256 closesAt);
    /// @notice The operator has no settled ticks that are not yet credited. Wait for the next settlement.
    error NothingToClaim(uint16 operatorIndex);

    // ── Fee manager and vault ────────────────────────────────────────────────────────────────────────

    /// @notice Sets the rate, without a tick fee, for executions that start while the vault's fee schedule uses this
    /// token.
    /// Requirements: the caller has FEE_MANAGER_ROLE on the state machine (AccessControlUnauthorizedAccount); the period
    /// and the window are in range (RateOutOfRange).
    /// @param token The ERC-20 token, or zero for ether.
    function setRate(address token, Rate calldata rate) external;

    /// @notice Sets the rate and the tick fee for executions that start while the vault's fee schedule uses this token.
    /// The requirements are those of `setRate`.
    /// @param tickFee The price of one certified tick, whatever the stream's interval.
    function setRateWithTickFee(address token, Rate calldata rate, uint96 tickFee) external;

    /// @notice Opens an execution's bill, and returns the deposit that the vault must collect. Without a stream or a
    /// rate, there is no bill and the deposit is zero.
    /// Requirements: the caller is the state machine's fee vault (OnlyVault).
    function open(bytes32 executionId, bytes32 workflowId, address token, uint32 scheduleId)
        external
        returns (uint256 deposit);

    // ── Aggregators ──────────────────────────────────────────────────────────────────────────────────

    /// @notice Charges the ticks that were certified since the previous period, and reimburses the caller's gas.
    /// Requirements: the caller is a listed aggregator (OnlyAggregators); the bill is open (NoOpenBill); the attempt is
    /// a stream's latest (NotACurrentStream); a quorum signed the tick (TickNotCertified); its count has changed
    /// (NoNewTicks); the period starts at `firstTick` (OtherPeriod); the absences are sorted and within the table
    /// (InvalidAbsence); the period has its full length (PeriodTooShort), except that each aggregator may settle once
    /// at the stream's end (AlreadyReportedBy).
    /// @param firstTick The tick after the previous period, from which the caller counted the absences.
    /// @param absences The ticks that operators missed. A count above the period's ticks is lowered to that number.
    function settle(StreamId calldata id, uint32 firstTick, SignedTick calldata signed, Absence[] calldata absences)
        external;

    /// @notice Lowers the missed ticks of a settled period, and reimburses the caller's gas.
    /// Requirements: the caller is a listed aggregator (OnlyAggregators) that has not reported on this period
    /// (AlreadyReportedBy); the bill is open (NoOpenBill); the period is as recorded (OtherPeriod); at least one count
    /// is lower (NothingCorrected).
    /// @param missed The caller's count for each of the period's absences. Higher counts are ignored.
    function correct(StreamId calldata id, Period calldata period, uint32[] calldata missed) external;

    // ── Anyone ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice Credits the payer with the part of the deposit that was not charged. A listed aggregator's gas is
    /// reimbursed.
    /// Requirements: the bill is open (NoOpenBill); the window after the execution's end has passed (BillNotDue).
    function close(bytes32 executionId) external returns (uint256 refund);

    /// @notice Credits an operator with its share of the ticks settled so far. Once the bill is closed, also credits
    /// the payer with the share of the ticks that the operator missed.
    /// Requirements: there is something to credit (NothingToClaim); the entry is in the stream's operator table
    /// (InvalidOperatorProof); its key is registered (UnknownSigningKey).
    /// @param info The operator's entry in a BN254 table. Ignored for ECDSA tables, like `proof`.
    /// @param proof The concatenated sibling hashes, from the leaf up.
    function claim(
        StreamId calldata id,
        uint16 operatorIndex,
        IBN254CertificateVerifierTypes.BN254OperatorInfo calldata info,
        bytes calldata proof
    ) external returns (uint256 earned, uint256 returned);

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Returns the deposit for an execution that starts now: the price of all attempts of its streams, and the
    /// gas allowance for settling them. The deposit for an unregistered workflow is zero.
    function quote(bytes32 workflowId, address token) external view returns (uint256 deposit);

    /// @notice Returns the current rate in a token.
    function rateOf(address token) external view returns (Rate memory);

    /// @notice Returns the current tick fee in a token.
    function tickFeeOf(address token) external view returns (uint96);

    /// @notice Returns the tick fee when an execution started. It applies until the bill is closed.
    function billedTickFee(bytes32 executionId) external view returns (uint96);

    /// @notice Returns an execution's bill. All fields are zero if the execution paid for no stream.
    function billOf(bytes32 executionId) external view returns (Bill memory);

    /// @notice Returns the settled part of a stream.
    function progressOf(StreamId calldata id) external view returns (Progress memory);

    /// @notice Returns how many of a stream's charged ticks an operator missed, and how many have been credited to the
    /// operator or, after the bill was closed, to the payer.
    function ticksOf(StreamId calldata id, uint16 operatorIndex) external view returns (uint32 missed, uint32 claimed);
}
