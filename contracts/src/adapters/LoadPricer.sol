// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";

import {IFeePricer} from "../interfaces/IFeePricer.sol";
import {IFeeVault} from "../interfaces/IFeeVault.sol";

/// @title Prices executions by network load and gas price
/// @notice The load is the vault's minimum escrow over the last 10 to 20 minutes. The price per phase rises linearly
/// with the load, from a floor to a ceiling. Up to the ceiling, the price always covers the gas of submitting a result.
/// @dev The pricer is stateless: the price depends only on the vault and the current block. To raise the price, an
/// attacker must keep funds in escrow for at least ten minutes, and is refunded whatever operators have not earned.
/// Payers can cap their fee with `hourglass workflow execute --max-fee`. With an older vault that lacks
/// `lastingEscrow`, the load is zero.
contract LoadPricer is IFeePricer {
    /// @notice The ceiling is below the floor, or `fullLoad` is zero.
    error BoundsOutOfOrder(uint96 floor, uint96 ceiling, uint128 fullLoad);

    IFeeVault public immutable vault;
    /// @notice The price per phase at zero load, in the fee token. `ceiling` is the maximum price per phase.
    uint96 public immutable floor;
    uint96 public immutable ceiling;
    /// @notice The escrow total at which the price reaches the ceiling.
    uint128 public immutable fullLoad;
    /// @notice The gas per result submission that the price must cover.
    uint32 public immutable gasPerPhase;

    constructor(IFeeVault vault_, uint96 floor_, uint96 ceiling_, uint128 fullLoad_, uint32 gasPerPhase_) {
        if (ceiling_ < floor_ || fullLoad_ == 0) revert BoundsOutOfOrder(floor_, ceiling_, fullLoad_);
        (vault, floor, ceiling, fullLoad, gasPerPhase) = (vault_, floor_, ceiling_, fullLoad_, gasPerPhase_);
    }

    /// @inheritdoc IFeePricer
    function priceOf(bytes32, address, bytes calldata, uint32 phaseCount) external view returns (uint256 total) {
        return perPhase() * phaseCount;
    }

    /// @notice Returns the current price per phase.
    function perPhase() public view returns (uint256) {
        IFeeVault.FeeSchedule memory schedule = vault.schedule();
        uint256 load = Math.min(_loadIn(schedule.token), fullLoad);
        uint256 byLoad = floor + uint256(ceiling - floor) * load / fullLoad;
        uint256 gasPrice = Math.min(block.basefee, schedule.maxGasPrice);
        uint256 byGas = floor + gasPerPhase * gasPrice * schedule.gasRate / 1 ether;
        return Math.min(Math.max(byLoad, byGas), ceiling);
    }

    function _loadIn(address token) private view returns (uint256) {
        try vault.lastingEscrow(token) returns (uint256 load) {
            return load;
        } catch {
            return 0;
        }
    }
}
