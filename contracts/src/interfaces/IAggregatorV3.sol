// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title Chainlink's AggregatorV3Interface for reading price feeds
interface IAggregatorV3 {
    /// @notice Returns the number of decimals in the feed's values.
    function decimals() external view returns (uint8);

    /// @notice Returns a human-readable description of the feed.
    function description() external view returns (string memory);

    function version() external view returns (uint256);

    /// @notice Returns the value and timestamps of the given round.
    function getRoundData(uint80 roundId)
        external
        view
        returns (uint80 id, int256 answer, uint256 startedAt, uint256 updatedAt, uint80 answeredInRound);

    /// @notice Returns the value and timestamps of the latest round. Check `updatedAt` for staleness.
    function latestRoundData()
        external
        view
        returns (uint80 roundId, int256 answer, uint256 startedAt, uint256 updatedAt, uint80 answeredInRound);
}
