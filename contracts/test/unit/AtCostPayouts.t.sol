// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {AtCostVaults} from "../support/AtCostVaults.sol";
import {RefusingReceiver} from "../support/Receivers.sol";

interface StorageVm {
    function store(address account, bytes32 slot, bytes32 value) external;
}

/// @dev Earns a storage refund for the sender of its payment.
contract ClearingReceiver {
    uint256 private slot;

    receive() external payable {
        delete slot;
    }
}

contract BurningReceiver {
    receive() external payable {
        while (true) {}
    }
}

/// @dev Accepts ether only if the vault's guard rejects a second payout. It writes no storage, for which it has no gas.
contract ReenteringReceiver {
    receive() external payable {
        (, bytes memory reason) = msg.sender.call(abi.encodeWithSignature("refund(bytes32)", 0));
        require(bytes4(reason) == bytes4(keccak256("ReentrancyGuardReentrantCall()")));
    }
}

/// @notice One transaction pays a table's operators, the aggregators and the AVS. No aggregator can take an operator's pay.
contract AtCostPayoutsTest is AtCostVaults {
    /// @dev The operators' earnings from one result.
    uint256 private constant EARNED = FEE * 75 / 100;

    uint256 private dueAt;

    function setUp() public {
        setUpAtCost();
        resultBy(listed[0], fromBalance(action), 0);
        money.deal(listed[0], 0);
        dueAt = nextMidnight() + 6 days;
        vm.warp(dueAt);
        // Without gas costs, the shares are exact.
        setGas(0, 0);
    }

    function test_aPayoutPaysOperatorsByStakeAndNoIdleAggregator() external solvent {
        _payOut();
        for (uint256 i = 0; i < MEMBERS; ++i) {
            vm.assertEq(operatorAt(i).balance, _share(i), "operator");
        }
        vm.assertEq(TREASURY.balance, FEE / 10, "AVS");
        vm.assertEq(listed[0].balance, FEE * 15 / 100 + MARGIN, "the active aggregator");
        vm.assertEq(listed[1].balance, 0, "the idle aggregator");
        _expectRejected(listed[0], pageOf(tables[0]), abi.encodeWithSelector(AtCost.PayoutNotDue.selector, 0));
    }

    function test_activeAggregatorsShareEquallyWhoeverSentMore() external solvent {
        resultBy(listed[0], fromBalance(action), 0);
        resultBy(listed[1], fromBalance(action), 0);
        uint256 earned = openPool().aggregators;
        _payOut();
        vm.assertEq(listed[1].balance / 1 gwei, earned / 2 / 1 gwei, "half");
    }

    function test_allAggregatorsShareIfNoneIsActive() external solvent {
        skip(43 days);
        payOutBy(caller, tables[0], pageOf(tables[0]));
        vm.assertEq(listed[1].balance, (FEE * 15 / 100 + MARGIN) / 2, "half");
    }

    function test_theAggregatorsBearAPayoutsGasUpToAQuarterOfTheirEarnings() external solvent {
        setGas(BASE_FEE, GAS_PRICE);
        payOutBy(listed[1], tables[0], pageOf(tables[0]));
        uint256 rest = PAYOUT_GAS * GAS_PRICE - (FEE * 15 / 100 + MARGIN) / 4;
        vm.assertEq(TREASURY.balance, FEE / 10 - rest * 10 / 85, "the AVS bears the rest in proportion");
        vm.assertEq(operatorAt(0).balance, (EARNED - (rest - rest * 10 / 85)) / 6, "and so do the operators");
    }

    function test_aSenderGetsItsGasExceptForPossibleStorageRefunds() external {
        setGas(0.1 gwei, 0.1 gwei);
        // Measured gas grows by 25,000 for a recipient that does not exist yet.
        for (uint256 i = 0; i < accounts.length; ++i) {
            money.deal(accounts[i], 1);
        }
        uint256 snapshot = vm.snapshotState();
        (uint256 used, uint256 repaid) = _measurePayout();
        vm.assertTrue(repaid < used && repaid + 35_000 > used, "with plain accounts");
        vm.revertToState(snapshot);
        vm.etch(operatorAt(0), type(ClearingReceiver).runtimeCode);
        StorageVm(address(vm)).store(operatorAt(0), 0, bytes32(uint256(1)));
        (uint256 usedWithCode, uint256 repaidWithCode) = _measurePayout();
        vm.assertTrue(usedWithCode - repaidWithCode > used - repaid + 4_800, "less the refund for a cleared slot");
    }

    function test_aPoolWaitsWhileGasWouldTakeMoreThanHalf() external {
        setGas(2 gwei, 2 gwei);
        uint256 rest = PAYOUT_GAS * 2 gwei - (FEE * 15 / 100 + MARGIN) / 4;
        bytes memory error_ = abi.encodeWithSelector(AtCost.PoolTooSmall.selector, FEE * 85 / 100, rest);
        _expectRejected(listed[0], pageOf(tables[0]), error_);
    }

    function test_aPoolIsDueAWeekAfterItsFirstEarnings() external solvent {
        vm.warp(dueAt - 1);
        _expectRejected(listed[0], pageOf(tables[0]), abi.encodeWithSelector(AtCost.PayoutNotDue.selector, dueAt));
        vm.warp(dueAt);
        _payOut();
        skip(2 days);
        resultBy(listed[0], fromBalance(action), 0);
        bytes memory error_ = abi.encodeWithSelector(AtCost.PayoutNotDue.selector, dueAt + 9 days);
        _expectRejected(listed[0], pageOf(tables[0]), error_);
    }

    function test_anyoneMayPayAfter35DaysButReportsNoAbsenceAndGetsNoGas() external solvent {
        bytes memory error_ = abi.encodeWithSelector(AtCost.NotAnAggregator.selector, caller);
        vm.warp(dueAt + 28 days - 1);
        _expectRejected(caller, pageOf(tables[0]), error_);
        sendAs(caller);
        vm.expectRevert(error_);
        payouts.seal(tables[0]);
        skip(1);
        _expectRejected(caller, _absent(0, 10_000), error_);
        setGas(100 gwei, 100 gwei);
        payOutBy(caller, tables[0], pageOf(tables[0]));
        vm.assertEq(operatorAt(0).balance, _share(0), "in full");
        vm.assertEq(caller.balance, 0, "gas");
    }

    function test_sealedEarningsArePaidApartFromLaterOnes() external solvent {
        sendAs(listed[0]);
        payouts.seal(tables[0]);
        resultBy(listed[0], fromBalance(action), 0);
        skip(7 days);
        sendAs(listed[0]);
        vm.expectRevert(abi.encodeWithSelector(AtCost.PayoutNotDue.selector, 0));
        payouts.seal(tables[0]);
        _payOut();
        vm.assertEq(operatorAt(0).balance, _share(0), "the sealed earnings");
        _payOut();
        vm.assertEq(operatorAt(0).balance, 2 * _share(0), "the later earnings");
    }

    function test_aPageMustMatchTheTable() external {
        bytes memory error_ = abi.encodeWithSelector(AtCost.OtherPage.selector, 0);
        AtCost.Page memory page = pageOf(tables[0]);
        page.infos[0].weights[0] += 1;
        _expectRejected(listed[0], page, error_);
        page = pageOf(tables[0]);
        page.first = 64;
        _expectRejected(listed[0], page, error_);
        (page.first, page.missedBps) = (0, new uint16[](4));
        _expectRejected(listed[0], page, error_);
        AtCost.Page memory empty;
        _expectRejected(listed[0], empty, error_);
    }

    function test_recipientsThatRejectBurnOrReenterBlockNobody() external solvent {
        vm.etch(operatorAt(0), type(RefusingReceiver).runtimeCode);
        vm.etch(operatorAt(1), type(BurningReceiver).runtimeCode);
        vm.etch(operatorAt(2), type(ReenteringReceiver).runtimeCode);
        vm.etch(TREASURY, type(BurningReceiver).runtimeCode);
        AtCost.Page memory page = pageOf(tables[0]);
        sendAs(listed[0]);
        payouts.payOut{gas: 800_000}(tables[0], page);
        for (uint256 i = 0; i < MEMBERS; ++i) {
            vm.assertEq(i < 2 ? balanceOf(operatorAt(i)) : operatorAt(i).balance, _share(i), "credited or sent");
        }
        vm.assertEq(balanceOf(TREASURY), FEE / 10, "AVS");
        vm.prank(operatorAt(0));
        atCost.withdrawTo(ETHER, caller);
        vm.assertEq(caller.balance, _share(0), "a credit can be withdrawn");
    }

    function test_aSenderCannotMakePaymentsFailByALowGasLimit() external {
        AtCost.Page memory page = pageOf(tables[0]);
        sendAs(listed[0]);
        vm.expectPartialRevert(AtCost.TooLittleGasForPayout.selector);
        payouts.payOut{gas: 250_000}(tables[0], page);
    }

    function test_anAbsentOperatorsShareIsWithheldAndThenPaysLaterFees() external solvent {
        AtCost.Page memory page = _absent(0, 60_000);
        page.missedBps[1] = 2_500;
        AtCost.AbsenceReport memory report = payOutBy(listed[0], tables[0], page);
        vm.assertEq(operatorAt(0).balance, 0, "always absent");
        vm.assertEq(operatorAt(1).balance, _share(1) * 3 / 4, "absent for a quarter");
        vm.assertEq(operatorAt(2).balance, _share(2), "the others gain nothing");
        vm.assertEq(listed[0].balance, FEE * 15 / 100 + MARGIN, "nor does the reporter");
        assertSolvent();
        vm.warp(report.until);
        payouts.forfeit(report);
        (, uint256 rebate) = payouts.sharedFunds();
        vm.assertEq(rebate, _share(0) + _share(1) / 4, "rebate");
        uint256 balance = balanceOf(payer);
        resultBy(caller, fromBalance(action), 0);
        vm.assertEq(balance - balanceOf(payer), FEE - rebate, "the payer pays less");
        vm.assertEq(spentToday(), FEE - rebate, "and spends less");
        vm.assertEq(totalOf(openPool()), FEE, "the pool gets the whole fee");
    }

    function test_anotherAggregatorUndoesAFalseAbsence() external solvent {
        AtCost.AbsenceReport memory report = payOutBy(listed[1], tables[0], _absent(3, 10_000));
        vm.warp(report.until - 1);
        _correct(listed[0], report, 4_000);
        vm.assertEq(operatorAt(3).balance, _share(3) * 6 / 10, "in part");
        vm.expectRevert(AtCost.NothingReleased.selector);
        _correct(listed[1], report, 10_000);
        _correct(listed[0], report, 0);
        vm.assertEq(operatorAt(3).balance, _share(3), "in full");
        skip(1);
        sendAs(listed[1]);
        payouts.forfeit(report);
        vm.assertEq(listed[1].balance, 1, "only the least reimbursement of its payout");
    }

    function test_aReportIsCorrectedBeforeItsTimeAndForfeitedOnceAfterIt() external solvent {
        AtCost.AbsenceReport memory report = payOutBy(listed[0], tables[0], _absent(0, 10_000));
        vm.assertEq(report.until, block.timestamp + 3 days, "three days");
        vm.expectPartialRevert(AtCost.NotAnAggregator.selector);
        _correct(operatorAt(0), report, 0);
        sendAs(listed[0]);
        vm.expectRevert(AtCost.NothingReleased.selector);
        payouts.correct(report, new uint16[](2));
        report.absences[0].share += 1;
        vm.expectPartialRevert(AtCost.ReportNotOpen.selector);
        _correct(listed[0], report, 0);
        report.absences[0].share -= 1;
        vm.warp(report.until - 1);
        vm.expectPartialRevert(AtCost.ReportNotOpen.selector);
        payouts.forfeit(report);
        skip(1);
        vm.expectPartialRevert(AtCost.ReportNotOpen.selector);
        _correct(listed[0], report, 0);
        setGas(BASE_FEE, GAS_PRICE);
        sendAs(listed[1]);
        payouts.forfeit(report);
        (, uint256 rebate) = payouts.sharedFunds();
        vm.assertTrue(listed[1].balance > 0 && listed[1].balance + rebate == _share(0), "gas comes from the shares");
        vm.expectPartialRevert(AtCost.ReportNotOpen.selector);
        payouts.forfeit(report);
    }

    function _payOut() private {
        payOutBy(listed[0], tables[0], pageOf(tables[0]));
    }

    /// @dev Returns a payout's gas before refunds, with the intrinsic gas, and the gas that its idle sender got.
    function _measurePayout() private returns (uint256 used, uint256 repaid) {
        bytes memory data = abi.encodeCall(payouts.payOut, (tables[0], pageOf(tables[0])));
        address target = address(payouts);
        sendAs(listed[1]);
        used = gasleft();
        (bool success,) = target.call(data);
        used = used - gasleft() + 21_000 + 4 * data.length;
        vm.assertTrue(success, "paid");
        repaid = listed[1].balance / tx.gasprice;
    }

    function _share(uint256 index) private pure returns (uint256) {
        return EARNED * weightOf(index) / stakeOf(EVERYBODY);
    }

    function _absent(uint256 index, uint16 missedBps) private view returns (AtCost.Page memory page) {
        page = pageOf(tables[0]);
        page.missedBps = new uint16[](MEMBERS);
        page.missedBps[index] = missedBps;
    }

    function _correct(address sender, AtCost.AbsenceReport memory report, uint16 missedBps) private {
        uint16[] memory lowered = new uint16[](1);
        lowered[0] = missedBps;
        sendAs(sender);
        payouts.correct(report, lowered);
    }

    function _expectRejected(address sender, AtCost.Page memory page, bytes memory error_) private {
        sendAs(sender);
        vm.expectRevert(error_);
        payouts.payOut(tables[0], page);
    }
}
