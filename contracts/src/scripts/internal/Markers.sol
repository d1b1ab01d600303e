// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IWorkflowStateMachineTypes as Types} from "../../interfaces/IWorkflowStateMachine.sol";

/// @title The marks for releases and waits in a phase's metadata
/// @dev hourglass/workflow/release.py and hourglass/workflow/conditions/stored_waits.py define the formats.
library Markers {
    bytes private constant RELEASE = "\xffrelease";
    bytes private constant STREAM_RELEASE = " release=";
    /// @dev Follows RELEASE in place of a digest, so that agents which know no waits refuse the workflow.
    bytes32 private constant NEEDS_NEWER_AGENT = "no release: needs a newer agent.";
    /// @dev The marker of a wait, then the form OPEN_ENDED in one byte, and a window of zero in four.
    bytes private constant OPEN_ENDED_WAIT = "\xffwait=\x00\x00\x00\x00\x00";

    /// @notice Returns true if the phase names the digest of a release.
    function isRelease(Types.PhaseDefinition memory phase) internal pure returns (bool) {
        bytes memory metadata = phase.metadata;
        if (phase.phaseType == Types.PhaseType.CONTINUOUS) return contains(metadata, STREAM_RELEASE);
        if (metadata.length < RELEASE.length + NEEDS_NEWER_AGENT.length) return false;
        uint256 digestStart = metadata.length - NEEDS_NEWER_AGENT.length;
        return _hasAt(metadata, digestStart - RELEASE.length, RELEASE)
            && !_hasAt(metadata, digestStart, abi.encodePacked(NEEDS_NEWER_AGENT));
    }

    /// @notice Returns the metadata of a phase that waits for this condition without an end.
    /// @param condition An encoded condition with at most 255 consecutive zero bytes.
    function openEndedWait(bytes memory condition) internal pure returns (bytes memory) {
        bytes memory packed = _withCountedZeros(condition);
        return abi.encodePacked(OPEN_ENDED_WAIT, uint16(packed.length), packed, RELEASE, NEEDS_NEWER_AGENT);
    }

    function hasOpenEndedWait(Types.PhaseDefinition memory phase) internal pure returns (bool) {
        return phase.phaseType == Types.PhaseType.CONDITIONAL && _hasAt(phase.metadata, 0, OPEN_ENDED_WAIT);
    }

    function contains(bytes memory data, bytes memory part) internal pure returns (bool) {
        for (uint256 start = 0; start < data.length; ++start) {
            if (_hasAt(data, start, part)) return true;
        }
        return false;
    }

    function _hasAt(bytes memory data, uint256 start, bytes memory part) private pure returns (bool) {
        if (start + part.length > data.length) return false;
        for (uint256 i = 0; i < part.length; ++i) {
            if (data[start + i] != part[i]) return false;
        }
        return true;
    }

    /// @dev Replaces each run of zero bytes with one zero and the run's length.
    function _withCountedZeros(bytes memory data) private pure returns (bytes memory packed) {
        uint8 zeros = 0;
        for (uint256 i = 0; i < data.length; ++i) {
            if (data[i] != 0) {
                packed = abi.encodePacked(packed, data[i]);
                continue;
            }
            ++zeros;
            if (i + 1 < data.length && data[i + 1] == 0) continue;
            packed = abi.encodePacked(packed, uint8(0), zeros);
            zeros = 0;
        }
    }
}
