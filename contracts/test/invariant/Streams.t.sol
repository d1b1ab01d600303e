// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";

import {IStreamMeter as Meter} from "../../src/interfaces/IStreamMeter.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {MeteredStreams} from "../support/MeteredStreams.sol";
import {Test} from "../support/Test.sol";

/// @title Payers that cancel, operators that skip ticks, an honest aggregator and one that lies
/// @notice Each stream has its own payer. The model counts the ticks that were certified and signed, from which the
/// checks derive everyone's pay. The liar reports any absences, but understates only those of operator 0, its friend.
contract StreamMarket is MeteredStreams {
    struct Run {
        Meter.StreamId id;
        address payer;
        uint256 paid;
        uint256 startedAt;
        uint32 tick;
        uint32 count;
        uint32[MEMBERS] missed;
        uint32[MEMBERS] missedWhenSettled;
        uint256 gasRepaid;
    }

    uint256 private constant MAX_RUNS = 3;
    uint256 private constant HONEST = 0;
    uint256 private constant LIAR = 1;
    uint16 private constant FRIEND = 0;

    Run[] private runs;
    mapping(address account => uint256) private withdrawn;
    uint256 private totalWithdrawn;

    constructor() {
        setUpMeter();
        start();
    }

    function start() public {
        if (runs.length == MAX_RUNS) return;
        Run storage run = runs.push();
        run.payer = address(uint160(0x2000 + runs.length));
        (, run.paid) = vault.quote(workflowId, run.payer, "", 1);
        (run.id, run.startedAt) = (executed(workflowId, run.payer), block.timestamp);
    }

    /// @dev Time passes. Unless there is an outage, all running streams are certified, with one operator absent or none.
    function tick(uint256 length, uint256 absent) external {
        vm.warp(block.timestamp + bound(length, 1, 150));
        absent %= MEMBERS + 2;
        for (uint256 i = 0; i < runs.length; ++i) {
            Run storage run = runs[i];
            if (!_isRunning(run)) continue;
            uint32 due = uint32(Math.min(block.timestamp - run.startedAt + 1, TIMEOUT - 60));
            if (absent != MEMBERS + 1) run.count += due - run.tick;
            if (absent < MEMBERS) run.missed[absent] += due - run.tick;
            run.tick = due;
        }
    }

    function settle(uint256 which, bool byLiar, uint256 lie) external {
        Run storage run = runs[which % runs.length];
        if (run.tick - meter.progressOf(run.id).lastTick >= PERIOD) _settle(run, byLiar, lie);
    }

    /// @dev The payer cancels, or the stream completes or times out. An aggregator then settles within the window.
    function end(uint256 which, bool completes, bool byLiar, uint256 lie) public {
        Run storage run = runs[which % runs.length];
        if (!_isRunning(run)) return;
        if (block.timestamp > run.startedAt + TIMEOUT) {
            machine.checkPhaseTimeout(run.id.executionId, 0);
        } else if (completes && run.tick == TIMEOUT - 60) {
            submit(run.id.executionId, 0, RESULT, EVERYBODY);
        } else {
            vm.prank(run.payer);
            machine.cancelExecution(run.id.executionId);
        }
        _settle(run, byLiar, lie);
    }

    function close(uint256 which) public {
        try meter.close(runs[which % runs.length].id.executionId) {}
        catch (bytes memory error_) {
            bytes4 why = bytes4(error_);
            vm.assertTrue(why == Meter.BillNotDue.selector || why == Meter.NoOpenBill.selector, "why not closed");
        }
    }

    function claim(uint256 which, uint16 index) public {
        Meter.StreamId memory id = runs[which % runs.length].id;
        index %= uint16(MEMBERS);
        (uint32 missed, uint32 done) = meter.ticksOf(id, index);
        if (done + (meter.billOf(id.executionId).closed ? 0 : missed) < meter.progressOf(id).ticks) claimed(id, index);
    }

    function withdraw(uint256 who) external {
        address account = _accountAt(who % _accounts());
        if (vault.creditOf(ETHER, account) == 0) return;
        vm.prank(account);
        uint256 amount = vault.withdraw(ETHER);
        withdrawn[account] += amount;
        totalWithdrawn += amount;
    }

    // ── Checks ───────────────────────────────────────────────────────────────────────────────────────

    function checkSolvent() public view {
        uint256 owed = vault.totalEscrow(ETHER);
        uint256 paidIn = 0;
        for (uint256 i = 0; i < runs.length; ++i) {
            bytes32 executionId = runs[i].id.executionId;
            Meter.Bill memory bill = meter.billOf(executionId);
            uint256 unsettled = bill.closed ? 0 : (TIMEOUT - meter.progressOf(runs[i].id).ticks) * uint256(PER_SECOND);
            vm.assertEq(depositOf(executionId), bill.reserved + bill.gasLeft + unsettled, "deposit");
            owed += depositOf(executionId) + vault.poolOf(executionId, 0).amount;
            paidIn += runs[i].paid;
        }
        for (uint256 i = 0; i < _accounts(); ++i) {
            owed += vault.creditOf(ETHER, _accountAt(i));
        }
        vm.assertEq(address(vault).balance, owed, "the vault holds what it owes");
        vm.assertEq(owed, vault.totalEscrow(ETHER) + vault.totalUnclaimed(ETHER), "its own totals");
        vm.assertEq(owed + totalWithdrawn, paidIn, "in and out");
    }

    /// @dev Ends, closes and claims everything, and compares each account with the model.
    function checkFinalAccounts() external {
        for (uint256 i = 0; i < runs.length; ++i) {
            end(i, false, false, 0);
        }
        vm.warp(block.timestamp + WINDOW);
        uint256[MEMBERS] memory earned;
        uint256 gasRepaid = 0;
        for (uint256 i = 0; i < runs.length; ++i) {
            close(i);
            _checkRun(i, earned);
            gasRepaid += runs[i].gasRepaid;
        }
        for (uint256 i = 0; i < MEMBERS; ++i) {
            vm.assertEq(_received(operatorAt(i)), earned[i], "an operator earns by its stake and ticks");
        }
        vm.assertEq(_received(listed[HONEST]) + _received(listed[LIAR]), gasRepaid, "aggregators get only gas");
        checkSolvent();
    }

    function _checkRun(uint256 which, uint256[MEMBERS] memory earned) private {
        Run storage run = runs[which];
        uint256 cost = run.count * (PER_SECOND - PER_TICK) + run.gasRepaid;
        for (uint16 i = 0; i < MEMBERS; ++i) {
            claim(which, i);
            (uint32 missed,) = meter.ticksOf(run.id, i);
            if (i == FRIEND) vm.assertTrue(missed <= run.missed[i], "the friend gets at most its own full share");
            else vm.assertEq(missed, run.missed[i], "nobody is excluded, and nobody is paid for not signing");
            earned[i] += shareOf(i, run.count - missed);
            cost += shareOf(i, run.count - missed);
        }
        if (vault.poolOf(run.id.executionId, 0).settled) cost += PHASE_FEE;
        vm.assertEq(run.paid - _received(run.payer), cost, "the payer pays for certified ticks, however it ended");
        vm.assertEq(depositOf(run.id.executionId), 0, "nothing is stuck");
    }

    // ── Aggregators ──────────────────────────────────────────────────────────────────────────────────

    function _settle(Run storage run, bool byLiar, uint256 lie) private {
        Meter.Progress memory progress = meter.progressOf(run.id);
        if (run.count == progress.count) return;
        address settler = listed[byLiar ? LIAR : HONEST];
        Meter.Period memory period = Meter.Period(
            progress.lastTick + 1, run.tick, run.count - progress.count, settler, new Meter.Absence[](MEMBERS)
        );
        (uint32[] memory truth, bool isOverstated) = _report(run, period, byLiar ? lie : 0);
        Meter.SignedTick memory signed = tickOf(run.id, run.tick, run.count);
        _send(run, settler, abi.encodeCall(Meter.settle, (run.id, period.firstTick, signed, period.absences)));
        if (isOverstated) _send(run, listed[HONEST], abi.encodeCall(Meter.correct, (run.id, period, truth)));
    }

    /// @dev Fills in the period's absences. Bit i of `lie` falsifies that of operator i.
    function _report(Run storage run, Meter.Period memory period, uint256 lie)
        private
        returns (uint32[] memory truth, bool isOverstated)
    {
        truth = new uint32[](MEMBERS);
        for (uint16 i = 0; i < MEMBERS; ++i) {
            truth[i] = run.missed[i] - run.missedWhenSettled[i];
            run.missedWhenSettled[i] = run.missed[i];
            uint32 reported = lie >> i & 1 == 0 ? truth[i] : i == FRIEND ? 0 : period.ticks;
            period.absences[i] = Meter.Absence(i, reported);
            isOverstated = isOverstated || reported > truth[i];
        }
    }

    function _send(Run storage run, address by, bytes memory data) private {
        money.fee(1 gwei);
        money.txGasPrice(1 gwei);
        uint256 before = _received(by);
        vm.prank(by, by);
        (bool success,) = address(meter).call(data);
        vm.assertTrue(success, "an aggregator's call");
        uint256 repaid = _received(by) - before;
        vm.assertTrue(repaid > 0 && repaid <= ALLOWANCE, "gas is reimbursed, within the allowance");
        run.gasRepaid += repaid;
        money.txGasPrice(0);
    }

    function _isRunning(Run storage run) private view returns (bool) {
        return machine.getExecution(run.id.executionId).status == Types.ExecutionStatus.RUNNING;
    }

    function _received(address account) private view returns (uint256) {
        return vault.creditOf(ETHER, account) + withdrawn[account];
    }

    function _accounts() private view returns (uint256) {
        return MEMBERS + listed.length + 1 + runs.length;
    }

    function _accountAt(uint256 i) private view returns (address) {
        if (i < MEMBERS) return operatorAt(i);
        if (i < MEMBERS + listed.length) return listed[i - MEMBERS];
        return i == MEMBERS + listed.length ? TREASURY : runs[i - MEMBERS - listed.length - 1].payer;
    }
}

contract StreamsInvariant is Test {
    struct FuzzSelector {
        address addr;
        bytes4[] selectors;
    }

    StreamMarket private market;

    function setUp() public {
        market = new StreamMarket();
    }

    function targetContracts() external view returns (address[] memory targets) {
        targets = new address[](1);
        targets[0] = address(market);
    }

    /// @dev forge pays unused gas back to the sender, which must not be the vault.
    function targetSenders() external pure returns (address[] memory senders) {
        senders = new address[](1);
        senders[0] = named("sender");
    }

    /// @dev Ticks and settlements are listed several times, so that streams last for several periods.
    function targetSelectors() external view returns (FuzzSelector[] memory targets) {
        bytes4[11] memory actions = [
            StreamMarket.start.selector,
            StreamMarket.tick.selector,
            StreamMarket.tick.selector,
            StreamMarket.tick.selector,
            StreamMarket.settle.selector,
            StreamMarket.settle.selector,
            StreamMarket.settle.selector,
            StreamMarket.end.selector,
            StreamMarket.close.selector,
            StreamMarket.claim.selector,
            StreamMarket.withdraw.selector
        ];
        targets = new FuzzSelector[](1);
        targets[0] = FuzzSelector(address(market), new bytes4[](actions.length));
        for (uint256 i = 0; i < actions.length; ++i) {
            targets[0].selectors[i] = actions[i];
        }
    }

    function invariant_theVaultStaysSolvent() external view {
        market.checkSolvent();
    }

    /// @dev forge discards the state changes of an invariant, so each check can end every stream.
    /// forge-config: default.invariant.runs = 6
    /// forge-config: default.invariant.depth = 32
    function invariant_nobodyGainsByCancellingOrNotSigningOrExcluding() external {
        market.checkFinalAccounts();
    }
}
