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
import {Certificates} from "../libraries/Certificates.sol";
import {PhaseDigests} from "../libraries/PhaseDigests.sol";
import {ISlasher} from "./ISlasher.sol";

/// @title Slashes operators for equivocation (double-signing)
/// @notice Anyone may submit two conflicting signatures. The contract rebuilds both digests from the slot, verifies
/// both signatures against one key, and checks with the key registrar that the operator uses this key for the phase's
/// operator set. Other keys do not count, because the software of other AVSs may sign anything with them. `judge`
/// slashes for two different digests in one slot, which no release of the signer produces. `judgeAcrossRounds` slashes
/// for different results in rounds that must share one result. Earlier releases of the signer can produce such a pair
/// honestly, so that function applies only to operators that have called `commit`.
/// @dev The verdict depends only on the signed fields and the commitment. It does not depend on the phase's type or
/// start, which a reorg, a false RPC response or a state machine upgrade could change after an operator has signed.
contract EquivocationJudge {
    // ── Types ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice A signature, with the fields that make up its digest apart from the slot.
    /// @param signature For BN254, 64 bytes (X, then Y). For ECDSA, 65 bytes (r, s and v).
    struct Statement {
        uint32 referenceTimestamp;
        bytes32 inputsHash;
        bytes32 resultHash;
        bytes signature;
    }

    /// @dev The outcome of verifying two signatures by the same operator.
    struct Finding {
        OperatorSet operatorSet;
        address operator;
        uint64 misbehavedAt;
        bytes32 firstDigest;
        bytes32 secondDigest;
    }

    // ── Errors ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice The phase has not had this attempt. Pass an attempt from 1 to `latest`.
    error NoSuchAttempt(uint32 attempt, uint32 latest);
    /// @notice Both statements have the same digest. Signing the same message twice is not equivocation.
    error SameDigest(bytes32 digest);
    /// @notice A signature does not verify against this key and the rebuilt digest. Check every field of that
    /// statement.
    error SignatureNotTheKeys(uint256 statement);
    /// @notice The key's length does not match the operator set's curve. Pass 192 bytes for BN254, or a 20-byte address
    /// for ECDSA.
    error KeyLengthMismatch(uint256 expected, uint256 actual);
    /// @notice No operator has registered this key for the phase's operator set. Pass the operator's signing key for
    /// that set.
    error KeyUnknown();
    /// @notice The state machine had no ECDSA verifier when this judge was deployed. Deploy a new judge.
    error EcdsaVerifierUnknown();
    /// @notice Evidence against this operator for this slot has already been accepted. Each slot counts only once.
    error AlreadyJudged(bytes32 evidenceId);
    /// @notice An operator may sign different results in these rounds. Submit two different rounds of a tick, or two
    /// rounds from a phase's round 0 and speculative rounds. For a single round, call `judge`.
    error RoundsIndependent(uint32 firstRound, uint32 secondRound);
    /// @notice The statements do not conflict. Submit two statements with the same inputs and operator table but
    /// different results.
    error NoConflict();
    /// @notice The operator had not called `commit` before this operator table was published (`committedAt` is zero if
    /// it never has). An honest signer of an earlier release may have signed both statements, so only evidence under a
    /// later table counts.
    error NotCommitted(address operator, uint64 committedAt, uint32 referenceTimestamp);
    /// @notice The caller has already called `commit`, and the commitment is permanent. No further action is needed.
    error AlreadyCommitted(uint64 committedAt);

    // ── Events ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice Emitted when an operator opts in to slashing for conflicting results across rounds.
    event Committed(address indexed operator);

    /// @notice Emitted when an operator is proven to have signed two conflicting messages.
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
    /// @dev The first speculative round. Must equal the state machine's constant of the same name.
    uint32 private constant FIRST_ROUND_AHEAD = 2 ** 31;
    string private constant IN_ONE_SLOT = "two digests in one slot";
    string private constant ACROSS_ROUNDS = "two results across rounds";

    IWorkflowStateMachine public immutable stateMachine;
    /// @notice The state machine's BN254 verifier when this judge was deployed. `ecdsaVerifier` is its ECDSA
    /// counterpart, or zero if there was none.
    /// @dev Both are immutable. Otherwise, whoever can replace a verifier could make any signature of an honest
    /// operator pass as a signature for any slot.
    ICertificateVerifier public immutable verifier;
    ICertificateVerifier public immutable ecdsaVerifier;
    IKeyRegistrar public immutable keyRegistrar;
    ISlasher public immutable slasher;

    /// @notice True if evidence with this ID has been accepted. Evidence from any of the rounds that share one result
    /// also marks the ID of round 0, which represents all those rounds.
    mapping(bytes32 evidenceId => bool) public judged;
    /// @notice The timestamp at which an operator called `commit`, or zero if it has not.
    mapping(address operator => uint64) public committedAt;

    constructor(IWorkflowStateMachine stateMachine_, IKeyRegistrar keyRegistrar_, ISlasher slasher_) {
        (stateMachine, keyRegistrar, slasher) = (stateMachine_, keyRegistrar_, slasher_);
        verifier = ICertificateVerifier(stateMachine_.verifier());
        ecdsaVerifier = ICertificateVerifier(stateMachine_.ecdsaVerifier());
    }

    // ── Evidence submission ──────────────────────────────────────────────────────────────────────────

    /// @notice Permanently opts the caller in to slashing by `judgeAcrossRounds`, for signatures under operator tables
    /// with a later reference timestamp. Call this function only after the operator's signer refuses to make such
    /// signatures.
    /// Requirements: the caller has not committed before.
    function commit() external {
        if (committedAt[msg.sender] != 0) revert AlreadyCommitted(committedAt[msg.sender]);
        committedAt[msg.sender] = uint64(block.timestamp);
        emit Committed(msg.sender);
    }

    /// @notice Slashes the key's operator for signing two different digests in one slot.
    /// Requirements: the execution and the attempt exist; the statements have different digests; both signatures verify
    /// against the key, on a curve that is still accepted (Bn254Ended); the key is the operator's registered key for
    /// the phase's operator set; no evidence has been accepted against the operator for this slot or for a round that
    /// shares its result; the slasher accepts the slash.
    /// @param key For BN254, abi.encode(g1X, g1Y, g2X[0], g2X[1], g2Y[0], g2Y[1]), imaginary parts first. For ECDSA,
    /// the key's packed address.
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

    /// @notice Slashes the key's operator for signing different results, with the same inputs and operator table, in
    /// two rounds that must share one result. Those are all rounds of a tick or, for a whole phase, round 0 and the
    /// speculative rounds (from 2^31).
    /// Requirements: as for `judge`; the rounds differ and must share one result; the statements differ only in their
    /// results; the operator called `commit` before the table's reference timestamp.
    /// @param slot The slot of `first`.
    /// @param secondRound The round of `second`, whose slot is otherwise the same.
    /// @param key The operator's key, encoded as for `judge`.
    /// @return evidenceId The evidence ID of round 0, regardless of which rounds were submitted.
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

    /// @notice Returns the ID that identifies an operator's equivocation in a slot.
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
        // The start time of an earlier attempt is not stored, so use the execution's start as a lower bound.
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

    /// @dev Reverts unless the operator committed before the table's reference timestamp. Operators cannot sign under a
    /// table before it exists, so a later table proves that both signatures were made after the commitment.
    function _requireCommitted(address operator, uint32 referenceTimestamp) private view {
        uint64 since = committedAt[operator];
        if (since != 0 && referenceTimestamp > since) return;
        revert NotCommitted(operator, since, referenceTimestamp);
    }

    /// @dev Returns true if this round must have the same result as the other rounds for which the function returns
    /// true. Must match `shares_result` in hourglass/certificate/slots.py, which signers enforce. The other rounds of a
    /// whole phase are independent, so that a failed proposal cannot block the phase.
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

    /// @dev Reverts after the BN254 cutoff. An AVS retires a curve when signatures on it may be forgeable, so they no
    /// longer prove anything.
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
        bytes32 messageHash = Certificates.messageHash(
            block.chainid, address(stateMachine), operatorSet, slot, statement.inputsHash, statement.resultHash
        );
        if (ecdsa && address(ecdsaVerifier) == address(0)) revert EcdsaVerifierUnknown();
        return (ecdsa ? ecdsaVerifier : verifier).calculateCertificateDigest(statement.referenceTimestamp, messageHash);
    }

    /// @dev Returns the key's operator. The registrar resolves keys from any operator set, so this function also checks
    /// that the key is registered for this set.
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
        // `tryRecover` reports an error for malformed and high-s signatures.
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
