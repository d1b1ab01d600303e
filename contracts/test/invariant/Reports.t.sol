// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Report} from "../../src/interfaces/IReports.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {NotingConsumer} from "../support/Consumers.sol";
import {Reported} from "../support/Reported.sol";
import {Test} from "../support/Test.sol";

/// @title An aggregator that lies: it keeps certificates back, alters reports, and brings old ones again
/// @notice Honest operators sign what Reports answers at home. Two of five, with a fifth of the stake, sign anything.
contract Liar is Reported {
    uint256 private constant ACCOMPLICES = 3;

    struct Kept {
        bytes report;
        bytes certificate;
    }

    NotingConsumer public consumer;
    uint256 public actedCount;
    bytes32[] private _executions;
    bytes[] private _results;
    mapping(bytes32 executionId => bool) private _acted;
    Kept[] private _kept;

    constructor() {
        setUpReports();
        consumer = new NotingConsumer();
        nameAgain(GAS);
    }

    function nameAgain(uint32 gas) public {
        vm.chainId(HOME);
        reports.setConsumer(workflowId, 0, ELSEWHERE, address(consumer), uint32(bound(gas, GAS, 2 * GAS)), 0);
    }

    function updateTable() external {
        vm.warp(block.timestamp + 1);
        table.publishTable(five);
    }

    function complete(uint8 value) external {
        bytes memory result = abi.encode(value);
        _note(completedBy(address(this), result), result);
    }

    /// @dev A quorum certifies the result, and home never sees it: there the phase times out.
    function keepBack(uint8 value) external {
        vm.chainId(HOME);
        bytes memory result = abi.encode(value);
        bytes32 executionId = machine.executeWorkflow(workflowId, "payload");
        ++number;
        bytes memory certificate = certificateFor(executionId, 0, 0, result, EVERYBODY);
        vm.warp(uint256(machine.getPhase(executionId, 0).deadline) + 1);
        machine.checkPhaseTimeout(executionId, 0);
        _note(executionId, result);
        _kept.push(Kept(_invented(_executions.length - 1, result), certificate));
    }

    /// @dev Honest operators do, if home holds the result.
    function haveSigned(uint256 which, uint256 mask) external {
        if (_executions.length == 0) return;
        which %= _executions.length;
        vm.chainId(HOME);
        try reports.reportOf(ELSEWHERE, _executions[which], 0, uint64(which + 1), _results[which]) returns (
            Report memory told
        ) {
            bytes memory report = expiring(told);
            _kept.push(Kept(report, signedBy(bound(mask, 1, EVERYBODY), report)));
        } catch {}
    }

    function invent(uint256 which, uint8 value) external {
        if (_executions.length == 0) return;
        bytes memory report = _invented(which % _executions.length, abi.encode(value));
        _kept.push(Kept(report, signedBy(ACCOMPLICES, report)));
    }

    /// @dev Any report with any certificate that there ever was.
    function bringAny(uint256 report, uint256 certificate, bool belong) external {
        if (_kept.length == 0) return;
        report %= _kept.length;
        certificate = belong ? report : certificate % _kept.length;
        vm.chainId(ELSEWHERE);
        try remote.deliver(_kept[report].report, _kept[certificate].certificate) {}
        catch {
            return;
        }
        bytes32 executionId = consumer.latest().executionId;
        Types.PhaseView memory phase = machine.getPhase(executionId, 0);
        vm.assertTrue(phase.status == Types.PhaseStatus.COMPLETED, "home holds it");
        vm.assertEq(phase.resultHash, keccak256(consumer.latest().result), "with this result");
        vm.assertTrue(!_acted[executionId], "once");
        _acted[executionId] = true;
        ++actedCount;
    }

    function _note(bytes32 executionId, bytes memory result) private {
        _executions.push(executionId);
        _results.push(result);
    }

    function _invented(uint256 which, bytes memory result) private view returns (bytes memory) {
        Report memory told;
        (told.chainId, told.isOwnStart) = (ELSEWHERE, true);
        told.consumer = reports.consumerOf(workflowId, 0, ELSEWHERE);
        (told.certified.executionId, told.certified.executionNumber) = (_executions[which], uint64(which + 1));
        (told.certified.workflowId, told.certified.result) = (workflowId, result);
        (told.certified.creator, told.certified.initiator) = (address(this), address(this));
        return expiring(told);
    }
}

/// @notice A lying aggregator does anything, in any order.
contract ReportsInvariant is Test {
    Liar private liar;

    function setUp() public {
        liar = new Liar();
    }

    function targetContracts() external view returns (address[] memory targets) {
        targets = new address[](1);
        targets[0] = address(liar);
    }

    /// @dev Each effect is also judged as it comes about.
    function invariant_destinationChainDeliversOnlySourceChainResults() external view {
        vm.assertEq(liar.consumer().count(), liar.actedCount(), "effects");
    }

    /// @dev Else the invariant would hold for nothing.
    function test_whatHomeHoldsTakesEffect() external {
        liar.complete(1);
        liar.haveSigned(0, 31);
        liar.bringAny(0, 0, true);
        vm.assertEq(liar.actedCount(), 1, "effects");
    }
}
