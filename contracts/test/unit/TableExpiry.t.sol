// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAccessControl} from "@openzeppelin/contracts/access/IAccessControl.sol";
import {UUPSUpgradeable} from "@openzeppelin/contracts-upgradeable/proxy/utils/UUPSUpgradeable.sol";

import {
    IWorkflowRegistry,
    IWorkflowStateMachine,
    IWorkflowStateMachineErrors as Errors,
    IWorkflowStateMachineTypes as Types
} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {Quorum} from "../../src/libraries/Quorum.sol";
import {Machines} from "../support/Machines.sol";
import {EarlierReleases} from "../support/EarlierReleases.sol";

/// @notice The state machine limits a table's age even if the verifier's staleness period is 0.
contract TableExpiryTest is Machines, EarlierReleases {
    bytes32 private workflowId;

    function setUp() public {
        setUpOperators(0);
        machine = deployMachineWithDefaults(address(table));
        workflowId = registered(one(immediate("a")));
    }

    function _expectStale(uint256 lifetime) private {
        vm.expectRevert(abi.encodeWithSelector(Errors.TableStale.selector, block.timestamp + TIMEOUT, START + lifetime));
        machine.executeWorkflow(workflowId, "");
    }

    function test_byDefaultNoAttemptOutlivesThirteenDaysOfItsTable() external {
        vm.warp(START + 13 days - TIMEOUT);
        machine.executeWorkflow(workflowId, "");
        vm.warp(START + 13 days - TIMEOUT + 1);
        _expectStale(13 days);
        table.publishTable(five);
        machine.executeWorkflow(workflowId, "");
    }

    function test_theShorterOfBothLimitsApplies() external {
        vm.warp(START + 40 days);
        table.configureOperatorSet(five, 30 days);
        _expectStale(13 days);
        table.configureOperatorSet(five, 2 days);
        _expectStale(2 days);
        machine.setMaxTableAge(0);
        _expectStale(2 days);
    }

    function test_anOpenAttemptKeepsItsDeadlineWhenTheLimitIsLowered() external {
        vm.warp(START + 5 days);
        bytes32 executionId = machine.executeWorkflow(workflowId, "");
        machine.setMaxTableAge(1 days);
        _expectStale(1 days);
        submit(executionId, 0, RESULT, EVERYBODY);
        assertStatus(executionId, 0, Types.PhaseStatus.COMPLETED);
    }

    function test_onlyTheAdminSetsTheLimitAndNotBeyondThirteenDays() external {
        vm.expectRevert(abi.encodeWithSelector(Quorum.TableAgeOutOfRange.selector, 13 days, 13 days + 1));
        machine.setMaxTableAge(13 days + 1);
        vm.expectPartialRevert(IAccessControl.AccessControlUnauthorizedAccount.selector);
        vm.prank(named("third party"));
        machine.setMaxTableAge(0);
    }

    function test_theAdminStopsNewAttemptsOrRemovesTheLimit() external {
        machine.setMaxTableAge(1);
        _expectStale(1);
        machine.setMaxTableAge(0);
        vm.warp(START + 365 days);
        machine.executeWorkflow(workflowId, "");
    }

    function test_anUpgradedProxyHasNoLimitUntilItsAdminSetsOne() external {
        address[] memory aggregators = machine.aggregators();
        bytes memory call =
            abi.encodeCall(IWorkflowRegistry.initialize, (address(this), address(table), AVS, aggregators));
        machine = IWorkflowStateMachine(deployed("ERC1967Proxy", abi.encode(release030(), call)));
        workflowId = registered(one(immediate("a")));
        vm.warp(START + 30 days);
        bytes32 running = machine.executeWorkflow(workflowId, "");

        UUPSUpgradeable(address(machine)).upgradeToAndCall(implementation(), "");
        vm.assertEq(machine.maxTableAge(), 0, "limit");
        submit(running, 0, RESULT, EVERYBODY);
        machine.executeWorkflow(workflowId, "");
        machine.setMaxTableAge(13 days);
        _expectStale(13 days);
    }
}
