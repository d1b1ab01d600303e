// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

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
            try feed.update(singleProof(block.timestamp - MAX_AGE + 10 * i, next)) {
                price = next;
            } catch {}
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
        _refuses(singleProof(block.timestamp, 1_200), BoundedPrices.ChangeTooLarge.selector);
        skip(1);
        feed.update(singleProof(block.timestamp, 1_200));
        feed.update(singleProof(block.timestamp + 1, 1_210));
        _refuses(singleProof(block.timestamp + 2, 1_211), BoundedPrices.ChangeTooLarge.selector);
    }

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

    function _refuses(bytes memory proof, bytes4 why) private {
        vm.expectPartialRevert(why);
        feed.update(proof);
    }
}
