// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {CertifiedResults} from "./CertifiedResults.sol";
import {Consumer, Report} from "./interfaces/IReports.sol";
import {IStarters} from "./interfaces/IResultConsumer.sol";
import {IWorkflowStateMachine} from "./interfaces/IWorkflowStateMachine.sol";

/// @title What contracts on other chains are told of this chain's certified results
/// @notice A workflow's creator names contracts on other chains for a phase. Once the phase has completed, `reportOf` answers what the
///         contract there is to be told. Operators read that, each at its own endpoint, and sign it as it stands: so nothing takes
///         effect elsewhere that this chain does not hold. RemoteDeliveries, on the other chain, takes it from anybody.
/// @dev Whatever a report says is judged here, and signed as this contract's word: no other can speak for it.
contract Reports is CertifiedResults {
    /// @param consumer Zero: nobody any longer.
    event RemoteConsumerSet(
        bytes32 indexed workflowId,
        uint32 indexed phaseIndex,
        uint256 indexed chainId,
        address consumer,
        uint32 gasLimit,
        uint24 confirmations
    );

    /// @notice Where creators say who starts executions for them.
    IStarters public immutable deliveries;

    mapping(bytes32 workflowId => mapping(uint32 phaseIndex => mapping(uint256 chainId => Consumer))) private
        _consumers;

    /// @param machine_ The state machine, at its proxy's address.
    /// @param deliveries_ Its Deliveries.
    constructor(IWorkflowStateMachine machine_, IStarters deliveries_) CertifiedResults(machine_) {
        deliveries = deliveries_;
    }

    /// @notice Names who is to be called with a phase's results on another chain from now on. Zero: nobody any longer. To name the same
    ///         account again, with other numbers, does not change since when it is named.
    /// @param confirmations The confirmations that a result needs here before operators sign it, since a reorg cannot undo its delivery
    ///                      on that chain. The largest value, 2^24 - 1, means that its block must be finalized.
    /// Requirements: the caller registered the workflow (NotTheCreator); 1 to MAX_GAS_LIMIT gas (GasLimitOutOfRange).
    function setConsumer(
        bytes32 workflowId,
        uint32 phaseIndex,
        uint256 chainId,
        address consumer,
        uint32 gasLimit,
        uint24 confirmations
    ) external {
        Consumer storage named = _consumers[workflowId][phaseIndex][chainId];
        _name(named, workflowId, consumer, gasLimit);
        named.confirmations = confirmations;
        emit RemoteConsumerSet(workflowId, phaseIndex, chainId, consumer, gasLimit, confirmations);
    }

    /// @notice What the phase's consumer on that chain is to be told: operators sign it with an expiry, once the result has
    ///         the consumer's `confirmations`.
    /// @param number The execution's, counted from 1 over all executions of the state machine.
    /// Requirements: the phase has completed (NotCompleted) with this result (OtherResult), in the execution of this number
    /// (OtherNumber); a consumer is named there (NoConsumer).
    function reportOf(uint256 chainId, bytes32 executionId, uint32 phaseIndex, uint64 number, bytes calldata result)
        external
        view
        returns (Report memory report)
    {
        report.chainId = chainId;
        report.certified = _certified(executionId, phaseIndex, number, result);
        bytes32 workflowId = report.certified.workflowId;
        report.consumer = _consumers[workflowId][phaseIndex][chainId];
        if (report.consumer.account == address(0)) revert NoConsumer(workflowId, phaseIndex);
        (address creator, address initiator) = (report.certified.creator, report.certified.initiator);
        report.isOwnStart = initiator == creator || deliveries.startsFor(creator, initiator);
    }

    /// @notice Who is called with the phase's results on that chain; no account: nobody.
    function consumerOf(bytes32 workflowId, uint32 phaseIndex, uint256 chainId)
        external
        view
        returns (Consumer memory)
    {
        return _consumers[workflowId][phaseIndex][chainId];
    }
}
