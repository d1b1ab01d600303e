// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {BN254} from "../libraries/BN254.sol";
import {
    ICertificateVerifier,
    ICertificateVerifierErrors,
    ICertificateVerifierEvents,
    ICertificateVerifierTypes,
    OperatorSet
} from "./ICertificateVerifier.sol";

/// @title Data types of EigenLayer's BN254 certificate verifier
interface IBN254CertificateVerifierTypes is ICertificateVerifierTypes {
    /// @notice An operator's public key and stake weights: a leaf of the operator table's Merkle tree.
    struct BN254OperatorInfo {
        BN254.G1Point pubkey;
        uint256[] weights;
    }

    /// @notice A non-signing operator, with a Merkle proof of its membership in the operator table. Once the verifier
    /// has cached the operator, later certificates may leave `operatorInfoProof` and `operatorInfo` empty.
    struct BN254OperatorInfoWitness {
        uint32 operatorIndex;
        bytes operatorInfoProof;
        BN254OperatorInfo operatorInfo;
    }

    /// @notice An aggregate BLS signature by all operators in the table except the listed non-signers.
    /// @param apk The signers' aggregate public key in G2, imaginary parts first.
    /// @param nonSignerWitnesses The non-signers, in strictly ascending order of operator index.
    struct BN254Certificate {
        uint32 referenceTimestamp;
        bytes32 messageHash;
        BN254.G1Point signature;
        BN254.G2Point apk;
        BN254OperatorInfoWitness[] nonSignerWitnesses;
    }

    /// @notice Summary of an operator table, against which certificates with its reference timestamp are verified.
    struct BN254OperatorSetInfo {
        bytes32 operatorInfoTreeRoot;
        uint256 numOperators;
        BN254.G1Point aggregatePubkey;
        uint256[] totalWeights;
    }
}

/// @title Errors of EigenLayer's BN254 certificate verifier
interface IBN254CertificateVerifierErrors is ICertificateVerifierErrors {
    /// @notice Point addition failed because a point is not on the curve. Check every point that you pass.
    error ECAddFailed();
    /// @notice Scalar multiplication failed because the point is not on the curve. Check every point that you pass.
    error ECMulFailed();
    /// @notice The pairing failed because a point is not on its curve. Check every point that you pass.
    error ECPairingFailed();
    /// @notice The Merkle root for the operator table proof is zero. Wait until the root has been posted.
    error EmptyRoot();
    /// @notice The modular exponentiation precompile failed. Give the call more gas.
    error ExpModFailed();
    /// @notice The index in a Merkle proof is outside the tree. Correct the index.
    error InvalidIndex();
    /// @notice A non-signer's index is outside the operator table. Rebuild the certificate from the referenced table.
    error InvalidOperatorIndex();
    /// @notice The length of a Merkle proof does not match the tree's height. Rebuild the proof from the referenced
    /// table.
    error InvalidProofLength();
    /// @notice The non-signers are not in strictly ascending order of index. Sort them and remove duplicates.
    error NonSignerIndicesNotSorted();
}

/// @title Events of EigenLayer's BN254 certificate verifier
interface IBN254CertificateVerifierEvents is ICertificateVerifierEvents, IBN254CertificateVerifierTypes {
    event TableUpdated(OperatorSet operatorSet, uint32 referenceTimestamp, BN254OperatorSetInfo operatorSetInfo);
}

/// @title EigenLayer's BN254 certificate verifier
/// @notice Interface of the verifier that EigenLayer deploys on every chain to which it transports stake tables.
/// Derived from EigenLayer's ABI.
/// @dev WARNING: callers must handle three pitfalls.
/// - The certificate digest includes neither the chain ID nor the operator set, so the message hash must bind both.
/// - A certificate without signers (zero signature, zero key, all operators listed as non-signers) verifies with zero
///   weight. Call `verifyCertificate` and check the returned weights.
/// - `verifyCertificateProportion` rounds the threshold down.
interface IBN254CertificateVerifier is
    ICertificateVerifier,
    IBN254CertificateVerifierErrors,
    IBN254CertificateVerifierEvents
{
    // ── Verification ─────────────────────────────────────────────────────────────────────────────────

    /// @notice Verifies a certificate and caches its non-signers.
    /// @return signedStakes The signed stake for each stake weight type.
    function verifyCertificate(OperatorSet calldata operatorSet, BN254Certificate calldata cert)
        external
        returns (uint256[] memory signedStakes);

    /// @notice Returns true if the signed stake reaches floor(total · bps / 10,000) for every stake weight type.
    function verifyCertificateProportion(
        OperatorSet calldata operatorSet,
        BN254Certificate calldata cert,
        uint16[] calldata totalStakeProportionThresholds
    ) external returns (bool);

    /// @notice Returns true if the signed stake reaches the given amount for every stake weight type.
    function verifyCertificateNominal(
        OperatorSet calldata operatorSet,
        BN254Certificate calldata cert,
        uint256[] calldata totalStakeNominalThresholds
    ) external returns (bool);

    /// @notice Verifies a single BLS signature.
    /// @dev The return values are in the order that EigenLayer's deployed code uses. EigenLayer's ABI names them in the
    /// opposite order.
    function trySignatureVerification(
        bytes32 msgHash,
        BN254.G1Point calldata aggPubkey,
        BN254.G2Point calldata apkG2,
        BN254.G1Point calldata signature
    ) external view returns (bool signatureValid, bool pairingSuccessful);

    // ── Operator tables ──────────────────────────────────────────────────────────────────────────────

    /// @notice Stores an operator table. Only the table updater may call this function.
    function updateOperatorTable(
        OperatorSet calldata operatorSet,
        uint32 referenceTimestamp,
        BN254OperatorSetInfo calldata operatorSetInfo,
        OperatorSetConfig calldata operatorSetConfig
    ) external;

    function getOperatorSetInfo(OperatorSet calldata operatorSet, uint32 referenceTimestamp)
        external
        view
        returns (BN254OperatorSetInfo memory);

    // ── Non-signer cache ─────────────────────────────────────────────────────────────────────────────

    function isNonsignerCached(OperatorSet calldata operatorSet, uint32 referenceTimestamp, uint256 operatorIndex)
        external
        view
        returns (bool);

    function getNonsignerOperatorInfo(
        OperatorSet calldata operatorSet,
        uint32 referenceTimestamp,
        uint256 operatorIndex
    ) external view returns (BN254OperatorInfo memory);

    // ── Encodings ────────────────────────────────────────────────────────────────────────────────────

    function calculateOperatorInfoLeaf(BN254OperatorInfo calldata operatorInfo) external pure returns (bytes32);

    function calculateOperatorTableLeaf(bytes calldata operatorTableBytes) external pure returns (bytes32);

    function OPERATOR_INFO_LEAF_SALT() external view returns (uint8);

    function OPERATOR_TABLE_LEAF_SALT() external view returns (uint8);
}
