// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {GasDeposits} from "../../src/GasDeposits.sol";
import {Streamed} from "../support/Streamed.sol";
import {MoneyVm} from "../support/Vaults.sol";

/// @title A state machine whose admin can make `aggregators` return anything
contract Listing {
    bytes private response;
    bool private isLooping;

    function respond(bytes memory response_, bool isLooping_) external {
        (response, isLooping) = (response_, isLooping_);
    }

    fallback(bytes calldata) external returns (bytes memory) {
        while (isLooping) {}
        return response;
    }
}

/// @notice One deposit serves changing aggregators, and several services.
contract SharedGasDepositsTest is Streamed {
    MoneyVm private constant money = MoneyVm(address(vm));
    uint96 private constant LIMIT = 0.004 ether;
    uint96 private constant RESERVE = 0.002 ether;

    GasDeposits private deposits;
    Listing private listing;
    address private busy;
    address private urgent;
    address private first = named("first");
    address private second = named("second");
    address private third = named("third");

    function setUp() public {
        setUpStream();
        (deposits, listing) = (GasDeposits(deployed("GasDeposits", "")), new Listing());
        deposits.deposit{value: 1 ether}(address(this));
        (busy, urgent) = (_coveredFeed(), _coveredFeed());
        _list(first, second);
        _setTerms(LIMIT, new address[](0));
    }

    function test_aRotatedAggregatorIsPaidAtOnce_andItsOldAccountIsNot() external {
        _pays(first, busy);
        _rejects(third, busy, GasDeposits.RelayerNotSponsored.selector);
        _list(second, third);
        _pays(third, busy);
        _rejects(first, busy, GasDeposits.RelayerNotSponsored.selector);
    }

    function test_theSponsorsOwnRelayersStay_andCountOnce() external {
        _setTerms(LIMIT, _pair(third, second));
        (,,,, address[] memory all) = deposits.accountOf(address(this));
        vm.assertTrue(all.length == 3 && all[0] == third && all[1] == second && all[2] == first, "all relayers");
        (address[] memory listed, address named_) = deposits.relayersOf(address(this));
        vm.assertTrue(listed.length == 2 && named_ == address(listing), "the terms");
        _list(named("fourth"), named("fifth"));
        _pays(third, busy);
    }

    function test_setTermsPaysOnlyItsList() external {
        deposits.setTerms(LIMIT, 10 gwei, _pair(second, third));
        _rejects(first, busy, GasDeposits.RelayerNotSponsored.selector);
    }

    function test_aSpentShareStaysSpentWhenTheListChanges() external {
        _spend(first, busy);
        _list(third, first);
        _rejects(first, busy, GasDeposits.RelayerShareSpent.selector);
        _pays(third, busy);
        _rejects(first, busy, GasDeposits.RelayerShareSpent.selector);
        (uint256 left,) = deposits.shareOf(address(this), busy, first);
        vm.assertEq(left, LIMIT / 2 - first.balance, "the record that replaces the sole relayer");
    }

    /// forge-config: default.fuzz.runs = 8
    function testFuzz_eachShareIsHalfOfTheLimitLessTodaysPayments(uint8[10] memory steps) external {
        _setTerms(4 * LIMIT, _pair(third, second));
        address[3] memory relayers = [first, second, third];
        uint256[3] memory paid;
        vm.warp((block.timestamp / 1 days + 1) * 1 days);
        for (uint256 i = 0; i < steps.length; ++i) {
            if (i == 5) {
                vm.warp(block.timestamp + 1 days);
                delete paid;
            }
            paid[steps[i] % 3] += _pays(relayers[steps[i] % 3], busy);
            for (uint256 j = 0; j < 3; ++j) {
                (uint256 left,) = deposits.shareOf(address(this), busy, relayers[j]);
                vm.assertEq(left, 2 * LIMIT - paid[j], "share");
            }
        }
    }

    function test_theSecondCallFollowsTheAccount_andNotItsPosition() external {
        deposits.setTarget(busy, 1_000_000, 60);
        _pays(second, busy);
        _list(second, third);
        _rejects(second, busy, GasDeposits.PaidTooRecently.selector);
        _pays(third, busy);
        _rejects(third, busy, GasDeposits.PaidTooRecently.selector);
    }

    function test_aContractWithoutAggregatorsIsRejected() external {
        vm.expectPartialRevert(GasDeposits.NoAggregators.selector);
        deposits.setTermsWithAggregators(LIMIT, 10 gwei, new address[](0), third);
    }

    function test_aBrokenStateMachineAdmitsNobody_andBlocksNothingElse() external {
        bytes[4] memory responses = [
            bytes(""), abi.encode(new address[](0)), abi.encode(32, type(uint256).max), abi.encode(_pair(first, first))
        ];
        for (uint256 i = 0; i < responses.length; ++i) {
            listing.respond(responses[i], i == 3);
            _rejects(first, busy, GasDeposits.RelayerNotSponsored.selector);
        }
        listing.respond(abi.encode(32, 1, type(uint256).max), false);
        deposits.accountOf(address(this));
        _list(first, second);
        _setTerms(LIMIT, _pair(third, second));
        listing.respond("", true);
        _pays(third, busy);
        deposits.withdraw(type(uint256).max, first);
    }

    function test_aReservePaysOnceAnotherServiceHasSpentTheShare_theLimit_orTheBalance() external {
        deposits.setReserve(urgent, RESERVE, "calls");
        _pays(first, urgent);
        vm.assertEq(_left(), RESERVE, "the ordinary funds pay first");
        _spend(first, busy);
        _pays(first, urgent);
        _spend(second, busy);
        _pays(second, urgent);
        vm.warp(block.timestamp + 1 days);
        (uint256 balance,,,,) = deposits.accountOf(address(this));
        deposits.withdraw(balance - RESERVE, third);
        _rejects(first, busy, GasDeposits.GasDepositTooSmall.selector);
        uint256 paid = _pays(first, urgent);
        vm.assertEq(_left(), RESERVE - paid, "the reserve alone");
    }

    function test_aDayCostsAtMostTheLimitAndTheReserve() external {
        deposits.setReserve(urgent, RESERVE, "calls");
        _spend(first, urgent);
        vm.assertTrue(first.balance > LIMIT / 2 && first.balance <= LIMIT / 2 + RESERVE, "one relayer");
        (uint256 left,) = deposits.shareOf(address(this), busy, second);
        vm.assertEq(left, LIMIT / 2, "the other's half");
        _spend(second, urgent);
        (uint256 balance,,,,) = deposits.accountOf(address(this));
        vm.assertEq(1 ether - balance, first.balance + second.balance, "the books");
        vm.assertTrue(1 ether - balance <= LIMIT + RESERVE, "the day");
    }

    function test_aReserveForCallsKeepsThePriceCap_andALimitOfZeroStopsIt() external {
        deposits.setReserve(urgent, RESERVE, "calls");
        deposits.setTerms(LIMIT, 1 gwei, _pair(first, second));
        _rejects(first, urgent, GasDeposits.GasPriceAboveCap.selector);
        _setTerms(0, new address[](0));
        _rejects(first, urgent, GasDeposits.GasDepositTooSmall.selector);
    }

    function test_aFeedsReservePaysForNoOrdinaryUpdate() external {
        deposits.setReserve(urgent, RESERVE, "");
        _spend(first, urgent);
        vm.assertEq(_left(), RESERVE, "untouched");
    }

    function test_aPartIsRecordedWithItsPayment_andMovesToTheFirstWorkflow() external {
        bytes32[] memory one = new bytes32[](1);
        bytes32[] memory both = new bytes32[](2);
        (one[0], both[0], both[1]) = ("old", "new", "old");
        deposits.setPart{value: 1 ether}(one, 5);
        deposits.setPart(new bytes32[](1), 100);
        _assertPart(both, 5, 105);
        deposits.setPart(both, 7);
        _assertPart(one, 0, 107);
        deposits.setPart(both, 0);
        _assertPart(both, 0, 100);
        (uint256 balance,, uint256 perDay,,) = deposits.accountOf(address(this));
        vm.assertTrue(balance == 2 ether && perDay == LIMIT, "the account");
    }

    function _assertPart(bytes32[] memory workflows, uint256 own, uint256 total) private view {
        (uint256 foundOwn, uint256 foundTotal) = deposits.partOf(address(this), workflows);
        vm.assertTrue(foundOwn == own && foundTotal == total, "part");
    }

    function _coveredFeed() private returns (address feed) {
        feed = deployed("StreamFeed", abi.encode(source, uint32(1), uint32(600), uint8(2), bytes32(0), ""));
        deposits.setTarget(feed, 1_000_000, 0);
    }

    function _pair(address a, address b) private pure returns (address[] memory pair) {
        pair = new address[](2);
        (pair[0], pair[1]) = (a, b);
    }

    function _list(address a, address b) private {
        listing.respond(abi.encode(_pair(a, b)), false);
    }

    function _setTerms(uint96 perDay, address[] memory relayers) private {
        deposits.setTermsWithAggregators(perDay, 10 gwei, relayers, address(listing));
    }

    function _left() private view returns (uint256 left) {
        (, left,,,) = deposits.reserveOf(address(this), urgent);
    }

    function _send(address relayer, address feed) private returns (bool succeeded, bytes memory result) {
        vm.warp(block.timestamp + 1);
        bytes memory proof = signedBy(EVERYBODY, valueAt(uint64(block.timestamp), 5_000));
        bytes memory call = abi.encodeCall(deposits.updateFeed, (address(this), feed, proof));
        money.fee(1 gwei);
        money.txGasPrice(2 gwei);
        vm.prank(relayer, relayer);
        return address(deposits).call(call);
    }

    function _pays(address relayer, address feed) private returns (uint256) {
        (bool succeeded, bytes memory result) = _send(relayer, feed);
        vm.assertTrue(succeeded, "paid");
        return abi.decode(result, (uint256));
    }

    function _rejects(address relayer, address feed, bytes4 why) private {
        (bool succeeded, bytes memory result) = _send(relayer, feed);
        vm.assertTrue(!succeeded && bytes4(result) == why, "rejected");
    }

    function _spend(address relayer, address feed) private {
        for (bool succeeded = true; succeeded;) {
            (succeeded,) = _send(relayer, feed);
        }
    }
}
