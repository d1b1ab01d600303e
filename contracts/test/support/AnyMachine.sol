// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAccessControl} from "@openzeppelin/contracts/access/IAccessControl.sol";

import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {IFeeVaultTypes as Fees} from "../../src/interfaces/IFeeVault.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {AtCostVaults} from "./AtCostVaults.sol";
import {HostileMachine, upgradeToHostile} from "./HostileMachine.sol";

/// @title A vault whose state machine reports anything. Every step ignores the vault's refusal.
abstract contract AnyMachine is AtCostVaults {
    uint256 internal constant SAVINGS = 5 ether;

    HostileMachine internal hostile;
    address internal owner = named("owner of the state machine");
    address internal saver = named("saver");
    bytes32[] internal workflowOf;

    function upgrade() internal {
        accounts.push(owner);
        accounts.push(saver);
        atCost.depositTo{value: SAVINGS}(saver);
        hostile = upgradeToHostile(address(machine));
        address[] memory aggregators = new address[](1);
        aggregators[0] = owner;
        hostile.respond(machine.aggregators.selector, abi.encode(aggregators));
        hostile.respond(IAccessControl.hasRole.selector, abi.encode(true));
        hostile.respond(machine.verifier.selector, abi.encode(table));
        hostile.respond(machine.checkPhaseTimeout.selector, abi.encode(true));
        Types.ExecutionView memory execution;
        hostile.respond(machine.getExecution.selector, abi.encode(execution));
    }

    function setFees(uint64 phaseFee, uint56 tickFee) internal {
        starts.setTerms(AtCost.Terms(phaseFee, tickFee, 0, 200 gwei, 5_000, 1 minutes, address(0), 1, TREASURY, 0));
    }

    /// @param ticks The length of a stream that ticks daily, or zero for an ordinary phase.
    function open(address initiator, uint256 ticks, uint256 value) internal returns (bytes32 id) {
        Types.PhaseDefinition memory phase = ticks == 0 ? immediate("act") : stream(1 days);
        phase.timeout = uint32(ticks * 1 days);
        hostile.respond(machine.getWorkflowPhases.selector, abi.encode(one(phase)));
        hostile.respond(machine.getWorkflowOptions.selector, abi.encode(new Types.PhaseOptions[](1)));
        bytes32 workflow = keccak256(abi.encode(phase));
        id = keccak256(abi.encode(executions.length));
        if (!relay(value, abi.encodeCall(starts.open, (id, workflow, initiator, 1, "")))) return id;
        executions.push(id);
        workflowOf.push(workflow);
    }

    function report(bytes32 workflow, uint32 attempt, bool hasEnded, uint256 daysAgo) internal {
        Types.PhaseView memory phase;
        (phase.workflowId, phase.attempt, phase.consensusThreshold) = (workflow, attempt, TWO_THIRDS);
        phase.executionStatus = hasEnded ? Types.ExecutionStatus.COMPLETED : Types.ExecutionStatus.RUNNING;
        (phase.avs, phase.operatorSetId) = (AVS, 1);
        (phase.referenceTimestamp, phase.curve) = (uint32(START), Types.CurveType.BN254);
        (phase.startedAt, phase.deadline) = (uint64(block.timestamp - daysAgo * 1 days), uint64(block.timestamp - 1));
        hostile.respond(machine.getPhase.selector, abi.encode(phase));
    }

    function settle(bytes32 id, address submitter, uint256 gasUsed) internal {
        Fees.Settlement memory settlement =
            Fees.Settlement(submitter, gasUsed, AVS, 1, uint32(START), 0, new uint32[](0));
        relay(0, abi.encodeCall(atCost.settle, (id, 0, settlement)));
    }

    function close(bytes32 id) internal {
        relay(0, abi.encodeCall(atCost.close, (id)));
    }

    function relay(uint256 value, bytes memory data) internal returns (bool success) {
        (success,) = address(hostile).call{value: value}(abi.encodeCall(hostile.relay, (address(atCost), data)));
    }

    function send(address sender, bytes memory data) internal returns (bool success) {
        sendAs(sender);
        (success,) = address(atCost).call(data);
    }

    function assertWithinThreeBudgets(uint256 openingBalance) internal view {
        vm.assertTrue(
            balanceOf(payer) + 3 * BUDGET >= openingBalance, "more than three budgets left the balance in a day"
        );
    }
}
