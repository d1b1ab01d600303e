// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {
    ICertificateVerifier,
    ICertificateVerifierErrors as Errors,
    OperatorSet
} from "../../src/interfaces/ICertificateVerifier.sol";
import {IECDSACertificateVerifierErrors as EcdsaErrors} from "../../src/interfaces/IECDSACertificateVerifier.sol";
import {IWorkflowStateMachineErrors as MachineErrors} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {MinimalProofs} from "../../src/libraries/MinimalProofs.sol";
import {PhaseDigests} from "../../src/libraries/PhaseDigests.sol";
import {Quorum} from "../../src/libraries/Quorum.sol";
import {AvsVerifier} from "../../src/tables/AvsVerifier.sol";
import {RefreshRules} from "../../src/tables/RefreshRules.sol";
import {Snapshots} from "../../src/tables/Snapshots.sol";
import {TableFund} from "../../src/tables/TableFund.sol";
import {OwnTables} from "../support/OwnTables.sol";

interface TableVm {
    function mockCall(address callee, bytes calldata data, bytes calldata returnData) external;
    function deal(address account, uint256 balance) external;
    function txGasPrice(uint256 price) external;
    function fee(uint256 baseFee) external;
}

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

/// @notice Refreshes a set, and refreshes another set or rejects the ether when it is reimbursed.
contract Refresher {
    AvsVerifier private immutable VERIFIER;
    bytes private reentry;
    bool private rejectsEther;
    bool public hasReentered;

    constructor(AvsVerifier verifier, bytes memory reentry_, bool rejectsEther_) {
        (VERIFIER, reentry, rejectsEther) = (verifier, reentry_, rejectsEther_);
    }

    receive() external payable {
        require(!rejectsEther);
        bytes memory call = reentry;
        delete reentry;
        if (call.length != 0) (hasReentered,) = address(VERIFIER).call(call);
    }

    function refresh(OperatorSet calldata set) external {
        VERIFIER.refresh(set);
    }
}

/// @notice The balance from which refreshes are reimbursed. Reimbursements.t.sol sends inflated calls.
contract TableFundTest is OwnTables {
    TableVm private constant CHEATS = TableVm(address(vm));
    uint256 private constant FUND = 10 ether;
    address private constant SENDER = address(0x5E4D);

    function setUp() public {
        setUpOwnTables();
        CHEATS.deal(address(table), FUND);
        CHEATS.deal(address(ecdsaTable), FUND);
        CHEATS.deal(SENDER, 1);
        CHEATS.fee(1 gwei);
        CHEATS.txGasPrice(1 gwei);
        advance(REFRESH_INTERVAL);
    }

    function testFuzz_aSenderGetsAtMostItsCost_atACappedPrice(uint40 baseFee, uint40 tip) external onBothCurves {
        CHEATS.fee(baseFee);
        CHEATS.txGasPrice(uint256(baseFee) + tip);
        uint256 cap = baseFee < 0.1 gwei ? 0.1 gwei : baseFee > 2 gwei ? 2 gwei : baseFee;
        uint256 price = baseFee + (tip < cap ? tip : cap);
        if (price > 500 gwei) price = 500 gwei;
        (uint256 paid, uint256 gas) = _send(_call(tested));
        vm.assertTrue(paid <= (gas + 15_000) * price, "at most the call and the least intrinsic gas");
        vm.assertTrue(paid >= gas * price * 95 / 100, "nearly all of it");
    }

    function test_aSmallBalanceIsPaidOut_andAnEmptyOneStopsNoRefresh() external onBothCurves {
        CHEATS.deal(address(verifier), 7);
        (uint256 paid,) = _send(_call(tested));
        vm.assertEq(paid, 7, "the whole balance");
        advance(REFRESH_INTERVAL);
        (paid,) = _send(_call(tested));
        vm.assertEq(paid, 0, "nothing");
        vm.assertEq(latest(), block.timestamp, "stored");
    }

    function test_aCallerThatRejectsEtherStillStoresTheTable() external onBothCurves {
        new Refresher(verifier, "", true).refresh(tested);
        vm.assertEq(latest(), block.timestamp, "stored");
        vm.assertEq(address(verifier).balance, FUND, "balance");
    }

    function test_aContractIsNotPaidForTheTransaction_andCannotReenterForTheSameSet() external onBothCurves {
        Refresher caller = new Refresher(verifier, _call(tested), false);
        uint256 gas = _refreshBy(caller);
        vm.assertTrue(!caller.hasReentered(), "one table for each timestamp");
        vm.assertTrue(address(caller).balance != 0 && address(caller).balance <= gas * 1 gwei, "paid");
    }

    function test_aCallerThatReentersForAnotherSetIsPaidForNoGasTwice() external onBothCurves {
        createSet(alone);
        Refresher caller = new Refresher(verifier, _call(alone), false);
        uint256 gas = _refreshBy(caller);
        vm.assertTrue(caller.hasReentered(), "both sets are refreshed");
        vm.assertTrue(address(caller).balance <= gas * 1 gwei, "at most the cost");
    }

    function test_anotherAvssRefreshIsNotReimbursed() external onBothCurves {
        OperatorSet memory foreign = OperatorSet(named("another AVS"), 1);
        createSet(foreign);
        (uint256 paid,) = _send(_call(foreign));
        vm.assertEq(paid, 0, "paid");
    }

    function test_theL1FeeIsReimbursedOnTheOpStack() external onBothCurves {
        CHEATS.txGasPrice(0);
        address oracle = 0x420000000000000000000000000000000000000F;
        CHEATS.mockCall(oracle, abi.encodeWithSignature("getL1Fee(bytes)", _call(tested)), abi.encode(123));
        (uint256 paid,) = _send(_call(tested));
        vm.assertEq(paid, 123, "paid");
    }

    function test_anyoneFunds_andOnlyTheOwnerWithdraws() external onBothCurves {
        vm.expectEmit(true, true, true, true, address(verifier));
        emit TableFund.Funded(address(this), 5);
        (bool success,) = address(verifier).call{value: 5}("");
        vm.assertTrue(success, "funded");
        vm.prank(AVS);
        vm.expectRevert(abi.encodeWithSelector(TableFund.NotOwner.selector, TIMELOCK));
        verifier.withdraw(1, AVS);
        vm.prank(TIMELOCK);
        verifier.withdraw(FUND + 5, AVS);
        vm.assertEq(AVS.balance, FUND + 5, "withdrawn");
    }

    function test_aWithdrawalOfTooMuchOrToARejectingRecipientReverts() external {
        address rejecting = address(new Refresher(verifier, "", true));
        vm.prank(TIMELOCK);
        vm.expectRevert(TableFund.WithdrawalFailed.selector);
        verifier.withdraw(FUND + 1, AVS);
        vm.prank(TIMELOCK);
        vm.expectRevert(TableFund.WithdrawalFailed.selector);
        verifier.withdraw(1, rejecting);
    }

    function _call(OperatorSet memory set) private pure returns (bytes memory) {
        return abi.encodeCall(AvsVerifier.refresh, (set));
    }

    /// @dev Sends the call from an EOA.
    function _send(bytes memory call) private returns (uint256 paid, uint256 gas) {
        address target = address(verifier);
        paid = target.balance;
        vm.prank(SENDER, SENDER);
        gas = gasleft();
        (bool success,) = target.call(call);
        gas -= gasleft();
        vm.assertTrue(success, "refreshed");
        paid -= target.balance;
    }

    function _refreshBy(Refresher caller) private returns (uint256 gas) {
        OperatorSet memory set = tested;
        gas = gasleft();
        caller.refresh(set);
        gas -= gasleft();
    }
}

/// @notice Handovers and resets on a destination chain.
/// @dev One EVM has both chains' verifiers. `verifier` is the destination's, and `_nextTable` visits the stake chain.
contract TableHandoverTest is OwnTables {
    uint256 private constant DESTINATION = 8_453;
    address private constant REPORTS = address(0x4E90);
    uint256 private constant MIN_STAKE = 300 * SHARES;
    /// @dev Operators 0 to 3 have 460 of 600, and operators 2 to 4 have 390.
    uint256 private constant QUORUM = 15;
    uint256 private constant TOO_FEW = 28;

    AvsVerifier private source;
    bytes private first;

    modifier seeded() {
        _seed();
        _;
    }

    function setUp() public {
        setUpOwnTables();
    }

    function test_eachChainRejectsTheOthersFunctions_alsoFromTheOwner() external onBothCurves seeded {
        bytes memory wrongChain = abi.encodeWithSelector(AvsVerifier.WrongChain.selector, STAKE_CHAIN);
        bytes memory next = _nextTable(REFRESH_INTERVAL);
        bytes memory certificate = _handover(EVERYBODY, next);
        vm.expectRevert(wrongChain);
        verifier.refresh(tested);
        vm.chainId(STAKE_CHAIN);
        vm.expectRevert(wrongChain);
        verifier.handOver(tested, next, certificate);
        vm.expectRevert(wrongChain);
        _reset(next, MIN_STAKE);
    }

    function test_onlyTheOwnerResets_withValidTerms() external onBothCurves seeded {
        vm.expectRevert(abi.encodeWithSelector(TableFund.NotOwner.selector, TIMELOCK));
        verifier.reset(tested, first, AvsVerifier.HandoverTerms(REPORTS, TWO_THIRDS, 1));
        vm.expectRevert(Quorum.NoMinimumStake.selector);
        _reset(first, 0);
        vm.expectRevert(abi.encodeWithSelector(AvsVerifier.HandoverThresholdOutOfRange.selector, 6_666, 6_665));
        _resetWithThreshold(first, 6_665);
        vm.expectRevert(abi.encodeWithSelector(AvsVerifier.HandoverThresholdOutOfRange.selector, 6_666, 10_001));
        _resetWithThreshold(first, 10_001);
    }

    function test_aResetNeedsAWellFormedCurrentTableWithTheMinimumStake() external onBothCurves seeded {
        vm.expectRevert(Snapshots.MalformedSnapshot.selector);
        _reset(bytes.concat(first, hex"00"), 1);
        vm.expectRevert(Snapshots.MalformedSnapshot.selector);
        _reset("", 1);
        vm.expectRevert(abi.encodeWithSelector(AvsVerifier.TableInFuture.selector, FIRST + 1));
        _reset(_dated(first, FIRST + 1), 1);
        vm.expectRevert(Errors.CertificateStale.selector);
        _reset(_dated(first, FIRST - LIFETIME - 1), 1);
        vm.expectPartialRevert(MachineErrors.RequiredStakeNotMet.selector);
        _reset(first, 600 * SHARES + 1);
        _reset(_dated(first, FIRST - LIFETIME), 600 * SHARES);
    }

    function test_aStakeChainCertificateIsValidOnADestinationWithAnotherAddress() external onBothCurves seeded {
        AvsVerifier destination = verifier;
        verifier = source;
        bytes memory certificate = certificateBy(QUORUM, FIRST, keccak256("result"));
        bytes32 message = source.handoverHash(tested, REPORTS, FIRST, first);
        verifier = destination;
        vm.assertEq(this.signedStake(certificate), SHARES * stakeOf(QUORUM), "signed stake");
        vm.assertEq(destination.handoverHash(tested, REPORTS, FIRST, first), message, "one handover for all chains");
    }

    function test_aQuorumHandsOverOnce_andOnlyThenIsTheNewTableValid() external onBothCurves seeded {
        bytes memory next = _nextTable(REFRESH_INTERVAL);
        uint32 second = uint32(block.timestamp);
        assertRejected(certificateBy(EVERYBODY, second, 0), Errors.ReferenceTimestampDoesNotExist.selector);
        _assertNoHandover(next, _handover(TOO_FEW, next), MachineErrors.ThresholdNotMet.selector);
        bytes memory certificate = _handover(QUORUM, next);
        vm.expectEmit(true, true, true, true, address(verifier));
        emit AvsVerifier.TableHandedOver(PhaseDigests.operatorSetKey(tested), second, next, certificate);
        verifier.handOver(tested, next, certificate);
        assertValid(QUORUM, second);
        assertValid(QUORUM, FIRST);
        _assertNoHandover(next, certificate, AvsVerifier.OtherHandover.selector);
    }

    function test_theOwnersThresholdDecidesWhetherExactlyTwoThirdsHandOver() external onBothCurves seeded {
        allocate(0, 200);
        allocate(1, 10);
        bytes memory second = _nextTable(1);
        _resetWithThreshold(second, 6_667);
        bytes memory next = _nextTable(REFRESH_INTERVAL);
        _assertNoHandover(next, _handover(EVERYBODY - 1, next), MachineErrors.ThresholdNotMet.selector);
        _resetWithThreshold(second, 6_666);
        _handOver(EVERYBODY - 1, next);
    }

    function test_signaturesOfAnotherMessageDoNotHandOver() external onBothCurves seeded {
        bytes memory next = _nextTable(REFRESH_INTERVAL);
        bytes memory certificate = certificateBy(1, FIRST, keccak256("a result"));
        bytes32 message = verifier.handoverHash(tested, REPORTS, FIRST, next);
        assembly ("memory-safe") {
            mstore(add(certificate, 96), message)
        }
        _assertNoHandover(next, certificate, Errors.VerificationFailed.selector);
    }

    function testFuzz_aSnapshotWithAnyChangedByteIsRejected(uint8 position, uint8 flip) external onBothCurves seeded {
        bytes memory next = _nextTable(REFRESH_INTERVAL);
        bytes memory certificate = _handover(EVERYBODY, next);
        next[uint256(position) * next.length / 256] ^= bytes1(uint8(bound(flip, 1, 255)));
        _assertNoHandover(next, certificate, AvsVerifier.OtherHandover.selector);
    }

    function test_aSignedTableMustBeLaterWellFormedAndNotFromTheFuture() external onBothCurves seeded {
        advance(10);
        _assertNoSignedHandover(first, Errors.TableUpdateStale.selector);
        _assertNoSignedHandover(_dated(first, FIRST + 11), AvsVerifier.TableInFuture.selector);
        _assertNoSignedHandover(bytes.concat(_dated(first, FIRST + 1), hex"00"), Snapshots.MalformedSnapshot.selector);
    }

    function test_aHandoverCannotBeReplayedForAnotherSetVerifierOrReportsContract() external onBothCurves seeded {
        bytes memory next = _nextTable(REFRESH_INTERVAL);
        bytes memory certificate = _handover(EVERYBODY, next);
        vm.prank(TIMELOCK);
        verifier.reset(tested, first, AvsVerifier.HandoverTerms(named("other reports"), TWO_THIRDS, MIN_STAKE));
        _assertNoHandover(next, certificate, AvsVerifier.OtherHandover.selector);
        tested.id += 1;
        _reset(first, MIN_STAKE);
        _assertNoHandover(next, certificate, AvsVerifier.OtherHandover.selector);
        tested.id -= 1;
        verifier = newVerifier(address(0));
        _reset(first, MIN_STAKE);
        _assertNoHandover(next, certificate, AvsVerifier.OtherHandover.selector);
    }

    function test_anUnseededChainAcceptsNoHandover() external onBothCurves seeded {
        verifier = newVerifier(address(0));
        bytes memory certificate = certificateBy(EVERYBODY, 0, verifier.handoverHash(tested, address(0), 0, first));
        _assertNoHandover(first, certificate, Errors.CertificateStale.selector);
    }

    function test_anExpiredTableCannotHandOver_untilAReset() external onBothCurves seeded {
        bytes memory next = _nextTable(LIFETIME + 1);
        _assertNoSignedHandover(next, Errors.CertificateStale.selector);
        _reset(next, MIN_STAKE);
        _handOver(QUORUM, _nextTable(LIFETIME));
        assertValid(QUORUM, uint32(block.timestamp));
    }

    function test_whenOverAThirdLeaves_theHandoverNeedsTheLeavers() external onBothCurves seeded {
        deregisterMember(0);
        deregisterMember(1);
        bytes memory next = _nextTable(1);
        _assertNoHandover(next, _handover(TOO_FEW, next), MachineErrors.ThresholdNotMet.selector);
        _handOver(TOO_FEW | 1, next);
        _handOver(TOO_FEW, _nextTable(REFRESH_INTERVAL));
        vm.assertEq(totalAt(uint32(block.timestamp)), SHARES * stakeOf(TOO_FEW), "the rest continue alone");
    }

    function test_aTableBelowTheMinimumStakeIsRejected_andALaterOneIsHandedOver() external onBothCurves seeded {
        for (uint256 i = 1; i < MEMBERS; ++i) {
            deregisterMember(i);
        }
        _assertNoSignedHandover(_nextTable(1), MachineErrors.RequiredStakeNotMet.selector);
        allocate(0, MIN_STAKE / SHARES);
        _handOver(QUORUM, _nextTable(1));
    }

    function test_aFalseTableIsFoundBehindATrueOne_andAResetToAnOlderTableDiscardsAll() external onBothCurves seeded {
        bytes memory second = _nextTable(REFRESH_INTERVAL);
        uint32 forged = uint32(block.timestamp) + 1;
        bytes memory third = _nextTable(REFRESH_INTERVAL);
        bytes memory forgery = _handover(QUORUM, _dated(first, forged));
        verifier.handOver(tested, _dated(first, forged), forgery);
        _handOver(QUORUM, third);
        (, uint32 previous,) = verifier.snapshotOf(tested, latest());
        vm.assertEq(previous, forged, "the false table");
        vm.assertTrue(!source.isReferenceTimestampSet(tested, forged), "the stake chain lacks it");
        bytes memory underForged = certificateBy(QUORUM, forged, 0);

        _reset(second, MIN_STAKE);
        vm.assertEq(latest(), forged - 1, "back in time");
        vm.assertTrue(!verifier.isReferenceTimestampSet(tested, FIRST), "older tables are discarded too");
        assertRejected(underForged, Errors.ReferenceTimestampDoesNotExist.selector);
        _assertNoHandover(_dated(first, forged), forgery, AvsVerifier.OtherHandover.selector);
        _handOver(QUORUM, third);
    }

    function test_theOwnerCanInstallAFalseTableOnADestination() external onBothCurves seeded {
        _reset(_dated(first, FIRST - 1), MIN_STAKE);
        assertValid(EVERYBODY, FIRST - 1);
        vm.assertTrue(!source.isReferenceTimestampSet(tested, FIRST - 1), "the stake chain lacks it");
    }

    function test_aHandoverIsReimbursed_andAPaddedCertificateIsRejected() external onBothCurves seeded {
        bytes memory next = _nextTable(REFRESH_INTERVAL);
        bytes memory certificate = _handover(QUORUM, next);
        _assertNoHandover(next, bytes.concat(certificate, bytes32(0)), MinimalProofs.PaddedProof.selector);
        TableVm(address(vm)).deal(address(verifier), 1 ether);
        TableVm(address(vm)).txGasPrice(1);
        vm.prank(AVS);
        uint256 gas = gasleft();
        verifier.handOver(tested, next, certificate);
        gas -= gasleft();
        vm.assertTrue(AVS.balance > gas / 2 && AVS.balance <= gas, "reimbursed");
    }

    function _seed() private {
        (source, first) = (verifier, snapshotAt(FIRST));
        vm.chainId(DESTINATION);
        verifier = newVerifier(address(source));
        _reset(first, MIN_STAKE);
    }

    function _reset(bytes memory snapshot, uint256 minStake) private {
        vm.prank(TIMELOCK);
        verifier.reset(tested, snapshot, AvsVerifier.HandoverTerms(REPORTS, TWO_THIRDS, minStake));
    }

    function _resetWithThreshold(bytes memory snapshot, uint16 threshold) private {
        vm.prank(TIMELOCK);
        verifier.reset(tested, snapshot, AvsVerifier.HandoverTerms(REPORTS, threshold, MIN_STAKE));
    }

    /// @dev Refreshes the table on the stake chain after this delay, and returns its snapshot.
    function _nextTable(uint256 delay) private returns (bytes memory snapshot) {
        advance(delay);
        vm.chainId(STAKE_CHAIN);
        source.refresh(tested);
        (snapshot,,) = source.snapshotOf(tested, uint32(block.timestamp));
        vm.chainId(DESTINATION);
    }

    function _handover(uint256 mask, bytes memory snapshot) private view returns (bytes memory) {
        return certificateBy(mask, latest(), verifier.handoverHash(tested, REPORTS, latest(), snapshot));
    }

    function _handOver(uint256 mask, bytes memory snapshot) private {
        verifier.handOver(tested, snapshot, _handover(mask, snapshot));
        vm.assertEq(snapshotAt(latest()), snapshot, "the latest table");
    }

    function _assertNoHandover(bytes memory snapshot, bytes memory certificate, bytes4 selector) private {
        vm.expectPartialRevert(selector);
        verifier.handOver(tested, snapshot, certificate);
    }

    function _assertNoSignedHandover(bytes memory snapshot, bytes4 selector) private {
        _assertNoHandover(snapshot, _handover(EVERYBODY, snapshot), selector);
    }

    function _dated(bytes memory snapshot, uint32 timestamp) private pure returns (bytes memory copy) {
        copy = bytes.concat(snapshot);
        for (uint256 i = 0; i < 4; ++i) {
            copy[i] = bytes4(timestamp)[i];
        }
    }
}
