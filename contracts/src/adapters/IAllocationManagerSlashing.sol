// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

/// @title The slashing function of EigenLayer's AllocationManager
/// @notice Derived from EigenLayer's ABI. The caller must be the operator set's slasher, or be authorized to act for
/// the AVS.
interface IAllocationManagerSlashing {
    /// @param strategies The strategies to slash, in ascending order of address.
    /// @param wadsToSlash The fraction of allocated stake to slash for each strategy, where 1e18 is 100 %.
    struct SlashingParams {
        address operator;
        uint32 operatorSetId;
        address[] strategies;
        uint256[] wadsToSlash;
        string description;
    }

    function slashOperator(address avs, SlashingParams calldata params)
        external
        returns (uint256 slashId, uint256[] memory shares);
}
