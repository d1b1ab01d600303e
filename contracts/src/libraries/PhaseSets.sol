// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";

/// @title Sets of phases as uint64 bitmasks, in which bit i is phase i
library PhaseSets {
    /// @dev The number of bits in a uint64.
    uint256 internal constant MAX_PHASES = 64;

    /// @notice Returns the set that contains only this phase. `index` must be below MAX_PHASES.
    function only(uint32 index) internal pure returns (uint64) {
        return uint64(1) << index;
    }

    /// @notice Returns the set of the first `count` phases. `count` must be 1 to MAX_PHASES.
    function first(uint256 count) internal pure returns (uint64) {
        return type(uint64).max >> (MAX_PHASES - count);
    }

    function has(uint64 set, uint32 index) internal pure returns (bool) {
        return set & only(index) != 0;
    }

    /// @notice Returns the lowest phase index in a non-empty set.
    function lowest(uint64 set) internal pure returns (uint32) {
        return uint32(Math.log2(set & (~set + 1)));
    }

    /// @notice Returns the phase indices in a set, in ascending order.
    function members(uint64 set) internal pure returns (uint32[] memory indices) {
        uint256 count = 0;
        for (uint64 rest = set; rest != 0; rest = withoutLowest(rest)) {
            ++count;
        }
        indices = new uint32[](count);
        for (uint256 i = 0; i < count; ++i) {
            indices[i] = lowest(set);
            set = withoutLowest(set);
        }
    }

    /// @notice Returns the set without its lowest phase. An empty set stays empty.
    function withoutLowest(uint64 set) internal pure returns (uint64) {
        unchecked {
            // The subtraction wraps only for the empty set, where the AND still gives zero.
            return set & (set - 1);
        }
    }
}
