// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// The target of the manual's example of a branch. It accepts a call twice, so that a life can count the calls.
contract Cover {
    address public responder;
    uint256 public claims;
    uint256 public paidMm;
    uint256 public answers;
    mapping(uint256 => bool) public isPaid;

    event ClaimOpened(uint256 id);
    event Answered(uint256 id);

    function setResponder(address account) external {
        responder = account;
    }

    function open() external {
        emit ClaimOpened(++claims);
    }

    function pay(uint256 id, uint256 mm) external {
        isPaid[id] = true;
        paidMm += mm;
        reject(id);
    }

    function reject(uint256 id) public {
        require(msg.sender == responder, "not the responder");
        ++answers;
        emit Answered(id);
    }
}
