// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {SafeCast} from "@openzeppelin/contracts/utils/math/SafeCast.sol";

/// @notice A member of an operator set that has a signing key.
/// @param id The operator's address with BN254 keys, and the key's address with ECDSA keys.
/// @param weight The shares that count. A member without any gets no row.
/// @param key With BN254 keys, the ABI encoding of the G1 and the G2 key. Otherwise empty.
struct Member {
    address id;
    uint128 weight;
    bytes key;
}

/// @title The encoding and the storage of one operator table
/// @notice A snapshot is the concatenation of these big-endian fields:
/// - the header: the reference timestamp (4 bytes), the number of rows (4) and their total weight (24);
/// - each row, in the AllocationManager's order: `Member.id` (20 bytes) and `Member.weight` (16);
/// - the curve's commitment: with BN254 keys the Merkle root and the aggregate key (96 bytes), and otherwise nothing.
/// @dev A snapshot is stored as the code of a new account. That costs less than half as much as storage slots, and one
/// read returns all of it.
library Snapshots {
    /// @notice The snapshot's length does not match its header. Pass the bytes that `snapshotOf` returns on the stake
    /// chain.
    error MalformedSnapshot();
    /// @notice The snapshot could not be stored. Give the call more gas, or admit fewer operators.
    error SnapshotNotStored();

    uint256 private constant WORD = 32;
    uint256 private constant HEADER_BYTES = 32;
    uint256 private constant ROW_BYTES = 36;

    /// @notice Encodes a table with these rows.
    function encode(uint32 timestamp, Member[] memory rows, bytes memory commitment)
        internal
        pure
        returns (bytes memory)
    {
        bytes memory packedRows = new bytes(rows.length * ROW_BYTES);
        uint192 total = 0;
        for (uint256 i = 0; i < rows.length; ++i) {
            total += rows[i].weight;
            bytes memory row = abi.encodePacked(rows[i].id, rows[i].weight);
            assembly ("memory-safe") {
                mcopy(add(add(packedRows, WORD), mul(i, ROW_BYTES)), add(row, WORD), ROW_BYTES)
            }
        }
        return abi.encodePacked(timestamp, SafeCast.toUint32(rows.length), total, packedRows, commitment);
    }

    /// @notice Reverts unless the snapshot has the rows that its header announces, and a commitment of this length.
    function requireWellFormed(bytes memory snapshot, uint256 commitmentBytes) internal pure {
        if (snapshot.length != _rowOffset(count(snapshot)) + commitmentBytes) revert MalformedSnapshot();
    }

    function referenceTimestamp(bytes memory snapshot) internal pure returns (uint32) {
        return uint32(_wordAt(snapshot, 0) >> 224);
    }

    /// @notice Returns the number of rows.
    function count(bytes memory snapshot) internal pure returns (uint32) {
        return uint32(_wordAt(snapshot, 0) >> 192);
    }

    function totalWeight(bytes memory snapshot) internal pure returns (uint192) {
        return uint192(_wordAt(snapshot, 0));
    }

    /// @notice Returns the `Member.id` of a row. `index` must be less than `count`.
    function idAt(bytes memory snapshot, uint256 index) internal pure returns (address) {
        return address(uint160(_wordAt(snapshot, _rowOffset(index)) >> 96));
    }

    /// @notice Returns the `Member.weight` of a row. `index` must be less than `count`.
    function weightAt(bytes memory snapshot, uint256 index) internal pure returns (uint128) {
        return uint128(_wordAt(snapshot, _rowOffset(index + 1) - WORD));
    }

    /// @notice Returns the index of the row with this ID, or `count` if there is none.
    /// @dev In assembly, because an ECDSA certificate needs one search for each signer.
    function find(bytes memory snapshot, address id) internal pure returns (uint256 index) {
        uint256 rows = count(snapshot);
        if (_rowOffset(rows) > snapshot.length) revert MalformedSnapshot();
        uint256 wanted = uint160(id);
        assembly ("memory-safe") {
            let first := add(add(snapshot, WORD), HEADER_BYTES)
            for {} lt(index, rows) { index := add(index, 1) } {
                if eq(shr(96, mload(add(first, mul(index, ROW_BYTES)))), wanted) { break }
            }
        }
    }

    /// @notice Returns one word of the curve's commitment.
    function commitmentWord(bytes memory snapshot, uint256 index) internal pure returns (uint256) {
        return _wordAt(snapshot, _rowOffset(count(snapshot)) + index * WORD);
    }

    /// @notice Stores a snapshot, and returns the account that holds it.
    function write(bytes memory snapshot) internal returns (address account) {
        // The creation code is PUSH2 length, DUP1, PUSH1 10, PUSH0, CODECOPY, PUSH0, RETURN. The code that it returns
        // starts with STOP, so nobody can execute a snapshot.
        bytes memory code =
            abi.encodePacked(hex"61", SafeCast.toUint16(snapshot.length + 1), hex"80600a5f395ff3", hex"00", snapshot);
        assembly ("memory-safe") {
            account := create(0, add(code, WORD), mload(code))
        }
        if (account == address(0)) revert SnapshotNotStored();
    }

    /// @notice Returns the snapshot that `write` stored in this account. The zero address gives a header of zeros.
    function read(address account) internal view returns (bytes memory snapshot) {
        if (account == address(0)) return new bytes(HEADER_BYTES);
        snapshot = new bytes(account.code.length - 1);
        assembly ("memory-safe") {
            extcodecopy(account, add(snapshot, WORD), 1, mload(snapshot))
        }
    }

    function _rowOffset(uint256 index) private pure returns (uint256) {
        return HEADER_BYTES + index * ROW_BYTES;
    }

    function _wordAt(bytes memory snapshot, uint256 offset) private pure returns (uint256 word) {
        if (offset + WORD > snapshot.length) revert MalformedSnapshot();
        assembly ("memory-safe") {
            word := mload(add(add(snapshot, WORD), offset))
        }
    }
}
