// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {DefinitionProofs} from "./DefinitionProofs.sol";
import {Quorum} from "./Quorum.sol";
import {StreamProofs} from "./StreamProofs.sol";

/// @title Verifies values of a keyed stream, in which one certificate signs a Merkle root over all keys
/// @notice Call `decode`, then `verify`. The caller must check the definition hash against a trust policy, and the
/// age and order of `proof.time`, which all values share.
library KeyedProofs {
    /// @notice The value is not in the signed tree. Fetch the proof from an aggregator again, and submit it unchanged.
    error NotInTree(bytes32 id);
    /// @notice The signed value is not a 32-byte Merkle root. Submit a proof of a keyed stream.
    error NotARoot(bytes value);

    /// @dev Distinct prefixes keep an inner node from passing for a leaf.
    uint8 private constant LEAF = 0;
    uint8 private constant NODE = 1;

    /// @notice One key's value, with its Merkle path.
    /// @param id The keccak256 hash of the key. A key of `0x` and 64 lowercase hex digits is its own ID.
    /// @param confidence The stake-weighted median distance of the operators' observations from `value`.
    /// @param path The sibling hashes from the leaf upwards.
    struct Entry {
        bytes32 id;
        int64 value;
        uint64 confidence;
        bytes32[] path;
    }

    /// @notice One tick's certificate with any subset of its values. `proof.value` is the Merkle root.
    struct Update {
        StreamProofs.Proof proof;
        bytes32 definitionHash;
        Entry[] entries;
    }

    /// @notice Decodes a proof as aggregators serve it, without verifying anything.
    function decode(bytes calldata encoded) internal pure returns (Update memory update) {
        (update.proof, update.definitionHash, update.entries) =
            abi.decode(encoded, (StreamProofs.Proof, bytes32, Entry[]));
    }

    /// @notice Reverts unless every entry is in the tree (NotInTree) and a quorum signed the tree's root.
    function verify(StreamProofs.Source memory source, Update memory update, Quorum.Limits memory limits) internal {
        if (update.proof.value.length != 32) revert NotARoot(update.proof.value);
        bytes32 root = bytes32(update.proof.value);
        for (uint256 i = 0; i < update.entries.length; ++i) {
            if (rootOf(update.entries[i]) != root) revert NotInTree(update.entries[i].id);
        }
        DefinitionProofs.verify(source, update.proof, DefinitionProofs.KEYED, update.definitionHash, limits);
    }

    /// @notice Returns the root that an entry's path leads to.
    function rootOf(Entry memory entry) internal pure returns (bytes32 node) {
        node = keccak256(abi.encodePacked(LEAF, entry.id, entry.value, entry.confidence));
        bytes32[] memory path = entry.path;
        // Hashes NODE ‖ smaller ‖ larger in unallocated memory, which costs a third of abi.encodePacked.
        assembly ("memory-safe") {
            let buffer := mload(0x40)
            mstore8(buffer, NODE)
            let end := add(path, shl(5, mload(path)))
            for {} lt(path, end) {} {
                path := add(path, 0x20)
                let sibling := mload(path)
                let offset := shl(5, gt(node, sibling))
                mstore(add(add(buffer, 1), offset), node)
                mstore(add(add(buffer, 1), xor(offset, 0x20)), sibling)
                node := keccak256(buffer, 65)
            }
        }
    }
}
