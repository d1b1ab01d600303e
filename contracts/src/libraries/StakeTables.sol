// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ICertificateVerifier, OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IWorkflowStateMachineErrors} from "../interfaces/IWorkflowStateMachine.sol";

/// @title Which table of an operator set a phase can be decided by
/// @notice What is wrong comes back as an encoded error, empty if nothing is: the caller reverts with it, or goes on.
library StakeTables {
    /// @dev Once a call has spent so much on weighing tables, it weighs no other: a quarter of what a transaction may execute
    ///      (EIP-7825). The ECDSA verifier adds up the whole table each time, which takes 1.2 million gas for the largest one,
    ///      and strangers may join an operator set after a workflow was registered.
    uint256 private constant MOST_WEIGHING_GAS = 4_000_000;

    /// @notice The operator set whose table a call weighed last, and the gas that weighing has taken.
    /// @param operatorSet Its AVS and number, as one word.
    /// @param total The table's first weight column.
    /// @param gasUsed For all tables of this call.
    struct Weighing {
        uint256 operatorSet;
        uint256 total;
        uint256 gasUsed;
    }

    /// @notice The set's newest table, if it holds stake enough. After MOST_WEIGHING_GAS it is not weighed: `requiredStake` has
    ///         to be compared when a result comes.
    /// @param requiredStake Of the first weight column; none at all is never enough.
    function newest(
        Weighing memory weighing,
        ICertificateVerifier verifier,
        OperatorSet memory operatorSet,
        uint256 requiredStake
    ) internal view returns (uint32 referenceTimestamp, bytes memory refusal) {
        referenceTimestamp = verifier.latestReferenceTimestamp(operatorSet);
        if (referenceTimestamp == 0) {
            bytes4 missing = IWorkflowStateMachineErrors.TableMissing.selector;
            return (0, errorOf(missing, uint160(operatorSet.avs), operatorSet.id));
        }
        uint256 key = uint256(uint160(operatorSet.avs)) << 32 | operatorSet.id;
        if (key != weighing.operatorSet) {
            if (weighing.gasUsed >= MOST_WEIGHING_GAS) return (referenceTimestamp, refusal);
            uint256 gasBefore = gasleft();
            weighing.total = _stakeIn(verifier, operatorSet, referenceTimestamp);
            unchecked {
                weighing.gasUsed += gasBefore - gasleft();
            }
            weighing.operatorSet = key;
        }
        uint256 total = weighing.total;
        if (total == 0 || total < requiredStake) {
            refusal = errorOf(IWorkflowStateMachineErrors.RequiredStakeNotMet.selector, requiredStake, total);
        }
    }

    /// @notice Whether the table may still be used at the deadline.
    /// @param maxTableAge Applies where it is shorter than the verifier's staleness period. For both, 0 means no limit.
    function checkFresh(
        ICertificateVerifier verifier,
        OperatorSet memory operatorSet,
        uint32 referenceTimestamp,
        uint64 deadline,
        uint32 maxTableAge
    ) internal view returns (bytes memory refusal) {
        uint64 maxStaleness = verifier.maxOperatorTableStaleness(operatorSet);
        if (maxStaleness == 0 || (maxTableAge != 0 && maxTableAge < maxStaleness)) maxStaleness = maxTableAge;
        uint64 freshUntil = referenceTimestamp + maxStaleness;
        if (maxStaleness != 0 && deadline > freshUntil) {
            refusal = abi.encodeWithSelector(IWorkflowStateMachineErrors.TableStale.selector, deadline, freshUntil);
        }
    }

    /// @dev A table is its AVS's own, and may be one that the ECDSA verifier can't add up: nobody is in it, or the weights
    ///      exceed a word. That table holds nothing; who asked for it goes on. A call that was given too little gas ends
    ///      without a reason, and so does this one: it must not pass for an answer.
    function _stakeIn(ICertificateVerifier verifier, OperatorSet memory operatorSet, uint32 referenceTimestamp)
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

    /// @notice Encodes an error that has two words. One function for all of them keeps WorkflowRegistry below its size limit.
    function errorOf(bytes4 selector, uint256 first, uint256 second) internal pure returns (bytes memory) {
        return abi.encodeWithSelector(selector, first, second);
    }

    /// @notice Reverts with an error that came back, if one did.
    function demandNone(bytes memory refusal) internal pure {
        if (refusal.length == 0) return;
        assembly ("memory-safe") {
            revert(add(refusal, 0x20), mload(refusal))
        }
    }
}
