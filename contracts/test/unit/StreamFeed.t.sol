// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {StreamFeed} from "../../src/consumers/StreamFeed.sol";
import {StreamFeedWithLimits} from "../../src/consumers/StreamFeedWithLimits.sol";
import {ICertificateVerifier} from "../../src/interfaces/ICertificateVerifier.sol";
import {IEcdsaOperatorTable} from "../../src/interfaces/IEcdsaOperatorTable.sol";
import {IPriceById} from "../../src/interfaces/IPriceById.sol";
import {IWorkflowStateMachineErrors as Errors} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {Quorum} from "../../src/libraries/Quorum.sol";
import {StreamProofs} from "../../src/libraries/StreamProofs.sol";
import {Streamed} from "../support/Streamed.sol";

/// @notice Anybody brings a stream's value, and nobody anything else.
/// @dev Plan: test/tree/streams.tree
contract StreamFeedTest is Streamed {
    uint32 private constant MAX_AGE = 60;
    uint256 private constant FOUR_OF_FIVE = 30;
    bytes32 private constant ID = "ETH / USD";

    StreamFeed private feed;

    function setUp() public {
        setUpStream();
        feed = _feed();
    }

    function _feed() private returns (StreamFeed) {
        return StreamFeed(deployed("StreamFeed", abi.encode(source, uint32(1), MAX_AGE, uint8(2), ID, "ETH / USD")));
    }

    function _now() private view returns (uint64) {
        return uint64(block.timestamp);
    }

    function _bring(bytes memory proof) private {
        vm.prank(named("stranger"));
        feed.update(proof);
    }

    function _refuses(bytes memory proof, bytes4 why) private {
        vm.expectPartialRevert(why);
        _bring(proof);
        vm.assertEq(feed.latestRound(), 0, "nothing has changed");
    }

    // ── What readers get ─────────────────────────────────────────────────────────────────────────────

    function test_readersOfEitherKindFindTheValue() external {
        _bring(signedBy(FOUR_OF_FIVE, valueAt(_now() - 3, 1_234)));
        (uint80 round, int256 answer, uint256 startedAt, uint256 updatedAt, uint80 answeredIn) = feed.latestRoundData();
        vm.assertTrue(answer == 1_234 && feed.latestAnswer() == 1_234, "answer");
        vm.assertTrue(updatedAt == block.timestamp - 3 && startedAt == updatedAt, "time");
        vm.assertTrue(round == feed.latestRound() && answeredIn == round, "round");
        IPriceById.Price memory price = feed.getPriceNoOlderThan(ID, 3);
        vm.assertTrue(price.price == 1_234 && price.expo == -2 && price.publishTime == updatedAt, "by id");
        vm.expectRevert(IPriceById.StalePrice.selector);
        feed.getPriceNoOlderThan(ID, 2);
        vm.expectRevert(IPriceById.PriceFeedNotFound.selector);
        feed.getPriceUnsafe("BTC / USD");
        vm.expectRevert(abi.encodeWithSelector(StreamFeed.NoRound.selector, round - 1));
        feed.getRoundData(round - 1);
    }

    function test_beforeTheFirstValueNobodyGetsOne() external {
        vm.expectRevert(abi.encodeWithSelector(StreamFeed.NoRound.selector, 0));
        feed.latestRoundData();
        vm.expectRevert(IPriceById.PriceFeedNotFound.selector);
        feed.getPriceNoOlderThan(ID, type(uint256).max);
    }

    function test_aValueIsReadInTheTransactionThatBringsIt() external {
        bytes[] memory proofs = new bytes[](1);
        proofs[0] = signedBy(EVERYBODY, valueAt(_now(), 7));
        vm.assertEq(feed.getUpdateFee(proofs), 0, "fee");
        feed.updatePriceFeeds(proofs);
        vm.assertTrue(feed.getPriceNoOlderThan(ID, 0).price == 7, "price");
    }

    /// @dev Wherever the verifier has the same table: the proof says which chain it is of, and not where it counts.
    function test_theSameProofHoldsOnAnotherChain() external {
        bytes memory proof = signedBy(EVERYBODY, valueAt(_now(), 7));
        vm.chainId(8_453);
        _bring(proof);
        vm.assertTrue(feed.latestAnswer() == 7, "answer");
    }

    /// @dev Operators do not wait for blocks. Readers subtract the time from the block's.
    function test_aValueAheadOfTheBlockIsOfNow() external {
        _bring(signedBy(EVERYBODY, valueAt(_now() + 60, 7)));
        (,,, uint256 updatedAt,) = feed.latestRoundData();
        vm.assertEq(updatedAt, block.timestamp, "time");
        vm.assertTrue(feed.getPriceNoOlderThan(ID, 0).price == 7, "price");
    }

    function test_aPriceBeyondPythsFormIsSaidToBe() external {
        int256 large = int256(type(int64).max) + 1;
        _bring(signedBy(EVERYBODY, valueAt(_now(), large)));
        vm.assertTrue(feed.latestAnswer() == large, "answer");
        vm.expectRevert(abi.encodeWithSelector(StreamFeed.PriceTooLarge.selector, large));
        feed.getPriceUnsafe(ID);
    }

    // ── Order and age ────────────────────────────────────────────────────────────────────────────────

    /// @dev Whoever is a moment late can go on: nobody can have their transaction fail by being quicker.
    function test_olderValueIsIgnored() external {
        _bring(signedBy(EVERYBODY, valueAt(_now(), 2)));
        _bring(signedBy(EVERYBODY, valueAt(_now() - 1, 1)));
        _bring(signedBy(EVERYBODY, valueAt(_now(), 3)));
        vm.assertTrue(feed.latestAnswer() == 2, "the newest stays");
    }

    function test_whatIsTooOldOrOfTheFutureIsRefused() external {
        _refuses(signedBy(EVERYBODY, valueAt(_now() - MAX_AGE - 1, 1)), StreamFeed.TooOld.selector);
        _refuses(signedBy(EVERYBODY, valueAt(_now() + 61, 1)), StreamFeed.TooEarly.selector);
        _bring(signedBy(EVERYBODY, valueAt(_now() - MAX_AGE, 1)));
    }

    /// @dev Anybody may go on executing a version whose code was corrected since.
    function test_afterALaterVersionEarlierOnesDoNotCount() external {
        StreamProofs.Proof memory proof = valueAt(_now(), 2);
        proof.version = 2;
        _bring(signedBy(EVERYBODY, proof));
        vm.assertEq(feed.workflowVersion(), 2, "version");
        bytes memory earlier = signedBy(EVERYBODY, valueAt(_now() + 1, 1));
        vm.expectRevert(abi.encodeWithSelector(StreamFeed.OldVersion.selector, 2, 1));
        _bring(earlier);
    }

    function test_whatIsNoPriceIsRefused() external {
        StreamProofs.Proof memory proof = valueAt(_now(), 0);
        proof.value = abi.encode(uint256(1) << 191);
        _refuses(signedBy(EVERYBODY, proof), StreamFeed.NotAPrice.selector);
        proof.value = "text";
        _refuses(signedBy(EVERYBODY, proof), StreamFeed.NotAPrice.selector);
    }

    // ── Stake alone ──────────────────────────────────────────────────────────────────────────────────

    function testFuzz_certificateBelowQuorumReverts(uint256 mask) external {
        mask = bound(mask, 0, EVERYBODY);
        bytes memory proof = signedBy(mask, valueAt(_now(), 7));
        bool suffices = mask != 0 && stakeOf(mask) * 10_000 >= uint256(TWO_THIRDS) * stakeOf(EVERYBODY);
        if (!suffices) vm.expectPartialRevert(StreamProofs.TooLittleStake.selector);
        _bring(proof);
        vm.assertTrue(feed.latestAnswer() == (suffices ? int256(7) : int256(0)), "answer");
    }

    function test_operatorsWithKeysOnTheOtherCurveWillDo() external {
        (source.operatorSet, source.isEcdsa) = (keyed, true);
        source.verifier = ICertificateVerifier(address(ecdsaTable));
        feed = _feed();
        StreamProofs.Proof memory proof = valueAt(_now(), 7);
        bytes32 about = StreamProofs.messageHash(source, proof);
        uint32 newest = ecdsaTable.latestReferenceTimestamp(keyed);
        proof.certificate = abi.encode(ecdsaCertificate(newest, about, inOrder(1)));
        _refuses(abi.encode(proof), StreamProofs.TooLittleStake.selector);
        proof.certificate = abi.encode(ecdsaCertificate(newest, about, inOrder(7)));
        _bring(abi.encode(proof));
        vm.assertTrue(feed.latestAnswer() == 7, "answer");
    }

    // ── A stranger's tries ───────────────────────────────────────────────────────────────────────────

    /// @dev Each field of a proof that was signed, changed on its own.
    function testFuzz_tamperingWithAnyProofFieldReverts(uint256 which, uint32 by) external {
        StreamProofs.Proof memory proof = valueAt(_now(), 7);
        signedBy(EVERYBODY, proof);
        which = bound(which, 0, 8);
        by = uint32(bound(by, 1, 50));
        if (which == 0) proof.version += by;
        if (which == 1) proof.executionNumber += by;
        if (which == 2) proof.initiator = address(uint160(by));
        if (which == 3) proof.attempt += by;
        if (which == 4) proof.tick += by;
        if (which == 5) proof.round += by;
        if (which == 6) proof.time += by;
        if (which == 7) proof.count += by;
        if (which == 8) proof.value = abi.encode(7 + uint256(by));
        _refuses(abi.encode(proof), StreamProofs.OtherStream.selector);
    }

    /// @dev What operators sign for somebody else's stream, or for the same workflow with another payload, is no answer here.
    function testFuzz_valueOfAnotherStreamReverts(uint256 which) external {
        StreamProofs.Source memory own = source;
        which = bound(which, 0, 6);
        if (which == 0) source.homeChain = 10;
        if (which == 1) source.stateMachine = named("another machine");
        if (which == 2) source.creator = named("stranger");
        if (which == 3) source.workflowNameHash = keccak256("price-disagreement");
        if (which == 4) source.phaseIndex = 1;
        if (which == 5) source.payloadHash = keccak256("another asset");
        if (which == 6) source.operatorSet = alone;
        bytes memory proof = signedBy(EVERYBODY, valueAt(_now(), 7));
        source = own;
        _refuses(proof, StreamProofs.OtherStream.selector);
    }

    function test_anotherSetsOperatorsDoNotCount() external {
        StreamProofs.Proof memory proof = valueAt(_now(), 7);
        bytes32 about = StreamProofs.messageHash(source, proof);
        proof.certificate = abi.encode(certifyAlone(table.latestReferenceTimestamp(five), about));
        _refuses(abi.encode(proof), bytes4(keccak256("VerificationFailed()")));
    }

    /// @dev A result of the phase is signed with tick 0, and may have any bytes.
    function test_aPhasesResultIsNoValue() external {
        StreamProofs.Proof memory proof = valueAt(_now(), 7);
        proof.tick = 0;
        _refuses(signedBy(EVERYBODY, proof), StreamProofs.NotATick.selector);
    }

    /// @dev Operators who have sold their stake could sign by a table in which they still have it.
    function test_anOutdatedTableCountsForAWhile() external {
        uint32 old = table.latestReferenceTimestamp(five);
        vm.warp(START + OVERLAP);
        table.publishTable(five);
        _bring(signedUnder(old, EVERYBODY, valueAt(_now(), 1)));
        vm.warp(START + OVERLAP + 1);
        table.publishTable(five);
        bytes memory proof = signedUnder(old, EVERYBODY, valueAt(_now(), 2));
        vm.expectPartialRevert(StreamProofs.OldTable.selector);
        _bring(proof);
        _bring(signedBy(EVERYBODY, valueAt(_now(), 3)));
    }

    function test_aFeedWithoutAThresholdIsNotMade() external {
        source.threshold = 0;
        vm.expectRevert(abi.encodeWithSelector(StreamProofs.NotAThreshold.selector, 0));
        this.makeFeed();
        source.threshold = 10_001;
        vm.expectRevert(abi.encodeWithSelector(StreamProofs.NotAThreshold.selector, 10_001));
        this.makeFeed();
    }

    function makeFeed() external {
        new StreamFeed(source, 1, MAX_AGE, 2, ID, "");
    }

    // ── Minimum stake and table age ──────────────────────────────────────────────────────────────────

    function _feedWith(uint256 minStake, uint32 maxTableAge) private returns (StreamFeed) {
        bytes memory arguments =
            abi.encode(source, uint32(1), MAX_AGE, uint8(2), ID, "", Quorum.Limits(minStake, maxTableAge));
        return StreamFeed(deployed("StreamFeedWithLimits", arguments));
    }

    function test_pythsConditionalUpdateAndDefaultAge() external {
        StreamFeedWithLimits limited = StreamFeedWithLimits(address(_feedWith(1, 1 days)));
        (bytes[] memory proofs, bytes32[] memory ids, uint64[] memory times) =
            (new bytes[](1), new bytes32[](1), new uint64[](1));
        (proofs[0], ids[0], times[0]) = (signedBy(EVERYBODY, valueAt(_now(), 7)), ID, _now());
        limited.updatePriceFeedsIfNecessary(proofs, ids, times);
        vm.assertTrue(limited.getPrice(ID).price == 7, "price");
        vm.expectRevert(StreamFeedWithLimits.NoFreshUpdate.selector);
        limited.updatePriceFeedsIfNecessary(proofs, ids, times);
        vm.expectRevert(StreamFeedWithLimits.InvalidArgument.selector);
        limited.updatePriceFeedsIfNecessary(proofs, ids, new uint64[](0));
        vm.warp(block.timestamp + MAX_AGE + 1);
        vm.expectRevert(bytes4(keccak256("StalePrice()")));
        limited.getPrice(ID);
    }

    function test_updateSignedByOneWeiOfStakeReverts() external {
        (source.operatorSet, source.isEcdsa) = (keyed, true);
        source.verifier = ICertificateVerifier(address(ecdsaTable));
        uint256 total = ecdsaTable.getTotalStakeWeights(keyed, uint32(START))[0];
        StreamFeed[2] memory feeds = [_feed(), _feedWith(300, 10 days)];
        uint256[2] memory minimums = [(total + 1) / 2, 300];

        vm.warp(START + 30 days);
        IEcdsaOperatorTable.EcdsaOperatorEntry[] memory entries = rows(1);
        entries[0].weights = new uint256[](1);
        entries[0].weights[0] = 1;
        uint32 latest = ecdsaTable.publishTable(keyed, entries);
        StreamProofs.Proof memory proof = valueAt(_now(), 666);
        proof.certificate = abi.encode(ecdsaCertificate(latest, StreamProofs.messageHash(source, proof), inOrder(1)));
        for (uint256 i = 0; i < 2; ++i) {
            vm.expectRevert(abi.encodeWithSelector(Errors.RequiredStakeNotMet.selector, minimums[i], 1));
            feeds[i].update(abi.encode(proof));
        }
    }

    function test_theMinimumAppliesToTheTableNotToTheSigners() external {
        feed = _feedWith(stakeOf(EVERYBODY) + 1, 10 days);
        _refuses(signedBy(EVERYBODY, valueAt(_now(), 7)), Errors.RequiredStakeNotMet.selector);
        feed = _feedWith(stakeOf(EVERYBODY), 10 days);
        _bring(signedBy(FOUR_OF_FIVE, valueAt(_now(), 7)));
        vm.assertTrue(feed.latestAnswer() == 7, "answer");
    }

    /// @dev Tables come weekly, and the verifier's staleness period is 0.
    function test_aTableExpiresWhileItsStakeIsStillSlashable() external {
        StreamFeed[2] memory feeds = [feed, _feedWith(1, 13 days)];
        uint256[2] memory lastSeconds = [START + 10 days, START + 13 days];
        vm.warp(START + 7 days);
        table.publishTable(five);
        for (uint256 i = 0; i < 2; ++i) {
            vm.warp(lastSeconds[i]);
            feeds[i].update(signedUnder(uint32(START), EVERYBODY, valueAt(_now(), 1)));
            vm.warp(lastSeconds[i] + 1);
            bytes memory proof = signedUnder(uint32(START), EVERYBODY, valueAt(_now(), 666));
            vm.expectRevert(abi.encodeWithSelector(Quorum.TableExpired.selector, START, lastSeconds[i]));
            feeds[i].update(proof);
            feeds[i].update(signedBy(EVERYBODY, valueAt(_now(), 2)));
            vm.assertTrue(feeds[i].latestAnswer() == 2, "the newer table counts");
        }
    }

    function test_theLatestTableExpiresToo() external {
        vm.warp(START + 10 days + 1);
        _refuses(signedBy(EVERYBODY, valueAt(_now(), 7)), Quorum.TableExpired.selector);
    }

    function test_aContractThatPassesNoLimitsGetsTheLongestTableAge() external {
        StreamProofs.Proof memory proof = valueAt(_now(), 7);
        signedBy(EVERYBODY, proof);
        vm.warp(START + 13 days);
        this.verifyWithoutLimits(proof);
        vm.warp(START + 13 days + 1);
        vm.expectPartialRevert(Quorum.TableExpired.selector);
        this.verifyWithoutLimits(proof);
    }

    function verifyWithoutLimits(StreamProofs.Proof memory proof) external {
        StreamProofs.verify(source, proof);
    }

    function test_limitsThatProtectNothingAreRejected() external {
        vm.expectRevert(Quorum.NoMinimumStake.selector);
        this.makeFeedWith(0, 10 days);
        vm.expectRevert(abi.encodeWithSelector(Quorum.TableAgeOutOfRange.selector, 13 days, 0));
        this.makeFeedWith(1, 0);
        vm.expectRevert(abi.encodeWithSelector(Quorum.TableAgeOutOfRange.selector, 13 days, 13 days + 1));
        this.makeFeedWith(1, 13 days + 1);
    }

    function test_onlyTheDefaultLimitsNeedATableAtDeployment() external {
        source.operatorSet.id = 999;
        vm.expectPartialRevert(Errors.TableMissing.selector);
        this.makeFeed();
        vm.assertEq(_feedWith(5, 1 days).minStake(), 5, "minimum stake");
    }

    function makeFeedWith(uint256 minStake, uint32 maxTableAge) external {
        new StreamFeedWithLimits(source, 1, MAX_AGE, 2, ID, "", Quorum.Limits(minStake, maxTableAge));
    }

    // ── Signed counters ──────────────────────────────────────────────────────────────────────────────

    function _ofVersion(uint32 version, int256 value) private view returns (StreamProofs.Proof memory proof) {
        proof = valueAt(_now(), value);
        proof.version = version;
    }

    function test_aFalseVersionBlocksTheFeedOnlyUntilTheNextTable() external {
        _bring(signedBy(EVERYBODY, _ofVersion(type(uint32).max, 666)));
        vm.warp(START + 7 days);
        table.publishTable(five);
        _bring(signedBy(EVERYBODY, _ofVersion(1, 500_100)));
        vm.assertTrue(feed.latestAnswer() == 500_100 && feed.workflowVersion() == 1, "recovered");
    }

    function test_aRunningExecutionOfAnEarlierVersionNeverTakesOver() external {
        _bring(signedBy(EVERYBODY, _ofVersion(2, 2)));
        vm.warp(START + 7 days);
        table.publishTable(five);
        bytes memory proof = signedUnder(uint32(START), EVERYBODY, _ofVersion(1, 1));
        vm.expectRevert(abi.encodeWithSelector(StreamFeed.OldVersion.selector, 2, 1));
        _bring(proof);
    }

    function test_aRetryOfAnEarlierVersionNeverTakesOver() external {
        _bring(signedBy(EVERYBODY, _ofVersion(2, 2)));
        vm.warp(START + 7 days);
        uint32 newest = table.publishTable(five);
        StreamProofs.Proof memory retry = _ofVersion(1, 1);
        retry.attempt = 2;
        bytes memory proof = signedUnder(newest, EVERYBODY, retry);
        vm.expectRevert(abi.encodeWithSelector(StreamFeed.OldVersion.selector, 2, 1));
        _bring(proof);
        _bring(signedUnder(newest, EVERYBODY, _ofVersion(1, 1)));
    }

    function test_aNewTableAdmitsNoEarlierVersionWithinADayOfAnUpdate() external {
        _bring(signedBy(EVERYBODY, _ofVersion(2, 2)));
        vm.warp(START + 1 days);
        table.publishTable(five);
        bytes memory proof = signedBy(EVERYBODY, _ofVersion(1, 1));
        vm.expectRevert(abi.encodeWithSelector(StreamFeed.OldVersion.selector, 2, 1));
        _bring(proof);
    }

    function test_aVersionBeforeTheFirstNeverCounts() external {
        feed = StreamFeed(deployed("StreamFeed", abi.encode(source, uint32(2), MAX_AGE, uint8(2), ID, "")));
        vm.warp(START + 7 days);
        table.publishTable(five);
        _refuses(signedBy(EVERYBODY, _ofVersion(1, 1)), StreamFeed.OldVersion.selector);
    }

    function test_aFalseTimeBlocksTheFeedForAMinuteAtMost() external {
        _refuses(signedBy(EVERYBODY, valueAt(type(uint32).max, 666)), StreamFeed.TooEarly.selector);
        _refuses(signedBy(EVERYBODY, valueAt(type(uint64).max, 666)), StreamFeed.TooEarly.selector);
        StreamProofs.Proof memory proof = valueAt(_now() + 60, 666);
        (proof.executionNumber, proof.tick, proof.count) = (type(uint64).max, type(uint32).max, type(uint32).max);
        _bring(signedBy(EVERYBODY, proof));
        vm.warp(START + 61);
        _bring(signedBy(EVERYBODY, valueAt(_now(), 7)));
        vm.assertTrue(feed.latestAnswer() == 7, "answer");
    }

    // ── The same bytes as elsewhere ──────────────────────────────────────────────────────────────────

    function test_aValueIsSignedAsTheStateMachineWouldHaveIt() external {
        StreamProofs.Proof memory proof = valueAt(_now(), 7);
        vm.prank(proof.initiator);
        bytes32 executionId = machine.executeWorkflow(workflowId, "payload");
        proof.tick = 0;
        bytes memory signed = abi.encodePacked(uint8(2), proof.time, proof.count, proof.value);
        bytes32 expected = machine.getMessageHash(executionId, 0, 0, signed);
        vm.assertEq(StreamProofs.messageHash(source, proof), expected, "message hash");
    }

    function test_gas() external {
        feed.update(signedBy(EVERYBODY, valueAt(_now(), 1)));
        vm.warp(START + 1);
        feed.update(signedBy(EVERYBODY, valueAt(_now(), 2)));
        vm.snapshotGasLastCall("streams", "update, all signed");
        vm.warp(START + 2);
        feed.update(signedBy(FOUR_OF_FIVE, valueAt(_now(), 3)));
        vm.snapshotGasLastCall("streams", "update, one absent for the first time");
        vm.warp(START + 3);
        feed.update(signedBy(FOUR_OF_FIVE, valueAt(_now(), 4)));
        vm.snapshotGasLastCall("streams", "update, one absent");
    }
}
