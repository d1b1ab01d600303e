// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {CertifiedResult} from "../interfaces/IResultConsumer.sol";
import {AllowedCalls} from "./AllowedCalls.sol";
import {GuardedConsumer, IReportingQuorum} from "./GuardedConsumer.sol";

/// @title Makes the calls that a phase returned as its result
/// @notice This is the forwarder for workflows that events start, and for responses of several phases. The deliveries
/// contract guarantees the gas limit, and delivers each result once.
contract ResultForwarder is GuardedConsumer, AllowedCalls {
    constructor(Subscription memory subscription, AllowedCall[] memory calls)
        GuardedConsumer(subscription)
        AllowedCalls(calls, _isOnSourceChain(subscription.deliveries))
    {}

    function _actOnTrusted(CertifiedResult calldata certified) internal override {
        if (certified.result.length != 0) _forward(certified.result, ALL_GAS);
    }

    /// @dev With a pinned payload, all executions do the same job, and the latest calls replace earlier ones. Otherwise
    /// each execution serves its own event, and must act whenever its result arrives.
    function _supersedes(CertifiedResult calldata certified) internal view override returns (bool) {
        return payloadHash != 0 && certified.result.length != 0;
    }

    /// @dev Only a destination chain's deliveries contract has `homeChain`.
    function _isOnSourceChain(address deliveries_) private view returns (bool) {
        (bool isRemote,) = deliveries_.staticcall(abi.encodeCall(IReportingQuorum.homeChain, ()));
        return !isRemote;
    }
}
