// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ResultConsumer} from "../consumers/ResultConsumer.sol";
import {CertifiedResult} from "../interfaces/IResultConsumer.sol";
import {Freezing, IFreezable} from "./GuardedFreezer.sol";

/// @title Consumer that freezes token accounts, for any version of the creator's workflow
/// @notice The creator's key alone can decide its results. Prefer GuardedFreezer.
contract Freezer is ResultConsumer, Freezing {
    constructor(
        address deliveries_,
        address workflowCreator_,
        string memory workflowName,
        IFreezable token_,
        address owner_,
        uint256 mostPerDay_
    ) ResultConsumer(deliveries_, workflowCreator_, workflowName) Freezing(token_, owner_, mostPerDay_) {}

    function _act(CertifiedResult calldata certified) internal override {
        _freeze(certified.result);
    }

    /// @dev Accepts results in any order, because each result concerns a separate account.
    function _takesOldResults() internal pure override returns (bool) {
        return true;
    }
}
