// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IBN254CertificateVerifier as Bn254} from "../../src/interfaces/IBN254CertificateVerifier.sol";
import {ICertificateVerifierErrors, OperatorSet} from "../../src/interfaces/ICertificateVerifier.sol";
import {IECDSACertificateVerifier as Ecdsa} from "../../src/interfaces/IECDSACertificateVerifier.sol";
import {AvsVerifier} from "../../src/tables/AvsVerifier.sol";
import {RefreshRules} from "../../src/tables/RefreshRules.sol";
import {Member, Snapshots} from "../../src/tables/Snapshots.sol";
import {Test} from "../support/Test.sol";

/// @title EigenLayer's views of an ECDSA set with two members and one strategy, which return any numbers
/// @notice Follows EigenLayer's rule: a deallocation counts if it ends by the block that the caller names, and it ends
/// one block more than the delay after it began.
contract ScriptedStake {
    uint32 public DEALLOCATION_DELAY;
    uint256 private first;
    uint256 private second;
    uint256 private slashes;
    uint256 private remaining;
    uint256 private effectBlock = type(uint256).max;

    function set(uint256 first_, uint256 second_, uint256 slashes_) external {
        (first, second, slashes) = (first_, second_, slashes_);
    }

    /// @dev The first member begins to deallocate all but `remaining_` shares.
    function deallocate(uint256 remaining_, uint32 delay) external {
        (remaining, DEALLOCATION_DELAY, effectBlock) = (remaining_, delay, block.number + delay + 1);
    }

    function getMinimumSlashableStake(OperatorSet calldata, address[] calldata, address[] calldata, uint32 futureBlock)
        external
        view
        returns (uint256[][] memory shares)
    {
        shares = new uint256[][](2);
        (shares[0], shares[1]) = (new uint256[](1), new uint256[](1));
        (shares[0][0], shares[1][0]) = (effectBlock <= futureBlock ? remaining : first, second);
    }

    function getSlashCount(OperatorSet calldata) external view returns (uint256) {
        return slashes;
    }

    function getMembers(OperatorSet calldata) external pure returns (address[] memory operators) {
        operators = new address[](2);
        (operators[0], operators[1]) = (address(0xA), address(0xB));
    }

    function getStrategiesInOperatorSet(OperatorSet calldata) external pure returns (address[] memory) {
        return new address[](1);
    }

    function getOperatorSetCurveType(OperatorSet calldata) external pure returns (uint8) {
        return 1;
    }

    function getECDSAAddress(OperatorSet calldata, address operator) external pure returns (address) {
        return operator;
    }
}

/// @title The released verifiers on the stake chain
/// @notice Both curves share the code that these theorems cover, apart from `verifyCertificate`.
contract TablesProof is Test {
    address private constant OWNER = address(0x71AE);
    uint32 private constant START = 1_760_000_000;

    OperatorSet private set = OperatorSet(address(0xA5), 1);
    ScriptedStake private stake;
    AvsVerifier private verifier;
    address private bn254;

    function setUp() public {
        stake = new ScriptedStake();
        // The set is another AVS's, so no theorem depends on the arithmetic of a reimbursement.
        bytes memory origin = abi.encode(address(0), OWNER, block.chainid, stake, stake, address(0));
        verifier = AvsVerifier(payable(deployed("EcdsaAvsVerifier", origin)));
        bn254 = deployed("Bn254AvsVerifier", origin);
        stake.set(100, 200, 0);
        vm.warp(START);
        verifier.refresh(set);
    }

    /// @notice Proves: both verifiers revert with CertificateStale exactly if the certificate's table is more than ten
    ///         days old. Assumes a certificate without signatures, which the check of the age precedes.
    function check_a_table_expires_after_exactly_ten_days(uint32 table, uint64 time, bytes32 message) public {
        vm.warp(time);
        bool hasExpired = time > uint256(table) + 10 days;
        Bn254.BN254Certificate memory cert;
        (cert.referenceTimestamp, cert.messageHash) = (table, message);
        assert(isStale(bn254, abi.encodeCall(Bn254.verifyCertificate, (set, cert))) == hasExpired);
        Ecdsa.ECDSACertificate memory keyed;
        (keyed.referenceTimestamp, keyed.messageHash) = (table, message);
        assert(isStale(address(verifier), abi.encodeCall(Ecdsa.verifyCertificate, (set, keyed))) == hasExpired);
    }

    /// @notice Proves: a refresh stores a later table under the block's timestamp, and leaves the earlier table as it
    ///         was. Assumes nothing.
    function check_no_two_tables_share_a_timestamp(uint64 time, uint256 first, uint256 second, uint256 slashes) public {
        bytes32 earlier = hashAt(START);
        stake.set(first, second, slashes);
        if (!refreshes(time)) return;
        assert(time > START && verifier.latestReferenceTimestamp(set) == time && hashAt(START) == earlier);
    }

    /// @notice Proves: no shares, however large, and no slashes make a regular refresh revert. Assumes a latest table
    ///         with stake, and a time before 2106.
    function check_no_stake_blocks_a_regular_refresh(uint32 time, uint256 first, uint256 second, uint256 slashes)
        public
    {
        vm.assume(time >= START + 80 hours);
        stake.set(first, second, slashes);
        assert(refreshes(time));
    }

    /// @notice Proves: on the stake chain nobody, not even the owner, can reset or hand over, and a refresh stores the
    ///         same table whoever sends it. Assumes a snapshot with one row.
    function check_nobody_chooses_a_table_on_the_stake_chain(
        address caller,
        bytes32[2] memory words,
        bytes4 rest,
        AvsVerifier.HandoverTerms memory terms
    ) public {
        vm.warp(START + 80 hours);
        bytes memory snapshot = abi.encodePacked(words, rest);
        vm.prank(caller);
        (bool hasReset,) = address(verifier).call(abi.encodeCall(verifier.reset, (set, snapshot, terms)));
        vm.prank(caller);
        (, bytes memory reason) = address(verifier).call(abi.encodeCall(verifier.handOver, (set, snapshot, "")));
        assert(!hasReset && bytes4(reason) == AvsVerifier.WrongChain.selector);
        vm.prank(caller);
        verifier.refresh(set);
        bytes memory header = abi.encodePacked(uint32(block.timestamp), uint32(2), uint192(300));
        bytes memory rows = abi.encodePacked(address(0xA), uint128(100), address(0xB), uint128(200));
        assert(hashAt(uint32(block.timestamp)) == keccak256(bytes.concat(header, rows)));
    }

    /// @notice Proves: a table counts only what remains after a deallocation, even one that began in the refresh's
    ///         block. Assumes block numbers and a delay below 2^31.
    function check_no_pending_deallocation_is_counted(
        uint128 shares,
        uint128 remaining,
        uint32 delay,
        uint32 began,
        uint32 refreshed
    ) public {
        vm.assume(began <= refreshed && refreshed < 2 ** 31 && delay < 2 ** 31);
        stake.set(shares, 200, 0);
        vm.roll(began);
        stake.deallocate(remaining, delay);
        vm.roll(refreshed);
        assert(refreshes(START + 80 hours));
        assert(verifier.getTotalStakeWeights(set, START + 80 hours)[0] == uint256(remaining) + 200);
    }

    function refreshes(uint256 time) private returns (bool success) {
        vm.warp(time);
        (success,) = address(verifier).call(abi.encodeCall(verifier.refresh, (set)));
    }

    function hashAt(uint32 timestamp) private view returns (bytes32) {
        (bytes memory snapshot,,) = verifier.snapshotOf(set, timestamp);
        return keccak256(snapshot);
    }

    function isStale(address target, bytes memory call) private view returns (bool) {
        (bool success, bytes memory reason) = target.staticcall(call);
        return !success && bytes4(reason) == ICertificateVerifierErrors.CertificateStale.selector;
    }
}

/// @title The libraries of the verifiers, for any history of a set with two members
contract TableRulesProof is Test {
    using Snapshots for bytes;

    struct Row {
        address id;
        uint128 weight;
    }

    uint256 private constant SPACING = 12 hours;

    /// @notice Proves: whatever the rate limit's state and the members, a table with rows can be replaced once it is
    ///         80 hours old. Assumes nothing else.
    function check_the_rate_limit_never_delays_a_regular_refresh(
        RefreshRules.History memory history,
        Row[2] memory earlier,
        Row[2] memory current,
        bytes20 roster,
        uint32 time
    ) public pure {
        vm.assume(time >= uint256(history.latest) + 80 hours);
        bytes memory snapshot = Snapshots.encode(history.latest, membersOf(earlier), "");
        RefreshRules.Cause cause = RefreshRules.cause(history, snapshot, membersOf(current), roster, time);
        assert(cause == RefreshRules.Cause.AGE || cause == RefreshRules.Cause.ROSTER);
        assert(
            RefreshRules.afterRefresh(history, cause, membersOf(current), roster, time).limitedUntil
                == history.limitedUntil
        );
    }

    /// @notice Proves, by induction over refreshes: in any period, changes of stake allow at most eight refreshes and
    ///         one more for each twelve hours. Assumes that no or all stake has moved, because
    ///         the rate limit does not depend on the amount.
    /// @param start The beginning of the period.
    /// @param used Twelve hours for each such refresh since `start`. The invariant is that it is zero, or that the
    ///        rate limit lasts at least that long after `start`.
    function check_changes_of_stake_allow_eight_refreshes_and_two_a_day(
        RefreshRules.History memory history,
        bool hasMoved,
        bytes20 roster,
        uint32 start,
        uint32 time,
        uint64 used
    ) public pure {
        vm.assume(start <= time && (used == 0 || history.limitedUntil >= uint256(start) + used));
        Member[] memory members = membersOf([Row(address(0xA), 100), Row(address(0xB), 0)]);
        bytes memory snapshot = Snapshots.encode(history.latest, members, "");
        if (hasMoved) members[0].weight = 200;
        RefreshRules.Cause cause = RefreshRules.cause(history, snapshot, members, roster, time);
        uint256 limitedUntil = RefreshRules.afterRefresh(history, cause, members, roster, time).limitedUntil;
        if (cause == RefreshRules.Cause.STAKE) {
            assert(used + SPACING <= 8 * SPACING + (time - start));
            assert(limitedUntil >= uint256(start) + used + SPACING);
        } else {
            assert(limitedUntil == history.limitedUntil);
        }
    }

    /// @notice Proves: under an unchanged roster, a refresh that passes the rate limit as ROSTER counts a further member,
    ///         and no refresh forgets one. So each member's stake allows one such refresh. Assumes an earlier table.
    function check_a_members_stake_passes_the_rate_limit_once_for_each_roster(
        RefreshRules.History memory history,
        Row[2] memory earlier,
        Row[2] memory current,
        uint32 time
    ) public pure {
        vm.assume(history.latest != 0);
        bytes memory snapshot = Snapshots.encode(history.latest, membersOf(earlier), "");
        RefreshRules.Cause cause = RefreshRules.cause(history, snapshot, membersOf(current), history.roster, time);
        uint256 counted = RefreshRules.afterRefresh(history, cause, membersOf(current), history.roster, time).counted;
        assert(counted & history.counted == history.counted);
        assert(cause != RefreshRules.Cause.ROSTER || counted & 3 != history.counted & 3);
    }

    /// @notice Proves: every field of a snapshot is read back from its account as it was encoded, and `find` returns
    ///         the first row with an ID. Assumes two rows and a BN254 commitment.
    function check_a_stored_snapshot_is_read_back_unchanged(
        uint32 timestamp,
        Row[2] memory rows,
        uint256[3] memory commitment,
        address wanted
    ) public {
        bytes memory snapshot = Snapshots.read(
            Snapshots.encode(timestamp, membersOf(rows), abi.encode(commitment)).write()
        );
        assert(snapshot.length == 32 + 2 * 36 + 96 && snapshot.count() == 2);
        assert(snapshot.referenceTimestamp() == timestamp);
        assert(snapshot.totalWeight() == uint256(rows[0].weight) + rows[1].weight);
        for (uint256 i = 0; i < 2; ++i) {
            assert(snapshot.idAt(i) == rows[i].id && snapshot.weightAt(i) == rows[i].weight);
        }
        for (uint256 i = 0; i < 3; ++i) {
            assert(snapshot.commitmentWord(i) == commitment[i]);
        }
        assert(snapshot.find(wanted) == (wanted == rows[0].id ? 0 : wanted == rows[1].id ? 1 : 2));
    }

    function membersOf(Row[2] memory rows) private pure returns (Member[] memory members) {
        members = new Member[](2);
        (members[0], members[1]) = (Member(rows[0].id, rows[0].weight, ""), Member(rows[1].id, rows[1].weight, ""));
    }
}
