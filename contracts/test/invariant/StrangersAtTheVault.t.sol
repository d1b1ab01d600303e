// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Deliveries} from "../../src/Deliveries.sol";
import {Schedules} from "../../src/Schedules.sol";
import {GuardedConsumer} from "../../src/consumers/GuardedConsumer.sol";
import {VaultRecounts} from "../../src/fees/VaultRecounts.sol";
import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {OperatorSet} from "../../src/interfaces/ICertificateVerifier.sol";
import {IFeeVaultEvents as FeeEvents} from "../../src/interfaces/IFeeVault.sol";
import {IStreamMeter as Meter} from "../../src/interfaces/IStreamMeter.sol";
import {ITrustPolicy} from "../../src/interfaces/ITrustPolicy.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {EventSchedule} from "../../src/schedules/EventSchedule.sol";
import {ScheduleAccount} from "../../src/schedules/ScheduleAccount.sol";
import {TimedSchedule} from "../../src/schedules/TimedSchedule.sol";
import {AtCostVaults} from "../support/AtCostVaults.sol";
import {Needy} from "../support/Needy.sol";
import {CallingReceiver, RefusingReceiver} from "../support/Receivers.sol";
import {Stepping} from "../support/Stepping.sol";
import {Vm} from "../support/Test.sol";

/// @notice The vault, three schedules, Deliveries and two ResultForwarders on the real state machine, used by honest
/// parties and third parties.
contract StrangersAtTheVault is AtCostVaults, Stepping {
    struct Books {
        uint256 workflow;
        uint256 need;
        uint256 perPhase;
        int256 fees;
        int256 unreturned;
        bytes result;
    }

    uint256 private constant DECIDES = 5;
    uint256 private constant OWES = 6;
    uint16 private constant LIFETIME = 300;
    uint256 private constant SCHEDULE_DEPOSIT = 0.2 ether;

    bytes32[7] private workflows;
    mapping(bytes32 executionId => Books) private books;
    address[3] private schedules;
    address[3] private strangers;
    address private sleeper = named("sleeper");
    Deliveries private deliveries;
    Needy private target;
    uint256 private clock = START;
    uint256 private baseFee = BASE_FEE;

    function setUp() public {
        setUpAtCost();
        _registerStreams();
        _setUpForwarders();
        _setUpSchedules();
        vm.etch(operatorAt(1), type(RefusingReceiver).runtimeCode);
        vm.etch(operatorAt(2), type(CallingReceiver).runtimeCode);
        CallingReceiver(payable(operatorAt(2))).callBack(address(atCost), abi.encodeCall(atCost.withdraw, (ETHER)));
        strangers = [caller, address(new RefusingReceiver()), named("another stranger")];
        accounts.push(strangers[1]);
        accounts.push(strangers[2]);
        accounts.push(sleeper);
        money.deal(sleeper, BALANCE);
        vm.prank(sleeper);
        atCost.setBudget{value: BALANCE}(BUDGET);
    }

    receive() external payable {}

    function invariant_theBooksBalanceAndEachCallActsOnceInTime() public view {
        assertSolvent();
        vm.assertEq(balanceOf(sleeper), BALANCE, "an account that starts nothing pays nothing");
        vm.assertTrue(!target.hasActedTwice(), "a forwarder acted twice");
        vm.assertTrue(!target.hasActedLate(), "a forwarder acted late");
        for (uint256 i = 0; i < executions.length; ++i) {
            vm.assertTrue(books[executions[i]].unreturned >= 0, "an execution returned more than it locked");
        }
    }

    /// @dev Without any aggregator, strangers end everything. Only the aggregators' rest may remain.
    function afterInvariant() public {
        _restore();
        target.pause(false);
        vm.recordLogs();
        _endEverything();
        _book();
        for (uint256 i = 0; i < executions.length; ++i) {
            _checkEnded(i);
        }
        vm.assertEq(running(), 0, "nothing counts as running");
        _payEverybody();
        machine.setFeeVault(address(0));
        starts.setTerms(usualTerms());
        (uint256 aggregators,) = payouts.sharedFunds();
        vm.assertEq(address(atCost).balance, aggregators, "stuck ether");
        vm.assertTrue(!target.hasActedTwice(), "a forwarder acted twice");
    }

    function test_theStepsAreNotVacuous() external {
        string[13] memory kinds = [
            "start",
            "scheduled",
            "result",
            "timeout",
            "cancel",
            "raise",
            "lower",
            "refund",
            "rebated",
            "payout",
            "correct",
            "forfeit",
            "delivery"
        ];
        for (uint256 i = 0; i < kinds.length; ++i) {
            stepUntil(kinds[i]);
        }
        invariant_theBooksBalanceAndEachCallActsOnceInTime();
        vm.assertTrue(target.actions() != 0, "action");
        afterInvariant();
    }

    // ── Steps ────────────────────────────────────────────────────────────────────────────────────────

    function _step() internal override {
        _restore();
        if (draw(3) != 0) _pass(12 * draw(4));
        vm.recordLogs();
        uint256 kind = draw(33);
        if (kind < 5) _start();
        else if (kind < 7) _startScheduled();
        else if (kind < 15) _advance();
        else if (kind < 19) _recount();
        else if (kind < 21) _refund();
        else if (kind < 24) _deliver();
        else if (kind < 26) _payOut();
        else if (kind < 27) _correctOrForfeit();
        else if (kind < 29) _changeTheWorld();
        else if (kind < 30) _trespass();
        else if (kind < 31) _race();
        else _pass([uint256(WINDOW), TIMEOUT, nextMidnight() - clock - 1, 3 days, 7 days][draw(5)]);
        _book();
    }

    function _start() private {
        uint256 which = draw(workflows.length);
        bytes memory payload = which == OWES ? abi.encode(executions.length) : bytes("");
        (, uint256 total) = starts.quote(workflows[which], caller, payload, _phaseCount(workflows[which]));
        bytes memory data = abi.encodeCall(machine.executeWorkflow, (workflows[which], payload));
        if (draw(3) == 0) _try(strangers[draw(3)], address(machine), total + draw(2) * 0.01 ether, data, "start");
        else _try(payer, address(machine), 0, data, "start");
    }

    /// @dev Two executions decide about one need within seconds, and anybody delivers them in any order.
    function _race() private {
        target.raise();
        uint256 first = executions.length;
        for (uint256 i = 0; i < 2; ++i) {
            _try(payer, address(machine), 0, abi.encodeCall(machine.executeWorkflow, (workflows[DECIDES], "")), "start");
            _book();
            _pass(12 * draw(2));
        }
        for (uint256 i = first; i < executions.length; ++i) {
            _complete(executions[i], 0, _anybody());
        }
        for (uint256 i = 0; i < 3 && executions.length > first; ++i) {
            _deliverAs(_anybody(), first + draw(executions.length - first));
            _pass(12 * draw(2));
        }
    }

    function _startScheduled() private {
        (uint256 which, address sender) = (draw(3), _anybody());
        if (which < 2) {
            _try(sender, schedules[which], 0, abi.encodeCall(TimedSchedule.start, ()), "scheduled");
            return;
        }
        EventSchedule.Log memory log = EventSchedule.Log(bytes32(draw(4)), 0, new bytes32[](0), "");
        bytes memory data = abi.encodeCall(EventSchedule.start, (log));
        if (draw(3) == 0) data = abi.encodeCall(EventSchedule.restart, (_recent()));
        _try(sender, schedules[2], sender == listed[0] || sender == listed[1] ? 0 : 0.1 ether, data, "scheduled");
    }

    /// @dev Results, timeouts and cancellations are sent without `try`: the vault must never make one revert.
    function _advance() private {
        for (uint256 tries = 0; tries < 4 && executions.length != 0; ++tries) {
            bytes32 id = _recent();
            if (machine.getExecution(id).status != Types.ExecutionStatus.RUNNING) continue;
            uint32 index = uint32(draw(machine.getExecution(id).phaseCount));
            Types.PhaseStatus status = statusOf(id, index);
            if (draw(8) == 0) return _cancel(id);
            if (status == Types.PhaseStatus.ACTIVE) return _complete(id, index, _anybody());
            if (_isOverdue(id, index)) return _timeOut(id, index, _anybody());
        }
    }

    function _complete(bytes32 id, uint32 index, address sender) private {
        Books storage entry = books[id];
        bytes memory result = RESULT;
        if (entry.workflow == OWES) {
            result = bytes.concat(hex"ff00000000000000", target.packed(abi.encodeCall(Needy.pay, (uint256(id)))));
        } else if (entry.workflow == DECIDES) {
            bytes memory call = abi.encodeCall(Needy.serve, (entry.need, machine.getPhase(id, 0).startedAt + LIFETIME));
            result = abi.encodePacked(hex"ff", LIFETIME, uint40(0), target.packed(call));
            if (entry.need == 0) result = "";
        }
        entry.result = result;
        bytes memory certificate = certificateFor(id, index, 0, result, draw(4) == 0 ? 30 : EVERYBODY);
        sendAs(sender);
        machine.submitPhaseResult(id, index, 0, result, certificate);
        ++effects["result"];
    }

    function _timeOut(bytes32 id, uint32 index, address sender) private {
        bool throughVault = draw(3) != 0;
        sendAs(sender);
        if (throughVault) recounts.timeOut(id, index);
        else machine.checkPhaseTimeout(id, index);
        ++effects["timeout"];
    }

    function _cancel(bytes32 id) private {
        cancel(id);
        ++effects["cancel"];
    }

    /// @dev Anybody recounts any attempt of any phase, with any count that a quorum could have signed.
    function _recount() private {
        for (uint256 tries = 0; tries < 6 && executions.length != 0; ++tries) {
            Meter.StreamId memory id = Meter.StreamId(_recent(), uint32(draw(2)), uint32(1 + draw(4) / 3));
            try recounts.chargeOf(id) returns (VaultRecounts.Charge memory charge) {
                uint32 count = uint32(charge.dueTicks * draw(6) / 4);
                bytes memory data = abi.encodeCall(recounts.recount, (id, lastTick(id, count, count)));
                if (_try(_anybody(), address(atCost), 0, data, count > charge.ticks ? "raise" : "lower")) return;
            } catch {}
        }
    }

    function _refund() private {
        for (uint256 i = 0; i < executions.length; ++i) {
            uint256 dueAt = recounts.refundDueAt(executions[i]);
            if (dueAt == 0 || dueAt > block.timestamp || draw(3) == 0) continue;
            sendAs(_anybody());
            recounts.refund(executions[i]);
            ++effects["refund"];
        }
    }

    function _deliver() private {
        for (uint256 tries = 0; tries < 8 && executions.length != 0; ++tries) {
            uint256 i = executions.length - 1 - draw(8) % executions.length;
            if (books[executions[i]].workflow >= DECIDES) _deliverAs(_anybody(), i);
        }
    }

    function _deliverAs(address sender, uint256 i) private {
        bytes memory data =
            abi.encodeCall(deliveries.deliver, (executions[i], 0, uint64(i + 1), books[executions[i]].result));
        _try(sender, address(deliveries), 0, data, "delivery");
    }

    function _payOut() private {
        AtCost.Table memory signing = tables[draw(tables.length)];
        AtCost.Page memory page = pageOf(signing);
        if (draw(3) != 0) page.missedBps = new uint16[](MEMBERS);
        for (uint256 i = 0; i < page.missedBps.length; ++i) {
            page.missedBps[i] = uint16(draw(3) * 6_000);
        }
        if (draw(4) == 0) _try(_anybody(), address(atCost), 0, abi.encodeCall(payouts.seal, (signing)), "seal");
        else _try(_anybody(), address(atCost), 0, abi.encodeCall(payouts.payOut, (signing, page)), "payout");
        if (draw(2) == 0) _correctOrForfeit();
    }

    function _correctOrForfeit() private {
        for (uint256 i = 0; i < reports.length; ++i) {
            AtCost.AbsenceReport memory report = abi.decode(reports[i], (AtCost.AbsenceReport));
            uint16[] memory missedBps = new uint16[](report.absences.length);
            for (uint256 j = 0; j < missedBps.length; ++j) {
                missedBps[j] = uint16(draw(12_000));
            }
            _try(_anybody(), address(atCost), 0, abi.encodeCall(payouts.correct, (report, missedBps)), "correct");
            _try(_anybody(), address(atCost), 0, abi.encodeCall(payouts.forfeit, (report)), "forfeit");
        }
    }

    function _changeTheWorld() private {
        uint256 kind = draw(8);
        target.raise();
        if (kind == 0) baseFee = [0.01 gwei, BASE_FEE, BASE_FEE, 30 gwei][draw(4)];
        if (kind == 1) target.pause(draw(3) == 0);
        if (kind == 2) _try(payer, address(atCost), 0, abi.encodeCall(atCost.withdraw, (ETHER)), "withdrawal");
        if (kind >= 2) atCost.depositTo{value: kind == 2 ? 0.02 ether : 0.3 ether}(payer);
        if (kind == 3 && tables.length < 3 && clock > tables[tables.length - 1].referenceTimestamp) {
            table.publishTable(five);
            tables.push(AtCost.Table(AVS, 1, uint32(clock), Types.CurveType.BN254));
        }
        if (kind != 4) return;
        AtCost.Terms memory terms = usualTerms();
        (terms.tickFee, terms.protocolBps) = (uint56(1 + draw(90_000 gwei)), uint16(draw(5_001)));
        terms.window = uint24(60 + draw(2 hours));
        starts.setTerms(terms);
    }

    /// @dev Calls for which a stranger has no right.
    function _trespass() private {
        address stranger = strangers[draw(3)];
        bytes[5] memory calls = [
            abi.encodeCall(atCost.pay, (sleeper, stranger, 1)),
            abi.encodeCall(atCost.draw, (sleeper, 1)),
            abi.encodeCall(atCost.close, (_recent())),
            abi.encodeCall(starts.open, (bytes32(draw(99)), action, sleeper, 1, "")),
            abi.encodeCall(starts.setTerms, (usualTerms()))
        ];
        vm.assertTrue(!_try(stranger, address(atCost), 0, calls[draw(5)], "trespass"), "a stranger was admitted");
        _try(stranger, address(atCost), 0, abi.encodeCall(atCost.payGas, (sleeper, stranger, 1e6, 0)), "payGas");
        _try(stranger, address(atCost), 0, abi.encodeCall(atCost.chargeTo, (sleeper)), "chargeTo");
        bytes memory data = abi.encodeCall(machine.executeWorkflow, (action, ""));
        vm.assertTrue(!_try(stranger, address(machine), 0, data, "trespass"), "a stranger started for free");
    }

    // ── The end ──────────────────────────────────────────────────────────────────────────────────────

    function _endEverything() private {
        for (uint256 round = 0; round < 5; ++round) {
            _pass(3 days);
            for (uint256 i = 0; i < executions.length; ++i) {
                bytes32 id = executions[i];
                for (uint32 index = 0; index < machine.getExecution(id).phaseCount; ++index) {
                    if (_isOverdue(id, index)) _timeOut(id, index, caller);
                }
                if (recounts.refundDueAt(id) != 0 && recounts.refundDueAt(id) <= clock) recounts.refund(id);
                if (round == 0 && books[id].workflow >= DECIDES) _deliverAs(caller, i);
            }
        }
    }

    /// @dev The fees in the events must equal the completed phases and the ticks that `chargeOf` reports.
    function _checkEnded(uint256 i) private view {
        bytes32 id = executions[i];
        vm.assertEq(lockOf(id), 0, "a lock remains");
        uint256 expected = 0;
        Types.ExecutionView memory execution = machine.getExecution(id);
        for (uint32 index = 0; index < execution.phaseCount; ++index) {
            if (statusOf(id, index) == Types.PhaseStatus.COMPLETED) expected += books[id].perPhase;
            for (uint32 attempt = 1; attempt <= 2; ++attempt) {
                try recounts.chargeOf(Meter.StreamId(id, index, attempt)) returns (VaultRecounts.Charge memory charge) {
                    vm.assertTrue(charge.ticks <= charge.dueTicks, "more ticks than were due");
                    expected += charge.ticks * charge.tickPrice;
                } catch {}
            }
        }
        vm.assertTrue(books[id].fees + 10 >= int256(expected) && books[id].fees <= int256(expected) + 10, "fees");
        bool isOwed = books[id].workflow == OWES && execution.initiator == payer && books[id].result.length != 0;
        vm.assertEq(target.payments(uint256(id)), isOwed ? 1 : 0, "a call that is owed acts exactly once");
    }

    function _payEverybody() private {
        _pass(35 days);
        for (uint256 i = 0; i < 2 * tables.length; ++i) {
            _try(caller, address(atCost), 0, abi.encodeCall(payouts.payOut, (tables[i / 2], pageOf(tables[i / 2]))), "");
        }
        for (uint256 i = 0; i < reports.length; ++i) {
            bytes memory data = abi.encodeCall(payouts.forfeit, (abi.decode(reports[i], (AtCost.AbsenceReport))));
            _try(caller, address(atCost), 0, data, "");
        }
        for (uint256 i = 0; i < schedules.length; ++i) {
            vm.prank(payer);
            ScheduleAccount(payable(schedules[i])).withdraw(type(uint256).max);
            vm.assertEq(schedules[i].balance + balanceOf(schedules[i]), 0, "a schedule keeps ether");
        }
        for (uint256 i = 0; i < accounts.length; ++i) {
            _try(accounts[i], address(atCost), 0, abi.encodeCall(atCost.withdrawTo, (ETHER, named("exit"))), "");
        }
    }

    // ── Helpers ──────────────────────────────────────────────────────────────────────────────────────

    function _book() private {
        Vm.Log[] memory logs = vm.getRecordedLogs();
        for (uint256 i = 0; i < logs.length; ++i) {
            if (logs[i].emitter != address(atCost) || logs[i].topics.length < 2) continue;
            (bytes32 topic, bytes32 id) = (logs[i].topics[0], logs[i].topics[1]);
            if (topic == AtCost.AbsencesReported.selector) reports.push(logs[i].data);
            if (topic == AtCost.Rebated.selector) ++effects["rebated"];
            if (topic == AtCost.Locked.selector) _bookStart(id, abi.decode(logs[i].data, (int256)));
            if (topic == FeeEvents.EscrowReturned.selector) books[id].unreturned -= abi.decode(logs[i].data, (int256));
            if (topic == AtCost.ResultPaid.selector) books[id].fees += abi.decode(logs[i].data, (int256[2]))[1];
            if (topic == AtCost.Recounted.selector) books[id].fees += abi.decode(logs[i].data, (int256[4]))[3];
        }
    }

    function _bookStart(bytes32 id, int256 locked) private {
        executions.push(id);
        uint256 which = 0;
        while (workflows[which] != machine.getExecution(id).workflowId) ++which;
        books[id] = Books(which, target.openNeed(), atCost.escrowOf(id).perPhase, 0, locked, "");
    }

    function _try(address sender, address to, uint256 value, bytes memory data, string memory effect)
        private
        returns (bool success)
    {
        _book();
        money.deal(sender, sender.balance + value);
        sendAs(sender);
        (success,) = to.call{value: value}(data);
        // Forge also records the logs of a call that reverts.
        if (success) ++effects[effect];
        else vm.getRecordedLogs();
    }

    function _isOverdue(bytes32 id, uint32 index) private view returns (bool) {
        Types.ExecutionView memory execution = machine.getExecution(id);
        return execution.status == Types.ExecutionStatus.RUNNING && execution.resolvedMask >> index & 1 == 0
            && statusOf(id, index) == Types.PhaseStatus.TIMED_OUT;
    }

    function _anybody() private returns (address) {
        return draw(3) == 0 ? strangers[draw(3)] : listed[draw(2)];
    }

    function _recent() private returns (bytes32) {
        return executions.length == 0 ? bytes32(0) : executions[executions.length - 1 - draw(6) % executions.length];
    }

    function _phaseCount(bytes32 workflow) private view returns (uint32) {
        return uint32(machine.getWorkflowOptions(workflow).length);
    }

    function _pass(uint256 duration) private {
        vm.warp(clock += duration);
    }

    /// @dev Forge does not keep the block's fields between the calls of a run.
    function _restore() private {
        vm.warp(clock);
        setGas(baseFee, baseFee + 0.1 gwei);
    }

    function _registerStreams() private {
        Types.PhaseDefinition[] memory phases = two();
        phases[0] = stream(INTERVAL);
        (workflows[0], workflows[1], workflows[2]) = (action, watch, registered(phases));
        // Two parallel streams with retries, of which one may fail.
        phases[1] = stream(70);
        (phases[1].name, phases[1].timeout) = ("slow", 200);
        Types.PhaseOptions[] memory options = new Types.PhaseOptions[](2);
        (options[0].maxAttempts, options[1].maxAttempts, options[1].onFailure) = (2, 2, Types.FailurePolicy.CONTINUE);
        workflows[3] = machine.registerWorkflowWithOptions("retried", phases, options, 0, new address[](0));
        phases = one(stream(1 hours));
        phases[0].timeout = 2 days;
        workflows[4] = machine.registerWorkflow("long", phases, new address[](0));
    }

    function _setUpForwarders() private {
        address guard = deployed("Guard", abi.encode(this, named("guardian")));
        deliveries = Deliveries(deployed("GuardedDeliveries", abi.encode(machine, guard)));
        target = new Needy();
        target.raise();
        workflows[DECIDES] = _forwarded("decides", guard, keccak256(""));
        workflows[OWES] = _forwarded("owes", guard, 0);
        address[] memory spenders = new address[](1);
        spenders[0] = address(deliveries);
        atCost.setBudget{value: BALANCE}(BUDGET);
        atCost.sponsor(spenders);
    }

    function _forwarded(string memory name, address guard, bytes32 payloadHash) private returns (bytes32 workflow) {
        Types.PhaseDefinition[] memory phases = one(immediate("act"));
        workflow = machine.registerWorkflow(name, phases, new address[](0));
        ITrustPolicy.Rules memory rules = ITrustPolicy.Rules(AVS, new OperatorSet[](1), TWO_THIRDS, 0, 2 days, 0, false);
        rules.operatorSets[0] = five;
        address[] memory starters = new address[](1);
        starters[0] = payer;
        ITrustPolicy.Definition memory first = ITrustPolicy.Definition(name, phases, new Types.PhaseOptions[](0), 0);
        GuardedConsumer.Subscription memory terms;
        (terms.deliveries, terms.creator, terms.workflowName) = (address(deliveries), address(this), name);
        terms.policy = ITrustPolicy(deployed("TrustPolicy", abi.encode(guard, this, this, rules, starters, first)));
        terms.payloadHash = payloadHash;
        deliveries.setConsumer(workflow, 0, deployed("ResultForwarder", abi.encode(terms, target.allowed())), 900_000);
    }

    /// @dev A sponsored timer, a timer with its own deposit, and a sponsored event schedule.
    function _setUpSchedules() private {
        Schedules factory = Schedules(deployed("Schedules", abi.encode(machine)));
        ScheduleAccount.Limits memory limits = ScheduleAccount.Limits(BUDGET, 100 gwei, type(uint32).max);
        TimedSchedule.Terms memory terms;
        (terms.creator, terms.workflowName, terms.firstAt, terms.interval) =
        (address(this), "retried", uint40(START), 60);
        vm.prank(payer);
        schedules[0] = factory.create(terms, limits);
        (terms.workflowName, terms.overlap) = ("price-agreement", ScheduleAccount.Overlap.START);
        money.deal(payer, SCHEDULE_DEPOSIT);
        vm.prank(payer);
        schedules[1] = factory.create{value: SCHEDULE_DEPOSIT}(terms, limits);
        EventSchedule.Terms memory onEvent = EventSchedule.Terms(address(this), "long", TREASURY, new bytes32[](0));
        vm.prank(payer);
        schedules[2] = factory.createForEvents(onEvent, limits);
        address[] memory spenders = new address[](2);
        (spenders[0], spenders[1]) = (schedules[0], schedules[2]);
        vm.prank(payer);
        atCost.sponsor(spenders);
        for (uint256 i = 0; i < schedules.length; ++i) {
            accounts.push(schedules[i]);
        }
    }
}
