// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Ownable} from "@openzeppelin/contracts/access/Ownable.sol";
import {EIP712} from "@openzeppelin/contracts/utils/cryptography/EIP712.sol";

import {OperatorSet} from "../interfaces/IBN254CertificateVerifier.sol";
import {ISlasher} from "../adapters/ISlasher.sol";
import {IKeyRegistrar} from "../interfaces/IKeyRegistrar.sol";
import {IOperatorTable} from "../interfaces/IOperatorTable.sol";
import {BN254} from "../libraries/BN254.sol";
import {OperatorInfoTree} from "../libraries/OperatorInfoTree.sol";

/// @title Operator registration, stake weights and operator tables for local networks
/// @notice A single owner performs the roles of EigenLayer's KeyRegistrar, AllocationManager and table transporter.
/// @dev All data that a table refers to is append-only. `_keys` holds keys, `_stakes` holds each version of an
/// operator's weights, and a table is a list of indices into `_stakes`. A published table is therefore immutable and
/// costs four bytes per operator.
abstract contract OperatorRegistry is IOperatorTable, Ownable, EIP712 {
    using BN254 for BN254.G1Point;

    // ── Constants ────────────────────────────────────────────────────────────────────────────────────

    bytes32 public constant BN254_KEY_REGISTRATION_TYPEHASH =
        keccak256("BN254KeyRegistration(address operator,address avs,uint32 operatorSetId,bytes keyData)");

    /// @dev The length of BN254 key data: X and Y in G1, then X and Y in G2 with imaginary parts first.
    uint256 private constant KEY_DATA_BYTES = 192;
    uint256 private constant SIGNATURE_BYTES = 64;
    uint256 private constant G1_BYTES = 64;
    /// @notice The maximum size of an operator set. At about 29,000 gas per operator, `publishTable` stays within the
    /// transaction gas cap of 2^24 (EIP-7825).
    uint256 public constant MAX_OPERATORS = 512;

    // ── Storage ──────────────────────────────────────────────────────────────────────────────────────

    struct Key {
        address operator;
        BN254.G1Point pubkeyG1;
        BN254.G2Point pubkeyG2;
    }

    /// @dev One version of an operator's stake weights.
    struct Stake {
        uint32 keyIndex;
        uint256[] weights;
    }

    struct Set {
        bool configured;
        uint32 maxStaleness;
        uint32 latestReferenceTimestamp;
        uint32 columns;
        address[] members;
        /// @dev An operator's index in `members` plus one, or zero if the operator is not a member.
        mapping(address operator => uint256) places;
        /// @dev The index of a member's current entry in `_stakes`.
        mapping(address operator => uint32) stakeIndex;
    }

    struct Table {
        BN254OperatorSetInfo info;
        uint32[] stakeIndices;
        mapping(uint256 operatorIndex => BN254OperatorInfo) nonSigners;
    }

    Key[] internal _keys;
    Stake[] internal _stakes;
    mapping(bytes32 keyHash => address operator) internal _keyOwners;
    mapping(bytes32 setKey => Set) internal _sets;
    mapping(bytes32 setKey => mapping(uint32 referenceTimestamp => Table)) internal _tables;

    /// @inheritdoc IOperatorTable
    address public judge;
    mapping(bytes32 evidenceId => bool) private _slashedFor;

    constructor(address owner_) Ownable(owner_) EIP712("EigenLayer", "1") {}

    // ── Operator sets and operators (owner only) ─────────────────────────────────────────────────────

    /// @inheritdoc IOperatorTable
    function configureOperatorSet(OperatorSet calldata operatorSet, uint32 maxStaleness) external onlyOwner {
        Set storage set = _sets[_keyOf(operatorSet)];
        if (!set.configured) {
            set.configured = true;
            emit OperatorSetOwnerUpdated(operatorSet, owner());
        }
        set.maxStaleness = maxStaleness;
        emit MaxStalenessPeriodUpdated(operatorSet, maxStaleness);
    }

    /// @inheritdoc IOperatorTable
    function registerOperator(
        OperatorSet calldata operatorSet,
        address operator,
        bytes calldata keyData,
        bytes calldata signature,
        uint256[] calldata weights
    ) external onlyOwner {
        Set storage set = _configured(operatorSet);
        if (set.places[operator] != 0) revert OperatorAlreadyRegistered(operator);
        if (set.members.length == MAX_OPERATORS) revert TooManyOperators(MAX_OPERATORS);
        Key memory key = _provenKey(operatorSet, operator, keyData, signature);
        bytes32 keyHash = _hashOf(key.pubkeyG1);
        if (_keyOwners[keyHash] != address(0)) revert KeyAlreadyRegistered(_keyOwners[keyHash]);

        _keyOwners[keyHash] = operator;
        _keys.push(key);
        if (set.members.length == 0) set.columns = uint32(weights.length);
        set.members.push(operator);
        set.places[operator] = set.members.length;
        emit OperatorRegistered(operatorSet, operator, key.pubkeyG1, key.pubkeyG2);
        _setWeights(operatorSet, set, operator, uint32(_keys.length - 1), weights);
    }

    /// @inheritdoc IOperatorTable
    function setWeights(OperatorSet calldata operatorSet, address operator, uint256[] calldata weights)
        external
        onlyOwner
    {
        Set storage set = _configured(operatorSet);
        if (set.places[operator] == 0) revert OperatorNotRegistered(operator);
        _setWeights(operatorSet, set, operator, _stakes[set.stakeIndex[operator]].keyIndex, weights);
    }

    /// @inheritdoc IOperatorTable
    function deregisterOperator(OperatorSet calldata operatorSet, address operator) external onlyOwner {
        Set storage set = _configured(operatorSet);
        uint256 position = set.places[operator];
        if (position == 0) revert OperatorNotRegistered(operator);
        address last = set.members[set.members.length - 1];
        set.members[position - 1] = last;
        set.places[last] = position;
        set.members.pop();
        delete set.places[operator];
        delete set.stakeIndex[operator];
        emit OperatorDeregistered(operatorSet, operator);
    }

    // ── Slashing ─────────────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc IOperatorTable
    function setJudge(address judge_) external onlyOwner {
        judge = judge_;
        emit JudgeSet(judge_);
    }

    /// @inheritdoc ISlasher
    /// @dev Sets all of the operator's weights to zero, with no veto window. The change takes effect with the next
    /// table.
    /// Requirements: the caller is the judge; the evidence has not been used; the operator is a member of the set.
    function slash(
        OperatorSet calldata operatorSet,
        address operator,
        bytes32 evidenceId,
        uint64,
        string calldata description
    ) external {
        if (msg.sender != judge) revert NotTheJudge(msg.sender);
        if (_slashedFor[evidenceId]) revert AlreadySlashed(evidenceId);
        Set storage set = _configured(operatorSet);
        if (set.places[operator] == 0) revert OperatorNotRegistered(operator);
        _slashedFor[evidenceId] = true;
        emit OperatorSlashed(evidenceId, operator, operatorSet, description);
        uint256[] memory zeroWeights = new uint256[](set.columns);
        _setWeights(operatorSet, set, operator, _stakes[set.stakeIndex[operator]].keyIndex, zeroWeights);
    }

    // ── Operator tables (owner only) ─────────────────────────────────────────────────────────────────

    /// @inheritdoc IOperatorTable
    function publishTable(OperatorSet calldata operatorSet) external onlyOwner returns (uint32 referenceTimestamp) {
        bytes32 setKey = _keyOf(operatorSet);
        Set storage set = _configured(operatorSet);
        referenceTimestamp = uint32(block.timestamp);
        if (referenceTimestamp <= set.latestReferenceTimestamp) revert TableUpdateStale();

        set.latestReferenceTimestamp = referenceTimestamp;
        Table storage table = _tables[setKey][referenceTimestamp];
        table.info = _snapshot(operatorSet, set, table.stakeIndices);
        emit TableUpdated(operatorSet, referenceTimestamp, table.info);
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc IOperatorTable
    function getOperatorTable(OperatorSet calldata operatorSet, uint32 referenceTimestamp)
        external
        view
        returns (OperatorEntry[] memory entries)
    {
        Table storage table = _tables[_keyOf(operatorSet)][referenceTimestamp];
        if (table.info.numOperators == 0) revert ReferenceTimestampDoesNotExist();
        entries = new OperatorEntry[](table.stakeIndices.length);
        for (uint256 i = 0; i < entries.length; ++i) {
            Stake storage stake = _stakes[table.stakeIndices[i]];
            Key storage key = _keys[stake.keyIndex];
            entries[i] = OperatorEntry(key.operator, key.pubkeyG1, key.pubkeyG2, stake.weights);
        }
    }

    /// @inheritdoc IOperatorTable
    function getOperators(OperatorSet calldata operatorSet) external view returns (address[] memory) {
        return _sets[_keyOf(operatorSet)].members;
    }

    /// @inheritdoc IOperatorTable
    function getWeights(OperatorSet calldata operatorSet, address operator) external view returns (uint256[] memory) {
        Set storage set = _sets[_keyOf(operatorSet)];
        if (set.places[operator] == 0) revert OperatorNotRegistered(operator);
        return _stakes[set.stakeIndex[operator]].weights;
    }

    /// @inheritdoc IKeyRegistrar
    function getOperatorFromSigningKey(OperatorSet calldata operatorSet, bytes calldata keyData)
        external
        view
        returns (address operator, bool registered)
    {
        Set storage set = _configured(operatorSet);
        if (keyData.length < G1_BYTES) revert InvalidLength(G1_BYTES, keyData.length);
        operator = _keyOwners[_hashOf(abi.decode(keyData, (BN254.G1Point)))];
        registered = set.places[operator] != 0;
    }

    /// @inheritdoc IKeyRegistrar
    function getKeyHash(OperatorSet calldata operatorSet, address operator) external view returns (bytes32) {
        Set storage set = _sets[_keyOf(operatorSet)];
        if (set.places[operator] == 0) return 0;
        return _hashOf(_keys[_stakes[set.stakeIndex[operator]].keyIndex].pubkeyG1);
    }

    /// @inheritdoc IOperatorTable
    function calculateKeyRegistrationDigest(OperatorSet calldata operatorSet, address operator, bytes calldata keyData)
        public
        view
        returns (bytes32)
    {
        return _hashTypedDataV4(
            keccak256(
                abi.encode(
                    BN254_KEY_REGISTRATION_TYPEHASH, operator, operatorSet.avs, operatorSet.id, keccak256(keyData)
                )
            )
        );
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    /// @dev Returns EigenLayer's 32-byte key for an operator set.
    function _keyOf(OperatorSet calldata operatorSet) internal pure returns (bytes32) {
        return bytes32(abi.encodePacked(operatorSet.avs, uint96(operatorSet.id)));
    }

    /// @dev Returns the hash that identifies a key. The G1 point suffices, because the proof of possession binds the G2
    /// point to it.
    function _hashOf(BN254.G1Point memory pubkeyG1) private pure returns (bytes32) {
        return keccak256(abi.encode(pubkeyG1));
    }

    function _configured(OperatorSet calldata operatorSet) private view returns (Set storage set) {
        set = _sets[_keyOf(operatorSet)];
        if (!set.configured) revert OperatorSetNotConfigured(operatorSet.avs, operatorSet.id);
    }

    /// @dev Decodes `keyData` and verifies its proof of possession for this registration. One pairing check shows that
    /// the signer knows the private key, which prevents rogue-key attacks, and that the G1 and G2 keys match.
    function _provenKey(
        OperatorSet calldata operatorSet,
        address operator,
        bytes calldata keyData,
        bytes calldata signature
    ) private view returns (Key memory key) {
        if (operator == address(0)) revert ZeroAddress();
        if (keyData.length != KEY_DATA_BYTES) revert InvalidLength(KEY_DATA_BYTES, keyData.length);
        if (signature.length != SIGNATURE_BYTES) revert InvalidLength(SIGNATURE_BYTES, signature.length);
        key.operator = operator;
        (key.pubkeyG1, key.pubkeyG2) = abi.decode(keyData, (BN254.G1Point, BN254.G2Point));
        if (key.pubkeyG1.isIdentity()) revert InvalidProofOfPossession(operator);
        bytes32 digest = calculateKeyRegistrationDigest(operatorSet, operator, keyData);
        (bool valid,) =
            BN254.verifySignature(digest, key.pubkeyG1, key.pubkeyG2, abi.decode(signature, (BN254.G1Point)));
        if (!valid) revert InvalidProofOfPossession(operator);
    }

    function _setWeights(
        OperatorSet calldata operatorSet,
        Set storage set,
        address operator,
        uint32 keyIndex,
        uint256[] memory weights
    ) private {
        if (weights.length == 0 || weights.length != set.columns) {
            revert WeightColumnsMismatch(set.columns, weights.length);
        }
        _stakes.push(Stake(keyIndex, weights));
        set.stakeIndex[operator] = uint32(_stakes.length - 1);
        emit OperatorWeightsSet(operatorSet, operator, weights);
    }

    /// @dev Builds the table of all members with non-zero weight, in the order of `members`, and fills `stakeIndices`.
    function _snapshot(OperatorSet calldata operatorSet, Set storage set, uint32[] storage stakeIndices)
        private
        returns (BN254OperatorSetInfo memory info)
    {
        bytes32[] memory leaves = new bytes32[](set.members.length);
        info.totalWeights = new uint256[](set.columns);
        for (uint256 i = 0; i < set.members.length; ++i) {
            uint32 stakeIndex = set.stakeIndex[set.members[i]];
            uint256[] memory weights = _stakes[stakeIndex].weights;
            if (!_addTo(info.totalWeights, weights)) continue;
            BN254.G1Point memory pubkey = _keys[_stakes[stakeIndex].keyIndex].pubkeyG1;
            leaves[info.numOperators++] = OperatorInfoTree.leafOf(BN254OperatorInfo(pubkey, weights));
            info.aggregatePubkey = info.aggregatePubkey.add(pubkey);
            stakeIndices.push(stakeIndex);
        }
        if (info.numOperators == 0) revert NoStake(operatorSet.avs, operatorSet.id);
        bytes32[] memory used = new bytes32[](info.numOperators);
        for (uint256 i = 0; i < used.length; ++i) {
            used[i] = leaves[i];
        }
        info.operatorInfoTreeRoot = OperatorInfoTree.rootOf(used);
    }

    /// @dev Adds the weights to the totals. Returns false if all weights are zero.
    function _addTo(uint256[] memory totals, uint256[] memory weights) private pure returns (bool any) {
        for (uint256 column = 0; column < weights.length; ++column) {
            totals[column] += weights[column];
            any = any || weights[column] != 0;
        }
    }
}
