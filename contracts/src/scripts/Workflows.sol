// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {ITriggerConditionsTypes} from "../interfaces/ITriggerConditions.sol";
import {IWorkflowStateMachine, IWorkflowStateMachineTypes as Types} from "../interfaces/IWorkflowStateMachine.sol";
import {Settings} from "./Settings.sol";
import {VM, broadcaster, printLine} from "./internal/Cheatcodes.sol";
import {CoreContracts} from "./internal/CoreContracts.sol";
import {DevkitContext} from "./internal/DevkitContext.sol";
import {Markers} from "./internal/Markers.sol";

/// @title Deploys a state machine and registers workflows from a Foundry script
/// @notice Call `deploy` and `register` between `vm.startBroadcast` and `vm.stopBroadcast`. Forge runs the whole script
/// before it sends a transaction, so nothing is sent if one of them reverts.
library Workflows {
    /// @dev The default of a branch under `rules: 2`.
    uint8 private constant WAIT_ATTEMPTS = 3;

    /// @notice Deploys a state machine with its extensions, unless the context lists one on this chain or an earlier
    /// run has deployed it. Adds their addresses to the JSON object `addresses`.
    /// @param context The JSON text that DevKit passes to the script.
    /// @param aggregatorSet The operator set whose members in `operator_registrations` are the aggregators.
    function deploy(string memory context, uint32 aggregatorSet) internal returns (IWorkflowStateMachine) {
        Settings memory settings = settingsOf(context);
        settings.aggregators = DevkitContext.members(context, aggregatorSet);
        return deploy(context, settings);
    }

    /// @notice Deploys with explicit settings, which apply only to a new state machine.
    function deploy(string memory context, Settings memory settings) internal returns (IWorkflowStateMachine) {
        address admin = broadcaster();
        DevkitContext.requireOwnChain(context);
        CoreContracts.Addresses memory core = DevkitContext.deployed(context);
        if (core.machine == address(0)) core = CoreContracts.deploy(admin, settings);
        DevkitContext.record(core);
        return IWorkflowStateMachine(core.machine);
    }

    /// @notice Returns the context's AVS and verifiers, its application's account as a creator, and no aggregators.
    function settingsOf(string memory context) internal view returns (Settings memory) {
        return DevkitContext.settings(context);
    }

    /// @notice Registers a workflow's next version, unless its latest version is the same, and returns the ID.
    /// @dev Sends no ether, so it reverts if a fee vault asks for some.
    function register(IWorkflowStateMachine machine, string memory name, Types.PhaseDefinition[] memory phases)
        internal
        returns (bytes32 workflowId)
    {
        for (uint256 i = 0; i < phases.length; ++i) {
            _requireInputs(phases[i]);
            _warnIfAnyStakeDecides(phases[i]);
        }
        (Types.PhaseOptions[] memory options, bool hasWait) = _optionsOf(phases);
        bytes32 definitionHash = keccak256(hasWait ? abi.encode(name, phases, options, 0) : abi.encode(name, phases));
        workflowId = _findUnchanged(machine, name, definitionHash);
        if (workflowId == 0) {
            workflowId = hasWait
                ? machine.registerWorkflowWithOptions(name, phases, options, 0, new address[](0))
                : machine.registerWorkflow(name, phases, new address[](0));
            printLine(string.concat("Registered workflow: ", name));
        } else {
            printLine(string.concat("Unchanged workflow: ", name));
        }
        printLine(string.concat("Workflow ID: ", VM.toString(workflowId)));
        printLine(string.concat("Definition hash: ", VM.toString(definitionHash)));
    }

    /// @dev Returns the options that Python gives to the phases of `Phases.when`, and the defaults for all others. Such a
    /// phase's stored condition always holds, so the state machine never skips it.
    function _optionsOf(Types.PhaseDefinition[] memory phases)
        private
        pure
        returns (Types.PhaseOptions[] memory options, bool hasWait)
    {
        options = new Types.PhaseOptions[](phases.length);
        for (uint256 i = 0; i < phases.length; ++i) {
            if (!Markers.hasOpenEndedWait(phases[i])) continue;
            options[i].maxAttempts = WAIT_ATTEMPTS;
            options[i].skipIfUnmet = true;
            hasWait = true;
        }
    }

    /// @dev Returns the ID of the latest version if it has this definition, and zero if a new version may replace it.
    function _findUnchanged(IWorkflowStateMachine machine, string memory name, bytes32 definitionHash)
        private
        returns (bytes32)
    {
        address creator = broadcaster();
        uint32 version = machine.latestVersion(creator, name);
        if (version == 0) return 0;
        Types.WorkflowView memory latest = machine.getWorkflow(machine.computeWorkflowId(creator, name, version));
        if (latest.definitionHash == definitionHash) return latest.workflowId;
        // Schedules switch to a new version at once, and operators that have only the release could not run it. Every
        // phase of a release has its digest.
        require(
            !Markers.isRelease(machine.getWorkflowPhases(latest.workflowId)[0]),
            string.concat(
                "The latest version of '",
                name,
                "' is a release, and this definition has no code: use another name, or remove it from the script."
            )
        );
        return 0;
    }

    /// @dev The state machine accepts these two mistakes, which Python refuses.
    function _requireInputs(Types.PhaseDefinition memory phase) private pure {
        bool comparesPrice = uint256(bytes32(phase.triggerCondition))
            == uint256(ITriggerConditionsTypes.TriggerConditionType.PRICE_THRESHOLD);
        require(
            phase.dependencies.length != 0 || !(comparesPrice || phase.phaseType == Types.PhaseType.AGGREGATION),
            string.concat("Phase '", phase.name, "' needs another phase's result: add dependsOn.")
        );
    }

    /// @dev The warnings `any_stake` and `reducer_any_stake` of `hourglass workflow validate`.
    function _warnIfAnyStakeDecides(Types.PhaseDefinition memory phase) private view {
        string memory start = string.concat("Warning: an operator with little stake can decide '", phase.name, "': ");
        if (phase.consensusThreshold == 0) {
            printLine(string.concat(start, "its threshold is 0. Use one such as 6667."));
        }
        string[5] memory weak = ["median", "stake_weighted_mean", "mean", "sum", "weighted_vote"];
        for (uint256 i = 0; i < weak.length; ++i) {
            // In the metadata, a reducer's name follows its length.
            if (Markers.contains(phase.metadata, abi.encodePacked(bytes(weak[i]).length, weak[i]))) {
                printLine(string.concat(start, "its reducer is ", weak[i], ". Use STAKE_WEIGHTED_MEDIAN or MAJORITY."));
            }
        }
    }
}
