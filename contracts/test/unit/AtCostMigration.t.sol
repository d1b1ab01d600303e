// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Schedules} from "../../src/Schedules.sol";
import {AtCostVault} from "../../src/fees/AtCostVault.sol";
import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {IStreamMeter as Meter} from "../../src/interfaces/IStreamMeter.sol";
import {ScheduleAccount} from "../../src/schedules/ScheduleAccount.sol";
import {TimedSchedule} from "../../src/schedules/TimedSchedule.sol";
import {AnyMachine} from "../support/AnyMachine.sol";

/// @notice Moving out of a vault: payers miss no start, and the replaced vault empties.
contract AtCostMigrationTest is AnyMachine {
    function setUp() public {
        setUpAtCost();
    }

    // ── Released vaults ──────────────────────────────────────────────────────────────────────────────

    function test_aPayerThatFundsTheNewVaultFirstMissesNoStart_from090() external {
        useReleasedVault(RELEASE_090);
        _moveWithoutAGap();
    }

    function test_aPayerThatFundsTheNewVaultFirstMissesNoStart_from080() external {
        useReleasedVault(RELEASE_080);
        _moveWithoutAGap();
    }

    function test_aBalanceThatIsLeftInAReleasedVaultStaysExposed() external {
        useReleasedVault(RELEASE_090);
        machine.setFeeVault(address(0));
        upgrade();
        setFees(0, 0.001 ether);
        open(payer, 990, 0);
        vm.assertTrue(balanceOf(payer) < BALANCE / 100, "the balance is locked");
    }

    function test_aSecondRefundMakesTheVaultOf090Insolvent() external {
        useReleasedVault(RELEASE_090);
        _refundTwice();
        vm.assertTrue(address(atCost).balance < debts(), "insolvent");
    }

    function test_aSecondRefundPaysNoGasFromFeesThatHaveReturned() external solvent {
        _refundTwice();
    }

    // ── The rebate of a replaced vault ───────────────────────────────────────────────────────────────

    function test_aForfeitAfterTheReplacementGoesToTheAvs() external solvent {
        bytes32 id = fromBalance(watch);
        machine.setFeeVault(address(0));
        skip(TIMEOUT);
        resultBy(listed[0], id, 0);
        AtCost.AbsenceReport memory report = _payOutWithAnAbsence();
        uint256 before = TREASURY.balance;
        payouts.forfeit(report);
        vm.assertEq(TREASURY.balance - before, report.absences[0].share, "the forfeited share");
        _assertEmpties();
    }

    function test_theLastPayoutReleasesAnEarlierRebate() external solvent {
        resultBy(listed[0], fromBalance(action), 0);
        AtCost.AbsenceReport memory report = _payOutWithAnAbsence();
        resultBy(listed[0], fromBalance(action), 0);
        payouts.forfeit(report);
        machine.setFeeVault(address(0));
        skip(7 days);
        payOutBy(listed[0], tables[0], pageOf(tables[0]));
        _assertEmpties();
    }

    function test_aRefundReleasesTheFeesThatReturnToTheRebate() external solvent {
        _earnALargeRebate();
        bytes32 id = fromBalance(watch);
        skip(TIMEOUT);
        resultBy(listed[0], id, 0);
        recountBy(listed[0], Meter.StreamId(id, 0, 1), 0, 0);
        machine.setFeeVault(address(0));
        skip(WINDOW);
        recounts.refund(id);
        vm.assertEq(_rebate(), 0, "the rebate");
    }

    function test_settingTermsReleasesTheRebateOfAnIdleVault_onlyOnceItIsReplaced() external solvent {
        _earnALargeRebate();
        starts.setTerms(usualTerms());
        vm.assertTrue(_rebate() != 0, "the vault is in use");
        machine.setFeeVault(address(0));
        starts.setTerms(usualTerms());
        _assertEmpties();
    }

    // ── Steps ────────────────────────────────────────────────────────────────────────────────────────

    function _moveWithoutAGap() private {
        TimedSchedule.Terms memory terms;
        (terms.creator, terms.workflowName) = (address(this), "price-agreement");
        (terms.firstAt, terms.interval) = (uint40(block.timestamp), 60);
        terms.overlap = ScheduleAccount.Overlap.START;
        Schedules factory = Schedules(deployed("Schedules", abi.encode(machine)));
        address[] memory spenders = new address[](1);
        vm.prank(payer);
        spenders[0] = factory.create(terms, ScheduleAccount.Limits(BUDGET, 10 gwei, type(uint32).max));
        vm.prank(payer);
        atCost.sponsor(spenders);
        bytes32 earlier = TimedSchedule(payable(spenders[0])).start();

        AtCostVault old = atCost;
        deployVault(address(table));
        fundPayer();
        vm.prank(payer);
        atCost.sponsor(spenders);

        starts.setTerms(usualTerms());
        machine.setFeeVault(address(atCost));
        skip(60);
        vm.assertEq(atCost.escrowOf(TimedSchedule(payable(spenders[0])).start()).payer, payer, "the next start");

        resultBy(listed[0], earlier, 0);
        vm.prank(payer);
        vm.assertTrue(old.withdraw(ETHER) > BALANCE * 99 / 100, "the old balance");
    }

    /// @dev A result after the refund holds the escrow again.
    function _refundTwice() private {
        upgrade();
        setFees(0, 0.001 ether);
        bytes32 id = open(owner, 10, 0.01 ether + 1);
        close(id);
        skip(1 minutes);
        send(owner, abi.encodeCall(recounts.refund, (id)));
        report(workflowOf[0], 2, true, 0);
        settle(id, address(0), 0);
        skip(1 minutes);
        send(owner, abi.encodeCall(recounts.refund, (id)));
    }

    /// @dev Returns once the report can be forfeited.
    function _payOutWithAnAbsence() private returns (AtCost.AbsenceReport memory report) {
        skip(8 days);
        AtCost.Page memory page = pageOf(tables[0]);
        page.missedBps = new uint16[](MEMBERS);
        page.missedBps[0] = 10_000;
        report = payOutBy(listed[0], tables[0], page);
        skip(3 days);
    }

    /// @dev The rebate then exceeds all fees of a stream.
    function _earnALargeRebate() private {
        AtCost.Terms memory terms = usualTerms();
        terms.phaseFee = uint64(BUDGET);
        starts.setTerms(terms);
        resultBy(listed[0], fromBalance(action), 0);
        starts.setTerms(usualTerms());
        payouts.forfeit(_payOutWithAnAbsence());
        vm.assertTrue(_rebate() > FEE + ALL_TICKS * TICK, "the rebate");
    }

    function _rebate() private view returns (uint256 amount) {
        (, amount) = payouts.sharedFunds();
    }

    function _assertEmpties() private {
        vm.prank(payer);
        atCost.withdraw(ETHER);
        vm.assertTrue(address(atCost).balance < listed.length, "only the remainder of a division is left");
    }
}
