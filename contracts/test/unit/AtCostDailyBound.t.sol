// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {IStreamMeter as Meter} from "../../src/interfaces/IStreamMeter.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {AtCostVaults} from "../support/AtCostVaults.sol";

/// @notice What the bound of three budgets a day means for an honest payer.
contract AtCostDailyBoundTest is AtCostVaults {
    uint256 private constant START_GAS_COST = 750_000 * 1.1 gwei;

    function setUp() public {
        setUpAtCost();
    }

    function test_aStartNeedsThreeBudgetsForItsLockAndItsGas() external solvent {
        bytes32 workflow = _stream(5, 50);
        uint256 needed = FEE + 5 * _dayPrice() + GAS_LOCK + START_GAS_COST;
        uint256 tooLow = (needed - 1) / 3;
        _setBudget(tooLow);
        _expectNoStart(workflow, needed, 3 * tooLow);
        _setBudget(tooLow + 1);
        fromBalance(workflow);
    }

    function test_aLockCountsOnlyOnTheDayOfItsStart() external solvent {
        bytes32 workflow = _stream(4, 45);
        uint256 lock = lockOf(fromBalance(workflow));
        _expectNoStart(workflow, lock + START_GAS_COST, 3 * BUDGET - lock);
        vm.warp(nextMidnight());
        fromBalance(workflow);
    }

    function test_otherServicesKeepTheWholeBudgetBesideALockOfTwoBudgets() external solvent {
        fromBalance(_stream(4, 49));
        sendAs(payer);
        atCost.allow(caller, BUDGET);
        for (uint256 i = 0; i < 3; ++i) {
            resultBy(listed[0], fromBalance(action), 0);
        }
        (, uint256 available) = atCost.allowanceOf(payer, caller);
        vm.assertEq(available, BUDGET - spentToday(), "the rest of the budget");
    }

    function test_aRefundedLockNoLongerCounts() external solvent {
        bytes32 workflow = _stream(4, 45);
        bytes32 id = fromBalance(workflow);
        uint256 lock = lockOf(id);
        cancel(id);
        _expectNoStart(workflow, lock + START_GAS_COST, 3 * BUDGET - lock);
        skip(WINDOW);
        recounts.refund(id);
        fromBalance(workflow);
    }

    function test_neitherADepositNorAWithdrawalChangesWhatCanLeave() external solvent {
        bytes32 workflow = _stream(4, 45);
        uint256 lock = lockOf(fromBalance(workflow));
        atCost.depositTo{value: BALANCE}(payer);
        _expectNoStart(workflow, lock + START_GAS_COST, 3 * BUDGET - lock);
        sendAs(payer);
        atCost.withdraw(ETHER);
        atCost.depositTo{value: BALANCE}(payer);
        _expectNoStart(workflow, lock + START_GAS_COST, 3 * BUDGET - lock);
    }

    function test_anExecutionsCoverAndASpendersAllowanceStopAtTheBound() external solvent {
        bytes32 id = fromBalance(_stream(4, 70));
        uint256 left = 3 * BUDGET - lockOf(id);
        sendAs(payer);
        atCost.allow(caller, BUDGET);
        (uint256 cover,) = atCost.coverOf(id);
        (, uint256 available) = atCost.allowanceOf(payer, caller);
        vm.assertEq(cover, GAS_LOCK + left, "the cover");
        vm.assertEq(available, left, "the allowance");
    }

    function test_aResultAndARecountNeedNoRoomUnderTheBound() external solvent {
        bytes32 id = fromBalance(_stream(4, 70));
        skip(4 days);
        _setBudget(0);
        vm.assertTrue(resultBy(listed[0], id, 0) > 0, "reimbursed");
        vm.assertEq(totalOf(openPool()), FEE + 4 * _dayPrice() + MARGIN, "every tick is paid");
        recountBy(listed[0], Meter.StreamId(id, 0, 1), 48, 48);
    }

    /// @dev Commands choose a budget of at least half of all locks.
    function test_besideLocksOfTwoBudgetsAResultCanCostTheRestOfTheBudget() external solvent {
        bytes32 id = fromBalance(action);
        uint256 locks = lockOf(id) + lockOf(fromBalance(_stream(4, 48)));
        vm.assertTrue(locks > 2 * BUDGET * 95 / 100 && locks <= 2 * BUDGET, "almost two budgets");
        _spend(BUDGET / 4);
        (uint256 cover,) = atCost.coverOf(id);
        vm.assertTrue(cover >= GAS_LOCK + BUDGET - spentToday(), "the lock and the rest of the budget");
        setGas(100 gwei, 100 gwei);
        vm.assertTrue(resultBy(listed[0], id, 0) > 10 * GAS_LOCK, "reimbursed far beyond the lock");
        vm.assertEq(openPool().aggregators, FEE * 15 / 100 + 200_000 * 100 gwei, "the margin, which is paid last");
    }

    function test_onceTheDaysRoomIsUsedUpOnlyAHigherBudgetOrMidnightRaisesTheCover() external solvent {
        bytes32 id = fromBalance(action);
        uint256 locks = lockOf(id) + lockOf(fromBalance(_stream(4, 70)));
        _spend(3 * BUDGET - locks);
        atCost.depositTo{value: BALANCE}(payer);
        vm.assertEq(_coverOf(id), GAS_LOCK, "only the lock, even after a deposit");
        _setBudget(BUDGET + 0.01 ether);
        vm.assertEq(_coverOf(id), GAS_LOCK + 0.03 ether, "three times the increase");
        _setBudget(BUDGET);
        vm.warp(nextMidnight());
        vm.assertTrue(_coverOf(id) > 2 * BUDGET, "a new day");
    }

    function _spend(uint256 amount) private {
        sendAs(payer);
        atCost.allow(caller, BUDGET);
        sendAs(caller);
        atCost.pay(payer, caller, amount);
    }

    function _coverOf(bytes32 id) private view returns (uint256 cover) {
        (cover,) = atCost.coverOf(id);
    }

    /// @dev Returns a stream that ticks hourly, and prices a day of it at a percentage of the budget.
    function _stream(uint32 lengthInDays, uint256 percent) private returns (bytes32) {
        AtCost.Terms memory terms = usualTerms();
        terms.tickFee = uint56(BUDGET * percent / 100 / 24);
        terms.secondFee = 0;
        starts.setTerms(terms);
        Types.PhaseDefinition memory phase = stream(1 hours);
        phase.timeout = lengthInDays * 1 days;
        return registered(one(phase));
    }

    function _dayPrice() private view returns (uint256) {
        return 24 * uint256(starts.terms().tickFee);
    }

    function _setBudget(uint256 perDay) private {
        sendAs(payer);
        atCost.setBudget(uint80(perDay));
    }

    function _expectNoStart(bytes32 workflow, uint256 needed, uint256 left) private {
        bytes memory reason = abi.encodeWithSelector(AtCost.BudgetSpent.selector, needed, left);
        vm.expectRevert(reason);
        starts.checkStart(payer, workflow, payer, "", 1, BASE_FEE);
        sendAs(payer);
        vm.expectRevert(reason);
        machine.executeWorkflow(workflow, "");
    }
}
