// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {CheckedMeaning} from "../../src/consumers/CheckedMeaning.sol";
import {GuardedStreamFeed} from "../../src/consumers/GuardedStreamFeed.sol";
import {KeyedFeed} from "../../src/consumers/KeyedFeed.sol";
import {ITrustPolicy} from "../../src/interfaces/ITrustPolicy.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {Trusting} from "../support/Trusting.sol";

/// @notice The policy starts without a stream, as a project's does, so each feed is older than its first definition.
contract MeaningTest is Trusting {
    string private constant EIGHT = "scale=1e8 ";
    string private constant EIGHTEEN = "scale=1e18 ";

    GuardedStreamFeed private eight;
    GuardedStreamFeed private eighteen;
    uint256 private releases;

    function setUp() public {
        setUpTrust();
        (eight, eighteen) = (_feed(8), _feed(18));
    }

    function test_duringAnOverlap_eachFeedAcceptsOnlyItsDecimals() external {
        bytes32 first = _admit("eth", EIGHT);
        bytes32 second = _admit("eth", EIGHTEEN);
        _rejects(eight, second);
        _rejects(eighteen, first);
        _accepts(eight, first);
        _accepts(eighteen, second);
        _accepts(eight, _admit("eth", EIGHT));
    }

    function test_anotherName_isRejected_whoeverDeploysOrRelaysFirst() external {
        bytes32 first = _admit("eth", EIGHT);
        bytes32 second = _admit("btc", EIGHT);
        GuardedStreamFeed late = _feed(8);
        _rejects(eight, second);
        _rejects(late, second);
        _accepts(late, first);
    }

    function test_aStreamWithoutDecimals_keepsItsName_throughAReleaseWithoutIt() external {
        _accepts(eight, _admit("eth", ""));
        vm.prank(OWNER);
        propose(2);
        skip(DELAY);
        _rejects(eight, _admit("btc", ""));
        _rejects(eight, _admit("btc", EIGHT));
        _accepts(eighteen, _admit("eth", EIGHTEEN));
    }

    function test_aProposalThatIsNotAdmitted_fixesNothing() external {
        _propose("replaced", EIGHTEEN);
        _propose("vetoed", EIGHTEEN);
        _veto();
        bytes32 first = _admit("eth", "");
        _propose("eth", EIGHTEEN);
        _accepts(eight, first);
        _veto();
        _accepts(eight, _admit("eth", ""));
    }

    function test_aVetoedDefinition_isJudgedAgain() external {
        _propose("btc", EIGHT);
        _veto();
        _admit("eth", EIGHT);
        releases = 0;
        _rejects(eight, _admit("btc", EIGHT));
    }

    function test_aRevocation_releasesNoName() external {
        bytes32 first = _admit("eth", EIGHT);
        vm.prank(GUARDIAN);
        policy.revoke(first);
        _veto();
        _rejects(eight, _admit("btc", EIGHT));
    }

    function test_decimalsCanBeAdoptedAndRolledBack_butNotDropped() external {
        bytes32 first = _admit("eth", "");
        _accepts(eight, _admit("eth", EIGHT));
        _accepts(eight, first);
        _rejects(eight, _admit("eth", ""));
        _admit("eth", EIGHTEEN);
        releases = 0;
        vm.assertEq(_admit("eth", ""), first, "a rollback");
        _rejects(eighteen, first);
        _accepts(eight, first);
    }

    function test_onlyTheFirstWholeMarkerCounts() external {
        bytes32 hash = _admit("eth", "scale=1e scale=1e999 scale=1e8x scale=1e18 scale=1e8 ");
        _rejects(eight, hash);
        _accepts(eighteen, hash);
    }

    function test_aKeyedFeed_checksEveryPath() external {
        KeyedFeed feed = KeyedFeed(deployed("KeyedFeed", abi.encode(source, limits(), policy, tenPercent(), 8, 1)));
        bytes32[] memory ids = new bytes32[](1);
        uint64[] memory times = new uint64[](1);
        for (uint256 round = 0; round < 3; ++round) {
            definition = _admit(round == 2 ? "rates" : "prices", round == 1 ? EIGHTEEN : EIGHT);
            (ids[0], times[0]) = (idOf(0), uint64(block.timestamp));
            bytes[] memory data = listOf(keyedProof(block.timestamp, 100, 200));
            bytes[] memory calls = new bytes[](6);
            calls[0] = abi.encodeCall(feed.updatePriceFeedsIfNecessary, (data, ids, times));
            calls[1] = abi.encodeCall(feed.update, (data[0]));
            calls[2] = abi.encodeCall(feed.updatePriceFeeds, (data));
            calls[3] = abi.encodeCall(feed.parsePriceFeedUpdates, (data, ids, 0, times[0]));
            calls[4] = abi.encodeCall(feed.parsePriceFeedUpdatesUnique, (data, ids, times[0], times[0]));
            calls[5] = abi.encodeCall(feed.parsePriceFeedUpdatesWithConfig, (data, ids, 0, 1e12, false, false, true));
            for (uint256 i = 0; i < calls.length; ++i) {
                (bool succeeded, bytes memory reason) = address(feed).call(calls[i]);
                vm.assertTrue(round == 0 ? succeeded : bytes4(reason) == CheckedMeaning.OtherMeaning.selector, "path");
            }
        }
    }

    function test_withAnEarlierPolicy_aFeedWorksAndSaysThatItCannotCheck() external {
        ITrustPolicy.Definition memory first = ITrustPolicy.Definition(NAME, release(1), noOptions, 0);
        bytes memory arguments = abi.encode(guard, OWNER, address(this), rulesWith(DELAY), new address[](0), first);
        policy = ITrustPolicy(_released("TrustPolicy", arguments));
        GuardedStreamFeed feed = _feed(8);
        vm.assertTrue(eight.checksMeaning() && !feed.checksMeaning(), "checksMeaning");
        _accepts(feed, _admit("eth", ""));
        _accepts(feed, _admit("eth", EIGHT));
    }

    /// forge-config: default.isolate = true
    function test_anEarlierFeedWorks_andTheCheckAddsUnderTwoPercent() external {
        definition = _admit("eth", EIGHT);
        uint256 before = _gasOf(GuardedStreamFeed(_released("GuardedStreamFeed", _arguments(8))), "update, 0.7.0");
        vm.assertTrue(_gasOf(eight, "update") * 100 < before * 102, "gas");
    }

    function _gasOf(GuardedStreamFeed feed, string memory name) private returns (uint256) {
        _accepts(feed, definition);
        feed.update(singleProof(block.timestamp + 1, 5_001));
        return vm.snapshotGasLastCall("meaning", name);
    }

    function _arguments(uint8 decimals) private view returns (bytes memory) {
        return abi.encode(source, limits(), policy, tenPercent(), decimals, bytes32(0), "ETH/USD");
    }

    function _feed(uint8 decimals) private returns (GuardedStreamFeed) {
        return GuardedStreamFeed(deployed("GuardedStreamFeed", _arguments(decimals)));
    }

    function _released(string memory name, bytes memory arguments) private returns (address account) {
        string memory json = vm.readFile(string.concat("../hourglass/chain/released/2766dd98/", name, ".json"));
        bytes memory code = bytes.concat(vm.parseJsonBytes(json, ".bytecode"), arguments);
        assembly ("memory-safe") {
            account := create(0, add(code, 0x20), mload(code))
        }
    }

    function _propose(string memory name, string memory marker) private returns (bytes32) {
        Types.PhaseDefinition[] memory phases = release(++releases);
        (phases[0].name, phases[0].phaseType) = (name, Types.PhaseType.CONTINUOUS);
        string memory reducer = string.concat("keep=latest sign=definition tolerance=exact ", marker, "median");
        phases[0].metadata = abi.encode(1, 1, reducer);
        return policy.propose(NAME, phases, noOptions, 0);
    }

    function _admit(string memory name, string memory marker) private returns (bytes32 hash) {
        hash = _propose(name, marker);
        skip(DELAY);
    }

    function _veto() private {
        vm.prank(GUARDIAN);
        policy.veto();
        vm.prank(OWNER);
        policy.allowProposals(address(this));
    }

    function _nextProof(bytes32 hash) private returns (bytes memory) {
        skip(1);
        definition = hash;
        table.publishTable(five);
        return singleProof(block.timestamp, 5_000);
    }

    function _accepts(GuardedStreamFeed feed, bytes32 hash) private {
        feed.update(_nextProof(hash));
        vm.assertEq(feed.latestRound(), block.timestamp, "stored");
    }

    function _rejects(GuardedStreamFeed feed, bytes32 hash) private {
        bytes memory proof = _nextProof(hash);
        vm.expectPartialRevert(CheckedMeaning.OtherMeaning.selector);
        feed.update(proof);
    }
}
