// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ECDSA} from "@openzeppelin/contracts/utils/cryptography/ECDSA.sol";
import {EIP712} from "@openzeppelin/contracts/utils/cryptography/EIP712.sol";

import {OperatorSet} from "../../interfaces/ICertificateVerifier.sol";
import {BN254} from "../../libraries/BN254.sol";
import {IKeyRegistrarChanges, IKeyRegistrarReads} from "./ILocalCore.sol";
import {LocalAllocationManager} from "./LocalAllocationManager.sol";
import {LocalPermissions} from "./LocalPermissionController.sol";

/// @title Stand-in for EigenLayer's KeyRegistrar, for rehearsing a launch
/// @notice Requires the same proofs of possession as EigenLayer, except that contracts cannot be ECDSA keys.
contract LocalKeyRegistrar is IKeyRegistrarReads, IKeyRegistrarChanges, LocalPermissions, EIP712 {
    uint8 private constant ECDSA_CURVE = 1;
    uint8 private constant BN254_CURVE = 2;
    uint256 private constant ECDSA_KEY_BYTES = 20;
    uint256 private constant G1_BYTES = 64;
    uint256 private constant BN254_KEY_BYTES = 192;
    bytes32 private constant ECDSA_TYPEHASH =
        keccak256("ECDSAKeyRegistration(address operator,address avs,uint32 operatorSetId,address keyAddress)");
    bytes32 private constant BN254_TYPEHASH =
        keccak256("BN254KeyRegistration(address operator,address avs,uint32 operatorSetId,bytes keyData)");

    /// @inheritdoc IKeyRegistrarChanges
    address public immutable allocationManager;

    mapping(address avs => mapping(uint32 id => uint8)) private _curves;
    mapping(address avs => mapping(uint32 id => mapping(address operator => bytes))) private _keys;
    mapping(bytes32 keyHash => address operator) private _holders;

    /// @notice The curve is neither ECDSA nor BN254.
    error InvalidCurveType();
    /// @notice The operator set already has a curve.
    error ConfigurationAlreadySet();
    /// @notice The operator set has no curve.
    error OperatorSetNotConfigured();
    /// @notice The operator already has a key in the operator set.
    error OperatorAlreadyRegistered();
    /// @notice The key data has the wrong length for the curve.
    error InvalidKeyFormat();
    /// @notice The proof of possession is invalid.
    error InvalidSignature();

    constructor(LocalAllocationManager manager)
        LocalPermissions(manager.permissionController())
        EIP712("EigenLayer", "1")
    {
        allocationManager = address(manager);
    }

    /// @notice Sets an operator set's curve, once.
    function configureOperatorSet(OperatorSet calldata set, uint8 curve) external actsFor(set.avs) {
        if (curve != ECDSA_CURVE && curve != BN254_CURVE) revert InvalidCurveType();
        if (_curves[set.avs][set.id] != 0) revert ConfigurationAlreadySet();
        _curves[set.avs][set.id] = curve;
    }

    /// @inheritdoc IKeyRegistrarChanges
    function registerKey(address operator, OperatorSet calldata set, bytes memory keyData, bytes memory signature)
        external
        actsFor(operator)
    {
        uint8 curve = _curves[set.avs][set.id];
        if (curve == 0) revert OperatorSetNotConfigured();
        if (isRegistered(set, operator)) revert OperatorAlreadyRegistered();
        if (keyData.length != (curve == ECDSA_CURVE ? ECDSA_KEY_BYTES : BN254_KEY_BYTES)) revert InvalidKeyFormat();
        if (!_isProven(operator, set, keyData, signature)) revert InvalidSignature();
        if (_holders[_hashOf(keyData)] != address(0)) revert KeyAlreadyRegistered();
        _holders[_hashOf(keyData)] = operator;
        _keys[set.avs][set.id][operator] = keyData;
    }

    /// @inheritdoc IKeyRegistrarChanges
    function deregisterKey(address operator, OperatorSet calldata set) external actsFor(operator) {
        if (LocalAllocationManager(allocationManager).isOperatorSlashable(operator, set)) {
            revert OperatorStillSlashable(set, operator);
        }
        delete _keys[set.avs][set.id][operator];
    }

    /// @inheritdoc IKeyRegistrarChanges
    function isKeyGloballyRegistered(bytes32 keyHash) external view returns (bool) {
        return _holders[keyHash] != address(0);
    }

    /// @inheritdoc IKeyRegistrarReads
    function getOperatorSetCurveType(OperatorSet calldata set) external view returns (uint8) {
        return _curves[set.avs][set.id];
    }

    /// @inheritdoc IKeyRegistrarReads
    function getBN254Key(OperatorSet calldata set, address operator)
        external
        view
        returns (BN254.G1Point memory g1Point, BN254.G2Point memory g2Point)
    {
        if (isRegistered(set, operator)) {
            return abi.decode(_keys[set.avs][set.id][operator], (BN254.G1Point, BN254.G2Point));
        }
    }

    /// @inheritdoc IKeyRegistrarReads
    function getECDSAAddress(OperatorSet calldata set, address operator) external view returns (address) {
        return address(bytes20(_keys[set.avs][set.id][operator]));
    }

    /// @notice Returns the hash of the operator's key, or zero if it has none.
    function getKeyHash(OperatorSet calldata set, address operator) external view returns (bytes32) {
        return isRegistered(set, operator) ? _hashOf(_keys[set.avs][set.id][operator]) : bytes32(0);
    }

    /// @inheritdoc IKeyRegistrarReads
    function getOperatorFromSigningKey(OperatorSet calldata set, bytes calldata keyData)
        external
        view
        returns (address operator, bool registered)
    {
        operator = _holders[_hashOf(keyData)];
        registered = isRegistered(set, operator);
    }

    /// @notice Returns true if the operator has a key in the operator set.
    function isRegistered(OperatorSet calldata set, address operator) public view returns (bool) {
        return _keys[set.avs][set.id][operator].length != 0;
    }

    /// @notice Returns the digest that an ECDSA key signs as its proof of possession.
    function getECDSAKeyRegistrationMessageHash(address operator, OperatorSet calldata set, address key)
        public
        view
        returns (bytes32)
    {
        return _hashTypedDataV4(keccak256(abi.encode(ECDSA_TYPEHASH, operator, set.avs, set.id, key)));
    }

    /// @notice Returns the digest that a BN254 key signs as its proof of possession.
    function getBN254KeyRegistrationMessageHash(address operator, OperatorSet calldata set, bytes memory keyData)
        public
        view
        returns (bytes32)
    {
        return _hashTypedDataV4(keccak256(abi.encode(BN254_TYPEHASH, operator, set.avs, set.id, keccak256(keyData))));
    }

    function _isProven(address operator, OperatorSet calldata set, bytes memory keyData, bytes memory signature)
        private
        view
        returns (bool valid)
    {
        if (keyData.length == ECDSA_KEY_BYTES) {
            address key = address(bytes20(keyData));
            (address signer,,) = ECDSA.tryRecover(getECDSAKeyRegistrationMessageHash(operator, set, key), signature);
            return signer == key && key != address(0);
        }
        (BN254.G1Point memory g1, BN254.G2Point memory g2) = abi.decode(keyData, (BN254.G1Point, BN254.G2Point));
        bytes32 digest = getBN254KeyRegistrationMessageHash(operator, set, keyData);
        (valid,) = BN254.verifySignature(digest, g1, g2, abi.decode(signature, (BN254.G1Point)));
    }

    /// @dev A BN254 key is identified by its G1 point alone.
    function _hashOf(bytes memory keyData) private pure returns (bytes32) {
        return keccak256(keyData.length < G1_BYTES ? keyData : abi.encode(abi.decode(keyData, (BN254.G1Point))));
    }
}
