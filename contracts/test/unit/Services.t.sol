// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Freezer, Freezing} from "../../src/services/Freezer.sol";
import {Governing, Governor} from "../../src/services/Governor.sol";
import {Vault} from "../../src/services/local/Vault.sol";
import {PlaysDeliveries} from "../support/PlaysDeliveries.sol";

/// @notice What results may do in the contracts of `hourglass new`, what their owner keeps, and what attackers can't do.
contract ServicesTest is PlaysDeliveries {
    function setUp() public override {
        super.setUp();
        coin.mint(ALICE, 60);
        coin.mint(BOB, 40);
        vm.roll(101);
    }

    // ── Freezer ──────────────────────────────────────────────────────────────────────────────────────

    function _freezer() private returns (Freezer freezer) {
        bytes memory arguments = abi.encode(this, this, NAME, coin, this, uint256(1));
        freezer = Freezer(deployed("Freezer", arguments));
        coin.setFreezer(address(freezer));
    }

    function test_aFreezerFreezesSoManyADayAndNobodyWhomTheOwnerSpares() external {
        Freezer freezer = _freezer();
        freezer.onResult(_certified(abi.encodePacked(ALICE)));
        vm.assertTrue(coin.isFrozen(ALICE), "frozen");
        vm.expectRevert(abi.encodeWithSelector(Freezing.MostOfTheDay.selector, 1));
        freezer.onResult(_certified(abi.encodePacked(BOB)));

        freezer.thaw(ALICE, true);
        vm.assertTrue(!coin.isFrozen(ALICE), "thawed");
        vm.warp(block.timestamp + 1 days);
        freezer.onResult(_certified(abi.encodePacked(ALICE)));
        vm.assertTrue(!coin.isFrozen(ALICE), "spared");
        freezer.onResult(_certified(abi.encodePacked(BOB)));
        vm.assertTrue(coin.isFrozen(BOB), "of the next day");

        vm.prank(BOB);
        vm.expectRevert(abi.encodeWithSelector(Freezing.NotTheOwner.selector, BOB));
        freezer.thaw(BOB, true);
        vm.expectRevert(abi.encodeWithSelector(Freezing.NotAnAccount.selector, abi.encode(BOB)));
        freezer.onResult(_certified(abi.encode(BOB)));
    }

    function test_anAttackerCannotUseUpTheDaysLimitForNothing() external {
        Freezer freezer = _freezer();
        freezer.onResult(_certified(abi.encodePacked(THIEF)));
        vm.assertTrue(!coin.isFrozen(THIEF), "there is nothing to save");
        coin.mint(THIEF, 1);
        freezer.onResult(_certified(abi.encodePacked(THIEF)));
        vm.assertTrue(coin.isFrozen(THIEF), "frozen");
        freezer.onResult(_certified(abi.encodePacked(THIEF))); // for a second transfer: no second account
    }

    function test_freezerDoesNotFreezeContractAccounts() external {
        Freezer freezer = _freezer();
        coin.mint(address(this), 100);
        freezer.onResult(_certified(abi.encodePacked(this)));
        vm.assertTrue(!coin.isFrozen(address(this)), "a contract");
        vm.etch(ALICE, abi.encodePacked(hex"ef0100", this));
        freezer.onResult(_certified(abi.encodePacked(ALICE)));
        vm.assertTrue(coin.isFrozen(ALICE), "an account that uses a contract's code");
    }

    // ── Governor ─────────────────────────────────────────────────────────────────────────────────────

    function _governor() private returns (Governor governor) {
        bytes memory arguments = abi.encode(this, this, NAME, coin, coin, this, uint256(50));
        governor = Governor(deployed("Governor", arguments));
        coin.setOwner(address(governor));
    }

    function test_aProposalIsExecutedOnceAfterItsVotingPeriod() external {
        Governor governor = _governor();
        bytes memory data = abi.encodeCall(coin.mint, (BOB, 5));
        vm.prank(BOB);
        vm.expectRevert(abi.encodeWithSelector(Governing.TooFewVotes.selector, 50, 40));
        governor.propose(data, 1 hours);
        vm.prank(ALICE);
        uint256 id = governor.propose(data, 1 hours);

        vm.expectRevert(abi.encodeWithSelector(Governing.WrongTime.selector, block.timestamp + 1 hours));
        governor.onResult(_certified(abi.encode(id)));
        vm.warp(block.timestamp + 1 hours);
        vm.expectRevert(abi.encodeWithSelector(Governing.WrongTime.selector, block.timestamp));
        governor.vote(id, true);
        governor.onResult(_certified(abi.encode(id)));
        vm.assertEq(coin.balanceOf(BOB), 45, "the call was made");
        vm.expectRevert(abi.encodeWithSelector(Governing.NotOpen.selector, id));
        governor.onResult(_certified(abi.encode(id)));
    }

    function test_theOwnerCanVetoAProposal() external {
        Governor governor = _governor();
        uint256 id = _proposed(governor);
        vm.prank(ALICE);
        vm.expectRevert(abi.encodeWithSelector(Governing.NotTheOwner.selector, ALICE));
        governor.veto(id);
        governor.veto(id);
        vm.warp(block.timestamp + 1 hours);
        vm.expectRevert(abi.encodeWithSelector(Governing.NotOpen.selector, id));
        governor.onResult(_certified(abi.encode(id)));
    }

    function test_votesWeighWhatTheTokenSays() external {
        Governor governor = _governor();
        uint256 id = _proposed(governor);
        address[] memory voters = new address[](2);
        (voters[0], voters[1]) = (ALICE, BOB);
        vm.assertEq(governor.weight(id, voters), 100, "together");
    }

    function test_theLastVoteOfAnAccountCounts() external {
        Governor governor = _governor();
        uint256 id = _proposed(governor);
        _vote(governor, id, BOB, false);
        for (uint256 i = 0; i < 5; ++i) {
            _vote(governor, id, ALICE, i % 2 == 0);
            vm.assertEq(governor.votes(id, true), i % 2 == 0 ? 60 : 0, "in favour");
            vm.assertEq(governor.votes(id, false), i % 2 == 0 ? 40 : 100, "against");
        }
    }

    /// An account's votes on 128 proposals share a slot.
    function test_votesOnOneProposalChangeNoOther() external {
        Governor governor = _governor();
        for (uint256 id = 1; id <= 130; ++id) {
            vm.warp(block.timestamp + 1 days);
            vm.prank(ALICE);
            governor.propose("", 6 days);
            _vote(governor, id, BOB, id % 3 == 0);
        }
        for (uint256 id = 1; id <= 130; ++id) {
            vm.assertEq(governor.votes(id, id % 3 == 0), 40, "as voted");
            vm.assertEq(governor.votes(id, id % 3 != 0), 0, "nothing else");
        }
        _vote(governor, 129, BOB, false);
        vm.assertEq(governor.votes(129, false), 40, "changed");
        vm.assertEq(governor.votes(1, false), 40, "in the other slot");
    }

    function test_anAttackerCannotVoteTwiceWithTheSameCoins() external {
        Governor governor = _governor();
        uint256 id = _proposed(governor);
        _vote(governor, id, ALICE, true);
        vm.prank(ALICE);
        coin.transfer(THIEF, 60);
        vm.roll(block.number + 1);
        vm.prank(THIEF);
        vm.expectRevert(abi.encodeWithSelector(Governing.TooFewVotes.selector, 1, 0));
        governor.vote(id, true);
        vm.assertEq(governor.votes(id, true), 60, "once");
    }

    /// Each proposal starts an execution, which the service pays.
    function test_anAttackerCannotProposeTwiceInAPeriodWithTheSameCoins() external {
        Governor governor = _governor();
        _proposed(governor);
        vm.prank(ALICE);
        vm.expectRevert(abi.encodeWithSelector(Governing.TooEarly.selector, block.timestamp + 1 days));
        governor.propose("", 1 hours);
        vm.prank(ALICE);
        coin.transfer(THIEF, 60);
        vm.roll(block.number + 2);
        vm.prank(THIEF);
        vm.expectRevert(abi.encodeWithSelector(Governing.TooFewVotes.selector, 50, 0));
        governor.propose("", 1 hours);
        vm.warp(block.timestamp + 1 days);
        vm.prank(THIEF);
        governor.propose("", 1 hours);
    }

    /// Operators refuse what nobody had time to object to.
    function test_aVoteTakesFromASecondToSixDaysAndOperatorsCanReadHowLong() external {
        Governor governor = _governor();
        uint256[2] memory wrong = [uint256(0), 6 days + 1];
        for (uint256 i = 0; i < 2; ++i) {
            vm.prank(ALICE);
            vm.expectRevert(abi.encodeWithSelector(Governing.PeriodOutOfRange.selector, wrong[i]));
            governor.propose("", wrong[i]);
        }
        uint256[2] memory right = [uint256(1), 6 days];
        for (uint256 i = 0; i < 2; ++i) {
            vm.prank(ALICE);
            uint256 id = governor.propose("call", right[i]);
            (uint64 votingEnds, uint64 snapshot, bool isOver, bytes memory data) = governor.proposals(id);
            vm.assertEq(votingEnds, block.timestamp + right[i], "end");
            vm.assertEq(snapshot, block.number - 1, "the block before");
            vm.assertTrue(!isOver, "open");
            vm.assertEq(data, "call", "what it calls");
            vm.assertEq(governor.votingPeriodOf(id), right[i], "seconds");
            vm.warp(block.timestamp + 1 days);
        }
    }

    function test_aCallThatNoExecutionCanCarryIsRefusedAtOnce() external {
        Governor governor = _governor();
        vm.prank(ALICE);
        vm.expectRevert(abi.encodeWithSelector(Governing.CallTooLong.selector, 7_000, 7_001));
        governor.propose(new bytes(7_001), 1 hours);
    }

    function _proposed(Governor governor) private returns (uint256 id) {
        vm.prank(ALICE);
        return governor.propose("", 1 hours);
    }

    function _vote(Governor governor, uint256 id, address voter, bool inFavour) private {
        vm.prank(voter);
        governor.vote(id, inFavour);
    }

    // ── Vault ────────────────────────────────────────────────────────────────────────────────────────

    receive() external payable {}

    /// What the security monitor goes by.
    function test_aVaultOwesMoreThanItHasAfterATheftAlone() external {
        Vault vault = new Vault(address(this));
        vault.deposit{value: 10 ether}();
        vault.withdraw(4 ether);
        vm.assertEq(vault.owed(), address(vault).balance, "what was put in is taken out");
        vm.prank(THIEF);
        vault.withdraw(1 ether);
        vm.assertEq(vault.owed(), address(vault).balance + 1 ether, "stolen");
    }
}
