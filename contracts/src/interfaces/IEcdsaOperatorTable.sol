// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {OperatorSet} from "./ICertificateVerifier.sol";
import {IECDSACertificateVerifier} from "./IECDSACertificateVerifier.sol";
import {IKeyRegistrar} from "./IKeyRegistrar.sol";

/// @title Replacement for EigenLayer's ECDSA certificate verifier on local networks, with owner-published tables
interface IEcdsaOperatorTable is IECDSACertificateVerifier, IKeyRegistrar {
    // ── Types ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice An operator's entry in an operator table.
    /// @param key The address of the operator's signing key for this operator set. It may equal the operator's address.
    struct EcdsaOperatorEntry {
        address operator;
        address key;
        uint256[] weights;
    }

    // ── Errors ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice The key data has the wrong length. Pass the key's address as 20 packed bytes.
    error InvalidLength(uint256 expected, uint256 actual);
    /// @notice The key belongs to another operator in this table or an earlier one. Give each operator its own keys.
    error KeyAlreadyRegistered(address operator);
    /// @notice The table is empty or too large. Publish between 1 and `maximum` operators.
    error OperatorCountOutOfRange(uint256 maximum, uint256 actual);
    /// @notice The operator set is unknown. Call `configureOperatorSet` first.
    error OperatorSetNotConfigured(address avs, uint32 operatorSetId);
    /// @notice An operator or key appears twice in the table. Remove the duplicate.
    error RepeatedInTable(address account);
    /// @notice An operator has no weights, or a different number of weights than the first operator. Give all operators
    /// the same, non-zero number of weights.
    error WeightColumnsMismatch(uint256 expected, uint256 actual);
    /// @notice An operator address or key address is zero. Pass both addresses.
    error ZeroAddress();

    // ── Functions ────────────────────────────────────────────────────────────────────────────────────

    /// @notice Creates an operator set, or changes its staleness period.
    /// Requirements: the caller is the owner.
    /// @param maxStaleness Seconds for which an operator table stays valid. Zero means that tables never expire.
    function configureOperatorSet(OperatorSet calldata operatorSet, uint32 maxStaleness) external;

    /// @notice Publishes an operator table with the current block's timestamp as its reference timestamp.
    /// Requirements: the caller is the owner; the operator set is configured (OperatorSetNotConfigured); the latest
    /// table is older (TableUpdateStale); there are 1 to MAX_OPERATORS entries (OperatorCountOutOfRange); no address is
    /// zero (ZeroAddress); no key or operator repeats (RepeatedInTable); no key has ever belonged to another operator
    /// (KeyAlreadyRegistered); all entries have the same number of weights (WeightColumnsMismatch).
    function publishTable(OperatorSet calldata operatorSet, EcdsaOperatorEntry[] calldata entries)
        external
        returns (uint32 referenceTimestamp);

    /// @notice Returns the entries of an operator table, including operator addresses, in index order.
    /// Requirements: the table exists (ReferenceTimestampDoesNotExist).
    function getOperatorTable(OperatorSet calldata operatorSet, uint32 referenceTimestamp)
        external
        view
        returns (EcdsaOperatorEntry[] memory entries);
}
