// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IBN254CertificateVerifierTypes} from "../interfaces/IBN254CertificateVerifier.sol";

/// @title Merkle tree over the entries of an operator table
/// @notice Leaves are in index order, padded with zero words to the next power of two. Each parent is the keccak256
/// hash of its two children. A proof is the concatenation of sibling hashes from the leaf up. A tree with one leaf has
/// that leaf as its root and an empty proof.
library OperatorInfoTree {
    /// @notice The proof's length is not a multiple of 32 bytes. Concatenate the sibling hashes.
    error InvalidProofLength();
    /// @notice The tree has no leaves. At least one operator must have weight.
    error NoLeaves();

    /// @notice The domain separator that distinguishes leaf preimages from inner nodes.
    uint8 internal constant LEAF_SALT = 0x75;
    uint256 private constant WORD = 32;

    function leafOf(IBN254CertificateVerifierTypes.BN254OperatorInfo memory info) internal pure returns (bytes32) {
        return keccak256(abi.encodePacked(LEAF_SALT, abi.encode(info)));
    }

    /// @notice Returns the depth of a tree with `leafCount` leaves, which is the number of siblings in a proof.
    function depthOf(uint256 leafCount) internal pure returns (uint256 depth) {
        while ((uint256(1) << depth) < leafCount) ++depth;
    }

    /// @notice Returns the Merkle root of the leaves.
    function rootOf(bytes32[] memory leaves) internal pure returns (bytes32) {
        if (leaves.length == 0) revert NoLeaves();
        uint256 width = uint256(1) << depthOf(leaves.length);
        bytes32[] memory nodes = new bytes32[](width);
        for (uint256 i = 0; i < leaves.length; ++i) {
            nodes[i] = leaves[i];
        }
        for (; width > 1; width /= 2) {
            for (uint256 i = 0; i < width / 2; ++i) {
                nodes[i] = _parentOf(nodes[2 * i], nodes[2 * i + 1]);
            }
        }
        return nodes[0];
    }

    /// @notice Returns true if `proof` proves that `leaf` is at `index` in the tree with this root and leaf count. The
    /// proof's length must match the tree's depth, so that an inner node cannot pass as a leaf.
    function includes(bytes32 root, uint256 leafCount, bytes32 leaf, uint256 index, bytes calldata proof)
        internal
        pure
        returns (bool)
    {
        if (proof.length % WORD != 0) revert InvalidProofLength();
        if (index >= leafCount || proof.length != depthOf(leafCount) * WORD) return false;
        bytes32 node = leaf;
        for (uint256 offset = 0; offset < proof.length; offset += WORD) {
            bytes32 sibling = bytes32(proof[offset:offset + WORD]);
            node = index % 2 == 0 ? _parentOf(node, sibling) : _parentOf(sibling, node);
            index /= 2;
        }
        return node == root;
    }

    function _parentOf(bytes32 left, bytes32 right) private pure returns (bytes32) {
        return keccak256(abi.encodePacked(left, right));
    }
}
