// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAccessControl} from "@openzeppelin/contracts/access/IAccessControl.sol";

import {
    IWorkflowStateMachineErrors as Errors,
    IWorkflowStateMachineEvents as Events,
    IWorkflowStateMachineTypes as Types
} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {EcdsaOperators} from "../support/EcdsaOperators.sol";

/// @notice After a named second nothing counts that keys on BN254 sign, and operator sets with ECDSA keys go on.
/// @dev Plan: test/tree/bn254End.tree
contract Bn254EndTest is EcdsaOperators {
    uint32 private constant LAST = uint32(START) + 100;

    function setUp() public {
        setUpEcdsa(4);
    }

    function _refusal(uint256 actual) private pure returns (bytes memory) {
        return abi.encodeWithSelector(Errors.Bn254Ended.selector, LAST, uint64(actual));
    }

    // ── setBn254End ──────────────────────────────────────────────────────────────────────────────────

    function test_setBn254End_isForTheAdmin() external {
        address stranger = named("stranger");
        vm.expectRevert(
            abi.encodeWithSelector(IAccessControl.AccessControlUnauthorizedAccount.selector, stranger, bytes32(0))
        );
        vm.prank(stranger);
        machine.setBn254End(LAST);
        vm.assertEq(machine.bn254End(), 0, "no end");
    }

    function test_setBn254End_movesUntilTheMomentHasPassed() external {
        machine.setBn254End(LAST + 50);
        vm.expectEmit(true, true, true, true, address(machine));
        emit Events.Bn254EndSet(0);
        machine.setBn254End(0);
        machine.setBn254End(LAST);
        vm.warp(LAST);
        machine.setBn254End(LAST);
        vm.warp(LAST + 1);
        vm.expectRevert(_refusal(LAST + 1));
        machine.setBn254End(LAST + 50);
        vm.assertEq(machine.bn254End(), LAST, "stands");
        vm.assertEq(machine.startBlock(), block.number, "shares a slot with the start block");
        vm.assertEq(machine.verifier(), address(table), "and with the verifier");
    }

    function test_setBn254End_endsAtOnceByAMomentThatHasPassed() external {
        bytes32 executionId = started(two());
        machine.setBn254End(LAST - 150);
        bytes memory certificate = certificateFor(executionId, 0, 0, RESULT, EVERYBODY);
        vm.expectRevert(abi.encodeWithSelector(Errors.Bn254Ended.selector, LAST - 150, uint64(START)));
        machine.submitPhaseResult(executionId, 0, 0, RESULT, certificate);
    }

    // ── What it ends ─────────────────────────────────────────────────────────────────────────────────

    function test_resultsCountUpToTheLastSecond() external {
        bytes32 executionId = started(two());
        machine.setBn254End(LAST);
        bytes memory certificate = certificateFor(executionId, 0, 0, RESULT, EVERYBODY);
        vm.warp(LAST + 1);
        vm.expectRevert(_refusal(LAST + 1));
        machine.submitPhaseResult(executionId, 0, 0, RESULT, certificate);
        vm.warp(LAST);
        machine.submitPhaseResult(executionId, 0, 0, RESULT, certificate);
        assertStatus(executionId, 0, Types.PhaseStatus.COMPLETED);
    }

    function test_nothingNewStarts() external {
        bytes32 workflowId = registered(two());
        machine.setBn254End(LAST);
        vm.warp(LAST + 1);
        vm.expectRevert(_refusal(LAST + 1));
        machine.executeWorkflow(workflowId, "");
        vm.expectRevert(_refusal(LAST + 1));
        machine.registerWorkflow("again", two(), new address[](0));
    }

    /// @dev Not even where only a later phase is of such a set.
    function test_noExecutionStartsThatCouldNotEnd() external {
        Types.PhaseDefinition[] memory phases = two();
        phases[0] = byKeys(immediate("first"));
        bytes32 workflowId = registered(phases);
        machine.setBn254End(LAST);
        vm.warp(LAST + 1);
        vm.expectRevert(_refusal(LAST + 1));
        machine.executeWorkflow(workflowId, "");
    }

    function test_aLaterPhaseFailsWithTheReason() external {
        Types.PhaseDefinition[] memory phases = two();
        phases[0] = byKeys(immediate("first"));
        bytes32 executionId = started(phases);
        machine.setBn254End(LAST);
        vm.warp(LAST + 1);
        bytes memory certificate = ecdsaCertificateFor(executionId, 0, RESULT, 15);
        vm.expectEmit(true, true, true, true, address(machine));
        emit Events.PhaseFailed(executionId, 1, 1, Errors.Bn254Ended.selector);
        machine.submitPhaseResult(executionId, 0, 0, RESULT, certificate);
        assertStatus(executionId, 0, Types.PhaseStatus.COMPLETED);
        assertExecution(executionId, Types.ExecutionStatus.FAILED);
    }

    function test_setsWithEcdsaKeysGoOn() external {
        machine.setBn254End(LAST);
        vm.warp(LAST + 1);
        Types.PhaseDefinition[] memory phases = two();
        (phases[0], phases[1]) = (byKeys(phases[0]), byKeys(phases[1]));
        bytes32 executionId = started(phases);
        for (uint32 i = 0; i < 2; ++i) {
            machine.submitPhaseResult(executionId, i, 0, RESULT, ecdsaCertificateFor(executionId, i, RESULT, 15));
        }
        assertExecution(executionId, Types.ExecutionStatus.COMPLETED);
    }

    /// @dev Whoever paid for it gets the rest back: an execution that can't go on ends by its deadlines.
    function test_phasesStillTimeOut() external {
        bytes32 executionId = started(two());
        machine.setBn254End(LAST);
        vm.warp(START + TIMEOUT + 1);
        machine.checkPhaseTimeout(executionId, 0);
        assertExecution(executionId, Types.ExecutionStatus.FAILED);
    }
}
