// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {CertifiedResult} from "../interfaces/IResultConsumer.sol";
import {ResultConsumer} from "./ResultConsumer.sol";

/// @title Circuit breaker that makes a fixed call whenever operators certify an alarm
/// @notice A typical call is a protocol's `pause()`. The target must authorize this contract. A result is an alarm if
/// any of its bytes is non-zero, such as `True` or a non-zero number.
/// Each alarm makes the call, unless the alarm of a later execution has already made it. A result without an alarm
/// never blocks an alarm. Anyone can deliver several results in one block. If the target reverts, for example because
/// it is already paused, the alarm can still be delivered later, so the workflow's creator should call `ignoreEarlier`
/// before unpausing.
contract FixedCall is ResultConsumer {
    /// @notice The target address has no code. Deploy another FixedCall with the correct target.
    error NoTarget(address target);

    address public immutable target;
    bytes public data;

    constructor(
        address deliveries_,
        address workflowCreator_,
        string memory workflowName,
        address target_,
        bytes memory data_
    ) ResultConsumer(deliveries_, workflowCreator_, workflowName) {
        (target, data) = (target_, data_);
    }

    function _act(CertifiedResult calldata certified) internal override {
        if (!_isYes(certified.result)) return;
        if (target.code.length == 0) revert NoTarget(target);
        (bool succeeded, bytes memory reason) = target.call(data);
        if (succeeded) return;
        assembly ("memory-safe") {
            revert(add(reason, 0x20), mload(reason))
        }
    }

    function _supersedes(CertifiedResult calldata certified) internal pure override returns (bool) {
        return _isYes(certified.result);
    }

    function _isYes(bytes calldata result) private pure returns (bool) {
        for (uint256 i = 0; i < result.length; ++i) {
            if (result[i] != 0) return true;
        }
        return false;
    }
}
