// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Ownable} from "@openzeppelin/contracts/access/Ownable.sol";

import {Owned} from "./Owned.sol";
import {IGuard} from "./interfaces/IGuard.sol";

/// @title Emergency stop for an AVS's deliveries and feeds on one chain
/// @notice The guardian can only stop, so its key may be kept at hand. The owner, normally a TimelockController,
/// resumes and replaces the guardian.
contract Guard is IGuard, Owned {
    /// @inheritdoc IGuard
    address public guardian;
    /// @inheritdoc IGuard
    bool public stopped;
    /// @inheritdoc IGuard
    uint64 public resumedAt;

    constructor(address owner_, address guardian_) Owned(owner_) {
        _setGuardian(guardian_);
    }

    /// @inheritdoc IGuard
    function stop() external {
        if (msg.sender != guardian && msg.sender != owner()) revert NotGuardian(msg.sender);
        if (stopped) return;
        stopped = true;
        emit Stopped(msg.sender);
    }

    /// @inheritdoc IGuard
    function resume() external onlyOwner {
        if (!stopped) revert GuardNotStopped();
        (stopped, resumedAt) = (false, uint64(block.timestamp));
        emit Resumed(resumedAt);
    }

    /// @inheritdoc IGuard
    function setGuardian(address account) external onlyOwner {
        _setGuardian(account);
    }

    /// @inheritdoc IGuard
    function requireRunning() external view returns (uint64) {
        if (stopped) revert GuardStopped();
        return resumedAt;
    }

    /// @inheritdoc IGuard
    function owner() public view override(IGuard, Ownable) returns (address) {
        return super.owner();
    }

    function _setGuardian(address account) private {
        if (account == address(0)) revert NoGuardian();
        guardian = account;
        emit GuardianSet(account);
    }
}
