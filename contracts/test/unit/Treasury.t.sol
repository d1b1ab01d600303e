// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IToken, IVault, Rebalancing} from "../../src/services/GuardedTreasury.sol";
import {Treasury} from "../../src/services/Treasury.sol";
import {Coin} from "../../src/services/local/Coin.sol";
import {InterestVault} from "../../src/services/local/InterestVault.sol";
import {PlaysDeliveries} from "../support/PlaysDeliveries.sol";
import {HostileVault, NaiveVault, SpotPriceVault} from "../support/YieldVaults.sol";

/// @title A token that pays nothing, and says so instead of reverting
contract FalseCoin {
    uint256 public totalSupply = 1;

    function balanceOf(address) external pure returns (uint256) {
        return 1;
    }

    function transfer(address, uint256) external pure returns (bool) {
        return false;
    }
}

/// @notice Money that operators move, and whom it withstands: thieves who have a result delivered, and vaults that fail.
contract TreasuryTest is PlaysDeliveries {
    uint256 private constant GAS = 3_000_000; // as in the template's `deliver_to`
    uint256 private constant SHARE = 1e24;

    function test_aTreasuryMovesSoMuchSoOftenAndItsOwnerTakesAllOut() external {
        Treasury treasury = _treasury(address(new InterestVault(coin, 0)), address(new InterestVault(coin, 0)));
        coin.mint(address(treasury), 150);
        _move(treasury, 0);
        vm.assertEq(treasury.heldIn(treasury.vaults(0)), 100, "the most at once");
        bytes memory result = _result(treasury, 1);
        vm.expectRevert(abi.encodeWithSelector(Rebalancing.TooEarly.selector, block.timestamp + 1 hours));
        treasury.onResult(_certified(result));
        vm.warp(block.timestamp + 1 hours);
        _move(treasury, 1);
        vm.assertEq(treasury.heldIn(treasury.vaults(0)), 50, "what was idle went first");
        vm.assertEq(treasury.heldIn(treasury.vaults(1)), 100, "moved");
        vm.assertEq(treasury.main(), 1, "most of it");

        IVault second = treasury.vaults(1);
        vm.prank(ALICE);
        vm.expectRevert(abi.encodeWithSelector(Rebalancing.NotTheOwner.selector, ALICE));
        treasury.takeOut(second, 1);
        vm.prank(ALICE);
        vm.expectRevert(abi.encodeWithSelector(Rebalancing.NotTheOwner.selector, ALICE));
        treasury.fetch(second, 1, SHARE);
        treasury.takeOut(second, 100);
        treasury.takeOut(treasury.vaults(0), 50);
        vm.assertEq(coin.balanceOf(address(this)), 150, "all of it");
    }

    function test_aResultForOtherVaultsIsRefused() external {
        Treasury treasury = _treasury(address(new InterestVault(coin, 0)), address(new InterestVault(coin, 0)));
        vm.expectRevert(abi.encodeWithSelector(Rebalancing.OtherVaults.selector, 3, 2));
        treasury.onResult(_certified(abi.encode(new uint256[](2))));
    }

    // ── Thieves ──────────────────────────────────────────────────────────────────────────────────────

    /// The first depositor gives the vault so much that the treasury's money would buy no share.
    function test_sharePriceInflationBeforeRebalanceReverts() external {
        NaiveVault naive = new NaiveVault(coin);
        Treasury treasury = _treasury(address(naive), address(new InterestVault(coin, 0)));
        coin.mint(address(treasury), 100);
        bytes memory result = _result(treasury, 0);
        _inflate(naive);
        vm.expectRevert(abi.encodeWithSelector(Rebalancing.OtherPrice.selector, naive, SHARE, 102 * SHARE));
        treasury.onResult(_certified(result));
        vm.assertEq(coin.balanceOf(address(treasury)), 100, "still there");
    }

    function test_aThiefCannotDoSoBeforeOperatorsLookEither() external {
        NaiveVault naive = new NaiveVault(coin);
        Treasury treasury = _treasury(address(naive), address(new InterestVault(coin, 0)));
        coin.mint(address(treasury), 100);
        _inflate(naive);
        bytes memory result = _result(treasury, 0);
        vm.expectRevert(abi.encodeWithSelector(Rebalancing.Loss.selector, naive, 100, 0));
        treasury.onResult(_certified(result));
    }

    /// Before and after the move the treasury seems to have the same: only what operators have seen tells.
    function test_aThiefCannotMoveAMarketForTheMoment() external {
        SpotPriceVault first = new SpotPriceVault(coin);
        SpotPriceVault second = new SpotPriceVault(coin);
        Treasury treasury = _treasury(address(first), address(second));
        coin.mint(address(this), 200);
        coin.approve(address(first), 100);
        first.deposit(100, address(treasury));
        coin.approve(address(second), 100);
        second.deposit(100, THIEF);
        bytes memory result = _result(treasury, 1);

        first.trade(50); // the treasury would sell too cheaply
        treasury.onResult(_certified(result));
        first.trade(100);
        vm.assertEq(treasury.heldIn(IVault(address(first))), 100, "it sells nothing");

        vm.warp(block.timestamp + 1 hours);
        second.trade(200); // the treasury would buy too dearly
        vm.expectRevert(abi.encodeWithSelector(Rebalancing.OtherPrice.selector, second, SHARE, 2 * SHARE));
        treasury.onResult(_certified(result));
    }

    // ── Vaults that fail ─────────────────────────────────────────────────────────────────────────────

    function test_aVaultThatFailsStopsNothing() external {
        for (uint256 way = 0; way <= uint256(type(HostileVault.Way).max); ++way) {
            address hostile = address(new HostileVault(HostileVault.Way(way)));
            _movesBeside(hostile);
        }
        _movesBeside(named("a vault that is gone"));
    }

    function _movesBeside(address hostile) private {
        IVault[] memory vaults = new IVault[](3);
        vaults[0] = IVault(address(new InterestVault(coin, 0)));
        (vaults[1], vaults[2]) = (IVault(hostile), IVault(address(new InterestVault(coin, 0))));
        Treasury treasury = _treasury(vaults);
        coin.mint(address(this), 200);
        coin.approve(address(vaults[2]), 200);
        vaults[2].deposit(200, address(treasury));
        uint256[] memory result = new uint256[](4);
        (result[1], result[2], result[3]) = (SHARE, SHARE, SHARE);
        treasury.onResult{gas: GAS}(_certified(abi.encode(result)));
        vm.assertEq(treasury.heldIn(vaults[0]), 100, "moved all the same");
        vm.assertEq(treasury.heldIn(vaults[2]), 100, "from here");
        treasury.takeOut(vaults[0], 50);
        vm.assertEq(treasury.main{gas: GAS}(), 2, "a vault with money");
    }

    function test_theOwnerTakesTheSharesOfAVaultThatPaysNothingOut() external {
        NaiveVault naive = new NaiveVault(coin);
        Treasury treasury = _treasury(address(naive), address(naive));
        coin.mint(address(treasury), 100);
        _move(treasury, 0);
        IToken shares = IToken(address(naive));
        vm.prank(THIEF);
        vm.expectRevert(abi.encodeWithSelector(Rebalancing.NotTheOwner.selector, THIEF));
        treasury.takeToken(shares, 100);
        treasury.takeToken(shares, 100);
        vm.assertEq(naive.balanceOf(address(this)), 100, "the owner's");
    }

    function test_theOwnerIsToldIfTheTokenPaysNothing() external {
        coin = Coin(address(new FalseCoin()));
        Treasury treasury = _treasury(address(new InterestVault(coin, 0)), address(new InterestVault(coin, 0)));
        vm.expectRevert(abi.encodeWithSelector(Rebalancing.NotPaid.selector, coin));
        treasury.takeOut(IVault(address(0)), 1);
    }

    // ── How ──────────────────────────────────────────────────────────────────────────────────────────

    function _treasury(address first, address second) private returns (Treasury) {
        IVault[] memory vaults = new IVault[](2);
        (vaults[0], vaults[1]) = (IVault(first), IVault(second));
        return _treasury(vaults);
    }

    function _treasury(IVault[] memory vaults) private returns (Treasury) {
        return
            Treasury(deployed("Treasury", abi.encode(this, this, NAME, vaults, this, uint256(100), uint256(1 hours))));
    }

    /// @dev A vault's place, and what a share of each is worth now.
    function _result(Treasury treasury, uint256 place) private view returns (bytes memory) {
        uint256[] memory numbers = new uint256[](3);
        numbers[0] = place;
        for (uint256 i = 0; i < 2; ++i) {
            numbers[i + 1] = treasury.vaults(i).convertToAssets(SHARE);
        }
        return abi.encode(numbers);
    }

    function _move(Treasury treasury, uint256 place) private {
        treasury.onResult{gas: GAS}(_certified(_result(treasury, place)));
    }

    function _inflate(NaiveVault naive) private {
        coin.mint(THIEF, 102);
        vm.prank(THIEF);
        coin.approve(address(naive), 1);
        vm.prank(THIEF);
        naive.deposit(1, THIEF);
        vm.prank(THIEF);
        coin.transfer(address(naive), 101);
    }
}
