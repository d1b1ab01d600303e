// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Deliveries} from "../../src/Deliveries.sol";
import {FeeVault} from "../../src/earlier/FeeVault.sol";
import {GasDeposits} from "../../src/GasDeposits.sol";
import {Renewals} from "../../src/Renewals.sol";
import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {IBN254CertificateVerifierTypes as Verifier} from "../../src/interfaces/IBN254CertificateVerifier.sol";
import {IFeeVault, IFeeVaultTypes} from "../../src/interfaces/IFeeVault.sol";
import {IStreamMeter as Meter} from "../../src/interfaces/IStreamMeter.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {GasPayments} from "../../src/libraries/GasPayments.sol";
import {KeyedProofs} from "../../src/libraries/KeyedProofs.sol";
import {MinimalProofs} from "../../src/libraries/MinimalProofs.sol";
import {Quorum} from "../../src/libraries/Quorum.sol";
import {StreamProofs} from "../../src/libraries/StreamProofs.sol";
import {EventSchedule} from "../../src/schedules/EventSchedule.sol";
import {RenewalAccount} from "../../src/schedules/RenewalAccount.sol";
import {ScheduleAccount} from "../../src/schedules/ScheduleAccount.sol";
import {TimedSchedule} from "../../src/schedules/TimedSchedule.sol";
import {AvsVerifier} from "../../src/tables/AvsVerifier.sol";
import {AtCostVaults} from "../support/AtCostVaults.sol";
import {NotingConsumer} from "../support/Consumers.sol";
import {MeteredStreams} from "../support/MeteredStreams.sol";
import {OwnTables} from "../support/OwnTables.sol";
import {Reported} from "../support/Reported.sol";
import {Scheduling} from "../support/Scheduling.sol";
import {Test} from "../support/Test.sol";
import {Trusting} from "../support/Trusting.sol";
import {MoneyVm} from "../support/Vaults.sol";

/// @title A caller that burns gas when it is paid
contract GasBurner {
    receive() external payable {
        for (uint256 end = gasleft() - 500_000; gasleft() > end;) {}
    }
}

/// @title Sends one reimbursed call in every inflated form, and compares the payments
/// @dev tests/contracts/test_reimbursements.py requires a `test_<contract>_<function>_paysForNothingAdded` for every
/// function that reimburses.
abstract contract Inflating is Test {
    MoneyVm private constant prices = MoneyVm(address(vm));
    uint256 private constant PADDING = 32_000;
    uint256 private constant FEE = 0.2 gwei;

    /// @dev The vault that credits the caller, or zero if the caller receives ether.
    address internal crediting;

    receive() external payable {}

    /// @param headWords The number of words before the call's dynamic arguments.
    /// @param offsets A bit for each of those words that is an offset.
    function assertPaysForNothingAdded(address by, address to, bytes memory call, uint256 headWords, uint256 offsets)
        internal
    {
        prices.fee(FEE);
        prices.txGasPrice(2 * FEE);
        uint256 plain = _trial(by, to, call);
        vm.assertTrue(plain != 0, "the plain call is paid");
        vm.assertTrue(_trial(by, to, bytes.concat(call, new bytes(PADDING))) <= plain, "trailing bytes");
        vm.assertTrue(_trial(by, to, _withGap(call, headWords, offsets)) <= plain, "moved offsets");

        uint256 snapshot = vm.snapshotState();
        vm.etch(by, type(GasBurner).runtimeCode);
        vm.assertTrue(_paid(by, to, call) <= plain, "gas burnt by the recipient");
        vm.revertToState(snapshot);

        prices.txGasPrice(1_000 * FEE);
        uint256 tipped = _paid(by, to, call);
        vm.assertTrue(tipped != 0 && tipped <= plain, "a high tip");
        vm.assertEq(_paid(by, to, call), 0, "a repeated call");
    }

    /// @dev Returns forms of a certificate with one non-signer that a verifier accepts once it has cached the witness.
    function inflated(bytes memory certificate) internal pure returns (bytes[3] memory forms) {
        forms[0] = bytes.concat(certificate, new bytes(32));
        Verifier.BN254Certificate memory decoded = abi.decode(certificate, (Verifier.BN254Certificate));
        decoded.nonSignerWitnesses[0].operatorInfoProof = new bytes(PADDING);
        forms[1] = abi.encode(decoded);
        decoded = abi.decode(certificate, (Verifier.BN254Certificate));
        decoded.nonSignerWitnesses[0].operatorInfo.weights = new uint256[](24);
        forms[2] = abi.encode(decoded);
    }

    function _trial(address by, address to, bytes memory call) private returns (uint256 paid) {
        uint256 snapshot = vm.snapshotState();
        paid = _paid(by, to, call);
        vm.revertToState(snapshot);
    }

    /// @dev A call that reverts is paid nothing.
    function _paid(address by, address to, bytes memory call) private returns (uint256) {
        uint256 before = _wealthOf(by);
        vm.prank(by, by);
        (bool succeeded,) = to.call(call);
        return succeeded ? _wealthOf(by) - before : 0;
    }

    function _wealthOf(address account) private view returns (uint256) {
        return account.balance + (crediting == address(0) ? 0 : IFeeVault(crediting).creditOf(address(0), account));
    }

    function _withGap(bytes memory data, uint256 headWords, uint256 offsets) private pure returns (bytes memory moved) {
        moved = new bytes(data.length + PADDING);
        uint256 head = 4 + 32 * headWords;
        assembly ("memory-safe") {
            mcopy(add(moved, 32), add(data, 32), head)
            mcopy(add(add(moved, 32), add(head, PADDING)), add(add(data, 32), head), sub(mload(data), head))
            for { let word := add(moved, 36) } offsets { word := add(word, 32) } {
                if and(offsets, 1) { mstore(word, add(mload(word), PADDING)) }
                offsets := shr(1, offsets)
            }
        }
    }
}

contract CalldataGasTest is Test {
    /// @dev The non-zero bytes after `data` must not count.
    function testFuzz_eachByteCostsWhatATransactionPays(bytes calldata all, uint256 length) external pure {
        bytes calldata data = all[:bound(length, 0, all.length)];
        uint256 expected = 0;
        for (uint256 i = 0; i < data.length; ++i) {
            expected += data[i] == 0 ? 4 : 16;
        }
        vm.assertEq(GasPayments.calldataGas(data), expected, "gas");
    }
}

contract ScheduleReimbursementsTest is Scheduling, Inflating {
    function setUp() public {
        setUpSchedules();
    }

    function _eventSchedule() private returns (EventSchedule) {
        return EventSchedule(payable(schedules.createForEvents{value: 1 ether}(eachTransfer(), limited(1 ether))));
    }

    function test_TimedSchedule_start_paysForNothingAdded() external {
        address schedule = schedules.create{value: 1 ether}(everyHour(), limited(1 ether));
        vm.warp(START + 1 hours);
        assertPaysForNothingAdded(stranger, schedule, abi.encodeCall(TimedSchedule.start, ()), 0, 0);
    }

    /// @dev The deposit and the daily limit are those of the templates.
    function test_paddedStartsRunAndLeaveTheDailyLimitAlone() external {
        TimedSchedule.Terms memory terms = everyHour();
        terms.interval = 5 minutes;
        address schedule = schedules.create{value: 0.5 ether}(terms, limited(0.05 ether));
        setPrice(0.2 gwei, 0.4 gwei);
        bytes memory padded = bytes.concat(TimedSchedule.start.selector, new bytes(125_000));
        for (uint256 i = 0; i < 12; ++i) {
            vm.warp(START + 1 hours + i * 5 minutes);
            vm.prank(stranger, stranger);
            (bool succeeded,) = schedule.call(padded);
            vm.assertTrue(succeeded, "started");
        }
        vm.assertTrue(24 * stranger.balance < 0.025 ether, "a day of such hours takes less than half the limit");
    }

    function test_EventSchedule_start_paysForNothingAdded() external {
        bytes memory call = abi.encodeCall(EventSchedule.start, (transferOf(5, 0)));
        assertPaysForNothingAdded(aggregator, address(_eventSchedule()), call, 1, 1);
    }

    function test_EventSchedule_restart_paysForNothingAdded() external {
        EventSchedule schedule = _eventSchedule();
        vm.prank(stranger);
        bytes32 failed = schedule.start(transferOf(5, 0));
        expire(failed, 0);
        assertPaysForNothingAdded(aggregator, address(schedule), abi.encodeCall(schedule.restart, (failed)), 1, 0);
    }

    function test_EventSchedule_replace_paysForNothingAdded() external {
        EventSchedule schedule = _eventSchedule();
        vm.prank(stranger);
        bytes32 early = schedule.start(transferOf(5, 0));
        assertPaysForNothingAdded(aggregator, address(schedule), abi.encodeCall(schedule.replace, (early)), 1, 0);
    }

    function test_TimedSchedule_renew_paysForNothingAdded() external {
        Types.PhaseDefinition[] memory phases = two();
        phases[0] = by(continuous("due", 1, 1), 1);
        phases[0].metadata = abi.encode(1, 1, bytes("keep=latest until=alarm,60 median"));
        registered(phases);
        TimedSchedule.Terms memory terms = everyHour();
        terms.overlap = ScheduleAccount.Overlap.SKIP;
        address schedule = schedules.create{value: 1 ether}(terms, limited(1 ether));
        bytes32 original = TimedSchedule(payable(schedule)).startNow();
        vm.warp(START + 1);
        scripted.setTableOf(AVS, 1, uint32(START) + 1, 0, STAKE);
        assertPaysForNothingAdded(aggregator, schedule, abi.encodeCall(TimedSchedule.renew, (original)), 1, 0);
    }

    function test_RenewalAccount_renew_paysForNothingAdded() external {
        address deliveries = deployed("Deliveries", abi.encode(machine));
        Renewals renewals = Renewals(deployed("Renewals", abi.encode(machine, deliveries, schedules)));
        address account = renewals.create{value: 1 ether}(limited(1 ether));
        Types.PhaseDefinition memory phase = by(continuous("price", 1, 1), 1);
        phase.metadata = abi.encode(1, 1, bytes("keep=latest median"));
        bytes32 original = machine.executeWorkflow(registered(one(phase)), "");
        vm.warp(START + 1);
        scripted.setTableOf(AVS, 1, uint32(START) + 1, 0, STAKE);
        assertPaysForNothingAdded(aggregator, account, abi.encodeCall(RenewalAccount.renew, (original)), 1, 0);
    }

    function test_Deliveries_deliver_paysForNothingAdded() external {
        Deliveries deliveries = Deliveries(deployed("Deliveries", abi.encode(machine)));
        FeeVault vault = charging(address(0), 0);
        IFeeVaultTypes.FeeSchedule memory fees;
        fees.maxGasPrice = 10 gwei;
        vault.setSchedule(fees);
        vault.deposit{value: 1 ether}();
        vault.allow(address(deliveries), 1 ether);
        bytes32 workflowId = registered(two());
        deliveries.setConsumer(workflowId, 0, address(new NotingConsumer()), 500_000);
        bytes32 executionId = machine.executeWorkflow(workflowId, "");
        complete(executionId, 0, RESULT);
        crediting = address(vault);
        bytes memory call = abi.encodeCall(deliveries.deliver, (executionId, 0, 1, RESULT));
        assertPaysForNothingAdded(stranger, address(deliveries), call, 4, 1 << 3);
    }
}

contract VaultReimbursementsTest is MeteredStreams, Inflating {
    Meter.StreamId private id;
    Meter.Absence[] private absences;

    function setUp() public {
        setUpMeter();
        id = executed(workflowId, payer);
        absences.push(Meter.Absence(2, 100));
        crediting = address(vault);
        vm.warp(START + 100);
    }

    function test_StreamMeter_settle_paysForNothingAdded() external {
        bytes memory call = abi.encodeCall(meter.settle, (id, 1, tickOf(id, 100, 100), absences));
        assertPaysForNothingAdded(listed[0], address(meter), call, 6, 3 << 4);
    }

    function test_aSettlementWithAnInflatedCertificateIsRejected() external {
        bytes memory value = abi.encodePacked(uint8(2), uint64(0), uint32(100), bytes32(0));
        Meter.SignedTick memory signed = signedTick(id, 100, value, EVERYBODY - 1);
        bytes memory certificate = signed.certificate;
        table.verifyCertificate(five, abi.decode(certificate, (Verifier.BN254Certificate)));
        bytes[3] memory forms = inflated(certificate);
        for (uint256 i = 0; i <= forms.length; ++i) {
            signed.certificate = i < forms.length ? forms[i] : certificate;
            if (i < forms.length) vm.expectRevert(MinimalProofs.PaddedProof.selector);
            vm.prank(listed[0]);
            meter.settle(id, 1, signed, absences);
        }
    }

    function test_StreamMeter_correct_paysForNothingAdded() external {
        Meter.SignedTick memory signed = tickOf(id, 100, 100);
        vm.prank(listed[0]);
        meter.settle(id, 1, signed, absences);
        Meter.Period memory period = Meter.Period(1, 100, 100, listed[0], absences);
        bytes memory call = abi.encodeCall(meter.correct, (id, period, new uint32[](1)));
        assertPaysForNothingAdded(listed[1], address(meter), call, 5, 3 << 3);
    }

    function test_StreamBills_close_paysForNothingAdded() external {
        vm.prank(payer);
        machine.cancelExecution(id.executionId);
        vm.warp(block.timestamp + WINDOW);
        assertPaysForNothingAdded(listed[0], address(meter), abi.encodeCall(meter.close, (id.executionId)), 1, 0);
    }

    function test_WorkflowStateMachine_submitPhaseResult_paysForNothingAdded() external {
        vault.setSchedule(fees(ETHER, 0.01 ether));
        bytes32 executionId = executed(registered(one(immediate("price"))), payer).executionId;
        bytes memory certificate = certificateFor(executionId, 0, 0, RESULT, EVERYBODY);
        bytes memory call = abi.encodeCall(machine.submitPhaseResult, (executionId, 0, 0, RESULT, certificate));
        assertPaysForNothingAdded(listed[0], address(machine), call, 5, 3 << 3);
    }
}

contract FeedReimbursementsTest is Trusting, Inflating {
    GasDeposits private deposits;
    address private feed;

    function setUp() public {
        setUpTrust();
        deposits = GasDeposits(deployed("GasDeposits", ""));
        deposits.deposit{value: 1 ether}(address(this));
        deposits.setTerms(1 ether, 10 gwei, new address[](0));
        _cover(deployed("StreamFeed", abi.encode(source, uint32(1), uint32(600), uint8(2), bytes32(0), "")));
    }

    function _cover(address feed_) private {
        feed = feed_;
        deposits.setTarget(feed, 5_000_000, 0);
    }

    function _refuses(bytes memory proof) private {
        vm.expectRevert(MinimalProofs.PaddedProof.selector);
        deposits.updateFeed(address(this), feed, proof);
    }

    function test_GasDeposits_updateFeed_paysForNothingAdded() external {
        bytes memory proof = signedBy(EVERYBODY, valueAt(uint64(block.timestamp), 5_000));
        bytes memory call = abi.encodeCall(deposits.updateFeed, (address(this), feed, proof));
        assertPaysForNothingAdded(named("relayer"), address(deposits), call, 3, 1 << 2);
    }

    function test_GasDeposits_updateFeedFromReserve_paysForNothingAdded() external {
        _cover(deployed("GuardedStreamFeed", abi.encode(source, limits(), policy, tenPercent(), 8, bytes32(0), "")));
        deposits.setReserve(feed, 0.5 ether, "");
        deposits.updateFeed(address(this), feed, singleProof(block.timestamp, 5_000));
        bytes memory crash = singleProof(block.timestamp + 1, 2_500);
        bytes memory call = abi.encodeCall(deposits.updateFeedFromReserve, (address(this), feed, crash));
        assertPaysForNothingAdded(named("relayer"), address(deposits), call, 3, 1 << 2);
    }

    function test_anInflatedProofIsNotReimbursed() external {
        bytes memory proof = signedBy(EVERYBODY - 1, valueAt(uint64(block.timestamp), 5_000));
        StreamProofs.Proof memory decoded = abi.decode(proof, (StreamProofs.Proof));
        table.verifyCertificate(five, abi.decode(decoded.certificate, (Verifier.BN254Certificate)));
        _refuses(bytes.concat(proof, new bytes(32)));
        _refuses(abi.encode(decoded, new bytes(1_000)));
        _refuses(abi.encode(decoded, definition, new KeyedProofs.Entry[](1)));
        bytes[3] memory forms = inflated(decoded.certificate);
        for (uint256 i = 0; i < forms.length; ++i) {
            decoded.certificate = forms[i];
            _refuses(abi.encode(decoded));
        }
        deposits.updateFeed(address(this), feed, proof);
    }

    function test_aKeyedProofIsReimbursedWithEachKeyOnce() external {
        trustStream(5, new address[](0));
        _cover(deployed("KeyedFeed", abi.encode(source, limits(), policy, tenPercent(), 8, 5)));
        KeyedProofs.Update memory update = keyedUpdate(block.timestamp, valuesOf(100, 200), 3);
        bytes memory proof = encoded(update);
        _refuses(bytes.concat(proof, new bytes(32)));
        update.entries[2] = update.entries[0];
        _refuses(encoded(update));
        deposits.updateFeed(address(this), feed, proof);
    }

    function test_anEcdsaProofIsReimbursedWithoutPadding() external {
        useEcdsa();
        _cover(deployed("KeyedFeed", abi.encode(source, Quorum.Limits(1, 1 days), policy, tenPercent(), 8, 5)));
        KeyedProofs.Update memory update = keyedUpdate(block.timestamp, valuesOf(100, 200), 2);
        bytes memory proof = encoded(update);
        update.proof.certificate = bytes.concat(update.proof.certificate, new bytes(32));
        _refuses(encoded(update));
        deposits.updateFeed(address(this), feed, proof);
    }
}

contract ReportReimbursementsTest is Reported, Inflating {
    GasDeposits private deposits;
    bytes private report;

    function setUp() public {
        setUpReports();
        reports.setConsumer(workflowId, 0, ELSEWHERE, address(new NotingConsumer()), GAS, 0);
        deposits = GasDeposits(deployed("GasDeposits", ""));
        deposits.deposit{value: 1 ether}(address(this));
        deposits.setTerms(1 ether, 10 gwei, new address[](0));
        deposits.setTarget(address(remote), 2_000_000, 0);
        bytes32 executionId = completedBy(address(this), RESULT);
        report = reportOf(executionId, number, RESULT);
    }

    function test_GasDeposits_deliverReport_paysForNothingAdded() external {
        bytes memory call =
            abi.encodeCall(deposits.deliverReport, (address(remote), report, signedBy(EVERYBODY, report)));
        vm.chainId(ELSEWHERE);
        assertPaysForNothingAdded(named("relayer"), address(deposits), call, 3, 3 << 1);
    }

    function test_aReportWithAnInflatedCertificateIsNotReimbursed() external {
        bytes memory certificate = signedBy(EVERYBODY - 1, report);
        table.verifyCertificate(five, abi.decode(certificate, (Verifier.BN254Certificate)));
        vm.chainId(ELSEWHERE);
        bytes[3] memory forms = inflated(certificate);
        for (uint256 i = 0; i < forms.length; ++i) {
            vm.expectRevert(MinimalProofs.PaddedProof.selector);
            deposits.deliverReport(address(remote), report, forms[i]);
        }
        deposits.deliverReport(address(remote), report, certificate);
    }
}

contract AtCostReimbursementsTest is AtCostVaults, Inflating {
    function setUp() public {
        setUpAtCost();
        crediting = address(atCost);
    }

    function test_VaultRecounts_timeOut_paysForNothingAdded() external {
        bytes32 id = fromBalance(action);
        skip(TIMEOUT + 1);
        assertPaysForNothingAdded(listed[0], address(atCost), abi.encodeCall(recounts.timeOut, (id, 0)), 2, 0);
    }

    function test_VaultRecounts_recount_paysForNothingAdded() external {
        Meter.StreamId memory id = _cancelledStream();
        bytes memory call = abi.encodeCall(recounts.recount, (id, lastTick(id, 30, 28)));
        assertPaysForNothingAdded(listed[0], address(atCost), call, 4, 1 << 3);
    }

    function test_VaultRecounts_refund_paysForNothingAdded() external {
        bytes32 id = _cancelledStream().executionId;
        skip(WINDOW);
        assertPaysForNothingAdded(listed[0], address(atCost), abi.encodeCall(recounts.refund, (id)), 1, 0);
    }

    function test_VaultPayouts_payOut_paysForNothingAdded() external {
        bytes memory call = abi.encodeCall(payouts.payOut, (tables[0], _duePage()));
        assertPaysForNothingAdded(listed[0], address(atCost), call, 5, 1 << 4);
    }

    function test_VaultPayouts_forfeit_paysForNothingAdded() external {
        AtCost.Page memory page = _duePage();
        page.missedBps = new uint16[](MEMBERS);
        page.missedBps[0] = 10_000;
        AtCost.AbsenceReport memory report = payOutBy(listed[1], tables[0], page);
        vm.warp(report.until);
        assertPaysForNothingAdded(listed[0], address(atCost), abi.encodeCall(payouts.forfeit, (report)), 1, 1);
    }

    function _cancelledStream() private returns (Meter.StreamId memory id) {
        id = Meter.StreamId(fromBalance(watch), 0, 1);
        skip(295);
        cancel(id.executionId);
    }

    function _duePage() private returns (AtCost.Page memory) {
        resultBy(listed[0], fromBalance(action), 0);
        resultBy(listed[1], fromBalance(action), 0);
        skip(7 days);
        return pageOf(tables[0]);
    }
}

contract TableReimbursementsTest is OwnTables, Inflating {
    address private sender = named("sender");

    function setUp() public {
        setUpOwnTables();
        MoneyVm(address(vm)).deal(sender, 1);
        advance(REFRESH_INTERVAL);
    }

    function test_AvsVerifier_refresh_paysForNothingAdded() external onBothCurves {
        MoneyVm(address(vm)).deal(address(verifier), 1 ether);
        assertPaysForNothingAdded(sender, address(verifier), abi.encodeCall(verifier.refresh, (tested)), 2, 0);
    }

    function test_AvsVerifier_handOver_paysForNothingAdded() external onBothCurves {
        verifier.refresh(tested);
        (bytes memory first, bytes memory next) = (snapshotAt(FIRST), snapshotAt(latest()));
        vm.chainId(STAKE_CHAIN + 1);
        vm.prank(TIMELOCK);
        verifier.reset(tested, first, AvsVerifier.HandoverTerms(address(0), TWO_THIRDS, 1));
        MoneyVm(address(vm)).deal(address(verifier), 1 ether);
        bytes memory certificate = certificateBy(15, FIRST, verifier.handoverHash(tested, address(0), FIRST, next));
        bytes memory call = abi.encodeCall(verifier.handOver, (tested, next, certificate));
        assertPaysForNothingAdded(sender, address(verifier), call, 4, 1 << 2 | 1 << 3);
    }
}
