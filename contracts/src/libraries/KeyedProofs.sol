// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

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

    /// @notice Reads a proof as aggregators serve it, without verifying anything.
    /// @dev The proof stays in calldata, which saves 4,000 gas. Solidity validates each field when it is read. A
    /// malformed offset may lead to other calldata, which `verify` then checks like any other.
    function decode(bytes calldata encoded) internal pure returns (Update calldata update) {
        assembly ("memory-safe") {
            update := encoded.offset
        }
    }

    /// @notice Reverts unless every entry is in the tree (NotInTree) and a quorum signed the tree's root.
    /// @return referenceTimestamp The timestamp of the operator table that certified the root.
    function verify(StreamProofs.Source memory source, Update calldata update, Quorum.Limits memory limits)
        internal
        returns (uint32 referenceTimestamp)
    {
        bytes calldata value = update.proof.value;
        if (value.length != 32) revert NotARoot(value);
        bytes32 root = bytes32(value);
        Entry[] calldata entries = update.entries;
        for (uint256 i = 0; i < entries.length; ++i) {
            if (rootOf(entries[i]) != root) revert NotInTree(entries[i].id);
        }
        return DefinitionProofs.verify(source, update.proof, DefinitionProofs.KEYED, update.definitionHash, limits);
    }

    /// @notice Returns the root that an entry's path leads to.
    function rootOf(Entry calldata entry) internal pure returns (bytes32 node) {
        node = keccak256(abi.encodePacked(LEAF, entry.id, entry.value, entry.confidence));
        bytes32[] calldata path = entry.path;
        // Hashes NODE ‖ smaller ‖ larger in unallocated memory, which costs a third of abi.encodePacked.
        assembly ("memory-safe") {
            let buffer := mload(0x40)
            mstore8(buffer, NODE)
            let children := add(buffer, 1)
            let end := add(path.offset, shl(5, path.length))
            for { let next := path.offset } lt(next, end) { next := add(next, 0x20) } {
                let sibling := calldataload(next)
                let side := shl(5, gt(node, sibling))
                mstore(add(children, side), node)
                mstore(add(children, xor(side, 0x20)), sibling)
                node := keccak256(buffer, 65)
            }
        }
    }
}
