// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {WorkflowStateMachineStorage as Storage} from "../WorkflowStateMachineStorage.sol";
import {PackedBytes} from "./PackedBytes.sol";
import {PhaseResults} from "./PhaseResults.sol";

/// @title Compact storage of payloads
/// @notice The payloads that one initiator sends to one workflow repeat many words, such as an event's emitter and
/// signature. The first long word at each position is therefore stored once, in `sharedWords`, and never changes.
/// Every payload that has the same word at that position refers to it. No account can fill another's positions.
/// @dev `packedPayload` holds a bitmask of the shared positions in one word, and then the payload with zeros at those
/// positions. A payload that does not suit PackedBytes is in `payload`, as are all payloads of releases up to 0.9.0.
library Payloads {
    using PackedBytes for PackedBytes.Value;
    using PackedBytes for bytes;

    uint256 private constant WORD = 32;
    /// @dev A smaller number takes at most half a slot, and is usually an amount that does not recur.
    uint256 private constant MIN_SHARED_WORD = 2 ** 128;
    /// @dev Each phase needs the payload's hash. Reading more bytes than this in all can cost more than a slot for it.
    uint256 private constant MAX_REREAD_BYTES = 1_536;

    /// @notice Stores the payload of an execution whose workflow number, initiator and phase count are set.
    /// @param hash The keccak256 hash of the payload.
    /// @return isPacked True if the payload went in `packedPayload`.
    function store(
        Storage.State storage state,
        Storage.Execution storage execution,
        bytes calldata payload,
        bytes32 hash
    ) internal returns (bool isPacked) {
        if (payload.length == 0) return false;
        isPacked = PackedBytes.suits(payload.length);
        if (_hasStoredHash(execution, payload.length, isPacked)) execution.payloadHash = hash;
        if (!isPacked) {
            execution.payload = payload;
            return false;
        }
        mapping(uint256 => uint256) storage shared = _sharedWordsOf(state, execution);
        bytes memory record = bytes.concat(bytes32(0), payload);
        uint256 sharedMask = 0;
        unchecked {
            for (uint256 position = 0; position * WORD < payload.length; ++position) {
                uint256 offset = (position + 1) * WORD;
                uint256 word = record.wordAt(offset);
                if (word < MIN_SHARED_WORD) continue;
                if (shared[position] == 0) shared[position] = word;
                if (shared[position] != word) continue;
                sharedMask |= 1 << position;
                record.setWord(offset, 0);
            }
        }
        record.setWord(0, sharedMask);
        execution.packedPayload.store(record);
    }

    function read(Storage.State storage state, Storage.Execution storage execution)
        internal
        view
        returns (bytes memory payload)
    {
        bytes memory record = execution.packedPayload.load();
        if (record.length == 0) return execution.payload;
        uint256 sharedMask = record.wordAt(0);
        // The payload is the rest of the record, so its length takes the place of the mask.
        assembly ("memory-safe") {
            payload := add(record, WORD)
            mstore(payload, sub(mload(record), WORD))
        }
        mapping(uint256 => uint256) storage shared = _sharedWordsOf(state, execution);
        unchecked {
            for (uint256 position = 0; sharedMask != 0; ++position) {
                if (sharedMask & 1 == 1) payload.setWord(position * WORD, shared[position]);
                sharedMask >>= 1;
            }
        }
    }

    /// @notice Returns the keccak256 hash of the payload.
    function hashOf(Storage.State storage state, Storage.Execution storage execution)
        internal
        view
        returns (bytes32 hash)
    {
        uint256 recordLength = execution.packedPayload.lengthOf();
        bool isPacked = recordLength != 0;
        unchecked {
            uint256 length = isPacked ? recordLength - WORD : execution.payload.length;
            if (length == 0) return keccak256("");
            if (_hasStoredHash(execution, length, isPacked)) hash = execution.payloadHash;
        }
        if (hash == 0) hash = keccak256(read(state, execution));
    }

    function _hasStoredHash(Storage.Execution storage execution, uint256 length, bool isPacked)
        private
        view
        returns (bool)
    {
        if (length <= PhaseResults.MAX_REHASHED_BYTES) return false;
        unchecked {
            return !isPacked || length * execution.phaseCount > MAX_REREAD_BYTES;
        }
    }

    function _sharedWordsOf(Storage.State storage state, Storage.Execution storage execution)
        private
        view
        returns (mapping(uint256 => uint256) storage)
    {
        return state.sharedWords[execution.workflowNumber][execution.initiator];
    }
}
