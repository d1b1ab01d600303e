// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAccessControl} from "@openzeppelin/contracts/access/IAccessControl.sol";

import {Schedules} from "../../src/Schedules.sol";
import {IBN254CertificateVerifierTypes as VerifierTypes} from "../../src/interfaces/IBN254CertificateVerifier.sol";
import {IFeeVaultErrors} from "../../src/interfaces/IFeeVault.sol";
import {IStreamFeeVault, IStreamMeter as Meter} from "../../src/interfaces/IStreamMeter.sol";
import {
    IWorkflowStateMachineErrors,
    IWorkflowStateMachineTypes as Types
} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {ScheduleAccount} from "../../src/schedules/ScheduleAccount.sol";
import {TimedSchedule} from "../../src/schedules/TimedSchedule.sol";
import {Coin} from "../support/Coins.sol";
import {MeteredStreams} from "../support/MeteredStreams.sol";

contract StreamMeterTest is MeteredStreams {
    /// @dev Six full periods and a short one, each with two calls, and the refund.
    uint256 private constant DEPOSIT = uint256(TIMEOUT) * PER_SECOND + 15 * uint256(ALLOWANCE);

    Meter.StreamId private id;
    Meter.Absence[] private nobody;

    function setUp() public {
        setUpMeter();
        id = executed(workflowId, payer);
    }

    function _settle(uint256 by, uint32 tick, uint32 count, Meter.Absence[] memory absences) private {
        Meter.SignedTick memory signed = tickOf(id, tick, count);
        uint32 first = meter.progressOf(id).lastTick + 1;
        vm.prank(listed[by], listed[by]);
        meter.settle(id, first, signed, absences);
    }

    function _refused(address by, Meter.SignedTick memory signed, bytes4 error_) private {
        Meter.Absence[] memory none;
        Meter.StreamId memory which = id;
        vm.expectPartialRevert(error_);
        vm.prank(by);
        meter.settle(which, 1, signed, none);
    }

    function _absent(uint16 index, uint32 ticks) private pure returns (Meter.Absence[] memory absences) {
        absences = new Meter.Absence[](1);
        absences[0] = Meter.Absence(index, ticks);
    }

    function _cancel() private {
        vm.prank(payer);
        machine.cancelExecution(id.executionId);
    }

    function _closed() private returns (uint256) {
        vm.warp(block.timestamp + WINDOW);
        return meter.close(id.executionId);
    }

    function test_theDepositCoversTheDurationOfEveryAttemptAndTheGas() external {
        vm.assertEq(depositOf(id.executionId), DEPOSIT, "one attempt");
        vm.assertEq(vault.totalEscrow(ETHER), PHASE_FEE, "a deposit does not look like load");
        Types.PhaseOptions[] memory options = new Types.PhaseOptions[](1);
        options[0].maxAttempts = 2;
        bytes32 twice = machine.registerWorkflowWithOptions("twice", one(stream(250)), options, 0, new address[](0));
        vm.assertEq(meter.quote(twice, ETHER), 1_500 * uint256(PER_SECOND) + 35 * uint256(ALLOWANCE), "two of 750 s");
    }

    function test_aSlowStreamPaysByTheTick() external {
        meter.setRateWithTickFee(ETHER, Meter.Rate(0, 0, PERIOD, WINDOW), PER_SECOND);
        bytes32 slow = registered(one(stream(60)));
        vm.assertEq(meter.quote(workflowId, ETHER), 60 * meter.quote(slow, ETHER), "a sixtieth");
        id = executed(slow, payer);
        vm.warp(START + 299);
        _cancel();
        _settle(0, 500, 500, nobody);
        vm.assertEq(meter.progressOf(id).ticks, 5, "only the ticks that were due");
        vm.assertEq(_closed(), 5 * uint256(PER_SECOND), "refund");
        for (uint16 i = 0; i < MEMBERS; ++i) {
            (uint256 earned,) = claimed(id, i);
            vm.assertEq(earned, shareOf(i, 5), "by stake");
        }
        vm.assertEq(depositOf(id.executionId), 0, "nothing is left");
    }

    function test_aSlowStreamsPeriodLastsUntilItCostsAsMuch() external {
        // A full period costs 100 · 10, and a tick costs 9 + 3.
        meter.setRateWithTickFee(ETHER, Meter.Rate(1, 1, PERIOD, WINDOW), 9);
        id = executed(registered(one(stream(3))), payer);
        vm.assertEq(depositOf(id.executionId), 200 * 12 + 7, "two full periods, a short one and the refund");
        vm.warp(START + 300);
        _refused(listed[0], tickOf(id, 83, 83), Meter.PeriodTooShort.selector);
        _settle(0, 84, 84, nobody);
    }

    function test_aRunningStreamKeepsItsTickFee() external {
        meter.setRateWithTickFee(ETHER, Meter.Rate(0, 0, PERIOD, WINDOW), 7);
        bytes32 later = executed(workflowId, payer).executionId;
        meter.setRate(ETHER, Meter.Rate(PER_SECOND, ALLOWANCE, PERIOD, WINDOW));
        vm.assertEq(meter.tickFeeOf(ETHER), 0, "current");
        vm.assertEq(meter.billedTickFee(later), 7, "started with a tick fee");
        vm.assertEq(meter.billedTickFee(id.executionId), 0, "started without one");
    }

    function test_otherWorkflowsPayNoDeposit() external {
        bytes32 series = registered(one(continuous("series", 60, 1)));
        vm.assertEq(meter.billOf(executed(series, payer).executionId).vault, address(0), "a series");
        vm.assertEq(meter.quote(keccak256("not registered"), ETHER), 0, "unknown");
    }

    function test_cancellingJustBeforeTheEndRefundsOnlyUnusedTime() external {
        vm.warp(START + 529);
        _cancel();
        _settle(0, 530, 530, nobody);
        vm.assertEq(_closed(), DEPOSIT - 530 * uint256(PER_SECOND), "refund");
        vm.assertEq(vault.creditOf(ETHER, TREASURY), 53 * uint256(PER_SECOND), "the protocol's tenth");
        for (uint16 i = 0; i < MEMBERS; ++i) {
            claimed(id, i);
            vm.assertEq(vault.creditOf(ETHER, operatorAt(i)), shareOf(i, 530), "by stake");
        }
        vm.assertEq(depositOf(id.executionId), 0, "nothing is left");
    }

    function test_aStreamThatTimesOutPaysOnlyForCertifiedTicks() external {
        vm.warp(START + TIMEOUT + 1);
        machine.checkPhaseTimeout(id.executionId, 0);
        _settle(0, 300, 40, nobody);
        vm.assertEq(_closed(), DEPOSIT - 40 * uint256(PER_SECOND), "refund");
    }

    function test_aQuorumCannotChargeForTimeAfterTheNotice() external {
        vm.warp(START + 9);
        _cancel();
        vm.warp(START + 200);
        _settle(0, 500, 500, nobody);
        vm.assertEq(meter.progressOf(id).ticks, 10 + NOTICE, "ticks");
    }

    function test_aCountThatStartsAgainCostsOnePeriod() external {
        vm.warp(START + 400);
        _settle(0, 200, 200, nobody);
        _settle(0, 300, 50, nobody);
        _settle(0, 400, 150, nobody);
        vm.assertEq(meter.progressOf(id).ticks, 300, "ticks");
    }

    function test_aCountThatJumpsIsChargedOnceAPeriodHasRoom() external {
        vm.warp(START + 400);
        _settle(0, 200, 198, nobody);
        _settle(0, 300, 300, nobody);
        vm.assertEq(meter.progressOf(id).ticks, 298, "at most the period's length");
        _settle(0, 400, 395, nobody);
        vm.assertEq(meter.progressOf(id).ticks, 395, "the rest is carried over");
    }

    function test_eachAttemptIsPaidUnderItsOwnTable() external {
        Types.PhaseOptions[] memory options = new Types.PhaseOptions[](1);
        options[0].maxAttempts = 2;
        id = executed(machine.registerWorkflowWithOptions("twice", one(stream(1)), options, 0, new address[](0)), payer);
        Meter.StreamId memory first = id;
        vm.warp(START + TIMEOUT + 1);
        _settle(0, 150, 150, nobody);
        table.publishTable(five);
        machine.checkPhaseTimeout(id.executionId, 0);
        _refused(listed[0], tickOf(id, 300, 300), Meter.NotACurrentStream.selector);
        id.attempt = 2;
        vm.warp(block.timestamp + 100);
        _settle(0, 100, 100, nobody);
        claimed(first, 0);
        claimed(id, 0);
        vm.assertEq(vault.creditOf(ETHER, operatorAt(0)), shareOf(0, 250), "both attempts");
    }

    function test_missedTicksReturnToThePayerAndNotToOtherOperators() external {
        vm.warp(START + 100);
        _settle(0, 100, 100, _absent(4, 70));
        (uint256 earned, uint256 returned) = claimed(id, 4);
        vm.assertEq(earned, shareOf(4, 30), "signed ticks");
        vm.assertEq(returned, 0, "a correction is still possible");
        (earned,) = claimed(id, 0);
        vm.assertEq(earned, shareOf(0, 100), "no more than its own share");
        _cancel();
        _closed();
        (earned, returned) = claimed(id, 4);
        vm.assertEq(earned, 0, "paid once");
        vm.assertEq(returned, shareOf(4, 70), "missed ticks");
    }

    function test_anotherAggregatorCorrectsAnExclusionOnce() external {
        vm.warp(START + 100);
        _settle(0, 100, 100, _absent(2, 1_000));
        Meter.Period memory period = Meter.Period(1, 100, 100, listed[0], _absent(2, 100));
        Meter.StreamId memory which = id;
        uint32[] memory missed = new uint32[](1);
        _correctionRefused(listed[0], period, missed, Meter.AlreadyReportedBy.selector);
        _correctionRefused(operatorAt(2), period, missed, Meter.OnlyAggregators.selector);
        missed[0] = 101;
        _correctionRefused(listed[1], period, missed, Meter.NothingCorrected.selector);
        missed[0] = 3;
        vm.prank(listed[1]);
        meter.correct(which, period, missed);
        missed[0] = 0;
        _correctionRefused(listed[1], period, missed, Meter.OtherPeriod.selector);
        period.absences[0].ticks = 3;
        _correctionRefused(listed[1], period, missed, Meter.AlreadyReportedBy.selector);
        (uint256 earned,) = claimed(id, 2);
        vm.assertEq(earned, shareOf(2, 97), "corrected");
    }

    function _correctionRefused(address by, Meter.Period memory period, uint32[] memory missed, bytes4 error_) private {
        Meter.StreamId memory which = id;
        vm.expectPartialRevert(error_);
        vm.prank(by);
        meter.correct(which, period, missed);
    }

    function test_anOldTickAtTheEndDoesNotBlockTheOtherAggregator() external {
        vm.warp(START + 50);
        _refused(listed[0], tickOf(id, 50, 50), Meter.PeriodTooShort.selector);
        _cancel();
        _settle(0, 1, 1, nobody);
        _refused(listed[0], tickOf(id, 2, 2), Meter.AlreadyReportedBy.selector);
        _refused(listed[1], tickOf(id, 50, 50), Meter.OtherPeriod.selector);
        _settle(1, 50, 50, nobody);
        vm.assertEq(meter.progressOf(id).ticks, 50, "ticks");
    }

    function test_onlyAQuorumsTickOfThisStreamIsSettled() external {
        Meter.StreamId memory other = executed(workflowId, named("another payer"));
        vm.warp(START + 200);
        Meter.SignedTick memory signed = tickOf(id, 100, 90);
        _refused(payer, signed, Meter.OnlyAggregators.selector);
        _refused(listed[0], tickOf(other, 100, 90), Meter.TickNotCertified.selector);
        _refused(listed[0], signedTick(id, 100, signed.value, 7), IWorkflowStateMachineErrors.ThresholdNotMet.selector);
        _refused(listed[0], signedTick(id, 0, signed.value, EVERYBODY), Meter.TickNotCertified.selector);
        _refused(listed[0], signedTick(id, 100, RESULT, EVERYBODY), Meter.TickNotCertified.selector);
        signed.value[12] = 0x64;
        _refused(listed[0], signed, Meter.TickNotCertified.selector);
        _settle(0, 100, 90, nobody);
        _refused(listed[1], tickOf(id, 100, 90), Meter.NoNewTicks.selector);
    }

    function test_absencesNameEachTableIndexAtMostOnce() external {
        vm.warp(START + 100);
        Meter.Absence[] memory twice = new Meter.Absence[](2);
        (twice[0], twice[1]) = (Meter.Absence(1, 100), Meter.Absence(1, 100));
        (Meter.StreamId memory which, Meter.SignedTick memory signed) = (id, tickOf(id, 100, 100));
        vm.prank(listed[0]);
        vm.expectPartialRevert(Meter.InvalidAbsence.selector);
        meter.settle(which, 1, signed, twice);
        vm.prank(listed[0]);
        vm.expectPartialRevert(Meter.InvalidAbsence.selector);
        meter.settle(which, 1, signed, _absent(uint16(MEMBERS), 1));
    }

    function test_aClaimNeedsTheOperatorsOwnEntry() external {
        vm.warp(START + 100);
        _settle(0, 100, 100, nobody);
        VerifierTypes.BN254OperatorInfoWitness memory witness = witnessesFor(uint32(START), 1 << 4)[0];
        Meter.StreamId memory which = id;
        vm.expectPartialRevert(IFeeVaultErrors.InvalidOperatorProof.selector);
        meter.claim(which, 0, witness.operatorInfo, witness.operatorInfoProof);
        claimed(id, 4);
        vm.expectPartialRevert(Meter.NothingToClaim.selector);
        meter.claim(which, 4, witness.operatorInfo, witness.operatorInfoProof);
    }

    function test_theRefundWaitsForTheWindowAndHappensOnce() external {
        bytes32 executionId = id.executionId;
        vm.expectRevert(abi.encodeWithSelector(Meter.BillNotDue.selector, 0));
        meter.close(executionId);
        _cancel();
        vm.warp(START + WINDOW - 1);
        vm.expectRevert(abi.encodeWithSelector(Meter.BillNotDue.selector, START + WINDOW));
        meter.close(executionId);
        vm.assertEq(_closed(), DEPOSIT, "nothing was certified");
        vm.expectPartialRevert(Meter.NoOpenBill.selector);
        meter.close(executionId);
        _refused(listed[0], tickOf(id, 1, 1), Meter.NoOpenBill.selector);
    }

    function test_gasIsReimbursedUpToTheAllowance() external {
        meter.setRate(ETHER, Meter.Rate(PER_SECOND, 1_000 gwei, PERIOD, WINDOW));
        Meter.StreamId memory frugal = executed(workflowId, payer);
        vm.warp(START + 100);
        money.fee(1 gwei);
        money.txGasPrice(1 gwei);
        _settle(0, 100, 100, nobody);
        uint256 repaid = vault.creditOf(ETHER, listed[0]);
        vm.assertTrue(repaid > 200_000 gwei && repaid < ALLOWANCE, "the earlier rate's allowance");
        id = frugal;
        _settle(1, 100, 100, nobody);
        vm.assertEq(vault.creditOf(ETHER, listed[1]), 1_000 gwei, "capped");
    }

    function test_aTokenHasItsOwnRateAndFreePhasesStillEndTheBill() external {
        Coin coin = new Coin("coin");
        vault.setSchedule(fees(address(coin), 0));
        (, uint256 total) = vault.quote(workflowId, payer, "", 1);
        vm.assertEq(total, 0, "the rate in ether does not apply");
        meter.setRate(address(coin), Meter.Rate(10, 0, PERIOD, WINDOW));
        coin.mint(payer, 6_001);
        vm.prank(payer);
        coin.approve(address(vault), 6_001);
        vm.prank(payer);
        id.executionId = machine.executeWorkflow(workflowId, "");
        vm.warp(START + 19);
        _cancel();
        _settle(0, 20, 20, nobody);
        _closed();
        vm.assertEq(vault.creditOf(address(coin), payer), 5_801, "refund");
        vm.assertEq(coin.balanceOf(address(vault)), vault.totalUnclaimed(address(coin)), "solvent");
    }

    /// @dev A schedule reimburses the account that starts it.
    receive() external payable {}

    function test_aSchedulePaysTheDepositAndSpendsItsRefundOnTheNextStream() external {
        TimedSchedule.Terms memory terms;
        (terms.creator, terms.workflowName) = (address(this), "price-agreement");
        (terms.firstAt, terms.interval) = (uint40(START + 1), 1 hours);
        uint256 funds = DEPOSIT + PHASE_FEE + 100 * uint256(PER_SECOND);
        money.deal(address(this), funds);
        Schedules schedules = Schedules(deployed("Schedules", abi.encode(machine)));
        address schedule = schedules.create{value: funds}(terms, ScheduleAccount.Limits(1 ether, 1 gwei, 2));
        vm.warp(START + 1);
        id.executionId = TimedSchedule(payable(schedule)).start();
        vm.warp(START + TIMEOUT + 2);
        machine.checkPhaseTimeout(id.executionId, 0);
        _settle(0, 100, 100, nobody);
        _closed();
        vm.warp(START + 1 + 1 hours);
        vm.assertEq(depositOf(TimedSchedule(payable(schedule)).start()), DEPOSIT, "the second deposit");
        vm.assertEq(schedule.balance + vault.creditOf(ETHER, schedule), 0, "only 100 seconds were spent");
    }

    function test_strangersMoveNothing() external {
        bytes32 executionId = id.executionId;
        bytes32 workflow = workflowId;
        vm.expectPartialRevert(IStreamFeeVault.OnlyMeter.selector);
        IStreamFeeVault(address(vault)).payFromDeposit(executionId, address(this), 1);
        vm.expectPartialRevert(Meter.OnlyVault.selector);
        meter.open(keccak256("next execution"), workflow, ETHER, 1);
        vm.expectPartialRevert(Meter.RateOutOfRange.selector);
        meter.setRate(ETHER, Meter.Rate(1, 1, PERIOD, 59));
        vm.prank(payer);
        vm.expectPartialRevert(IAccessControl.AccessControlUnauthorizedAccount.selector);
        meter.setRate(ETHER, Meter.Rate(0, 0, PERIOD, WINDOW));
    }
}
