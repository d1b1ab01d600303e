// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title The part of Pyth's ABI that updates and reads stored prices
interface IPythPrices {
    /// @notice A price of `price` · 10^`expo`, with the confidence interval ± `conf` in the same unit.
    struct Price {
        int64 price;
        uint64 conf;
        int32 expo;
        uint256 publishTime;
    }

    /// @notice The arrays have different lengths, or hold more than was asked for. Pass one element per price.
    error InvalidArgument();
    /// @notice Every stored price is already as recent as requested. Skip the update.
    error NoFreshUpdate();
    /// @notice The feed has no valid price with this ID. Check the ID, and submit an update.
    error PriceFeedNotFound();
    /// @notice The latest price is older than the requested maximum age. Submit a newer price first.
    error StalePrice();

    event PriceFeedUpdate(bytes32 indexed id, uint64 publishTime, int64 price, uint64 conf);

    /// @notice Verifies and stores newer prices. Each element is one encoded proof. Any ether is returned.
    function updatePriceFeeds(bytes[] calldata updateData) external payable;

    /// @notice Calls `updatePriceFeeds` if a stored price is missing or precedes its entry in `publishTimes`.
    /// Requirements: the arrays match (InvalidArgument); at least one price needs the update (NoFreshUpdate).
    function updatePriceFeedsIfNecessary(
        bytes[] calldata updateData,
        bytes32[] calldata priceIds,
        uint64[] calldata publishTimes
    ) external payable;

    /// @notice Returns the fee for an update, in addition to gas.
    function getUpdateFee(bytes[] calldata updateData) external view returns (uint256);

    /// @notice Returns the latest price, regardless of its age.
    function getPriceUnsafe(bytes32 id) external view returns (Price memory);

    /// @notice Returns the latest price. Reverts with StalePrice if it is more than `age` seconds old.
    function getPriceNoOlderThan(bytes32 id, uint256 age) external view returns (Price memory);
}
