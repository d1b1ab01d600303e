// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {CertifiedResults} from "./CertifiedResults.sol";
import {Consumer, Report} from "./interfaces/IReports.sol";
import {IStarters} from "./interfaces/IResultConsumer.sol";
import {IWorkflowStateMachine} from "./interfaces/IWorkflowStateMachine.sol";

/// @title Builds the cross-chain reports that carry certified results to destination chains
/// @notice A workflow's creator sets a consumer for a phase on each destination chain. Once the phase completes,
/// `reportOf` returns the report for that consumer. Each operator reads the report from its own RPC endpoint and signs
/// it unchanged, so only results that exist on the source chain are delivered. Anyone can then relay the signed report
/// to RemoteDeliveries on the destination chain.
/// @dev The signed message includes this contract's address, so reports from any other contract are rejected.
contract Reports is CertifiedResults {
    /// @notice Emitted when a phase's consumer on a destination chain is set.
    /// @param consumer Zero if the consumer was removed.
    event RemoteConsumerSet(
        bytes32 indexed workflowId,
        uint32 indexed phaseIndex,
        uint256 indexed chainId,
        address consumer,
        uint32 gasLimit,
        uint24 confirmations
    );

    /// @notice The Deliveries contract, in which creators register their trusted starters.
    IStarters public immutable deliveries;

    mapping(bytes32 workflowId => mapping(uint32 phaseIndex => mapping(uint256 chainId => Consumer))) private
        _consumers;

    /// @param machine_ The address of the state machine's proxy.
    /// @param deliveries_ The state machine's Deliveries contract.
    constructor(IWorkflowStateMachine machine_, IStarters deliveries_) CertifiedResults(machine_) {
        deliveries = deliveries_;
    }

    /// @notice Sets the consumer that receives a phase's results on a destination chain. Zero removes the consumer.
    /// Setting the same consumer again with other settings does not change `namedAt`.
    /// @param confirmations The confirmations that a result needs on the source chain before operators sign its report.
    /// A source-chain reorg cannot undo a delivery on the destination chain. The maximum value, 2^24 - 1, requires a
    /// finalized block.
    /// Requirements: the caller is the workflow's creator (NotTheCreator); the gas limit is 1 to MAX_GAS_LIMIT
    /// (GasLimitOutOfRange).
    function setConsumer(
        bytes32 workflowId,
        uint32 phaseIndex,
        uint256 chainId,
        address consumer,
        uint32 gasLimit,
        uint24 confirmations
    ) external {
        Consumer storage stored = _consumers[workflowId][phaseIndex][chainId];
        _setConsumer(stored, workflowId, consumer, gasLimit);
        stored.confirmations = confirmations;
        emit RemoteConsumerSet(workflowId, phaseIndex, chainId, consumer, gasLimit, confirmations);
    }

    /// @notice Returns the report for the phase's consumer on a destination chain. Operators sign the report with an
    /// expiry time once the result has the consumer's `confirmations`.
    /// @param number The execution's sequence number in the state machine, starting at 1.
    /// Requirements: the phase has completed (NotCompleted); `result` (OtherResult) and `number` (OtherNumber) are
    /// correct; a consumer is set for that chain (NoConsumer).
    function reportOf(uint256 chainId, bytes32 executionId, uint32 phaseIndex, uint64 number, bytes calldata result)
        external
        view
        returns (Report memory report)
    {
        report.chainId = chainId;
        report.certified = _loadCertifiedResult(executionId, phaseIndex, number, result);
        bytes32 workflowId = report.certified.workflowId;
        report.consumer = _consumers[workflowId][phaseIndex][chainId];
        if (report.consumer.account == address(0)) revert NoConsumer(workflowId, phaseIndex);
        (address creator, address initiator) = (report.certified.creator, report.certified.initiator);
        report.isOwnStart = initiator == creator || deliveries.startsFor(creator, initiator);
    }

    /// @notice Returns the phase's consumer on a destination chain. `account` is zero if no consumer is set.
    function consumerOf(bytes32 workflowId, uint32 phaseIndex, uint256 chainId)
        external
        view
        returns (Consumer memory)
    {
        return _consumers[workflowId][phaseIndex][chainId];
    }
}
