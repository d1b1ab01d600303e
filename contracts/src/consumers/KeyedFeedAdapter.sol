// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAggregatorV3} from "../interfaces/IAggregatorV3.sol";
import {BoundedPrices} from "./BoundedPrices.sol";
import {KeyedFeed} from "./KeyedFeed.sol";
import {LatestRound} from "./LatestRound.sol";

/// @title Chainlink's read interface for one key of a KeyedFeed
/// @notice Round r is the value that was in effect at second r, and the latest round's ID is the time of its value.
/// `getRoundData(latest - 1)` therefore returns the previous value. Earlier values are not kept.
contract KeyedFeedAdapter is LatestRound {
    KeyedFeed public immutable feed;
    bytes32 public immutable priceId;
    uint8 public immutable decimals;
    uint32 private immutable STALE_AFTER;
    string public description;

    constructor(KeyedFeed feed_, bytes32 priceId_, string memory description_) {
        (feed, priceId, description) = (feed_, priceId_, description_);
        (decimals, STALE_AFTER) = (feed_.decimals(), feed_.staleAfter());
    }

    /// @inheritdoc IAggregatorV3
    function latestRoundData() public view override returns (uint80, int256, uint256, uint256, uint80) {
        KeyedFeed.Stored memory value = _stored();
        if (value.time == 0) revert NoRound(0);
        if (STALE_AFTER != 0 && uint256(value.time) + STALE_AFTER < block.timestamp) {
            revert BoundedPrices.AnswerStale(value.time);
        }
        return _round(value.time, value.price, value.time);
    }

    /// @inheritdoc IAggregatorV3
    function getRoundData(uint80 roundId) external view returns (uint80, int256, uint256, uint256, uint80) {
        KeyedFeed.Stored memory value = _stored();
        if (value.time != 0 && roundId == value.time) return _round(roundId, value.price, value.time);
        if (value.previousTime == 0 || roundId < value.previousTime || roundId > value.time) revert NoRound(roundId);
        return _round(roundId, value.previousPrice, value.previousTime);
    }

    function _stored() private view returns (KeyedFeed.Stored memory) {
        bytes32[] memory ids = new bytes32[](1);
        ids[0] = priceId;
        return feed.stored(ids)[0];
    }

    /// @dev Caps the time at the block's, so that readers' age calculations cannot underflow.
    function _round(uint80 roundId, int64 answer, uint256 time)
        private
        view
        returns (uint80, int256, uint256, uint256, uint80)
    {
        if (time > block.timestamp) time = block.timestamp;
        return (roundId, answer, time, time, roundId);
    }
}
