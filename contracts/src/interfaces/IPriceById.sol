// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title Pyth-compatible pull oracle interface, in which the reader submits price updates
interface IPriceById {
    /// @notice The contract has no price with this ID. Use the contract's `priceId`.
    error PriceFeedNotFound();
    /// @notice The latest price is older than the requested maximum age. Submit a newer price first.
    error StalePrice();

    /// @notice A price in Pyth's format.
    /// @param price The mantissa. The value is `price` · 10^`expo`.
    /// @param conf The confidence interval. Always zero, because the operators agree on a single value.
    /// @param publishTime The Unix timestamp of the price.
    struct Price {
        int64 price;
        uint64 conf;
        int32 expo;
        uint256 publishTime;
    }

    /// @notice Returns the fee for an update, in addition to gas.
    function getUpdateFee(bytes[] calldata updateData) external view returns (uint256 fee);

    /// @notice Verifies and stores newer prices. Each element of `updateData` holds a price with its proof.
    /// @dev Pyth's version of this function is payable because it charges a fee.
    function updatePriceFeeds(bytes[] calldata updateData) external;

    /// @notice Returns the latest price, regardless of its age.
    function getPriceUnsafe(bytes32 id) external view returns (Price memory);

    /// @notice Returns the latest price. Reverts with StalePrice if the price is more than `age` seconds old.
    function getPriceNoOlderThan(bytes32 id, uint256 age) external view returns (Price memory);
}
