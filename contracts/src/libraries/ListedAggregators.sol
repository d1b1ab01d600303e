// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title Reads the aggregators from a state machine that the caller does not control
/// @dev The machine's admin can upgrade it. No response may make the caller revert, or use unbounded gas.
library ListedAggregators {
    /// @dev Three times the gas of reading `WorkflowRegistry.MAX_AGGREGATORS` accounts through the proxy.
    uint256 private constant READ_GAS = 300_000;
    /// @dev The offset and the length that precede an array's elements.
    uint256 private constant HEAD_BYTES = 64;

    /// @notice Returns the state machine's aggregators, or none if its response is not a list of addresses.
    function read(address machine) internal view returns (address[] memory aggregators) {
        (bool success, bytes memory data) = machine.staticcall{gas: READ_GAS}(abi.encodeWithSignature("aggregators()"));
        if (!success || data.length < HEAD_BYTES) return aggregators;
        (uint256 offset, uint256 count) = abi.decode(data, (uint256, uint256));
        if (offset != 32 || count != (data.length - HEAD_BYTES) / 32) return aggregators;
        // Solidity clears the upper bits of each element that it reads from memory. `abi.decode` would revert.
        assembly ("memory-safe") {
            aggregators := add(data, HEAD_BYTES)
        }
    }
}
