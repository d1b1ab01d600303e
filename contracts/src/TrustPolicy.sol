// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Ownable} from "@openzeppelin/contracts/access/Ownable.sol";

import {Owned} from "./Owned.sol";
import {PhaseRecords} from "./PhaseRecords.sol";
import {OperatorSet} from "./interfaces/ICertificateVerifier.sol";
import {IGuard} from "./interfaces/IGuard.sol";
import {ITrustPolicy} from "./interfaces/ITrustPolicy.sol";
import {IWorkflowStateMachineTypes as Types} from "./interfaces/IWorkflowStateMachine.sol";
import {Tolerances} from "./libraries/Tolerances.sol";

/// @title A consumer's choice of the definitions of one workflow that it trusts
/// @notice The first definition is trusted from deployment. A later one must meet the same rules and outlast the delay
/// without a veto. Its predecessor then retires after the overlap, so the creator cannot fall back to old code.
contract TrustPolicy is ITrustPolicy, Owned, PhaseRecords {
    uint16 private constant BASIS_POINTS = 10_000;

    /// @inheritdoc ITrustPolicy
    IGuard public immutable guard;
    /// @inheritdoc ITrustPolicy
    bytes32 public immutable workflowNameHash;
    /// @notice The definition that the policy was deployed with. A pinned policy never trusts another.
    bytes32 public immutable firstDefinition;
    uint32 private immutable OVERLAP;

    /// @inheritdoc ITrustPolicy
    address public proposer;
    /// @inheritdoc ITrustPolicy
    bool public proposalsBlocked;
    /// @inheritdoc ITrustPolicy
    bool public listsStarters;
    /// @inheritdoc ITrustPolicy
    mapping(address account => bool) public isStarter;

    Rules private _rules;

    /// @dev A definition's periods of trust. They share a slot, so that `requireTrusted` reads only one.
    /// @param from The time of its latest admission, or 0.
    /// @param until The end of that period, or 0 while the definition has no successor.
    /// @param earlierUntil The end of its previous period, which may still be running when it is proposed again.
    struct Trust {
        uint64 from;
        uint64 until;
        uint64 earlierUntil;
    }

    mapping(bytes32 definitionHash => Trust) private _trust;
    /// @dev The most recent proposal, pending or admitted, or zero after its revocation.
    bytes32 private _latest;
    /// @dev The definition that was current when `_latest` was proposed.
    bytes32 private _predecessor;
    /// @dev The tolerances of `_latest` and of `_predecessor`. They outlast a revocation.
    bytes private _latestTolerances;
    bytes private _predecessorTolerances;

    /// @notice The definition changes the tolerances that the policy requires. Keep them, or let the policy's owner
    /// propose it.
    error TolerancesChanged(string required, string actual);

    /// @param owner_ The account that manages the proposer and the starters. It must not be the creator's hot key.
    /// @param proposer_ The account on this chain that may propose, or zero.
    /// @param starters The source-chain accounts whose executions consumers accept. If empty, the creator decides.
    /// @param first The definition to trust from now on.
    constructor(
        IGuard guard_,
        address owner_,
        address proposer_,
        Rules memory rules_,
        address[] memory starters,
        Definition memory first
    ) Owned(owner_) {
        if (rules_.minThreshold == 0 || rules_.minThreshold > BASIS_POINTS) {
            revert MinThresholdOutOfRange(rules_.minThreshold);
        }
        // The call also reverts if the guard is not deployed on this chain.
        if (guard_.guardian() == address(0)) revert IGuard.NoGuardian();
        (guard, proposer, OVERLAP) = (guard_, proposer_, rules_.overlap);
        workflowNameHash = keccak256(bytes(first.name));
        _storeRules(rules_);
        for (uint256 i = 0; i < starters.length; ++i) {
            _allowStarter(starters[i], true);
        }
        firstDefinition = _checkedHash(first);
        _recordPhases(firstDefinition, first.phases, false);
        _schedule(firstDefinition, Tolerances.listOf(first.phases), uint64(block.timestamp));
    }

    // ── Proposals ────────────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc ITrustPolicy
    function propose(
        string memory name,
        Types.PhaseDefinition[] memory phases,
        Types.PhaseOptions[] memory options,
        uint32 executionTimeout
    ) external returns (bytes32 definitionHash) {
        if (msg.sender != owner()) {
            if (msg.sender != proposer) revert NotProposer(msg.sender);
            if (proposalsBlocked) revert ProposalsBlocked();
        }
        if (keccak256(bytes(name)) != workflowNameHash) revert OtherWorkflowName(name);
        definitionHash = _checkedHash(Definition(name, phases, options, executionTimeout));
        if (_rules.delay == 0 && definitionHash != firstDefinition) {
            revert PolicyPinned(firstDefinition, definitionHash);
        }
        if (definitionHash == _latest || definitionHash == current()) revert AlreadyProposed(definitionHash);
        _dropPending();
        Trust storage earlier = _trust[definitionHash];
        _recordPhases(definitionHash, phases, earlier.from != 0 || earlier.earlierUntil != 0);
        _schedule(definitionHash, _checkedTolerances(phases), uint64(block.timestamp) + _rules.delay);
    }

    /// @inheritdoc ITrustPolicy
    function veto() public {
        if (msg.sender != guard.guardian() && msg.sender != owner()) revert NotGuardian(msg.sender);
        proposalsBlocked = true;
        emit Vetoed(_dropPending(), msg.sender);
    }

    /// @inheritdoc ITrustPolicy
    function revoke(bytes32 definitionHash) external {
        bool isKnown = isTrusted(definitionHash) || (definitionHash == _latest && definitionHash != 0);
        veto();
        if (!isKnown) revert DefinitionNotTrusted(definitionHash);
        delete _trust[definitionHash];
        if (definitionHash == _latest) _latest = 0;
        emit Revoked(definitionHash, msg.sender);
    }

    /// @inheritdoc ITrustPolicy
    function allowProposals(address proposer_) external onlyOwner {
        (proposer, proposalsBlocked) = (proposer_, false);
        emit ProposalsAllowed(proposer_);
    }

    /// @inheritdoc ITrustPolicy
    function allowStarter(address starter, bool allowed) external onlyOwner {
        _allowStarter(starter, allowed);
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc ITrustPolicy
    function requireTrusted(bytes32 definitionHash) public view {
        if (!isTrusted(definitionHash)) revert DefinitionNotTrusted(definitionHash);
    }

    /// @inheritdoc ITrustPolicy
    function requireTrustedExecution(bytes32 definitionHash, address initiator) external view {
        requireTrusted(definitionHash);
        if (listsStarters && !isStarter[initiator]) revert InitiatorNotTrusted(initiator);
    }

    /// @inheritdoc ITrustPolicy
    function streamInterval(bytes32 definitionHash, uint32 phaseIndex) external view returns (uint32) {
        return _records[definitionHash][phaseIndex].interval;
    }

    /// @inheritdoc ITrustPolicy
    function isTrusted(bytes32 definitionHash) public view returns (bool) {
        Trust memory trust = _trust[definitionHash];
        if (block.timestamp < trust.earlierUntil) return true;
        return trust.from != 0 && block.timestamp >= trust.from && (trust.until == 0 || block.timestamp < trust.until);
    }

    /// @inheritdoc ITrustPolicy
    function requireQuorum(OperatorSet memory operatorSet, uint16 threshold, uint256 stake) public view {
        if (threshold < _rules.minThreshold) revert ThresholdTooLow(_rules.minThreshold, threshold);
        if (stake < _rules.minStake) revert StakeTooLow(_rules.minStake, stake);
        OperatorSet[] storage allowed = _rules.operatorSets;
        for (uint256 i = 0; i < allowed.length; ++i) {
            if (allowed[i].avs == operatorSet.avs && allowed[i].id == operatorSet.id) return;
        }
        revert OperatorSetNotAllowed(operatorSet.avs, operatorSet.id);
    }

    /// @inheritdoc ITrustPolicy
    function current() public view returns (bytes32) {
        return _hasPending() ? _predecessor : _latest;
    }

    /// @inheritdoc ITrustPolicy
    function pending() external view returns (bytes32 definitionHash, uint64 admittedAt) {
        if (_hasPending()) return (_latest, _trust[_latest].from);
    }

    /// @inheritdoc ITrustPolicy
    function rules() external view returns (Rules memory) {
        return _rules;
    }

    /// @notice Returns the tolerances of the most recently admitted definition, which only the owner's proposals may
    /// change. The text has the index and the tolerance of each phase that agrees on observations, as in
    /// "0=exact 2=none". It is empty, and requires nothing, if no phase has a tolerance.
    function requiredTolerances() public view returns (bytes memory) {
        return _hasPending() ? _predecessorTolerances : _latestTolerances;
    }

    /// @inheritdoc ITrustPolicy
    function owner() public view override(ITrustPolicy, Ownable) returns (address) {
        return super.owner();
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _hasPending() internal view override returns (bool) {
        return _trust[_latest].from > block.timestamp;
    }

    /// @dev Schedules a definition's admission and the current one's retirement. No proposal may be pending.
    function _schedule(bytes32 definitionHash, bytes memory tolerances, uint64 admittedAt) private {
        if (_latest != 0) _trust[_latest].until = admittedAt + OVERLAP;
        (_predecessor, _latest) = (_latest, definitionHash);
        _predecessorTolerances = _latestTolerances;
        _latestTolerances = tolerances;
        Trust memory earlier = _trust[definitionHash];
        // The earlier period has started, so only its end is kept. A dropped proposal left that end in `earlierUntil`.
        _trust[definitionHash] = Trust(admittedAt, 0, earlier.from == 0 ? earlier.earlierUntil : earlier.until);
        emit DefinitionProposed(definitionHash, admittedAt);
    }

    /// @dev Undoes `_schedule` if the proposal is still pending, and returns its hash.
    function _dropPending() private returns (bytes32 dropped) {
        if (!_hasPending()) return 0;
        (dropped, _latest) = (_latest, _predecessor);
        _latestTolerances = _predecessorTolerances;
        _dropPendingMeanings();
        _trust[dropped].from = 0;
        _trust[_latest].until = 0;
    }

    /// @dev Checks every phase against the rules, and returns the hash that WorkflowRegistry gives the definition.
    function _checkedHash(Definition memory definition) private view returns (bytes32) {
        (uint256 count, uint256 optionCount) = (definition.phases.length, definition.options.length);
        if (count == 0 || (optionCount != 0 && optionCount != count)) revert DefinitionMalformed(count, optionCount);
        Types.PhaseOptions memory defaults;
        bool allDefault = definition.executionTimeout == 0;
        for (uint256 i = 0; i < count; ++i) {
            Types.PhaseOptions memory options = optionCount == 0 ? defaults : definition.options[i];
            _checkPhase(i, definition.phases[i], options);
            allDefault = allDefault && keccak256(abi.encode(options)) == keccak256(abi.encode(defaults));
        }
        if (allDefault) return keccak256(abi.encode(definition.name, definition.phases));
        if (optionCount == 0) revert DefinitionMalformed(count, optionCount);
        return
            keccak256(abi.encode(definition.name, definition.phases, definition.options, definition.executionTimeout));
    }

    function _checkPhase(uint256 index, Types.PhaseDefinition memory phase, Types.PhaseOptions memory options)
        private
        view
    {
        OperatorSet memory operatorSet =
            OperatorSet(options.avs == address(0) ? _rules.avs : options.avs, phase.operatorSetId);
        requireQuorum(operatorSet, phase.consensusThreshold, phase.requiredStake);
        if (options.triggerMode == Types.TriggerMode.SOURCE && !_rules.allowTriggerSources) {
            revert TriggerSourcesNotAllowed(index);
        }
    }

    /// @dev The lists must be equal. If a phase could leave the list by changing its type, the next proposal could
    /// bring it back without a tolerance.
    function _checkedTolerances(Types.PhaseDefinition[] memory phases) private view returns (bytes memory actual) {
        actual = Tolerances.listOf(phases);
        bytes memory required = requiredTolerances();
        if (required.length != 0 && msg.sender != owner() && keccak256(actual) != keccak256(required)) {
            revert TolerancesChanged(string(required), string(actual));
        }
    }

    function _allowStarter(address starter, bool allowed) private {
        (listsStarters, isStarter[starter]) = (true, allowed);
        emit StarterAllowed(starter, allowed);
    }

    /// @dev The legacy code generator cannot copy an array of structs from memory to storage.
    function _storeRules(Rules memory given) private {
        (_rules.avs, _rules.minThreshold, _rules.minStake) = (given.avs, given.minThreshold, given.minStake);
        (_rules.delay, _rules.overlap) = (given.delay, given.overlap);
        _rules.allowTriggerSources = given.allowTriggerSources;
        for (uint256 i = 0; i < given.operatorSets.length; ++i) {
            _rules.operatorSets.push(given.operatorSets[i]);
        }
    }
}
