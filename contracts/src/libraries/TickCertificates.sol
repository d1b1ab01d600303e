// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {ICertificateVerifier, OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IStreamMeter} from "../interfaces/IStreamMeter.sol";
import {IWorkflowStateMachine, IWorkflowStateMachineTypes as Types} from "../interfaces/IWorkflowStateMachine.sol";
import {Certificates} from "./Certificates.sol";
import {PhaseDigests} from "./PhaseDigests.sol";
import {Quorum} from "./Quorum.sol";

/// @title Verifies a stream's tick on the source chain, against the state machine's record of the phase
/// @dev Unlike StreamProofs, this library knows the phase's pinned table and inputs, so it also serves streams that
/// have dependencies.
library TickCertificates {
    /// @dev All stream values start with a tag, a uint64 time and a uint32 count.
    uint8 private constant FIRST_STREAM_TAG = 2;
    uint8 private constant LAST_STREAM_TAG = 4;
    uint256 private constant COUNT_START = 9;
    uint256 private constant COUNT_END = 13;

    /// @notice Returns the count of certified values that a tick signs. Reverts unless a quorum signed the tick.
    function certifiedCount(
        IWorkflowStateMachine machine,
        IStreamMeter.StreamId calldata id,
        Types.PhaseView memory phase,
        IStreamMeter.SignedTick calldata signed
    ) internal returns (uint32) {
        uint8 tag = signed.value.length < COUNT_END ? 0 : uint8(signed.value[0]);
        if (signed.tick == 0 || tag < FIRST_STREAM_TAG || tag > LAST_STREAM_TAG) {
            revert IStreamMeter.TickNotCertified(signed.tick);
        }
        address verifier = verifierOf(machine, phase);
        uint256[] memory weights = _verify(verifier, phase, signed, _messageHash(machine, id, phase, signed));
        Quorum.requireStake(weights, totalWeights(verifier, phase), phase.consensusThreshold, 0);
        return uint32(bytes4(signed.value[COUNT_START:COUNT_END]));
    }

    function verifierOf(IWorkflowStateMachine machine, Types.PhaseView memory phase) internal view returns (address) {
        return phase.curve == Types.CurveType.ECDSA ? machine.ecdsaVerifier() : machine.verifier();
    }

    function operatorSetOf(Types.PhaseView memory phase) internal pure returns (OperatorSet memory) {
        return OperatorSet(phase.avs, phase.operatorSetId);
    }

    function totalWeights(address verifier, Types.PhaseView memory phase) internal view returns (uint256[] memory) {
        return ICertificateVerifier(verifier).getTotalStakeWeights(operatorSetOf(phase), phase.referenceTimestamp);
    }

    function operatorCount(IWorkflowStateMachine machine, Types.PhaseView memory phase)
        internal
        view
        returns (uint256)
    {
        return ICertificateVerifier(verifierOf(machine, phase))
            .getOperatorCount(operatorSetOf(phase), phase.referenceTimestamp);
    }

    function _verify(
        address verifier,
        Types.PhaseView memory phase,
        IStreamMeter.SignedTick calldata signed,
        bytes32 messageHash
    ) private returns (uint256[] memory weights) {
        bytes memory certificate = signed.certificate;
        (uint32 referenceTimestamp, bytes32 signedHash) = Certificates.header(certificate);
        if (signedHash != messageHash || referenceTimestamp != phase.referenceTimestamp) {
            revert IStreamMeter.TickNotCertified(signed.tick);
        }
        bool isEcdsa = phase.curve == Types.CurveType.ECDSA;
        return Certificates.verify(ICertificateVerifier(verifier), isEcdsa, operatorSetOf(phase), certificate);
    }

    function _messageHash(
        IWorkflowStateMachine machine,
        IStreamMeter.StreamId calldata id,
        Types.PhaseView memory phase,
        IStreamMeter.SignedTick calldata signed
    ) private view returns (bytes32) {
        PhaseDigests.PhaseSlot memory slot = PhaseDigests.PhaseSlot(
            id.executionId, id.phaseIndex, id.attempt, signed.tick, signed.round
        );
        return Certificates.messageHash(
            block.chainid, address(machine), operatorSetOf(phase), slot, phase.inputsHash, keccak256(signed.value)
        );
    }
}
