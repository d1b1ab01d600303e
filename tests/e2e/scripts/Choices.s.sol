// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {Conditions, Phases, Reducer} from "hourglass/scripts/Phases.sol";
import {IWorkflowStateMachine, Settings, Workflows} from "hourglass/scripts/Workflows.sol";

interface Broadcasts {
    function broadcast(uint256 privateKey) external;
    function startBroadcast(uint256 privateKey) external;
    function toString(uint256 value) external pure returns (string memory);
}

/// @notice What a team may write in place of the example's script.
contract Choices {
    Broadcasts private constant vm = Broadcasts(address(uint160(uint256(keccak256("hevm cheat code")))));
    uint256 private constant DEPLOYER = 0xac0974bec39a17e36ba4a6b4d238ff944bacb478cbed5efcae784d7bf4f2ff80;

    function withOwnAggregator(string memory, string memory context) public {
        vm.startBroadcast(DEPLOYER);
        Settings memory settings = Workflows.settingsOf(context);
        settings.aggregators = new address[](1);
        settings.aggregators[0] = address(0xa9);
        Workflows.deploy(context, settings);
    }

    function withOneBroadcast(string memory, string memory context) public {
        vm.broadcast(DEPLOYER);
        Workflows.deploy(context, 0);
    }

    function withPercent(string memory, string memory context) public {
        _register(context, Phases.immediate("only", 1, 67, 60));
    }

    function withEveryReducer(string memory, string memory context) public {
        IWorkflowStateMachine.PhaseDefinition[] memory phases =
            new IWorkflowStateMachine.PhaseDefinition[](uint256(type(Reducer).max) + 2);
        for (uint256 i = 0; i < phases.length - 1; ++i) {
            phases[i] = Phases.coordination(vm.toString(i), 1, 6667, 60, Reducer(i));
        }
        phases[phases.length - 1] = Phases.continuous("ticks", 1, 0, 60, 1, 2, Reducer.MEAN);
        vm.startBroadcast(DEPLOYER);
        Workflows.register(Workflows.deploy(context, 0), "reducers", phases);
    }

    function withoutResults(string memory, string memory context) public {
        _register(context, Phases.aggregation("only", 1, 6667, 60));
    }

    function withoutPrice(string memory, string memory context) public {
        _register(context, Phases.conditional("only", 1, 6667, 60, Conditions.priceBelow(1)));
    }

    function withWaitForPrice(string memory, string memory context) public {
        _register(context, Phases.when("only", 1, 6667, 60, Conditions.priceBelow(1)));
    }

    function withWaits(string memory, string memory context) public {
        IWorkflowStateMachine.PhaseDefinition[] memory phases = new IWorkflowStateMachine.PhaseDefinition[](3);
        phases[0] = Phases.when("at time", 1, 6667, 600, Conditions.atTime(1_900_000_000));
        phases[1] = Phases.dependsOn(Phases.immediate("between", 1, 6667, 600), 0);
        phases[2] = Phases.dependsOn(Phases.when("at block", 1, 6667, 600, Conditions.atBlock(0x10008)), 1);
        vm.startBroadcast(DEPLOYER);
        Workflows.register(Workflows.deploy(context, 0), "price-oracle", phases);
    }

    function _register(string memory context, IWorkflowStateMachine.PhaseDefinition memory phase) private {
        IWorkflowStateMachine.PhaseDefinition[] memory phases = new IWorkflowStateMachine.PhaseDefinition[](1);
        phases[0] = phase;
        vm.startBroadcast(DEPLOYER);
        Workflows.register(Workflows.deploy(context, 0), "one", phases);
    }
}
