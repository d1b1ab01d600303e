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

    /// @notice The proof of a single value.
    struct Single {
        StreamProofs.Proof proof;
        bytes32 definitionHash;
    }

    /// @notice Reads the proof of a single value in place, without verifying anything.
    function decode(bytes calldata encoded) internal pure returns (Single calldata single) {
        assembly ("memory-safe") {
            single := encoded.offset
        }
    }

    /// @notice Reverts unless a quorum signed the value, its timestamp and the definition hash under an operator table
    /// within `limits`. Validate the limits once with `Quorum.validate`.
    /// @param tag SINGLE or KEYED.
    function verify(
        StreamProofs.Source memory source,
        StreamProofs.Proof calldata proof,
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
        // EigenLayer accepts no table from the future, so a table younger than the overlap cannot have been outlived.
        if (uint256(referenceTimestamp) + source.tableOverlap < block.timestamp) {
            StreamProofs._requireCurrent(source, referenceTimestamp);
        }
        Quorum.requireUnexpired(referenceTimestamp, limits.maxTableAge);
        StreamProofs._requireQuorum(source, weights, referenceTimestamp, limits.minStake);
    }

    /// @notice Returns the message hash that operators sign for this value.
    /// @dev Equals `PhaseDigests.messageHash` on the source chain, for a third of the gas. The assembly copies adjacent
    /// fields of Source and Proof. A proof's word with excess bits changes the hash, so it needs no validation.
    function messageHash(
        StreamProofs.Source memory source,
        StreamProofs.Proof calldata proof,
        uint8 tag,
        bytes32 definitionHash
    ) internal pure returns (bytes32 digest) {
        bytes32 signed = keccak256(abi.encodePacked(tag, proof.time, proof.count, definitionHash, proof.value));
        (bytes32 executionId, bytes32 inputs) = (_executionId(source, proof), _inputsHash(source.payloadHash));
        bytes32 typeHash = PhaseDigests.PHASE_RESULT_TYPEHASH;
        assembly ("memory-safe") {
            let words := mload(0x40)
            mstore(words, typeHash)
            mcopy(add(words, 0x20), source, 0x40) // homeChain, stateMachine
            let set := mload(add(source, 0xc0))
            mstore(add(words, 0x60), or(shl(96, mload(set)), mload(add(set, 0x20)))) // the operator set's key
            mstore(add(words, 0x80), executionId)
            mstore(add(words, 0xa0), mload(add(source, 0x80))) // phaseIndex
            calldatacopy(add(words, 0xc0), add(proof, 0x60), 0x60) // attempt, tick, round
            mstore(add(words, 0x120), inputs)
            mstore(add(words, 0x140), signed)
            digest := keccak256(words, 0x160)
        }
    }

    function _executionId(StreamProofs.Source memory source, StreamProofs.Proof calldata proof)
        private
        pure
        returns (bytes32 id)
    {
        assembly ("memory-safe") {
            let words := mload(0x40)
            mcopy(words, source, 0x80) // homeChain, stateMachine, creator, workflowNameHash
            mstore(add(words, 0x80), calldataload(proof)) // version
            mstore(add(words, 0x40), keccak256(words, 0xa0)) // the workflow ID, after homeChain and stateMachine
            calldatacopy(add(words, 0x60), add(proof, 0x20), 0x40) // executionNumber, initiator
            mstore(add(words, 0xa0), mload(add(source, 0xa0))) // payloadHash
            id := keccak256(words, 0xc0)
        }
    }

    /// @dev As in StreamProofs, the phase must have no dependencies.
    function _inputsHash(bytes32 payloadHash) private pure returns (bytes32) {
        return keccak256(abi.encode(PhaseDigests.PHASE_INPUTS_TYPEHASH, payloadHash, keccak256(""), keccak256("")));
    }

    /// @dev Has EigenLayer's verifier check a certificate for the message `expected`. The certificate is forwarded as
    /// encoded, because decoding it and encoding it again costs thousands of gas. The structs of both curves begin with
    /// the reference timestamp and the message hash, and both verifiers return the weights first.
    function _signedStake(StreamProofs.Source memory source, bytes calldata certificate, bytes32 expected)
        private
        returns (uint256[] memory weights, uint32 referenceTimestamp)
    {
        (, uint32 timestamp, bytes32 signed) = abi.decode(certificate, (uint256, uint32, bytes32));
        if (signed != expected) revert StreamProofs.OtherStream(expected, signed);
        // Replace the certificate's first word, its offset, so that the verifier reads the fields checked above.
        bytes memory data = abi.encodePacked(
            source.isEcdsa
                ? IECDSACertificateVerifier.verifyCertificate.selector
                : IBN254CertificateVerifier.verifyCertificate.selector,
            uint256(uint160(source.operatorSet.avs)),
            uint256(source.operatorSet.id),
            uint256(96),
            certificate[32:]
        );
        (bool succeeded, bytes memory returned) = address(source.verifier).call(data);
        if (!succeeded) {
            assembly ("memory-safe") {
                revert(add(returned, 32), mload(returned))
            }
        }
        return (abi.decode(returned, (uint256[])), timestamp);
    }
}
