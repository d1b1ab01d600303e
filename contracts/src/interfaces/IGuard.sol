// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title Emergency stop for an AVS's deliveries and feeds on one chain
interface IGuard {
    /// @notice The guardian has stopped deliveries and feeds on this chain. Wait until the guard's owner resumes them.
    error GuardStopped();
    /// @notice The guard is not stopped. There is nothing to resume.
    error GuardNotStopped();
    /// @notice Only the guardian or the owner may call this function. Call from one of them.
    error NotGuardian(address actual);
    /// @notice The guardian is the zero address. Name an account that can react quickly.
    error NoGuardian();

    event Stopped(address indexed by);
    event Resumed(uint64 resumedAt);
    event GuardianSet(address indexed guardian);

    /// @notice Stops all deliveries and feeds that use this guard. Does nothing if they are already stopped.
    /// Requirements: the caller is the guardian or the owner (NotGuardian).
    function stop() external;

    /// @notice Ends the stop. Results and values from before this moment stay invalid.
    /// Requirements: the caller is the owner; the guard is stopped (GuardNotStopped).
    function resume() external;

    /// @notice Replaces the guardian.
    /// Requirements: the caller is the owner; the account is not zero (NoGuardian).
    function setGuardian(address account) external;

    /// @notice Returns the account that may resume and replace the guardian, normally a TimelockController.
    function owner() external view returns (address);

    /// @notice Returns the account that may stop, and veto or revoke in trust policies.
    function guardian() external view returns (address);

    /// @notice Returns true between `stop` and `resume`.
    function stopped() external view returns (bool);

    /// @notice Returns the timestamp of the last `resume`, or 0. Only results and values with a later time are valid.
    function resumedAt() external view returns (uint64);

    /// @notice Returns `resumedAt`, or reverts with GuardStopped. This saves guarded contracts a second call.
    function requireRunning() external view returns (uint64);
}
