// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

/// @title An invariant test that is its own handler
abstract contract OwnHandler {
    struct FuzzSelector {
        address addr;
        bytes4[] selectors;
    }

    /// @dev Forge pays unused gas back to the sender, so the sender must have no part in the test.
    function targetSenders() external pure returns (address[] memory senders) {
        senders = new address[](1);
        senders[0] = address(uint160(uint256(keccak256("sender"))));
    }

    function targetContracts() external view returns (address[] memory targets) {
        targets = new address[](1);
        targets[0] = address(this);
    }
}
