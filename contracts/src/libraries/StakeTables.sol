// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {ICertificateVerifier, OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IWorkflowStateMachineErrors} from "../interfaces/IWorkflowStateMachine.sol";

/// @title Selects and validates the operator table for a phase
/// @notice The checks return an encoded error, or empty bytes on success. The caller decides whether to revert or to
/// fail only the phase.
library StakeTables {
    /// @dev The gas budget per call for reading tables' total stake: a quarter of the transaction gas cap (EIP-7825).
    /// The ECDSA verifier sums the whole table on each read, which takes 1.2 million gas for the largest table, and
    /// third parties can enlarge an operator set after a workflow is registered.
    uint256 private constant STAKE_LOOKUP_GAS_BUDGET = 4_000_000;

    /// @notice Caches the most recent total stake lookup within a call, and tracks the gas spent on such lookups.
    /// @param operatorSet The operator set's AVS and ID, and the table's reference timestamp, packed into one word.
    /// @param total The table's total stake, in the first stake weight type.
    /// @param gasUsed The gas spent on all lookups in this call.
    struct StakeCache {
        uint256 operatorSet;
        uint256 total;
        uint256 gasUsed;
    }

    /// @notice Returns the operator set's latest table, and an encoded error if the table is missing or has too little
    /// stake. Once the gas budget is used up, the stake check is skipped, so the caller must repeat it when a result is
    /// submitted.
    /// @param requiredStake The minimum stake in the first stake weight type. Zero stake is always insufficient.
    function latestTable(
        StakeCache memory stakeCache,
        ICertificateVerifier verifier,
        OperatorSet memory operatorSet,
        uint256 requiredStake
    ) internal view returns (uint32 referenceTimestamp, bytes memory errorData) {
        referenceTimestamp = verifier.latestReferenceTimestamp(operatorSet);
        if (referenceTimestamp == 0) {
            bytes4 missing = IWorkflowStateMachineErrors.TableMissing.selector;
            return (0, encodeError(missing, uint160(operatorSet.avs), operatorSet.id));
        }
        uint256 key = _keyOf(operatorSet, referenceTimestamp);
        if (key != stakeCache.operatorSet) {
            if (stakeCache.gasUsed >= STAKE_LOOKUP_GAS_BUDGET) return (referenceTimestamp, errorData);
            uint256 gasBefore = gasleft();
            stakeCache.total = _totalStake(verifier, operatorSet, referenceTimestamp);
            unchecked {
                stakeCache.gasUsed += gasBefore - gasleft();
            }
            stakeCache.operatorSet = key;
        }
        uint256 total = stakeCache.total;
        if (total == 0 || total < requiredStake) {
            errorData = encodeError(IWorkflowStateMachineErrors.RequiredStakeNotMet.selector, requiredStake, total);
        }
    }

    /// @notice Caches a total stake that the caller has read from the verifier. `latestTable` uses it only if that
    /// table is still the operator set's latest.
    function remember(
        StakeCache memory stakeCache,
        OperatorSet memory operatorSet,
        uint32 referenceTimestamp,
        uint256 total
    ) internal pure {
        stakeCache.operatorSet = _keyOf(operatorSet, referenceTimestamp);
        stakeCache.total = total;
    }

    /// @notice Returns the encoded TableStale error if the table expires before the deadline, and empty bytes
    /// otherwise.
    /// @param maxTableAge Applies if it is shorter than the verifier's staleness period. For both limits, 0 means no
    /// limit.
    function checkFresh(
        ICertificateVerifier verifier,
        OperatorSet memory operatorSet,
        uint32 referenceTimestamp,
        uint64 deadline,
        uint32 maxTableAge
    ) internal view returns (bytes memory errorData) {
        uint64 maxStaleness = verifier.maxOperatorTableStaleness(operatorSet);
        if (maxStaleness == 0 || (maxTableAge != 0 && maxTableAge < maxStaleness)) maxStaleness = maxTableAge;
        uint64 freshUntil = referenceTimestamp + maxStaleness;
        if (maxStaleness != 0 && deadline > freshUntil) {
            errorData = abi.encodeWithSelector(IWorkflowStateMachineErrors.TableStale.selector, deadline, freshUntil);
        }
    }

    function _keyOf(OperatorSet memory operatorSet, uint32 referenceTimestamp) private pure returns (uint256) {
        return uint256(uint160(operatorSet.avs)) << 64 | uint256(operatorSet.id) << 32 | referenceTimestamp;
    }

    /// @dev Returns a table's total stake, or zero if the ECDSA verifier reverts because the table is empty or its
    /// weights overflow. A revert without data may be an out-of-gas error caused by the caller, so it is propagated
    /// instead of being treated as zero stake.
    function _totalStake(ICertificateVerifier verifier, OperatorSet memory operatorSet, uint32 referenceTimestamp)
        private
        view
        returns (uint256 total)
    {
        try verifier.getTotalStakeWeights(operatorSet, referenceTimestamp) returns (uint256[] memory totals) {
            if (totals.length != 0) total = totals[0];
        } catch (bytes memory reason) {
            if (reason.length == 0) revert();
        }
    }

    /// @notice Encodes an error with two word-sized arguments. Sharing this function keeps WorkflowRegistry below the
    /// contract size limit.
    function encodeError(bytes4 selector, uint256 first, uint256 second) internal pure returns (bytes memory) {
        return abi.encodeWithSelector(selector, first, second);
    }

    /// @notice Reverts with the given encoded error, unless it is empty.
    function revertIfError(bytes memory errorData) internal pure {
        if (errorData.length == 0) return;
        assembly ("memory-safe") {
            revert(add(errorData, 0x20), mload(errorData))
        }
    }
}
