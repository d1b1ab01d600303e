// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAccessControl} from "@openzeppelin/contracts/access/IAccessControl.sol";

import {VaultLedger} from "./VaultLedger.sol";

/// @title Current and past terms of AtCostVault
abstract contract VaultTerms is VaultLedger {
    bytes32 private constant FEE_MANAGER_ROLE = keccak256("FEE_MANAGER_ROLE");
    uint16 private constant MAX_PROTOCOL_BPS = 5_000;
    uint256 private constant MIN_WINDOW = 1 minutes;
    uint256 private constant MAX_WINDOW = 7 days;

    /// @notice Sets the prices for future registrations and executions. Running executions keep theirs. In a vault
    /// that the state machine has replaced, the call also sends the rebate to the AVS.
    /// Requirements: the caller has FEE_MANAGER_ROLE on the state machine (AccessControlUnauthorizedAccount); the pricer
    /// is a contract or zero (NotAContract); the AVS's share is at most half (ProtocolBpsOutOfRange) and has a recipient
    /// (ZeroAddress); the other terms are usable (TermsOutOfRange).
    function setTerms(Terms calldata newTerms) external returns (uint16 termsId) {
        if (!IAccessControl(address(machine)).hasRole(FEE_MANAGER_ROLE, msg.sender)) {
            revert IAccessControl.AccessControlUnauthorizedAccount(msg.sender, FEE_MANAGER_ROLE);
        }
        if (newTerms.pricer != address(0) && newTerms.pricer.code.length == 0) revert NotAContract(newTerms.pricer);
        if (newTerms.protocolBps > MAX_PROTOCOL_BPS) {
            revert ProtocolBpsOutOfRange(MAX_PROTOCOL_BPS, newTerms.protocolBps);
        }
        if (newTerms.protocolRecipient == address(0)) revert ZeroAddress();
        bool hasWindow = newTerms.window >= MIN_WINDOW && newTerms.window <= MAX_WINDOW;
        if (!hasWindow || newTerms.gasDeposit == 0 || newTerms.maxGasPrice == 0) revert TermsOutOfRange();
        termsId = ++_shared.lastTermsId;
        _terms[termsId] = newTerms;
        emit TermsSet(termsId, newTerms);
        _releaseRebateIfReplaced();
    }

    /// @notice Returns the current terms. They are all zero, and charge nothing, until the first `setTerms`.
    function terms() external view returns (Terms memory) {
        return _current();
    }

    /// @notice Returns the terms with this number.
    function termsAt(uint16 termsId) external view returns (Terms memory) {
        return _terms[termsId];
    }

    /// @notice Returns the current terms in the form that all fee vaults share.
    function schedule() external view returns (FeeSchedule memory) {
        return scheduleAt(_shared.lastTermsId);
    }

    /// @notice Returns the terms with this number in the form that all fee vaults share.
    /// @dev `gasRate` is zero, because the phase fee pays for no gas. A LoadPricer would otherwise charge gas twice.
    function scheduleAt(uint32 scheduleId) public view returns (FeeSchedule memory found) {
        if (scheduleId == 0 || scheduleId > _shared.lastTermsId) return found;
        Terms storage stored = _terms[uint16(scheduleId)];
        found.workflowFee = stored.workflowFee;
        found.pricer = stored.pricer;
        found.phaseFee = stored.phaseFee;
        found.protocolRecipient = stored.protocolRecipient;
        found.protocolBps = stored.protocolBps;
        found.maxGasPrice = stored.maxGasPrice;
    }

    /// @notice Returns the number of terms, including the initial ones.
    function scheduleCount() external view returns (uint32) {
        return uint32(_shared.lastTermsId) + 1;
    }
}
