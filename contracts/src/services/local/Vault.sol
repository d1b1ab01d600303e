// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title Deliberately vulnerable mock protocol for local networks
/// @notice Anyone can withdraw other accounts' deposits. The security monitor example detects this and pauses the
/// vault.
contract Vault {
    /// @notice Only the owner may call this function. The guardian may also call `pause`.
    error NotAllowed(address caller);
    /// @notice Withdrawals are paused until the owner calls `resume`.
    error IsPaused();
    /// @notice The ether transfer failed, for example because the vault's balance is too low.
    error NotPaid(uint256 amount);

    event Withdrawn(address indexed account, uint256 amount);

    address public immutable owner;
    address public guardian;
    bool public paused;
    /// @notice The total of all deposits that have not been withdrawn.
    uint256 public owed;
    mapping(address account => uint256) public owedTo;

    constructor(address owner_) {
        owner = owner_;
    }

    function deposit() external payable {
        owed += msg.value;
        owedTo[msg.sender] += msg.value;
    }

    function withdraw(uint256 amount) external {
        if (paused) revert IsPaused();
        uint256 debited = owedTo[msg.sender];
        if (debited > amount) debited = amount; // the bug: the full amount is paid even if the caller deposited less
        owed -= debited;
        owedTo[msg.sender] -= debited;
        emit Withdrawn(msg.sender, amount);
        (bool paid,) = msg.sender.call{value: amount}("");
        if (!paid) revert NotPaid(amount);
    }

    function pause() external {
        if (msg.sender != guardian && msg.sender != owner) revert NotAllowed(msg.sender);
        paused = true;
    }

    function resume() external {
        if (msg.sender != owner) revert NotAllowed(msg.sender);
        paused = false;
    }

    function setGuardian(address guardian_) external {
        if (msg.sender != owner) revert NotAllowed(msg.sender);
        guardian = guardian_;
    }
}
