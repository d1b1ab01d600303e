// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {FixedCall} from "./FixedCall.sol";

/// @title FixedCall for a destination chain, with a separate account in the role of the workflow's creator
/// @notice A creator that is a contract may not control the same address on the destination chain.
contract RemoteFixedCall is FixedCall {
    /// @notice The account on this chain that may call `ignoreEarlier`.
    address public immutable creatorHere;

    constructor(
        address deliveries_,
        address workflowCreator_,
        string memory workflowName,
        address target_,
        bytes memory data_,
        address creatorHere_
    ) FixedCall(deliveries_, workflowCreator_, workflowName, target_, data_) {
        creatorHere = creatorHere_;
    }

    function _creatorHere() internal view override returns (address) {
        return creatorHere;
    }
}
