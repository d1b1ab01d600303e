// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IBN254CertificateVerifierTypes} from "../../interfaces/IBN254CertificateVerifier.sol";
import {OperatorSet} from "../../interfaces/ICertificateVerifier.sol";
import {BN254} from "../../libraries/BN254.sol";

/// @title The function of EigenLayer's AllocationManager that lists an operator set's members
interface IAllocationManagerReads {
    function getMembers(OperatorSet calldata operatorSet) external view returns (address[] memory operators);
}

/// @title The functions of EigenLayer's AllocationManager with which operators join and leave operator sets
interface IAllocationManagerMembership {
    struct RegisterParams {
        address avs;
        uint32[] operatorSetIds;
        bytes data;
    }

    struct DeregisterParams {
        address operator;
        address avs;
        uint32[] operatorSetIds;
    }

    event OperatorRemovedFromOperatorSet(address indexed operator, OperatorSet operatorSet);

    /// @notice The operator is still a member of the set, or left it less than DEALLOCATION_DELAY blocks ago. Wait
    /// before registering again.
    error AlreadyMemberOfSet();

    /// @notice Adds an operator to operator sets, which may slash its allocated stake.
    function registerForOperatorSets(address operator, RegisterParams calldata params) external;

    /// @notice Removes an operator from operator sets.
    function deregisterFromOperatorSets(DeregisterParams calldata params) external;

    /// @notice Returns the number of blocks for which an operator stays slashable after leaving an operator set.
    function DEALLOCATION_DELAY() external view returns (uint32);

    function isMemberOfOperatorSet(address operator, OperatorSet calldata operatorSet) external view returns (bool);

    function isOperatorSlashable(address operator, OperatorSet calldata operatorSet) external view returns (bool);

    function getAVSRegistrar(address avs) external view returns (address);
}

/// @title The function of EigenLayer's CrossChainRegistry that returns an operator set's table calculator
interface ICrossChainRegistryReads {
    function getOperatorTableCalculator(OperatorSet calldata operatorSet) external view returns (address);
}

/// @title The function of an operator table calculator that returns stake weights
interface IOperatorTableCalculatorReads {
    /// @notice Returns the members with non-zero weight, in the AllocationManager's order, and their weights for each
    /// stake weight type.
    function getOperatorSetWeights(OperatorSet calldata operatorSet)
        external
        view
        returns (address[] memory operators, uint256[][] memory weights);
}

/// @title View functions of EigenLayer's KeyRegistrar
interface IKeyRegistrarReads {
    /// @notice Returns the operator set's curve: 0 for NONE, 1 for ECDSA, 2 for BN254.
    function getOperatorSetCurveType(OperatorSet calldata operatorSet) external view returns (uint8);

    /// @notice Returns the operator's G1 and G2 public keys, or zero points if it has no key for this operator set.
    function getBN254Key(OperatorSet calldata operatorSet, address operator)
        external
        view
        returns (BN254.G1Point memory g1Point, BN254.G2Point memory g2Point);

    /// @notice Returns the address of the operator's ECDSA key, or zero if it has no key for this operator set.
    function getECDSAAddress(OperatorSet calldata operatorSet, address operator) external view returns (address);

    /// @notice Returns the operator that registered a key, even if the key has since been deregistered.
    /// @param keyData For an ECDSA operator set, the key's address as 20 packed bytes.
    function getOperatorFromSigningKey(OperatorSet calldata operatorSet, bytes calldata keyData)
        external
        view
        returns (address operator, bool registered);
}

/// @title The functions of EigenLayer's KeyRegistrar with which operators rotate keys
interface IKeyRegistrarChanges {
    /// @notice The operator is still slashable in the operator set. Leave the set and wait for the deallocation delay.
    error OperatorStillSlashable(OperatorSet operatorSet, address operator);
    /// @notice The operator already has a key for this set, or this key has been registered before for any set. Use a
    /// new key.
    error KeyAlreadyRegistered();

    /// @notice Registers an operator's signing key for an operator set.
    function registerKey(
        address operator,
        OperatorSet calldata operatorSet,
        bytes calldata keyData,
        bytes calldata signature
    ) external;

    /// @notice Removes an operator's signing key for an operator set.
    function deregisterKey(address operator, OperatorSet calldata operatorSet) external;

    function allocationManager() external view returns (address);

    function isKeyGloballyRegistered(bytes32 keyHash) external view returns (bool);
}

/// @title View functions of EigenLayer's OperatorTableUpdater
interface IOperatorTableUpdaterReads {
    /// @notice Returns the source-chain block number at which the tables with this reference timestamp were computed,
    /// or zero if the timestamp is unknown.
    function getReferenceBlockNumberByTimestamp(uint32 referenceTimestamp) external view returns (uint32);

    /// @notice Returns true if the table root with this reference timestamp is valid. Certificates under a disabled
    /// root are rejected.
    function isRootValidByTimestamp(uint32 referenceTimestamp) external view returns (bool);
}

/// @title The function of a table calculator that computes a BN254 operator table for the transporter
interface IBN254TableCalculator is IOperatorTableCalculatorReads {
    function calculateOperatorTable(OperatorSet calldata operatorSet)
        external
        view
        returns (IBN254CertificateVerifierTypes.BN254OperatorSetInfo memory);
}
