// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {Certificates} from "./Certificates.sol";
import {PhaseDigests} from "./PhaseDigests.sol";
import {Quorum} from "./Quorum.sol";
import {StreamProofs} from "./StreamProofs.sol";

/// @title Verifies a stream value that is signed together with its workflow's definition hash
/// @notice The caller must check the definition hash against a trust policy, and the value's age and order.
/// @dev The quorum rule is that of StreamProofs. This library reads the proof from calldata, which costs less gas.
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
    /// @return referenceTimestamp The timestamp of the operator table that certified the value.
    function verify(
        StreamProofs.Source memory source,
        StreamProofs.Proof calldata proof,
        uint8 tag,
        bytes32 definitionHash,
        Quorum.Limits memory limits
    ) internal returns (uint32 referenceTimestamp) {
        if (source.threshold == 0 || source.threshold > Quorum.BASIS_POINTS) {
            revert StreamProofs.NotAThreshold(source.threshold);
        }
        if (proof.tick == 0) revert StreamProofs.NotATick();
        uint256[] memory weights;
        (weights, referenceTimestamp) =
            StreamProofs._signedStake(source, proof.certificate, messageHash(source, proof, tag, definitionHash));
        // EigenLayer accepts no table from the future, so a table younger than the overlap cannot have been outlived.
        if (uint256(referenceTimestamp) + source.tableOverlap < block.timestamp) {
            StreamProofs._requireCurrent(source, referenceTimestamp);
        }
        Quorum.requireUnexpired(referenceTimestamp, limits.maxTableAge);
        StreamProofs._requireQuorum(source, weights, referenceTimestamp, limits.minStake);
    }

    /// @notice Returns the message hash that operators sign for this value.
    function messageHash(
        StreamProofs.Source memory source,
        StreamProofs.Proof calldata proof,
        uint8 tag,
        bytes32 definitionHash
    ) internal pure returns (bytes32) {
        bytes32 signed = keccak256(abi.encodePacked(tag, proof.time, proof.count, definitionHash, proof.value));
        PhaseDigests.PhaseSlot memory slot = PhaseDigests.PhaseSlot(
            _executionId(source, proof), source.phaseIndex, proof.attempt, proof.tick, proof.round
        );
        bytes32 inputs = _inputsHash(source.payloadHash);
        return Certificates.messageHash(source.homeChain, source.stateMachine, source.operatorSet, slot, inputs, signed);
    }

    /// @dev Equals `PhaseDigests.executionId` on the source chain. The assembly saves gas by copying adjacent fields of
    /// Source and Proof. A proof's word with excess bits changes the hash, so it needs no validation.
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
}
