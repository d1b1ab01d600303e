// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IBN254CertificateVerifier, IBN254CertificateVerifierTypes} from "../interfaces/IBN254CertificateVerifier.sol";
import {OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IWorkflowStateMachine, IWorkflowStateMachineTypes} from "../interfaces/IWorkflowStateMachine.sol";

/// @title Records which operators signed which completed phases
/// @notice Anyone can report a completed phase with a certificate for its result. Reporters need no trust: the state
/// machine supplies the result and message hash, and the verifier checks the signers. Counts are kept per operator
/// table.
/// @dev A certificate lists its non-signers, so a report writes one counter for the phase and one for each non-signer.
/// The verifier accepts certificates with any subset of signers, even none, and anyone can report first. Each further
/// certificate therefore credits the signers that earlier ones lacked, which makes the order of reports irrelevant.
/// This also credits operators that signed too late for the on-chain certificate.
contract ParticipationLedger {
    // ── Errors ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice The phase has not completed. Report it once it has a result.
    error PhaseNotCompleted(bytes32 executionId, uint32 phaseIndex);
    /// @notice All signers of this certificate are already credited for the phase. Report a certificate with an
    /// additional signer.
    error AlreadyReported(bytes32 executionId, uint32 phaseIndex);
    /// @notice The bytes passed differ from the phase's result. Take the result from the PhaseCompleted event.
    error OtherResult(bytes32 expected, bytes32 actual);
    /// @notice The certificate's message hash does not match the phase's result and the given round. Pass the round in
    /// which the certificate was signed.
    error OtherMessage(bytes32 expected, bytes32 actual);
    /// @notice The certificate uses a different operator table than the one pinned for the phase. Use the table with
    /// the `expected` reference timestamp.
    error OtherTable(uint32 expected, uint32 actual);
    /// @notice A non-signer index in the certificate is outside the operator table. Rebuild the certificate from the
    /// phase's table.
    error NoSuchOperator(uint256 operatorIndex, uint256 count);
    /// @notice The phase's operator set does not use BN254 keys. This ledger supports only BN254 certificates.
    error OtherCurve(IWorkflowStateMachineTypes.CurveType curve);

    // ── Events ───────────────────────────────────────────────────────────────────────────────────────

    event PhaseReported(
        bytes32 indexed executionId, uint32 indexed phaseIndex, bytes32 indexed tableKey, uint256 nonSigners
    );

    // ── Storage ──────────────────────────────────────────────────────────────────────────────────────

    uint256 private constant WORD_BITS = 256;

    IWorkflowStateMachine public immutable machine;
    IBN254CertificateVerifier public immutable verifier;

    mapping(bytes32 executionId => mapping(uint32 phaseIndex => bool)) public isReported;
    /// @notice Bitmap of the operators that no reported certificate of the phase includes. Bit i of word w is operator
    /// 256 · w + i.
    mapping(bytes32 executionId => mapping(uint32 phaseIndex => mapping(uint256 word => uint256))) public missing;
    /// @notice The number of reported phases that used this operator table.
    mapping(bytes32 tableKey => uint256) public phasesOf;
    /// @notice The number of reported phases that the operator at this table index did not sign.
    mapping(bytes32 tableKey => mapping(uint32 operatorIndex => uint256)) public missedBy;

    constructor(IWorkflowStateMachine machine_) {
        machine = machine_;
        verifier = IBN254CertificateVerifier(machine_.verifier());
    }

    // ── Reporting ────────────────────────────────────────────────────────────────────────────────────

    /// @notice Records the signers of a completed phase, or adds signers to a phase that is already reported. Anyone
    /// may call this function.
    /// Requirements: the phase completed with this result; the certificate is valid for that result and the phase's
    /// operator table; a repeated report adds at least one signer.
    /// @param round The round in which the certificate was signed.
    function report(
        bytes32 executionId,
        uint32 phaseIndex,
        uint32 round,
        bytes calldata result,
        IBN254CertificateVerifierTypes.BN254Certificate calldata cert
    ) external {
        IWorkflowStateMachineTypes.PhaseView memory phase = machine.getPhase(executionId, phaseIndex);
        if (phase.status != IWorkflowStateMachineTypes.PhaseStatus.COMPLETED) {
            revert PhaseNotCompleted(executionId, phaseIndex);
        }
        if (phase.curve != IWorkflowStateMachineTypes.CurveType.BN254) revert OtherCurve(phase.curve);
        if (keccak256(result) != phase.resultHash) revert OtherResult(phase.resultHash, keccak256(result));
        if (cert.referenceTimestamp != phase.referenceTimestamp) {
            revert OtherTable(phase.referenceTimestamp, cert.referenceTimestamp);
        }
        bytes32 messageHash = machine.getMessageHash(executionId, phaseIndex, round, result);
        if (cert.messageHash != messageHash) revert OtherMessage(messageHash, cert.messageHash);

        OperatorSet memory operatorSet = OperatorSet(phase.avs, phase.operatorSetId);
        bytes32 key = tableKeyOf(operatorSet, phase.referenceTimestamp);
        uint256[] memory absent =
            _nonSignerBitmap(cert, verifier.getOperatorCount(operatorSet, phase.referenceTimestamp));
        if (!isReported[executionId][phaseIndex]) {
            isReported[executionId][phaseIndex] = true;
            _recordFirstReport(executionId, phaseIndex, key, absent, cert);
        } else if (!_creditLateSigners(executionId, phaseIndex, key, absent)) {
            revert AlreadyReported(executionId, phaseIndex);
        }
        emit PhaseReported(executionId, phaseIndex, key, cert.nonSignerWitnesses.length);
        // Verify last, to follow checks-effects-interactions: the call is not a view, because the verifier caches
        // non-signers. An invalid certificate reverts all changes above.
        verifier.verifyCertificate(operatorSet, cert);
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Returns the number of reported phases that an operator signed under this table. `operatorIndex` is not
    /// range-checked.
    function signedBy(OperatorSet calldata operatorSet, uint32 referenceTimestamp, uint32 operatorIndex)
        external
        view
        returns (uint256)
    {
        bytes32 key = tableKeyOf(operatorSet, referenceTimestamp);
        return phasesOf[key] - missedBy[key][operatorIndex];
    }

    /// @notice Returns the key that identifies an operator table: the hash of its operator set and reference timestamp.
    function tableKeyOf(OperatorSet memory operatorSet, uint32 referenceTimestamp) public pure returns (bytes32) {
        return keccak256(abi.encode(operatorSet.avs, operatorSet.id, referenceTimestamp));
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _recordFirstReport(
        bytes32 executionId,
        uint32 phaseIndex,
        bytes32 key,
        uint256[] memory absent,
        IBN254CertificateVerifierTypes.BN254Certificate calldata cert
    ) private {
        ++phasesOf[key];
        for (uint256 i = 0; i < cert.nonSignerWitnesses.length; ++i) {
            ++missedBy[key][cert.nonSignerWitnesses[i].operatorIndex];
        }
        for (uint256 word = 0; word < absent.length; ++word) {
            if (absent[word] != 0) missing[executionId][phaseIndex][word] = absent[word];
        }
    }

    /// @dev Credits the signers that earlier certificates for the phase lacked.
    /// @return credited True if at least one signer was credited.
    function _creditLateSigners(bytes32 executionId, uint32 phaseIndex, bytes32 key, uint256[] memory absent)
        private
        returns (bool credited)
    {
        for (uint256 word = 0; word < absent.length; ++word) {
            uint256 before = missing[executionId][phaseIndex][word];
            uint256 late = before & ~absent[word];
            if (late == 0) continue;
            credited = true;
            missing[executionId][phaseIndex][word] = before & absent[word];
            for (uint256 i = 0; late >> i != 0; ++i) {
                if (late >> i & 1 == 1) --missedBy[key][uint32(word * WORD_BITS + i)];
            }
        }
    }

    function _nonSignerBitmap(IBN254CertificateVerifierTypes.BN254Certificate calldata cert, uint256 count)
        private
        pure
        returns (uint256[] memory absent)
    {
        absent = new uint256[]((count + WORD_BITS - 1) / WORD_BITS);
        for (uint256 i = 0; i < cert.nonSignerWitnesses.length; ++i) {
            uint256 index = cert.nonSignerWitnesses[i].operatorIndex;
            if (index >= count) revert NoSuchOperator(index, count);
            absent[index / WORD_BITS] |= 1 << (index % WORD_BITS);
        }
    }
}
