// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {Coin} from "./Coin.sol";

/// @title Mock ERC-4626 vault that accrues interest, for local networks
/// @notice Anyone can change the rate. The vault must be funded separately to pay out interest.
contract InterestVault {
    uint256 private constant ONE = 1e18;

    Coin public immutable asset;
    uint256 public perSecond;
    uint256 public totalSupply;
    mapping(address account => uint256) public balanceOf;
    uint256 private _price = ONE;
    uint256 private _pricedAt = block.timestamp;

    /// @param perSecond_ The interest rate per second, in billionths.
    constructor(Coin asset_, uint256 perSecond_) {
        (asset, perSecond) = (asset_, perSecond_);
    }

    function setRate(uint256 perSecond_) external {
        (_price, _pricedAt, perSecond) = (price(), block.timestamp, perSecond_);
    }

    /// @notice Returns the price of one share in assets, with 18 decimals.
    function price() public view returns (uint256) {
        return _price + _price * perSecond * (block.timestamp - _pricedAt) / 1e9;
    }

    function convertToAssets(uint256 shares) public view returns (uint256) {
        return shares * price() / ONE;
    }

    function maxWithdraw(address owner) external view returns (uint256) {
        return convertToAssets(balanceOf[owner]);
    }

    function deposit(uint256 assets, address receiver) external returns (uint256 shares) {
        shares = assets * ONE / price();
        totalSupply += shares;
        balanceOf[receiver] += shares;
        asset.transferFrom(msg.sender, address(this), assets);
    }

    function withdraw(uint256 assets, address receiver, address owner) external returns (uint256 shares) {
        require(msg.sender == owner, "not yours");
        shares = (assets * ONE + price() - 1) / price();
        balanceOf[owner] -= shares;
        totalSupply -= shares;
        asset.transfer(receiver, assets);
    }
}
