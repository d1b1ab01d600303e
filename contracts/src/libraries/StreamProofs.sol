// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IBN254CertificateVerifier, IBN254CertificateVerifierTypes} from "../interfaces/IBN254CertificateVerifier.sol";
import {ICertificateVerifier, OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IECDSACertificateVerifier, IECDSACertificateVerifierTypes} from "../interfaces/IECDSACertificateVerifier.sol";
import {PhaseDigests} from "./PhaseDigests.sol";
import {Quorum} from "./Quorum.sol";

/// @title Verifies one value of a stream, which whoever needs it brings along
/// @notice A stream is a phase that keeps the latest value. Operators sign each value together with the second that it is of. So an
///         aggregator, or who brings the proof, can hold a value back, but neither change it nor make it look newer. It works on every
///         chain on which EigenLayer's verifier has the operator set's table: nobody else is asked.
library StreamProofs {
    /// @notice The operators have signed something else: the proof is of another stream, operator set or chain, or was changed.
    error OtherStream(bytes32 expected, bytes32 actual);
    /// @notice Values count from tick 1. This would be a phase's result: have an aggregator tell the proof.
    error NotATick();
    /// @notice The operators who signed hold too little stake: bring a proof with more of them.
    error TooLittleStake(uint256 column, uint256 signed, uint256 total);
    /// @notice The operator set has had a newer table for too long: bring a value of an execution that has started since.
    error OldTable(uint32 newest, uint32 actual);
    /// @notice The threshold is a share of the stake, from 1 to 10,000 hundredths of a percent.
    error NotAThreshold(uint16 actual);

    /// @dev What a stream's signed value begins with. Those of other phases begin with 0 or 1.
    uint8 private constant STREAM_VALUE = 2;

    /// @notice Whose word counts. A contract that takes values fixes all of it.
    /// @param homeChain The chain of the state machine.
    /// @param creator Who registered the workflow. Every version that they register under this name counts.
    /// @param payloadHash keccak256 of what executions are started with: anybody may start one, so this decides what is observed.
    /// @param verifier EigenLayer's verifier on this chain, of the operator set's curve.
    /// @param threshold How much of the stake has to sign, in hundredths of a percent of each weight column.
    /// @param tableOverlap For how many seconds a table counts beside newer ones.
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

    /// @notice What travels, as `abi.encode(proof)`.
    /// @param version The workflow's.
    /// @param executionNumber Counts from 1 over all executions of the state machine.
    /// @param time The second that the value is of.
    /// @param count How many values the stream has had until then, at least.
    /// @param value What the phase's handlers agreed on, as Python encodes it: an int is one word.
    /// @param certificate The operators', for the verifier.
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

    /// @notice Verifies with the longest permitted table age and no minimum stake, so one wei is a quorum once the other operators
    ///         have left. Kept for contracts written against it; pass limits instead.
    function verify(Source memory source, Proof memory proof) internal {
        verify(source, proof, Quorum.Limits(0, Quorum.MAX_TABLE_AGE));
    }

    /// @notice Reverts unless a quorum has signed the value for its time, under a table within `limits`. The caller checks the
    ///         value's age, order and version, and validates the limits once with `Quorum.validate`.
    /// @return referenceTimestamp The timestamp of the operator table that certified the value.
    function verify(Source memory source, Proof memory proof, Quorum.Limits memory limits)
        internal
        returns (uint32 referenceTimestamp)
    {
        if (source.threshold == 0 || source.threshold > Quorum.BASIS_POINTS) {
            revert NotAThreshold(source.threshold);
        }
        if (proof.tick == 0) revert NotATick();
        bytes32 about = messageHash(source, proof);
        uint256[] memory weights;
        if (source.isEcdsa) {
            IECDSACertificateVerifierTypes.ECDSACertificate memory cert =
                abi.decode(proof.certificate, (IECDSACertificateVerifierTypes.ECDSACertificate));
            if (cert.messageHash != about) revert OtherStream(about, cert.messageHash);
            referenceTimestamp = cert.referenceTimestamp;
            (weights,) = IECDSACertificateVerifier(address(source.verifier)).verifyCertificate(source.operatorSet, cert);
        } else {
            IBN254CertificateVerifierTypes.BN254Certificate memory cert =
                abi.decode(proof.certificate, (IBN254CertificateVerifierTypes.BN254Certificate));
            if (cert.messageHash != about) revert OtherStream(about, cert.messageHash);
            referenceTimestamp = cert.referenceTimestamp;
            weights = IBN254CertificateVerifier(address(source.verifier)).verifyCertificate(source.operatorSet, cert);
        }
        _requireCurrent(source, referenceTimestamp);
        Quorum.requireUnexpired(referenceTimestamp, limits.maxTableAge);
        _requireQuorum(source, weights, referenceTimestamp, limits.minStake);
    }

    /// @notice What operators sign for this value: as for a phase's result on the state machine's chain.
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
        // A phase that waits for others would observe what these found, and whoever starts an execution chooses when.
        bytes32 inputs = PhaseDigests.inputsHash(source.payloadHash, new uint32[](0), new bytes32[](0));
        bytes32 signed = keccak256(abi.encodePacked(STREAM_VALUE, proof.time, proof.count, proof.value));
        PhaseDigests.PhaseSlot memory slot =
            PhaseDigests.PhaseSlot(executionId, source.phaseIndex, proof.attempt, proof.tick, proof.round);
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

    /// @dev An old table could be that of operators who have no stake any more. A stream goes on by its own for a while, though, when
    ///      a newer one comes.
    function _requireCurrent(Source memory source, uint32 referenceTimestamp) private view {
        uint32 newest = source.verifier.latestReferenceTimestamp(source.operatorSet);
        if (uint256(referenceTimestamp) + source.tableOverlap < newest) revert OldTable(newest, referenceTimestamp);
    }

    /// @dev Reports a missed threshold as TooLittleStake, which callers of this library catch.
    function _requireQuorum(Source memory source, uint256[] memory weights, uint32 referenceTimestamp, uint256 minStake)
        private
        view
    {
        uint256[] memory totals = source.verifier.getTotalStakeWeights(source.operatorSet, referenceTimestamp);
        (Quorum.Tally outcome, uint256 column) = Quorum.tally(weights, totals, source.threshold);
        if (outcome == Quorum.Tally.BELOW_THRESHOLD) revert TooLittleStake(column, weights[column], totals[column]);
        if (outcome != Quorum.Tally.MET) revert TooLittleStake(0, 0, 0);
        Quorum.requireMinStake(totals[0], minStake);
    }
}
