// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Deliveries} from "../../src/Deliveries.sol";
import {Renewals} from "../../src/Renewals.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {RenewalAccount} from "../../src/schedules/RenewalAccount.sol";
import {ScheduleAccount} from "../../src/schedules/ScheduleAccount.sol";
import {Coin} from "../support/Coins.sol";
import {Scheduling} from "../support/Scheduling.sol";

/// @notice A renewal account pays for one start of a stream under each new table, within its owner's limits.
contract RenewalAccountTest is Scheduling {
    uint32 private constant FIRST_SET = 1;
    uint32 private constant SECOND_SET = 2;

    Deliveries private deliveries;
    RenewalAccount private account;
    bytes32 private workflowId;
    bytes32 private original;

    function setUp() public {
        setUpSchedules();
        deliveries = Deliveries(deployed("Deliveries", abi.encode(machine)));
        Renewals renewals = Renewals(deployed("Renewals", abi.encode(machine, deliveries, schedules)));
        account = RenewalAccount(payable(renewals.create{value: 1 ether}(limited(1 ether))));
        deliveries.setStarter(address(account), true);
        workflowId = registered(list(_stream("price", FIRST_SET), _stream("rate", SECOND_SET)));
        original = machine.executeWorkflow(workflowId, "ETH/USD");
        _publish(FIRST_SET, 1);
    }

    receive() external payable {}

    function _stream(string memory name, uint32 set) private pure returns (Types.PhaseDefinition memory phase) {
        phase = by(continuous(name, 1, 1), set);
        phase.metadata = abi.encode(1, 1, bytes("keep=latest median"));
    }

    function _publish(uint32 set, uint32 second) private {
        vm.warp(START + second);
        scripted.setTableOf(AVS, set, uint32(START) + second, 0, STAKE);
    }

    function _renew(bytes32 executionId) private returns (bytes32) {
        vm.prank(aggregator, aggregator);
        return account.renew(executionId);
    }

    function _expectRefusal(bytes32 executionId, bytes4 selector) private {
        vm.expectPartialRevert(selector);
        _renew(executionId);
    }

    function test_onlyTheOwnerAndListedAggregatorsRenew() external {
        vm.expectRevert(abi.encodeWithSelector(RenewalAccount.RenewalNotAllowed.selector, stranger));
        vm.prank(stranger);
        account.renew(original);
        Types.ExecutionView memory execution = machine.getExecution(_renew(original));
        vm.assertEq(execution.initiator, address(account), "initiator");
        vm.assertEq(execution.payload, "ETH/USD", "payload");
        _publish(FIRST_SET, 2);
        assertExecution(account.renew(original), Types.ExecutionStatus.RUNNING);
        assertExecution(original, Types.ExecutionStatus.RUNNING);
    }

    /// @dev The fee vault would not see the renewal, and would pay the aggregators for it.
    function test_anAggregatorWithCodeRenewsOnlyInItsOwnTransaction() external {
        vm.etch(aggregator, hex"00");
        vm.expectRevert(abi.encodeWithSelector(RenewalAccount.RenewalNotAllowed.selector, aggregator));
        vm.prank(aggregator, stranger);
        account.renew(original);
        assertExecution(_renew(original), Types.ExecutionStatus.RUNNING);
    }

    function test_eachTableOfEachOperatorSetPaysOnce() external {
        _renew(original);
        _expectRefusal(original, RenewalAccount.NoNewerTable.selector);
        _publish(SECOND_SET, 1);
        vm.assertEq(machine.getPhase(_renew(original), 1).referenceTimestamp, START + 1, "the second set's table");
        _expectRefusal(original, RenewalAccount.NoNewerTable.selector);
    }

    function test_tablesThatArriveTogetherPayOnce() external {
        _publish(SECOND_SET, 1);
        _renew(original);
        _expectRefusal(original, RenewalAccount.NoNewerTable.selector);
    }

    function test_anExecutionUnderTheLatestTablesIsNotRenewed() external {
        _expectRefusal(machine.executeWorkflow(workflowId, "BTC/USD"), RenewalAccount.NoNewerTable.selector);
    }

    function test_aVersionWithAnotherOperatorSetIsNoReplacement() external {
        _publish(3, 1);
        registered(one(_stream("price", 3)));
        _expectRefusal(original, RenewalAccount.NoNewerTable.selector);
    }

    function test_renewalsDoNotChainOrOutliveTheOriginal() external {
        bytes32 replacement = _renew(original);
        _publish(FIRST_SET, 2);
        _expectRefusal(replacement, RenewalAccount.NotRenewable.selector);
        pastDeadline(original, 0);
        _expectRefusal(original, RenewalAccount.NotRenewable.selector);
    }

    function test_onlyAuthorizedStreamsAreRenewed() external {
        vm.prank(stranger);
        bytes32 unwanted = machine.executeWorkflow(workflowId, "BTC/USD");
        _publish(FIRST_SET, 2);
        _expectRefusal(unwanted, RenewalAccount.NotRenewable.selector);
        deliveries.setStarter(stranger, true);
        _renew(unwanted);
        registered(list(_stream("price", FIRST_SET), immediate("pay")));
        _expectRefusal(original, RenewalAccount.NotRenewable.selector);
    }

    function test_eachLimitStopsARenewalWithoutUsingItUp() external {
        account.setPaused(true);
        _expectRefusal(original, ScheduleAccount.Paused.selector);
        account.setPaused(false);
        account.setLimits(ScheduleAccount.Limits(1 ether, 10 gwei, 0));
        _expectRefusal(original, ScheduleAccount.Paused.selector);
        account.setLimits(limited(1 gwei));
        _expectRefusal(original, ScheduleAccount.DailyLimitReached.selector);
        account.setLimits(limited(1 ether));
        account.withdraw(type(uint256).max);
        _expectRefusal(original, ScheduleAccount.DepositTooSmall.selector);
        money.deal(address(account), 1 ether);
        assertExecution(_renew(original), Types.ExecutionStatus.RUNNING);
    }

    function test_reimbursementIsBoundedByGasUsedAndPrice() external {
        setPrice(100 gwei, 200 gwei);
        uint256 gasBefore = gasleft();
        _renew(original);
        uint256 gasUsed = gasBefore - gasleft();
        vm.assertEq(aggregator.balance, 1 ether - address(account).balance, "only the caller is paid");
        vm.assertTrue(aggregator.balance <= (gasUsed + 36_000) * 10 gwei, "at most the gas at the owner's price");
        vm.assertTrue(aggregator.balance >= gasUsed * 9 gwei, "about the gas used");
    }

    function test_paddedCalldataIsRejected() external {
        vm.prank(aggregator, aggregator);
        (bool success, bytes memory reason) =
            address(account).call(bytes.concat(abi.encodeCall(account.renew, (original)), hex"00"));
        vm.assertTrue(!success, "reverts");
        vm.assertEq(reason, abi.encodeWithSelector(RenewalAccount.PaddedCalldata.selector, 37), "reason");
    }

    function test_aTokenFeeComesFromTheAccount() external {
        Coin coin = new Coin("fee");
        address vault = address(charging(address(coin), 5));
        _expectRefusal(original, ScheduleAccount.DepositTooSmall.selector);
        coin.mint(address(account), 25);
        _renew(original);
        vm.assertEq(coin.balanceOf(vault), 10, "the fee of two phases");
        account.withdrawToken(coin);
        vm.assertEq(coin.balanceOf(address(this)), 15, "the rest");
    }
}
