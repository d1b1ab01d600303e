// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @notice A phase's certified result, with the context that a consumer needs to validate it.
/// @param executionNumber The execution's sequence number in the state machine, starting at 1.
/// @param creator The account that registered the workflow. Workflow names are scoped to their creator, and each new
/// registration of a name increments the version.
/// @param initiator The account that started the execution. Any account can start an execution.
/// @param startedAt The timestamp at which the execution started.
/// @param phaseStartedAt The timestamp at which the phase's successful attempt started on-chain.
struct CertifiedResult {
    bytes32 executionId;
    uint64 executionNumber;
    bytes32 workflowId;
    address creator;
    string workflowName;
    uint32 workflowVersion;
    address initiator;
    uint64 startedAt;
    uint32 phaseIndex;
    uint64 phaseStartedAt;
    bytes payload;
    bytes result;
}

/// @title Interface of a consumer contract, which receives certified results
/// @notice A consumer must declare this interface through ERC-165. Inherit from ResultConsumer to get the standard
/// checks.
interface IResultConsumer {
    /// @notice Receives a certified result. Deliveries calls this function once per execution of each phase that has
    /// this contract as its consumer. If the call reverts, the delivery can be retried.
    function onResult(CertifiedResult calldata certified) external;
}

/// @title Registry of the accounts that a workflow creator trusts to start executions
interface IStarters {
    /// @notice Returns true if `creator` trusts `starter` to start executions on the creator's behalf.
    function startsFor(address creator, address starter) external view returns (bool);
}

/// @title Receiver interface of the Chainlink Runtime Environment (CRE)
interface IReceiver {
    /// @notice Receives a certified result as a CRE report.
    /// @param metadata The packed workflow ID (32 bytes), name (10), owner (20) and report ID (2).
    function onReport(bytes calldata metadata, bytes calldata report) external;
}
