// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IWorkflowStateMachineErrors} from "../interfaces/IWorkflowStateMachine.sol";

/// @title Validates the tick schedule of a CONTINUOUS phase
/// @notice The phase's metadata is abi.encode(interval, updates) or abi.encode(interval, updates, reducer), where
/// `reducer` names the function that combines the operators' observations. If `updates` is 0, ticks continue until the
/// deadline.
library TickPlans {
    /// @dev The maximum number of ticks: one per hour for a week. That many int256 values, with their metadata, just
    /// fit in a result.
    uint256 internal constant MAX_TICKS = 168;

    uint256 private constant WORD = 32;
    /// @dev The length of metadata without a reducer.
    uint256 private constant PLAIN_LENGTH = 2 * WORD;
    /// @dev The offset of the reducer's length word. Its bytes start at REDUCER_START.
    uint256 private constant REDUCER_OFFSET = 3 * WORD;
    uint256 private constant REDUCER_START = 4 * WORD;

    /// @notice Reverts unless the metadata is well formed and its ticks fit within MAX_TICKS and the timeout.
    /// @param maxInterval The maximum interval between two ticks, in seconds.
    function check(uint32 index, bytes calldata metadata, uint32 timeout, uint32 maxInterval) internal pure {
        if (!_isCanonical(metadata)) revert IWorkflowStateMachineErrors.ContinuousMetadataMalformed(index);
        (uint256 interval, uint256 updates) = abi.decode(metadata[:PLAIN_LENGTH], (uint256, uint256));
        if (interval == 0 || interval > maxInterval) {
            revert IWorkflowStateMachineErrors.IntervalOutOfRange(index, maxInterval, interval);
        }
        uint256 ticks = updates == 0 ? (timeout + interval - 1) / interval : updates;
        if (ticks > MAX_TICKS) revert IWorkflowStateMachineErrors.TooManyTicks(index, MAX_TICKS, ticks);
        uint256 lastDue = (ticks - 1) * interval;
        if (lastDue >= timeout) revert IWorkflowStateMachineErrors.TicksDoNotFit(index, timeout, lastDue);
    }

    /// @dev Returns true if the metadata is canonically ABI-encoded, so that all decoders read the same schedule.
    function _isCanonical(bytes calldata metadata) private pure returns (bool) {
        if (metadata.length == PLAIN_LENGTH) return true;
        if (metadata.length < REDUCER_START) return false;
        uint256 length = uint256(bytes32(metadata[REDUCER_OFFSET:REDUCER_START]));
        if (length > metadata.length - REDUCER_START) return false;
        (uint256 interval, uint256 updates) = abi.decode(metadata[:PLAIN_LENGTH], (uint256, uint256));
        bytes calldata reducer = metadata[REDUCER_START:REDUCER_START + length];
        return keccak256(metadata) == keccak256(abi.encode(interval, updates, reducer));
    }
}
