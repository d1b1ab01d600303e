// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IKeyRegistrar} from "../interfaces/IKeyRegistrar.sol";

/// @title Maps BN254 and ECDSA keys to operators on local networks
/// @notice Replaces EigenLayer's KeyRegistrar by forwarding each lookup to the operator table contract for the key's
/// curve.
contract KeyRegistrar is IKeyRegistrar {
    /// @dev The length of ECDSA key data, a packed address. BN254 key data holds one or two points and is longer.
    uint256 private constant ECDSA_KEY_BYTES = 20;

    IKeyRegistrar private immutable BN254_KEYS;
    IKeyRegistrar private immutable ECDSA_KEYS;

    /// @param bn254Keys An OperatorTable contract.
    /// @param ecdsaKeys An EcdsaOperatorTable contract.
    constructor(IKeyRegistrar bn254Keys, IKeyRegistrar ecdsaKeys) {
        (BN254_KEYS, ECDSA_KEYS) = (bn254Keys, ecdsaKeys);
    }

    /// @inheritdoc IKeyRegistrar
    function getOperatorFromSigningKey(OperatorSet calldata operatorSet, bytes calldata keyData)
        external
        view
        returns (address operator, bool registered)
    {
        IKeyRegistrar keys = keyData.length == ECDSA_KEY_BYTES ? ECDSA_KEYS : BN254_KEYS;
        return keys.getOperatorFromSigningKey(operatorSet, keyData);
    }

    /// @inheritdoc IKeyRegistrar
    function getKeyHash(OperatorSet calldata operatorSet, address operator) external view returns (bytes32 keyHash) {
        keyHash = BN254_KEYS.getKeyHash(operatorSet, operator);
        if (keyHash == 0) keyHash = ECDSA_KEYS.getKeyHash(operatorSet, operator);
    }
}
