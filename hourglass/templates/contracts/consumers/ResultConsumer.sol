// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {CertifiedResult, IResultConsumer, IStarters} from "../interfaces/IResultConsumer.sol";

/// @title A contract that acts on one workflow's results, to build on
/// @notice It trusts a workflow by its creator and name, in any version. Anybody may execute a workflow, at any time and with any
///         payload: so results are refused of executions that neither the creator nor somebody for them (a schedule, say) has
///         started, and so are those that come after a later execution's, unless the contract says otherwise. Executions that began
///         before the contract was deployed never count.
abstract contract ResultConsumer is IResultConsumer {
    /// @notice Only Deliveries tells what was certified: have it deliver.
    error NotDeliveries(address actual);
    /// @notice The result is another workflow's: name this consumer for the one that it was made for.
    error OtherWorkflow(address creator, string workflowName);
    /// @notice Somebody has started this execution whom the consumer does not trust. It needs no result of it.
    error InitiatorNotTrusted(address initiator);
    /// @notice A later execution's result is in effect already.
    error OldResult(uint64 latest, uint64 actual);
    /// @notice The execution started before the contract was deployed, or before `ignoreEarlier`: execute the workflow again.
    error StartedTooEarly(uint64 earliest, uint64 actual);
    /// @notice While the consumer acts on a result it takes no other: deliver this one afterwards.
    error StillActing();
    /// @notice Only the workflow's creator may do this: ask `expected`.
    error NotTheCreator(address expected, address actual);

    /// @dev The interface's own id. It stands here so that a consumer needs no library.
    bytes4 private constant ERC165 = 0x01ffc9a7;

    address public immutable deliveries;
    address public immutable workflowCreator;
    bytes32 public immutable workflowNameHash;

    /// @notice The number of the execution whose result is in effect.
    uint64 public latestExecution;
    /// @notice Executions that started before this second don't count. Those of the second of the deployment do: both may share a
    ///         transaction.
    uint64 public notBefore = uint64(block.timestamp);

    /// @dev The start time of `latestExecution`.
    uint40 private _latestStartedAt;

    bool private transient _isActing;

    modifier onlyCreator() {
        if (msg.sender != _creatorHere()) revert NotTheCreator(_creatorHere(), msg.sender);
        _;
    }

    constructor(address deliveries_, address workflowCreator_, string memory workflowName) {
        (deliveries, workflowCreator) = (deliveries_, workflowCreator_);
        workflowNameHash = keccak256(bytes(workflowName));
    }

    /// @inheritdoc IResultConsumer
    function onResult(CertifiedResult calldata certified) external {
        if (msg.sender != deliveries) revert NotDeliveries(msg.sender);
        bool known = keccak256(bytes(certified.workflowName)) == workflowNameHash;
        if (!known || certified.creator != workflowCreator) {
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

    /// @notice Has results of all executions refused that start up to this second, also certified ones that anybody could still
    ///         deliver. Do so before you undo what this contract did, and after you cancel an execution.
    function ignoreEarlier() external onlyCreator {
        notBefore = uint64(block.timestamp) + 1;
    }

    /// @notice Says by ERC-165 that results can be delivered here.
    function supportsInterface(bytes4 interfaceId) public view virtual returns (bool) {
        return interfaceId == type(IResultConsumer).interfaceId || interfaceId == ERC165;
    }

    /// @dev What the result brings about. To revert is to be called again later.
    function _act(CertifiedResult calldata certified) internal virtual;

    /// @dev Who is the workflow's creator on this chain. On another one than the workflow's, a contract's address can be somebody
    ///      else's: there, name an account of your own.
    function _creatorHere() internal view virtual returns (address) {
        return workflowCreator;
    }

    /// @dev Whose executions count: they choose payload and moment.
    function _isTrusted(address initiator) internal view virtual returns (bool) {
        return initiator == workflowCreator || IStarters(deliveries).startsFor(workflowCreator, initiator);
    }

    /// @dev Whether each result counts for itself, and not the latest alone. Anybody can then choose the order, and which is the last.
    function _takesOldResults() internal view virtual returns (bool) {
        return false;
    }

    /// @dev Returns true if this result makes the results of earlier executions obsolete. Return false for a result that has no
    ///      effect, such as "no alarm": anybody could otherwise deliver it first to block an earlier alarm.
    function _supersedes(CertifiedResult calldata) internal view virtual returns (bool) {
        return true;
    }

    /// @dev Start times and numbers put real executions in the same order. The time decides first because a destination chain can
    ///      check it against its clock, whereas one false report with the largest number would block this contract for ever.
    function _isOlder(CertifiedResult calldata certified) private view returns (bool) {
        if (certified.startedAt != _latestStartedAt) return certified.startedAt < _latestStartedAt;
        return certified.executionNumber < latestExecution;
    }
}
