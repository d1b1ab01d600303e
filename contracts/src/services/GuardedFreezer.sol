// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {GuardedConsumer} from "../consumers/GuardedConsumer.sol";
import {CertifiedResult} from "../interfaces/IResultConsumer.sol";

/// @title The token functions that Freezer calls
interface IFreezable {
    function setFrozen(address account, bool frozen) external;
    function isFrozen(address account) external view returns (bool);
    function balanceOf(address account) external view returns (uint256);
}

/// @title Base contract that freezes the token account whose 20-byte address operators certify
/// @notice Freezes at most `mostPerDay` accounts per day. Never freezes contracts, empty accounts, or accounts that the
/// owner has exempted. The owner can unfreeze any account.
abstract contract Freezing {
    /// @notice Only the owner may call this function.
    error NotTheOwner(address caller);
    /// @notice The result is not an address. Return exactly 20 bytes from the phase.
    error NotAnAccount(bytes result);
    /// @notice The daily freeze limit has been reached. Deliver the result on the next day, or have the token's owner
    /// freeze the account.
    error MostOfTheDay(uint256 mostPerDay);

    event Spared(address indexed account, bool spared);

    IFreezable public immutable token;
    address public immutable owner;
    uint256 public immutable mostPerDay;

    mapping(address account => bool) public isSpared;
    uint128 private _day;
    uint128 private _frozenToday;

    constructor(IFreezable token_, address owner_, uint256 mostPerDay_) {
        (token, owner, mostPerDay) = (token_, owner_, mostPerDay_);
    }

    /// @notice Unfreezes an account. Only the owner may call this function.
    /// @param spared True to exempt the account from future freezes.
    function thaw(address account, bool spared) external {
        if (msg.sender != owner) revert NotTheOwner(msg.sender);
        isSpared[account] = spared;
        emit Spared(account, spared);
        token.setFrozen(account, false);
    }

    function _freeze(bytes calldata result) internal {
        if (result.length != 20) revert NotAnAccount(result);
        address account = address(bytes20(result));
        if (isSpared[account] || _isContract(account)) return;
        // Skip frozen and empty accounts, which would use up the daily limit without effect.
        if (token.isFrozen(account) || token.balanceOf(account) == 0) return;
        uint128 today = uint128(block.timestamp / 1 days);
        uint128 before = today == _day ? _frozenToday : 0;
        if (before >= mostPerDay) revert MostOfTheDay(mostPerDay);
        (_day, _frozenToday) = (today, before + 1);
        token.setFrozen(account, true);
    }

    /// @dev Returns true for contracts, which are never frozen, because anyone can make an exchange contract send
    /// tokens to any address. An EIP-7702 delegated account counts as a personal account.
    function _isContract(address account) private view returns (bool) {
        return account.code.length != 0 && bytes3(account.code) != 0xef0100;
    }
}

/// @title Consumer that freezes token accounts, for the workflow versions that its trust policy admits
contract GuardedFreezer is GuardedConsumer, Freezing {
    constructor(Subscription memory subscription, IFreezable token_, address owner_, uint256 mostPerDay_)
        GuardedConsumer(subscription)
        Freezing(token_, owner_, mostPerDay_)
    {}

    function _actOnTrusted(CertifiedResult calldata certified) internal override {
        _freeze(certified.result);
    }

    /// @dev Accepts results in any order, because each result concerns a separate account.
    function _takesOldResults() internal pure override returns (bool) {
        return true;
    }
}
