// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {PriceFeed} from "./PriceFeed.sol";

/// @title PriceFeed for a destination chain, with a separate account in the role of the workflow's creator
/// @notice A creator that is a contract may not control the same address on the destination chain.
contract RemotePriceFeed is PriceFeed {
    /// @notice The account on this chain that may call `ignoreEarlier`.
    address public immutable creatorHere;

    constructor(
        address deliveries_,
        address workflowCreator_,
        string memory workflowName,
        uint8 decimals_,
        string memory description_,
        address creatorHere_
    ) PriceFeed(deliveries_, workflowCreator_, workflowName, decimals_, description_) {
        creatorHere = creatorHere_;
    }

    function _creatorHere() internal view override returns (address) {
        return creatorHere;
    }
}
