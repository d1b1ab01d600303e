// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {CertifiedResult, IResultConsumer, IStarters} from "../interfaces/IResultConsumer.sol";

/// @title Base contract for consumers of one workflow's certified results
/// @notice Inherit from this contract and implement `_act`. The workflow is identified by its creator and name, in any
/// version. Anyone can execute a workflow with any payload, so by default the contract accepts only executions started
/// by the creator or a trusted starter, such as a schedule. By default it also rejects results that are older than the
/// latest one. Executions that started before the contract was deployed are always rejected.
abstract contract ResultConsumer is IResultConsumer {
    /// @notice The caller is not the Deliveries contract. Deliver results through `Deliveries.deliver`.
    error NotDeliveries(address actual);
    /// @notice The result belongs to a different workflow. Set this consumer only for the workflow that it was deployed
    /// for.
    error OtherWorkflow(address creator, string workflowName);
    /// @notice The consumer does not trust the account that started this execution, and rejects its results.
    error InitiatorNotTrusted(address initiator);
    /// @notice The consumer has already received the result of a later execution.
    error OldResult(uint64 latest, uint64 actual);
    /// @notice The execution started before the consumer was deployed, or before the last `ignoreEarlier`. Execute the
    /// workflow again.
    error StartedTooEarly(uint64 earliest, uint64 actual);
    /// @notice The consumer is handling another result, and reentrant deliveries are not allowed. Retry afterwards.
    error StillActing();
    /// @notice Only the workflow's creator may call this function. Call from `expected`.
    error NotTheCreator(address expected, address actual);

    /// @dev The interface ID of ERC-165 itself, inlined so that consumers need no library.
    bytes4 private constant ERC165 = 0x01ffc9a7;

    address public immutable deliveries;
    address public immutable workflowCreator;
    bytes32 public immutable workflowNameHash;

    /// @notice The number of the execution whose result is currently in effect.
    uint64 public latestExecution;
    /// @notice Executions that started before this timestamp are rejected. Initially the deployment time, so an
    /// execution started in the deployment transaction is accepted.
    uint64 public notBefore = uint64(block.timestamp);

    /// @dev The start time of the execution `latestExecution`.
    uint40 private _latestStartedAt;

    bool private transient _isActing;

    modifier onlyCreator() {
        if (msg.sender != _creatorHere()) revert NotTheCreator(_creatorHere(), msg.sender);
        _;
    }

    /// @param deliveries_ The Deliveries contract, or RemoteDeliveries on a destination chain.
    /// @param workflowCreator_ The account that registered the workflow.
    /// @param workflowName The workflow's name.
    constructor(address deliveries_, address workflowCreator_, string memory workflowName) {
        (deliveries, workflowCreator) = (deliveries_, workflowCreator_);
        workflowNameHash = keccak256(bytes(workflowName));
    }

    /// @inheritdoc IResultConsumer
    function onResult(CertifiedResult calldata certified) external {
        if (msg.sender != deliveries) revert NotDeliveries(msg.sender);
        bool nameMatches = keccak256(bytes(certified.workflowName)) == workflowNameHash;
        if (!nameMatches || certified.creator != workflowCreator) {
            revert OtherWorkflow(certified.creator, certified.workflowName);
        }
        if (!_isTrusted(certified.initiator)) revert InitiatorNotTrusted(certified.initiator);
        if (certified.startedAt < notBefore) revert StartedTooEarly(notBefore, certified.startedAt);
        if (_isActing) revert StillActing();
        if (_isOlder(certified)) {
            if (!_takesOldResults()) revert OldResult(latestExecution, certified.executionNumber);
        } else if (_supersedes(certified)) {
            (_latestStartedAt, latestExecution) = (uint40(certified.startedAt), certified.executionNumber);
        }
        _isActing = true;
        _act(certified);
        _isActing = false;
    }

    /// @notice Rejects the results of all executions started at or before the current block's timestamp, including
    /// certified results that have not been delivered yet. Call this function before you undo an action of this
    /// contract, and after you cancel an execution.
    /// Requirements: the caller is the workflow's creator (NotTheCreator).
    function ignoreEarlier() external onlyCreator {
        notBefore = uint64(block.timestamp) + 1;
    }

    /// @notice Returns true for IResultConsumer and ERC-165. Deliveries checks this before it delivers a result.
    function supportsInterface(bytes4 interfaceId) public view virtual returns (bool) {
        return interfaceId == type(IResultConsumer).interfaceId || interfaceId == ERC165;
    }

    /// @dev Handles a result that has passed all checks. If this function reverts, the delivery stays pending and can
    /// be retried.
    function _act(CertifiedResult calldata certified) internal virtual;

    /// @dev Returns the account with the creator's privileges on this chain. Override this function on a destination
    /// chain if the creator is a contract, because someone else may control its address there.
    function _creatorHere() internal view virtual returns (address) {
        return workflowCreator;
    }

    /// @dev Returns true if executions started by `initiator` are accepted. An initiator chooses the payload and the
    /// start time. Override to change who is trusted.
    function _isTrusted(address initiator) internal view virtual returns (bool) {
        return initiator == workflowCreator || IStarters(deliveries).startsFor(workflowCreator, initiator);
    }

    /// @dev Override to return true if every result must be handled, not only the latest. Whoever delivers the results
    /// then controls their order.
    function _takesOldResults() internal view virtual returns (bool) {
        return false;
    }

    /// @dev Returns true if this result makes the results of earlier executions obsolete. Return false for a result
    /// that has no effect, such as "no alarm". Otherwise anyone could deliver that result first to block an earlier
    /// alarm.
    function _supersedes(CertifiedResult calldata) internal view virtual returns (bool) {
        return true;
    }

    /// @dev Returns true if the result precedes the latest one, comparing start times first and execution numbers
    /// second. Both give the same order for real executions. Time comes first because a destination chain can check it
    /// against its own clock, whereas one forged report with the maximum number would block this contract permanently.
    function _isOlder(CertifiedResult calldata certified) private view returns (bool) {
        if (certified.startedAt != _latestStartedAt) return certified.startedAt < _latestStartedAt;
        return certified.executionNumber < latestExecution;
    }
}
