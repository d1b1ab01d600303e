// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IAggregator} from "../interfaces/IAggregator.sol";
import {IAggregatorV3} from "../interfaces/IAggregatorV3.sol";

/// @title Derives Chainlink's legacy getters from `latestRoundData`
/// @notice These getters revert whenever `latestRoundData` does, so that no reader mistakes a missing price for zero.
abstract contract LatestRound is IAggregatorV3, IAggregator {
    /// @notice The round does not exist, has been overwritten, precedes the guard's last resume, or belongs to a halted
    /// key. Read the latest round, or update the feed.
    error NoRound(uint80 roundId);

    /// @inheritdoc IAggregatorV3
    function latestRoundData() public view virtual returns (uint80, int256, uint256, uint256, uint80);

    /// @inheritdoc IAggregatorV3
    function version() external pure returns (uint256) {
        return 1;
    }

    /// @inheritdoc IAggregator
    function latestAnswer() external view returns (int256 answer) {
        (, answer,,,) = latestRoundData();
    }

    /// @inheritdoc IAggregator
    function latestTimestamp() external view returns (uint256 updatedAt) {
        (,,, updatedAt,) = latestRoundData();
    }

    /// @inheritdoc IAggregator
    function latestRound() external view virtual returns (uint256 roundId) {
        (roundId,,,,) = latestRoundData();
    }
}
