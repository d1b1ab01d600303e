// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {GasDeposits} from "../../src/GasDeposits.sol";
import {BoundedPrices} from "../../src/consumers/BoundedPrices.sol";
import {GuardedStream} from "../../src/consumers/GuardedStream.sol";
import {GuardedStreamFeed} from "../../src/consumers/GuardedStreamFeed.sol";
import {LatestRound} from "../../src/consumers/LatestRound.sol";
import {IGuard} from "../../src/interfaces/IGuard.sol";
import {IPythPrices} from "../../src/interfaces/IPythPrices.sol";
import {ITrustPolicy} from "../../src/interfaces/ITrustPolicy.sol";
import {DefinitionProofs} from "../../src/libraries/DefinitionProofs.sol";
import {Quorum} from "../../src/libraries/Quorum.sol";
import {StreamProofs} from "../../src/libraries/StreamProofs.sol";
import {Trusting} from "../support/Trusting.sol";

/// @notice The policy, guard and bounds of a single-value stream feed.
contract GuardedStreamFeedTest is Trusting {
    bytes32 private constant ID = keccak256("ETH/USD");

    GuardedStreamFeed private feed;

    function setUp() public {
        setUpTrust();
        feed = deployFeed(limits(), tenPercent());
    }

    function test_bothCurves_andBothReadInterfaces() external {
        for (uint256 curve = 0; curve < 2; ++curve) {
            feed.updatePriceFeeds(listOf(singleProof(START + 5, 100)));
            feed.update(singleProof(START + 4, 101));
            (uint80 round, int256 answer,, uint256 updatedAt,) = feed.latestRoundData();
            vm.assertTrue(round == START + 5 && answer == 100 && updatedAt == START, "Chainlink");
            IPythPrices.Price memory price = feed.getPriceNoOlderThan(ID, 0);
            vm.assertTrue(price.price == 100 && price.expo == -8 && price.publishTime == START, "Pyth");
            vm.assertTrue(feed.getPrice(ID).price == 100, "Pyth's default age");
            vm.expectRevert(IPythPrices.PriceFeedNotFound.selector);
            feed.getPriceUnsafe("another");
            useEcdsa();
            feed = deployFeed(Quorum.Limits(1, 13 days), tenPercent());
        }
    }

    function test_stolenKey_changesNothing() external {
        definition = hashOf(2);
        propose(2);
        _refuses(singleProof(START, 1), ITrustPolicy.DefinitionNotTrusted.selector);
        StreamProofs.Proof memory proof = certified(valueAt(uint64(START), 1), DefinitionProofs.SINGLE, EVERYBODY);
        definition = hashOf(1);
        _refuses(abi.encode(proof, definition), StreamProofs.OtherStream.selector);

        source.payloadHash = keccak256("DOGE/USD");
        _refuses(singleProof(START, 1), StreamProofs.OtherStream.selector);
        (source.payloadHash, source.phaseIndex) = (keccak256("payload"), 1);
        _refuses(singleProof(START, 1), StreamProofs.OtherStream.selector);
        (source.phaseIndex, source.operatorSet) = (0, alone);
        _refuses(singleProof(START, 1), StreamProofs.OtherStream.selector);
        source.operatorSet = five;
        proof = certified(valueAt(uint64(START), 1), DefinitionProofs.SINGLE, 7);
        _refuses(abi.encode(proof, definition), StreamProofs.TooLittleStake.selector);

        vm.prank(OWNER);
        policy.allowStarter(named("schedule"), true);
        _refuses(singleProof(START, 1), ITrustPolicy.InitiatorNotTrusted.selector);
    }

    function test_otherFormatsDoNotPass() external {
        StreamProofs.Proof memory proof = certified(valueAt(uint64(START), 1), DefinitionProofs.KEYED, EVERYBODY);
        _refuses(abi.encode(proof, definition), StreamProofs.OtherStream.selector);
        proof = abi.decode(signedBy(EVERYBODY, proof), (StreamProofs.Proof));
        _refuses(abi.encode(proof, definition), StreamProofs.OtherStream.selector);
        proof.tick = 0;
        proof = certified(proof, DefinitionProofs.SINGLE, EVERYBODY);
        _refuses(abi.encode(proof, definition), StreamProofs.NotATick.selector);
    }

    function test_theGuardianStopsTheFeed_andTheOwnerRestoresIt() external {
        feed.update(singleProof(START, 1_000_000));
        stop();
        skip(10);
        bytes memory duringTheStop = singleProof(START + 10, 1_000_000);
        _refuses(duringTheStop, IGuard.GuardStopped.selector);
        vm.expectRevert(IGuard.GuardStopped.selector);
        feed.latestAnswer();
        vm.expectRevert(IGuard.GuardStopped.selector);
        feed.getPriceUnsafe(ID);

        resume();
        _refuses(duringTheStop, GuardedStream.BeforeResume.selector);
        vm.expectPartialRevert(LatestRound.NoRound.selector);
        feed.latestAnswer();
        vm.expectRevert(IPythPrices.PriceFeedNotFound.selector);
        feed.getPriceUnsafe(ID);
        feed.update(singleProof(START + 11, 100));
        vm.assertTrue(feed.latestAnswer() == 100, "not bounded by the false price");
    }

    function test_timeAndSign() external {
        _refuses(singleProof(START - MAX_AGE - 1, 1), BoundedPrices.TooOld.selector);
        _refuses(singleProof(START + 61, 1), GuardedStream.TooEarly.selector);
        _refuses(singleProof(START, 0), BoundedPrices.PriceNotPositive.selector);
        _refuses(singleProof(START, 2 ** 191), GuardedStreamFeed.NotAPrice.selector);
        feed.update(singleProof(START, 1));
        skip(1 days + 1);
        vm.expectPartialRevert(BoundedPrices.AnswerStale.selector);
        feed.latestAnswer();
        (int256 answer, uint256 time) = feed.stored();
        vm.assertTrue(answer == 1 && time == START, "relayers can still read it");

        feed = deployFeed(limits(), BoundedPrices.Bounds(MAX_AGE, 0, 0, 0, true));
        feed.update(singleProof(block.timestamp, -5));
        vm.assertTrue(feed.latestAnswer() == -5, "a negative rate");
        skip(13 days);
        _refuses(singleProof(block.timestamp, 1), Quorum.TableExpired.selector);
    }

    /// @dev The signed times span two minutes, which is all that one block accepts.
    /// forge-config: default.fuzz.runs = 6
    function testFuzz_manyUpdatesInOneBlockMoveNoFurtherThanOne(uint8 periods, bool isUp) external {
        periods = 1 + periods % 3;
        feed.update(singleProof(START, 1_000_000));
        skip(periods * uint256(PERIOD));
        int256 price = 1_000_000;
        for (uint256 i = 0; i < 12; ++i) {
            int256 next = isUp ? price * 105 / 100 : price * 100 / 105;
            feed.update(singleProof(block.timestamp - MAX_AGE + 10 * i, next));
            if (feed.rejectedAt() == 0) price = next;
        }
        (int256 high, int256 low) = isUp ? (price, int256(1_000_000)) : (int256(1_000_000), price);
        vm.assertTrue(high > low && high * int256(10 ** periods) <= low * int256(11 ** periods), "10 % per period");
    }

    /// forge-config: default.fuzz.runs = 24
    function testFuzz_aRealJumpGetsThrough(uint64 first, uint64 second) external {
        (int256 from, int256 to) = (int256(uint256(first)) + 1, int256(uint256(second)) + 1);
        feed.update(singleProof(START, from));
        // Eight periods of 10 % are more than a factor of 2.
        (int256 low, int256 high) = from < to ? (from, to) : (to, from);
        for (skip(1); low < high; low *= 2) {
            skip(8 * PERIOD);
        }
        table.publishTable(five);
        feed.update(singleProof(block.timestamp, to));
        vm.assertTrue(feed.latestAnswer() == to, "the new level");
    }

    function test_rejectedUpdatesDoNotDelayAJump_norDoesTheJumpBlockItsSuccessors() external {
        feed.update(singleProof(START, 1_000));
        skip(2 * PERIOD - 1);
        _halts(block.timestamp, 1_200);
        skip(1);
        feed.update(singleProof(block.timestamp, 1_200));
        feed.update(singleProof(block.timestamp + 1, 1_210));
        vm.assertTrue(feed.latestAnswer() == 1_210, "the successor");
        _halts(block.timestamp + 2, 1_211);
    }

    // ── Halts ────────────────────────────────────────────────────────────────────────────────────────

    /// @dev The launch guide's bound of 10 % an hour.
    function test_aCrashHaltsEveryRead_untilTheBoundHasWidened() external {
        feed.update(singleProof(START, 100_000));
        for (uint256 hour = 1; hour < 8; ++hour) {
            skip(1 hours);
            vm.assertTrue(!feed.withinBounds(50_000), "still beyond the bound");
            _halts(block.timestamp, 50_000);
        }
        skip(1 hours);
        vm.assertTrue(feed.withinBounds(50_000), "after eight hours");
        feed.update(singleProof(block.timestamp, 50_000));
        vm.assertTrue(feed.latestAnswer() == 50_000 && feed.rejectedAt() == 0, "the true price");
    }

    function test_aPriceOfZeroHaltsAFeedWithoutABoundOnChange() external {
        feed = deployFeed(limits(), BoundedPrices.Bounds(MAX_AGE, 0, 0, 0, false));
        feed.update(singleProof(START, 100));
        _halts(START + 1, 0);
    }

    function test_onlyTheNewestValueDecidesAHalt() external {
        feed.update(singleProof(START, 100));
        _halts(START + 2, 50);
        feed.update(singleProof(START + 1, 100));
        vm.assertEq(feed.rejectedAt(), START + 2, "a price from before the outlier ends no halt");

        uint64[] memory times = new uint64[](1);
        bytes32[] memory ids = new bytes32[](1);
        ids[0] = ID;
        feed.updatePriceFeedsIfNecessary(listOf(singleProof(START + 4, 101)), ids, times);
        feed.update(singleProof(START + 2, 50));
        feed.update(singleProof(START + 3, 50));
        vm.assertTrue(feed.latestAnswer() == 101, "a replayed outlier halts nothing");

        bytes memory withheld = singleProof(START + 5, 50);
        skip(5 + MAX_AGE + 1);
        _refuses(withheld, BoundedPrices.TooOld.selector);
    }

    function test_aGasDepositPaysForAHaltAndItsEnd_butForNoRepetition() external {
        GasDeposits deposits = GasDeposits(deployed("GasDeposits", ""));
        deposits.deposit{value: 1 ether}(address(this));
        deposits.setTerms(1 ether, 10 gwei, new address[](0));
        deposits.setTarget(address(feed), 1_000_000, 0);
        feed.update(singleProof(START, 100));
        int256[4] memory prices = [int256(50), 49, 100, 50];
        for (uint256 i = 0; i < prices.length; ++i) {
            bytes memory proof = singleProof(START + 1 + i, prices[i]);
            vm.prank(named("relayer"));
            if (i == 1) vm.expectPartialRevert(GasDeposits.FeedNotAdvanced.selector);
            deposits.updateFeed(address(this), address(feed), proof);
        }
    }

    // ── Operator tables and versions ─────────────────────────────────────────────────────────────────

    function test_anEjectedQuorumSetsNoPriceAfterTheResume() external {
        feed.update(singleProof(START, 100));
        _halts(START + 1, 1e30);
        stop();
        skip(2 days);
        bytes memory ofTheEjected = singleProof(block.timestamp + 5 days + 1, 1e30);
        ejectAllButOne();
        skip(5 days);
        resume();
        skip(1);
        _refuses(ofTheEjected, GuardedStream.TableBeforeResume.selector);

        StreamProofs.Proof memory honest = valueAt(uint64(block.timestamp), 100);
        honest.certificate = abi.encode(certifyAsSurvivor(messageOf(honest, DefinitionProofs.SINGLE)));
        feed.update(abi.encode(honest, definition));
        vm.assertTrue(feed.latestAnswer() == 100, "the resume has ended the halt too");
    }

    function test_tablesFromAfterAResumeOverlapAgain() external {
        stop();
        resume();
        skip(1);
        table.publishTable(five);
        bytes memory proof = singleProof(block.timestamp, 100);
        skip(1);
        table.publishTable(five);
        feed.update(proof);
        vm.assertTrue(feed.latestAnswer() == 100, "under the previous table");
    }

    function test_thePreviousVersionCountsUntilThePolicyRetiresIt() external {
        propose(2);
        skip(DELAY);
        definition = hashOf(2);
        feed.update(singleProof(block.timestamp, 100));
        definition = hashOf(1);
        feed.update(singleProof(block.timestamp + 1, 105));
        vm.assertTrue(feed.latestAnswer() == 105, "during the overlap");
        skip(RETIREMENT);
        _refuses(singleProof(block.timestamp, 100), ITrustPolicy.DefinitionNotTrusted.selector);
    }

    // ── Deployment ───────────────────────────────────────────────────────────────────────────────────

    function test_aFeedCannotBeWeakerThanItsPolicy() external {
        vm.expectPartialRevert(ITrustPolicy.StakeTooLow.selector);
        this.deployFeed(Quorum.Limits(MIN_STAKE - 1, 1 days), tenPercent());
        vm.expectRevert(GuardedStream.NoMaxAge.selector);
        this.deployFeed(limits(), BoundedPrices.Bounds(0, 0, 0, 0, false));
        vm.expectRevert(BoundedPrices.BoundsMalformed.selector);
        this.deployFeed(limits(), BoundedPrices.Bounds(60, 0, 1, 0, false));
        source.workflowNameHash = "another";
        vm.expectPartialRevert(GuardedStream.OtherPolicy.selector);
        this.deployFeed(limits(), tenPercent());
        source.operatorSet = alone;
        vm.expectPartialRevert(ITrustPolicy.OperatorSetNotAllowed.selector);
        this.deployFeed(limits(), tenPercent());
        source.threshold = TWO_THIRDS - 1;
        vm.expectPartialRevert(ITrustPolicy.ThresholdTooLow.selector);
        this.deployFeed(limits(), tenPercent());
    }

    function deployFeed(Quorum.Limits memory limits_, BoundedPrices.Bounds memory bounds)
        public
        returns (GuardedStreamFeed)
    {
        bytes memory arguments = abi.encode(source, limits_, policy, bounds, 8, ID, "ETH/USD");
        return GuardedStreamFeed(deployed("GuardedStreamFeed", arguments));
    }

    /// @dev Submits a value as a pull reader does, and checks that no read returns a price afterwards.
    function _halts(uint256 time, int256 price) private {
        feed.updatePriceFeeds(listOf(singleProof(time, price)));
        bytes[7] memory reads = [
            abi.encodeCall(feed.latestRoundData, ()),
            abi.encodeCall(feed.latestAnswer, ()),
            abi.encodeCall(feed.latestTimestamp, ()),
            abi.encodeCall(feed.getRoundData, (uint80(feed.latestRound() - 1))),
            abi.encodeCall(feed.getPrice, (ID)),
            abi.encodeCall(feed.getPriceUnsafe, (ID)),
            abi.encodeCall(feed.getPriceNoOlderThan, (ID, 1 days))
        ];
        for (uint256 i = 0; i < reads.length; ++i) {
            (, bytes memory reason) = address(feed).staticcall(reads[i]);
            vm.assertEq(reason, abi.encodeWithSelector(BoundedPrices.FeedHalted.selector, time), "a read");
        }
        (int256 answer, uint256 storedAt) = feed.stored();
        vm.assertTrue(answer == 0 && storedAt == 0 && feed.rejectedAt() == time, "the relayers' views");
    }

    function _refuses(bytes memory proof, bytes4 why) private {
        vm.expectPartialRevert(why);
        feed.update(proof);
    }
}
