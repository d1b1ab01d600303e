// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {ICertificateVerifier, OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {Certificates} from "./Certificates.sol";
import {PhaseDigests} from "./PhaseDigests.sol";
import {Quorum} from "./Quorum.sol";

/// @title Verifies a signed stream value that a caller submits (pull oracle)
/// @notice A stream is a continuous phase that keeps only its latest value. Operators sign each value together with its
/// timestamp, so an aggregator or relayer can withhold a value but can neither change it nor make it look newer.
/// Verification works on any chain where EigenLayer's verifier has the operator set's table, and calls no other
/// contract.
library StreamProofs {
    /// @notice The certificate signs a different message. The proof is for another stream, operator set or chain, or
    /// has been modified.
    error OtherStream(bytes32 expected, bytes32 actual);
    /// @notice The proof has tick 0, which denotes a phase result rather than a stream value. Fetch the proof from an
    /// aggregator.
    error NotATick();
    /// @notice The signed stake is below the threshold. Submit a proof with more signers.
    error TooLittleStake(uint256 column, uint256 signed, uint256 total);
    /// @notice The proof's operator table precedes the latest table by more than `tableOverlap`. Submit a value from a
    /// more recent execution.
    error OldTable(uint32 newest, uint32 actual);
    /// @notice The threshold is out of range. Use 1 to 10,000 basis points of stake.
    error NotAThreshold(uint16 actual);

    /// @dev The prefix byte of a signed stream value. Signed values of other phases start with 0 or 1.
    uint8 private constant STREAM_VALUE = 2;

    /// @notice The stream and operator set that a contract trusts. A consuming contract should make all fields
    /// immutable.
    /// @param homeChain The ID of the source chain, on which the state machine runs.
    /// @param creator The workflow's creator. Every version that the creator registers under this name is accepted.
    /// @param payloadHash The keccak256 hash of the execution payload. Anyone can start an execution, so this hash pins
    /// what is observed.
    /// @param verifier EigenLayer's certificate verifier on this chain for the operator set's curve.
    /// @param threshold The share of stake that must sign, in basis points of each stake weight type.
    /// @param tableOverlap The number of seconds by which an accepted operator table may precede the latest one.
    struct Source {
        uint256 homeChain;
        address stateMachine;
        address creator;
        bytes32 workflowNameHash;
        uint32 phaseIndex;
        bytes32 payloadHash;
        OperatorSet operatorSet;
        ICertificateVerifier verifier;
        bool isEcdsa;
        uint16 threshold;
        uint32 tableOverlap;
    }

    /// @notice A stream value with its certificate. It is transmitted as `abi.encode(proof)`.
    /// @param version The workflow's version.
    /// @param executionNumber The execution's sequence number in the state machine, starting at 1.
    /// @param time The Unix timestamp of the value.
    /// @param count A lower bound on the number of values that the stream has produced so far.
    /// @param value The agreed value in the Python SDK's encoding, in which an `int` is one word.
    /// @param certificate The operators' ABI-encoded certificate.
    struct Proof {
        uint32 version;
        uint64 executionNumber;
        address initiator;
        uint32 attempt;
        uint32 tick;
        uint32 round;
        uint64 time;
        uint32 count;
        bytes value;
        bytes certificate;
    }

    /// @notice Verifies a value with the longest permitted table age and no minimum stake, so one wei is a quorum if
    /// all other operators leave. Kept for backward compatibility; use the overload with limits instead.
    function verify(Source memory source, Proof memory proof) internal {
        verify(source, proof, Quorum.Limits(0, Quorum.MAX_TABLE_AGE));
    }

    /// @notice Reverts unless a quorum signed the value and its timestamp under an operator table within `limits`. The
    /// caller must check the value's age, order and version, and validate the limits once with `Quorum.validate`.
    /// @return referenceTimestamp The timestamp of the operator table that certified the value.
    function verify(Source memory source, Proof memory proof, Quorum.Limits memory limits)
        internal
        returns (uint32 referenceTimestamp)
    {
        if (source.threshold == 0 || source.threshold > Quorum.BASIS_POINTS) {
            revert NotAThreshold(source.threshold);
        }
        if (proof.tick == 0) revert NotATick();
        uint256[] memory weights;
        (weights, referenceTimestamp) = _signedStake(source, proof.certificate, messageHash(source, proof));
        _requireCurrent(source, referenceTimestamp);
        Quorum.requireUnexpired(referenceTimestamp, limits.maxTableAge);
        _requireQuorum(source, weights, referenceTimestamp, limits.minStake);
    }

    /// @notice Returns the message hash that operators sign for this value. It has the same format as for a phase
    /// result on the source chain.
    function messageHash(Source memory source, Proof memory proof) internal pure returns (bytes32) {
        bytes32 workflowId = keccak256(
            abi.encode(source.homeChain, source.stateMachine, source.creator, source.workflowNameHash, proof.version)
        );
        bytes32 executionId = keccak256(
            abi.encode(
                source.homeChain,
                source.stateMachine,
                workflowId,
                proof.executionNumber,
                proof.initiator,
                source.payloadHash
            )
        );
        // Require a phase without dependencies. Otherwise the value could derive from an earlier phase's result, whose
        // timing the initiator controls.
        bytes32 inputs = PhaseDigests.inputsHash(source.payloadHash, new uint32[](0), new bytes32[](0));
        bytes32 signed = keccak256(abi.encodePacked(STREAM_VALUE, proof.time, proof.count, proof.value));
        PhaseDigests.PhaseSlot memory slot =
            PhaseDigests.PhaseSlot(executionId, source.phaseIndex, proof.attempt, proof.tick, proof.round);
        return Certificates.messageHash(source.homeChain, source.stateMachine, source.operatorSet, slot, inputs, signed);
    }

    /// @dev Returns the stake that signed the message `expected`, and the timestamp of its operator table.
    function _signedStake(Source memory source, bytes memory certificate, bytes32 expected)
        internal
        returns (uint256[] memory weights, uint32 referenceTimestamp)
    {
        bytes32 signed;
        (referenceTimestamp, signed) = Certificates.header(certificate);
        if (signed != expected) revert OtherStream(expected, signed);
        weights = Certificates.verify(source.verifier, source.isEcdsa, source.operatorSet, certificate);
    }

    /// @dev Reverts if the table precedes the latest table by more than `tableOverlap`, because its operators may have
    /// withdrawn their stake. The overlap lets a running stream continue after a new table is published.
    function _requireCurrent(Source memory source, uint32 referenceTimestamp) internal view {
        uint32 newest = source.verifier.latestReferenceTimestamp(source.operatorSet);
        if (uint256(referenceTimestamp) + source.tableOverlap < newest) revert OldTable(newest, referenceTimestamp);
    }

    /// @dev Reverts unless the weights are a quorum. A missed threshold raises TooLittleStake, which callers of this
    /// library catch.
    function _requireQuorum(Source memory source, uint256[] memory weights, uint32 referenceTimestamp, uint256 minStake)
        internal
        view
    {
        uint256[] memory totals = source.verifier.getTotalStakeWeights(source.operatorSet, referenceTimestamp);
        (Quorum.Tally outcome, uint256 column) = Quorum.tally(weights, totals, source.threshold);
        if (outcome == Quorum.Tally.BELOW_THRESHOLD) revert TooLittleStake(column, weights[column], totals[column]);
        if (outcome != Quorum.Tally.MET) revert TooLittleStake(0, 0, 0);
        Quorum.requireMinStake(totals[0], minStake);
    }
}
