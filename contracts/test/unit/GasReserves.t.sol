// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {GasDeposits} from "../../src/GasDeposits.sol";
import {KeyedProofs} from "../../src/libraries/KeyedProofs.sol";
import {MinimalProofs} from "../../src/libraries/MinimalProofs.sol";
import {IStoredPrices, UrgentUpdates} from "../../src/libraries/UrgentUpdates.sol";
import {Trusting} from "../support/Trusting.sol";
import {MoneyVm} from "../support/Vaults.sol";

/// @notice A feed's reserve pays for a crash at 500 gwei, whatever relayers did before.
contract GasReservesTest is Trusting {
    MoneyVm private constant money = MoneyVm(address(vm));
    uint96 private constant SIZE = 1 ether;
    uint256 private constant KEYS = 8;

    GasDeposits private deposits;
    address private feed;
    address private relayer = named("relayer");
    uint256 private gasPrice = 502 gwei;

    function setUp() public {
        setUpTrust();
        deposits = GasDeposits(deployed("GasDeposits", ""));
        deposits.deposit{value: 2 * SIZE}(address(this));
        deposits.setTerms(1, 20 gwei, new address[](0));
        _useSingleFeed();
    }

    function test_aHaltAndItsEndArePaid_andNothingElse() external {
        _refuses(_next(910), GasDeposits.UpdateNotUrgent.selector);
        bytes memory crash = _next(500);
        uint256 paid = _relay(crash);
        vm.assertTrue(paid > 150_000 * 502 gwei && _left() == SIZE - paid, "the halt");
        _refuses(crash, GasDeposits.UpdateNotUrgent.selector);
        _refuses(_next(100), GasDeposits.UpdateNotUrgent.selector);
        skip(8 * PERIOD);
        paid += _relay(_next(500));
        (uint256 balance,,,,) = deposits.accountOf(address(this));
        vm.assertTrue(relayer.balance == paid && balance == 2 * SIZE - paid, "the books");
    }

    function test_aCrashWithinWidenedBoundsIsPaid() external {
        skip(8 * PERIOD);
        _relay(_next(500));
        (int256 price,) = IStoredPrices(feed).stored();
        vm.assertTrue(price == 500, "stored");
    }

    function test_ordinaryUpdatesLeaveTheReserve() external {
        deposits.setTerms(100 ether, 1_000 gwei, new address[](0));
        deposits.setTarget(feed, 1_000_000, 0);
        while (_tries(deposits.updateFeed.selector, _next(1_000))) {}
        vm.assertTrue(relayer.balance > SIZE * 3 / 4 && _left() == SIZE, "only the rest is spent");
        _relay(_next(500));
    }

    /// @dev The price wavers around the bound, so honest values halt and resume the feed as often as a relayer likes.
    function test_repeatedHaltsLeaveHalfOfTheReserve() external {
        IStoredPrices(feed).update(_next(910));
        for (int256 i = 0; _tries(deposits.updateFeedFromReserve.selector, _next(909 + i % 2)); ++i) {}
        vm.assertEq(_left(), SIZE / 2, "half");
        IStoredPrices(feed).update(_next(910));
        _refuses(_next(909), GasDeposits.ReserveSpent.selector);
        vm.assertTrue(_relay(_next(500)) > 150_000 * 502 gwei, "the crash is paid");
    }

    /// forge-config: default.fuzz.runs = 8
    function testFuzz_noChoiceAmongCalmPricesIsPaid(uint8[6] memory prices) external {
        for (uint256 i = 0; i < prices.length; ++i) {
            skip(uint256(prices[i]) * 30);
            bytes memory proof = _next(955 + int256(uint256(prices[i] % 91)));
            _refuses(proof, GasDeposits.UpdateNotUrgent.selector);
            IStoredPrices(feed).update(proof);
        }
    }

    function test_aPriceFromBeforeTheCrashCannotRepeatIt() external {
        bytes memory earlier = _next(1_000);
        _relay(_next(500));
        _refuses(earlier, GasDeposits.UpdateNotUrgent.selector);
    }

    function test_anInflatedTipIsNotPaid() external {
        gasPrice = 5_000 gwei;
        uint256 paid = _relay(_next(500));
        vm.assertTrue(paid % 502 gwei == 0 && paid < 500_000 * 502 gwei, "the base fee and 2 gwei");
    }

    function test_theSponsorsOtherTermsApply() external {
        bytes memory crash = _next(500);
        _refuses(bytes.concat(crash, bytes32(0)), MinimalProofs.PaddedProof.selector);
        deposits.setTarget(feed, 100_000, 0);
        _refuses(crash, GasDeposits.GasAboveCap.selector);
        deposits.setTerms(0, 20 gwei, new address[](0));
        _refuses(crash, GasDeposits.ReserveSpent.selector);
        deposits.setTerms(1, 20 gwei, new address[](1));
        _refuses(crash, GasDeposits.RelayerNotSponsored.selector);
        deposits.setTarget(feed, 0, 0);
        _refuses(crash, GasDeposits.TargetNotSponsored.selector);
        (,, uint256 allReserves,,) = deposits.reserveOf(address(this), feed);
        vm.assertEq(allReserves, 0, "released");
    }

    function test_aWithdrawnReserveTakesNothingFromOtherSponsors() external {
        deposits.deposit{value: SIZE}(OWNER);
        deposits.withdraw(2 * SIZE - 5, GUARDIAN);
        vm.assertEq(_relay(_next(500)), 5, "the rest");
        vm.assertEq(address(deposits).balance, SIZE, "the other deposit");
    }

    function test_aReserveRefillsDaily_butNotFromAnotherFeeds() external {
        address calm = feed;
        _useSingleFeed();
        _crashUntilRefused();
        skip(1 days);
        _crashUntilRefused();
        vm.assertEq(relayer.balance, SIZE, "one reserve");
        deposits.deposit{value: 3 * SIZE}(address(this));
        _crashUntilRefused();
        vm.assertEq(relayer.balance, 2 * SIZE, "one refill a day");
        feed = calm;
        vm.assertEq(_left(), SIZE, "the other reserve");
    }

    function test_keysThatTheSponsorDidNotChooseEarnNothing() external {
        _useKeyedFeed();
        _refuses(_keys(500, KEYS, 2 * KEYS), GasDeposits.UpdateNotUrgent.selector);
        uint256 alone = _relay(_keys(500, 0, 1));
        vm.assertTrue(_relay(_keys(500, KEYS - 1, 2 * KEYS)) < alone / 2, "padding lowers the payment");
    }

    function test_aRepeatedKeyIsRejected() external {
        _useKeyedFeed();
        KeyedProofs.Update memory update = keyedUpdate(block.timestamp + 1, valuesOf(500, 500), 2);
        update.entries[1] = update.entries[0];
        _refuses(encoded(update), MinimalProofs.PaddedProof.selector);
    }

    function test_splittingACrashLeavesEachOtherKeyItsPart() external {
        _useKeyedFeed();
        for (uint256 i = 0; i < KEYS; ++i) {
            vm.assertTrue(_left() >= (KEYS - i) * SIZE / 2 / KEYS, "the other keys' parts");
            _relay(_keys(500, i, i + 1));
        }
        vm.assertTrue(_left() < SIZE / 2, "the last half was needed");
    }

    function test_malformedKeysAreRejected() external {
        bytes[3] memory lists = [bytes("abcd"), "bbbbbaaaaa", "aaaaaaaaaa"];
        for (uint256 i = 0; i < lists.length; ++i) {
            vm.expectRevert(UrgentUpdates.KeysMalformed.selector);
            deposits.setReserve(feed, SIZE, lists[i]);
        }
    }

    function _useSingleFeed() private {
        feed = deployed("GuardedStreamFeed", abi.encode(source, limits(), policy, tenPercent(), 8, bytes32(0), ""));
        deposits.setTarget(feed, 1_000_000, 1 days);
        deposits.setReserve(feed, SIZE, "");
        IStoredPrices(feed).update(_next(1_000));
    }

    /// @dev The stream has twice as many keys as the sponsor chooses.
    function _useKeyedFeed() private {
        trustStream(1, new address[](0));
        feed = deployed("KeyedFeed", abi.encode(source, limits(), policy, tenPercent(), 8, 1));
        bytes memory keys;
        for (bytes5 last; keys.length < 5 * KEYS; keys = bytes.concat(keys, last)) {
            bytes5 next = 0xffffffffff;
            for (uint256 i = 0; i < KEYS; ++i) {
                bytes5 key = bytes5(keccak256(abi.encode(idOf(i))));
                if (key > last && key < next) next = key;
            }
            last = next;
        }
        deposits.setTarget(feed, 1_000_000, 1 days);
        deposits.setReserve(feed, SIZE, keys);
        IStoredPrices(feed).update(_keys(1_000, 0, 2 * KEYS));
    }

    function _crashUntilRefused() private {
        do {
            IStoredPrices(feed).update(_next(1_000));
        } while (_tries(deposits.updateFeedFromReserve.selector, _next(1)));
    }

    function _next(int256 price) private returns (bytes memory) {
        skip(1);
        return singleProof(block.timestamp, price);
    }

    function _keys(int64 price, uint256 from, uint256 to) private returns (bytes memory) {
        skip(1);
        int64[] memory values = new int64[](2 * KEYS);
        for (uint256 i = 0; i < values.length; ++i) {
            values[i] = price;
        }
        KeyedProofs.Update memory update = keyedUpdate(block.timestamp, values, to);
        KeyedProofs.Entry[] memory entries = new KeyedProofs.Entry[](to - from);
        for (uint256 i = from; i < to; ++i) {
            entries[i - from] = update.entries[i];
        }
        update.entries = entries;
        return encoded(update);
    }

    function _left() private view returns (uint256 left) {
        (, left,,,) = deposits.reserveOf(address(this), feed);
    }

    function _call(bytes4 selector, bytes memory proof) private returns (bool, bytes memory) {
        money.fee(500 gwei);
        money.txGasPrice(gasPrice);
        vm.prank(relayer, relayer);
        return address(deposits).call(abi.encodeWithSelector(selector, address(this), feed, proof));
    }

    function _tries(bytes4 selector, bytes memory proof) private returns (bool success) {
        (success,) = _call(selector, proof);
    }

    function _relay(bytes memory proof) private returns (uint256) {
        (bool success, bytes memory result) = _call(deposits.updateFeedFromReserve.selector, proof);
        vm.assertTrue(success, "paid");
        return abi.decode(result, (uint256));
    }

    function _refuses(bytes memory proof, bytes4 why) private {
        (bool success, bytes memory result) = _call(deposits.updateFeedFromReserve.selector, proof);
        vm.assertTrue(!success && bytes4(result) == why, "refused");
    }
}
