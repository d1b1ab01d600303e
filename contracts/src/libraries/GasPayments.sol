// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IFeeCredits} from "../interfaces/IFeeCredits.sol";
import {IWorkflowRegistry} from "../interfaces/IWorkflowStateMachine.sol";

/// @title Reimburses a caller's gas from a payer's credit in the state machine's fee vault
/// @notice Call `start` at the beginning of a function and `payBack` at the end. The payer must have granted the
/// calling contract an allowance (IFeeCredits). If there is no vault, or the vault does not support reimbursement,
/// nothing is paid.
/// @dev A failed reimbursement does not revert, so the function's own work never depends on the payment.
library GasPayments {
    struct Meter {
        address vault; // zero if there is no reimbursement
        uint256 paidBefore;
        uint256 gasAtStart;
    }

    /// @dev The minimum intrinsic gas of a transaction (EIP-2780; 21,000 before it), plus calldata gas for a selector
    /// and five words, one of which is a hash.
    uint256 internal constant TRANSACTION_GAS = 15_000 + 1_000;
    uint256 private constant ZERO_BYTE_GAS = 4;
    uint256 private constant OTHER_BYTE_GAS = 16;
    /// @dev Gas reserved for the code that runs after the payment.
    uint256 private constant RESERVED_GAS = 2_000;

    /// @notice Starts measuring gas. Intrinsic and calldata gas are included only if an EOA calls the contract
    /// directly. In other cases, that gas may already have been reimbursed or may not have been paid.
    /// @param machine The address of the state machine's proxy.
    /// @param data The calldata to pay for, in which the caller must not be able to add bytes: `paidCalldata`, or an
    /// argument that the function verifies.
    function start(address machine, bytes calldata data) internal view returns (Meter memory meter) {
        meter.gasAtStart = gasleft();
        (bool found, uint256 vault) = _staticcallWord(machine, IWorkflowRegistry.feeVault.selector);
        if (!found || vault == 0) return meter;
        (found, meter.paidBefore) = _staticcallWord(address(uint160(vault)), IFeeCredits.gasPaidBack.selector);
        if (!found) return meter;
        meter.vault = address(uint160(vault));
        if (msg.sender == tx.origin && msg.sender.code.length == 0) {
            meter.gasAtStart += TRANSACTION_GAS + calldataGas(data);
        }
    }

    /// @notice Credits `msg.sender` for the gas used since `start`, at the payer's expense.
    function payBack(Meter memory meter, address payer) internal {
        address vault = meter.vault;
        if (vault == address(0)) return;
        bytes memory payment =
            abi.encodeCall(IFeeCredits.payGas, (payer, msg.sender, meter.gasAtStart - gasleft(), meter.paidBefore));
        assembly ("memory-safe") {
            let left := gas()
            if gt(left, RESERVED_GAS) {
                pop(call(sub(left, RESERVED_GAS), vault, 0, add(payment, 0x20), mload(payment), 0, 0))
            }
        }
    }

    /// @notice Returns the calldata that a reimbursement may count: all of it if it equals `canonical`, and otherwise
    /// none. Solidity ignores trailing bytes and gaps between arguments, so a caller could add any number of them. Such
    /// a call still works, because some wallets and keepers append a tag.
    /// @param canonical `abi.encodeCall` of the running function and its arguments.
    function paidCalldata(bytes memory canonical) internal pure returns (bytes calldata) {
        // Compare the lengths first, because hashing a padded call would use gas that is reimbursed.
        bool isCanonical = msg.data.length == canonical.length && keccak256(msg.data) == keccak256(canonical);
        return isCanonical ? msg.data : msg.data[:0];
    }

    function _staticcallWord(address account, bytes4 selector) private view returns (bool success, uint256 word) {
        bytes memory returnData;
        (success, returnData) = account.staticcall(abi.encodeWithSelector(selector));
        success = success && returnData.length == 32;
        if (success) word = abi.decode(returnData, (uint256));
    }

    /// @dev Returns the calldata gas of `data`. The payer also pays for counting, which is much cheaper in
    /// assembly.
    function calldataGas(bytes calldata data) internal pure returns (uint256) {
        uint256 nonZero = 0;
        assembly ("memory-safe") {
            let ones := div(not(0), 0xFF) // 0x01 in each byte
            let end := add(data.offset, data.length)
            for { let next := data.offset } lt(next, end) {} {
                let word := calldataload(next)
                next := add(next, 32)
                if gt(next, end) { word := shr(shl(3, sub(next, end)), word) }
                // Set the lowest bit of each non-zero byte. The multiplication sums those bits into the most
                // significant byte.
                word := or(word, shr(4, word))
                word := or(word, shr(2, word))
                word := or(word, shr(1, word))
                nonZero := add(nonZero, shr(248, mul(and(word, ones), ones)))
            }
        }
        return data.length * ZERO_BYTE_GAS + nonZero * (OTHER_BYTE_GAS - ZERO_BYTE_GAS);
    }
}
