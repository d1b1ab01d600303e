// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {ICertificateVerifier, OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IWorkflowStateMachineErrors as Errors} from "../interfaces/IWorkflowStateMachine.sol";

/// @title The quorum rule shared by all contracts that verify certificates
/// @notice EigenLayer's verifier checks the signature and returns the signed stake. That stake is a quorum if it
/// reaches the threshold for every stake weight type, the operator table holds a minimum stake, and the table has not
/// expired.
library Quorum {
    /// @notice The certificate's operator table has expired, so its stake may no longer be slashable. Use a certificate
    /// under a newer table.
    error TableExpired(uint32 referenceTimestamp, uint256 validUntil);
    /// @notice The maximum table age is out of range. Use 1 to `maximum` seconds.
    error TableAgeOutOfRange(uint32 maximum, uint32 actual);
    /// @notice The minimum stake is zero, which would let one wei form a quorum. Choose a minimum that exceeds the
    /// value at risk.
    error NoMinimumStake();

    uint256 internal constant BASIS_POINTS = 10_000;
    /// @dev The upper bound for a table's age. An operator that exits right after a table was computed stays slashable
    /// for EigenLayer's deallocation delay of 100,800 blocks, at least 14 days, which leaves one day to slash. An
    /// operator that queued its exit earlier is excluded from the table only within the table calculator's
    /// LOOKAHEAD_BLOCKS, so that lookahead must cover the table's age.
    uint32 internal constant MAX_TABLE_AGE = 13 days;
    /// @dev The default maximum table age. Mainnet tables are published weekly, so this allows three days for a late
    /// table and leaves four days to slash.
    uint32 internal constant DEFAULT_TABLE_AGE = 10 days;

    /// @notice The limits that an operator table must satisfy.
    /// @param minStake The minimum total stake, in the first stake weight type.
    /// @param maxTableAge The number of seconds after its reference timestamp for which the table is accepted.
    struct Limits {
        uint256 minStake;
        uint32 maxTableAge;
    }

    /// @notice The outcome of comparing signed stake with a threshold.
    enum Tally {
        MET,
        COLUMNS_MISMATCH,
        NO_STAKE_SIGNED,
        BELOW_THRESHOLD
    }

    /// @notice Reverts unless the signed stake is a quorum of an unexpired table that holds the minimum stake.
    /// @param signed The signed stake for each stake weight type, as returned by `verifyCertificate`.
    /// @param totals The table's total stake for each stake weight type, as returned by `getTotalStakeWeights`.
    /// @param threshold The required share of stake, in basis points.
    function enforce(
        uint256[] memory signed,
        uint256[] memory totals,
        uint16 threshold,
        uint32 referenceTimestamp,
        Limits memory limits
    ) internal view {
        requireUnexpired(referenceTimestamp, limits.maxTableAge);
        requireStake(signed, totals, threshold, limits.minStake);
    }

    /// @notice Applies the stake checks of `enforce` without the expiry check, for callers that have already bounded
    /// the table's age.
    function requireStake(uint256[] memory signed, uint256[] memory totals, uint16 threshold, uint256 minStake)
        internal
        pure
    {
        (Tally outcome, uint256 column) = tally(signed, totals, threshold);
        if (outcome != Tally.MET) {
            if (outcome == Tally.COLUMNS_MISMATCH) revert Errors.WeightColumnsMismatch(totals.length, signed.length);
            if (outcome == Tally.NO_STAKE_SIGNED) revert Errors.NoStakeSigned();
            revert Errors.ThresholdNotMet(column, signed[column], totals[column], threshold);
        }
        requireMinStake(totals[0], minStake);
    }

    /// @notice Reverts if `total`, the table's stake in the first stake weight type, is below the minimum.
    function requireMinStake(uint256 total, uint256 minStake) internal pure {
        if (total < minStake) revert Errors.RequiredStakeNotMet(minStake, total);
    }

    /// @notice Reverts if the table is older than `maxTableAge` seconds.
    function requireUnexpired(uint32 referenceTimestamp, uint32 maxTableAge) internal view {
        uint256 validUntil = uint256(referenceTimestamp) + maxTableAge;
        if (block.timestamp > validUntil) revert TableExpired(referenceTimestamp, validUntil);
    }

    /// @notice Compares the signed stake with the threshold exactly, whereas the verifiers' own comparison rounds down.
    /// Even a threshold of 0 requires positive stake in the first stake weight type.
    /// @return outcome MET, or the first check that fails.
    /// @return column The first stake weight type below the threshold, if the outcome is BELOW_THRESHOLD.
    function tally(uint256[] memory signed, uint256[] memory totals, uint16 threshold)
        internal
        pure
        returns (Tally outcome, uint256 column)
    {
        if (signed.length == 0 || signed.length != totals.length) return (Tally.COLUMNS_MISMATCH, 0);
        if (signed[0] == 0) return (Tally.NO_STAKE_SIGNED, 0);
        for (; column < signed.length; ++column) {
            if (signed[column] * BASIS_POINTS < threshold * totals[column]) return (Tally.BELOW_THRESHOLD, column);
        }
        return (Tally.MET, 0);
    }

    /// @notice Reverts if the minimum stake is zero or the maximum table age is out of range. Intended for
    /// constructors.
    function validate(Limits memory limits) internal pure {
        if (limits.minStake == 0) revert NoMinimumStake();
        if (limits.maxTableAge == 0 || limits.maxTableAge > MAX_TABLE_AGE) {
            revert TableAgeOutOfRange(MAX_TABLE_AGE, limits.maxTableAge);
        }
    }

    /// @notice Returns the default limits: half of the stake in the operator set's latest table, rounded up, and
    /// DEFAULT_TABLE_AGE. Reverts if the set has no table on this chain (TableMissing) or no stake (NoMinimumStake).
    function defaultLimits(ICertificateVerifier verifier, OperatorSet memory operatorSet)
        internal
        view
        returns (Limits memory)
    {
        uint32 latest = verifier.latestReferenceTimestamp(operatorSet);
        if (latest == 0) revert Errors.TableMissing(operatorSet.avs, operatorSet.id);
        uint256[] memory totals = verifier.getTotalStakeWeights(operatorSet, latest);
        if (totals.length == 0 || totals[0] == 0) revert NoMinimumStake();
        return Limits(totals[0] - totals[0] / 2, DEFAULT_TABLE_AGE);
    }
}
