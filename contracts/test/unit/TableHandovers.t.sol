// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ICertificateVerifierErrors as Errors} from "../../src/interfaces/ICertificateVerifier.sol";
import {IWorkflowStateMachineErrors as MachineErrors} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {MinimalProofs} from "../../src/libraries/MinimalProofs.sol";
import {PhaseDigests} from "../../src/libraries/PhaseDigests.sol";
import {Quorum} from "../../src/libraries/Quorum.sol";
import {AvsVerifier} from "../../src/tables/AvsVerifier.sol";
import {Snapshots} from "../../src/tables/Snapshots.sol";
import {TableFund} from "../../src/tables/TableFund.sol";
import {OwnTables, TableVm} from "../support/OwnTables.sol";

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
