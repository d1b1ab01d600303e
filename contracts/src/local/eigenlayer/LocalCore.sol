// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Ownable} from "@openzeppelin/contracts/access/Ownable.sol";

import {IBN254CertificateVerifierTypes} from "../../interfaces/IBN254CertificateVerifier.sol";
import {OperatorSet} from "../../interfaces/ICertificateVerifier.sol";
import {BN254} from "../../libraries/BN254.sol";
import {OperatorInfoTree} from "../../libraries/OperatorInfoTree.sol";
import {
    IAllocationManagerMembership,
    IAllocationManagerReads,
    IBN254TableCalculator,
    ICrossChainRegistryReads,
    IKeyRegistrarChanges,
    IKeyRegistrarReads
} from "./ILocalCore.sol";

/// @title Mock of EigenLayer's core contracts for local networks, with owner-defined members, keys and weights
/// @notice Implements the view functions of the AllocationManager, KeyRegistrar, CrossChainRegistry and a table
/// calculator in a single contract. Operators with BN254 keys can leave, rejoin and rotate keys under EigenLayer's
/// rules, but without a proof of possession.
contract LocalCore is
    IAllocationManagerReads,
    IAllocationManagerMembership,
    IKeyRegistrarReads,
    IKeyRegistrarChanges,
    ICrossChainRegistryReads,
    IBN254TableCalculator,
    Ownable
{
    using BN254 for BN254.G1Point;

    // ── Storage ──────────────────────────────────────────────────────────────────────────────────────

    uint256 private constant AVS_SHIFT = 96;
    /// @inheritdoc IAllocationManagerMembership
    /// @dev Matches the delay on EigenLayer's testnets.
    uint32 public constant DEALLOCATION_DELAY = 50;

    struct Member {
        BN254.G1Point g1;
        BN254.G2Point g2;
        address ecdsaKey;
        uint256[] weights;
    }

    mapping(bytes32 setKey => uint8) private _curves;
    mapping(bytes32 setKey => address[]) private _members;
    mapping(bytes32 setKey => mapping(address operator => Member)) private _rows;
    mapping(bytes32 setKey => mapping(address ecdsaKey => address operator)) private _holders;

    mapping(bytes32 setKey => mapping(address operator => uint256 lastBlock)) private _slashableUntil;
    /// @inheritdoc IKeyRegistrarChanges
    mapping(bytes32 keyHash => bool) public isKeyGloballyRegistered;

    /// @notice No operator has both weight and a key, so the operator table would be empty.
    error NobodyToTable();

    constructor(address owner_) Ownable(owner_) {}

    // ── Owner functions ──────────────────────────────────────────────────────────────────────────────

    /// @notice Sets the curve of an operator set's keys.
    function setCurve(OperatorSet calldata operatorSet, uint8 curve) external onlyOwner {
        _curves[_keyOf(operatorSet)] = curve;
    }

    /// @notice Replaces the ordered list of an operator set's members.
    function setMembers(OperatorSet calldata operatorSet, address[] calldata operators) external onlyOwner {
        _members[_keyOf(operatorSet)] = operators;
    }

    /// @notice Sets a member's keys and weights, without a proof of possession. Pass zero points for no BN254 key.
    function setMember(
        OperatorSet calldata operatorSet,
        address operator,
        BN254.G1Point calldata g1,
        BN254.G2Point calldata g2,
        address ecdsaKey,
        uint256[] calldata weights
    ) external onlyOwner {
        _rows[_keyOf(operatorSet)][operator] = Member(g1, g2, ecdsaKey, weights);
        if (ecdsaKey != address(0)) _holders[_keyOf(operatorSet)][ecdsaKey] = operator;
    }

    // ── Operator functions ───────────────────────────────────────────────────────────────────────────

    /// @inheritdoc IAllocationManagerMembership
    function registerForOperatorSets(address operator, RegisterParams calldata params) external {
        _requireSelf(operator);
        for (uint256 i = 0; i < params.operatorSetIds.length; ++i) {
            OperatorSet memory operatorSet = OperatorSet(params.avs, params.operatorSetIds[i]);
            if (isOperatorSlashable(operator, operatorSet)) revert AlreadyMemberOfSet();
            _members[_keyOf(operatorSet)].push(operator);
        }
    }

    /// @inheritdoc IAllocationManagerMembership
    function deregisterFromOperatorSets(DeregisterParams calldata params) external {
        _requireSelf(params.operator);
        for (uint256 i = 0; i < params.operatorSetIds.length; ++i) {
            OperatorSet memory operatorSet = OperatorSet(params.avs, params.operatorSetIds[i]);
            bytes32 key = _keyOf(operatorSet);
            address[] storage members = _members[key];
            for (uint256 at = 0; at < members.length; ++at) {
                if (members[at] != params.operator) continue;
                members[at] = members[members.length - 1];
                members.pop();
                _slashableUntil[key][params.operator] = block.number + DEALLOCATION_DELAY;
                emit OperatorRemovedFromOperatorSet(params.operator, operatorSet);
            }
        }
    }

    /// @inheritdoc IKeyRegistrarChanges
    function registerKey(address operator, OperatorSet calldata operatorSet, bytes calldata keyData, bytes calldata)
        external
    {
        _requireSelf(operator);
        Member storage member = _rows[_keyOf(operatorSet)][operator];
        (uint256 x, uint256 y, uint256[2] memory x2, uint256[2] memory y2) =
            abi.decode(keyData, (uint256, uint256, uint256[2], uint256[2]));
        bytes32 keyHash = keccak256(abi.encode(x, y));
        if (member.g1.X != 0 || isKeyGloballyRegistered[keyHash]) revert KeyAlreadyRegistered();
        isKeyGloballyRegistered[keyHash] = true;
        member.g1 = BN254.G1Point(x, y);
        member.g2 = BN254.G2Point(x2, y2);
    }

    /// @inheritdoc IKeyRegistrarChanges
    function deregisterKey(address operator, OperatorSet calldata operatorSet) external {
        _requireSelf(operator);
        if (isOperatorSlashable(operator, operatorSet)) revert OperatorStillSlashable(operatorSet, operator);
        Member storage member = _rows[_keyOf(operatorSet)][operator];
        delete member.g1;
        delete member.g2;
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc IAllocationManagerReads
    function getMembers(OperatorSet calldata operatorSet) external view returns (address[] memory) {
        return _members[_keyOf(operatorSet)];
    }

    /// @inheritdoc IAllocationManagerMembership
    function isMemberOfOperatorSet(address operator, OperatorSet memory operatorSet) public view returns (bool) {
        address[] storage members = _members[_keyOf(operatorSet)];
        for (uint256 i = 0; i < members.length; ++i) {
            if (members[i] == operator) return true;
        }
        return false;
    }

    /// @inheritdoc IAllocationManagerMembership
    function isOperatorSlashable(address operator, OperatorSet memory operatorSet) public view returns (bool) {
        return
            isMemberOfOperatorSet(operator, operatorSet)
                || block.number <= _slashableUntil[_keyOf(operatorSet)][operator];
    }

    /// @inheritdoc IAllocationManagerMembership
    /// @dev Always returns zero, because this mock has no AVS registrars.
    function getAVSRegistrar(address) external pure returns (address) {
        return address(0);
    }

    /// @inheritdoc IKeyRegistrarChanges
    function allocationManager() external view returns (address) {
        return address(this);
    }

    /// @inheritdoc IKeyRegistrarReads
    function getOperatorSetCurveType(OperatorSet calldata operatorSet) external view returns (uint8) {
        return _curves[_keyOf(operatorSet)];
    }

    /// @inheritdoc IKeyRegistrarReads
    function getBN254Key(OperatorSet calldata operatorSet, address operator)
        external
        view
        returns (BN254.G1Point memory g1Point, BN254.G2Point memory g2Point)
    {
        Member storage member = _rows[_keyOf(operatorSet)][operator];
        return (member.g1, member.g2);
    }

    /// @inheritdoc IKeyRegistrarReads
    function getECDSAAddress(OperatorSet calldata operatorSet, address operator) external view returns (address) {
        return _rows[_keyOf(operatorSet)][operator].ecdsaKey;
    }

    /// @inheritdoc IKeyRegistrarReads
    /// @dev Supports only ECDSA keys.
    function getOperatorFromSigningKey(OperatorSet calldata operatorSet, bytes calldata keyData)
        external
        view
        returns (address operator, bool registered)
    {
        bytes32 key = _keyOf(operatorSet);
        address ecdsaKey = address(bytes20(keyData));
        operator = _holders[key][ecdsaKey];
        registered = operator != address(0) && _rows[key][operator].ecdsaKey == ecdsaKey;
    }

    /// @inheritdoc ICrossChainRegistryReads
    function getOperatorTableCalculator(OperatorSet calldata) external view returns (address) {
        return address(this);
    }

    /// @notice Returns the members with non-zero weight, in the AllocationManager's order, whether or not they have a
    /// key.
    function getOperatorSetWeights(OperatorSet calldata operatorSet)
        public
        view
        returns (address[] memory operators, uint256[][] memory weights)
    {
        bytes32 key = _keyOf(operatorSet);
        address[] memory members = _members[key];
        operators = new address[](members.length);
        weights = new uint256[][](members.length);
        uint256 count = 0;
        for (uint256 i = 0; i < members.length; ++i) {
            uint256[] memory row = _rows[key][members[i]].weights;
            if (_isZero(row)) continue;
            operators[count] = members[i];
            weights[count] = row;
            ++count;
        }
        assembly ("memory-safe") {
            // Shrink both arrays to the number of entries used.
            mstore(operators, count)
            mstore(weights, count)
        }
    }

    /// @inheritdoc IBN254TableCalculator
    /// @dev Members without a key are omitted, so an operator's table index can differ from its position in the
    /// AllocationManager's list.
    function calculateOperatorTable(OperatorSet calldata operatorSet)
        external
        view
        returns (IBN254CertificateVerifierTypes.BN254OperatorSetInfo memory info)
    {
        (address[] memory operators, uint256[][] memory weights) = getOperatorSetWeights(operatorSet);
        bytes32[] memory leaves = new bytes32[](operators.length);
        uint256 count = 0;
        for (uint256 i = 0; i < operators.length; ++i) {
            BN254.G1Point memory key = _rows[_keyOf(operatorSet)][operators[i]].g1;
            if (key.X == 0 && key.Y == 0) continue;
            if (count == 0) info.totalWeights = new uint256[](weights[i].length);
            for (uint256 column = 0; column < weights[i].length; ++column) {
                info.totalWeights[column] += weights[i][column];
            }
            info.aggregatePubkey = info.aggregatePubkey.add(key);
            leaves[count] = OperatorInfoTree.leafOf(IBN254CertificateVerifierTypes.BN254OperatorInfo(key, weights[i]));
            ++count;
        }
        if (count == 0) revert NobodyToTable();
        assembly ("memory-safe") {
            mstore(leaves, count)
        }
        info.numOperators = count;
        info.operatorInfoTreeRoot = OperatorInfoTree.rootOf(leaves);
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _requireSelf(address operator) private view {
        if (msg.sender != operator) revert OwnableUnauthorizedAccount(msg.sender);
    }

    function _isZero(uint256[] memory row) private pure returns (bool) {
        for (uint256 column = 0; column < row.length; ++column) {
            if (row[column] != 0) return false;
        }
        return true;
    }

    function _keyOf(OperatorSet memory operatorSet) private pure returns (bytes32) {
        return bytes32(uint256(uint160(operatorSet.avs)) << AVS_SHIFT | operatorSet.id);
    }
}
