// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {WorkflowRecords} from "./WorkflowRecords.sol";
import {ITriggerConditions, ITriggerConditionsTypes} from "./interfaces/ITriggerConditions.sol";
import {PhaseResults} from "./libraries/PhaseResults.sol";

/// @title On-chain evaluation of a phase's trigger condition
/// @notice If dependency results alone decide a CONDITIONAL phase's condition, the contract evaluates the condition
/// without waiting. Operators or a trigger source establish all other conditions.
abstract contract PhaseConditions is WorkflowRecords, ITriggerConditionsTypes {
    using PhaseResults for Phase;

    /// @dev Bitmask of the condition types that dependency results can decide.
    uint256 private constant RESULT_DECIDABLE_TYPES = (1 << uint256(TriggerConditionType.NONE))
        | (1 << uint256(TriggerConditionType.RESULT_COMPARE)) | (1 << uint256(TriggerConditionType.ALL))
        | (1 << uint256(TriggerConditionType.ANY)) | (1 << uint256(TriggerConditionType.NOT));

    ITriggerConditions internal immutable TRIGGER_CONDITIONS;
    /// @dev True if the TriggerConditions contract implements `decide`. Releases up to 0.3.0 do not, and then every
    /// condition is treated as undecided.
    bool private immutable SUPPORTS_DECIDE;

    constructor(address triggerConditions_) {
        if (triggerConditions_.code.length == 0) revert NoContract(triggerConditions_);
        TRIGGER_CONDITIONS = ITriggerConditions(triggerConditions_);
        Facts memory facts;
        (bool success, bytes memory returnData) = triggerConditions_.staticcall(
            abi.encodeCall(ITriggerConditions.decide, (abi.encode(TriggerConditionType.NONE, ""), facts))
        );
        SUPPORTS_DECIDE = success && returnData.length == WORD;
    }

    /// @dev Evaluates a phase's condition from the results of its dependencies, which must all be resolved.
    function _decisionOf(Workflow storage workflow, Execution storage execution, PhaseConfig storage config)
        internal
        view
        returns (Decision)
    {
        if (config.phaseType != PhaseType.CONDITIONAL || !SUPPORTS_DECIDE) return Decision.UNDECIDED;
        uint256 decidable = RESULT_DECIDABLE_TYPES;
        if (_isSkippable(config)) decidable |= 1 << uint256(TriggerConditionType.CHAIN_EVENT);
        if (decidable >> _conditionType(config) & 1 == 0) return Decision.UNDECIDED;
        return TRIGGER_CONDITIONS.decide(config.triggerCondition, _facts(workflow, execution, config));
    }

    /// @dev Only such a phase is decided by a missing delivery. Any other would fail its execution at once, and so
    /// interrupt the phases that complete during its wait.
    function _isSkippable(PhaseConfig storage config) private view returns (bool) {
        return config.flags & FLAG_SKIP_IF_UNMET != 0;
    }

    /// @dev Reads only the first word of the stored condition, which holds its type. A condition is always longer than
    /// one slot, and loading all of it would cost five times as much gas.
    function _conditionType(PhaseConfig storage config) private view returns (uint256 kind) {
        bytes storage condition = config.triggerCondition;
        assembly ("memory-safe") {
            mstore(0, condition.slot)
            kind := sload(keccak256(0, 0x20))
        }
    }

    /// @dev Collects the on-chain inputs to a condition, except the approval digest. Only 32-byte results are loaded:
    /// conditions cannot compare other results, and loading 63 long ones would exceed a transaction's gas limit.
    function _facts(Workflow storage workflow, Execution storage execution, PhaseConfig storage config)
        internal
        view
        returns (Facts memory facts)
    {
        facts.timestamp = uint64(block.timestamp);
        facts.blockNumber = uint64(block.number);
        facts.dependencies = _dependencies(config);
        facts.results = new bytes[](facts.dependencies.length);
        facts.present = new bool[](facts.dependencies.length);
        for (uint256 i = 0; i < facts.dependencies.length; ++i) {
            Phase storage source = _resultSource(workflow, execution, facts.dependencies[i]);
            bool hasResult = source.status == PhaseStatus.COMPLETED;
            facts.present[i] = hasResult && source.lengthOf() == WORD;
            if (facts.present[i]) facts.results[i] = source.read();
            else if (_isSkippable(config)) facts.results[i] = abi.encodePacked(hasResult);
        }
    }
}
