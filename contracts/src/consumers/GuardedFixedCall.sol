// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {CertifiedResult} from "../interfaces/IResultConsumer.sol";
import {GuardedConsumer} from "./GuardedConsumer.sol";

/// @title Circuit breaker with a trust policy, for any chain
/// @notice Like FixedCall, it makes one fixed call for each result that has a non-zero byte, and a result without an
/// alarm never blocks an alarm. The policy's owner should call `ignoreEarlier` before the call's effect is undone.
contract GuardedFixedCall is GuardedConsumer {
    /// @notice The target address has no code. Deploy another GuardedFixedCall with the correct target.
    error NoTarget(address target);

    address public immutable target;
    bytes public data;

    constructor(Subscription memory subscription, address target_, bytes memory data_) GuardedConsumer(subscription) {
        (target, data) = (target_, data_);
    }

    function _actOnTrusted(CertifiedResult calldata certified) internal override {
        if (!_supersedes(certified)) return;
        if (target.code.length == 0) revert NoTarget(target);
        (bool succeeded, bytes memory reason) = target.call(data);
        if (succeeded) return;
        assembly ("memory-safe") {
            revert(add(reason, 0x20), mload(reason))
        }
    }

    /// @dev Returns true if the result is an alarm.
    function _supersedes(CertifiedResult calldata certified) internal pure override returns (bool) {
        bytes calldata result = certified.result;
        for (uint256 i = 0; i < result.length; ++i) {
            if (result[i] != 0) return true;
        }
        return false;
    }
}
