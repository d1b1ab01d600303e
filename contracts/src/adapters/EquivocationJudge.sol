// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ECDSA} from "@openzeppelin/contracts/utils/cryptography/ECDSA.sol";

import {ICertificateVerifier, OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IKeyRegistrar} from "../interfaces/IKeyRegistrar.sol";
import {
    IWorkflowStateMachine,
    IWorkflowStateMachineErrors,
    IWorkflowStateMachineTypes as Types
} from "../interfaces/IWorkflowStateMachine.sol";
import {BN254} from "../libraries/BN254.sol";
import {PhaseDigests} from "../libraries/PhaseDigests.sol";
import {ISlasher} from "./ISlasher.sol";

/// @title Slashes operators for double-signing
/// @notice Anybody may submit two conflicting signatures. The judge rebuilds both digests from the slot, verifies both
///         signatures against one key, and asks the key registrar whether that is the operator's key for the phase's operator
///         set: software of other AVSs may sign anything with the operator's other keys.
///         `judge` convicts for two digests in one slot, which no signer of any release produces.
///         `judgeAcrossRounds` convicts for two results in rounds that share one result. Signers of earlier releases can
///         sign such a pair honestly, so it convicts only operators that have called `commit`.
/// @dev Guilt depends on signed fields and on the commitment alone. It does not depend on the phase's type or start, which a
///      reorg, a false RPC response or an upgrade of the state machine could change after an operator has signed.
contract EquivocationJudge {
    // ── Types ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice One signature, with all that its digest is made of beside the slot.
    /// @param signature Of BN254 64 bytes, X then Y; of ECDSA 65 bytes, r, s and v.
    struct Statement {
        uint32 referenceTimestamp;
        bytes32 inputsHash;
        bytes32 resultHash;
        bytes signature;
    }

    /// @dev Two verified signatures of one operator.
    struct Finding {
        OperatorSet operatorSet;
        address operator;
        uint64 misbehavedAt;
        bytes32 firstDigest;
        bytes32 secondDigest;
    }

    // ── Errors ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice The phase never had this attempt: name one that it had.
    error NoSuchAttempt(uint32 attempt, uint32 latest);
    /// @notice Both statements have the same digest: the same result, signed twice, is no misbehaviour. Bring two.
    error SameDigest(bytes32 digest);
    /// @notice A signature is not this key's over what it is said to be over: check every field of its statement.
    error SignatureNotTheKeys(uint256 statement);
    /// @notice The key has another length than the operator set's curve has: give 192 bytes of BN254, an address of ECDSA.
    error KeyLengthMismatch(uint256 expected, uint256 actual);
    /// @notice Nobody has registered this key for the phase's operator set: give the one that the operator signs with there.
    error KeyUnknown();
    /// @notice The state machine named no verifier of ECDSA keys yet when this judge was deployed: deploy another one.
    error EcdsaVerifierUnknown();
    /// @notice The operator has been judged for this slot before: nobody is slashed twice for one.
    error AlreadyJudged(bytes32 evidenceId);
    /// @notice An operator may sign different results in these rounds: submit two different rounds of a tick, or two of a
    ///         phase's round 0 and speculative rounds. For a single round call `judge`.
    error RoundsIndependent(uint32 firstRound, uint32 secondRound);
    /// @notice The statements do not conflict: submit two with the same inputs and operator table, and different results.
    error NoConflict();
    /// @notice The operator had not committed before this operator table (`committedAt` is zero if it never has), so an honest
    ///         signer of an earlier release may have signed both: only evidence under a later table counts.
    error NotCommitted(address operator, uint64 committedAt, uint32 referenceTimestamp);
    /// @notice The caller has committed before, and a commitment is permanent: there is nothing to do.
    error AlreadyCommitted(uint64 committedAt);

    // ── Events ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice An operator accepted slashing for conflicting results across rounds.
    event Committed(address indexed operator);

    /// @notice An operator was convicted for two conflicting signatures.
    event Equivocated(
        bytes32 indexed evidenceId,
        address indexed operator,
        bytes32 indexed executionId,
        uint32 phaseIndex,
        bytes32 firstDigest,
        bytes32 secondDigest
    );

    // ── Constants and storage ────────────────────────────────────────────────────────────────────────

    uint256 private constant BN254_KEY_BYTES = 192;
    uint256 private constant G1_BYTES = 64;
    uint256 private constant ECDSA_KEY_BYTES = 20;
    uint256 private constant BN254_SIGNATURE_BYTES = 64;
    /// @dev The first speculative round; the state machine has the same constant.
    uint32 private constant FIRST_ROUND_AHEAD = 2 ** 31;
    string private constant IN_ONE_SLOT = "two digests in one slot";
    string private constant ACROSS_ROUNDS = "two results across rounds";

    IWorkflowStateMachine public immutable stateMachine;
    /// @notice The state machine's two verifiers, as it named them when this judge was deployed; zero: none.
    /// @dev Not asked for again: whoever can have it name another one could have anything that an honest operator has signed
    ///      pass for a digest of any slot.
    ICertificateVerifier public immutable verifier;
    ICertificateVerifier public immutable ecdsaVerifier;
    IKeyRegistrar public immutable keyRegistrar;
    ISlasher public immutable slasher;

    /// @notice True if an operator has been judged for a slot. A conviction in any of the rounds that share one result also
    ///         marks round 0, which stands for all of them.
    mapping(bytes32 evidenceId => bool) public judged;
    /// @notice The time of an operator's `commit`; zero if it has not committed.
    mapping(address operator => uint64) public committedAt;

    constructor(IWorkflowStateMachine stateMachine_, IKeyRegistrar keyRegistrar_, ISlasher slasher_) {
        (stateMachine, keyRegistrar, slasher) = (stateMachine_, keyRegistrar_, slasher_);
        verifier = ICertificateVerifier(stateMachine_.verifier());
        ecdsaVerifier = ICertificateVerifier(stateMachine_.ecdsaVerifier());
    }

    // ── Judging ──────────────────────────────────────────────────────────────────────────────────────

    /// @notice Makes the caller slashable by `judgeAcrossRounds`, permanently, for what it signs under operator tables with a
    ///         later reference timestamp. Call it only once the operator's signer refuses such signatures.
    /// Requirements: the caller has not committed before.
    function commit() external {
        if (committedAt[msg.sender] != 0) revert AlreadyCommitted(committedAt[msg.sender]);
        committedAt[msg.sender] = uint64(block.timestamp);
        emit Committed(msg.sender);
    }

    /// @notice Has whoever owns the key slashed, if it signed both statements in this slot.
    /// Requirements: the state machine knows the execution, and the phase had the attempt; the statements have different
    /// digests; both signatures are the key's, on a curve whose signatures count (Bn254Ended); its operator has it registered for the phase's operator set; the operator was
    /// not judged for this slot before, nor for a round that shares its result; and the slasher agrees.
    /// @param key Of BN254 abi.encode(g1X, g1Y, g2X[0], g2X[1], g2Y[0], g2Y[1]), imaginary parts first; of ECDSA the key's
    ///        address, packed.
    function judge(
        PhaseDigests.PhaseSlot calldata slot,
        bytes calldata key,
        Statement calldata first,
        Statement calldata second
    ) external returns (bytes32 evidenceId) {
        Finding memory finding = _verify(slot, slot.round, key, first, second);
        evidenceId = evidenceIdOf(slot, finding.operator);
        if (slot.round != 0 && _sharesResult(slot.tick, slot.round)) _markJudged(_offenceIdOf(slot, finding.operator));
        _convict(slot, finding, evidenceId, IN_ONE_SLOT);
    }

    /// @notice Slashes the key's owner for two results under the same inputs and operator table, in two rounds that share one
    ///         result: any rounds of a tick, or round 0 and the speculative rounds (from 2^31) of a whole phase.
    /// Requirements: those of `judge`; the rounds differ and share one result; the statements differ in their results alone;
    /// and the operator committed before the table's reference timestamp.
    /// @param slot The slot of `first`.
    /// @param secondRound The round of `second`, whose slot is otherwise the same.
    /// @param key As for `judge`.
    /// @return evidenceId The id of round 0, whichever rounds prove the offence.
    function judgeAcrossRounds(
        PhaseDigests.PhaseSlot calldata slot,
        uint32 secondRound,
        bytes calldata key,
        Statement calldata first,
        Statement calldata second
    ) external returns (bytes32 evidenceId) {
        if (
            slot.round == secondRound || !_sharesResult(slot.tick, slot.round) || !_sharesResult(slot.tick, secondRound)
        ) {
            revert RoundsIndependent(slot.round, secondRound);
        }
        if (
            first.inputsHash != second.inputsHash || first.referenceTimestamp != second.referenceTimestamp
                || first.resultHash == second.resultHash
        ) revert NoConflict();
        Finding memory finding = _verify(slot, secondRound, key, first, second);
        _requireCommitted(finding.operator, first.referenceTimestamp);
        evidenceId = _offenceIdOf(slot, finding.operator);
        _convict(slot, finding, evidenceId, ACROSS_ROUNDS);
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice What names an operator's misbehaviour in a slot.
    function evidenceIdOf(PhaseDigests.PhaseSlot memory slot, address operator) public view returns (bytes32) {
        return keccak256(abi.encode(block.chainid, stateMachine, slot, operator));
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _verify(
        PhaseDigests.PhaseSlot memory slot,
        uint32 secondRound,
        bytes calldata key,
        Statement calldata first,
        Statement calldata second
    ) private view returns (Finding memory finding) {
        Types.PhaseView memory phase = stateMachine.getPhase(slot.executionId, slot.phaseIndex);
        if (slot.attempt == 0 || slot.attempt > phase.attempt) revert NoSuchAttempt(slot.attempt, phase.attempt);
        finding.operatorSet = OperatorSet(phase.avs, phase.operatorSetId);
        bool ecdsa = phase.curve == Types.CurveType.ECDSA;
        if (!ecdsa) _requireBn254();

        finding.firstDigest = _digestOf(finding.operatorSet, ecdsa, slot, first);
        finding.secondDigest = _digestOf(finding.operatorSet, ecdsa, _inRound(slot, secondRound), second);
        if (finding.firstDigest == finding.secondDigest) revert SameDigest(finding.firstDigest);
        _requireSigned(ecdsa, key, finding.firstDigest, first.signature, 0);
        _requireSigned(ecdsa, key, finding.secondDigest, second.signature, 1);
        finding.operator = _operatorOf(finding.operatorSet, ecdsa, key);
        // Of an attempt that is over only the execution's start is still known, which is no later.
        finding.misbehavedAt =
            slot.attempt == phase.attempt ? phase.startedAt : stateMachine.getExecution(slot.executionId).startedAt;
    }

    function _convict(
        PhaseDigests.PhaseSlot calldata slot,
        Finding memory finding,
        bytes32 evidenceId,
        string memory description
    ) private {
        _markJudged(evidenceId);
        emit Equivocated(
            evidenceId, finding.operator, slot.executionId, slot.phaseIndex, finding.firstDigest, finding.secondDigest
        );
        slasher.slash(finding.operatorSet, finding.operator, evidenceId, finding.misbehavedAt, description);
    }

    function _markJudged(bytes32 evidenceId) private {
        if (judged[evidenceId]) revert AlreadyJudged(evidenceId);
        judged[evidenceId] = true;
    }

    /// @dev Nobody signs under an operator table before its reference timestamp, so a later table proves that both signatures
    ///      were made after the commitment.
    function _requireCommitted(address operator, uint32 referenceTimestamp) private view {
        uint64 since = committedAt[operator];
        if (since != 0 && referenceTimestamp > since) return;
        revert NotCommitted(operator, since, referenceTimestamp);
    }

    /// @dev Must match `shares_result` in hourglass/certificate/slots.py, which signers enforce. The other rounds of a whole
    ///      phase stay independent, so that a failed proposal cannot block the phase.
    function _sharesResult(uint32 tick, uint32 round) private pure returns (bool) {
        return tick != 0 || round == 0 || round >= FIRST_ROUND_AHEAD;
    }

    function _offenceIdOf(PhaseDigests.PhaseSlot memory slot, address operator) private view returns (bytes32) {
        return evidenceIdOf(_inRound(slot, 0), operator);
    }

    function _inRound(PhaseDigests.PhaseSlot memory slot, uint32 round)
        private
        pure
        returns (PhaseDigests.PhaseSlot memory)
    {
        return PhaseDigests.PhaseSlot(slot.executionId, slot.phaseIndex, slot.attempt, slot.tick, round);
    }

    /// @dev An AVS leaves a curve when others might forge its operators' signatures.
    function _requireBn254() private view {
        uint32 lastSecond = stateMachine.bn254End();
        if (lastSecond == 0 || block.timestamp <= lastSecond) return;
        revert IWorkflowStateMachineErrors.Bn254Ended(lastSecond, uint64(block.timestamp));
    }

    function _digestOf(
        OperatorSet memory operatorSet,
        bool ecdsa,
        PhaseDigests.PhaseSlot memory slot,
        Statement calldata statement
    ) private view returns (bytes32) {
        bytes32 messageHash = keccak256(
            abi.encode(
                PhaseDigests.PHASE_RESULT_TYPEHASH,
                block.chainid,
                stateMachine,
                PhaseDigests.operatorSetKey(operatorSet),
                slot,
                statement.inputsHash,
                statement.resultHash
            )
        );
        if (ecdsa && address(ecdsaVerifier) == address(0)) revert EcdsaVerifierUnknown();
        return (ecdsa ? ecdsaVerifier : verifier).calculateCertificateDigest(statement.referenceTimestamp, messageHash);
    }

    /// @dev The registrar knows whose a key is whatever set it was registered for, so it is asked for the set's as well.
    function _operatorOf(OperatorSet memory operatorSet, bool ecdsa, bytes calldata key)
        private
        view
        returns (address operator)
    {
        (operator,) = keyRegistrar.getOperatorFromSigningKey(operatorSet, key);
        bytes32 keyHash = keccak256(ecdsa ? key : key[:G1_BYTES]);
        if (operator == address(0) || keyRegistrar.getKeyHash(operatorSet, operator) != keyHash) revert KeyUnknown();
    }

    function _requireSigned(bool ecdsa, bytes calldata key, bytes32 digest, bytes calldata signature, uint256 number)
        private
        view
    {
        bool valid = ecdsa ? _ecdsaSigned(key, digest, signature) : _bn254Signed(key, digest, signature);
        if (!valid) revert SignatureNotTheKeys(number);
    }

    function _ecdsaSigned(bytes calldata key, bytes32 digest, bytes calldata signature) private pure returns (bool) {
        if (key.length != ECDSA_KEY_BYTES) revert KeyLengthMismatch(ECDSA_KEY_BYTES, key.length);
        // A signature with a high s, or none at all, recovers to nobody.
        (address signer, ECDSA.RecoverError problem,) = ECDSA.tryRecover(digest, signature);
        return problem == ECDSA.RecoverError.NoError && signer == address(bytes20(key));
    }

    function _bn254Signed(bytes calldata key, bytes32 digest, bytes calldata signature) private view returns (bool) {
        if (key.length != BN254_KEY_BYTES) revert KeyLengthMismatch(BN254_KEY_BYTES, key.length);
        if (signature.length != BN254_SIGNATURE_BYTES) return false;
        (BN254.G1Point memory g1, BN254.G2Point memory g2) = abi.decode(key, (BN254.G1Point, BN254.G2Point));
        (bool valid,) = BN254.verifySignature(digest, g1, g2, abi.decode(signature, (BN254.G1Point)));
        return valid && !BN254.isIdentity(g1);
    }
}
