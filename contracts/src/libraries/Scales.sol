// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IWorkflowStateMachineTypes as Types} from "../interfaces/IWorkflowStateMachine.sol";

/// @title Reads the decimals from a phase's metadata
/// @notice The marker for 8 decimals is "scale=1e8 ". Commands apply the same rule (`decimals_of` in the Python package).
library Scales {
    bytes8 private constant PREFIX = "scale=1e";

    /// @notice Returns whether the phase states decimals, and their number.
    /// @dev In a phase that observes, the first marker counts wherever it is, so that later releases can add others
    /// before it. The metadata of other phases is the author's, so the marker must come first, after the byte 0xff.
    function decimalsOf(Types.PhaseDefinition memory phase) internal pure returns (bool isStated, uint8 decimals) {
        bytes memory data = phase.metadata;
        if (phase.phaseType == Types.PhaseType.CONTINUOUS || phase.phaseType == Types.PhaseType.COORDINATION) {
            for (uint256 i = 0; i < data.length && !isStated; ++i) {
                if (data[i] == "s") (isStated, decimals) = _markerAt(data, i);
            }
        } else if (data.length != 0 && data[0] == 0xff) {
            return _markerAt(data, 1);
        }
    }

    /// @dev Matches the prefix, one or two digits, and a space.
    function _markerAt(bytes memory data, uint256 start) private pure returns (bool, uint8) {
        uint8 decimals = 0;
        for (uint256 i = 0; start + i < data.length; ++i) {
            bytes1 char = data[start + i];
            if (i < PREFIX.length) {
                if (char != PREFIX[i]) break;
            } else if (char == " " && i > PREFIX.length) {
                return (true, decimals);
            } else if (char >= "0" && char <= "9" && i < PREFIX.length + 2) {
                decimals = decimals * 10 + (uint8(char) & 0x0f);
            } else {
                break;
            }
        }
        return (false, 0);
    }
}
