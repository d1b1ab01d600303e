// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title Mock stablecoin pool for local networks
/// @notice The pool holds no tokens, so anyone can withdraw any amount. The depeg guard example pauses it.
contract Pool {
    /// @notice Only the guardian may call `pause`, and only the owner may call `unpause` and `setGuardian`.
    error NotAllowed(address caller);
    /// @notice The pool is paused until the owner calls `unpause`.
    error EnforcedPause();

    event LargeWithdrawal(uint256 amount);
    event Paused();
    event Unpaused();

    /// @notice The least amount for which `withdraw` emits `LargeWithdrawal`.
    uint256 public constant LARGE_AMOUNT = 1000;

    address public immutable owner;
    address public guardian;
    bool public paused;

    constructor(address owner_) {
        owner = owner_;
    }

    function withdraw(uint256 amount) external {
        if (paused) revert EnforcedPause();
        if (amount >= LARGE_AMOUNT) emit LargeWithdrawal(amount);
    }

    /// @notice Stops withdrawals. Like OpenZeppelin's `Pausable`, it reverts while the pool is paused.
    function pause() external {
        if (msg.sender != guardian) revert NotAllowed(msg.sender);
        if (paused) revert EnforcedPause();
        paused = true;
        emit Paused();
    }

    function unpause() external {
        if (msg.sender != owner) revert NotAllowed(msg.sender);
        paused = false;
        emit Unpaused();
    }

    function setGuardian(address guardian_) external {
        if (msg.sender != owner) revert NotAllowed(msg.sender);
        guardian = guardian_;
    }
}
