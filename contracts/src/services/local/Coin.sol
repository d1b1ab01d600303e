// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title Mock ERC-20 token for local networks
/// @notice Balances count as votes. The owner can mint, freeze accounts, and appoint a freezer.
contract Coin {
    /// @notice Only the owner may call this function. The freezer may also call `setFrozen`.
    error NotAllowed(address caller);
    /// @notice The sender is frozen and cannot transfer tokens.
    error IsFrozen(address account);

    event Transfer(address indexed from, address indexed to, uint256 amount);
    event Approval(address indexed owner, address indexed spender, uint256 amount);

    struct Checkpoint {
        uint256 since;
        uint256 amount;
    }

    uint8 public constant decimals = 0;
    address public owner;
    address public freezer;
    uint256 public totalSupply;
    mapping(address account => uint256) public balanceOf;
    mapping(address account => mapping(address spender => uint256)) public allowance;
    mapping(address account => bool) public isFrozen;
    mapping(address account => Checkpoint[]) private _held;

    modifier onlyOwner() {
        if (msg.sender != owner) revert NotAllowed(msg.sender);
        _;
    }

    constructor(address owner_) {
        owner = owner_;
    }

    function setOwner(address owner_) external onlyOwner {
        owner = owner_;
    }

    function setFreezer(address freezer_) external onlyOwner {
        freezer = freezer_;
    }

    function mint(address to, uint256 amount) external onlyOwner {
        totalSupply += amount;
        _setBalance(to, balanceOf[to] + amount);
        emit Transfer(address(0), to, amount);
    }

    function setFrozen(address account, bool frozen) external {
        if (msg.sender != freezer && msg.sender != owner) revert NotAllowed(msg.sender);
        isFrozen[account] = frozen;
    }

    function approve(address spender, uint256 amount) external returns (bool) {
        allowance[msg.sender][spender] = amount;
        emit Approval(msg.sender, spender, amount);
        return true;
    }

    function transfer(address to, uint256 amount) external returns (bool) {
        return _move(msg.sender, to, amount);
    }

    function transferFrom(address from, address to, uint256 amount) external returns (bool) {
        allowance[from][msg.sender] -= amount;
        return _move(from, to, amount);
    }

    function getPastVotes(address account, uint256 blockNumber) external view returns (uint256) {
        Checkpoint[] storage checkpoints = _held[account];
        for (uint256 i = checkpoints.length; i > 0; --i) {
            if (checkpoints[i - 1].since <= blockNumber) return checkpoints[i - 1].amount;
        }
        return 0;
    }

    function _move(address from, address to, uint256 amount) private returns (bool) {
        if (isFrozen[from]) revert IsFrozen(from);
        _setBalance(from, balanceOf[from] - amount);
        _setBalance(to, balanceOf[to] + amount);
        emit Transfer(from, to, amount);
        return true;
    }

    function _setBalance(address account, uint256 amount) private {
        balanceOf[account] = amount;
        _held[account].push(Checkpoint(block.number, amount));
    }
}
