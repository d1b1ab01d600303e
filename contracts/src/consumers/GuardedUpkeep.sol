// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {CertifiedResult} from "../interfaces/IResultConsumer.sol";
import {GuardedConsumer} from "./GuardedConsumer.sol";

/// @title The function that Chainlink Automation calls on an upkeep
interface IUpkeep {
    function performUpkeep(bytes calldata performData) external;
}

/// @title Forwarder for a contract written for Chainlink Automation, with a trust policy
/// @notice A result is the return data of the target's `checkUpkeep`: a bool and `performData`. If the bool is true,
/// this contract calls `performUpkeep(performData)`. A quorum can choose any `performData`, and the state can change
/// before the delivery, so the target must check the data again.
contract GuardedUpkeep is GuardedConsumer {
    IUpkeep public immutable target;

    constructor(Subscription memory subscription, IUpkeep target_) GuardedConsumer(subscription) {
        target = target_;
    }

    function _actOnTrusted(CertifiedResult calldata certified) internal override {
        (bool isNeeded, bytes memory performData) = abi.decode(certified.result, (bool, bytes));
        if (isNeeded) target.performUpkeep(performData);
    }

    /// @dev Without a pinned payload, each execution serves its own event, so a later one must not block it.
    function _takesOldResults() internal view override returns (bool) {
        return payloadHash == 0;
    }
}
