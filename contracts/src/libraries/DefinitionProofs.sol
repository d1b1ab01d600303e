// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IBN254CertificateVerifier} from "../interfaces/IBN254CertificateVerifier.sol";
import {IECDSACertificateVerifier} from "../interfaces/IECDSACertificateVerifier.sol";
import {PhaseDigests} from "./PhaseDigests.sol";
import {Quorum} from "./Quorum.sol";
import {StreamProofs} from "./StreamProofs.sol";

/// @title Verifies a stream value that is signed together with its workflow's definition hash
/// @notice The caller must check the definition hash against a trust policy, and the value's age and order.
/// @dev The message and the quorum rule are those of StreamProofs, whose functions fix the prefix byte. They take no
/// parameter for it, because changing them would change StreamFeed's bytecode and therefore its address.
library DefinitionProofs {
    /// @dev The prefix byte of a single value. Its proof is `abi.encode(StreamProofs.Proof, bytes32 definitionHash)`.
    uint8 internal constant SINGLE = 3;
    /// @dev The prefix byte of the Merkle root of a keyed stream. See KeyedProofs.
    uint8 internal constant KEYED = 4;

    /// @notice Reverts unless a quorum signed the value, its timestamp and the definition hash under an operator table
    /// within `limits`. Validate the limits once with `Quorum.validate`.
    /// @param tag SINGLE or KEYED.
    function verify(
        StreamProofs.Source memory source,
        StreamProofs.Proof memory proof,
        uint8 tag,
        bytes32 definitionHash,
        Quorum.Limits memory limits
    ) internal {
        if (source.threshold == 0 || source.threshold > Quorum.BASIS_POINTS) {
            revert StreamProofs.NotAThreshold(source.threshold);
        }
        if (proof.tick == 0) revert StreamProofs.NotATick();
        (uint256[] memory weights, uint32 referenceTimestamp) =
            _signedStake(source, proof.certificate, messageHash(source, proof, tag, definitionHash));
        StreamProofs._requireCurrent(source, referenceTimestamp);
        Quorum.requireUnexpired(referenceTimestamp, limits.maxTableAge);
        StreamProofs._requireQuorum(source, weights, referenceTimestamp, limits.minStake);
    }

    /// @notice Returns the message hash that operators sign for this value.
    function messageHash(
        StreamProofs.Source memory source,
        StreamProofs.Proof memory proof,
        uint8 tag,
        bytes32 definitionHash
    ) internal pure returns (bytes32) {
        bytes32 signed = keccak256(abi.encodePacked(tag, proof.time, proof.count, definitionHash, proof.value));
        PhaseDigests.PhaseSlot memory slot = PhaseDigests.PhaseSlot(
            _executionId(source, proof), source.phaseIndex, proof.attempt, proof.tick, proof.round
        );
        // As in StreamProofs, the phase must have no dependencies.
        bytes32 inputs = PhaseDigests.inputsHash(source.payloadHash, new uint32[](0), new bytes32[](0));
        return keccak256(
            abi.encode(
                PhaseDigests.PHASE_RESULT_TYPEHASH,
                source.homeChain,
                source.stateMachine,
                PhaseDigests.operatorSetKey(source.operatorSet),
                slot,
                inputs,
                signed
            )
        );
    }

    function _executionId(StreamProofs.Source memory source, StreamProofs.Proof memory proof)
        private
        pure
        returns (bytes32)
    {
        (uint256 chain, address machine) = (source.homeChain, source.stateMachine);
        bytes32 workflowId =
            keccak256(abi.encode(chain, machine, source.creator, source.workflowNameHash, proof.version));
        return
            keccak256(
                abi.encode(chain, machine, workflowId, proof.executionNumber, proof.initiator, source.payloadHash)
            );
    }

    /// @dev Has EigenLayer's verifier check a certificate for the message `expected`. The certificate is forwarded as
    /// encoded, because decoding it and encoding it again costs thousands of gas. The structs of both curves begin with
    /// the reference timestamp and the message hash, and both verifiers return the weights first.
    function _signedStake(StreamProofs.Source memory source, bytes memory certificate, bytes32 expected)
        private
        returns (uint256[] memory weights, uint32 referenceTimestamp)
    {
        (, uint32 timestamp, bytes32 signed) = abi.decode(certificate, (uint256, uint32, bytes32));
        if (signed != expected) revert StreamProofs.OtherStream(expected, signed);
        bytes memory data = abi.encodePacked(
            source.isEcdsa
                ? IECDSACertificateVerifier.verifyCertificate.selector
                : IBN254CertificateVerifier.verifyCertificate.selector,
            abi.encode(source.operatorSet),
            certificate
        );
        // Overwrite the certificate's first word, its offset, so that the verifier reads the fields checked above.
        assembly ("memory-safe") {
            mstore(add(data, 100), 96)
        }
        (bool succeeded, bytes memory returned) = address(source.verifier).call(data);
        if (!succeeded) {
            assembly ("memory-safe") {
                revert(add(returned, 32), mload(returned))
            }
        }
        return (abi.decode(returned, (uint256[])), timestamp);
    }
}
