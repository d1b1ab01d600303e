// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IWorkflowStateMachine, IWorkflowStateMachineTypes as Types} from "../interfaces/IWorkflowStateMachine.sol";

/// @title Reads single fields of the state machine's views
/// @dev The compiler's decoders for the whole structs would make `Schedules` too large to deploy under the Amsterdam
/// fork. Word 0 of each response is the offset of the array or struct.
library MachineViews {
    uint256 private constant LENGTH_WORD = 1;
    /// @dev Positions of the fields of `PhaseView`.
    uint256 private constant TYPE_WORD = 5;
    uint256 private constant STATUS_WORD = 6;
    uint256 private constant TABLE_WORD = 11;
    /// @dev Positions of the fields of `ExecutionView`.
    uint256 private constant WORKFLOW_WORD = 3;
    uint256 private constant EXECUTION_STATUS_WORD = 5;
    uint256 private constant PHASE_COUNT_WORD = 8;
    uint256 private constant RESOLVED_WORD = 9;
    /// @dev The position of an array's first element, and that of `metadata` within a `PhaseDefinition`.
    uint256 private constant ELEMENTS_WORD = 2;
    uint256 private constant METADATA_FIELD = 6;
    /// @dev Positions in a CONTINUOUS phase's metadata, whose length is word 0. Registration checks the encoding.
    uint256 private constant UPDATES_WORD = 2;
    uint256 private constant REDUCER_WORD = 5;

    /// @notice Returns the fee vault, or zero if there is none.
    function feeVault(IWorkflowStateMachine machine) internal view returns (address) {
        return address(uint160(_word(_read(machine, machine.feeVault.selector, 0, 0), 0)));
    }

    /// @notice Returns true if a phase has this status.
    function hasStatus(IWorkflowStateMachine machine, bytes32 executionId, uint256 index, Types.PhaseStatus status)
        internal
        view
        returns (bool)
    {
        return _word(_read(machine, machine.getPhaseStatus.selector, executionId, index), 0) == uint256(status);
    }

    /// @notice Returns the number of a workflow's phases.
    function phaseCount(IWorkflowStateMachine machine, bytes32 workflowId) internal view returns (uint32) {
        return uint32(_word(_read(machine, machine.getWorkflowOptions.selector, workflowId, 0), LENGTH_WORD));
    }

    /// @notice Returns whether an execution is running, the number of its phases, and the mask of the resolved ones.
    function executionSummary(IWorkflowStateMachine machine, bytes32 executionId)
        internal
        view
        returns (bool isRunning, uint256 count, uint256 resolvedMask)
    {
        bytes memory execution = _read(machine, machine.getExecution.selector, executionId, 0);
        isRunning = _word(execution, EXECUTION_STATUS_WORD) == uint256(Types.ExecutionStatus.RUNNING);
        return (isRunning, _word(execution, PHASE_COUNT_WORD), _word(execution, RESOLVED_WORD));
    }

    /// @notice Returns a phase's type, its status, and the reference timestamp of its operator table.
    function phaseSummary(IWorkflowStateMachine machine, bytes32 executionId, uint32 index)
        internal
        view
        returns (Types.PhaseType, Types.PhaseStatus, uint256)
    {
        bytes memory phase = _read(machine, machine.getPhase.selector, executionId, index);
        return (
            Types.PhaseType(_word(phase, TYPE_WORD)),
            Types.PhaseStatus(_word(phase, STATUS_WORD)),
            _word(phase, TABLE_WORD)
        );
    }

    /// @notice Returns the encoded phase definitions of an execution's workflow.
    function definitionsOf(IWorkflowStateMachine machine, bytes32 executionId) internal view returns (bytes memory) {
        uint256 workflowId = _word(_read(machine, machine.getExecution.selector, executionId, 0), WORKFLOW_WORD);
        return _read(machine, machine.getWorkflowPhases.selector, bytes32(workflowId), 0);
    }

    /// @notice Returns true if a CONTINUOUS phase is a stream that has `until` and updates no feed.
    /// @param definitions The result of `definitionsOf`.
    function endsAtAlarm(bytes memory definitions, uint256 index) internal pure returns (bool) {
        unchecked {
            uint256 phase = ELEMENTS_WORD + (_word(definitions, ELEMENTS_WORD + index) >> 5);
            uint256 metadata = phase + (_word(definitions, phase + METADATA_FIELD) >> 5);
            uint256 words = _word(definitions, metadata) >> 5;
            if (words < REDUCER_WORD || _word(definitions, metadata + UPDATES_WORD) != 1) return false;
            bytes32 name = bytes32(_word(definitions, metadata + REDUCER_WORD));
            if (bytes24(name) == "keep=latest until=alarm,") return true;
            // After the longer prefix, the marker spans two words.
            return words > REDUCER_WORD && name == "keep=latest sign=definition unti"
                && bytes8(bytes32(_word(definitions, metadata + REDUCER_WORD + 1))) == "l=alarm,";
        }
    }

    /// @dev Calls a view with up to two static arguments. The state machine ignores those that the view does not take.
    function _read(IWorkflowStateMachine machine, bytes4 selector, bytes32 first, uint256 second)
        private
        view
        returns (bytes memory response)
    {
        assembly ("memory-safe") {
            response := mload(0x40)
            mstore(response, selector)
            mstore(add(response, 4), first)
            mstore(add(response, 36), second)
            let success := staticcall(gas(), machine, response, 68, 0, 0)
            let data := add(response, 32)
            mstore(response, returndatasize())
            returndatacopy(data, 0, returndatasize())
            if iszero(success) { revert(data, returndatasize()) }
            mstore(0x40, add(data, returndatasize()))
        }
    }

    function _word(bytes memory response, uint256 index) private pure returns (uint256 word) {
        assembly ("memory-safe") {
            word := mload(add(response, shl(5, add(index, 1))))
        }
    }
}
