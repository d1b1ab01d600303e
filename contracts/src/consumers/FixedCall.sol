// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {CertifiedResult} from "../interfaces/IResultConsumer.sol";
import {ResultConsumer} from "./ResultConsumer.sol";

/// @title A guard: makes one call, fixed for ever, whenever operators certify that it is time
/// @notice `pause()` of a protocol, say. The target must let this contract call it. A result counts as a yes if it has a byte that
///         is not zero, as True and any number but 0 have.
///
///         Each yes makes the call, unless a later execution's yes has made it already. A no never blocks a yes. Anybody can deliver
///         several results in one block. A yes that the target rejects, for example because it is paused already, can be delivered
///         later: the workflow's creator should call `ignoreEarlier` before the pause is lifted.
contract FixedCall is ResultConsumer {
    /// @notice There is no contract to call: deploy another guard, with the right target.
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
