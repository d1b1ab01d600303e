// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IGuard} from "./IGuard.sol";

/// @title The views that consumers with a trust policy need from their deliveries contract, on any chain
interface IGuardedDeliveries {
    /// @notice Returns the guard that can stop this contract's deliveries.
    function guard() external view returns (IGuard);

    /// @notice Returns the definition hash of a workflow version. The answer is guaranteed only while a result of that
    /// version is being delivered, because a destination chain learns it from the signed report.
    function definitionOf(bytes32 workflowId) external view returns (bytes32);
}
