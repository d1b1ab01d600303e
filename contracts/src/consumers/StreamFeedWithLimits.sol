// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {Quorum} from "../libraries/Quorum.sol";
import {StreamProofs} from "../libraries/StreamProofs.sol";
import {StreamFeed} from "./StreamFeed.sol";

/// @title StreamFeed with a minimum stake and a maximum table age chosen by the deployer
/// @notice This contract can be deployed before the operator set's first table reaches this chain. It also has
/// Pyth's `getPrice` and `updatePriceFeedsIfNecessary`.
contract StreamFeedWithLimits is StreamFeed {
    /// @notice The arrays have different lengths, or hold more than was asked for. Pass one element per price.
    error InvalidArgument();
    /// @notice Every stored price is already as recent as requested. Skip the update.
    error NoFreshUpdate();

    uint256 private immutable MIN_STAKE;
    uint32 private immutable MAX_TABLE_AGE;

    constructor(
        StreamProofs.Source memory source,
        uint32 version_,
        uint32 maxAge_,
        uint8 decimals_,
        bytes32 priceId_,
        string memory description_,
        Quorum.Limits memory limits
    ) StreamFeed(source, version_, maxAge_, decimals_, priceId_, description_) {
        Quorum.validate(limits);
        (MIN_STAKE, MAX_TABLE_AGE) = (limits.minStake, limits.maxTableAge);
    }

    /// @notice Calls `update` for each proof if the stored price precedes an entry of `publishTimes`.
    /// Requirements: the arrays match (InvalidArgument); the price needs the update (NoFreshUpdate).
    function updatePriceFeedsIfNecessary(
        bytes[] calldata updateData,
        bytes32[] calldata priceIds,
        uint64[] calldata publishTimes
    ) external {
        if (priceIds.length != publishTimes.length) revert InvalidArgument();
        uint256 time = this.latestRound();
        for (uint256 i = 0; i < priceIds.length; ++i) {
            if (priceIds[i] != priceId || time == 0 || time < publishTimes[i]) {
                return this.updatePriceFeeds(updateData);
            }
        }
        revert NoFreshUpdate();
    }

    /// @notice Returns the latest price. Reverts with StalePrice if it is older than `maxAge`.
    function getPrice(bytes32 id) external view returns (Price memory) {
        return this.getPriceNoOlderThan(id, maxAge);
    }

    /// @inheritdoc StreamFeed
    function minStake() public view override returns (uint256) {
        return MIN_STAKE;
    }

    /// @inheritdoc StreamFeed
    function maxTableAge() public view override returns (uint32) {
        return MAX_TABLE_AGE;
    }

    /// @dev Returns zero. The default is unused here, and computing it would require an operator table.
    function _defaultMinStake(StreamProofs.Source memory) internal pure override returns (uint256) {
        return 0;
    }
}
