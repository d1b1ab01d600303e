// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {ITriggerConditionsTypes} from "../interfaces/ITriggerConditions.sol";
import {IWorkflowStateMachineTypes as Types} from "../interfaces/IWorkflowStateMachine.sol";
import {Markers} from "./internal/Markers.sol";

/// @notice The built-in reducers that an agent applies to a gRPC performer's observations. IDENTICAL and MAJORITY take
/// any bytes, WEIGHTED_VOTE takes text, and the others take integers.
enum Reducer {
    STAKE_WEIGHTED_MEDIAN,
    MEDIAN,
    STAKE_WEIGHTED_MEAN,
    MEAN,
    TRIMMED_MEAN,
    TOTAL,
    IDENTICAL,
    MAJORITY,
    WEIGHTED_VOTE
}

/// @title Builds the trigger condition of a CONDITIONAL phase
library Conditions {
    /// @notice Holds if the result of the phase's first dependency is strictly above the threshold.
    function priceAbove(uint256 threshold) internal pure returns (bytes memory) {
        return abi.encode(ITriggerConditionsTypes.TriggerConditionType.PRICE_THRESHOLD, abi.encode(threshold, true));
    }

    /// @notice Holds if the result of the phase's first dependency is strictly below the threshold.
    function priceBelow(uint256 threshold) internal pure returns (bytes memory) {
        return abi.encode(ITriggerConditionsTypes.TriggerConditionType.PRICE_THRESHOLD, abi.encode(threshold, false));
    }

    /// @notice Holds from a block timestamp on, in Unix seconds.
    function atTime(uint256 timestamp) internal pure returns (bytes memory) {
        return abi.encode(ITriggerConditionsTypes.TriggerConditionType.TIME_THRESHOLD, abi.encode(timestamp));
    }

    /// @notice Holds from a block number on.
    function atBlock(uint256 number) internal pure returns (bytes memory) {
        return abi.encode(ITriggerConditionsTypes.TriggerConditionType.BLOCK_THRESHOLD, abi.encode(number));
    }
}

/// @title Builds the phases that the Python decorators of the same names compile to
/// @notice Every builder starts with the phase's name, the number of its operator set, the share of the stake that must
/// sign in basis points, and its timeout in seconds.
library Phases {
    /// @dev An author who writes 67 probably means 67%, but would get 0.67%.
    uint16 private constant MAX_AMBIGUOUS_THRESHOLD = 100;

    /// @notice Returns a phase in which every operator computes and signs the same result.
    function immediate(string memory name, uint32 operatorSet, uint16 threshold, uint32 timeout)
        internal
        pure
        returns (Types.PhaseDefinition memory)
    {
        return _phase(Types.PhaseType.IMMEDIATE, name, operatorSet, threshold, timeout);
    }

    /// @notice Returns a phase in which operators make their own observations, and sign the reduced value.
    function coordination(string memory name, uint32 operatorSet, uint16 threshold, uint32 timeout, Reducer reducer)
        internal
        pure
        returns (Types.PhaseDefinition memory phase)
    {
        phase = _phase(Types.PhaseType.COORDINATION, name, operatorSet, threshold, timeout);
        phase.metadata = abi.encode(_nameOf(reducer));
    }

    /// @notice Returns a phase that agrees on the stake-weighted median every `interval` seconds.
    /// @param updates The number of ticks, or 0 to tick until the timeout.
    function continuous(
        string memory name,
        uint32 operatorSet,
        uint16 threshold,
        uint32 timeout,
        uint32 interval,
        uint32 updates
    ) internal pure returns (Types.PhaseDefinition memory) {
        return continuous(name, operatorSet, threshold, timeout, interval, updates, Reducer.STAKE_WEIGHTED_MEDIAN);
    }

    /// @notice Returns a CONTINUOUS phase with another reducer.
    function continuous(
        string memory name,
        uint32 operatorSet,
        uint16 threshold,
        uint32 timeout,
        uint32 interval,
        uint32 updates,
        Reducer reducer
    ) internal pure returns (Types.PhaseDefinition memory phase) {
        phase = _phase(Types.PhaseType.CONTINUOUS, name, operatorSet, threshold, timeout);
        phase.metadata = reducer == Reducer.STAKE_WEIGHTED_MEDIAN
            ? abi.encode(interval, updates)
            : abi.encode(interval, updates, _nameOf(reducer));
    }

    /// @notice Returns a phase that runs once a condition from `Conditions` holds. The timeout includes the wait.
    function conditional(
        string memory name,
        uint32 operatorSet,
        uint16 threshold,
        uint32 timeout,
        bytes memory condition
    ) internal pure returns (Types.PhaseDefinition memory phase) {
        phase = _phase(Types.PhaseType.CONDITIONAL, name, operatorSet, threshold, timeout);
        phase.triggerCondition = condition;
    }

    /// @notice Returns a phase that waits for `Conditions.atTime` or `atBlock`, as `when` does under `rules: 2`.
    /// `Workflows.register` gives it three attempts, so an outage at its deadline neither skips nor fails it at once.
    /// @dev Agents of release 0.9.0 and earlier refuse the workflow.
    function when(string memory name, uint32 operatorSet, uint16 threshold, uint32 timeout, bytes memory condition)
        internal
        pure
        returns (Types.PhaseDefinition memory phase)
    {
        uint256 kind = uint256(bytes32(condition));
        require(
            kind == uint256(ITriggerConditionsTypes.TriggerConditionType.TIME_THRESHOLD)
                || kind == uint256(ITriggerConditionsTypes.TriggerConditionType.BLOCK_THRESHOLD),
            string.concat("Phase '", name, "' waits for neither a time nor a block: use Phases.conditional.")
        );
        bytes memory always = abi.encode(ITriggerConditionsTypes.TriggerConditionType.NONE, "");
        phase = conditional(name, operatorSet, threshold, timeout, always);
        phase.metadata = Markers.openEndedWait(condition);
    }

    /// @notice Returns a phase that combines the results of its dependencies.
    function aggregation(string memory name, uint32 operatorSet, uint16 threshold, uint32 timeout)
        internal
        pure
        returns (Types.PhaseDefinition memory)
    {
        return _phase(Types.PhaseType.AGGREGATION, name, operatorSet, threshold, timeout);
    }

    /// @notice Returns a copy of the phase that also waits for the phase with this index, and receives its result.
    function dependsOn(Types.PhaseDefinition memory phase, uint32 index)
        internal
        pure
        returns (Types.PhaseDefinition memory copy)
    {
        copy = abi.decode(abi.encode(phase), (Types.PhaseDefinition));
        copy.dependencies = new uint32[](phase.dependencies.length + 1);
        for (uint256 i = 0; i < phase.dependencies.length; ++i) {
            copy.dependencies[i] = phase.dependencies[i];
        }
        copy.dependencies[phase.dependencies.length] = index;
    }

    function _phase(Types.PhaseType phaseType, string memory name, uint32 operatorSet, uint16 threshold, uint32 timeout)
        private
        pure
        returns (Types.PhaseDefinition memory phase)
    {
        require(
            threshold == 0 || threshold > MAX_AMBIGUOUS_THRESHOLD,
            string.concat("Phase '", name, "' needs at most 1% of the stake: write basis points, such as 6667.")
        );
        phase.name = name;
        phase.phaseType = phaseType;
        phase.timeout = timeout;
        phase.operatorSetId = operatorSet;
        phase.consensusThreshold = threshold;
    }

    function _nameOf(Reducer reducer) private pure returns (string memory) {
        return [
            "stake_weighted_median",
            "median",
            "stake_weighted_mean",
            "mean",
            "trimmed_mean",
            "sum",
            "identical",
            "majority",
            "weighted_vote"
        ][uint256(reducer)];
    }
}
