// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";

/// @title The gas price at which contracts reimburse gas
/// @notice The price is capped at the base fee plus a small tip. Without a cap, a block producer could set an
/// arbitrarily high tip, receive it back, and be reimbursed for it as well.
library GasPrices {
    /// @dev The reimbursed tip is capped at the base fee, clamped to these bounds.
    uint256 private constant LOWEST_TIP = 0.1 gwei;
    uint256 private constant HIGHEST_TIP = 2 gwei;

    /// @notice Returns the gas price to reimburse for the current transaction.
    /// @param highest The payer's maximum gas price, in wei.
    function refunded(uint256 highest) internal view returns (uint256) {
        uint256 tip = Math.min(Math.max(block.basefee, LOWEST_TIP), HIGHEST_TIP);
        return Math.min(Math.min(tx.gasprice, block.basefee + tip), highest);
    }
}
