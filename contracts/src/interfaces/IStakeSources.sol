// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {BN254} from "../libraries/BN254.sol";
import {OperatorSet} from "./ICertificateVerifier.sol";
import {IKeyRegistrar} from "./IKeyRegistrar.sol";

/// @title The views of EigenLayer's AllocationManager from which an AVS's verifier builds a table
/// @notice Derived from EigenLayer's ABI. EigenLayer's pausers cannot pause views.
interface IStakeSource {
    /// @notice Returns the number of blocks for which stake stays slashable after it has begun to leave.
    function DEALLOCATION_DELAY() external view returns (uint32);

    function getMembers(OperatorSet calldata operatorSet) external view returns (address[] memory operators);

    function getStrategiesInOperatorSet(OperatorSet calldata operatorSet) external view returns (address[] memory);

    function getSlashCount(OperatorSet calldata operatorSet) external view returns (uint256);

    /// @notice Returns the shares, by operator and strategy, that the set can slash now and until `futureBlock`.
    function getMinimumSlashableStake(
        OperatorSet calldata operatorSet,
        address[] calldata operators,
        address[] calldata strategies,
        uint32 futureBlock
    ) external view returns (uint256[][] memory);
}

/// @title The views of EigenLayer's KeyRegistrar from which an AVS's verifier builds a table
/// @notice Derived from EigenLayer's ABI. The registrar accepts a key only once, and with a proof of possession.
interface IKeySource is IKeyRegistrar {
    /// @notice Returns the operator set's curve: 0 for none, 1 for ECDSA, 2 for BN254. A curve is set only once.
    function getOperatorSetCurveType(OperatorSet calldata operatorSet) external view returns (uint8);

    /// @notice Returns the operator's public keys, or zero points if it has none for this operator set.
    function getBN254Key(OperatorSet calldata operatorSet, address operator)
        external
        view
        returns (BN254.G1Point memory g1Point, BN254.G2Point memory g2Point);

    /// @notice Returns the address of the operator's key, or zero if it has none for this operator set.
    function getECDSAAddress(OperatorSet calldata operatorSet, address operator) external view returns (address);
}
