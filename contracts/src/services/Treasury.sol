// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ResultConsumer} from "../consumers/ResultConsumer.sol";
import {CertifiedResult} from "../interfaces/IResultConsumer.sol";
import {IVault, Rebalancing} from "./GuardedTreasury.sol";

/// @title Consumer that moves a treasury's assets, for any version of the creator's workflow
/// @notice The creator's key alone can decide its results. Prefer GuardedTreasury.
contract Treasury is ResultConsumer, Rebalancing {
    constructor(
        address deliveries_,
        address workflowCreator_,
        string memory workflowName,
        IVault[] memory vaults_,
        address owner_,
        uint256 mostAtOnce_,
        uint256 pause_
    ) ResultConsumer(deliveries_, workflowCreator_, workflowName) Rebalancing(vaults_, owner_, mostAtOnce_, pause_) {}

    function _act(CertifiedResult calldata certified) internal override {
        _rebalance(certified.result);
    }
}
