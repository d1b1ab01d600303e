// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ICertificateVerifier, OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IWorkflowStateMachineErrors as Errors} from "../interfaces/IWorkflowStateMachine.sol";

/// @title The quorum rule of every contract that verifies a certificate
/// @notice EigenLayer's verifier checks the signature and returns the stake that signed. That stake is a quorum if it reaches the
///         threshold in every weight column, the operator table holds a minimum stake, and the table has not expired.
library Quorum {
    /// @notice The certificate's operator table has expired, so its stake may no longer be slashable: use a certificate
    ///         under a newer table.
    error TableExpired(uint32 referenceTimestamp, uint256 validUntil);
    /// @notice The maximum table age is out of range: choose 1 to `maximum` seconds.
    error TableAgeOutOfRange(uint32 maximum, uint32 actual);
    /// @notice A minimum stake of zero lets one wei form a quorum: choose a minimum that exceeds the value at risk.
    error NoMinimumStake();

    uint256 internal constant BASIS_POINTS = 10_000;
    /// @dev An operator that leaves right after a table was computed stays slashable for EigenLayer's deallocation delay of
    ///      100,800 blocks, which is at least 14 days. This leaves one day to slash. One that queued its exit earlier is left out of
    ///      the table only as far as the table calculator looks ahead (LOOKAHEAD_BLOCKS), which must cover the table's age.
    uint32 internal constant MAX_TABLE_AGE = 13 days;
    /// @dev Mainnet tables are published weekly. This leaves three days for a late table and four days to slash.
    uint32 internal constant DEFAULT_TABLE_AGE = 10 days;

    /// @notice The conditions under which an operator table counts.
    /// @param minStake The minimum total of the table's first weight column.
    /// @param maxTableAge Seconds after its reference timestamp for which the table counts, by `block.timestamp`.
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
    /// @param signed The stake that signed, per weight column, as `verifyCertificate` returns it.
    /// @param totals The table's stake, per weight column, as `getTotalStakeWeights` returns it.
    /// @param threshold In basis points.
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

    /// @notice The stake conditions of `enforce`, for a caller that has already bounded the table's age.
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

    /// @notice Reverts if `total`, the table's first weight column, is below the minimum.
    function requireMinStake(uint256 total, uint256 minStake) internal pure {
        if (total < minStake) revert Errors.RequiredStakeNotMet(minStake, total);
    }

    /// @notice Reverts if the table is older than `maxTableAge` seconds.
    function requireUnexpired(uint32 referenceTimestamp, uint32 maxTableAge) internal view {
        uint256 validUntil = uint256(referenceTimestamp) + maxTableAge;
        if (block.timestamp > validUntil) revert TableExpired(referenceTimestamp, validUntil);
    }

    /// @notice Compares signed stake with the threshold exactly; the verifiers' own comparison rounds down. Even a threshold of 0
    ///         requires some stake in the first column.
    /// @return outcome MET, or the first condition that fails.
    /// @return column The first column below the threshold, if the outcome is BELOW_THRESHOLD.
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

    /// @notice Reverts if the limits would protect nothing. For constructors.
    function validate(Limits memory limits) internal pure {
        if (limits.minStake == 0) revert NoMinimumStake();
        if (limits.maxTableAge == 0 || limits.maxTableAge > MAX_TABLE_AGE) {
            revert TableAgeOutOfRange(MAX_TABLE_AGE, limits.maxTableAge);
        }
    }

    /// @notice Half of the stake in the operator set's latest table, rounded up, and DEFAULT_TABLE_AGE. For constructors that take
    ///         no limits. Reverts if the set has no table on this chain (TableMissing), or no stake (NoMinimumStake).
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
