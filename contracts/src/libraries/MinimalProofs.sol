// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {StrictAbi} from "./StrictAbi.sol";

/// @title Rejects proofs and certificates with bytes that no operator signed and no verifier needs
/// @notice Feeds and EigenLayer's verifiers ignore such bytes, which is harmless while the caller pays. A contract that
/// reimburses the caller must apply these checks to the proofs that it forwards. They verify no signature.
library MinimalProofs {
    using StrictAbi for bytes;

    /// @notice The proof or certificate has extra bytes or a repeated key, whose gas someone else would pay. Send it as
    /// an aggregator serves it.
    error PaddedProof();

    bytes4 private constant PADDED = PaddedProof.selector;
    uint256 private constant WORD = 32;
    /// @dev The most Merkle siblings and stake weights in one witness: enough for 65,536 operators and eight weight
    /// types. A verifier ignores both once it has cached the non-signer, so only a limit keeps them short.
    uint256 private constant MAX_WITNESS_WORDS = 24;

    /// @notice Reverts unless `certificate` is the canonical encoding of a BN254 or an ECDSA certificate.
    function requireCertificate(bytes calldata certificate) internal pure {
        _requireOffset(certificate, 0, WORD);
        // The third field is the offset of the ECDSA signatures, or a coordinate of the BN254 signature. Solidity
        // accepts no offset in the range below, so a certificate of one shape cannot pass the other curve's verifier.
        uint256 third = certificate.wordAt(3 * WORD, PADDED);
        uint256 end;
        if (third == 3 * WORD) {
            (, end) = certificate.bytesAt(4 * WORD, PADDED);
        } else {
            StrictAbi.ensure(third >= 1 << 64 && third < 1 << 254, PADDED);
            _requireOffset(certificate, 9 * WORD, 9 * WORD);
            end = _skipWitnesses(certificate, 10 * WORD);
        }
        StrictAbi.ensure(end == certificate.length, PADDED);
    }

    /// @notice Reverts unless `proof` is the canonical encoding of a `StreamProofs.Proof`, alone or followed by a
    /// definition hash.
    function requireSingle(bytes calldata proof) internal pure {
        uint256 start = proof.wordAt(0, PADDED);
        StrictAbi.ensure((start == WORD || start == 2 * WORD) && _skipValue(proof, start) == proof.length, PADDED);
    }

    /// @notice Reverts unless `proof` is the canonical encoding of a `KeyedProofs.Update` that names no key twice.
    function requireKeyed(bytes calldata proof) internal pure {
        _requireOffset(proof, 0, 3 * WORD);
        uint256 list = _skipValue(proof, 3 * WORD);
        _requireOffset(proof, 2 * WORD, list);
        (bytes32[] calldata offsets, uint256 cursor) = proof.wordsAt(list, PADDED);
        bytes32[] memory seen = new bytes32[](2 * offsets.length);
        for (uint256 i = 0; i < offsets.length; ++i) {
            StrictAbi.ensure(uint256(offsets[i]) == cursor - list - WORD, PADDED);
            _insertNew(seen, bytes32(proof.wordAt(cursor, PADDED)));
            _requireOffset(proof, cursor + 3 * WORD, 4 * WORD);
            (, cursor) = proof.wordsAt(cursor + 4 * WORD, PADDED);
        }
        StrictAbi.ensure(cursor == proof.length, PADDED);
    }

    /// @dev Returns the end of the `StreamProofs.Proof` at `start`: eight numbers, the value and the certificate.
    function _skipValue(bytes calldata proof, uint256 start) private pure returns (uint256 end) {
        _requireOffset(proof, start + 8 * WORD, 10 * WORD);
        (, end) = proof.bytesAt(start + 10 * WORD, PADDED);
        _requireOffset(proof, start + 9 * WORD, end - start);
        bytes calldata certificate;
        (certificate, end) = proof.bytesAt(end, PADDED);
        requireCertificate(certificate);
    }

    /// @dev Returns the end of the witnesses at `list`. Each has an index, a Merkle proof, a public key and weights.
    function _skipWitnesses(bytes calldata certificate, uint256 list) private pure returns (uint256 cursor) {
        bytes32[] calldata offsets;
        (offsets, cursor) = certificate.wordsAt(list, PADDED);
        for (uint256 i = 0; i < offsets.length; ++i) {
            StrictAbi.ensure(uint256(offsets[i]) == cursor - list - WORD, PADDED);
            cursor = _skipWitness(certificate, cursor);
        }
    }

    function _skipWitness(bytes calldata certificate, uint256 start) private pure returns (uint256 end) {
        _requireOffset(certificate, start + WORD, 3 * WORD);
        (, uint256 info) = certificate.bytesAt(start + 3 * WORD, PADDED);
        _requireOffset(certificate, start + 2 * WORD, info - start);
        _requireOffset(certificate, info + 2 * WORD, 3 * WORD);
        (, end) = certificate.wordsAt(info + 3 * WORD, PADDED);
        // A witness has eight more words: the index, the key's two coordinates, three offsets and two lengths.
        StrictAbi.ensure(end - start <= (8 + MAX_WITNESS_WORDS) * WORD, PADDED);
    }

    /// @dev Adds a key to a half-empty hash table with linear probing. The table holds hashes, because zero marks a free
    /// slot and keys may be consecutive numbers.
    function _insertNew(bytes32[] memory table, bytes32 key) private pure {
        bytes32 hashed = keccak256(abi.encode(key));
        uint256 slot = uint256(hashed) % table.length;
        for (; table[slot] != 0; slot = (slot + 1) % table.length) {
            StrictAbi.ensure(table[slot] != hashed, PADDED);
        }
        table[slot] = hashed;
    }

    function _requireOffset(bytes calldata data, uint256 position, uint256 expected) private pure {
        StrictAbi.ensure(data.wordAt(position, PADDED) == expected, PADDED);
    }
}
