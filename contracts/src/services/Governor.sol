// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ResultConsumer} from "../consumers/ResultConsumer.sol";
import {CertifiedResult} from "../interfaces/IResultConsumer.sol";
import {Governing, IVotes} from "./GuardedGovernor.sol";

/// @title Consumer that executes proposals, for any version of the creator's workflow
/// @notice The creator's key alone can decide its results. Prefer GuardedGovernor.
contract Governor is ResultConsumer, Governing {
    constructor(
        address deliveries_,
        address workflowCreator_,
        string memory workflowName,
        IVotes token_,
        address target_,
        address owner_,
        uint256 leastToPropose_
    ) ResultConsumer(deliveries_, workflowCreator_, workflowName) Governing(token_, target_, owner_, leastToPropose_) {}

    function _act(CertifiedResult calldata certified) internal override {
        _execute(certified.result);
    }

    /// @dev Accepts results in any order, because a later proposal's vote may end first.
    function _takesOldResults() internal pure override returns (bool) {
        return true;
    }
}
