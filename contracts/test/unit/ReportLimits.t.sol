// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ConsumerCalls} from "../../src/ConsumerCalls.sol";
import {RemoteDeliveries} from "../../src/RemoteDeliveries.sol";
import {RemoteDeliveriesWithLimits} from "../../src/RemoteDeliveriesWithLimits.sol";
import {PriceFeed} from "../../src/consumers/PriceFeed.sol";
import {IEcdsaOperatorTable} from "../../src/interfaces/IEcdsaOperatorTable.sol";
import {Consumer, Report} from "../../src/interfaces/IReports.sol";
import {IWorkflowStateMachineErrors as Errors} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {Quorum} from "../../src/libraries/Quorum.sol";
import {ReportDigests} from "../../src/libraries/ReportDigests.sol";
import {NotingConsumer, ReportReceiver} from "../support/Consumers.sol";
import {Reported} from "../support/Reported.sol";

/// @notice Bounds on the damage from a depleted operator set, a false report, or a report that somebody kept.
/// @dev Plan: test/tree/reports.tree
contract ReportLimitsTest is Reported {
    uint256 private constant OUTSIDER = 99;
    uint256 private constant SKEW = 5 minutes;

    NotingConsumer private first;
    NotingConsumer private second;

    function setUp() public {
        setUpReports();
        (first, second) = (new NotingConsumer(), new NotingConsumer());
        _name(address(first));
    }

    function _name(address account) private {
        reports.setConsumer(workflowId, 0, ELSEWHERE, account, GAS, 0);
    }

    function _completed(bytes memory result) private returns (bytes memory) {
        bytes32 executionId = completedBy(address(this), result);
        return reportOf(executionId, number, result);
    }

    function _rejects(bytes memory report, bytes memory why) private {
        refuses(report, signedBy(EVERYBODY, report), why);
    }

    function _rejectsAsDelivered(bytes32 executionId, uint64 which) private {
        bytes memory why = abi.encodeWithSelector(ConsumerCalls.AlreadyDelivered.selector, executionId, 0);
        _rejects(reportOf(executionId, which, RESULT), why);
    }

    function _deliveredForNamed() private view returns (uint256) {
        Consumer memory current = reports.consumerOf(workflowId, 0, ELSEWHERE);
        return remote.deliveredAmongFor(workflowId, 0, 0, current.account, current.namedAt);
    }

    function _withLimits(uint256 minStake, uint32 maxTableAge) private returns (RemoteDeliveries) {
        Quorum.Limits memory limits = Quorum.Limits(minStake, maxTableAge);
        return new RemoteDeliveriesWithLimits(HOME, address(reports), table, false, five, TWO_THIRDS, limits);
    }

    // ── Stake and tables ─────────────────────────────────────────────────────────────────────────────

    function test_reportSignedByOneWeiOfStakeReverts() external {
        remote = remoteFor(address(reports), keyed, true);
        IEcdsaOperatorTable.EcdsaOperatorEntry[] memory entries = rows(1);
        uint256[] memory values = new uint256[](1);
        values[0] = 1;
        entries[0] = IEcdsaOperatorTable.EcdsaOperatorEntry(operatorAt(OUTSIDER), keyAt(OUTSIDER), values);
        vm.warp(START + 1 days);
        uint32 latest = ecdsaTable.publishTable(keyed, entries);

        bytes memory report = _completed(RESULT);
        values[0] = secretAt(OUTSIDER);
        bytes memory signed =
            abi.encode(ecdsaCertificate(latest, messageOf(keyed, address(reports), latest, report), values));
        refuses(report, signed, abi.encodeWithSelector(Errors.RequiredStakeNotMet.selector, remote.minStake(), 1));
    }

    function test_latestTableExpiresAfterMaxAge() external {
        bytes32 early = completedBy(address(this), RESULT);
        bytes32 late = completedBy(address(this), RESULT);
        vm.warp(START + 10 days);
        bringSigned(reportOf(early, 1, RESULT));
        vm.warp(START + 10 days + 1);
        bytes memory report = reportOf(late, 2, RESULT);
        _rejects(report, abi.encodeWithSelector(Quorum.TableExpired.selector, START, START + 10 days));
        table.publishTable(five);
        bringSigned(report);
        vm.assertEq(first.count(), 2, "delivered under the next table");
    }

    function test_deployerSetsMinStakeAndMaxTableAge() external {
        uint256 total = stakeOf(EVERYBODY);
        vm.assertEq(remote.minStake(), total / 2, "the default");
        bytes memory report = _completed(RESULT);
        remote = _withLimits(total + 1, 60);
        _rejects(report, abi.encodeWithSelector(Errors.RequiredStakeNotMet.selector, total + 1, total));
        remote = _withLimits(total, 60);
        bringSigned(report);
        vm.warp(START + 61);
        _rejects(report, abi.encodeWithSelector(Quorum.TableExpired.selector, START, START + 60));
        vm.expectRevert(Quorum.NoMinimumStake.selector);
        new RemoteDeliveriesWithLimits(HOME, address(reports), table, false, five, TWO_THIRDS, Quorum.Limits(0, 60));
    }

    // ── Counters ─────────────────────────────────────────────────────────────────────────────────────

    /// @dev Delivers a false report with every counter as high as the contract allows, then an honest one.
    function _recoversFromFalseReport(address consumer) private {
        _name(consumer);
        Report memory forged = abi.decode(_completed(abi.encode(666)), (Report));
        forged.certified.executionNumber = type(uint64).max;
        (forged.certified.startedAt, forged.certified.phaseStartedAt) = (uint64(START + SKEW), uint64(START + SKEW));
        bringSigned(expiring(forged));
        vm.warp(START + SKEW + 1);
        bringSigned(_completed(abi.encode(1_234)));
    }

    function test_aFalseExecutionNumberDoesNotBlockAFeed() external {
        PriceFeed feed = new PriceFeed(address(remote), address(this), "price-agreement", 2, "");
        _recoversFromFalseReport(address(feed));
        vm.assertTrue(feed.latestAnswer() == 1_234 && feed.latestExecution() == 2, "the honest result");
    }

    function test_aFalseExecutionNumberDoesNotBlockACreReceiver() external {
        ReportReceiver receiver = new ReportReceiver();
        _recoversFromFalseReport(address(receiver));
        vm.assertEq(receiver.report(), abi.encode(1_234), "the honest result");
        vm.assertEq(remote.latestDelivered(address(receiver), address(this), keccak256("price-agreement")), 2, "mark");
    }

    function test_aNewContractReplaysNoEarlierResultIntoACreReceiver() external {
        reports.setConsumer(workflowId, 0, ELSEWHERE, address(new ReportReceiver()), GAS, 0);
        bytes32 executionId = completedBy(address(this), RESULT);
        bringSigned(reportOf(executionId, 1, RESULT));
        vm.warp(START + 1 days);
        remote = remoteFor(address(reports), five, false);
        vm.chainId(HOME);
        bytes memory why = abi.encodeWithSelector(ConsumerCalls.StartedTooEarly.selector, START + 1 days, START);
        _rejects(reportOf(executionId, 1, RESULT), why);
    }

    function testFuzz_aStartTimeInTheFutureIsRejected(uint64 time, bool ofPhase) external {
        time = uint64(bound(time, START + SKEW + 1, type(uint64).max));
        Report memory forged = abi.decode(_completed(RESULT), (Report));
        if (ofPhase) forged.certified.phaseStartedAt = time;
        else forged.certified.startedAt = time;
        bytes memory why = abi.encodeWithSelector(RemoteDeliveries.StartedInFuture.selector, START + SKEW, time);
        _rejects(expiring(forged), why);
    }

    // ── Expiry ───────────────────────────────────────────────────────────────────────────────────────

    function test_withheldReportExpires_andNewConsumerReceivesResult() external {
        bytes32 executionId = completedBy(address(this), RESULT);
        bytes memory kept = reportOf(executionId, 1, RESULT);
        _name(address(second));
        vm.warp(START + LIFETIME + 1);
        _rejects(kept, abi.encodeWithSelector(RemoteDeliveries.ReportExpired.selector, START + LIFETIME));
        bringSigned(reportOf(executionId, 1, RESULT));
        vm.assertTrue(first.count() == 0 && second.count() == 1, "only the new consumer");
    }

    function test_aRelayerCannotExtendTheExpiry() external {
        bytes memory report = _completed(RESULT);
        bytes memory certificate = signedBy(EVERYBODY, report);
        vm.chainId(ELSEWHERE);
        vm.expectPartialRevert(Errors.InvalidMessageHash.selector);
        remote.deliver(abi.encodePacked(report, START + 2 * LIFETIME), certificate);
        vm.expectPartialRevert(Errors.InvalidMessageHash.selector);
        remote.deliver(abi.encodePacked(abi.encode(abi.decode(report, (Report))), START + 2 * LIFETIME), certificate);
    }

    /// @dev Operators sign such reports for contracts of earlier releases. The result's last word could pass for an expiry.
    function test_aSignatureWithoutExpiryIsRejected() external {
        Report memory told = abi.decode(_completed(abi.encode(type(uint64).max)), (Report));
        bytes memory report = abi.encode(told);
        bytes32 id = ReportDigests.reportId(five, told);
        bytes32 message = ReportDigests.messageHash(HOME, address(reports), id, uint32(START), keccak256(report));
        bytes memory certificate = abi.encode(certify(uint32(START), message, EVERYBODY));
        vm.chainId(ELSEWHERE);
        vm.expectPartialRevert(Errors.InvalidMessageHash.selector);
        remote.deliver(report, certificate);
    }

    // ── A replaced consumer ──────────────────────────────────────────────────────────────────────────

    function test_withheldReportForOldConsumerDoesNotBlockNewConsumer() external {
        bytes32 settled = completedBy(address(this), RESULT);
        bringSigned(reportOf(settled, 1, RESULT));
        bytes32 pending = completedBy(address(this), RESULT);
        bytes memory kept = reportOf(pending, 2, RESULT);
        vm.warp(START + 60);
        _name(address(second));

        bringSigned(kept);
        vm.assertEq(remote.deliveredAmong(workflowId, 0, 0), 6, "both were delivered");
        vm.assertEq(_deliveredForNamed(), 2, "but the second is still owed");
        bringSigned(reportOf(pending, 2, RESULT));
        vm.assertEq(second.latest().executionId, pending, "the new consumer");
        vm.assertEq(_deliveredForNamed(), 6, "nothing is owed");

        _rejectsAsDelivered(pending, 2);
        _rejectsAsDelivered(settled, 1);
        _rejects(kept, abi.encodeWithSelector(ConsumerCalls.AlreadyDelivered.selector, pending, 0));
    }

    function test_aConsumerThatIsNamedAgainGetsNoResultTwice() external {
        bytes32 executionId = completedBy(address(this), RESULT);
        bytes memory forFirst = reportOf(executionId, 1, RESULT);
        vm.warp(START + 60);
        _name(address(second));
        bytes memory forSecond = reportOf(executionId, 1, RESULT);
        vm.warp(START + 120);
        _name(address(first));

        bringSigned(forFirst);
        _rejectsAsDelivered(executionId, 1);
        bringSigned(forSecond);
        _rejectsAsDelivered(executionId, 1);
    }
}
