// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Strings} from "@openzeppelin/contracts/utils/Strings.sol";

import {IWorkflowStateMachineTypes as Types} from "../interfaces/IWorkflowStateMachine.sol";

/// @title Reads the tolerances from the metadata of a definition's phases
/// @notice A marker counts only where operators read it (`tolerance_of` in the Python package). Anywhere else it is part
/// of a custom reducer's name, and operators would sign without comparing.
library Tolerances {
    /// @dev The offsets of the reducer's name in the metadata of a COORDINATION phase and of a CONTINUOUS phase.
    uint256 private constant COORDINATION_NAME = 64;
    uint256 private constant CONTINUOUS_NAME = 128;

    /// @notice Lists the index and the tolerance of each phase that agrees on observations, as in "0=exact 2=none".
    /// The list is empty if no phase has a tolerance.
    function listOf(Types.PhaseDefinition[] memory phases) internal pure returns (bytes memory list) {
        bool hasAny = false;
        for (uint256 i = 0; i < phases.length; ++i) {
            bytes memory data = phases[i].metadata;
            uint256 offset = 0;
            if (phases[i].phaseType == Types.PhaseType.COORDINATION) {
                offset = _skip(data, COORDINATION_NAME, "observations=large ");
            } else if (phases[i].phaseType == Types.PhaseType.CONTINUOUS) {
                offset = _skipStreamMarkers(data);
            } else {
                continue;
            }
            uint256 start = _skip(data, offset, "tolerance=");
            hasAny = hasAny || start != offset;
            bytes memory text = start == offset ? bytes("none") : _wordAt(data, start);
            list = bytes.concat(list, bytes(list.length == 0 ? "" : " "), bytes(Strings.toString(i)), "=", text);
        }
        if (!hasAny) return "";
    }

    /// @dev A keyed stream's marker is not skipped, because its tolerance precedes that marker.
    function _skipStreamMarkers(bytes memory data) private pure returns (uint256 offset) {
        offset = _skip(data, CONTINUOUS_NAME, "keep=latest ");
        if (offset == CONTINUOUS_NAME) return offset;
        (, uint256 updates) = abi.decode(data, (uint256, uint256));
        if (updates != 1) return CONTINUOUS_NAME;
        offset = _skip(data, offset, "deliver=\x05,\x06 ");
        offset = _skip(data, offset, "sign=definition ");
        return _skip(data, offset, "until=alarm,\x06 ");
    }

    /// @dev Returns the offset after the pattern, or `start` if the pattern does not match there. In a pattern, a byte
    /// n below the space matches 1 to n decimal digits.
    function _skip(bytes memory data, uint256 start, bytes32 pattern) private pure returns (uint256 offset) {
        for (offset = start; pattern != 0; pattern <<= 8) {
            (bytes1 expected, uint256 from) = (pattern[0], offset);
            if (expected < " ") {
                while (
                    offset < data.length && offset - from < uint8(expected) && data[offset] >= "0"
                        && data[offset] <= "9"
                ) ++offset;
            } else if (offset < data.length && data[offset] == expected) {
                ++offset;
            }
            if (offset == from) return start;
        }
    }

    /// @dev Returns the bytes from `start` up to the next space.
    function _wordAt(bytes memory data, uint256 start) private pure returns (bytes memory word) {
        uint256 end = start;
        while (end < data.length && data[end] != " ") ++end;
        word = new bytes(end - start);
        for (uint256 i = 0; i < word.length; ++i) {
            word[i] = data[start + i];
        }
    }
}
