// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Releases} from "../../src/Releases.sol";
import {Test} from "../support/Test.sol";

/// @notice Each account controls only its own bounded list of announcements, and cannot backdate one.
contract ReleasesTest is Test {
    uint256 private constant START = 1_700_000_000;
    bytes32 private constant FIRST = keccak256("first");
    bytes32 private constant SECOND = keccak256("second");
    bytes32 private constant THIRD = keccak256("third");

    Releases private releases;
    address private other = named("other");
    string[] private none;

    function setUp() public {
        releases = Releases(deployed("Releases", ""));
        vm.warp(START);
    }

    function test_announcementsAreListedInOrderWithTheirTime() external {
        releases.announce("shop", FIRST, 10, urls(2, 30));
        vm.warp(START + 5);
        releases.announce("feed", SECOND, 20, none);
        Releases.Announcement[] memory found = listOf(address(this));
        vm.assertEq(found.length, 2, "count");
        Releases.Announcement memory first = Releases.Announcement(FIRST, 10, uint64(START), "shop", urls(2, 30));
        vm.assertEq(abi.encode(found[0]), abi.encode(first), "first");
        vm.assertEq(found[1].announcedAt, START + 5, "second's time");
    }

    function test_anotherAccountCannotTakeOrChangeAnAnnouncement() external {
        vm.prank(other);
        releases.announce("copy", SECOND, 1, none);
        releases.announce("shop", FIRST, 10, none);
        releases.announce("shop", SECOND, 10, none);
        bytes32 revision = releases.revisionOf(address(this));
        vm.expectRevert(abi.encodeWithSelector(Releases.NotAnnounced.selector, FIRST));
        vm.prank(other);
        releases.withdraw(FIRST);
        vm.expectRevert(abi.encodeWithSelector(Releases.NotAnnounced.selector, FIRST));
        vm.prank(other);
        releases.setMirrors(FIRST, none);
        vm.prank(other);
        releases.withdraw(SECOND);
        vm.assertEq(listOf(address(this)).length, 2, "own list");
        vm.assertEq(releases.revisionOf(address(this)), revision, "own revision");
    }

    function test_newMirrorsKeepTheTimeAndChangeTheRevision() external {
        releases.announce("shop", FIRST, 10, urls(3, 30));
        bytes32 revision = releases.revisionOf(address(this));
        vm.warp(START + 100);
        vm.expectRevert(abi.encodeWithSelector(Releases.AlreadyAnnounced.selector, FIRST));
        releases.announce("shop", FIRST, 11, none);
        releases.setMirrors(FIRST, urls(1, 40));
        Releases.Announcement memory found = listOf(address(this))[0];
        vm.assertEq(found.announcedAt, START, "time");
        vm.assertEq(abi.encode(found.mirrors), abi.encode(urls(1, 40)), "mirrors");
        vm.assertTrue(releases.revisionOf(address(this)) != revision, "revision");
    }

    function test_withdrawalKeepsTheOrder_andAnnouncingAgainResetsTheTime() external {
        releases.announce("shop", FIRST, 10, urls(1, 30));
        releases.announce("shop", SECOND, 10, none);
        releases.announce("shop", THIRD, 10, none);
        bytes32 revision = releases.revisionOf(address(this));
        releases.withdraw(FIRST);
        vm.assertTrue(releases.revisionOf(address(this)) != revision, "revision");
        vm.warp(START + 100);
        releases.announce("shop", FIRST, 10, none);
        Releases.Announcement[] memory found = listOf(address(this));
        vm.assertEq(
            abi.encode(found.length, found[0].digest, found[1].digest, found[2].digest),
            abi.encode(3, SECOND, THIRD, FIRST),
            "order"
        );
        vm.assertEq(found[2].announcedAt, START + 100, "time");
        vm.assertEq(found[2].mirrors.length, 0, "mirrors");
    }

    function test_inputsBeyondTheLimitsRevert() external {
        vm.expectRevert(Releases.EmptyRelease.selector);
        releases.announce("shop", 0, 10, none);
        vm.expectRevert(Releases.EmptyRelease.selector);
        releases.announce("shop", FIRST, 0, none);
        vm.expectRevert(abi.encodeWithSelector(Releases.TooManyMirrors.selector, 4, 5));
        releases.announce("shop", FIRST, 10, urls(5, 30));
        vm.expectRevert(abi.encodeWithSelector(Releases.TextMalformed.selector, 256));
        releases.announce("shop", FIRST, 10, urls(1, 257));
        string[5] memory names = [text(65), "", "a b", "\x1b[2J", unicode"shоp"];
        for (uint256 index = 0; index < names.length; ++index) {
            vm.expectRevert(abi.encodeWithSelector(Releases.TextMalformed.selector, 64));
            releases.announce(names[index], FIRST, 10, none);
        }
    }

    function test_aFullListRejectsMoreUntilOneIsWithdrawn() external {
        for (uint256 number = 1; number <= 64; ++number) {
            releases.announce(text(64), bytes32(number), 10, none);
        }
        vm.expectRevert(abi.encodeWithSelector(Releases.TooManyAnnouncements.selector, 64));
        releases.announce("shop", FIRST, 10, none);
        releases.withdraw(bytes32(uint256(64)));
        releases.announce("shop", FIRST, 10, urls(4, 256));
        vm.assertEq(listOf(address(this))[63].digest, FIRST, "last");
    }

    function listOf(address creator) private view returns (Releases.Announcement[] memory found) {
        (, found) = releases.announcementsOf(creator);
    }

    function urls(uint256 count, uint256 length) private pure returns (string[] memory made) {
        made = new string[](count);
        for (uint256 index = 0; index < count; ++index) {
            made[index] = text(length);
        }
    }

    function text(uint256 length) private pure returns (string memory) {
        bytes memory made = new bytes(length);
        for (uint256 index = 0; index < length; ++index) {
            made[index] = "x";
        }
        return string(made);
    }
}
