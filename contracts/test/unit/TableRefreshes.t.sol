// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {
    ICertificateVerifier,
    ICertificateVerifierErrors as Errors,
    OperatorSet
} from "../../src/interfaces/ICertificateVerifier.sol";
import {IECDSACertificateVerifierErrors as EcdsaErrors} from "../../src/interfaces/IECDSACertificateVerifier.sol";
import {PhaseDigests} from "../../src/libraries/PhaseDigests.sol";
import {AvsVerifier} from "../../src/tables/AvsVerifier.sol";
import {RefreshRules} from "../../src/tables/RefreshRules.sol";
import {OwnTables, TableVm} from "../support/OwnTables.sol";

/// @notice When a table may be refreshed on the stake chain, and what the table then contains.
contract TableRefreshTest is OwnTables {
    uint256 private constant BURST = 8;
    uint256 private constant SPACING = 12 hours;
    uint256 private constant TOTAL = SHARES * 600;

    function setUp() public {
        setUpOwnTables();
    }

    // ── Causes ───────────────────────────────────────────────────────────────────────────────────────

    function test_aSnapshotHasTheHeaderTheRowsAndTheCurvesCommitment() external onBothCurves {
        bytes memory expected = abi.encodePacked(FIRST, uint32(MEMBERS), uint192(TOTAL));
        for (uint256 i = 0; i < MEMBERS; ++i) {
            expected = abi.encodePacked(expected, isEcdsa ? keyAt(i) : operatorAt(i), uint128(SHARES * weightOf(i)));
        }
        if (!isEcdsa) {
            bytes32 root = table.getOperatorSetInfo(five, FIRST).operatorInfoTreeRoot;
            (uint256 x, uint256 y) = abi.decode(keyDataOf(EVERYBODY), (uint256, uint256));
            expected = abi.encodePacked(expected, root, x, y);
        }
        vm.assertEq(snapshotAt(FIRST), expected, "snapshot");
    }

    function test_anUnchangedSetIsRefreshedOnlyAfterTheInterval() external onBothCurves {
        advance(REFRESH_INTERVAL - 1);
        _assertNotDue();
        advance(1);
        _refresh(RefreshRules.Cause.AGE);
        (, uint32 previous, uint64 blockNumber) = verifier.snapshotOf(tested, latest());
        vm.assertEq(previous, FIRST, "previous table");
        vm.assertEq(blockNumber, block.number, "block");
    }

    function test_aJoinALeaveAndASlashEachAllowARefresh_howeverSmall() external onBothCurves {
        allocate(5, 1);
        registerKey(5);
        registerMember(5);
        _refreshNext(RefreshRules.Cause.ROSTER, TOTAL + SHARES);
        deregisterMember(5);
        _refreshNext(RefreshRules.Cause.ROSTER, TOTAL);
        slash(0, 0.01e18);
        _refreshNext(RefreshRules.Cause.ROSTER, TOTAL - SHARES);
    }

    function test_aMemberWithoutAKeyCountsOnlyOnceItRegistersOne() external onBothCurves {
        allocate(5, 150);
        registerMember(5);
        advance(1);
        _assertNotDue();
        registerKey(5);
        _refreshNext(RefreshRules.Cause.ROSTER, TOTAL + 150 * SHARES);
        assertValid(LONER, latest());
    }

    function test_aMembersFirstStakeAllowsOneRefreshForEachRoster_howeverSmall() external onBothCurves {
        registerKey(5);
        registerMember(5);
        _refreshNext(RefreshRules.Cause.ROSTER, TOTAL);
        vm.assertEq(verifier.getOperatorCount(tested, latest()), MEMBERS, "no row without stake");
        allocate(5, 1);
        _refreshNext(RefreshRules.Cause.ROSTER, TOTAL + SHARES);
        allocate(5, 0);
        advance(REFRESH_INTERVAL - 1);
        _assertNotDue();
        _refreshNext(RefreshRules.Cause.AGE, TOTAL);
        allocate(5, 1);
        advance(1);
        _assertNotDue();
    }

    function test_aNewMemberIsNotMistakenForTheOneWhosePositionItTakes() external onBothCurves {
        deregisterMember(4);
        registerKey(5);
        registerMember(5);
        _refreshNext(RefreshRules.Cause.ROSTER, SHARES * stakeOf(15));
        allocate(5, 1);
        _refreshNext(RefreshRules.Cause.ROSTER, SHARES * (stakeOf(15) + 1));
    }

    function test_aMemberThatReturnsWithAnotherKeyAllowsARefresh() external onBothCurves {
        address operator = operatorAt(4);
        deregisterMember(4);
        vm.roll(block.number + manager.DEALLOCATION_DELAY() + 1);
        vm.prank(operator);
        keys.deregisterKey(operator, tested);
        bytes memory key = signingKeyOf(5);
        bytes32 digest = isEcdsa
            ? keys.getECDSAKeyRegistrationMessageHash(operator, tested, keyAt(5))
            : keys.getBN254KeyRegistrationMessageHash(operator, tested, key);
        bytes memory proof = signatureOf(5, digest);
        vm.prank(operator);
        keys.registerKey(operator, tested, key, proof);
        registerMember(4);
        _refreshNext(RefreshRules.Cause.ROSTER, TOTAL);
    }

    function test_aChangeOfStrategiesAllowsARefresh() external onBothCurves {
        address[] memory added = new address[](1);
        added[0] = named("strategy");
        vm.prank(AVS);
        manager.addStrategiesToOperatorSet(AVS, tested.id, added);
        _refreshNext(RefreshRules.Cause.ROSTER, TOTAL);
        vm.prank(AVS);
        manager.removeStrategiesFromOperatorSet(AVS, tested.id, strategies);
        _refreshNext(RefreshRules.Cause.ROSTER, 0);
    }

    function test_moreThanATwentiethMustMove_andAGainDoesNotHideALoss() external onBothCurves {
        allocate(0, weightOf(0) + 15);
        allocate(1, weightOf(1) - 15);
        advance(1);
        _assertNotDue();
        allocate(2, weightOf(2) - 1);
        _refreshNext(RefreshRules.Cause.STAKE, TOTAL - SHARES);
    }

    function test_aMemberWithoutARowDoesNotShiftTheComparison() external onBothCurves {
        allocate(1, 0);
        _refreshNext(RefreshRules.Cause.STAKE, TOTAL - SHARES * weightOf(1));
        advance(1);
        _assertNotDue();
        assertValid(1 | 16, latest());
    }

    function test_aChangeInTheRefreshsBlockAltersNoTable_andWaitsForTheNextBlock() external onBothCurves {
        bytes memory before = snapshotAt(FIRST);
        allocateInThisBlock(0, 1);
        deregisterMember(1);
        _assertNotDue();
        vm.assertEq(snapshotAt(FIRST), before, "snapshot");
        assertValid(1 | 4, FIRST);
        _refreshNext(RefreshRules.Cause.ROSTER, SHARES * (1 + stakeOf(28)));
        assertValid(1 | 2, FIRST);
    }

    // ── The rate limit ───────────────────────────────────────────────────────────────────────────────

    function test_changesOfStakeAllowABurst_andThenOneRefreshInEachSpacing() external onBothCurves {
        _useBurst();
        vm.warp(START + SPACING);
        _assertNotDue();
        advance(1);
        _refresh(RefreshRules.Cause.STAKE);
        _moveStake();
        advance(SPACING - 1);
        _assertNotDue();
        advance(1);
        _refresh(RefreshRules.Cause.STAKE);
    }

    function test_aJoiningOperatorPassesTheRateLimit_andDoesNotLiftIt() external onBothCurves {
        _useBurst();
        registerKey(5);
        registerMember(5);
        _refresh(RefreshRules.Cause.ROSTER);
        allocate(5, 1);
        advance(1);
        _refresh(RefreshRules.Cause.ROSTER);
        _moveStake();
        advance(1);
        _assertNotDue();
    }

    function testFuzz_noSequenceOfStakeChangesExceedsTheRateLimit(uint16[16] memory pauses, uint8 divisor) external {
        uint256 refreshes = 0;
        for (uint256 i = 0; i < pauses.length; ++i) {
            advance(1 + pauses[i] / (uint256(divisor) + 1));
            allocate(0, 1_000 << i);
            if (verifier.refreshCause(tested) != RefreshRules.Cause.STAKE) continue;
            verifier.refresh(tested);
            vm.assertTrue(++refreshes <= BURST + (block.timestamp - START) / SPACING, "the bound");
        }
        vm.assertTrue(refreshes >= BURST, "the burst is always available");
    }

    // ── What counts ──────────────────────────────────────────────────────────────────────────────────

    function test_aDeallocationIsLeftOutFromTheBlockInWhichItBegins() external onBothCurves {
        advance(1);
        allocateInThisBlock(4, 40);
        vm.assertEq(manager.getAllocation(operatorAt(4), tested, strategies[0]).currentMagnitude, 140, "pending");
        _refresh(RefreshRules.Cause.STAKE);
        vm.assertEq(totalAt(latest()), TOTAL - 100 * SHARES, "total");
    }

    function test_anOperatorThatHasLeftIsOut_althoughItIsStillSlashable() external onBothCurves {
        deregisterMember(0);
        vm.assertTrue(manager.isOperatorSlashable(operatorAt(0), tested), "slashable");
        _refreshNext(RefreshRules.Cause.ROSTER, TOTAL - SHARES * weightOf(0));
        assertValid(2 | 8, latest());
        assertRejected(certificateBy(EVERYBODY, latest(), 0), Errors.VerificationFailed.selector);
    }

    function testFuzz_sharesOfAllStrategiesAreAddedUp_andSaturate(uint256 first, uint256 second, uint8 shift) external {
        (first, second) = (first >> shift, second >> shift);
        uint256 most = type(uint128).max;
        uint256 weight = first > most || second > most || first + second > most ? most : first + second;
        vm.assertEq(_totalWithShares(first, second), MEMBERS * weight, "total");
    }

    function test_theLargestSharesCannotMakeARefreshRevert() external onBothCurves {
        uint256 total = _totalWithShares(type(uint256).max, type(uint256).max);
        vm.assertEq(total, MEMBERS * uint256(type(uint128).max), "total");
        vm.assertEq(this.signedStake(certificateBy(1, latest(), 0)), type(uint128).max, "one row");
    }

    function test_anEmptyTableAcceptsNothing_andIsNotRefreshedWhileItStaysEmpty() external onBothCurves {
        for (uint256 i = 0; i < MEMBERS; ++i) {
            allocate(i, 0);
        }
        _refreshNext(RefreshRules.Cause.STAKE, 0);
        assertRejected(certificateBy(1, latest(), 0), Errors.VerificationFailed.selector);
        _assertNobodyCannotSign();
        advance(LIFETIME * 2);
        _assertNotDue();
        allocate(0, 1);
        _refreshNext(RefreshRules.Cause.AGE, SHARES);
    }

    // ── Expiry and other sets ────────────────────────────────────────────────────────────────────────

    function test_aReplacedTableIsValidUntilItsLastSecond() external onBothCurves {
        advance(LIFETIME);
        _refresh(RefreshRules.Cause.AGE);
        assertValid(EVERYBODY, FIRST);
        advance(1);
        assertRejected(certificateBy(EVERYBODY, FIRST, 0), Errors.CertificateStale.selector);
        vm.assertEq(totalAt(FIRST), TOTAL, "payouts can still read an expired table");
        vm.assertEq(ICertificateVerifier(address(verifier)).maxOperatorTableStaleness(tested), LIFETIME, "lifetime");
    }

    function testFuzz_aCertificateHasTheStakeOfItsSigners(uint8 mask) external onBothCurves {
        assertValid(bound(mask, 1, EVERYBODY), FIRST);
    }

    function test_aCertificateWithoutSignersIsRejected() external onBothCurves {
        _assertNobodyCannotSign();
    }

    function test_anUnknownTableHasNoRowsAndAcceptsNothing() external onBothCurves {
        assertRejected(certificateBy(EVERYBODY, FIRST - 1, 0), Errors.ReferenceTimestampDoesNotExist.selector);
        vm.assertEq(verifier.getOperatorCount(tested, FIRST - 1), 0, "rows");
        vm.assertEq(verifier.getTotalStakeWeights(tested, FIRST - 1).length, 0, "totals");
        vm.expectRevert(Errors.ReferenceTimestampDoesNotExist.selector);
        verifier.snapshotOf(tested, FIRST - 1);
    }

    function test_aSetOfTheOtherCurveOrOfNoneGetsNoTable() external onBothCurves {
        uint8 curve = isEcdsa ? 1 : 2;
        vm.expectRevert(abi.encodeWithSelector(AvsVerifier.WrongCurve.selector, curve, 3 - curve));
        verifier.refresh(isEcdsa ? five : keyed);
        vm.expectRevert(abi.encodeWithSelector(AvsVerifier.WrongCurve.selector, curve, 0));
        verifier.refresh(OperatorSet(AVS, 99));
    }

    function test_anotherAvssSetGetsItsOwnTable_andIsNotListed() external onBothCurves {
        advance(REFRESH_INTERVAL);
        _refresh(RefreshRules.Cause.AGE);
        bytes memory certificate = certificateBy(EVERYBODY, latest(), 0);
        tested.avs = named("another AVS");
        createSet(tested);
        join(5);
        _refresh(RefreshRules.Cause.ROSTER);
        assertValid(LONER, latest());
        assertRejected(certificate, Errors.VerificationFailed.selector);
        vm.assertEq(abi.encodePacked(verifier.operatorSetIds()), abi.encode(tested.id), "each own set once");
    }

    function _refresh(RefreshRules.Cause cause) private {
        vm.assertEq(uint256(verifier.refreshCause(tested)), uint256(cause), "cause");
        vm.expectEmit(true, true, true, true, address(verifier));
        emit AvsVerifier.TableRefreshed(PhaseDigests.operatorSetKey(tested), uint32(block.timestamp), cause);
        vm.prank(named("anyone"));
        verifier.refresh(tested);
        vm.assertEq(latest(), block.timestamp, "latest table");
    }

    function _refreshNext(RefreshRules.Cause cause, uint256 total) private {
        advance(1);
        _refresh(cause);
        vm.assertEq(totalAt(latest()), total, "total");
    }

    function _assertNotDue() private {
        vm.assertEq(uint256(verifier.refreshCause(tested)), uint256(RefreshRules.Cause.NONE), "cause");
        vm.expectRevert(AvsVerifier.RefreshNotDue.selector);
        verifier.refresh(tested);
    }

    function _assertNobodyCannotSign() private {
        assertRejected(
            certificateBy(0, latest(), 0),
            isEcdsa ? EcdsaErrors.InvalidSignatureLength.selector : Errors.VerificationFailed.selector
        );
    }

    function _moveStake() private {
        allocate(0, 2 * totalAt(latest()) / SHARES);
    }

    /// @dev Leaves a change of stake that the rate limit holds back. The burst begins at START + 1.
    function _useBurst() private {
        for (uint256 i = 0; i < BURST; ++i) {
            _moveStake();
            advance(1);
            _refresh(RefreshRules.Cause.STAKE);
        }
        _moveStake();
        advance(1);
        _assertNotDue();
    }

    function _totalWithShares(uint256 first, uint256 second) private returns (uint256) {
        uint256[][] memory shares = new uint256[][](MEMBERS);
        for (uint256 i = 0; i < MEMBERS; ++i) {
            shares[i] = new uint256[](2);
            (shares[i][0], shares[i][1]) = (first, second);
        }
        bytes memory call = abi.encodePacked(manager.getMinimumSlashableStake.selector);
        TableVm(address(vm)).mockCall(address(manager), call, abi.encode(shares));
        advance(REFRESH_INTERVAL);
        _refresh(RefreshRules.Cause.AGE);
        return totalAt(latest());
    }
}
