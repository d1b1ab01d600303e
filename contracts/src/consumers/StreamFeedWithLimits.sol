// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Quorum} from "../libraries/Quorum.sol";
import {StreamProofs} from "../libraries/StreamProofs.sol";
import {StreamFeed} from "./StreamFeed.sol";

/// @title StreamFeed with a minimum stake and a maximum table age chosen by the deployer
/// @notice This contract can be deployed before the operator set's first table reaches this chain.
contract StreamFeedWithLimits is StreamFeed {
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
