// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {SlotDerivation} from "@openzeppelin/contracts/utils/SlotDerivation.sol";
import {TransientSlot} from "@openzeppelin/contracts/utils/TransientSlot.sol";

/// @title The gas for which AtCostVault has reimbursed each account in the current transaction
/// @notice A measured call can contain other reimbursed calls. Their gas is deducted only if the same account was paid
/// for it. If payments to other accounts were deducted, whoever made them could erase the reimbursement.
/// @dev A spender reads `_gasPaidBack` before it measures, without naming its recipient. Each payment is therefore stored
/// under the total that it reached, with a link to its recipient's previous payment.
abstract contract VaultPaidGas {
    using SlotDerivation for bytes32;
    using TransientSlot for *;

    /// @dev Solidity has no transient mappings, so these are the base slots of two.
    bytes32 private constant LATEST_TOTALS = keccak256("VaultPaidGas.latestTotals");
    bytes32 private constant PAYMENTS = keccak256("VaultPaidGas.payments");
    /// @dev A payment holds its gas above these bits, and the link in them. Totals stay far below 2^128.
    uint256 private constant LINK_BITS = 128;

    /// @dev The total of all accounts.
    uint256 internal transient _gasPaidBack;

    function _recordPaidGas(address recipient, uint256 gas) internal {
        if (gas == 0) return;
        uint256 total = _gasPaidBack + gas;
        TransientSlot.Uint256Slot latest = LATEST_TOTALS.deriveMapping(recipient).asUint256();
        PAYMENTS.deriveMapping(total).asUint256().tstore(gas << LINK_BITS | latest.tload());
        latest.tstore(total);
        _gasPaidBack = total;
    }

    /// @dev Returns the gas for which the recipient has been reimbursed since `_gasPaidBack` was `paidBefore`.
    function _gasPaidSince(address recipient, uint256 paidBefore) internal view returns (uint256 gas) {
        uint256 total = LATEST_TOTALS.deriveMapping(recipient).asUint256().tload();
        while (total > paidBefore) {
            uint256 payment = PAYMENTS.deriveMapping(total).asUint256().tload();
            gas += payment >> LINK_BITS;
            total = uint128(payment);
        }
    }
}
