// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title Prepaid ether credit with daily spending allowances
/// @notice An account deposits ether in the fee vault and grants contracts a daily allowance. Those contracts use the
/// allowance to pay fees and to reimburse the gas of their callers.
/// @dev Contracts that reimburse gas should use the GasPayments library.
interface IFeeCredits {
    // ── Payers ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice Adds the ether sent with the call to the caller's credit.
    function deposit() external payable;

    /// @notice Adds the ether sent with the call to another account's credit.
    /// Requirements: the account is neither zero nor the vault (InvalidRecipient).
    function depositTo(address account) external payable;

    /// @notice Allows a contract to spend up to `perDay` wei of the caller's ether credit per UTC day, by block time.
    /// Zero revokes the allowance. Changing the limit does not reset the amount already spent today.
    /// @dev WARNING: the spender alone decides what the ether is spent on. Allow only contracts that you have reviewed.
    function allow(address spender, uint96 perDay) external;

    // ── Spenders ─────────────────────────────────────────────────────────────────────────────────────

    /// @notice Reimburses gas by moving ether credit from `payer` to `recipient`. The gas price is the transaction's,
    /// capped at the base fee plus a small tip (see GasPrices) and at the fee schedule's `maxGasPrice`. The payment is
    /// capped at the caller's available allowance. Never reverts.
    /// @param gasUsed The gas that the caller measured. The vault adds its own gas use.
    /// @param paidBefore The value of `gasPaidBack()` when the caller began to measure. Gas for which the
    /// recipient has been reimbursed since then is not paid again. Vaults of 0.9.0 and earlier deduct payments to any
    /// account.
    /// @return amount The amount paid, in wei.
    function payGas(address payer, address recipient, uint256 gasUsed, uint256 paidBefore)
        external
        returns (uint256 amount);

    /// @notice Sends ether from the payer's credit to the caller, so that the caller can pay fees.
    /// Requirements: the amount is within the caller's available allowance (AllowanceExceeded); the caller accepts
    /// ether (EtherRefused).
    function draw(address payer, uint256 amount) external;

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Returns a spender's allowance on an account's ether credit.
    /// @return perDay The daily limit, in wei.
    /// @return available The unspent part of today's limit, capped at the account's credit.
    function allowanceOf(address account, address spender) external view returns (uint256 perDay, uint256 available);

    /// @notice Returns the gas that this vault has reimbursed in the current transaction.
    function gasPaidBack() external view returns (uint256);
}
