// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {WorkflowStateMachineStorage} from "../WorkflowStateMachineStorage.sol";
import {PackedBytes} from "./PackedBytes.sol";

/// @title Compact storage of phase results
/// @notice Minimizes the number of new storage slots. A result of up to 32 bytes whose numeric value is below 2^96,
/// such as a price or a short string, is packed into the phase's first slot. Other results of up to 32 bytes go in
/// `resultWord`. Longer results go in `packedResult`, or in `longResult` if they do not suit PackedBytes or a release
/// up to 0.9.0 stored them. Only their hash is stored if they exceed MAX_STORED_BYTES or the phase is hash-only.
library PhaseResults {
    using PackedBytes for PackedBytes.Value;

    uint256 internal constant WORD = 32;
    uint256 internal constant MAX_STORED_BYTES = 4_096;
    /// @dev Up to this length, rereading and rehashing a value for each dependent phase is cheaper than storing its
    /// hash.
    uint256 internal constant MAX_REHASHED_BYTES = 128;

    uint256 private constant BYTE_BITS = 8;
    /// @dev Flag in the top bit of `resultLength`, set if the result is stored in `smallResult`. The length itself
    /// needs 15 bits.
    uint16 private constant SMALL = 0x8000;

    /// @notice Stores a phase's result in the cheapest form.
    /// @param hashOnly True to store only the hash of a result that is longer than 32 bytes.
    /// @return isPacked True if the result went in `packedResult`.
    function store(
        WorkflowStateMachineStorage.Phase storage phase,
        bytes calldata result,
        bytes32 resultHash,
        bool hashOnly
    ) internal returns (bool isPacked) {
        uint16 length = uint16(result.length);
        if (length > WORD) {
            phase.resultLength = length;
            bool whole = length <= MAX_STORED_BYTES && !hashOnly;
            isPacked = whole && PackedBytes.suits(length);
            if (isPacked) phase.packedResult.store(result);
            else if (whole) phase.longResult = result;
            if (!whole || length > MAX_REHASHED_BYTES) phase.resultWord = resultHash;
            return isPacked;
        }
        uint256 number = uint256(bytes32(result)) >> (WORD - length) * BYTE_BITS;
        if (number <= type(uint96).max) {
            phase.resultLength = length | SMALL;
            phase.smallResult = uint96(number);
        } else {
            phase.resultLength = length;
            phase.resultWord = bytes32(result);
        }
    }

    function lengthOf(WorkflowStateMachineStorage.Phase storage phase) internal view returns (uint256) {
        return phase.resultLength & ~SMALL;
    }

    /// @notice Returns the keccak256 hash of a completed phase's result, whether or not the bytes are stored.
    function hashOf(WorkflowStateMachineStorage.Phase storage phase) internal view returns (bytes32 hash) {
        if (lengthOf(phase) > WORD) hash = phase.resultWord;
        if (hash == 0) hash = keccak256(read(phase));
    }

    /// @notice Returns the phase's result. Empty if there is no result or only its hash is stored.
    function read(WorkflowStateMachineStorage.Phase storage phase) internal view returns (bytes memory result) {
        uint256 length = lengthOf(phase);
        if (length <= WORD) return _readShortResult(phase, length);
        result = phase.packedResult.load();
        if (result.length == 0) result = phase.longResult;
    }

    function _readShortResult(WorkflowStateMachineStorage.Phase storage phase, uint256 length)
        private
        view
        returns (bytes memory result)
    {
        bool small = phase.resultLength & SMALL != 0;
        result = abi.encodePacked(
            small ? bytes32(uint256(phase.smallResult) << (WORD - length) * BYTE_BITS) : phase.resultWord
        );
        assembly ("memory-safe") {
            mstore(result, length)
        }
    }
}
