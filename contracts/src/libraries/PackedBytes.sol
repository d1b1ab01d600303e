// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title Stores a byte string without the leading zeros of its words
/// @notice ABI-encoded data is mostly zeros, and Solidity spends a slot on each word and one on the length.
/// @dev The stored bytes run on from slot to slot. A header of two bytes has the number of slots (5 bits) and the
/// value's length (11 bits). Each 32-byte word of the value follows, as one byte with the number of its significant
/// bytes, and then those bytes.
library PackedBytes {
    /// @dev Solidity stores a shorter value in one slot.
    uint256 private constant MIN_BYTES = 32;
    /// @dev Up to this length, the added bytes fit in the slot that Solidity would spend on the length. So no value
    /// takes more slots than it would as `bytes`.
    uint256 private constant MAX_BYTES = 768;
    /// @dev Enough for MAX_BYTES and one further word, with the header and a size for each word.
    uint256 private constant MAX_SLOTS = 26;

    uint256 private constant WORD = 32;
    uint256 private constant BYTE_BITS = 8;
    uint256 private constant HEADER_BYTES = 2;
    uint256 private constant LENGTH_BITS = 11;

    struct Value {
        uint256[MAX_SLOTS] slots;
    }

    /// @notice Returns true if a value of this length should be packed.
    function suits(uint256 length) internal pure returns (bool) {
        return length >= MIN_BYTES && length <= MAX_BYTES;
    }

    /// @notice Returns the length of the stored value, or zero if there is none.
    function lengthOf(Value storage packed) internal view returns (uint256) {
        return _headerOf(packed) % (1 << LENGTH_BITS);
    }

    /// @notice Stores a value of at most MAX_BYTES and one word.
    function store(Value storage packed, bytes memory value) internal {
        // Each write covers a whole word, so the buffer has one to spare.
        bytes memory buffer = new bytes((MAX_SLOTS + 1) * WORD);
        uint256 end = HEADER_BYTES;
        unchecked {
            for (uint256 offset = 0; offset < value.length; offset += WORD) {
                uint256 word = wordAt(value, offset);
                uint256 size = _significantBytes(word);
                setWord(buffer, end, size << (WORD - 1) * BYTE_BITS);
                setWord(buffer, end + 1, word << (WORD - size) * BYTE_BITS);
                end += 1 + size;
            }
            uint256 slotCount = (end + WORD - 1) / WORD;
            uint256 header = slotCount << LENGTH_BITS | value.length;
            setWord(buffer, 0, wordAt(buffer, 0) | header << (WORD - HEADER_BYTES) * BYTE_BITS);
            for (uint256 i = 0; i < slotCount; ++i) {
                packed.slots[i] = wordAt(buffer, i * WORD);
            }
        }
    }

    /// @notice Returns the stored value, or empty bytes if there is none.
    /// @dev Every result reads the payload, and these loops take half the gas in assembly.
    function load(Value storage packed) internal view returns (bytes memory value) {
        uint256 header = _headerOf(packed);
        uint256 slotCount = header >> LENGTH_BITS;
        uint256 length = header % (1 << LENGTH_BITS);
        value = new bytes(length);
        assembly ("memory-safe") {
            // The slots are copied to free memory, which stays unallocated.
            let buffer := mload(0x40)
            for { let i := 0 } lt(i, slotCount) { i := add(i, 1) } {
                mstore(add(buffer, mul(i, WORD)), sload(add(packed.slot, i)))
            }
            let source := add(buffer, HEADER_BYTES)
            let target := add(value, WORD)
            for { let end := add(target, length) } lt(target, end) { target := add(target, WORD) } {
                let size := byte(0, mload(source))
                source := add(source, 1)
                mstore(target, shr(mul(sub(WORD, size), BYTE_BITS), mload(source)))
                source := add(source, size)
            }
        }
    }

    /// @notice Returns the 32 bytes at this offset, without a bounds check.
    function wordAt(bytes memory data, uint256 offset) internal pure returns (uint256 word) {
        assembly ("memory-safe") {
            word := mload(add(add(data, WORD), offset))
        }
    }

    /// @notice Overwrites the 32 bytes at this offset. They must lie within `data`, rounded up to whole words.
    function setWord(bytes memory data, uint256 offset, uint256 word) internal pure {
        assembly ("memory-safe") {
            mstore(add(add(data, WORD), offset), word)
        }
    }

    function _significantBytes(uint256 word) private pure returns (uint256 size) {
        unchecked {
            // Hashes and addresses skip most of the loop.
            if (word > type(uint128).max) size = WORD / 2;
            if (word > type(uint240).max) size = WORD - 2;
            while (word >> size * BYTE_BITS != 0) ++size;
        }
    }

    function _headerOf(Value storage packed) private view returns (uint256) {
        return packed.slots[0] >> (WORD - HEADER_BYTES) * BYTE_BITS;
    }
}
