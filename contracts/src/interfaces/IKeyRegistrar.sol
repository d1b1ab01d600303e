// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {OperatorSet} from "./ICertificateVerifier.sol";

/// @title The lookups of EigenLayer's KeyRegistrar that map between operators and signing keys
/// @notice Derived from EigenLayer's ABI. EigenLayer deploys the KeyRegistrar only on Ethereum, so other chains need a
/// substitute contract.
interface IKeyRegistrar {
    /// @notice Returns the operator that registered a key, in any operator set of any AVS.
    /// @param keyData For BN254, abi.encode(g1X, g1Y), optionally followed by the G2 key. For secp256k1, the key's
    /// packed address.
    /// @return operator Zero if the key was never registered. The mapping persists after the operator deregisters.
    /// @return registered True if that operator currently has a key registered for this operator set.
    function getOperatorFromSigningKey(OperatorSet calldata operatorSet, bytes calldata keyData)
        external
        view
        returns (address operator, bool registered);

    /// @notice Returns the hash of the operator's key for this operator set, or zero if there is none. An operator
    /// cannot deregister its key while it is slashable in the set.
    /// @return keyHash For BN254, the hash of the G1 key (X, then Y). For secp256k1, the hash of the key's address.
    function getKeyHash(OperatorSet calldata operatorSet, address operator) external view returns (bytes32 keyHash);
}
