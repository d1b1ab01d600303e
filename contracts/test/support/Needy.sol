// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {AllowedCalls} from "../../src/consumers/AllowedCalls.sol";

/// @notice A target that checks nothing, and remembers whether it was misused.
contract Needy {
    uint256 public raised;
    uint256 public actions;
    bool public isPaused;
    bool public hasActedTwice;
    bool public hasActedLate;
    mapping(uint256 need => bool) public isServed;
    mapping(uint256 debt => uint256) public payments;

    function raise() external {
        if (openNeed() == 0) ++raised;
    }

    function pause(bool isPaused_) external {
        isPaused = isPaused_;
    }

    function serve(uint256 need, uint256 expiresAt) external {
        require(!isPaused);
        hasActedTwice = hasActedTwice || isServed[need];
        hasActedLate = hasActedLate || block.timestamp > expiresAt;
        (isServed[need], actions) = (true, actions + 1);
    }

    function pay(uint256 debt) external {
        require(!isPaused);
        hasActedTwice = ++payments[debt] > 1 || hasActedTwice;
    }

    function openNeed() public view returns (uint256) {
        return isServed[raised] ? 0 : raised;
    }

    function allowed() external view returns (AllowedCalls.AllowedCall[] memory list) {
        list = new AllowedCalls.AllowedCall[](2);
        list[0] = AllowedCalls.AllowedCall(address(this), abi.encodePacked(this.serve.selector));
        list[1] = AllowedCalls.AllowedCall(address(this), abi.encodePacked(this.pay.selector));
    }

    function packed(bytes memory data) external view returns (bytes memory) {
        return abi.encodePacked(uint64(0), this, uint16(data.length), data);
    }
}
