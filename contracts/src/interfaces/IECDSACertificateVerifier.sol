// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {ICertificateVerifier, ICertificateVerifierTypes, OperatorSet} from "./ICertificateVerifier.sol";

/// @title Data types of EigenLayer's ECDSA certificate verifier
interface IECDSACertificateVerifierTypes is ICertificateVerifierTypes {
    /// @notice A message hash with the ECDSA signatures of the operators that signed it.
    /// @param sig The concatenated 65-byte signatures (r ‖ s ‖ v), in strictly ascending order of signer address.
    struct ECDSACertificate {
        uint32 referenceTimestamp;
        bytes32 messageHash;
        bytes sig;
    }

    /// @notice An operator's entry in an operator table.
    /// @param pubkey The address of the operator's signing key for this operator set. It may differ from the operator's
    /// address.
    struct ECDSAOperatorInfo {
        address pubkey;
        uint256[] weights;
    }
}

/// @title Errors specific to EigenLayer's ECDSA certificate verifier
interface IECDSACertificateVerifierErrors {
    /// @notice The operator index is outside the table. Indices start at 0.
    error IndexOutOfBounds();
    /// @notice A signature is invalid or has a high `s` value. Sign again with a low `s` and a `v` of 27 or 28.
    error InvalidSignature();
    /// @notice The signature data is empty or not a multiple of 65 bytes. Concatenate 65-byte signatures.
    error InvalidSignatureLength();
    /// @notice The operator table is empty. Wait until a table with operators is published.
    error OperatorCountZero();
    /// @notice The signers are not in strictly ascending order of address. Sort them and remove duplicates.
    error SignersNotOrdered();
}

/// @title Events specific to EigenLayer's ECDSA certificate verifier
interface IECDSACertificateVerifierEvents is IECDSACertificateVerifierTypes {
    event TableUpdated(OperatorSet operatorSet, uint32 referenceTimestamp, ECDSAOperatorInfo[] operatorInfos);
}

/// @title EigenLayer's ECDSA certificate verifier
/// @notice Interface of the verifier that EigenLayer deploys for operator sets with secp256k1 keys. Derived from
/// EigenLayer's ABI.
/// @dev Verification changes no state in EigenLayer's implementation, but the functions are not declared `view`, so
/// that callers do not depend on that. Callers must handle three pitfalls.
/// - The EIP-712 domain has no chain ID, so the message hash must bind the chain and the operator set.
/// - A valid certificate may have signers with zero weight. Check the returned weights.
/// - `verifyCertificateProportion` rounds the threshold down.
interface IECDSACertificateVerifier is
    ICertificateVerifier,
    IECDSACertificateVerifierErrors,
    IECDSACertificateVerifierEvents
{
    // ── Verification ─────────────────────────────────────────────────────────────────────────────────

    /// @notice Verifies a certificate.
    /// @return signedStakes The signed stake for each stake weight type.
    /// @return signers The addresses of the signing keys, in ascending order.
    function verifyCertificate(OperatorSet calldata operatorSet, ECDSACertificate calldata cert)
        external
        returns (uint256[] memory signedStakes, address[] memory signers);

    /// @notice Checks that the signed stake reaches floor(total · bps / 10,000) for every stake weight type.
    function verifyCertificateProportion(
        OperatorSet calldata operatorSet,
        ECDSACertificate calldata cert,
        uint16[] calldata totalStakeProportionThresholds
    ) external returns (bool reached, address[] memory signers);

    /// @notice Checks that the signed stake reaches the given amount for every stake weight type.
    function verifyCertificateNominal(
        OperatorSet calldata operatorSet,
        ECDSACertificate calldata cert,
        uint256[] calldata totalStakeNominalThresholds
    ) external returns (bool reached, address[] memory signers);

    // ── Operator tables ──────────────────────────────────────────────────────────────────────────────

    /// @notice Stores an operator table. Only the table updater may call this function.
    function updateOperatorTable(
        OperatorSet calldata operatorSet,
        uint32 referenceTimestamp,
        ECDSAOperatorInfo[] calldata operatorInfos,
        OperatorSetConfig calldata operatorSetConfig
    ) external;

    /// @notice Returns all entries of an operator table in index order, or an empty array if the table does not exist.
    function getOperatorInfos(OperatorSet calldata operatorSet, uint32 referenceTimestamp)
        external
        view
        returns (ECDSAOperatorInfo[] memory);

    function getOperatorInfo(OperatorSet calldata operatorSet, uint32 referenceTimestamp, uint256 operatorIndex)
        external
        view
        returns (ECDSAOperatorInfo memory);

    // ── Encodings ────────────────────────────────────────────────────────────────────────────────────

    /// @notice Returns the preimage of the certificate digest: 0x1901, the domain separator and the struct hash.
    function calculateCertificateDigestBytes(uint32 referenceTimestamp, bytes32 messageHash)
        external
        view
        returns (bytes memory);

    /// @notice Returns the separator of EIP712Domain(string name,string version,address verifyingContract). The domain
    /// has no chain ID.
    function domainSeparator() external view returns (bytes32);

    function version() external view returns (string memory);
}
