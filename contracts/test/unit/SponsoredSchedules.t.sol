// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Renewals} from "../../src/Renewals.sol";
import {AtCostVault} from "../../src/fees/AtCostVault.sol";
import {VaultStarts} from "../../src/fees/VaultStarts.sol";
import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {EventSchedule} from "../../src/schedules/EventSchedule.sol";
import {RenewalAccount} from "../../src/schedules/RenewalAccount.sol";
import {ScheduleAccount} from "../../src/schedules/ScheduleAccount.sol";
import {TimedSchedule} from "../../src/schedules/TimedSchedule.sol";
import {Scheduling} from "../support/Scheduling.sol";

/// @notice A schedule that its owner sponsors in the fee vault holds no ether, and spends the owner's balance.
contract SponsoredSchedulesTest is Scheduling {
    uint256 private constant BALANCE = 1 ether;
    uint80 private constant BUDGET = 0.5 ether;
    uint64 private constant FEE = 0.001 ether;
    uint64 private constant GAS_DEPOSIT = 0.005 ether;
    /// @dev The price of a start of the two phases that sends ether.
    uint256 private constant QUOTE = 2 * (FEE + GAS_DEPOSIT);

    AtCostVault private vault;
    TimedSchedule private timed;
    EventSchedule private onEvent;

    function setUp() public {
        setUpSchedules();
        bytes memory modules = abi.encode(
            machine,
            deployed("VaultStarts", abi.encode(machine)),
            deployed("VaultRecounts", abi.encode(machine)),
            deployed("VaultPayouts", abi.encode(machine, named("registrar")))
        );
        vault = AtCostVault(payable(deployed("AtCostVault", modules)));
        AtCost.Terms memory terms;
        (terms.phaseFee, terms.gasDeposit, terms.maxGasPrice) = (FEE, GAS_DEPOSIT, 200 gwei);
        (terms.window, terms.protocolRecipient) = (1 hours, named("treasury"));
        VaultStarts(address(vault)).setTerms(terms);
        machine.setFeeVault(address(vault));
        vault.setBudget{value: BALANCE}(BUDGET);
        timed = TimedSchedule(payable(_sponsored(schedules.create(everyHour(), limited(1 ether)))));
        onEvent = EventSchedule(payable(_sponsored(schedules.createForEvents(eachTransfer(), limited(1 ether)))));
        vm.warp(START + 1 hours);
    }

    receive() external payable {}

    function _sponsored(address account) private returns (address) {
        address[] memory spenders = new address[](1);
        spenders[0] = account;
        vault.sponsor(spenders);
        return account;
    }

    function _balance() private view returns (uint256) {
        return vault.creditOf(address(0), address(this));
    }

    function _start(TimedSchedule schedule) private returns (bytes32) {
        vm.prank(aggregator, aggregator);
        return schedule.start();
    }

    function _assertOwnerPaid(address account, bytes32 executionId) private view {
        vm.assertEq(machine.getExecution(executionId).initiator, account, "initiator");
        vm.assertEq(vault.escrowOf(executionId).payer, address(this), "payer");
        vm.assertTrue(aggregator.balance > 100_000 * PRICE, "reimbursed");
        vm.assertEq(_balance(), BALANCE - vault.escrowOf(executionId).amount - aggregator.balance, "balance");
        (,, uint256 spent,) = vault.accountOf(address(this));
        vm.assertEq(spent, aggregator.balance, "only the gas is spent");
    }

    function test_aTimedStartIsPaidFromTheOwnersBalance() external {
        _assertOwnerPaid(address(timed), _start(timed));
    }

    function test_aSponsoredScheduleKeepsItsDeposit() external {
        money.deal(address(timed), 1 ether);
        _assertOwnerPaid(address(timed), _start(timed));
        vm.assertEq(address(timed).balance, 1 ether, "deposit");
    }

    function test_aSkipCostsTheOwnerOnlyItsGas() external {
        TimedSchedule.Terms memory terms = everyHour();
        (terms.interval, terms.overlap) = (1, ScheduleAccount.Overlap.SKIP);
        TimedSchedule skipping = TimedSchedule(payable(_sponsored(schedules.create(terms, limited(1 ether)))));
        _start(skipping);
        (uint256 balance, uint256 paid) = (_balance(), aggregator.balance);
        vm.warp(block.timestamp + 1);
        vm.assertEq(_start(skipping), bytes32(0), "skipped");
        vm.assertTrue(aggregator.balance > paid, "reimbursed");
        vm.assertEq(balance - _balance(), aggregator.balance - paid, "cost");
    }

    function test_aTopUpResumesTheSchedule() external {
        vault.withdraw(address(0));
        vm.expectPartialRevert(AtCost.BalanceTooLow.selector);
        _start(timed);
        vault.deposit{value: BALANCE}();
        _assertOwnerPaid(address(timed), _start(timed));
    }

    function test_theOwnersBudgetAndTheSchedulesLimitBothApply() external {
        vault.setBudget(1);
        vm.expectPartialRevert(AtCost.BudgetSpent.selector);
        _start(timed);
        vault.setBudget(BUDGET);
        timed.setLimits(limited(1));
        vm.expectPartialRevert(ScheduleAccount.DailyLimitReached.selector);
        _start(timed);
    }

    /// @dev Starts events until the vault rejects one, and returns their number.
    function _flood() private returns (uint32 count) {
        for (;; ++count) {
            EventSchedule.Log memory log = transferOf(1, count);
            vm.prank(aggregator, aggregator);
            try onEvent.start(log) {}
            catch {
                return count;
            }
        }
    }

    function test_aQuietScheduleStartsAlthoughANoisyOneRunsAllThatTheBudgetAllows() external {
        vault.setBudget(0.05 ether);
        vm.assertTrue(_flood() > 1, "the noisy schedule has started");
        (,,, uint256 running) = vault.accountOf(address(this));
        vm.assertTrue(running <= 0.05 ether, "and stops at the budget");
        vm.assertTrue(_start(timed) != 0, "the quiet schedule starts");
    }

    function test_aQuietScheduleStartsFromTheOverdraftUntilItHasUsedItsShare() external {
        vault.setBudget(0.05 ether);
        _sponsored(address(this));
        vault.pay(address(this), stranger, 0.05 ether);
        uint256 count = _flood();
        (,, uint256 spent, uint256 running) = vault.accountOf(address(this));
        vm.assertTrue(count > 0 && aggregator.balance > count * 100_000 * PRICE, "started and reimbursed");
        vm.assertTrue(spent + running < 0.1 ether, "its share is a part of one budget");
        vm.assertTrue(_start(timed) != 0, "each schedule has its own share");
        vm.expectPartialRevert(AtCost.BudgetSpent.selector);
        vault.pay(address(this), stranger, 1);
    }

    function test_noScheduleStartsOnceTheOverdraftIsSpent() external {
        vault.setBudget(0.05 ether);
        _sponsored(address(this));
        vault.payGas(address(this), aggregator, type(uint64).max, 0);
        vm.expectPartialRevert(AtCost.BudgetSpent.selector);
        _start(timed);
    }

    function test_withoutSponsorshipTheDepositPays() external {
        vault.allow(address(timed), 0);
        vm.expectPartialRevert(ScheduleAccount.DepositTooSmall.selector);
        _start(timed);
        money.deal(address(timed), 1 ether);
        vm.assertEq(vault.escrowOf(_start(timed)).payer, address(timed), "payer");
        vm.assertEq(address(timed).balance, 1 ether - QUOTE - aggregator.balance, "deposit");
        vm.assertEq(_balance(), BALANCE, "balance");
    }

    function test_anotherAccountsSponsorshipPaysNothing() external {
        vm.prank(stranger);
        TimedSchedule foreign = TimedSchedule(payable(schedules.create(everyHour(), limited(1 ether))));
        _sponsored(address(foreign));
        vm.expectPartialRevert(ScheduleAccount.DepositTooSmall.selector);
        _start(foreign);
    }

    function test_anEarlierVaultIsPaidFromTheDeposit() external {
        charging(address(0), FEE);
        money.deal(address(timed), 1 ether);
        _start(timed);
        vm.assertEq(address(timed).balance, 1 ether - 2 * FEE - aggregator.balance, "deposit");
    }

    function test_anAggregatorsEventStartIsPaidFromTheOwnersBalance() external {
        vm.prank(aggregator, aggregator);
        _assertOwnerPaid(address(onEvent), onEvent.start(transferOf(1, 0)));
    }

    function test_aThirdPartyPaysForItsOwnEventStart() external {
        money.deal(stranger, QUOTE);
        vm.expectRevert(abi.encodeWithSelector(ScheduleAccount.FeeNotPaid.selector, QUOTE, 0));
        vm.prank(stranger, stranger);
        onEvent.start(transferOf(1, 0));
        vm.prank(stranger, stranger);
        bytes32 executionId = onEvent.start{value: QUOTE}(transferOf(1, 0));
        vm.assertEq(vault.escrowOf(executionId).payer, address(onEvent), "payer");
        vm.assertEq(stranger.balance, 0, "not reimbursed");
        vm.assertEq(_balance(), BALANCE, "balance");
    }

    function test_aRenewalIsPaidFromTheOwnersBalance() external {
        address deliveries = deployed("Deliveries", abi.encode(machine));
        Renewals renewals = Renewals(deployed("Renewals", abi.encode(machine, deliveries, schedules)));
        RenewalAccount account = RenewalAccount(payable(_sponsored(renewals.create(limited(1 ether)))));
        Types.PhaseDefinition memory phase = continuous("price", 1, 1);
        phase.metadata = abi.encode(1, 1, bytes("keep=latest median"));
        bytes32 original = machine.executeWorkflow{value: QUOTE / 2}(registered(one(phase)), "");
        vm.warp(block.timestamp + 1);
        scripted.setTableOf(AVS, phase.operatorSetId, uint32(block.timestamp), 0, STAKE);
        vm.prank(aggregator, aggregator);
        _assertOwnerPaid(address(account), account.renew(original));
    }

    function test_sponsoredSchedulesAreListedWithTheirOwnersBalance() external {
        schedules.create(everyHour(), limited(1 ether));
        (address[] memory found, uint256[] memory funds) = schedules.funded(1, 10, false);
        vm.assertTrue(found.length == 1 && found[0] == address(timed) && funds[0] == BALANCE, "funded");
        vm.assertEq(schedules.due(1, 10).length, 1, "due");
        (, funds) = schedules.forEvents();
        vm.assertEq(funds[0], BALANCE, "events");
        vault.withdraw(address(0));
        (found,) = schedules.funded(1, 10, false);
        vm.assertEq(found.length, 1, "an empty balance");
        vault.allow(address(timed), 0);
        (found,) = schedules.funded(1, 10, false);
        vm.assertEq(found.length, 0, "no sponsorship");
    }
}
