// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {Conditions, Phases, Reducer} from "hourglass/scripts/Phases.sol";
import {IWorkflowStateMachine, Workflows} from "hourglass/scripts/Workflows.sol";

/// @dev A project that has forge-std inherits these from its `Script`.
interface ScriptCheatcodes {
    function startBroadcast(uint256 privateKey) external;
    function stopBroadcast() external;
    function parseJsonBytes32(string calldata json, string calldata key) external pure returns (bytes32);
    function serializeAddress(string calldata object, string calldata key, address value)
        external
        returns (string memory);
    function writeJson(string calldata json, string calldata path) external;
}

/// @notice Deploys the state machine, and registers the workflow whose Python twin is workflow.py.
contract DeployMyL2Contracts {
    using Phases for IWorkflowStateMachine.PhaseDefinition;

    ScriptCheatcodes private constant vm = ScriptCheatcodes(address(uint160(uint256(keccak256("hevm cheat code")))));

    function run(string memory environment, string memory context) public {
        IWorkflowStateMachine machine = workflows(context);

        // `deploy` has put every contract into this object. Setting a key again returns the object's text.
        string memory addresses = vm.serializeAddress("addresses", "workflowStateMachine", address(machine));
        vm.writeJson(
            string.concat('{"addresses":', addresses, "}"),
            string.concat("script/", environment, "/output/deploy_custom_contracts_l2_output.json")
        );
    }

    /// @dev Public, so that `forge script --sig "workflows(string)"` can run it without the rest of the deployment.
    function workflows(string memory context) public returns (IWorkflowStateMachine machine) {
        vm.startBroadcast(uint256(vm.parseJsonBytes32(context, ".context.deployer_private_key")));
        machine = Workflows.deploy(context, 0); // set 0 holds the aggregators
        vm.stopBroadcast();
        // Commands look a workflow's name up under the application's account.
        vm.startBroadcast(uint256(vm.parseJsonBytes32(context, ".context.app_private_key")));
        Workflows.register(machine, "price-oracle", _priceOracle());
        vm.stopBroadcast();
    }

    function _priceOracle() private pure returns (IWorkflowStateMachine.PhaseDefinition[] memory phases) {
        phases = new IWorkflowStateMachine.PhaseDefinition[](3);
        // The name, the operator set, the threshold in basis points and the timeout come first.
        phases[0] = Phases.continuous("Price Monitoring", 1, 6667, 1 hours, 5 minutes, 12);
        phases[1] = Phases.coordination("Deviation Coordination", 2, 6667, 10 minutes, Reducer.STAKE_WEIGHTED_MEDIAN)
            .dependsOn(0);
        phases[2] =
            Phases.conditional("Price Update Execution", 3, 6667, 5 minutes, Conditions.priceAbove(5000)).dependsOn(1);
    }
}
