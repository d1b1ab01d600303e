// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IERC20} from "@openzeppelin/contracts/token/ERC20/IERC20.sol";

import {OperatorSet} from "../interfaces/ICertificateVerifier.sol";

/// @title The operator-directed rewards functions of EigenLayer's RewardsCoordinator
/// @notice Derived from EigenLayer's ABI. The caller must be authorized to act for the AVS. The coordinator pulls the
/// tokens from the caller.
interface IRewardsCoordinatorDirected {
    struct StrategyAndMultiplier {
        address strategy;
        uint96 multiplier;
    }

    struct OperatorReward {
        address operator;
        uint256 amount;
    }

    /// @param strategiesAndMultipliers The strategies, in ascending order of address.
    /// @param operatorRewards The rewards, in ascending order of operator address. Each amount must be positive.
    /// @param startTimestamp The start of the reward period, a multiple of the coordinator's calculation interval.
    /// @param duration The length of the period, also a multiple of that interval. The period must have ended.
    struct OperatorDirectedRewardsSubmission {
        StrategyAndMultiplier[] strategiesAndMultipliers;
        IERC20 token;
        OperatorReward[] operatorRewards;
        uint32 startTimestamp;
        uint32 duration;
        string description;
    }

    function createOperatorDirectedOperatorSetRewardsSubmission(
        OperatorSet calldata operatorSet,
        OperatorDirectedRewardsSubmission[] calldata submissions
    ) external;

    function CALCULATION_INTERVAL_SECONDS() external view returns (uint32);
}
