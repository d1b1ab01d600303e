// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ConsumerCalls} from "../../src/ConsumerCalls.sol";
import {RemoteDeliveries} from "../../src/RemoteDeliveries.sol";
import {Reports} from "../../src/Reports.sol";
import {PriceFeed} from "../../src/consumers/PriceFeed.sol";
import {RemoteFixedCall} from "../../src/consumers/RemoteFixedCall.sol";
import {RemotePriceFeed} from "../../src/consumers/RemotePriceFeed.sol";
import {RemoteWorkflowStarter} from "../../src/consumers/RemoteWorkflowStarter.sol";
import {ResultConsumer} from "../../src/consumers/ResultConsumer.sol";
import {
    ICertificateVerifier,
    ICertificateVerifierErrors,
    OperatorSet
} from "../../src/interfaces/ICertificateVerifier.sol";
import {CertifiedResult} from "../../src/interfaces/IResultConsumer.sol";
import {IWorkflowStateMachineErrors as Errors} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {HostileConsumer, NotingConsumer, ReportReceiver} from "../support/Consumers.sol";
import {RevocableVerifier} from "../support/RevocableVerifier.sol";
import {Reported} from "../support/Reported.sol";

/// @notice On another chain a result has the effect that it has at home, once operators have signed that home holds it; and no other.
/// @dev Plan: test/tree/reports.tree
contract RemoteDeliveriesTest is Reported {
    NotingConsumer private consumer;
    address private stranger = named("stranger");

    function setUp() public {
        setUpReports();
        consumer = new NotingConsumer();
        _name(address(consumer));
    }

    function _name(address account) private {
        vm.chainId(HOME);
        reports.setConsumer(workflowId, 0, ELSEWHERE, account, GAS, 0);
    }

    function _own(uint256 price) private returns (bytes memory report) {
        bytes32 executionId = completedBy(address(this), abi.encode(price));
        return reportOf(executionId, number, abi.encode(price));
    }

    // ── What is delivered ────────────────────────────────────────────────────────────────────────────

    function test_theConsumerLearnsWhatItWouldAtHome() external {
        bytes32 executionId = completedBy(stranger, RESULT);
        deliveries.setConsumer(workflowId, 0, address(consumer), GAS);
        deliveries.deliver(executionId, 0, 1, RESULT);
        bytes memory atHome = abi.encode(consumer.latest());
        NotingConsumer there = new NotingConsumer();
        _name(address(there));
        bringSigned(reportOf(executionId, 1, RESULT));
        vm.assertEq(abi.encode(there.latest()), atHome, "what it learns");
        vm.assertTrue(remote.isDelivered(workflowId, 0, 1), "done");
    }

    function test_aPriceFeedWorksUnchanged() external {
        PriceFeed feed = new PriceFeed(address(remote), address(this), "price-agreement", 2, "ETH / USD");
        _name(address(feed));
        bringSigned(_own(1_234));
        (, int256 answer,, uint256 updatedAt,) = feed.latestRoundData();
        vm.assertTrue(answer == 1_234 && updatedAt == block.timestamp, "answer");
    }

    function test_operatorsWithKeysOnTheOtherCurveWillDo() external {
        RemoteDeliveries other = remoteFor(address(reports), keyed, true);
        bytes memory report = _own(7);
        uint32 newest = ecdsaTable.latestReferenceTimestamp(keyed);
        bytes32 about = messageOf(keyed, address(reports), newest, report);
        vm.chainId(ELSEWHERE);
        bytes memory one = abi.encode(ecdsaCertificate(newest, about, inOrder(1)));
        vm.expectPartialRevert(Errors.ThresholdNotMet.selector);
        other.deliver(report, one);
        other.deliver(report, abi.encode(ecdsaCertificate(newest, about, inOrder(7))));
        vm.assertEq(consumer.latest().result, abi.encode(7), "delivered");
    }

    /// @dev The creator is a contract, whose address on the other chain is somebody else's: to have results ignored time and again
    ///      would stop every feed and every guard.
    function test_creatorAddressOnDestinationChainCannotBlockConsumers() external {
        (address keeper, address target) = (named("keeper"), address(consumer));
        RemotePriceFeed feed = new RemotePriceFeed(address(remote), address(this), "price-agreement", 2, "", keeper);
        RemoteFixedCall guard =
            new RemoteFixedCall(address(remote), address(this), "price-agreement", target, "", keeper);
        ResultConsumer[2] memory both = [ResultConsumer(feed), ResultConsumer(guard)];
        for (uint256 i = 0; i < both.length; ++i) {
            vm.expectRevert(abi.encodeWithSelector(ResultConsumer.NotTheCreator.selector, keeper, address(this)));
            both[i].ignoreEarlier();
        }
        _name(address(feed));
        bringSigned(_own(1_234));
        vm.assertEq(uint256(feed.latestAnswer()), 1_234, "answer");
        _starterPaysItsKeeperAlone(keeper);
        vm.prank(keeper);
        feed.ignoreEarlier();
        vm.assertEq(feed.notBefore(), block.timestamp + 1, "the keeper may");
    }

    function _starterPaysItsKeeperAlone(address keeper) private {
        RemoteWorkflowStarter starter = new RemoteWorkflowStarter(
            address(remote), address(this), "price-agreement", machine, workflowId, 0, keeper
        );
        payable(starter).transfer(5);
        vm.expectRevert(abi.encodeWithSelector(ResultConsumer.NotTheCreator.selector, keeper, address(this)));
        starter.giveBack();
        vm.prank(keeper);
        starter.giveBack();
        vm.assertEq(keeper.balance, 5, "given back");
    }

    // ── Once, and in order ───────────────────────────────────────────────────────────────────────────

    function test_secondDeliveryOfReportReverts() external {
        bytes memory report = _own(1);
        bringSigned(report);
        bytes32 executionId = consumer.latest().executionId;
        bytes memory why = abi.encodeWithSelector(ConsumerCalls.AlreadyDelivered.selector, executionId, 0);
        refuses(report, signedBy(EVERYBODY, report), why);
        vm.assertEq(consumer.count(), 1, "once");
        vm.assertEq(remote.deliveredAmong(workflowId, 0, 0), 2, "the first execution alone");
    }

    function test_olderResultAfterNewerResultReverts() external {
        ReportReceiver receiver = new ReportReceiver();
        _name(address(receiver));
        (bytes memory first, bytes memory second) = (_own(1), _own(2));
        bringSigned(second);
        refuses(first, signedBy(EVERYBODY, first), abi.encodeWithSelector(ConsumerCalls.OldResult.selector, 2, 1));
        vm.assertEq(receiver.report(), abi.encode(2), "the newer one");
    }

    function test_whatAConsumerRefusesCanBeBroughtAgain() external {
        HostileConsumer hostile = new HostileConsumer();
        _name(address(hostile));
        bytes memory report = _own(1);
        hostile.setWay(HostileConsumer.Way.REVERTS, "");
        bytes memory reason = abi.encodeWithSelector(HostileConsumer.Unwilling.selector, "not today");
        refuses(
            report,
            signedBy(EVERYBODY, report),
            abi.encodeWithSelector(ConsumerCalls.ConsumerFailed.selector, hostile, reason)
        );
        vm.assertTrue(!remote.isDelivered(workflowId, 0, 1), "nothing is done");
        hostile.setWay(HostileConsumer.Way.NONE, "");
        bringSigned(report);
    }

    function test_aConsumerThatBringsAnotherResultIsRefused() external {
        HostileConsumer hostile = new HostileConsumer();
        _name(address(hostile));
        (bytes memory first, bytes memory second) = (_own(1), _own(2));
        bytes memory call = abi.encodeCall(RemoteDeliveries.deliver, (second, signedBy(EVERYBODY, second)));
        hostile.setWay(HostileConsumer.Way.COMES_BACK, call);
        bytes memory reason = abi.encodeWithSelector(RemoteDeliveries.StillDelivering.selector);
        refuses(
            first,
            signedBy(EVERYBODY, first),
            abi.encodeWithSelector(ConsumerCalls.ConsumerFailed.selector, hostile, reason)
        );
    }

    /// @dev Whoever brings too little gas can't have the consumer fail.
    function testFuzz_atEveryGasItIsDeliveredOrNothingHappens(uint256 gas) external {
        bytes memory report = _own(1);
        bytes memory call = abi.encodeCall(RemoteDeliveries.deliver, (report, signedBy(EVERYBODY, report)));
        vm.chainId(ELSEWHERE);
        (bool succeeded, bytes memory reason) = address(remote).call{gas: bound(gas, 30_000, 2_000_000)}(call);
        vm.assertTrue(remote.isDelivered(workflowId, 0, 1) == succeeded, "all or nothing");
        vm.assertTrue(succeeded || bytes4(reason) != ConsumerCalls.ConsumerFailed.selector, "not the consumer's fault");
    }

    // ── Who started it ───────────────────────────────────────────────────────────────────────────────

    function test_aStrangersExecutionHasNoEffect_unlessTheCreatorTrustsThem() external {
        PriceFeed feed = new PriceFeed(address(remote), address(this), "price-agreement", 2, "");
        _name(address(feed));
        bytes32 executionId = completedBy(stranger, RESULT);
        bytes memory untrusted = reportOf(executionId, 1, RESULT);
        refuses(
            untrusted,
            signedBy(EVERYBODY, untrusted),
            abi.encodeWithSelector(
                ConsumerCalls.ConsumerFailed.selector,
                feed,
                abi.encodeWithSelector(ResultConsumer.InitiatorNotTrusted.selector, stranger)
            )
        );
        deliveries.setStarter(stranger, true);
        bringSigned(reportOf(executionId, 1, RESULT));
        vm.assertTrue(feed.latestAnswer() == 1_234, "acted on");
        vm.assertTrue(!remote.startsFor(address(this), stranger), "forgotten afterwards");
    }

    function test_aReceiverOfReportsIsToldNothingOfStrangersOrFromBeforeItWasNamed() external {
        ReportReceiver receiver = new ReportReceiver();
        _name(address(receiver));
        bytes memory report = reportOf(completedBy(stranger, RESULT), 1, RESULT);
        bytes memory why = abi.encodeWithSelector(ConsumerCalls.StartedByStranger.selector, address(this), stranger);
        refuses(report, signedBy(EVERYBODY, report), why);
        bytes32 early = completedBy(address(this), RESULT);
        vm.warp(START + 60);
        _name(address(new ReportReceiver()));
        report = reportOf(early, 2, RESULT);
        why = abi.encodeWithSelector(ConsumerCalls.StartedTooEarly.selector, START + 60, START);
        refuses(report, signedBy(EVERYBODY, report), why);
    }

    // ── Stake alone ──────────────────────────────────────────────────────────────────────────────────

    function testFuzz_certificateBelowQuorumReverts(uint256 mask) external {
        mask = bound(mask, 1, EVERYBODY);
        bytes memory report = _own(1);
        bytes memory certificate = signedBy(mask, report);
        bool suffices = stakeOf(mask) * 10_000 >= uint256(TWO_THIRDS) * stakeOf(EVERYBODY);
        vm.chainId(ELSEWHERE);
        if (!suffices) vm.expectPartialRevert(Errors.ThresholdNotMet.selector);
        remote.deliver(report, certificate);
        vm.assertTrue(remote.isDelivered(workflowId, 0, 1) == suffices, "delivered");
    }

    function test_whatNobodySignedIsRefused() external {
        bytes memory report = _own(1);
        refuses(report, signedBy(0, report), abi.encodeWithSelector(Errors.NoStakeSigned.selector));
    }

    function test_tamperedReportReverts() external {
        bytes memory report = _own(1);
        bytes memory certificate = signedBy(EVERYBODY, report);
        uint32 newest = table.latestReferenceTimestamp(five);
        bytes32 signed = messageOf(five, address(reports), newest, report);
        report[report.length - 33] = 0x02;
        bytes32 about = messageOf(five, address(reports), newest, report);
        refuses(report, certificate, abi.encodeWithSelector(Errors.InvalidMessageHash.selector, about, signed));
    }

    /// @dev An aggregator that kept it back could otherwise have the phase time out at home, and show it here.
    function test_phaseCertificateIsRejectedAsReportCertificate() external {
        bytes memory report = _own(1);
        bytes32 executionId = machine.executeWorkflow(workflowId, "payload");
        bytes memory certificate = certificateFor(executionId, 0, 0, abi.encode(1), EVERYBODY);
        vm.chainId(ELSEWHERE);
        vm.expectPartialRevert(Errors.InvalidMessageHash.selector);
        remote.deliver(report, certificate);
    }

    function test_certificateForAnotherSourceContractReverts() external {
        bytes memory report = _own(1);
        uint32 newest = table.latestReferenceTimestamp(five);
        bytes32 signed = messageOf(five, stranger, newest, report);
        bytes memory certificate = abi.encode(certify(newest, signed, EVERYBODY));
        bytes32 about = messageOf(five, address(reports), newest, report);
        refuses(report, certificate, abi.encodeWithSelector(Errors.InvalidMessageHash.selector, about, signed));
    }

    function test_reportForAnotherChainReverts() external {
        bytes memory report = _own(1);
        bytes memory certificate = signedBy(EVERYBODY, report);
        vm.chainId(10);
        vm.expectRevert(abi.encodeWithSelector(RemoteDeliveries.OtherChain.selector, ELSEWHERE, 10));
        remote.deliver(report, certificate);
    }

    function test_tableUpdateRequiresNewReportCertificate() external {
        bytes memory report = _own(1);
        bytes memory certificate = signedBy(EVERYBODY, report);
        vm.warp(START + 60);
        table.publishTable(five);
        refuses(report, certificate, abi.encodeWithSelector(RemoteDeliveries.OtherTable.selector, START + 60, START));
        bringSigned(report);
    }

    function test_aTableWhoseRootWasDisabledCountsNothing_untilTheNextOneComes() external {
        RevocableVerifier revocable = new RevocableVerifier(table);
        remote = new RemoteDeliveries(
            HOME, address(reports), ICertificateVerifier(address(revocable)), false, five, TWO_THIRDS
        );
        bytes memory report = _own(1);
        revocable.disable(uint32(START));
        refuses(report, signedBy(EVERYBODY, report), abi.encodePacked(ICertificateVerifierErrors.RootDisabled.selector));
        vm.warp(START + 60);
        table.publishTable(five);
        bringSigned(report);
        vm.assertTrue(remote.isDelivered(workflowId, 0, number), "done");
    }

    function test_aThresholdIsAShareOfTheStake() external {
        OperatorSet memory set = five;
        vm.expectRevert(abi.encodeWithSelector(RemoteDeliveries.NotAThreshold.selector, 0));
        new RemoteDeliveries(HOME, address(reports), table, false, set, 0);
        vm.expectRevert(abi.encodeWithSelector(RemoteDeliveries.NotAThreshold.selector, 10_001));
        new RemoteDeliveries(HOME, address(reports), table, false, set, 10_001);
    }
}
