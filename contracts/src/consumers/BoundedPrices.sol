// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title Limits on the sign, age and rate of change of a feed's prices
/// @notice Change is measured in windows of `changePeriod` seconds of block time. For a window's first price, the
/// limit compounds for each period since the previous window opened, so a real jump of any size is accepted after a
/// finite wait. Later prices get one period's limit, and many updates move the price no further than one.
/// A verified price beyond the bounds shows that the stored one may be wrong. It halts the feed: reads revert until a
/// later price is within the bounds.
abstract contract BoundedPrices {
    /// @notice A feed's limits. All zeros accept any positive price.
    /// @param maxAge The maximum age of a submitted price, in seconds, or 0 for no limit.
    /// @param staleAfter The age in seconds beyond which Chainlink-style getters revert, or 0 for no limit.
    /// @param maxChange The maximum change per period, in basis points of the lower price, or 0 for no limit.
    /// @param changePeriod The length of that period, in seconds.
    /// @param allowNonPositive Accepts zero and negative values. It cannot be combined with `maxChange`.
    struct Bounds {
        uint32 maxAge;
        uint32 staleAfter;
        uint16 maxChange;
        uint32 changePeriod;
        bool allowNonPositive;
    }

    /// @dev Prices may differ from `anchor` by `maxChange` until the window closes.
    struct Window {
        int192 anchor;
        uint32 openedAt;
    }

    /// @notice The bound on change is incomplete. Set `maxChange` and `changePeriod` together, for positive prices only.
    error BoundsMalformed();
    /// @notice The price is zero or negative. Check the workflow's sources, or deploy a feed with `allowNonPositive`.
    error PriceNotPositive(int256 price);
    /// @notice The price moved more than the feed allows, and this early build of the feed still serves the old one.
    /// Replace the feed.
    error ChangeTooLarge(int256 latest, int256 price);
    /// @notice The latest verified price, of time `rejectedAt`, is beyond the feed's bounds. The limit widens with each
    /// period, so update the feed again later.
    error FeedHalted(uint256 rejectedAt);
    /// @notice The value is older than the feed's `maxAge`. Submit a newer value.
    error TooOld(uint256 time);
    /// @notice The latest price is older than the feed's `staleAfter`. Update the feed first.
    error AnswerStale(uint256 updatedAt);

    /// @dev The fixed-point unit of growth factors. Its square times a 192-bit price fits in a word.
    uint256 private constant ONE = 1e9;
    uint256 private constant BASIS_POINTS = 10_000;

    uint32 public immutable maxAge;
    uint32 public immutable staleAfter;
    uint16 public immutable maxChange;
    uint32 public immutable changePeriod;
    bool public immutable allowNonPositive;

    constructor(Bounds memory bounds) {
        bool limitsChange = bounds.maxChange != 0;
        if (limitsChange != (bounds.changePeriod != 0) || (limitsChange && bounds.allowNonPositive)) {
            revert BoundsMalformed();
        }
        (maxAge, staleAfter, allowNonPositive) = (bounds.maxAge, bounds.staleAfter, bounds.allowNonPositive);
        (maxChange, changePeriod) = (bounds.maxChange, bounds.changePeriod);
    }

    /// @dev Returns what `_tryMove` does, and on false the caller must halt. Reverts if there is no price to halt.
    function _moveOrHalt(Window storage window, int192 latest, int192 price) internal returns (bool hasMoved) {
        hasMoved = _tryMove(window, latest, price);
        if (!hasMoved && latest == 0) revert PriceNotPositive(price);
    }

    /// @dev Deprecated: use `_moveOrHalt`. Reverts unless `_tryMove` accepts the price, so the feed keeps serving the
    /// earlier one. Projects of version 0.6.0 call this function. It cannot halt for them, because they store the
    /// price whenever it returns.
    function _move(Window storage window, int192 latest, int192 price) internal {
        if (!_hasValidSign(price)) revert PriceNotPositive(price);
        if (!_tryMove(window, latest, price)) revert ChangeTooLarge(latest, price);
    }

    /// @dev Returns true if the price is within bounds, in which case the caller must store it.
    /// @param latest The stored price, or 0 if there is no valid one. A first price has nothing to be compared with.
    function _tryMove(Window storage window, int192 latest, int192 price) internal returns (bool) {
        if (!_hasValidSign(price)) return false;
        if (maxChange == 0) return true;
        int192 anchor = price;
        if (latest != 0) {
            uint32 periods = (uint32(block.timestamp) - window.openedAt) / changePeriod;
            // Rounding of the anchor must not exclude the window's own first price.
            if (periods == 0) return price == latest || _isWithin(window.anchor, price, 1);
            if (!_isWithin(latest, price, periods)) return false;
            // The anchor stays one period short of the limit, so that later prices cannot pass that limit.
            anchor = _nearestWithin(latest, price, periods - 1);
        }
        (window.anchor, window.openedAt) = (anchor, uint32(block.timestamp));
        return true;
    }

    /// @dev Returns what `_tryMove` would return, without opening a window.
    function _mayMove(Window storage window, int192 latest, int192 price) internal view returns (bool) {
        if (!_hasValidSign(price)) return false;
        if (maxChange == 0 || latest == 0) return true;
        uint32 periods = (uint32(block.timestamp) - window.openedAt) / changePeriod;
        if (periods == 0) return price == latest || _isWithin(window.anchor, price, 1);
        return _isWithin(latest, price, periods);
    }

    function _hasValidSign(int256 price) internal view returns (bool) {
        return price > 0 || allowNonPositive;
    }

    /// @dev Returns true if two positive prices differ by at most `maxChange`, compounded `periods` times.
    function _isWithin(int192 first, int192 second, uint256 periods) internal view returns (bool) {
        return _nearestWithin(first, second, periods) == second;
    }

    /// @dev Returns the price nearest to `to` that differs from `from` by at most `maxChange`, compounded `periods`
    /// times. Both are positive. A limit above a factor of 10^9 counts as no limit.
    function _nearestWithin(int192 from, int192 to, uint256 periods) private view returns (int192) {
        // Nothing overflows: `factor` is at most ONE^2 and `square` at most ONE^3 wherever they are multiplied.
        unchecked {
            uint256 factor = ONE;
            uint256 square = ONE + maxChange * ONE / BASIS_POINTS;
            for (; periods != 0; periods >>= 1) {
                if (periods & 1 == 1) factor = factor * square / ONE;
                if (factor > ONE * ONE || square > ONE * ONE) return to;
                square = square * square / ONE;
            }
            uint256 limit = to > from ? uint192(from) * factor / ONE : (uint192(from) * ONE + factor - 1) / factor;
            return (to > from ? uint192(to) > limit : uint192(to) < limit) ? int192(uint192(limit)) : to;
        }
    }

    function _isTooOld(uint256 time) internal view returns (bool) {
        return maxAge != 0 && time + maxAge < block.timestamp;
    }

    function _requireNotStale(uint256 updatedAt) internal view {
        if (staleAfter != 0 && updatedAt + staleAfter < block.timestamp) revert AnswerStale(updatedAt);
    }
}
