// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IBN254CertificateVerifierTypes} from "../../interfaces/IBN254CertificateVerifier.sol";
import {OperatorSet} from "../../interfaces/ICertificateVerifier.sol";
import {BN254} from "../../libraries/BN254.sol";
import {OperatorInfoTree} from "../../libraries/OperatorInfoTree.sol";
import {IBN254TableCalculator, ICrossChainRegistryReads} from "./ILocalCore.sol";
import {LocalAllocationManager} from "./LocalAllocationManager.sol";
import {LocalKeyRegistrar} from "./LocalKeyRegistrar.sol";
import {LocalPermissions} from "./LocalPermissionController.sol";

/// @title Stand-in for EigenLayer's CrossChainRegistry and default table calculators, for rehearsing a launch
/// @notice An operator's weight is the sum of its slashable shares in the operator set's strategies.
contract LocalCrossChainRegistry is ICrossChainRegistryReads, IBN254TableCalculator, LocalPermissions {
    using BN254 for BN254.G1Point;

    struct TableConfig {
        address owner;
        uint32 maxStalenessPeriod;
    }

    /// @notice A table omits the stake whose deallocation ends within this many blocks, and counts all other stake.
    /// @dev Half of the deallocation delay, as the interval between tables is on Ethereum.
    uint256 public constant LOOKAHEAD_BLOCKS = 25;
    uint32 private constant UPDATE_INTERVAL = 7 days;

    LocalAllocationManager private immutable MANAGER;
    LocalKeyRegistrar private immutable KEYS;

    OperatorSet[] private _reserved;
    uint256[] private _chainIds;
    mapping(address avs => mapping(uint32 id => address)) private _calculators;
    mapping(address avs => mapping(uint32 id => TableConfig)) private _configs;

    /// @notice The operator set does not exist.
    error InvalidOperatorSet();
    /// @notice The operator set has no curve.
    error KeyTypeNotSet();
    /// @notice Tables are already generated for the operator set.
    error GenerationReservationAlreadyExists();
    /// @notice No tables are generated for the operator set.
    error GenerationReservationDoesNotExist();
    /// @notice Tables would expire before the next update.
    error InvalidStalenessPeriod();

    /// @param chainIds The chains to which tables are transported.
    constructor(LocalKeyRegistrar keys, uint256[] memory chainIds) LocalPermissions(keys.permissionController()) {
        (MANAGER, KEYS, _chainIds) = (LocalAllocationManager(keys.allocationManager()), keys, chainIds);
    }

    /// @notice Requests tables for an operator set.
    function createGenerationReservation(OperatorSet calldata set, address calculator, TableConfig calldata config)
        external
        actsFor(set.avs)
    {
        if (!MANAGER.isOperatorSet(set)) revert InvalidOperatorSet();
        if (KEYS.getOperatorSetCurveType(set) == 0) revert KeyTypeNotSet();
        if (hasActiveGenerationReservation(set)) revert GenerationReservationAlreadyExists();
        _reserved.push(set);
        _calculators[set.avs][set.id] = calculator;
        _configure(set, config);
    }

    /// @notice Replaces an operator set's table calculator.
    function setOperatorTableCalculator(OperatorSet calldata set, address calculator) external actsFor(set.avs) {
        if (!hasActiveGenerationReservation(set)) revert GenerationReservationDoesNotExist();
        _calculators[set.avs][set.id] = calculator;
    }

    /// @notice Replaces an operator set's owner and staleness limit.
    function setOperatorSetConfig(OperatorSet calldata set, TableConfig calldata config) external actsFor(set.avs) {
        if (!hasActiveGenerationReservation(set)) revert GenerationReservationDoesNotExist();
        _configure(set, config);
    }

    /// @notice Returns the operator sets for which tables are generated.
    function getActiveGenerationReservations() external view returns (OperatorSet[] memory) {
        return _reserved;
    }

    /// @notice Returns an operator set's owner and staleness limit.
    function getOperatorSetConfig(OperatorSet calldata set) external view returns (TableConfig memory) {
        return _configs[set.avs][set.id];
    }

    /// @inheritdoc ICrossChainRegistryReads
    function getOperatorTableCalculator(OperatorSet calldata set) external view returns (address) {
        return _calculators[set.avs][set.id];
    }

    /// @notice Returns the chains to which tables are transported. The table updaters are left zero.
    function getSupportedChains() external view returns (uint256[] memory chainIds, address[] memory updaters) {
        return (_chainIds, new address[](_chainIds.length));
    }

    /// @notice Returns the smallest staleness limit other than zero, in seconds.
    function getTableUpdateCadence() external pure returns (uint32) {
        return UPDATE_INTERVAL;
    }

    /// @inheritdoc IBN254TableCalculator
    /// @dev Members without a key are omitted. The result is all zeros if nobody remains.
    function calculateOperatorTable(OperatorSet calldata set)
        external
        view
        returns (IBN254CertificateVerifierTypes.BN254OperatorSetInfo memory info)
    {
        (address[] memory operators, uint256[][] memory weights) = getOperatorSetWeights(set);
        bytes32[] memory leaves = new bytes32[](operators.length);
        info.totalWeights = new uint256[](1);
        uint256 count = 0;
        for (uint256 i = 0; i < operators.length; ++i) {
            (BN254.G1Point memory key,) = KEYS.getBN254Key(set, operators[i]);
            if (key.X == 0 && key.Y == 0) continue;
            info.totalWeights[0] += weights[i][0];
            info.aggregatePubkey = info.aggregatePubkey.add(key);
            leaves[count++] = OperatorInfoTree.leafOf(IBN254CertificateVerifierTypes.BN254OperatorInfo(key, weights[i]));
        }
        assembly ("memory-safe") {
            mstore(leaves, count)
        }
        info.numOperators = count;
        if (count != 0) info.operatorInfoTreeRoot = OperatorInfoTree.rootOf(leaves);
    }

    /// @notice Returns true if tables are generated for the operator set.
    function hasActiveGenerationReservation(OperatorSet calldata set) public view returns (bool) {
        return _calculators[set.avs][set.id] != address(0);
    }

    /// @notice Returns the members that have slashable stake, whether or not they have a key.
    function getOperatorSetWeights(OperatorSet calldata set)
        public
        view
        returns (address[] memory operators, uint256[][] memory weights)
    {
        operators = MANAGER.getMembers(set);
        uint32 horizon = uint32(block.number + LOOKAHEAD_BLOCKS);
        weights = MANAGER.getMinimumSlashableStake(set, operators, MANAGER.getStrategiesInOperatorSet(set), horizon);
        uint256 count = 0;
        for (uint256 i = 0; i < operators.length; ++i) {
            uint256[] memory total = new uint256[](1);
            for (uint256 j = 0; j < weights[i].length; ++j) {
                total[0] += weights[i][j];
            }
            if (total[0] == 0) continue;
            (operators[count], weights[count]) = (operators[i], total);
            ++count;
        }
        assembly ("memory-safe") {
            // Shrink both arrays to the number of entries used.
            mstore(operators, count)
            mstore(weights, count)
        }
    }

    function _configure(OperatorSet calldata set, TableConfig calldata config) private {
        uint32 limit = config.maxStalenessPeriod;
        if (limit != 0 && limit < UPDATE_INTERVAL) revert InvalidStalenessPeriod();
        _configs[set.avs][set.id] = config;
    }
}
