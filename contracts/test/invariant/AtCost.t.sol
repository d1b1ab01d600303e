// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";

import {VaultRecounts} from "../../src/fees/VaultRecounts.sol";
import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {IFeeVaultEvents as Events, IFeeVaultTypes as Fees} from "../../src/interfaces/IFeeVault.sol";
import {IStreamMeter as Meter} from "../../src/interfaces/IStreamMeter.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {AtCostVaults} from "../support/AtCostVaults.sol";
import {OwnHandler} from "../support/OwnHandler.sol";
import {RefusingReceiver} from "../support/Receivers.sol";
import {Vm} from "../support/Test.sol";

/// @notice Random use of an AtCostVault by an honest and a Byzantine aggregator. The honest one reacts as late as it can.
/// @dev Results, cancellations, timeouts and refunds are sent without `try`, so `fail_on_revert` checks that the vault
/// never makes one revert.
contract AtCostInvariant is AtCostVaults, OwnHandler {
    /// @dev Phase 0 of an execution, once it has ended as a stream.
    struct EndedStream {
        Meter.StreamId id;
        uint32 certified;
    }

    uint80 private constant DAILY = 0.02 ether;
    /// @dev The last operator is really absent. The Byzantine aggregator reports all of them.
    uint256 private constant ABSENT = MEMBERS - 1;

    bytes32[3] private workflows;
    address private pricer;
    uint256 private clock;
    uint256 private baseFee;
    EndedStream[] private awaitingRecount;
    uint256 private checkedReports;

    /// @dev The fees of all completed phases and certified ticks, and the most that payouts took from them for gas.
    uint256 private earned;
    uint256 private payoutGas;

    /// @dev The payer's net cost on `day`, except what recounts and refunds charged for executions that had ended.
    int256 private dayCost;
    uint256 private day;
    uint256 private largestGasLock;
    /// @dev What each execution has locked, less what it has returned.
    mapping(bytes32 executionId => int256) private unreturned;

    /// @dev Forge does not keep the block's fields between the calls of a run.
    modifier step() {
        _restore();
        uint256 before = _wealth();
        _;
        _book(int256(before) - int256(_wealth()));
    }

    function setUp() public {
        setUpAtCost();
        Types.PhaseDefinition[] memory phases = two();
        phases[0] = stream(INTERVAL);
        workflows = [action, watch, registered(phases)];
        pricer = deployed("LoadPricer", abi.encode(atCost, FEE, 3 * FEE, 4 * FEE, 0));
        vm.etch(operatorAt(1), type(RefusingReceiver).runtimeCode);
        address[] memory spenders = new address[](1);
        spenders[0] = address(this);
        vm.prank(payer);
        atCost.sponsor(spenders);
        vm.prank(payer);
        atCost.setBudget(DAILY);
        (clock, baseFee) = (START, BASE_FEE);
        // Begin with a rebate, and a stream without a quorum that it has paid for. Few runs are long enough for that.
        this.rush();
        _pass(8 days);
        _payOut(false);
        _pass(3 days);
        this.start(1, 1);
        this.advance(0, 2, 0, 255);
    }

    function targetSelectors() external view returns (FuzzSelector[] memory targets) {
        bytes4[12] memory actions = [
            this.start.selector,
            this.start.selector,
            this.rush.selector,
            this.advance.selector,
            this.advance.selector,
            this.wait.selector,
            this.spend.selector,
            this.moveBalance.selector,
            this.changePrices.selector,
            this.recountFalsely.selector,
            this.payOut.selector,
            this.refund.selector
        ];
        targets = new FuzzSelector[](1);
        targets[0] = FuzzSelector(address(this), new bytes4[](actions.length));
        for (uint256 i = 0; i < actions.length; ++i) {
            targets[0].selectors[i] = actions[i];
        }
    }

    // ── Invariants ───────────────────────────────────────────────────────────────────────────────────

    /// forge-config: default.invariant.runs = 16
    function invariant_theVaultIsSolventAndADaysCostIsBounded() external view {
        assertSolvent();
        vm.assertTrue(dayCost <= int256(3 * DAILY + largestGasLock), "three budgets and one execution's gas");
    }

    /// @dev `afterInvariant` repeats this check in the other invariant's runs.
    /// forge-config: default.invariant.runs = 4
    function invariant_noExecutionReturnsMoreThanItLocked() public view {
        for (uint256 i = 0; i < executions.length; ++i) {
            vm.assertTrue(unreturned[executions[i]] >= 0, "returned more than it locked");
        }
    }

    /// @dev Ends and pays everything. The operators must then have the fees of exactly the certified work.
    function afterInvariant() external {
        _restore();
        for (uint256 i = 0; i < executions.length; ++i) {
            if (_isRunning(executions[i])) _advance(executions[i], 3, 2);
        }
        vm.assertEq(running(), 0, "nothing runs");
        _pass(8 days);
        vm.assertEq(atCost.lastingEscrow(ETHER), 0, "no load");
        for (uint256 i = 0; i < executions.length; ++i) {
            if (recounts.refundDueAt(executions[i]) != 0) _refund(caller, executions[i]);
            vm.assertEq(lockOf(executions[i]), 0, "nothing is locked");
        }
        invariant_noExecutionReturnsMoreThanItLocked();
        setGas(0, 0);
        // One payout for sealed earnings, and one for the rest.
        _payOut(true);
        _payOut(true);
        _pass(3 days);
        vm.assertEq(totalOf(openPool()), 0, "everything is paid");
        for (uint256 i = 0; i < ABSENT; ++i) {
            uint256 pay = (operatorAt(i).balance + balanceOf(operatorAt(i))) * stakeOf(EVERYBODY) / weightOf(i);
            vm.assertTrue(pay <= earned * 3 / 4 + 1 gwei, "only certified work is paid for");
            vm.assertTrue(pay + payoutGas + 1 gwei >= earned * 3 / 4, "no aggregator takes an operator's pay");
        }
        vm.assertEq(operatorAt(ABSENT).balance, 0, "an absent operator earns nothing");
        assertSolvent();
    }

    // ── Actions ──────────────────────────────────────────────────────────────────────────────────────

    function start(uint8 which, uint8 how) public step {
        vm.recordLogs();
        _start(which, how);
        _bookLocks();
    }

    /// @dev Lets some ticks pass, and then ends a phase of the first running execution from `which` on.
    function advance(uint8 which, uint8 how, uint8 quarters, uint8 delay) public {
        _restore();
        _pass(delay);
        uint256 before = _wealth();
        for (uint256 i = 0; i < executions.length; ++i) {
            bytes32 id = executions[(which + i) % executions.length];
            if (!_isRunning(id)) continue;
            _advance(id, how % 4, quarters % 5);
            break;
        }
        _book(int256(before) - int256(_wealth()));
    }

    /// @dev Starts as many streams as the vault admits, up to three budgets' worth, and lets them tick to their end.
    function rush() external {
        uint256 first = executions.length;
        for (uint256 i = 0; i < 12 && executions.length == first + i; ++i) {
            start(1, 1);
        }
        _pass(TIMEOUT);
        for (uint256 i = first; i < executions.length; ++i) {
            advance(uint8(i), 0, 4, 0);
        }
    }

    function wait(uint8 how) external {
        _restore();
        _pass([uint256(WINDOW), 2 hours, 7 days][how % 3]);
    }

    function spend(uint64 amount, bool isGas) external step {
        (, uint256 available) = atCost.allowanceOf(payer, address(this));
        if (isGas) atCost.payGas(payer, listed[0], amount % 2_000_000, atCost.gasPaidBack());
        else atCost.pay(payer, caller, Math.min(amount % DAILY, available));
    }

    function moveBalance(uint8 how) external {
        _restore();
        money.deal(payer, BALANCE);
        bool withdraws = how % 4 == 0 && balanceOf(payer) != 0;
        vm.prank(payer);
        if (withdraws) atCost.withdraw(ETHER);
        else atCost.deposit{value: uint256(how) * 0.001 ether}();
    }

    function changePrices(uint8 gas, uint8 fee) external step {
        baseFee = [0.05 gwei, BASE_FEE, BASE_FEE, 3 gwei, 100 gwei][gas % 5];
        AtCost.Terms memory terms = usualTerms();
        (terms.phaseFee, terms.tickFee) = (uint64(FEE + fee), uint56(fee) * 200 gwei + 1);
        if (fee % 3 == 0) terms.pricer = pricer;
        starts.setTerms(terms);
    }

    function recountFalsely() external step {
        for (uint256 i = 0; i < awaitingRecount.length; ++i) {
            if (block.timestamp < recounts.chargeOf(awaitingRecount[i].id).lowerUntil) {
                recountBy(listed[1], awaitingRecount[i].id, 0, 0);
            }
        }
    }

    function payOut(uint8 how) external step {
        if (how % 4 != 0) return _payOut(how % 4 != 1);
        sendAs(listed[1]);
        try payouts.seal(tables[0]) {}
        catch (bytes memory reason) {
            _requireWaiting(reason);
        }
    }

    function refund(bool byAggregator) external {
        _restore();
        for (uint256 i = 0; i < executions.length; ++i) {
            uint256 dueAt = recounts.refundDueAt(executions[i]);
            if (dueAt == 0 || dueAt > block.timestamp) continue;
            _refund(byAggregator ? listed[1] : caller, executions[i]);
        }
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _start(uint8 which, uint8 how) private {
        bytes32 workflow = workflows[which % 3];
        uint32 phases = which % 3 == 2 ? 2 : 1;
        if (how % 4 == 0) {
            withEther(workflow);
            return;
        }
        try starts.checkStart(payer, workflow, how % 4 == 1 ? payer : address(this), "", phases, baseFee) {}
        catch {
            return;
        }
        largestGasLock = Math.max(largestGasLock, phases * 1_000_000 * (2 * baseFee + 0.1 gwei));
        if (how % 4 == 1) {
            fromBalance(workflow);
            return;
        }
        atCost.chargeTo(payer);
        executions.push(machine.executeWorkflow(workflow, ""));
    }

    /// @param how 0 to 2 for a result by an aggregator or a third party, and 3 for a cancellation. A phase whose deadline
    /// has passed is timed out instead of completed.
    /// @param quarters The part of a stream's due ticks that were certified.
    function _advance(bytes32 id, uint256 how, uint256 quarters) private {
        uint32 index = statusOf(id, 0) == Types.PhaseStatus.COMPLETED ? 1 : 0;
        Types.PhaseView memory phase = machine.getPhase(id, index);
        vm.recordLogs();
        if (how == 3) {
            cancel(id);
        } else if (block.timestamp > phase.deadline) {
            sendAs(listed[how % 2]);
            recounts.timeOut(id, index);
        } else {
            earned += atCost.escrowOf(id).perPhase;
            resultBy(how == 2 ? caller : listed[how], id, index);
        }
        _bookLocks();
        if (phase.phaseType != Types.PhaseType.CONTINUOUS) return;
        Meter.StreamId memory ended = Meter.StreamId(id, 0, 1);
        VaultRecounts.Charge memory charge = recounts.chargeOf(ended);
        uint32 certified = uint32(charge.dueTicks * quarters / 4);
        awaitingRecount.push(EndedStream(ended, certified));
        earned += certified * charge.tickPrice;
    }

    function _refund(address sender, bytes32 id) private {
        vm.recordLogs();
        sendAs(sender);
        recounts.refund(id);
        _bookLocks();
    }

    function _bookLocks() private {
        Vm.Log[] memory logs = vm.getRecordedLogs();
        for (uint256 i = 0; i < logs.length; ++i) {
            bool isLock = logs[i].topics[0] == AtCost.Locked.selector;
            if (!isLock && logs[i].topics[0] != Events.EscrowReturned.selector) continue;
            int256 amount = abi.decode(logs[i].data, (int256));
            unreturned[logs[i].topics[1]] += isLock ? amount : -amount;
        }
    }

    function _payOut(bool isByzantine) private {
        AtCost.Page memory page = pageOf(tables[0]);
        page.missedBps = new uint16[](MEMBERS);
        for (uint256 i = isByzantine ? 0 : ABSENT; i < MEMBERS; ++i) {
            page.missedBps[i] = 10_000;
        }
        try this.sendPayout(listed[isByzantine ? 1 : 0], page) {
            payoutGas += PAYOUT_GAS * tx.gasprice;
        } catch (bytes memory reason) {
            _requireWaiting(reason);
        }
    }

    function sendPayout(address sender, AtCost.Page calldata page) external {
        payOutBy(sender, tables[0], page);
    }

    function _requireWaiting(bytes memory reason) private pure {
        bytes4 error_ = bytes4(reason);
        vm.assertTrue(error_ == AtCost.PayoutNotDue.selector || error_ == AtCost.PoolTooSmall.selector, "rejected");
    }

    /// @dev The honest aggregator acts after up to one window, less a second.
    function _pass(uint256 duration) private {
        uint256 end = clock + duration;
        vm.warp(Math.min(end, clock + WINDOW - 1));
        for (; awaitingRecount.length != 0; awaitingRecount.pop()) {
            EndedStream memory ended = awaitingRecount[awaitingRecount.length - 1];
            if (recounts.chargeOf(ended.id).ticks == ended.certified) continue;
            uint256 before = _wealth();
            recountBy(listed[0], ended.id, ended.certified, ended.certified);
            _book(-int256(Math.saturatingSub(_wealth(), before)));
        }
        for (; checkedReports < reports.length; ++checkedReports) {
            _correct(abi.decode(reports[checkedReports], (AtCost.AbsenceReport)));
        }
        vm.warp(clock = end);
        for (uint256 i = 0; i < reports.length; ++i) {
            AtCost.AbsenceReport memory report = abi.decode(reports[i], (AtCost.AbsenceReport));
            if (end < report.until || withheldIn(report) == 0) continue;
            sendAs(listed[1]);
            payouts.forfeit(report);
        }
    }

    function _correct(AtCost.AbsenceReport memory report) private {
        if (report.reporter == listed[0]) return;
        uint16[] memory missedBps = new uint16[](report.absences.length);
        missedBps[missedBps.length - 1] = 10_000;
        sendAs(listed[0]);
        payouts.correct(report, missedBps);
    }

    function _restore() private {
        vm.warp(clock);
        setGas(baseFee, baseFee + 0.1 gwei);
    }

    function _book(int256 cost) private {
        if (block.timestamp / 1 days != day) (day, dayCost) = (block.timestamp / 1 days, 0);
        dayCost += cost;
    }

    /// @dev The payer's balance and locks.
    function _wealth() private view returns (uint256 amount) {
        amount = balanceOf(payer);
        for (uint256 i = 0; i < executions.length; ++i) {
            Fees.EscrowView memory escrow = atCost.escrowOf(executions[i]);
            if (escrow.payer == payer) amount += escrow.amount;
        }
    }

    function _isRunning(bytes32 id) private view returns (bool) {
        return machine.getExecution(id).status == Types.ExecutionStatus.RUNNING;
    }
}
