// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Schedules} from "../../src/Schedules.sol";
import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {IStreamMeter as Meter} from "../../src/interfaces/IStreamMeter.sol";
import {ScheduleAccount} from "../../src/schedules/ScheduleAccount.sol";
import {TimedSchedule} from "../../src/schedules/TimedSchedule.sol";
import {AtCostVaults} from "../support/AtCostVaults.sol";

/// @notice What the state machine's owner can take from an AtCostVault with its roles alone, without an upgrade.
/// @dev The state machine and the operators are honest. The first listed aggregator is the owner's.
contract HostileOwnerTest is AtCostVaults {
    /// @dev The owner's price for all ticks of one stream.
    uint256 private constant STREAM_PRICE = uint256(BUDGET) * 96 / 100;
    /// @dev A schedule's next start is due in the first second in which its stream can be timed out.
    uint32 private constant START_INTERVAL = TIMEOUT + 1;

    address[] private schedules;

    function setUp() public {
        setUpAtCost();
    }

    // ── Raised fees ──────────────────────────────────────────────────────────────────────────────────

    function test_aFeeAboveTheBudgetStopsStarts() external solvent {
        _setPhaseFee(BUDGET + 1);
        _expectNoStart(AtCost.TooManyRunning.selector);
    }

    /// @dev The rest of the budget must cover only a start's gas, so the last start can cost another whole budget.
    function test_raisedFeesTakeAlmostTwoBudgetsADayFromThePayersOwnStarts() external solvent {
        _setPhaseFee(BUDGET * 96 / 100);
        resultBy(listed[0], fromBalance(action), 0);
        _setPhaseFee(BUDGET);
        resultBy(listed[0], fromBalance(action), 0);
        _expectNoStart(AtCost.BudgetSpent.selector);
        uint256 taken = BALANCE - balanceOf(payer);
        vm.assertTrue(taken > BUDGET * 196 / 100 && taken < 2 * BUDGET, "taken");
    }

    // ── Deferred recounts ────────────────────────────────────────────────────────────────────────────

    /// @dev A timeout frees the budget for the next start, and a recount checks no budget. The held locks limit this.
    function test_deferredRecountsOfScheduledStreamsStayWithinThreeBudgets() external solvent {
        _scheduleExpensiveStreams(1);
        for (uint256 i = 0; i < 3; ++i) {
            bytes32 id = _start();
            skip(START_INTERVAL);
            _timeOut(id);
        }
        _expectNoScheduledStart(AtCost.BudgetSpent.selector);
        for (uint256 i = 0; i < executions.length; ++i) {
            _recountAllTicks(listed[0], executions[i]);
        }
        _assertStreamsCharged(3);
        vm.assertEq(openPool().protocol + openPool().aggregators, 3 * STREAM_PRICE * 65 / 100, "the owner's part");
    }

    function test_deferredRecountsOfCancelledStreamsStayWithinThreeBudgets() external solvent {
        _setHostileTerms(0, STREAM_PRICE / ALL_TICKS);
        for (uint256 i = 0; i < 3; ++i) {
            bytes32 id = fromBalance(watch);
            skip(TIMEOUT - 1);
            cancel(id);
        }
        sendAs(payer);
        vm.expectPartialRevert(AtCost.BudgetSpent.selector);
        machine.executeWorkflow(watch, "");
        for (uint256 i = 0; i < executions.length; ++i) {
            _recountAllTicks(listed[0], executions[i]);
        }
        _assertStreamsCharged(3);
    }

    function test_promptResultsKeepAScheduleBelowTwoBudgets() external solvent {
        _scheduleExpensiveStreams(1);
        for (uint256 i = 0; i < 2; ++i) {
            bytes32 id = _start();
            skip(TIMEOUT);
            resultBy(listed[1], id, 0);
            skip(1);
        }
        _expectNoScheduledStart(AtCost.BudgetSpent.selector);
        _assertStreamsCharged(2);
    }

    function test_promptRecountsKeepAScheduleBelowTwoBudgets() external solvent {
        _scheduleExpensiveStreams(1);
        for (uint256 i = 0; i < 2; ++i) {
            bytes32 id = _start();
            skip(START_INTERVAL);
            _timeOut(id);
            _recountAllTicks(listed[1], id);
        }
        _expectNoScheduledStart(AtCost.BudgetSpent.selector);
        _assertStreamsCharged(2);
    }

    function test_startsAheadOfPromptRecountsKeepOneScheduleBelowThreeBudgets() external solvent {
        _scheduleExpensiveStreams(1);
        _startAheadOfEachRecount();
        _assertStreamsCharged(3);
    }

    /// @dev Each schedule's first start may use the overdraft, which a timeout frees too.
    function test_startsAheadOfPromptRecountsKeepSeveralSchedulesBelowThreeBudgets() external solvent {
        _scheduleExpensiveStreams(8);
        _startAheadOfEachRecount();
        _assertStreamsCharged(3);
    }

    // ── Forfeited earnings ───────────────────────────────────────────────────────────────────────────

    function test_aSoleAggregatorForfeitsAllOfTheOperatorsEarnings() external solvent {
        uint256 earned = _earnAndListOnlyTheOwner();
        _payOutAndForfeit();
        vm.assertEq(_rebate(), earned, "forfeited");
    }

    /// @dev The protocol gets 50% of a fee and the aggregators 15%. The operators' 35% can be forfeited again.
    function test_theOwnerTakes65PercentOfForfeitedEarningsInEachRound() external solvent {
        uint256 earned = _earnAndListOnlyTheOwner();
        _payOutAndForfeit();
        uint256 taken = _takeFromRebate();
        vm.assertEq(taken, earned * 65 / 100, "after one round");
        taken += _takeFromRebate();
        taken += _takeFromRebate();
        vm.assertEq(taken, earned - earned * 35 ** 3 / 100 ** 3, "95.7% after three rounds");
        for (uint256 i = 0; i < MEMBERS; ++i) {
            vm.assertEq(operatorAt(i).balance + balanceOf(operatorAt(i)), 0, "an operator's pay");
        }
    }

    function test_theOwnerTakesAllForfeitedEarningsByReplacingTheVault() external solvent {
        uint256 earned = _earnAndListOnlyTheOwner();
        _payOutAndForfeit();
        uint256 before = TREASURY.balance;
        machine.setFeeVault(address(0));
        starts.setTerms(usualTerms());
        vm.assertEq(TREASURY.balance - before, earned, "taken");
    }

    // ── Steps ────────────────────────────────────────────────────────────────────────────────────────

    function _setPhaseFee(uint256 fee) private {
        AtCost.Terms memory terms = usualTerms();
        terms.phaseFee = uint64(fee);
        starts.setTerms(terms);
    }

    function _expectNoStart(bytes4 reason) private {
        sendAs(payer);
        vm.expectPartialRevert(reason);
        machine.executeWorkflow(action, "");
    }

    /// @dev The highest protocol share, and a day for recounts. Gas is free, so that amounts are exact.
    function _setHostileTerms(uint256 phaseFee, uint256 tickFee) private {
        AtCost.Terms memory terms = usualTerms();
        (terms.phaseFee, terms.tickFee, terms.secondFee) = (uint64(phaseFee), uint56(tickFee), 0);
        (terms.protocolBps, terms.window) = (5_000, 1 days);
        starts.setTerms(terms);
        setGas(0, 0);
    }

    /// @dev The payer sponsors schedules of `watch`, which is the latest version of its name.
    function _scheduleExpensiveStreams(uint256 count) private {
        Schedules factory = Schedules(deployed("Schedules", abi.encode(machine)));
        TimedSchedule.Terms memory terms;
        (terms.creator, terms.workflowName) = (address(this), "price-agreement");
        (terms.firstAt, terms.interval) = (uint40(block.timestamp), START_INTERVAL);
        terms.overlap = ScheduleAccount.Overlap.START;
        for (uint256 i = 0; i < count; ++i) {
            vm.prank(payer);
            schedules.push(factory.create(terms, ScheduleAccount.Limits(BUDGET, 10 gwei, type(uint32).max)));
        }
        vm.prank(payer);
        atCost.sponsor(schedules);
        _setHostileTerms(0, STREAM_PRICE / ALL_TICKS);
    }

    function _start() private returns (bytes32 id) {
        sendAs(listed[0]);
        executions.push(id = TimedSchedule(payable(schedules[0])).start());
    }

    function _expectNoScheduledStart(bytes4 reason) private {
        sendAs(listed[0]);
        vm.expectPartialRevert(reason);
        TimedSchedule(payable(schedules[0])).start();
    }

    function _startIfAdmitted(uint256 schedule) private {
        sendAs(listed[0]);
        try TimedSchedule(payable(schedules[schedule])).start() returns (bytes32 id) {
            executions.push(id);
        } catch (bytes memory reason) {
            bytes4 error_ = bytes4(reason);
            vm.assertTrue(error_ == AtCost.BudgetSpent.selector || error_ == AtCost.TooManyRunning.selector, "refusal");
        }
    }

    /// @dev No stream gets a result. The honest aggregator recounts in the block of each timeout, but the owner's
    /// aggregator has sent the next starts in between. Ends when the vault admits no start.
    function _startAheadOfEachRecount() private {
        uint256 recounted = 0;
        do {
            uint256 ended = executions.length;
            for (uint256 i = recounted; i < ended; ++i) {
                _timeOut(executions[i]);
            }
            for (uint256 i = 0; i < schedules.length; ++i) {
                _startIfAdmitted(i);
            }
            for (; recounted < ended; ++recounted) {
                _recountAllTicks(listed[1], executions[recounted]);
            }
            skip(START_INTERVAL);
        } while (recounted < executions.length);
    }

    function _timeOut(bytes32 id) private {
        sendAs(listed[0]);
        recounts.timeOut(id, 0);
    }

    function _recountAllTicks(address sender, bytes32 id) private {
        recountBy(sender, Meter.StreamId(id, 0, 1), uint32(ALL_TICKS), uint32(ALL_TICKS));
    }

    function _assertStreamsCharged(uint256 count) private view {
        vm.assertEq(totalOf(openPool()), count * STREAM_PRICE, "fees");
        // A reimbursement of free gas is still a few wei.
        vm.assertEq(spentToday() / 1 gwei, count * STREAM_PRICE / 1 gwei, "today's spending");
    }

    /// @dev From here on, `caller` is the owner's account and the only aggregator.
    /// @return earned The operators' unpaid earnings.
    function _earnAndListOnlyTheOwner() private returns (uint256 earned) {
        setGas(0, 0);
        resultBy(listed[0], fromBalance(action), 0);
        address[] memory accomplices = new address[](1);
        accomplices[0] = caller;
        machine.setAggregators(accomplices);
        return openPool().operators;
    }

    function _payOutAndForfeit() private {
        skip(7 days);
        AtCost.Page memory page = pageOf(tables[0]);
        page.missedBps = new uint16[](page.infos.length);
        for (uint256 i = 0; i < page.infos.length; ++i) {
            page.missedBps[i] = 10_000;
        }
        AtCost.AbsenceReport memory report = payOutBy(caller, tables[0], page);
        skip(3 days);
        payouts.forfeit(report);
    }

    /// @dev The owner runs one execution whose fee is the whole rebate.
    /// @return gain The ether that the owner's aggregator and treasury received beyond its own lock.
    function _takeFromRebate() private returns (uint256 gain) {
        _setHostileTerms(_rebate(), 0);
        bytes32 id = withEther(action);
        uint256 had = caller.balance + TREASURY.balance + lockOf(id);
        resultBy(caller, id, 0);
        _payOutAndForfeit();
        return caller.balance + TREASURY.balance - had;
    }

    function _rebate() private view returns (uint256 amount) {
        (, amount) = payouts.sharedFunds();
    }
}
