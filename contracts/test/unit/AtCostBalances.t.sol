// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {IFeeVaultErrors as Errors} from "../../src/interfaces/IFeeVault.sol";
import {
    IWorkflowStateMachineErrors as MachineErrors,
    IWorkflowStateMachineTypes as Types
} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {AtCostVaults} from "../support/AtCostVaults.sol";
import {RefusingReceiver} from "../support/Receivers.sol";

/// @notice One balance pays for starts and gas, and only money that is spent counts against its budget.
/// @dev The test contract is the sponsored spender.
contract AtCostBalancesTest is AtCostVaults {
    /// @dev What the balance, and today's budget, must cover for a start of one phase.
    uint256 private constant START_NEEDS = FEE + GAS_LOCK + 750_000 * 1.1 gwei;
    uint256 private constant BUDGET_NEEDS = 1_750_000 * 1.1 gwei;

    receive() external payable {}

    function setUp() public {
        setUpAtCost();
    }

    // ── Starts and results ───────────────────────────────────────────────────────────────────────────

    function test_aStartLocksWithoutSpendingAndItsResultCostsFeeGasAndMargin() external solvent {
        uint256 predicted = starts.checkStart(payer, action, payer, "", 1, BASE_FEE);
        bytes32 id = fromBalance(action);
        vm.assertEq(predicted, FEE + GAS_LOCK, "checkStart");
        vm.assertEq(balanceOf(payer), BALANCE - predicted, "locked");
        vm.assertEq(spentToday(), 0, "a lock is not spending");
        vm.assertEq(atCost.escrowOf(id).remaining, 1, "one phase to go");
        uint256 gas = resultBy(listed[0], id, 0);
        vm.assertTrue(gas > 200_000 * GAS_PRICE && gas < 500_000 * GAS_PRICE, "the sender gets a result's gas");
        vm.assertEq(spentToday(), FEE + gas + MARGIN, "spent");
        vm.assertEq(balanceOf(payer), BALANCE - spentToday(), "the rest has returned");
        vm.assertEq(running() + atCost.escrowOf(id).remaining, 0, "nothing runs");
        vm.assertEq(openPool().operators, FEE * 75 / 100, "operators");
        vm.assertEq(openPool().aggregators, FEE * 15 / 100 + MARGIN, "aggregators");
        vm.assertEq(openPool().protocol, FEE / 10, "AVS");
    }

    function test_aStartThatSendsEtherGetsTheUnusedPartBack() external solvent {
        bytes32 id = withEther(action);
        vm.assertEq(atCost.escrowOf(id).payer, caller, "payer");
        uint256 gas = resultBy(listed[0], id, 0);
        vm.assertEq(caller.balance, GAS_DEPOSIT - gas - MARGIN, "sent at once");
    }

    function test_aStartWithoutABudgetMustSendTheQuote() external {
        money.deal(caller, 1 ether);
        uint256[2] memory sent = [0, FEE + GAS_DEPOSIT - 1];
        for (uint256 i = 0; i < sent.length; ++i) {
            sendAs(caller);
            vm.expectRevert(abi.encodeWithSelector(Errors.FeeNotPaid.selector, FEE + GAS_DEPOSIT, sent[i]));
            machine.executeWorkflow{value: sent[i]}(action, "");
        }
    }

    function test_etherBeyondTheLargestGasLockIsCredited() external solvent {
        money.deal(caller, 100 ether);
        sendAs(caller);
        executions.push(machine.executeWorkflow{value: 100 ether}(action, ""));
        vm.assertEq(balanceOf(caller), 100 ether - FEE - type(uint64).max, "credit");
    }

    function test_theQuoteDependsOnNeitherBaseFeeNorRegistration() external {
        setGas(0, 0);
        (, uint256 total) = starts.quote(watch, caller, "", 1);
        vm.assertEq(total, FEE + ALL_TICKS * TICK + GAS_DEPOSIT, "a stream");
        (, total) = starts.quote("not registered", caller, "", 3);
        vm.assertEq(total, 3 * (FEE + GAS_DEPOSIT), "an unknown workflow");
        vm.expectRevert(Errors.NoPhases.selector);
        starts.quote(action, caller, "", 0);
    }

    function test_aSenderThatIsNoAggregatorGetsNoGas() external solvent {
        vm.assertEq(resultBy(caller, fromBalance(action), 0), 0, "gas");
        vm.assertEq(spentToday(), FEE, "no margin either");
    }

    function test_aSenderWithCodeIsCredited() external solvent {
        vm.etch(listed[0], type(RefusingReceiver).runtimeCode);
        resultBy(listed[0], fromBalance(action), 0);
        vm.assertEq(balanceOf(listed[0]), spentToday() - FEE - MARGIN, "credit");
    }

    function test_aSendersTipAndGasPriceAreCapped() external solvent {
        resultBy(listed[0], fromBalance(action), 0);
        setGas(BASE_FEE, 50 gwei);
        vm.assertTrue(resultBy(listed[0], fromBalance(action), 0) < 400_000 * 2 * BASE_FEE, "twice the base fee");
        bytes32 id = fromBalance(action);
        setGas(1_000 gwei, 1_000 gwei);
        _setBudget(1 ether);
        vm.assertTrue(resultBy(listed[0], id, 0) < 400_000 * 200 gwei, "the highest price of the terms");
    }

    function test_aTimeoutReimbursesOnlyAnAggregatorAndReturnsTheRest() external solvent {
        (bytes32 first, bytes32 second) = (fromBalance(action), fromBalance(action));
        vm.expectPartialRevert(MachineErrors.DeadlineNotPassed.selector);
        recounts.timeOut(first, 0);
        vm.expectPartialRevert(Errors.UnknownEscrow.selector);
        recounts.timeOut("unknown", 0);
        skip(TIMEOUT + 1);
        sendAs(caller);
        recounts.timeOut(first, 0);
        vm.assertEq(spentToday() + lockOf(first), 0, "a third party");
        sendAs(listed[0]);
        recounts.timeOut(second, 0);
        vm.assertTrue(listed[0].balance > 0, "an aggregator");
        vm.assertEq(balanceOf(payer), BALANCE - listed[0].balance, "no fee is charged");
    }

    // ── Budgets ──────────────────────────────────────────────────────────────────────────────────────

    function test_cancelledStartsDoNotUseUpTheBudget() external solvent {
        _setBudget(2 * FEE);
        for (uint256 i = 0; i < 5; ++i) {
            cancel(fromBalance(action));
        }
        vm.assertEq(balanceOf(payer), BALANCE, "balance");
    }

    function test_aSpentBudgetStopsStartsUntilItIsRaisedOrTheDayEnds() external solvent {
        resultBy(listed[0], fromBalance(action), 0);
        _setBudget(spentToday() + BUDGET_NEEDS - 1);
        _expectNoStart(abi.encodeWithSelector(AtCost.BudgetSpent.selector, BUDGET_NEEDS, BUDGET_NEEDS - 1));
        _setBudget(spentToday() + BUDGET_NEEDS);
        resultBy(listed[0], fromBalance(action), 0);
        sendAs(payer);
        vm.expectPartialRevert(AtCost.BudgetSpent.selector);
        machine.executeWorkflow(action, "");
        vm.warp(nextMidnight());
        fromBalance(action);
    }

    function test_aTopUpResumesStartsAtOnce() external solvent {
        sendAs(payer);
        atCost.withdraw(ETHER);
        money.deal(address(this), START_NEEDS);
        atCost.depositTo{value: START_NEEDS - 1}(payer);
        _expectNoStart(abi.encodeWithSelector(AtCost.BalanceTooLow.selector, START_NEEDS, START_NEEDS - 1));
        atCost.depositTo{value: 1}(payer);
        fromBalance(action);
    }

    function test_theBudgetBoundsWhatRunsAtOnce() external solvent {
        _setBudget(2 * (FEE + GAS_LOCK));
        bytes32 id = fromBalance(action);
        fromBalance(action);
        uint256 each = FEE + GAS_LOCK;
        _expectNoStart(abi.encodeWithSelector(AtCost.TooManyRunning.selector, 2 * each, 3 * each));
        cancel(id);
        fromBalance(action);
    }

    function test_aLongStreamNeedsABudgetForOneDayOfTicks() external solvent {
        Types.PhaseDefinition memory phase = stream(1 hours);
        phase.timeout = 2 days;
        bytes32 workflow = registered(one(phase));
        uint256 aDay = FEE + 24 * (50_000 gwei + 1 hours * 1_000 gwei);
        _setBudget(aDay - 1);
        vm.expectRevert(abi.encodeWithSelector(AtCost.TooManyRunning.selector, aDay - 1, aDay));
        starts.checkStart(payer, workflow, payer, "", 1, BASE_FEE);
        _setBudget(aDay);
        fromBalance(workflow);
    }

    function test_aRunningExecutionIsPaidForAfterBudgetAndBalanceAreGone() external solvent {
        bytes32 id = fromBalance(action);
        _setBudget(0);
        sendAs(payer);
        atCost.withdraw(ETHER);
        vm.assertTrue(resultBy(listed[0], id, 0) > 200_000 * GAS_PRICE, "gas");
        vm.assertEq(totalOf(openPool()), FEE + MARGIN, "fee and margin");
    }

    function test_aGasSpikeIsPaidFromTheBalanceWithinThreeBudgets() external solvent {
        bytes32 id = fromBalance(action);
        (uint256 cover, uint256 maxGasPrice) = atCost.coverOf(id);
        vm.assertEq(cover, 3 * BUDGET - running(), "cover");
        vm.assertEq(maxGasPrice, 200 gwei, "highest price");
        setGas(100 gwei, 100 gwei);
        uint256 gas = resultBy(listed[0], id, 0);
        vm.assertTrue(gas > 200_000 * 100 gwei, "paid in full");
        vm.assertEq(spentToday(), FEE + gas + 200_000 * 100 gwei, "with the margin");
    }

    function test_gasAboveTheCoverFallsOnTheSenderAndNotOnTheOperators() external solvent {
        _setBudget(4 * FEE);
        bytes32[2] memory ids = [fromBalance(action), withEther(action)];
        setGas(100 gwei, 100 gwei);
        for (uint256 i = 0; i < ids.length; ++i) {
            (uint256 cover,) = atCost.coverOf(ids[i]);
            vm.assertEq(cover, i == 0 ? 12 * FEE - running() : GAS_DEPOSIT, "cover");
            vm.assertEq(resultBy(listed[0], ids[i], 0), cover, "the sender gets the cover");
        }
        vm.assertEq(totalOf(openPool()), 2 * FEE, "fees in full, and no margin");
    }

    // ── Spenders ─────────────────────────────────────────────────────────────────────────────────────

    function test_aSponsorPaysForOneStartAfterEachChargeTo() external solvent {
        vm.assertTrue(!atCost.chargeTo(payer), "not yet sponsored");
        _expectUnpaid(address(this));
        _sponsor();
        vm.assertTrue(atCost.sponsors(payer, address(this)) && atCost.chargeTo(payer), "sponsored");
        executions.push(machine.executeWorkflow(action, ""));
        vm.assertEq(atCost.escrowOf(executions[0]).payer, payer, "payer");
        _expectUnpaid(address(this));
        atCost.chargeTo(payer);
        _expectUnpaid(caller);
        resultBy(listed[0], executions[0], 0);
        vm.assertEq(balanceOf(payer), BALANCE - spentToday(), "the rest returns to the sponsor");
    }

    function test_aSponsoredStartThatSendsEtherPaysForItself() external solvent {
        _sponsor();
        atCost.chargeTo(payer);
        money.deal(address(this), FEE + GAS_DEPOSIT);
        executions.push(machine.executeWorkflow{value: FEE + GAS_DEPOSIT}(action, ""));
        machine.cancelExecution(executions[0]);
        vm.assertEq(balanceOf(payer), BALANCE, "the sponsor");
        vm.assertEq(balanceOf(address(this)), FEE + GAS_DEPOSIT, "a contract's refund is a credit");
    }

    function test_aSponsoredSpenderPaysWithinBudgetAndBalance() external solvent {
        _sponsor();
        atCost.pay(payer, caller, BUDGET - 1);
        vm.assertEq(caller.balance, BUDGET - 1, "sent");
        (uint256 perDay, uint256 available) = atCost.allowanceOf(payer, address(this));
        vm.assertTrue(perDay == BUDGET && available == 1, "allowance");
        vm.expectRevert(abi.encodeWithSelector(AtCost.BudgetSpent.selector, 2, 1));
        atCost.pay(payer, caller, 2);
        vm.expectRevert(abi.encodeWithSelector(AtCost.BalanceTooLow.selector, BALANCE, balanceOf(payer)));
        atCost.pay(payer, caller, BALANCE);
    }

    function test_anAllowanceReplacesTheSponsorshipAndIsLimitedByTheBudgetToo() external solvent {
        _sponsor();
        sendAs(payer);
        atCost.allow(address(this), 100);
        vm.assertTrue(!atCost.chargeTo(payer), "no longer sponsored");
        atCost.draw(payer, 60);
        vm.expectRevert(abi.encodeWithSelector(Errors.AllowanceExceeded.selector, 40, 41));
        atCost.draw(payer, 41);
        vm.warp(nextMidnight());
        _setBudget(70);
        vm.expectRevert(abi.encodeWithSelector(Errors.AllowanceExceeded.selector, 70, 100));
        atCost.draw(payer, 100);
        _setBudget(0);
        atCost.draw(payer, 100);
        vm.assertEq(BALANCE - balanceOf(payer), 160, "an account without a budget has only allowances");
    }

    function test_aDeliveryPaysItsSenderFourFifthsAndTheAggregatorsOne() external solvent {
        vm.assertEq(atCost.payGas(payer, caller, 100_000, 0), 0, "not sponsored");
        _sponsor();
        vm.assertEq(atCost.payGas(payer, payer, 100_000, 0), 0, "the payer itself");
        vm.prank(address(this), caller);
        uint256 paid = atCost.payGas(payer, caller, 1_000_000, 0);
        vm.assertTrue(paid > 800_000 * GAS_PRICE && paid < 830_000 * GAS_PRICE, "four fifths");
        vm.assertEq(spentToday(), caller.balance, "a third party's last fifth is not charged");
        vm.prank(address(this), caller);
        vm.assertTrue(atCost.payGas(payer, caller, 1_000_000, 0) < 30_000 * GAS_PRICE, "no gas is paid twice");
        resultBy(listed[0], fromBalance(action), 0);
        paid = atCost.payGas(payer, listed[0], 1_000_000, atCost.gasPaidBack());
        (uint256 shared,) = payouts.sharedFunds();
        vm.assertEq(shared, paid / 4, "an aggregator's last fifth goes to the group");
        atCost.payGas(payer, caller, type(uint256).max, atCost.gasPaidBack());
        vm.assertEq(spentToday(), BUDGET, "a third party is paid within the budget");
    }

    function test_onlyASponsoredPaymentToAListedAggregatorUsesTheOverdraft() external solvent {
        _sponsor();
        atCost.pay(payer, caller, BUDGET);
        vm.assertEq(atCost.payGas(payer, caller, 100_000, 0), 0, "a third party");
        vm.expectPartialRevert(AtCost.BudgetSpent.selector);
        atCost.pay(payer, listed[0], 1);
        vm.expectPartialRevert(Errors.AllowanceExceeded.selector);
        atCost.draw(payer, 1);
        vm.assertTrue(atCost.payGas(payer, listed[0], 100_000, 0) > 80_000 * GAS_PRICE, "an aggregator");
        sendAs(payer);
        atCost.allow(address(this), 1 ether);
        vm.assertEq(atCost.payGas(payer, listed[0], 100_000, atCost.gasPaidBack()), 0, "a limit of the owner's");
        _sponsor();
        atCost.payGas(payer, listed[0], type(uint256).max, atCost.gasPaidBack());
        vm.assertEq(spentToday(), atCost.MAX_BUDGETS_PER_DAY() * BUDGET, "three budgets in all");
        vm.warp(nextMidnight());
        _setBudget(0);
        vm.assertEq(atCost.payGas(payer, listed[0], 100_000, atCost.gasPaidBack()), 0, "no budget, no overdraft");
    }

    function test_aResultInAGasSpikeIsPaidAlthoughAnotherSpenderHasSpentTheBudget() external solvent {
        bytes32 id = fromBalance(action);
        _sponsor();
        atCost.pay(payer, caller, BUDGET);
        setGas(100 gwei, 100 gwei);
        vm.assertTrue(resultBy(listed[0], id, 0) > 200_000 * 100 gwei, "paid in full");
    }

    function test_eachProjectsPartIsRecordedOnceUnderAnyOfItsKeys() external solvent {
        (bytes32[] memory first, bytes32[] memory renamed) = (new bytes32[](1), new bytes32[](2));
        (first[0], renamed[0], renamed[1]) = ("a", "b", "a");
        bytes32[] memory second = new bytes32[](1);
        second[0] = "c";
        money.deal(address(this), 7);
        atCost.setPart{value: 7}(first, 3, 3);
        atCost.setPart(second, 5, 8);
        atCost.setPart(renamed, 4, 9);
        (uint256 own, uint256 total) = atCost.partOf(address(this), renamed);
        (uint256 balance, uint256 budget,,) = atCost.accountOf(address(this));
        vm.assertTrue(own == 4 && total == 9 && balance == 7 && budget == 9, "moved to the first key");
        (own,) = atCost.partOf(address(this), first);
        (, total) = atCost.partOf(payer, second);
        vm.assertEq(own + total, 0, "neither the old key nor another account has it");
    }

    function test_aWithdrawalTakesTheBalanceButNotTheLocks() external solvent {
        fromBalance(action);
        address refusing = address(new RefusingReceiver());
        sendAs(payer);
        vm.expectPartialRevert(Errors.EtherRefused.selector);
        atCost.withdrawTo(ETHER, refusing);
        sendAs(payer);
        vm.expectPartialRevert(Errors.NothingToWithdraw.selector);
        atCost.withdraw(refusing);
        sendAs(payer);
        atCost.withdrawTo(ETHER, caller);
        vm.assertEq(caller.balance, BALANCE - FEE - GAS_LOCK, "sent");
        sendAs(caller);
        atCost.deposit{value: 5}();
        vm.assertTrue(balanceOf(caller) == 5 && atCost.creditOf(refusing, caller) == 0, "only ether");
    }

    function test_etherThatNobodyCouldWithdrawIsRejected() external {
        address[2] memory lost = [address(0), address(atCost)];
        for (uint256 i = 0; i < lost.length; ++i) {
            vm.expectPartialRevert(Errors.InvalidRecipient.selector);
            atCost.depositTo(lost[i]);
            vm.expectPartialRevert(Errors.InvalidRecipient.selector);
            atCost.withdrawTo(ETHER, lost[i]);
        }
        money.deal(address(this), 1);
        (bool accepted,) = address(atCost).call{value: 1}("");
        vm.assertTrue(!accepted, "a plain transfer");
        (accepted,) = address(atCost).call{value: 1}(abi.encodeCall(starts.terms, ()));
        vm.assertTrue(!accepted, "ether with a module's function");
    }

    function _setBudget(uint256 perDay) private {
        sendAs(payer);
        atCost.setBudget(uint80(perDay));
    }

    function _sponsor() private {
        address[] memory spenders = new address[](1);
        spenders[0] = address(this);
        sendAs(payer);
        atCost.sponsor(spenders);
    }

    function _expectNoStart(bytes memory error_) private {
        vm.expectRevert(error_);
        starts.checkStart(payer, action, payer, "", 1, BASE_FEE);
        sendAs(payer);
        vm.expectRevert(error_);
        machine.executeWorkflow(action, "");
    }

    function _expectUnpaid(address initiator) private {
        sendAs(initiator);
        vm.expectPartialRevert(Errors.FeeNotPaid.selector);
        machine.executeWorkflow(action, "");
    }
}
