// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IPythPrices} from "../../interfaces/IPythPrices.sol";

/// @title Example market in which each trade brings its own price
/// @notice It only keeps score and holds no funds. A trader can choose the best price of the last `maxAge` seconds, so
/// a market with real money must take the order first, and settle it at a later tick.
contract PaperMarket {
    /// @notice The feed's price is worse than the trade's limit. Submit the trade again with a current proof.
    error PriceMoved(int64 price, int64 limit);

    event Traded(address indexed trader, bytes32 indexed id, int64 size, int64 price, uint256 priceTime);

    /// @param size The number of units held. It is negative for a short position.
    /// @param cost The sum of size times price over all trades, in the feed's decimals.
    struct Position {
        int128 size;
        int128 cost;
    }

    IPythPrices public immutable feed;
    /// @notice The maximum age of a trade's price, in seconds.
    uint32 public immutable maxAge;
    mapping(address trader => mapping(bytes32 id => Position)) public positions;

    constructor(IPythPrices feed_, uint32 maxAge_) {
        (feed, maxAge) = (feed_, maxAge_);
    }

    /// @notice Submits the proofs to the feed, then buys `size` units at the feed's price, or sells if it is negative.
    /// @param limit The worst acceptable price. The feed may already hold a newer price than the proofs.
    function trade(bytes32 id, int64 size, int64 limit, bytes[] calldata proofs) external {
        feed.updatePriceFeeds(proofs);
        IPythPrices.Price memory price = feed.getPriceNoOlderThan(id, maxAge);
        if (size > 0 ? price.price > limit : price.price < limit) revert PriceMoved(price.price, limit);
        Position storage position = positions[msg.sender][id];
        position.size += size;
        position.cost += int128(size) * price.price;
        emit Traded(msg.sender, id, size, price.price, price.publishTime);
    }
}
