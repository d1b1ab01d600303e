// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {IFeeVaultErrors as Errors} from "../../src/interfaces/IFeeVault.sol";
import {IStreamMeter as Meter} from "../../src/interfaces/IStreamMeter.sol";
import {
    IWorkflowStateMachineErrors as MachineErrors,
    IWorkflowStateMachineTypes as Types
} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {AtCostVaults} from "../support/AtCostVaults.sol";

/// @notice A payer pays only for certified ticks (G21), and operators are paid for all of those.
contract AtCostTicksTest is AtCostVaults {
    function setUp() public {
        setUpAtCost();
    }

    function test_aStreamsResultChargesTheDueTicksAndReturnsTheRest() external solvent {
        bytes32 id = fromBalance(watch);
        vm.assertEq(lockOf(id), FEE + ALL_TICKS * TICK + GAS_LOCK, "every tick is locked");
        skip(295);
        uint256 gas = resultBy(listed[0], id, 0);
        vm.assertEq(pooledFees(), FEE + 30 * TICK, "30 ticks were due");
        vm.assertEq(balanceOf(payer), BALANCE - FEE - 30 * TICK - gas - MARGIN, "the rest returns at once");
        vm.assertEq(recounts.refundDueAt(id), 0, "no further call is needed");
    }

    function test_aResultAtTheDeadlineChargesNoMoreThanWasLocked() external solvent {
        bytes32 id = fromBalance(watch);
        skip(TIMEOUT);
        resultBy(listed[0], id, 0);
        vm.assertEq(pooledFees(), FEE + ALL_TICKS * TICK, "all ticks");
    }

    function test_aCancelledStreamPaysItsCertifiedTicksAndIsRefunded() external solvent {
        Meter.StreamId memory id = _cancelledAfter(295);
        vm.assertEq(running(), 0, "the execution no longer counts as running");
        vm.assertEq(recounts.refundDueAt(id.executionId), block.timestamp + WINDOW, "held for the window");
        uint256 gas = recountBy(listed[0], id, 30, 28);
        vm.assertEq(pooledFees(), 28 * TICK, "certified ticks, and no phase fee");
        vm.assertTrue(gas > 0, "the recount is reimbursed");
        uint256 all = gas + _refundBy(listed[0], id);
        vm.assertTrue(all > gas, "the refund is reimbursed");
        vm.assertEq(balanceOf(payer), BALANCE - 28 * TICK - all, "balance");
        vm.assertEq(spentToday(), 28 * TICK + all, "spending");
    }

    function test_anInitiatorThatSentEtherGetsItsRefundAsEther() external solvent {
        Meter.StreamId memory id = Meter.StreamId(withEther(watch), 0, 1);
        skip(95);
        cancel(id.executionId);
        vm.assertEq(recountBy(operatorAt(0), id, 10, 10), 0, "anyone may raise the charge, at its own expense");
        vm.assertEq(_refundBy(operatorAt(0), id), 0, "anyone may refund, at its own expense");
        vm.assertEq(caller.balance, FEE + 50 * TICK + GAS_DEPOSIT, "all but ten ticks");
    }

    function test_ticksLongAfterACancellationAreNotCharged() external solvent {
        Meter.StreamId memory id = _cancelledAfter(95);
        skip(200);
        recountBy(listed[0], id, 30, 30);
        vm.assertEq(pooledFees(), (10 + NOTICE / INTERVAL) * TICK, "until the notice ended");
    }

    function test_aRecountReturnsRebatedFeesToTheRebate() external solvent {
        (uint256 rebate, uint256 balance) = (_earnRebate(), balanceOf(payer));
        vm.assertTrue(rebate > FEE + 30 * TICK, "the rebate pays all fees");
        Meter.StreamId memory id = _resultAfterThirtyTicks();
        uint256 spent = spentToday();
        recountBy(listed[0], id, 0, 0);
        vm.assertEq(spentToday(), spent, "the budget had not paid those fees");
        recounts.refund(_afterWindow(id));
        vm.assertEq(balanceOf(payer), balance - spent, "the payer gets nothing");
        vm.assertEq(_rebate(), rebate - FEE, "the rebate has paid only the phase");
    }

    function test_aRecountReturnsToThePayerWhatThePayerPaid() external solvent {
        uint256 rebate = _earnRebate();
        for (; rebate > FEE + 10 * TICK; rebate = _rebate()) {
            resultBy(caller, fromBalance(action), 0);
        }
        uint256 balance = balanceOf(payer);
        Meter.StreamId memory id = _resultAfterThirtyTicks();
        vm.assertEq(balanceOf(payer), balance - (FEE + 30 * TICK - rebate), "the rebate pays a part");
        recountBy(listed[0], id, 30, 20);
        recounts.refund(_afterWindow(id));
        vm.assertEq(balanceOf(payer), balance - (FEE + 20 * TICK - rebate), "as if 20 ticks had been charged");
        vm.assertEq(_rebate(), 0, "the rebate is used up");
    }

    function test_aFalseRecountAndItsCorrectionLeaveTheRebateAndThePayerAsTheyWere() external solvent {
        (uint256 rebate, uint256 balance) = (_earnRebate(), balanceOf(payer));
        Meter.StreamId memory id = _resultAfterThirtyTicks();
        recountBy(listed[1], id, 0, 0);
        recountBy(caller, id, 30, 30);
        recounts.refund(_afterWindow(id));
        vm.assertEq(balanceOf(payer), balance, "balance");
        vm.assertEq(_rebate(), rebate - FEE - 30 * TICK, "rebate");
    }

    function test_aCancellationAfterARecountOfRebatedFeesReturnsOnlyTheLock() external solvent {
        uint256 rebate = _earnRebate();
        Types.PhaseDefinition[] memory phases = two();
        phases[0] = stream(INTERVAL);
        Meter.StreamId memory id = Meter.StreamId(withEther(registered(phases)), 0, 1);
        uint256 locked = lockOf(id.executionId);
        skip(295);
        resultBy(operatorAt(0), id.executionId, 0);
        recountBy(listed[0], id, 0, 0);
        cancel(id.executionId);
        recounts.refund(_afterWindow(id));
        vm.assertEq(caller.balance, locked, "the lock");
        vm.assertEq(_rebate(), rebate - FEE, "rebate");
    }

    function test_theRebateThatARecountTakesBackPaysForTheRecount() external solvent {
        (uint256 rebate, uint256 balance) = (_earnRebate(), balanceOf(payer));
        Meter.StreamId memory id = _resultAfterThirtyTicks();
        setGas(BASE_FEE, GAS_PRICE);
        uint256 before = listed[0].balance;
        recountBy(listed[0], id, 0, 0);
        _refundBy(listed[0], id);
        vm.assertTrue(listed[0].balance > before && balanceOf(payer) == balance, "the aggregator is reimbursed");
        vm.assertEq(_rebate(), rebate - FEE - (listed[0].balance - before), "rebate");
    }

    function test_aRefundIsDueOnceAndOnlyAfterTheWindow() external solvent {
        bytes32 id = fromBalance(watch);
        vm.expectRevert(abi.encodeWithSelector(AtCost.RefundNotDue.selector, 0));
        recounts.refund(id);
        cancel(id);
        skip(WINDOW - 1);
        vm.expectRevert(abi.encodeWithSelector(AtCost.RefundNotDue.selector, block.timestamp + 1));
        recounts.refund(id);
        skip(1);
        recounts.refund(id);
        vm.assertEq(balanceOf(payer), BALANCE, "a stream without certified ticks is free");
        vm.expectRevert(abi.encodeWithSelector(AtCost.RefundNotDue.selector, 0));
        recounts.refund(id);
        _expectRejected(listed[0], Meter.StreamId(id, 0, 1), 2, AtCost.NothingToRecount.selector);
    }

    function test_aTimedOutStreamPaysItsCertifiedTicks() external solvent {
        Meter.StreamId memory id = Meter.StreamId(fromBalance(watch), 0, 1);
        skip(TIMEOUT + 1);
        sendAs(listed[0]);
        recounts.timeOut(id.executionId, 0);
        recountBy(listed[0], id, 20, 20);
        _refundBy(listed[0], id);
        vm.assertEq(pooledFees(), 20 * TICK, "until the outage");
        vm.assertEq(balanceOf(payer), BALANCE - 20 * TICK - listed[0].balance, "ticks and gas");
    }

    function test_aTrailingOutageIsRefundedAfterTheResult() external solvent {
        Meter.StreamId memory id = _completedAfter(595);
        (uint256 balance, uint256 spent) = (balanceOf(payer), spentToday());
        vm.assertEq(recountBy(listed[1], id, 20, 20), 0, "the recounter waits for the refund");
        vm.assertEq(pooledFees(), FEE + 20 * TICK, "certified ticks");
        vm.assertEq(spentToday(), spent - 40 * TICK, "the budget is freed");
        _refundBy(caller, id);
        vm.assertTrue(listed[1].balance > 0, "the recounter is reimbursed");
        vm.assertEq(balanceOf(payer), balance + 40 * TICK - listed[1].balance, "the payer gets the rest");
    }

    function test_aRecountNeverCostsThePayerMoreThanItReturns() external solvent {
        Meter.StreamId memory id = _completedAfter(595);
        uint256 balance = balanceOf(payer);
        recountBy(listed[1], id, 60, 59);
        _refundBy(listed[1], id);
        vm.assertEq(listed[1].balance, TICK, "at most the refund");
        vm.assertEq(balanceOf(payer), balance, "no loss");
    }

    function test_aRaiseThatMovesLessThanItsGasIsNotReimbursed() external solvent {
        vm.assertEq(recountBy(listed[0], _cancelledAfter(95), 1, 1), 0, "one tick is not worth it");
        vm.assertEq(pooledFees(), TICK, "it is charged all the same");
    }

    function test_anAggregatorIsReimbursedForOneRecountOfAStream() external solvent {
        Meter.StreamId memory id = _cancelledAfter(595);
        vm.assertTrue(recountBy(listed[0], id, 20, 20) > 0, "first");
        vm.assertEq(recountBy(listed[0], id, 40, 40), 0, "second");
        vm.assertEq(pooledFees(), 40 * TICK, "the highest count wins");
    }

    function test_aRestartedCountIsAddedUp() external solvent {
        Meter.StreamId memory id = _completedAfter(595);
        _recountTwo(id, tickOf(id, 30, 30), tickOf(id, 45, 10));
        vm.assertEq(pooledFees(), FEE + 40 * TICK, "30 before the restart and 10 after");
    }

    function test_aLaggingCountIsNotCountedTwice() external solvent {
        Meter.StreamId memory id = _completedAfter(595);
        _recountTwo(id, tickOf(id, 30, 30), tickOf(id, 45, 29));
        vm.assertEq(pooledFees(), FEE + 30 * TICK, "the higher count");
    }

    function test_aCountAboveItsTickNumberIsCapped() external solvent {
        recountBy(listed[0], _cancelledAfter(595), 10, 50);
        vm.assertEq(pooledFees(), 10 * TICK, "ten ticks");
    }

    function test_aFalseRecountIsCorrectedAndNotReimbursed() external solvent {
        Meter.StreamId memory id = _completedAfter(595);
        skip(WINDOW - 1);
        recountBy(listed[1], id, 0, 0);
        vm.assertEq(pooledFees(), FEE, "all ticks are taken back");
        skip(WINDOW - 1);
        vm.assertTrue(recountBy(listed[0], id, 60, 60) > 0, "the correction is reimbursed");
        _expectRejected(listed[0], id, 0, AtCost.NothingToRecount.selector);
        _expectRejected(listed[1], id, 0, AtCost.NothingToRecount.selector);
        _refundBy(caller, id);
        vm.assertEq(pooledFees(), FEE + 60 * TICK, "the operators have their pay");
        vm.assertEq(listed[1].balance, 0, "the false recount earned nothing");
    }

    function test_onlyAnAggregatorLowersAChargeAndOnlyWithinTheWindow() external solvent {
        Meter.StreamId memory id = _completedAfter(595);
        _expectRejected(payer, id, 20, AtCost.NotAnAggregator.selector);
        _expectRejected(listed[0], id, 60, AtCost.NothingToRecount.selector);
        skip(WINDOW);
        _expectRejected(listed[0], id, 20, AtCost.NothingToRecount.selector);
    }

    function test_aChargeIsLoweredOnlyWhileTheTableCanStillProveACorrection() external solvent {
        table.configureOperatorSet(five, 595 + WINDOW);
        Meter.StreamId memory late = Meter.StreamId(fromBalance(watch), 0, 1);
        Meter.StreamId memory id = _completedAfter(595);
        resultBy(listed[0], late.executionId, 0);
        skip(WINDOW / 2 - 1);
        recountBy(listed[1], id, 0, 0);
        skip(1);
        _expectRejected(listed[1], late, 0, AtCost.NothingToRecount.selector);
        skip(WINDOW / 2);
        recountBy(listed[0], id, 60, 60);
        vm.assertEq(pooledFees(), 2 * (FEE + 60 * TICK), "the operators have their pay");
    }

    function test_onlyAnEndedAttemptOfAStreamCanBeRecounted() external {
        bytes32 id = fromBalance(watch);
        skip(TIMEOUT);
        _expectRejected(listed[0], Meter.StreamId(id, 0, 1), 5, AtCost.StreamNotOver.selector);
        cancel(id);
        _expectRejected(listed[0], Meter.StreamId(id, 0, 0), 5, AtCost.StreamNotOver.selector);
        _expectRejected(listed[0], Meter.StreamId(id, 0, 2), 5, AtCost.StreamNotOver.selector);
        id = fromBalance(action);
        cancel(id);
        _expectRejected(listed[0], Meter.StreamId(id, 0, 1), 5, AtCost.StreamNotOver.selector);
        machine.setFeeVault(address(0));
        id = machine.executeWorkflow(watch, "");
        _expectRejected(listed[0], Meter.StreamId(id, 0, 1), 5, Errors.UnknownEscrow.selector);
    }

    function test_ticksMustBeCertifiedForThisStreamAndInOrder() external {
        Meter.StreamId memory id = _cancelledAfter(595);
        Meter.SignedTick[] memory ticks = lastTick(_cancelledAfter(0), 5, 5);
        vm.expectPartialRevert(Meter.TickNotCertified.selector);
        recounts.recount(id, ticks);
        ticks[0] = signedTick(id, 5, ticks[0].value, 3);
        vm.expectPartialRevert(MachineErrors.ThresholdNotMet.selector);
        recounts.recount(id, ticks);
        vm.expectRevert(AtCost.TicksOutOfOrder.selector);
        recounts.recount(id, new Meter.SignedTick[](9));
        ticks = new Meter.SignedTick[](2);
        ticks[0] = ticks[1] = tickOf(id, 5, 5);
        vm.expectRevert(AtCost.TicksOutOfOrder.selector);
        recounts.recount(id, ticks);
    }

    function test_eachAttemptOfARetriedStreamPaysTheTableThatSignedIt() external solvent {
        Types.PhaseOptions[] memory options = new Types.PhaseOptions[](1);
        options[0].maxAttempts = 2;
        bytes32 id =
            fromBalance(machine.registerWorkflowWithOptions("r", one(stream(INTERVAL)), options, 0, new address[](0)));
        vm.assertEq(lockOf(id), FEE + 2 * ALL_TICKS * TICK + GAS_LOCK, "both attempts are locked");
        Meter.StreamId memory first = Meter.StreamId(id, 0, 1);
        Meter.SignedTick[] memory ticks = lastTick(first, 25, 25);
        skip(TIMEOUT + 1);
        table.publishTable(five);
        tables.push(AtCost.Table(AVS, 1, uint32(block.timestamp), Types.CurveType.BN254));
        recounts.timeOut(id, 0);
        skip(95);
        uint256 gas = resultBy(listed[0], id, 0);
        recounts.recount(first, ticks);
        _refundBy(caller, first);
        (AtCost.Pool memory later,,,) = payouts.earningsOf(tables[1]);
        vm.assertEq(pooledFees(), 25 * TICK, "the first attempt");
        vm.assertEq(totalOf(later), FEE + 10 * TICK + MARGIN, "the second attempt");
        vm.assertEq(balanceOf(payer), BALANCE - FEE - 35 * TICK - gas - MARGIN, "the payer");
    }

    function test_eachStreamOfAWorkflowHasItsOwnPriceAndCount() external solvent {
        Types.PhaseDefinition[] memory phases = new Types.PhaseDefinition[](3);
        (phases[0], phases[1], phases[2]) = (stream(INTERVAL), stream(100), after_(stream(INTERVAL), 1));
        (phases[1].name, phases[2].name) = ("slow", "never");
        bytes32 id = fromBalance(registered(phases));
        skip(295);
        resultBy(listed[0], id, 0);
        recountBy(listed[0], Meter.StreamId(id, 0, 1), 30, 10);
        vm.assertEq(recounts.refundDueAt(id), 0, "no refund while the execution runs");
        skip(200);
        cancel(id);
        recountBy(listed[0], Meter.StreamId(id, 1, 1), 5, 4);
        _expectRejected(listed[0], Meter.StreamId(id, 2, 1), 0, AtCost.StreamNotOver.selector);
        _refundBy(caller, Meter.StreamId(id, 0, 1));
        uint256 charged = FEE + 10 * TICK + 4 * 150_000 gwei;
        vm.assertEq(pooledFees(), charged, "fees");
        vm.assertEq(balanceOf(payer), BALANCE - charged - MARGIN - listed[0].balance, "the payer");
    }

    function test_aKeepersStreamAndActionNeedNoFurtherCall() external solvent {
        Types.PhaseDefinition[] memory phases = two();
        phases[0] = stream(INTERVAL);
        bytes32 id = fromBalance(registered(phases));
        skip(95);
        uint256 gas = resultBy(listed[0], id, 0);
        skip(50);
        gas += resultBy(listed[0], id, 1);
        vm.assertEq(balanceOf(payer), BALANCE - 2 * (FEE + MARGIN) - 10 * TICK - gas, "the payer");
        vm.assertEq(recounts.chargeOf(Meter.StreamId(id, 0, 1)).ticks, 10, "until the stream's own result");
    }

    function test_ticksOfEarlierDaysDoNotCountAgainstTodaysBudget() external solvent {
        vm.warp(nextMidnight() - 400);
        Meter.StreamId memory cancelled = Meter.StreamId(fromBalance(watch), 0, 1);
        bytes32 id = fromBalance(watch);
        skip(595);
        uint256 spent = resultBy(listed[0], id, 0) + FEE + MARGIN + 20 * TICK;
        vm.assertEq(spentToday(), spent, "a result");
        cancel(cancelled.executionId);
        recountBy(caller, cancelled, 55, 55);
        vm.assertEq(spentToday(), spent + 15 * TICK, "a raise");
        recountBy(listed[0], Meter.StreamId(id, 0, 1), 0, 0);
        vm.assertEq(spentToday(), spent - 5 * TICK, "a lowering frees only today's ticks");
    }

    function test_aPayoutWaitsUntilNoStreamCanBeRecounted() external solvent {
        resultBy(listed[0], fromBalance(action), 0);
        skip(7 days);
        _completedAfter(95);
        uint256 dueAt = (block.timestamp + WINDOW + 1 hours - 1) / 1 hours * 1 hours;
        AtCost.Page memory page = pageOf(tables[0]);
        vm.warp(dueAt - 1);
        sendAs(listed[0]);
        vm.expectRevert(abi.encodeWithSelector(AtCost.PayoutNotDue.selector, dueAt));
        payouts.payOut(tables[0], page);
        vm.warp(dueAt);
        payOutBy(listed[0], tables[0], page);
        vm.assertEq(totalOf(openPool()), 0, "paid");
    }

    function test_sealedEarningsCanBeRecountedAndArePaidWhileLaterStreamsEnd() external solvent {
        resultBy(listed[0], fromBalance(action), 0);
        skip(7 days);
        Meter.StreamId memory id = _completedAfter(595);
        sendAs(listed[0]);
        payouts.seal(tables[0]);
        recountBy(listed[0], id, 20, 20);
        vm.assertEq(lockOf(id.executionId), 40 * TICK, "taken from the sealed earnings");
        skip(2 hours);
        id = _completedAfter(95);
        payOutBy(listed[0], tables[0], pageOf(tables[0]));
        vm.assertTrue(operatorAt(0).balance > 0, "paid");
        recountBy(listed[0], id, 0, 0);
        vm.assertEq(lockOf(id.executionId), 10 * TICK, "the later stream's fees were not paid out");
    }

    function _cancelledAfter(uint256 duration) private returns (Meter.StreamId memory id) {
        id = Meter.StreamId(fromBalance(watch), 0, 1);
        skip(duration);
        cancel(id.executionId);
    }

    function _completedAfter(uint256 duration) private returns (Meter.StreamId memory id) {
        id = Meter.StreamId(fromBalance(watch), 0, 1);
        skip(duration);
        resultBy(listed[0], id.executionId, 0);
    }

    function _refundBy(address sender, Meter.StreamId memory id) private returns (uint256 paid) {
        vm.warp(recounts.refundDueAt(id.executionId));
        paid = sender.balance;
        sendAs(sender);
        recounts.refund(id.executionId);
        vm.assertEq(lockOf(id.executionId), 0, "nothing stays locked");
        paid = sender.balance - paid;
    }

    function _recountTwo(Meter.StreamId memory id, Meter.SignedTick memory first, Meter.SignedTick memory second)
        private
    {
        Meter.SignedTick[] memory ticks = new Meter.SignedTick[](2);
        (ticks[0], ticks[1]) = (first, second);
        sendAs(listed[0]);
        recounts.recount(id, ticks);
    }

    function _expectRejected(address sender, Meter.StreamId memory id, uint32 count, bytes4 error_) private {
        Meter.SignedTick[] memory ticks = lastTick(id, count, count);
        sendAs(sender);
        vm.expectPartialRevert(error_);
        recounts.recount(id, ticks);
    }

    /// @dev Forfeits all operators' shares of two streams. Gas is free afterwards, so that amounts are exact.
    function _earnRebate() private returns (uint256) {
        setGas(0, 0);
        bytes32[2] memory ids = [fromBalance(watch), fromBalance(watch)];
        skip(TIMEOUT);
        resultBy(caller, ids[0], 0);
        resultBy(caller, ids[1], 0);
        skip(8 days);
        AtCost.Page memory page = pageOf(tables[0]);
        page.missedBps = new uint16[](MEMBERS);
        for (uint256 i = 0; i < MEMBERS; ++i) {
            page.missedBps[i] = 10_000;
        }
        AtCost.AbsenceReport memory report = payOutBy(listed[0], tables[0], page);
        skip(3 days);
        payouts.forfeit(report);
        return _rebate();
    }

    function _rebate() private view returns (uint256 amount) {
        (, amount) = payouts.sharedFunds();
    }

    function _resultAfterThirtyTicks() private returns (Meter.StreamId memory id) {
        id = Meter.StreamId(fromBalance(watch), 0, 1);
        skip(295);
        resultBy(caller, id.executionId, 0);
    }

    function _afterWindow(Meter.StreamId memory id) private returns (bytes32) {
        skip(WINDOW);
        return id.executionId;
    }
}
