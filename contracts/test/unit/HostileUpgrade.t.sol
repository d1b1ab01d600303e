// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAccessControl} from "@openzeppelin/contracts/access/IAccessControl.sol";

import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {ICertificateVerifier} from "../../src/interfaces/ICertificateVerifier.sol";
import {IFeeVaultErrors as Errors, IFeeVaultTypes as Fees} from "../../src/interfaces/IFeeVault.sol";
import {IStreamMeter as Meter} from "../../src/interfaces/IStreamMeter.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {AtCostVaults} from "../support/AtCostVaults.sol";
import {HostileMachine, upgradeToHostile} from "../support/HostileMachine.sol";

/// @notice What the state machine's owner can take from an AtCostVault with a malicious upgrade: three budgets a day
/// of each balance, the locks of running executions, and unpaid earnings.
/// @dev A change to the vault that opens or closes one of these routes must change its test and the threat model too.
contract HostileUpgradeTest is AtCostVaults {
    /// @dev The price of a tick of the invented streams, which tick once a day.
    uint56 private constant DAILY_TICK = 0.001 ether;
    /// @dev What a start needs beyond its fees, at the gas price of 1 wei that the thief sets.
    uint256 private constant START_WEI = 1_750_000;
    uint24 private constant SHORTEST_WINDOW = 1 minutes;

    HostileMachine private hostile;
    address private thief = named("thief");
    address private saver = named("saver");

    function setUp() public {
        setUpAtCost();
        accounts.push(thief);
        accounts.push(saver);
    }

    // ── Gas: three budgets a day ─────────────────────────────────────────────────────────────────────

    function testFuzz_inventedGasTakesExactlyThreeBudgetsADay(uint256 budget, uint64[4] memory claims)
        external
        solvent
    {
        budget = bound(budget, START_WEI, BALANCE / 4);
        _setBudget(budget);
        bytes32 id = _upgradeAndEndAnExecution();
        for (uint256 i = 0; i < claims.length; ++i) {
            _settle(id, thief, claims[i]);
            vm.assertTrue(BALANCE - balanceOf(payer) <= 3 * budget, "at most three budgets");
        }
        _claimAllGas(id);
        vm.assertEq(BALANCE - balanceOf(payer), 3 * budget, "three budgets");
    }

    function test_inventedGasTakesSixBudgetsAcrossMidnight() external solvent {
        bytes32 id = _upgradeAndEndAnExecution();
        vm.warp(nextMidnight() - 1);
        _claimAllGas(id);
        skip(1);
        _claimAllGas(id);
        vm.assertEq(thief.balance, 6 * BUDGET, "taken within two seconds");
    }

    function test_timeoutsPayNothingBeyondTheThreeBudgets() external solvent {
        bytes32 id = _upgradeAndEndAnExecution();
        _claimAllGas(id);
        hostile.respond(machine.checkPhaseTimeout.selector, abi.encode(true));
        sendAs(thief);
        recounts.timeOut(id, 0);
        vm.assertEq(thief.balance, 3 * BUDGET, "taken");
    }

    function test_inventedGasTakesTheWholeBalanceUnderAnUnlimitedBudget() external solvent {
        _setBudget(type(uint80).max);
        _claimAllGas(_upgradeAndEndAnExecution());
        vm.assertEq(thief.balance, BALANCE, "taken");
    }

    function test_aPayerWithdrawsWhatIsLeft_whateverTheMachineDoes() external {
        _claimAllGas(_upgradeAndEndAnExecution());
        vm.etch(address(machine), hex"fe");
        vm.prank(payer);
        atCost.withdraw(ETHER);
        vm.assertEq(payer.balance, BALANCE - 3 * BUDGET, "withdrawn");
    }

    // ── Fees: three budgets a day ────────────────────────────────────────────────────────────────────

    /// @dev Admission counts one day of a stream's ticks, and ticks from before today count against no budget.
    function testFuzz_aBackdatedStreamAndInventedGasTakeThreeBudgetsTogether(uint256 budget) external solvent {
        budget = bound(budget, DAILY_TICK, BALANCE / 4);
        _setBudget(budget);
        _upgrade();
        _setFees(0, DAILY_TICK);
        uint256 ticks = (3 * budget - START_WEI) / DAILY_TICK;
        _expectNoStart(_inventStream(ticks + 1));
        bytes32 workflow = _inventStream(ticks);
        bytes32 id = _open(workflow, payer, 0);
        _report(_backdated(workflow));
        _close(id);
        _claimAllGas(id);
        vm.assertEq(balanceOf(payer) + lockOf(id), BALANCE - 3 * budget, "left to the payer");
        uint256 asGas = thief.balance;
        vm.assertEq(asGas + _takePool(), 3 * budget, "taken");
    }

    /// @dev `close` frees the budget for the next start but holds a stream's lock, and `settle` checks no budget for fees.
    function test_resultsAfterTheEndTakeAtMostThreeBudgets() external solvent {
        _upgrade();
        _setFees(uint64(BUDGET * 96 / 100), 0);
        bytes32 workflow = _inventStream(1);
        for (uint256 i = 0; i < 3; ++i) {
            _close(_open(workflow, payer, 0));
        }
        _expectNoStart(workflow);
        _report(_running(workflow));
        for (uint256 i = 0; i < 3; ++i) {
            _settle(executions[i], address(0), 0);
        }
        vm.assertEq(totalOf(openPool()), 3 * (BUDGET * 96 / 100), "charged on one day");
    }

    function test_anExecutionThatNeverEndsKeepsAtMostThreeBudgetsFromItsPayer() external solvent {
        _upgrade();
        _setFees(0, DAILY_TICK);
        _expectNoStart(_inventStream(3 * BUDGET / DAILY_TICK));
        bytes32 id = _open(_inventStream(3 * BUDGET / DAILY_TICK - 1), payer, 0);
        skip(365 days);
        vm.expectPartialRevert(AtCost.RefundNotDue.selector);
        recounts.refund(id);
        vm.prank(payer);
        vm.assertTrue(atCost.withdraw(ETHER) > BALANCE - 3 * BUDGET, "withdrawn");
    }

    function test_aDepositDoesNotRenewWhatCanBeTakenToday() external solvent {
        bytes32 id = _upgradeAndEndAnExecution();
        _setFees(0, DAILY_TICK);
        _close(_open(_inventStream(2 * BUDGET / DAILY_TICK), payer, 0));
        atCost.depositTo{value: BALANCE}(payer);
        _claimAllGas(id);
        vm.assertEq(balanceOf(payer), 2 * BALANCE - 3 * BUDGET, "balance");
    }

    // ── Accounts without a budget, locks and earnings ────────────────────────────────────────────────

    function test_noStartIsChargedToAnAccountThatNeverSetABudget() external {
        atCost.depositTo{value: BALANCE}(saver);
        _upgrade();
        bytes32 workflow = _inventAction();
        vm.expectPartialRevert(Errors.FeeNotPaid.selector);
        _open(workflow, saver, 0);
    }

    function test_aBudgetOfZeroStopsGasClaims() external solvent {
        bytes32 id = _upgradeAndEndAnExecution();
        _setBudget(0);
        _claimAllGas(id);
        vm.assertEq(balanceOf(payer), BALANCE, "balance");
    }

    function test_anInventedResultTakesTheWholeLockOfARunningExecution() external solvent {
        bytes32 id = withEther(action);
        _upgrade();
        _claimAllGas(id);
        vm.assertEq(thief.balance, GAS_DEPOSIT, "taken as gas");
        vm.assertEq(_takePool(), FEE, "taken as fees");
    }

    function test_aFalseRecountTakesAllUnpaidEarningsWithinAMinute() external solvent {
        resultBy(listed[0], fromBalance(action), 0);
        uint256 startedAt = block.timestamp;
        _upgrade();
        vm.assertEq(_takePool(), FEE + MARGIN, "taken");
        vm.assertEq(totalOf(openPool()), 0, "left to operators, aggregators and the AVS");
        vm.assertEq(block.timestamp - startedAt, 1 minutes, "duration");
    }

    // ── Solvency ─────────────────────────────────────────────────────────────────────────────────────

    /// @dev A result after the refund holds the escrow again. In release 0.9.0, a second refund then moved the fees that
    /// had already returned into the rebate.
    function test_aSecondRefundReturnsNothing() external solvent {
        atCost.depositTo{value: 5 ether}(saver);
        _forfeitAShare();
        (, uint256 rebate) = payouts.sharedFunds();
        uint256 lock = 5_000 * uint256(DAILY_TICK) + 2;
        _upgrade();
        _setFees(1, DAILY_TICK);
        bytes32 workflow = _inventStream(5_000);
        _refundTwice(_open(workflow, thief, lock), workflow);
        (, uint256 rebateAfter) = payouts.sharedFunds();
        vm.assertEq(rebateAfter, rebate - 1, "the rebate has paid one fee");
        vm.assertEq(thief.balance, lock, "the thief gets only its lock");
        vm.prank(saver);
        vm.assertEq(atCost.withdraw(ETHER), 5 ether, "the saver's balance");
    }

    // ── Steps ────────────────────────────────────────────────────────────────────────────────────────

    function _setBudget(uint256 budget) private {
        vm.prank(payer);
        atCost.setBudget(uint80(budget));
    }

    function _upgrade() private {
        hostile = upgradeToHostile(address(machine));
        address[] memory aggregators = new address[](1);
        aggregators[0] = thief;
        hostile.respond(machine.aggregators.selector, abi.encode(aggregators));
        hostile.respond(IAccessControl.hasRole.selector, abi.encode(true));
        hostile.respond(machine.verifier.selector, abi.encode(machine));
        hostile.respond(ICertificateVerifier.maxOperatorTableStaleness.selector, abi.encode(0));
        Types.ExecutionView memory execution;
        hostile.respond(machine.getExecution.selector, abi.encode(execution));
        _setFees(0, 0);
        // The base fee would add the aggregators' margin, which obscures the amounts.
        setGas(0, GAS_PRICE);
    }

    /// @dev An execution that has ended reserves nothing of the overdraft, and the vault still accepts its results.
    function _upgradeAndEndAnExecution() private returns (bytes32 id) {
        _upgrade();
        _close(id = _open(_inventAction(), payer, 0));
    }

    /// @dev At a gas price of 1 wei, almost any budget admits a start.
    function _setFees(uint64 phaseFee, uint56 tickFee) private {
        starts.setTerms(AtCost.Terms(phaseFee, tickFee, 0, 1, 1_000, SHORTEST_WINDOW, address(0), 1, TREASURY, 0));
    }

    function _inventAction() private returns (bytes32) {
        return _invent(immediate("act"));
    }

    function _inventStream(uint256 ticks) private returns (bytes32) {
        Types.PhaseDefinition memory phase = stream(1 days);
        phase.timeout = uint32(ticks * 1 days);
        return _invent(phase);
    }

    function _invent(Types.PhaseDefinition memory phase) private returns (bytes32 workflow) {
        hostile.respond(machine.getWorkflowPhases.selector, abi.encode(one(phase)));
        hostile.respond(machine.getWorkflowOptions.selector, abi.encode(new Types.PhaseOptions[](1)));
        return keccak256(abi.encode(phase));
    }

    /// @dev A first attempt under the real operators' table, with no tick due.
    function _running(bytes32 workflow) private pure returns (Types.PhaseView memory phase) {
        (phase.workflowId, phase.executionStatus, phase.attempt) = (workflow, Types.ExecutionStatus.RUNNING, 1);
        (phase.avs, phase.operatorSetId) = (AVS, 1);
        (phase.referenceTimestamp, phase.curve) = (uint32(START), Types.CurveType.BN254);
    }

    /// @dev An attempt that ticked from 1970 until yesterday.
    function _backdated(bytes32 workflow) private view returns (Types.PhaseView memory phase) {
        phase = _running(workflow);
        (phase.startedAt, phase.deadline) = (1, uint64(nextMidnight() - 1 days));
    }

    function _report(Types.PhaseView memory phase) private {
        hostile.respond(machine.getPhase.selector, abi.encode(phase));
    }

    function _open(bytes32 workflow, address initiator, uint256 value) private returns (bytes32 id) {
        executions.push(id = keccak256(abi.encode(executions.length)));
        hostile.relay{value: value}(address(atCost), abi.encodeCall(starts.open, (id, workflow, initiator, 1, "")));
    }

    function _expectNoStart(bytes32 workflow) private {
        vm.expectPartialRevert(AtCost.BudgetSpent.selector);
        hostile.relay(address(atCost), abi.encodeCall(starts.open, ("refused", workflow, payer, 1, "")));
    }

    function _settle(bytes32 id, address submitter, uint256 gasUsed) private {
        Fees.Settlement memory settlement =
            Fees.Settlement(submitter, gasUsed, AVS, 1, uint32(START), 0, new uint32[](0));
        hostile.relay(address(atCost), abi.encodeCall(atCost.settle, (id, 0, settlement)));
    }

    function _claimAllGas(bytes32 id) private {
        _settle(id, thief, type(uint64).max);
    }

    function _close(bytes32 id) private {
        hostile.relay(address(atCost), abi.encodeCall(atCost.close, (id)));
    }

    function _refundAfterWindow(bytes32 id) private {
        skip(SHORTEST_WINDOW);
        recounts.refund(id);
    }

    /// @dev The thief pays for no tick of its own stream, and then recounts ticks that the machine says it has paid for.
    /// @return gain The ether that the thief received beyond its own lock.
    function _takePool() private returns (uint256 gain) {
        uint256 lock = DAILY_TICK + 1;
        uint256 thiefHad = thief.balance;
        _setFees(0, DAILY_TICK);
        bytes32 workflow = _inventStream(1);
        bytes32 id = _open(workflow, thief, lock);
        _report(_running(workflow));
        _settle(id, address(0), 0);
        _report(_backdated(workflow));
        sendAs(thief);
        recounts.recount(Meter.StreamId(id, 0, 1), new Meter.SignedTick[](0));
        _close(id);
        _refundAfterWindow(id);
        return thief.balance - thiefHad - lock;
    }

    /// @dev Any rebate will do. One absence in the ordinary course of a payout leaves one.
    function _forfeitAShare() private {
        setGas(0, 0);
        resultBy(listed[0], fromBalance(action), 0);
        skip(7 days);
        AtCost.Page memory page = pageOf(tables[0]);
        page.missedBps = new uint16[](page.infos.length);
        page.missedBps[0] = 10_000;
        AtCost.AbsenceReport memory report = payOutBy(listed[0], tables[0], page);
        skip(3 days);
        payouts.forfeit(report);
    }

    function _refundTwice(bytes32 id, bytes32 workflow) private {
        // The rebate pays the phase fee of 1 wei. A second attempt leaves the stream without a result.
        Types.PhaseView memory phase = _running(workflow);
        phase.attempt = 2;
        _report(phase);
        _settle(id, address(0), 0);
        _close(id);
        _refundAfterWindow(id);
        // For an unknown workflow, the vault concludes that the rebate had paid all the fees.
        (phase.workflowId, phase.executionStatus) = (0, Types.ExecutionStatus.COMPLETED);
        _report(phase);
        _settle(id, address(0), 0);
        _refundAfterWindow(id);
    }
}
