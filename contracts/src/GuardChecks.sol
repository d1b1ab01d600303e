// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IGuard} from "./interfaces/IGuard.sol";
import {IGuardedDeliveries} from "./interfaces/IGuardedDeliveries.sol";

/// @title Base contract of the deliveries contracts that a guardian can stop
abstract contract GuardChecks is IGuardedDeliveries {
    /// @notice The execution started before the guard was last resumed, so its results are not delivered. Execute the
    /// workflow again.
    error StartedBeforeResume(uint64 resumedAt, uint64 actual);

    /// @notice The guard whose `stop` halts all deliveries.
    IGuard public immutable guard;

    constructor(IGuard guard_) {
        guard = guard_;
    }

    /// @dev Rejects a start in the same second as the resume too, because it may have come first.
    function _requireGuardAllows(uint64 startedAt) internal view {
        uint64 resumedAt = guard.requireRunning();
        if (startedAt <= resumedAt) revert StartedBeforeResume(resumedAt, startedAt);
    }
}
