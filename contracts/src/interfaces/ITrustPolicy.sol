// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {OperatorSet} from "./ICertificateVerifier.sol";
import {IGuard} from "./IGuard.sol";
import {IWorkflowStateMachineTypes as Types} from "./IWorkflowStateMachine.sol";

/// @title A consumer's choice of the definitions of one workflow that it trusts
/// @notice A definition hash commits to each phase's operator set, threshold, required stake and release. A policy
/// needs no state machine, so it works in the same way on every chain.
interface ITrustPolicy {
    /// @notice The immutable rules that every phase of a definition must meet.
    /// @param avs The state machine's AVS, which owns the operator set of a phase that names no other AVS.
    /// @param operatorSets The operator sets that may execute phases.
    /// @param minThreshold The lowest consensus threshold, from 1 to 10,000 basis points.
    /// @param minStake The lowest `requiredStake`.
    /// @param delay Seconds from a proposal to its admission. 0 pins the policy to its first definition.
    /// @param overlap Seconds for which a definition stays trusted after its successor is admitted.
    /// @param allowTriggerSources Admits phases in SOURCE mode. The creator names their trigger sources outside the
    /// definition, so the creator's key then controls when they fire and with which data.
    struct Rules {
        address avs;
        OperatorSet[] operatorSets;
        uint16 minThreshold;
        uint256 minStake;
        uint32 delay;
        uint32 overlap;
        bool allowTriggerSources;
    }

    /// @notice A workflow definition, with the same fields as at registration.
    /// @param options One entry per phase, or an empty array for default options.
    struct Definition {
        string name;
        Types.PhaseDefinition[] phases;
        Types.PhaseOptions[] options;
        uint32 executionTimeout;
    }

    /// @notice The policy does not trust this definition. Propose it and wait for the policy's delay.
    error DefinitionNotTrusted(bytes32 definitionHash);
    /// @notice The policy does not list the account that started this execution. Submit a value from another execution.
    error InitiatorNotTrusted(address initiator);
    /// @notice The policy is pinned to one definition. Deploy a new policy and new consumers for another release.
    error PolicyPinned(bytes32 pinned, bytes32 actual);
    /// @notice The definition is already the current or the pending one. Wait for its admission, or propose another.
    error AlreadyProposed(bytes32 definitionHash);
    /// @notice Only the policy's proposer or owner may propose. Call from one of them.
    error NotProposer(address actual);
    /// @notice A veto or revocation has blocked proposals. Ask the policy's owner to call `allowProposals`.
    error ProposalsBlocked();
    /// @notice Only the guardian or the policy's owner may veto or revoke. Call from one of them.
    error NotGuardian(address actual);
    /// @notice The policy belongs to a workflow with another name. Use one policy per workflow.
    error OtherWorkflowName(string actual);
    /// @notice The definition has no phases, or its options do not match them. Pass one entry per phase, or none.
    error DefinitionMalformed(uint256 phases, uint256 options);
    /// @notice The policy does not allow this operator set. Use a set that `rules` lists.
    error OperatorSetNotAllowed(address avs, uint32 operatorSetId);
    /// @notice A threshold is below the policy's minimum. Raise it to `minimum` basis points.
    error ThresholdTooLow(uint16 minimum, uint16 actual);
    /// @notice A required stake is below the policy's minimum. Raise it to `minimum`.
    error StakeTooLow(uint256 minimum, uint256 actual);
    /// @notice The phase is fired by trigger sources, which the creator alone chooses. Let operators evaluate the
    /// condition, or deploy a policy with `allowTriggerSources`.
    error TriggerSourcesNotAllowed(uint256 phaseIndex);
    /// @notice The policy's minimum threshold is out of range. Use 1 to 10,000 basis points.
    error MinThresholdOutOfRange(uint16 actual);

    /// @notice Emitted for each proposal, and for the first definition. It replaces any pending proposal.
    event DefinitionProposed(bytes32 indexed definitionHash, uint64 admittedAt);
    /// @param definitionHash The proposal that was dropped, or zero if none was pending.
    event Vetoed(bytes32 indexed definitionHash, address indexed by);
    event Revoked(bytes32 indexed definitionHash, address indexed by);
    event ProposalsAllowed(address indexed proposer);
    event StarterAllowed(address indexed starter, bool allowed);

    /// @notice Proposes a definition, which is admitted after the delay without another transaction. It replaces any
    /// pending proposal. A return to an earlier definition is a proposal like any other.
    /// Requirements: the caller is the owner, or the proposer (NotProposer) while proposals are allowed
    /// (ProposalsBlocked); the definition is new (AlreadyProposed), meets the rules, and matches a pin (PolicyPinned).
    function propose(
        string calldata name,
        Types.PhaseDefinition[] calldata phases,
        Types.PhaseOptions[] calldata options,
        uint32 executionTimeout
    ) external returns (bytes32 definitionHash);

    /// @notice Drops the pending proposal, if any, and blocks the proposer. It takes no hash, so the proposer cannot
    /// evade it by replacing the proposal. Use `revoke` for a definition that is already admitted.
    /// Requirements: the caller is the guardian or the owner (NotGuardian).
    function veto() external;

    /// @notice Ends the trust in a definition at once, and vetoes. Feeds keep their stored values until the guard stops.
    /// Requirements: the caller is the guardian or the owner (NotGuardian); the definition is trusted or pending
    /// (DefinitionNotTrusted).
    function revoke(bytes32 definitionHash) external;

    /// @notice Sets the proposer, and lifts the block of a veto. Zero leaves proposals to the owner.
    /// Requirements: the caller is the owner.
    function allowProposals(address proposer_) external;

    /// @notice Adds or removes an account whose executions consumers accept. The first call sets `listsStarters`.
    /// Requirements: the caller is the owner.
    function allowStarter(address starter, bool allowed) external;

    /// @notice Reverts with DefinitionNotTrusted unless the definition is trusted now.
    function requireTrusted(bytes32 definitionHash) external view;

    /// @notice Like `requireTrusted`, and also reverts with InitiatorNotTrusted if the policy lists starters and the
    /// execution's initiator is not among them.
    function requireTrustedExecution(bytes32 definitionHash, address initiator) external view;

    /// @notice Returns the seconds between the ticks of a stream in a definition that was ever proposed. Returns 0 for
    /// any other phase or definition.
    function streamInterval(bytes32 definitionHash, uint32 phaseIndex) external view returns (uint32);

    /// @notice Returns true if the definition is trusted now.
    function isTrusted(bytes32 definitionHash) external view returns (bool);

    /// @notice Reverts unless the rules allow this operator set (OperatorSetNotAllowed), threshold (ThresholdTooLow)
    /// and required stake (StakeTooLow).
    function requireQuorum(OperatorSet calldata operatorSet, uint16 threshold, uint256 stake) external view;

    /// @notice Returns the most recently admitted definition, or zero if it was revoked.
    function current() external view returns (bytes32);

    /// @notice Returns the proposal that is waiting for its delay and the time of its admission, or zeros.
    function pending() external view returns (bytes32 definitionHash, uint64 admittedAt);

    /// @notice Returns the policy's rules.
    function rules() external view returns (Rules memory);

    /// @notice Returns the keccak256 hash of the workflow's name.
    function workflowNameHash() external view returns (bytes32);

    /// @notice Returns the guard whose guardian may veto and revoke, and whose stop applies to feeds with this policy.
    function guard() external view returns (IGuard);

    /// @notice Returns the account that manages the proposer and the starters, normally a TimelockController.
    function owner() external view returns (address);

    /// @notice Returns the account on this chain that may propose. It is never derived from the creator's address,
    /// which someone else may control on a destination chain.
    function proposer() external view returns (address);

    /// @notice Returns true from a veto or revocation until `allowProposals`.
    function proposalsBlocked() external view returns (bool);

    /// @notice Returns true if the policy decides who may start executions. Otherwise the workflow's creator decides.
    function listsStarters() external view returns (bool);

    /// @notice Returns true if the policy lists this source-chain account as a starter.
    function isStarter(address account) external view returns (bool);
}
