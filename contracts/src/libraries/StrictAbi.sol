// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title Strict ABI decoder that accepts only the canonical output of `abi.encode`
/// @notice Solidity's decoder accepts many encodings of one value, and reverts on invalid input without error data.
/// This decoder accepts exactly one encoding, so it agrees with strict off-chain decoders on every input, and it
/// reverts with an error that the caller chooses.
/// @dev A cursor is the offset in `data` at which the next dynamic value must start. `errorSelector` is the selector of an
/// error without parameters.
library StrictAbi {
    uint256 internal constant WORD = 32;

    /// @notice Reverts with `errorSelector` unless the condition is met.
    function ensure(bool met, bytes4 errorSelector) internal pure {
        if (met) return;
        assembly ("memory-safe") {
            mstore(0, errorSelector)
            revert(0, 4)
        }
    }

    /// @notice Returns the word at `offset`, or reverts if it is out of bounds.
    function wordAt(bytes calldata data, uint256 offset, bytes4 errorSelector) internal pure returns (uint256 word) {
        ensure(offset + WORD <= data.length, errorSelector);
        assembly ("memory-safe") {
            word := calldataload(add(data.offset, offset))
        }
    }

    /// @notice Returns the address at `offset`, or reverts if the word has non-zero upper bits.
    function addressAt(bytes calldata data, uint256 offset, bytes4 errorSelector) internal pure returns (address) {
        uint256 word = wordAt(data, offset, errorSelector);
        ensure(word <= type(uint160).max, errorSelector);
        return address(uint160(word));
    }

    /// @notice Decodes the `bytes` value at `cursor`, and returns it with the cursor that follows it.
    function bytesAt(bytes calldata data, uint256 cursor, bytes4 errorSelector)
        internal
        pure
        returns (bytes calldata content, uint256 end)
    {
        uint256 length = wordAt(data, cursor, errorSelector);
        uint256 start = cursor + WORD;
        ensure(length <= data.length - start, errorSelector);
        content = data[start:start + length];
        uint256 rest = length % WORD;
        end = start + length;
        if (rest != 0) {
            end += WORD - rest;
            ensure(wordAt(data, end - WORD, errorSelector) << (8 * rest) == 0, errorSelector);
        }
    }

    /// @notice Decodes the array of words at `cursor`, and returns it with the cursor that follows it.
    function wordsAt(bytes calldata data, uint256 cursor, bytes4 errorSelector)
        internal
        pure
        returns (bytes32[] calldata words, uint256 end)
    {
        uint256 count = wordAt(data, cursor, errorSelector);
        uint256 start = cursor + WORD;
        ensure(count <= (data.length - start) / WORD, errorSelector);
        end = start + count * WORD;
        assembly ("memory-safe") {
            words.offset := add(data.offset, start)
            words.length := count
        }
    }

    /// @notice Decodes all of `data` as `abi.encode(bytes[])`.
    function asList(bytes calldata data, bytes4 errorSelector) internal pure returns (bytes[] calldata items) {
        ensure(wordAt(data, 0, errorSelector) == WORD, errorSelector);
        uint256 count = wordAt(data, WORD, errorSelector);
        uint256 start = 2 * WORD;
        ensure(count <= (data.length - start) / WORD, errorSelector);
        uint256 cursor = start + count * WORD;
        for (uint256 i = 0; i < count; ++i) {
            ensure(wordAt(data, start + i * WORD, errorSelector) == cursor - start, errorSelector);
            (, cursor) = bytesAt(data, cursor, errorSelector);
        }
        ensure(cursor == data.length, errorSelector);
        assembly ("memory-safe") {
            items.offset := add(data.offset, start)
            items.length := count
        }
    }
}
