// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Ownable, Ownable2Step} from "@openzeppelin/contracts/access/Ownable2Step.sol";

/// @title Two-step ownership that cannot be renounced
abstract contract Owned is Ownable2Step {
    /// @notice Without an owner, nobody could undo what the guardian does. Transfer the ownership instead.
    error OwnerRequired();

    constructor(address owner_) Ownable(owner_) {}

    /// @notice Always reverts with OwnerRequired.
    function renounceOwnership() public pure override {
        revert OwnerRequired();
    }
}
