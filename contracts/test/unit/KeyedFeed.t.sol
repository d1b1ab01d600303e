// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {BoundedPrices} from "../../src/consumers/BoundedPrices.sol";
import {GuardedStream} from "../../src/consumers/GuardedStream.sol";
import {KeyedFeed} from "../../src/consumers/KeyedFeed.sol";
import {KeyedFeedAdapter} from "../../src/consumers/KeyedFeedAdapter.sol";
import {LatestRound} from "../../src/consumers/LatestRound.sol";
import {IBN254CertificateVerifierTypes as Verifier} from "../../src/interfaces/IBN254CertificateVerifier.sol";
import {IGuard} from "../../src/interfaces/IGuard.sol";
import {IPythFeeds} from "../../src/interfaces/IPythFeeds.sol";
import {IPythPrices} from "../../src/interfaces/IPythPrices.sol";
import {ITrustPolicy} from "../../src/interfaces/ITrustPolicy.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {DefinitionProofs} from "../../src/libraries/DefinitionProofs.sol";
import {KeyedProofs} from "../../src/libraries/KeyedProofs.sol";
import {Quorum} from "../../src/libraries/Quorum.sol";
import {StreamProofs} from "../../src/libraries/StreamProofs.sol";
import {Trusting} from "../support/Trusting.sol";

/// @notice A keyed feed as Pyth's and Chainlink's readers see it.
contract KeyedFeedTest is Trusting {
    uint64 private constant NOW = uint64(START);
    uint32 private constant INTERVAL = 5;
    int64 private constant PRICE = 9_512_345_678_901;
    /// @dev A call of `verifyCertificate` on EigenLayer's contracts (commit f84a5151) behind transparent proxies, when
    /// all operators sign and hashing to the curve takes the average two attempts.
    uint256 private constant EIGENLAYER_VERIFIER_GAS = 184_400;

    KeyedFeed private feed;
    KeyedFeedAdapter private adapter;
    bytes32[] private ids;
    bool private refusesEther;

    receive() external payable {
        require(!refusesEther);
    }

    function setUp() public {
        setUpTrust();
        trustStream(INTERVAL, new address[](0));
        feed = _feed(limits(), tenPercent());
        adapter = KeyedFeedAdapter(deployed("KeyedFeedAdapter", abi.encode(feed, idOf(1), "ETH/USD")));
        ids = [idOf(1), idOf(0)];
    }

    // ── Updates ──────────────────────────────────────────────────────────────────────────────────────

    /// forge-config: default.fuzz.runs = 16
    function testFuzz_anyKeyOfAnyTreeVerifies(uint8 size, bool isEcdsa) external {
        if (isEcdsa) {
            useEcdsa();
            definition = hashOf(1);
        }
        feed = _feed(isEcdsa ? Quorum.Limits(1, 1 days) : limits(), tenPercent());
        int64[] memory values = _values(1 + size % 12, 100);
        feed.update(encoded(keyedUpdate(NOW, values, values.length)));
        for (uint256 i = 0; i < values.length; ++i) {
            IPythPrices.Price memory price = feed.getPrice(idOf(i));
            vm.assertTrue(price.price == values[i] && price.conf == i && price.expo == -8, "price");
        }
        vm.assertTrue(!feed.priceFeedExists(idOf(values.length)), "nothing else");
    }

    /// forge-config: default.fuzz.runs = 32
    function testFuzz_aChangedProofIsRefused(uint8 part, uint64 noise) external {
        vm.assume(noise != 0);
        KeyedProofs.Update memory update = keyedUpdate(NOW, valuesOf(100, 200), 2);
        KeyedProofs.Entry memory entry = update.entries[1];
        part %= 6;
        if (part == 0) entry.id ^= bytes32(uint256(noise));
        if (part == 1) entry.value ^= int64(noise);
        if (part == 2) entry.confidence ^= noise;
        if (part == 3) entry.path[noise % 2] ^= bytes32(uint256(noise));
        if (part == 4) entry.path = new bytes32[](0);
        if (part == 5) update.proof.time += 1 + noise % 60;
        bytes4 why = part == 5 ? StreamProofs.OtherStream.selector : KeyedProofs.NotInTree.selector;
        _bothRefuse(encoded(update), why);
    }

    /// @dev The feed reads the proof in place. This covers every word of it: offsets, lengths and padding too.
    function test_noChangedWordStoresAnotherValue() external {
        bytes memory proof = encoded(keyedUpdate(NOW, valuesOf(100, 200), 1));
        for (uint256 i = 0; i < proof.length / 16; ++i) {
            uint256 index = i % 2 == 0 ? i * 16 : i * 16 + 15;
            proof[index] ^= 0x20;
            (, bytes memory rounds) = address(this).call{gas: 500_000}(abi.encodeCall(this.roundsOf, (proof)));
            proof[index] ^= 0x20;
            if (rounds.length != 32 || bytes32(rounds) == 0) continue;
            IPythPrices.Price memory price = feed.getPriceUnsafe(idOf(0));
            vm.assertTrue(price.price == 100 && price.conf == 0 && price.publishTime == NOW, "the signed value");
            feed = _feed(limits(), tenPercent());
        }
    }

    function test_aTableIsRefusedOnceItsSuccessorIsBeyondTheOverlap() external {
        bytes memory accepted = keyedProof(NOW + OVERLAP, 100, 200);
        bytes memory proof = keyedProof(NOW + OVERLAP + 1, 100, 200);
        skip(OVERLAP);
        table.publishTable(five);
        feed.update(accepted);
        skip(1);
        feed.parsePriceFeedUpdates(listOf(proof), ids, 0, type(uint64).max);
        table.publishTable(five);
        _bothRefuse(proof, StreamProofs.OldTable.selector);
    }

    function test_anOlderValueOfAnotherKeyAdvancesTheRound() external {
        feed.update(encoded(keyedUpdate(NOW + 1, valuesOf(100, 200), 1)));
        vm.assertEq(this.roundsOf(keyedProof(NOW, 100, 200)), 1, "only the second key is stored");
        vm.assertEq(this.roundsOf(keyedProof(NOW, 100, 200)), 0, "a repetition");
        vm.assertEq(this.roundsOf(keyedProof(NOW + 2, 100, 200)), 2, "both keys");
    }

    /// forge-config: default.fuzz.runs = 16
    function testFuzz_theStoredFieldsDoNotOverlap(int64 first, int64 second) external {
        feed = _feed(limits(), BoundedPrices.Bounds(MAX_AGE, 0, 0, 0, true));
        feed.update(keyedProof(NOW, 0, first));
        feed.update(keyedProof(NOW + 1, 0, second));
        KeyedFeed.Stored memory expected = KeyedFeed.Stored(second, 1, uint32(NOW + 1), first, uint32(NOW));
        vm.assertEq(abi.encode(feed.stored(ids)[0]), abi.encode(expected), "stored");
    }

    /// forge-config: default.fuzz.runs = 32
    function testFuzz_withinBoundsPredictsAnUpdate(uint8[3] memory prices, uint8[3] memory waits) external {
        bytes32[] memory one = new bytes32[](1);
        one[0] = idOf(0);
        uint64 time = NOW;
        for (uint256 i = 0; i < prices.length; ++i) {
            time += 1 + uint64(waits[i] % 4) * feed.changePeriod() / 2;
            vm.warp(time);
            int64[] memory values = _values(1, prices[i] % 8 == 0 ? int64(0) : 100 + int64(uint64(prices[i] % 32)));
            bool predicted = feed.withinBounds(one, values)[0];
            feed.update(encoded(keyedUpdate(time, values, 1)));
            vm.assertTrue(predicted == (feed.stored(one)[0].time == time), "prediction");
        }
    }

    function test_aCertificateCannotPointTheVerifierAtOtherFields() external {
        KeyedProofs.Update memory genuine = keyedUpdate(NOW, valuesOf(100, 200), 2);
        KeyedProofs.Update memory forged = keyedUpdate(NOW, valuesOf(666, 666), 2);
        (, uint32 timestamp, bytes32 message) = abi.decode(forged.proof.certificate, (uint256, uint32, bytes32));
        // The offset skips the forged head, and leads to the struct of the genuine certificate.
        forged.proof.certificate = bytes.concat(abi.encode(128, timestamp, message), genuine.proof.certificate);
        (bool succeeded,) = address(feed).call(abi.encodeCall(feed.update, (encoded(forged))));
        vm.assertTrue(!succeeded, "refused");
    }

    function test_theRootMustBeSignedAsARoot_byATrustedDefinition() external {
        KeyedProofs.Update memory update = keyedUpdate(NOW, valuesOf(100, 200), 2);
        update.proof = certified(update.proof, DefinitionProofs.SINGLE, EVERYBODY);
        _bothRefuse(encoded(update), StreamProofs.OtherStream.selector);
        update.proof = certified(update.proof, DefinitionProofs.KEYED, 7);
        _bothRefuse(encoded(update), StreamProofs.TooLittleStake.selector);
        update.proof.value = bytes.concat(update.proof.value, hex"00");
        _bothRefuse(encoded(update), KeyedProofs.NotARoot.selector);
        definition = hashOf(2);
        _bothRefuse(keyedProof(NOW, 100, 200), ITrustPolicy.DefinitionNotTrusted.selector);
    }

    function test_oneBadKeyHoldsUpNoOther() external {
        feed.update(keyedProof(NOW, -1, 200));
        vm.assertTrue(!feed.priceFeedExists(idOf(0)), "negative");
        feed.update(keyedProof(NOW + 1, 100, 201));
        bytes memory jump = keyedProof(NOW + 2, 111, 202);
        vm.expectEmit(true, false, false, true, address(feed));
        emit KeyedFeed.PriceRejected(idOf(0), NOW + 2, 111);
        vm.expectEmit(true, false, false, true, address(feed));
        emit IPythPrices.PriceFeedUpdate(idOf(1), NOW + 2, 202, 1);
        feed.update(jump);
        vm.assertTrue(!feed.priceFeedExists(idOf(0)) && adapter.latestAnswer() == 202, "only the first key halts");
        skip(2 * PERIOD);
        feed.update(keyedProof(block.timestamp, 111, 203));
        _assertPrices(111, 203);
    }

    /// @dev The bounds of the price-oracle template.
    function test_aCrashHaltsEveryReadOfItsKey_untilTheBoundHasWidened() external {
        feed = _feed(limits(), BoundedPrices.Bounds(MAX_AGE, 3_600, 1_000, 300, false));
        adapter = KeyedFeedAdapter(deployed("KeyedFeedAdapter", abi.encode(feed, idOf(1), "")));
        feed.update(keyedProof(NOW, 100, 100_000));
        for (skip(5 minutes); block.timestamp < NOW + 40 minutes; skip(5 minutes)) {
            feed.updatePriceFeeds(listOf(keyedProof(block.timestamp, 100, 50_000)));
            _assertSecondKeyHalted(block.timestamp);
            _parseRefuses(uint64(block.timestamp + 1), 1);
        }
        feed.updatePriceFeedsIfNecessary(listOf(keyedProof(block.timestamp, 100, 50_000)), ids, new uint64[](2));
        _assertPrices(100, 50_000);
        (, int256 previous,,,) = adapter.getRoundData(uint80(block.timestamp - 1));
        vm.assertTrue(previous == 100_000, "a rejected value is no round");
    }

    function test_onlyTheNewestValueDecidesAHalt_andOnlyAChangeAdvancesTheRound() external {
        feed.update(encoded(keyedUpdate(NOW + 9, valuesOf(100, 0), 1)));
        feed.update(keyedProof(NOW, 100, 200));
        vm.assertEq(this.roundsOf(keyedProof(NOW + 1, 100, 100)), 1, "the halt");
        vm.assertEq(this.roundsOf(keyedProof(NOW + 3, 100, 100)), 0, "a repetition");
        vm.assertEq(this.roundsOf(keyedProof(NOW + 2, 100, 200)), 0, "a price from before the outlier");
        _assertSecondKeyHalted(NOW + 3);
        vm.assertEq(this.roundsOf(keyedProof(NOW + 5, 100, 201)), 1, "the end of the halt");
        vm.assertEq(this.roundsOf(keyedProof(NOW + 4, 100, 100)), 0, "a replayed outlier");
        _assertPrices(100, 201);
    }

    function test_aHaltedKeyKeepsItsBoundForParsing() external {
        feed.update(keyedProof(NOW, 100, 200));
        feed.update(keyedProof(NOW + 1, 50, 200));
        _parseRefuses(NOW + 1, 50);
        _parseRefuses(NOW + 2, 50);
    }

    function test_anEjectedQuorumNeitherStoresNorParsesAPriceAfterTheResume() external {
        bytes memory ofTheEjected = keyedProof(NOW + 2, 666, 666);
        stop();
        skip(1);
        ejectAllButOne();
        resume();
        _bothRefuse(ofTheEjected, GuardedStream.TableBeforeResume.selector);
    }

    function test_keysAdvanceSeparately() external {
        feed.update(encoded(keyedUpdate(NOW + 1, valuesOf(101, 201), 1)));
        bytes memory older = keyedProof(NOW, 100, 200);
        feed.update(older);
        _assertPrices(101, 200);
        skip(MAX_AGE + 2);
        feed.update(older);
        older = keyedProof(NOW + 1, 101, 201);
        vm.expectPartialRevert(BoundedPrices.TooOld.selector);
        feed.update(older);
        vm.expectRevert(IPythPrices.StalePrice.selector);
        feed.getPriceNoOlderThan(idOf(0), MAX_AGE);
    }

    function test_updateIfNecessary() external {
        uint64[] memory times = new uint64[](2);
        (times[0], times[1]) = (NOW, NOW);
        bytes[] memory data = listOf(keyedProof(NOW, 100, 200));
        feed.updatePriceFeedsIfNecessary(data, ids, times);
        vm.expectRevert(IPythPrices.NoFreshUpdate.selector);
        feed.updatePriceFeedsIfNecessary(data, ids, times);
        vm.expectRevert(IPythPrices.InvalidArgument.selector);
        feed.updatePriceFeedsIfNecessary(data, ids, new uint64[](1));
        times[1] = NOW + 1;
        feed.updatePriceFeedsIfNecessary(listOf(keyedProof(NOW + 1, 101, 201)), ids, times);
        _assertPrices(101, 201);
    }

    function test_noEtherGetsStuck() external {
        uint256 balance = address(this).balance;
        bytes[] memory data = listOf(keyedProof(NOW, 100, 200));
        feed.updatePriceFeedsIfNecessary{value: 1}(data, ids, new uint64[](2));
        feed.updatePriceFeeds{value: 2}(data);
        feed.parsePriceFeedUpdates{value: 3}(data, ids, NOW, NOW);
        feed.parsePriceFeedUpdatesUnique{value: 4}(data, ids, NOW, NOW);
        feed.parsePriceFeedUpdatesWithConfig{value: 5}(data, ids, NOW, NOW, true, true, true);
        vm.assertTrue(address(this).balance == balance && address(feed).balance == 0, "all returned");
        refusesEther = true;
        feed.updatePriceFeeds{value: feed.getUpdateFee(data)}(data);
        vm.expectPartialRevert(GuardedStream.RefundFailed.selector);
        feed.updatePriceFeeds{value: 1}(data);
    }

    // ── Prices at a given time ───────────────────────────────────────────────────────────────────────

    function test_parseReturnsPastPricesInTheOrderAsked_andStoresNothing() external {
        bytes[] memory data = new bytes[](3);
        data[0] = keyedProof(NOW - 1_001, 98, 198);
        data[1] = encoded(keyedUpdate(NOW - 1_000, valuesOf(99, 199), 1));
        data[2] = keyedProof(NOW - 999, 100, 200);
        IPythFeeds.PriceFeed[] memory found = feed.parsePriceFeedUpdates(data, ids, NOW - 1_000, NOW - 999);
        vm.assertTrue(found[0].id == idOf(1) && found[0].price.price == 200, "first");
        vm.assertTrue(found[1].price.price == 99 && found[1].price.publishTime == NOW - 1_000, "second");
        vm.assertTrue(found[0].emaPrice.publishTime == 0 && !feed.priceFeedExists(idOf(0)), "no average, no store");
        vm.expectRevert(IPythFeeds.PriceFeedNotFoundWithinRange.selector);
        feed.parsePriceFeedUpdates(data, ids, NOW - 1_000, NOW - 1_000);
    }

    function test_uniqueAcceptsOnlyTheFirstTickDue() external {
        bytes[] memory data = listOf(keyedProof(NOW, 100, 200));
        vm.assertTrue(feed.parsePriceFeedUpdatesUnique(data, ids, NOW - 4, NOW + 60)[1].price.price == 100, "first");
        vm.expectRevert(IPythFeeds.PriceFeedNotFoundWithinRange.selector);
        feed.parsePriceFeedUpdatesUnique(data, ids, NOW - INTERVAL, NOW + 60);
    }

    /// forge-config: default.fuzz.runs = 8
    function testFuzz_uniqueRefusesAnAdmittedReleaseWithAnotherInterval(uint8 interval) external {
        vm.assume(interval != INTERVAL);
        bytes32 first = definition;
        definition = policy.propose(NAME, streamRelease(interval), noOptions, 0);
        skip(DELAY);
        uint64 time = uint64(block.timestamp);
        bytes[] memory data = listOf(keyedProof(time, 100, 200));
        bytes memory why = abi.encodeWithSelector(KeyedFeed.OtherInterval.selector, INTERVAL, interval);
        vm.expectRevert(why);
        feed.parsePriceFeedUpdatesUnique(data, ids, time, time);
        vm.expectRevert(why);
        feed.parsePriceFeedUpdatesWithConfig(data, ids, time, time, true, false, false);
        feed.updatePriceFeeds(data);
        vm.assertTrue(feed.parsePriceFeedUpdates(data, ids, time, time)[1].price.price == 100, "other calls work");
        definition = first;
        vm.assertTrue(_parsed(time, 101) == 101, "the retiring release");
    }

    function test_uniqueFollowsAReleaseThatKeepsTheInterval() external {
        Types.PhaseDefinition[] memory phases = streamRelease(INTERVAL);
        phases[0].timeout += 1;
        phases[1] = streamRelease(1)[0];
        definition = policy.propose(NAME, phases, noOptions, 0);
        skip(DELAY);
        vm.assertTrue(_parsed(uint64(block.timestamp), 100) == 100, "only the feed's phase counts");
    }

    function test_parseWithConfig() external {
        bytes[] memory data = listOf(encoded(keyedUpdate(NOW, valuesOf(100, 200), 3)));
        vm.expectRevert(IPythPrices.InvalidArgument.selector);
        feed.parsePriceFeedUpdatesWithConfig(data, ids, NOW, NOW, false, true, false);
        (, uint64[] memory ticks) = feed.parsePriceFeedUpdatesWithConfig(data, ids, NOW, NOW, false, false, true);
        _assertPrices(100, 200);
        vm.assertTrue(ticks[0] == 7 && !feed.priceFeedExists(idOf(2)), "only the keys asked for");
    }

    function test_parseIsNoWayAroundTheBounds() external {
        feed.update(keyedProof(NOW, 100, 200));
        for (int64 price = 0; price <= 111; price += 111) {
            bytes[] memory data = listOf(keyedProof(NOW + 1, price, 200));
            vm.expectRevert(IPythFeeds.PriceFeedNotFoundWithinRange.selector);
            feed.parsePriceFeedUpdates(data, ids, 0, NOW + 1);
        }
        bytes[] memory earlier = listOf(keyedProof(NOW - PERIOD, 111, 200));
        vm.assertTrue(feed.parsePriceFeedUpdates(earlier, ids, 0, NOW)[1].price.price == 111, "an hour earlier");
    }

    function test_parseDoesNotDoubleTheBound() external {
        feed.update(keyedProof(NOW, 100, 200));
        feed.update(keyedProof(NOW + 2, 110, 200));
        _parseRefuses(NOW + 3, 121);
        _parseRefuses(NOW + 1, 121);
        skip(PERIOD);
        vm.assertTrue(_parsed(NOW + PERIOD, 121) == 121, "in the next window, as for an update");
    }

    function test_aTraderCannotVetoTheUniquePriceWithinAWindow() external {
        feed.update(keyedProof(NOW - 20, 100, 200));
        feed.update(keyedProof(NOW - 10, 95, 200));
        vm.assertTrue(_parsed(NOW - 5, 106) == 106, "after an earlier price was stored");
        feed.update(keyedProof(NOW, 94, 200));
        vm.assertTrue(_parsed(NOW - 5, 106) == 106, "after a later price was stored");
    }

    function test_aFeedThatIsOnlyParsedHasABound() external {
        for (uint64 time = NOW; time < NOW + 3 * PERIOD; time += PERIOD) {
            vm.warp(time);
            vm.assertTrue(_parsed(time, 100) == 100 && _parsed(time + 5, 105) == 105, "within the bound");
            vm.assertTrue(feed.getPriceUnsafe(idOf(0)).publishTime == time, "one value is stored per period");
            _parseRefuses(time + 10, 111);
        }
    }

    function test_averagesAreRefusedByName() external {
        feed.update(keyedProof(NOW, 100, 200));
        vm.expectRevert(IPythFeeds.EmaNotAvailable.selector);
        feed.getEmaPriceUnsafe(idOf(0));
        vm.expectRevert(IPythFeeds.EmaNotAvailable.selector);
        feed.getEmaPriceNoOlderThan(idOf(0), 60);
        vm.expectRevert(IPythFeeds.TwapNotAvailable.selector);
        feed.parseTwapPriceFeedUpdates(new bytes[](2), ids);
    }

    // ── The adapter and the guard ────────────────────────────────────────────────────────────────────

    function test_theAdapterServesThePreviousRound() external {
        feed.update(keyedProof(NOW - 10, 100, 200));
        feed.update(keyedProof(NOW, 101, 201));
        (uint80 round, int256 answer,, uint256 updatedAt,) = adapter.latestRoundData();
        vm.assertTrue(round == NOW && answer == 201 && updatedAt == NOW && adapter.decimals() == 8, "latest");
        (, answer,, updatedAt,) = adapter.getRoundData(round - 1);
        vm.assertTrue(answer == 200 && updatedAt == NOW - 10, "previous");
        vm.expectPartialRevert(LatestRound.NoRound.selector);
        adapter.getRoundData(NOW - 11);
        vm.expectPartialRevert(LatestRound.NoRound.selector);
        adapter.getRoundData(NOW + 1);
        skip(1 days + 1);
        vm.expectPartialRevert(BoundedPrices.AnswerStale.selector);
        adapter.latestAnswer();
    }

    function test_theGuardianStopsTheFeed_andTheOwnerRestoresIt() external {
        feed.update(keyedProof(NOW, 1_000_000, 1_000_000));
        stop();
        skip(10);
        bytes memory duringTheStop = keyedProof(NOW + 10, 1_000_000, 1_000_000);
        _bothRefuse(duringTheStop, IGuard.GuardStopped.selector);
        vm.expectRevert(IGuard.GuardStopped.selector);
        feed.getPriceUnsafe(idOf(0));
        vm.expectRevert(IGuard.GuardStopped.selector);
        adapter.latestAnswer();

        resume();
        _bothRefuse(duringTheStop, GuardedStream.BeforeResume.selector);
        vm.expectRevert(IPythPrices.PriceFeedNotFound.selector);
        feed.queryPriceFeed(idOf(0));
        feed.updatePriceFeedsIfNecessary(listOf(keyedProof(NOW + 11, 100, 200)), ids, new uint64[](2));
        _assertPrices(100, 200);
        vm.expectPartialRevert(LatestRound.NoRound.selector);
        adapter.getRoundData(NOW + 10);
    }

    // ── Gas ──────────────────────────────────────────────────────────────────────────────────────────

    /// @dev Whole transactions with cold storage, in a tree of 1,000 keys. EigenLayer's verifier costs more than the
    /// local one, so the limit of 270,000 gas applies after the local verifier's share is replaced by EigenLayer's.
    /// forge-config: default.isolate = true
    function test_gas() external {
        feed.update(encoded(keyedUpdate(NOW, _values(11, PRICE), 11)));
        (uint256 first, uint256 firstOwn) = _gasOf("1 key", NOW + 1, 1);
        (, uint256 elevenOwn) = _gasOf("11 keys", NOW + 2, 11);
        vm.assertTrue(first < 270_000, "the first key, on the local verifier");
        vm.assertTrue(firstOwn + EIGENLAYER_VERIFIER_GAS <= 267_000, "the first key, on EigenLayer's verifier");
        vm.assertTrue((elevenOwn - firstOwn) / 10 <= 23_000, "each further key");
    }

    /// @dev Updates the feed as GasDeposits does, and returns by how much that advanced the round.
    function roundsOf(bytes calldata proof) external returns (uint256) {
        uint256 round = feed.latestRound();
        feed.update(proof);
        return feed.latestRound() - round;
    }

    /// @dev Returns the gas of a repeat update, with and without its call of `verifyCertificate`.
    function _gasOf(string memory name, uint64 time, uint256 keys) private returns (uint256 whole, uint256 own) {
        KeyedProofs.Update memory update = keyedUpdate(time, _values(1_000, PRICE + int64(time)), keys);
        uint256 verifying = this.gasOfVerifier(abi.decode(update.proof.certificate, (Verifier.BN254Certificate)));
        feed.update(encoded(update));
        whole = vm.snapshotGasLastCall("keyed", name);
        return (whole, whole - verifying);
    }

    function gasOfVerifier(Verifier.BN254Certificate calldata certificate) external returns (uint256) {
        (address verifier, bytes memory data) =
            (address(table), abi.encodeCall(table.verifyCertificate, (five, certificate)));
        uint256 before = gasleft();
        (bool succeeded,) = verifier.call(data);
        require(succeeded);
        return before - gasleft();
    }

    function _feed(Quorum.Limits memory limits_, BoundedPrices.Bounds memory bounds) private returns (KeyedFeed) {
        return KeyedFeed(deployed("KeyedFeed", abi.encode(source, limits_, policy, bounds, 8, INTERVAL)));
    }

    function _values(uint256 count, int64 first) private pure returns (int64[] memory values) {
        values = new int64[](count);
        for (uint256 i = 0; i < count; ++i) {
            values[i] = first + int64(uint64(i));
        }
    }

    function _bothRefuse(bytes memory proof, bytes4 why) private {
        vm.expectPartialRevert(why);
        feed.update(proof);
        vm.expectPartialRevert(why);
        feed.parsePriceFeedUpdates(listOf(proof), ids, 0, type(uint64).max);
    }

    function _parsed(uint64 time, int64 price) private returns (int64) {
        return feed.parsePriceFeedUpdatesUnique(listOf(keyedProof(time, price, 200)), ids, time, time)[1].price.price;
    }

    function _parseRefuses(uint64 time, int64 price) private {
        bytes[] memory data = listOf(keyedProof(time, price, 200));
        vm.expectRevert(IPythFeeds.PriceFeedNotFoundWithinRange.selector);
        feed.parsePriceFeedUpdatesWithConfig(data, ids, time, time, true, false, true);
    }

    function _assertSecondKeyHalted(uint256 time) private {
        bytes[4] memory reads = [
            abi.encodeCall(feed.getPrice, (idOf(1))),
            abi.encodeCall(feed.getPriceUnsafe, (idOf(1))),
            abi.encodeCall(feed.getPriceNoOlderThan, (idOf(1), 1 days)),
            abi.encodeCall(feed.queryPriceFeed, (idOf(1)))
        ];
        for (uint256 i = 0; i < reads.length; ++i) {
            (, bytes memory reason) = address(feed).staticcall(reads[i]);
            vm.assertEq(reason, abi.encodeWithSelector(BoundedPrices.FeedHalted.selector, time), "a read");
        }
        uint256[] memory times = feed.rejectedAt(ids);
        vm.assertTrue(times[0] == time && times[1] == 0 && feed.stored(ids)[0].time == 0, "the relayers' views");
        vm.expectPartialRevert(LatestRound.NoRound.selector);
        adapter.latestRoundData();
        vm.expectPartialRevert(LatestRound.NoRound.selector);
        adapter.getRoundData(NOW);
    }

    function _assertPrices(int64 first, int64 second) private view {
        vm.assertTrue(feed.getPriceUnsafe(idOf(0)).price == first, "first key");
        vm.assertTrue(feed.getPriceUnsafe(idOf(1)).price == second, "second key");
    }
}
