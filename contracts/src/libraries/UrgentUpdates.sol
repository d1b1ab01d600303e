// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {KeyedProofs} from "./KeyedProofs.sol";
import {StreamProofs} from "./StreamProofs.sol";

/// @title The functions of GuardedStreamFeed and KeyedFeed that show an update's effect
/// @dev A time of zero means that the feed serves no price, as during a halt.
interface IStoredPrices {
    struct Stored {
        int64 price;
        uint64 confidence;
        uint32 time;
        int64 previousPrice;
        uint32 previousTime;
    }

    function update(bytes calldata proof) external;
    function stored() external view returns (int256 answer, uint256 time);
    function stored(bytes32[] calldata ids) external view returns (Stored[] memory);
}

/// @title Updates a guarded feed, and counts the values that its readers could not wait for
/// @notice A value is urgent if it is a large move from the served price, halts the feed, or makes it serve a price
/// again. A feed takes values only in the order of their times, so no relayer can cause more large moves than the
/// certified prices contain. A relayer can cause many halts while the price is near the feed's bound.
library UrgentUpdates {
    /// @notice The keys are malformed. Pass at most 100 distinct prefixes of 5 bytes, in ascending order.
    error KeysMalformed();

    /// @dev A move is large if it exceeds a tenth of the lower price.
    int256 private constant LARGE_MOVE_DIVISOR = 10;
    /// @dev As in a stream's update rule, a key is named by the first bytes of its ID's hash.
    uint256 internal constant KEY_BYTES = 5;
    uint256 private constant MAX_KEYS = 100;

    /// @dev The number of values in an update, of the urgent ones, and of the large moves among those.
    struct Counts {
        uint256 values;
        uint256 urgent;
        uint256 large;
    }

    function updateSingle(IStoredPrices feed, bytes calldata proof) internal returns (Counts memory counts) {
        (int256 oldPrice, uint256 oldTime) = feed.stored();
        feed.update(proof);
        (, uint256 newTime) = feed.stored();
        int256 price = int256(uint256(bytes32(abi.decode(proof, (StreamProofs.Proof)).value)));
        counts.values = 1;
        _count(counts, oldPrice, oldTime, price, newTime);
    }

    /// @param keys The only keys that can be urgent. The caller must reject a proof that repeats a key.
    function updateKeyed(IStoredPrices feed, bytes calldata proof, bytes memory keys)
        internal
        returns (Counts memory counts)
    {
        KeyedProofs.Entry[] calldata entries = KeyedProofs.decode(proof).entries;
        bytes32[] memory ids = new bytes32[](entries.length);
        for (uint256 i = 0; i < ids.length; ++i) {
            ids[i] = entries[i].id;
        }
        IStoredPrices.Stored[] memory old = feed.stored(ids);
        feed.update(proof);
        IStoredPrices.Stored[] memory current = feed.stored(ids);
        counts.values = ids.length;
        for (uint256 i = 0; i < ids.length; ++i) {
            if (!_contains(keys, ids[i])) continue;
            int256 price = entries[i].value;
            _count(counts, old[i].price, old[i].time, price, current[i].time);
        }
    }

    function requireSorted(bytes memory keys) internal pure {
        if (keys.length % KEY_BYTES != 0 || keys.length > MAX_KEYS * KEY_BYTES) revert KeysMalformed();
        for (uint256 i = 1; i < keys.length / KEY_BYTES; ++i) {
            if (_keyAt(keys, i - 1) >= _keyAt(keys, i)) revert KeysMalformed();
        }
    }

    function _count(Counts memory counts, int256 oldPrice, uint256 oldTime, int256 price, uint256 newTime)
        private
        pure
    {
        if (newTime == oldTime) return;
        (int256 low, int256 high) = price < oldPrice ? (price, oldPrice) : (oldPrice, price);
        bool isLarge = oldPrice > 0 && (high - low) * LARGE_MOVE_DIVISOR > low;
        if (isLarge) ++counts.large;
        if (isLarge || oldTime == 0 || newTime == 0) ++counts.urgent;
    }

    function _contains(bytes memory keys, bytes32 id) private pure returns (bool) {
        bytes5 wanted = bytes5(keccak256(abi.encode(id)));
        (uint256 low, uint256 high) = (0, keys.length / KEY_BYTES);
        while (low < high) {
            uint256 middle = (low + high) >> 1;
            bytes5 key = _keyAt(keys, middle);
            if (key == wanted) return true;
            (low, high) = key < wanted ? (middle + 1, high) : (low, middle);
        }
        return false;
    }

    function _keyAt(bytes memory keys, uint256 index) private pure returns (bytes5) {
        bytes32 word;
        assembly ("memory-safe") {
            word := mload(add(add(keys, 0x20), mul(index, KEY_BYTES)))
        }
        return bytes5(word);
    }
}
