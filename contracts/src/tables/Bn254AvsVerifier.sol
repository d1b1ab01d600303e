// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {
    IBN254CertificateVerifierErrors,
    IBN254CertificateVerifierEvents
} from "../interfaces/IBN254CertificateVerifier.sol";
import {OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IOperatorTable} from "../interfaces/IOperatorTable.sol";
import {BN254} from "../libraries/BN254.sol";
import {OperatorInfoTree} from "../libraries/OperatorInfoTree.sol";
import {AvsVerifier} from "./AvsVerifier.sol";
import {Member, Snapshots} from "./Snapshots.sol";

/// @title An AVS's own verifier for operator sets with BN254 keys
/// @notice It accepts the certificates that EigenLayer's verifier accepts for the same table, with two exceptions. It
/// caches no non-signers, so each needs its proof in every certificate. And it rejects a certificate that nobody signed.
contract Bn254AvsVerifier is AvsVerifier, IBN254CertificateVerifierErrors, IBN254CertificateVerifierEvents {
    using BN254 for BN254.G1Point;
    using Snapshots for bytes;

    /// @notice The `Member.key` of each row of a refreshed table. An operator that has left can deregister its key, and
    /// this event is then the only record of it.
    event TableKeys(bytes32 indexed setKey, uint32 referenceTimestamp, bytes[] keys);

    bytes32 private constant CERTIFICATE_TYPEHASH =
        keccak256("BN254Certificate(uint32 referenceTimestamp,bytes32 messageHash)");

    constructor(Origin memory origin) AvsVerifier(origin) {}

    /// @notice Verifies a certificate, and returns the signed stake. The caller must compare that with its threshold.
    /// @dev The certificate is decoded into memory, as EigenLayer's verifier does. Solidity's accessors for calldata
    /// also accept negative offsets.
    function verifyCertificate(OperatorSet calldata set, BN254Certificate memory cert)
        external
        view
        returns (uint256[] memory signedStakes)
    {
        BN254OperatorSetInfo memory table = _summarize(_loadValid(set, cert.referenceTimestamp));
        BN254.G1Point memory signersKey = table.aggregatePubkey;
        signedStakes = table.totalWeights;
        for (uint256 i = 0; i < cert.nonSignerWitnesses.length; ++i) {
            BN254OperatorInfoWitness memory witness = cert.nonSignerWitnesses[i];
            if (i > 0 && witness.operatorIndex <= cert.nonSignerWitnesses[i - 1].operatorIndex) {
                revert NonSignerIndicesNotSorted();
            }
            _requireInTable(table, witness);
            signersKey = signersKey.add(witness.operatorInfo.pubkey.negate());
            signedStakes[0] -= witness.operatorInfo.weights[0];
        }
        // The zero signature is valid for the zero key, whatever the message.
        if (signersKey.isIdentity()) revert VerificationFailed();
        bytes32 digest = calculateCertificateDigest(cert.referenceTimestamp, cert.messageHash);
        (bool isValid,) = BN254.verifySignature(digest, signersKey, cert.apk, cert.signature);
        if (!isValid) revert VerificationFailed();
    }

    /// @notice Returns a table's Merkle root, size, aggregate key and total stake, or zeros if this chain lacks it.
    function getOperatorSetInfo(OperatorSet calldata set, uint32 referenceTimestamp)
        external
        view
        returns (BN254OperatorSetInfo memory info)
    {
        if (isReferenceTimestampSet(set, referenceTimestamp)) info = _summarize(_load(set, referenceTimestamp));
    }

    /// @notice Returns a table's rows with the keys that their operators have now. It works only on the stake chain.
    /// @dev If the rows do not match `getOperatorSetInfo`, a key has been deregistered. Take the keys from `TableKeys`.
    function getOperatorTable(OperatorSet calldata set, uint32 referenceTimestamp)
        external
        view
        returns (IOperatorTable.OperatorEntry[] memory entries)
    {
        bytes memory snapshot = _load(set, referenceTimestamp);
        entries = new IOperatorTable.OperatorEntry[](snapshot.count());
        for (uint256 i = 0; i < entries.length; ++i) {
            entries[i].operator = snapshot.idAt(i);
            (entries[i].pubkeyG1, entries[i].pubkeyG2) = keyRegistrar.getBN254Key(set, entries[i].operator);
            entries[i].weights = _column(snapshot.weightAt(i));
        }
    }

    /// @notice Returns false. Storing a non-signer would cost more than its proofs in many certificates.
    function isNonsignerCached(OperatorSet calldata, uint32, uint256) external pure returns (bool) {
        return false;
    }

    /// @notice Returns the digest that operators sign for a message hash and a reference timestamp.
    function calculateCertificateDigest(uint32 referenceTimestamp, bytes32 messageHash) public pure returns (bytes32) {
        return keccak256(abi.encode(CERTIFICATE_TYPEHASH, referenceTimestamp, messageHash));
    }

    function _curve() internal pure override returns (uint8) {
        return BN254_CURVE;
    }

    function _commitmentBytes() internal pure override returns (uint256) {
        return 3 * 32;
    }

    function _readKey(OperatorSet calldata set, address operator)
        internal
        view
        override
        returns (address id, bytes memory key)
    {
        (BN254.G1Point memory g1, BN254.G2Point memory g2) = keyRegistrar.getBN254Key(set, operator);
        if (!g1.isIdentity()) return (operator, abi.encode(g1, g2));
    }

    /// @dev Every key has a proof of possession, so no key can be chosen to cancel others in the sum.
    function _commit(bytes32 setKey, uint32 referenceTimestamp, Member[] memory rows)
        internal
        override
        returns (bytes memory)
    {
        bytes32[] memory leaves = new bytes32[](rows.length);
        bytes[] memory keys = new bytes[](rows.length);
        BN254.G1Point memory aggregateKey;
        for (uint256 i = 0; i < rows.length; ++i) {
            keys[i] = rows[i].key;
            BN254.G1Point memory key = abi.decode(keys[i], (BN254.G1Point));
            leaves[i] = OperatorInfoTree.leafOf(BN254OperatorInfo(key, _column(rows[i].weight)));
            aggregateKey = aggregateKey.add(key);
        }
        emit TableKeys(setKey, referenceTimestamp, keys);
        return abi.encode(rows.length == 0 ? bytes32(0) : OperatorInfoTree.rootOf(leaves), aggregateKey);
    }

    function _announce(OperatorSet calldata set, bytes memory snapshot) internal override {
        emit TableUpdated(set, snapshot.referenceTimestamp(), _summarize(snapshot));
    }

    function _summarize(bytes memory snapshot) private pure returns (BN254OperatorSetInfo memory) {
        return BN254OperatorSetInfo({
            operatorInfoTreeRoot: bytes32(snapshot.commitmentWord(0)),
            numOperators: snapshot.count(),
            aggregatePubkey: BN254.G1Point(snapshot.commitmentWord(1), snapshot.commitmentWord(2)),
            totalWeights: _column(snapshot.totalWeight())
        });
    }

    /// @dev Reverts unless the table has the non-signer's key and weight at the witness's index. The rule is that of
    /// `OperatorInfoTree.includes`, which takes its proof only from calldata.
    function _requireInTable(BN254OperatorSetInfo memory table, BN254OperatorInfoWitness memory witness) private pure {
        uint256 index = witness.operatorIndex;
        if (index >= table.numOperators) revert InvalidOperatorIndex();
        bytes memory proof = witness.operatorInfoProof;
        if (proof.length % 32 != 0) revert InvalidProofLength();
        if (proof.length != OperatorInfoTree.depthOf(table.numOperators) * 32) revert VerificationFailed();
        bytes32 node = OperatorInfoTree.leafOf(witness.operatorInfo);
        for (uint256 end = 32; end <= proof.length; end += 32) {
            bytes32 sibling;
            assembly ("memory-safe") {
                sibling := mload(add(proof, end))
            }
            node = index % 2 == 0 ? keccak256(abi.encode(node, sibling)) : keccak256(abi.encode(sibling, node));
            index /= 2;
        }
        if (node != table.operatorInfoTreeRoot) revert VerificationFailed();
    }
}
