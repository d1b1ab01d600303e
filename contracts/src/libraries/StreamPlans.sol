// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IWorkflowStateMachineTypes as Types} from "../interfaces/IWorkflowStateMachine.sol";

/// @title Recognizes streams among the phases of a registered workflow
/// @notice A stream is a CONTINUOUS phase with one update whose reducer's name starts with "keep=latest ". Operators
/// apply the same rule (`is_stream_metadata` in the Python package).
library StreamPlans {
    bytes12 private constant STREAM_PREFIX = "keep=latest ";
    /// @dev The length of metadata without a reducer.
    uint256 private constant PLAIN_LENGTH = 64;

    /// @notice Returns the seconds between the ticks of a stream, or 0 if the phase is not a stream.
    /// @dev TickPlans has checked the metadata's encoding at registration.
    function intervalOf(Types.PhaseDefinition memory phase) internal pure returns (uint32) {
        if (phase.phaseType != Types.PhaseType.CONTINUOUS || phase.metadata.length == PLAIN_LENGTH) return 0;
        (uint32 interval, uint256 updates, bytes memory reducer) = abi.decode(phase.metadata, (uint32, uint256, bytes));
        return updates == 1 && bytes12(reducer) == STREAM_PREFIX ? interval : 0;
    }
}
