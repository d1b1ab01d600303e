// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @notice Identifies an operator set by its AVS and its ID within that AVS.
struct OperatorSet {
    address avs;
    uint32 id;
}

/// @title Data types shared by EigenLayer's BN254 and ECDSA certificate verifiers
interface ICertificateVerifierTypes {
    struct OperatorSetConfig {
        address owner;
        uint32 maxStalenessPeriod;
    }
}

/// @title Errors shared by EigenLayer's BN254 and ECDSA certificate verifiers
interface ICertificateVerifierErrors {
    /// @notice The number of thresholds differs from the number of stake weight types. Pass one threshold per type.
    error ArrayLengthMismatch();
    /// @notice The certificate's operator table is older than the operator set's staleness period. Use a newer table.
    error CertificateStale();
    /// @notice The caller is not the table updater. Publish operator tables through the table updater.
    error OnlyTableUpdater();
    /// @notice No operator table has this reference timestamp. Use a table that has been published.
    error ReferenceTimestampDoesNotExist();
    /// @notice The Merkle root that this operator table was proven against has been disabled. Use another table.
    error RootDisabled();
    /// @notice The operator table is not newer than the latest one. Publish a table with a later timestamp.
    error TableUpdateStale();
    /// @notice The signature does not match the table's operators, or a non-signer is not in the table. Rebuild the
    /// certificate from the referenced table.
    error VerificationFailed();
}

/// @title Events shared by EigenLayer's BN254 and ECDSA certificate verifiers
interface ICertificateVerifierEvents is ICertificateVerifierTypes {
    event OperatorSetOwnerUpdated(OperatorSet operatorSet, address owner);
    event MaxStalenessPeriodUpdated(OperatorSet operatorSet, uint32 maxStalenessPeriod);
}

/// @title Functions shared by EigenLayer's BN254 and ECDSA certificate verifiers
/// @notice An AVS chooses the curve of an operator set once, so only one of the two verifiers has tables for that set.
interface ICertificateVerifier is ICertificateVerifierErrors, ICertificateVerifierEvents {
    function operatorTableUpdater() external view returns (address);

    /// @notice Returns the reference timestamp of the latest operator table, or zero if the operator set has no table.
    function latestReferenceTimestamp(OperatorSet calldata operatorSet) external view returns (uint32);

    function isReferenceTimestampSet(OperatorSet calldata operatorSet, uint32 referenceTimestamp)
        external
        view
        returns (bool);

    function getTotalStakeWeights(OperatorSet calldata operatorSet, uint32 referenceTimestamp)
        external
        view
        returns (uint256[] memory);

    function getOperatorCount(OperatorSet calldata operatorSet, uint32 referenceTimestamp)
        external
        view
        returns (uint256);

    /// @notice Returns the operator set's owner, or zero until the set's first table has been stored.
    function getOperatorSetOwner(OperatorSet calldata operatorSet) external view returns (address);

    /// @notice Returns the number of seconds for which an operator table stays valid. Zero means that tables never
    /// expire.
    function maxOperatorTableStaleness(OperatorSet calldata operatorSet) external view returns (uint32);

    /// @notice Returns the digest that operators sign for a message hash and a reference timestamp.
    function calculateCertificateDigest(uint32 referenceTimestamp, bytes32 messageHash) external view returns (bytes32);
}
