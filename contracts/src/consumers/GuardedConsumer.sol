// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IGuard} from "../interfaces/IGuard.sol";
import {IGuardedDeliveries} from "../interfaces/IGuardedDeliveries.sol";
import {CertifiedResult} from "../interfaces/IResultConsumer.sol";
import {ITrustPolicy} from "../interfaces/ITrustPolicy.sol";
import {ResultConsumer} from "./ResultConsumer.sol";

/// @dev The views of GuardedRemoteDeliveries that describe the quorum which signs its reports. All are immutable.
interface IReportingQuorum {
    function homeChain() external view returns (uint256);
    function avs() external view returns (address);
    function operatorSetId() external view returns (uint32);
    function threshold() external view returns (uint16);
    function minStake() external view returns (uint256);
}

/// @title Base contract for consumers that the creator's key alone cannot change
/// @notice Inherit from this contract and implement `_actOnTrusted`. In addition to ResultConsumer's checks, a result
/// must come from a definition that the policy trusts, from one phase, and from one payload. The policy's owner takes
/// the creator's place in `ignoreEarlier`. On a destination chain, the quorum that signs reports must meet the
/// policy's rules too.
abstract contract GuardedConsumer is ResultConsumer {
    /// @notice The results that a consumer accepts.
    /// @param deliveries GuardedDeliveries, or GuardedRemoteDeliveries on a destination chain.
    /// @param payloadHash The keccak256 hash of the execution payload. Zero accepts any payload, and requires a policy
    /// that lists its starters.
    /// @param maxResultAge The seconds after the phase's start in which its result is accepted, or 0 for no limit. The
    /// creator's key can hold a result back for that long. Allow for the phase's timeout.
    struct Subscription {
        address deliveries;
        address creator;
        string workflowName;
        ITrustPolicy policy;
        uint32 phaseIndex;
        bytes32 payloadHash;
        uint32 maxResultAge;
    }

    /// @notice The result belongs to a different phase. Set this consumer only for phase `expected`.
    error OtherPhase(uint32 expected, uint32 actual);
    /// @notice The execution has a different payload. Execute the workflow with the payload that this consumer pins.
    error OtherPayload(bytes32 expected, bytes32 actual);
    /// @notice The policy and the deliveries contract have different guards. Deploy the policy with `expected`.
    error OtherGuard(address expected, address actual);
    /// @notice The creator's key could choose any payload. Pin a payload, or list the starters in the policy.
    error PayloadNotPinned();
    /// @notice The phase started more than `maxResultAge` seconds ago. Execute the workflow again.
    error ResultExpired(uint64 phaseStartedAt, uint32 maxResultAge);

    ITrustPolicy public immutable policy;
    IGuard public immutable guard;
    uint32 public immutable phaseIndex;
    bytes32 public immutable payloadHash;
    uint32 public immutable maxResultAge;

    constructor(Subscription memory subscription)
        ResultConsumer(subscription.deliveries, subscription.creator, subscription.workflowName)
    {
        (policy, guard) = (subscription.policy, subscription.policy.guard());
        (phaseIndex, payloadHash) = (subscription.phaseIndex, subscription.payloadHash);
        maxResultAge = subscription.maxResultAge;
        IGuard expected = IGuardedDeliveries(deliveries).guard();
        if (address(guard) != address(expected)) revert OtherGuard(address(expected), address(guard));
        if (policy.workflowNameHash() != workflowNameHash) {
            revert ITrustPolicy.OtherWorkflowName(subscription.workflowName);
        }
        if (payloadHash == 0 && !policy.listsStarters()) revert PayloadNotPinned();
        _checkReportingQuorum(IReportingQuorum(deliveries), subscription.policy);
    }

    /// @dev Handles a result that has passed all checks. If this function reverts, the delivery stays pending and can
    /// be retried.
    function _actOnTrusted(CertifiedResult calldata certified) internal virtual;

    /// @dev The deliveries contract has the same guard, and has already applied it.
    function _act(CertifiedResult calldata certified) internal virtual override {
        if (!_acceptsPhase(certified.phaseIndex)) revert OtherPhase(phaseIndex, certified.phaseIndex);
        bytes32 actual = keccak256(certified.payload);
        if (payloadHash != 0 && actual != payloadHash) revert OtherPayload(payloadHash, actual);
        policy.requireTrusted(IGuardedDeliveries(deliveries).definitionOf(certified.workflowId));
        if (maxResultAge != 0 && uint256(certified.phaseStartedAt) + maxResultAge < block.timestamp) {
            revert ResultExpired(certified.phaseStartedAt, maxResultAge);
        }
        _actOnTrusted(certified);
    }

    /// @dev Override to accept more phases, such as a fallback.
    function _acceptsPhase(uint32 index) internal view virtual returns (bool) {
        return index == phaseIndex;
    }

    function _creatorHere() internal view virtual override returns (address) {
        return policy.owner();
    }

    function _isTrusted(address initiator) internal view virtual override returns (bool) {
        return policy.listsStarters() ? policy.isStarter(initiator) : super._isTrusted(initiator);
    }

    /// @dev On a destination chain, the reporting quorum alone vouches for the result and its definition hash. The
    /// source chain's deliveries contract reads both from the state machine, and has no `homeChain`.
    function _checkReportingQuorum(IReportingQuorum remote, ITrustPolicy policy_) private view {
        try remote.homeChain() {
            policy_.requireQuorum(
                OperatorSet(remote.avs(), remote.operatorSetId()), remote.threshold(), remote.minStake()
            );
        } catch {}
    }
}
