// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {AccessControl} from "@openzeppelin/contracts/access/AccessControl.sol";

import {OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IAllocationManagerSlashing} from "./IAllocationManagerSlashing.sol";
import {ISlasher} from "./ISlasher.sol";

/// @title Slashes operators through EigenLayer's AllocationManager, with a veto window and a rate limit
/// @notice Set this contract as the slasher of the AVS's operator sets. A contract with JUDGE_ROLE proposes a slash. An
/// account with GUARDIAN_ROLE can veto the slash during the veto window. After the window, anyone can execute it.
/// @dev Slashing is irreversible and a judge may be faulty. Each piece of evidence therefore counts once, each operator
/// is slashed at most once per cooldown, and the terms fix the amount. This bounds the loss that a faulty judge can
/// cause before a guardian reacts.
contract AllocationManagerSlasher is ISlasher, AccessControl {
    // ── Types ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice The slashing parameters of an operator set.
    /// @param wads The fraction of allocated stake to slash for each strategy, where 1e18 is 100 %.
    /// @param objectionWindow The veto window, in seconds. Zero slashes immediately.
    /// @param evidenceLifetime The maximum age of evidence when a slash is executed, in seconds. It must exceed the
    /// veto window and be at most MAX_EVIDENCE_LIFETIME. Keep it within the AllocationManager's deallocation delay,
    /// because deallocated stake cannot be slashed.
    /// @param coolDown The minimum time between two slashes of one operator, in seconds. It must be at least the veto
    /// window.
    struct Terms {
        address[] strategies;
        uint256[] wads;
        uint32 objectionWindow;
        uint32 evidenceLifetime;
        uint32 coolDown;
    }

    enum Stage {
        NONE,
        WAITING,
        VETOED,
        DONE
    }

    struct Sentence {
        OperatorSet operatorSet;
        address operator;
        uint64 executableAt;
        uint64 misbehavedAt;
        Stage stage;
        string description;
    }

    // ── Errors ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice A strategy's slashing fraction is zero or above 100 %. Use a value from 1 to 1e18.
    error WadOutOfRange(address strategy, uint256 wad);
    /// @notice The numbers of strategies and slashing fractions differ. Pass one fraction per strategy.
    error TermsLengthMismatch(uint256 strategies, uint256 wads);
    /// @notice The strategies are not in strictly ascending order of address. Sort them and remove duplicates.
    error StrategiesNotAscending(address previous, address next);
    /// @notice Evidence would expire before the veto window ends. Increase the evidence lifetime, or shorten the
    /// window.
    error WindowOutlivesEvidence(uint32 objectionWindow, uint32 evidenceLifetime);
    /// @notice The evidence lifetime exceeds the retention of operators' journals (slashing-protection databases), so
    /// an honest operator could sign a pruned slot again. Use at most `maximum` seconds.
    error EvidenceOutlivesJournals(uint32 evidenceLifetime, uint32 maximum);
    /// @notice The cooldown is too short for a guardian to review the next slash. Use at least one second, and at least
    /// the veto window.
    error CoolDownTooShort(uint32 coolDown, uint32 objectionWindow);
    /// @notice Slashing is not enabled for this operator set. Call `setTerms` first.
    error NoTerms(address avs, uint32 operatorSetId);
    /// @notice The evidence is older than the evidence lifetime, so the stake may already be deallocated. Submit
    /// evidence and execute slashes promptly.
    error EvidenceTooOld(uint256 misbehavedAt, uint256 oldest);
    /// @notice The evidence has a timestamp in the future. Submit it once that time has passed.
    error EvidenceFromTheFuture(uint256 misbehavedAt, uint256 now_);
    /// @notice This evidence has already been submitted. Each piece of evidence counts only once.
    error AlreadyBrought(bytes32 evidenceId);
    /// @notice The slash is not pending: it does not exist, was vetoed, or has been executed.
    error NotWaiting(bytes32 evidenceId, Stage stage);
    /// @notice The veto window is still open. Execute the slash at or after `executableAt`.
    error WindowOpen(uint256 executableAt, uint256 now_);
    /// @notice The veto window has closed and the slash is executable, so it can no longer be vetoed. Anyone can
    /// execute it.
    error WindowClosed(uint256 executableAt, uint256 now_);
    /// @notice The operator was slashed recently. Execute the slash after the operator's cooldown ends.
    error CoolingDown(address operator, uint256 until);

    // ── Events ───────────────────────────────────────────────────────────────────────────────────────

    event TermsSet(OperatorSet operatorSet, Terms terms);
    event SlashProposed(
        bytes32 indexed evidenceId,
        address indexed operator,
        OperatorSet operatorSet,
        uint256 executableAt,
        string description
    );
    event SlashVetoed(bytes32 indexed evidenceId, address indexed guardian);
    event SlashExecuted(bytes32 indexed evidenceId, address indexed operator, uint256 slashId);

    // ── Storage ──────────────────────────────────────────────────────────────────────────────────────

    bytes32 public constant JUDGE_ROLE = keccak256("JUDGE_ROLE");
    bytes32 public constant GUARDIAN_ROLE = keccak256("GUARDIAN_ROLE");
    /// @notice The maximum evidence lifetime. It equals the time for which an operator's journal retains signed slots.
    uint32 public constant MAX_EVIDENCE_LIFETIME = 30 days;
    uint256 private constant WAD = 1e18;
    uint256 private constant AVS_SHIFT = 96;

    IAllocationManagerSlashing public immutable allocationManager;

    mapping(bytes32 operatorSetKey => Terms) private _terms;
    mapping(bytes32 evidenceId => Sentence) private _sentences;
    /// @notice The timestamp at which the operator's cooldown in this operator set ends.
    mapping(bytes32 operatorSetKey => mapping(address operator => uint256)) public coolsUntil;

    constructor(IAllocationManagerSlashing allocationManager_, address admin) {
        allocationManager = allocationManager_;
        _grantRole(DEFAULT_ADMIN_ROLE, admin);
    }

    // ── Terms ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Sets the slashing parameters of an operator set. An empty list of strategies disables slashing.
    /// Requirements: the caller has DEFAULT_ADMIN_ROLE; strategies are in strictly ascending order, each with a
    /// fraction from 1 to 1e18; the evidence lifetime exceeds the veto window and is at most MAX_EVIDENCE_LIFETIME; the
    /// cooldown is positive and at least the veto window.
    function setTerms(OperatorSet calldata operatorSet, Terms calldata terms) external onlyRole(DEFAULT_ADMIN_ROLE) {
        if (terms.strategies.length != terms.wads.length) {
            revert TermsLengthMismatch(terms.strategies.length, terms.wads.length);
        }
        address previous = address(0);
        for (uint256 i = 0; i < terms.strategies.length; ++i) {
            if (terms.strategies[i] <= previous) revert StrategiesNotAscending(previous, terms.strategies[i]);
            previous = terms.strategies[i];
            if (terms.wads[i] == 0 || terms.wads[i] > WAD) revert WadOutOfRange(previous, terms.wads[i]);
        }
        if (terms.strategies.length != 0) {
            if (terms.objectionWindow >= terms.evidenceLifetime) {
                revert WindowOutlivesEvidence(terms.objectionWindow, terms.evidenceLifetime);
            }
            if (terms.evidenceLifetime > MAX_EVIDENCE_LIFETIME) {
                revert EvidenceOutlivesJournals(terms.evidenceLifetime, MAX_EVIDENCE_LIFETIME);
            }
            if (terms.coolDown == 0 || terms.coolDown < terms.objectionWindow) {
                revert CoolDownTooShort(terms.coolDown, terms.objectionWindow);
            }
        }
        _terms[_keyOf(operatorSet)] = terms;
        emit TermsSet(operatorSet, terms);
    }

    // ── Slashing ─────────────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc ISlasher
    /// @dev Requirements: the caller has JUDGE_ROLE; the operator set has terms; the evidence has not been submitted
    /// before, has not expired, and is not dated in the future.
    function slash(
        OperatorSet calldata operatorSet,
        address operator,
        bytes32 evidenceId,
        uint64 misbehavedAt,
        string calldata description
    ) external onlyRole(JUDGE_ROLE) {
        Terms storage terms = _terms[_keyOf(operatorSet)];
        if (terms.strategies.length == 0) revert NoTerms(operatorSet.avs, operatorSet.id);
        if (_sentences[evidenceId].stage != Stage.NONE) revert AlreadyBrought(evidenceId);
        if (misbehavedAt > block.timestamp) revert EvidenceFromTheFuture(misbehavedAt, block.timestamp);
        _requireFresh(terms, misbehavedAt);

        uint64 executableAt = uint64(block.timestamp) + terms.objectionWindow;
        _sentences[evidenceId] = Sentence(operatorSet, operator, executableAt, misbehavedAt, Stage.WAITING, description);
        emit SlashProposed(evidenceId, operator, operatorSet, executableAt, description);
        if (terms.objectionWindow == 0) _execute(evidenceId);
    }

    /// @notice Permanently vetoes a pending slash. The same evidence cannot be submitted again.
    /// Requirements: the caller has GUARDIAN_ROLE; the slash is pending; its veto window or the operator's cooldown has
    /// not ended.
    function veto(bytes32 evidenceId) external onlyRole(GUARDIAN_ROLE) {
        Sentence storage pendingSlash = _requirePending(evidenceId);
        uint256 executableAt = coolsUntil[_keyOf(pendingSlash.operatorSet)][pendingSlash.operator];
        if (executableAt < pendingSlash.executableAt) executableAt = pendingSlash.executableAt;
        if (block.timestamp >= executableAt) revert WindowClosed(executableAt, block.timestamp);
        pendingSlash.stage = Stage.VETOED;
        emit SlashVetoed(evidenceId, msg.sender);
    }

    /// @notice Executes a pending slash. Anyone may call this function.
    /// Requirements: the slash is pending; its veto window and the operator's cooldown have ended; the evidence has not
    /// expired; the AllocationManager accepts the slash.
    function execute(bytes32 evidenceId) external {
        Sentence storage pendingSlash = _requirePending(evidenceId);
        if (block.timestamp < pendingSlash.executableAt) revert WindowOpen(pendingSlash.executableAt, block.timestamp);
        _execute(evidenceId);
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    function termsOf(OperatorSet calldata operatorSet) external view returns (Terms memory) {
        return _terms[_keyOf(operatorSet)];
    }

    function sentenceOf(bytes32 evidenceId) external view returns (Sentence memory) {
        return _sentences[evidenceId];
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _execute(bytes32 evidenceId) private {
        Sentence storage pendingSlash = _sentences[evidenceId];
        bytes32 key = _keyOf(pendingSlash.operatorSet);
        Terms storage terms = _terms[key];
        if (terms.strategies.length == 0) revert NoTerms(pendingSlash.operatorSet.avs, pendingSlash.operatorSet.id);
        _requireFresh(terms, pendingSlash.misbehavedAt);
        uint256 until = coolsUntil[key][pendingSlash.operator];
        if (block.timestamp < until) revert CoolingDown(pendingSlash.operator, until);

        pendingSlash.stage = Stage.DONE;
        coolsUntil[key][pendingSlash.operator] = block.timestamp + terms.coolDown;
        (uint256 slashId,) = allocationManager.slashOperator(
            pendingSlash.operatorSet.avs,
            IAllocationManagerSlashing.SlashingParams(
                pendingSlash.operator,
                pendingSlash.operatorSet.id,
                terms.strategies,
                terms.wads,
                pendingSlash.description
            )
        );
        emit SlashExecuted(evidenceId, pendingSlash.operator, slashId);
    }

    function _requirePending(bytes32 evidenceId) private view returns (Sentence storage pendingSlash) {
        pendingSlash = _sentences[evidenceId];
        if (pendingSlash.stage != Stage.WAITING) revert NotWaiting(evidenceId, pendingSlash.stage);
    }

    function _requireFresh(Terms storage terms, uint64 misbehavedAt) private view {
        if (block.timestamp > uint256(misbehavedAt) + terms.evidenceLifetime) {
            revert EvidenceTooOld(misbehavedAt, block.timestamp - terms.evidenceLifetime);
        }
    }

    function _keyOf(OperatorSet memory operatorSet) private pure returns (bytes32) {
        return bytes32(uint256(uint160(operatorSet.avs)) << AVS_SHIFT | operatorSet.id);
    }
}
