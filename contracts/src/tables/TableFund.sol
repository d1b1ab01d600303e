// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";

import {GasPayments} from "../libraries/GasPayments.sol";
import {GasPrices} from "../libraries/GasPrices.sol";

/// @title The balance from which an AVS reimburses whoever stores one of its tables
/// @notice Anyone can add to the balance with a plain transfer. A reimbursement never exceeds the caller's cost. An
/// empty balance, or a caller that rejects ether, never keeps a table from being stored.
abstract contract TableFund {
    /// @notice Only the AVS's timelock may make this call. Schedule it there.
    error NotOwner(address owner);
    /// @notice The balance is too small, or the recipient rejected the ether. Check the amount and the recipient.
    error WithdrawalFailed();

    event Funded(address indexed from, uint256 amount);
    event Withdrawn(address indexed recipient, uint256 amount);
    /// @param cost The wei that were due. `paid` is less if the balance was too small, or the caller rejected ether.
    event GasReimbursed(address indexed caller, uint256 cost, uint256 paid);

    /// @notice The highest gas price that is reimbursed, in wei.
    uint256 public constant MAX_GAS_PRICE = 500 gwei;
    /// @dev A lower bound on the gas used after the measurement: the transfer and the event.
    uint256 private constant PAYMENT_GAS = 8_000;
    /// @dev The GasPriceOracle predeploy of OP Stack chains. The address has no code on other chains.
    address private constant L1_FEE_ORACLE = 0x420000000000000000000000000000000000000F;

    /// @notice The AVS's timelock. On the stake chain, it can only withdraw the balance.
    address public immutable owner;

    modifier onlyOwner() {
        if (msg.sender != owner) revert NotOwner(owner);
        _;
    }

    constructor(address owner_) {
        owner = owner_;
    }

    receive() external payable {
        emit Funded(msg.sender, msg.value);
    }

    /// @notice Sends `amount` wei of the balance for reimbursements to `recipient`.
    function withdraw(uint256 amount, address recipient) external onlyOwner {
        emit Withdrawn(recipient, amount);
        (bool success,) = recipient.call{value: amount}("");
        if (!success) revert WithdrawalFailed();
    }

    /// @dev Pays the caller for the gas used since `gasAtStart`. Call it last: the caller may then reenter, but no gas
    /// is measured twice. The transaction's own costs count only if an EOA calls this contract directly, because a
    /// contract could claim them once for each call in a batch.
    /// @param call The canonical encoding of the running call. See `GasPayments.paidCalldata`.
    function _reimburse(uint256 gasAtStart, bytes memory call) internal {
        uint256 cost = 0;
        if (msg.sender == tx.origin && msg.sender.code.length == 0) {
            bytes calldata data = GasPayments.paidCalldata(call);
            gasAtStart += GasPayments.TRANSACTION_GAS + GasPayments.calldataGas(data);
            cost = _l1Fee(data);
        }
        cost += (gasAtStart + PAYMENT_GAS - gasleft()) * GasPrices.refunded(MAX_GAS_PRICE);
        uint256 amount = Math.min(cost, address(this).balance);
        (bool success,) = msg.sender.call{value: amount}("");
        emit GasReimbursed(msg.sender, cost, success ? amount : 0);
    }

    /// @dev Returns the L1 data fee of `data` on an OP Stack chain, or zero elsewhere.
    function _l1Fee(bytes calldata data) private view returns (uint256) {
        (bool success, bytes memory fee) = L1_FEE_ORACLE.staticcall(abi.encodeWithSignature("getL1Fee(bytes)", data));
        return success && fee.length == 32 ? abi.decode(fee, (uint256)) : 0;
    }
}
