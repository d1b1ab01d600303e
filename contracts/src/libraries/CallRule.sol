// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title The rule that both forwarders apply: a call acts once and soon, or not at all
/// @notice A call is a decision about the state that its operators saw.
library CallRule {
    /// @dev Returns true if the operators cannot have seen the latest action for the same need. Both arguments are
    /// block numbers, or both are timestamps.
    /// @param visibleFrom The first state that is certain to have that action, or 0 if there was none.
    function isVoid(uint256 observed, uint256 visibleFrom) internal pure returns (bool) {
        return observed < visibleFrom;
    }

    /// @dev Returns true if a call that was decided at this time may no longer act.
    function hasExpired(uint256 decidedAt, uint256 lifetime) internal view returns (bool) {
        return decidedAt + lifetime < block.timestamp;
    }
}
