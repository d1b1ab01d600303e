// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IPythPrices} from "./IPythPrices.sol";

/// @title The whole ABI of Pyth's `IPyth`, including the getters of its earlier versions
/// @notice The name differs from Pyth's, so that a project can import both.
interface IPythFeeds is IPythPrices {
    /// @param emaPrice All zeros, including `publishTime`, because operators sign no moving average.
    struct PriceFeed {
        bytes32 id;
        Price price;
        Price emaPrice;
    }

    struct TwapPriceFeed {
        bytes32 id;
        uint64 startTime;
        uint64 endTime;
        Price twap;
        uint32 downSlotsRatio;
    }

    /// @notice The updates hold no acceptable price for one of the IDs in the time range. Fetch a proof for that range.
    error PriceFeedNotFoundWithinRange();
    /// @notice Operators sign no moving average, and one over the submitted prices could be steered by whoever submits
    /// them. Read the spot price, or let the workflow publish an average as a key of its own.
    error EmaNotAvailable();
    /// @notice Operators sign no cumulative prices. Let the workflow publish an average as a key of its own.
    error TwapNotAvailable();

    /// @notice Verifies the updates and returns, for each ID, the first price between the two times. Stores nothing.
    /// Requirements: each ID has such a price within the feed's bounds (PriceFeedNotFoundWithinRange).
    function parsePriceFeedUpdates(
        bytes[] calldata updateData,
        bytes32[] calldata priceIds,
        uint64 minPublishTime,
        uint64 maxPublishTime
    ) external payable returns (PriceFeed[] memory);

    /// @notice Like `parsePriceFeedUpdates`, but accepts only the first tick that is due from `minPublishTime` on.
    /// Requirements: the signed definition has the feed's interval (OtherInterval).
    function parsePriceFeedUpdatesUnique(
        bytes[] calldata updateData,
        bytes32[] calldata priceIds,
        uint64 minPublishTime,
        uint64 maxPublishTime
    ) external payable returns (PriceFeed[] memory);

    /// @notice Verifies the updates and returns a price between the two times for each ID, with the chosen checks.
    /// @param checkUpdateDataIsMinimal Reverts with InvalidArgument unless the updates hold one value per ID.
    /// @param storeUpdatesIfFresh Also stores each returned price that `updatePriceFeeds` would store.
    /// @return priceFeeds The prices, in the order of `priceIds`.
    /// @return slots The tick number of each price.
    function parsePriceFeedUpdatesWithConfig(
        bytes[] calldata updateData,
        bytes32[] calldata priceIds,
        uint64 minPublishTime,
        uint64 maxPublishTime,
        bool checkUniqueness,
        bool checkUpdateDataIsMinimal,
        bool storeUpdatesIfFresh
    ) external payable returns (PriceFeed[] memory priceFeeds, uint64[] memory slots);

    /// @notice Returns the latest price. Reverts with StalePrice if it is older than `getValidTimePeriod`.
    function getPrice(bytes32 id) external view returns (Price memory);

    /// @notice Returns the age in seconds up to which `getPrice` serves a price.
    function getValidTimePeriod() external view returns (uint256);

    /// @notice Returns the latest price, regardless of its age.
    function queryPriceFeed(bytes32 id) external view returns (PriceFeed memory);

    /// @notice Returns true if the feed has a valid price with this ID.
    function priceFeedExists(bytes32 id) external view returns (bool);

    /// @notice Reverts with EmaNotAvailable.
    function getEmaPrice(bytes32 id) external view returns (Price memory);

    /// @notice Reverts with EmaNotAvailable.
    function getEmaPriceUnsafe(bytes32 id) external view returns (Price memory);

    /// @notice Reverts with EmaNotAvailable.
    function getEmaPriceNoOlderThan(bytes32 id, uint256 age) external view returns (Price memory);

    /// @notice Reverts with TwapNotAvailable.
    function getTwapUpdateFee(bytes[] calldata updateData) external view returns (uint256);

    /// @notice Reverts with TwapNotAvailable.
    function parseTwapPriceFeedUpdates(bytes[] calldata updateData, bytes32[] calldata priceIds)
        external
        payable
        returns (TwapPriceFeed[] memory);
}
