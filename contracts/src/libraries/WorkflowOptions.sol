// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IWorkflowStateMachineErrors, IWorkflowStateMachineTypes} from "../interfaces/IWorkflowStateMachine.sol";
import {PhaseSets} from "./PhaseSets.sol";

/// @title Validation rules for phase options
/// @notice Rejects options that could never take effect or would leave a phase waiting forever.
library WorkflowOptions {
    using PhaseSets for uint64;

    uint8 internal constant MAX_ATTEMPTS = 16;
    uint32 internal constant MAX_EXECUTION_TIMEOUT = 30 days;

    /// @notice The fallback relations of a workflow.
    /// @param mask The fallback phases.
    /// @param primaries For each fallback phase, the phase that it replaces.
    struct Fallbacks {
        uint64 mask;
        uint8[] primaries;
    }

    /// @notice Validates the options of phases whose definitions are already validated. An empty array means default
    /// options.
    /// @param dependencyMasks For each phase, the phases that it depends on.
    function check(
        IWorkflowStateMachineTypes.PhaseDefinition[] calldata phases,
        IWorkflowStateMachineTypes.PhaseOptions[] calldata options,
        uint32 executionTimeout,
        uint64[] memory dependencyMasks
    ) internal pure returns (Fallbacks memory fallbacks) {
        if (executionTimeout > MAX_EXECUTION_TIMEOUT) {
            revert IWorkflowStateMachineErrors.ExecutionTimeoutOutOfRange(MAX_EXECUTION_TIMEOUT, executionTimeout);
        }
        fallbacks.primaries = new uint8[](phases.length);
        if (options.length == 0) return fallbacks;
        for (uint32 i = 0; i < phases.length; ++i) {
            _checkPhaseOptions(i, phases[i].phaseType, options[i]);
        }
        for (uint32 i = 0; i < phases.length; ++i) {
            if (_hasFallback(options[i])) _checkFallback(i, options[i].fallbackPhase, dependencyMasks, fallbacks);
            else if (options[i].fallbackPhase != 0) _rejectFallback(i, options[i].fallbackPhase, phases.length);
        }
        _checkNoFallbackDependents(phases, fallbacks.mask);
        _checkAcyclic(options);
    }

    /// @notice Returns true if all options and the execution timeout are zero.
    function areDefault(IWorkflowStateMachineTypes.PhaseOptions[] calldata options, uint32 executionTimeout)
        internal
        pure
        returns (bool)
    {
        if (executionTimeout != 0) return false;
        IWorkflowStateMachineTypes.PhaseOptions memory zero;
        for (uint256 i = 0; i < options.length; ++i) {
            if (keccak256(abi.encode(options[i])) != keccak256(abi.encode(zero))) return false;
        }
        return true;
    }

    function _checkPhaseOptions(
        uint32 index,
        IWorkflowStateMachineTypes.PhaseType phaseType,
        IWorkflowStateMachineTypes.PhaseOptions calldata options
    ) private pure {
        if (options.maxAttempts > MAX_ATTEMPTS) {
            revert IWorkflowStateMachineErrors.AttemptsOutOfRange(index, MAX_ATTEMPTS, options.maxAttempts);
        }
        bool plain = options.triggerMode == IWorkflowStateMachineTypes.TriggerMode.OPERATORS && !options.skipIfUnmet;
        if (!plain && phaseType != IWorkflowStateMachineTypes.PhaseType.CONDITIONAL) {
            revert IWorkflowStateMachineErrors.OptionNotSupported(index, phaseType);
        }
    }

    function _hasFallback(IWorkflowStateMachineTypes.PhaseOptions calldata options) private pure returns (bool) {
        return options.onFailure == IWorkflowStateMachineTypes.FailurePolicy.FALLBACK;
    }

    /// @dev Validates one phase's fallback and adds it to `fallbacks`.
    function _checkFallback(
        uint32 index,
        uint32 fallbackIndex,
        uint64[] memory dependencyMasks,
        Fallbacks memory fallbacks
    ) private pure {
        if (fallbackIndex == index || fallbackIndex >= dependencyMasks.length) {
            _rejectFallback(index, fallbackIndex, dependencyMasks.length);
        }
        if (dependencyMasks[fallbackIndex] != dependencyMasks[index]) {
            revert IWorkflowStateMachineErrors.FallbackDependenciesDiffer(index, fallbackIndex);
        }
        if (fallbacks.mask.has(fallbackIndex)) {
            revert IWorkflowStateMachineErrors.FallbackShared(fallbackIndex, fallbacks.primaries[fallbackIndex], index);
        }
        fallbacks.mask |= PhaseSets.only(fallbackIndex);
        fallbacks.primaries[fallbackIndex] = uint8(index);
    }

    function _rejectFallback(uint32 index, uint32 fallbackIndex, uint256 phaseCount) private pure {
        revert IWorkflowStateMachineErrors.FallbackOutOfRange(index, fallbackIndex, phaseCount);
    }

    function _checkNoFallbackDependents(IWorkflowStateMachineTypes.PhaseDefinition[] calldata phases, uint64 mask)
        private
        pure
    {
        for (uint32 i = 0; i < phases.length; ++i) {
            uint32[] calldata dependencies = phases[i].dependencies;
            for (uint256 j = 0; j < dependencies.length; ++j) {
                if (mask.has(dependencies[j])) {
                    revert IWorkflowStateMachineErrors.FallbackIsDependency(dependencies[j], i);
                }
            }
        }
    }

    /// @dev Reverts if fallbacks form a cycle. Each fallback has only one primary, so a chain can enter a cycle only by
    /// starting in it, and the loop always terminates.
    function _checkAcyclic(IWorkflowStateMachineTypes.PhaseOptions[] calldata options) private pure {
        for (uint32 i = 0; i < options.length; ++i) {
            uint32 fallbackIndex = i;
            while (_hasFallback(options[fallbackIndex])) {
                fallbackIndex = options[fallbackIndex].fallbackPhase;
                if (fallbackIndex == i) revert IWorkflowStateMachineErrors.FallbackCycle(i);
            }
        }
    }
}
