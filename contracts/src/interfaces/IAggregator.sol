// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title Chainlink's legacy price feed getters, which older integrations such as Aave's oracle still call
/// @notice All getters return 0 until the feed has its first value.
interface IAggregator {
    /// @notice Returns the latest value.
    function latestAnswer() external view returns (int256);

    /// @notice Returns the timestamp of the latest value.
    function latestTimestamp() external view returns (uint256);

    /// @notice Returns the ID of the latest round.
    function latestRound() external view returns (uint256);
}
