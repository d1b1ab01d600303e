// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title Dynamic pricing hook that a fee schedule can use instead of a fixed fee per phase
/// @dev The vault calls the pricer with `staticcall`. While the pricer reverts, no execution can start. Executions that
/// have already started are not affected.
interface IFeePricer {
    /// @notice Returns the price of an execution in the fee schedule's token. The vault charges `total / phaseCount`,
    /// rounded down, for each phase.
    function priceOf(bytes32 workflowId, address initiator, bytes calldata payload, uint32 phaseCount)
        external
        view
        returns (uint256 total);
}
